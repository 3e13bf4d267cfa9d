"""Runs the initializer, and pins the variables that it has changed, so that the copies of later calls do not replace them.

The host's `_initializer.py` pickles the initializer.
"""

from __future__ import annotations

import contextlib
import hashlib
import importlib
import io
import pickle
import sys
import types
import warnings
from collections.abc import Iterator, Mapping
from typing import Any

from . import imports, notices, rebuild, settings, variables

# Number of bytes of a value from which on it counts as changed without a further look.
_MOST_BYTES = 64 << 20
# Variables of imported modules of which the initializer has changed a copy, by module and name.
_copied: dict[str, dict[str, object]] = {}


class Digest(pickle.Pickler):
    """Pickler that hashes any object. An object that cannot be pickled counts by its identity."""

    def __init__(self, most_bytes: int = _MOST_BYTES) -> None:
        self.hash, self._room = hashlib.sha256(), most_bytes
        super().__init__(types.SimpleNamespace(write=self._write), 5)

    def _write(self, data: Any) -> None:
        self._room -= memoryview(data).nbytes
        if self._room < 0:
            raise OverflowError
        self.hash.update(data)

    def reducer_override(self, value: Any) -> Any:
        state: object = None
        if value is int:
            return NotImplemented
        if isinstance(value, types.FunctionType):
            state = vars(value), value.__defaults__, value.__kwdefaults__, value.__closure__
        elif isinstance(value, types.CellType):
            state = _content(value)
        elif isinstance(value, types.MethodType):
            return int, (), value.__self__
        elif isinstance(value, rebuild.CACHED_FUNCTION):
            state = value.cache_info().currsize, vars(value)
        elif not isinstance(value, (type, types.ModuleType)):
            with contextlib.suppress(Exception):
                if not isinstance(reduced := value.__reduce_ex__(5), str):
                    return reduced
        return int, (id(value),), state


def _digest(value: object) -> object:
    """Returns something that is equal for two states of an object only if they are the same."""
    try:
        (pickler := Digest()).dump(value)
    except Exception:
        return object()
    return pickler.hash.digest()


def _content(cell: types.CellType) -> object:
    try:
        return cell.cell_contents
    except ValueError:
        return None


def _variables(module: types.ModuleType) -> Iterator[tuple[object, object]]:
    """Returns the key and the value of each global variable of a module, and of each attribute of its classes."""
    for name, value in list(vars(module).items()):
        if name != "__builtins__":
            yield (id(vars(module)), name), value
        if issubclass(type(value), type) and value.__module__ == module.__name__:
            yield from _attributes(value)


def _attributes(kind: type) -> Iterator[tuple[object, object]]:
    return (((kind, name), value) for name, value in list(vars(kind).items()))


class _Unpickler(pickle.Unpickler):
    def persistent_load(self, home: tuple[str, str]) -> object:
        return getattr(importlib.import_module(home[0]), home[1])


def run(data: bytes) -> None:
    """Calls the initializer in a pickle of `_initializer.pack`."""
    rebuild.begin_call()
    steps, data = pickle.loads(data)
    variables.take(steps)
    unpickler = _Unpickler(io.BytesIO(data))
    initializer, (imported, cells, copies, holders, _aliases) = unpickler.load(), unpickler.load()
    before: dict[object, tuple[object, object]] = {}

    def state() -> Iterator[tuple[object, object]]:
        for module in [*rebuild.modules.values(), *filter(None, map(sys.modules.get, imported))]:
            yield from _variables(module)
        for kind in list(rebuild.tokens):
            yield from _attributes(kind)
        yield from (((id(copy), name), value) for _, copy in copies for name, value in list(copy.items()))
        yield from ((id(cell), _content(cell)) for cell in cells)

    def remember(values: Mapping[object, object]) -> None:
        before.update({key: (value, _digest(value)) for key, value in values.items() if key not in before})

    remember(dict(state()))
    hook = imports.after(imported.__contains__, lambda module: remember(dict(_variables(module))))
    held, filters = {key: _digest(objects) for key, objects in holders}, list(warnings.filters)
    try:
        with settings.of_initializer():
            initializer()
    finally:
        sys.meta_path.remove(hook)
    notices.State.own_filters = [one for one in warnings.filters if not any(one is old for old in filters)]
    for key, value in (dict.fromkeys(before, rebuild.Absent) | dict(state())).items():
        if key not in before or before[key][0] is not value or before[key][1] != _digest(value):
            rebuild.pinned[key] = before.get(key, (value,))[0]
    rebuild.cells.update((number, cell) for number, cell in enumerate(cells) if id(cell) in rebuild.pinned)
    for module, copy in copies:
        _copied.setdefault(module, {}).update((name, copy[name]) for name in copy if (id(copy), name) in rebuild.pinned)
    imports.after(_copied.__contains__, _adopt)
    for (module, name), objects in holders:
        key = id(rebuild.namespace(module)), name
        if key not in rebuild.pinned and held[module, name] != _digest(objects):
            rebuild.outdated.add(key)


def _adopt(module: types.ModuleType) -> None:
    for name, value in _copied[module.__name__].items():
        vars(module)[name] = rebuild.pinned[id(vars(module)), name] = value


def variable(module: str, name: str, is_alias: bool, copy: object) -> object:
    """Returns a variable of an imported module if the initializer has changed it, or else the host's `copy` of it.

    An alias keeps its object when the initializer assigns another one to the variable.
    """
    if name in _copied.get(module, {}):
        return _copied[module][name]
    values = getattr(sys.modules.get(module), "__dict__", {})
    if (key := (id(values), name)) not in rebuild.pinned:
        return copy
    return rebuild.pinned[key] if is_alias else values.get(name, rebuild.Absent)
