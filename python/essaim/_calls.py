"""Calls that wait for their results. The dispatcher's thread sends them in batches, and delivers the outputs."""

from __future__ import annotations

import abc
import functools
import hashlib
import itertools
import math
import os
import pickle
import time
from collections import deque
from collections.abc import Sequence
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

from . import _copies, _system
from ._copies import Arguments, Copy
from ._files import DataFile, OwnFile
from ._guest import sections
from ._guest.notices import Filter
from ._guest.paths import Places
from ._options import Options
from ._pack import Packed, Packer
from ._paths import Snapshot
from ._results import Results
from ._sizer import PoolSizer, Sizer
from ._unpack import Outcome, Unpacker
from ._values import Value

# Numbers that rise with the arrival of maps, and of calls with futures.
_arrivals = itertools.count()
# Seconds without a call that end a stream of them, and the longest time for which a batch waits for more of a stream.
PAUSE_SECONDS, _GATHERING_SECONDS = 0.008, 0.1


@dataclass(frozen=True, eq=False)
class Settings:
    """Options of calls, with all defaults filled in, and what follows from them."""

    options: Options
    files: frozenset[DataFile]
    packer: Packer
    unpacker: Unpacker
    # True if the option `memory` is only a first guess.
    grows: bool = False
    # True if the results of the calls are meant for further calls.
    is_graph: bool = False
    # In the pool, the paths of `files` and `outputs`, which these options then lack.
    served: tuple[str, ...] | None = None


class Context(NamedTuple):
    """State of this process that calls take along: the filters of warnings, the working folder, and settings."""

    filters: tuple[Filter, ...] = ()
    folder: str = "/"
    settings: tuple = ()
    # Environment variables for the pool. The node keeps the secret ones here.
    variables: tuple[tuple[str, str], ...] = ()

    def places(self, options: Options, own: Sequence[str] = ()) -> tuple:
        files, outputs = (tuple(map(_system.guest_path, paths)) for paths in [[*options.files, *own], options.outputs])
        folder, home = (self.folder, _system.guest_path(os.path.expanduser("~"))) if files or outputs else ("/", "")
        return tuple(Places(_system.guest_path(folder), home, files, outputs, tuple(options.data)))


