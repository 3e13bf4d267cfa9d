"""Arithmetic that does not overflow for C's type `long`, which has 32 bits in the guest and 64 bits on the host.

`np.intp` is this type, so the libraries use it for indices, labels and counts, and their C code needs it narrow. In the guest,
`np.int32` becomes C's `int`. So an array of `long` is one that would have 64 bits on the host, whoever has made it.

An operation on such an array, or scalar, is computed with 64 bits. Its result is a `long` again if all values fit.
"""

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import numpy as np

# Ufuncs that can overflow, or that would turn a `long` into an `int`.
_UFUNCS = """add bitwise_and bitwise_or bitwise_xor divmod floor_divide fmod lcm left_shift matmul matvec multiply power
    remainder right_shift square subtract vecdot vecmat""".split()
# Offsets of `reserved3` and `_ufunc_flags` in a ufunc. `essaim._scientific` lets numpy call the former if the latter say so.
_HOOK, _UFUNC_FLAGS, _HAS_HOOK = 100, 36, 1 << 30
# Offsets of `tp_name` and `tp_flags` in a type, and the flag that refuses `setattr`.
_TYPE_NAME, _TYPE_FLAGS, _IS_IMMUTABLE = 12, 84, 1 << 8
_NAME = np.frombuffer(b"numpy.long\0", np.uint8)

# The ufuncs do not count their references to these functions.
_hooks: list[Callable[..., Any]] = []


def _has_type(value: Any, codes: str) -> bool:
    return isinstance(value, (np.ndarray, np.generic)) and value.dtype.char in codes


def widened(value: Any) -> Any:
    """Returns an array or a scalar of `long` with 64 bits, and any other value as it is."""
    return value.astype(np.int64) if _has_type(value, "l") else value


def narrowed(value: Any) -> Any:
    """Returns an array or a scalar of 64 bits as `long`, if it fits."""
    if type(value) is np.int64:
        return np.long(value) if -(2**31) <= value < 2**31 else value
    if type(value) is tuple:
        return tuple(map(narrowed, value))
    if _has_type(value, "q"):
        narrow = value.astype(np.long)
        return narrow if np.equal(np.asarray(narrow), np.asarray(value)).all() else value
    return value


def _computed(function: Callable[..., Any], *operands: Any) -> Any:
    result = function(*map(widened, operands))
    return result if any(_has_type(one, "qIL") for one in operands) else narrowed(result)


def _call(ufunc: np.ufunc, args: tuple[Any, ...], options: dict[str, Any]) -> Any:
    if not options.keys().isdisjoint(["casting", "dtype", "signature"]):
        return ufunc(*args, **options)
    operands, out = args[: ufunc.nin], args[ufunc.nin :] or options.get("out")
    if out is None or out is ...:
        return _computed(lambda *wide: ufunc(*wide, **options), *operands)
    if ufunc.nout == 1 and _has_type(target := out[0] if type(out) is tuple else out, "l"):
        if _has_type(narrowed(ufunc(*map(widened, operands), **options | {"out": widened(target)})), "q"):
            raise OverflowError(
                f"the result of `{ufunc.__name__}` does not fit into an array of `np.intp`, which has 32 bits in the sandbox; "
                "convert the array with `.astype(int)` first"
            )
    return ufunc(*map(widened, operands), *args[ufunc.nin :], **options)


def _field(owner: object, offset: int) -> memoryview:
    """Returns a view whose only item is a field of an object in C."""
    interface = {"version": 3, "data": (id(owner) + offset, False), "shape": (1,), "typestr": "<u4"}
    return memoryview(np.asarray(SimpleNamespace(__array_interface__=interface)).data)


def _divert(ufunc: np.ufunc) -> None:
    flags = _field(ufunc, _UFUNC_FLAGS)

    def hook(*args: Any, **options: Any) -> Any:
        flags[0] &= ~_HAS_HOOK
        try:
            return _call(ufunc, args, options)
        finally:
            flags[0] |= _HAS_HOOK

    _hooks.append(hook)
    _field(ufunc, _HOOK)[0] = id(hook)
    flags[0] |= _HAS_HOOK


def _method(name: str) -> Callable[..., Any]:
    """Returns a method of the scalars, such as `__add__`."""
    narrow, wide, exact = (getattr(kind, name) for kind in [np.long, np.int64, int])
    # An exact power could be endless.
    limit = 0 if "pow" in name or "shift" in name else 2**31

    def method(value: Any, other: Any, *modulus: Any) -> Any:
        # Loops over indices take this way.
        if (type(other) is int or type(other) is np.long) and -limit < (number := int(other)) < limit:
            if -(2**31) <= exact(int(value), number) < 2**31:
                return narrow(value, other)
        return _computed(wide, value, other, *modulus)

    return method


def install() -> None:
    """Changes numpy. Must precede the import of the libraries that use it."""
    vars(np)["int32"] = np.sctypeDict["int32"] = np.intc
    # pickle finds a type by its name.
    _field(np.long, _TYPE_NAME)[0] = _NAME.__array_interface__["data"][0]
    for name in _UFUNCS:
        _divert(getattr(np, name))
    # Scalars have arithmetic of their own.
    _field(np.long, _TYPE_FLAGS)[0] &= ~_IS_IMMUTABLE
    for name in [f"__{side}{name}__" for name in ["add", "sub", "mul", "pow", "lshift"] for side in ["", "r"]]:
        setattr(np.long, name, _method(name))
