"""Translation of a job to the words of `essaim exec`.

A shell rule runs as its command. For all else, Snakemake starts again on the worker.

A step runs in the working folder, and finds files and software at their usual paths. With only the declared files, other
machines are served no project, and a job that needs more runs on this one. That includes each job that starts Snakemake,
because Python lists the workflow's folder.
"""

from __future__ import annotations

import functools
import os
import pickle
import shlex
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, TypeVar

from snakemake.io import is_flagged
from snakemake.shell import shell
from snakemake_interface_common.exceptions import WorkflowError
from snakemake_interface_executor_plugins.settings import DeploymentMethod

from . import _software, _sources
from ._facts import LOCAL, Facts
from ._shell import command_of

_T = TypeVar("_T")

# Length of a command, in characters, above which Linux may refuse it as an argument.
_ARGUMENT = 30_000
# Memory that Snakemake itself takes on a worker, in MiB.
_OWN_MEMORY = 256
# Options of Snakemake that a step replaces, or whose work is done before it starts or after it ends.
_DROPPED = {
    "--apptainer-prefix",
    "--cache",
    "--conda-base-path",
    "--conda-prefix",
    "--configfiles",
    "--deployment-method",
    "--directory",
    "--runtime-source-cache-path",
    "--scheduler-solver-path",
    "--shadow-prefix",
}
# Flags of the outputs that a job need not leave.
_OPTIONAL = ["touch", "pipe", "service", "nodelocal"]
# Libraries for which Snakemake sets the number of threads.
_THREADS = [f"{name}_NUM_THREADS" for name in ["OMP", "GOTO", "OPENBLAS", "MKL", "NUMEXPR"]] + ["VECLIB_MAXIMUM_THREADS"]
# Variables that Snakemake hides from a conda environment.
_SEARCH_PATHS = ["R_LIBS", "PYTHONPATH", "PERLLIB", "PERL5LIB"]
_ACTIVATE = (
    'export PATH="$CONDA_PREFIX/bin:$PATH"; '
    'for it in "$CONDA_PREFIX"/etc/conda/activate.d/*.sh; do if [ -e "$it" ]; then . "$it"; fi; done; '
)
# Only a step on this machine has TMPDIR. Elsewhere, /dev/shm is the step's own, and lies on the disk. essaim throws this
# folder away.
_TEMPORARY = '[ -n "${TMPDIR-}" ] || { export TMPDIR=/dev/shm/tmp; command -p mkdir $TMPDIR; }; '


@dataclass
class Step:
    """Arguments of `essaim exec`, its inputs, its standard input, and its environment variables."""

    words: list[str]
    inputs: list[str]
    stdin: bytes
    variables: dict[str, str]


@dataclass
class _Program:
    """Shell of a step, its script and its standard input."""

    shell: str
    script: str
    stdin: bytes


