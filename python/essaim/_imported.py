"""Remembers the user's own modules as they were after their import, because a guest that imports one gets that state.

A variable is named by its path in the module: `name`, or `Class.name`. Modules that were imported before essaim are
remembered as they are then, except for what visibly differs from their files.
"""

from __future__ import annotations

import contextlib
import functools
import glob
import importlib.machinery
import os
import re
import sys
import threading
import types
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from . import _constants, _contents
from ._guest import imports

# Length of a `Survey` from which on its value is too large to be looked at often, in bytes.
LARGE_BYTES = 1 << 16
# Packages whose objects only hold other objects.
_CONTAINERS = "__main__ argparse builtins collections types".split()
# Variables that the import system sets.
OF_IMPORT = set("__builtins__ __cached__ __loader__ __path__ __spec__ __warningregistry__".split())


class Record:
    """Module of the user, with the text of its file and the `Survey.digest` of each variable, as they were imported."""

    def __init__(self, module: types.ModuleType) -> None:
        self.module, self.source = module, _source(module)
        self.digests: dict[str, int] = {}
        # Digests that leave out the insides of the objects of libraries, for the variables that have such objects.
        self._outlines: dict[str, int] = {}
        # Variables whose values were large.
        self._large: set[str] = set()
        # Value and digest of the variables of other modules that had changed before this import, by module and path.
        self.earlier: dict[tuple[str, str], tuple[object, int]] = {}
        # True if the module may have changed before `remember`.
        self.is_late = False

    def _variables(self) -> Iterator[tuple[str, object]]:
        for name, value in list(vars(self.module).items()):
            if name not in OF_IMPORT and not issubclass(type(value), types.ModuleType):
                yield name, value
                if issubclass(type(value), type) and vars(value).get("__module__") == self.module.__name__:
                    yield from attributes(value) if value.__qualname__ == name else ()

    def _outline(self, value: object) -> int:
        return _contents.survey(value, {*_CONTAINERS, self.module.__name__.partition(".")[0]}).digest

    def remember(self) -> None:
        """Takes the present state for that of the import."""
        for path, value in self._variables():
            self.digests[path], definitions, length = _contents.survey(value)
            self._large.update([path] if length > LARGE_BYTES else ())
            if definitions and _contents.is_mutable(value):
                self._outlines[path] = self._outline(value)
        _records[self.module.__name__] = self

    def was_set(self, path: str, value: object) -> bool:
        """True if a variable has changed otherwise than inside the object of a library, as a client does when it is used."""
        return self._outline(value) != self._outlines.get(path)

    def changed(self) -> Iterator[tuple[tuple[str, str], tuple[object, int]]]:
        """Returns the entries for `earlier` of a module that is imported now."""
        for path, value in self._variables():
            if path not in self._large and (digest := _contents.survey(value).digest) != self.digests.get(path):
                yield (self.module.__name__, path), (value, digest)

    def compare_with_file(self) -> None:
        """Counts the functions and constants of a late record as changed if they differ from those in the file."""
        if self.is_late and self.source and type(self.module.__loader__) is importlib.machinery.SourceFileLoader:
            self.is_late = False
            for path in _constants.unlike(self.source, self.module, dict(self._variables())):
                self.digests.pop(path, None)


def attributes(kind: type) -> Iterator[tuple[str, object]]:
    """Returns the path and the value of each attribute of a class, except those that Python keeps for itself."""
    for name, value in list(vars(kind).items()):
        is_reserved = name.startswith("_") and name.endswith("_") or name == "_abc_impl"
        if not is_reserved or type(value) is types.FunctionType:
            yield f"{kind.__qualname__}.{name}", value


_records: dict[str, Record] = {}
# Files of all modules that were imported since essaim, in that order. That of a reloaded module comes again.
origins: list[object] = []
# Number of the modules at the last look for those that the hook has missed.
_known = [0]
# While a thread imports a module of the user: `earlier`, and the modules that were `unseen` so far.
_importing = threading.local()


@functools.cache
def _has_distributions(folder: Path) -> bool:
    return bool(glob.glob(f"{glob.escape(str(folder))}/*.dist-info"))


def _is_own(name: str, file: object) -> bool:
    """True if a module is source code that is neither installed nor a part of Python."""
    if not isinstance(file, str) or not file.endswith(".py") or "-packages" in file:
        return False
    if name.partition(".")[0] in ("__main__", "essaim") or file.startswith(os.path.dirname(os.__file__) + os.sep):
        return False
    folders = Path(file).parents[name.count(".") + file.endswith("__init__.py") :]
    return bool(folders) and not _has_distributions(folders[0])


def _source(module: types.ModuleType) -> bytes | None:
    try:
        return Path(vars(module)["__file__"]).read_bytes()
    except (KeyError, OSError):
        return None


def _load(module: types.ModuleType, execute: Callable[[], None]) -> None:
    with contextlib.ExitStack() as stack:
        if not vars(_importing):
            _importing.earlier, _importing.unseen = {}, _records.keys() - {module.__name__}
            stack.callback(vars(_importing).clear)
        record = Record(module)
        words = set(re.findall(r"\w+", (record.source or b"").decode(errors="replace"))) if _importing.unseen else set()
        for name in [name for name in _importing.unseen if name.rpartition(".")[2] in words]:
            _importing.unseen.remove(name)
            _importing.earlier.update(_records[name].changed())
        record.earlier = _importing.earlier
        execute()
        record.remember()


class _Unfinished(importlib.machinery.ModuleSpec):
    """Spec of a module whose import had begun before that of essaim. It notices the end of the import."""

    def __setattr__(self, name: str, value: object) -> None:
        super().__setattr__(name, value)
        if name == "_initializing" and not value:
            object.__setattr__(self, "__class__", importlib.machinery.ModuleSpec)
            if self.name in sys.modules:
                Record(sys.modules[self.name]).remember()


def records() -> dict[str, Record]:
    """Returns the records of the user's modules, in the order of their import."""
    if _known[0] != len(sys.modules):
        _known[0] = len(sys.modules)
        for name, module in sys.modules.copy().items():
            is_new = type(module) is types.ModuleType and (name not in _records or _records[name].module is not module)
            if is_new and vars(module).get("__name__") == name and _is_own(name, vars(module).get("__file__")):
                if not getattr(spec := vars(module).get("__spec__"), "_initializing", False):
                    (record := Record(module)).is_late = True
                    record.remember()
                elif type(spec) is importlib.machinery.ModuleSpec and not vars(_importing):
                    spec.__class__ = _Unfinished
    return _records


def _present() -> Iterator[tuple[str, Record]]:
    return ((name, record) for name, record in list(records().items()) if sys.modules.get(name) is record.module)


def namespaces() -> dict[str, dict[str, Any]]:
    """Returns the global variables of the main module, and of the user's other modules."""
    return {"__main__": vars(sys.modules["__main__"])} | {name: vars(record.module) for name, record in _present()}


def sources() -> dict[str, bytes]:
    """Returns the text with which each of the user's modules was imported, by the absolute path of its file."""
    return {
        os.path.abspath(str(record.module.__file__)): record.source for _, record in _present() if record.source is not None
    }


def _on_import(spec: importlib.machinery.ModuleSpec) -> bool:
    origins.append(spec.origin)
    return _is_own(spec.name, spec.origin)


def install() -> None:
    """Remembers the modules that are imported by now, and lets each later import remember its module."""
    # A native worker imports this package, too.
    if "ESSAIM_TMPDIR" not in os.environ:
        records()
        imports.Hook(lambda _: True, _load, _on_import)
