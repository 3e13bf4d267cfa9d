"""Encodes a result as plain data, which the host can read from a stranger without harm. `_decode.py` reads it.

A value is a tree of JSON. Numbers, texts, booleans and `None` stand for themselves. Each list consists of the name of a
builder and its arguments. Bytes are in a list of buffers beside the tree.
"""

import array
import collections
import datetime
import decimal
import enum
import fractions
import pathlib
import pickle
import types

from . import arrays, rebuild, trees

PLAIN = frozenset([float, str, bool, type(None)])
# Maximum size of an integer that is written in decimal digits. Python refuses to read many more.
DECIMAL_BITS = 4_096
# Built-in types from which a class of the user can derive. Each function returns the content, whatever the class overrides.
_CONTENT = {
    tuple: lambda value: tuple(tuple.__iter__(value)),
    list: list.copy,
    dict: lambda value: dict(dict.items(value)),
    set: lambda value: set(set.__iter__(value)),
    frozenset: lambda value: frozenset(frozenset.__iter__(value)),
    str: str.__str__,
    int: int.__int__,
    float: float.__float__,
}
BASES = tuple(_CONTENT)


class NotData(Exception):
    """A value can travel only as a pickle. The argument is the name of its type."""


def _factory(value):
    if value.default_factory not in (None, *BASES):
        raise NotData("defaultdict with a factory of its own")
    return value.default_factory and value.default_factory.__name__, dict(value)


def _zone(value):
    """Returns the name of the time zone of a time, or its offset."""
    return getattr(value.tzinfo, "key", None) or value.tzinfo


# Name and arguments of the builder, for each type.
_FIELDS = {
    int: lambda value: ("int", hex(value)),
    complex: lambda value: ("complex", value.real, value.imag),
    range: lambda value: ("range", value.start, value.stop, value.step),
    slice: lambda value: ("slice", value.start, value.stop, value.step),
    type(...): lambda value: ("ellipsis",),
    array.array: lambda value: ("typed_array", value.typecode, value.tounicode() if value.typecode in "uw" else value.tolist()),
    collections.Counter: lambda value: ("counter", dict(value)),
    collections.OrderedDict: lambda value: ("ordered_dict", dict(value)),
    collections.defaultdict: lambda value: ("default_dict", *_factory(value)),
    collections.deque: lambda value: ("deque", list(value), value.maxlen),
    datetime.date: lambda value: ("date", value.isoformat()),
    datetime.time: lambda value: ("time", value.replace(tzinfo=None).isoformat(), _zone(value), value.fold),
    datetime.datetime: lambda value: ("datetime", value.replace(tzinfo=None).isoformat(), _zone(value), value.fold),
    datetime.timedelta: lambda value: ("duration", value.days, value.seconds, value.microseconds),
    datetime.timezone: lambda value: ("timezone", value.utcoffset(None), value.__getinitargs__()[1:]),
    decimal.Decimal: lambda value: ("decimal", str(value)),
    fractions.Fraction: lambda value: ("fraction", value.numerator, value.denominator),
    pathlib.PosixPath: lambda value: ("path", True, str(value)),
    pathlib.PurePosixPath: lambda value: ("path", False, str(value)),
    types.SimpleNamespace: lambda value: ("namespace", vars(value)),
}
# The same for the types of modules that a call may not have imported.
_NAMED_FIELDS = {
    "ipaddress.IPv4Address": lambda value: ("address", str(value)),
    "ipaddress.IPv4Network": lambda value: ("network", str(value)),
    "ipaddress.IPv6Address": lambda value: ("address", str(value)),
    "ipaddress.IPv6Network": lambda value: ("network", str(value)),
    "statistics.NormalDist": lambda value: ("normal", value.mean, value.stdev),
    "time.struct_time": lambda value: ("struct_time", tuple(value), value.tm_zone, value.tm_gmtoff),
    "urllib.parse.ParseResult": lambda value: ("parsed_url", tuple(value)),
    "urllib.parse.SplitResult": lambda value: ("split_url", tuple(value)),
    "uuid.UUID": lambda value: ("uuid", value.int),
}


def encode(value, buffers):
    """Returns the tree of a value, and appends its bytes to `buffers`. Raises `NotData` if there is no such tree."""
    kind = type(value)
    if kind in PLAIN or (kind is int and value.bit_length() <= DECIMAL_BITS):
        return value
    if kind in (bytes, bytearray, pickle.PickleBuffer):
        buffers.append(memoryview(value))
        return ["bytes" if kind is bytes else "bytearray", len(buffers) - 1]
    if kind in (list, tuple, set, frozenset):
        name, parts = kind.__name__, value
    elif kind is dict:
        name, parts = "dict", [part for item in value.items() for part in item]
    else:
        name, *parts = _FIELDS.get(kind, _other_fields)(value)
    return [name, *[part if type(part) in PLAIN else encode(part, buffers) for part in parts]]


def _other_fields(value):
    kind = type(value)
    token = rebuild.tokens.get(kind)
    if isinstance(value, BaseException):
        _, (_, args, attributes) = rebuild.reduce_common(value)
        return "exception", token or f"{kind.__module__}:{kind.__qualname__}", args, attributes | attributes_of(value)
    if token and isinstance(value, enum.Enum):
        return "member", token, value.value
    if token and is_own(kind, rebuild.tokens):
        base = next((base for base in BASES if isinstance(value, base)), None)
        return "instance", token, base and _CONTENT[base](value), attributes_of(value)
    if fields := _NAMED_FIELDS.get(f"{kind.__module__}.{kind.__qualname__}"):
        return fields(value)
    reduced = arrays.reduce(value)
    if reduced is NotImplemented or reduced[0] in (arrays.global_generator, trees.tree):
        raise NotData(f"{kind.__module__}.{kind.__qualname__}".removeprefix("builtins."))
    return reduced[0].__name__, *reduced[1]


def attributes_of(value):
    """Returns the attributes of an instance, with those in its slots."""
    filled = {name: slot.__get__(value) for name, slot in slots(type(value)).items() if hasattr(value, name)}
    return {**getattr(value, "__dict__", {}), **filled}


def is_own(kind, sent):
    """True if all state of a class's instances is that of the user's classes in `sent`, and of a built-in type.

    A class with a finalizer does not count, because the finalizer would act on what a stranger has chosen.
    """
    stateless = ("abc", "collections.abc", "typing")
    if hasattr(kind, "__del__"):
        return False
    return all(base in sent or base in (object, *BASES) or base.__module__ in stateless for base in kind.__mro__)


def slots(kind):
    """Returns the descriptors of the slots that were declared in Python, by name."""
    attributes = [item for base in kind.__mro__ if "__slots__" in vars(base) for item in vars(base).items()]
    return {name: slot for name, slot in attributes if isinstance(slot, types.MemberDescriptorType)}
