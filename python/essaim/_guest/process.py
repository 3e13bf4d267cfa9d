"""Notes where the user's code reads an environment variable, the command line, the time of a file, the working folder, or
`sys.maxsize`, and gets another answer than on the host.
"""

from __future__ import annotations

import os
import sys
import types
from collections.abc import Callable
from typing import Any

from . import notices

_ARGUMENTS = "a call has read `sys.argv`, which has no arguments there\n  hint: pass the values as arguments of the call"
_TIME = "a call has read the time of a file, but files travel without it\n  hint: read it here, and pass it as an argument"
_FOLDER = (
    "a call has asked for the working folder, which is `/` in the sandbox\n"
    "  hint: with the option `files` or `outputs`, it has the same path as here"
)
_MAXSIZE = "a call has read `sys.maxsize`, which is only 2147483647 in the sandbox\n  hint: write `math.inf`, or the number"
# Beginnings of the names of modules that read such things for their callers.
_PASSING = ("_collections_abc", "argparse", "collections.abc", "genericpath", "getopt", "optparse", "pathlib", "posixpath")
# Beginning of 2020, which is the time of the files that were sent, and the length of a day, in seconds.
_SENT, _DAY = 1_577_836_800, 86_400

# Environment variables that imports have missed while an image was made.
missed: set[str] = set()


def _is_asked_by_user() -> bool:
    """True if the user's code has called the caller of this function, or if that is a call's own function."""
    frame: types.FrameType = sys._getframe(2)
    while frame.f_back and (frame.f_globals is vars(os) or str(frame.f_globals.get("__name__")).startswith(_PASSING)):
        if frame.f_code.co_name in ("relpath", "expanduser"):
            return False
        frame = frame.f_back
    return notices.is_of_user(frame) or frame.f_globals.get("__name__") in notices.CALLING


class _Arguments(list[str]):
    """Command line that notes when its arguments are read."""

    def __getitem__(self, index: Any) -> Any:
        if index != 0 and _is_asked_by_user():
            notices.differs(_ARGUMENTS)
        return super().__getitem__(index)

    def __reduce__(self) -> tuple[Any, ...]:
        return list, (self.copy(),)


def _noting(method: Callable[..., Any], text: str, differs: Callable[[Any], bool]) -> Callable[..., Any]:
    def noting(*args: object) -> object:
        if differs(result := method(*args)) and _is_asked_by_user():
            notices.differs(text)
        return result

    return noting


def report_missed() -> None:
    """Notes for a batch which environment variables the imports in its image have missed."""
    for name in sorted(missed):
        if name in os.environ:
            hint = 'read it inside a function, or use Swarm(python="native")'
            notices.differs(f"an import has read `{name}`, but imports in the sandbox see no environment\n  hint: {hint}")
        else:
            notices.note("variable", name)


def watch_arguments(is_watched: bool) -> None:
    """Notes the readings of `sys.argv` from now on, or no longer."""
    sys.argv = (_Arguments if is_watched else list)(sys.argv.copy())


def install() -> None:
    """Replaces the functions that read environment variables and the times of files."""
    kind: Any = type(os.environ)
    read = kind.__getitem__

    def read_variable(variables: object, name: str) -> object:
        try:
            return read(variables, name)
        except KeyError:
            if _is_asked_by_user():
                notices.note("variable", os.fsdecode(name))
            raise KeyError(name) from None

    kind.__getitem__ = read_variable
    for name in ["__contains__", "__iter__", "__len__"]:
        setattr(_Arguments, name, _noting(getattr(list, name), _ARGUMENTS, lambda _: True))
    for name in ["st_atime", "st_ctime", "st_mtime"]:
        for unit, steps in [("", 1), ("_ns", 10**9)]:

            def is_unreal(time: float, steps: int = steps) -> bool:
                return not time or 0 <= time / steps - _SENT < _DAY

            setattr(os.stat_result, name + unit, property(_noting(vars(os.stat_result)[name + unit].__get__, _TIME, is_unreal)))


def watch_folder() -> None:
    """Notes the readings of a working folder that stands for none of the host."""
    getcwd = _noting(os.getcwd, _FOLDER, "/".__eq__)
    getcwd.__name__, getcwd.__qualname__, getcwd.__module__ = "getcwd", "getcwd", "posix"
    os.getcwd = vars(sys.modules["posix"])["getcwd"] = getcwd


def watch_maxsize() -> None:
    """Notes the readings of `sys.maxsize` by the user's functions. Many packages read it as they are imported, without harm."""
    maxsize = vars(sys).pop("maxsize")

    def read(name: str) -> object:
        if name == "__all__":
            return [one for one in [*vars(sys), "maxsize"] if not one.startswith("_")]
        if name != "maxsize":
            raise AttributeError(f"module 'sys' has no attribute {name!r}")
        if (frame := sys._getframe(1)).f_code.co_name != "<module>" and notices.is_of_user(frame):
            notices.differs(_MAXSIZE)
        return maxsize

    vars(sys)["__getattr__"] = read
