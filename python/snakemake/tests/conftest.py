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
def swarm(prefix, cpus=0):
    """Starts a worker behind the words `prefix`. Yields the options of `essaim exec` for an author with `cpus` cores."""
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
                        author = [f"--home={folder}/author", f"--cpus={cpus}", f"--peer={joined['addresses'][0]}"]
                        yield shlex.join([*network, *author])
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


@pytest.fixture(scope="session")
def options_with_author():
    """Options with which a job can run on its author's machine, too."""
    with swarm([], cpus=1) as words:
        yield words


@pytest.fixture
def mode():
    """Way in which jobs get their files. A test can have it as a parameter.

    It is "view", "traced", "declared" or "declared-or-here". Only with the last one can a job run anywhere but on the worker.
    """
    return "view"


@pytest.fixture
def workflow(tmp_path, monkeypatch, request, mode):
    """Function that writes a Snakefile into the working folder, and returns the command that runs it."""
    fixtures = {"traced": "options_with_tracer", "declared-or-here": "options_with_author"}
    settings = [f"--essaim-options={request.getfixturevalue(fixtures.get(mode, 'options'))}"]
    if mode.startswith("declared"):
        settings.append("--essaim-declared-only")
    (tmp_path / "flow").mkdir()
    monkeypatch.chdir(tmp_path / "flow")

    def write(text, *arguments):
        Path("Snakefile").write_text(textwrap.dedent(text))
        return ["snakemake", "--executor=essaim", "--jobs=9", *settings, *arguments]

    return write
