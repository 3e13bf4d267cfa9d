"""Splits a WebAssembly interpreter into code and memory image, and gives the code the entry points that essaim calls.

Source of the format: https://webassembly.github.io/spec/core/binary/. Only what the two interpreters use is read.
"""

from __future__ import annotations

import enum
from collections.abc import Iterator

PAGE_BYTES = 64 << 10


class Section(enum.IntEnum):
    CUSTOM, TYPE, IMPORT, FUNCTION, MEMORY, EXPORT, CODE, DATA, DATA_COUNT = 0, 1, 2, 3, 5, 7, 10, 11, 12


# Instructions. Numbers have 32 bits and no sign, and there is one local variable.
LOOP, REPEAT_IF, END, DROP = b"\x03\x40", b"\x0d\x00", b"\x0b", b"\x1a"
ADD, SUBTRACT, MULTIPLY, IS_LESS = b"\x6a", b"\x6b", b"\x6c", b"\x49"
MEMORY_SIZE, MEMORY_COPY, LOAD, STORE = b"\x3f\x00", b"\xfc\x0a\x00\x00", b"\x28\x02\x00", b"\x36\x02\x00"
GET_LOCAL, TEE_LOCAL = b"\x20\x00", b"\x22\x00"


def unsigned(number: int) -> bytes:
    """Encodes a number in LEB128."""
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + unsigned(number >> 7)


def constant(number: int) -> bytes:
    """Returns the instruction `i32.const` for a number that is not negative."""
    encoded = unsigned(number)
    # The seventh bit of the last byte is the sign.
    return b"\x41" + (encoded[:-1] + bytes([encoded[-1] | 0x80, 0]) if encoded[-1] & 0x40 else encoded)


def call(function: int) -> bytes:
    return b"\x10" + unsigned(function)


def _sized(content: bytes) -> bytes:
    return unsigned(len(content)) + content


def _vector(items: list[bytes]) -> bytes:
    return unsigned(len(items)) + b"".join(items)


class _Reader:
    def __init__(self, data: bytes) -> None:
        self._data, self._at = memoryview(data), 0

    def __bool__(self) -> bool:
        return self._at < len(self._data)

    def number(self) -> int:
        number = shift = 0
        while True:
            byte = self._data[self._at]
            self._at, number, shift = self._at + 1, number | (byte & 0x7F) << shift, shift + 7
            if byte < 0x80:
                return number

    def sized(self) -> bytes:
        length = self.number()
        self._at += length
        return bytes(self._data[self._at - length : self._at])

    def items(self) -> range:
        return range(self.number())


class Module:
    """WebAssembly module without its custom sections, such as debugging information."""

    def __init__(self, binary: bytes) -> None:
        self._head, reader = binary[:8], _Reader(binary[8:])
        self._sections: dict[int, bytes] = {}
        while reader:
            kind = reader.number()
            self._sections[kind] = reader.sized()
        self._sections.pop(Section.CUSTOM, None)
        reader = self._reader(Section.IMPORT)
        # Module, name, kind and type of each import. All are functions.
        self._imports = [[reader.sized(), reader.sized(), reader.number(), reader.number()] for _ in reader.items()]
        reader = self._reader(Section.EXPORT)
        exports = [(reader.sized(), reader.number(), reader.number()) for _ in reader.items()]
        self.exports = {name.decode(): index for name, _, index in exports}
        reader = self._reader(Section.FUNCTION)
        self._types = [reader.number() for _ in reader.items()]
        reader = self._reader(Section.CODE)
        self._bodies = [reader.sized() for _ in reader.items()]

    def _reader(self, kind: Section) -> _Reader:
        return _Reader(self._sections[kind])

    def imported(self, name: str) -> int:
        """Returns the number of an imported function."""
        return [found for _, found, *_ in self._imports].index(name.encode())

    def replace_import(self, name: str, by: str) -> None:
        """Lets an import name another imported function of the same type."""
        self._imports[self.imported(name)][:2] = self._imports[self.imported(by)][:2]

    def _segments(self) -> Iterator[tuple[int, bytes]]:
        reader = self._reader(Section.DATA)
        for _ in reader.items():
            # The only segments without an address are empty.
            is_active = reader.number() == 0
            _constant, address, _end = (reader.number() if is_active else 0 for _ in range(3))
            yield address, reader.sized()

    def take_memory(self) -> bytearray:
        """Removes the data segments, and returns the memory with which the module would have started."""
        reader = self._reader(Section.MEMORY)
        _count, _flags, pages = (reader.number() for _ in range(3))
        memory = bytearray(pages * PAGE_BYTES)
        for address, data in self._segments():
            memory[address : address + len(data)] = data
        del self._sections[Section.DATA]
        self._sections.pop(Section.DATA_COUNT, None)
        return memory

    def patch(self, function: int, offset: int, old: bytes, new: bytes) -> None:
        """Replaces bytes in the body of a function."""
        body = self._bodies[function - len(self._imports)]
        assert body[offset : offset + len(old)] == old, "the interpreter is pinned"
        self._bodies[function - len(self._imports)] = body[:offset] + new + body[offset + len(old) :]

    def add(self, instructions: bytes) -> int:
        """Adds a function without parameters and results, which has one local integer. Returns its number."""
        reader = self._reader(Section.TYPE)
        signatures = [(reader.number(), reader.sized(), reader.sized())[1:] for _ in reader.items()]
        self._types.append(signatures.index((b"", b"")))
        self._bodies.append(b"\x01\x01\x7f" + instructions + END)
        return len(self._imports) + len(self._bodies) - 1

    def export_only(self, memories: list[str], functions: dict[str, int]) -> None:
        """Replaces all exports."""
        exports = [_sized(name.encode()) + b"\x02\x00" for name in memories]
        exports += [_sized(name.encode()) + b"\x00" + unsigned(index) for name, index in functions.items()]
        self._sections[Section.EXPORT] = _vector(exports)

    def binary(self) -> bytes:
        imports = [_sized(module) + _sized(name) + b"\x00" + unsigned(of_type) for module, name, _, of_type in self._imports]
        self._sections[Section.IMPORT] = _vector(imports)
        self._sections[Section.FUNCTION] = _vector(list(map(unsigned, self._types)))
        self._sections[Section.CODE] = _vector(list(map(_sized, self._bodies)))
        return self._head + b"".join(bytes([kind]) + _sized(content) for kind, content in self._sections.items())
