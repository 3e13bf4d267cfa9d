"""Shows how long the first start of an interpreter has taken, and may still take. The compiler reports no progress itself."""

from __future__ import annotations

import contextlib
import os
import sys
import threading
import time
from collections.abc import Iterator

from ._errors import tell
from ._interpreters import Interpreter

# Seconds after which a start counts as slow, and between two messages where no bar can be drawn.
_SLOW_SECONDS, _LINE_SECONDS = 3, 30


def _show(interpreter: Interpreter, ended: threading.Event) -> None:
    began, name, seconds = time.monotonic(), interpreter.name, interpreter.compile_seconds
    if ended.wait(_SLOW_SECONDS):
        return
    expected = max(seconds // (os.cpu_count() or 1), _SLOW_SECONDS)
    tell(f"preparing the {name} Python, once; compiling it takes about {seconds} s of processor time")
    if sys.stderr.isatty() or "ipykernel" in sys.modules:
        from tqdm.auto import tqdm

        with tqdm(total=expected, bar_format="{bar} {elapsed} of about {total} s", leave=False) as bar:
            while not ended.wait(0.5):
                bar.n = min(time.monotonic() - began, 0.99 * expected)
                bar.refresh()
    while not ended.wait(_LINE_SECONDS):
        tell(f"still compiling, after {time.monotonic() - began:.0f} s of about {expected} s")


@contextlib.contextmanager
def compiling(interpreter: Interpreter) -> Iterator[None]:
    """Shows the progress on standard error if the block takes long."""
    ended = threading.Event()
    thread = threading.Thread(target=_show, args=[interpreter, ended], name="essaim progress", daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()
