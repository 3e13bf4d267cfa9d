"""Streams of a process of the pool. Standard input and output carry its batches, so what calls print goes into files.

The process has a supervisor. If a call ends the process, the supervisor answers with the results so far, and starts another
one. So no call has to run twice.
"""

from __future__ import annotations

import contextlib
import faulthandler
import json
import mmap
import os
import pickle
import signal
import sys
import tempfile
from typing import IO, Any

from .. import main, notices

# Folder with the large arguments of a batch. The author's machine has them at their own paths instead.
INPUTS = os.environ.get("ESSAIM_INPUTS", "")
IS_ELSEWHERE = bool(INPUTS)
# Number of the last printed bytes that a failure shows, and the seconds after which the worker has them.
_LAST_BYTES, _ECHO_SECONDS = 3_000, 0.1
# Number of the first lines that it shows of the traceback of a crash.
_CRASH_LINES = 10
# Signals for which another machine may be to blame. The node decides what becomes of such a batch.
_OF_MACHINE = ("SIGKILL", "SIGTERM", "SIGILL", "SIGBUS", "SIGXFSZ", "SIGSYS")
# States of a process: it waits for a batch, reads or writes one, or makes its calls.
_IDLE, _PASSING, _CALLING = range(3)


def unnamed_file() -> IO[bytes]:
    """Returns a new file that is in no view."""
    return tempfile.TemporaryFile("a+b", buffering=0, dir=os.path.dirname(INPUTS) or None)


def _shared_number() -> memoryview:
    """Returns a number that a forked process shares."""
    return memoryview(mmap.mmap(-1, 8)).cast("Q")


class _Printed:
    """File that takes the place of standard output or standard error, also for C code and for other programs."""

    def __init__(self) -> None:
        self.file = unnamed_file()
        # Number of the bytes that `echo` has passed on.
        self._echoed = _shared_number()

    def echo(self, worker: int) -> None:
        """Passes the end of the new text to the worker, which shows it live, or if the batch fails."""
        start = max(self._echoed[0], os.fstat(self.file.fileno()).st_size - _LAST_BYTES)
        if text := os.pread(self.file.fileno(), _LAST_BYTES, start):
            self._echoed[0] = start + len(text)
            os.write(worker, text)

    def take(self) -> str:
        if not (length := self.file.seek(0, os.SEEK_END)):
            return ""
        text = os.pread(self.file.fileno(), min(length, 4 * main.PRINTED + 1), 0)
        self.file.truncate(self.file.seek(0))
        self._echoed[0] = 0
        return str(main.shortened(text.decode(errors="replace")))


class Channel:
    """Way on which batches come and their outputs go."""

    def __init__(self) -> None:
        self._printed = {"stdout": _Printed(), "stderr": _Printed()}
        # Records of `logging`, which otherwise travel only with the results, and the traceback of a crash.
        self._logged, self._crash = _Printed(), _Printed()
        self._worker = os.dup(2)
        # Results of the running batch so far, as pickles.
        self._results = unnamed_file()
        self._state = _shared_number()
        self._inputs, self._outputs = open(os.dup(0), "rb"), open(os.dup(1), "wb")
        self._pid = os.getpid()

    def supervise(self) -> None:
        """Returns in a new process, and in another one whenever that has ended."""
        # A view is gone between two batches.
        os.chdir("/")
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCHLD])
        while child := os.fork():
            self._end_batch(self._wait_for(child))
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGCHLD])
        self._pid, notices.State.last_words = os.getpid(), self._logged.file.fileno()
        with open(os.devnull, "rb") as nothing:
            for number, file in enumerate([nothing, self._printed["stdout"].file, self._printed["stderr"].file]):
                os.dup2(file.fileno(), number)
        faulthandler.enable(self._crash.file, all_threads=False)

    def _wait_for(self, child: int) -> int:
        """Passes on what a process prints, because a limit ends both at once. Returns its status, as `subprocess` does."""
        while True:
            signal.sigtimedwait([signal.SIGCHLD], _ECHO_SECONDS)
            has_ended, status = os.waitpid(child, os.WNOHANG)
            for stream in [*self._printed.values(), self._logged]:
                stream.echo(self._worker)
            if has_ended:
                return os.waitstatus_to_exitcode(status)

    def _end_batch(self, status: int) -> None:
        """Answers for a process that has ended. Ends this one if that cannot be done."""
        if self._state[0] == _IDLE:
            return
        cause = signal.Signals(-status).name if -status in list(signal.Signals) else f"status {status}"
        if self._state[0] == _PASSING or IS_ELSEWHERE and cause in _OF_MACHINE:
            if status < 0:
                os.kill(os.getpid(), -status)
            os._exit(status)
        values, buffers = [], []
        with open(os.dup(self._results.fileno()), "rb") as file, contextlib.suppress(EOFError, pickle.UnpicklingError):
            file.seek(0)
            while True:
                value, own = pickle.load(file)
                values.append(value)
                buffers += own
        printed = {name: stream.take() for name, stream in self._printed.items()}
        # The innermost frames come first.
        frames = self._crash.take().partition("\nExtension modules")[0].splitlines(True)[:_CRASH_LINES]
        words = "".join(text[-_LAST_BYTES:] for text in [*printed.values(), self._logged.take()]) + "".join(frames)
        self._send({"values": [*values, ["ended", f"its process has ended with {cause}\n{words}"]], **printed}, buffers, None)

    def receive(self) -> tuple[bytes, bytes] | None:
        """Waits for the variables and the input of the next batch."""
        length = self._inputs.read(8)
        self._state[0] = _PASSING
        if not length:
            return None
        variables = self._inputs.read(int.from_bytes(length, "little"))
        data = self._inputs.read(int.from_bytes(self._inputs.read(8), "little"))
        self._state[0] = _CALLING
        return variables, data

    def keep(self, value: object, buffers: list[Any]) -> None:
        """Lets a result, with its buffers, outlast the end of this process."""
        self._end_if_forked()
        own = [b"".join(getattr(buffer, "parts", [buffer])) for buffer in buffers]
        self._results.write(pickle.dumps((value, own), 5))

    def answer(self, report: dict[str, Any], buffers: list[Any], seconds: float | None) -> None:
        """Sends the output of a batch, with what its calls have printed. `seconds` is their time, if that is typical."""
        self._end_if_forked()
        for stream in [sys.stdout, sys.stderr]:
            with contextlib.suppress(AttributeError, OSError, ValueError):
                stream.flush()
        printed = {name: stream.take() for name, stream in self._printed.items()}
        self._logged.echo(self._worker)
        self._logged.take()
        # A process that a call has forked may have crashed.
        printed["stderr"] += self._crash.take()
        self._send(report | printed, buffers, seconds)

    def _end_if_forked(self) -> None:
        """Ends a process that a call has forked, and that has returned from the call, too."""
        if os.getpid() != self._pid:
            os._exit(0)

    def _send(self, report: dict[str, Any], buffers: list[Any], seconds: float | None) -> None:
        """Writes the sections of `main.py`, and a last one for the host's `_native/status.py`."""
        parts = main.encoded(report, [*buffers, json.dumps([len(report["values"]), seconds]).encode()])
        if self._results.tell():
            self._results.truncate(self._results.seek(0))
        self._state[0] = _PASSING
        self._outputs.writelines([sum(map(len, parts)).to_bytes(8, "little"), *parts])
        self._outputs.flush()
        self._state[0] = _IDLE
