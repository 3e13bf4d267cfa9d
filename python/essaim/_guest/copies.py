"""Gives each call of a map its own copy of its arguments and its callable. The host's `_copies.py` pickles them.

A copy is a list: the pickle of the definitions that the calls of a batch share, the pickles of the results of futures, and
the pieces of a pickle for each value. These pickles have one memo, so a value can refer to a part of an earlier one.
"""

from __future__ import annotations

import functools
import pickle
from collections.abc import Callable, Sequence
from typing import Any

from . import streams


class _Loading:
    """Objects to which the pickles that are being loaded refer by their positions."""

    shared: Sequence[object] = ()
    inputs: Sequence[bytes] = ()


def shared(position: int) -> object:
    """Returns a class, a function, a module, or the global variables of a function."""
    return _Loading.shared[position]


def result(position: int) -> object:
    """Returns the result of a future."""
    return pickle.loads(_Loading.inputs[position])


@functools.cache
def definitions(data: bytes) -> Any:
    return pickle.loads(data) if data else ()


def load(copy: Sequence[Any]) -> list[Any]:
    """Returns the values of a copy."""
    common, _Loading.inputs, *values = copy
    _Loading.shared = definitions(common)
    unpickler = streams.unpickler([piece for value in values for piece in value])
    return [unpickler.load() for _ in values]


def load_one(copy: Sequence[Any]) -> Any:
    """Returns the only value of a copy."""
    return load(copy)[0]


def fresh(copy: Sequence[Any]) -> Callable[..., object]:
    """Returns a function that calls a new copy of a callable each time."""
    # The global variables of the callable take precedence over those that arguments bring.
    definitions(copy[0])
    return lambda *args: load(copy)[0](*args)
