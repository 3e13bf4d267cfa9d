"""Functions by which the pickles of `_native/pickling.py` rebuild functions and classes, and the pickler of results."""

from __future__ import annotations

import builtins
import importlib
import operator
import sys
import types
from collections.abc import Callable
from typing import Any

import cloudpickle

from .. import rebuild, streams


def function(source: tuple[Any, ...], variables: dict[str, Any], cells: dict[str, types.CellType]) -> types.FunctionType:
    """Returns a function without defaults and attributes, as `rebuild.function` does. `source` begins with its code."""
    code, *text = source
    if text[0]:
        rebuild.remember(text)
    variables.setdefault("__builtins__", builtins)
    return types.FunctionType(_in_file(code, text[1]), variables, None, None, tuple(cells[name] for name in code.co_freevars))


def _in_file(code: types.CodeType, file: str) -> types.CodeType:
    """Restores the name of a function's file, which cloudpickle leaves out."""
    constants = tuple(_in_file(one, file) if isinstance(one, types.CodeType) else one for one in code.co_consts)
    return code.replace(co_filename=file, co_consts=constants)


def sent_class(token: str, made: type) -> type:
    """Notes the token of a class. A result names the class by it, and so leaves the host's class as it is."""
    rebuild.tokens[made] = token
    return made


def top_class(token: str, name: str) -> type:
    """Works as `sent_class` does, for a class that the top of the script has defined in this process."""
    return sent_class(token, operator.attrgetter(name)(sys.modules["__main__"]))


def shared_array(path: str, mapped: range, layout: tuple[Any, ...], is_memmap: bool) -> Any:
    """Returns an array in some `mapped` bytes of a file. `layout` has its shape, its type, its offset there and its strides."""
    numpy = importlib.import_module("numpy")
    shape, dtype, offset, strides = layout
    whole = numpy.memmap(path, numpy.uint8, "r+", mapped.start, (len(mapped),))
    array = numpy.ndarray.__new__(numpy.memmap if is_memmap else numpy.ndarray, shape, dtype, whole, offset, strides)
    if is_memmap:
        vars(array).update(vars(whole))
    return array


def fill_class(made: type, state: tuple[Callable[..., object], dict[str, object], object, object]) -> None:
    """Lets cloudpickle set the attributes of a class."""
    fill, attributes, rest, _filled_members = state
    claimed = {name: value for name, value in attributes.items() if rebuild.claim(made, name)}
    present = vars(made)
    values = {name: rebuild.settled((made, name), present.get(name, rebuild.Absent), value) for name, value in claimed.items()}
    fill(made, (values, rest))
    rebuild.keep_only(made, attributes)
    rebuild.filled(made, ())


def reduce_exception(value: object) -> Any:
    """Returns how pickle builds an exception whose constructor has other parameters than `args`, or `NotImplemented`."""
    if not isinstance(value, BaseException):
        return NotImplemented
    kind: Any = type(value)
    is_plain = (
        getattr(kind.__reduce__, "__objclass__", kind).__module__ == "builtins" and kind.__reduce_ex__ is object.__reduce_ex__
    )
    return rebuild.reduce_common(value) if is_plain and kind not in cloudpickle.Pickler.dispatch_table else NotImplemented


class ResultPickler(cloudpickle.Pickler):  # type: ignore[misc]
    """Pickler for the results of calls."""

    def reducer_override(self, value: object) -> Any:
        streams.note(value)
        if isinstance(value, type) and value in rebuild.tokens:
            return rebuild.sent_class, (rebuild.tokens[value],)
        reduced = reduce_exception(value)
        return super().reducer_override(value) if reduced is NotImplemented else reduced
