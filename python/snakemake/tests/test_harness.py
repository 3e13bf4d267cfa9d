"""Snakemake's own tests for executors."""

import pytest
import snakemake.common.tests

from snakemake_executor_plugin_essaim import ExecutorSettings


class TestWorkflows(snakemake.common.tests.TestWorkflowsLocalStorageBase):
    __test__ = True

    @pytest.fixture(autouse=True)
    def swarm(self, options):
        self.options = options

    def get_executor(self):
        return "essaim"

    def get_executor_settings(self):
        return ExecutorSettings(options=self.options)
