"""A user of one `essaim` command, with folders of their own. All nodes stay on loopback."""

import contextlib
import json
import os
import subprocess
import time
from pathlib import Path

ROOT = Path(__file__).parents[2]
GUESTS = ROOT / "tests/it/guests"
# Maximum number of seconds to wait for anything.
PATIENCE = 600


def until(read):
    """Calls `read` until its result is true, and returns that result."""
    deadline = time.monotonic() + PATIENCE
    while not (value := read()):
        assert time.monotonic() < deadline, "the wait has ended"
        time.sleep(0.02)
    return value


def values(text):
    """Returns the JSON objects among the lines of a text."""
    return [json.loads(line) for line in text.split(b"\n")[:-1] if line.startswith(b"{")]


class User(contextlib.ExitStack):
    """User whose files are in `folder`. Leaving the context kills the user's processes."""

    def __init__(self, essaim, folder):
        super().__init__()
        self.essaim, self.folder, self._logs = Path(essaim).resolve(), Path(folder), 0
        self.env = {name: value for name, value in os.environ.items() if not name.startswith("ESSAIM")}
        for name in ["data_home", "config_home", "cache_home", "runtime_dir"]:
            self.env[f"XDG_{name.upper()}"] = str(self.folder / name.split("_")[0])
        (self.folder / "runtime").mkdir(mode=0o700)
        self.env["ESSAIM_SWARM"] = "sample"
        self.env["ESSAIM_PUBLIC"] = "1"

    def command(self, *words):
        return [self.essaim, "--json", "--no-mdns", "--listen", "/ip4/127.0.0.1/tcp/0", *words]

    def run(self, *words, input=b""):
        """Runs a command to its end."""
        return subprocess.run(
            self.command(*words), input=input, capture_output=True, env=self.env, cwd=self.folder, timeout=PATIENCE
        )

    def start(self, *words, input=b""):
        """Starts a command. Returns its process, and a function that waits for one of its events."""
        self._logs += 1
        log = self.folder / f"{self._logs}.log"
        with log.open("wb") as file:
            options = {"stdin": subprocess.PIPE, "stdout": subprocess.DEVNULL, "stderr": file}
            process = subprocess.Popen(self.command(*words), env=self.env, cwd=self.folder, **options)
        self.callback(process.wait)
        self.callback(process.kill)
        process.stdin.write(input)
        process.stdin.close()

        def event(name):
            is_running = process.poll() is None
            found = [event for event in values(log.read_bytes()) if event.get("event") == name]
            assert found or is_running, f"no event {name}:\n{log.read_text()}"
            return found

        return process, lambda name: until(lambda: event(name))[0]
