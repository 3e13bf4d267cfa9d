"""Runs the graphs of Dask. Its local scheduler chooses the tasks, and gets futures in the place of large results."""

from __future__ import annotations

import concurrent.futures
import operator
import types
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from dask.core import flatten, reverse_dict, toposort
from dask.local import get_async
from dask.utils import key_split

from ._future import Future, deferred
from ._guest.streams import Parts
from ._guest.tasks import Task
from ._unpack import Deferred

# Number of the tasks that are under way: per known core, and at least. A new swarm does not know its peers yet.
_PER_CORE, _LEAST = 4, 256
# Number of the blocks of a collection below which different work on one block stays parallel.
_BLOCKS = 4
# Functions of `dask.array.store` that use its target. On another machine, they would get a copy of it.
_OF_TARGET = {f"dask.array.core.{name}" for name in ["store_chunk", "load_store_chunk", "load_chunk"]}
# Function of a task that Dask has fused. Its first argument has the parts, by their keys.
_FUSED = "dask._task_spec._execute_subgraph"
# Function that takes a part of an array's block.
_GETITEM = "dask.array.chunk.getitem"


def _read(value: Any) -> Any:
    """Replaces the futures in a result of `get_async`."""
    if type(value) is tuple:
        return tuple(map(_read, value))
    return value.result() if isinstance(value, Future) else value


def _function(task: Any) -> Any:
    return task[0] if type(task) is tuple and task else getattr(task, "func", None)


def _name(task: Any) -> str:
    """Returns the module and the name of a task's function."""
    function = _function(task)
    return f"{function.__module__}.{function.__name__}" if isinstance(function, types.FunctionType) else ""


def _uses_target(task: Any) -> bool:
    """True if a task, or a part of it, writes or reads the target of `dask.array.store`."""
    name = _name(task)
    return any(map(_uses_target, task.args[0].values())) if name == _FUSED else name in _OF_TARGET


def _unfused(key: Any, task: Any) -> Iterator[tuple[Any, Any]]:
    """Yields a task with its key, or its parts if one uses a target. The others can then run on the swarm."""
    # Dask 2024.12 names the inputs in another way. Its task stays whole.
    if _name(task) != _FUSED or type(task.args[2]) is not tuple or not _uses_target(task):
        yield key, task
        return
    from dask._task_spec import DataNode, GraphNode, TaskRef

    parts, last, names, *inputs = task.args
    new = {name: (f"{key_split(name)}-{number}", key) for number, name in enumerate(parts)} | {last: key}
    # `substitute` takes keys and nodes.
    for name, one in zip(names, inputs):
        new[name] = one.key if isinstance(one, TaskRef) else one if isinstance(one, GraphNode) else DataNode(None, one)
    for name, part in parts.items():
        yield from _unfused(new[name], part.substitute(new, key=new[name]))


def _uses_disk(task: Any, data: dict[Any, Any]) -> bool:
    """True if a task belongs to a shuffle through a folder of `partd`, which all its tasks must share."""
    function = _function(task)
    kinds = [function if isinstance(function, type) else type(function), *map(type, data.values())]
    return any(str(kind.__module__).startswith("partd.") or kind.__name__ == "maybe_buffered_partd" for kind in kinds)


def _runs_at_home(task: Any, data: dict[Any, Any]) -> bool:
    """True if a task needs something that only this process has."""
    return _uses_disk(task, data) or _uses_target(task)


def _part(parts: Parts, number: int) -> Any:
    """Returns an item of a result. A large one stays in its file."""
    if type(parts[number]) is not Deferred:
        return parts[number]
    (future := Future[Any]()).set_result(parts[number])
    return future