class Steps:
    """Translator of the jobs of a workflow, with the environment `variables` that it has declared.

    The values of the `secrets` among them are in no step's input, which a host may write to its disk. With
    `keeps_project`, other machines are served the project beside the declared files.
    """

    def __init__(self, workflow: Any, variables: dict[str, str], secrets: list[str], keeps_project: bool) -> None:
        self._workflow, self._variables, self._secrets = workflow, variables, secrets
        self._keeps_project = keeps_project
        self._methods = workflow.deployment_settings.deployment_method

    def refuse(self, jobs: Iterable[Any]) -> None:
        """Raises an error that names each rule of the jobs that cannot run through essaim."""
        if self._workflow.remote_execution_settings.immediate_submit:
            raise WorkflowError("essaim cannot run with --immediate-submit\n  hint: leave it out")
        remote = [one for job in jobs for one in _members(job) if not one.is_local and not one.is_norun]
        reasons = {f"rule {job.rule.name} {reason}" for job in remote if (reason := self._obstacle(job))}
        if reasons:
            raise WorkflowError("\n  ".join(["essaim cannot run this workflow:", *sorted(reasons), f"hint: {LOCAL}"]))

    def _obstacle(self, job: Any) -> str | None:
        if DeploymentMethod.APPTAINER in self._methods and job.container_img_url:
            return "has a container"
        if job.is_cwl:
            return "runs CWL"
        return None

    def _conda(self, job: Any) -> str | None:
        environment = job.conda_env if DeploymentMethod.CONDA in self._methods else None
        return _software.conda_prefix(environment) if environment else None

    def _modules(self, job: Any) -> tuple[str, ...]:
        return tuple(job.env_modules.names) if DeploymentMethod.ENV_MODULES in self._methods and job.env_modules else ()

    def of(self, job: Any, arguments: Callable[[], list[str]]) -> Step:
        """Returns the step of a job. `arguments` returns those with which Snakemake runs it elsewhere."""
        conda = _shared(job, self._conda, "conda environments")
        modules = _shared(job, self._modules, "lists of modules")
        start = _TEMPORARY + (_ACTIVATE if conda else "")
        hidden = _SEARCH_PATHS if conda and shell.conda_block_conflicting_envvars else []
        inputs, outputs, logs = _files(job)
        if command := command_of(job):
            sources = []
            # essaim stops sending a command whose steps are dropped, and knows it by the first word of its script.
            start = f"_rule={shlex.quote(job.rule.name)}; {start}"
            program = self._shell(job, command, hidden)
        else:
            sources = self._sources_of(job)
            inputs = [file for file in inputs if not is_flagged(file, "sourcecache_entry")]
            program = self._snakemake(job, arguments(), hidden, has_software=bool(conda or modules))
        words = [f"--step={_name(job)}", *_resources(job, 0 if command else _OWN_MEMORY)]
        # Two steps can write different bytecode for one module, which would be a conflict.
        words.append("--env=PYTHONDONTWRITEBYTECODE=1")
        if self._keeps_project:
            words.append("--as-here")
            folders = [str(self._workflow.basedir), self._workflow.workdir_init]
            inputs += [folder for folder in folders if os.path.relpath(folder).startswith(os.pardir)]
            inputs += sources
        else:
            # This narrows a job without inputs, too.
            words.append("--in")
        if conda:
            words.append(f"--with={conda}")
        # Every user of this machine can read a command line. Only the functions of bash have other names.
        words += [
            f"--env={name}" if name.isidentifier() else f"--env={name}={value}" for name, value in self._variables.items()
        ]
        words += [f"--out={path}" for path in _distinct(outputs)]
        words += [f"--log={path}" for path in _distinct(logs)]
        # essaim serves the software to which its own variables lead.
        of_shell = _software.variables_with(modules) if modules else os.environ
        return Step(
            words=[*words, "--", program.shell, "-c", start + program.script],
            inputs=_distinct(inputs),
            stdin=program.stdin,
            variables={"TMPDIR": tempfile.gettempdir(), **of_shell, **self._variables},
        )

    def _shell(self, job: Any, command: str, hidden: list[str]) -> _Program:
        """Returns the program that runs the command of a plain job, without the variables `hidden`."""
        program = os.path.basename(job.resources.get("shell_exec") or shell.get_executable() or "sh")
        script = " ".join([shell._get_process_prefix(program), command, shell._process_suffix]).strip()
        start = f"export {' '.join(f'{name}={job.threads}' for name in _THREADS)}; "
        start += f"unset {' '.join(hidden)}; " if hidden else ""
        if len(script) > _ARGUMENT:
            return _Program(program, start + 'eval "$(cat)"', os.fsencode(script))
        return _Program(program, start + script, b"")

    def _snakemake(self, job: Any, arguments: list[str], hidden: list[str], has_software: bool) -> _Program:
        """Returns the program that starts Snakemake for a job. Its standard input is the order for `_job`."""
        workflow, members = self._workflow, _members(job)
        paths = {"--snakefile": [workflow.main_snakefile], "--configfiles": workflow.overwrite_configfiles}
        paths["--directory"] = [workflow.overwrite_workdir] if workflow.overwrite_workdir else []
        places = [word for option, each in paths.items() if each for word in [option, *map(os.path.abspath, each)]]
        made = {file for one in members for file in one.output}
        order = {
            "arguments": [*_for_worker(arguments), *places],
            "start": workflow.workdir_init,
            "downloads": _sources.downloads(workflow),
            "facts": [Facts.of(one, made, [it for it in self._variables if it not in self._secrets]) for one in members],
            "hidden": hidden,
            "interpreter": has_software and not job.is_group() and (job.is_script or job.is_wrapper),
        }
        script = f"exec {shlex.quote(sys.executable)} -m {__package__}._job"
        return _Program("bash", script, pickle.dumps(order))

    def _sources_of(self, job: Any) -> list[str]:
        """Returns the files that Snakemake reads for a job, which may lie outside the project. Downloads its wrappers."""
        members = _members(job)
        files = [*self._workflow_sources, *(file for one in members for file in _sources.of_job(one))]
        return [*filter(os.path.exists, files), *self._checkpoints(members)]

    def _checkpoints(self, members: list[Any]) -> Iterator[str]:
        """Returns the outputs of the checkpoints that the input functions of jobs may look at."""
        dag = self._workflow.dag
        if not any(rule.is_checkpoint for rule in self._workflow.rules):
            return
        earlier = set(dag.bfs(dag.dependencies, *members))
        for job in dag.jobs:
            is_related = job in earlier or any(job.wildcards_dict.items() <= one.wildcards_dict.items() for one in members)
            if job.is_checkpoint and job not in members and is_related and (dag.finished(job) or not dag.needrun(job)):
                yield from filter(os.path.exists, job.output)

    @functools.cached_property
    def _workflow_sources(self) -> list[str]:
        return _sources.of_workflow(self._workflow)


