"""Packs the files and folders of the option `files` into archives, which the sandbox shows at their paths.

`jobs/src/archive.rs` describes the format. The archives also contain the folders of `outputs`, without their files.
"""

from __future__ import annotations

import contextlib
import functools
import io
import itertools
import os
import stat
import tempfile
import threading
import time
import weakref
import zlib
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from . import _files, _secrets, _system
from ._errors import CannotSend, tell
from ._files import DataFile
from ._guest.paths import OWN, is_below
from ._wasm import unsigned

# Maximum number of files and folders of a job; see `jobs/src/bounds.rs`.
_MOST = 65_000
# Maximum length of the name of a data file, and length from which a file is heavy, in bytes; see the same file.
_NAME_BYTES = 255
_HEAVY_BYTES = 8 << 20
# Length that an entry adds to an archive beside its path and its content, at most, in bytes.
_ENTRY_BYTES = 32
# Number of full archives beyond which archives become longer, and number of bytes that are copied at once.
_ARCHIVES = 12
_PIECE = 1 << 20
# Time within which the system writes changed pages to the disk, and length up to which reading a file is cheaper than that.
_UNWRITTEN_SECONDS = 60
_SMALL_BYTES = 256 << 10


class _Entry(NamedTuple):
    """File, or folder if its path ends with a slash. The path is that in the sandbox. `version` changes with the content."""

    path: str
    length: int = 0
    version: tuple[int, ...] = ()


def _folder(path: str) -> _Entry:
    return _Entry(_system.guest_path(path).rstrip("/") + "/")


@functools.lru_cache(maxsize=1_024)
def _tell_of_unsent(folder: str) -> None:
    tell(f"pipes, sockets, devices and broken links in {folder!r} are not sent\n  hint: replace those that calls need by files")


def _version(path: str, about: os.stat_result) -> tuple[int, ...]:
    """Returns numbers that change with the content of a file.

    A write through a mapping, as by `numpy.memmap`, changes the times only if its page has been on a disk since the last one.
    """
    checksum = 0
    is_in_memory = _system.is_in_memory(about.st_dev)
    if is_in_memory or time.time() - max(about.st_ctime, about.st_mtime) < _UNWRITTEN_SECONDS:
        with open(path, "rb", buffering=0) as file:
            if is_in_memory or about.st_size <= _SMALL_BYTES or not _has_synced(file.fileno()):
                while content := file.read(min(about.st_size, _PIECE)):
                    checksum = zlib.crc32(content, checksum)
    return about.st_ino, about.st_mtime_ns, about.st_ctime_ns, checksum


def _has_synced(handle: int) -> bool:
    try:
        os.fsync(handle)
    except OSError:
        return False
    return True


@functools.lru_cache(maxsize=1_024)
def _tell_of_secret(path: str) -> None:
    tell(f"{path!r} looks like a secret, and is not sent\n  hint: if the machines may read it, add it to `files`")


def _without_secrets(found: list[tuple[str, _Entry]], named: Sequence[str]) -> Iterator[_Entry]:
    """Returns the entries of a folder, except for the secrets that are not `named`. The folder itself comes first."""
    secrets = _secrets.among_files((path for path, _ in found[1:]), hash(tuple(found)))
    for path in sorted(secrets.difference(named)):
        _tell_of_secret(path)
    inside = tuple(path + os.sep for path in secrets)
    return (entry for path, entry in found if path not in secrets and not path.startswith(inside))


def _entries(path: str, has_files: bool, above: tuple[tuple[int, int], ...] = ()) -> Iterator[tuple[str, _Entry]]:
    """Lists a file or a folder by paths. Follows links, except those that lead nowhere or to a folder that contains them."""
    about = os.stat(path)
    if stat.S_ISDIR(about.st_mode):
        # Some network drives of Windows give all folders the number 0.
        if (identity := (about.st_dev, about.st_ino)) not in above or not about.st_ino:
            yield path, _folder(path)
            for entry in list(os.scandir(path)):
                if entry.is_dir() or (has_files and entry.is_file()):
                    yield from _entries(entry.path, has_files, (*above, identity))
                elif has_files:
                    _tell_of_unsent(path)
    elif stat.S_ISREG(about.st_mode):
        _files.check_file(about.st_size + (8 << 10), path)
        yield path, _Entry(_system.guest_path(path), about.st_size, _version(path, about))
    else:
        raise CannotSend(f"{path} is neither a file nor a folder", "copy its content into a file")


