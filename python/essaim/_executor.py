"""The methods by which calls are submitted."""

from __future__ import annotations

import concurrent.futures
import dataclasses
import functools
import hashlib
import itertools
import os
import secrets
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Any, ParamSpec, TypeAlias, TypeVar, overload

from . import _check, _copies, _secrets
from ._calls import About, Item, Mapped, Settings
from ._check import Outcome
from ._copies import Copy
from ._early import Dependent
from ._errors import CannotSend
from ._files import Reference
from ._future import Future
from ._guest import rebuild
from ._job import Job, Reading
from ._journal import Journal
from ._native import words
from ._options import Options
from ._pack import Packed
from ._results import Results
from ._session import Session
from ._unpack import Unpacker

T = TypeVar("T")
P = ParamSpec("P")
A = TypeVar("A")
B = TypeVar("B")
C = TypeVar("C")
D = TypeVar("D")

if TYPE_CHECKING:
    from typing_extensions import Unpack

    from ._typing import CallOptions, MapOptions

    # Argument for a parameter of the type `T`.
    Arg: TypeAlias = T | concurrent.futures.Future[T] | Reference[T]

# Length of a pickled function from which on it is sent once, as a file, and not with each batch, in bytes.
_INLINE_BYTES = 64 << 10


def _unwrapped(function: Callable) -> object:
    while isinstance(function, functools.partial):
        function = function.func
    return function


def _name(function: Callable) -> str:
    """Returns the name of a function's jobs."""
    function = _unwrapped(function)
    return f"{getattr(function, '__name__', type(function).__name__)!s:.50}"


def _withheld(own: str, named: frozenset[str], peer: str) -> str:
    """Returns a remark on the variables that a failed call of the pool has lacked on a peer. `own` is this machine."""
    if peer.partition("@")[0] == own.partition("@")[0]:
        return ""
    names = sorted(name for name in _secrets.among_variables(os.environ) - named if not name.startswith("ESSAIM_"))
    if not names:
        return ""
    hint = f'if the call needs one, and you trust the machines, name it: env={{"{names[0]}": os.environ["{names[0]}"]}}'
    return f"\nThat machine gets none of these secret variables: {', '.join(names)}\n  hint: {hint}"


