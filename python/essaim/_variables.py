"""Sends the variables of the user's modules that the program has changed, if a call can reach them.

This is for modules that the guest imports from their files. `_guest/variables.py` sets the variables there.
"""

from __future__ import annotations

import dis
import functools
import hashlib
import importlib.util
import sys
import types
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple

from . import _contents, _imported
from ._contents import Survey
from ._errors import CannotSend, differs
from ._guest.rebuild import CACHED_FUNCTION, Absent
from ._source import GLOBAL_ACCESS, QUERYING, nested, quoted

# Module, and path of a variable in it.
Key = tuple[str, str]
# Token of a value and what stands for it in a pickle, or the reason why it cannot be sent.
_Entry = tuple[bytes, object] | CannotSend
# Names by which code can reach variables that it does not name.
_DYNAMIC = frozenset(["__dict__", "eval", "exec", "globals"])


class Use(NamedTuple):
    """Module of which a function uses only the attributes with certain names."""

    module: types.ModuleType
    names: frozenset[str]


class _Names(NamedTuple):
    """Names that a function and its inner functions use."""

    variables: frozenset[str]
    # Names of global variables, attributes and imported items.
    names: frozenset[str]
    # Those of all names whose values are used otherwise than for one of their attributes.
    whole: frozenset[str]
    assigned: frozenset[str]
    # Imported modules, with dots in front if they are relative.
    imports: frozenset[str]
    # True if the code can reach variables that it does not name.
    is_dynamic: bool


@functools.lru_cache(maxsize=16_384)
def names_in(code: types.CodeType) -> _Names:
    """Returns the names that a function's code uses."""
    codes = [*nested(code), *quoted(code)]
    steps = [step for inner in codes for step in dis.get_instructions(inner) if step.opname != "EXTENDED_ARG"]
    loads = (one for one, then in zip(steps, steps[1:]) if then.opname not in ("LOAD_ATTR", "LOAD_METHOD", "STORE_ATTR"))
    levels = [step.argval if type(step.argval) is int else 0 for step in steps[:2] + steps]
    imports = {"." * level + step.argval for level, step in zip(levels, steps) if step.opname == "IMPORT_NAME"}
    names = {name for inner in codes for name in inner.co_names}
    if names & {"__import__", "import_module", "modules"}:
        imports |= {step.argval for step in steps if step.opname == "LOAD_CONST" and type(step.argval) is str and step.argval}
    # One instruction can load two local variables.
    loaded = (one.argval if type(one.argval) is tuple else [one.argval] for one in loads if one.opname.startswith("LOAD_"))
    variables = frozenset(step.argval for step in steps if step.opname in GLOBAL_ACCESS)
    queries = (then.opname for one, then in zip(steps, steps[1:]) if one.opcode in dis.hasname and one.argval in QUERYING)
    return _Names(
        variables,
        frozenset(names),
        frozenset(name for group in loaded for name in group if type(name) is str),
        frozenset(step.argval for step in steps if step.opname == "STORE_GLOBAL"),
        frozenset(imports),
        bool(variables & _DYNAMIC) or any(first.startswith(("LOAD_DEREF", "LOAD_FAST", "LOAD_GLOBAL")) for first in queries),
    )


def use(name: str, module: types.ModuleType, code: types.CodeType) -> object:
    """Returns what a function reaches through a module in its variable `name`: the whole module, or a `Use`."""
    found = names_in(code)
    return module if name in found.whole or found.is_dynamic or "__dict__" in found.names else Use(module, found.names)


