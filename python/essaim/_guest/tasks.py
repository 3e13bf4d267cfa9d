"""A task of Dask as a call. The host's `_dask.py` sends it."""

from collections.abc import Callable, Sequence
from typing import Any


class Task:
    """Function from the values that a task needs to its own. Tasks with the same `name` may share a batch."""

    def __init__(self, name: str, run: Callable[..., Any], key: object, task: object, rest: Sequence[object]) -> None:
        self.__name__, self._run, self._key, self._task, self._rest = name, run, key, task, rest

    def __call__(self, data: dict[Any, Any]) -> Any:
        ((_, (value, _), _),) = self._run([(self._key, (self._task, data), *self._rest)])
        return value
