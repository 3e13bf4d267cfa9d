"""64-bit integers for numpy in the guest, as on a 64-bit machine.

WebAssembly has 32-bit addresses, and numpy's default integer is as wide as an address. A sum such as
`np.arange(100_000).sum()` would overflow without an error. `essaim._scientific` changes this default in numpy's code.
This module does the rest:

- Indices, counts and the numbers of the legacy generator stay 32 bits wide in numpy, because the C code of the libraries
  expects that. They are widened if the caller is the user's code.
- Some functions refuse 64-bit indices. These are narrowed for all callers.
- Other narrow integers reach the user's code. `longs.py` keeps them from overflowing.
"""

import functools
import sys

import numpy as np

from . import libraries as changes
from . import longs, patching, raw_files
from .notices import differs

# Functions of which all integer results are indices or counts.
_INDEX_FUNCTIONS = """argmax argmin argpartition argsort argwhere bincount count_nonzero digitize flatnonzero histogram ix_
    lexsort mask_indices nanargmax nanargmin nonzero ravel_multi_index searchsorted tril_indices tril_indices_from
    triu_indices triu_indices_from unravel_index""".split()
_INDEX_METHODS = "argmax argmin argpartition argsort nonzero searchsorted".split()
_STRING_FUNCTIONS = "count find index rfind rindex str_len".split()
# Functions whose first result contains values, and whose further results are indices or counts.
_SET_FUNCTIONS = "intersect1d unique unique_all unique_counts unique_inverse".split()
# Methods of the legacy generator that return a C `long`.
_DISTRIBUTIONS = """binomial geometric hypergeometric logseries multinomial negative_binomial poisson random_integers
    zipf""".split()
# Conditions under which the legacy generator may draw a number that does not fit into a `long`.
_HEAVY_TAILS = {
    "logseries": lambda p, size=None: np.greater(p, 1 - 1e-7),
    "negative_binomial": lambda n, p, size=None: np.add(n, 20) > np.multiply(p, 1e9),
    "zipf": lambda a, size=None: np.less(a, 2),
}


def _widened(value):
    """Returns a result in which 64-bit integers replace the 32-bit ones."""
    if isinstance(value, tuple):
        parts = map(_widened, value)
        return type(value)._make(parts) if hasattr(value, "_make") else tuple(parts)
    is_narrow = isinstance(value, (np.ndarray, np.generic)) and value.dtype == np.int32
    return value.astype(np.int64) if is_narrow else value


def _narrowed(indices):
    """Returns indices or counts as integers of the width of an address, if they fit."""
    array = np.asarray(indices)
    if array.dtype.kind in "iu" and not np.can_cast(array.dtype, np.intp):
        narrow = array.astype(np.intp)
        if (narrow == array).all():
            return narrow
    return indices


def _all_results(function, *args, **kwargs):
    result = function(*args, **kwargs)
    return result if result is kwargs.get("out") else _widened(result)


def _further_results(function, *args, **kwargs):
    result = function(*args, **kwargs)
    if not isinstance(result, tuple):
        return result
    parts = (result[0], *map(_widened, result[1:]))
    return type(result)._make(parts) if hasattr(result, "_make") else parts


def _where(function, *args, **kwargs):
    result = function(*args, **kwargs)
    return _widened(result) if isinstance(result, tuple) else result


def _randint(function, generator, low, high=None, size=None, dtype=int):
    result = function(generator, low, high, size, np.int64 if dtype is int else dtype)
    return int(result) if dtype is int and np.ndim(result) == 0 and size is None else result


def _of_range(function, generator, *args, **kwargs):
    """Calls `choice` or `permutation`, which return indices if their first argument is a number."""
    result = function(generator, *args, **kwargs)
    return _widened(result) if np.ndim(args[0] if args else kwargs.get("a", kwargs.get("x"))) == 0 else result


def _operands(function, *args, **kwargs):
    return function(*map(longs.widened, args), **kwargs)


def _error_state(function, *args, **kwargs):
    """Calls `seterr`, or the constructor of `errstate`."""
    if any(value in ("raise", "call", "log", "print") for value in [*args, *kwargs.values()] if type(value) is str):
        differs(
            "WebAssembly reports no errors of floating point, so `np.errstate` misses them; test results with `np.isfinite`"
        )
    return function(*args, **kwargs)


def _replace(owner, name, wrapper):
    """Replaces a function of a module, or a method of a type in C."""
    functools.update_wrapper(wrapper, getattr(owner, name))
    patching.replace(owner, name, wrapper)


