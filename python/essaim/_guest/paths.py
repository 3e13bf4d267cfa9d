"""Files of the calls: collects what they write under `outputs`, and notes where they miss the files of the host.

Each chunk has a tree of files of its own. Changes are found by listing the tree before and after the calls. The folders of
`files` can be large, so an audit hook watches them instead. The host's `_paths.py` and `_outputs.py` are the other half.
"""

from __future__ import annotations

import builtins
import glob
import hashlib
import io
import os
import posix
import stat
import sys
import time
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from . import notices

# Folders of the interpreter and the system. Libraries look there for what they can do without.
_SYSTEM = ("/dev", "/essaim", "/etc", "/lib", "/proc", "/sys", "/usr")
# Modules that look for the source of functions, or for unused names.
_SEARCHING = "_frozen_importlib_external importlib._bootstrap_external inspect linecache tempfile tokenize zipimport".split()
# Beginnings of the names of modules that look at paths for their callers, and the module that calls a job's function.
_PASSING, _MAIN = ("genericpath", "glob", "pathlib", "posixpath"), "essaim._guest.main"
# Functions that are not watched.
_stat, _scandir = posix.stat, posix.scandir


class Places(NamedTuple):
    """Absolute paths of the working folder and of the options `files` and `outputs`, and the names of the option `data`."""

    folder: str = "/"
    files: Sequence[str] = ()
    outputs: Sequence[str] = ()
    data: Sequence[str] = ()


def is_below(path: str, roots: Iterable[str]) -> bool:
    """True if an absolute path is one of `roots`, or inside one."""
    return any(f"{path}/".startswith(f"{root.rstrip('/')}/") for root in roots)


def _note(kind: str, path: object, is_probe: bool = False) -> None:
    """Notes a path for the host. `is_probe` is true if the caller has only asked if the path exists."""
    frame = sys._getframe(2)
    while frame.f_back and str(frame.f_globals.get("__name__")).startswith(_PASSING):
        frame = frame.f_back
    asker = frame.f_globals.get("__name__")
    if isinstance(path, (str, bytes, os.PathLike)) and asker not in _SEARCHING and frame.f_code.co_name != "makedirs":
        name, folder = os.fsdecode(path), os.getcwd()
        # In the root folder, the host knows better what a relative path means.
        name = os.path.normpath(name if folder == "/" else os.path.join(folder, name))
        # Libraries look for a file before they replace it.
        is_routine = is_probe and is_below(name, Tree.outputs) and not (notices.is_of_user(frame) or asker == _MAIN)
        if not (is_routine or is_below(name, _SYSTEM)):
            notices.note(kind, name)


class _Watched:
    """Function whose first argument is a path. Like a function in C, it does not become a method in a class."""

    def __init__(self, function: Any) -> None:
        self._function, self.__name__, self.__module__ = function, function.__name__, function.__module__

    def __call__(self, *args: Any, **kwargs: Any) -> object:
        path = args[0] if args else kwargs.get("file", kwargs.get("path", "."))
        try:
            result = self._function(*args, **kwargs)
        except FileNotFoundError as error:
            mode = args[1] if len(args) > 1 else kwargs.get("mode")
            is_creating = mode & os.O_CREAT if isinstance(mode, int) else set("wax") & set(mode or "")
            _note("not-written" if is_creating else "missed", path, self.__name__ == "stat")
            # The traceback ends in the caller, as that of a function in C.
            error.__traceback__ = None
            raise
        if result is False or self.__name__ in ("listdir", "scandir"):
            _note("missed" if result is False else "listed", path, result is False)
        return result

    def __reduce__(self) -> str:
        return str(self.__name__)


def install() -> None:
    """Replaces the functions that look for files. Must precede the import of the user's modules."""
    watched = _Watched(io.open)
    for module in [builtins, io, sys.modules["_io"]]:
        vars(module)["open"] = watched
    watched.__module__ = "io"
    for name in ["access", "listdir", "open", "scandir", "stat"]:
        function = vars(posix)[name]
        vars(os)[name] = vars(posix)[name] = _Watched(function)
        for able in [os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks]:
            able.update([vars(os)[name]] if function in able else [])
    # pathlib lists folders through this class, which may have kept the function.
    globber = getattr(glob, "_StringGlobber", None)
    if globber and globber.scandir is _scandir:
        globber.scandir = os.scandir


