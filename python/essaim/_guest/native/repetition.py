"""Lets a process of the pool repeat an import, or the top of a script, without destroying the results of calls.

Such code often begins an output anew: it empties a log or a table, or deletes a folder. The host has done that once, and
calls may have written there since. So here, the code only seems to do it.
"""

from __future__ import annotations

import builtins
import contextlib
import functools
import io
import os
import shutil
import sys
import threading
import types
from collections.abc import Callable, Iterator
from typing import IO, Any

from .channel import unnamed_file


def _absolute(path: object) -> str:
    """Returns the absolute path in an argument, or an empty text if that is no path."""
    return os.path.abspath(os.fsdecode(path)) if isinstance(path, (str, bytes, os.PathLike)) else ""


def _is_within(path: str, roots: set[str]) -> bool:
    return any(path == root or path.startswith(root + os.sep) for root in roots)


class _Repetition:
    """Files that one thread has touched while it repeats the code in some source files."""

    def __init__(self) -> None:
        self.thread: int | None = threading.get_ident()
        self.sources: set[str] = set()
        # Paths that the code has created, and those that it seems to have deleted.
        self._made: set[str] = set()
        self._spared: set[str] = set()
        # Files that get the bytes in place of some paths, and the objects that the code has opened to write there.
        self._stand_ins: dict[str, IO[bytes]] = {}
        self._writers: list[tuple[IO[Any], str]] = []
        self._read_back: set[str] = set()
        # Paths that the code seems to have written for another reader than Python, which has got other bytes.
        self.misread: list[str] = []

    def open(self, real: Callable[..., Any], file: object, mode: str = "r", *args: Any, **options: Any) -> Any:
        path = _absolute(file)
        if path and not os.path.lexists(path):
            self._made.add(path)
        if not (self._is_earlier(path) and os.path.isfile(path)) or options.get("opener"):
            return real(file, mode, *args, **options)
        if "w" in mode and "+" in mode:
            # Such a file may be mapped, as by `numpy.memmap`.
            return real(file, mode, *args, **options | {"opener": lambda *_: os.open(path, os.O_RDWR)})
        is_deleted = _is_within(path, self._spared) and path not in self._stand_ins
        if "w" in mode or "r" not in mode and is_deleted:
            if path in self._stand_ins:
                self._discard(path)
            self._stand_ins[path] = unnamed_file()
        if path not in self._stand_ins or mode.startswith("r") and "+" in mode:
            return real(file, mode, *args, **options)
        # The code reads back what it has written.
        self._stand_ins[path].seek(0)
        opened = real(file, mode, *args, **options | {"opener": lambda *_: os.dup(self._stand_ins[path].fileno())})
        if "r" not in mode:
            self._writers.append((opened, path))
        else:
            self._read_back.add(path)
        return opened

    def _discard(self, path: str) -> None:
        """Drops the bytes that the code has written to a path, which it now begins anew."""
        is_finished = all(opened.closed for opened, its_path in self._writers if its_path == path)
        with self._stand_ins[path] as stand_in, io.FileIO(path) as real:
            stand_in.seek(0)
            if is_finished and path not in self._read_back and real.read(len(written := stand_in.read())) != written:
                self.misread.append(path)
        self._read_back.discard(path)

    def delete(self, real: Callable[..., Any], path: object, *args: Any, **options: Any) -> None:
        # A library deletes its own locks and temporary files.
        frame: types.FrameType | None = sys._getframe(2)
        while frame and str(frame.f_globals.get("__name__")).startswith("pathlib"):
            frame = frame.f_back
        if frame and frame.f_code.co_filename in self.sources and self._is_earlier(_absolute(path)):
            self._spared.add(_absolute(path))
        else:
            real(path, *args, **options)

    def mkdir(self, real: Callable[..., Any], path: object, *args: Any, **options: Any) -> None:
        if not (_is_within(_absolute(path), self._spared) and os.path.isdir(_absolute(path))):
            real(path, *args, **options)
            self._made.add(_absolute(path))

    def _is_earlier(self, path: str) -> bool:
        return os.path.lexists(path) and not _is_within(path, self._made)

    def end(self) -> None:
        """Lets the files that are still open append to the real ones."""
        self.thread = None
        for opened, path in self._writers:
            if not opened.closed:
                opened.flush()
                with open(path, "ab") as real:
                    os.dup2(real.fileno(), opened.fileno(), inheritable=False)
        for stand_in in self._stand_ins.values():
            stand_in.close()


class _State:
    repetition: _Repetition | None = None


def _diverted(real: Callable[..., Any], method: Callable[..., Any], repetition: _Repetition) -> Callable[..., Any]:
    # The code may keep this function, and call it after the repetition.
    @functools.wraps(real)
    def diverted(*args: Any, **options: Any) -> Any:
        is_repeating = args and repetition.thread == threading.get_ident()
        return method(real, *args, **options) if is_repeating else real(*args, **options)

    return diverted


@contextlib.contextmanager
def of_source(file: str) -> Iterator[_Repetition]:
    """Spares the files that exist, while the code of a source file runs that has already run on the host."""
    if _State.repetition:
        _State.repetition.sources.add(file)
        yield _State.repetition
        return
    repetition = _State.repetition = _Repetition()
    repetition.sources.add(file)
    methods: list[tuple[types.ModuleType, str, Callable[..., Any]]] = [
        (builtins, "open", repetition.open),
        (io, "open", repetition.open),
        (os, "mkdir", repetition.mkdir),
        (os, "remove", repetition.delete),
        (os, "unlink", repetition.delete),
        (shutil, "rmtree", repetition.delete),
    ]
    diverted: list[tuple[types.ModuleType, str, Any]] = []
    for module, name, method in methods:
        setattr(module, name, function := _diverted(getattr(module, name), method, repetition))
        diverted.append((module, name, function))
    try:
        yield repetition
    finally:
        for module, name, function in diverted:
            # The code may have put a function of its own there.
            if getattr(module, name) is function:
                setattr(module, name, function.__wrapped__)
        _State.repetition = None
        repetition.end()


def import_again(module: Any, execute: Callable[[], None]) -> None:
    """Runs the code of a module. Unlike the variables of a script, those that it sets are not replaced by the host's."""
    with of_source(module.__spec__.origin) as repetition:
        earlier = len(repetition.misread)
        execute()
        if len(repetition.misread) > earlier:
            raise RuntimeError(
                f"the import of {module.__name__} writes {repetition.misread[earlier]} several times,"
                " as if for another program, and a process of the pool cannot repeat that\n"
                "  hint: write a file of `tempfile` instead, or move that code into a function"
            )
