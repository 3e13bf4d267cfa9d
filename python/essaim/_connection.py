"""Connection to the node, which is the process `essaim serve --stdio`.

The node is a process of its own so that its crash leaves Python alive, and so that it can hand the jobs over to its peers
after a crash of Python. `cli/src/python/frames.rs` describes the messages.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import shutil
import subprocess
import sys
import sysconfig
import threading
import weakref
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from . import _hints, _system
from ._errors import ENDED, BrokenSwarm, CallFailed, SwarmError
from ._files import DataFile

# Version of this package, and the number of its protocol, as in `jobs/src/version.rs`.
_RELEASE, _PROTOCOL = "0.2.0", 11
# Maximum number of lines of the node's messages that an error repeats.
_LAST_LINES = 20
_HINTS = {
    "time": "allow more processor time with swarm.options(timeout=SECONDS); the clock of the sandbox is not real",
    "memory": 'allow more memory with swarm.options(memory="2GiB"); the maximum is 4 GiB',
    "output": "a result that is checked, or from a public swarm or an old machine, has at most 256 MiB: make more calls",
}
_NATIVE_HINTS = _HINTS | {
    "time": "allow more time with swarm.options(timeout=SECONDS); the imports and the initializer count for a first call",
    "memory": 'allow more memory with swarm.options(memory="8GiB")',
}
_connections: weakref.WeakSet[Connection] = weakref.WeakSet()


@dataclass(frozen=True)
class JobRequest:
    """Description of a job, without its inputs. `options` has the names and the values of `essaim run`."""

    name: str
    program: str | None
    data: Iterable[DataFile]
    options: Mapping[str, object]
    argv: Sequence[str] = ()
    # True if peers continue the job after the end of this process.
    keep: bool = False
    # Interpreter that takes the place of `program`; see `_native/interpreter.py`.
    native: dict | None = None
    # Further files of each chunk, if any has some, and true if the option `memory` is only a first guess.
    trees: Sequence[Sequence[tuple[str, str]]] = ()
    grows: bool = False
    # What is known about the large values among those files, by their names.
    values: Mapping[str, Mapping[str, object]] = field(default_factory=dict)


def command() -> str:
    """Returns the path of the command `essaim`, which is installed beside this package."""
    folders = [sysconfig.get_path("scripts"), sysconfig.get_path("scripts", sysconfig.get_preferred_scheme("user"))]
    # `pip install --target` puts commands there.
    folders.append(str(Path(__file__).parent.with_name("bin")))
    # For a bare name, Windows would search the working folder first.
    paths = (os.path.join(folder, _system.COMMAND) for folder in [*folders, *os.get_exec_path()])
    found = os.environ.get("ESSAIM") or next(filter(None, map(shutil.which, paths)), None)
    if not found:
        raise BrokenSwarm("the command `essaim` is missing", "install essaim again, or set the variable ESSAIM to its path")
    return found


def failure(event: dict, is_native: bool = False) -> SwarmError:
    """Converts the event `failure` or `error` into an exception."""
    if event["event"] == "error":
        return SwarmError(event["message"], event["hint"])
    hint = (_NATIVE_HINTS if is_native else _HINTS).get(event["limit"], is_native and event.get("hint") or ENDED)
    return CallFailed(f"on {event['peer']}: {event['message']}", hint, event["limit"], event["peer"])


class Connection:
    """Running node. `options` are those of its command line.

    Only one thread may send requests.
    """

    def __init__(self, options: Sequence[str]) -> None:
        pipe = subprocess.PIPE
        try:
            self._process = subprocess.Popen(
                [command(), "serve", "--stdio", *options], stdin=pipe, stdout=pipe, stderr=pipe, **_system.APART
            )
        except OSError as error:
            raise BrokenSwarm(f"cannot start {command()}: {error.strerror}", "install essaim again") from None
        _connections.add(self)
        self._tags, self._lines = itertools.count(1), []
        try:
            # Properties of the node, such as its `home` and the number of its `cores`.
            self.node = _system.interruptibly(self._next_event)
        except BaseException:
            self._process.kill()
            raise
        if not self.node:
            raise BrokenSwarm(self._last_messages().strip().removeprefix("essaim: "))
        self._greet()

    def _greet(self) -> None:
        """Compares the versions, and tells the node that of this package."""
        if self.node.get("protocol") == _PROTOCOL:
            return self._send({"request": "hello", "release": _RELEASE, "protocol": _PROTOCOL})
        self._last_messages()
        theirs = self.node["version"] + (f" (protocol {self.node['protocol']})" if "protocol" in self.node else "")
        raise BrokenSwarm(
            f"{command()} is essaim {theirs}, which cannot work with this package, essaim {_RELEASE} (protocol {_PROTOCOL})",
            "install the package again, which brings its own command, and unset the variable ESSAIM",
        )

    def listen(self, on_event: Callable[[dict], object]) -> None:
        """Starts a thread that passes each event to `on_event`, with its bytes as `data`. The last event is `closed`."""
        self._messages = threading.Thread(target=self._forward_messages, name="essaim messages", daemon=True)
        self._events = threading.Thread(target=self._forward_events, args=[on_event], name="essaim events", daemon=True)
        self._messages.start()
        self._events.start()

    @classmethod
    def run_once(cls, options: Sequence[str], job: JobRequest, parts: Sequence[bytes]) -> bytes:
        """Runs a job of one chunk in a node of its own, and returns the output.

        Outside of the main thread, it starts no thread, which Python refuses while it waits for calls at its exit.
        """
        connection = cls(options)
        try:
            connection.submit(job, [parts])
            while (event := _system.interruptibly(connection._next_event)) and event["event"] == "started":
                pass
        finally:
            connection._process.kill()
            messages = connection._last_messages()
        if not event:
            raise BrokenSwarm(f"the essaim that prepares the interpreter has ended\n{messages}".strip(), "run `essaim doctor`")
        if event["event"] != "output":
            raise failure(event)
        return event["data"]

    def submit(
        self, job: JobRequest, inputs: Sequence[Sequence[bytes]], folder: str | None = None, verb: str = "submit"
    ) -> int:
        """Submits a job, and returns the tag of its events. Each input is given in parts. Long outputs go to `folder`."""
        fields = {**vars(job), "data": sorted(job.data)}
        del fields["program" if job.native else "native"]
        fields["inputs"] = [sum(map(len, parts)) for parts in inputs]
        return self.request(verb, itertools.chain.from_iterable(inputs), job=fields, folder=folder)

    def request(self, name: str, parts: Iterable[bytes] = (), **fields: object) -> int:
        """Sends a request, and returns its tag. If the node has ended, the event `closed` follows instead of an answer."""
        fields = {"request": name, "tag": next(self._tags), **fields}
        self._send(fields, parts)
        return fields["tag"]

    def _send(self, fields: Mapping[str, object], parts: Iterable[bytes] = ()) -> None:
        encoded = json.dumps(fields).encode()
        # Windows reports a broken pipe as an invalid argument.
        with contextlib.suppress(OSError):
            self._process.stdin.writelines([len(encoded).to_bytes(4, "little"), encoded, *parts])
            self._process.stdin.flush()

    def close(self) -> None:
        """Lets the node leave the swarm, and waits for its end. Peers continue the jobs that were not released."""
        with contextlib.suppress(OSError):
            self._process.stdin.close()
        self._events.join()

    def _last_messages(self) -> str:
        """Waits for the end of a node to which no thread listens, and returns its messages."""
        with contextlib.suppress(OSError):
            self._process.stdin.close()
        with self._process:
            return _hints.in_messages(self._process.stderr.read().decode(errors="replace"))

    def _next_event(self) -> dict | None:
        read = self._process.stdout.read
        length = int.from_bytes(read(4), "little")
        if not length or len(encoded := read(length)) < length:
            return None
        event = json.loads(encoded)
        for part in [event, *event.get("findings", ())]:
            if part.get("hint"):
                part["hint"] = _hints.in_python(part["hint"])
        event["data"] = read(event["len"])
        return event if len(event["data"]) == event["len"] else None

    def _forward_events(self, on_event: Callable[[dict], object]) -> None:
        with self._process.stdout:
            while event := self._next_event():
                on_event(event)
        status = self._process.wait()
        self._messages.join()
        message = "".join([f"essaim has ended with status {status}\n", *self._lines]).strip()
        on_event({"event": "closed", "error": BrokenSwarm(message, "create a new Swarm; its method `attach` continues a map")})

    def _forward_messages(self) -> None:
        with self._process.stderr:
            for line in self._process.stderr:
                self._lines = [*self._lines[-_LAST_LINES:], _hints.in_messages(line.decode(errors="replace"))]
                # A test runner may have closed the stream.
                with contextlib.suppress(AttributeError, OSError, ValueError):
                    sys.stderr.write(self._lines[-1])


def _disconnect_child() -> None:
    """Closes the pipes in a forked process. They would keep the node from noticing the end of its parent."""
    for connection in _connections:
        if not connection._process.stdin.closed:
            with open(os.devnull, "wb") as nowhere:
                os.dup2(nowhere.fileno(), connection._process.stdin.fileno(), inheritable=False)


_system.after_fork(_disconnect_child)
