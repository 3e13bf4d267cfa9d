"""Chooses how many calls form one chunk (a batch). A chunk costs some milliseconds, which is much for a short call.

The cost of the calls is unknown at first, so they are sent in waves of growing batches, like TCP's slow start. When a
batch takes long enough to be measured, or when few batches are left, all other calls follow. The sandbox has no real clock;
the node measures the time.

A stranger could claim that short calls are expensive, and so force batches of one. Its claim therefore counts only as far as
a second machine confirms it, unless no other machine reports.
"""

from __future__ import annotations

import heapq
import itertools
import math
from collections.abc import Iterable

# Range of the processor time that a batch should take, in seconds.
_SHORTEST, _LONGEST = 0.020, 0.100
# Processor time that a batch of a wave should take at most, in seconds. Most take far less.
_PROBING = 0.200
# Processor time from which on a batch shows the cost of its calls, in seconds. The first wave needs `_LONGEST`,
# because the first chunk of a new process can take as long as this.
_MEASURABLE = 0.040
# Minimum ratio of that time to that of a single call, which may all be the chunk's own cost: Windows copies an image for each.
_ABOVE_SINGLE = 2
# A batch may be slow by chance. If it takes less than `_CERTAIN` seconds, and would lead to more than `_MANY` batches per core,
# it is doubted: a wave of larger batches follows. This happens to at most `_DOUBTS` batches per core.
_CERTAIN, _MANY, _DOUBTS = 0.400, 512, 16
# Replaces `_LONGEST` if the waves end without a batch that settles the doubt. The measured time may be the chunk's own cost.
_IN_DOUBT = 2.0
# Number of batches per core in a wave, and in a job that is long enough for it.
_WAVE, _BALANCED = 2, 16
# Maximum ratio of the size of a batch in the last wave to the number of calls in all earlier waves.
_LEAP = 16
# Seconds without a result after which a wave is overdue, its growth per second, and the number of batches that it may reach.
# It grows in steps, because it may only be waiting for a process to start, with batches that are far too small.
_OVERDUE_SECONDS, _GROWTH, _OVERDUE_WAVE = 1.0, 4, 2_048
# Maximum number of calls in a batch.
_MOST_CALLS = 50_000
# Number of machines whose last claims are kept after the waves.
_WITNESSES = 8
# Time that a batch of the pool takes at least, if all processes still get one, and at most, in seconds.
_POOL_LEAST, _POOL_MOST = 0.025, 0.100


