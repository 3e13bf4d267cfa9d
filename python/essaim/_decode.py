"""Builds a result from the plain data that `_guest/data.py` has written, or that a lying peer has made up.

Unpickling would let a stranger run code on this machine, and a list of allowed names does not prevent that. This format has
no references and no callables. Each builder gets only arguments of the exact types that are listed for it. No constructor
of the user's classes runs.

Building a value should take time and memory in proportion to its encoding. Three things could take more: arithmetic with
long integers, ranges that a library expands, and keys whose hashes collide. Each has a limit here.
"""

from __future__ import annotations

import array
import collections
import datetime
import decimal
import enum
import fractions
import functools
import importlib
import ipaddress
import sys
import time
import types
import urllib.parse
import uuid
import zoneinfo
from collections.abc import Callable

from . import _system
from ._guest import arrays, data, rebuild, records, sparse

# Maximum size of an integer, except in the builders that only store their arguments. Division takes quadratic time.
_OPERAND_BITS = 1 << 18
_STORING = frozenset(
    "list tuple dict counter ordered_dict default_dict deque namespace instance objects series frame record".split()
)
# Builders whose values can be much harder to compare or to print than to read. Only storing builders may get them.
_STORED = frozenset("record sparse keyed_sparse".split())
# Maximum length of a range in the builders whose library may turn it into an array.
_EXPANDED_ITEMS = 256
_EXPANDING = frozenset("masked generator legacy_generator multi_index categorical record".split())
# Builders whose second argument can name a time zone, which is a file.
_ZONED = frozenset("time datetime times timestamp".split())
# Processor time for filling the sets and dictionaries of an output, in seconds: a fixed part, and a part per byte.
_KEYS_SECONDS, _KEYS_SECONDS_PER_BYTE = 2, 1e-6
# Number of plain keys that are inserted between two looks at the clock.
_KEYS_STEP = 64
# Attributes of the class of an exception that do not act when it is printed.
_PASSIVE = frozenset("__init__ __new__ __reduce__ __dict__ __weakref__".split())


def _kind(value: object) -> str:
    """Returns the name of a value's type in the table of builders."""
    kind, numpy, pandas = type(value), sys.modules.get("numpy"), sys.modules.get("pandas")
    package = kind.__module__.partition(".")[0]
    if package == "pandas" and isinstance(value, (pandas.Index, pandas.api.extensions.ExtensionArray)):
        return "Index" if isinstance(value, pandas.Index) else "ExtensionArray"
    if package == "numpy" and isinstance(value, numpy.number):
        return "timedelta64" if isinstance(value, numpy.timedelta64) else "number"
    return kind.__name__.removesuffix("Type") if package in ("builtins", "datetime", "numpy", "pandas") else "other"


def _fits(value: object, kinds: str) -> bool:
    """True if a value has one of the `kinds`, such as `int|None`. `[int]` is a list or a tuple of them, and `*` anything."""
    if kinds.startswith("[") and kinds.endswith("]"):
        return type(value) in (list, tuple) and all(_fits(item, kinds[1:-1]) for item in value)
    return kinds == "*" or _kind(value) in kinds.split("|")


def _names(attributes: dict) -> dict:
    """Checks the names of attributes. Python and numpy give a meaning to those with two underscores, and to one more."""
    if not all(type(name) is str and not name.startswith("__") and name != "print_file_and_line" for name in attributes):
        raise ValueError("an attribute has a reserved name")
    return attributes


def _is_passive(kind: type) -> bool:
    """True if a class adds no method that could act on the attributes of an instance."""
    methods = {name for name, value in vars(kind).items() if callable(value) or hasattr(value, "__get__")}
    return kind.__module__ == "builtins" or methods - data.slots(kind).keys() <= _PASSIVE


def fill(made: object, attributes: dict) -> None:
    """Gives an instance its attributes, unless one would change what it does."""
    kind = type(made)
    slots = data.slots(kind)
    for name, value in _names(attributes).items():
        if isinstance(getattr(kind, name, None), (types.FunctionType, types.MethodType, types.MethodDescriptorType)):
            raise ValueError(f"the attribute `{name}` would hide a method")
        slots[name].__set__(made, value) if name in slots else vars(made).update({name: value})


def _zoned(kind: type) -> Callable:
    def build(text: str, zone: str | datetime.timezone | None, fold: int) -> object:
        return kind.fromisoformat(text).replace(tzinfo=zoneinfo.ZoneInfo(zone) if type(zone) is str else zone, fold=fold)

    return build


def _default_dict(factory: str | None, content: dict) -> collections.defaultdict:
    return collections.defaultdict(factory and {base.__name__: base for base in data.BASES}[factory], content)


