"""Translation of a job to the words of `essaim exec`.

A shell rule runs as its command. For all else, Snakemake starts again on the worker.

By default, a step runs with `--as-here` in the working folder, and so finds all files and software at their usual paths.

With only the declared files, a step that starts Snakemake runs in the folder that contains all its paths, and then
changes to the workflow's folder.
"""

from __future__ import annotations

import functools
import os
import pickle
import sys
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, TypeVar

from snakemake.io import is_flagged
from snakemake.shell import shell
from snakemake_interface_common.exceptions import WorkflowError
from snakemake_interface_executor_plugins.settings import DeploymentMethod

from . import _software, _sources
from ._facts import LOCAL, Facts
from ._shell import command_of, is_plain

_T = TypeVar("_T")

# Length of a command, in characters, above which Linux may refuse it as an argument.
_ARGUMENT = 30_000
# Memory that Snakemake itself takes on a worker, in MiB.
_OWN_MEMORY = 256
# Options of Snakemake that name a place on this machine, or software that essaim provides.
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
# The view has no such variable. Its /dev/shm is the step's own, and lies on the disk. essaim throws this folder away.
_TEMPORARY = '[ -n "${TMPDIR-}" ] || { export TMPDIR=/dev/shm/tmp; command -p mkdir $TMPDIR; }; '


@dataclass
class Step:
    """Arguments of `essaim exec`, its inputs, its standard input, and its folder and variables unless they are ours."""

    words: list[str]
    inputs: list[str]
    stdin: bytes
    folder: str | None
    variables: dict[str, str]


@dataclass
class _Program:
    """Shell of a step, its script and its standard input, and what it needs beside the files and software of the job."""

    shell: str
    script: str
    stdin: bytes
    inputs: list[str]
    environments: list[str]
    folder: str | None = None


