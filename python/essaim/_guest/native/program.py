"""The user's program in a process of the pool: its modules, and the top of its script."""

from __future__ import annotations

import ast
import importlib.machinery
import importlib.util
import linecache
import os
import sys
import types
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from .. import imports
from . import repetition
from .channel import IS_ELSEWHERE

# Name of the main module while the top of a script runs, as in `multiprocessing`.
TOP_NAME = "__mp_main__"
_LOADERS = [
    (importlib.machinery.ExtensionFileLoader, importlib.machinery.EXTENSION_SUFFIXES),
    (importlib.machinery.SourceFileLoader, importlib.machinery.SOURCE_SUFFIXES),
    (importlib.machinery.SourcelessFileLoader, importlib.machinery.BYTECODE_SUFFIXES),
]


class Top(NamedTuple):
    """Script, of which `count_before` statements precede the guard. `package` is that of a script of `python -m`."""

    file: str
    source: str
    count_before: int
    package: str | None


class Program(NamedTuple):
    """State of the host's imports, and what a new process does first."""

    argv: Sequence[str]
    path: Sequence[str]
    # Folders of `path` that are not installed.
    own_folders: Sequence[str]
    # File and text of each of the user's modules, as it was imported.
    modules: Mapping[str, tuple[str, bytes]]
    top: Top | None
    preload: Sequence[str]
    # Pickle of `_initializer.pack`.
    initializer: bytes | None


class _State:
    program = Program([], [], [], {}, None, [], None)


class _AllNames:
    def __contains__(self, name: object) -> bool:
        return True


class _Unlisted(importlib.machinery.FileFinder):
    """Finder that looks for each file by its name. No other machine may list a folder such as the user's home."""

    def _fill_cache(self) -> None:
        self._path_cache = self._relaxed_path_cache = _AllNames()


class _ByFile:
    """Last finder of modules. It knows those that the host has imported by their files."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> importlib.machinery.ModuleSpec | None:
        known = _State.program.modules.get(name)
        return importlib.util.spec_from_file_location(name, known[0]) if known else None


def install() -> None:
    """Lets the user's modules have the text that the host has imported, whatever their files contain by now."""
    loader: Any = importlib.machinery.SourceFileLoader
    from_file = loader.get_code

    def get_code(self: Any, name: str) -> Any:
        file, text = _State.program.modules.get(name, ("", b""))
        if file != self.path or os.path.exists(file) and self.get_data(file) == text:
            return from_file(self, name)
        return self.source_to_code(text, file)

    loader.get_code = get_code
    sys.meta_path.append(_ByFile())
    imports.Hook(lambda name: name in _State.program.modules, repetition.import_again)
    # The bytecode would travel home, and two batches could write it at once.
    sys.dont_write_bytecode |= IS_ELSEWHERE


def use(program: Program) -> None:
    """Lets further imports find what those of the host find."""
    added = [folder for folder in sys.path if _State.program.path and folder not in _State.program.path]
    sys.path[:], _State.program = [*program.path, *(folder for folder in added if folder not in program.path)], program
    importlib.invalidate_caches()
    for folder in program.own_folders if IS_ELSEWHERE else ():
        if os.path.isdir(folder):
            sys.path_importer_cache[folder] = _Unlisted(folder, *_LOADERS)


def run_top(top: Top) -> None:
    """Runs the statements of the script that precede its guard, in the main module."""
    main: types.ModuleType = sys.modules.setdefault(TOP_NAME, sys.modules["__main__"])
    linecache.cache[top.file] = 0, None, top.source.splitlines(True), top.file
    statements = ast.parse(top.source, top.file)
    del statements.body[top.count_before :]
    vars(main).update(__name__=TOP_NAME, __file__=top.file, __package__=top.package)
    try:
        with repetition.of_source(top.file):
            exec(compile(statements, top.file, "exec", dont_inherit=True), vars(main))
    finally:
        vars(main).update(__name__="__main__")
