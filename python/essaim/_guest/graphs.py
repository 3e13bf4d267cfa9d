"""Encodes a result whose parts occur more than once, or contain themselves, as plain data. `_graphs.py` reads it.

The tree is `["graph", root, *nodes]`. Each shared object is a node, and `["ref", number]` stands in its places. Only lists,
tuples, sets, dictionaries and the attributes of the user's instances contain such references; all else contains copies.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from . import data, rebuild

_ATOMS = frozenset([int, *data.PLAIN])
_SEQUENCES = (list, tuple, set, frozenset)


def has_identity(value: object) -> bool:
    """True if a value is equal only to itself, so that it can be a key while its attributes are still missing."""
    return type(value).__hash__ is object.__hash__


def _is_instance(value: object) -> bool:
    """True for an instance of the user's own classes that has nothing but attributes."""
    return type(value) in rebuild.tokens and not isinstance(value, data.BASES) and data.is_own(type(value), rebuild.tokens)


def _keys(value: Any) -> Iterable[Any]:
    return value if type(value) in (dict, set, frozenset) else ()


def _items(value: Any) -> Iterable[Any]:
    """Returns the parts of a value that can be references, except for its keys."""
    if type(value) is dict:
        return value.values()
    if type(value) in (list, tuple):
        return value  # type: ignore[no-any-return]
    return data.attributes_of(value).values() if _is_instance(value) else ()


def _nodes(root: object) -> dict[int, Any]:
    """Returns the objects that must be nodes, by their addresses."""
    seen, nodes, left = set[int](), dict[int, Any](), [root]
    while left:
        value = left.pop()
        if id(value) in seen:
            # Nobody can tell an immutable value from its copy.
            if type(value).__hash__ is None or _is_instance(value):
                nodes[id(value)] = value
            continue
        seen.add(id(value))
        keys = [key for key in _keys(value) if type(key) not in _ATOMS and has_identity(key) and _is_instance(key)]
        nodes.update((id(key), key) for key in keys)
        left += keys
        left += [item for item in _items(value) if type(item) not in _ATOMS]
    return nodes


def encode(root: object, buffers: list[Any]) -> Any:
    """Works as `data.encode` does, and keeps the identity of the objects that occur more than once."""
    nodes = _nodes(root)
    if not nodes:
        return data.encode(root, buffers)
    numbers = {address: number for number, address in enumerate(nodes)}

    def item(value: object) -> Any:
        return ["ref", numbers[id(value)]] if id(value) in numbers else content(value)

    def key(value: object) -> Any:
        return item(value) if id(value) in numbers and has_identity(value) else data.encode(value, buffers)

    def content(value: Any) -> Any:
        if type(value) in _SEQUENCES:
            return [type(value).__name__, *map(key if isinstance(value, (set, frozenset)) else item, value)]
        if type(value) is dict:
            return ["dict", *(part for name, inner in value.items() for part in (key(name), item(inner)))]
        if _is_instance(value):
            return ["instance", rebuild.tokens[type(value)], None, content(data.attributes_of(value))]
        return data.encode(value, buffers)

    return ["graph", item(root), *map(content, nodes.values())]
