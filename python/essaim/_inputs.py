"""Futures among the arguments of calls. A call waits here, and is then sent with their results in their places."""

from __future__ import annotations

import weakref
from collections.abc import Callable, Iterable
from concurrent.futures import CancelledError, Future
from typing import Any

from . import _imported
from ._errors import CannotSend
from ._future import deferred
from ._pack import Packed, Packer
from ._values import pickled

# Pickled result of each future, or its exception.
Results = dict[Future[Any], Packed | BaseException]


class Inputs:
    """Calls of one node that wait for futures. `post` lets the dispatcher's thread call a function."""

    def __init__(self, post: Callable[..., None]) -> None:
        self._post = post
        # Functions that tell if waiting calls are still wanted. Only the dispatcher's thread uses the set.
        self._waiting: set[Callable[[], bool]] = set()
        self._packed: weakref.WeakKeyDictionary[Future[Any], Packed] = weakref.WeakKeyDictionary()

    def is_waiting(self) -> bool:
        """True if a wanted call waits. For the dispatcher's thread."""
        return any(is_wanted() for is_wanted in self._waiting)

    def wait(
        self,
        futures: Iterable[Future[Any]],
        packer: Packer,
        is_wanted: Callable[[], bool],
        then: Callable[[Results], None],
        stops_at_error: bool = False,
    ) -> None:
        """Lets the dispatcher's thread call `then` when all futures have ended, or with `stops_at_error` when one fails."""
        needed = set(futures)
        # Futures keep their callbacks, which must not keep any value after the wait.
        state: list[tuple[Results, int, Callable[[], bool], Callable[[Results], None]]] = [({}, len(needed), is_wanted, then)]

        def arrive(future: Future[Any], result: Packed | BaseException) -> None:
            for results, count, is_wanted, then in state:
                results[future] = result
                if len(results) == count or (stops_at_error and isinstance(result, BaseException)):
                    state.clear()
                    self._waiting.remove(is_wanted)
                    then(results)

        self._post(self._waiting.add, is_wanted)
        for future in needed:
            # A long chain of failing calls passes through the dispatcher's queue, and needs no deep stack.
            future.add_done_callback(lambda done: self._post(arrive, done, self._result(done, packer)))

    def _result(self, future: Future[Any], packer: Packer) -> Packed | BaseException:
        if future.cancelled():
            return CancelledError()
        # The user's own definitions must travel with their variables, as they are here.
        if (result := deferred(future)) and result.file.owner is packer.values:
            if result.modules.isdisjoint(["__main__", *_imported.records()]):
                return Packed(pickled([(result.file.name, result.start)]), frozenset(), frozenset([result.file]))
        if (error := future.exception()) is not None:
            return error
        try:
            return self._packed.get(future) or self._packed.setdefault(future, packer.pack(future.result(), cuts=True))
        except (CannotSend, Warning) as refusal:
            return refusal