def _identity(path: str) -> tuple[int, int, int] | None:
    """Returns numbers that change with the content of a file, zeros for a folder, or `None` if there is neither."""
    try:
        about = _stat(path)
    except OSError:
        return None
    return (about.st_ino, about.st_mtime_ns, about.st_size) if stat.S_ISREG(about.st_mode) else (0, 0, 0)


def _content(path: str, start: int = 0) -> bytes:
    with io.FileIO(path) as file:
        file.seek(start)
        return file.readall()


class Tree:
    """Files of a chunk, from the moment at which this object is created. It enters the working folder."""

    # Option `outputs` of the running chunk.
    outputs: Sequence[str] = ()

    def __init__(self, places: Places) -> None:
        Tree.outputs = places.outputs
        self._places, self._is_watching = places, False
        # Way in which the host is to write a file (see `_outputs.py`), and the file's identity before the first change.
        self._touched: dict[str, tuple[int | str | None, object]] = {}
        if places.files or places.outputs:
            os.makedirs(places.folder, exist_ok=True)
            os.chdir(places.folder)
            for name in {name.partition("/")[0] for name in places.data}:
                if not os.path.lexists(name):
                    os.symlink(os.path.relpath(f"/{name}"), name)
            # Files that are written must get another time than those that were sent.
            time.sleep(1)
            sys.addaudithook(self._audit)
        self._before, self._is_watching = dict(self._listing()), True
        notices.State.notes.clear()

    def _listing(self) -> Iterator[tuple[str, object]]:
        places = self._places
        left, skipped = ["/", *places.outputs], {*_SYSTEM, *places.outputs}
        skipped.update(path for path in places.files if not is_below(path, places.outputs))
        while left:
            path = left.pop()
            if identity := _identity(path):
                yield path, identity
            if identity == (0, 0, 0):
                inside = [one for one in _scandir(path) if not (one.is_symlink() and one.is_dir())]
                left += [one.path for one in inside if one.path not in skipped]

    def _audit(self, event: str, args: tuple[Any, ...]) -> None:
        if event == "open":
            if args[2] & os.O_WRONLY and not isinstance(args[0], int):
                self._touch(args[0], "replace" if args[2] & os.O_TRUNC else "append" if args[2] & os.O_APPEND else "update")
        elif event in ("os.remove", "os.rename"):
            for path in args[: 1 + (event == "os.rename")]:
                self._touch(path, "replace")
        elif event in ("os.truncate", "sqlite3.connect") and not isinstance(args[0], int):
            self._touch(args[0], "update")

    def _touch(self, name: str | bytes, way: str) -> None:
        if not self._is_watching:
            return
        path = os.path.abspath(os.fsdecode(name))
        identity = _identity(path)
        earlier, first = self._touched.get(path, (False, identity))
        length = first[2] if isinstance(first, tuple) else 0
        if way == "replace":
            self._touched[path] = None, first
        elif way == "append" and earlier is False:
            self._touched[path] = length, first
        elif way == "update" and (earlier is False or type(earlier) is int):
            is_file = first not in (None, (0, 0, 0))
            self._touched[path] = hashlib.sha256(_content(path)[:length]).hexdigest() if is_file else "", first

    def changes(self, buffers: list[Any]) -> list[list[object]]:
        """Returns the files and folders that were written under `outputs`, and notes all other changes.

        Each is its path, its way, and the position of its content in `buffers`, or `None` for a folder.
        """
        self._is_watching = False
        before = {path: first for path, (_, first) in self._touched.items()} | self._before
        after = {path: _identity(path) for path in before} | dict(self._listing())
        if self._places.files or self._places.outputs:
            # An image must not start in a folder that its chunks lack.
            os.chdir("/")
        written: list[list[object]] = []
        for path, identity in sorted(after.items()):
            if identity == before.get(path) or is_below(path, _SYSTEM):
                continue
            if identity is None:
                notices.note("removed", path)
            elif not is_below(path, self._places.outputs):
                if identity != (0, 0, 0):
                    notices.note("lost", path)
            elif identity == (0, 0, 0):
                written.append([path, None, None])
            else:
                way = self._touched.get(path, (None,))[0]
                buffers.append(_content(path, way if isinstance(way, int) else 0))
                written.append([path, True if isinstance(way, int) else way, len(buffers) - 1])
        return written
