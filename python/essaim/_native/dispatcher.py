"""Dispatcher of the pool. It forms batches in the order of the calls, and gives each to the node as a step.

The node places a step, and runs it again if that is needed and safe. A few steps per core are under way. The calls behind
them wait here, where they can be cancelled.
"""

from __future__ import annotations

import math
import time
from collections import Counter
from typing import Any, cast

from .._calls import PAUSE_SECONDS, Batch, Calls, Settings
from .._connection import JobRequest
from .._dispatcher import Dispatcher, Job
from .._errors import SwarmError
from .._options import NativeOptions
from .._pack import Packed
from .._values import Value, content
from . import status
from .interpreter import Interpreter

# Number of the steps per core that are under way. The node queues one behind each that runs.
_PER_CORE = 2
# The same in all for the tasks of a graph, among which the node chooses by the machines that have their inputs.
_OF_GRAPH = 256
# Seconds after which a batch begins no further call, so that idle cores get the others.
_PATIENCE = 0.25
# Seconds between two questions for the cores of the peers, while calls wait.
_ASKING_SECONDS = 0.5


class PoolDispatcher(Dispatcher):
    """Node whose calls run in the user's own interpreter."""

    interpreter: Interpreter
    _asked, _is_gathering = 0.0, False

    def _patience(self) -> float | None:
        return PAUSE_SECONDS if self._is_gathering else super()._patience()

    def _queue_of(self, key: object, settings: Settings, context: object, item: Any) -> object:
        return settings, context

    def _is_needed(self, batch: Batch) -> bool:
        return not batch.calls.is_stopped(batch)

    def _next(self) -> Calls | None:
        """Returns the calls that have waited longest, among those for which the node has room."""
        running = self._running_steps()
        waiting = [calls for calls in self._all_calls() if calls.retried or calls.waiting()]
        ready = [calls for calls in waiting if running[calls.settings] < self._window(calls.settings)]
        if waiting and not ready:
            self._ask_for_cores()
        due = [calls for calls in ready if not calls.is_gathering(self._processes(calls.settings))]
        self._is_gathering = len(due) < len(ready)
        return min(due, key=lambda calls: -1 if calls.retried else calls.since(), default=None)

    def _running_steps(self) -> Counter[Settings]:
        """Counts the steps at the node that need a process."""
        running = Counter[Settings]()
        for calls in self._all_calls():
            running[calls.settings] += calls.running
        # A step whose output is on its way has freed its process, and an early attempt may wait for ever.
        for job in self._jobs.values():
            for batch in () if job.is_attached else job.batches.values():
                running[batch.calls.settings] -= bool(job.awaited or getattr(batch.items[0], "stands_for", None))
        return running

    def _window(self, settings: Settings) -> int:
        """Returns the number of the steps that the node may have at once."""
        processes = self._processes(settings)
        # Steps can overtake each other, and a single process makes its calls in their order.
        return max(_PER_CORE * processes if processes > 1 else 1, _OF_GRAPH * settings.is_graph)

    def _ask_for_cores(self) -> None:
        """Asks the node now and then if further machines have come."""
        if time.monotonic() > self._asked + _ASKING_SECONDS:
            self._asked = time.monotonic()
            self._connection.request("cores")

    def _processes(self, settings: Settings) -> int:
        return max(self.cores // settings.options.cores, 1)

    def _send(self) -> None:
        while not (self.broken or self._is_leaving) and (calls := self._next()):
            batch = calls.retried.pop(0) if calls.retried else calls.begin(self._processes(calls.settings))
            for part, packed in self._packed([batch] if batch.numbers else []):
                try:
                    self._push(part, packed)
                except (OSError, SwarmError) as error:
                    calls.deliver(part, error)

    def _push(self, batch: Batch, packed: list[Packed]) -> None:
        calls, settings = batch.calls, batch.calls.settings
        files = {file for one in packed for file in one.files}
        values = {file for file in files if isinstance(file, Value)}
        # On one core, the calls keep their order.
        order = self.interpreter.order(calls.context, files, math.inf if calls.sizer.fixed or self.cores == 1 else _PATIENCE)
        job = JobRequest(
            calls.name_of(batch),
            options=cast(NativeOptions, settings.options).of_step(len(batch.numbers)),
            trees=[sorted({one.name: one.path for one in values}.items())],
            grows=settings.grows,
            values={one.name: one.facts() for one in values},
            **self.interpreter.request(settings, calls.context, files, calls.words_of(batch)),
        )
        tag = self._connection.submit(job, [calls.encode(batch, packed, order)], self._folder, "step")
        calls.running += 1
        self._add_job(tag, Job({0: batch}, None, values=[set(values)]))

    def _end_batch(self, job: Job, batch: Batch, event: dict[str, Any]) -> None:
        if job.is_attached:
            return super()._end_batch(job, batch, event)
        calls = batch.calls
        calls.running -= 1
        if event["event"] != "output":
            return calls.deliver(batch, self._failure(event), event["peer"])
        made, seconds = status.read(content(event["data"]), len(batch.numbers))
        done, rest = batch.part(slice(made)), batch.part(slice(made, None))
        if seconds is not None:
            calls.measure(done, seconds)
        if rest.numbers:
            calls.retried.append(rest)
        if done.numbers:
            calls.deliver(done, event["data"], event["peer"])
