"""Private swarms on loopback, each with one worker. It is confined, and so sees only the files that essaim gives it."""

import contextlib
import json
import os
import shlex
import shutil
import subprocess
import tempfile
import textwrap
from pathlib import Path

import pytest

# Script that runs its arguments where no further user namespace can be made, as on Ubuntu 24.04.
NO_NAMESPACES = 'echo 0 >/proc/sys/user/max_user_namespaces && exec setpriv --inh-caps=-all --ambient-caps=-all "$@"'


@contextlib.contextmanager
def swarm(prefix):
    """Starts a worker behind the words `prefix`. Yields the options of `essaim exec` that leave all work to it."""
    # `essaim stop` returns while the node still writes to its home.
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as name:
        folder = Path(name)
        folder.chmod(0o755)
        essaim, key = shutil.which("essaim"), folder / "key"
        key.touch(0o600)
        key.write_bytes(subprocess.check_output([essaim, "swarm", "new", "tests", "--home", folder / "author"]))
        network = ["--swarm", str(key), "--no-mdns", "--listen", "/ip4/127.0.0.1/tcp/0"]
        join = [essaim, "join", "--json", "--native", "--cpus=2", "--nice=0", f"--scratch={folder}", f"--home={folder}/worker"]
        command = [*prefix, *join, *network]
        with open(folder / "log", "w") as log, subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as worker:
            try:
                joined = next(event for event in map(json.loads, worker.stderr) if event["event"] == "joined")
                with subprocess.Popen(["cat"], stdin=worker.stderr, stdout=log):
                    try:
                        yield shlex.join([*network, f"--home={folder}/author", "--cpus=0", f"--peer={joined['addresses'][0]}"])
                    finally:
                        subprocess.run([essaim, "stop", f"--home={folder}/author"], capture_output=True)
                        worker.terminate()
            finally:
                worker.terminate()


@pytest.fixture(scope="session", autouse=True)
def own_settings(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("ESSAIM_CONFIG", os.devnull)
        patch.setenv("XDG_CACHE_HOME", str(tmp_path_factory.mktemp("cache")))
        yield


@pytest.fixture(scope="session")
def options():
    """Options for a worker that has all that this machine allows."""
    with swarm([]) as words:
        yield words


@pytest.fixture(scope="session")
def options_with_tracer():
    """Options for a worker without namespaces."""
    unshare = ["unshare", "--map-user=4242", "--map-group=4242", "--keep-caps"]
    if subprocess.run([*unshare, "true"]).returncode != 0:
        pytest.skip("needs user namespaces, to take them from a worker")
    with swarm([*unshare, "sh", "-c", NO_NAMESPACES, "sh"]) as words:
        yield words


@pytest.fixture
def mode():
    """Way in which jobs get their files: "view", "traced" or "declared". A test can have it as a parameter."""
    return "view"


@pytest.fixture
def workflow(tmp_path, monkeypatch, request, mode):
    """Function that writes a Snakefile into the working folder, and returns the command that runs it."""
    options = request.getfixturevalue("options_with_tracer" if mode == "traced" else "options")
    settings = [f"--essaim-options={options}", *(["--essaim-declared-only"] if mode == "declared" else [])]
    (tmp_path / "flow").mkdir()
    monkeypatch.chdir(tmp_path / "flow")

    def write(text, *arguments):
        Path("Snakefile").write_text(textwrap.dedent(text))
        return ["snakemake", "--executor=essaim", "--jobs=9", *settings, *arguments]

    return write
