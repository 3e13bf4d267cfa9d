"""Values of a Snakefile on their way to a worker, which has read the Snakefile itself.

Both sides pickle the same variables. Where the pickles differ, the worker loads the one from home. Functions and classes
do not travel: a pickle refers to the worker's own, which must have the same code, and their variables follow in turn.
"""

from __future__ import annotations

import dis
import functools
import hashlib
import io
import os
import pickle
import random
import re
import sys
import tempfile
from collections import Counter, deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from types import BuiltinMethodType, CodeType, FunctionType, MethodType, ModuleType
from typing import Any

from snakemake.common import Rules

# First characters of the persistent IDs in a pickle.
_TEXT, _PATH, _REFERENCE = "tpr"
# Attributes by which decorators hold a function.
_WRAPPED = {
    staticmethod: "__func__",
    classmethod: "__func__",
    property: "fget",
    functools.cached_property: "func",
    type(functools.cache(len)): "__wrapped__",
}
# Views of a dictionary, which pickle refuses, with the methods that make them.
_VIEWS = {type(getattr({}, method)()): method for method in ["keys", "values", "items"]}


class Different(Exception):
    """The worker cannot get a value of the run at home. The argument describes that value."""


@dataclass(eq=False)
class Variable:
    """Place of a value. Its `key` is the same at home and on the worker, and its `label` is for people."""

    key: str
    label: str
    value: Any
    assign: Callable[[Any], None]

    @staticmethod
    def item(label: str, container: Any, index: Any) -> Variable:
        """Returns the variable for an item of a list or a dictionary."""
        value = container[index] if isinstance(container, list) else container.get(index)
        return Variable(label, label, value, functools.partial(container.__setitem__, index))

    @staticmethod
    def attribute(label: str, owner: Any, name: str) -> Variable:
        """Returns the variable for an attribute. For a class, it has the descriptor itself."""
        value = vars(owner).get(name) if isinstance(owner, type) else getattr(owner, name, None)
        return Variable(label, label, value, functools.partial(setattr, owner, name))


class Values:
    """Pickles of some variables, and of all that their functions use.

    On a worker, `folders` has the path at home for each folder that has another one. At home, it is empty.
    """

    def __init__(self, workflow: Any, variables: list[Variable], folders: dict[str, str]) -> None:
        self.pickles: dict[str, bytes] = {}
        self.failures: list[tuple[Variable, Exception]] = []
        self._workflow = workflow
        self._folders = {here: at_home for here, at_home in folders.items() if here}
        self._any_folder = re.compile("|".join(map(re.escape, sorted(self._folders, key=len, reverse=True))))
        self._variables: dict[str, Variable] = {}
        self._objects: dict[str, Any] = {}
        self._references: dict[int, str] = {}
        self._namesakes: Counter[str] = Counter()
        self._globals: set[tuple[int, str]] = set()
        self._queue = deque(variables)
        while self._queue:
            variable = self._queue.popleft()
            self._variables[variable.key] = variable
            file = io.BytesIO()
            try:
                _Pickler(file, self._identify, variable in variables).dump(variable.value)
                self.pickles[variable.key] = file.getvalue()
            except Exception as error:
                self.failures.append((variable, error))

    def adopt(self, pickles: dict[str, bytes]) -> None:
        """Gives the variables the values that they have at home, or raises `Different`."""
        for key, pickled in pickles.items():
            if key not in self._variables:
                raise Different("the code of the Snakefile")
            variable = self._variables[key]
            if pickled != self.pickles.get(key) and not _is_temporary(variable.value):
                try:
                    variable.assign(_Unpickler(io.BytesIO(pickled), self._objects).load())
                except Exception as error:
                    raise Different(variable.label) from error

    def _identify(self, value: Any) -> str | None:
        """Returns the persistent ID of a text, a path, or an object that stays on its machine."""
        module = str(type(value).__module__)
        is_of_snakemake = module.startswith("snakemake.") and not self._is_of_snakefile(type(value))
        if type(value) is str or isinstance(value, Path) or (is_of_snakemake and isinstance(value, str)):
            text = self._any_folder.sub(lambda found: self._folders[found[0]], str(value)) if self._folders else str(value)
            identifier = (_PATH if isinstance(value, Path) else _TEXT) + text
            if text != str(value):
                self._objects[identifier] = value if isinstance(value, Path) else str(value)
            return identifier
        if id(value) in self._references:
            return self._references[id(value)]
        if isinstance(value, FunctionType) and self._is_of_snakefile(value):
            return self._refer(value, _digest(value.__code__), self._used_by(value))
        if isinstance(value, FunctionType) and ("<" in value.__code__.co_qualname):
            return self._refer(value, _digest(value.__code__), _enclosed_by(value))
        if isinstance(value, type) and self._is_of_snakefile(value):
            return self._refer(value, value.__qualname__, self._members_of(value))
        if attribute := _WRAPPED.get(type(value)):
            return self._refer(value, attribute, iter([Variable.attribute("a decorated function", value, attribute)]))
        if isinstance(value, ModuleType) or _is_of_random_module(value):
            return self._refer(value, value.__name__, iter([]))
        if value is os.environ or (is_of_snakemake and module != "snakemake.iocontainers"):
            return self._refer(value, type(value).__name__, iter([]))
        return None

    def _refer(self, value: Any, name: str, variables: Iterator[Variable]) -> str:
        """Returns a new persistent ID for an object, and queues its variables."""
        self._namesakes[name] += 1
        identifier = f"{_REFERENCE}{name} {self._namesakes[name]}"
        self._references[id(value)] = identifier
        self._objects[identifier] = value
        for variable in variables:
            variable.key += identifier
            self._queue.append(variable)
        return identifier

    def _is_of_snakefile(self, value: Any) -> bool:
        """True for a function that a Snakefile has defined, and for a class that no module has."""
        if isinstance(value, FunctionType):
            return value.__code__.co_filename in self._workflow.linemaps
        # Built-in classes do not have this entry.
        if not isinstance(value, type) or "__module__" not in vars(value):
            return False
        owner: Any = sys.modules.get(value.__module__)
        for name in value.__qualname__.split("."):
            owner = getattr(owner, name, None)
        return owner is not value

    def _used_by(self, function: FunctionType) -> Iterator[Variable]:
        """Returns the variables of a function, except Snakemake's own, and the globals that were returned before."""
        yield from _enclosed_by(function)
        namespace = function.__globals__
        given = self._workflow.vanilla_globals
        names = list(_names_in(function.__code__))
        for name in names:
            value = namespace.get(name)
            # A worker also needs a place for a variable that was defined only at home.
            has_place = name in namespace or bool(self._folders)
            if has_place and (id(namespace), name) not in self._globals and given.get(name, given) is not value:
                self._globals.add((id(namespace), name))
                names += _placeholders(value)
                yield Variable.item(f"`{name}`", namespace, name)
        if "rules" in names and isinstance(rules := namespace.get("rules"), Rules):
            for name in filter(rules.has, dict.fromkeys(re.findall(r"rules\.(\w+)\.params", _outline(function.__code__)))):
                params = getattr(rules, name).params
                label = f"`rules.{name}.params`"
                yield Variable(label, label, params, functools.partial(_refill, params))

    def _members_of(self, kind: type) -> Iterator[Variable]:
        """Returns the attributes of a class, except those that Python has added."""
        yield Variable("bases", f"`{kind.__name__}`", kind.__bases__, functools.partial(setattr, kind, "__bases__"))
        for name, value in vars(kind).items():
            is_added = re.fullmatch(r"_.*_|_abc_impl", name) or (issubclass(kind, tuple) and name.startswith("_"))
            if not is_added or self._is_of_snakefile(value):
                yield Variable.attribute(f"`{kind.__name__}.{name}`", kind, name)


