"""Facts of a job at home, which replace those that Snakemake finds on the worker.

There, the Snakefile meets files that were edited meanwhile, another time, other variables and other random numbers.
"""

from __future__ import annotations

import functools
import inspect
import os
import tempfile
from dataclasses import dataclass, field
from typing import Any

from snakemake.common.tbdstring import TBDString
from snakemake.io import IOFile, is_flagged
from snakemake.logging import logger
from snakemake.shell import shell
from snakemake_interface_common.exceptions import WorkflowError

from ._values import Different, Values, Variable

LOCAL = "run it on this machine with `localrule: True`"
_FILES = ["input", "output", "log"]


@dataclass
class Facts:
    """All that a job gets from its Snakefile."""

    rule: str
    wildcards: dict[str, str]
    # Result of `_folders` at home.
    folders: list[str]
    # Inputs, outputs and logs, from the working folder on.
    files: dict[str, list[str]]
    # Positions of the named items in these lists, and in the params.
    names: dict[str, dict[str, tuple[int, int | None]]]
    # For each param, true if only the worker can call its function.
    is_late: list[bool]
    # Names of the resources and of the environment variables that travel.
    resources: list[str]
    environment: list[str]
    pickles: dict[str, bytes] = field(default_factory=dict)

    @staticmethod
    def of(job: Any, made: set[str], environment: list[str]) -> Facts:
        """Returns the facts of a job at home. Its step makes the files `made`."""
        lacks_input = not made.isdisjoint(job.input)
        facts = Facts(
            rule=job.rule.name,
            wildcards=_wildcards(job),
            folders=_folders(job),
            files={kind: [_place(file) for file in getattr(job, kind)] for kind in _FILES},
            names={kind: dict(getattr(job, kind)._get_names()) for kind in [*_FILES, "params"]},
            is_late=[_is_late(source, value, lacks_input) for source, value in zip(job.rule.params, job.params, strict=True)],
            resources=[name for name, value in job.resources.items() if name[0] != "_" and not _is_unknown(value)],
            environment=[name for name in environment if name in os.environ],
        )
        required = facts._variables(job)
        values = Values(job.rule.workflow, required, {})
        for variable, error in values.failures:
            message = f"essaim: rule {facts.rule} uses {variable.label}, which cannot be sent ({error})"
            if variable in required:
                raise WorkflowError(f"{message}\n  hint: use a value that pickle takes, or {LOCAL}")
            _warn_once(f"{message}\n  hint: the other machine makes its own; if that may differ, {LOCAL}")
        facts.pickles = values.pickles
        return facts

    def describe(self, job: Any) -> bool:
        """True if these are the facts of a job."""
        return self.rule == job.rule.name and self.wildcards == _wildcards(job)

    def impose(self, job: Any) -> None:
        """Makes a job on the worker equal to the one at home, or raises `Different`."""
        for kind in _FILES:
            self._arrange(job, kind)
        if len(job.params) != len(self.is_late) or dict(job.params._get_names()) != self.names["params"]:
            raise Different("the list of params")
        folders = dict(zip(_folders(job), self.folders, strict=True))
        Values(job.rule.workflow, self._variables(job), folders).adopt(self.pickles)
        if any(self.is_late):
            fresh, _ = job.rule.expand_params(job.wildcards_dict, job.input, job.output, job)
            job.params[:] = [(fresh if is_late else job.params)[index] for index, is_late in enumerate(self.is_late)]
        for kind, names in self.names.items():
            getattr(job, kind)._take_names(names.items())

    def _arrange(self, job: Any, kind: str) -> None:
        """Gives the files of a job their order at home. That of a set differs in each process."""
        files = getattr(job, kind)
        found = {_place(file): file for file in files}
        if kind == "log":
            # The name of a log often has the time.
            for path in set(self.files[kind]) - set(found):
                found[path] = IOFile(path, rule=job.rule)
        elif set(found) != set(self.files[kind]):
            raise Different(f"the list of {kind}s")
        files[:] = [found[path] for path in self.files[kind]]

    def _variables(self, job: Any) -> list[Variable]:
        names = {index: f".{name}" for name, (index, _) in self.names["params"].items()}
        params = [
            Variable.item(f"`params{names.get(index, [index])}`", job.rule.params if is_late else job.params, index)
            for index, is_late in enumerate(self.is_late)
        ]
        return [
            Variable.attribute("the code", job.rule, "run_func"),
            Variable.item("`config`", job.rule.run_func.__globals__, "config"),
            Variable.attribute("`shell.prefix`", shell, "_process_prefix"),
            Variable.attribute("`shell.suffix`", shell, "_process_suffix"),
            *params,
            *(Variable.attribute(f"`resources.{name}`", job.resources, name) for name in self.resources),
            *(Variable.item(f"${name}", os.environ, name) for name in self.environment),
        ]


def _wildcards(job: Any) -> dict[str, str]:
    return {name: str(value) for name, value in job.wildcards_dict.items()}


def _folders(job: Any) -> list[str]:
    """Returns the folders that a step has for itself: Snakemake's cache of the run, and the one for temporary files."""
    return [str(job.rule.workflow.sourcecache.runtime_cache_path), tempfile.gettempdir()]


def _place(file: Any) -> str:
    """Returns a name for a file that is the same on each machine."""
    if is_flagged(file, "sourcecache_entry"):
        return "source " + os.path.relpath(str(file.flags["sourcecache_entry"]))
    return os.path.relpath(str(file))


def _is_unknown(value: Any) -> bool:
    """True if a value has Snakemake's placeholder for what is known only on the worker, such as `resources.tmpdir`."""
    return str(TBDString()) in str(value)


def _is_late(source: Any, value: Any, lacks_input: bool) -> bool:
    """True if the function of a param needs the worker, or may read an input that its own group has yet to make."""
    return callable(source) and (_is_unknown(value) or (lacks_input and "input" in inspect.signature(source).parameters))


@functools.cache
def _warn_once(message: str) -> None:
    logger.warning(message)
