"""Shows the warnings of calls, and tells where the sandbox has differed from this machine. Their texts come from peers."""

from __future__ import annotations

import contextlib
import functools
import importlib.metadata
import logging
import os
import re
import sys
import threading
import warnings
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from typing import Any

from . import _system
from ._errors import DifferenceWarning, SwarmError, differs, printable
from ._guest import logs, lookups, quiet
from ._guest.notices import MOST, Filter
from ._guest.paths import is_below
from ._guest.windows import has_root
from ._settings import OF_MACHINE

# Maximum number of characters of a peer's warning.
_LENGTH = 4_000
# Maximum number of warnings about the paths in one folder, and of all warnings that are remembered.
_PER_FOLDER, _REMEMBERED = 10, 10_000
# Beginning of a path that `tempfile` has chosen. Programs leave such files behind without needing them.
_OF_TEMPFILE = re.compile(r"/tmp/tmp\w{8}")
_SEND = "name it in Swarm(files=[…])"
_FETCH = "name it, or its folder, in Swarm(outputs=[…])"
_SEND_OR_FETCH = "if the call reads your file, name it in Swarm(files=[…]); to save changes, in Swarm(outputs=[…])"
_TOO_LATE = "the calls of one map do not see the files of other calls; write what they share, such as a heading, before it"
# Text and hint for each kind of note about a path.
_PATHS = {
    "lost": ("a call has written {}, which does not reach this machine", _FETCH),
    "not-written": ("a call could not write {}, because its folder exists only on this machine", _FETCH),
    "removed": ("a call has deleted or renamed {}, but only in the sandbox", "do that after the call has ended"),
    "missed": ("a call has looked for {}, which exists only on this machine", _SEND),
    "listed": ("a call has listed the folder {}, which has more in it on this machine", _SEND),
}


def filters() -> tuple[Filter, ...]:
    """Returns the present filters of warnings, in the form for the guest."""
    present: tuple[Any, ...] = tuple(warnings.filters)
    return _portable(present)


@functools.lru_cache(maxsize=8)
def _portable(present: tuple[Any, ...]) -> tuple[Filter, ...]:
    def pattern(given: Any) -> Any:
        # A text must match as a whole.
        return given and ((f"{re.escape(given)}$", 0) if isinstance(given, str) else (given.pattern, given.flags))

    return tuple(
        (action, pattern(text), (kind.__module__, kind.__qualname__), pattern(module), line)
        for action, text, kinds, module, line in (one for one in present if one != quiet.filter_of(quiet.FILE))
        for kind in (kinds if isinstance(kinds, tuple) else [kinds])
    )


@functools.cache
def _version(package: str) -> object:
    """Returns the version of a package on this machine, or `None` if it is not installed."""
    if package in sys.modules:
        return getattr(sys.modules[package], "__version__", None)
    names = importlib.metadata.packages_distributions().get(package)
    return names and importlib.metadata.version(names[0])


def _matters(kind: str, path: str, sent: Sequence[str], own: Set[str]) -> bool:
    """True if a call would have fared otherwise with a path on this machine.

    `sent` is the option `files`, and `own` has the paths that exist because the call's batch has written them.
    """
    if kind in ("lost", "removed"):
        return kind == "removed" or not _OF_TEMPFILE.match(path)
    if not _system.is_local(here := _system.host_path(path)):
        return False
    if kind == "listed":
        roots = list(map(_system.guest_path, sent))
        with contextlib.suppress(OSError, ValueError), os.scandir(os.path.abspath(here)) as entries:
            return not all(is_below(one := _system.guest_path(entry.path), roots) or one in own for entry in entries)
        return False
    if kind == "not-written":
        return os.path.isdir(os.path.dirname(here) or ".")
    return os.path.exists(here) and path not in own