def _split(tasks: dict[Any, Any], whole: set[Any]) -> dict[Any, Any]:
    """Lets a task whose users only take parts of its block return those parts, unless its key is among `whole`.

    Each user would otherwise be a call that loads the whole block, as in a shuffle.
    """
    from dask import _task_spec as spec

    def takes_part(task: Any) -> bool:
        return len(task.dependencies) == 1 and (_function(task) is operator.getitem or _name(task) == _GETITEM)

    users = reverse_dict({key: task.dependencies & tasks.keys() for key, task in tasks.items()})
    takers = {key for key, task in tasks.items() if takes_part(task)}
    # A part of a part is taken by a call.
    for key in tasks.keys() - whole - takers:
        if type(key) is tuple and len(users[key]) > 1 and users[key] <= takers:
            joined, ordered = (f"{key_split(key)}_parts", key), list(users[key])
            gather = spec.Task(joined, Parts, spec.List(*(tasks[one] for one in ordered)))
            tasks[joined] = spec.GraphNode.fuse(tasks.pop(key), gather)
            tasks |= {one: spec.Task(one, _part, spec.TaskRef(joined), number) for number, one in enumerate(ordered)}
    return tasks


def _fused(graph: Any, keys: Any, cores: int, has_parts: bool) -> Any:
    """Makes one task of each chain, and of the work on one block if there are blocks for all cores."""
    try:
        from dask._task_spec import GraphNode, convert_legacy_graph, cull

        fuse = GraphNode.fuse
    except (AttributeError, ImportError):
        # Dask does not promise these functions.
        return graph
    wanted = set(flatten([keys]))
    tasks = cull(convert_legacy_graph(dict(graph if isinstance(graph, Mapping) else graph.__dask_graph__())), wanted)
    tasks = dict(pair for key, task in tasks.items() for pair in _unfused(key, task))
    needs = {key: task.dependencies & tasks.keys() for key, task in tasks.items()}
    users, blocks = reverse_dict(needs), Counter(key[0] for key in tasks if type(key) is tuple)
    at_home = {key for key, task in tasks.items() if _runs_at_home(task, {})}
    # A user of such a task may get the folder of a shuffle from it, and then runs at home, too.
    apart = at_home.union(*(users[key] for key in at_home), (key for key, task in tasks.items() if task.key != key))

    def belongs_to(key: Any, user: Any) -> bool:
        is_of_block = type(key) is type(user) is tuple and key[1:] == user[1:] and blocks[user[0]] >= max(cores, _BLOCKS)
        return apart.isdisjoint([key, user]) and (is_of_block or len(users[key]) == len(needs[user]) == 1)

    # Last task of the group of each task, and the tasks of each group.
    last, groups = dict[Any, Any](), dict[Any, list[Any]]()
    for key in reversed(toposort(tasks, dependencies=needs)):
        ends = {last[user] if belongs_to(key, user) and key not in wanted else key for user in users[key]}
        last[key] = ends.pop() if len(ends) == 1 else key
        groups.setdefault(last[key], []).append(tasks[key])
    fused = {key: fuse(*group) if len(group) > 1 else group[0] for key, group in groups.items()}
    return _split(fused, wanted | apart) if has_parts else fused


def compute(
    swarm: concurrent.futures.Executor, cores: int, graph: Any, keys: Any, keywords: dict[str, Any], has_parts: bool
) -> Any:
    """Returns the values of some keys. With `has_parts`, a call may return `Parts`."""
    running: set[concurrent.futures.Future[Any]] = set()

    def submit(run: Callable[..., Any], batch: list[Any]) -> concurrent.futures.Future[Any]:
        ((key, (task, data), *rest),) = batch
        call, answer = Task(key_split(key), run, key, task, rest), concurrent.futures.Future[Any]()
        if type(task).__name__ == "Alias" or _function(task) is _part:
            answer.set_result(run(batch))
            return answer
        # A future keeps its callback, which must not lead back to it.
        answers = [answer]

        def end(done: concurrent.futures.Future[Any]) -> None:
            running.discard(done)
            answer = answers.pop()
            try:
                answer.set_result([(key, (done if deferred(done) else done.result(), None), False)])
            except BaseException as error:
                answer.set_exception(error)

        if _runs_at_home(task, data):
            future = here.submit(lambda: call({name: _read(value) for name, value in data.items()}))
        else:
            future = swarm.submit(call, data)
        running.add(future)
        future.add_done_callback(end)
        return answer

    count = keywords.pop("num_workers", None) or max(_PER_CORE * cores, _LEAST)
    with concurrent.futures.ThreadPoolExecutor(2) as here:
        try:
            return _read(get_async(submit, count, _fused(graph, keys, cores, has_parts), keys, **keywords | {"chunksize": 1}))
        finally:
            for future in list(running):
                future.cancel()
