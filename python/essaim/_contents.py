"""Looks into the objects of this process without running their code, to notice their changes."""

from __future__ import annotations

import contextlib
import gc
import itertools
import marshal
import types
import zlib
from collections.abc import Container, Iterator
from typing import Any, NamedTuple

from ._guest.rebuild import CACHED_FUNCTION

_PLAIN = frozenset([bool, bytes, complex, float, int, str, type(None)])
# Packages whose objects are constants or resources. Mere use changes their insides.
_OPAQUE = frozenset("_io _thread concurrent enum essaim logging os pathlib re socket sqlite3 threading typing weakref".split())
_DEFINITIONS = (type, types.ModuleType, types.FunctionType)
_INTERNAL = (type, types.ModuleType, types.CodeType, types.FrameType, types.GeneratorType, types.BuiltinFunctionType)
# Maximum number of the objects in a value that are looked at, without numbers and texts.
_MOST = 100_000
# Maximum length of an array whose content is looked at, in bytes. A longer one cannot be sent, and may be a mapped file.
_ARRAY_BYTES = 256 << 20


def _package(value: object) -> str:
    return str(getattr(type(value), "__module__", "")).partition(".")[0]


def _is_opaque(value: object) -> bool:
    return issubclass(type(value), _INTERNAL) or _package(value) in _OPAQUE


def is_mutable(value: object) -> bool:
    """True if a value is data that can change."""
    return not (type(value) in _PLAIN or type(value) in (tuple, frozenset, types.FunctionType) or _is_opaque(value))


def added_to(cached: object) -> dict[str, object]:
    """Returns the attributes that the program has given to a function of `functools.cache`."""
    return {name: value for name, value in vars(cached).items() if not name.startswith("__") and name != "cache_parameters"}


def _parts(value: Any) -> list[Any]:
    if type(value) is types.FunctionType:
        if "-packages" in value.__code__.co_filename:
            # The decorator of a library may count the calls.
            return [value.__code__, vars(value).get("__wrapped__")]
        return [value.__code__, value.__defaults__, value.__kwdefaults__, value.__closure__, vars(value)]
    if type(value) is CACHED_FUNCTION:
        return [value.__wrapped__, *itertools.chain(*added_to(value).items())]
    if type(value) is dict:
        return [*value, *value.values()]
    if type(value) in _PLAIN or _is_opaque(value):
        return []
    # The dictionary of a proxy can be a property.
    with contextlib.suppress(Exception):
        # The collector lists other parts once an object's dictionary has been asked for.
        attributes = object.__getattribute__(value, "__dict__") if type(value).__dictoffset__ else None
        is_wrapper = attributes and callable(value) and "__wrapped__" in attributes
        return [attributes["__wrapped__"]] if attributes and is_wrapper else [attributes, *gc.get_referents(value)]
    return []


def walk(value: object, packages: Container[str] | None = None) -> Iterator[tuple[Any, list[Any]]]:
    """Returns a value and the objects in it, each with its parts. Numbers and texts are only among the parts.

    With `packages`, only the objects of these packages have parts.
    """
    left, seen = [value], {id(value)}
    while left:
        one = left.pop()
        parts = _parts(one) if packages is None or _package(one) in packages else []
        yield one, parts
        for part in () if _PLAIN.issuperset(map(type, parts)) else parts:
            if type(part) not in _PLAIN and id(part) not in seen:
                seen.add(id(part))
                left.append(part)


class Survey(NamedTuple):
    """State of a value. `digest` changes with the identities and the contents of the objects in it."""

    digest: int
    # Classes, modules and functions in the value.
    definitions: list[object]
    # Number of the bytes that were hashed.
    length: int


def survey(value: object, packages: Container[str] | None = None) -> Survey:
    """Returns the present state of the objects that `walk` returns."""
    digest, length, definitions = 0, 0, []
    for one, parts in itertools.islice(walk(value, packages), _MOST):
        if not _PLAIN.issuperset(map(type, parts)):
            parts = [part if type(part) in _PLAIN else (id(part),) for part in parts]
        blocks: list[Any] = [marshal.dumps(one if type(one) in _PLAIN else [id(one), parts], 2)]
        if issubclass(type(one), _DEFINITIONS):
            definitions.append(one)
        elif type(one) not in _PLAIN and type(one) not in (dict, list, tuple):
            definitions.append(type(one))
            with contextlib.suppress(Exception):
                if (view := memoryview(one)).nbytes <= _ARRAY_BYTES and type(one).__name__ not in ("memmap", "mmap"):
                    blocks.append(view if view.c_contiguous else view.tobytes("A"))
        for block in blocks:
            digest, length = zlib.crc32(block, digest), length + memoryview(block).nbytes
    return Survey(digest, definitions, length)
