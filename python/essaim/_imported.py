"""Remembers the user's own modules as they were after their import, because a guest that imports one gets that state.

A variable is named by its path in the module: `name`, `Class.name` or `Class.Inner.name`. Modules that were imported before
essaim are remembered as they are then, except for what visibly differs from their files.
"""

from __future__ import annotations

import contextlib
import enum
import functools
import glob
import importlib.machinery
import os
import re
import sys
import threading
import types
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

from . import _constants, _contents
from ._guest import imports
from ._guest.rebuild import Absent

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
        # Names of the variables, by the paths of their owners.
        self._names: dict[str, set[str]] = {}
        # Variables whose values were large.
        self._large: set[str] = set()
        # Value and digest of the variables of other modules that had changed before this import, by module and path.
        self.earlier: dict[tuple[str, str], tuple[object, int]] = {}
        # True if the module may have changed before `remember`.
        self.is_late = False

    def _variables(self) -> Iterator[tuple[str, object]]:
        for name, value in list(vars(self.module).items()):
            if name not in OF_IMPORT and not self.is_submodule(name, value):
                yield from self._with_attributes(name, value)

    def _with_attributes(self, path: str, value: Any) -> Iterator[tuple[str, object]]:
        yield path, value
        if issubclass(type(value), type) and vars(value).get("__module__") == self.module.__name__:
            for attribute in attributes(value) if value.__qualname__ == path else ():
                yield from self._with_attributes(*attribute)

    def is_submodule(self, name: str, value: object) -> bool:
        """True if the import of a submodule has set a variable."""
        return issubclass(type(value), types.ModuleType) and sys.modules.get(f"{self.module.__name__}.{name}") is value

    def find(self, path: str) -> Any:
        """Returns the present value of a variable, or `Absent`. The empty path is that of the module."""
        value: Any = self.module
        for name in path.split(".") if path else ():
            if not _is_owner(value):
                return Absent
            value = _members(value).get(name, vars(value).get(name, Absent))
        return value

    def deleted(self, owner: str, among: frozenset[str] | None = None) -> list[str]:
        """Returns the paths of the attributes that the object with the path `owner` has lost, `among` some names or all."""
        if owner not in self._names or not _is_owner(found := self.find(owner)):
            return []
        names = self._names[owner] if among is None else self._names[owner] & among
        return sorted(f"{owner}.{name}".lstrip(".") for name in names.difference(vars(found)))

    def _note_name(self, path: str) -> None:
        owner, _, name = path.rpartition(".")
        self._names.setdefault(owner, set()).add(name)

    def _outline(self, value: object) -> int:
        return _contents.survey(value, {*_CONTAINERS, self.module.__name__.partition(".")[0]}).digest

    def remember(self) -> None:
        """Takes the present state for that of the import."""
        for path, value in self._variables():
            self.digests[path], definitions, length = _contents.survey(value)
            self._note_name(path)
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
        for path in (path for owner in self._names for path in self.deleted(owner)):
            yield (self.module.__name__, path), (Absent, _contents.survey(Absent).digest)

    def compare_with_file(self) -> None:
        """Counts the functions and constants of a late record as changed if they differ from those in the file."""
        if self.is_late and self.source and type(self.module.__loader__) is importlib.machinery.SourceFileLoader:
            self.is_late = False
            for path in _constants.unlike(self.source, self.module, dict(self._variables())):
                self.digests.pop(path, None)
                self._note_name(path)


def _is_owner(value: object) -> bool:
    """True if the attributes of a value can have paths of their own."""
    return value is not Absent and issubclass(type(value), (type, types.ModuleType, enum.Enum))


def _members(value: Any) -> Mapping[str, object]:
    return value.__members__ if issubclass(type(value), enum.EnumMeta) else {}


def owners(kind: type) -> dict[str, object]:
    """Returns a class, and its members if it is an enumeration, by their paths."""
    return {kind.__qualname__: kind} | {f"{kind.__qualname__}.{name}": member for name, member in _members(kind).items()}


def attributes(kind: type) -> Iterator[tuple[str, object]]:
    """Returns the path and the value of each attribute of the `owners`, except those that Python keeps for itself."""
    for path, owner in owners(kind).items():
        members = _members(owner)
        for name, value in list(vars(owner).items()):
            is_reserved = name.startswith("_") and name.endswith("_") or name == "_abc_impl" or name in members
            # `None` turns a special method off.
            if not is_reserved or type(value) is types.FunctionType or value is None and name.startswith("__"):
                yield f"{path}.{name}", value


_records: dict[str, Record] = {}
# Names of the installed modules that were reloaded, once for each time.
reloaded: list[str] = []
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


def present() -> Iterator[tuple[str, Record]]:
    """Returns the records of the user's modules that are still imported, with their names."""
    return ((name, record) for name, record in list(records().items()) if sys.modules.get(name) is record.module)


def namespaces() -> dict[str, dict[str, Any]]:
    """Returns the global variables of the main module, and of the user's other modules."""
    return {"__main__": vars(sys.modules["__main__"])} | {name: vars(record.module) for name, record in present()}


def sources() -> dict[str, bytes]:
    """Returns the text with which each of the user's modules was imported, by the absolute path of its file."""
    return {os.path.abspath(str(record.module.__file__)): record.source for _, record in present() if record.source is not None}


def _on_import(spec: importlib.machinery.ModuleSpec) -> bool:
    is_own = _is_own(spec.name, spec.origin)
    if not is_own and spec.name in sys.modules:
        reloaded.append(spec.name)
    return is_own


def install() -> None:
    """Remembers the modules that are imported by now, and lets each later import remember its module."""
    # A process of the pool imports this package, too.
    if not hasattr(sys, "_is_of_pool"):
        records()
        imports.Hook(lambda _: True, _load, _on_import)
