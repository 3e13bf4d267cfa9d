"""List of the jobs of one map on the disk, by which another process can collect the results.

The first line describes the map. Each further line names a job of the node, and the calls in each of its chunks, or the
calls whose files were saved. All are JSON. The process that follows the map locks the file.
"""

from __future__ import annotations

import contextlib
import itertools
import json
from collections.abc import Iterable
from pathlib import Path
from typing import IO

from . import _files, _system
from ._errors import SwarmError

# Fields of a map's description. A file without them is damaged.
DESCRIPTION = set("allow_pickle calls files function graphs home id keeps_files native outputs swarm time".split())
# Maximum number of characters of a line. That of a job with 100,000 chunks has about two million.
_LINE_LENGTH = 64 << 20


class Journal:
    """Locked journal of a map."""

    def __init__(self, path: Path, file: IO[str]) -> None:
        self._path, self._file = path, file

    @classmethod
    def create(cls, id: str, description: dict) -> Journal:
        path = _files.folder("maps") / id
        with _files.writing(path):
            journal = cls(path, path.open("x", encoding="utf-8", newline=""))
        _system.try_lock(journal._file.fileno())
        journal._append(description)
        return journal

    @classmethod
    def open(cls, id: str) -> Journal:
        """Opens the journal of a map that no process follows. `id` may be the beginning of its identifier."""
        found = [path for path in _paths() if path.name.startswith(id)]
        if len(found) != 1:
            message = f"{'several maps begin with' if found else 'this machine has no unfinished map'} {id!r}"
            raise SwarmError(message, "swarm.jobs() lists the maps that can be attached")
        journal = cls(found[0], found[0].open("r+", encoding="utf-8", newline=""))
        if not _system.try_lock(journal._file.fileno()):
            journal.close()
            raise SwarmError(f"another Swarm follows the map {id!r}", "read its results there, or end that process")
        return journal

    def add(self, job: str, batches: list[range], tokens: Iterable[str]) -> None:
        """Notes a job, and the classes that were sent so far."""
        self._append({"job": job, "batches": [[numbers.start, numbers.stop] for numbers in batches], "classes": list(tokens)})

    def add_saved(self, numbers: range) -> None:
        """Notes that the files of some calls were saved. They must not be appended twice."""
        self._append({"saved": numbers.start})

    def _append(self, entry: dict) -> None:
        # With a full disk, the map can go on. `attach` reports the calls that it does not find.
        with contextlib.suppress(OSError):
            # A job can start after the end of its map.
            if not self._file.closed:
                print(json.dumps(entry), file=self._file, flush=True)

    def read(self) -> tuple[dict, list[tuple[str, list[range]]]]:
        """Returns the description of the map with the tokens of its `classes`, and its jobs with their batches.

        The description also lists the first calls of the batches whose files were `saved`.
        """
        entries = _entries(self._file)
        if not entries or not DESCRIPTION <= entries[0].keys():
            raise SwarmError(f"the file {self._path} is damaged", "delete it, and run the map again")
        jobs, saved = [entry for entry in entries if "job" in entry], [entry["saved"] for entry in entries if "saved" in entry]
        description = entries[0] | {"classes": jobs[-1]["classes"] if jobs else [], "saved": saved}
        return description, [(entry["job"], [range(*pair) for pair in entry["batches"]]) for entry in jobs]

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self._file.close()

    def delete(self) -> None:
        # Windows deletes no open file. An empty journal is not listed, although its lock is free.
        with contextlib.suppress(OSError, ValueError):
            self._file.truncate(0)
        self.close()
        with contextlib.suppress(OSError):
            self._path.unlink()


def _entries(file: IO[str]) -> list[dict]:
    entries, lines = [], iter(lambda: file.readline(_LINE_LENGTH), "")
    # A crash may have cut off the last line.
    with contextlib.suppress(ValueError):
        entries.extend(itertools.takewhile(lambda entry: isinstance(entry, dict), map(json.loads, lines)))
    return entries


def _paths() -> list[Path]:
    _files.delete_abandoned(folder := _files.folder("maps"))
    return list(folder.iterdir())


def abandoned() -> list[dict]:
    """Returns the descriptions of the maps that no process follows."""
    found = []
    for path in _paths():
        with contextlib.suppress(OSError), path.open(encoding="utf-8") as file:
            if _system.try_lock(file.fileno()):
                found += _entries(file)[:1]
    return found
