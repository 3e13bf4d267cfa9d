"""Files that stay open for writing from batch to batch, such as logs. The worker removes the files of each batch."""

from __future__ import annotations

import contextlib
import fcntl
import os
import stat
from collections.abc import Iterator
from typing import NamedTuple

from ..paths import is_below


class _Open(NamedTuple):
    """Open file as it was at the end of a batch. `own` is a descriptor of it that no call closes."""

    path: str
    appends: bool
    own: int
    about: os.stat_result


# Open files by the descriptors of the calls.
_kept: dict[int, _Open] = {}


def reopen() -> Iterator[str]:
    """Leads the descriptors that append to the files of the present batch. Returns the paths of these files."""
    for number, kept in _kept.items():
        # `lost` reports a file that cannot be opened.
        with contextlib.suppress(OSError):
            if kept.appends and os.path.samestat(os.fstat(number), kept.about):
                os.makedirs(os.path.dirname(kept.path), exist_ok=True)
                new = os.open(kept.path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o666)
                os.dup2(new, number, os.get_inheritable(number))
                os.close(new)
                yield kept.path


def lost() -> Iterator[str]:
    """Returns the paths of the removed files to which this batch has written."""
    for kept in _kept.values():
        now = os.fstat(kept.own)
        if not now.st_nlink and (now.st_size, now.st_mtime_ns) != (kept.about.st_size, kept.about.st_mtime_ns):
            yield kept.path


def remember(root: str) -> None:
    """Notes the files below `root` that are open for writing at the end of a batch."""
    earlier = _kept.copy()
    _kept.clear()
    for number in map(int, os.listdir("/proc/self/fd")):
        # The descriptor of the listing is closed by now.
        with contextlib.suppress(OSError):
            about, flags, link = os.fstat(number), fcntl.fcntl(number, fcntl.F_GETFL), f"/proc/self/fd/{number}"
            if stat.S_ISREG(about.st_mode) and flags & os.O_ACCMODE != os.O_RDONLY:
                is_known = number in earlier and os.path.samestat(about, earlier[number].about)
                path = earlier[number].path if is_known else os.readlink(link) if about.st_nlink else "/"
                if is_below(path, [root]):
                    appends = flags & (os.O_ACCMODE | os.O_APPEND) == os.O_WRONLY | os.O_APPEND
                    _kept[number] = _Open(path, appends, os.open(link, os.O_PATH), about)
    for kept in earlier.values():
        os.close(kept.own)
