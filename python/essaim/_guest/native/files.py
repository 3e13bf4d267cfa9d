"""Files of native calls. The scratch folder stands for the host's root folder, and the calls work in a folder below it.

So relative paths need no help. Python's own functions are replaced by ones that lead the absolute paths of `files` and
`outputs` into the scratch folder, too, and that note where calls miss the files of the host. `paths.py` finds the changes.
Machine code follows the links of `links.py`.
"""

from __future__ import annotations

import contextlib
import errno
import functools
import glob
import io
import itertools
import os
import pathlib
import re
import stat
import sys
import types
import zlib
from collections.abc import Iterator, Sequence
from typing import Any

from .. import notices, paths
from ..paths import Places, is_below
from . import handles, links

# Functions of `os` that note a missing path, those that are only led to the scratch folder, and those with two paths.
_NOTING = "access listdir open remove rename replace scandir stat unlink".split()
_QUIET = "chdir chmod getxattr link listxattr lstat mkdir readlink rmdir setxattr statvfs truncate utime".split()
_TWO_PATHS = ("link", "rename", "replace")
# Audit events that start another process.
_STARTING = {"os.fork", "os.forkpty", "os.posix_spawn", "os.system", "subprocess.Popen"}
# Content of a file that stands for one of the host while a batch finds out if machine code appends to it.
_MARK = b"This file was not sent; name it in the option `files` of essaim.\n"
# Maximum number of the files in the home folder that are watched.
_AT_HOME = 1_000
# True if the worker leaves the times of access as they are when it measures the folders.
_KEEPS_ATIME = "ESSAIM_KEEPS_ATIME" in os.environ
# Caches with what no library can make again without a network.
_MODELS = ("huggingface/hub", "torch/hub", "whisper")
# Modules whose machine code takes the files in a folder for one table.
_LISTING = ("duckdb", "polars", "pyarrow._dataset")
RELATIVE = (
    "on that machine, machine code and other programs find these paths of `files` and `outputs` only if they are relative; "
    "write os.path.relpath(path) before you submit the call"
)
_lstat, _listdir, _open, _unlink, _utime = os.lstat, os.listdir, os.open, os.unlink, os.utime


class _Process:
    """Folders of this process, and the places of its present batch."""

    scratch = tree = temporary = home = ""
    # Folders of the user's packages on the host, which the tree has.
    packages: Sequence[str] = ()
    # Result of `_at_home` at the end of the last batch.
    at_home: set[tuple[str, int, int]] = set()
    places = Places()
    links: links.Links
    # Tree that gets the audit events. A hook cannot be removed.
    watched: Scratch | None = None


def exists(path: str) -> bool:
    return links.about(path) is not None


def _is_readable(path: str) -> bool:
    try:
        os.close(_open(path, os.O_RDONLY | os.O_NONBLOCK))
    except OSError:
        return False
    return True


def _is_cache(path: str) -> bool:
    """True if a path is in a hidden part of the home folder, where libraries keep what they can make again."""
    return path.startswith(f"{_Process.home}/.")


def _at_home(folder: str) -> Iterator[tuple[str, int, int]]:
    """Returns the path, the time and the length of each file below a part of the home folder, except the caches."""
    with contextlib.suppress(OSError):
        for path in (f"{folder}/{name}" for name in sorted(_listdir(folder))):
            if not _is_cache(path) and (about := _lstat(path)):
                yield from _at_home(path) if stat.S_ISDIR(about.st_mode) else [(path, about.st_mtime_ns, about.st_size)]


def _on_host(path: str) -> str:
    """Returns the path on the host for which an absolute path stands."""
    for here, there in [(_Process.scratch, ""), (_Process.tree, ""), (_Process.home, _Process.places.home or "~")]:
        if is_below(path, [here]):
            return there + path[len(here) :] or "/"
    return path