class Sizer:
    """Batch size for the calls of one function. A `fixed` size replaces the measurement. Times are in seconds."""

    def __init__(self, fixed: int | None = None) -> None:
        self.fixed = fixed
        # True while the calls are sent in waves.
        self.is_probing = fixed is None
        # Upper bound on the processor time of a call. It contains a share of the chunk's own cost.
        self._seconds = _PROBING
        # Number of the calls of all waves that have ended.
        self._sampled = 0
        # Shortest processor time of a batch of the first wave.
        self._single = _LONGEST
        # Number of cores, and of waiting calls per core, in the last plan.
        self._cores = self._per_core = 1
        # Number of doubted batches, and minimum size of the batches of further waves.
        self._doubted, self._least = 0, 1
        self._longest = _LONGEST
        self._begin_wave()

    def _begin_wave(self) -> None:
        self._sent = self._finished = 0
        # Time of the first plan of the wave, or of the first one after its latest result.
        self._silent_since = math.inf
        # Time per call by stranger: the highest of the wave, and later the last one. Trusted machines have the name "".
        self._claims: dict[str, float] = {}
        # Names of those whose batch was long enough to be measured.
        self._measured: set[str] = set()

    def _confirmed(self) -> float:
        """Returns the highest time per call that does not rest on the word of a single stranger."""
        return max(self._claims.get("", 0), heapq.nlargest(2, self._claims.values())[-1])

    def plan(self, waiting: int, cores: int, now: float) -> tuple[int, int]:
        """Returns the size and the number of the batches that are to be sent now, of `waiting` calls."""
        if self.fixed:
            return self.fixed, math.ceil(waiting / self.fixed)
        is_overdue = now > self._silent_since + _OVERDUE_SECONDS
        # One call that never ends must not hold back the others.
        if self.is_probing and self._finished and self._finished >= self._sent * (0.5 if is_overdue else 1):
            self._seconds = self._confirmed()
            self._begin_wave()
        balanced = waiting * self._seconds / (cores * _BALANCED)
        target = _PROBING if self.is_probing else min(max(balanced, _SHORTEST), self._longest)
        self._cores, self._per_core = cores, math.ceil(waiting / cores)
        # The number of cores is a claim of peers, too.
        share = max(self._per_core, int(_SHORTEST / self._seconds))
        size = max(int(target / self._seconds), self._least if self.is_probing else 1)
        size = max(1, min(size, share, _MOST_CALLS))
        count = math.ceil(waiting / size)
        if self.is_probing:
            count = max(0, min(count, self._wave_length(size, count, cores, now) - self._sent))
            self._sent += count
            self._silent_since = min(self._silent_since, now) if self._sent else math.inf
        return size, count

    def _wave_length(self, size: int, wanted: int, cores: int, now: float) -> int:
        """Returns the maximum number of batches of the present wave. The waiting calls need `wanted` batches of `size`."""
        if now > self._silent_since + _OVERDUE_SECONDS:
            # The bound keeps the power small.
            return min(_WAVE * cores * _GROWTH ** min(int(now - self._silent_since), 8), _OVERDUE_WAVE)
        # A further wave would take longer than the few chunks that it could save.
        is_last = not self._sent and wanted <= _BALANCED * cores and size <= max(1, _LEAP * self._sampled)
        return min(wanted if is_last else _WAVE * cores, _OVERDUE_WAVE)

    def record(self, calls: int, seconds: float | None, stranger: str = "") -> None:
        """Notes that a batch has ended. `seconds` is its processor time, or `None` if it has failed.

        `stranger` names the machine that reports this, unless it is trusted.
        """
        per_call = max(seconds, 1e-4) / calls if seconds is not None else self._seconds
        if not self.is_probing:
            # Older claims give way, which also bounds their number.
            self._claims.pop(stranger, None)
            self._claims = dict([*self._claims.items(), (stranger, per_call)][-_WITNESSES:])
            self._seconds += (min(per_call, self._confirmed()) - self._seconds) / 4
            return
        self._finished, self._sampled = self._finished + 1, self._sampled + calls
        self._silent_since = math.inf
        is_first_wave = self._sampled == self._finished
        self._claims[stranger] = max(self._claims.get(stranger, 0), per_call)
        if is_first_wave:
            self._single = min(self._single, per_call)
        measurable = max(_MEASURABLE, min(_ABOVE_SINGLE * self._single, _LONGEST)) if calls > 1 else _MEASURABLE
        if seconds is not None and seconds >= (_LONGEST if is_first_wave else measurable):
            batches = self._per_core / max(1, int(_LONGEST / per_call))
            if seconds < _CERTAIN and batches > _MANY and self._doubted < _DOUBTS * self._cores:
                self._doubted, self._least = self._doubted + 1, max(self._least, 2 * calls)
            else:
                self._measured.add(stranger)
                self._longest = _IN_DOUBT if self._doubted and seconds < _CERTAIN else _LONGEST
        is_alone = self._finished >= self._sent and len(self._claims) == 1
        if "" in self._measured or len(self._measured) > (0 if is_alone else 1):
            self.is_probing, self._seconds = False, self._confirmed()


class PoolSizer:
    """Batch size for the calls of the pool, whose processes measure them, and leave a batch that takes too long.

    Each batch takes half of a process's share of the waiting calls (factoring: Hummel, Schonberg and Flynn, 1992).
    """

    is_probing = False

    def __init__(self, fixed: int | None) -> None:
        self.fixed = fixed
        # Seconds per call of each function that has been measured.
        self._seconds: dict[object, float] = {}

    def size(self, functions: Iterable[object], waiting: int, processes: int) -> int:
        """Returns the length of the next batch. `functions` has a key for each of the `waiting` calls, in their order."""
        if self.fixed:
            return min(self.fixed, waiting)
        share, count, seconds = math.ceil(waiting / processes), 0, 0.0
        for function in itertools.islice(functions, min(share, _MOST_CALLS)):
            seconds += self._seconds.get(function, math.inf)
            if seconds > (_POOL_LEAST if 2 * count >= share else _POOL_MOST):
                break
            count += 1
        return max(count, 1)

    def is_brief(self, function: object, calls: float) -> bool:
        """True if a batch of some calls of a function is known to be too short to be worth its step."""
        return not self.fixed and self._seconds.get(function, math.inf) * calls < 2 * _POOL_LEAST

    def measure(self, functions: Iterable[object], seconds: float) -> None:
        """Notes the time that each call of a batch with some functions has taken on average."""
        self._seconds.update(dict.fromkeys(functions, seconds))

    def record(self, calls: int, seconds: float | None, stranger: str = "") -> None:
        """Does nothing: a batch that has failed shows no cost."""
