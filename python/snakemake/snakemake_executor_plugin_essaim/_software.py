"""Software of a job: its conda environment, and its environment modules.

Conda and `module` run only on this machine. A worker gets their results, which are a folder and variables.
"""

from __future__ import annotations

import functools
import json
import os
import shlex
import subprocess
import sys
from typing import Any

from snakemake.deployment.conda import Conda
from snakemake_interface_common.exceptions import WorkflowError


def conda_prefix(environment: Any) -> str:
    """Returns the folder of a conda environment of Snakemake."""
    return _prefix_named(environment.name) if environment.name else str(os.path.abspath(environment.address))


@functools.cache
def _prefix_named(name: str) -> str:
    activate = shlex.join(["source", os.path.join(Conda().bin_path(), "activate"), name])
    return _variables_after(activate, f"activate the conda environment {name}")["CONDA_PREFIX"]


@functools.cache
def variables_with(modules: tuple[str, ...]) -> dict[str, str]:
    """Returns all environment variables of a shell that has loaded some modules."""
    names = " ".join(modules)
    return _variables_after(f"module purge && module load {names}", f"load the modules {names}")


def _variables_after(command: str, purpose: str) -> dict[str, str]:
    """Returns the environment variables that a command leaves in bash. `purpose` is for the message of an error."""
    show = shlex.join([sys.executable, "-I", "-c", "import json, os; print(json.dumps(dict(os.environ)))"])
    script = f"{{ {command}; }} >&2 && {show}"
    ran = subprocess.run(["bash", "-c", script], stdin=subprocess.DEVNULL, capture_output=True, text=True, errors="replace")
    if ran.returncode != 0:
        reason = ran.stderr.strip() or f"exit status {ran.returncode}"
        raise WorkflowError(f"essaim cannot {purpose}: {reason}\n  hint: check that `{command}` works in bash on this machine")
    return dict(json.loads(ran.stdout))
