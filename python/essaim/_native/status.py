"""Reads the last section of an output of the pool, which `_guest/native/channel.py` writes. It comes from a peer."""

from __future__ import annotations

import contextlib
import json
from typing import Any, NamedTuple

from .._guest import sections

# Maximum length of the section, in bytes.
_BYTES = 1 << 10


class Status(NamedTuple):
    """Number of the calls that a batch has made, and their time if that is typical. The others have not begun."""

    made: int
    seconds: float | None


def read(output: Any, count: int) -> Status:
    """Returns the status of a batch of `count` calls."""
    # The reader of the results reports a malformed output.
    with contextlib.suppress(IndexError, RecursionError, TypeError, ValueError):
        made, seconds = json.loads(bytes(sections.split(output)[1][-1][:_BYTES]))
        if type(made) is int and 0 <= made <= count:
            return Status(made, seconds if type(seconds) is float and 0 < seconds < 1e9 and made else None)
    return Status(count, None)