class Steps:
    """Translator of the jobs of a workflow, with the environment `variables` that it has declared.

    The values of the `secrets` among them are in no step's input, which a host may write to its disk.
    """

    def __init__(self, workflow: Any, variables: dict[str, str], secrets: list[str], is_as_here: bool) -> None:
        self._workflow, self._variables, self._secrets = workflow, variables, secrets
        self._is_as_here = is_as_here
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
        return None if self._is_as_here else self._need_of_view(job)

    def _need_of_view(self, job: Any) -> str | None:
        """Returns the reason why a job cannot run with only its declared files, if there is one."""
        if self._modules(job):
            return "loads environment modules"
        if self._is_plain(job):
            return None
        if not _software.is_environment(sys.prefix):
            return "needs Snakemake on the other machines, which is in no venv and no conda environment here"
        home = os.path.join(os.path.commonpath([self._workflow.workdir_init, self._workflow.basedir]), "")
        files = [file for file in [*job.input, *job.output] if not is_flagged(file, "sourcecache_entry")]
        if far := next((file for file in files if os.path.isabs(file) and not file.startswith(home)), None):
            return f"is no plain shell rule, and has the absolute path {far}"
        return None

    def _is_plain(self, job: Any) -> bool:
        # With only the declared files, the folder of a step already is a shadow.
        return is_plain(job) and not (self._is_as_here and job.is_shadow)

    def _conda(self, job: Any) -> str | None:
        environment = job.conda_env if DeploymentMethod.CONDA in self._methods else None
        return _software.conda_prefix(environment) if environment else None

    def _modules(self, job: Any) -> tuple[str, ...]:
        return tuple(job.env_modules.names) if DeploymentMethod.ENV_MODULES in self._methods and job.env_modules else ()

    def of(self, job: Any, arguments: Callable[[], list[str]]) -> Step:
        """Returns the step of a job. `arguments` returns those with which Snakemake runs it elsewhere."""
        conda = _shared(job, self._conda, "conda environments")
        modules = _shared(job, self._modules, "lists of modules")
        start = _TEMPORARY if self._is_as_here else ""
        start += _ACTIVATE if conda else ""
        hidden = _SEARCH_PATHS if conda and shell.conda_block_conflicting_envvars else []
        command = command_of(job) if self._is_plain(job) else None
        if command:
            program = self._shell(job, command, hidden)
        else:
            program = self._snakemake(job, arguments(), hidden, has_software=bool(conda or modules))
        command_words = [program.shell, "-c", start + program.script]
        environments = [*([conda] if conda else []), *program.environments]
        words = [f"--step={_name(job)}", *_resources(job, 0 if command else _OWN_MEMORY)]
        inputs, outputs, logs = _files(job)
        if self._is_as_here:
            # Two steps can write different bytecode for one module, which would be a conflict.
            words += ["--as-here", "--env=PYTHONDONTWRITEBYTECODE=1"]
            folders = [str(self._workflow.basedir), self._workflow.workdir_init]
            inputs += [folder for folder in folders if os.path.relpath(folder).startswith(os.pardir)]
        elif job.is_shadow:
            words.append("--discard")
        if not command:
            inputs = [file for file in inputs if not is_flagged(file, "sourcecache_entry")]
            words.append(f"--env=ESSAIM_SNAKEMAKE={{environment}}{sys.executable}")
        words += [f"--with={it}" for it in environments]
        # Every user of this machine can read a command line. Only the functions of bash have other names.
        words += [
            f"--env={name}" if name.isidentifier() else f"--env={name}={value}" for name, value in self._variables.items()
        ]
        words += [f"--out={path}" for path in _distinct(outputs, program.folder)]
        words += [f"--log={path}" for path in _distinct(logs, program.folder)]
        return Step(
            words=[*words, "--", *command_words],
            inputs=_distinct([*inputs, *program.inputs], program.folder),
            stdin=program.stdin,
            folder=program.folder,
            # essaim serves the software to which its own variables lead.
            variables={**(_software.variables_with(modules) if modules else os.environ), **self._variables},
        )

    def _shell(self, job: Any, command: str, hidden: list[str]) -> _Program:
        """Returns the program that runs the command of a plain job, without the variables `hidden`."""
        program = os.path.basename(job.resources.get("shell_exec") or shell.get_executable() or "sh")
        script = " ".join([shell._get_process_prefix(program), command, shell._process_suffix]).strip()
        start = f"export {' '.join(f'{name}={job.threads}' for name in _THREADS)}; "
        start += f"unset {' '.join(hidden)}; " if hidden else ""
        if len(script) > _ARGUMENT:
            return _Program(program, start + 'eval "$(cat)"', os.fsencode(script), inputs=[], environments=[])
        return _Program(program, start + script, b"", inputs=[], environments=[])

    def _snakemake(self, job: Any, arguments: list[str], hidden: list[str], has_software: bool) -> _Program:
        """Returns the program that starts Snakemake for a job. Its standard input is the order for `_job`."""
        workflow, members = self._workflow, _members(job)
        sources = [*self._workflow_sources, *(file for one in members for file in _sources.of_job(one))]
        sources = [*filter(os.path.exists, sources), *self._checkpoints(members)]
        files = [file for group in _files(job) for file in group if not is_flagged(file, "sourcecache_entry")]
        root = _root([*files, *sources, workflow.workdir_init])
        folder = None if self._is_as_here else root
        place = functools.partial(os.path.relpath, start=folder or os.curdir)
        paths = {"--snakefile": [workflow.main_snakefile], "--configfiles": workflow.overwrite_configfiles}
        paths["--directory"] = [workflow.overwrite_workdir] if workflow.overwrite_workdir else []
        made = {file for one in members for file in one.output}
        order = {
            "arguments": _for_worker(arguments),
            "paths": {option: [place(str(path)) for path in each] for option, each in paths.items() if each},
            "root": place(root),
            "start": place(workflow.workdir_init),
            "own": [] if self._is_as_here else [place(os.path.join(it, ".snakemake")) for it in [workflow.workdir_init, "."]],
            "downloads": _sources.downloads(workflow),
            "facts": [Facts.of(one, root, made, [it for it in self._variables if it not in self._secrets]) for one in members],
            "hidden": hidden,
            "interpreter": has_software and not job.is_group() and (job.is_script or job.is_wrapper),
        }
        script = f'exec "$ESSAIM_SNAKEMAKE" -m {__package__}._job'
        environments = [sys.prefix] if _software.is_environment(sys.prefix) else []
        return _Program("bash", script, pickle.dumps(order), sources, environments, folder)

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


def _distinct(files: list[str], root: str | None) -> list[str]:
    """Returns each path once, from the folder `root` on if there is one."""
    return list(dict.fromkeys(os.path.relpath(file, root) if root else str(file) for file in files))


def _for_worker(arguments: list[str]) -> list[str]:
    """Returns the arguments of Snakemake without those that hold only on this machine."""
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


def _root(files: Iterable[str]) -> str:
    """Returns the innermost folder that contains the working folder and all files."""
    here = os.getcwd()
    paths = (os.path.abspath(file) for file in files)
    return os.path.commonpath([here, *(path if os.path.isdir(path) else os.path.dirname(path) for path in paths)])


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