def _led(path: Any) -> Any:
    """Returns the path here for an absolute path of the options `files` and `outputs` or of a package, or else `path`."""
    places, linked = _Process.places, _Process.links.made
    if not (places.files or places.outputs or _Process.packages or linked) or not isinstance(path, (str, bytes, os.PathLike)):
        return path
    if not (given := os.fsdecode(path)).startswith("/") or is_below(given, [_Process.scratch]):
        return path
    name, roots = _on_host(given := os.path.normpath(given)), [*places.files, *places.outputs]
    if _is_cache(given):
        roots = [root for root in roots if not is_below(places.home, [root])]
    if is_below(given, [_Process.tree]) and exists(given):
        return path
    own = [_Process.scratch, _Process.tree, _Process.temporary, f"{places.home}/.", "/tmp", *paths.SYSTEM]
    is_above = any(is_below(root, [name]) for root in roots) and not any(is_below(one, [name]) for one in own)
    if is_above or is_below(name, roots):
        name = _Process.scratch + name
    elif is_below(given, _Process.packages) and exists(_Process.tree + given) and not _is_readable(given):
        name = _Process.tree + given
    elif is_below(given, linked):
        # `realpath` must not see the link.
        name = _Process.scratch + given
    else:
        return path
    return os.fsencode(name) if isinstance(path, bytes) else name


def _is_in_private_folder(path: str) -> bool:
    """True if a file is in a /tmp that only this process has. Elsewhere, the machine's owner has allowed it to write."""
    name = _Process.temporary + path.removeprefix("/tmp")
    return is_below(path, ["/tmp"]) and exists(path) and exists(name) and os.path.samestat(_lstat(path), _lstat(name))


def _discard(path: str) -> int:
    """Removes a file, or the files in a folder, and returns their number."""
    if stat.S_ISDIR(_lstat(path).st_mode):
        return sum(_discard(f"{path}/{name}") for name in _listdir(path))
    _unlink(path)
    return 1


def _has_children() -> bool:
    try:
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return False
    return True


def _starts_python(event: str, args: tuple[Any, ...]) -> bool:
    """True if an audit event starts Python, as its program, as a command of a shell, or through a wrapper such as `env`."""
    words = [os.fsdecode(word) for word in (("sh", "-c", args[0]) if event == "os.system" else args[1])]
    is_shell = len(words) > 2 and words[0].endswith("sh") and words[1] == "-c"
    plain = [os.fsdecode(args[0]), *words[1:]]
    line = words[2] if is_shell else " ".join(re.sub(r"[\s;&|(]", "_", word) for word in plain)
    before = r"(\w+=\S*|(\S*/)?(env|exec|nice|nohup|time|timeout)(\s+[-\d]\S*)*)\s+"
    return bool(re.search(rf"""(^|[;&|(\n])\s*({before})*(\S*/)?python[\d.]*t?['"]?(\s|$)""", line))


def _note(kind: str, path: object, is_probe: bool = False) -> None:
    """Notes a path for the host, unless a library has only looked for something that it can do without."""
    frame = sys._getframe(2)
    passing = (*paths.PASSING, "os") if kind == "not-written" and frame.f_code.co_name == "makedirs" else paths.PASSING
    while frame.f_back and str(frame.f_globals.get("__name__")).startswith(passing):
        frame = frame.f_back
    asker = frame.f_globals.get("__name__")
    if not isinstance(path, (str, bytes, os.PathLike)) or asker in paths.SEARCHING or frame.f_code.co_name == "makedirs":
        return
    name = os.path.abspath(os.fsdecode(path))
    is_model = kind == "missed" and is_below(name, [f"{_Process.home}/.cache/{folder}" for folder in _MODELS])
    is_at_home = is_model or is_below(name, [_Process.home]) and not is_below(name, [f"{_Process.home}/.cache"])
    if is_below(name, [_Process.temporary]) and not is_at_home:
        return
    is_of_worker = _is_cache(name) or is_below(name, [_Process.tree, "/dev", "/proc", "/sys"])
    if (kind == "listed" and is_of_worker) or (kind == "lost" and not (is_at_home or _is_in_private_folder(name))):
        return
    is_routine = is_probe and is_below(name, paths.Tree.outputs)
    is_routine |= not is_below(name, [_Process.scratch]) and (is_probe or is_of_worker or is_below(name, paths.SYSTEM))
    if is_model or not is_routine or notices.is_of_user(frame) or asker == paths.MAIN:
        notices.note(kind, name)
        paths.Tree.seen.add(name)


