"""Hides the warnings of the compiler about a source that the program has compiled before."""

from __future__ import annotations

import contextlib
import re
import warnings
from collections.abc import Iterator
from typing import Any

# Name of the file under which such a source must be compiled.
FILE = "<essaim>"
FILTER = ("ignore", None, Warning, re.compile(FILE), 0)


@contextlib.contextmanager
def compiling() -> Iterator[None]:
    """Ignores the warnings about `FILE`. Unlike `warnings.catch_warnings`, it leaves those of other threads alone."""
    filters: Any = warnings.filters
    filters.insert(0, FILTER)
    try:
        yield
    finally:
        # Another thread may have reset the filters.
        with contextlib.suppress(ValueError):
            filters.remove(FILTER)
