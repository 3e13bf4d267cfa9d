"""Outputs of one map, between the thread that receives them and the threads that read them."""

from __future__ import annotations

import os
import tempfile
import threading
import time
import weakref
from collections import Counter
from collections.abc import Callable
from concurrent.futures import CancelledError, TimeoutError
from typing import NamedTuple

from . import _files, _system
from ._errors import SwarmError
from ._unpack import Outcome, Unpacker

# Total length of the outputs of a map from which on further ones wait on the disk, in bytes.
_MEMORY_BYTES = 128 << 20


class Part(NamedTuple):
    """Output of the calls `numbers`: its bytes or its own file, their range in the temporary file, or an error."""

    numbers: range
    output: bytes | range | BaseException
    peer: str


class Results:
    """Outputs of one map. They are decoded when they are read. Unless `is_stream`, they can be read again."""

    def __init__(self, unpacker: Unpacker, is_stream: bool) -> None:
        self._unpacker, self._is_stream = unpacker, is_stream
        self._changed = threading.Condition()
        # Parts by the number of their first call, and these numbers by the order of their arrival.
        self._parts: dict[int, Part] = {}
        self._arrivals: dict[int, int] = {}
        self._arrived = self._memory_bytes = 0
        self._file, self._file_lock = None, threading.Lock()
        # Names and outcomes of the calls that have also run in this interpreter, by their numbers.
        self.native: dict[int, tuple[str, Outcome]] = {}
        self._broken: BaseException | None = None
        # Number of calls so far, and number of those that have ended.
        self.total = self.finished = 0
        # Number of finished calls per machine.
        self.by_peer: Counter[str] = Counter()
        # True if no further output is needed.
        self.is_closed = False
        # True if the running calls are to end at once, too.
        self.is_stopped = False
        # True if the outputs stay on the disk after a shutdown, unless they have all been read.
        self.is_kept = False
        # Finalizer of the iterator that reads the outputs. It closes them.
        self.reader: weakref.finalize | None = None

    def outlive_reader(self) -> bool:
        """Keeps the outputs open when their iterator is dropped. Returns false if that was so before."""
        reader, self.reader = self.reader, None
        return bool(reader and reader.detach())

    def add(self, numbers: range, output: bytes | BaseException, peer: str) -> None:
        if isinstance(output, bytes):
            output = self._kept(output)
        with self._changed:
            self._parts[numbers.start], self._arrivals[self._arrived] = Part(numbers, output, peer), numbers.start
            self._arrived, self.finished = self._arrived + 1, self.finished + len(numbers)
            self.by_peer[peer] += len(numbers)
            self._changed.notify_all()

    def _kept(self, output: bytes) -> bytes | range:
        """Returns the output, or its range in the temporary file."""
        if self._is_stream or self._memory_bytes + len(output) <= _MEMORY_BYTES:
            self._memory_bytes += len(output)
            return output
        try:
            if not self._file:
                self._file = tempfile.TemporaryFile(dir=_files.folder("objects"))
                weakref.finalize(self, self._file.close)
            with self._file_lock:
                start = self._file.seek(0, os.SEEK_END)
                self._file.write(output)
                self._file.flush()
        except (OSError, SwarmError):
            # The disk is full, and there may be enough memory.
            return output
        return range(start, start + len(output))

    def fail_missing(self, error: BaseException) -> None:
        """Lets readers raise `error` instead of waiting for further outputs."""
        with self._changed:
            self._broken = self._broken or error
            self._changed.notify_all()

    def close(self) -> None:
        """Declares that no further output is needed."""
        self.is_closed = True
        self.fail_missing(CancelledError())

    def wait(self, position: int, is_ordered: bool, deadline: float | None, on_change: Callable[[], object]) -> Part:
        """Waits for a part. `position` is the number of its first call, or else the number of earlier arrivals."""
        while True:
            on_change()
            with self._changed:
                if position in (self._parts if is_ordered else self._arrivals):
                    return self._parts[position if is_ordered else self._arrivals[position]]
                if self._broken:
                    raise self._broken
                left = None if deadline is None else deadline - time.monotonic()
                if left is not None and left <= 0:
                    raise TimeoutError()
                self._changed.wait(_system.wait_seconds(left))

    def read(self, part: Part) -> list[Outcome]:
        """Returns the outcomes of a part's calls."""
        numbers, output, peer = part.numbers, self._output(part), part.peer
        if isinstance(output, BaseException):
            return [Outcome(None, output)] * len(numbers)
        native = {number - numbers.start: one for number, one in self.native.items() if number in numbers}
        return self._unpacker.outcomes(output, len(numbers), peer, native)

    def _output(self, part: Part) -> bytes | BaseException:
        if not isinstance(output := part.output, range):
            return output
        with self._file_lock:
            return _system.read_at(self._file.fileno(), output.start, len(output))

    def tell_differences(self) -> None:
        """Warns of what has differed, unless all results were read or cancelled. A map may run only to write files."""
        for part in [] if self.is_closed else self.parts():
            if not isinstance(output := self._output(part), BaseException):
                self._unpacker.tell_differences(output)

    def discard(self, part: Part) -> None:
        """Frees a part that was read, unless it may be read again."""
        if self._is_stream:
            with self._changed:
                del self._parts[part.numbers.start]
                del self._arrivals[next(nth for nth, first in self._arrivals.items() if first == part.numbers.start)]

    def parts(self) -> list[Part]:
        """Returns the parts that have arrived, in the order of the calls."""
        with self._changed:
            return [self._parts[first] for first in sorted(self._parts)]

    def gaps(self) -> list[range]:
        """Returns the numbers of the calls without an output."""
        parts = self.parts()
        starts = [0, *(part.numbers.stop for part in parts)]
        stops = [*(part.numbers.start for part in parts), self.total]
        return [range(start, stop) for start, stop in zip(starts, stops) if start < stop]
