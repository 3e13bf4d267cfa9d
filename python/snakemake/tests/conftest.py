"""A private swarm on loopback, whose only worker is confined, and so sees no file of a workflow."""

import json
import os
import shlex
import shutil
import subprocess
import tempfile
import textwrap
from pathlib import Path

import pytest


@pytest.fixture(scope="session")
def options():
    """Options of `essaim exec` that leave all work to the worker."""
    # `essaim stop` returns while the node still writes to its home.
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as name, pytest.MonkeyPatch.context() as patch:
        folder = Path(name)
        folder.chmod(0o755)
        patch.setenv("ESSAIM_CONFIG", os.devnull)
        patch.setenv("XDG_CACHE_HOME", str(folder / "cache"))
        essaim, key = shutil.which("essaim"), folder / "key"
        key.touch(0o600)
        key.write_bytes(subprocess.check_output([essaim, "swarm", "new", "tests", "--home", folder / "author"]))
        network = ["--swarm", str(key), "--no-mdns", "--listen", "/ip4/127.0.0.1/tcp/0"]
        join = [essaim, "join", "--json", "--native", "--cpus=2", "--nice=0", f"--scratch={folder}", f"--home={folder}/worker"]
        with open(folder / "log", "w") as log, subprocess.Popen([*join, *network], stderr=subprocess.PIPE, text=True) as worker:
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


@pytest.fixture
def workflow(tmp_path, monkeypatch, options):
    """Function that writes a Snakefile into the working folder, and returns the command that runs it."""
    monkeypatch.chdir(tmp_path)

    def write(text, *arguments):
        Path("Snakefile").write_text(textwrap.dedent(text))
        return ["snakemake", "--executor=essaim", "--jobs=9", f"--essaim-options={options}", *arguments]

    return write
