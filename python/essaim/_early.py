"""Starts a call where its last input was made, while the copy of that input is still on its way here.

Until the copy is here, its machine may be lost, and the call that made it may run again with another result. So the early call
is only an attempt. Its outcome counts if the input's future ends with the very file that the attempt has read.
"""

from __future__ import annotations

import concurrent.futures
import json
import struct
import weakref
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NamedTuple

from ._calls import Item, Settings
from ._copies import Copy
from ._future import Future
from ._guest import copies, sections
from ._inputs import Results, in_file
from ._pack import Packed
from ._values import Value

# Maximum number of the files of an early call. The node sends some of many files as one, which needs them all.
_FILES = 16


class Preview(NamedTuple):
    """Result that is not here yet: its file, its pickle for another call, and the settings of its own call."""

    file: Value
    packed: Packed
    settings: Settings


def preview(file: Value, head: bytes, tail: bytes, settings: Settings) -> Preview | None:
    """Reads the ends of the output of one call. Returns `None` unless another call can take its pickle as it is."""
    with suppress(KeyError, RecursionError, TypeError, ValueError, struct.error):
        start, lengths = sections.layout(tail, len(file))
        match json.loads(head[start : start + lengths[0]])["values"]:
            case [["pickle", int(at), list(modules)]]:
                packed = in_file(file, start + sum(lengths[: at + 1]), frozenset(map(str, modules)))
                return Preview(file, packed, settings) if packed else None
    return None


class Dependent:
    """Call that waits for futures. For the dispatcher's thread.

    `watch` gives the session a future, and `send` gives the dispatcher an item.
    """

    def __init__(
        self,
        watch: Callable[[Future[Any]], None],
        settings: Settings,
        send: Callable[[Item], None],
        future: Future[Any],
        call: Packed,
    ):
        self._watch, self._settings, self._send, self._future, self._call = watch, settings, send, future, call
        # Future of the early call, the future that it has not waited for, and the file that it takes for that one's result.
        self._attempt: tuple[Future[Any], Any, Value] | None = None

    def start_early(self, results: Results, last: Any, seen: Preview) -> bool:
        """Sends the call with `seen` in the place of the result of `last`. Returns false if that cannot be done."""
        if self._attempt or self._future.done() or seen.settings is not self._settings:
            return False
        copy = self._resolved(results | {last: seen.packed})
        if copy.error is not None or len(copy.files) > _FILES:
            return False
        attempt: Future[Any] = Future()
        self._watch(attempt)
        # A future keeps its callbacks, and the attempt would keep the output's file.
        weak = weakref.ref(attempt)
        self._future.add_done_callback(lambda _: (attempt := weak()) and attempt.cancel())
        self._attempt = attempt, last, seen.file
        self._send(Item(attempt, copy.packed(copies.load_one), None, stands_for=self._future))
        return True

    def finish(self, results: Results) -> None:
        """Sends the call with the results of its futures, unless its attempt has had them, or passes on their failure."""
        copy, future = self._resolved(results), self._future
        attempt, last, file = self._attempt or (None, None, None)
        self._attempt = None
        if any(one.cancelled() for one in results):
            future._stop()
        elif copy.error is not None:
            with suppress(concurrent.futures.InvalidStateError):
                future.set_exception(copy.error)
        elif attempt and file and last and last._origin == file.path:
            attempt.add_done_callback(lambda done: done.cancelled() or done.result()())
        else:
            if attempt:
                attempt.cancel()
            self._send(Item(future, copy.packed(copies.load_one), None))

    def _resolved(self, results: Results) -> Copy:
        call = self._call
        copy = Copy([(call.data,)], call.modules, call.files, tuple(one for one in call.futures if one in results))
        copy.resolve(results)
        return copy