class Executor(concurrent.futures.Executor):
    """Submits calls to a swarm, with certain options. `Swarm` is one, and `Swarm.options` returns further ones."""

    def __init__(self, session: Session, options: Options, parent: Executor | None = None) -> None:
        # The node ends when its `Swarm` is dropped.
        self._session, self._options, self._parent = session, options, parent
        is_private = session.dispatcher.node["private"]
        trust = options.trust or session.dispatcher.node["options"]["trust"]
        trust = "audit" if trust == "own" and (options.wrong_below or 1) < 1 else trust
        trust = "own" if session.is_native else trust
        allow_pickle = is_private and trust == "own" if options.allow_pickle is None else options.allow_pickle
        memory = options.memory or session.interpreter.memory
        options = dataclasses.replace(options, trust=trust, memory=memory, allow_pickle=allow_pickle)
        served = None
        if session.is_native:
            served = (*options.files, *options.outputs, *map(os.path.abspath, options.data))
            options = dataclasses.replace(options, files=(), outputs=(), data={}, check=0)
        # Volunteers may run the calls of the sandbox, in any swarm.
        has_pickles, has_graphs = allow_pickle and session.is_native, allow_pickle and not session.is_native
        unpacker = Unpacker(session.packer.classes, has_pickles, session.notices, options.files, has_graphs, options.discard)
        if served is not None:
            unpacker.remark = functools.partial(_withheld, session.dispatcher.node["peer"], frozenset(options.env))
        files, grows = session.data_files(options), not self._options.memory
        self._settings = Settings(options, files, session.packer, unpacker, grows, served=served)
        self._seed = secrets.token_bytes(16) if options.seed is None and not options.cache else b"%d" % (options.seed or 0)
        # Each map and each call of `submit` gets other random numbers.
        self._maps, self._calls = itertools.count(), itertools.count()
        # Number of the calls of `submit` that the option `check` has taken, by function.
        self._checked: Counter[object] = Counter()

    def options(self, **options: Unpack[CallOptions]) -> Executor:
        """Returns an executor for the same swarm whose calls have other options. `Options` describes them."""
        changed = self._options.changed(options)
        if self._session.is_native and self._session.initializer:
            # Any batch may start a process, whose initializer reads the files of the `Swarm`.
            changed = dataclasses.replace(changed, files=tuple(sorted({*self._options.files, *changed.files})))
        executor = Executor(self._session, changed, self)
        if "seed" not in options and changed.seed is not None:
            executor._maps, executor._calls = self._maps, self._calls
        return executor

    @overload
    def submit(self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]: ...
    @overload
    def submit(self, fn: Callable[[A], T], a: concurrent.futures.Future[A] | Reference[A], /) -> Future[T]: ...
    @overload
    def submit(self, fn: Callable[[list[A]], T], a: list[Future[A]], /) -> Future[T]: ...
    @overload
    def submit(self, fn: Callable[[A, B], T], a: Arg[A], b: Arg[B], /) -> Future[T]: ...
    @overload
    def submit(self, fn: Callable[[A, B, C], T], a: Arg[A], b: Arg[B], c: Arg[C], /) -> Future[T]: ...
    @overload
    def submit(self, fn: Callable[[A, B, C, D], T], a: Arg[A], b: Arg[B], c: Arg[C], d: Arg[D], /) -> Future[T]: ...
    @overload
    def submit(self, fn: Reference[Callable[..., T]], /, *args: Any, **kwargs: Any) -> Future[T]: ...
    def submit(self, fn: Callable[..., T], /, *args: Any, **kwargs: Any) -> Future[T]:
        """Calls ``fn(*args, **kwargs)`` on some machine, with a copy of the function and its arguments as they are now.

        A future among the arguments, also inside a container, is replaced by its result. If it fails or is cancelled, so is
        this call.

        Returns
        -------
        Future
            The result, or the exception. The `__cause__` of an exception is its traceback on the other machine.

        Raises
        ------
        CannotSend
            If the function or an argument cannot be sent to another process.
        RuntimeError
            If the swarm was shut down.
        """
        session, settings, future = self._session, self._settings, Future()
        call, name = session.packer.pack((_callable(fn), args, kwargs), takes_futures=True, cuts=True), _name(fn)
        key, native = getattr(_unwrapped(fn), "__code__", None) or name, None
        if settings.options.check > self._checked[key]:
            self._checked[key] += 1
            native = self._run_here(f"a call of {name}", _check.native(fn, args, kwargs), call)
        with session.open() as dispatcher:
            session.watch(future)
            about = About(key, name, words.among((fn, args, kwargs)) if session.is_native else ())
            how = about, settings, session.context(settings.options), self._seed, next(self._calls)
            if not call.futures:
                dispatcher.post(dispatcher.submit, *how, Item(future, call, native))
                return future
            waiting = Dependent(session.watch, settings, functools.partial(dispatcher.submit, *how), future, call)
            dispatcher.inputs.wait(call.futures, session.packer, lambda: not future.done(), waiting.finish, waiting.start_early)
        return future

    def _run_here(self, name: str, call: Callable[[], Outcome], *parts: Packed | Copy | tuple) -> tuple[str, Outcome] | None:
        """Runs a call for the option `check`. `parts` are its pickled function and arguments."""
        session = self._session
        if any(getattr(part, "futures", ()) or getattr(part, "references", False) for part in parts):
            text = "calls with futures, objects of `put` or files of `essaim.open` are not checked"
            session.notices.warn(f"{text}\n  hint: check one call with the objects themselves")
            return None
        initializer, session.initializer = session.initializer, None
        if initializer:
            initializer()
        return name, call()

    @overload
    def map(self, fn: Callable[[A], T], a: Iterable[Arg[A]], /, **keywords: Unpack[MapOptions]) -> Job[T]: ...
    @overload
    def map(
        self, fn: Callable[[A, B], T], a: Iterable[Arg[A]], b: Iterable[Arg[B]], /, **keywords: Unpack[MapOptions]
    ) -> Job[T]: ...
    @overload
    def map(
        self,
        fn: Callable[[A, B, C], T],
        a: Iterable[Arg[A]],
        b: Iterable[Arg[B]],
        c: Iterable[Arg[C]],
        /,
        **keywords: Unpack[MapOptions],
    ) -> Job[T]: ...
    @overload
    def map(
        self,
        fn: Callable[[A, B, C, D], T],
        a: Iterable[Arg[A]],
        b: Iterable[Arg[B]],
        c: Iterable[Arg[C]],
        d: Iterable[Arg[D]],
        /,
        **keywords: Unpack[MapOptions],
    ) -> Job[T]: ...
    @overload
    def map(
        self,
        fn: Callable[..., T],
        a: Iterable,
        b: Iterable,
        c: Iterable,
        d: Iterable,
        e: Iterable,
        /,
        *iterables: Iterable,
        **keywords: Unpack[MapOptions],
    ) -> Job[T]: ...
    @overload
    def map(self, fn: Reference[Callable[..., T]], *iterables: Iterable, **keywords: Unpack[MapOptions]) -> Job[T]: ...
    def map(self, fn: Callable[..., T], *iterables: Iterable, **keywords: Any) -> Job[T]:
        """Calls `fn` for each item of the iterables, as the built-in `map` does, on many machines.

        Parameters
        ----------
        fn : callable
            Function with one parameter per iterable.
        *iterables : iterable
            Arguments. Each call gets a copy of them and of `fn`, as they are when they are read. The calls start when the
            futures among them have ended.
        timeout : float, optional
            Seconds from now on after which the iteration raises `TimeoutError` instead of waiting.
        chunksize : int, optional
            Number of calls that travel and run together. By default, it follows from the time of the first calls.
        buffersize : int, optional
            Maximum number of calls whose results have not been read. The iterables are then read as the iteration goes
            on, and can be endless. By default, they are read at once.
        order_outputs : bool, default True
            False if the results are wanted as they arrive.
        return_exceptions : bool, default False
            True if the exception of a call is returned in the place of its result, and not raised.
        progress : bool, default False
            True if a progress bar is shown during the iteration.
        **options
            Options of the calls; see `Options`.

        Returns
        -------
        Job
            Iterator over the results.

        Raises
        ------
        CannotSend
            If the function cannot be sent to another process. For an argument, the iteration raises it.
        RuntimeError
            If the swarm was shut down.
        """
        return self._map(fn, zip(*iterables), **keywords)

    def starmap(self, fn: Callable[..., T], iterable: Iterable[Iterable], **keywords: Unpack[MapOptions]) -> Job[T]:
        """Calls ``fn(*args)`` for each item `args` of the iterable. Otherwise like `map`."""
        return self._map(fn, map(tuple, iterable), **keywords)

    def amap(self, fn: Callable[..., T], *iterables: Iterable, **keywords: Unpack[MapOptions]) -> Job[T]:
        """Like `map`, for ``async for result in swarm.amap(…)`` and ``results = await swarm.amap(…)``."""
        return self.map(fn, *iterables, **keywords)

    def _map(
        self,
        fn: Callable[..., T],
        inputs: Iterable[tuple],
        *,
        timeout: float | None = None,
        chunksize: int | None = None,
        buffersize: int | None = None,
        order_outputs: bool = True,
        return_exceptions: bool = False,
        progress: bool = False,
        **options: Any,
    ) -> Job[T]:
        for name, number in [("chunksize", chunksize), ("buffersize", buffersize)]:
            if number is not None and not isinstance(number, int):
                raise TypeError(f"{name} must be an integer or None")
            if number is not None and number < 1:
                raise ValueError(f"{name} must be None or > 0")
        executor, session = self.options(**options) if options else self, self._session
        session.packer.variables.forget()
        settings, function = executor._settings, _copies.callable_of(_callable(fn), session.packer, self._shrunk)
        position = 0 if settings.options.cache else next(executor._maps)
        seed = hashlib.sha256(b"%b %d" % (executor._seed, position)).digest()[:16]
        results = Results(settings.unpacker, is_stream=bool(buffersize))
        calls = Mapped(_name(fn), settings, session.context(settings.options), seed, chunksize, function, results)
        calls.snapshot = session.snapshots.take(settings.options.files, settings.options.outputs)
        if session.is_native and (found := words.among(fn)):
            calls.words[None] = found
        read = functools.partial(self._read, calls, fn, function, iter(inputs))
        id, items = secrets.token_hex(4), [] if buffersize else read(None)
        with session.open() as dispatcher:
            about = {"id": id, "function": calls.name, "calls": len(items), "time": time.time()}
            about |= {"home": dispatcher.node["home"], "swarm": dispatcher.node["swarm"], "native": session.is_native}
            about |= {name: getattr(settings.options, name) for name in ["files", "outputs"]}
            about |= {"allow_pickle": settings.unpacker.allows_pickle, "graphs": settings.unpacker.allows_graphs}
            about |= {"keeps_files": not settings.unpacker.discards}
            journal = Journal.create(id, about) if items and not session.is_native else None
            if journal:
                # The map may outlive this process.
                calls.snapshot.keep()
            session.remember(about, dispatcher, calls)
            dispatcher.post(dispatcher.add_map, calls, journal)
            self._extend(calls, items, not buffersize)
        reading = Reading(timeout, order_outputs, return_exceptions, progress)
        # The function also keeps this executor from being dropped before the end of the inputs.
        feed = (lambda count: self._extend(calls, read(count), False)) if buffersize else None
        return Job(id, dispatcher, calls, reading, feed, buffersize or 0)

    def _read(self, calls: Mapped, fn: Callable, function: Packed, inputs: Iterator[tuple], count: int | None) -> list:
        """Returns the arguments of at most `count` further calls of a map. Runs those here that are to be checked."""
        first, native = calls.results.total, []

        def noting(args: tuple) -> tuple:
            native.append(_check.native(fn, args, {}))
            return args

        def naming(number: int, args: tuple) -> tuple:
            if found := words.among(args):
                calls.words[number] = found
            return args

        taken = itertools.islice(inputs, count)
        taken = map(naming, itertools.count(first), taken) if self._session.is_native else taken
        checked = map(noting, itertools.islice(taken, max(calls.settings.options.check - first, 0)))
        items = _copies.arguments_of(itertools.chain(checked, taken), self._session.packer, self._shrunk)
        for number, call, args in zip(itertools.count(first), native, items):
            if outcome := self._run_here(f"call {number} of {calls.name}", call, function, args):
                calls.results.native[number] = outcome
        return items

    def _extend(self, calls: Mapped, items: list, is_whole: bool) -> int:
        """Adds calls to a map, and returns their number."""
        dispatcher, blocked = self._session.dispatcher, [item for item in items if type(item) is Copy and item.futures]
        dispatcher.post(calls.extend, items, is_whole, len(blocked))
        calls.results.total += len(items)
        if blocked:
            futures, resolve = [one for item in blocked for one in item.futures], functools.partial(calls.resolve, blocked)
            dispatcher.inputs.wait(futures, self._session.packer, lambda: not calls.results.is_closed, resolve)
        return len(items)

    def _shrunk(self, packed: Packed) -> Packed:
        """Returns a pickle that is short enough to be sent with each batch."""
        if len(packed.data) <= _INLINE_BYTES:
            return packed
        return dataclasses.replace(
            self._session.packer.pack(self._stored(packed, rebuild.loaded)), references=packed.references
        )

    def gather(self, futures: Iterable[concurrent.futures.Future[T]], return_exceptions: bool = False) -> list[T]:
        """Waits for futures, and returns their results in order. Raises the first exception, unless they are to be returned."""
        futures = list(futures)
        errors = [future.exception() if return_exceptions else None for future in futures]
        return [future.result() if error is None else error for future, error in zip(futures, errors)]

    def put(self, value: T) -> Reference[T]:
        """Pickles a large object that many calls use, so that each machine receives it only once.

        Returns
        -------
        Reference
            Stands for the object, as it is now, in arguments and global variables until the swarm is shut down. The calls
            of one batch share one copy of the object. In WebAssembly, a call can use about twelve such objects and files.

        Raises
        ------
        CannotSend
            If the object cannot be pickled.
        """
        packed, state = self._session.packer.pack_stored(value)
        return dataclasses.replace(self._stored(packed, rebuild.stored), _roots=packed.roots, _state=state)

    def _stored(self, packed: Packed, load: Callable) -> Reference:
        file = self._session.store.add(packed.data)
        return Reference((load, (f"/{file.name}",)), packed.modules, packed.files | {file})

    def __call__(self, graph: Any, keys: Any, **keywords: Any) -> Any:
        """Computes some keys of a graph of Dask, which calls this method for ``compute(scheduler=swarm)``."""
        from ._dask import compute

        executor = self.options()
        executor._settings = dataclasses.replace(executor._settings, is_graph=True)
        has_parts = executor._settings.unpacker.allows_pickle and self._session.packer.values.is_private
        return compute(executor, self._session.dispatcher.cores, graph, keys, keywords, has_parts)

    def __reduce__(self) -> tuple:
        raise CannotSend("a function uses the Swarm itself", "a call cannot submit further calls; return their arguments")


def _callable(function: T) -> T:
    if not callable(function) and not isinstance(function, Reference):
        raise TypeError(f"the first argument must be a function, and not {type(function).__name__}")
    return function
