"""Files of the calls: collects what they write under `outputs`, and notes where they miss the files of the host.

Each chunk has a tree of files of its own. Changes are found by listing the tree before and after the calls. The folders of
`files` can be large, so an audit hook watches them instead. The host's `_paths.py` and `_outputs.py` are the other half.
"""

from __future__ import annotations

import builtins
import functools
import glob
import hashlib
import io
import os
import stat
import sys
import time
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from . import notices, windows

# Folders of the sandbox itself, and those in which libraries look for what they can do without.
OWN = ("/dev", "/essaim")
SYSTEM = (*OWN, "/etc", "/lib", "/proc", "/sys", "/usr")
# Modules that look for the source of functions, or for unused names.
SEARCHING = "_frozen_importlib_external importlib._bootstrap_external inspect linecache tempfile tokenize zipimport".split()
# Beginnings of the names of modules that look at paths for their callers, and the module that calls a job's function.
PASSING, MAIN = ("genericpath", "glob", "pathlib", "posixpath"), "essaim._guest.main"
# Audit events that change the path in their first argument, and the way in which they do.
EVENTS = dict.fromkeys(["os.mkdir", "os.remove", "os.rename", "os.rmdir", "shutil.rmtree"], "replace")
EVENTS |= dict.fromkeys(["open", "os.truncate", "sqlite3.connect"], "update")
# Functions that are not watched.
_stat, _scandir = os.stat, os.scandir


class Places(NamedTuple):
    """Absolute paths of the working and the home folder and of the options `files` and `outputs`, and the names in `data`."""

    folder: str = "/"
    home: str = ""
    files: Sequence[str] = ()
    outputs: Sequence[str] = ()
    data: Sequence[str] = ()


def is_below(path: str, roots: Iterable[str]) -> bool:
    """True if an absolute path is one of `roots`, or inside one."""
    return any(f"{path}/".startswith(f"{root.rstrip('/')}/") for root in roots)


def _note(kind: str, path: object, is_probe: bool = False) -> None:
    """Notes a path for the host. `is_probe` is true if the caller has only asked if the path exists."""
    frame = sys._getframe(2)
    while frame.f_back and str(frame.f_globals.get("__name__")).startswith(PASSING):
        frame = frame.f_back
    asker = frame.f_globals.get("__name__")
    if isinstance(path, (str, bytes, os.PathLike)) and asker not in SEARCHING and frame.f_code.co_name != "makedirs":
        name, folder = os.fsdecode(path), os.getcwd()
        # In the root folder, the host knows better what a relative path means.
        name = os.path.normpath(name if folder == "/" else os.path.join(folder, name))
        is_of_system = is_below(name, SYSTEM) and (folder == "/" or not is_below(name, [folder]))
        # Libraries also look for a file before they replace it.
        is_routine = is_of_system or (is_probe and is_below(name, Tree.outputs))
        if not is_routine or notices.is_of_user(frame) or asker == MAIN:
            notices.note(kind, name)
            Tree.seen.add(name)


class _Watched:
    """Function whose first argument is a path. Like a function in C, it does not become a method in a class."""

    def __init__(self, function: Any) -> None:
        self._function, self.__name__, self.__module__ = function, function.__name__, function.__module__

    def __call__(self, *args: Any, **kwargs: Any) -> object:
        path = args[0] if args else kwargs.get("file", kwargs.get("path", "."))
        try:
            result = self._function(*args, **kwargs)
        except FileNotFoundError as error:
            mode = (args[1] if len(args) > 1 else kwargs.get("mode")) if self.__name__ == "open" else None
            is_creating = mode & os.O_CREAT if isinstance(mode, int) else set("wax") & set(mode or "")
            _note("not-written" if is_creating else "missed", path, self.__name__ == "stat")
            # The traceback ends in the caller, as that of a function in C.
            error.__traceback__ = None
            raise
        if result is False or self.__name__ in ("listdir", "scandir"):
            _note("missed" if result is False else "listed", path, result is False)
        return result

    def __reduce__(self) -> str:
        return str(self.__name__)


