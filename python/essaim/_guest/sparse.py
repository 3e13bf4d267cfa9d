"""Sparse arrays and matrices of scipy as plain data.

The public functions below `reduce` get their arguments from peers. scipy's C code trusts indices, and its own checks have
gaps, so all indices are checked here. Nothing is allocated in proportion to a shape.
"""

from typing import Any

# Format in which each format travels. `lil` has two lists per row, and `csr` pays for each row.
_CARRIERS = {"bsr": "bsr", "coo": "coo", "csc": "csc", "csr": "csr", "dia": "dia", "dok": "coo", "lil": "csr"}
_FORMATS = {f"{form}_{flavor}": form for form in _CARRIERS for flavor in ["array", "matrix"]}
# Maximum size of a block, and of an axis in the formats for which scipy adds or multiplies indices of 32 bits.
_SIZE = 1 << 28


def reduce(value: Any) -> Any:
    """Returns how pickle builds a sparse array, or `NotImplemented` for other objects of scipy."""
    name = type(value).__name__
    if name not in _FORMATS:
        return NotImplemented
    form, shape = _FORMATS[name], [int(size) for size in value.shape]
    if form == "dok":
        keys = {tuple(map(int, key)) if type(key) is tuple else (int(key),): None for key in value.keys()}
        return keyed_sparse, (name, shape, value.tocoo().data, keys)
    value = value.asformat(_CARRIERS[form])
    if form == "coo":
        return sparse, (name, shape, value.data, list(value.coords))
    if form == "dia":
        is_inside = (-shape[0] <= value.offsets) & (value.offsets <= shape[1])
        return sparse, (name, shape, value.data[is_inside], [value.offsets[is_inside]])
    count = value.indptr[-1]
    return sparse, (name, shape, value.data[:count], [value.indices[:count], value.indptr])


def _require(is_valid: object) -> None:
    if not is_valid:
        raise ValueError("the parts of a sparse array do not fit together")


def _check(indices: Any, length: int, start: int, stop: int) -> None:
    """Checks that there are `length` indices, all in `range(start, stop)`."""
    _require(indices.dtype.kind == "i" and indices.dtype.isnative and indices.shape == (length,))
    _require(length == 0 or (start <= int(indices.min()) and int(indices.max()) < stop))


def _built(name: str, shape: list[int], data: Any, indices: list[Any]) -> Any:
    import scipy.sparse

    form = _CARRIERS[_FORMATS[name]]
    _require(data.dtype.char in "?bBhHiIlLqQfdFD" and data.dtype.isnative and data.ndim == {"dia": 2, "bsr": 3}.get(form, 1))
    _require(all(0 <= size <= (_SIZE if form in ("bsr", "dia") else 1 << 62) for size in shape))
    if form == "coo":
        for along, size in zip(indices, shape, strict=True):
            _check(along, len(data), 0, size)
        indices = [tuple(indices)]
    elif form == "dia":
        _check(indices[0], len(data), -shape[0], shape[1] + 1)
        _require(len(indices) == 1 and data.shape[1] <= _SIZE)
    else:
        (minor, pointers), (height, width) = indices, data.shape[1:] or (1, 1)
        rows, columns = [1, *shape] if len(shape) == 1 else reversed(shape) if form == "csc" else shape
        _require(0 < height * width <= _SIZE and rows % height == columns % width == 0)
        _check(minor, len(data), 0, columns // width)
        _check(pointers, rows // height + 1, 0, len(data) + 1)
        _require(pointers[0] == 0 and pointers[-1] == len(data) and (pointers[:-1] <= pointers[1:]).all())
    return getattr(scipy.sparse, form + name[3:])((data, *indices), shape=tuple(shape)).asformat(_FORMATS[name])


def sparse(name: str, shape: list[int], data: Any, indices: list[Any]) -> Any:
    _require(_FORMATS[name] != "dok")
    return _built(name, shape, data, indices)


def keyed_sparse(name: str, shape: list[int], data: Any, keys: dict[Any, None]) -> Any:
    """Builds the format `dok`. Its keys travel as a dictionary, so the decoder has refused them if they collide too often."""
    import numpy as np

    _require(all(type(key) is tuple and len(key) == len(shape) and all(type(at) is int for at in key) for key in keys))
    return _built(name, shape, data, list(np.array(list(keys), np.int64).reshape(len(keys), len(shape)).T))
