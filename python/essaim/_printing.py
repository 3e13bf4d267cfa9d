"""Shows what calls print: with their results, and with the option `live` also while they run."""

from __future__ import annotations

import contextlib
import io
import sys
import threading
from collections import Counter
from typing import Any

from ._errors import printable

# Maximum number of the lines that are remembered as shown.
_LINES = 10_000


def _write(text: str, stream: Any) -> None:
    # The stream may be missing, closed, or unable to encode the text. The results are valid nevertheless.
    with contextlib.suppress(AttributeError, OSError, ValueError):
        if text:
            encoding = getattr(stream, "encoding", None) or "utf-8"
            stream.write(text.encode(encoding, "backslashreplace").decode(encoding))


def _is_screen(stream: Any) -> bool:
    """True if a stream leads to a terminal or to a notebook."""
    is_terminal = isinstance(stream, io.IOBase) and not stream.closed and stream.isatty()
    return is_terminal or type(stream).__module__.startswith("ipykernel")


class Printer:
    """Printer for calls with the same options. Nobody sees a line twice, but a redirected standard output gets all."""

    def __init__(self) -> None:
        self._shown, self._lock = Counter[str](), threading.Lock()

    def show(self, lines: list[str]) -> None:
        """Prints lines of running calls, of both streams, to standard error."""
        with self._lock:
            if len(self._shown) > _LINES:
                self._shown.clear()
            self._shown.update(lines := list(map(printable, lines)))
        _write("".join(f"{line}\n" for line in lines), sys.stderr)

    def finish(self, stdout: str, stderr: str) -> None:
        """Prints the streams of a batch that has ended."""
        new = self._new(stdout := printable(stdout))
        _write(new if _is_screen(sys.stdout) else stdout, sys.stdout)
        _write(self._new(printable(stderr)), sys.stderr)

    def _new(self, text: str) -> str:
        if not self._shown:
            return text
        new = []
        with self._lock:
            for line in text.splitlines(True):
                if not (count := self._shown.pop(bare := line.rstrip("\r\n"), 0)):
                    new.append(line)
                elif count > 1:
                    self._shown[bare] = count - 1
        return "".join(new)