def _members(job: Any) -> list[Any]:
    return list(job.jobs) if job.is_group() else [job]


def _shared(job: Any, software: Callable[[Any], _T], plural: str) -> _T | None:
    """Returns the software of those members of a job that have any. Raises an error if they differ."""
    found = {it for one in _members(job) if (it := software(one))}
    if len(found) > 1:
        raise WorkflowError(f"essaim cannot run the group {job.name}, which has several {plural}\n  hint: split it")
    return next(iter(found), None)


def _files(job: Any) -> tuple[list[str], list[str], list[str]]:
    """Returns the inputs of a job, the outputs that it must leave, and its other files."""
    members = _members(job)
    made = [file for one in members for file in one.output]
    flags = [*_OPTIONAL, "temp"] if job.is_group() else _OPTIONAL
    optional = [file for file in made if any(is_flagged(file, it) for it in flags)]
    logs = [*optional, *(file for one in members for file in [*one.log, one.benchmark] if file)]
    outputs = [file for file in made if file not in optional]
    inputs = [file for one in members for file in one.input if file not in made]
    inputs += [file for file in made if is_flagged(file, "update") and os.path.exists(file)]
    return inputs, outputs, logs


def _distinct(files: list[str]) -> list[str]:
    """Returns each path once."""
    return list(dict.fromkeys(map(str, files)))


def _for_worker(arguments: list[str]) -> list[str]:
    """Returns the arguments of Snakemake without those that hold only for the whole run."""
    groups: list[list[str]] = [[]]
    for word in arguments:
        if word.startswith("--"):
            groups.append([])
        groups[-1].append(word)
    for group in groups:
        if group[:1] == ["--shared-fs-usage"]:
            # Snakemake then keeps its records in a temporary folder. From `.snakemake`, they would come home.
            group[1:] = [word for word in group[1:] if word != "persistence"] or ["none"]
    return [word for group in groups for word in group if group[0] not in _DROPPED]


def _name(job: Any) -> str:
    return " ".join([job.name, *([] if job.is_group() else map(str, job.wildcards_dict.values()))])


def _resources(job: Any, more_memory: int) -> list[str]:
    """Returns the options for the threads, the memory and the GPUs of a job. `more_memory` is in MiB."""
    words, resources = [f"--cores={max(job.threads, 1)}"], job.resources
    if gpus := next(filter(None, (resources.get(name) for name in ["gpu", "gpus", "nvidia_gpu"])), None):
        words.append(f"--gpus={gpus}")
    # Without a demand of the rule, the memory finds its size. Snakemake's default is only a guess.
    defaults = job.dag.workflow.resource_settings._parsed_default_resources
    rules = [one.rule for one in _members(job)]
    demands = [
        any(it is not defaults.get(name) for name, it in rule.resources.items() if name.startswith("mem")) for rule in rules
    ]
    if all(demands) and isinstance(megabytes := resources.get("mem_mb"), int | float) and megabytes > 0:
        megabytes += more_memory
        # Steps with equal resources share a job, so there are only four sizes between two powers of two.
        unit = 1 << max(int(megabytes).bit_length() - 3, 5)
        words.append(f"--memory={-(-int(megabytes) // unit) * unit}MiB")
    return words
