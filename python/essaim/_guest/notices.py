"""Warnings of the calls, and notes of what differs from the host. The host's `_notices.py` shows both."""

from __future__ import annotations

import builtins
import os
import re
import sys
import types
import warnings
from typing import Any, NamedTuple

# Maximum number of warnings of a chunk, and of its notes of each kind.
MOST = 64
# Modules that call the function of a job.
CALLING = ("essaim._guest.main", "essaim._guest.copies")
# Action, pattern of the message, module and name of the category, pattern of the module, and line.
Filter = tuple[str, tuple[str, int] | None, tuple[str, str], tuple[str, int] | None, int]


class State:
    """Notices of the running chunk."""

    # Position of the running call in its batch, or -1 for what concerns all calls.
    call = -1
    # Packages in the interpreter, beside the standard library.
    libraries: frozenset[str] = frozenset()
    # Filters that the initializer has added. They take precedence over those of the host.
    own_filters: list[Any] = []
    # Call, warning, file, line and module of each warning.
    warned: list[tuple[int, Warning, str, int, str]] = []
    # Positions of the calls, by the kind and the subject of a note.
    notes: dict[str, dict[str, list[int]]] = {}
    # Attributes of the records of `logging` that go to the host.
    logs: list[dict[str, object]] = []
    # Descriptor whose last bytes the host shows if the chunk dies.
    last_words = 2


def echo(text: str) -> None:
    """Lets a text reach the host even if the chunk dies."""
    os.write(State.last_words, text[-4_096:].encode(errors="replace"))


def note(kind: str, subject: str) -> None:
    """Notes something about the running call. `_notices.py` lists the kinds."""
    subjects = State.notes.setdefault(kind, {})
    if subject in subjects or len(subjects) < MOST:
        calls = subjects.setdefault(subject, [])
        if calls[-1:] != [State.call]:
            calls.append(State.call)


def differs(text: str) -> None:
    """Tells the user once that a result may differ from that of the host, and what to do."""
    note("differs", text)


def is_of_user(frame: types.FrameType) -> bool:
    """True if a frame runs code that the user has sent."""
    package = str(frame.f_globals.get("__name__")).partition(".")[0]
    return package not in sys.stdlib_module_names and package not in State.libraries and package != "essaim"


def record(message: Warning | str, category: type[Warning], filename: str, lineno: int, *_: object, **__: object) -> None:
    """Keeps a warning for the host. Replaces `warnings.showwarning`."""
    frame: types.FrameType | None = sys._getframe()
    while frame and frame.f_code.co_filename != filename:
        frame = frame.f_back
    module = str(frame.f_globals.get("__name__")) if frame else filename
    if len(State.warned) < MOST:
        State.warned.append(
            (State.call, message if isinstance(message, Warning) else category(message), filename, lineno, module)
        )


class _Pattern(NamedTuple):
    """Regular expression that is compiled when a warning needs it."""

    pattern: str
    flags: int

    def match(self, text: str, *span: int) -> re.Match[str] | None:
        return re.compile(self.pattern, self.flags).match(text, *span)


class _Namesake(type):
    """Category that stands for the one with the same name, which may not be imported yet."""

    def __subclasscheck__(cls, kind: type) -> bool:
        return any((base.__module__, base.__qualname__) == (cls.__module__, cls.__qualname__) for base in kind.__mro__)


def _category(module: str, name: str) -> type:
    known = getattr(builtins, name, None) if module == "builtins" else None
    return known or _Namesake(name, (Warning,), {"__module__": module})


def use_filters(filters: list[Filter]) -> None:
    """Puts the filters of the host before those of the image."""
    theirs = [
        (action, text and _Pattern(*text), _category(*category), place and _Pattern(*place), line)
        for action, text, category, place, line in filters
    ]
    module: Any = warnings
    module.filters[:0] = State.own_filters + theirs
    module._filters_mutated()
