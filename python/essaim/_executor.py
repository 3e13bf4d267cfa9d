"""The methods by which calls are submitted."""

from __future__ import annotations

import asyncio
import concurrent.futures
import dataclasses
import functools
import hashlib
import itertools
import secrets
import time
from collections.abc import Callable, Generator, Iterable, Iterator
from typing import Any, TypeVar

from ._calls import Mapped, Settings
from ._errors import CannotSend
from ._files import Reference
from ._guest import rebuild
from ._job import Job, Reading
from ._journal import Journal
from ._options import Options
from ._pack import Packed
from ._results import Results
from ._session import Session
from ._unpack import Unpacker

T = TypeVar("T")

# Length of a pickled function from which on it is sent once, as a file, and not with each batch, in bytes.
_INLINE_BYTES = 64 << 10


class Future(concurrent.futures.Future):
    """Result of `Swarm.submit`. It can be awaited, and cancelled until the result has arrived."""

    def __await__(self) -> Generator[Any, None, Any]:
        return asyncio.wrap_future(self).__await__()


def _unwrapped(function: Callable) -> object:
    while isinstance(function, functools.partial):
        function = function.func
    return function


def _name(function: Callable) -> str:
    """Returns the name of a function's jobs."""
    function = _unwrapped(function)
    return f"{getattr(function, '__name__', type(function).__name__)!s:.50}"


class Executor(concurrent.futures.Executor):
    """Submits calls to a swarm, with certain options. `Swarm` is one, and `Swarm.options` returns further ones."""

    def __init__(self, session: Session, options: Options, parent: Executor | None = None) -> None:
        # The node ends when its `Swarm` is dropped.
        self._session, self._options, self._parent = session, options, parent
        is_private = session.dispatcher.node["private"]
        trust = options.trust or session.dispatcher.node["options"]["trust"]
        allow_pickle = is_private and trust == "own" if options.allow_pickle is None else options.allow_pickle
        memory = options.memory or session.interpreter.memory
        options = dataclasses.replace(options, trust=trust, memory=memory, allow_pickle=allow_pickle)
        unpacker = Unpacker(session.packer.classes, allow_pickle)
        self._settings = Settings(options, session.data_files(options), session.packer, unpacker)
        self._seed = secrets.token_bytes(16) if options.seed is None and not options.cache else b"%d" % (options.seed or 0)
        # Each map and each call of `submit` gets other random numbers.
        self._maps, self._calls = itertools.count(), itertools.count()

    def options(self, **options: Any) -> Executor:
        """Returns an executor for the same swarm whose calls have other options. `Options` describes them."""
        changed = self._options.changed(options)
        executor = Executor(self._session, changed, self)
        if "seed" not in options and changed.seed is not None:
            executor._maps, executor._calls = self._maps, self._calls
        return executor

    def submit(self, fn: Callable[..., T], /, *args: Any, **kwargs: Any) -> Future:
        """Calls ``fn(*args, **kwargs)`` on some machine.

        Returns
        -------
        Future
            The result, or the exception. The `__cause__` of an exception is its traceback on the other machine.

        Raises
        ------
        CannotSend
            If the function or an argument cannot run in the sandbox.
        RuntimeError
            If the swarm was shut down.
        """
        session, settings, future = self._session, self._settings, Future()
        call = session.packer.pack((_callable(fn), args, kwargs))
        inner = _unwrapped(fn)
        key = settings, getattr(inner, "__code__", None) or _name(inner), call.files, call.modules
        with session.open() as dispatcher:
            session.watch(future)
            dispatcher.post(dispatcher.submit, key, _name(fn), settings, self._seed, next(self._calls), future, call)
        return future

    def map(self, fn: Callable[..., T], *iterables: Iterable, **keywords: Any) -> Job[T]:
        """Calls `fn` for each item of the iterables, as the built-in `map` does, on many machines.

        Parameters
        ----------
        fn : callable
            Function with one parameter per iterable.
        *iterables : iterable
            Arguments. They, and the global variables that their methods use, must not change until the results have arrived.
        timeout : float, optional
            Seconds from now on after which the iteration raises `TimeoutError` instead of waiting.
        chunksize : int, optional
            Number of calls that travel and run together. By default, a batch takes 20 to 200 ms.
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
            If the function cannot run in the sandbox. For an argument, the iteration raises it.
        RuntimeError
            If the swarm was shut down.
        """
        return self._map(fn, zip(*iterables), **keywords)

    def starmap(self, fn: Callable[..., T], iterable: Iterable[Iterable], **keywords: Any) -> Job[T]:
        """Calls ``fn(*args)`` for each item `args` of the iterable. Otherwise like `map`."""
        return self._map(fn, map(tuple, iterable), **keywords)

    def amap(self, fn: Callable[..., T], *iterables: Iterable, **keywords: Any) -> Job[T]:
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
        settings, function = executor._settings, session.packer.pack(_callable(fn))
        if len(function.data) > _INLINE_BYTES:
            function = session.packer.pack(self._stored(function, rebuild.loaded))
        position = 0 if settings.options.cache else next(executor._maps)
        seed = hashlib.sha256(b"%b %d" % (executor._seed, position)).digest()[:16]
        results = Results(settings.unpacker, is_stream=bool(buffersize))
        calls = Mapped(_name(fn), settings, seed, chunksize, function, results)
        id, items = secrets.token_hex(4), [] if buffersize else list(inputs)
        results.total = len(items)
        with session.open() as dispatcher:
            about = {"id": id, "function": calls.name, "calls": len(items), "time": time.time()}
            about |= {"home": dispatcher.node["home"], "swarm": dispatcher.node["swarm"]}
            about |= {"allow_pickle": settings.options.allow_pickle}
            journal = Journal.create(id, about) if items else None
            session.remember(about, dispatcher, calls)
            dispatcher.post(dispatcher.add_map, calls, journal)
            dispatcher.post(calls.extend, items, not buffersize)
        reading = Reading(timeout, order_outputs, return_exceptions, progress)
        return Job(id, dispatcher, calls, reading, self._keeping(inputs) if buffersize else None, buffersize or 0)

    def _keeping(self, inputs: Iterable[tuple]) -> Iterator[tuple]:
        """Returns the inputs, and keeps this executor from being dropped before their end."""
        yield from inputs

    def gather(self, futures: Iterable[concurrent.futures.Future], return_exceptions: bool = False) -> list:
        """Waits for futures, and returns their results in order. Raises the first exception, unless they are to be returned."""
        futures = list(futures)
        errors = [future.exception() if return_exceptions else None for future in futures]
        return [future.result() if error is None else error for future, error in zip(futures, errors)]

    def put(self, value: object) -> Reference:
        """Pickles a large object that many calls use, so that each machine receives it only once.

        Returns
        -------
        Reference
            Stands for the object, as it is now, in arguments and global variables until the swarm is shut down. The calls
            of one batch share one copy of the object. One call can use about twelve such objects and files.

        Raises
        ------
        CannotSend
            If the object cannot be pickled, or has more than 256 MiB.
        """
        return self._stored(self._session.packer.pack(value), rebuild.stored)

    def _stored(self, packed: Packed, load: Callable) -> Reference:
        file = self._session.store.add(packed.data)
        return Reference((load, (f"/{file.name}",)), packed.modules, packed.files | {file})

    def __reduce__(self) -> tuple:
        raise CannotSend("a function uses the Swarm itself", "a call cannot submit further calls; return their arguments")


def _callable(function: T) -> T:
    if not callable(function) and not isinstance(function, Reference):
        raise TypeError(f"the first argument must be a function, and not {type(function).__name__}")
    return function
