"""Reads the last section of a native output, which `_guest/native/channel.py` describes. It comes from a peer."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Set

from .._guest import sections

# Maximum length of the section, in bytes.
_BYTES = 1 << 14


def read(output: bytes, unsent: Set[str] | None) -> tuple[float | None, list[tuple[str, str]]]:
    """Returns the cost of the calls of a batch, if it is known, and the imports that have lacked a module.

    `unsent` has the modules that the job can lack, if they are known. Others would repeat the batch for ever.
    """
    # The reader of the results reports a malformed output.
    with contextlib.suppress(IndexError, RecursionError, TypeError, ValueError):
        seconds, imports = json.loads(bytes(sections.split(output)[1][-1][:_BYTES]))
        lacking = [(str(importer), str(module)) for importer, module in imports if unsent is None or module in unsent]
        return seconds if type(seconds) is float and 0 < seconds < 1e9 else None, lacking
    return None, []
