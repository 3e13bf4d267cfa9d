"""Adapts libraries to the pool. Above all, a call can spawn processes for functions of the main module that came by value."""

from __future__ import annotations

import functools
import io
import os
import sys
import types
from typing import Any

import cloudpickle

from .. import imports, rebuild
from .channel import IS_ELSEWHERE

_FILL = "import __main__, contextlib, pickle\nwith contextlib.suppress(Exception): vars(__main__).update(pickle.loads(data))"


class _Pickler(cloudpickle.Pickler):  # type: ignore[misc]
    def reducer_override(self, value: Any) -> Any:
        if type(value) is rebuild.CACHED_FUNCTION and value.__module__ == "__main__":
            return rebuild.cached_function, (value.__wrapped__, value.cache_parameters())
        return super().reducer_override(value)


def _pickled(value: object) -> bytes:
    _Pickler(file := io.BytesIO()).dump(value)
    return file.getvalue()


class _Main:
    """Gives the process that unpickles it the functions and classes of the main module, which has no file here."""

    def __reduce__(self) -> tuple[Any, ...]:
        found: dict[str, object] = {}
        for name, value in list(vars(sys.modules["__main__"]).items()):
            if isinstance(value, (type, types.FunctionType, rebuild.CACHED_FUNCTION)):
                try:
                    _pickled(found.setdefault(name, value))
                except Exception as error:
                    # A pool would wait for ever for a process that cannot find its function.
                    found[name] = functools.partial(_refuse, f"`{name}` cannot reach a spawned process: {error}")
        return exec, (_FILL, {"data": _pickled(found)})


def _refuse(reason: str, *_: object, **__: object) -> None:
    raise RuntimeError(f'{reason}\n  hint: use multiprocessing.get_context("fork")')


def _send_main(spawn: Any) -> None:
    original = spawn.get_preparation_data
    spawn.get_preparation_data = lambda name: original(name) | {"essaim": _Main()}


def install() -> None:
    """Lets the import of each library make its change."""
    if IS_ELSEWHERE:
        # ONNX Runtime would keep a database for its telemetry locked, and so all its calls would run at home.
        os.environ.setdefault("ORT_DISABLE_TELEMETRY", "1")
    imports.after("multiprocessing.spawn".__eq__, _send_main)
