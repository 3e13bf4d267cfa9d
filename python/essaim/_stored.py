"""Finds the variables and the attributes of classes that an object of `put` has taken along, and that have changed since.

The object's file lists their owners with the values of that time. A call brings only the changes, so that large values travel
once, and the others stay the very objects that the stored one holds. `refresh` in `_guest/rebuild.py` sets them.
"""

from __future__ import annotations

import enum
import types
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from . import _classes
from ._errors import CannotSend, differs
from ._guest.rebuild import Absent
from ._variables import Variables


@dataclass
class Owner:
    """Module, class, member of an enumeration, or copy of global variables in the pickle of an object."""

    # What stands for it in the pickle.
    sent: object
    variables: Mapping[str, Any]
    # What stands in the pickle for each variable in use.
    values: dict[str, object] = field(default_factory=dict)
    # All names at the time of `put`, if further ones count as changes.
    names: frozenset[str] | None = None
    # Variables to which the object's own code assigns.
    assigned: set[str] = field(default_factory=set)
    # Digest of each variable at the time of `put`, and its value, whose identity must not be used again.
    first: dict[str, tuple[int, object]] = field(default_factory=dict)
    # Digest of the latest changed value of a variable, and the reason why it cannot be sent, if any.
    tried: dict[str, tuple[int, str]] = field(default_factory=dict)

    def own(self, names: Iterable[str]) -> dict[str, object]:
        """Returns the variables with some names, except those that Python keeps for itself."""
        return {name: self.variables[name] for name in names if self._is_own(name, self.variables[name])}

    def _is_own(self, name: str, value: object) -> bool:
        if isinstance(self.sent, type) and _classes.is_generated(self.sent, name, value):
            return False
        return not _classes.is_reserved(name) or value is None or type(value) is types.FunctionType


class State:
    """State of the program that travels by value in the pickle of one object.

    `pack` raises `CannotSend` for a value that cannot travel.
    """

    def __init__(self, variables: Variables, pack: Callable[[object], object]) -> None:
        self._variables = variables
        self._pack = pack
        self.owners: dict[int, Owner] = {}
        # References to the other objects of `put` in this one.
        self.inner: list[object] = []

    def add_variables(self, sent: object, variables: dict[str, Any], values: dict[str, object], names: Iterable[str]) -> Owner:
        """Notes that the pickle has the `values` of global variables, and that its code uses those with `names`."""
        owner = self.owners.setdefault(id(variables), Owner(sent, variables))
        owner.values |= {name: Absent for name in names if name not in variables and name != "globals"} | values
        return owner

    def add_class(self, kind: type) -> None:
        """Notes that the pickle has a class."""
        members = kind.__members__.items() if issubclass(kind, enum.Enum) else ()
        for sent, original in [(kind, kind), *(((kind, name), member) for name, member in members)]:
            owner = self.owners[id(original)] = Owner(sent, vars(original), names=frozenset(vars(original)))
            owner.values = owner.own(vars(original))

    def remember(self) -> list[object]:
        """Takes the present state for that of the pickle. Returns the list of the owners for the guest."""
        self._variables.forget()
        for owner in self.owners.values():
            for name in owner.values:
                value = owner.variables.get(name, Absent)
                owner.first[name] = self._digest(value), value
        self._variables.forget()
        return [(owner.sent, dict(owner.values), owner.names and sorted(owner.names)) for owner in self.owners.values()]

    def _digest(self, value: object) -> int:
        return 0 if value is Absent else self._variables.survey(value).digest

    def changes(self, owner: Owner) -> Iterator[tuple[str, object]]:
        """Returns the names and the present values of the variables that have changed."""
        added = {} if owner.names is None else owner.own(sorted(owner.variables.keys() - owner.names))
        for name in [*owner.first, *added]:
            digest = self._digest(value := owner.variables.get(name, Absent))
            if name in owner.first and digest == owner.first[name][0]:
                continue
            if name not in owner.tried or digest != owner.tried[name][0]:
                owner.tried[name] = digest, self._refusal(value)
            if not (refusal := owner.tried[name][1]):
                yield name, value
            # A variable to which the object's own code assigns is a cache, such as that of a connection.
            elif name not in owner.assigned:
                text = f"`{name}` has changed since `put`, but the object sees the earlier value: {refusal}"
                differs(f"{text}\n  hint: set it in Swarm(initializer=…)", self._variables.is_native)

    def _refusal(self, value: object) -> str:
        try:
            self._pack(value)
        except CannotSend as error:
            return error.message
        return ""
