"""Main program of a step that starts Snakemake on a worker. Its standard input is an order of `_steps`, in JSON."""

from __future__ import annotations

import contextlib
import json
import logging
import os
import shutil
import sys
from typing import Any

import snakemake.cli
from snakemake.io import is_flagged
from snakemake.jobs import Job
from snakemake.logging import logger
from snakemake_interface_common.exceptions import WorkflowError

# Target of the links that stand for files that were not sent. Patterns find their names, and reading them fails.
_ABSENT = "/not sent: name this file among the inputs of the rule"


def _guard(root: str, expected: list[tuple[str, dict[str, str], list[str]]]) -> None:
    """Lets a job fail if its inputs differ from those at home. The Snakefile sees fewer files here."""
    prepare = Job.prepare

    async def check_first(job: Any) -> None:
        found = [os.path.relpath(file, root) for file in job.input if not is_flagged(file, "sourcecache_entry")]
        for rule, wildcards, inputs in expected:
            if (rule, wildcards) == (job.rule.name, job.wildcards_dict) and sorted(found) != sorted(inputs):
                raise WorkflowError(
                    f"essaim: rule {rule} has other inputs on the worker, because they depend on files that it does not get\n"
                    "  hint: run it on your own machine with `localrule: True`"
                )
        await prepare(job)

    Job.prepare = check_first


def _main() -> None:
    order, root = json.load(sys.stdin), os.getcwd()
    links = []
    for name in order["names"]:
        with contextlib.suppress(OSError):
            os.makedirs(os.path.dirname(name) or ".", exist_ok=True)
            os.symlink(_ABSENT, name)
            links.append(name)
    paths = [word for option, each in order["paths"].items() for word in [option, *map(os.path.abspath, each)]]
    own = [os.path.abspath(os.path.join(order[name], ".snakemake")) for name in ["start", "folder"]]
    _guard(root, order["inputs"])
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
    _main()
