"""Lets any thread compile a source of the program again, without the warnings of the compiler."""

from __future__ import annotations

import _thread
import contextlib
import gc
import re
import sys
import warnings
from collections.abc import Iterator
from typing import Any

# Name of the file under which the host must compile such a source, so that the program's own warnings stay.
FILE = "<essaim>"
# `_system.py` holds it during a fork. The sandbox does not import `threading` unless a call does.
LOCK = _thread.RLock()


def filter_of(file: str) -> tuple[object, ...]:
    """Returns the entry of `warnings.filters` that ignores the compiler's warnings about a file."""
    module = re.escape(file.removesuffix(".py"))
    if sys.version_info < (3, 13):
        return "ignore", None, Warning, re.compile(module), 0
    # Some later versions ascribe them to the module that calls `compile`, whose other warnings must stay.
    return "ignore", None, SyntaxWarning, re.compile(rf"{module}|ast$|essaim\."), 0


@contextlib.contextmanager
def compiling(file: str = FILE) -> Iterator[None]:
    """Ignores the warnings about a file. Unlike `warnings.catch_warnings`, it leaves those of other threads alone."""
    ignoring = filter_of(file)
    with LOCK:
        filters: Any = warnings.filters
        collects = gc.isenabled()
        try:
            # Python 3.11 before 3.11.8 fails if a collection lets other code parse meanwhile (CPython's issue 106905).
            gc.disable()
            filters.insert(0, ignoring)
            yield
        finally:
            if collects:
                gc.enable()
            # Another thread may have reset the filters.
            with contextlib.suppress(ValueError):
                filters.remove(ignoring)
