"""Makes the calls of batches in a native process. `serve.py` and `here.py` give them their files."""

from __future__ import annotations

import abc
import errno
import hashlib
import importlib
import os
import pickle
import sys
import time
import warnings
from typing import Any

from .. import copies, main, notices, paths, process, rebuild, seeds, settings
from . import libraries

# Seconds that a chunk costs beside its calls.
_CHUNK_SECONDS = 0.001
# Maximum number of the functions, the definitions and the lacking imports that a process remembers.
REMEMBERED = 64


def _bits(count: int) -> int:
    return int.from_bytes(seeds.urandom(-(-count // 8)), "little") >> -count % 8


class Process(abc.ABC):
    """State that lasts from batch to batch."""

    def __init__(self) -> None:
        del sys.argv[1:]
        warnings.showwarning = notices.record
        for part in [libraries, process, settings]:
            part.install()
        self._is_started = False
        # Exception of a module of `preload` or of the initializer, with its traceback.
        self._failure: tuple[BaseException, object] | None = None
        # Function of the last batch, with a key of its map.
        self._loaded: tuple[object, object] = None, None
        # Hashes of the functions that have run. A first call may compile code or fill caches.
        self._warm: set[bytes] = set()
        # Filters of warnings that the host has sent, and the entries for them in `warnings.filters`.
        self._filters: tuple[object, list[Any]] = None, []
        self._entropy: object = None

    @abc.abstractmethod
    def _enter(self, places: paths.Places, as_pickles: bool) -> main.Output:
        """Prepares the files of a batch, and returns the place for its results."""

    @abc.abstractmethod
    def _start(self) -> None:
        """Imports the modules of `preload`, and calls the initializer."""

    @abc.abstractmethod
    def _has_numpy(self) -> bool:
        """True if the calls may use numpy."""

    @abc.abstractmethod
    def _leave(self, values: list[Any], output: Any) -> dict[str, Any]:
        """Returns the report of a batch with the trees of its results."""

    def _use_filters(self, filters: list[notices.Filter]) -> None:
        if filters != self._filters[0]:
            present: Any = warnings.filters
            present[:] = [one for one in present if not any(one is old for old in self._filters[1])]
            count = len(present)
            notices.use_filters(filters)
            self._filters = filters, present[: len(present) - count]

    def _seed_numpy(self, is_repeatable: bool) -> None:
        """Lets numpy's new generators take their seeds from the stream of the call, or from the system."""
        if is_repeatable and self._has_numpy():
            importlib.import_module("numpy.random")
        if module := sys.modules.get("numpy.random.bit_generator"):
            self._entropy = self._entropy or vars(module)["randbits"]
            vars(module)["randbits"] = _bits if is_repeatable else self._entropy

    def _function(self, key: object, function: memoryview) -> object:
        """Returns the function of a map. Its batches in one process share their global variables, as in a pool."""
        if key != self._loaded[0]:
            self._loaded = None, None
            rebuild.begin_call()
            self._loaded = key, pickle.loads(function)
        return self._loaded[1]

    def _make(self, call: Any, *rest: Any) -> list[Any]:
        """Makes the calls, as `main.make` does."""
        return list(main.make(call, *rest))

    def run(self, parts: list[memoryview]) -> tuple[dict[str, Any], list[Any], float | None]:
        """Makes the calls of a batch. Returns its report, its buffers, and its seconds. Empties `parts`."""
        seed, numbers, state, as_pickles, filters, places, is_repeatable, identity = pickle.loads(parts.pop(0))
        function, modules = parts.pop(0), len(sys.modules)
        key = seed + identity, hashlib.sha256(function).digest()
        is_warm = key[1] in self._warm
        self._warm = {key[1], *(self._warm if len(self._warm) < REMEMBERED else ())}
        if key != self._loaded[0] or copies.definitions.cache_info().currsize > REMEMBERED:
            copies.definitions.cache_clear()
            self._loaded = None, None
        output = self._enter(paths.Places(*places), as_pickles)
        settings.use(dict(state))
        if not self._is_started:
            self._is_started = True
            try:
                self._start()
            except BaseException as error:
                self._failure = error, error.__traceback__
        self._use_filters(filters)
        self._seed_numpy(is_repeatable)
        seeds.begin_batch(seed, is_used=True)
        if self._failure:
            call, arguments = main.failing(len(numbers), *self._failure)
        else:
            call, arguments = main.calls(len(numbers), function, parts, lambda function: self._function(key, function))
        del function, parts[:]
        began = time.perf_counter()
        values = self._make(call, arguments, seed, numbers, output)
        seconds = time.perf_counter() - began + _CHUNK_SECONDS if is_warm and modules == len(sys.modules) else None
        report = self._leave(values, output)
        for value in report["values"]:
            if type(value) is list and value[0] == "raise" and os.strerror(errno.ENETDOWN) in value[1]:
                value[2] += "  hint: calls have a network with Swarm(allow_network=True), and `essaim join --allow-network`"
        for warning in report.get("warnings", ()):
            warning[3] = os.path.basename(warning[3])
        return report, output.buffers, seconds
