"""Iterator over the results of a map."""

from __future__ import annotations

import asyncio
import sys
import threading
import time
import weakref
from collections import deque
from collections.abc import AsyncIterator, Callable, Generator
from concurrent.futures import Future, wait
from dataclasses import dataclass
from typing import Generic, TypeVar

from . import _html
from ._calls import Mapped
from ._dispatcher import Dispatcher
from ._errors import BadResult, CallFailed, CannotSend, SwarmError, tell
from ._unpack import Outcome

T = TypeVar("T")


@dataclass(frozen=True)
class Reading:
    """Way in which the results of a map are read; see `Swarm.map`."""

    timeout: float | None = None
    order_outputs: bool = True
    return_exceptions: bool = False
    progress: bool = False


def ask(dispatcher: Dispatcher, request: Callable, *args: object) -> dict | None:
    """Posts a request to the node, and waits for the answer. Returns `None` if the node has ended."""
    answer: Future[dict | None] = Future()
    dispatcher.post(request, *args, answer.set_result)
    wait([answer, dispatcher.ended], return_when="FIRST_COMPLETED")
    return answer.result() if answer.done() else None


def _interrupted(_: int) -> int:
    raise RuntimeError("the map cannot go on, because Ctrl-C has interrupted the reading of its input")


def _close(dispatcher: Dispatcher, calls: Mapped) -> None:
    calls.results.close()
    dispatcher.cancel_unwanted()


