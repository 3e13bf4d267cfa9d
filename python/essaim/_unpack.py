"""Reads the output of a chunk: the value or the exception of each call, and what the calls have printed."""

from __future__ import annotations

import builtins
import concurrent.futures
import contextlib
import errno
import functools
import io
import itertools
import json
import operator
import sys
import traceback
from collections.abc import Callable, Mapping, Sequence
from typing import IO, Any, NamedTuple

from . import _check, _system
from ._check import Outcome
from ._decode import Decoder
from ._errors import ENDED, BadResult, CallFailed, RemoteError, RemoteTraceback, printable, tell
from ._graphs import Graph
from ._guest import data, rebuild, sections, streams
from ._notices import Notices
from ._printing import Printer
from ._values import Value, content

# Exceptions that would end the user's loop without a word, or look like those of the executor.
_MISLEADING = (StopIteration, StopAsyncIteration, concurrent.futures.CancelledError)
# Maximum depth of a report, and of the groups in an exception. A traceback shows no deeper groups.
_DEPTH, _GROUP_DEPTH = 2_000, 10
# Arguments of `bytes.translate` that keep only quotes and brackets, the latter as the signed bytes 1 and -1.
_BRACKETS = bytes.maketrans(b"[{]}", b"\1\1\xff\xff"), bytes(set(range(256)) - set(b'[{]}"'))
_PICKLE_HINT = (
    "return numbers, texts, containers, arrays, tables or instances of your own classes; on your own machines, "
    'Swarm(python="native") returns any object, unless it has allow_pickle=False'
)


class Deferred(NamedTuple):
    """Large result that is still a pickle, from the position `start` of a file on. It names definitions of `modules`."""

    file: Value
    start: int
    modules: frozenset[str]
    load: Callable[[], Outcome]


