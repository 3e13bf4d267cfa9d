"""State that a `Swarm` and the executors with other options share: the node, the files, and the unfinished calls."""

from __future__ import annotations

import atexit
import contextlib
import os
import sys
import threading
import time
import weakref
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, InvalidStateError

from . import _files, _notices, _settings, _system
from ._calls import Context, Mapped
from ._connection import Connection
from ._dispatcher import Dispatcher
from ._errors import BrokenSwarm, CannotSend, tell
from ._files import DataFile, Store
from ._future import Stopped
from ._notices import Notices
from ._options import Options
from ._pack import Packer
from ._paths import Snapshots
from ._values import Values

# Seconds for which `attach` waits for a home. Its last node may still be handing its jobs over.
_HOME_SECONDS = 20

_sessions: set[Session] = set()


def _dispatcher(options: Sequence[str], snapshots: Snapshots, values: Values) -> Dispatcher:
    """Starts a node, and the dispatcher for its kind of interpreter."""
    connection = Connection(options)
    if not connection.node["native"]:
        return Dispatcher(connection, snapshots, values)
    # Only Linux has the modules of the pool.
    from ._native.dispatcher import PoolDispatcher

    return PoolDispatcher(connection, snapshots, values)


class Session:
    """Node with the command line `options`, and everything that lives as long as it does."""

    def __init__(self, options: Sequence[str], home: str | None, packer_for: Callable[[bool], Packer]) -> None:
        """Starts the node. `packer_for` gets true if that runs the user's own interpreter."""
        self._options, self.store, values = options, Store(), Values()
        try:
            self.snapshots = Snapshots(self.store.folder)
            self.dispatcher = _dispatcher([*options, *(["--home", home] if home else [])], self.snapshots, values)
        except BaseException:
            self.store.close(keep=False)
            raise
        node = self.dispatcher.node
        self.is_native, self.packer = node["native"], packer_for(node["native"])
        self.interpreter, self.notices = self.packer.modules.interpreter, Notices(self.is_native)
        self.packer.store, self.packer.values, values.is_private = self.store, values, node["private"]
        # Initializer, until the option `check` has run it in this interpreter.
        self.initializer: Callable[[], object] | None = None
        self._reader = _settings.Reader(self.packer, self.is_native, node["private"], node["offline"])
        # Dispatchers by their homes. A job can be attached only in the home that has submitted it.
        self._dispatchers = {self.dispatcher.node["home"]: self.dispatcher}
        self._futures: weakref.WeakSet[Future] = weakref.WeakSet()
        # Description and dispatcher of each map.
        self._maps: weakref.WeakKeyDictionary[Mapped, tuple[dict, Dispatcher]] = weakref.WeakKeyDictionary()
        self._lock, self.is_shut_down = threading.RLock(), False
        _sessions.add(self)
        self.dispatcher.ended.add_done_callback(self._on_end)

    def _on_end(self, ended: Future[bool]) -> None:
        self.store.close(keep=ended.result())
        # These calls were posted while the dispatcher ended.
        with self._lock:
            futures, maps = list(self._futures), self.maps()
        for future in futures:
            with contextlib.suppress(InvalidStateError):
                future.set_exception(self.dispatcher.broken)
        for _, dispatcher, calls in maps:
            if dispatcher is self.dispatcher:
                calls.results.fail_missing(dispatcher.broken)

    def context(self, options: Options) -> Context:
        """Returns the present state of this process for calls with some options."""
        try:
            folder = os.getcwd()
        except FileNotFoundError:
            if options.files or options.outputs or self.is_native:
                raise CannotSend("the working folder was deleted", "go to another one with os.chdir") from None
            folder = "/"
        return Context(_notices.filters(), folder, self._reader.now(options), _settings.variables() if self.is_native else ())

    def data_files(self, options: Options) -> frozenset[DataFile]:
        """Returns the files of the option `data`."""

        def path(content: str | os.PathLike | bytes) -> str:
            return self.store.add(content).path if isinstance(content, bytes) else _files.checked(content)

        return frozenset(DataFile(name, path(content)) for name, content in options.data.items())

    @contextlib.contextmanager
    def open(self) -> Iterator[Dispatcher]:
        """Returns the dispatcher, and holds a shutdown back. Raises an error if no further call can run."""
        with self._lock:
            if self.is_shut_down or self not in _sessions:
                raise RuntimeError("cannot schedule new futures after shutdown")
            if self.dispatcher.broken:
                raise self.dispatcher.broken
            yield self.dispatcher

    def dispatcher_in(self, home: str) -> Dispatcher:
        """Returns the dispatcher of the node in a home. Starts one if there is none."""
        deadline = time.monotonic() + _HOME_SECONDS
        while home not in self._dispatchers:
            try:
                self._dispatchers[home] = _dispatcher([*self._options, "--home", home], self.snapshots, self.packer.values)
            except BrokenSwarm:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.2)
        return self._dispatchers[home]

    def watch(self, future: Future) -> None:
        """Lets the cancellation of a future reach the swarm, and those who wait for it."""
        self._futures.add(future)
        future.add_done_callback(self._on_done)

    def _on_done(self, future: Future) -> None:
        if future.cancelled():
            future.set_running_or_notify_cancel()
        if future.cancelled() or isinstance(future._exception, Stopped):
            self.dispatcher.post(self.dispatcher.cancel_unwanted)

    def remember(self, description: dict, dispatcher: Dispatcher, calls: Mapped) -> None:
        self._maps[calls] = description, dispatcher

    def maps(self) -> list[tuple[dict, Dispatcher, Mapped]]:
        """Returns the maps whose results have not all been read."""
        with self._lock:
            return [(*known, calls) for calls, known in self._maps.items() if not calls.results.is_closed]

    def shut_down(self, wait: bool, cancel: bool) -> None:
        """Lets the nodes end after all calls. With `cancel`, these are cancelled first."""
        with self._lock:
            self.is_shut_down = True
            futures, maps = list(self._futures), self.maps()
        if cancel:
            for future in futures:
                future.cancel()
            for _, dispatcher, calls in maps:
                calls.results.close()
                dispatcher.post(dispatcher.cancel_unwanted)
        self.finish()
        if wait:
            try:
                self._join()
            except KeyboardInterrupt:
                self.leave()
                raise

    def finish(self) -> None:
        """Lets the nodes end after all calls. A finalizer may call this method."""
        for dispatcher in list(self._dispatchers.values()):
            dispatcher.post(dispatcher.finish)

    def leave(self) -> None:
        """Ends the nodes now. Calls with futures are cancelled, and peers continue the maps."""
        with self._lock:
            self.is_shut_down = True
            futures = list(self._futures)
        for future in futures:
            future._stop()
        for dispatcher in self._dispatchers.values():
            dispatcher.post(dispatcher.leave)
        self._join()
        for about, dispatcher, _ in self.maps():
            if about["calls"] and dispatcher.ended.done() and dispatcher.ended.result():
                tell(f'the map of {about["function"]} remains; in a new Swarm, swarm.attach("{about["id"]}") continues it')

    def _join(self) -> None:
        for dispatcher in self._dispatchers.values():
            # The callback of a future may shut the swarm down.
            if dispatcher.thread is threading.current_thread():
                return
            while dispatcher.thread.is_alive():
                dispatcher.thread.join(_system.wait_seconds(None))
        _sessions.discard(self)

    def has_futures(self) -> bool:
        with self._lock:
            return not all(future.done() for future in self._futures)


@atexit.register
def _end_all() -> None:
    """Waits for the calls, as `concurrent.futures` does. Unread maps of WebAssembly remain, as when a kernel restarts."""
    is_interrupted = isinstance(getattr(sys, "last_value", None), KeyboardInterrupt)
    for session in list(_sessions):
        if not is_interrupted and (session.is_shut_down or session.is_native or session.has_futures()):
            session.shut_down(wait=True, cancel=False)
        else:
            session.leave()


# A forked process has none of the threads.
_system.after_fork(_sessions.clear)