class Batch(NamedTuple):
    """Calls that form one chunk. The number of a call selects its random numbers; in a map, it is the call's position."""

    calls: Calls
    numbers: Sequence[int]
    items: list

    def part(self, positions: slice) -> Batch:
        return Batch(self.calls, self.numbers[positions], self.items[positions])

    def split(self, count: int) -> list[Batch]:
        """Splits the batch into at most `count` parts."""
        size = -(-len(self.numbers) // count)
        return [self.part(slice(at, at + size)) for at in range(0, len(self.numbers), size)]


class Calls(abc.ABC):
    """Calls with the same settings and about the same cost."""

    def __init__(self, name: str, settings: Settings, context: Context, seed: bytes, size: int | None) -> None:
        self.name, self.settings, self.context, self._seed = name, settings, context, seed
        # Absolute paths below which the files of the calls are saved.
        self.outputs = settings.options.outputs
        is_native = settings.served is not None
        # A limit ends the whole process, and the pool makes no call twice.
        is_limited = is_native and (settings.options.timeout < math.inf or not settings.grows)
        self.sizer = (PoolSizer if is_native else Sizer)(size or (1 if settings.options.cache or is_limited else None))
        # Parts of batches that are sent again.
        self.retried: list[Batch] = []
        # Number of batches that were taken, and have not ended.
        self.running = 0
        # A native process keeps the state of a map for its next batch. Two maps can have the same seed and function.
        self._identity = os.urandom(8) if is_native else b""

    @abc.abstractmethod
    def waiting(self) -> int:
        """Returns the number of calls that are in no batch yet."""

    @abc.abstractmethod
    def take(self, size: int, count: int) -> list[Batch]:
        """Forms `count` batches of `size` waiting calls. The last ones may be smaller."""

    @abc.abstractmethod
    def since(self) -> int:
        """Returns the place of the first waiting call among those of all maps and futures."""

    @abc.abstractmethod
    def begin(self, processes: int) -> Batch:
        """Forms the next batch of a pool with some processes. Its calls count as running. It may be empty."""

    @abc.abstractmethod
    def measure(self, batch: Batch, seconds: float) -> None:
        """Notes the time of a batch of the pool."""

    @abc.abstractmethod
    def words_of(self, batch: Batch) -> list[str]:
        """Returns the arguments of a batch that may be paths."""

    @abc.abstractmethod
    def is_stopped(self, batch: Batch) -> bool:
        """True if a batch of the pool is to end at once. Otherwise it runs to its end, even if nobody needs its results."""

    def is_gathering(self, processes: int) -> bool:
        """True if the next batch of a pool should wait a moment for further calls."""
        return False

    def name_of(self, batch: Batch) -> str:
        return self.name

    @abc.abstractmethod
    def pack(self, batch: Batch) -> list[Packed]:
        """Returns the sections of a batch's input behind the settings; see `run` in `_guest/main.py`."""

    @abc.abstractmethod
    def is_wanted(self, batch: Batch) -> bool:
        """True if a result of the batch is still needed."""

    @abc.abstractmethod
    def deliver(self, batch: Batch, output: bytes | Value | BaseException, peer: str = "") -> None:
        """Passes the output of a batch to the user, or an error for each of its calls."""

    @abc.abstractmethod
    def abort(self, error: BaseException) -> None:
        """Ends the calls that are in no batch yet with an error."""

    def is_over(self) -> bool:
        """True if the dispatcher can forget these calls."""
        return not (self.running or self.retried or self.waiting())

    def encode(self, batch: Batch, packed: list[Packed], order: object = None) -> list[bytes]:
        """Returns the input of a batch's chunk, in parts. One of the pool has an `order` instead of the places of files."""
        seed, numbers, parts = self._seed, batch.numbers, [one.data for one in packed]
        if self.settings.options.cache:
            # The seed is the same in each run, and different calls need different numbers.
            seed, numbers = hashlib.sha256(b"".join([seed, *parts])).digest(), range(len(numbers))
        options, context = self.settings.options, self.context
        is_repeatable = options.seed is not None or options.cache
        own = sorted({file.path for one in packed for file in one.files if type(file) is OwnFile})
        places = order or context.places(options, own)
        settings = seed, numbers, context.settings, options.allow_pickle, context.filters, places, is_repeatable, self._identity
        parts.insert(0, pickle.dumps(settings, 5))
        return [*parts, sections.trailer(parts)]


class Mapped(Calls):
    """Calls of one function with many arguments, whose outputs go to `results`."""

    def __init__(
        self, name: str, settings: Settings, context: Context, seed: bytes, size: int | None, function: Packed, results: Results
    ):
        super().__init__(name, settings, context, seed, size)
        self.results, self._function = results, function
        # Files of the option `files`, as they were when the map was submitted.
        self.snapshot: Snapshot | None = None
        # First calls of the batches whose files an earlier process has saved.
        self.saved: Sequence[int] = ()
        self._waiting: deque[Arguments] = deque()
        # Number of the calls that wait for futures. All calls wait with them.
        self._blocked = 0
        # Number of the first waiting call.
        self._first = 0
        # True if calls may be taken from the end, because no further ones follow.
        self._is_whole = False
        self._since = next(_arrivals)
        # Possible paths in the function, and in the arguments of the calls by their numbers.
        self.words: dict[int | None, tuple[str, ...]] = {}

    def extend(self, items: list[Arguments], is_whole: bool, blocked: int) -> None:
        """Adds the arguments of further calls, of which `blocked` wait for futures. `is_whole` is true if these are all."""
        self._waiting += items
        self._is_whole, self._blocked = is_whole, self._blocked + blocked

    def resolve(self, blocked: list[Copy], results: dict) -> None:
        """Gives calls the results of their futures."""
        for copy in blocked:
            copy.resolve(results)
        self._blocked -= len(blocked)

    def waiting(self) -> int:
        return 0 if self.results.is_closed or self._blocked else len(self._waiting)

    def take(self, size: int, count: int) -> list[Batch]:
        batches = []
        for nth in range(count):
            length = min(size, len(self._waiting))
            # Costs often grow or shrink along the input, so a wave tries both of its ends.
            if self._is_whole and self.sizer.is_probing and nth % 2 and count * size < len(self._waiting):
                items = [self._waiting.pop() for _ in range(length)][::-1]
                first = self._first + len(self._waiting)
            else:
                items = [self._waiting.popleft() for _ in range(length)]
                first, self._first = self._first, self._first + length
            batches.append(Batch(self, range(first, first + length), items))
        return batches

    def since(self) -> int:
        return self._since

    def begin(self, processes: int) -> Batch:
        return self.take(self.sizer.size(itertools.repeat(None), len(self._waiting), processes), 1)[0]

    def measure(self, batch: Batch, seconds: float) -> None:
        self.sizer.measure([None], seconds / len(batch.numbers))

    def words_of(self, batch: Batch) -> list[str]:
        return [word for key in [None, *batch.numbers] for word in self.words.get(key, ())] if self.words else []

    def is_stopped(self, batch: Batch) -> bool:
        return self.results.is_stopped

    def pack(self, batch: Batch) -> list[Packed]:
        return [self._function, _copies.batch_of(batch.items, self.settings.packer.values)]

    def is_wanted(self, batch: Batch) -> bool:
        return not self.results.is_closed

    def deliver(self, batch: Batch, output: bytes | Value | BaseException, peer: str = "") -> None:
        self.results.add(batch.numbers, output, peer)

    def abort(self, error: BaseException) -> None:
        self._waiting.clear()
        self.results.fail_missing(error)

    def is_over(self) -> bool:
        # The jobs stay on the disk until the user has the results.
        return self.results.is_closed and not self.running


class About(NamedTuple):
    """Facts about a call with a future: a key of its function, the name of that, and the arguments that may be paths."""

    key: object = None
    name: str = ""
    words: tuple[str, ...] = ()


class Item(NamedTuple):
    """Call with a future: its pickled function and arguments, and its name and outcome if it has also run here."""

    future: Future
    call: Packed
    native: tuple[str, Outcome] | None
    # The user's future, if the call is an early attempt; see `_early.py`.
    stands_for: Future | None = None
    about: About = About()


class Submitted(Calls):
    """Calls of which each has a future."""

    def __init__(self, name: str, settings: Settings, context: Context, seed: bytes) -> None:
        super().__init__(name, settings, context, seed, None)
        # Number, item and arrival of each call.
        self._waiting: deque[tuple[int, Item, int]] = deque()
        # Times at which the latest call has come, and at which the latest batch of the pool was formed.
        self._added = self._begun = 0.0

    def add(self, number: int, item: Item) -> None:
        self._waiting.append((number, item, next(_arrivals)))
        self._added = time.monotonic()

    def is_gathering(self, processes: int) -> bool:
        now = time.monotonic()
        is_streaming = now < self._added + PAUSE_SECONDS and now < self._begun + _GATHERING_SECONDS
        if not (is_streaming and len(self._waiting) > (not self.running)) or self.retried:
            return False
        return self.sizer.is_brief(self._waiting[0][1].about.key, len(self._waiting) / processes)

    def waiting(self) -> int:
        return len(self._waiting)

    def take(self, size: int, count: int) -> list[Batch]:
        batches = []
        for _ in range(count):
            taken = [self._waiting.popleft() for _ in range(min(size, len(self._waiting)))]
            batches.append(Batch(self, [number for number, *_ in taken], [item for _, item, _ in taken]))
        return batches

    def since(self) -> int:
        return self._waiting[0][2]

    def begin(self, processes: int) -> Batch:
        # A call with large values goes to their holders, and an attempt may wait for ever. So both have batches of their own.
        items = (item for _, item, _ in self._waiting)
        keys = (None if item.stands_for or Value in map(type, item.call.files) else item.about.key for item in items)
        self._begun = time.monotonic()
        (taken,) = self.take(self.sizer.size(keys, self.waiting(), processes), 1)
        begun = [at for at, item in enumerate(taken.items) if (item.stands_for or item.future)._begin()]
        return Batch(self, [taken.numbers[at] for at in begun], [taken.items[at] for at in begun])

    def measure(self, batch: Batch, seconds: float) -> None:
        self.sizer.measure((item.about.key for item in batch.items), seconds / len(batch.items))

    def words_of(self, batch: Batch) -> list[str]:
        return [word for item in batch.items for word in item.about.words]

    def is_stopped(self, batch: Batch) -> bool:
        return not self.is_wanted(batch)

    def name_of(self, batch: Batch) -> str:
        return batch.items[0].about.name

    def pack(self, batch: Batch) -> list[Packed]:
        return [Packed(b"", frozenset(), frozenset()), *(item.call for item in batch.items)]

    def is_wanted(self, batch: Batch) -> bool:
        return not all(item.future.done() for item in batch.items)

    def deliver(self, batch: Batch, output: bytes | Value | BaseException, peer: str = "") -> None:
        if batch.items and (item := batch.items[0]).stands_for:
            # Nothing of an attempt is shown before it counts. Its result is the function that delivers it.
            counted = batch._replace(items=[Item(item.stands_for, item.call, None)])
            with suppress(InvalidStateError):
                item.future.set_result(functools.partial(self.deliver, counted, output, peer))
            return
        if isinstance(output, BaseException):
            outcomes = [Outcome(None, output)] * len(batch.items)
        else:
            native = {position: item.native for position, item in enumerate(batch.items) if item.native}
            outcomes = self.settings.unpacker.outcomes(
                output, len(batch.items), peer, native, defers=not (native or self.settings.options.cache)
            )
        for (future, *_), (value, error) in zip(batch.items, outcomes):
            # The user may cancel a future at any time.
            with suppress(InvalidStateError):
                future.set_result(value) if error is None else future.set_exception(error)

    def abort(self, error: BaseException) -> None:
        for batch in self.take(len(self._waiting), 1):
            self.deliver(batch, error)
