"""Pickles in pieces. A pickler passes each long buffer to `write` as it is, and an unpickler fills it by `readinto`, so no
buffer is copied on its way to a file and back. The host's `_values.py` makes the files.
"""

from __future__ import annotations

import io
import pickle
import types
from collections.abc import Iterator, Sequence
from typing import Any

from . import rebuild

# Length from which on a buffer or a result travels as a file, in bytes.
LONG_BYTES = 1 << 20
# Some bytes of a pickle, or the name of a file that has them, and their position there.
Piece = bytes | tuple[str, int]

# Modules of the classes and functions in the latest result.
named: set[str] = set()


def note(value: Any) -> None:
    """Adds the module of an object in a result to `named`, if it is a definition."""
    if isinstance(value, type):
        named.add("__main__" if value in rebuild.tokens else str(value.__module__))
    elif isinstance(value, (types.FunctionType, types.ModuleType)):
        named.add(str(getattr(value, "__module__", value.__name__)))


class Parts(list[Any]):
    """Result whose items are pickled one by one, so that a later call can get one without the others."""


class Written:
    """File for a pickler, and then a section of an output. If its object `may_change`, it copies the buffers."""

    def __init__(self, may_change: bool) -> None:
        self._may_change, self.parts = may_change, list[bytes | memoryview]()

    def write(self, data: Any) -> None:
        part = data if type(data) is bytes else pickle.PickleBuffer(data).raw()
        self.parts.append(bytes(part) if self._may_change else part)

    def __len__(self) -> int:
        return sum(map(len, self.parts))

    def start(self, length: int) -> Iterator[bytes | memoryview]:
        """Returns the first `length` bytes, in parts."""
        for part in self.parts:
            yield part[:length]
            if (length := length - len(part)) <= 0:
                return


def _opened(name: str, position: int) -> io.FileIO:
    path, offset = rebuild.place(name)
    (file := io.FileIO(path)).seek(offset + position)
    return file


class _Joined(io.RawIOBase):
    def __init__(self, pieces: Sequence[Piece]) -> None:
        self._pieces = iter(pieces)
        self._file: io.BytesIO | io.FileIO = io.BytesIO()

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        while not (count := self._file.readinto(buffer)) and (piece := next(self._pieces, None)) is not None:
            self._file.close()
            self._file = io.BytesIO(piece) if isinstance(piece, bytes) else _opened(*piece)
        return count

    def close(self) -> None:
        self._file.close()


class PathUnpickler(pickle.Unpickler):
    """Reader of a result, in which a map that was stored by the release d315d5d0 may have persistent paths."""

    def persistent_load(self, path: object) -> object:
        return path


def unpickler(pieces: Sequence[Any]) -> pickle.Unpickler:
    """Returns the reader of the pickles in some pieces."""
    if tuple not in map(type, pieces):
        return pickle.Unpickler(io.BytesIO(b"".join(pieces)))
    return PathUnpickler(io.BufferedReader(_Joined(pieces)))


def loaded(pieces: Sequence[Piece]) -> Any:
    """Returns the object of a pickle."""
    return unpickler(pieces).load()
