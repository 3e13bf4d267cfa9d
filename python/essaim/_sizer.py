"""Chooses how many calls form one chunk (a batch). A chunk costs some milliseconds, which is much for a short call.

The cost of the calls is unknown at first, so they are sent in waves of growing batches, like TCP's slow start. When a
batch takes long enough to be measured, all other calls follow. The sandbox has no real clock; the node measures the time.
"""

from __future__ import annotations

import math

# Processor time of a batch, in seconds: the minimum at which it is measured, and the range of the target.
_MEASURABLE, _SHORTEST, _LONGEST = 0.010, 0.020, 0.100
# Number of batches per core in a wave, and in a job that is long enough for it.
_WAVE, _BALANCED = 2, 16
# Seconds after which a wave counts as overdue, and the number of batches that it may then have.
_OVERDUE_SECONDS, _OVERDUE_WAVE = 1.0, 2_048
# Maximum number of calls in a batch.
_MOST_CALLS = 50_000


class Sizer:
    """Batch size for the calls of one function. A `fixed` size replaces the measurement. Times are in seconds."""

    def __init__(self, fixed: int | None = None) -> None:
        self.fixed = fixed
        # True while the calls are sent in waves.
        self.is_probing = fixed is None
        # Upper bound on the processor time of a call. It contains a share of the chunk's own cost.
        self._seconds = _LONGEST
        self._begin_wave()

    def _begin_wave(self) -> None:
        self._sent = self._finished = 0
        self._began, self._slowest = math.inf, 0.0

    def plan(self, waiting: int, cores: int, now: float) -> tuple[int, int]:
        """Returns the size and the number of the batches that are to be sent now, of `waiting` calls."""
        if self.fixed:
            return self.fixed, math.ceil(waiting / self.fixed)
        is_overdue = now > self._began + _OVERDUE_SECONDS
        # One call that never ends must not hold back the others.
        if self._finished and self._finished >= self._sent * (0.5 if is_overdue else 1):
            self._seconds = self._slowest
            self._begin_wave()
        target = _LONGEST if self.is_probing else min(max(waiting * self._seconds / (cores * _BALANCED), _SHORTEST), _LONGEST)
        size = max(1, min(int(target / self._seconds), math.ceil(waiting / cores), _MOST_CALLS))
        count = math.ceil(waiting / size)
        if self.is_probing:
            is_overdue = now > self._began + _OVERDUE_SECONDS
            count = max(0, min(count, (_OVERDUE_WAVE if is_overdue else _WAVE * cores) - self._sent))
            self._sent, self._began = self._sent + count, min(self._began, now) if count else self._began
        return size, count

    def record(self, calls: int, seconds: float | None) -> None:
        """Notes that a batch has ended. `seconds` is its processor time, or `None` if it has failed."""
        per_call = max(seconds, 1e-4) / calls if seconds is not None else self._seconds
        if not self.is_probing:
            self._seconds += (per_call - self._seconds) / 4
            return
        self._finished, self._slowest = self._finished + 1, max(self._slowest, per_call)
        if seconds is not None and seconds >= _MEASURABLE:
            self.is_probing, self._seconds = False, self._slowest
            self._begin_wave()
