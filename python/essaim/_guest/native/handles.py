"""Files that stay open from batch to batch on another machine, such as logs. Each batch has a view of its own there.

So the process lets go of its files after a batch, and opens them again under the same descriptors before the next one.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import stat
from typing import NamedTuple

# Folders of the machine itself.
_LOCAL = ("/dev/", "/proc/", "/sys/")
# Flags that have their effect only at the first opening.
_ONCE = os.O_CREAT | os.O_EXCL | os.O_TRUNC


class Parked(NamedTuple):
    """Descriptor, and the file that it had open."""

    number: int
    path: str
    flags: int
    offset: int
    inode: int


def _is_locked(number: int) -> bool:
    with open(f"/proc/self/fdinfo/{number}", "rb") as description:
        return b"\nlock:" in description.read()


def _replace(number: int, path: str, flags: int) -> None:
    new = os.open(path, flags)
    os.dup2(new, number, os.get_inheritable(number))
    os.close(new)


def park() -> list[Parked]:
    """Leaves the working folder, and leads the descriptors of files to nowhere. A lock stays, so that the node sees it."""
    os.chdir("/")
    parked = []
    for number in map(int, os.listdir("/proc/self/fd")):
        # The descriptor of the listing is closed by now.
        with contextlib.suppress(OSError):
            about = os.fstat(number)
            if about.st_nlink and (stat.S_ISREG(about.st_mode) or stat.S_ISDIR(about.st_mode)):
                if not (path := os.readlink(f"/proc/self/fd/{number}")).startswith(_LOCAL) and not _is_locked(number):
                    flags, offset = fcntl.fcntl(number, fcntl.F_GETFL), os.lseek(number, 0, os.SEEK_CUR)
                    parked.append(Parked(number, path, flags & ~_ONCE, offset, about.st_ino))
    for one in parked:
        _replace(one.number, os.devnull, os.O_RDWR)
    return parked


def reopen(parked: list[Parked]) -> bool:
    """Gives the descriptors their files back. Returns false if one is gone, or if another has replaced one that is read."""
    try:
        for number, path, flags, offset, inode in parked:
            _replace(number, path, flags)
            os.lseek(number, offset, os.SEEK_SET)
            # A file that the process has made gets another number at home. A log bears that, and SQLite does not.
            if flags & os.O_ACCMODE != os.O_WRONLY and os.fstat(number).st_ino != inode:
                return False
    except OSError:
        return False
    return True
