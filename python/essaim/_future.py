"""The future of a call. A large result stays in its file until somebody asks for it."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
from collections.abc import Generator
from typing import Any, TypeVar, cast

from . import _system
from ._unpack import Deferred

T = TypeVar("T")


class Stopped(concurrent.futures.CancelledError):
    """A call was stopped while it ran."""


def deferred(future: concurrent.futures.Future[Any]) -> Deferred | None:
    """Returns the result of a future if that has not been unpickled yet."""
    return result if type(result := future._result) is Deferred else None


class Future(_system.Future[T]):
    """Result of `Swarm.submit`. It can be awaited, and cancelled until it runs; in WebAssembly, until it has ended."""

    # Path of the file in which the result has arrived, if it is a large one.
    _origin: str | None = None

    def _begin(self) -> bool:
        """Lets the future count as running. Returns false if it has ended."""
        with self._condition:
            return not self.done() and (self.running() or self.set_running_or_notify_cancel())

    def _stop(self) -> None:
        """Cancels the call, even if it runs."""
        if not self.cancel():
            with contextlib.suppress(concurrent.futures.InvalidStateError):
                self.set_exception(Stopped())

    def set_result(self, result: T) -> None:
        if isinstance(result, Deferred):
            self._origin = result.file.path
        super().set_result(result)

    def __await__(self) -> Generator[Any, None, T]:
        return asyncio.wrap_future(self).__await__()

    def exception(self, timeout: float | None = None) -> BaseException | None:
        super().exception(timeout)
        with self._condition:
            if result := deferred(self):
                self._result, self._exception = cast(Any, result.load())
            return self._exception

    def result(self, timeout: float | None = None) -> T:
        try:
            self.exception(timeout)
            return super().result()
        finally:
            # The traceback of the call's exception refers to this frame.
            del self
