"""Main program of a step that starts Snakemake on a worker. Its standard input is a pickled order of `_steps`."""

from __future__ import annotations

import contextlib
import logging
import os
import pickle
import shlex
import shutil
import sys
import tempfile
from typing import Any

import snakemake.cli
from snakemake.executors import local
from snakemake.jobs import Job
from snakemake.logging import logger
from snakemake_interface_common.exceptions import WorkflowError

from ._facts import LOCAL, Facts
from ._values import Different

# Target of the links that stand for files that were not sent. Patterns find their names, and reading them fails.
_ABSENT = "/not sent: name this file among the inputs of the rule"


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
                f"essaim: in rule {job.rule.name}, {difference} differs on the worker, which has read the Snakefile again\n"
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
    snakemake.cli.main()


def _main() -> None:
    order = pickle.load(sys.stdin.buffer)
    root = os.getcwd()
    links = []
    for name in order["names"]:
        with contextlib.suppress(OSError):
            os.makedirs(os.path.dirname(name) or ".", exist_ok=True)
            os.symlink(_ABSENT, name)
            links.append(name)
    paths = [word for option, each in order["paths"].items() for word in [option, *map(os.path.abspath, each)]]
    own = [os.path.abspath(os.path.join(order[name], ".snakemake")) for name in ["start", "folder"]]
    _guard(root, order["facts"])
    os.makedirs(order["start"], exist_ok=True)
    os.chdir(order["start"])
    sys.dont_write_bytecode = True
    os.environ["PYTHONDONTWRITEBYTECODE"] = "1"
    if order["interpreter"] and os.path.exists(python := os.path.join(os.environ["CONDA_PREFIX"], "bin", "python")):
        # Snakemake runs a script with this one, as it does in an environment that it has activated itself.
        sys.executable = python
    # Snakemake reports the progress at home.
    package = os.path.join(snakemake.__path__[0], "")
    logger.addFilter(lambda record: record.levelno > logging.INFO or not record.pathname.startswith(package))
    try:
        snakemake.cli.main([*order["arguments"], *paths])
    finally:
        for folder in own:
            shutil.rmtree(folder, ignore_errors=True)
        # essaim would report these links, and their folders, as lost.
        os.chdir(root)
        for link in filter(os.path.islink, links):
            os.remove(link)
            with contextlib.suppress(OSError):
                os.removedirs(os.path.dirname(link))


if __name__ == "__main__":
    if sys.argv[1:]:
        _member()
    else:
        _main()
