"""Main program of a native worker process: makes the calls of one batch after another.

Each input and each output follows its length, in eight bytes. Both have the sections of `main.py`. An output has a further,
last section in JSON: the seconds that its calls cost, or null if they are not known, and the imports that have lacked modules.
"""

from __future__ import annotations

import contextlib
import errno
import faulthandler
import gc
import hashlib
import importlib
import json
import mmap
import os
import pickle
import signal
import sys
import tempfile
import time
import warnings
from collections.abc import Iterator
from typing import Any

from .. import copies, initializer, main, notices, paths, process, rebuild, sections, seeds, settings
from . import files, libraries, results

# Seconds that a chunk costs beside its calls.
_CHUNK_SECONDS = 0.001
# Number of the last printed bytes that the worker reports after a crash, and the seconds after which it has them.
_LAST_BYTES, _ECHO_SECONDS = 3_000, 0.01
# Number of the first lines that it reports of the traceback of a crash.
_CRASH_LINES = 10
# Maximum number of the functions, the definitions and the lacking imports that a process remembers.
_REMEMBERED = 64


class _Printed:
    """File that takes the place of standard output or standard error, also for C code and for other programs."""

    def __init__(self) -> None:
        self.file = tempfile.TemporaryFile("a+b", buffering=0)
        # Number of the bytes that `echo` has passed on. The supervising process shares it.
        self._echoed = memoryview(mmap.mmap(-1, 8)).cast("Q")

    def echo(self) -> None:
        """Passes the end of the new text to the worker, which reports it if the batch fails."""
        start = max(self._echoed[0], os.fstat(self.file.fileno()).st_size - _LAST_BYTES)
        if text := os.pread(self.file.fileno(), _LAST_BYTES, start):
            self._echoed[0] = start + len(text)
            os.write(2, text)

    def take(self) -> str:
        text = os.pread(self.file.fileno(), min(self.file.seek(0, os.SEEK_END), 4 * main.PRINTED + 1), 0)
        if text:
            self.file.truncate(self.file.seek(0))
        self._echoed[0] = 0
        return str(main.shortened(text.decode(errors="replace")))


def _supervise(streams: list[_Printed], crash: _Printed) -> None:
    """Returns in a new process. The old one passes on its messages, because a limit ends both at once, and its status."""
    if not (child := os.fork()):
        return
    has_ended = 0
    while not has_ended:
        time.sleep(_ECHO_SECONDS)
        has_ended, status = os.waitpid(child, os.WNOHANG)
        for stream in streams:
            stream.echo()
    # The innermost frames come first. The worker would keep only the long list at the end.
    frames = crash.take().partition("\nExtension modules")[0].replace(sys.modules["sitecustomize"].tree, "")
    os.write(2, "".join(frames.splitlines(True)[:_CRASH_LINES]).encode())
    if (status := os.waitstatus_to_exitcode(status)) < 0:
        with contextlib.suppress(OSError):
            signal.signal(-status, signal.SIG_DFL)
        os.kill(os.getpid(), -status)
    os._exit(status)


