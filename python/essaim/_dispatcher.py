"""Thread that turns waiting calls into jobs of the node, and the node's events into results.

All state belongs to this thread. Other threads pass it functions by `Dispatcher.post`.
"""

from __future__ import annotations

import dataclasses
import functools
import queue
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import CancelledError, Future
from dataclasses import dataclass, field
from typing import NamedTuple

from . import _early, _outputs
from ._calls import About, Batch, Calls, Context, Item, Mapped, Settings, Submitted
from ._connection import Connection, JobRequest, failure
from ._copies import Withheld
from ._errors import BrokenSwarm, CannotSend, SwarmError, tell
from ._files import DataFile, OwnFile, check_length
from ._images import Images
from ._inputs import Inputs
from ._journal import Journal
from ._pack import Packed
from ._paths import Snapshot, Snapshots
from ._values import Value, Values

# Limit on the processor time of a batch whose size was estimated, in seconds. A batch that exceeds it is split.
_BATCH_SECONDS = 10
# Number of parts into which a failed batch is split.
_PARTS = 8
# Length of the input from which on a batch is split, and from which on a job is full, in bytes.
_BATCH_BYTES, _JOB_BYTES = 16 << 20, 128 << 20
# Length that a file of `essaim.file` counts for. A batch should have fewer than a tree has blobs.
_OWN_BYTES = _BATCH_BYTES // 64
# Maximum number of chunks and of data files of a job.
_JOB_CHUNKS, _JOB_FILES = 100_000, 16
# Seconds by which each running job delays the next one, so that more calls share a job. A peer works on 16 at once.
_GATHER_SECONDS = 0.002
# Seconds between two looks at calls that wait for a wave.
_TICK_SECONDS = 0.25
# Seconds without any output after which the user learns the reason, unless it is one of `_USUAL`.
_SILENT_SECONDS = 5
_USUAL = {"running", "long-running", "queued", "collecting", "goes-on", "done", "held-back"}


class _Kind(NamedTuple):
    """Properties that all batches of a job share."""

    settings: Settings
    # The map, or `None` for calls with futures.
    owner: Mapped | None
    files: frozenset[DataFile]
    modules: frozenset[str]
    seconds: float


@dataclass
class Job:
    """Job of the node."""

    # Batches without a result, by the number of their chunk.
    batches: dict[int, Batch]
    owner: Mapped | None
    # True if an earlier process has submitted the job. The arguments of its calls are not known then.
    is_attached: bool = False
    # Archives of the option `files`, which exist as long as this object.
    snapshot: Snapshot | None = None
    # Large arguments, whose files exist as long as this object.
    values: Sequence[set[Value | OwnFile]] = ()
    # Outputs that are on their way. Their files must not be deleted as they arrive.
    awaited: list[Value] = field(default_factory=list)
    # End of what a step has printed so far.
    unfinished_line: bytes = b""


@dataclass
class _Map:
    """State of a map beside its calls."""

    journal: Journal | None
    # Tags of the map's jobs, which stay on the disk until the user has all results.
    tags: list[int] = field(default_factory=list)
    # Errors of attached batches. A later job may contain their calls again.
    errors: list[tuple[range, SwarmError]] = field(default_factory=list)
    # Large arguments of these jobs.
    values: set[Value] = field(default_factory=set)


