"""Finds the shared libraries that machine code needs, and their places in the tree. Workers have only their glibc.

A library that a file finds from its own folder (`$ORIGIN`) on keeps its path. The others share one folder, which is in
`LD_LIBRARY_PATH`. The dynamic linker searches that before a file's RUNPATH, but after its RPATH. So where the shared folder
would hide a file's own library, the RUNPATH of the file becomes an RPATH. `crates/run/src/software/libraries.rs` does the same.
"""

from __future__ import annotations

import functools
import os
import re
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from .. import _files
from .._errors import SwarmError, tell
from . import elf, interpreter, layers
from .layers import File

# Shared folder in the tree.
SHARED = "/.essaim/lib"
# Libraries that must fit the worker: those of glibc, and the drivers of graphics cards.
_OF_WORKER = re.compile(r"(ld-linux.*|ld64|lib(c|m|dl|rt|pthread|util|resolv|anl|mvec|cuda|nvidia-.*))\.so.*|libnsl\.so\.1")
# Line of `ldd`: the name by which a library is needed, unless that is its path, and the path.
_NEEDED = re.compile(r"\t(?:(.+) => )?(/.+) \(0x")
# Number of the files for one run of `ldd`.
_AT_ONCE = 500


class Libraries:
    """Libraries of one tree, which has the `present` files without them."""

    def __init__(self, present: Sequence[File]) -> None:
        self._paths = {file.path for file in present}
        # Paths here of the libraries in the shared folder, by their names.
        self._shared: dict[str, str] = {}
        # Names of those that each file needs.
        self._needs: dict[str, set[str]] = {}
        self._program = interpreter.executable()
        self._search = functools.cache(elf.search)
        self._real = functools.cache(os.path.realpath)

    def add(self, files: Sequence[File]) -> list[File]:
        """Returns the further files that the machine code among `files` needs. The interpreter has to come first."""
        code = [file for file in files if file.path == self._program]
        code += [file for file in files if interpreter.MACHINE_CODE.search(file.path)]
        added: list[File] = []
        for user, needed in _needed(code).items():
            folders = self._nearby(user)
            self._needs.setdefault(user, set())
            for name, source in needed:
                path = self._own_place(name, source, folders)
                if path:
                    folders += self._nearby(path)
                    self._needs.setdefault(path, set())
                else:
                    path = f"{SHARED}/{name}"
                    source = self._share(name, source, user)
                if path not in self._paths:
                    # A library that comes again with its own distribution has to be the same `File`.
                    is_in_place = self._real(path) == self._real(source)
                    added += layers.listed(path if is_in_place else self._real(source), path=path)
                    self._paths.add(path)
        return added

    def adapted(self, file: File) -> File:
        """Returns a file as it travels, once all libraries have been added."""
        if file.path not in self._needs or not (runpath_at := self._search(file.path).runpath_at):
            return file
        hidden = {
            name: own
            for folder in reversed(self._nearby(file.path))
            for name, shared in self._shared.items()
            if (own := f"{folder}/{name}") in self._paths and self._real(own) != self._real(shared)
        }
        # Here, too, `LD_LIBRARY_PATH` may hide a library.
        wanted = hidden.keys() & self._needs[file.path]
        if wanted == hidden.keys():
            return file
        for name in wanted:
            _warn(self._shared[name], hidden[name])
        return file._replace(runpath_at=runpath_at)

    def _nearby(self, path: str) -> list[str]:
        """Returns the folders that a file searches from its own on."""
        folders = [folder for folder in self._search(path).folders if folder.startswith("$ORIGIN")]
        return [os.path.normpath(folder.replace("$ORIGIN", os.path.dirname(path))) for folder in folders]

    def _own_place(self, name: str, source: str, folders: list[str]) -> str | None:
        """Returns the path in the tree of a library that is needed by its path, or found in one of the `folders`."""
        if not name or "/" in name:
            return os.path.normpath(source)
        parent = self._real(os.path.dirname(source))
        # All modules share the libraries that the interpreter brings.
        if parent == self._real(f"{sys.base_prefix}/lib"):
            return None
        return next((f"{folder}/{name}" for folder in folders if self._real(folder) == parent), None)

    def _share(self, name: str, source: str, user: str) -> str:
        """Notes that the file `user` needs a library in the shared folder. Returns the path here of the one that it gets."""
        # A module of pip in an environment of conda gets the library that the interpreter brings, unless it names another.
        brought = f"{sys.base_prefix}/lib/{name}"
        is_named = self._real(os.path.dirname(source)) in map(self._real, self._search(user).folders)
        if not is_named and "-packages/" not in source and os.path.isfile(brought):
            source = brought
        shared = self._shared.setdefault(name, source)
        # A process loads one library per name, so those of the interpreter serve all modules here, too.
        if self._real(shared) != self._real(source) and name not in self._needs[self._program]:
            _warn(source, shared)
        self._needs[user].add(name)
        return shared


@functools.cache
def _warn(wanted: str, given: str) -> None:
    hint = "name the folder of the right one in LD_LIBRARY_PATH, so that all modules use it, here and in calls"
    tell(f"calls get the library {given} instead of {wanted}, which has the same name\n  hint: {hint}")


def _needed(code: Sequence[File]) -> dict[str, list[tuple[str, str]]]:
    """Returns the names and the paths of the libraries of each file, in the order in which they are loaded."""
    found: dict[str, list[tuple[str, str]]] = {file.path: [] for file in code}
    if not code:
        return found

    def ask(folder: Path) -> None:
        _files.write(folder / "ldd", _ldd(list(found)))

    search = os.environ.get("LD_LIBRARY_PATH"), *map(tuple, layers.listed("/etc/ld.so.cache"))
    answer = layers.cached(layers.key("ldd", search, *map(tuple, code)), ask) / "ldd"
    libraries: list[tuple[str, str]] = []
    for line in os.fsdecode(answer.read_bytes()).splitlines():
        libraries = found.get(line.removesuffix(":"), libraries)
        if (match := _NEEDED.match(line)) and not _OF_WORKER.fullmatch(os.path.basename(match[2])):
            libraries.append((match[1] or "", match[2]))
    return found


def _ldd(paths: list[str]) -> bytes:
    environment = {name: value for name, value in os.environ.items() if name != "LD_PRELOAD"}
    environment["PATH"] = f"{environment.get('PATH', '')}:{os.defpath}"
    answer = b""
    try:
        for at in range(0, len(paths), _AT_ONCE):
            # A single file gets no heading. The status is not 0 if a file only has the name of a library.
            answer += os.fsencode(f"{paths[at]}:\n")
            answer += subprocess.run(["ldd", *paths[at : at + _AT_ONCE]], capture_output=True, env=environment).stdout
    except OSError as error:
        raise SwarmError(f"cannot run ldd: {error.strerror}", "install it; it is a part of glibc") from None
    return answer
