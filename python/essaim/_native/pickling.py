"""Pickles functions and arguments for another process of this interpreter.

cloudpickle pickles bytecode and classes. The variables of functions travel as in `_pack.py`, because cloudpickle would give
each function global variables of its own, which the initializer could not set. Only the main module travels by value.
"""

from __future__ import annotations

import dis
import functools
import io
import linecache
import operator
import os
import pickle
import sys
import types
from collections.abc import Callable
from typing import Any

import cloudpickle

from .. import _imported, _pack
from .._classes import Call, member_steps
from .._errors import CannotSend
from .._files import SharedFile
from .._guest import arrays
from .._guest.native import definitions, versions
from .._modules import Way
from .._source import GLOBAL_ACCESS, Definition, Import, nested, quoted

# Values that need no version: calls cannot change them, or each pickle fills them anew.
_DEFINITIONS = (type, types.ModuleType, types.FunctionType)
_NAMED = (type, types.FunctionType, types.BuiltinFunctionType)


class _Interpreter:
    """Stands for `_interpreters.Interpreter`."""

    name = "native"
    memory = None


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
    if type(value).__module__ == "tqdm.utils" and "_wrapped" in getattr(value, "__dict__", ()):
        # The stream of a progress bar can be pickled, but not unpickled.
        return operator.getitem, ((value._wrapped,), 0)
    if str(type(value).__module__).partition(".")[0] == "numpy":
        if value is getattr(sys.modules.get("numpy.random.mtrand"), "_rand", None):
            return arrays.global_generator, ()
        if isinstance(value, sys.modules["numpy"].ndarray) and _pack.is_writable_memmap(value):
            return arrays.reduce(value)
    return NotImplemented if type(value).__module__ == "typing" else _pack.reduce_standard(value)


class Packer(_pack.Packer):
    """Packer of the pool. Its processes have the global variables with the names `of_top` from the top of the script."""

    def __init__(self, of_top: frozenset[str]) -> None:
        modules: Any = _Modules()
        super().__init__(modules, Pickler)
        self.of_top = of_top
        # Versions with random generators that have been sent.
        self.drawn: set[bytes] = set()
        # Latest value of some variables of the top, with true if it can be sent.
        self._tried: dict[str, tuple[object, bool]] = {}

    def leaves_to_top(self, name: str, value: object) -> bool:
        """True if a global variable of the main module cannot be sent, and each process has made its own."""
        if name not in self.of_top or isinstance(value, _DEFINITIONS):
            return False
        if name not in self._tried or self._tried[name][0] is not value:
            # The value may lead to a function that uses the variable.
            self._tried[name] = value, True
            try:
                self.pack(value, is_lasting=True)
            except CannotSend:
                self._tried[name] = value, False
        return not self._tried[name][1]


class Pickler(_pack.Pickler):
    """Pickler for a guest with the same interpreter and the same packages."""

    dispatch_table = cloudpickle.Pickler.dispatch_table
    _packer: Packer

    def __init__(self, file: io.BytesIO, packer: Packer, takes_futures: bool, homes: Any = None) -> None:
        super().__init__(file, packer, takes_futures, homes)
        self.reducers = [_reduce_other, definitions.reduce_exception]

    def reducer_override(self, value: Any) -> Any:
        # A short cut for installed packages: a table of pandas names dozens of their classes and functions.
        if issubclass(type(value), _NAMED) and (module := str(getattr(value, "__module__", "__main__"))) != "__main__":
            if module not in _imported.records() and _pack.is_named(value, module):
                return NotImplemented
        reduced = self._reduce_memmap(value)
        return super().reducer_override(value) if reduced is NotImplemented else reduced

    def _reduce_memmap(self, value: Any) -> object:
        """Returns how pickle maps the file of a writable array again."""
        numpy = sys.modules.get("numpy")
        if not (numpy and type(value) in (numpy.ndarray, numpy.memmap) and _pack.is_writable_memmap(value) and value.size):
            return NotImplemented
        whole = value
        while isinstance(whole.base, numpy.ndarray):
            whole = whole.base
        if not (whole.filename and os.path.exists(path := os.path.abspath(whole.filename))):
            return NotImplemented
        self.files.add(SharedFile(path[1:], path))
        layout = value.shape, value.dtype, value.ctypes.data - whole.ctypes.data, value.strides
        mapped = range(whole.offset, whole.offset + whole.nbytes)
        return definitions.shared_array, (path, mapped, layout, type(value) is numpy.memmap)

    def _stays(self, name: str, function: types.FunctionType) -> bool:
        is_of_main = function.__globals__ is vars(sys.modules["__main__"])
        return is_of_main and self._packer.leaves_to_top(name, function.__globals__[name]) or super()._stays(name, function)

    def _brought(self, variables: dict[str, Any], values: dict[str, object]) -> dict[str, object]:
        if variables is not vars(sys.modules["__main__"]):
            return values
        own = (name for name in values if name in variables and name != "__package__")
        return values | {name: self._versioned(variables[name], values[name]) for name in own}

    def _versioned(self, value: object, sent: object) -> object:
        """Returns what stands for a variable that calls may change. `sent` stands for its value."""
        if self.state or isinstance(value, _DEFINITIONS) or not (digest := versions.Digest(value)).version:
            return sent
        is_new = bool(digest.generators) and digest.version not in self._packer.drawn
        if is_new:
            self._packer.drawn.add(digest.version)
        self.lasting.update(map(id, digest.generators))
        return Call(versions.Versioned, digest.version, sent, digest.generators, is_new)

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
        for name, value in attributes.items() if kind.__module__ == "__main__" else ():
            if not (name.startswith("_") and name.endswith("_") or name == "_abc_impl" or hasattr(type(value), "__get__")):
                attributes[name] = self._versioned(value, value)
        name, token = kind.__qualname__, self._packer.token(kind)
        is_of_top = kind.__module__ == "__main__" and name.partition(".")[0] in self._packer.of_top
        empty: tuple[object, ...] = definitions.sent_class, (token, Call(build, *arguments))
        if is_of_top and _pack.is_named(kind, "__main__"):
            empty = definitions.top_class, (token, name)
        return *empty, (fill, attributes, rest, list(member_steps(kind))), None, None, definitions.fill_class
