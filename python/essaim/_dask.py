"""Runs the graphs of Dask. Its local scheduler chooses the tasks, and gets futures in the place of large results."""

from __future__ import annotations

import concurrent.futures
from collections.abc import Callable
from typing import Any

from dask.local import get_async
from dask.utils import key_split

from ._future import Future, deferred
from ._guest.tasks import Task

# Number of the tasks that are under way: per known core, and at least. A new swarm does not know its peers yet.
_PER_CORE, _LEAST = 4, 256


def _read(value: Any) -> Any:
    """Replaces the futures in a result of `get_async`."""
    if type(value) is tuple:
        return tuple(map(_read, value))
    return value.result() if isinstance(value, Future) else value


def _uses_disk(task: Any, data: dict[Any, Any]) -> bool:
    """True if a task belongs to a shuffle through a folder of `partd`, which all its tasks must share."""
    function = task[0] if type(task) is tuple and task else getattr(task, "func", None)
    kinds = [function if isinstance(function, type) else type(function), *map(type, data.values())]
    return any(str(kind.__module__).startswith("partd.") or kind.__name__ == "maybe_buffered_partd" for kind in kinds)


def compute(swarm: concurrent.futures.Executor, cores: int, graph: Any, keys: Any, keywords: dict[str, Any]) -> Any:
    """Returns the values of some keys."""
    running: set[concurrent.futures.Future[Any]] = set()

    def submit(run: Callable[..., Any], batch: list[Any]) -> concurrent.futures.Future[Any]:
        ((key, (task, data), *rest),) = batch
        call, answer = Task(key_split(key), run, key, task, rest), concurrent.futures.Future[Any]()
        # A future keeps its callback, which must not lead back to it.
        answers = [answer]

        def end(done: concurrent.futures.Future[Any]) -> None:
            running.discard(done)
            answer = answers.pop()
            try:
                answer.set_result([(key, (done if deferred(done) else done.result(), None), False)])
            except BaseException as error:
                answer.set_exception(error)

        if _uses_disk(task, data):
            future = here.submit(lambda: call({name: _read(value) for name, value in data.items()}))
        else:
            future = swarm.submit(call, data)
        running.add(future)
        future.add_done_callback(end)
        return answer

    count = keywords.pop("num_workers", None) or max(_PER_CORE * cores, _LEAST)
    with concurrent.futures.ThreadPoolExecutor(2) as here:
        try:
            return _read(get_async(submit, count, graph, keys, **keywords | {"chunksize": 1}))
        finally:
            for future in list(running):
                future.cancel()
