r"""Paths of a host with Windows, as the sandbox has them: `C:\in` is `/C:/in`, and `\\server\share` is `/UNC:/server/share`."""

from __future__ import annotations

import functools
import os
import re
from collections.abc import Callable
from typing import Any, TypeVar

T = TypeVar("T")

# Pattern of the beginning of an absolute path in the sandbox.
_ROOT = r"/([A-Z]|UNC):(/|\Z)"


def has_root(path: str) -> bool:
    """True if a path in the sandbox begins with a drive or a server."""
    return ":" in path and bool(re.match(_ROOT, path))


def to_guest(path: str) -> str:
    """Returns the path in the sandbox for a path of Windows. Leaves a path of the sandbox as it is."""
    path = path.replace("\\\\?\\UNC\\", "\\\\").removeprefix("\\\\?\\")
    if path.startswith("\\\\"):
        path = f"/UNC:{path[1:]}"
    elif re.match(r"[A-Za-z]:[/\\]", path):
        path = f"/{path[0].upper()}{path[1:]}"
    return path.replace("\\", "/")


def to_host(path: str) -> str:
    """Returns the path of Windows for a path in the sandbox."""
    if root := re.match(_ROOT, path):
        path = ("//" if root[1] == "UNC" else f"{root[1]}:/") + path[root.end() :]
    return path.replace("/", "\\")


def _translated(path: object) -> object:
    return to_guest(path) if isinstance(path, str) else path


def _call(function: Callable[..., T], count: int, /, *args: Any, **kwargs: Any) -> T:
    kwargs |= {name: _translated(kwargs[name]) for name in kwargs.keys() & {"file", "path", "src", "dst"}}
    return function(*map(_translated, args[:count]), *args[count:], **kwargs)


def accepting(function: Callable[..., T]) -> Callable[..., T]:
    """Returns a function that also accepts the paths of Windows."""
    count = 2 if function.__name__ in ("link", "rename", "replace", "symlink") else 1
    return functools.update_wrapper(functools.partial(_call, function, count), function)


def install() -> None:
    """Lets the functions that `paths.py` does not watch accept the paths of Windows. `os.path` and pathlib call `fspath`."""
    for name in vars(os).keys() & set("chdir chmod fspath link lstat mkdir readlink rmdir symlink truncate utime".split()):
        vars(os)[name] = accepting(vars(os)[name])
    vars(os.path)["normpath"] = accepting(os.path.normpath)
