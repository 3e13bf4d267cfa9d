"""Real nodes for the tests of the page and of the HTTP API. The fixtures that start them are in conftest.py."""

import json
import os
import shutil
import signal
import subprocess
import tempfile
import time
import urllib.request
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
ESSAIM = Path(os.environ.get("ESSAIM", ROOT / "target/tests/release/essaim")).resolve()
GUESTS = ROOT / "tests/it/guests"
FUSSY = Path(__file__).with_name("fussy.wat")
# Maximum number of seconds that a test waits for anything. Only a failing test waits so long.
PATIENCE = 60
# Client that ignores the proxies of the environment.
CLIENT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def until(read, accept=bool):
    """Calls `read` until `accept` is true for its result, and returns that result."""
    deadline = time.monotonic() + PATIENCE
    while not accept(value := read()):
        assert time.monotonic() < deadline, f"the wait has ended with {value!r}"
        time.sleep(0.05)
    return value


def wait_for_event(process, home, name):
    """Returns the first event `name` that a node prints to the log beside its home folder."""

    def event():
        log = home.with_suffix(".log").read_text()
        assert process.poll() is None, f"the node has ended:\n{log}"
        events = [json.loads(line) for line in log.split("\n")[:-1] if line.startswith("{")]
        return next((event for event in events if event.get("event") == name), None)

    return until(event)


class Server:
    """Running node with its HTTP server. `url` has neither a trailing slash nor a fragment."""

    def __init__(self, process, home, printed_url):
        self.process, self.home = process, home
        self.url, self.token = printed_url.split("/#token=")

    def api(self, method, path, body=None):
        """Sends a request, and returns the JSON of the response. A `body` of bytes is a file; any other body is JSON."""
        headers = {"Authorization": f"Bearer {self.token}"}
        if isinstance(body, bytes):
            headers["Content-Type"] = "application/octet-stream"
        elif body is not None:
            headers["Content-Type"], body = "application/json", json.dumps(body).encode()
        request = urllib.request.Request(f"{self.url}/api/v1{path}", body, headers, method=method)
        with CLIENT.open(request, timeout=PATIENCE) as response:
            return json.loads(response.read() or "null")

    def submit(self, program, name=None, **fields):
        """Starts a job with the program file `program`, and returns the job's identifier."""
        uploaded = {"name": name or program.name, "hash": self.api("POST", "/files", program.read_bytes())["hash"]}
        return self.api("POST", "/jobs", {"program": uploaded, **fields})["job"]

    def job(self, job, accept=bool):
        """Returns the state of a job, as soon as `accept` is true for it."""
        return until(lambda: self.api("GET", f"/jobs/{job}"), accept)

    def ended(self, job):
        """Returns the state of a job, as soon as the job is no longer running."""
        return self.job(job, lambda state: state["state"] != "running")


class World:
    """Swarm of one test. Its nodes share a temporary folder, so they count as machines of one user."""

    def __init__(self):
        # pytest's own folders have long names, and the path of a Unix socket is limited to about 100 bytes.
        self.folder = Path(tempfile.mkdtemp(prefix="page-"))
        self.processes, self.swarm = [], f"page-{os.getpid()}"
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("ESSAIM_")}
        self.environment |= {f"XDG_{kind}_HOME": str(self.folder / kind.lower()) for kind in ["DATA", "CONFIG", "CACHE"]}
        self.environment |= {"XDG_RUNTIME_DIR": str(self.folder), "NO_COLOR": "1"}

    def serve(self, *options):
        """Starts `essaim serve`, and returns it when its page is ready."""
        return self.start("serve", options)

    def join(self, name):
        """Starts a peer that lends one core, and returns it. Other nodes reach it with `--peer` and its `address`."""
        lending = ["--cpus", "1", "--nice", "0", "--on-battery", "--name", name]
        peer = self.start("join", [*lending, "--http", "127.0.0.1:0"])
        peer.address = wait_for_event(peer.process, peer.home, "joined")["addresses"][0]
        return peer

    def where(self, home):
        """Returns the options that keep a node in this swarm, and on this machine."""
        return ["--home", str(home), "--public", "--swarm", self.swarm, "--no-mdns", "--listen", "127.0.0.1:0"]

    def restart(self, server, *options):
        """Ends `essaim serve`, and starts it again with the same home."""
        server.process.send_signal(signal.SIGINT)
        server.process.wait()
        return self.start("serve", options, server.home)

    def start(self, verb, options, home=None):
        home = home or self.folder / f"home{len(self.processes)}"
        with home.with_suffix(".log").open("wb") as log:
            command = [ESSAIM, verb, "--json", *self.where(home), *options]
            process = subprocess.Popen(command, env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.processes.append(process)
        return Server(process, home, wait_for_event(process, home, "page")["url"])

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for process in self.processes:
            process.kill()
            process.wait()
        shutil.rmtree(self.folder, ignore_errors=True)
