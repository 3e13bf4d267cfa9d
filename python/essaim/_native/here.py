"""Describes the batches of a `Swarm` with `as_here`. Each is a step whose command is this very interpreter.

Nothing is packed: the step finds the interpreter, the packages and all other files on demand.
"""

from __future__ import annotations

import os
import pickle
import sys
from collections.abc import Iterable, Sequence

from .. import _files
from .._files import DataFile
from .._options import Options
from .._pack import Packed
from . import packages

# Script that reads the order of `_guest/native/here.py`. It needs the order's path to find that module.
_START = (
    "def start():\n"
    "    import sys, time\n"
    "    began, sys.path[:1] = time.perf_counter(), []\n"
    "    import pickle\n"
    "    order = pickle.load(sys.stdin.buffer)\n"
    "    sys.path[:] = order['path']\n"
    "    from essaim._guest.native import here\n"
    "    here.run(order, began)\n"
    "globals().pop('start')()"
)


def _is_text(text: str) -> bool:
    return text.encode(errors="replace").decode() == text


class Here:
    """Interpreter of one `Swarm`. Each process imports the modules in `preload`, and then calls the `initializer`."""

    # Modules of this process that calls lack.
    unsent: frozenset[str] = frozenset()

    def __init__(self, store: _files.Store, preload: Sequence[str], initializer: Packed | None) -> None:
        self._preload = list(preload)
        self._initializer = store.add(initializer.data).path if initializer else None
        self._files = initializer.files if initializer else frozenset()
        self._installed = frozenset(packages.Packages(packages.importable(packages.search_path())).installed)

    def step(
        self, options: Options, folder: str, served: Sequence[str], files: Iterable[DataFile]
    ) -> tuple[dict[str, object], bytes]:
        """Returns the fields of a `JobRequest` for a batch in a working folder, and the beginning of its input.

        The batch can also change the paths `served`, and read its `files`.
        """
        paths = {file.name: file.path for file in [*files, *self._files]}
        order = {
            "path": packages.search_path(),
            "installed": self._installed,
            "preload": self._preload,
            "initializer": self._initializer,
            "has_numpy": "numpy" in self._installed,
            "files": paths,
        }
        # As in a pool, all processes agree on the hash of a text. Two batches could write different bytecode for one module.
        variables = {"PYTHONHASHSEED": os.environ.get("PYTHONHASHSEED") or "1", "PYTHONDONTWRITEBYTECODE": "1", **options.env}
        software = [sys.prefix, sys.base_prefix, *packages.search_path(), os.path.dirname(os.path.dirname(__file__))]
        here = {
            "folder": folder,
            "variables": [(name, value) for name, value in os.environ.items() if _is_text(name + value)],
            "prefix": sys.prefix,
            "served": list(served),
            "read": list(filter(_is_text, [*software, *paths.values(), *filter(None, [self._initializer])])),
        }
        native = {"command": sys.executable, "environment": [], "variables": list(variables.items()), "as_here": here}
        argv = [*["-O"] * sys.flags.optimize, "-u", "-c", _START]
        return {"program": None, "argv": argv, "native": native, "data": ()}, pickle.dumps(order, 5)
