"""Changes to the libraries of the scientific interpreter. Each is made when its module is imported."""

import functools
import sys
from collections.abc import Callable
from types import ModuleType, SimpleNamespace
from typing import Any

import numpy as np

from . import imports, longs, plots
from .notices import differs

# Changes by the name of their module.
_CHANGES: dict[str, imports.Load] = {"matplotlib": plots.load}
# numpy as it is before `integers.py` widens the indices that the user gets.
_narrow_numpy = ModuleType("numpy")


def _after(*names: str) -> Callable[[Callable[[Any], None]], None]:
    """Lets a function change modules after their import."""

    def register(change: Callable[[Any], None]) -> None:
        def load(module: Any, execute: Callable[[], None]) -> None:
            execute()
            change(module)

        _CHANGES.update(dict.fromkeys(names, load))

    return register


def _around(owner: Any, name: str) -> Callable[[Callable[..., Any]], None]:
    """Replaces a function by another one, which gets the original as its first argument."""
    original = getattr(owner, name)
    return lambda call: setattr(owner, name, functools.wraps(original)(lambda *args, **kwargs: call(original, *args, **kwargs)))


def _load_compiled(module: Any, execute: Callable[[], None]) -> None:
    # Compiled code has no frames, so its calls of numpy would look like those of its caller.
    execute()
    if vars(module).get("np") is np:
        module.np = _narrow_numpy


@_after("pandas.core.arrays._mixins")
def _narrow_repeats(module: Any) -> None:
    # This method calls numpy's C code directly, which refuses counts of 64 bits.
    @_around(module.NDArrayBackedExtensionArray, "repeat")
    def repeat(original: Callable[..., Any], array: Any, repeats: Any, *args: Any, **kwargs: Any) -> Any:
        return original(array, longs.narrowed(np.asarray(repeats)) if np.size(repeats) else repeats, *args, **kwargs)


@_after("pandas.core.internals.blocks")
def _widen_columns(blocks: Any) -> None:
    # Each new column passes this function. pandas would merge a column of `long` with those of `int32`.
    _around(blocks, "maybe_coerce_values")(lambda original, values: longs.widened(original(values)))


@_after("pandas.core.internals.managers")
def _narrow_blocks(managers: Any) -> None:
    # pandas appends a default integer to these indices, and its C code needs them narrow.
    @_around(managers.BlockManager, "_insert_update_blklocs_and_blknos")
    def insert(original: Callable[..., None], manager: Any, at: int) -> None:
        original(manager, at)
        manager._blklocs, manager._blknos = manager._blklocs.astype(np.intp), manager._blknos.astype(np.intp)


@_after("scipy.integrate._ode", "scipy.optimize._lbfgsb_py", "scipy.optimize._slsqp_py")
def _restore_int32(module: Any) -> None:
    # The C code of these solvers takes only a `long` for an `int32`; see `longs.py`.
    module.np = SimpleNamespace(**vars(np) | {"int32": np.long})


@_after("scipy.signal._peak_finding")
def _narrow_peaks(module: Any) -> None:
    _around(module, "_arg_peaks_as_expected")(lambda original, peaks: original(longs.narrowed(np.asarray(peaks))))
    _around(module, "_peak_widths")(lambda original, *args: original(*map(longs.narrowed, args)))


@_after("scipy.sparse._data")
def _widen_sparse_values(module: Any) -> None:
    # scipy's C code computes in the type of these values.
    @_around(module._data_matrix, "__setattr__")
    def assign(original: Callable[..., None], matrix: Any, name: str, value: Any) -> None:
        original(matrix, name, longs.widened(value) if name == "data" else value)


@_after("sklearn.utils._random")
def _narrow_samples(module: Any) -> None:
    # The C code asks for default integers, and takes them for `long`.
    module.np = SimpleNamespace(**vars(np) | {"empty": lambda shape, dtype: np.empty(shape, np.long)})


@_after("PIL.Image")
def _explain_codecs(image: Any) -> None:
    def codec(original: Callable[..., Any], mode: str, name: str, *args: Any, **kwargs: Any) -> Any:
        try:
            return original(mode, name, *args, **kwargs)
        except OSError as error:
            raise OSError(f"{error}: the sandbox's Pillow was built without it; use PNG, or send the pixels") from None

    for name in ["_getdecoder", "_getencoder"]:
        _around(image, name)(codec)


@_after("PIL.ImageFont")
def _explain_fonts(fonts: Any) -> None:
    @_around(fonts, "load_default")
    def load_default(original: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        differs("the sandbox's Pillow has no FreeType, so its default font is another one; draw text with matplotlib")
        return original(*args, **kwargs)


def install() -> None:
    """Must precede the import of the libraries, and the widening of numpy's functions."""
    vars(_narrow_numpy).update(vars(np))
    imports.Hook(
        lambda name: name in _CHANGES or ("." in name and name in sys.builtin_module_names),
        lambda module, execute: _CHANGES.get(module.__spec__.name, _load_compiled)(module, execute),
    )
