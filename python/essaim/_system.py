"""Everything in which Linux, macOS and Windows differ for this package. No other module asks for the system of the host."""

from __future__ import annotations

import concurrent.futures
import contextlib
import functools
import importlib
import math
import os
import re
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

from ._guest import quiet, rebuild, windows

T = TypeVar("T")

# True if this system can send its own interpreter to workers.
HAS_NATIVE = sys.platform == "linux"
# True if two names that differ only in letter case usually lead to the same file.
IGNORES_CASE = sys.platform in ("darwin", "win32")


def cache_folder() -> Path:
    """Returns essaim's cache, which is that of the command; see `place` in `crates/os/src/lib.rs`."""
    named = _variable("XDG_CACHE_HOME")
    return named / "essaim" if named else _usual_cache()


@functools.lru_cache(maxsize=64)
def is_in_memory(disk: int) -> bool:
    """True if the disk with this number (`st_dev`) is in memory. Only Linux tells."""
    if sys.platform != "linux":
        return False
    mount = rb"(?m)^\d+ \d+ %d:%d .* - (tmpfs|ramfs|hugetlbfs) " % (os.major(disk), os.minor(disk))
    with contextlib.suppress(OSError):
        return re.search(mount, Path("/proc/self/mountinfo").read_bytes()) is not None
    return False


def _variable(name: str) -> Path | None:
    path = Path(os.environ.get(name, ""))
    return path if path.is_absolute() else None


if sys.platform != "win32":
    import fcntl

    # File name of the command.
    COMMAND = "essaim"
    # Arguments of `subprocess.Popen` that keep Ctrl-C, and the end of a terminal or of a notebook's kernel, from a process.
    APART: dict[str, Any] = {"start_new_session": True}
    # Folders outside of the standard library's own that contain its modules in machine code.
    EXTENSION_FOLDERS: list[Path] = []
    # Functions that return how pickle rebuilds an object of this system in the guest, or `NotImplemented`.
    REDUCERS: list[Callable[[Any], Any]] = []
    # Future whose `result` Ctrl-C can interrupt.
    Future = concurrent.futures.Future

    # A child must not begin while another thread compiles: it would keep the lock, and never collect garbage.
    os.register_at_fork(before=quiet.LOCK.acquire, after_in_parent=quiet.LOCK.release, after_in_child=quiet.LOCK.release)

    def _usual_cache() -> Path:
        return Path.home() / ".cache" / "essaim"

    def after_fork(in_child: Callable[[], object]) -> None:
        """Lets each forked process call a function."""
        os.register_at_fork(after_in_child=in_child)

    def wait_seconds(left: float | None) -> float | None:
        """Returns the timeout for one wait on a lock, so that Ctrl-C takes effect. The caller waits again for the rest."""
        return left

    def interruptibly(read: Callable[[], T]) -> T:
        """Calls a function that waits for a pipe. After Ctrl-C, the caller must end the process that writes to it."""
        return read()

    def open_for_lock(path: Path) -> int:
        """Returns a descriptor by which `try_lock` locks a file or a folder."""
        return os.open(path, os.O_RDONLY)

    def try_lock(handle: int) -> bool:
        """Locks a file until it is closed, or until this process ends. Returns false if another one has the lock."""
        try:
            fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        return True

    def read_at(handle: int, start: int, length: int) -> bytes:
        """Reads a part of a file. May move its position."""
        return os.pread(handle, length, start)

    def publish(draft: str, path: Path) -> None:
        """Gives a closed file a new name, or raises `FileExistsError`. The old name may remain."""
        os.link(draft, path)

    def guest_path(path: str) -> str:
        """Returns the path that a file of this machine has in the sandbox."""
        return path

    def host_path(path: str) -> str:
        """Returns the path of this machine for one in the sandbox."""
        return path

    def refusal(path: str) -> str | None:
        """Returns the reason why no file of this machine can have an absolute path of the sandbox, if there is one."""
        return None

    def is_local(path: str) -> bool:
        """True if a look at a path of this machine reaches no device, and no server that the user has not chosen."""
        return True

