"""Chooses the files that native calls get, groups them into layers, and describes the command of a job.

Further files become further layers, which workers add to their running processes. Any other change starts new ones.
"""

from __future__ import annotations

import contextlib
import json
import marshal
import os
import secrets
import sys
import weakref
import zlib
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

from .. import _files, _imported
from .._errors import CannotSend, tell
from .._guest.native import startup
from .._guest.paths import is_below
from .._options import Options
from .._pack import Packed
from . import interpreter, layers, packages
from .layers import File
from .libraries import SHARED, Libraries
from .packages import Packages

# Length from which on a distribution or a library is a layer of its own, in bytes, and the maximum number of such layers.
_LARGE_BYTES, _MOST_LARGE = 2 << 20, 100
# Number of the layers that the smaller ones share.
_BUCKETS = 8
# Maximum number of the parts of all layers of a job.
_MOST_PARTS = 200
# Length of new layers from which on the user learns why the first call takes long, in bytes.
_NOTICEABLE_BYTES = 200 << 20
# Text that a worker replaces by the path of the tree.
_TREE = "{environment}"
_SERVE = "import sys; del sys.path[0]; __import__('essaim._guest.native.serve')._guest.native.serve.run()"


def _tops(modules: Iterable[str]) -> set[str]:
    return {module.rstrip("?").partition(".")[0] for module in modules}


def _version(path: str) -> tuple[int, ...]:
    try:
        about = os.stat(path)
    except OSError:
        return ()
    return about.st_ino, about.st_mtime_ns, about.st_ctime_ns, about.st_size


def _grouped(units: dict[str, list[File]]) -> list[list[File]]:
    """Returns the files of each layer. A new distribution changes no layer except its own."""
    lengths = {name: sum(file.length for file in files) for name, files in units.items()}
    large = [name for name in sorted(units, key=lambda name: -lengths[name])[:_MOST_LARGE] if lengths[name] >= _LARGE_BYTES]
    groups: dict[str, set[File]] = {}
    for name, files in units.items():
        groups.setdefault(name if name in large else f"/{zlib.crc32(name.encode()) % _BUCKETS}", set()).update(files)
    return [sorted(groups[name]) for name in sorted(groups)]


