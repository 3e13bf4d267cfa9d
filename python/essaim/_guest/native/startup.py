"""Lets an interpreter in the tree import what the host can import, and notices the modules that were not sent.

This file is the tree's `sitecustomize.py`, so it also runs in the interpreters that a call starts. It must not import essaim.
"""

from __future__ import annotations

import importlib.machinery
import importlib.util
import marshal
import os
import site
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# Folder of this file in the tree.
FOLDER = "/.essaim"
# Absolute path of the tree.
tree = os.path.dirname(os.path.dirname(__file__))
# File with a line for each import of a module that was not sent: the importing module, and the imported one.
lacking = os.path.join(os.environ.get("ESSAIM_TMPDIR") or os.environ.get("TMPDIR", ""), ".essaim-lacking")
# Description of the host; see `_native/environment.py`.
settings: dict[str, Any] = {"read": 0}


class Lacking(BaseException):
    """Ends a call that needs a module that was not sent. An `ImportError` could make the call take another path."""


class _Finder:
    """Last finder of modules. It knows those of editable installs, and those that only the host has."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> importlib.machinery.ModuleSpec | None:
        if (top := name.partition(".")[0]) in settings["unsent"]:
            frame = sys._getframe(1)
            while frame.f_back and _package(frame.f_globals) in {*sys.stdlib_module_names, "_frozen_importlib", "essaim"}:
                frame = frame.f_back
            with open(lacking, "a") as file:
                file.write(f"{_package(frame.f_globals)} {top}\n")
            raise Lacking(top)
        if name not in settings["places"]:
            return None
        origin, folders = settings["places"][name]
        spec = (
            importlib.util.spec_from_file_location(name, tree + origin)
            if origin
            else importlib.machinery.ModuleSpec(name, None)
        )
        if spec:
            spec.submodule_search_locations = folders and [tree + folder for folder in folders]
        return spec


def _package(variables: dict[str, Any]) -> str:
    return str(variables.get("__name__")).partition(".")[0]


def refresh() -> bool:
    """Reads the settings that have come with further layers. Returns true if there are any."""
    before = settings["read"]
    while os.access(path := f"{tree}{FOLDER}/settings{settings['read']}", os.F_OK):
        with open(path, "rb") as file:
            settings.update(marshal.load(file), read=settings["read"] + 1)
    return bool(settings["read"] > before)


def _start() -> None:
    refresh()
    # A call may change `TMPDIR`.
    os.environ["ESSAIM_TMPDIR"] = os.path.dirname(lacking)
    sys.prefix = sys.exec_prefix = tree + settings["prefix"]
    path = [tree + folder for folder in settings["path"]]
    sys.path[:] = path
    for hook in settings["hooks"]:
        site.addpackage(*os.path.split(tree + hook), set())
    # The hooks have added folders of the host.
    sys.path[:] = path
    sys.meta_path.append(_Finder())


if __name__ == "sitecustomize":
    _start()
