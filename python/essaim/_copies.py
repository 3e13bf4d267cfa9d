"""Pickles the arguments and the callable of a map so that each call gets its own copy; `_guest/copies.py` loads them.

Classes, modules and global variables are pickled once and shared by a batch, as the calls in one process of a pool share
them. Numbers and texts cannot change, so they need no copy.
"""

from __future__ import annotations

import functools
import pickle
import types
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import Future
from dataclasses import dataclass
from typing import Any

from ._classes import Call
from ._errors import CannotSend
from ._files import DataFile, Reference
from ._guest import copies
from ._guest.rebuild import CACHED_FUNCTION
from ._guest.streams import Piece
from ._pack import Packed, Packer, Pickler, is_named
from ._stored import State
from ._values import Cutter, Value, Values, pickled
from ._variables import Use

_CONSTANT = frozenset([bool, bytes, complex, float, int, range, str, type(None)])


class Withheld(Exception):
    """A call is not sent. The argument is the error that takes the place of its result."""


@dataclass(slots=True)
class Copy:
    """Pickled values of one call, with the modules and files that they need, and the futures whose results they contain."""

    values: list[tuple[Piece, ...]]
    modules: frozenset[str]
    files: frozenset[DataFile | Value]
    futures: tuple[Future[Any], ...]
    # True if the values contain a `Reference`.
    references: bool = False
    shared: bytes = b""
    inputs: tuple[bytes, ...] = ()
    # Reason why the call cannot be sent.
    error: BaseException | None = None

    def add(self, packed: Packed) -> None:
        self.references |= packed.references
        self.modules = self.modules if packed.modules <= self.modules else self.modules | packed.modules
        self.files = self.files if packed.files <= self.files else self.files | packed.files

    def resolve(self, results: Mapping[Future[Any], Packed | BaseException]) -> None:
        """Takes the results of the futures."""
        for result in map(results.__getitem__, self.futures):
            if isinstance(result, BaseException):
                self.error = result if self.error is None else self.error
            else:
                self.inputs += (result.data,)
                self.add(result)
        self.futures = ()

    def for_guest(self) -> list[object]:
        return [self.shared, self.inputs, *self.values]

    def packed(self, load: Callable[..., object]) -> Packed:
        """Returns a pickle of the result of `load` for this copy."""
        return Packed(pickle.dumps(Call(load, self.for_guest()), 5), self.modules, self.files, references=self.references)


# Arguments of a call in a map.
Arguments = tuple[object, ...] | Copy


def _is_constant(function: object, packer: Packer) -> bool:
    """True if calls need no copies of a callable, since they can change only its global variables, or share it in a pool."""
    if isinstance(function, types.FunctionType):
        if packer.variables.is_native and is_named(function, function.__module__):
            return True
        defaults = [*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()]
        return not (function.__closure__ or vars(function)) and _CONSTANT.issuperset(map(type, defaults))
    if isinstance(function, types.BuiltinFunctionType):
        return isinstance(function.__self__, (types.ModuleType, type, type(None)))
    return isinstance(function, (type, Reference, CACHED_FUNCTION))