def _log(attributes: Mapping[str, object]) -> None:
    """Passes a record of a call to the handlers of this process."""
    plain = {name: value for name, value in attributes.items() if type(value) in (bool, float, int, str, type(None))}
    record = logging.makeLogRecord({})
    for name, value in plain.items():
        if not hasattr(logging.LogRecord, name) and name not in logs.LEFT_OUT:
            vars(record)[name] = printable(value) if isinstance(value, str) else value
    # A peer must not fill this process with loggers.
    name, known = str(record.name)[:_LENGTH], logging.root.manager.loggerDict
    while name and name not in known:
        name = name.rpartition(".")[0]
    logging.getLogger(name).handle(record)


class Notices:
    """Warnings of one `Swarm`. Each method raises a warning that is an error, by the user's filters or by `differs`."""

    def __init__(self, is_native: bool = False) -> None:
        self._is_native = is_native
        # Files and folders under `outputs` that did not exist when they were last saved.
        self.created: set[str] = set()
        self._told: set[str] = set()
        self._per_folder: Counter[tuple[str, str]] = Counter()
        self._registry: dict[Any, Any] = {}
        self._lock = threading.RLock()

    def differs(self, text: str) -> None:
        """Reports something that can change an answer. As an error it comes each time, and as a warning once."""
        differs(text, self._is_native, self.warn)

    def warn(self, text: str) -> bool:
        """Gives a `DifferenceWarning` that fails no call, unless its text was given before. Returns true if it was new."""
        with self._lock:
            if text in self._told:
                return False
            warnings.warn_explicit(text, DifferenceWarning, "essaim", 0)
            if len(self._told) == _REMEMBERED:
                self._told.clear()
                self._per_folder.clear()
            self._told.add(text)
            return True

    def compare_versions(self, modules: frozenset[str], versions: Mapping[str, object]) -> None:
        """Reports the packages of `modules` that have other `versions` in the sandbox than here."""
        for package in sorted({module.rstrip("?").partition(".")[0] for module in modules} & versions.keys()):
            here, there = _version(package), versions[package]
            if here and there and here != there:
                hint = "install that version here, or compare some results with the option check=10"
                # Hardly any user has the very same release, and only a major version is meant to change answers.
                is_major = str(here).partition(".")[0] != str(there).partition(".")[0]
                report = self.differs if is_major else self.warn
                report(f"{package} has version {here} here, and {there} in the sandbox\n  hint: {hint}")

    def take_losses(self, report: Mapping[str, Any]) -> dict[object, Exception]:
        """Removes the notes about files that have no way here from the report of a chunk. Returns the errors of their calls."""
        lost = report.get("notes", {}).get("lost", {})
        errors: dict[object, Exception] = {}
        for path in [path for path in lost if not _OF_TEMPFILE.match(path)]:
            text, hint = self._described("lost", path, ())
            errors |= dict.fromkeys(lost.pop(path), SwarmError(text, f"{hint}; discard=True throws such files away"))
        return errors

    def show(
        self, report: Mapping[str, Any], sent: Sequence[str], rebuilt: Callable[[Any], object]
    ) -> Iterator[tuple[object, Warning]]:
        """Gives the warnings in the report of a chunk. `sent` is the option `files`, and `rebuilt` decodes a warning.

        Returns those that are errors, each with the position of its call, or with -1 for all calls.
        """
        for calls, warn in self._warnings(report, sent, rebuilt):
            try:
                warn()
            except Warning as error:
                yield from ((call, error) for call in calls)

    def _warnings(
        self, report: Mapping[str, Any], sent: Sequence[str], rebuilt: Callable[[Any], object]
    ) -> Iterator[tuple[list[object], Callable[[], object]]]:
        for call, summary, tree, file, line, module in report.get("warnings", ())[:MOST]:
            warning = rebuilt(tree)
            warning = warning if isinstance(warning, Warning) else UserWarning(printable(summary, _LENGTH))
            place = printable(file, _LENGTH), min(int(line), 1 << 30), printable(module, _LENGTH)
            yield [call], functools.partial(self._repeat, warning, *place)
        for attributes in report.get("logs", ())[: logs.MOST]:
            _log(attributes)
        values = enumerate(report.get("values", ()))
        failed = {call for call, tree in values if type(tree) is list and tree[:1] == ["raise"]} if report.get("notes") else ()
        for calls, text, warn in self._differences(report, sent):
            # A call that has raised an exception keeps it, and the warning may explain it.
            if explained := [call for call in calls if call in failed]:
                yield explained, functools.partial(warn, text)
            if answered := [call for call in calls if call not in failed]:
                yield answered, functools.partial(differs, text, self._is_native, warn)
        for path, calls in list(report.get("notes", {}).get("lost", {}).items())[:MOST]:
            if _OF_TEMPFILE.match(path):
                yield list(calls), functools.partial(self._warn_of_path, "lost", path, self._text("lost", path, sent))

    def _differences(
        self, report: Mapping[str, Any], sent: Sequence[str]
    ) -> Iterator[tuple[list[object], str, Callable[[str], object]]]:
        """Yields the calls and the text of each note that can change an answer, and the function that warns of it."""
        for name, calls in list(report.get("notes", {}).get("variable", {}).items())[:MOST]:
            if name in os.environ and not OF_MACHINE.fullmatch(name):
                text = f"a call has read the environment variable `{name}`, which was not sent"
                hint = f'if the machines may read it, name it: Swarm(env={{"{name}": os.environ["{name}"]}})'
                yield list(calls), f"{text}\n  hint: {hint}", self.warn
        for subject, calls in list(report.get("notes", {}).get("global", {}).items())[:MOST]:
            module, _, name = subject.partition(" ")
            if name in getattr(sys.modules.get(module), "__dict__", ()):
                yield list(calls), lookups.UNSENT.format(name), self.warn
        own = self.created.intersection(path for path, *_ in report.get("files", ()))
        for kind in ["differs", *_PATHS]:
            for subject, calls in list(report.get("notes", {}).get(kind, {}).items())[:MOST]:
                if kind == "differs":
                    yield list(calls), printable(subject, _LENGTH), self.warn
                elif _matters(kind, os.path.expanduser(subject), sent, own):
                    yield list(calls), self._text(kind, subject, sent), functools.partial(self._warn_of_path, kind, subject)

    def _repeat(self, warning: Warning, file: str, line: int, module: str) -> None:
        if len(self._registry) > _REMEMBERED:
            self._registry.clear()
        # Python shows the line of the file, which a peer must not choose freely.
        source = getattr(sys.modules.get(module), "__dict__", {}).get("__file__") or ""
        file = source if source and os.path.basename(source) == file else f"<{file.strip('<>')}>"
        warnings.warn_explicit(warning, type(warning), file, line, module, self._registry)

    def _described(self, kind: str, path: str, sent: Sequence[str]) -> tuple[str, str]:
        """Returns the text and the hint for a note about a path."""
        # A sandbox without the options `files` and `outputs` works in its root folder.
        top = _system.host_path("/" + path.lstrip("/").partition("/")[0])
        is_relative = kind == "lost" and path.startswith("/") and not has_root(path)
        is_relative = is_relative and _system.is_local(top) and not os.path.isdir(top)
        (text, hint), name = _PATHS[kind], _system.host_path(path[is_relative:_LENGTH])
        if kind == "missed" and is_below(path, map(_system.guest_path, sent)):
            hint = _TOO_LATE
        elif kind == "missed" and (model := re.match(r".*/huggingface/hub/[^/]+", name)):
            hint = f"name the folder of the model: Swarm(files=[{model[0]!r}])"
        elif kind == "lost" and _system.is_local(name) and os.path.isfile(os.path.expanduser(name)):
            hint = _SEND_OR_FETCH
        return text.format(repr(name)), hint

    def _text(self, kind: str, path: str, sent: Sequence[str]) -> str:
        return "\n  hint: ".join(self._described(kind, path, sent))

    def _warn_of_path(self, kind: str, path: str, text: str) -> None:
        group = kind, os.path.dirname(path)
        if self._per_folder[group] < _PER_FOLDER:
            if self._per_folder[group] == _PER_FOLDER - 1 and text not in self._told:
                text = text.replace("\n", "; no further files of this folder are reported\n", 1)
            self._per_folder[group] += self.warn(text)
