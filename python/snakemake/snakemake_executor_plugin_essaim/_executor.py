"""Executor: starts one `essaim exec` per job, and reports its end."""

import asyncio
import errno
import json
import os
import shlex
import shutil
import subprocess
import sysconfig
import tempfile
import threading
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Optional

from snakemake_interface_common.exceptions import WorkflowError
from snakemake_interface_executor_plugins.executors.base import SubmittedJobInfo
from snakemake_interface_executor_plugins.executors.real import RealExecutor
from snakemake_interface_executor_plugins.executors.remote import RemoteExecutor
from snakemake_interface_executor_plugins.settings import CommonSettings, ExecutorSettingsBase

from . import _internals

if TYPE_CHECKING:
    from ._steps import Step

# Length of the options for a step's inputs above which a file lists them. Linux limits a command line, usually to 2 MiB.
_INPUT_CHARACTERS = 100_000
_AS_HERE = (
    "essaim: jobs run as here: their machines can read this project, your software and your shell's variables, except secrets,"
    " and their changes come home\n  hint: with --essaim-declared-only, they get only the files that a rule declares"
)


# Snakemake reads these annotations, and knows only `Optional`.
@dataclass
class ExecutorSettings(ExecutorSettingsBase):
    """Settings of the executor, each an option `--essaim-NAME`."""

    ssh: Optional[str] = field(  # noqa: UP045
        default=None, metadata={"help": "Also use these hosts, such as n1,ada@n2, through ssh."}
    )
    options: Optional[str] = field(  # noqa: UP045
        default=None, metadata={"help": "Further options for `essaim exec`, such as '--cpus 0'."}
    )
    declared_only: bool = field(
        default=False,
        metadata={"help": "Serve other machines only your software and the declared files. A job that needs more runs here."},
    )


# All files come home after each job. So Snakemake checks, protects and deletes them here, as with a shared disk.
common_settings = CommonSettings(
    non_local_exec=True,
    implies_no_shared_fs=False,
    job_deploy_sources=False,
    auto_deploy_default_storage_provider=False,
    can_transfer_local_files=True,
)


# Snakemake imports its plugins before it reads a Snakefile.
_FIRST_VARIABLES = dict(os.environ)