def install() -> None:
    """Replaces the functions that look for files. Must precede the import of the user's modules."""
    posix, watched = sys.modules["posix"], _Watched(io.open)
    for module in [builtins, io, sys.modules["_io"]]:
        vars(module)["open"] = watched
    watched.__module__ = "io"
    for name in ["access", "listdir", "open", "remove", "rename", "replace", "scandir", "stat", "unlink"]:
        function = vars(posix)[name]
        vars(os)[name] = vars(posix)[name] = _Watched(function)
        for able in [os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks]:
            able.update([vars(os)[name]] if function in able else [])
    # pathlib lists folders through this class, which may have kept the function.
    globber = getattr(glob, "_StringGlobber", None)
    if globber and globber.scandir is _scandir:
        globber.scandir = os.scandir


@functools.cache
def _accept_windows() -> None:
    """Lets the calls use the texts that a host with Windows has for its paths, such as those of `glob.glob`."""
    for watched in [io.open, *vars(os).values()]:
        if isinstance(watched, _Watched):
            watched._function = windows.accepting(watched._function)
    windows.install()


def _identity(path: str) -> tuple[int, int, int] | None:
    """Returns numbers that change with the content of a file, zeros for a folder, or `None` if there is neither."""
    try:
        about = _stat(path)
    except OSError:
        return None
    return (about.st_ino, about.st_mtime_ns, about.st_size) if stat.S_ISREG(about.st_mode) else (0, 0, 0)


def _asks_for_position() -> bool:
    """True if the user's running function uses `tell`, as one does that begins an empty file with a heading."""
    frame = sys._getframe()
    while frame.f_back and not notices.is_of_user(frame):
        frame = frame.f_back
    return "tell" in frame.f_code.co_names


def _database(name: str) -> str:
    """Returns the path in the name of a database of SQLite, which may be a URI."""
    if not name.startswith("file:") or "mode=memory" in name:
        return name
    from urllib.parse import unquote, urlsplit

    return unquote(urlsplit(name).path, errors="surrogateescape")


def _content(path: str, start: int = 0) -> bytes:
    with io.FileIO(path) as file:
        file.seek(start)
        return file.readall()


