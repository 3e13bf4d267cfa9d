"""Builds a result with shared parts from the plain data that `_guest/graphs.py` has written, or that a liar has made up.

A reference is only ever stored: no builder gets one, and none is hashed by its content. So building takes time in proportion
to the encoding. To print or to compare the result can take far longer, which is why only unchecked results may be graphs.
"""

from __future__ import annotations

from typing import Any

from ._decode import Decoder, fill
from ._guest.graphs import has_identity


class Graph:
    """Shared objects of one result. `nodes` are their trees."""

    def __init__(self, decoder: Decoder, nodes: list[Any]) -> None:
        self._decoder = decoder
        self._made = [self._empty(node) for node in nodes]
        for made, node in zip(self._made, nodes):
            match node:
                case ["list", *items]:
                    made.extend(map(self.value, items))
                case ["set" | "dict", *_]:
                    self._add_entries(made, node)
                case ["instance", _, None, ["dict", *_] as attributes]:
                    fill(made, self.value(attributes))

    def _empty(self, node: object) -> Any:
        """Returns the object of a node, without the parts that can be references."""
        match node:
            case ["list" | "set" | "dict" as name, *_]:
                return self._decoder.decode([name])
            case ["instance", str(token), None, ["dict", *_]]:
                return self._decoder.decode(["instance", token, None, ["dict"]])
        return self._decoder.decode(node)

    def _add_entries(self, made: Any, tree: list[Any]) -> Any:
        """Fills a set or a dictionary."""
        is_set = tree[0] != "dict"
        keys = [self._key(key) for key in (tree[1:] if is_set else tree[1::2])]
        return self._decoder.filled(made, keys, keys if is_set else list(zip(keys, map(self.value, tree[2::2]), strict=True)))

    def _key(self, tree: object) -> object:
        match tree:
            case ["ref", _] if has_identity(key := self.value(tree)):
                return key
        return self._decoder.decode(tree, is_operand=True)

    def value(self, tree: Any) -> Any:
        """Returns the value of a tree. Raises any `Exception` if the tree is malformed."""
        match tree:
            case ["ref", int(number)] if number >= 0:
                return self._made[number]
            case ["list", *items]:
                return list(map(self.value, items))
            case ["tuple", *items]:
                return tuple(map(self.value, items))
            case ["dict", *_]:
                return self._add_entries({}, tree)
            case ["set", *_]:
                return self._add_entries(set(), tree)
            case ["frozenset", *_]:
                return frozenset(self._add_entries(set(), tree))
            case ["instance", _, None, ["dict", *_] as attributes]:
                fill(made := self._empty(tree), self.value(attributes))
                return made
        return self._decoder.decode(tree)
