"""Results of native calls. A path in the worker's working folder or tree arrives as the host's path for which it stands."""

from __future__ import annotations

import os
import pathlib
import re
import sys
from typing import Any

from .. import main, notices, rebuild
from ..paths import Places
from . import definitions

# Number of the first bytes of a result in which paths are looked for.
_SEARCHED_BYTES = 1 << 20
_NO_FOLDER = (
    "a result contains a path in the call's working folder, as from `os.getcwd` or `abspath`\n"
    "  hint: with the option `files` or `outputs`, it arrives as the path here"
)
_HIDDEN = "a result contains a path of its machine, as from `__file__` or `abspath`\n  hint: return it as a `str` or a `Path`"


def _roots() -> list[str]:
    """Returns the folders that stand for the host's root folder: that of `files`, and that of the modules."""
    return [rebuild.root, sys.modules["sitecustomize"].tree]


def _on_host(text: str) -> str:
    for root in _roots():
        text = text.replace(f"{root}/", "/").replace(root, "/")
    return text


class _PathPickler(definitions.ResultPickler):
    """Pickler that changes paths. The host takes each persistent identifier for the object itself."""

    def persistent_id(self, value: object) -> object:
        is_path = type(value) in (str, pathlib.PosixPath, pathlib.PurePosixPath) and _on_host(str(value)) != str(value)
        return type(value)(_on_host(str(value))) if is_path else None  # type: ignore[call-arg]


class Output(main.Output):
    """Results of a batch that works in `places`."""

    def __init__(self, as_pickles: bool, places: Places) -> None:
        super().__init__(as_pickles, definitions.ResultPickler)
        self._has_folder = bool(places.files or places.outputs)
        # Some versions of Python pickle a path as a list of its names.
        patterns = (b".{1,4}".join(map(re.escape, os.fsencode(root).split(b"/")[-3:])) for root in _roots())
        self._searches = [re.compile(pattern, re.DOTALL).search for pattern in patterns]

    def _found(self) -> list[bool]:
        """Returns for each of the `_roots` if the last pickle contains it."""
        return [any(map(search, self.buffers[-1].start(_SEARCHED_BYTES))) for search in self._searches]

    def value(self, value: object, is_last: bool) -> Any:
        tree = super().value(value, is_last)
        if self._as_pickles and tree[0] == "pickle" and any(found := self._found()):
            self._note(found[0])
            (other := main.Output(True, _PathPickler)).value(value, is_last)
            self.buffers[-1:] = other.buffers
            # An error may name any file.
            if any(self._found()) and not isinstance(value, BaseException):
                notices.differs(_HIDDEN)
        return tree

    def with_host_paths(self, values: list[object]) -> list[object]:
        """Changes the paths among the results that are plain texts, which `value` does not get."""
        root, tree = _roots()
        for position, value in enumerate(values):
            if type(value) is str and (root in value or tree in value):
                notices.State.call, values[position] = position, _on_host(value)
                self._note(root in value)
        notices.State.call = -1
        return values

    def _note(self, is_in_folder: bool) -> None:
        if is_in_folder and not self._has_folder:
            notices.differs(_NO_FOLDER)
