"""Tells the user when a call reads the clock, which is not real: it counts its readings, so that results can be checked."""

from __future__ import annotations

import datetime
import sys
import time
import types
from collections.abc import Callable
from typing import Any

from . import notices, patching

_DATE = (
    "a call has read the date or the time, but the clock of the sandbox is not real: it starts when the calls are "
    "sent, or in 2020 with `seed` and in the initializer, and counts its readings\n"
    "  hint: count steps instead of seconds, and pass an exact time as an argument"
)
_ZONE = (
    "a call has used the local time zone, which is UTC in the sandbox\n"
    '  hint: name the zone, as in datetime.fromtimestamp(seconds, ZoneInfo("Europe/Paris"))'
)
# Seconds by which each of the user's readings advances the clock, so that a loop with a budget of time ends.
_STEP = 0.001
# Modules that read the clock for the user, or call the function of a job.
_CALLING = ("timeit", *notices.CALLING)
# Functions of `time`, each with the number of arguments from which on it does not read the clock.
_FUNCTIONS = {"localtime": 1, "gmtime": 1, "ctime": 1, "asctime": 1, "strftime": 2, "clock_gettime": 2, "clock_gettime_ns": 2}
_FUNCTIONS |= {name + unit: 1 for name in ["time", "monotonic", "perf_counter", "process_time"] for unit in ["", "_ns"]}
_FUNCTIONS["mktime"] = 1


class _Zone:
    """State of the watch on the time zone."""

    # True if the host's zone is not UTC, and true if the methods that use the zone are replaced.
    differs = is_watched = False


def _is_asking(caller: types.FrameType) -> bool:
    return notices.is_of_user(caller) or caller.f_globals.get("__name__") in _CALLING


def _read(caller: types.FrameType) -> None:
    if _is_asking(caller):
        notices.differs(_DATE)
        time.sleep(_STEP)


class _Watched:
    """Function of `time`. Like a function in C, it does not become a method in a class."""

    __module__ = "time"

    def __init__(self, name: str) -> None:
        self.__name__, self._function, self._enough = name, getattr(time, name), _FUNCTIONS[name]

    def __call__(self, *args: object) -> object:
        if len(args) < self._enough or args[-1] is None:
            _read(sys._getframe(1))
        elif _Zone.differs and self.__name__ in ("ctime", "localtime", "mktime") and _is_asking(sys._getframe(1)):
            notices.differs(_ZONE)
        return self._function(*args)

    def __reduce__(self) -> str:
        return self.__name__


def _watched_method(method: Any) -> Callable[..., object]:
    def read(kind: type, *args: object, **kwargs: object) -> object:
        _read(sys._getframe(1))
        return method(kind, *args, **kwargs)

    read.__name__ = method.__name__
    return read


def _zoned_method(method: Any, is_local: Callable[..., bool]) -> Callable[..., object]:
    def convert(*args: object, **kwargs: object) -> object:
        result = method(*args, **kwargs)
        if _Zone.differs and is_local(*args, **kwargs) and _is_asking(sys._getframe(1)):
            notices.differs(_ZONE)
        return result

    convert.__name__ = method.__name__
    return convert


def watch_zone(differs: bool) -> None:
    """Notes the uses of the local time zone from now on, or no longer. A host in UTC does not pay for this."""
    _Zone.differs = differs
    if differs and not _Zone.is_watched:
        _Zone.is_watched, moment = True, vars(datetime.datetime)
        for kind in [datetime.date, datetime.datetime]:
            method = _zoned_method(vars(kind)["fromtimestamp"], lambda _, timestamp, tz=None: not tz)
            patching.replace(kind, "fromtimestamp", classmethod(method))
        patching.replace(datetime.datetime, "timestamp", _zoned_method(moment["timestamp"], lambda one: not one.tzinfo))
        method = _zoned_method(moment["astimezone"], lambda one, tz=None: not (one.tzinfo and tz))
        patching.replace(datetime.datetime, "astimezone", method)


def install() -> None:
    """Replaces the functions that read the clock. Must precede the import of the user's modules."""
    for name in _FUNCTIONS.keys() & vars(time).keys():
        setattr(time, name, _Watched(name))
    for kind, name in [(datetime.datetime, "now"), (datetime.datetime, "utcnow"), (datetime.date, "today")]:
        patching.replace(kind, name, classmethod(_watched_method(vars(kind)[name])))
