"""Files that Snakemake itself reads if it starts again on a worker."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path
from typing import Any

from snakemake import wrapper
from snakemake.script import get_source
from snakemake.sourcecache import LocalSourceFile, SourceFile

# Folder in Snakemake's cache of a run with the copies of local files, under their absolute paths.
_COPIES = "file"


def of_workflow(workflow: Any) -> list[str]:
    """Returns the Snakefiles, the configuration, and its schemas."""
    included = [source.get_path_or_uri(secret_free=True) for source in workflow.included]
    copies = Path(workflow.sourcecache.runtime_cache_path, _COPIES)
    copied = [os.sep / copy.relative_to(copies) for copy in copies.rglob("*")]
    files = [*included, *workflow.configfiles, *workflow.overwrite_configfiles, *copied]
    return [os.path.abspath(file) for file in files if os.path.isfile(file)]


def of_job(job: Any) -> list[str]:
    """Returns the script, notebook or wrapper of a job if that is a local file. Otherwise downloads it into the cache."""
    rule, cache = job.rule, job.rule.workflow.sourcecache
    if job.is_wrapper:
        source = wrapper.get_script(rule.wrapper, cache, prefix=rule.workflow.workflow_settings.wrapper_prefix)
        if not isinstance(source, SourceFile):
            # Snakemake reports the mistake in its own words.
            return []
        cache.try_access(source)
    elif job.is_script or job.is_notebook:
        source, *_ = get_source(rule.script or rule.notebook, cache, rule.basedir, job.wildcards, job.params)
    else:
        return []
    return [os.path.abspath(source.get_path_or_uri(secret_free=True))] if isinstance(source, LocalSourceFile) else []


def downloads(workflow: Any) -> dict[str, bytes]:
    """Returns the files that Snakemake has downloaded for this run, by their paths in its cache."""
    cache, files = Path(workflow.sourcecache.runtime_cache_path), {}
    for folder in (folder for folder in cache.iterdir() if folder.name != _COPIES):
        for file in filter(Path.is_file, folder.rglob("*")):
            # A download in progress has a temporary name.
            with contextlib.suppress(FileNotFoundError):
                files[str(file.relative_to(cache))] = file.read_bytes()
    return files