def _listing(files: Sequence[str], outputs: Sequence[str]) -> list[_Entry]:
    found: set[_Entry] = set()
    folders = [path if os.path.isdir(path) else os.path.dirname(path) for path in outputs]
    found.update(map(_folder, folders))
    for path in [*files, *filter(os.path.isdir, outputs)]:
        listed = list(itertools.islice(_entries(path, path in files), _MOST + 1))
        found.update(_without_secrets(listed, files) if path in files else (entry for _, entry in listed))
        if max(len(found), len(listed)) > _MOST:
            raise CannotSend(f"with {path}, there are more than {_MOST:,} files and folders", "name fewer in each map")
    entries = sorted(found)
    # An archive names only the folders that are empty.
    pairs = zip(entries, [*entries[1:], _Entry("")])
    return [one for one, after in pairs if not (one.path.endswith("/") and after.path.startswith(one.path)) and one.path != "/"]


def _groups(entries: list[_Entry]) -> Iterator[list[_Entry]]:
    """Splits entries into those of several archives."""
    group: list[_Entry] = []
    length = 0
    total = sum(entry.length for entry in entries)
    # Browsers fetch no longer archives. A job can have only so many.
    most = _files.BLOB_BYTES if total <= _ARCHIVES * _files.BLOB_BYTES else min(total // 4, _files.FILE_BYTES)
    for entry in entries:
        needed = entry.length + len(entry.path.encode()) + _ENTRY_BYTES
        if group and length + needed > most:
            yield group
            group, length = [], 0
        group.append(entry)
        length += needed
    yield from [group] if group else []


def _own_name(group: list[_Entry]) -> str:
    """Returns the name of a heavy file that is alone in its group, or else nothing.

    Such a file travels without an index, so it is the blob that a worker may have of `essaim.file` or of a command.
    """
    path, length, _ = group[0]
    can_be_named = len(path[1:].encode()) <= _NAME_BYTES and not is_below(path, OWN)
    return path[1:] if len(group) == 1 and length >= _HEAVY_BYTES and can_be_named else ""


def archive_end(files: Sequence[tuple[str, int]]) -> bytes:
    """Returns the bytes that follow the contents in an archive. `files` has the absolute path and the length of each."""
    index = [unsigned(len(files))]
    for path, length in files:
        index += [unsigned(len(name := path[1:].encode())), name, unsigned(length)]
    return b"".join([*index, sum(map(len, index)).to_bytes(8, "little")])


class Snapshot:
    """Archives of the files as they were at one moment. They are deleted with this object, unless `keep` was called."""

    def __init__(self, entries: list[_Entry], folder: Path) -> None:
        self.entries = entries
        self.archives: list[DataFile] = []
        self._deletion = weakref.finalize(self, _delete, self.archives)
        for group in _groups(entries):
            with _files.writing(folder):
                archive = tempfile.NamedTemporaryFile(dir=folder, delete=False)
            self.archives.append(DataFile(name := _own_name(group), archive.name))
            index = []
            with archive:
                for path, length, _ in group:
                    # What another program appends meanwhile is left out.
                    left = length
                    with open(_system.host_path(path), "rb") if length else io.BytesIO() as file:
                        while content := file.read(min(left, _PIECE)):
                            with _files.writing(folder):
                                archive.write(content)
                            left -= len(content)
                    index.append((path, length - left))
                if not name:
                    archive.write(archive_end(index))

    def keep(self) -> None:
        """Leaves the archives to the owner of their folder."""
        self._deletion.detach()


def _delete(archives: list[DataFile]) -> None:
    for archive in archives:
        with contextlib.suppress(OSError):
            os.unlink(archive.path)


class Snapshots:
    """Latest snapshots of one `Swarm`, whose archives are in `folder`."""

    def __init__(self, folder: Path) -> None:
        self._folder, self._lock = folder, threading.Lock()
        self._latest: dict[object, Snapshot] = {}

    def take(self, files: Sequence[str], outputs: Sequence[str]) -> Snapshot:
        """Returns the present state of the files. Raises `CannotSend` if they cannot be sent."""
        key = tuple(files), tuple(outputs)
        try:
            entries = _listing(files, outputs)
            with self._lock:
                if key not in self._latest or self._latest[key].entries != entries:
                    self._latest[key] = Snapshot(entries, self._folder)
                return self._latest[key]
        except OSError as error:
            hint = "the option `files` must name what exists and can be read"
            raise CannotSend(f"cannot read {error.filename}: {error.strerror}", hint) from None
        except UnicodeEncodeError as error:
            raise CannotSend(f"the name {error.object!r} is not UTF-8", "rename the file") from None
