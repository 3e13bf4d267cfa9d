"""Main program of a step that starts Snakemake on a worker. Its standard input is a pickled order of `_steps`."""

from __future__ import annotations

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


def _guard(expected: list[Facts]) -> None:
    """Gives each job the facts that it has at home, or lets it fail."""
    prepare = Job.prepare

    async def impose_first(job: Any) -> None:
        try:
            facts = next((facts for facts in expected if facts.describe(job)), None)
            if not facts:
                raise Different("a wildcard")
            facts.impose(job)
        except Different as difference:
            raise WorkflowError(
                f"essaim: in rule {job.rule.name}, {difference} differs on its machine, which has read the Snakefile again\n"
                f"  hint: if you have edited the workflow during the run, start it again; otherwise {LOCAL}"
            ) from None
        await prepare(job)

    def python(executor: Any) -> str:
        with tempfile.NamedTemporaryFile(delete=False) as file:
            pickle.dump(expected, file)
        return shlex.join([sys.executable, "-m", f"{__package__}._job", file.name])

    Job.prepare = impose_first
    # In a group, Snakemake starts itself once more for each `run` rule.
    local.Executor.get_python_executable = python


def _member() -> None:
    """Runs one job of a group. The arguments are a file of `_guard`, `-m snakemake`, and those for Snakemake."""
    with open(sys.argv[1], "rb") as file:
        _guard(pickle.load(file))
    del sys.argv[1:4]
    sys.argv += _NO_PROFILE
    snakemake.cli.main()


def _fill(cache: str, downloads: dict[str, bytes]) -> None:
    """Writes the files that Snakemake has downloaded at home into a folder for its cache of a run."""
    for name, content in downloads.items():
        file = Path(cache, name)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)


def _main() -> None:
    order = pickle.load(sys.stdin.buffer)
    _guard(order["facts"])
    os.chdir(order["start"])
    for name in [*order["hidden"], "SNAKEMAKE_PROFILE"]:
        os.environ.pop(name, None)
    if order["interpreter"] and os.path.exists(python := os.path.join(os.get_exec_path()[0], "python")):
        # Snakemake runs a script with this one, as it does in an environment that it has activated itself.
        sys.executable = python
    # Snakemake reports the progress at home.
    package = os.path.join(snakemake.__path__[0], "")
    logger.addFilter(lambda record: record.levelno > logging.INFO or not record.pathname.startswith(package))
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as cache:
        _fill(cache, order["downloads"])
        snakemake.cli.main([*order["arguments"], "--runtime-source-cache-path", cache, *_NO_PROFILE])


if __name__ == "__main__":
    if sys.argv[1:]:
        _member()
    else:
        _main()