class _Reach:
    """Search for the variables that some functions, classes and modules can reach by name."""

    def __init__(self, is_imported: Callable[[str], bool], survey: Callable[[object], Survey]) -> None:
        self._is_imported, self._survey, self._records = is_imported, survey, _imported.records()
        self.modules: set[str] = set()
        # Values of the variables that have changed, and the variables to which the reached code assigns.
        self.changed: dict[Key, object] = {}
        self.assigned: set[Key] = set()
        self._seen: set[object] = set()
        self._left: list[Any] = []

    def search(self, roots: Iterable[object]) -> None:
        self._left += roots
        while self._left:
            one = self._left.pop()
            if (key := one if type(one) is Use else id(one)) in self._seen:
                continue
            self._seen.add(key)
            if type(one) is types.FunctionType:
                self._function(one)
            elif type(one) is Use:
                self._module(one.module, one.names, lambda name, inner: Use(inner, one.names))
            elif issubclass(type(one), types.ModuleType):
                self._module(one, None, lambda name, inner: inner)
            elif issubclass(type(one), type) and (record := self._record(one.__module__)):
                self._left += one.__mro__[1:]
                is_named = record.find(one.__qualname__) is one
                for path, value in _imported.attributes(one):
                    self._variable(record, path, value, is_named)
                for path in (path for owner in _imported.owners(one) for path in record.deleted(owner)):
                    self._variable(record, path, Absent, is_named)
                self._left += [value for value in vars(one).values() if issubclass(type(value), type)]
            elif not issubclass(type(one), type):
                self._left += self._survey(one).definitions

    def _record(self, module: object) -> _imported.Record | None:
        if isinstance(module, str) and module in self._records and self._is_imported(module):
            if sys.modules.get(module) is (record := self._records[module]).module:
                self.modules.add(module)
                record.compare_with_file()
                return record
        return None

    def _function(self, function: types.FunctionType) -> None:
        module, code = function.__globals__.get("__name__"), function.__code__
        if not (record := self._record(module)):
            return
        found, inner = names_in(code), functools.partial(use, code=code)
        self.assigned.update((record.module.__name__, name) for name in found.assigned)
        self._module(record.module, None if found.is_dynamic else found.variables, inner)
        self._left += imported_by(function)
        # Other variables refer to the function by its name, so its own one must bring its attributes and defaults.
        path = function.__qualname__
        if path in record.digests and _is_home((record.module.__name__, path), home := record.find(path)):
            self._variable(record, path, home, True)

    def _module(self, module: Any, names: frozenset[str] | None, inner: Callable[[str, Any], object]) -> None:
        if record := self._record(vars(module).get("__name__")):
            variables = vars(module)
            for name in sorted(variables.keys() & names if names is not None else variables.keys() - _imported.OF_IMPORT):
                if issubclass(type(value := variables[name]), types.ModuleType):
                    self._left.append(inner(name, value))
                if not record.is_submodule(name, value):
                    self._variable(record, name, value, True)
            for name in record.deleted("", names):
                self._variable(record, name, Absent, True)

    def _variable(self, record: _imported.Record, path: str, value: object, is_named: bool) -> None:
        if (key := (record.module.__name__, path)) not in self._seen:
            self._seen.add(key)
            digest, definitions, _ = self._survey(value)
            # `_module` knows which parts of a module are used.
            if "." in path or not issubclass(type(value), types.ModuleType):
                self._left += definitions
            if is_named and digest != record.digests.get(path) and not _is_of_library(path, value, self._records):
                self.changed[key] = value


def _is_home(key: Key, value: Any) -> bool:
    """True if a variable is the one by which pickles name the function or the class in it."""
    is_definition = issubclass(type(value), (type, types.FunctionType, CACHED_FUNCTION))
    return is_definition and key == (value.__module__, getattr(value, "__qualname__", ""))


def imported_by(function: types.FunctionType) -> Iterator[object]:
    """Returns what a function reaches through the imports in its body."""
    for name in names_in(function.__code__).imports:
        try:
            name = importlib.util.resolve_name(name, function.__globals__.get("__package__"))
        except ImportError:
            continue
        for part in {name, name.partition(".")[0]} & _imported.records().keys() & sys.modules.keys():
            yield use(part, sys.modules[part], function.__code__)


