"""Links that lead machine code and other programs from the absolute paths of the host into the scratch folder.

A link takes the place of the first missing part of a path. That is possible in a private /tmp, and in the root folder that
`crates/os/src/unix/native/root.rs` makes. The links there cannot be removed, and lead nowhere once their files are gone.
Further links lead there from the home folder of the process, which has another path than that of the host.
"""

from __future__ import annotations

import contextlib
import filecmp
import os
from collections.abc import Iterator
from pathlib import PurePosixPath

from ..paths import is_below

# Functions that `files.py` does not replace.
_lstat, _listdir, _mkdir, _readlink, _unlink = os.lstat, os.listdir, os.mkdir, os.readlink, os.unlink
_MARK = "/.essaim-root"


def about(path: str) -> os.stat_result | None:
    """Returns the attributes of a file, a folder or a link, if there is one."""
    try:
        return _lstat(path)
    except (OSError, ValueError):
        return None


class Links:
    """Links of a process with the folders `scratch` and `temporary`."""

    def __init__(self, scratch: str, temporary: str) -> None:
        self._scratch, self._root = scratch, about(_MARK)
        self._has_tmp = (tmp := about("/tmp")) is not None and os.path.samestat(tmp, _lstat(temporary))
        self.made: set[str] = set()
        self.at_home: set[str] = set()
        # Versions of each sent file and of this machine's at their latest comparison, and true if they have differed.
        self._compared: dict[str, tuple[tuple[int, int], bool]] = {}

    def _is_in_tmp(self, path: str) -> bool:
        """True if a path is in a /tmp that only this process has."""
        return self._has_tmp and is_below(path, ["/tmp"])

    def _is_private(self, folder: str) -> bool:
        is_in_root = self._root is not None and _lstat(folder).st_dev == self._root.st_dev
        return is_in_root or self._is_in_tmp(folder)

    def add(self, path: str) -> bool:
        """Lets a path of the host lead into the scratch folder. Returns false if that is not possible for all of it."""
        with contextlib.suppress(OSError):
            for part in [*map(str, reversed(PurePosixPath(path).parents)), path]:
                if part in self.made:
                    return True
                if not about(part) and self._is_private(os.path.dirname(part)):
                    os.symlink(self._scratch + part, part)
                    self.made.add(part)
                    return True
            for name in _listdir(self._scratch + path) if self._is_private(path) else ():
                self.add(f"{path}/{name}")
        return False

    def add_at_home(self, path: str, theirs: str, ours: str) -> None:
        """Lets `ours`, the home folder of the process, lead to the part of a path that is in `theirs`, that of the host."""
        with contextlib.suppress(OSError):
            if is_below(theirs, [path]):
                # The hidden entries are the caches of the process.
                inside = [f"{theirs}/{name}" for name in _listdir(self._scratch + theirs) if not name.startswith(".")]
            elif not is_below(path, [theirs]) or is_below(link := ours + path.removeprefix(theirs), self.at_home):
                return
            elif about(link):
                inside = [f"{path}/{name}" for name in _listdir(self._scratch + path)]
            else:
                for folder in map(str, reversed(PurePosixPath(link).parents)):
                    if not about(folder):
                        _mkdir(folder)
                os.symlink(self._scratch + path, link)
                return self.at_home.add(link)
            for entry in inside:
                self.add_at_home(entry, theirs, ours)

    def clear(self) -> None:
        """Removes the links in /tmp and in the home folder. What a call has put in the place of one stays."""
        for link in [*filter(self._is_in_tmp, self.made), *self.at_home]:
            self.made.discard(link)
            self.at_home.discard(link)
            with contextlib.suppress(OSError):
                if _readlink(link):
                    _unlink(link)

    def mistaken(self, path: str) -> Iterator[str]:
        """Returns the sent files at or below a path in whose places machine code finds others, which this machine has."""
        with contextlib.suppress(OSError):
            if os.path.isdir(sent := self._scratch + path):
                for name in _listdir(path):
                    yield from self.mistaken(f"{path}/{name}")
                return
            versions = _lstat(sent).st_ctime_ns, _lstat(path).st_ctime_ns
            if path not in self._compared or self._compared[path][0] != versions:
                # All sent files have the same time, and `files.py` leaves such a path as it is.
                filecmp.clear_cache()
                self._compared[path] = versions, not filecmp.cmp(sent, f"/proc/self/root{path}", shallow=False)
            if self._compared[path][1]:
                yield path
