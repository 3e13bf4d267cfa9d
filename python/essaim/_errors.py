"""Exceptions of the package, and the escaping of text from peers."""

from __future__ import annotations

import pickle
import re
import sys
import warnings
from collections.abc import Callable
from concurrent.futures import BrokenExecutor

# Control characters except tab and line feed, and characters that change the direction of text or end a line.
_UNPRINTABLE = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")
# Maximum number of characters of a peer's text. An honest guest cuts what it has printed a little earlier.
_TEXT_LENGTH = (1 << 20) + 100
# Hint for a call that has no result and no exception.
ENDED = "the call has ended its interpreter, for example by `os._exit` or by deep recursion in C"
_ACCEPT = 'to go on with a warning: warnings.simplefilter("default", essaim.DifferenceWarning)'
# Registry in which the module `warnings` remembers the texts that it has shown.
_shown: dict = {}


def printable(text: str, length: int = _TEXT_LENGTH) -> str:
    """Cuts a peer's text after `length` characters, and escapes those that could control a terminal."""
    return _UNPRINTABLE.sub(lambda found: found[0].encode("unicode_escape").decode(), text[:length])


def tell(message: str) -> None:
    """Prints a message to the user."""
    print(f"essaim: {message}", file=sys.stderr, flush=True)


def _warn(text: str) -> None:
    warnings.warn_explicit(text, DifferenceWarning, "essaim", 0, registry=_shown)


def differs(text: str, is_native: bool, warn: Callable[[str], object] = _warn) -> None:
    """Reports something that can change an answer. In WebAssembly, raises a `DifferenceWarning` unless the user accepts it.

    In the pool, and for a difference that is accepted, `warn` gives the text as a warning.
    """
    if not is_native and _named_action(text) in (None, "error"):
        raise DifferenceWarning(f"{text}\n  hint: {_ACCEPT}")
    warn(text)


def _named_action(text: str) -> str | None:
    """Returns the action of the first filter that names the class `DifferenceWarning` itself, and applies to a text."""
    for action, message, kinds, module, line in list(warnings.filters):
        is_named = DifferenceWarning in (kinds if isinstance(kinds, tuple) else [kinds])
        if is_named and not line and (not message or re.match(message, text)) and (not module or re.match(module, "essaim")):
            return action
    return None


def report_generator(name: str, is_native: bool) -> None:
    """Reports that the variable `name` gives calls the same random numbers."""
    message = f"`{name}` is a random generator, or has one, and calls start with equal copies of it"
    hint = "create it inside the function, or use `random` and `numpy.random` directly: these differ from call to call"
    differs(f"{message}\n  hint: {hint}", is_native)


class DifferenceWarning(RuntimeWarning):
    """A call may have given another result than in this interpreter. The text names the cause, and what to do.

    In WebAssembly, the call fails with it. It is a mere warning after a filter that names this class, such as
    ``warnings.simplefilter("default", essaim.DifferenceWarning)``; a filter for all warnings does not count.
    """


class SwarmError(RuntimeError):
    """Error of essaim itself, as opposed to an exception that a function has raised.

    Attributes
    ----------
    message : str
        Description of the failure.
    hint : str
        Advice on how to avoid it.
    """

    def __init__(self, message: str, hint: str = "") -> None:
        super().__init__(message, hint)
        self.message, self.hint = message, hint

    def __str__(self) -> str:
        return f"{self.message}\n  hint: {self.hint}" if self.hint else self.message


class BrokenSwarm(SwarmError, BrokenExecutor):
    """The node cannot start, or has ended."""


class CannotSend(SwarmError, pickle.PicklingError):
    """A function or an argument cannot reach another process. Nothing of it was sent."""


class BadResult(SwarmError, pickle.UnpicklingError):
    """A result is malformed, or contains an object that is no plain data."""


class CallFailed(SwarmError):
    """A call has ended its interpreter, for example because it has exceeded a limit.

    Attributes
    ----------
    limit : {"time", "memory", "output"} or None
        Limit that the call has exceeded.
    peer : str
        Machine that ran the call last.
    """

    def __init__(self, message: str, hint: str = "", limit: str | None = None, peer: str = "") -> None:
        super().__init__(message, hint)
        self.limit, self.peer = limit, peer


class RemoteError(Exception):
    """Stands for an exception of a function that cannot be rebuilt here, for example because its class is missing."""


class RemoteTraceback(Exception):
    """Traceback of an exception on the machine that ran the function. It is the `__cause__` of the exception."""
