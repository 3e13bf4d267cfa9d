"""Finds the modules that this process can import, their files, and the other modules that they need.

A module here is one at the top level, such as `numpy`. The result need not be complete: a call that imports a further module
is repeated with it.
"""

from __future__ import annotations

import contextlib
import csv
import functools
import importlib.util
import itertools
import os
import re
import sys
import types
from collections.abc import Iterable, Iterator, Mapping
from importlib.machinery import all_suffixes
from pathlib import Path
from typing import NamedTuple

from .. import _secrets
from .._errors import tell
from . import interpreter, layers
from .layers import File

# Total length of the data files in a package of the user from which on only its code is sent, in bytes.
_OWN_DATA_BYTES = 64 << 20
_CODE = tuple(all_suffixes())
_METADATA = (".dist-info", ".egg-info")
# Imports that run with their module. Those in functions may never run.
_IMPORT = re.compile(rb"^(?:try:\s+)?(?:import|from) (\w+)", re.MULTILINE)
_REQUIREMENT = re.compile(r"^Requires-Dist: *([\w.-]+)(.*)", re.MULTILINE)


class Place(NamedTuple):
    """File of a module, and the folders of its submodules. A namespace package has no file."""

    origin: str | None
    folders: list[str] | None


def is_installed(path: str) -> bool:
    """True if a path belongs to an installed package, and not to the user's own code."""
    return "/site-packages/" in path or "/dist-packages/" in path


def search_path() -> list[str]:
    """Returns `sys.path`, with absolute paths."""
    return list(dict.fromkeys(os.path.abspath(folder) for folder in sys.path if isinstance(folder, str)))


def place(module: str) -> Place | None:
    """Returns where a module is, unless it is missing or belongs to the interpreter."""
    try:
        spec = importlib.util.find_spec(module) if module != "__main__" else None
    except (ImportError, ValueError):
        return None
    if not spec or not (spec.has_location or spec.submodule_search_locations):
        return None
    origin = os.path.abspath(spec.origin) if spec.has_location and spec.origin else None
    folders = [os.path.abspath(folder) for folder in spec.submodule_search_locations or ()]
    if os.path.dirname((folders or [str(origin)])[0]) in interpreter.STANDARD:
        return None
    return Place(origin, folders or None)


def _normalized(distribution: str) -> str:
    return re.sub(r"[-_.]+", "_", distribution).lower()


def _text(path: str) -> str:
    try:
        return Path(path).read_text(errors="replace")
    except OSError:
        return ""


class Distribution:
    """Something that pip has installed. `folder` has its metadata."""

    def __init__(self, folder: str) -> None:
        self.folder, self.name = folder, _normalized(os.path.splitext(os.path.basename(folder))[0].partition("-")[0])

    @functools.cached_property
    def entries(self) -> set[str]:
        """Paths of the distribution, from its folder of `sys.path` on: a name there, or a file outside of it."""
        lines = _text(f"{self.folder}/RECORD").splitlines()
        paths = [next(csv.reader([line]))[0] if line[0] == '"' else line.partition(",")[0] for line in lines if line]
        found = {path if path.startswith("../") else path.partition("/")[0] for path in paths if "../bin/" not in path}
        return {os.path.basename(self.folder), *found} - {"__pycache__", "", ".", ".."}

    @functools.cached_property
    def modules(self) -> set[str]:
        """Names of the distribution's modules. An editable one has only a hook among its files."""
        names = {entry.partition(".")[0] for entry in self.entries if "." not in entry or entry.endswith(_CODE)}
        names = {name for name in names if "editable" not in name}
        return set(filter(str.isidentifier, {*names, *_text(f"{self.folder}/top_level.txt").split()} or {self.name}))

    def requirements(self) -> list[str]:
        """Returns the names of the distributions that this one requires without any extra."""
        found = _REQUIREMENT.findall(_text(f"{self.folder}/METADATA").partition("\n\n")[0])
        return [_normalized(name) for name, rest in found if "extra" not in rest]


def _is_package(folder: str) -> bool:
    """True if a folder has code. Python would also import a folder of data, as a namespace package."""
    if is_installed(folder) or os.path.exists(f"{folder}/__init__.py"):
        return os.path.isdir(folder)
    with contextlib.suppress(OSError), os.scandir(folder) as entries:
        return any(entry.name.endswith(_CODE) for entry in itertools.islice(entries, 200))
    return False


def importable(folders: Iterable[str]) -> list[str]:
    """Returns the paths of the modules, of the metadata and of the `.pth` files in some folders."""
    found = []
    for folder in folders:
        with contextlib.suppress(OSError):
            for name in sorted(os.listdir(folder)) if folder not in interpreter.STANDARD else ():
                path = os.path.join(folder, name)
                is_hook = name.endswith(".pth") and is_installed(path)
                is_package = name.isidentifier() and name != "__pycache__" and _is_package(path)
                found += [path] if is_hook or is_package or name.endswith((*_CODE, *_METADATA)) else []
    return found


