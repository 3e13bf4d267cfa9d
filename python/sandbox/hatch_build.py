"""Runs `build-interpreter` when pip builds this package."""

import runpy
import subprocess
import sys
from pathlib import Path

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

SCRIPT = Path(__file__).resolve().parents[1] / "build-interpreter"


class Hook(BuildHookInterface):
    def dependencies(self) -> list[str]:
        # The script would install its compiler with pip, which an isolated build lacks.
        return [f"ziglang=={runpy.run_path(str(SCRIPT))['ZIG']}"]

    def initialize(self, version: str, build_data: dict) -> None:
        subprocess.run([sys.executable, SCRIPT], check=True)
