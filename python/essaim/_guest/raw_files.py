"""`np.fromfile` and `ndarray.tofile` for binary files. numpy's own need to duplicate a file descriptor, which WASI cannot."""

import contextlib
import os
from typing import Any

import numpy as np

from . import longs

_fromfile, _tofile = np.fromfile, np.ndarray.tofile


def _opened(file: Any, mode: str) -> Any:
    return open(file, mode) if isinstance(file, (str, bytes, os.PathLike)) else contextlib.nullcontext(file)


def fromfile(file: Any, dtype: Any = float, count: int = -1, sep: str = "", offset: int = 0) -> Any:
    if sep:
        return _fromfile(file, dtype, count, sep, offset)
    size = np.dtype(dtype).itemsize
    with _opened(file, "rb") as source:
        source.seek(offset, os.SEEK_CUR)
        content = bytearray(source.read(count * size if count >= 0 else -1))
    return np.frombuffer(content, dtype, len(content) // size)


def tofile(array: Any, /, file: Any, sep: str = "", format: str = "%s") -> None:
    if sep or array.dtype.hasobject:
        _tofile(array, file, sep, format)
        return
    with _opened(file, "wb") as target:
        target.write(longs.widened(np.asarray(array)).tobytes())
