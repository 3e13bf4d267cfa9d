"""Results of native calls. A path in the worker's working folder arrives as the host's path for which it stands."""

from __future__ import annotations

import os
import pathlib
import re
from typing import Any

from .. import main, notices, rebuild
from ..paths import Places
from . import definitions

# Number of the first bytes of a result in which paths are looked for.
_SEARCHED_BYTES = 1 << 20
_NO_FOLDER = (
    "a result contains a path in the working folder of the worker, as from `os.getcwd` or `abspath`\n"
    "  hint: with the option `files` or `outputs`, it arrives as the path here"
)


def _on_host(text: str) -> str:
    return text.replace(f"{rebuild.root}/", "/").replace(rebuild.root, "/")


class _PathPickler(definitions.ResultPickler):
    """Pickler that changes paths. The host takes each persistent identifier for the object itself."""

    def persistent_id(self, value: object) -> object:
        is_path = type(value) in (str, pathlib.PosixPath, pathlib.PurePosixPath) and rebuild.root in str(value)
        return type(value)(_on_host(str(value))) if is_path else None  # type: ignore[call-arg]


class Output(main.Output):
    """Results of a batch that works in `places`."""

    def __init__(self, as_pickles: bool, places: Places) -> None:
        super().__init__(as_pickles, definitions.ResultPickler)
        self._has_folder = bool(places.files or places.outputs)
        # Some versions of Python pickle a path as a list of its names.
        self._search = re.compile(b".{1,4}".join(map(re.escape, os.fsencode(rebuild.root).split(b"/")[-3:])), re.DOTALL).search

    def value(self, value: object, is_last: bool) -> Any:
        tree = super().value(value, is_last)
        if self._as_pickles and tree[0] == "pickle" and self._search(self.buffers[-1][:_SEARCHED_BYTES]):
            self._note()
            (other := main.Output(True, _PathPickler)).value(value, is_last)
            self.buffers[-1:] = other.buffers
        return tree

    def with_host_paths(self, values: list[object]) -> list[object]:
        """Changes the paths among the results that are plain texts, which `value` does not get."""
        for position, value in enumerate(values):
            if type(value) is str and rebuild.root in value:
                notices.State.call, values[position] = position, _on_host(value)
                self._note()
        notices.State.call = -1
        return values

    def _note(self) -> None:
        if not self._has_folder:
            notices.differs(_NO_FOLDER)
