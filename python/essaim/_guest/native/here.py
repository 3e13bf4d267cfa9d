"""Main program of a process that runs as here. It has the host's own files, and makes the calls of one batch.

The host's `_native/here.py` starts it, and writes its order.
"""

from __future__ import annotations

import importlib
import os
import shutil
import sys
import tempfile
import time
from typing import Any

from .. import initializer, main, notices, paths, rebuild, sections
from . import batches, channel, definitions

# Seconds that a step costs before its interpreter runs.
_STEP_SECONDS = 0.1


class _AsHere(batches.Process):
    """Process with an `order`, whose interpreter has begun at the time `began`."""

    def __init__(self, order: dict[str, Any], began: float) -> None:
        super().__init__()
        self._order, self._began = order, began
        # Time of the calls divided by that of the start, if it is known.
        self.cost: float | None = None
        notices.State.libraries = order["installed"]

    def _enter(self, places: paths.Places, as_pickles: bool) -> main.Output:
        # This folder is the step's own. Files that stay in /tmp come home.
        rebuild.root = tempfile.mkdtemp(dir="/dev/shm")
        for name, path in self._order["files"].items():
            os.makedirs(os.path.dirname(link := f"{rebuild.root}/{name}"), exist_ok=True)
            os.symlink(path, link)
        return main.Output(as_pickles, definitions.ResultPickler)

    def _start(self) -> None:
        for module in self._order["preload"]:
            importlib.import_module(module)
        if path := self._order["initializer"]:
            with open(path, "rb") as file:
                initializer.run(file.read())

    def _has_numpy(self) -> bool:
        return bool(self._order["has_numpy"])

    def _make(self, call: Any, *rest: Any) -> list[Any]:
        """Makes the calls, and measures them. The first one counts as a part of the start, because it may load much."""
        arguments = _Timed(rest[0])
        values = super()._make(call, arguments, *rest[1:])
        if arguments.second is not None:
            each = (time.perf_counter() - arguments.second) / (len(values) - 1)
            self.cost = each * len(values) / (arguments.second - self._began + _STEP_SECONDS)
        return values

    def _leave(self, values: list[Any], output: Any) -> dict[str, Any]:
        return {"values": values, **output.notices(None)}


class _Timed:
    """Arguments of a batch's calls, with the time at which those of the second call were taken."""

    def __init__(self, arguments: list[Any]) -> None:
        self._arguments = arguments
        self.second: float | None = None

    def __getitem__(self, position: int) -> Any:
        if position == 1:
            self.second = time.perf_counter()
        return self._arguments[position]

    def __setitem__(self, position: int, value: Any) -> None:
        self._arguments[position] = value


def run(order: dict[str, Any], began: float) -> None:
    """Makes the calls of the batch on the rest of standard input, and ends the process."""
    parts = sections.split(sys.stdin.buffer.read())[1]
    streams = channel.Channel()
    process = _AsHere(order, began)
    report, buffers, _ = process.run(parts)
    streams.outputs.writelines(channel.answer(report | streams.printed(), buffers, process.cost, []))
    streams.outputs.flush()
    # Without a mount, /dev/shm is the same folder as /tmp.
    if rebuild.root.startswith("/dev/shm/"):
        shutil.rmtree(rebuild.root, ignore_errors=True)
    # Threads of the calls must not keep the process alive.
    os._exit(0)