class _Entry:
    """Entry of `os.scandir` whose path begins as the caller has spelt it."""

    def __init__(self, entry: os.DirEntry[Any], folder: Any) -> None:
        self._entry, self.path = entry, os.path.join(folder, entry.name)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._entry, name)

    def __fspath__(self) -> Any:
        return self.path


class _Entries:
    """Result of `os.scandir` for a folder that was led to the scratch folder."""

    def __init__(self, entries: Any, folder: Any) -> None:
        self._entries, self._folder, self.close = entries, folder, entries.close

    def __iter__(self) -> Iterator[_Entry]:
        return self

    def __next__(self) -> _Entry:
        return _Entry(next(self._entries), self._folder)

    def __enter__(self) -> _Entries:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class _Led:
    """Function whose first argument is a path. Like a function in C, it does not become a method in a class."""

    def __init__(self, function: Any) -> None:
        self.__wrapped__, self.__name__, self.__module__ = function, function.__name__, function.__module__

    def __call__(self, /, *args: Any, **kwargs: Any) -> object:
        name, count = self.__name__, 2 if self.__name__ in _TWO_PATHS else 1
        given = args[0] if args else kwargs.get("file", kwargs.get("path", "."))
        args = (*map(_led, args[:count]), *args[count:])
        kwargs |= {key: _led(kwargs[key]) for key in kwargs.keys() & {"file", "path", "src", "dst"}}
        path = args[0] if args else kwargs.get("file", kwargs.get("path", "."))
        mode = (args[1] if len(args) > 1 else kwargs.get("mode", kwargs.get("flags"))) if name == "open" else None
        is_creating = mode & os.O_CREAT if isinstance(mode, int) else isinstance(mode, str) and set("wax") & set(mode)
        try:
            result = self.__wrapped__(*args, **kwargs)
        except OSError as error:
            is_refused = isinstance(error, PermissionError) or error.errno == errno.EROFS
            if name == "mkdir" and is_refused and is_below(os.fsdecode(path), [_Process.tree]):
                _note("not-written", path)
            elif name in _NOTING and (is_refused or isinstance(error, FileNotFoundError)):
                _note("not-written" if is_creating else "missed", path, name == "stat")
            if path is not given:
                error.filename = os.fspath(given)
            # The traceback ends in the caller, as that of a function in C.
            error.__traceback__ = None
            raise
        if is_creating or result is False or name in ("listdir", "scandir"):
            _note("lost" if is_creating else "missed" if result is False else "listed", path, result is False)
        return _Entries(result, given) if name == "scandir" and path is not given else result

    def __reduce__(self) -> str:
        return str(self.__name__)


def _relating(function: Any) -> Any:
    """Lets a function that relates a path to a folder find the host's paths in the folders that stand for them here."""

    @functools.wraps(function)
    def relating(*args: Any, **kwargs: Any) -> Any:
        args += (kwargs.pop("start"),) if args and "start" in kwargs else ()
        if len(args) == 2 and all(isinstance(one, (str, pathlib.PurePosixPath)) for one in args):
            path, folder = (os.path.abspath(one) if function.__name__ == "relpath" else str(one) for one in args)
            if (there := _on_host(folder)) not in (folder, "/") and not is_below(path, [folder, _Process.tree]):
                args = (type(args[0])(_on_host(path)), there) if is_below(_on_host(path), [there]) else args
        return function(*args, **kwargs)

    return relating


def use_packages(folders: Sequence[str]) -> None:
    _Process.packages = folders


def install(scratch: str, tree: str, temporary: str) -> None:
    """Creates a home folder. Replaces the functions that take paths, also in the modules that have imported them by name."""
    _Process.scratch, _Process.tree, _Process.temporary, Scratch.root = scratch, tree, temporary, scratch
    _Process.home, _Process.links = f"{temporary}/.home", links.Links(scratch, temporary)
    os.makedirs(_Process.home, exist_ok=True)
    if os.environ.get("HOME") == temporary:
        os.environ["HOME"] = _Process.home
    for holder, name in [(os.path, "relpath"), (pathlib.PurePath, "relative_to"), (pathlib.PurePath, "is_relative_to")]:
        setattr(holder, name, _relating(getattr(holder, name)))
    led = {id(function): _Led(function) for function in [io.open, *(vars(os)[name] for name in _NOTING + _QUIET)]}
    for able in [os.supports_dir_fd, os.supports_effective_ids, os.supports_fd, os.supports_follow_symlinks]:
        able.update([led[id(function)] for function in able if id(function) in led])
    modules = [
        one
        for one in sys.modules.values()
        if type(one) is types.ModuleType and one not in (links, paths, sys.modules[__name__])
    ]
    # Some versions of pathlib keep the functions in these classes.
    classes = filter(None, [getattr(glob, "_StringGlobber", None), getattr(pathlib, "_NormalAccessor", None)])
    for owner in [*modules, *classes]:
        for name, value in list(vars(owner).items()):
            if (found := id(value.__func__ if type(value) is staticmethod else value)) in led:
                setattr(owner, name, led[found])