class Packages:
    """Modules and distributions with the `paths` that `importable` has returned."""

    def __init__(self, paths: list[str]) -> None:
        self.paths = paths
        self._all = [Distribution(path) for path in paths if path.endswith(_METADATA)]
        self._by_name = {one.name: one for one in reversed(self._all)}
        self._owners: dict[str, list[Distribution]] = {}
        for distribution in self._by_name.values():
            for module in distribution.modules:
                self._owners.setdefault(module, []).append(distribution)
        # The hooks of editable installs look for paths of this machine. The guest knows where their modules are.
        self.hooks = [path for path in paths if path.endswith(".pth") and "editable" not in os.path.basename(path)]
        names = {os.path.basename(path).partition(".")[0]: path for path in paths if not path.endswith((".pth", *_METADATA))}
        self.installed = {name for name, path in names.items() if is_installed(path)}
        self.names = set(filter(str.isidentifier, {*names, *self._owners})) - {"__main__", "sitecustomize", "usercustomize"}

    def catalog(self) -> list[File]:
        """Returns the files by which calls find the versions and the plugins of all distributions, and the `.pth` files."""
        paths = [f"{one.folder}/{name}" for one in self._all for name in ["METADATA", "PKG-INFO", "entry_points.txt"]]
        return [file for path in [*paths, *self.hooks] for file in layers.listed(path)]

    def at_start(self) -> set[str]:
        """Returns the modules that `.pth` files have imported, and those that hide a module of the standard library."""
        words = {word for hook in self.hooks for word in re.findall(r"\w+", _text(hook))}
        return self.names & ((words & sys.modules.keys()) | sys.stdlib_module_names)

    def closure(
        self, modules: Iterable[str], learned: Mapping[str, list[str]]
    ) -> tuple[dict[str, Place], dict[str, list[File]]]:
        """Returns the places of some modules and of those that they need, and their files by distribution.

        `learned` has further modules that a module has imported in earlier calls. The files of the user have the name "".
        """
        places: dict[str, Place] = {}
        files: dict[str, set[File]] = {}
        left, seen = set(modules), set[object]()
        while left:
            seen.add(module := left.pop())
            if module in sys.stdlib_module_names - self.names or not (found := place(module)):
                continue
            places[module] = found
            left.update(learned.get(module, ()), imported_by(module))
            owners = self._owners.get(module, [])
            for root in found.folders or [str(found.origin)]:
                if is_installed(root) or module == "essaim":
                    name = min((one.name for one in owners), default=module)
                    files.setdefault(name, set()).update(_files_of(root))
                else:
                    files.setdefault("", set()).update(own := _own_files(root))
                    left.update(_imports(own))
            # A hook such as `_distutils_hack` does not need its distribution.
            for owner in set(owners) - seen if not module.startswith("_") else ():
                seen.add(owner)
                left.update(
                    owner.modules, *(self._by_name[one].modules for one in owner.requirements() if one in self._by_name)
                )
                parent = os.path.dirname(owner.folder)
                for entry in owner.entries - owner.modules:
                    if not entry.endswith(".pth") and not (entry.endswith(_CODE) and "/" not in entry):
                        files.setdefault(owner.name, set()).update(layers.listed(os.path.normpath(f"{parent}/{entry}")))
            left -= seen
        return places, {name: sorted(group) for name, group in files.items()}


def imported_by(package: str) -> set[str]:
    """Returns the modules that the loaded parts of a package have imported, or from which they have classes and functions."""
    found = set()
    for name, module in sys.modules.copy().items():
        # Any other access could load a lazy module.
        is_part = name.partition(".")[0] == package and issubclass(type(module), types.ModuleType)
        for value in list(object.__getattribute__(module, "__dict__").values()) if is_part else ():
            if issubclass(type(value), types.ModuleType):
                found.add(object.__getattribute__(value, "__dict__").get("__name__"))
            elif issubclass(type(value), (type, types.FunctionType)):
                found.add(getattr(value, "__module__", None))
    return {name.partition(".")[0] for name in found if isinstance(name, str)}


def _files_of(root: str, is_own: bool = False) -> Iterator[File]:
    """Returns the files of a module, or the ZIP archive that contains it."""

    def is_wanted(path: str) -> bool:
        # Hidden files, such as `.env`, may contain secrets.
        is_private = is_own and (os.path.basename(path).startswith(".") or os.path.exists(f"{path}/pyvenv.cfg"))
        return not is_private and not path.endswith("/essaim/interpreter")

    archives = [] if os.path.exists(root) else [str(one) for one in Path(root).parents if one.is_file()]
    files = list(layers.listed(archives[0] if archives else root, is_wanted))
    secrets = _secrets.among_files(file.path for file in files if is_own and not file.path.endswith((".py", ".pyc")))
    return (file for file in files if file.path not in secrets)


def _own_files(root: str) -> list[File]:
    found = list(_files_of(root, is_own=True))
    code = [file for file in found if file.path.endswith(_CODE) or file.path == root]
    if sum(file.length for file in found) - sum(file.length for file in code) <= _OWN_DATA_BYTES:
        return found
    _tell_once(f"only the code in {root} is sent, because its data is large\n  hint: name the data in Swarm(files=[…])")
    return code


_tell_once = functools.cache(tell)


def _imports(files: Iterable[File]) -> Iterator[str]:
    for file in files:
        with contextlib.suppress(OSError):
            if file.path.endswith(".py"):
                yield from map(bytes.decode, _IMPORT.findall(Path(file.path).read_bytes()))
