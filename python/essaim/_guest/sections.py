"""Format of the input and of the output of a chunk: a list of byte strings (sections).

The sections come first, then their lengths, then their number, each number in four bytes. A reader begins at the end,
because C code in the guest may have printed something before the first section.
"""

import struct


def trailer(sections):
    """Returns the bytes that follow the sections."""
    return struct.pack(f"<{len(sections) + 1}I", *map(len, sections), len(sections))


def split(data):
    """Returns the bytes before the first section, and the sections, all as views of `data`.

    Raises `ValueError` if `data` does not end with sections.
    """
    view = memoryview(data)
    count = int.from_bytes(view[-4:], "little")
    end = len(view) - 4 * (count + 1)
    if end < 0:
        raise ValueError("the list of its sections is cut off")
    lengths = view[end:-4].cast("I")
    start = at = end - sum(lengths)
    if start < 0:
        raise ValueError("its sections are cut off")
    return view[:start], [view[at : (at := at + length)] for length in lengths]