_ZONE, _VALUES = "str|timezone|None", "ndarray|ExtensionArray"
_POINT = "int|float|number|Timestamp|Timedelta"
_SCALAR = f"{_POINT}|bool|str|None|NA|NaT|Period|Interval|date|timedelta64"
# Function of each builder, and the kinds of its arguments.
_BUILDERS: dict[str, tuple[Callable, str]] = {
    "int": (lambda digits: int(digits, 16), "str"),
    "complex": (complex, "float float"),
    "range": (range, "int int int"),
    "slice": (slice, "* * *"),
    "ellipsis": (lambda: ..., ""),
    "typed_array": (array.array, "str list|str"),
    "counter": (collections.Counter, "dict"),
    "ordered_dict": (collections.OrderedDict, "dict"),
    "default_dict": (_default_dict, "str|None dict"),
    "deque": (collections.deque, "list int|None"),
    "date": (datetime.date.fromisoformat, "str"),
    "time": (_zoned(datetime.time), f"str {_ZONE} int"),
    "datetime": (_zoned(datetime.datetime), f"str {_ZONE} int"),
    "duration": (datetime.timedelta, "int int int"),
    "timezone": (lambda offset, name: datetime.timezone(offset, *name), "timedelta [str]"),
    "decimal": (decimal.Decimal, "str"),
    "fraction": (fractions.Fraction, "int int"),
    "path": (_system.path_of_result, "bool str"),
    "namespace": (lambda attributes: types.SimpleNamespace(**_names(attributes)), "dict"),
    "uuid": (lambda number: uuid.UUID(int=number), "int"),
    "struct_time": (lambda fields, zone, offset: time.struct_time((*fields, zone, offset)), "[int] str|None int|None"),
    "address": (ipaddress.ip_address, "str"),
    "network": (ipaddress.ip_network, "str"),
    "parsed_url": (urllib.parse.ParseResult._make, "[str|bytes]"),
    "split_url": (urllib.parse.SplitResult._make, "[str|bytes]"),
    "normal": (lambda *parameters: importlib.import_module("statistics").NormalDist(*parameters), "float float"),
    "dtype": (arrays.dtype, "str|list"),
    "array": (arrays.array, "str|list [int] str bytes|bytearray"),
    "objects": (arrays.objects, "str [int] list"),
    "scalar": (arrays.scalar, "ndarray"),
    "masked": (arrays.masked, "ndarray ndarray ndarray bool"),
    "seed_sequence": (arrays.seed_sequence, "[int] [int] int int"),
    "generator": (arrays.generator, "dict SeedSequence|None"),
    "legacy_generator": (arrays.legacy_generator, "dict"),
    "frame": (arrays.frame, f"Index Index [{_VALUES}] dict"),
    "series": (arrays.series, f"{_VALUES} Index * dict"),
    "range_index": (arrays.range_index, "int int int *"),
    "multi_index": (arrays.multi_index, "[Index] [ndarray] list"),
    "index": (arrays.index, f"{_VALUES} * str|None"),
    "categorical": (arrays.categorical, "ndarray Index bool"),
    "times": (arrays.times, f"ndarray {_ZONE}"),
    "extension": (arrays.extension, f"[{_SCALAR}] str"),
    "missing": (arrays.missing, "bool"),
    "timestamp": (arrays.timestamp, f"datetime64 {_ZONE}"),
    "timedelta": (arrays.timedelta, "timedelta64"),
    "period": (arrays.period, "int str"),
    "interval": (arrays.interval, f"{_POINT} {_POINT} str"),
    "record": (records.record, "str tuple dict"),
    "inverse_hessian": (records.inverse_hessian, "ndarray ndarray"),
    "sparse": (sparse.sparse, "str [int] ndarray [ndarray]"),
    "keyed_sparse": (sparse.keyed_sparse, "str [int] ndarray dict"),
}