class _Process:
    """State that lasts from batch to batch."""

    def __init__(self, startup: Any) -> None:
        self._startup, self._is_started = startup, False
        # Exception of a module of `preload` or of the initializer, with its traceback.
        self._failure: tuple[BaseException, object] | None = None
        # Function of the last batch, with a key of its map.
        self._loaded: tuple[object, object] = None, None
        # Hashes of the functions that have run. A first call may compile code or fill caches.
        self._warm: set[bytes] = set()
        # Filters of warnings that the host has sent, and the entries for them in `warnings.filters`.
        self._filters: tuple[object, list[Any]] = None, []
        self._entropy: object = None
        # Description of the files that the initializer has read, if it has read any.
        self._read: list[str] = []

    def lacking(self) -> list[list[str]]:
        """Returns the imports of modules that were not sent. After one, the process is of no further use."""
        if not files.exists(self._startup.lacking):
            return []
        with open(self._startup.lacking) as file:
            return [line.split(" ") for line in sorted(set(file.read().splitlines()))[:_REMEMBERED]]

    def _start(self, tree: files.Scratch) -> None:
        self._is_started = True
        try:
            for module in self._startup.settings["preload"]:
                importlib.import_module(module)
            if os.path.exists(path := f"{self._startup.tree}{self._startup.FOLDER}/initializer"):
                with open(path, "rb") as file, tree.reading(self._read):
                    initializer.run(file.read())
        except BaseException as error:
            self._failure = error, error.__traceback__

    def _use_filters(self, filters: list[notices.Filter]) -> None:
        if filters != self._filters[0]:
            present: Any = warnings.filters
            present[:] = [one for one in present if not any(one is old for old in self._filters[1])]
            count = len(present)
            notices.use_filters(filters)
            self._filters = filters, present[: len(present) - count]

    def _seed_numpy(self, is_repeatable: bool) -> None:
        """Lets numpy's new generators take their seeds from the stream of the call, or from the system."""
        if is_repeatable and "numpy" in self._startup.settings["places"]:
            importlib.import_module("numpy.random")
        if module := sys.modules.get("numpy.random.bit_generator"):
            self._entropy = self._entropy or vars(module)["randbits"]
            vars(module)["randbits"] = _bits if is_repeatable else self._entropy

    def _function(self, key: object, function: memoryview) -> object:
        """Returns the function of a map. Its batches in one process share their global variables, as in a pool."""
        if key != self._loaded[0]:
            self._loaded = None, None
            rebuild.begin_call()
            self._loaded = key, pickle.loads(function)
        return self._loaded[1]

    def run(self, parts: list[memoryview]) -> tuple[dict[str, Any], list[Any], float | None]:
        """Makes the calls of a batch. Returns its report, its buffers, and its seconds. Empties `parts`."""
        seed, numbers, state, as_pickles, filters, places, is_repeatable, identity = pickle.loads(parts.pop(0))
        function, places, modules = parts.pop(0), paths.Places(*places), len(sys.modules)
        key = seed + identity, hashlib.sha256(function).digest()
        is_warm = key[1] in self._warm
        self._warm = {key[1], *(self._warm if len(self._warm) < _REMEMBERED else ())}
        if key != self._loaded[0] or copies.definitions.cache_info().currsize > _REMEMBERED:
            copies.definitions.cache_clear()
            self._loaded = None, None
        if self._startup.refresh():
            importlib.invalidate_caches()
            _use_packages(self._startup)
        tree, output = files.Scratch(places), results.Output(as_pickles, places)
        settings.use(dict(state))
        if not self._is_started:
            self._start(tree)
        for read in self._read:
            notices.note("initial", read)
        self._use_filters(filters)
        self._seed_numpy(is_repeatable)
        seeds.begin_batch(seed, is_used=True)
        if self._failure:
            call, arguments = main.failing(len(numbers), *self._failure)
        else:
            call, arguments = main.calls(len(numbers), function, parts, lambda function: self._function(key, function))
        del function, parts[:]
        began = time.perf_counter()
        values = main.make(call, arguments, seed, numbers, output)
        seconds = time.perf_counter() - began + _CHUNK_SECONDS if is_warm and modules == len(sys.modules) else None
        values = output.with_host_paths(values)
        for notices.State.call, value in enumerate(values):
            if type(value) is list and value[0] == "raise":
                files.note_missing(value[1])
                value[2] = value[2].replace(self._startup.tree, "")
                if any(path in value[1] for path in tree.unreached):
                    value[2] += f"  hint: {files.RELATIVE}"
                elif os.strerror(errno.ENETDOWN) in value[1]:
                    value[2] += "  hint: calls have a network with Swarm(allow_network=True), and `essaim join --allow-network`"
        notices.State.call = -1
        report = {"values": values, **output.notices(tree)}
        for warning in report.get("warnings", ()):
            warning[3] = os.path.basename(warning[3])
        return report, output.buffers, seconds


def _use_packages(startup: Any) -> None:
    notices.State.libraries = frozenset(startup.settings["installed"])
    files.use_packages(startup.settings["own"])


def _bits(count: int) -> int:
    return int.from_bytes(seeds.urandom(-(-count // 8)), "little") >> -count % 8


def _inputs(file: Any) -> Iterator[list[memoryview]]:
    while length := int.from_bytes(file.read(8), "little"):
        yield sections.split(file.read(length))[1]


def run() -> None:
    """Serves batches until the input ends."""
    printed = {"stdout": _Printed(), "stderr": _Printed()}
    _supervise(list(printed.values()), crash := _Printed())
    notices.State.last_words = os.dup(2)
    inputs, outputs, pid = open(os.dup(0), "rb"), open(os.dup(1), "wb"), os.getpid()
    with open(os.devnull, "rb") as nothing:
        for number, file in enumerate([nothing, printed["stdout"].file, printed["stderr"].file]):
            os.dup2(file.fileno(), number)
    faulthandler.enable(crash.file, all_threads=False)
    startup, rebuild.root = sys.modules["sitecustomize"], os.getcwd()
    del sys.argv[1:]
    _use_packages(startup)
    warnings.showwarning = notices.record
    files.install(rebuild.root, startup.tree, os.environ["ESSAIM_TMPDIR"])
    for part in [libraries, process, settings]:
        part.install()
    server = _Process(startup)
    gc.freeze()
    for parts in _inputs(inputs):
        report, buffers, seconds = dict[str, Any](), list[Any](), None
        with contextlib.suppress(startup.Lacking):
            if not server.lacking():
                report, buffers, seconds = server.run(parts)
        if os.getpid() != pid:
            # A call has forked, and has returned twice.
            os._exit(0)
        for stream in [sys.stdout, sys.stderr]:
            with contextlib.suppress(AttributeError, OSError, ValueError):
                stream.flush()
        report |= {name: stream.take() for name, stream in printed.items()}
        # A process that a call has forked may have crashed.
        report["stderr"] += crash.take()
        if lacking := server.lacking():
            report, buffers, seconds = {}, [], None
        answer = main.encoded(report, [*buffers, json.dumps([seconds, lacking]).encode()])
        outputs.writelines([sum(map(len, answer)).to_bytes(8, "little"), *answer])
        outputs.flush()
        del report, buffers, answer
    # Threads of the calls must not keep the process alive.
    os._exit(0)