class Unpacker:
    """Reads outputs. `classes` contains the classes that were sent by value, by their tokens.

    After a restart, it contains `None` for those that an earlier process has sent. They are found by their names.
    `sent` is the option `files`. Only the outputs of the native mode may be pickles: volunteers run all others, too.
    """

    def __init__(
        self,
        classes: dict[str, type | None],
        allows_pickle: bool,
        notices: Notices | None = None,
        sent: Sequence[str] = (),
        allows_graphs: bool = False,
        discards: bool = False,
    ) -> None:
        self.classes, self.notices, self._sent = classes, notices or Notices(), sent
        self.allows_pickle, self.allows_graphs, self.discards = allows_pickle, allows_graphs, discards
        self.printer = Printer()
        # Errors that `tell_differences` has printed.
        self._told: set[str] = set()
        # Returns further lines for the traceback of an exception from a peer.
        self.remark: Callable[[str], str] = lambda peer: ""

    def outcomes(
        self, output: bytes | Value, count: int, peer: str, native: Mapping[int, tuple[str, Outcome]] = {}, defers: bool = False
    ) -> list[Outcome]:
        """Returns the outcomes of the `count` calls in the output of a chunk. Shows what they have printed, and warnings.

        `native` has the name and the outcome of the calls that have also run here, by their positions. If it `defers`, a
        result that makes up most of a file is a `Deferred`.
        """
        try:
            report, buffers = read_report(output, self.printer)
            if type(report["values"]) is not list or len(report["values"]) != count:
                raise ValueError(f"it does not have {count} results")
            decoder = Decoder(len(output), buffers, self._sent_class, self._sent_classes)
            errors = self._errors(report, lambda tree: self._exception(tree, decoder, peer))
        except Exception as error:
            message = f"the output of {peer} is malformed: {_described(error)}"
            return [Outcome(None, BadResult(message, 'if the machine lies, trust="quorum" checks all results'))] * count
        read = self._outcome
        if isinstance(output, Value) and self.allows_pickle:
            stray, parts = sections.split(content(output))
            read = functools.partial(self._in_file, output, list(itertools.accumulate(map(len, [stray, *parts])))[1:], defers)
        outcomes = [read(tree, decoder, peer) if type(tree) in (list, dict) else Outcome(tree) for tree in report["values"]]
        for position, (name, here) in native.items():
            try:
                if found := _check.difference(here, outcomes[position]):
                    self.notices.differs(f"check of {name}: {found}\n  hint: {_check.HINT}")
            except Warning as error:
                errors[position] = error
        for position in range(count) if errors else ():
            if outcomes[position].error is None and (error := errors.get(position, errors.get(-1))):
                outcomes[position] = Outcome(None, error)
        return outcomes

    def _in_file(self, file: Value, starts: list[int], defers: bool, tree: list, decoder: Decoder, peer: str) -> Outcome:
        """Works as `_outcome` does, for an output whose buffers are between the positions `starts` of a file."""
        match tree:
            case ["pickle", int(at), list(modules)] if 0 <= at < len(starts) - 1:
                result = Deferred(file, starts[at], frozenset(map(str, modules)), lambda: self._load(file, starts[at], peer))
                return Outcome(result) if defers and starts[at + 1] - starts[at] > len(file) / 2 else result.load()
            case ["parts", list(trees)] if defers:
                return _joined([self._part(file, starts, one, decoder, peer) for one in trees])
        return self._outcome(tree, decoder, peer)

    def _part(self, file: Value, starts: list[int], tree: list, decoder: Decoder, peer: str) -> Outcome:
        """Works as `_in_file` does, for an item of `Parts`. A large one is a `Deferred` with a value of its own."""
        match tree:
            case ["pickle", int(at), list(modules)] if 0 <= at < len(starts) - 1:
                own, named = file.part(starts[at], starts[at + 1]), frozenset(map(str, modules))
                return Outcome(Deferred(own, 0, named, lambda: self._load(file, starts[at], peer)))
        return self._outcome(tree, decoder, peer)

    def _load(self, output: Value, start: int, peer: str) -> Outcome:
        try:
            with open(output.path, "rb") as file:
                file.seek(start)
                return Outcome(_Unpickler(file, self._sent_class).load())
        except Exception as error:
            return _unbuilt(error, peer)

    def tell_differences(self, output: bytes | Value) -> None:
        """Warns of the differences in an output whose results nobody may read."""
        # A malformed output is reported when it is read.
        with contextlib.suppress(Exception):
            has_notes = isinstance(output, Value) or b'"notes"' in output
            report = split_report(output)[1] | {"warnings": [], "logs": []} if has_notes else {}
            for text in sorted(set(map(str, self._errors(report, lambda tree: None).values())) - self._told):
                self._told.add(text)
                tell(text)

    def _errors(self, report: Mapping[str, Any], rebuilt: Callable[[Any], object]) -> dict[object, Exception]:
        """Shows the warnings in a report. Returns the errors that its calls get, by their positions, or at -1 for all."""
        losses = self.notices.take_losses(report)
        return dict(self.notices.show(report, self._sent, rebuilt)) | ({} if self.discards else losses)

    def _exception(self, tree: object, decoder: Decoder, peer: str) -> Exception | None:
        error = self._outcome(tree, decoder, peer).value if type(tree) is list and tree[:1] != ["graph"] else None
        return error if _is_harmless(error) else None

    def _outcome(self, tree: list, decoder: Decoder, peer: str) -> Outcome:
        try:
            match tree:
                case ["raise", str(summary), str(frames), inner, *names]:
                    error = self._exception(inner, decoder, peer)
                    error = RemoteError(printable(summary)) if error is None else error
                    if isinstance(error, OSError) and names and names[0] in errno.errorcode.values():
                        error.errno = getattr(errno, names[0])
                        error.args = (error.errno, *error.args[1:])
                    text = f"on {peer}\n{printable(frames).rstrip()}{self.remark(peer)}"
                    object.__setattr__(error, "__cause__", RemoteTraceback(text))
                    return Outcome(None, error)
                case ["ended", str(words)]:
                    return Outcome(None, CallFailed(f"on {peer}: {printable(words).rstrip()}", ENDED, None, peer))
                case ["refused", str(name)]:
                    message = f"a result contains a `{printable(name, 100)}`, which can travel only as a pickle"
                    return Outcome(None, BadResult(message, _PICKLE_HINT))
                case ["pickle", int(number), *_] if self.allows_pickle:
                    return Outcome(_Unpickler(io.BytesIO(decoder.buffer(number)), self._sent_class).load())
                case ["parts", list(trees)] if self.allows_pickle:
                    return _joined([self._outcome(one, decoder, peer) for one in trees])
                case ["graph", root, *nodes] if self.allows_graphs:
                    return Outcome(Graph(decoder, nodes).value(root))
            return Outcome(decoder.decode(tree))
        except Exception as error:
            return _unbuilt(error, peer)

    def _sent_class(self, token: str) -> type:
        if (known := self.classes[token]) is not None:
            return known
        module, name, _ = token.split(":")
        found = operator.attrgetter(name)(sys.modules[module])
        if not isinstance(found, type):
            raise TypeError(f"{module}.{name} is no class")
        return found

    def _sent_classes(self) -> set[type]:
        found = set()
        for token in list(self.classes):
            try:
                found.add(self._sent_class(token))
            except (AttributeError, KeyError, TypeError):
                # A result that needs the class reports this.
                pass
        return found


