"""Main program of a step that starts Snakemake on a worker. Its standard input is a pickled order of `_steps`."""

from __future__ import annotations

import contextlib
import logging
import os
import pickle
import shlex
import sys
import tempfile
from pathlib import Path
from typing import Any

import snakemake.cli
from snakemake.executors import local
from snakemake.jobs import Job
from snakemake.logging import logger
from snakemake_interface_common.exceptions import WorkflowError

from ._facts import LOCAL, Facts
from ._values import Different

# The arguments already have the settings of a profile, except those that hold only at home.
_NO_PROFILE = ["--workflow-profile", "none"]


def _guard(root: str, expected: list[Facts]) -> None:
    """Gives each job the facts that it has at home, or lets it fail."""
    prepare = Job.prepare

    async def impose_first(job: Any) -> None:
        try:
            facts = next((facts for facts in expected if facts.describe(job)), None)
            if not facts:
                raise Different("a wildcard")
            facts.impose(job, root)
        except Different as difference:
            raise WorkflowError(
                f"essaim: in rule {job.rule.name}, {difference} differs on its machine, which has read the Snakefile again\n"
                f"  hint: if you have edited the workflow during the run, start it again; otherwise {LOCAL}"
            ) from None
        await prepare(job)

    def python(executor: Any) -> str:
        with tempfile.NamedTemporaryFile(delete=False) as file:
            pickle.dump((root, expected), file)
        return shlex.join([sys.executable, "-m", f"{__package__}._job", file.name])

    Job.prepare = impose_first
    # In a group, Snakemake starts itself once more for each `run` rule.
    local.Executor.get_python_executable = python


def _member() -> None:
    """Runs one job of a group. The arguments are a file of `_guard`, `-m snakemake`, and those for Snakemake."""
    with open(sys.argv[1], "rb") as file:
        _guard(*pickle.load(file))
    del sys.argv[1:4]
    sys.argv += _NO_PROFILE
    snakemake.cli.main()


def _own_cache(downloads: dict[str, bytes]) -> str:
    """Returns a new folder for Snakemake's cache of a run, with the files that it has downloaded at home."""
    cache = tempfile.mkdtemp()
    for name, content in downloads.items():
        file = Path(cache, name)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)
    return cache


def _remove_empty(top: str) -> None:
    """Removes the empty folders in a tree. With only the declared files, they would come home."""
    for folder, _, _ in os.walk(top, topdown=False):
        with contextlib.suppress(OSError):
            os.rmdir(folder)


def _main() -> None:
    order = pickle.load(sys.stdin.buffer)
    paths = [word for option, each in order["paths"].items() for word in [option, *map(os.path.abspath, each)]]
    paths += ["--runtime-source-cache-path", _own_cache(order["downloads"])]
    own = [os.path.abspath(folder) for folder in order["own"]]
    _guard(os.path.abspath(order["root"]), order["facts"])
    os.makedirs(order["start"], exist_ok=True)
    os.chdir(order["start"])
    sys.dont_write_bytecode = True
    os.environ["PYTHONDONTWRITEBYTECODE"] = "1"
    for name in [*order["hidden"], "SNAKEMAKE_PROFILE"]:
        os.environ.pop(name, None)
    if order["interpreter"] and os.path.exists(python := os.path.join(os.get_exec_path()[0], "python")):
        # Snakemake runs a script with this one, as it does in an environment that it has activated itself.
        sys.executable = python
    # Snakemake reports the progress at home.
    package = os.path.join(snakemake.__path__[0], "")
    logger.addFilter(lambda record: record.levelno > logging.INFO or not record.pathname.startswith(package))
    try:
        snakemake.cli.main([*order["arguments"], *paths, *_NO_PROFILE])
    finally:
        for folder in own:
            _remove_empty(folder)


if __name__ == "__main__":
    if sys.argv[1:]:
        _member()
    else:
        _main()
