"""Pickles functions and arguments for a copy of this interpreter.

cloudpickle pickles bytecode and classes. The variables of functions travel as in `_pack.py`, because cloudpickle would give
each function global variables of its own, which the initializer could not set. Only the main module travels by value.
"""

from __future__ import annotations

import dis
import functools
import io
import linecache
import pickle
import sys
import types
from collections.abc import Callable
from typing import Any

import cloudpickle

from .. import _pack
from .._classes import Call, member_steps
from .._guest import arrays
from .._guest.native import definitions
from .._modules import Way
from .._source import GLOBAL_ACCESS, Definition, Import, nested, quoted
from .packages import is_installed


class _Interpreter:
    """Stands for `_interpreters.Interpreter`."""

    name = "native"
    memory = 2 << 30


class _Modules:
    """Stands for `_modules.Modules`."""

    interpreter = _Interpreter()

    def way(self, module: str) -> Way:
        return Way.BY_VALUE if module == "__main__" else Way.AS_FILES


@functools.lru_cache(maxsize=1_024)
def _definition(code: types.CodeType, file: str) -> Definition:
    """Returns a function's code, its text for tracebacks, and the names that it uses. Equal codes can be in two files."""
    codes = [*nested(code), *quoted(code)]
    steps = [step for inner in codes for step in dis.get_instructions(inner)]
    variables = tuple(dict.fromkeys(step.argval for step in steps if step.opname in GLOBAL_ACCESS))
    imports = tuple(Import(step.argval, True) for step in steps if step.opname == "IMPORT_NAME" and step.argval)
    names = frozenset(name for inner in codes for name in inner.co_names)
    last = max((line or 0 for inner in codes for *_, line in inner.co_lines()), default=0)
    # `inspect` finds the end of a function by the next statement.
    text = "".join(linecache.getlines(file)[code.co_firstlineno - 1 : last + 3]).removesuffix("\n")
    source = code, text, file, code.co_firstlineno
    return Definition(source, (*variables, "__package__"), names, names | {*code.co_freevars}, imports)


def _reduce_other(value: Any) -> object:
    """Returns how pickle rebuilds objects that cloudpickle refuses, or would copy although a copy behaves differently."""
    if type(value) in Pickler.dispatch_table and type(value) is not types.CellType:
        return NotImplemented
    if str(type(value).__module__).partition(".")[0] == "numpy":
        if value is getattr(sys.modules.get("numpy.random.mtrand"), "_rand", None):
            return arrays.global_generator, ()
        if isinstance(value, sys.modules["numpy"].ndarray) and _pack.is_writable_memmap(value):
            return arrays.reduce(value)
    return NotImplemented if type(value).__module__ == "typing" else _pack.reduce_standard(value)


class Pickler(_pack.Pickler):
    """Pickler for a guest with the same interpreter and the same packages."""

    dispatch_table = cloudpickle.Pickler.dispatch_table

    def __init__(self, file: io.BytesIO, packer: _pack.Packer, takes_futures: bool, homes: Any = None) -> None:
        super().__init__(file, packer, takes_futures, homes)
        self.reducers = [_reduce_other, definitions.reduce_exception]

    def _is_sent_by_name(self, value: object) -> bool:
        is_named = super()._is_sent_by_name(value)
        if is_named and type(value) is types.FunctionType and not is_installed(file := value.__code__.co_filename):
            self.modules.update(one.module for one in _definition(value.__code__, file).imports)
        return is_named

    def _described(self, function: types.FunctionType) -> tuple[Callable[..., object], Definition, dict[str, object]]:
        try:
            annotations = function.__annotations__
        except NameError:
            # Python 3.14 evaluates them only now.
            annotations = {}
        return definitions.function, _definition(function.__code__, function.__code__.co_filename), annotations

    def _reduce_class(self, kind: type) -> object:
        if self._is_sent_by_name(kind):
            return NotImplemented
        reduced = cloudpickle.Pickler(io.BytesIO(), pickle.HIGHEST_PROTOCOL).reducer_override(kind)
        if reduced is NotImplemented or len(reduced) == 2:
            return reduced
        self._holders.append((kind.__name__, list(vars(kind).values())))
        build, arguments, (attributes, rest), _, _, fill = reduced
        # cloudpickle leaves out the objects that a base class has, too. Numbers and texts can be the same by chance.
        attributes |= {name: value for name, value in vars(kind).items() if type(value) in (bool, float, int, str, type(None))}
        empty = self._packer.token(kind), Call(build, *arguments)
        return (
            definitions.sent_class,
            empty,
            (fill, attributes, rest, list(member_steps(kind))),
            None,
            None,
            definitions.fill_class,
        )


def packer() -> _pack.Packer:
    """Returns the packer of a native `Swarm`."""
    modules: Any = _Modules()
    return _pack.Packer(modules, Pickler)
