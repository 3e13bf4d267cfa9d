"""The nested configuration of Dask as flat settings.

The name of a setting is the path of its keys. Its value is in a tuple, because Dask tells `None` from a missing key.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

Keys = tuple[object, ...]
# Keys that say where tasks run, and where they keep their data. A worker has its own.
_OF_MACHINE = {"cache", "num-workers", "num_workers", "pool", "scheduler", "temporary-directory", "temporary_directory"}
# Schedulers that mean the same on a worker.
_IN_PROCESS = ("single-threaded", "sync", "synchronous", "threading", "threads")


def _is_branch(value: object) -> bool:
    return type(value) is dict and bool(value)


def _leaves(branch: dict[Any, Any], above: Keys = ()) -> Iterator[tuple[Keys, tuple[object]]]:
    for key, value in list(branch.items()):
        if not above and key in _OF_MACHINE and value not in _IN_PROCESS:
            continue
        if _is_branch(value):
            yield from _leaves(value, (*above, key))
        else:
            # Dask fills an empty dictionary in place.
            yield (*above, key), ({} if type(value) is dict else value,)


def read(dask: Any) -> dict[Any, Any]:
    """Returns all settings, whether they come from the program, from files or from the environment."""
    return dict(_leaves(dask.config.config))


def defaults(dask: Any) -> dict[Any, Any]:
    """Returns the settings that Dask and its extensions bring along."""
    return dict(_leaves(dask.config.merge(*dask.config.defaults)))


def write(dask: Any, keys: Any, value: tuple[object] | None) -> None:
    """Changes or removes a setting."""
    branch = dask.config.config
    if value is None:
        return _remove(branch, keys)
    for key in keys[:-1]:
        if not _is_branch(branch.get(key)):
            branch[key] = {}
        branch = branch[key]
    branch[keys[-1]] = value[0]


def _remove(branch: dict[Any, Any], keys: Keys) -> None:
    """Removes a leaf, and the branches that have no other."""
    inner = branch.get(keys[0], {})
    if len(keys) == 1 and not _is_branch(inner):
        branch.pop(keys[0], None)
    elif len(keys) > 1 and _is_branch(inner):
        _remove(inner, keys[1:])
        if not inner:
            del branch[keys[0]]
