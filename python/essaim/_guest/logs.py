"""The module `logging` in calls: it has the host's levels, and records that find no handler go to those of the host."""

from __future__ import annotations

import os
import sys
from typing import Any

from . import notices

# Levels by the names of their loggers. The other keys are no such names.
DEFAULTS = {"": 30, " disabled": 0, " has handlers": False, " has other handlers": False}
# Maximum number of the records that a chunk returns. It prints the further ones.
MOST = 10_000
# Attributes of a record that the host sets by itself.
LEFT_OUT = "args created exc_info exc_text message msecs pathname relativeCreated stack_info".split()


class _State:
    """Logging of this process."""

    # True if the host's root logger has a handler.
    is_forwarded = False
    # Process that makes the calls. The records of a process that a call forks would stay there.
    process: int | None = None


def read(logging: Any) -> dict[str, Any]:
    """Returns the settings of `logging`."""
    loggers = list(logging.root.manager.loggerDict.items())
    levels = {name: logger.level for name, logger in loggers if getattr(logger, "level", 0)}
    handled = {" has handlers": bool(logging.root.handlers)}
    handled |= {" has other handlers": any(getattr(logger, "handlers", ()) for _, logger in loggers)}
    return levels | handled | {"": logging.root.level, " disabled": logging.root.manager.disable}


def write(logging: Any, name: str, value: int | None) -> None:
    """Changes a setting of `logging`."""
    if _State.process is None:
        _install(logging)
    if name == " has handlers":
        _State.is_forwarded = bool(value)
    elif name == " disabled":
        logging.disable(value)
    elif name != " has other handlers":
        logging.getLogger(name).setLevel(value or 0)


def _install(logging: Any) -> None:
    _State.process, configure, handler = os.getpid(), logging.basicConfig, logging.Handler()

    def emit(record: Any) -> None:
        text = handler.format(record)
        if len(notices.State.logs) >= MOST or os.getpid() != _State.process:
            return print(text, file=sys.stderr)
        plain = {name: value for name, value in vars(record).items() if type(value) in (bool, float, int, str, type(None))}
        notices.State.logs.append({name: value for name, value in plain.items() if name not in LEFT_OUT} | {"msg": text})
        notices.echo(f"{text}\n")

    # `logging.info` and the like call this function without options if there is no handler.
    logging.basicConfig = lambda **options: configure(**options) if options or not _State.is_forwarded else None
    handler.emit, logging.lastResort = emit, handler