def _is_of_library(name: str, value: object, own: dict[str, _imported.Record]) -> bool:
    """True if a variable comes from a statement such as `from sys import path`. A copy would be cut off from its library."""
    modules = (vars(module) for module in sys.modules.copy().values() if type(module) is types.ModuleType)
    holders = (variables.get("__name__") for variables in modules if variables.get(name) is value)
    return _contents.is_mutable(value) and any(holder != "__main__" and holder not in own for holder in holders)


class Variables:
    """Changed variables of one `Swarm`.

    `is_imported` tells if the guest imports a module from its file. `pack` returns the pickle of a variable's value, and
    what must stand for it in the pickle of a call. `is_native` is true in the pool.
    """

    def __init__(
        self, is_imported: Callable[[str], bool], pack: Callable[[Key, object], tuple[bytes, object]], is_native: bool
    ) -> None:
        self._is_imported, self._pack, self.is_native = is_imported, pack, is_native
        # Large values with their surveys by their identities, and large values with their entries by identity and digest.
        self._surveys: dict[int, tuple[object, Survey]] = {}
        self._entries: dict[tuple[int, int], tuple[object, _Entry]] = {}

    def forget(self) -> None:
        """Lets the next call look at the contents of large values again."""
        self._surveys, self._entries = {}, {}

    def steps(self, roots: Iterable[object]) -> list[tuple[str, list[object]]]:
        """Returns the `Steps` of `_guest/variables.py` for some definitions, or none if no variable has changed."""
        reach = _Reach(self._is_imported, self.survey)
        reach.search(roots)
        # Variables with the same object get the same entry, and so the same object in the guest.
        entries: dict[int, _Entry] = {}

        def changes(values: dict[Key, object], is_needed: bool) -> Iterator[object]:
            for key in sorted(values, key=lambda key: (not _is_home(key, values[key]), key)):
                entry = entries[id(values[key])] = entries.get(id(values[key])) or self._entry(key, values[key])
                if not isinstance(entry, CannotSend):
                    yield *key, *entry
                # A variable to which the call's own code assigns is a cache, such as that of a connection.
                elif is_needed and key not in reach.assigned and _imported.records()[key[0]].was_set(key[1], values[key]):
                    text = f"`{'.'.join(key)}` has changed since its import, but calls see the value of the import: "
                    differs(f"{text}{entry.message}\n  hint: set it in Swarm(initializer=…)", self.is_native)

        steps = []
        for name, record in list(_imported.records().items()):
            if name in reach.modules:
                earlier = {key: value for key, (value, digest) in record.earlier.items() if self._is_kept(key, value, digest)}
                steps.append((name, list(changes(earlier, False))))
        steps.append(("", list(changes(reach.changed, True))))
        return steps if any(variables for _, variables in steps) else []

    def survey(self, value: object) -> Survey:
        """Returns the state of a value. That of a large one is kept until `forget`."""
        if known := self._surveys.get(id(value)):
            return known[1]
        if (found := _contents.survey(value)).length > _imported.LARGE_BYTES:
            self._surveys[id(value)] = value, found
        return found

    def _is_kept(self, key: Key, value: object, digest: int) -> bool:
        """True if the guest can still get the value that a variable had when a later module was imported."""
        is_same = self._is_imported(key[0]) and self.survey(value).digest == digest
        return is_same and not _is_of_library(key[1], value, _imported.records())

    def _entry(self, key: Key, value: object) -> _Entry:
        if known := self._entries.get(state := (id(value), self.survey(value).digest)):
            return known[1]
        try:
            data, sent = self._pack(key, value)
        except CannotSend as error:
            self._entries[state] = value, error
            return error
        entry = hashlib.sha256(b"%a %b" % (key, data)).digest(), sent
        if len(data) > _imported.LARGE_BYTES:
            self._entries[state] = value, entry
        return entry
