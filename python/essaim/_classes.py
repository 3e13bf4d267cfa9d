"""Describes a class of the user so that another version of Python can rebuild it.

The guest first creates an empty class, and then sets its attributes one by one. Methods that the standard library has
generated have no source, and differ between versions, so the guest generates them again.
"""

from __future__ import annotations

import _abc
import abc
import dataclasses
import enum
import inspect
import types
import typing
from collections.abc import Callable, Iterator

from ._guest import rebuild

# Attributes that the guest's interpreter sets by itself.
_AUTOMATIC = set(
    """__dict__ __weakref__ __module__ __qualname__ __slots__ __annotations__ __annotate__ __annotate_func__
    __annotations_cache__ __firstlineno__ __static_attributes__ __type_params__ __orig_bases__ __slotnames__ _abc_impl
    __dataclass_fields__ __dataclass_params__ __classdictcell__""".split()
)
# Attributes that `dataclass` looks at, or that unpickling uses. Another attribute may be an instance of the class.
_FIRST = {"__doc__", "__post_init__", "__new__", "__setstate__", "__hash__", "__eq__", "__setitem__"}
_DATACLASS_METHODS = {f"__{name}__" for name in "init repr eq lt le gt ge hash setattr delattr replace".split()}
_DATACLASS_OPTIONS = "init repr eq order unsafe_hash frozen".split()
_FIELD_OPTIONS = "default default_factory init repr hash compare metadata kw_only".split()


class Call:
    """Stands in a pickle for the result of `function(*args)` in the guest."""

    def __init__(self, function: Callable, *args: object) -> None:
        self._reduced = function, args

    def __reduce__(self) -> tuple:
        return self._reduced


def reduce(kind: type, token: str) -> tuple:
    """Returns how pickle rebuilds a class. `token` is the name by which results refer to it."""
    names = token, kind.__module__, kind.__qualname__, kind.__name__
    if typing.is_typeddict(kind):
        return rebuild.typed_dict, (*names, sorted(kind.__required_keys__ | kind.__optional_keys__))
    if issubclass(kind, enum.Enum):
        members = [(name, member.value) for name, member in kind.__members__.items()]
        empty = rebuild.enumeration, (*names, kind.__bases__, type(kind), members)
    elif _is_named_tuple(kind):
        empty = rebuild.named_tuple, (*names, kind._fields, kind.__new__.__defaults__)
    else:
        empty = rebuild.empty_class, (*names, kind.__bases__, type(kind), vars(kind).get("__slots__"))
    return *empty, list(_steps(kind)), None, None, rebuild.filled


def _is_named_tuple(kind: type) -> bool:
    return tuple in kind.__bases__ and "_fields" in vars(kind) and "_asdict" in vars(kind)


def _steps(kind: type) -> Iterator[Call]:
    """Returns the calls that fill an empty class."""
    yield Call(rebuild.set_attribute, kind, "__annotations__", simple_annotations(kind))
    own = {name: value for name, value in vars(kind).items() if not is_generated(kind, name, value)}
    yield from (Call(rebuild.set_attribute, kind, name, own[name]) for name in own if name in _FIRST)
    if "__dataclass_fields__" in vars(kind):
        yield _dataclass_step(kind)
    yield from (Call(rebuild.set_attribute, kind, name, own[name]) for name in own if name not in _FIRST)
    yield Call(rebuild.keep_only, kind, ["__annotations__", *(name for name in vars(kind) if name not in _AUTOMATIC)])
    yield from member_steps(kind)
    if isinstance(kind, abc.ABCMeta):
        registered = filter(None, (reference() for reference in _abc._get_dump(kind)[0]))
        yield from (Call(rebuild.register, kind, virtual) for virtual in registered)


def member_steps(kind: type) -> Iterator[Call]:
    """Returns the calls that give the members of an enumeration their attributes."""
    for name, member in kind.__members__.items() if issubclass(kind, enum.Enum) else ():
        state = {key: value for key, value in vars(member).items() if not is_reserved(key)}
        yield Call(rebuild.fill_member, kind, name, state)


def simple_annotations(annotated: object) -> dict[str, object]:
    """Returns the annotations of a function or a class. Text replaces all but the built-in types."""
    try:
        annotations = inspect.get_annotations(annotated)
    except Exception:
        # Python 3.14 evaluates them only now.
        return {}

    def simple(value: object) -> object:
        is_simple = isinstance(value, str) or (type(value) is type and value.__module__ == "builtins")
        return value if is_simple or value is None else inspect.formatannotation(value)

    return {name: simple(value) for name, value in annotations.items()}


def is_reserved(name: str) -> bool:
    return name.startswith("_") and name.endswith("_")


def is_generated(kind: type, name: str, value: object) -> bool:
    """True if the guest creates an attribute by itself."""
    if name in _AUTOMATIC or (isinstance(value, types.MemberDescriptorType) and value.__objclass__ is kind):
        return True
    function = value.__func__ if isinstance(value, (classmethod, staticmethod)) else value
    is_function = isinstance(function, types.FunctionType)
    home = function.__globals__.get("__name__") if is_function else None
    if issubclass(kind, enum.Enum):
        is_internal = is_reserved(name) and not is_function and name != "__doc__"
        return name in kind.__members__ or is_internal or home == "enum" or name in ("__new__", "__new_member__")
    if _is_named_tuple(kind):
        return name in (*kind._fields, "__new__") or home == "collections"
    if "__dataclass_fields__" in vars(kind) and name in _DATACLASS_METHODS and is_function:
        code = inspect.unwrap(function).__code__
        return home == "dataclasses" or (code.co_filename == "<string>" and not _is_in_class(code, kind))
    return home == "typing"


def _is_in_class(code: types.CodeType, kind: type) -> bool:
    """True if a method was written in the class. Python before 3.11 does not tell."""
    return kind.__name__ in getattr(code, "co_qualname", "").split(".")


def _dataclass_step(kind: type) -> Call:
    inherited = [field for base in kind.__mro__[1:] for field in vars(base).get("__dataclass_fields__", {}).values()]
    fields = []
    for name, field in kind.__dataclass_fields__.items():
        if field not in inherited and field._field_type is not dataclasses._FIELD_CLASSVAR:
            options = {option: getattr(field, option) for option in _FIELD_OPTIONS}
            options = {option: value for option, value in options.items() if value is not dataclasses.MISSING}
            fields.append((name, field._field_type is dataclasses._FIELD_INITVAR, options))
    options = {option: getattr(kind.__dataclass_params__, option) for option in _DATACLASS_OPTIONS}
    return Call(rebuild.make_dataclass, kind, options, fields)
