"""The option `check`: runs calls in this interpreter, too, and describes how the results of the sandbox differ."""

from __future__ import annotations

import cmath
import copy
import functools
import reprlib
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from ._errors import printable
from ._guest import arrays

# Relative difference of floating-point numbers that counts as rounding, by their length in bytes. Others have `_DOUBLE`.
_TOLERANCES, _DOUBLE = {2: 1e-2, 4: 1e-4}, 1e-9
HINT = "docs/python.md lists what differs in the sandbox; random numbers always do, unless the call sets its seed"


class Outcome(NamedTuple):
    """Result of one call: its value, or its exception."""

    value: object
    error: BaseException | None = None


def native(function: Callable[..., object], args: Sequence[object], kwargs: Mapping[str, object]) -> Callable[[], Outcome]:
    """Returns a function that makes a call here, with a copy of the arguments as they are now."""
    try:
        call = copy.deepcopy(functools.partial(function, *args, **kwargs))
    except Exception:
        call = functools.partial(function, *args, **kwargs)

    def outcome() -> Outcome:
        try:
            return Outcome(call())
        except Exception as error:
            return Outcome(None, error)

    return outcome


def difference(here: Outcome, there: Outcome) -> str | None:
    """Describes how two outcomes of a call differ. Exceptions are equal if their classes are."""
    if here.error is None and there.error is None:
        try:
            found = _difference(here.value, there.value, "", set())
        except Exception as error:
            found = f"the results cannot be compared: {error!r}"
        return found and printable(found, 1_000)
    if type(here.error) is type(there.error):
        return None
    told = [
        f"raises {error!r:.200}" if error is not None else f"returns {reprlib.repr(value)}" for value, error in [here, there]
    ]
    return printable(f"it {told[0]} here, and {told[1]} in the sandbox")


def _difference(here: Any, there: Any, place: str, seen: set[int]) -> str | None:
    def unequal(one: object = here, other: object = there, part: str = "") -> str:
        return f"result{place}{part} is {reprlib.repr(one)} here, and {reprlib.repr(other)} in the sandbox"

    numpy = sys.modules.get("numpy")
    if type(here) is not type(there) and type(here).__name__ != type(there).__name__:
        return unequal(type(here).__name__, type(there).__name__, "'s type")
    if numpy and isinstance(here, (numpy.ndarray, numpy.generic)) and not here.dtype.hasobject:
        for name in ["dtype", "shape"]:
            if getattr(here, name) != getattr(there, name):
                return unequal(str(getattr(here, name)), str(getattr(there, name)), f".{name}")
        wrong = numpy.argwhere(~numpy.ma.filled(_are_close(here, there, numpy), True))
        at = tuple(wrong[0].tolist()) if len(wrong) else None
        return None if at is None else unequal(here[at].item(), there[at].item(), str(list(at) or ""))
    if isinstance(here, (float, complex)):
        return None if cmath.isclose(here, there, rel_tol=_DOUBLE) or (here != here and there != there) else unequal()
    if id(here) in seen:
        return None
    ours, theirs = _parts(here), _parts(there)
    if ours is None or theirs is None:
        return None if here is there or here == there else unequal()
    if ours.keys() != theirs.keys():
        return unequal()
    found = (_difference(ours[key], theirs[key], place + key, seen | {id(here)}) for key in ours)
    return next(filter(None, found), None)


def _are_close(here: Any, there: Any, numpy: Any) -> Any:
    if here.dtype.kind not in "fc":
        return (here == there) | ((here != here) & (there != there))
    tolerance = _TOLERANCES.get(here.real.itemsize, _DOUBLE)
    # The rounding of an element depends on the size of the others.
    largest = numpy.abs(numpy.asarray(here)[numpy.isfinite(numpy.asarray(here))]).max(initial=0)
    return numpy.isclose(here, there, rtol=tolerance, atol=tolerance * largest / 1_000, equal_nan=True)


def _parts(value: Any) -> dict[str, object] | None:
    """Returns the parts of a value by their places, or `None` if the value is compared as a whole."""
    if isinstance(value, dict):
        return {f"[{key!r}]": part for key, part in value.items()}
    if isinstance(value, (list, tuple)):
        return {f"[{at}]": part for at, part in enumerate(value)}
    if (reduced := arrays.reduce(value)) is not NotImplemented:
        return {f"(part {at})": part for at, part in enumerate(reduced[1])}
    is_plain = type(value).__module__ in ("builtins", "datetime", "decimal", "fractions", "pathlib")
    if is_plain or callable(value) and hasattr(value, "__qualname__"):
        return None
    if getattr(value, "__dict__", None):
        return {f".{name}": part for name, part in vars(value).items()}
    return (
        _parts(list(value.__reduce_ex__(2)[1:3]))
        if not any("__eq__" in vars(base) for base in type(value).__mro__[:-1])
        else None
    )