class _Pickler(pickle.Pickler):
    def __init__(self, file: io.BytesIO, identify: Callable[[Any], str | None], takes_generators: bool) -> None:
        super().__init__(file)
        self._identify = identify
        self._takes_generators = takes_generators

    def persistent_id(self, value: Any) -> str | None:
        return self._identify(value)

    def reducer_override(self, value: Any) -> Any:
        if not self._takes_generators and _is_generator(value):
            raise pickle.PicklingError("all jobs would draw the same random numbers")
        method = _VIEWS.get(type(value))
        return (getattr(dict, method), (dict(value.mapping),)) if method else NotImplemented


class _Unpickler(pickle.Unpickler):
    def __init__(self, file: io.BytesIO, objects: dict[str, Any]) -> None:
        super().__init__(file)
        self._objects = objects

    def persistent_load(self, identifier: str) -> Any:
        if identifier in self._objects or identifier.startswith(_REFERENCE):
            return self._objects[identifier]
        return Path(identifier[1:]) if identifier.startswith(_PATH) else identifier[1:]


def _is_generator(value: Any) -> bool:
    """True for a generator of random numbers."""
    return isinstance(value, random.Random) or str(type(value).__module__).startswith("numpy.random")


def _is_of_random_module(value: Any) -> bool:
    """True for a function such as `random.choice`, which is a method of its module's own generator."""
    if not isinstance(value, BuiltinMethodType | MethodType):
        return False
    return any(getattr(sys.modules.get(name), value.__name__, None) is value for name in ["random", "numpy.random"])


def _refill(params: Any, others: Any) -> None:
    """Replaces the items of a named list."""
    params[:] = others
    vars(params).update(vars(others))


def _is_temporary(value: Any) -> bool:
    """True for the path of a file or folder in the step's own temporary folder, such as a result of `mkdtemp`."""
    if isinstance(value, tempfile.TemporaryDirectory):
        return True
    return isinstance(value, str | Path) and os.path.dirname(value) == tempfile.gettempdir() and os.path.exists(value)


def _enclosed_by(function: FunctionType) -> Iterator[Variable]:
    """Returns the default arguments and the closure of a function."""
    for name in ["__defaults__", "__kwdefaults__"]:
        yield Variable.attribute(f"`{function.__name__}.{name}`", function, name)
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or [], strict=True):
        yield Variable.attribute(f"`{name}` in `{function.__name__}`", cell, "cell_contents")


def _placeholders(value: Any) -> list[str]:
    """Returns the names that `shell` would look up for a value."""
    return re.findall(r"\{(\w+)", value) if isinstance(value, str) else []


def _names_in(code: CodeType) -> Iterator[str]:
    """Returns the names of the globals that some code may read."""
    yield from (step.argval for step in dis.get_instructions(code) if step.opname in ["LOAD_GLOBAL", "LOAD_NAME"])
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _names_in(constant)
        yield from (name for name in _placeholders(constant) if name not in code.co_varnames)


def _outline(code: CodeType) -> str:
    """Returns the names and texts of some code in their order, with dots between them."""
    operands = [step.argval for step in dis.get_instructions(code) if isinstance(step.argval, str | CodeType)]
    return ".".join(operand if isinstance(operand, str) else _outline(operand) for operand in operands)


def _digest(constant: Any) -> str:
    """Returns a text that identifies some code or one of its constants, whatever its file and its line numbers."""
    if isinstance(constant, CodeType):
        parts = [constant.co_code, constant.co_names, constant.co_varnames, *map(_digest, constant.co_consts)]
        return hashlib.sha256(repr(parts).encode()).hexdigest()
    return repr(sorted(map(repr, constant)) if isinstance(constant, frozenset) else constant)