class Environment:
    """Interpreter and packages of one `Swarm`, whose layers stay in `store`.

    The modules in `sent` are always sent. Each process imports those in `preload`, and then calls the `initializer`.
    """

    def __init__(self, store: _files.Store, sent: Sequence[str], preload: Sequence[str], initializer: Packed | None) -> None:
        self._store, self._preload, self._initializer = store, list(preload), initializer
        self._interpreter = interpreter.files()
        # Modules that calls need. Those that they need in turn are not among them until the layers are built.
        self._wanted = _tops(["essaim", "cloudpickle", *sent, *preload, *(initializer.modules if initializer else ())])
        self._included: set[str] = set()
        # Modules of this process that the latest layers lack.
        self.unsent: frozenset[str] = frozenset()
        self._packages, self._path = Packages([]), list[str]()
        # Versions of the folders of `sys.path`, and of the files and folders of the user's own modules.
        self._folders: dict[str, tuple[int, ...]] = {}
        self._own: dict[str, tuple[int, ...]] = {}
        # Texts with which the files among them were imported.
        self._sources: dict[str, bytes] = {}
        # Files of installed packages in the layers, by their paths, and the number of the imports that were compared with them.
        self._installed: dict[object, File] = {}
        self._imports = 0
        self._maps: weakref.WeakSet[Any] = weakref.WeakSet()
        self._layers: list[list[str]] = []
        # Layers of the latest success, their files, and the number of their settings, of which the last count.
        self._built: tuple[list[list[str]], set[File], int] = [], set(), 0
        self._settings: dict[str, Any] = {}
        # Processes keep the state of their calls, so no other `Swarm` may use them.
        self._token = secrets.token_hex(8)
        _files.delete_abandoned(folder := _files.folder("imports"))
        self._learned_path = folder / layers.key(*packages.search_path())
        # Modules that a call has lacked, by the module that has imported them.
        self._learned: dict[str, list[str]] = {}
        with contextlib.suppress(OSError, ValueError):
            self._learned = json.loads(self._learned_path.read_bytes())
        self._packed_bytes = 0

    def add_lacking(self, imports: Iterable[Sequence[str]]) -> None:
        """Notes modules that a call has lacked, each behind the module that has imported it."""
        for importer, module in imports:
            self._wanted.add(module)
            if importer not in ("__main__", "essaim") and module not in self._learned.setdefault(importer, []):
                self._learned[importer].append(module)
                # The next run then needs no second attempt. A damaged file costs only time.
                with contextlib.suppress(OSError):
                    self._learned_path.write_text(json.dumps(self._learned))

    def runner(self, modules: frozenset[str], options: Options, owner: object) -> dict[str, object]:
        """Returns the fields of a `JobRequest` for calls that need `modules`. `owner` is their map, if they have one."""
        self._wanted |= _tops(modules)
        # A file that is saved during a map does not change its remaining calls.
        has_changed = self._has_changed() if owner not in self._maps else not self._layers
        if has_changed or self._wanted - self._included - sys.stdlib_module_names:
            self._build()
        if owner is not None:
            self._maps.add(owner)
        libraries = [_TREE + SHARED, *filter(None, [options.env.get("LD_LIBRARY_PATH")])]
        environment = {
            "TZ": os.environ.get("TZ") or (f":{_TREE}/etc/localtime" if os.path.exists("/etc/localtime") else "UTC"),
            **{name: _TREE + path for name, path in interpreter.data().items()},
            # As in a pool, all processes agree on the hash of a text. Shuffles depend on that.
            "PYTHONHASHSEED": os.environ.get("PYTHONHASHSEED") or "1",
            **options.env,
            "PYTHONHOME": f"{_TREE}{sys.base_prefix}:{_TREE}{sys.base_exec_prefix}",
            "PYTHONPATH": _TREE + startup.FOLDER,
            "PYTHONDONTWRITEBYTECODE": "1",
            "LD_LIBRARY_PATH": ":".join(libraries),
        }
        native = {"command": interpreter.executable()[1:], "environment": self._layers, "variables": list(environment.items())}
        # The token would keep a later run from finding the results.
        argv = [*["-O"] * sys.flags.optimize, "-u", "-c", _SERVE, *([] if options.cache else [self._token])]
        return {
            "program": None,
            "argv": argv,
            "native": native,
            "data": self._initializer.files if self._initializer else frozenset(),
        }

    def _has_changed(self) -> bool:
        """True if `sys.path`, its modules, the user's own files or a newly imported one differ from those in the layers."""
        path, has_changed = packages.search_path(), False
        folders = {folder: _version(folder) for folder in path}
        if path != self._path or folders != self._folders:
            paths = packages.importable(path)
            has_changed = path != self._path or paths != self._packages.paths
            if has_changed:
                self._packages, self._layers = Packages(paths), []
            self._path, self._folders = path, folders
        origins = _imported.origins[self._imports :]
        self._imports += len(origins)
        if any([file] != list(layers.listed(file.path)) for file in filter(None, map(self._installed.get, origins))):
            self._layers = []
        imported = _imported.sources()
        is_reloaded = any(imported.get(file, source) != source for file, source in self._sources.items())
        return not self._layers or is_reloaded or any(_version(file) != version for file, version in self._own.items())

    def _build(self) -> None:
        # After an error, the next job tries again.
        self._layers = []
        known = self._packages
        wanted = self._wanted | packages.imported_by("__main__") | known.at_start()
        places, units = known.closure(wanted, self._learned)
        own = units.pop("", [])
        self._installed = {file.path: file for files in units.values() for file in files}
        roots = [root for place in places.values() for root in place.folders or () if not packages.is_installed(root)]
        folders = {*roots, *(os.path.dirname(file.path) for file in own if is_below(file.path, roots))}
        self._own = {path: _version(path) for path in folders} | {file.path: (*file.version, file.length) for file in own}
        # An edit counts from the next import of its module on, as in this process.
        self._sources = {path: source for path, source in _imported.sources().items() if path in self._own}
        own = [layers.generated(file.path, self._sources[file.path]) if file.path in self._sources else file for file in own]
        for path in interpreter.loaded_libraries():
            units[os.path.basename(path)] = list(layers.listed(path))
        libraries = Libraries([file for files in [self._interpreter, own, *units.values()] for file in files])
        base = sorted([*self._interpreter, *libraries.add(self._interpreter)])
        for files in [own, *(list(units[name]) for name in sorted(units))]:
            for library in libraries.add(files):
                units.setdefault(os.path.basename(library.path), []).append(library)
        groups = [list(map(libraries.adapted, files)) for files in [own, base, *_grouped(units)]]
        included = wanted | places.keys()
        settings = {
            "path": self._path,
            "prefix": sys.prefix,
            "hooks": known.hooks,
            "places": {module: tuple(places[module]) for module in sorted(places)},
            "unsent": sorted(known.names - included),
            "installed": sorted(known.installed),
            "preload": self._preload,
            "own": sorted(roots),
        }
        generated = [
            layers.generated(f"{startup.FOLDER}/sitecustomize.py", Path(startup.__file__).read_bytes()),
            # The dynamic linker never looks again at a folder that it has missed.
            layers.generated(f"{SHARED}/.empty", b""),
        ]
        initializer = [layers.generated(f"{startup.FOLDER}/initializer", self._initializer.data)] if self._initializer else []
        before = self._packed_bytes
        made = self._packed([generated, initializer, *groups, known.catalog()], settings)
        if self._packed_bytes != before:
            layers.delete_old()
        if sum(map(len, made)) > _MOST_PARTS:
            raise CannotSend("the packages that the calls need are too large to be sent", "use an environment with fewer")
        self.unsent = frozenset(known.names - included)
        self._wanted, self._included, self._layers = included, set(included), made

    def _packed(self, groups: list[list[File]], settings: dict[str, Any]) -> list[list[str]]:
        """Returns the layers with some groups of files. They begin with the latest ones, if all files of those stay."""
        files, (made, sent, number) = {file for group in groups for file in group}, self._built
        if not sent <= files or any(settings[name] != self._settings.get(name) for name in ["path", "hooks"]):
            made, sent, number = [], set(), 0
        elif files == sent and settings == self._settings:
            return made
        # A layer that is new as a whole is the same as in other runs.
        whole = [group for group in groups if sent.isdisjoint(group)]
        own = [layers.generated(f"{startup.FOLDER}/settings{number}", marshal.dumps(settings, 2))]
        new = [own, *whole, sorted(files.difference(sent, *whole))]
        made = made + [layer for group in new for layer in layers.pack(group, self._store, self._on_packing)]
        is_too_long = number and sum(map(len, made)) > _MOST_PARTS
        self._built, self._settings = (made, files, number + 1), {} if is_too_long else settings
        return self._packed(groups, settings) if is_too_long else made

    def _on_packing(self, length: int) -> None:
        if self._packed_bytes < _NOTICEABLE_BYTES <= self._packed_bytes + length:
            tell("packing your interpreter and its packages for other machines; later runs pack only what has changed")
        self._packed_bytes += length