class Executor(RemoteExecutor):
    """Runs the jobs of a workflow through essaim."""

    def __post_init__(self) -> None:
        _internals.check()
        # Snakemake imports its plugins while it is being imported.
        from ._steps import Steps

        settings = self.executor_settings or ExecutorSettings()
        command = shutil.which("essaim", path=sysconfig.get_path("scripts")) or shutil.which("essaim")
        if not command:
            raise WorkflowError(
                "essaim: the command `essaim` is not in your PATH\n  hint: install it with `pip install essaim`"
            )
        hosts = [f"--sshlogin={settings.ssh}"] if settings.ssh else []
        options = shlex.split(settings.options or "")
        self._command = [command, "exec", *hosts, *options]
        if not settings.declared_only:
            self.logger.info(_AS_HERE)
        # The variables that a Snakefile sets travel even if they are secrets, and replace those that it sets on a worker.
        # Those with folders travel as the shell's do, since conda, modules and the step change them further.
        changed = dict(os.environ.items() - _FIRST_VARIABLES.items())
        variables = {name: value for name, value in changed.items() if not name.endswith(("PATH", "TMPDIR", "_HOME"))}
        variables |= self.envvars()
        secrets = _secrets_among(command, variables)
        self._steps = Steps(self.workflow, variables, secrets, keeps_project=not settings.declared_only)
        self._running: set[subprocess.Popen[bytes]] = set()
        self._is_cancelled = False
        self._steps.refuse(self.workflow.dag.needrun_jobs())

    def run_job(self, job: Any) -> None:
        info = SubmittedJobInfo(job)
        self.report_job_submission(info)
        try:
            # A checkpoint can add jobs.
            self._steps.refuse([job])
            self.workflow.async_run(_prepare(job))
            if self._is_cached(job) and self.workflow.async_run(job.rule.cache.exists(job)):
                self.workflow.async_run(job.rule.cache.fetch(job))
                self.report_job_success(info)
                return
            process = self._start(self._steps.of(job, lambda: self._arguments(job)))
        except (OSError, WorkflowError) as error:
            self.report_job_error(info, msg=f"{error}\n")
            return
        self._running.add(process)
        threading.Thread(target=self._report, args=(info, process), daemon=True).start()

    def _start(self, step: "Step") -> subprocess.Popen[bytes]:
        """Starts `essaim exec` for a step."""
        inputs = [f"--in={path}" for path in step.inputs]
        with tempfile.TemporaryFile() as stdin, tempfile.TemporaryFile() as listing:
            stdin.write(step.stdin)
            stdin.seek(0)
            passed = []
            if sum(map(len, inputs)) > _INPUT_CHARACTERS:
                listing.writelines(os.fsencode(path) + b"\0" for path in step.inputs)
                listing.seek(0)
                passed = [listing.fileno()]
                inputs = [f"--in-from=/dev/fd/{listing.fileno()}"]
            try:
                words = [*self._command, *inputs, *step.words]
                return subprocess.Popen(words, env=step.variables, stdin=stdin, pass_fds=passed)
            except OSError as error:
                if error.errno != errno.E2BIG:
                    raise
                raise WorkflowError(
                    "essaim: the outputs, logs and variables of the job do not fit on a command line\n"
                    "  hint: name a folder with `directory()` instead of its files"
                ) from None

    def _is_cached(self, job: Any) -> bool:
        """True if the outputs of a job are shared with other workflows, as `--cache` asks."""
        is_wanted = self.workflow.workflow_settings.cache is not None and not job.is_group()
        return bool(is_wanted and job.rule.cache and job.rule.cache.output)

    def _arguments(self, job: Any) -> list[str]:
        """Returns the arguments with which Snakemake would run a job on a cluster."""
        general = self.workflow.spawned_job_args_factory.general_args(executor_common_settings=common_settings)
        if self.workflow.config_settings.replace_workflow_config:
            general += " --replace-workflow-config"
        return [*shlex.split(f"{RealExecutor.get_job_args(self, job)} {general}"), "--mode", "remote"]

    def _report(self, info: SubmittedJobInfo, process: subprocess.Popen[bytes]) -> None:
        status = process.wait()
        self._running.discard(process)
        if status == 0:
            try:
                if self._is_cached(info.job):
                    self.workflow.async_run(info.job.rule.cache.store(info.job))
            except (OSError, WorkflowError) as error:
                self.report_job_error(info, msg=f"{error}\n")
            else:
                self.report_job_success(info)
        elif not self._is_cancelled:
            self.report_job_error(info, msg=f"The step has ended with the exit status {status}. ")

    async def check_active_jobs(self, active_jobs: list[SubmittedJobInfo]) -> AsyncIterator[SubmittedJobInfo]:
        # Each job has a thread that reports its end at once.
        for job in active_jobs[:0]:
            yield job

    async def sleep(self) -> None:
        await asyncio.sleep(0.05)

    def cancel_jobs(self, active_jobs: list[SubmittedJobInfo]) -> None:
        self._is_cancelled = True
        running = list(self._running)
        for process in running:
            process.terminate()
        for process in running:
            process.wait()


def _secrets_among(command: str, variables: dict[str, str]) -> list[str]:
    """Returns the names of the variables that the command `essaim` takes for secrets. Raises an error if it is too old."""
    texts = {name: value.encode(errors="replace").decode() for name, value in variables.items()}
    answer = subprocess.run([command, "find-secrets"], input=json.dumps({"variables": texts}).encode(), capture_output=True)
    if answer.returncode:
        raise WorkflowError(f"essaim: {command} is older than this plugin\n  hint: upgrade it")
    return list(json.loads(answer.stdout))


async def _prepare(job: Any) -> None:
    """Removes the earlier outputs of a job, so that none of their files remains in a folder, and creates their folders."""
    from snakemake.io import is_flagged

    for one in job.jobs if job.is_group() else [job]:
        await one.check_protected_output()
        await one.remove_existing_output()
        for file in filter(None, [*one.output, *one.log, one.benchmark]):
            os.makedirs(os.path.dirname(os.path.abspath(file)), exist_ok=True)
        for file in one.output:
            # After a failure, Snakemake deletes the outputs, and restores these.
            if is_flagged(file, "update") and os.path.exists(file):
                one.rule.workflow.persistence.backup_output(Path(file))
