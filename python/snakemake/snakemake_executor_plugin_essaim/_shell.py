"""Command of a shell rule, exactly as Snakemake would run it."""

from __future__ import annotations

import inspect
import types
from typing import Any

from snakemake.common.tbdstring import TBDString
from snakemake.utils import format as fill_in


def _is_plain(job: Any) -> bool:
    """True if nothing but a shell is needed for a job."""
    return not job.is_group() and job.is_shell and not job.benchmark and not job.is_shadow


def command_of(job: Any) -> str | None:
    """Returns the command of a plain job, unless only Snakemake on the worker can complete it.

    `job.shellcmd` is meant for messages: it knows other variables than the rule does, such as the `config` of the main
    workflow in a module. So the rule's own function runs here, with a `shell` that only notes the command.
    """
    if not _is_plain(job):
        return None
    commands, rule = [], job.rule.run_func

    def note(command: str, bench_record: None, **variables: Any) -> None:
        commands.append(fill_in(command, stepout=2, **variables))

    values = {name: getattr(job, name) for name in ["params", "wildcards", "threads", "resources", "jobid"]}
    values |= {name: getattr(job, name)._plainstrings() for name in ["input", "output", "log"]}
    values |= {"rule": job.rule.name, "is_shell": True, "basedir": job.rule.basedir}
    function = types.FunctionType(rule.__code__, rule.__globals__ | {"shell": note}, closure=rule.__closure__)
    try:
        function(*map(values.get, inspect.signature(rule).parameters))
    except Exception:
        # Snakemake reports the mistake in its own words.
        return None
    # The folder for temporary files is known only on the worker.
    return None if str(TBDString()) in commands[0] else commands[0] or ":"
