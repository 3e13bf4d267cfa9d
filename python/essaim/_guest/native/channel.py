"""Streams of a native process. Standard input and output carry its batches, so what calls print goes into files."""

from __future__ import annotations

import contextlib
import faulthandler
import json
import mmap
import os
import signal
import sys
import tempfile
import time
from typing import Any

from .. import main, notices

# Number of the last printed bytes that the worker reports after a crash, and the seconds after which it has them.
_LAST_BYTES, _ECHO_SECONDS = 3_000, 0.01
# Number of the first lines that it reports of the traceback of a crash.
_CRASH_LINES = 10


class _Printed:
    """File that takes the place of standard output or standard error, also for C code and for other programs."""

    def __init__(self) -> None:
        self.file = tempfile.TemporaryFile("a+b", buffering=0)
        # Number of the bytes that `echo` has passed on. The supervising process shares it.
        self._echoed = memoryview(mmap.mmap(-1, 8)).cast("Q")

    def echo(self) -> None:
        """Passes the end of the new text to the worker, which reports it if the batch fails."""
        start = max(self._echoed[0], os.fstat(self.file.fileno()).st_size - _LAST_BYTES)
        if text := os.pread(self.file.fileno(), _LAST_BYTES, start):
            self._echoed[0] = start + len(text)
            os.write(2, text)

    def take(self) -> str:
        text = os.pread(self.file.fileno(), min(self.file.seek(0, os.SEEK_END), 4 * main.PRINTED + 1), 0)
        if text:
            self.file.truncate(self.file.seek(0))
        self._echoed[0] = 0
        return str(main.shortened(text.decode(errors="replace")))


def _supervise(streams: list[_Printed], crash: _Printed, root: str) -> None:
    """Returns in a new process. The old one passes on its messages, because a limit ends both at once, and its status."""
    if not (child := os.fork()):
        return
    has_ended = 0
    while not has_ended:
        time.sleep(_ECHO_SECONDS)
        has_ended, status = os.waitpid(child, os.WNOHANG)
        for stream in streams:
            stream.echo()
    # The innermost frames come first. The worker would keep only the long list at the end.
    frames = crash.take().partition("\nExtension modules")[0].replace(root, "")
    os.write(2, "".join(frames.splitlines(True)[:_CRASH_LINES]).encode())
    if (status := os.waitstatus_to_exitcode(status)) < 0:
        with contextlib.suppress(OSError):
            signal.signal(-status, signal.SIG_DFL)
        os.kill(os.getpid(), -status)
    os._exit(status)


class Channel:
    """Takes over the standard streams, in a new process. The traceback of a crash leaves out the folder `root`."""

    def __init__(self, root: str = "") -> None:
        self._printed = {"stdout": _Printed(), "stderr": _Printed()}
        self._crash = _Printed()
        _supervise(list(self._printed.values()), self._crash, root)
        notices.State.last_words = os.dup(2)
        self.inputs, self.outputs = open(os.dup(0), "rb"), open(os.dup(1), "wb")
        self._pid = os.getpid()
        with open(os.devnull, "rb") as nothing:
            for number, file in enumerate([nothing, self._printed["stdout"].file, self._printed["stderr"].file]):
                os.dup2(file.fileno(), number)
        faulthandler.enable(self._crash.file, all_threads=False)

    def printed(self) -> dict[str, str]:
        """Ends a batch, and returns the parts of its report with the text of each stream."""
        if os.getpid() != self._pid:
            # A call has forked, and has returned twice.
            os._exit(0)
        for stream in [sys.stdout, sys.stderr]:
            with contextlib.suppress(AttributeError, OSError, ValueError):
                stream.flush()
        texts = {name: stream.take() for name, stream in self._printed.items()}
        # A process that a call has forked may have crashed.
        texts["stderr"] += self._crash.take()
        return texts


def answer(report: dict[str, Any], buffers: list[Any], cost: float | None, lacking: list[list[str]]) -> list[Any]:
    """Returns the output of a batch, in parts.

    It has the sections of `main.py`, and a last one in JSON: the cost of the calls for the host's sizer, or null if that
    is not known, and the imports that have lacked modules.
    """
    return list(main.encoded(report, [*buffers, json.dumps([cost, lacking]).encode()]))
