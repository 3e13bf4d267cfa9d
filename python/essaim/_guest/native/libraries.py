"""Changes to libraries in native calls. Each is made when its module is imported."""

from __future__ import annotations

import functools
import io
import os
import sys
import types
from typing import Any

import cloudpickle

from .. import imports, rebuild

_FILL = "import __main__, contextlib, pickle\nwith contextlib.suppress(Exception): vars(__main__).update(pickle.loads(data))"


class _Pickler(cloudpickle.Pickler):  # type: ignore[misc]
    def reducer_override(self, value: Any) -> Any:
        if type(value) is rebuild.CACHED_FUNCTION and value.__module__ == "__main__":
            return rebuild.cached_function, (value.__wrapped__, value.cache_parameters())
        return super().reducer_override(value)


def _pickled(value: object) -> bytes:
    _Pickler(file := io.BytesIO()).dump(value)
    return file.getvalue()


class _Main:
    """Gives the process that unpickles it the functions and classes of the main module, which has no file here."""

    def __reduce__(self) -> tuple[Any, ...]:
        found: dict[str, object] = {}
        for name, value in list(vars(sys.modules["__main__"]).items()):
            if isinstance(value, (type, types.FunctionType, rebuild.CACHED_FUNCTION)):
                try:
                    _pickled(found.setdefault(name, value))
                except Exception as error:
                    # A pool would wait for ever for a process that cannot find its function.
                    found[name] = functools.partial(_refuse, f"`{name}` cannot reach a spawned process: {error}")
        return exec, (_FILL, {"data": _pickled(found)})


def _refuse(reason: str, *_: object, **__: object) -> None:
    raise RuntimeError(f'{reason}\n  hint: use multiprocessing.get_context("fork")')


def _send_main(spawn: Any) -> None:
    original = spawn.get_preparation_data
    spawn.get_preparation_data = lambda name: original(name) | {"essaim": _Main()}


def _audit_files(module: Any) -> None:
    """Tells `paths.py` when the machine code of HDF5 opens a file in order to change it."""
    original = module.File.__init__

    @functools.wraps(original)
    def open_file(file: object, *args: Any, **kwargs: Any) -> None:
        path = args[0] if args else kwargs.get("name", kwargs.get("filename"))
        if isinstance(path, (str, bytes, os.PathLike)) and (args[1:2] or [kwargs.get("mode")])[0] in ("a", "r+"):
            sys.audit("open", path, None, os.O_RDWR)
        original(file, *args, **kwargs)

    module.File.__init__ = open_file


def install() -> None:
    """Lets the imports of the libraries make the changes."""
    changes = {"h5py": _audit_files, "multiprocessing.spawn": _send_main, "tables": _audit_files}
    imports.after(changes.__contains__, lambda module: changes[module.__name__](module))
