"""Makes the calls of batches in a process of the pool."""

from __future__ import annotations

import errno
import hashlib
import importlib
import importlib.util
import os
import pickle
import random
import sys
import time
import warnings
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from .. import copies, initializer, main, notices, rebuild, seeds, settings
from . import channel, definitions, libraries, program, versions

# Maximum number of the definitions that a process remembers.
_REMEMBERED = 64
# Variable with the key of the host's `multiprocessing`. Only its own machine gets it.
AUTHKEY = "ESSAIM_AUTHKEY"


class Order(NamedTuple):
    """Part of a batch's input that only the pool has."""

    # Path of the pickled `program.Program`, and the number of the times that the host has imported a module anew.
    program: str
    reloads: int
    folder: str
    # Path and offset of each file that the pickles name.
    files: Mapping[str, tuple[str, int]]
    # Seconds after which the batch begins no further call. The host sends the others again.
    patience: float
    # True for the first batch of a swarm.
    is_first: bool


class _Head(NamedTuple):
    """First section of an input."""

    seed: bytes
    numbers: list[int]
    settings: tuple[tuple[str, bytes | str], ...]
    as_pickles: bool
    filters: list[notices.Filter]
    order: Order
    is_repeatable: bool
    # Bytes that tell two maps with the same seed and function apart.
    identity: bytes


