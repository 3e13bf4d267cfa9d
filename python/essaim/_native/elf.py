"""Reads where machine code (ELF) tells the dynamic linker to look for libraries. See `ld.so(8)`."""

from __future__ import annotations

import itertools
import struct
from typing import BinaryIO, NamedTuple

# Beginning of a little-endian file for 64 bits. Native calls run on no other processors.
_MAGIC = b"\x7fELF\x02\x01"
# Types of segments.
_LOAD = 1
_DYNAMIC = 2
# Tags of the entries of the dynamic section.
_STRTAB = 5
_RUNPATH = 29
RPATH = 15
# Type, offset, address and length of a segment.
_SEGMENT = struct.Struct("<I4xQQ8xQ16x")
# Tag and value of an entry.
_ENTRY = struct.Struct("<QQ")
# Maximum length of a table or a text that is read, in bytes.
_PART_BYTES = 32 << 10


class Search(NamedTuple):
    """Folders in a file's RUNPATH, or else in its RPATH. `runpath_at` is the offset of the tag of its RUNPATH, or 0."""

    folders: tuple[str, ...] = ()
    runpath_at: int = 0


def search(path: str) -> Search:
    """Returns the folders that a file names. One without a dynamic section, or with a damaged one, names none."""
    try:
        with open(path, "rb") as file:
            return _search(file) if file.read(len(_MAGIC)) == _MAGIC else Search()
    except (OSError, OverflowError, StopIteration, ValueError, struct.error):
        return Search()


def _search(file: BinaryIO) -> Search:
    def read(at: int, length: int = _PART_BYTES) -> bytes:
        file.seek(at)
        return file.read(min(length, _PART_BYTES))

    table, count = struct.unpack("<Q16xH", read(32, 26))
    segments = list(_SEGMENT.iter_unpack(read(table, count * _SEGMENT.size)))
    _, start, _, length = next(segment for segment in segments if segment[0] == _DYNAMIC)
    tags, values = zip(*itertools.takewhile(lambda entry: entry[0], _ENTRY.iter_unpack(read(start, length))))
    nth = tags.index(_RUNPATH if _RUNPATH in tags else RPATH)
    address = values[tags.index(_STRTAB)] + values[nth]
    offset = next(at + address - first for kind, at, first, size in segments if kind == _LOAD and 0 <= address - first < size)
    text = read(offset).partition(b"\0")[0].decode().replace("${ORIGIN}", "$ORIGIN")
    return Search(tuple(text.split(":")), start + nth * _ENTRY.size if _RUNPATH in tags else 0)