class Decoder:
    """Builds the values of one output, which has `length` bytes.

    `sent_class` returns the user's class for a token, and `sent` all of them.
    """

    def __init__(
        self, length: int, buffers: list[memoryview], sent_class: Callable[[str], type], sent: Callable[[], set[type]]
    ) -> None:
        self._buffers, self._sent_class, self._sent = dict(enumerate(buffers)), sent_class, functools.cache(sent)
        self._keys_seconds = _KEYS_SECONDS + length * _KEYS_SECONDS_PER_BYTE

    def buffer(self, number: int) -> memoryview:
        """Returns a buffer. Each can be used once."""
        return self._buffers.pop(number)

    def decode(self, tree: object, is_operand: bool = False, is_expanded: bool = False) -> object:
        """Returns the value of a tree. Raises any `Exception` if the tree is malformed.

        `is_operand` is true if an enclosing builder may compute with the value, and `is_expanded` if it may iterate over it.
        """
        if type(tree) is dict:
            raise ValueError("a JSON object has no meaning here")
        if type(tree) is not list:
            return tree
        name, parts = tree[0], tree[1:]
        if is_operand and name in _STORED:
            raise ValueError("an object of scipy is in a wrong place")
        computes, expands = is_operand or name not in _STORING, is_expanded or name in _EXPANDING
        for at, part in enumerate(parts):
            if type(part) in (list, dict):
                parts[at] = self.decode(part, computes or (name == "dict" and at % 2 == 0), expands)
        if name in _CONTAINERS:
            return _CONTAINERS[name](self, parts)
        build, kinds = _METHODS.get(name) or _BUILDERS[name]
        if not all(_fits(*pair) for pair in zip(parts, kinds.split(), strict=True)):
            raise ValueError(f"an argument of `{name}` has a wrong type")
        if name in _ZONED and type(parts[1]) is str and _system.refusal(f"/zones/{parts[1]}"):
            raise ValueError("the name of a time zone is not valid")
        value = build(self, *parts) if name in _METHODS else build(*parts)
        if is_operand and name == "int" and value.bit_length() > _OPERAND_BITS:
            raise ValueError("an integer has too many digits for its place")
        if is_expanded and name in ("range", "range_index") and len(value) > _EXPANDED_ITEMS:
            raise ValueError("a range is too long for its place")
        return value

    def filled(self, made: set | dict, keys: list, entries: list) -> set | dict:
        """Adds entries to a set or a dictionary.

        A peer can choose numbers that collide in Python's tables, also with different hashes. Only the clock shows this.
        """
        is_plain = set(map(type, keys)) <= {int, *data.PLAIN}
        if is_plain and len(keys) <= _KEYS_STEP:
            made.update(entries)
            return made
        step = _KEYS_STEP if is_plain else 1
        for at in range(0, len(entries), step):
            if self._keys_seconds < 0:
                raise ValueError("too many keys of a set or a dictionary collide")
            began = time.thread_time()
            made.update(entries[at : at + step])
            self._keys_seconds -= time.thread_time() - began
        return made

    def _member(self, token: str, value: object) -> enum.Enum:
        kind = self._sent_class(token)
        if not issubclass(kind, enum.Enum):
            raise ValueError(f"{kind.__name__} is no enumeration")
        return kind(value)

    def _instance(self, token: str, content: object, attributes: dict) -> object:
        kind = self._sent_class(token)
        base = next((base for base in data.BASES if issubclass(kind, base)), object)
        if not data.is_own(kind, self._sent()) or type(content) is not (type(None) if base is object else base):
            raise ValueError(f"an instance of {kind.__name__} cannot have this content")
        if issubclass(kind, tuple) and len(content) != len(getattr(kind, "_fields", content)):
            raise ValueError(f"an instance of {kind.__name__} cannot have this length")
        made = object.__new__(kind) if base is object else base.__new__(kind, content)
        if base in (list, dict, set):
            base.__init__(made, content)
        fill(made, attributes)
        return made

    def _exception(self, name: str, args: tuple, attributes: dict) -> BaseException:
        module, _, rest = name.partition(":")
        kind = self._sent_class(name) if ":" in rest else vars(sys.modules[module])[rest]
        if not (isinstance(kind, type) and issubclass(kind, BaseException)):
            raise ValueError("the class of an exception is no exception")
        if hasattr(kind, "__del__") or not all(base in self._sent() or _is_passive(base) for base in kind.__mro__):
            raise ValueError(f"the methods of {kind.__name__} could act on what another machine has chosen")
        # Python trusts the positions in these when it prints them.
        if issubclass(kind, SyntaxError):
            args, attributes = args[:1], {}
        notes = attributes.pop("__notes__", None)
        is_named = issubclass(kind, ImportError) and type(attributes.get("name")) is str
        made = rebuild.exception(kind, args, {"name": attributes.pop("name")} if is_named else {})
        fill(made, attributes)
        if isinstance(made, (UnicodeDecodeError, UnicodeEncodeError, UnicodeTranslateError)):
            if not 0 <= made.start <= made.end <= len(made.object):
                raise ValueError("the position of a Unicode error is not in its text")
        if notes is not None:
            vars(made)["__notes__"] = notes if _fits(notes, "[str]") else []
        return made


# These tables are not part of a decoder: that cycle would keep its buffers, and so their file, until a garbage collection.
_CONTAINERS: dict[str, Callable[[Decoder, list], object]] = {
    "list": lambda _, items: items,
    "tuple": lambda _, items: tuple(items),
    "set": lambda decoder, items: decoder.filled(set(), items, items),
    "frozenset": lambda decoder, items: frozenset(items if decoder.filled(set(), items, items) else ()),
    "dict": lambda decoder, parts: decoder.filled({}, parts[::2], list(zip(parts[::2], parts[1::2], strict=True))),
}
# Builders that get the decoder before their arguments.
_METHODS: dict[str, tuple[Callable, str]] = {
    "bytes": (lambda decoder, number: bytes(decoder.buffer(number)), "int"),
    "bytearray": (lambda decoder, number: bytearray(decoder.buffer(number)), "int"),
    "member": (Decoder._member, "str *"),
    "instance": (Decoder._instance, "str * dict"),
    "exception": (Decoder._exception, "str tuple dict"),
}
