"""Lets any thread compile a source of the program again, without the warnings of the compiler."""

from __future__ import annotations

import contextlib
import gc
import os
import re
import threading
import warnings
from collections.abc import Iterator
from typing import Any

# Name of the file under which such a source must be compiled.
FILE = "<essaim>"
FILTER = ("ignore", None, Warning, re.compile(FILE), 0)
_LOCK = threading.RLock()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_LOCK.acquire, after_in_parent=_LOCK.release, after_in_child=_LOCK.release)


@contextlib.contextmanager
def compiling() -> Iterator[None]:
    """Ignores the warnings about `FILE`. Unlike `warnings.catch_warnings`, it leaves those of other threads alone."""
    with _LOCK:
        filters: Any = warnings.filters
        collects = gc.isenabled()
        try:
            # Python 3.11 before 3.11.8 fails if a collection lets other code parse meanwhile (CPython's issue 106905).
            gc.disable()
            filters.insert(0, FILTER)
            yield
        finally:
            if collects:
                gc.enable()
            # Another thread may have reset the filters.
            with contextlib.suppress(ValueError):
                filters.remove(FILTER)
