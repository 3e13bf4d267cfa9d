"""Notices when a call looks in `globals()` for a variable that it has not brought, because it has computed the name."""

from __future__ import annotations

import dis
import functools
import sys
import types
from collections.abc import Sequence
from typing import Any

from . import notices, rebuild

UNSENT = (
    "a call has looked up the global variable `{}` by a computed name, so its present value was not sent\n"
    "  hint: keep such values in a dictionary that the function names, or pass them as arguments"
)


def _is_lookup(steps: Sequence[dis.Instruction]) -> bool:
    """True if instructions use the value on top of the stack only for `in`, `get` or reading an item."""
    if steps[0].opname in ("LOAD_ATTR", "LOAD_METHOD"):
        return bool(steps[0].argval == "get")
    above = 0
    for step in steps:
        if above == 1 and (step.opname == "BINARY_SUBSCR" or step.opname == "BINARY_OP" and step.argrepr == "[]"):
            return True
        above += dis.stack_effect(step.opcode, step.arg)
        if above <= 0 or step.opcode in dis.hasjrel or step.opcode in dis.hasjabs or step.opname in ("COPY", "SWAP"):
            break
    return steps[0].opname == "CONTAINS_OP"


@functools.lru_cache(maxsize=1_024)
def places(code: types.CodeType) -> frozenset[int]:
    """Returns the offsets of the calls of `globals` whose results serve only to look up one name."""
    steps = [step for step in dis.get_instructions(code) if step.opname not in ("EXTENDED_ARG", "PRECALL", "PUSH_NULL")]
    offsets: set[int] = set()
    for at, step in enumerate(steps):
        is_call = step.opname == "LOAD_GLOBAL" and step.argval == "globals" and steps[at + 1].opname.startswith("CALL")
        if is_call and _is_lookup(steps[at + 2 :]):
            offsets.update(range(step.offset, steps[at + 2].offset))
    return frozenset(offsets)


class _Watched:
    """Stands for global variables during one lookup."""

    def __init__(self, variables: dict[str, Any]) -> None:
        self._variables = variables

    def _noting(self, name: str) -> dict[str, Any]:
        variables = self._variables
        if isinstance(name, str) and not rebuild.is_current(variables, name):
            if name not in variables:
                # Only the host knows if there is such a variable.
                notices.note("global", f"{variables.get('__name__')} {name}")
            elif rebuild.was_brought(variables, name):
                notices.differs(UNSENT.format(name))
        return variables

    def __contains__(self, name: str) -> bool:
        return name in self._noting(name)

    def __getitem__(self, name: str) -> object:
        return self._noting(name)[name]

    def get(self, name: str, default: object = None, /) -> object:
        return self._noting(name).get(name, default)


def watched_globals() -> object:
    """Replaces `globals` for the functions that travel by value."""
    frame = sys._getframe(1)
    return _Watched(frame.f_globals) if frame.f_lasti in places(frame.f_code) else frame.f_globals
