"""Translation of a job to the words of `essaim exec`.

A shell rule runs as its command. For all else, Snakemake starts again on the worker, from the environment that essaim
sends there. Such a step runs in the folder that contains all its paths, and then changes to the workflow's folder.
"""

from __future__ import annotations

import functools
import glob
import itertools
import os
import pickle
import re
import sys
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from snakemake.io import is_flagged
from snakemake.shell import shell
from snakemake_interface_common.exceptions import WorkflowError
from snakemake_interface_executor_plugins.settings import DeploymentMethod

from ._facts import LOCAL, Facts
from ._shell import command_of, is_plain

# Size in bytes up to which a file travels with each job that starts Snakemake, and the maximum number of such files.
_SMALL, _SMALL_FILES = 1 << 20, 1_000
# Maximum number of the other files whose names such a job gets.
_NAMES = 100_000
# Length of a command, in characters, above which Linux may refuse it as an argument.
_ARGUMENT = 30_000
# Memory that Snakemake itself takes on a worker, in MiB.
_OWN_MEMORY = 256
# Endings of the names of scripts.
_SCRIPTS = (".py", ".r", ".rmd", ".sh", ".bash", ".pl", ".rb", ".jl", ".js", ".lua", ".awk")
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
# Variables with the number of threads that Snakemake sets, and essaim does not.
_THREADS = ["GOTO_NUM_THREADS", "VECLIB_MAXIMUM_THREADS", "NUMEXPR_NUM_THREADS"]
_ACTIVATE = 'for it in "$CONDA_PREFIX"/etc/conda/activate.d/*.sh; do if [ -e "$it" ]; then . "$it"; fi; done; '


@dataclass
class Step:
    """Arguments of `essaim exec`, its inputs, the folder in which that runs, and its standard input."""

    words: list[str]
    inputs: list[str]
    folder: str | None
    stdin: bytes = b""


class Steps:
    """Translator of the jobs of a workflow, with the environment `variables` that it has declared."""

    def __init__(self, workflow: Any, variables: dict[str, str]) -> None:
        self._workflow, self._variables = workflow, variables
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
        environment = self._conda(job)
        if DeploymentMethod.APPTAINER in self._methods and job.container_img_url:
            return "has a container"
        if DeploymentMethod.ENV_MODULES in self._methods and job.env_modules:
            return "loads environment modules"
        if job.is_cwl:
            return "runs CWL"
        if environment and environment.name:
            return "names its conda environment, instead of giving its file or folder"
        if is_plain(job):
            return None
        if sys.prefix == sys.base_prefix and not os.path.isdir(os.path.join(sys.prefix, "conda-meta")):
            return "needs Snakemake on the workers, which is in no venv and no conda environment here"
        home = os.path.join(os.path.commonpath([self._workflow.workdir_init, self._workflow.basedir]), "")
        files = [file for file in [*job.input, *job.output] if not is_flagged(file, "sourcecache_entry")]
        if far := next((file for file in files if os.path.isabs(file) and not file.startswith(home)), None):
            return f"is no plain shell rule, and has the absolute path {far}"
        return None

    def _conda(self, job: Any) -> Any:
        return job.conda_env if DeploymentMethod.CONDA in self._methods else None

    def of(self, job: Any, arguments: Callable[[], list[str]]) -> Step:
        """Returns the step of a job. `arguments` returns those with which Snakemake runs it elsewhere."""
        members = _members(job)
        environments = {os.path.abspath(it.address) for one in members if (it := self._conda(one))}
        if len(environments) > 1:
            raise WorkflowError(
                f"essaim cannot run the group {job.name}, which has several conda environments\n  hint: split it"
            )
        inputs, outputs, logs = _files(job)
        command = command_of(job)
        words = [f"--step={_name(job)}", *_resources(job, 0 if command else _OWN_MEMORY)]
        words += [f"--with={it}" for it in environments]
        words += [f"--env={name}={value}" for name, value in self._variables.items()]
        if command:
            program = os.path.basename(job.resources.get("shell_exec") or shell.get_executable() or "sh")
            script = " ".join([shell._get_process_prefix(program), command, shell._process_suffix]).strip()
            inputs += self._mentioned(command, [*inputs, *outputs, *logs])
            outputs += [] if job.is_shadow else ["."]
            root = None
            start = f"export {' '.join(f'{name}={job.threads}' for name in _THREADS)}; {_ACTIVATE if environments else ''}"
            is_long = len(script) > _ARGUMENT
            command_words = [program, "-c", start + ('eval "$(cat)"' if is_long else script)]
            stdin = os.fsencode(script) if is_long else b""
        else:
            sources, names = self._sources
            inputs = [file for file in inputs if not is_flagged(file, "sourcecache_entry")]
            inputs += [*filter(os.path.exists, sources), *self._checkpoints(members)]
            root = _root([*inputs, *outputs, *logs, self._workflow.workdir_init])
            place = functools.partial(os.path.relpath, start=root)
            order = self._order(members, arguments(), place) | {"names": [place(name) for name in names]}
            made = {file for one in members for file in one.output}
            order["facts"] = [Facts.of(one, root, made, list(self._variables)) for one in members]
            order["interpreter"] = bool(environments) and not job.is_group() and job.is_script
            words += [f"--with={sys.prefix}", f"--env=ESSAIM_SNAKEMAKE={{environment}}{sys.executable}"]
            start = f'{_ACTIVATE if environments else ""}exec "$ESSAIM_SNAKEMAKE" -m {__package__}._job'
            command_words, stdin = ["bash", "-c", start], pickle.dumps(order)
        words += [f"--out={path}" for path in _distinct(outputs, root)]
        words += [f"--log={path}" for path in _distinct(logs, root)]
        return Step([*words, "--", *command_words], _distinct(inputs, root), root, stdin)

    def _order(self, members: list[Any], arguments: list[str], place: Callable[[str], str]) -> dict[str, Any]:
        """Returns what `_job` needs to run jobs. `place` converts a path to one from the step's folder on."""
        kept, option = [], ""
        for word in arguments:
            option = word if word.startswith("--") else option
            kept += [word] if option not in _DROPPED else []
        workflow = self._workflow
        paths = {"--snakefile": [workflow.main_snakefile], "--configfiles": workflow.overwrite_configfiles}
        paths["--directory"] = [workflow.overwrite_workdir] if workflow.overwrite_workdir else []
        return {
            "arguments": kept,
            "paths": {option: [place(str(path)) for path in each] for option, each in paths.items() if each},
            "start": place(workflow.workdir_init),
            "folder": place("."),
        }

    def _mentioned(self, command: str, declared: list[str]) -> list[str]:
        """Returns the files of the workflow that a command names without declaring them, also by a folder or a pattern.

        A script may need others. So a command that names any such file, or that has a script among its inputs, gets
        all small ones, too.
        """
        folders = [os.getcwd(), str(self._workflow.basedir), str(self._workflow.sourcecache.runtime_cache_path)]
        paths = _paths_in(command)
        known, starts = set(map(os.path.abspath, declared)), tuple(os.path.join(folder, "") for folder in folders)
        named = [word for word, path in paths.items() if (path + os.sep).startswith(starts) and path not in known]
        files, (small, large) = list(filter(os.path.isfile, named)), self._sources
        inner = {paths[word] + os.sep: word for word in named if os.path.isdir(word)}
        for folder, word in inner.items():
            below = [*small, *([] if folder in starts else large)]
            files += [os.path.join(word, it[len(folder) :]) for it in below if it.startswith(folder) and it not in known]
        has_script = any(file in known and file.lower().endswith(_SCRIPTS) for file in small)
        others = [os.path.relpath(file) for file in small if file not in known] if files or has_script else []
        return list(filter(os.path.exists, [*files, *others]))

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
    def _sources(self) -> tuple[list[str], list[str]]:
        """Files that Snakemake may read while it starts, and the other files that were there before the first job."""
        workflow = self._workflow
        made = {os.path.abspath(file) for job in workflow.dag.jobs for file in job.products()}
        folders = dict.fromkeys([workflow.basedir, workflow.workdir_init, os.getcwd()])
        files = list(itertools.islice(_files_below(list(folders), made), _NAMES))
        small = itertools.islice((file for file in files if os.path.getsize(file) <= _SMALL), _SMALL_FILES)
        included = [source.get_path_or_uri(secret_free=True) for source in workflow.included]
        known = [*included, *workflow.configfiles, *workflow.overwrite_configfiles]
        sources = dict.fromkeys([*small, *(os.path.abspath(file) for file in known if os.path.isfile(file))])
        return list(sources), [file for file in files if file not in sources]


