"""Files that jobs read, and the folder in which this package keeps its own."""

from __future__ import annotations

import builtins
import contextlib
import hashlib
import operator
import os
import shutil
import tempfile
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, Any, Generic, NamedTuple, TypeVar

from . import _system
from ._errors import CannotSend, SwarmError
from ._guest import rebuild
from ._guest.paths import OWN, is_below

T = TypeVar("T", covariant=True)
P = TypeVar("P", bound="str | os.PathLike[str]")

# Maximum length of the input and the output of a chunk, and that of a file, in bytes.
BLOB_BYTES = 256 << 20
FILE_BYTES = 2 << 40
# Seconds after which the files of an abandoned job are deleted. Peers keep the job for seven days.
KEPT_SECONDS = 8 * 24 * 3_600


class DataFile(NamedTuple):
    """File on this machine (`path`) that the guest sees under another `name`."""

    name: str
    path: str


class OwnFile(DataFile):
    """File that only the chunks get which name it, at the path that it has here."""


class SharedFile(OwnFile):
    """File that this process has mapped for writing. Only its own machine sees the changes of both sides."""


@dataclass(frozen=True, repr=False)
class Reference(Generic[T]):
    """Stands for an object or a file that each machine receives only once.

    `Swarm.put`, `essaim.open` and `essaim.file` return it. A function that gets it as an argument, or uses it as a global
    variable, sees the object, the open file or the path instead.
    """

    # Function that the guest calls to get the object, and its arguments.
    call: tuple
    modules: frozenset[str]
    files: frozenset[DataFile]
    # Definitions in the object that travel by name. Each call brings their changed variables.
    _roots: tuple = field(default=(), compare=False)
    # `_stored.State` of the definitions that travel by value, if there are any.
    _state: Any = field(default=None, compare=False)


def open(path: str | os.PathLike, mode: str = "rb", encoding: str = "utf-8") -> Reference[IO[Any]]:
    """Makes a file of this machine available to functions on all machines.

    Parameters
    ----------
    path : path-like
        File of at most 2 TiB. It must not change while calls use it. Machines know it by its hash, and fetch it once.
    mode : {"rb", "r"}
        Mode in which the file is opened for the function.
    encoding : str
        Encoding of the file in the mode "r".

    Returns
    -------
    Reference
        Object that becomes the open file in the function. Each call reads it from its beginning.

    Raises
    ------
    OSError
        If the file cannot be read.
    CannotSend
        If the file is too large.
    """
    if mode not in ("rb", "r", "rt"):
        raise ValueError(f"the mode must be 'rb' or 'r', and not {mode!r}: a function cannot write to this machine")
    path = checked(path)
    name = f"essaim/files/{_digest(os.fsencode(path))}"
    call = rebuild.opened, (f"/{name}", None if mode == "rb" else encoding)
    return Reference(call, frozenset(), frozenset([DataFile(name, path)]))


def file(path: P) -> Reference[P]:
    """Marks a path among the arguments of a call. The file is sent only to the machine that runs this call.

    Parameters
    ----------
    path : path-like
        File of at most 2 TiB. It must not change while calls use it.

    Returns
    -------
    Reference
        Object that becomes `path` in the function, which finds the file there as if the option `files` named it.

    Raises
    ------
    OSError
        If the file cannot be read.
    CannotSend
        If it is a folder or too large, or if no call can have a file with its path.
    """
    name = _system.guest_path(os.path.abspath(path))
    if os.path.exists(path) and not os.path.isfile(path):
        raise CannotSend(f"{path} is no file", "mark each file of a folder, or name the folder in the option `files`")
    if is_below(name, OWN) or name.encode(errors="replace").decode() != name:
        raise CannotSend(f"no call can have a file at {name!r}", "copy it to another folder, with a name in UTF-8")
    return Reference((operator.getitem, ((path,), 0)), frozenset(), frozenset([OwnFile(name[1:], checked(path))]))


def checked(path: str | os.PathLike) -> str:
    """Returns the absolute path of a file that can be a data file."""
    with builtins.open(path, "rb") as file:
        check_file(os.fstat(file.fileno()).st_size, path)
    return os.path.abspath(path)


def check_file(length: int, path: str | os.PathLike) -> None:
    if length > FILE_BYTES:
        raise CannotSend(f"the file {path} has more than 2 TiB", "split it into parts")


def check_length(length: int, what: str) -> None:
    if length > BLOB_BYTES:
        raise CannotSend(f"{what} has {length / 2**20:.0f} MiB; the maximum is 256 MiB", "split it into parts")


def _digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:32]


def folder(name: str) -> Path:
    """Returns a folder in this package's cache, which only this user can read."""
    base = _system.cache_folder()
    with writing(base):
        for path in [base, base / "python", base / "python" / name]:
            path.mkdir(mode=0o700, parents=True, exist_ok=True)
    return path


@contextlib.contextmanager
def writing(path: Path):
    """Converts an error of the disk into one with a hint."""
    try:
        yield
    except OSError as error:
        hint = "free some disk space, or name another folder in the environment variable XDG_CACHE_HOME"
        raise SwarmError(f"cannot write to {path}: {error.strerror or error}", hint) from None


def write(path: Path, data: bytes) -> None:
    """Creates a file that other processes, and this one after a crash, see whole or not at all."""
    with writing(path):
        handle, name = tempfile.mkstemp(dir=path.parent, prefix=".")
        try:
            with builtins.open(handle, "wb") as draft:
                draft.write(data)
                draft.flush()
                os.fsync(handle)
            with contextlib.suppress(FileExistsError):
                _system.publish(name, path)
        finally:
            Path(name).unlink(missing_ok=True)


def delete_abandoned(parent: Path, prefix: str = "") -> None:
    """Deletes the old entries of a folder that no process has locked, if their names begin with `prefix`."""
    for entry in parent.glob(f"{prefix}*"):
        # Another process may do the same.
        with contextlib.suppress(OSError):
            if entry.stat().st_mtime < time.time() - KEPT_SECONDS:
                with contextlib.ExitStack() as stack:
                    stack.callback(os.close, handle := _system.open_for_lock(entry))
                    is_free = _system.try_lock(handle)
                # Windows deletes no open file.
                if is_free:
                    shutil.rmtree(entry) if entry.is_dir() else entry.unlink()


class Store:
    """Folder with the objects that one `Swarm` sends as files."""

    def __init__(self) -> None:
        delete_abandoned(parent := folder("objects"))
        with writing(parent):
            self.folder = Path(tempfile.mkdtemp(dir=parent))
        self._handle = _system.open_for_lock(self.folder)
        _system.try_lock(self._handle)

    def add(self, data: bytes) -> DataFile:
        """Returns a file with the given content."""
        path = self.folder / _digest(data)
        if not path.exists():
            write(path, data)
        return DataFile(f"essaim/objects/{path.name}", str(path))

    def link(self, file: Path) -> str:
        """Returns another path of a file in the cache, which remains when the cache deletes the file."""
        with writing(self.folder), contextlib.suppress(FileExistsError):
            os.link(file, self.folder / file.name)
        return str(self.folder / file.name)

    def close(self, keep: bool) -> None:
        """Deletes the folder. With `keep`, it remains for jobs that continue."""
        os.close(self._handle)
        if not keep:
            shutil.rmtree(self.folder, ignore_errors=True)
