"""Large arguments and results as files. Nodes know a file by its content, so it reaches a machine once, and calls go to it.

Each long buffer in the pickle of an argument is such a file, and so is each long output. `_guest/streams.py` reads them.
"""

from __future__ import annotations

import atexit
import contextlib
import hashlib
import mmap
import os
import pickle
import secrets
import weakref
from collections.abc import Sequence
from typing import Any

from . import _files
from ._classes import Call
from ._errors import CannotSend, SwarmError
from ._guest import streams
from ._guest.streams import Piece

# Length from which on an argument is a file in a public swarm, in bytes. Browsers take no such calls.
_PUBLIC_BYTES = 128 << 20
# Number of the bytes that are compared at once. They fit into the processor's cache.
_COMPARED_BYTES = 256 << 10

_open: weakref.WeakSet[Values] = weakref.WeakSet()


class Value:
    """File that only the chunks get which name it. It is deleted with this object, unless it is a part of another value."""

    def __init__(self, owner: Values, name: str, path: str, length: int, whole: Value | None = None, offset: int = 0) -> None:
        self.owner, self.name, self.path, self._length = owner, f"essaim/values/{name}", path, length
        self._whole, self.offset = whole, offset
        # Hash by which the nodes know the value, if one of them has told it.
        self.blob: str | None = None
        # True while the file is on its way here.
        self.is_awaited = False
        if not whole:
            weakref.finalize(self, owner.delete, path).atexit = False

    def __len__(self) -> int:
        return self._length

    def part(self, start: int, end: int) -> Value:
        """Returns some bytes of the file as a value that travels by itself."""
        return Value(self.owner, secrets.token_hex(16), self.path, end - start, self, start)

    def facts(self) -> dict[str, object]:
        """Describes the value to the node."""
        return {"offset": self.offset, "len": self._length, "blob": self.blob, "is_awaited": self.is_awaited}

    def has(self, parts: Sequence[bytes | memoryview]) -> bool:
        """True if the file consists of these bytes. A comparison costs a fraction of a hash."""
        pieces = (memoryview(part)[at : at + _COMPARED_BYTES] for part in parts for at in range(0, len(part), _COMPARED_BYTES))
        with contextlib.suppress(OSError), open(self.path, "rb", buffering=0) as file:
            return all(file.read(len(piece)).startswith(piece) for piece in pieces) and not file.read(1)
        return False


def content(output: bytes | Value) -> Any:
    """Returns the bytes of an output. Those of a file are read only as they are used."""
    if not isinstance(output, Value):
        return output
    with open(output.path, "rb") as file:
        return mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)


class Values:
    """Folder with the values of one `Swarm`. Results can be read after its shutdown, so the folder lasts as long as they do."""

    # Process that deletes the files. It is `None` once the folder is closed.
    process: int | None = None

    def __init__(self) -> None:
        self.store, self.process, self.is_private = _files.Store(), os.getpid(), False
        self._known: weakref.WeakValueDictionary[str, Value] = weakref.WeakValueDictionary()
        # Latest value of each length and beginning, and the values that the node writes, by their paths.
        self._alike: weakref.WeakValueDictionary[tuple[int, bytes], Value] = weakref.WeakValueDictionary()
        self._adopted: weakref.WeakValueDictionary[str, Value] = weakref.WeakValueDictionary()
        # Paths of the files that remain for maps that continue.
        self.kept: set[str] = set()
        _open.add(self)

    def add(self, parts: Sequence[bytes | memoryview]) -> Value:
        """Returns the file with the given content. A value that is passed again is not hashed again."""
        look = sum(map(len, parts)), bytes(parts[0][:64])
        if (value := self._alike.get(look)) and value.has(parts):
            return value
        digest = hashlib.sha256()
        for part in parts:
            digest.update(part)
        if (value := self._known.get(name := digest.hexdigest()[:32])) is None:
            value = Value(self, name, str(self.store.folder / secrets.token_hex(8)), look[0])
            try:
                with _files.writing(self.store.folder), open(value.path, "xb") as file:
                    file.writelines(parts)
            except SwarmError as error:
                raise CannotSend(*error.args) from None
        value = self._alike[look] = self._known.setdefault(name, value)
        return value

    def adopt(self, path: str, blob: str | None = None, awaited: int | None = None) -> Value:
        """Takes a file that the node has written, or that will have `awaited` bytes."""
        if (value := self._adopted.get(path)) is None:
            value = self._adopted[path] = Value(self, secrets.token_hex(16), path, awaited or os.path.getsize(path))
        value.blob, value.is_awaited = blob, awaited is not None
        return value

    def delete(self, path: str) -> None:
        if self.process == os.getpid() and path not in self.kept:
            with contextlib.suppress(OSError):
                os.unlink(path)

    def close(self) -> None:
        if self.process and self.process == os.getpid():
            for path in self.store.folder.glob("*") if self.kept else ():
                self.delete(str(path))
            self.process = None
            self.store.close(keep=bool(self.kept))

    __del__ = close


@atexit.register
def _close_all() -> None:
    for values in list(_open):
        values.close()


class Cutter:
    """File for a pickler that cuts the long buffers out. If it `joins`, it does so with long runs of small objects, too."""

    def __init__(self, values: Values | None, joins: bool = True) -> None:
        self._values, self._joins = values, joins
        self._least = streams.LONG_BYTES if values and values.is_private else _PUBLIC_BYTES
        self._pieces: list[Piece] = []
        self._run: list[bytes] = []
        self.files: set[Value] = set()

    def write(self, data: Any) -> None:
        part = data if type(data) is bytes else pickle.PickleBuffer(data).raw()
        if self._values and len(part) >= self._least:
            self._pieces = [*self.take(), self._file(self._values.add([part]))]
        else:
            self._run.append(bytes(part))

    def _file(self, value: Value) -> Piece:
        self.files.add(value)
        return value.name, 0

    def take(self) -> list[Piece]:
        """Returns what was written since the last call."""
        pieces, run, self._pieces, self._run = self._pieces, self._run, [], []
        # The first and the last frame have the small arguments, which differ from call to call.
        if len(run) > 2 and self._values and self._joins and sum(map(len, run[1:-1])) >= self._least:
            return [*pieces, run[0], self._file(self._values.add(run[1:-1])), run[-1]]
        return [*pieces, b"".join(run)]


def pickled(pieces: list[Piece]) -> bytes:
    """Returns a short pickle of the object in some pieces."""
    return pieces[0] if len(pieces) == 1 and isinstance(pieces[0], bytes) else pickle.dumps(Call(streams.loaded, pieces), 5)