def _members(job: Any) -> list[Any]:
    return list(job.jobs) if job.is_group() else [job]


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


def _paths_in(command: str) -> dict[str, str]:
    """Returns the absolute path for each word of a command, and for each match of its patterns."""
    words = set(re.split(r"""[\s'"=<>|;&(),`]+""", command)) - {""}
    # A lone star is more likely a product, or for a folder that the command has entered.
    patterns = [word for word in words if re.search(r"[*?[]", word) and re.search(r"\w", word) and word[:2] != "/*"]
    return {word: os.path.abspath(word) for word in words.union(*map(glob.glob, patterns))}


def _name(job: Any) -> str:
    return " ".join([job.name, *([] if job.is_group() else map(str, job.wildcards_dict.values()))])


def _root(files: Iterable[str]) -> str:
    """Returns the innermost folder that contains the working folder and all files."""
    here = os.getcwd()
    paths = (os.path.abspath(file) for file in files)
    return os.path.commonpath([here, *(path if os.path.isdir(path) else os.path.dirname(path) for path in paths)])


def _files_below(folders: list[str], made: set[str]) -> Iterator[str]:
    """Returns the files in some folders, the nearest first. Leaves out what jobs make, hidden folders, and environments."""
    seen = {os.path.realpath(folder) for folder in folders}
    for folder in folders:
        try:
            entries = sorted(os.scandir(folder), key=lambda entry: entry.name)
        except OSError:
            continue
        if folder not in folders[:3] and any(entry.name in ["pyvenv.cfg", "conda-meta"] for entry in entries):
            continue
        for entry in (entry for entry in entries if entry.path not in made):
            if entry.is_file() and os.access(entry, os.R_OK) and entry.name.isprintable() and "\\" not in entry.name:
                yield entry.path
            elif entry.is_dir() and not entry.name.startswith((".", "__pycache__")) and os.path.realpath(entry) not in seen:
                seen.add(os.path.realpath(entry))
                folders.append(entry.path)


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
