"""Fonts, styles and settings of matplotlib.

matplotlib opens them as files beside its code, but the interpreter has them in an archive. An image keeps no files, neither
written nor open ones. So they are read from memory.
"""

import builtins
import importlib
import io
import os
import zipfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

_HOME = "/essaim/matplotlib"
_DATA = f"{_HOME}/mpl-data/"


def load(matplotlib: Any, execute: Callable[[], None]) -> None:
    """Runs the code of the package `matplotlib`, and lets it find its files."""
    archive = zipfile.ZipFile(io.BytesIO(matplotlib.__loader__.get_data(f"{matplotlib.__path__[0]}/mpl-data.zip")))
    members = {_DATA + name: name for name in archive.namelist()}
    # `paths.py` watches these functions, and must see who calls them.
    opening, asking = vars(builtins.open), vars(os.stat)
    open_file, stat = opening["_function"], asking["_function"]

    def member(path: object) -> str | None:
        return members.get(str(path)) if isinstance(path, (str, Path)) else None

    def open_member(file: Any, mode: str = "r", *args: Any, **kwargs: Any) -> Any:
        if not (name := member(file)):
            return open_file(file, mode, *args, **kwargs)
        content = io.BytesIO(archive.read(name))
        content.name = os.fspath(file)
        return content if "b" in mode else io.TextIOWrapper(content, "utf-8")

    # The modules that list folders are imported at once, while these empty files exist.
    for path in map(Path, members):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()
    opening["_function"] = open_member
    asking["_function"] = lambda path, **options: stat(matplotlib.__loader__.archive if member(path) else path, **options)
    os.environ.setdefault("MPLCONFIGDIR", _HOME)
    matplotlib.__file__ = f"{_HOME}/__init__.py"
    execute()
    for name in ["font_manager", "style"]:
        importlib.import_module(f"matplotlib.{name}")