class _Copier(Pickler):
    """Pickles the values of many calls. `shrink` replaces a long pickle by one that loads it from a file."""

    def __init__(self, packer: Packer, shrink: Callable[[Packed], Packed], takes_futures: bool) -> None:
        # A long callable becomes a data file, which a process loads only once.
        self._file = Cutter(packer.values if takes_futures else None)
        super().__init__(self._file, packer, takes_futures)
        self._shrink = shrink
        # Objects that the calls share, and their positions by a key of each.
        self._shared: list[object] = []
        self._positions: dict[object, int] = {}
        # Copies that refer to a shared object, and true if the present one does.
        self._sharing: list[Copy] = []
        self._is_sharing = False
        # Pickles of the values so far. A value that many calls have is kept, and sent with a batch, once.
        self._known: dict[tuple[Piece, ...], tuple[Piece, ...]] = {}
        self._modules: frozenset[str] = frozenset()
        self._changes: dict[State, object] = {}

    def reducer_override(self, value: object) -> Any:
        if value is copies.shared:
            return NotImplemented
        if type(value) is Use:
            return self._share(value, value).__reduce__()
        is_definition = issubclass(type(value), (type, types.ModuleType, types.FunctionType, CACHED_FUNCTION))
        if is_definition and (isinstance(value, types.ModuleType) or _is_constant(value, self._packer)):
            return self._share(id(value), value).__reduce__()
        return super().reducer_override(value)

    def global_variables(self, function: types.FunctionType, values: dict[str, object]) -> object:
        return self._share((id(function.__code__), id(function.__globals__)), values)

    def changes(self, state: State) -> object:
        if state not in self._changes:
            self._changes[state] = super().changes(state)
        return self._changes[state] and self._share(state, self._changes[state])

    def _share(self, key: object, value: object) -> Call:
        self._is_sharing = True
        if key not in self._positions:
            self._positions[key] = len(self._shared)
            self._shared.append(value)
        return Call(copies.shared, self._positions[key])

    def copy(self, values: Iterable[object]) -> Copy:
        """Pickles the values of one call. The copy is complete after `finish`."""
        self.clear_memo()
        self.files, self._file.files, self.futures, self._is_sharing = set(), set(), [], False
        parts, error, roots = [], None, len(self.roots)
        try:
            for value in values:
                self.send(value)
                part = tuple(self._file.take())
                parts.append(self._known.setdefault(part, part))
        except CannotSend as refusal:
            error, _ = refusal, self._file.take()
        if len(self.modules) > len(self._modules):
            self._modules = frozenset(self.modules)
        files = frozenset(self.files | self._file.files)
        made = Copy(parts, self._modules, files, tuple(self.futures), bool(self.files), error=error)
        if self._is_sharing or len(self.roots) > roots:
            self._sharing.append(made)
        return made

    def finish(self) -> None:
        """Gives the copies the objects that they share."""
        if not self._sharing:
            return
        try:
            shared = self._shrink(self._packer.pack(self._shared, roots=self.roots))
        except CannotSend as error:
            for copy in self._sharing:
                copy.error = copy.error or error
            return
        for copy in self._sharing:
            copy.shared = shared.data
            copy.add(shared)


@functools.cache
def _copier(pickler: type) -> type[_Copier]:
    """Returns the class that makes copies in the format of a subclass of `Pickler`."""
    return type("Copier", (_Copier, pickler), {})


def callable_of(function: object, packer: Packer, shrink: Callable[[Packed], Packed]) -> Packed:
    """Pickles the callable of a map. Raises `CannotSend` if the guest could not rebuild it."""
    if _is_constant(function, packer):
        return shrink(packer.pack(function))
    copier = _copier(packer.pickler)(packer, shrink, takes_futures=False)
    copy = copier.copy([function])
    copier.finish()
    if copy.error:
        raise copy.error
    return shrink(copy.packed(copies.fresh))


def arguments_of(calls: Iterable[tuple[object, ...]], packer: Packer, shrink: Callable[[Packed], Packed]) -> list[Arguments]:
    """Returns the arguments of calls, each as it is when `calls` yields it."""
    copier, is_constant = _copier(packer.pickler)(packer, shrink, takes_futures=True), _CONSTANT.issuperset
    made = [args if is_constant(map(type, args)) else copier.copy(args) for args in calls]
    copier.finish()
    return made


def batch_of(calls: list[Arguments], values: Values | None) -> Packed:
    """Pickles the arguments of a batch. Raises `Withheld` if one of its calls cannot be sent."""
    copied = [call for call in calls if type(call) is Copy]
    for copy in copied:
        if copy.error is not None:
            raise Withheld(copy.error)
    file = Cutter(values, joins=False)
    pickle.dump([call.for_guest() if type(call) is Copy else call for call in calls] if copied else calls, file, 5)
    data, modules = pickled(file.take()), frozenset[str]().union(*(one.modules for one in copied))
    return Packed(data, modules, frozenset(file.files).union(*(one.files for one in copied)))