class Tree:
    """Files of a chunk, from the moment at which this object is created. It enters the working folder."""

    # Option `outputs` of the running chunk.
    outputs: Sequence[str] = ()
    # Paths that calls have read or looked for. What they then write there may depend on what they have found.
    seen: set[str] = set()
    # Folder that contains the tree.
    root = "/"

    def __init__(self, places: Places) -> None:
        Tree.outputs, Tree.seen = places.outputs, set()
        self._places, self._is_watching = places, False
        # Way in which the host is to write a file (see `_outputs.py`), and the file's identity before the first change.
        self._touched: dict[str, tuple[int | str | None, object]] = {}
        if places.files or places.outputs:
            if windows.has_root(places.folder):
                _accept_windows()
            os.makedirs(places.folder, exist_ok=True)
            os.chdir(places.folder)
            for name in {name.partition("/")[0] for name in places.data}:
                if not os.path.lexists(name):
                    os.symlink(os.path.relpath(os.path.join(self.root, name)), name)
            self._watch()
        self._before, self._is_watching = dict(self._listing()), True
        notices.State.notes.clear()

    def _watch(self) -> None:
        """Lets `_audit` see the changes of the calls."""
        os.environ.setdefault("HOME", self._places.home)
        # Files that are written must get another time than those that were sent.
        time.sleep(1)
        sys.addaudithook(self._audit)

    def _listing(self) -> Iterator[tuple[str, object]]:
        places = self._places
        left, skipped = [self.root, *places.outputs], {*OWN, *places.outputs}
        skipped.update(path for path in places.files if not is_below(path, places.outputs))
        while left:
            path = left.pop()
            if identity := _identity(path):
                yield path, identity
            if identity == (0, 0, 0):
                inside = [one for one in _scandir(path) if not (one.is_symlink() and one.is_dir())]
                left += [one.path for one in inside if one.path not in skipped]

    def _audit(self, event: str, args: tuple[Any, ...]) -> None:
        if event not in EVENTS or not self._is_watching or isinstance(args[0], int):
            return
        name, way = os.fsdecode(args[0]), EVENTS[event]
        path = self._located(_database(name) if event == "sqlite3.connect" else name)
        if event == "open":
            # These flags are bits in WASI, and numbers in Linux.
            access = args[2] & (os.O_RDWR | os.O_WRONLY)
            if access not in (os.O_RDWR, os.O_WRONLY):
                return self.seen.add(path)
            way = (
                "replace" if args[2] & os.O_TRUNC else "append" if access == os.O_WRONLY and args[2] & os.O_APPEND else "update"
            )
        # These calls create a missing file, and take it for the host's.
        is_read = event == "sqlite3.connect" or (way == "append" and _asks_for_position())
        is_read |= event == "open" and way == "update" and access == os.O_RDWR and not args[2] & os.O_EXCL
        if is_read and is_below(path, [self.root]) and not _identity(path):
            notices.note("missed", path)
        # The latest changes to an open database are in its log.
        if event == "sqlite3.connect" and not _identity(f"{path}-wal"):
            notices.note("missed", f"{path}-wal")
        if event != "sqlite3.connect" or "mode=ro" not in name:
            self._touch(path, way)
        if event == "os.rename":
            self._touch(self._located(os.fsdecode(args[1])), way)

    def _located(self, path: str) -> str:
        """Returns the absolute path in the tree to which a path leads."""
        return os.path.abspath(path)

    def _touch(self, path: str, way: str) -> None:
        if path in self._touched:
            earlier, first = self._touched[path]
            if type(earlier) is not int or way == "append":
                return
            # A log may be rotated, and the host's has more in it.
            way = "update"
        else:
            is_listed = is_below(path, self._places.outputs) or not is_below(path, self._places.files)
            first = self._before.get(path) if is_listed else _identity(path)
        length = first[2] if isinstance(first, tuple) else 0
        if way == "append":
            self._touched[path] = length, first
        elif way == "replace" and path not in self.seen:
            self._touched[path] = None, first
        else:
            is_file = all(one not in (None, (0, 0, 0)) for one in [first, _identity(path)])
            self._touched[path] = self._digest(path, length) if is_file else "", first

    def _unseen_way(self, path: str) -> int | str | None:
        """Returns the way of a file that was written without an audit event."""
        return None

    def _digest(self, path: str, length: int) -> str:
        return hashlib.sha256(_content(path)[:length]).hexdigest()

    def changes(self, buffers: list[Any]) -> list[list[object]]:
        """Returns the files and folders that were written under `outputs`, and notes all other changes.

        Each is its path, its way, and the position of its content in `buffers`, or `None` for a folder.
        """
        self._is_watching = False
        before = {path: first for path, (_, first) in self._touched.items()} | self._before
        after = {path: _identity(path) for path in before} | dict(self._listing())
        if self._places.files or self._places.outputs:
            # An image must not start in a folder that its chunks lack.
            os.chdir(self.root)
        written: list[list[object]] = []
        for path, identity in sorted(after.items()):
            if identity == before.get(path) or is_below(path, OWN):
                continue
            if identity is None:
                notices.note("removed", path)
            elif not is_below(path, self._places.outputs):
                if identity != (0, 0, 0):
                    notices.note("lost", path)
            elif identity == (0, 0, 0):
                written.append([path, None, None])
            else:
                way = self._touched[path][0] if path in self._touched else self._unseen_way(path)
                # To create an empty file is to append nothing.
                way = 0 if way == "" and not _content(path) and path not in self.seen else way
                buffers.append(_content(path, way if isinstance(way, int) else 0))
                written.append([path, True if isinstance(way, int) else way, len(buffers) - 1])
        return written
