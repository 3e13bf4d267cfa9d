"""Executor for Snakemake that runs each job as a step of `essaim exec`."""

from ._executor import Executor, ExecutorSettings, common_settings

__all__ = ["Executor", "ExecutorSettings", "common_settings"]
