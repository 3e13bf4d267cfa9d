"""Generates a client from the OpenAPI file, and runs the example that uses it."""

import os
import subprocess
import sys

from nodes import GUESTS, ROOT


def test_a_generated_client_submits_follows_and_collects_a_job(server, tmp_path):
    # The generator formats its code with a command of the same environment.
    environment = os.environ | {"PATH": f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}", "PYTHONPATH": str(tmp_path)}
    generate = ["openapi-python-client", "generate", "--url", f"{server.url}/api/openapi.json", "--meta", "none"]
    subprocess.run([*generate, "--fail-on-warning"], cwd=tmp_path, env=environment, check=True)
    example = [ROOT / "examples/hosts/http_client.py", server.url, server.home / "http/token", GUESTS / "slow.wat"]
    assert subprocess.check_output([sys.executable, *example], env=environment) == b"bee\nhive\nhoney\n"
