"""Format of the input and of the output of a chunk: a list of byte strings (sections).

The sections come first, then their lengths, then their number, each number in four bytes. A reader begins at the end,
because C code in the guest may have printed something before the first section. If the number has its highest bit set,
each length has eight bytes.
"""

import struct

_WIDE = 1 << 31


def trailer(sections):
    """Returns the bytes that follow the sections."""
    lengths = list(map(len, sections))
    is_wide = max(lengths, default=0) >= _WIDE
    return struct.pack(f"<{len(lengths)}{'IQ'[is_wide]}I", *lengths, len(lengths) + is_wide * _WIDE)


def layout(tail, length):
    """Returns the position of the first section, and the lengths of all, in `length` bytes that end with `tail`.

    Raises `ValueError` if they do not end with sections.
    """
    view = memoryview(tail)
    is_wide, count = divmod(int.from_bytes(view[-4:], "little"), _WIDE)
    listed = 4 + (4 << is_wide) * count
    if listed > len(view):
        raise ValueError("the list of its sections is cut off")
    lengths = view[-listed:-4].cast("IQ"[is_wide])
    start = length - listed - sum(lengths)
    if start < 0:
        raise ValueError("its sections are cut off")
    return start, lengths


def split(data):
    """Returns the bytes before the first section, and the sections, all as views of `data`.

    Raises `ValueError` if `data` does not end with sections.
    """
    view = memoryview(data)
    start, lengths = layout(view, len(view))
    at = start
    return view[:start], [view[at : (at := at + length)] for length in lengths]
