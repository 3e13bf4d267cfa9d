"""Describes this interpreter to the node, as a command that runs as here, and to the processes that this starts."""

from __future__ import annotations

import hashlib
import os
import pickle
import secrets
import subprocess
import sys
from collections.abc import Iterable, Sequence
from typing import Any

from .. import _imported
from .._calls import Context, Settings
from .._errors import CannotSend
from .._files import DataFile, OwnFile, SharedFile
from .._guest.native.batches import Order
from .._guest.native.program import Program, Top
from .._pack import Packed
from .._values import Value, Values
from .words import is_text

# Folder in which this package lies.
_FOLDER = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
# Script that starts a process. It leaves no variable in the main module, and imports nothing from the working folder.
_START = (
    "import sys\n"
    "sys.path[:], sys._is_of_pool = [*filter(None, sys.path), sys.argv[1]], True\n"
    "del sys\n"
    "__import__('essaim._guest.native.serve', fromlist=['run']).run()"
)


def _is_installed(folder: str) -> bool:
    """True if a folder of `sys.path` has packages or the standard library, and not the user's own code."""
    is_in_prefix = any(folder.startswith(f"{prefix}/lib") for prefix in [sys.prefix, sys.base_prefix])
    return is_in_prefix or folder.endswith(("/site-packages", "/dist-packages")) or folder == _FOLDER


class Interpreter:
    """Interpreter of one `Swarm`. Each process runs the `top` of the script, imports `preload`, and calls the `initializer`.

    The pickles name files in the folder `objects`, and among the `values`.
    """

    def __init__(
        self, objects: str, values: Values, top: Top | None, preload: Sequence[str], initializer: Packed | None
    ) -> None:
        self._objects, self._values, self._identity = objects, values, secrets.token_hex(8)
        self._first = Program(list(sys.argv), [], [], {}, top, preload, initializer.data if initializer else None)
        self._files = initializer.files if initializer else frozenset()
        self._flags: list[str] = subprocess._args_from_interpreter_flags()  # type: ignore[attr-defined]
        # State of the imports for which the fields below hold.
        self._imports: object = None
        self._program = self._first
        # Files with the descriptions of the program so far. A batch that is on its way may name an earlier one.
        self._described: list[Value] = []
        # Files and folders of the user's modules.
        self._modules: list[str] = []
        self._reloads = self._batches = 0

    def _follow_imports(self) -> None:
        """Describes the program anew if it has imported one of the user's modules, or has changed `sys.path`."""
        records = list(_imported.present())
        path = [os.path.abspath(folder) for folder in sys.path if isinstance(folder, str)]
        if (imports := (path, records)) == self._imports:
            return
        self._imports, earlier = imports, self._program.modules
        modules = {name: (os.path.abspath(str(one.module.__file__)), one.source) for name, one in records if one.source}
        self._reloads += any(earlier[name] != modules[name] for name in earlier.keys() & modules.keys())
        own = [folder for folder in path if not _is_installed(folder)]
        self._program = self._first._replace(path=path, own_folders=own, modules={**earlier, **modules})
        self._described.append(self._values.add([pickle.dumps(self._program, 5)]))
        tops = (vars(one.module) for name, one in records if name.partition(".")[0] == name or name not in modules)
        places = (one.get("__path__") or [one["__file__"], one.get("__cached__")] for one in tops)
        self._modules = [os.path.abspath(place) for some in places for place in some if place]

    def order(self, context: Context, files: Iterable[DataFile | Value], patience: float) -> Order:
        """Returns the order for a batch whose pickles name some files."""
        self._follow_imports()
        self._batches += 1
        places = {one.name: (one.path, getattr(one, "offset", 0)) for one in [*files, *self._files]}
        reloads = self._reloads + len(_imported.reloaded)
        return Order(self._described[-1].path, reloads, context.folder, places, patience, self._batches == 1)

    def request(
        self, settings: Settings, context: Context, files: Iterable[DataFile | Value], words: Iterable[str]
    ) -> dict[str, Any]:
        """Returns the fields of a `JobRequest` for the latest order. `words` are the arguments that may be paths."""
        if not is_text(context.folder):
            raise CannotSend("the name of the working folder is no UTF-8", "go to another one with os.chdir")
        options, program, files = settings.options, self._program, [*files, *self._files]
        stores = [self._objects, str(self._values.store.folder)]
        opened = sorted(one.path for one in files if type(one) is DataFile and os.path.dirname(one.path) not in stores)
        is_narrowed = bool(settings.served) and not options.keeps_project
        # Imports look into each folder of `sys.path`. A name in it opens the way there, and serves nothing else.
        folders = [os.path.join(one, ".essaim") for one in program.own_folders] if is_narrowed else program.own_folders
        surroundings = {
            "program": sys.executable,
            "folder": context.folder,
            "variables": context.variables,
            "software": [sys.prefix, sys.base_prefix, _FOLDER, *(one for one in program.path if _is_installed(one))],
            "read": list(filter(is_text, [*stores, *opened, *self._modules, *folders])),
            "served": settings.served,
            "is_narrowed": is_narrowed,
        }
        # As in a pool, all processes agree on the hash of a text.
        variables = sorted({"PYTHONHASHSEED": os.environ.get("PYTHONHASHSEED") or "1", **options.env}.items())
        marked = [one.path for one in files if isinstance(one, OwnFile)]
        native = {
            "kind": hashlib.sha256(repr((self._identity, variables)).encode()).hexdigest(),
            "variables": variables,
            "surroundings": surroundings,
            "words": [*marked, *([] if is_narrowed else dict.fromkeys(words))],
            "stays_here": any(type(one) is SharedFile for one in files),
            "is_live": options.live,
        }
        return {"program": None, "argv": [*self._flags, "-u", "-c", _START, _FOLDER], "native": native, "data": ()}