def _unbuilt(error: Exception, peer: str) -> Outcome:
    message = f"a result of {peer} cannot be rebuilt here: {_described(error)}"
    return Outcome(None, BadResult(message, "define its classes, and install the packages that it needs"))


def _joined(parts: list[Outcome]) -> Outcome:
    """Returns the outcome of a call that has returned `Parts`."""
    failed = (part for part in parts if part.error is not None)
    return next(failed, Outcome(streams.Parts(part.value for part in parts)))


def split_report(output: bytes | Value) -> tuple[memoryview, dict, list[memoryview]]:
    """Returns what C code has printed, the report, and the buffers in the output of a chunk."""
    stray, (report, *buffers) = sections.split(content(output))
    return stray, _parsed(bytes(report)), buffers


def read_report(output: bytes | Value, printer: Printer | None = None) -> tuple[dict, list[memoryview]]:
    """Returns the report and the buffers in the output of a chunk, and prints what the chunk has printed."""
    stray, report, buffers = split_report(output)
    (printer or Printer()).finish(str(stray, "utf-8", "replace") + report["stdout"], report["stderr"])
    return report, buffers


def _parsed(text: bytes) -> dict:
    """Parses JSON. Python's own limits on depth and digits do not suffice, because programs often lift them."""
    marks = text.replace(b"\\\\", b"").replace(b'\\"', b"").translate(*_BRACKETS)
    steps = b"".join(marks.replace(b'""', b"").split(b'"')[::2])
    if max(itertools.accumulate(memoryview(steps).cast("b")), default=0) > _DEPTH:
        raise ValueError("it is nested too deeply")
    has_limit = 0 < getattr(sys, "get_int_max_str_digits", int)() <= 2 * data.DECIMAL_BITS
    return json.loads(str(text, "utf-8", "surrogatepass"), parse_int=None if has_limit else _short_integer)


def _short_integer(digits: str) -> int:
    if len(digits) > data.DECIMAL_BITS:
        raise ValueError("an integer has too many digits")
    return int(digits)


def _described(error: Exception) -> str:
    """Returns a short text for an error of decoding. Its arguments come from the peer, and may have no text."""
    try:
        return printable(f"{type(error).__name__}: {error}", 200)
    except Exception:
        return type(error).__name__


def _is_harmless(error: object, depth: int = 0) -> bool:
    """True if an exception from a peer can be raised, and printed as it is."""
    if not isinstance(error, Exception) or isinstance(error, _MISLEADING) or depth > _GROUP_DEPTH:
        return False
    # A traceback shows only the first exceptions of a group.
    inner = error.exceptions if isinstance(error, getattr(builtins, "ExceptionGroup", ())) else ()
    if not all(_is_harmless(one, depth + 1) for one in inner):
        return False
    try:
        # IPython shows the notes also where Python does not.
        texts = [*traceback.format_exception(error), str(error), repr(error), *getattr(error, "__notes__", ())]
    except Exception:
        return False
    return all(printable(text) == text for text in texts)


class _Unpickler(streams.PathUnpickler):
    def __init__(self, file: IO[bytes], sent_class: Callable[[str], type]) -> None:
        super().__init__(file)
        self._sent_class = sent_class

    def find_class(self, module: str, name: str) -> object:
        if (module, name) == (rebuild.__name__, "sent_class"):
            return self._sent_class
        if (module, name) == (rebuild.__name__, "path"):
            return _system.path_of_result
        # The top of a script has run under this name.
        return super().find_class("__main__" if module == "__mp_main__" else module, name)
