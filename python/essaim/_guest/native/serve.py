"""Main program of a process of the pool: makes the calls of one batch after another.

A batch comes as its environment variables and its input, and gets an output. Each follows its length, in eight bytes. An
input has the sections of `main.py`.
"""

from __future__ import annotations

import gc
import os

from .. import sections
from . import batches, channel, handles


def _serve(streams: channel.Channel) -> None:
    """Serves batches until the input ends, or until one needs a new process."""
    process = batches.Process(streams)
    parked: list[handles.Parked] = []
    while batch := streams.receive():
        process.use_variables(batch[0])
        parts = sections.split(batch[1])[1]
        del batch
        if not (handles.reopen(parked) and process.can_serve(parts[0])):
            if parked:
                handles.park()
            return streams.answer({"values": []}, [], None)
        report, buffers, seconds = process.run(parts)
        if channel.IS_ELSEWHERE:
            parked = handles.park()
        streams.answer(report, buffers, seconds)
        del report, buffers


def run() -> None:
    """Serves batches, in a new process whenever the last one has ended."""
    streams = channel.Channel()
    gc.freeze()
    streams.supervise()
    _serve(streams)
    # Threads of the calls must not keep the process alive.
    os._exit(0)