def note_missing(error: str) -> None:
    """Notes the absolute paths in the text of an error by which machine code reports a missing file."""
    if re.search("FileNotFound|No ?such ?file|does not exist|paths were empty", error, re.IGNORECASE):
        for path in re.findall(r"""(?<=[ '"])/[^\s'"*:,]+""", error)[:3]:
            if not exists(_led(path)):
                notices.note("missed", _led(path))


def _marked(path: str) -> bytes:
    """Returns the content of a file. Creates a missing one with a mark, which outlasts an append and nothing else."""
    if not exists(path):
        os.makedirs(os.path.dirname(path), exist_ok=True)
        with io.FileIO(path, "w") as file:
            file.write(_MARK)
        _utime(path, (0, 0))
    with io.FileIO(path) as file:
        return file.readall()


class Scratch(paths.Tree):
    """Files of a batch, from the moment at which this object is created. It enters the working folder."""

    def __init__(self, places: Places) -> None:
        _Process.places, root = places, self.root
        os.chdir(root)
        files, outputs = ([root + path for path in group] for group in [places.files, places.outputs])
        # Hashes of the files under `outputs` before another process could change them. `None` if there was no such process.
        self._found: dict[str, str] | None = None
        # Contents of the files for which the host must learn if machine code appends to them.
        self._doubted = {root + path: _marked(root + path) for path in places.doubted}
        # Paths of the host that machine code does not find.
        self.unreached = [path for path in [*places.files, *places.outputs] if not _Process.links.add(path)]
        # A folder comes before the paths in it.
        for path in sorted([*places.files, *places.outputs]) if places.home else ():
            _Process.links.add_at_home(path, places.home, _Process.home)
        mistaken = next((file for path in self.unreached for file in _Process.links.mistaken(path)), None)
        super().__init__(Places(root + places.folder, places.home, files, outputs, places.data))
        if mistaken:
            notices.differs(f"the machine has another file at {mistaken!r}, which machine code would read\n  hint: {RELATIVE}")
        self._reopened = list(handles.reopen())
        # True if another interpreter may run, which looks for modules in the working folder.
        self._has_python = _has_children()
        if self._has_python:
            self._expect_others()
        # Folders in which the host may have more.
        listing = self._before.items() if files or outputs else ()
        self._partial = [path for path, identity in listing if identity == (0, 0, 0)]
        self._forget_listings()

    def _forget_listings(self) -> None:
        for folder in self._partial:
            with contextlib.suppress(OSError):
                _utime(folder, ns=(0, _lstat(folder).st_mtime_ns))

    def _note_listings(self) -> None:
        """Notes the folders that machine code has listed, which only their times of access show."""
        known = [*notices.State.notes.get("listed", ()), *[self._places.folder] * self._has_python]
        folders = [folder for folder in self._partial if folder not in known]
        if _KEEPS_ATIME and not os.statvfs(self.root).f_flag & (os.ST_NOATIME | os.ST_NODIRATIME):
            for folder in folders:
                if not exists(folder) or _lstat(folder).st_atime_ns:
                    notices.note("listed", folder)
        elif self._found is not None or not sys.modules.keys().isdisjoint(_LISTING):
            above = set(map(os.path.dirname, self._places.files))
            for folder in folders:
                if is_below(folder, self._places.outputs) or (folder in above and not is_below(self._places.folder, [folder])):
                    notices.note("maybe-listed", folder)

    @contextlib.contextmanager
    def reading(self, found: list[str]) -> Iterator[None]:
        """Adds a text to `found` that has a checksum and some names of the sent files that the block reads, if any."""
        before = {path: _lstat(path).st_atime_ns for path, *_ in _at_home(self.root)}
        self._forget_listings()
        yield
        read, checksum = [], 0
        for path in before:
            with contextlib.suppress(OSError):
                # Only the time of access shows what machine code has read. Other batches can change that of a link.
                if path in self.seen or ((about := _lstat(path)).st_atime_ns != before[path] and about.st_nlink == 1):
                    checksum = zlib.crc32(paths._content(path), checksum)
                    read.append(_on_host(path))
        found += [f"{checksum} {', '.join(map(repr, read[:3]))}{', …' * (len(read) > 3)}"] if read else []

    def _watch(self) -> None:
        if not _Process.watched:
            sys.addaudithook(_audit)
        _Process.watched = self

    def _audit(self, event: str, args: tuple[Any, ...]) -> None:
        if event in _STARTING:
            self._has_python |= "fork" in event or _starts_python(event, args)
            self._expect_others()
        super()._audit(event, args)

    def _located(self, path: str) -> str:
        path = super()._located(path)
        if is_below(path, _Process.links.at_home):
            return self.root + _on_host(path)
        return self.root + path if is_below(path, _Process.links.made) else path

    def _expect_others(self) -> None:
        """Lets the host check the files that other processes write. Nothing tells if they replace a file or add to it."""
        if self._found is None and self._is_watching:
            self._found, self._is_watching = {}, False
            for path in self._before.keys() - self._touched.keys():
                if is_below(path, self._places.outputs) and os.path.isfile(path):
                    self._found[path] = self._digest(path, os.path.getsize(path))
            self._is_watching = True

    def _unseen_way(self, path: str) -> int | str | None:
        if self._found is not None or _has_children():
            return (self._found or {}).get(path, "")
        if path not in self._doubted:
            return paths.UNKNOWN
        if path in self.seen and self._doubted[path] == _MARK:
            return ""
        with io.FileIO(path) as file:
            return len(self._doubted[path]) if file.readall().startswith(self._doubted[path]) else None

    def _touch(self, path: str, way: str) -> None:
        if is_below(path, [self.root]):
            super()._touch(path, way)

    def changes(self, buffers: list[Any]) -> list[list[object]]:
        """Returns the changes as `Tree.changes` does, and gives them and the notes the paths of the host."""
        self._is_watching = False
        self._note_listings()
        for path in handles.lost():
            notices.differs(
                f"a call has written to {_on_host(path)!r}, which an earlier batch has opened, so the change is lost\n"
                '  hint: open the file in each call, or with the mode "a"'
            )
        handles.remember(self.root)
        _Process.links.clear()
        for path in {*self._reopened} - self._before.keys():
            if exists(path) and not _lstat(path).st_size:
                _unlink(path)
        for path in filter(_is_in_private_folder, _Process.places.outputs):
            # Machine code has used the absolute path.
            if path != "/tmp" and _discard(path):
                notices.differs(f"a call has written {path!r}, but it does not reach this machine\n  hint: {RELATIVE}")
        at_home = set(itertools.islice(_at_home(_Process.home), _AT_HOME))
        for path, *_ in sorted(at_home - _Process.at_home):
            if path not in notices.State.notes.get("lost", {}):
                notices.note("lost", path)
        _Process.at_home = at_home
        written = [[_on_host(str(path)), *rest] for path, *rest in super().changes(buffers)]
        notes, has_folder = notices.State.notes, _Process.places.files or _Process.places.outputs
        for kind in notes.keys() - {"differs", "initial", "variable"}:
            noted, notes[kind] = notes[kind], {}
            for path, calls in noted.items():
                # In the root folder, the host knows better what a relative path means.
                is_relative = not has_folder and kind != "lost" and is_below(path, [self.root])
                if kind != "lost" or exists(path):
                    notes[kind][os.path.relpath(path, self.root) if is_relative else _on_host(path)] = calls
        return written


def _audit(event: str, args: tuple[Any, ...]) -> None:
    if (event in paths.EVENTS or event in _STARTING) and _Process.watched:
        _Process.watched._audit(event, args)
