"""Finds the arguments of a call that may be paths. Other machines are served them, as they are the words of a command line."""

from __future__ import annotations

import functools
import itertools
import os
import re
from typing import Any

# Text with a slash, or the name of a file with an extension. Prose has neither, or is long.
_PATH = re.compile(r"[^\n\0/]*/[^\n\0]*|[^\s\0]+\.[A-Za-z]\w{0,7}")
_LONGEST = 1_024
# Depth to which containers are searched, and the number of the items that are looked at in each. essaim learns the rest.
_DEPTH, _WIDTH = 5, 256


def is_text(text: str) -> bool:
    """True if a text can be written in UTF-8, as the messages to the node are."""
    return text.isascii() or text.encode(errors="replace").decode() == text


def among(value: Any, depth: int = _DEPTH) -> tuple[str, ...]:
    """Returns the possible paths in a value, and in the lists, tuples and dictionaries that it consists of."""
    kind = type(value)
    if kind is str:
        return (value,) if len(value) < _LONGEST and _PATH.fullmatch(value) and is_text(value) else ()
    if kind in (tuple, list, dict) and depth:
        found: tuple[str, ...] = ()
        for item in itertools.islice(value.values() if kind is dict else value, _WIDTH):
            if type(item) not in (int, float):
                found += among(item, depth - 1)
        return found
    if kind is functools.partial:
        return among((value.args, value.keywords), depth)
    if hasattr(kind, "__fspath__") and is_text(path := os.fsdecode(value)):
        return (path,)
    return ()
