"""Check for the parts of Snakemake that the executor uses, although Snakemake does not promise them."""

import pkgutil
from importlib.metadata import version

from snakemake_interface_common.exceptions import WorkflowError

# Version of Snakemake with which the executor is tested.
TESTED = "9.27.2"
NAMES = [
    "snakemake.common:Rules.has",
    "snakemake.common.tbdstring:TBDString",
    "snakemake.deployment.conda:Conda.bin_path",
    "snakemake.executors.local:Executor.get_python_executable",
    "snakemake.io:IOFile",
    "snakemake.io:is_flagged",
    "snakemake.iocontainers:Namedlist._get_names",
    "snakemake.iocontainers:Namedlist._plainstrings",
    "snakemake.iocontainers:Namedlist._take_names",
    "snakemake.jobs:Job.prepare",
    "snakemake.rules:Rule.expand_params",
    "snakemake.script:get_source",
    "snakemake.settings.types:ResourceSettings._parsed_default_resources",
    "snakemake.shell:shell._get_process_prefix",
    "snakemake.shell:shell._process_prefix",
    "snakemake.shell:shell._process_suffix",
    "snakemake.shell:shell.conda_block_conflicting_envvars",
    "snakemake.sourcecache:LocalSourceFile",
    "snakemake.sourcecache:SourceCache.try_access",
    "snakemake.wrapper:get_script",
]


def check() -> None:
    """Raises an error that names each part that the installed Snakemake lacks."""
    missing = []
    for name in NAMES:
        try:
            pkgutil.resolve_name(name)
        except (ImportError, AttributeError):
            missing.append(name)
    if missing:
        raise WorkflowError(
            f"essaim: the executor does not work with Snakemake {version('snakemake')}, which lacks {', '.join(missing)}\n"
            f"  hint: upgrade snakemake-executor-plugin-essaim, or use Snakemake {TESTED}"
        )
