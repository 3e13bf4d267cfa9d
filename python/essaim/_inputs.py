"""Futures among the arguments of calls. A call waits here, and is then sent with their results in their places."""

from __future__ import annotations

import weakref
from collections.abc import Callable, Iterable
from concurrent.futures import CancelledError, Future
from typing import Any, NamedTuple

from . import _imported
from ._errors import CannotSend
from ._future import deferred
from ._pack import Packed, Packer
from ._values import Value, pickled

# Pickled result of each future, or its exception.
Results = dict[Future[Any], Packed | BaseException]


def in_file(file: Value, start: int, modules: frozenset[str]) -> Packed | None:
    """Returns the pickle that loads a result from a position of a file. It names definitions of `modules`.

    Returns `None` if some of them are the user's own, which must travel with their variables, as they are here.
    """
    if not modules.isdisjoint(["__main__", *_imported.records()]):
        return None
    return Packed(pickled([(file.name, start)]), frozenset(), frozenset([file]))


class _Wait(NamedTuple):
    """State of one call of `Inputs.wait`."""

    needed: set[Future[Any]]
    results: Results
    is_wanted: Callable[[], bool]
    then: Callable[[Results], None]
    early: Callable[[Results, Future[Any], Any], bool] | None


class Inputs:
    """Calls of one node that wait for futures. `post` lets the dispatcher's thread call a function."""

    def __init__(self, post: Callable[..., None]) -> None:
        self._post = post
        # Only the dispatcher's thread uses the next two.
        self._waiting: dict[object, _Wait] = {}
        # Results that are on their way here, and that no call has taken early.
        self._previews: dict[Future[Any], object] = {}
        self._packed: weakref.WeakKeyDictionary[Future[Any], Packed] = weakref.WeakKeyDictionary()

    def is_waiting(self) -> bool:
        """True if a wanted call waits. For the dispatcher's thread."""
        return any(wait.is_wanted() for wait in self._waiting.values())

    def wait(
        self,
        futures: Iterable[Future[Any]],
        packer: Packer,
        is_wanted: Callable[[], bool],
        then: Callable[[Results], None],
        early: Callable[[Results, Future[Any], Any], bool] | None = None,
    ) -> None:
        """Lets the dispatcher's thread call `then` when all futures have ended.

        With `early`, it does so as soon as one fails. And it offers that function the preview of the last missing result.
        """
        # Futures keep their callbacks, which must not keep any value after the wait.
        key, needed = object(), set(futures)
        self._post(self._begin, key, _Wait(needed, {}, is_wanted, then, early))
        for future in needed:
            # A long chain of failing calls passes through the dispatcher's queue, and needs no deep stack.
            future.add_done_callback(lambda done: self._post(self._arrive, key, done, self._result(done, packer)))

    def foresee(self, future: Future[Any], preview: object) -> None:
        """Offers the preview of a result to the calls that wait for nothing else. For the dispatcher's thread."""
        self._previews[future] = preview
        future.add_done_callback(lambda done: self._post(self._previews.pop, done, None))
        for wait in list(self._waiting.values()):
            if future in wait.needed:
                self._offer(wait)

    def _begin(self, key: object, wait: _Wait) -> None:
        self._waiting[key] = wait
        self._offer(wait)

    def _arrive(self, key: object, future: Future[Any], result: Packed | BaseException) -> None:
        if not (wait := self._waiting.get(key)):
            return
        wait.results[future] = result
        if len(wait.results) == len(wait.needed) or (wait.early and isinstance(result, BaseException)):
            del self._waiting[key]
            wait.then(wait.results)
        else:
            self._offer(wait)

    def _offer(self, wait: _Wait) -> None:
        """Lets one call start early on each preview: its machine has one core free for it."""
        if wait.early and self._previews and len(wait.results) + 1 == len(wait.needed):
            (last,) = wait.needed - wait.results.keys()
            if last in self._previews and not last.done() and wait.early(wait.results, last, self._previews[last]):
                del self._previews[last]

    def _result(self, future: Future[Any], packer: Packer) -> Packed | BaseException:
        if future.cancelled():
            return CancelledError()
        if (result := deferred(future)) and result.file.owner is packer.values:
            if packed := in_file(result.file, result.start, result.modules):
                return packed
        if (error := future.exception()) is not None:
            return error
        try:
            return self._packed.get(future) or self._packed.setdefault(future, packer.pack(future.result(), cuts=True))
        except (CannotSend, Warning) as refusal:
            return refusal