def _widen(owner, name, call, libraries):
    """Lets the user's calls of a function go through `call`."""
    function = getattr(owner, name)

    def wrapper(*args, **kwargs):
        caller = sys._getframe(1).f_globals.get("__name__", "")
        return function(*args, **kwargs) if caller.partition(".")[0] in libraries else call(function, *args, **kwargs)

    _replace(owner, name, wrapper)


def _narrow(owner, name, position, keyword):
    """Lets a function accept 64-bit indices as its argument `position` or `keyword`."""
    function = getattr(owner, name)

    def wrapper(*args, **kwargs):
        if len(args) > position:
            args = (*args[:position], _narrowed(args[position]), *args[position + 1 :])
        elif kwargs.get(keyword) is not None:
            kwargs[keyword] = _narrowed(kwargs[keyword])
        return function(*args, **kwargs)

    _replace(owner, name, wrapper)


def _lift_geometric():
    """Lets the legacy generator compute large geometric numbers as it does with a `long` of 64 bits."""
    function = np.random.RandomState.geometric

    def geometric(generator, p, size=None):
        if not np.any(np.less(p, 1e-7)):
            return function(generator, p, size)
        state, narrow, p = generator.get_state(legacy=False), function(generator, p, size), np.asarray(p, float)
        # Each number has taken one sample.
        generator.set_state(state)
        inverted = np.ceil(np.log1p(-generator.random_sample(np.shape(narrow))) / np.log(1 - p))
        wide = np.where(p < 1 / 3, inverted, narrow).astype(np.int64)
        return wide if isinstance(narrow, np.ndarray) else int(wide)

    _replace(np.random.RandomState, "geometric", geometric)


def _warn_of_tail(name, is_heavy):
    function = getattr(np.random.RandomState, name)

    def wrapper(generator, *args, **kwargs):
        result = function(generator, *args, **kwargs)
        if np.any(is_heavy(*args, **kwargs)):
            differs(f"numpy's legacy `{name}` draws no numbers above 2**31 in the sandbox; use `np.random.default_rng()`")
        return result

    _replace(np.random.RandomState, name, wrapper)


def install(libraries):
    """Changes numpy. `libraries` names the packages that were built for 32-bit indices."""
    longs.install()
    np.int_, np.uint = np.int64, np.uint64
    np.sctypeDict.update({"int": np.int64, "int_": np.int64, "uint": np.uint64})
    # `genfromtxt` tries these types in order.
    converter = np.lib._iotools.StringConverter
    converter._mapper = [entry for entry in converter._mapper if entry[0] is not np.intp]
    _replace(np, "fromfile", raw_files.fromfile)
    _replace(np.ndarray, "tofile", raw_files.tofile)
    _narrow(np.ndarray, "choose", 0, None)
    _narrow(np.ndarray, "repeat", 1, "repeats")
    _narrow(np.ndarray, "put", 1, "indices")
    _narrow(np.ndarray, "searchsorted", 3, "sorter")
    _narrow(np.ufunc, "reduceat", 2, "indices")
    _narrow(np, "bincount", 0, None)
    _narrow(np.random.RandomState, "binomial", 1, "n")
    for position, keyword in enumerate(["ngood", "nbad", "nsample"], 1):
        _narrow(np.random.RandomState, "hypergeometric", position, keyword)
    _lift_geometric()
    for name, is_heavy in _HEAVY_TAILS.items():
        _warn_of_tail(name, is_heavy)
    changes.install()
    generator = np.random.RandomState
    groups = [
        (np, _INDEX_FUNCTIONS, _all_results),
        (np, _SET_FUNCTIONS, _further_results),
        (np, ["where"], _where),
        (np, ["einsum"], _operands),
        (np.ufunc, ["outer"], _operands),
        (np, ["seterr"], _error_state),
        (np.errstate, ["__init__"], _error_state),
        (np.ndarray, _INDEX_METHODS, _all_results),
        (np.strings, _STRING_FUNCTIONS, _all_results),
        (np.char, _STRING_FUNCTIONS, _all_results),
        (generator, _DISTRIBUTIONS, _all_results),
        (generator, ["choice", "permutation"], _of_range),
        (generator, ["randint"], _randint),
    ]
    for owner, names, call in groups:
        for name in names:
            _widen(owner, name, call, libraries)
            if owner is generator:
                setattr(np.random, name, getattr(np.random.mtrand._rand, name))