def _bits(count: int) -> int:
    return int.from_bytes(seeds.urandom(-(-count // 8)), "little") >> -count % 8


def _reseed_globals() -> None:
    random.seed()
    if module := sys.modules.get("numpy.random"):
        module.seed()


class Process:
    """State that lasts from batch to batch."""

    def __init__(self, streams: channel.Channel) -> None:
        self._streams = streams
        warnings.showwarning = notices.record
        for part in [libraries, program, settings]:
            part.install()
        rebuild.root = channel.INPUTS
        self._variables = b"", {**os.environb}
        # Order of the latest batch.
        self._order: Order | None = None
        # Exception of the script, of a module of `preload` or of the initializer, with its traceback.
        self._failure: tuple[BaseException, object] | None = None
        # Function of the last batch, with a key of its map.
        self._loaded: tuple[object, object] = None, None
        # Filters of warnings that the host has sent, and the entries for them in `warnings.filters`.
        self._filters: tuple[object, list[Any]] = None, []
        # Source of numpy's seeds, while that of a repeatable batch has its place.
        self._entropy: object = None
        self._is_repeatable = False

    def use_variables(self, listed: bytes) -> None:
        """Makes the changes that the host has made to its environment variables."""
        if listed != self._variables[0]:
            now = {name: value for name, _, value in (entry.partition(b"=") for entry in listed.split(b"\0")[:-1])}
            for name, value in settings.changed(now, self._variables[1]).items():  # type: ignore[arg-type]
                os.environ.pop(os.fsdecode(name), None)
                os.environ.update({} if value is None else {os.fsdecode(name): os.fsdecode(value)})
            self._variables = listed, now
            if AUTHKEY in os.environ:
                importlib.import_module("multiprocessing").current_process().authkey = bytes.fromhex(os.environ[AUTHKEY])

    def can_serve(self, head: memoryview) -> bool:
        """True unless the host has imported a module anew since this process has started."""
        return not self._order or self._order.reloads == _Head(*pickle.loads(head)).order.reloads

    def _enter(self, order: Order) -> None:
        """Gives this process the folder, the files and the imports of a batch. Prepares it for its first one."""
        before, self._order = self._order, order
        os.chdir(order.folder)
        is_sent = {name: name.startswith("essaim/values/") and channel.IS_ELSEWHERE for name in order.files}
        rebuild.places = {name: place for name, place in order.files.items() if not is_sent[name]}
        if before and before.program == order.program:
            return
        with open(order.program, "rb") as file:
            program.use(described := pickle.load(file))
        if not before:
            try:
                _start(described, order.is_first)
            except BaseException as error:
                self._failure = error, error.__traceback__

    def _use_filters(self, filters: list[notices.Filter]) -> None:
        if filters != self._filters[0]:
            present: Any = warnings.filters
            present[:] = [one for one in present if not any(one is old for old in self._filters[1])]
            count = len(present)
            notices.use_filters(filters)
            self._filters = filters, present[: len(present) - count]

    def _seed(self, seed: bytes, is_repeatable: bool) -> None:
        """Lets the random generators take their seeds from the stream of each call, or from the system."""
        if is_repeatable and not self._entropy and importlib.util.find_spec("numpy"):
            self._entropy = vars(importlib.import_module("numpy.random.bit_generator"))["randbits"]
        if self._entropy:
            vars(sys.modules["numpy.random.bit_generator"])["randbits"] = _bits if is_repeatable else self._entropy
        if self._is_repeatable and not is_repeatable:
            _reseed_globals()
        self._is_repeatable = is_repeatable
        seeds.begin_batch(seed, is_repeatable)

    def _function(self, key: object, function: memoryview) -> object:
        """Returns the function of a map. Its batches in one process share their global variables, as in a pool."""
        if key != self._loaded[0]:
            self._loaded = None, None
            rebuild.begin_call()
            self._loaded = key, pickle.loads(function)
        return self._loaded[1]

    def _taken(self, made: Iterator[Any], head: _Head, output: main.Output) -> list[Any]:
        """Returns the results of the calls that begin within the patience of their batch."""
        values, end, kept = [], time.perf_counter() + head.order.patience, 0
        for value in made:
            values.append(value)
            if len(values) == len(head.numbers) or time.perf_counter() > end:
                break
            self._streams.keep(value, output.buffers[kept:])
            kept = len(output.buffers)
        notices.State.call = -1
        return values

    def run(self, parts: list[memoryview]) -> tuple[dict[str, Any], list[Any], float | None]:
        """Makes the calls of a batch. Returns its report, its buffers, and its seconds. Empties `parts`."""
        head = _Head(*pickle.loads(parts.pop(0)))
        function, count = parts.pop(0), len(head.numbers)
        key = head.seed + head.identity, hashlib.sha256(function).digest()
        if key != self._loaded[0] or copies.definitions.cache_info().currsize > _REMEMBERED:
            copies.definitions.cache_clear()
            self._loaded = None, None
        settings.use(dict(head.settings))
        self._enter(head.order)
        self._use_filters(head.filters)
        self._seed(head.seed, head.is_repeatable)
        versions.State.is_first = not function or head.numbers[0] == 0
        if self._failure:
            call, arguments = main.failing(count, *self._failure)
        else:
            call, arguments = main.calls(count, function, parts, lambda function: self._function(key, function))
        del function, parts[:]
        output = main.Output(head.as_pickles, definitions.ResultPickler)
        began, modules = time.perf_counter(), len(sys.modules)
        values = self._taken(main.make(call, arguments, head.seed, head.numbers, output), head, output)
        # An import takes far longer than a short call.
        seconds = time.perf_counter() - began if modules == len(sys.modules) else None
        report = {"values": values, **output.notices(None)}
        _complete(report)
        return report, output.buffers, seconds


def _start(described: program.Program, is_first: bool) -> None:
    """Runs the top of the script, imports the modules of `preload`, and calls the initializer."""
    sys.argv = list(described.argv)
    if described.top:
        program.run_top(described.top)
        # A seed in the script would give all processes the same numbers.
        if not is_first:
            _reseed_globals()
    for module in described.preload:
        importlib.import_module(module)
    if described.initializer:
        versions.State.is_first = is_first
        initializer.run(described.initializer)


def _complete(report: dict[str, Any]) -> None:
    """Leaves only the names of the files of warnings. Tells the worker of refused rights, which may be its machine's fault."""
    for warning in report.get("warnings", ()):
        warning[3] = os.path.basename(warning[3])
    for value in report["values"] if channel.IS_ELSEWHERE else ():
        if type(value) is list and value[0] == "raise" and value[4:] == [errno.errorcode[errno.EACCES]]:
            notices.echo(f"{value[1]}\n")
