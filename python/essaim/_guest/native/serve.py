"""Main program of a native worker process: makes the calls of one batch after another.

Each input and each output follows its length, in eight bytes. An input has the sections of `main.py`.
"""

from __future__ import annotations

import contextlib
import gc
import importlib
import os
import sys
from collections.abc import Iterator
from typing import Any

from .. import initializer, main, notices, paths, rebuild, sections
from . import batches, channel, files, results


class _InTree(batches.Process):
    """Process whose interpreter and packages lie in the tree that `startup` describes."""

    _files: files.Scratch

    def __init__(self, startup: Any) -> None:
        self._startup = startup
        # Description of the files that the initializer has read, if it has read any.
        self._read: list[str] = []
        self._use_packages()
        files.install(rebuild.root, startup.tree, os.environ["ESSAIM_TMPDIR"])
        super().__init__()

    def _use_packages(self) -> None:
        notices.State.libraries = frozenset(self._startup.settings["installed"])
        files.use_packages(self._startup.settings["own"])

    def lacking(self) -> list[list[str]]:
        """Returns the imports of modules that were not sent. After one, the process is of no further use."""
        if not files.exists(self._startup.lacking):
            return []
        with open(self._startup.lacking) as file:
            return [line.split(" ") for line in sorted(set(file.read().splitlines()))[: batches.REMEMBERED]]

    def _enter(self, places: paths.Places, as_pickles: bool) -> main.Output:
        if self._startup.refresh():
            importlib.invalidate_caches()
            self._use_packages()
        self._files = files.Scratch(places)
        return results.Output(as_pickles, places)

    def _start(self) -> None:
        for module in self._startup.settings["preload"]:
            importlib.import_module(module)
        if os.path.exists(path := f"{self._startup.tree}{self._startup.FOLDER}/initializer"):
            with open(path, "rb") as file, self._files.reading(self._read):
                initializer.run(file.read())

    def _has_numpy(self) -> bool:
        return "numpy" in self._startup.settings["places"]

    def _leave(self, values: list[Any], output: Any) -> dict[str, Any]:
        values = output.with_host_paths(values)
        for notices.State.call, value in enumerate(values):
            if type(value) is list and value[0] == "raise":
                files.note_missing(value[1])
                value[2] = value[2].replace(self._startup.tree, "")
                if any(path in value[1] for path in self._files.unreached):
                    value[2] += f"  hint: {files.RELATIVE}"
        notices.State.call = -1
        for read in self._read:
            notices.note("initial", read)
        return {"values": values, **output.notices(self._files)}


def _inputs(file: Any) -> Iterator[list[memoryview]]:
    while length := int.from_bytes(file.read(8), "little"):
        yield sections.split(file.read(length))[1]


def run() -> None:
    """Serves batches until the input ends."""
    startup, rebuild.root = sys.modules["sitecustomize"], os.getcwd()
    streams = channel.Channel(startup.tree)
    server = _InTree(startup)
    gc.freeze()
    for parts in _inputs(streams.inputs):
        report, buffers, seconds = dict[str, Any](), list[Any](), None
        with contextlib.suppress(startup.Lacking):
            if not server.lacking():
                report, buffers, seconds = server.run(parts)
        report |= streams.printed()
        if lacking := server.lacking():
            report, buffers, seconds = {}, [], None
        answer = channel.answer(report, buffers, seconds, lacking)
        streams.outputs.writelines([sum(map(len, answer)).to_bytes(8, "little"), *answer])
        streams.outputs.flush()
        del report, buffers, answer
    # Threads of the calls must not keep the process alive.
    os._exit(0)