class Job(Generic[T]):
    """Results of `Swarm.map`, as an iterator. It also supports ``async for``; ``await job`` returns a list.

    If the iteration raises an exception of a call, or if the job is dropped half read, the other calls are cancelled.
    As in a pool, those that have begun in your own interpreter come to their end.
    Ctrl-C while it waits cancels nothing: the iteration can go on, and `Swarm.attach` returns the job again.

    Attributes
    ----------
    id : str
        Identifier for `Swarm.attach`.
    """

    def __init__(
        self, id: str, dispatcher: Dispatcher, calls: Mapped, reading: Reading, inputs: Callable | None = None, buffer: int = 0
    ) -> None:
        self.id = id
        self._dispatcher, self._calls, self._results, self._reading = dispatcher, calls, calls.results, reading
        self._deadline = None if reading.timeout is None else time.monotonic() + reading.timeout
        # Function that submits up to a number of further calls and returns their number, unless all are submitted.
        self._feed = inputs
        # Maximum number of submitted calls without a read result.
        self._buffer = buffer
        # Numbers of the parts and of the outcomes that were loaded, and the loaded outcomes that were not read.
        self._parts = self._loaded = 0
        self._outcomes: deque[Outcome] = deque()
        self._is_ended = False
        self._lock, self._bar = threading.Lock(), None
        self._submit_more()

    def __iter__(self) -> Job[T]:
        return self

    def __next__(self) -> T:
        while True:
            try:
                value, error = self._outcomes.popleft()
                break
            except IndexError:
                pass
            if not self._load():
                raise StopIteration
        if error is None:
            return value
        if self._reading.return_exceptions:
            return error
        self._stop(error)
        try:
            raise error
        finally:
            # The traceback refers to this frame.
            del error

    def __length_hint__(self) -> int:
        return self._results.total - self._loaded + len(self._outcomes)

    async def __aiter__(self) -> AsyncIterator[T]:
        try:
            while self._outcomes or await asyncio.to_thread(self._load):
                yield next(self)
        except asyncio.CancelledError:
            self.cancel()
            raise

    def __await__(self) -> Generator[object, None, list[T]]:
        async def collect() -> list[T]:
            return [value async for value in self]

        return collect().__await__()

    def _load(self) -> bool:
        """Waits until there are outcomes that were not read. Returns false after the last one."""
        with self._lock:
            try:
                return bool(self._outcomes) or self._load_part()
            except KeyboardInterrupt:
                # A script usually ends here, and so do its calls.
                if not self._buffer and self._results.outlive_reader() and hasattr(sys, "ps1"):
                    tell(f'the map goes on; swarm.attach("{self.id}") returns its results, and its method cancel() ends it')
                raise
            except BaseException as error:
                self._stop(error)
                raise

    def _load_part(self) -> bool:
        if self._is_ended:
            return False
        self._submit_more()
        if self._loaded == self._results.total:
            self._end()
            return False
        if not self._results.reader and not self._results.is_kept:
            self._results.reader = weakref.finalize(self, self._dispatcher.post, _close, self._dispatcher, self._calls)
            self._results.reader.atexit = False
        is_ordered = self._reading.order_outputs
        part = self._results.wait(self._loaded if is_ordered else self._parts, is_ordered, self._deadline, self._show)
        outcomes = deque(self._results.read(part))
        is_right = all(error is None for _, error in outcomes)
        # Ctrl-C cannot interrupt an assignment.
        self._outcomes, self._parts, self._loaded = outcomes, self._parts + 1, self._loaded + len(outcomes)
        self._results.discard(part)
        if self._loaded == self._results.total and not self._feed and is_right:
            # The user may never ask for the end.
            self._end()
        return True

    def _stop(self, error: BaseException) -> None:
        """Ends the iteration after an error. The map remains if another attempt to read it may succeed."""
        is_of_swarm = isinstance(error, SwarmError) and not isinstance(error, (BadResult, CallFailed, CannotSend))
        if self._buffer or not (is_of_swarm or self._results.is_kept):
            self._outcomes.clear()
            return self._end()
        self._results.outlive_reader()
        self._outcomes.clear()
        self._is_ended = self._results.is_kept = True

    def _submit_more(self) -> None:
        room = self._buffer - (self._results.total - self._loaded)
        if not self._feed or room <= self._buffer // 4:
            return
        if self._dispatcher.broken:
            # As in `concurrent.futures`, the calls that were submitted before a shutdown remain.
            if self._loaded == self._results.total and self._feed(1):
                raise self._dispatcher.broken
            return
        # An interrupted generator has ended, and the arguments that were taken from it are lost.
        feed, self._feed = self._feed, _interrupted
        self._feed = feed if feed(room) == room else None

    def _show(self) -> None:
        """Updates the progress bar."""
        if self._reading.progress:
            if self._bar is None:
                from tqdm.auto import tqdm

                self._bar = tqdm(desc=self._calls.name, total=None if self._buffer else self._results.total, unit="call")
            self._bar.set_postfix(machines=len(self._results.by_peer), refresh=False)
            self._bar.update(self._results.finished - self._bar.n)

    def _end(self) -> None:
        self._is_ended = True
        self._results.close()
        self._dispatcher.post(self._dispatcher.cancel_unwanted)
        if self._bar is not None:
            self._show()
            self._bar.close()

    def cancel(self) -> None:
        """Stops the unfinished calls on all machines, and ends the iteration."""
        self._results.is_stopped = True
        self._outcomes.clear()
        self._end()

    close = cancel

    def progress(self) -> tuple[int, int]:
        """Returns the number of finished calls, and the number of all calls that were submitted so far."""
        return self._results.finished, self._results.total

    def machines(self) -> dict[str, int]:
        """Returns the number of finished calls for each machine."""
        return {peer: count for peer, count in dict(self._results.by_peer).items() if peer}

    def explain(self) -> str:
        """Returns a text that tells how far the map is, why it has not ended, and what can be done about it."""
        lines = ["{} of {} calls have ended".format(*self.progress())]
        answer = ask(self._dispatcher, self._dispatcher.explain, self._calls)
        lines += [str(SwarmError(found["message"], found["hint"])) for found in (answer["findings"] if answer else [])]
        return "\n".join(lines)

    def __repr__(self) -> str:
        return "<essaim.Job {} of {}: {} of {} calls have ended>".format(self.id, self._calls.name, *self.progress())

    def _repr_html_(self) -> str:
        return _html.job(repr(self)[1:-1], self._results.total, self._results.parts(), self.machines())