class Dispatcher:
    """Node, with the thread that sends it calls. Those for WebAssembly go as jobs; `_native/dispatcher.py` sends the others."""

    def __init__(self, connection: Connection, snapshots: Snapshots, values: Values) -> None:
        self._inbox: queue.SimpleQueue[functools.partial] = queue.SimpleQueue()
        self._connection = connection
        self._connection.listen(lambda event: self.post(self._handle, event))
        self.node = self._connection.node
        self.images: Images | None = None
        self._values = values
        # Line that says how many batches have run here instead of on another machine, and why.
        self._drops = ""
        # Folder for long outputs. Those of strangers pass through memory, which bounds them.
        self._folder = str(values.store.folder) if self.node["private"] else None
        self.inputs, self._snapshots = Inputs(self.post), snapshots
        # Estimated number of cores that work for this node.
        self.cores = max(self.node["cores"], 1)
        # Reason why no further call can run.
        self.broken: SwarmError | None = None
        # Fields of the latest event `bound`.
        self.bound: dict | None = None
        # Future that is true in the end if unfinished maps remain on the disk.
        self.ended: Future[bool] = Future()
        self._submitted: dict[object, Submitted] = {}
        self._maps: dict[Mapped, _Map] = {}
        self._jobs: dict[int, Job] = {}
        # Functions that enter a submitted job into its journal, when its identifier is known.
        self._unnoted: dict[int, Callable[[str], None]] = {}
        self._questions: dict[int, Callable[[dict], object]] = {}
        self._next_job = self._last_news = 0.0
        self._told: set[str] = set()
        self._is_finishing = self._is_leaving = self._has_cancelled = False
        self.thread = threading.Thread(target=self._run, name="essaim dispatcher", daemon=True)
        self.thread.start()

    def post(self, function: Callable, *args: object) -> None:
        """Lets the dispatcher's thread call a function. Any thread, and a finalizer, may call this method."""
        self._inbox.put(functools.partial(function, *args))

    # The following methods are for `post`.

    def submit(self, about: About, settings: Settings, context: Context, seed: bytes, number: int, item: Item) -> None:
        """Adds a call with a future."""
        if (key := self._queue_of(about.key, settings, context, item)) not in self._submitted:
            self._submitted[key] = Submitted(about.name, settings, context, seed)
        self._submitted[key].add(number, item._replace(about=about))

    def add_map(self, calls: Mapped, journal: Journal | None) -> None:
        self._maps[calls] = _Map(journal)

    def attach(self, calls: Mapped, journal: Journal, jobs: list[tuple[str, list[range]]]) -> None:
        """Follows the jobs of a map that another process has submitted."""
        self.add_map(calls, journal)
        for id, batches in jobs:
            chunks = {chunk: Batch(calls, numbers, []) for chunk, numbers in enumerate(batches)}
            self._add_job(self._connection.request("attach", job=id, folder=self._folder), Job(chunks, calls, is_attached=True))
            calls.running += len(chunks)
        self._fill_gaps(calls)

    def cancel_unwanted(self) -> None:
        """Notes that the user needs some results no longer."""
        self._has_cancelled = True

    def list_peers(self, answer: Callable[[dict], object]) -> None:
        self._questions[self._connection.request("peers")] = answer

    def show_page(self, answer: Callable[[dict], object]) -> None:
        self._questions[self._connection.request("page")] = answer

    def explain(self, calls: Mapped | None, answer: Callable[[dict], object]) -> None:
        """Asks the node why the oldest unfinished job of a map, or of any calls, has not ended."""
        tags = [
            tag for tag, job in self._jobs.items() if calls is None or any(one.calls is calls for one in job.batches.values())
        ]
        self._questions[self._connection.request("explain", job=min(tags, default=0))] = answer

    def finish(self) -> None:
        """Lets the thread end when all calls have ended."""
        self._is_finishing = True

    def leave(self) -> None:
        """Lets the thread end now. Peers continue the maps."""
        self._is_leaving = True

    def _run(self) -> None:
        try:
            while not (self.broken or self._is_leaving or (self._is_finishing and not self._is_busy())):
                self._work_off_inbox(self._patience())
                self._drop_unwanted()
                self._send()
                self._break_silence()
        except BaseException as error:
            self.broken = BrokenSwarm(f"essaim has failed: {error!r}", "create a new Swarm, and please report this")
            self.broken.__cause__ = error
        finally:
            self._end()

    def _queue_of(self, key: object, settings: Settings, context: Context, item: Item) -> object:
        """Returns what the calls with futures have in common that may share a batch. `key` stands for the function."""
        return key, settings, context, item.call.files, item.call.modules

    def _is_needed(self, batch: Batch) -> bool:
        """True if a batch that was sent is to go on."""
        return batch.calls.is_wanted(batch)

    def _all_calls(self) -> list[Calls]:
        return [*self._submitted.values(), *self._maps]

    def _is_busy(self) -> bool:
        has_calls = any(calls.running or calls.retried or calls.waiting() for calls in self._all_calls())
        return has_calls or not self._inbox.empty() or self.inputs.is_waiting()

    def _patience(self) -> float | None:
        """Returns the seconds after which the thread has work even if nothing happens."""
        if not self._is_busy():
            return None
        left = self._next_job - time.monotonic()
        return left if left > 0 else _TICK_SECONDS

    def _work_off_inbox(self, seconds: float | None) -> None:
        try:
            self._inbox.get(timeout=seconds)()
        except queue.Empty:
            return
        for _ in range(self._inbox.qsize()):
            self._inbox.get()()

    def _drop_unwanted(self) -> None:
        """Cancels the jobs whose results are not needed, and forgets the calls that are over."""
        if self._has_cancelled:
            self._has_cancelled = False
            for tag, job in list(self._jobs.items()):
                if not any(map(self._is_needed, job.batches.values())):
                    self._end_job(tag, CancelledError())
        self._submitted = {key: calls for key, calls in self._submitted.items() if not calls.is_over()}
        for calls in [calls for calls in self._maps if calls.is_over()]:
            self._forget(calls)

    def _forget(self, calls: Mapped) -> None:
        state = self._maps.pop(calls)
        for tag in state.tags:
            self._connection.request("release", tag=tag)
        if state.journal:
            state.journal.delete()

    def _send(self) -> None:
        """Submits the calls that may be sent now."""
        now = time.monotonic()
        if now < self._next_job or self.broken or self._is_leaving:
            return
        jobs: dict[_Kind, list[tuple[Batch, list[bytes], set[Value | OwnFile]]]] = {}
        lengths: dict[_Kind, int] = {}
        for calls in self._all_calls():
            batches, calls.retried = calls.retried, []
            if calls.waiting():
                batches += calls.take(*calls.sizer.plan(calls.waiting(), self.cores, now))
            for batch, packed in self._packed(batches):
                kind, parts, values = _kind(batch, packed), calls.encode(batch, packed), _values_of(packed)
                jobs.setdefault(kind, []).append((batch, parts, values))
                lengths[kind] = lengths.get(kind, 0) + sum(map(len, parts))
                if lengths[kind] >= _JOB_BYTES or len(jobs[kind]) == _JOB_CHUNKS:
                    self._submit(kind, jobs.pop(kind))
                    del lengths[kind]
        for kind, chunks in jobs.items():
            self._submit(kind, chunks)

    def _packed(self, batches: list[Batch]) -> Iterator[tuple[Batch, list[Packed]]]:
        """Pickles batches. Splits those that are too long, or contain a call that cannot be sent."""
        for batch in batches:
            if not batch.calls.is_wanted(batch):
                batch.calls.sizer.record(len(batch.numbers), None)
                continue
            try:
                packed = batch.calls.pack(batch)
                length = sum(len(one.data) for one in packed)
                check_length(length + (1 << 16), "the input of a call")
                length += sum(len(one) if type(one) is Value else _OWN_BYTES for one in _values_of(packed))
                if len(batch.numbers) == 1 or (length <= _BATCH_BYTES and len(_kind(batch, packed).files) <= _JOB_FILES // 2):
                    yield batch, packed
                    continue
            except (CannotSend, Withheld) as error:
                if len(batch.numbers) == 1:
                    batch.calls.sizer.record(1, None)
                    batch.calls.deliver(batch, error.args[0] if isinstance(error, Withheld) else error)
                    continue
            yield from self._packed(batch.split(_PARTS))

    def _submit(self, kind: _Kind, chunks: list[tuple[Batch, list[bytes], set[Value | OwnFile]]]) -> None:
        (batches, inputs, values), options = zip(*chunks), kind.settings.options
        try:
            snapshot = kind.owner.snapshot if kind.owner else self._snapshots.take(options.files, options.outputs)
            program, data = str(self.images.program), self.images.having(kind.modules).data.union(kind.files, snapshot.archives)
            if len(data) > _JOB_FILES:
                most = _JOB_FILES - len(data) + len(kind.files)
                message = f"a call uses {len(kind.files)} files and objects of `put`; the maximum is {most}"
                if most < 0:
                    raise CannotSend("the option `files` names more than a job can hold: about 3 GiB", "name fewer in each map")
                raise CannotSend(message, "put several objects together, or pack several files into a ZIP archive")
        except Exception as error:
            for batch in batches:
                batch.calls.sizer.record(len(batch.numbers), None)
                batch.calls.deliver(batch, error)
            return
        # A batch that has exceeded the time for an estimate is split, and not tried again.
        retries = options.retries if kind.seconds == options.timeout else 0
        journal = self._maps[kind.owner].journal if kind.owner else None
        job = JobRequest(
            batches[0].calls.name,
            program,
            data=data,
            options=dataclasses.replace(options, timeout=kind.seconds, retries=retries).of_job(),
            keep=bool(journal),
            trees=[sorted({one.name: one.path for one in own}.items()) for own in values] if any(values) else [],
            grows=kind.settings.grows,
            values={one.name: one.facts() for own in values for one in own if type(one) is Value},
        )
        tag = self._connection.submit(job, inputs, self._folder)
        if options.live:
            self._connection.request("watch", tag=tag)
        if journal:
            numbers, tokens = [batch.numbers for batch in batches], list(kind.settings.packer.classes)
            self._unnoted[tag] = lambda id: journal.add(id, numbers, tokens)
        for batch in batches:
            batch.calls.running += 1
        self._next_job = time.monotonic() + _GATHER_SECONDS * len(self._jobs)
        self._add_job(tag, Job(dict(enumerate(batches)), kind.owner, False, snapshot, values))

    def _add_job(self, tag: int, job: Job) -> None:
        if not self._jobs:
            self._last_news = time.monotonic()
        self._jobs[tag] = job
        if job.owner and self._maps[job.owner].journal:
            self._maps[job.owner].tags.append(tag)
            self._maps[job.owner].values.update(one for own in job.values for one in own if type(one) is Value)

    def _handle(self, event: dict) -> None:
        name, tag = event["event"], event.get("tag")
        if "file" in event:
            # The connection holds its latest event, which must not keep the file.
            event = event | {"data": self._values.adopt(event["file"], event.get("blob"))}
        if tag in self._unnoted:
            note = self._unnoted.pop(tag)
            if name == "started":
                note(event["job"])
        if name == "closed":
            self.broken = self.broken or event["error"]
        elif name == "bound":
            self.bound = event["bound"]
            if event["warning"]:
                tell(str(SwarmError(**event["warning"])))
        elif name == "cores":
            self.cores = max(self.node["cores"] + event["cores"], 1)
        elif name == "dropped":
            self._drops = event["line"]
        elif name == "warning":
            tell(str(SwarmError(event["message"], event["hint"])))
        elif tag in self._questions:
            self._questions.pop(tag)(event)
        elif tag not in self._jobs or name == "started":
            # The job was cancelled, or its start is noted.
            pass
        elif name == "echo":
            job = self._jobs[tag]
            *lines, job.unfinished_line = (job.unfinished_line + event["data"]).split(b"\n")
            job.batches[0].calls.settings.unpacker.printer.show([line.decode(errors="replace") for line in lines])
        elif name == "printed":
            if batch := self._jobs[tag].batches.get(event["chunk"]):
                batch.calls.settings.unpacker.printer.show(event["lines"])
        elif name == "made":
            self._foresee(self._jobs[tag], event)
        elif name == "error":
            self._end_job(tag, failure(event))
        else:
            self._last_news, job = time.monotonic(), self._jobs[tag]
            batch = job.batches.pop(event["chunk"])
            if not job.batches:
                self._end_job(tag, None)
            self._end_batch(job, batch, event)

    def _foresee(self, job: Job, event: dict) -> None:
        """Takes the ends of a step's output that is on its way, so that a call that needs it can start."""
        (batch,) = job.batches.values()
        calls, items = batch.calls, batch.items
        if isinstance(calls, Submitted) and len(items) == 1:
            job.awaited.append(file := self._values.adopt(event["path"], event["blob"], awaited=event["bytes"]))
            head, tail = event["data"][: event["head"]], event["data"][event["head"] :]
            if preview := _early.preview(file, head, tail, calls.settings):
                self.inputs.foresee(items[0].stands_for or items[0].future, preview)

    def _end_batch(self, job: Job, batch: Batch, event: dict) -> None:
        calls, count = batch.calls, len(batch.numbers)
        calls.running -= 1
        # A label gains the name of the machine when the node learns it.
        peer, own = (label.partition("@")[0] for label in [event["peer"], self.node["peer"]])
        is_trusted = calls.settings.options.trust == "own" or peer == own
        calls.sizer.record(count, event["cpu"] if event["event"] == "output" else None, "" if is_trusted else peer)
        if event["event"] == "output":
            calls.deliver(batch, self._saved(batch, event["data"], event["peer"]), event["peer"])
        elif job.is_attached:
            self._maps[calls].errors.append((batch.numbers, self._failure(event)))
        elif count > 1:
            calls.retried += batch.split(_PARTS)
        else:
            calls.deliver(batch, self._failure(event), event["peer"])
        if job.is_attached:
            self._fill_gaps(calls)

    def _failure(self, event: dict) -> SwarmError:
        return failure(event, self.node["native"])

    def _saved(self, batch: Batch, output: bytes, peer: str) -> bytes | SwarmError:
        """Saves the files that a batch has written. Returns its output, or the error."""
        calls, state = batch.calls, self._maps.get(batch.calls)
        if calls.outputs and calls.is_wanted(batch) and not (state and batch.numbers.start in calls.saved):
            try:
                _outputs.save(output, calls.outputs, peer, calls.settings.unpacker.notices.created)
            except SwarmError as error:
                return error
            if state and state.journal:
                state.journal.add_saved(batch.numbers)
        return output

    def _end_job(self, tag: int, error: BaseException | None) -> None:
        """Forgets a job. Its batches without a result end with `error`."""
        job = self._jobs.pop(tag)
        if not (job.owner and tag in self._maps[job.owner].tags):
            self._connection.request("release", tag=tag)
        for batch in job.batches.values():
            batch.calls.running -= 1
            batch.calls.sizer.record(len(batch.numbers), None)
            if job.is_attached:
                self._maps[job.owner].errors.append((batch.numbers, error))
            elif batch.calls.is_wanted(batch):
                batch.calls.deliver(batch, error)
        if job.is_attached and job.batches:
            self._fill_gaps(job.owner)

    def _fill_gaps(self, calls: Mapped) -> None:
        """Gives an error to each call of an attached map that has no result after the end of all its jobs."""
        if calls.running:
            return
        unsent = SwarmError("the call had not been sent when its process ended", "run this call again")
        # A later error is that of a smaller part.
        for numbers, error in [*reversed(self._maps[calls].errors), (range(calls.results.total), unsent)]:
            for gap in calls.results.gaps():
                if both := range(max(gap.start, numbers.start), min(gap.stop, numbers.stop)):
                    calls.results.add(both, error, "")

    def _break_silence(self) -> None:
        """Tells the user why nothing arrives. Each reason is told once."""

        def report(event: dict) -> None:
            for finding in event["findings"]:
                if finding["cause"] not in _USUAL | self._told:
                    self._told.add(finding["cause"])
                    tell(str(SwarmError(finding["message"], finding["hint"])))

        if self._jobs and time.monotonic() > self._last_news + _SILENT_SECONDS:
            self._last_news = time.monotonic()
            self.explain(None, report)

    def _end(self) -> None:
        """Ends the node, and all calls that have no result yet."""
        is_finished = not (self.broken or self._is_leaving)
        self.broken = self.broken or BrokenSwarm("the swarm was shut down", "create a new Swarm")
        try:
            self._work_off_inbox(0)
            unwanted = [calls for calls, state in self._maps.items() if not (state.journal and _remains(calls, is_finished))]
            for tag in list(self._jobs):
                self._end_job(tag, self.broken)
            for calls in self._all_calls():
                for batch in calls.retried:
                    calls.deliver(batch, self.broken)
                calls.abort(self.broken)
            for calls in unwanted:
                calls.results.tell_differences()
                self._forget(calls)
            if self._drops:
                tell(self._drops)
        finally:
            self._connection.close()
            # The node may have started further jobs.
            while not self._inbox.empty():
                if (posted := self._inbox.get()).func == self._handle:
                    posted()
            for state in self._maps.values():
                if state.journal:
                    state.journal.close()
                self._values.kept.update(one.path for one in state.values)
            self.ended.set_result(bool(self._maps))


def _remains(calls: Mapped, is_finished: bool) -> bool:
    """True if a map stays on the disk when its node ends. After `is_finished`, all of its outputs are in this process."""
    return not calls.results.is_closed and (calls.results.is_kept or not is_finished)


def _values_of(packed: list[Packed]) -> set[Value | OwnFile]:
    return {file for one in packed for file in one.files if type(file) is not DataFile}


def _kind(batch: Batch, packed: list[Packed]) -> _Kind:
    calls = batch.calls
    seconds = calls.settings.options.timeout
    if len(batch.numbers) > 1 and not calls.sizer.fixed:
        seconds = min(seconds, _BATCH_SECONDS)
    files = calls.settings.files.union(file for one in packed for file in one.files if type(file) is DataFile)
    modules = frozenset().union(*(one.modules for one in packed))
    return _Kind(calls.settings, calls if isinstance(calls, Mapped) else None, files, modules, seconds)
