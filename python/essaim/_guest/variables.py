"""Gives the variables of the user's imported modules the values that the host's `_variables.py` has sent with a call."""

from __future__ import annotations

import contextlib
import importlib
import operator
import pickle
import sys
from collections.abc import Sequence
from typing import Any

from . import rebuild

# Module, path of the variable in it, token of the value, and its pickle or the name of the data file with that.
Change = tuple[str, str, bytes, bytes | str]
# Modules, each with the changes that preceded its import on the host. The last step has no module, and the present changes.
Steps = Sequence[tuple[str, Sequence[Change]]]
# Token and value that each variable had last. As long as the host's value stays, calls keep what they have stored in it.
_values: dict[tuple[str, str], tuple[bytes, object]] = {}


def loaded(steps: Steps, data: bytes) -> object:
    """Returns the object in a pickle, after `take`."""
    take(steps)
    return pickle.loads(data)


def take(steps: Steps) -> None:
    """Sets variables until the next call."""
    for module, changes in steps[:-1]:
        with contextlib.ExitStack() as undo:
            for change in changes if module not in sys.modules else ():
                _set(*change, undo)
            importlib.import_module(module)
    for change in steps[-1][1] if steps else ():
        # The first pickle of a call has the values that count.
        if change[:2] not in rebuild.written:
            rebuild.written.add(change[:2])
            _set(*change, rebuild.undo)


def _set(module: str, path: str, token: bytes, source: bytes | str, undo: contextlib.ExitStack) -> None:
    owner: Any = importlib.import_module(module)
    outer, _, name = path.rpartition(".")
    owner = operator.attrgetter(outer)(owner) if outer else owner
    key = owner if isinstance(owner, type) else id(vars(owner)), name
    if key in rebuild.pinned:
        return
    known = [value for other, value in [_values.get((module, path), (b"", None)), *_values.values()] if other == token]
    if isinstance(source, bytes):
        # The pickle may also set global variables of its functions.
        known.append(pickle.loads(source))
    before = vars(owner).get(name, rebuild.Absent)
    value = known[0] if known else rebuild.loaded(str(source))
    _assign(owner, name, value)
    _values[module, path] = token, value

    @undo.callback
    def restore() -> None:
        if key not in rebuild.pinned:
            _values[module, path] = token, vars(owner).get(name, value)
            _assign(owner, name, before)


def _assign(owner: Any, name: str, value: object) -> None:
    """Sets or removes an attribute, without the hooks of the user."""
    kind: Any = type if isinstance(owner, type) else object
    if value is not rebuild.Absent:
        kind.__setattr__(owner, name, value)
    elif name in vars(owner):
        kind.__delattr__(owner, name)