else:
    import msvcrt

    # Position of the byte that is locked. Windows lets no other process read it, so it lies behind the content.
    _LOCKED = 2**31 - 2
    # Ctrl-C interrupts no wait on a lock or a pipe. It takes effect after this number of seconds.
    _WAKE_SECONDS = 0.1
    # Names that lead to a device in every folder, with any extension; see `crates/os/src/windows/names.rs`.
    _DEVICE = re.compile(r"(CON|PRN|AUX|NUL|CONIN\$|CONOUT\$|(COM|LPT)[0-9¹²³]) *(\.|\Z)", re.IGNORECASE)
    # Public functions of `os` and `os.path`, by their identities. Their own modules, `nt` and `ntpath`, are for Windows.
    _FUNCTIONS = {
        id(function): (module, name)
        for module in [os, os.path]
        for name in module.__all__
        if getattr(function := getattr(module, name), "__module__", None) in ("nt", "ntpath") and callable(function)
    }

    def _reduce(value: Any) -> Any:
        if value is os.path:
            return importlib.import_module, ("posixpath",)
        if type(value) is type(Path()):
            return rebuild.path, (True, guest_path(str(value)))
        return (getattr, _FUNCTIONS[id(value)]) if id(value) in _FUNCTIONS else NotImplemented

    COMMAND = "essaim.exe"
    # The process gets a hidden console of its own.
    APART = {"creationflags": subprocess.CREATE_NO_WINDOW | subprocess.CREATE_NEW_PROCESS_GROUP}
    EXTENSION_FOLDERS = [Path(sys.base_exec_prefix, "DLLs").resolve()]
    REDUCERS = [_reduce]

    class Future(concurrent.futures.Future[T]):
        def exception(self, timeout: float | None = None) -> BaseException | None:
            deadline = time.monotonic() + (math.inf if timeout is None else timeout)
            while deadline - time.monotonic() > _WAKE_SECONDS:
                with contextlib.suppress(concurrent.futures.TimeoutError):
                    return super().exception(_WAKE_SECONDS)
            return super().exception(deadline - time.monotonic())

    def _usual_cache() -> Path:
        return (_variable("LOCALAPPDATA") or Path.home() / "AppData" / "Local") / "essaim" / "cache"

    def after_fork(in_child: Callable[[], object]) -> None:
        pass

    def wait_seconds(left: float | None) -> float | None:
        return _WAKE_SECONDS if left is None else min(left, _WAKE_SECONDS)

    def interruptibly(read: Callable[[], T]) -> T:
        if threading.current_thread() is not threading.main_thread():
            return read()
        answer: Future[T] = Future()

        def run() -> None:
            try:
                answer.set_result(read())
            except BaseException as error:
                answer.set_exception(error)

        threading.Thread(target=run, name="essaim reading", daemon=True).start()
        return answer.result()

    def open_for_lock(path: Path) -> int:
        return os.open(path / ".lock", os.O_RDONLY | os.O_CREAT) if path.is_dir() else os.open(path, os.O_RDONLY)

    def try_lock(handle: int) -> bool:
        position = os.lseek(handle, 0, os.SEEK_CUR)
        os.lseek(handle, _LOCKED, os.SEEK_SET)
        try:
            msvcrt.locking(handle, msvcrt.LK_NBLCK, 1)
        except PermissionError:
            return False
        finally:
            os.lseek(handle, position, os.SEEK_SET)
        return True

    def read_at(handle: int, start: int, length: int) -> bytes:
        os.lseek(handle, start, os.SEEK_SET)
        return os.read(handle, length)

    def publish(draft: str, path: Path) -> None:
        os.rename(draft, path)

    def guest_path(path: str) -> str:
        return windows.to_guest(path).rstrip("/") or "/"

    def host_path(path: str) -> str:
        return windows.to_host(path)

    def refusal(path: str) -> str | None:
        for name in path.split("/")[2:]:
            if re.search(r'[\0-\x1f<>:"\\|?*]', name):
                return 'Windows allows none of < > : " \\ | ? * and no control character in a name'
            if _DEVICE.match(name) or path.startswith("/UNC:/./"):
                return "on Windows, this name stands for a device"
            if name.endswith((".", " ")):
                return "Windows allows no dot and no space at the end of a name"
        return None

    def is_local(path: str) -> bool:
        # Windows would log in to the server, with the user's name.
        drive = Path(path := os.path.abspath(path)).drive
        return (len(drive) == 2 or drive == Path.cwd().drive) and not refusal(guest_path(path))


def path_of_result(is_concrete: bool, text: str) -> object:
    """Returns a path in the result of a call. Takes the place of `rebuild.path` on the host."""
    return rebuild.path(is_concrete, host_path(text) if is_concrete else text)
