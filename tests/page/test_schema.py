"""Tests the API against its OpenAPI file with generated requests (schemathesis).

    ESSAIM_REQUESTS=10000 pytest tests/page/test_schema.py -s

sends at least this number of requests. Each answer must be documented, fit its schema, and be no server error.
"""

import json
import os
import subprocess
import sys

from nodes import GUESTS

REQUESTS = int(os.environ.get("ESSAIM_REQUESTS", 1_000))
CHECKS = "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance,ignored_auth"
# Most requests get real jobs and files; random identifiers would never get past "not found". No request waits.
SETTINGS = """
[dictionaries.jobs]
values = {jobs}
[dictionaries.chunks]
values = [0, 1, 2]
[dictionaries.hashes]
values = {hashes}
[dictionaries.names]
values = ["echo.wat", "text"]
[dictionaries.words]
values = ["--per-file", "--halt=never", "--lines=1", "--no-cache", "--trust=quorum", "--block=0", "--", "-o", ":::"]

[parameters]
"query.wait" = 0
"query.seconds" = 0
"path.job" = {{ dictionary = "jobs", probability = 0.9 }}
"path.chunk" = {{ dictionary = "chunks", probability = 0.7 }}
"body.program.hash" = {{ dictionary = "hashes", probability = 0.9 }}
"body.program.name" = {{ dictionary = "names", probability = 0.7 }}
"body.inputs[*].hash" = {{ dictionary = "hashes", probability = 0.9 }}
"body.data[*].hash" = {{ dictionary = "hashes", probability = 0.9 }}
"body.options[*]" = {{ dictionary = "words", probability = 0.8 }}
"""


def fuzz(server, folder, *options):
    """Runs schemathesis, and returns the status of each response."""
    command = [sys.executable, "-m", "schemathesis.cli", "run", f"{server.url}/api/openapi.json", "--checks", CHECKS]
    command += ["--header", f"Authorization: Bearer {server.token}", "--report-har-path", "requests.har", "--no-color"]
    command += ["--suppress-health-check", "all", "--request-timeout", "120", "--generation-database", "none"]
    subprocess.run([*command, *options], cwd=folder, check=True)
    return [entry["response"]["status"] for entry in json.loads((folder / "requests.har").read_text())["log"]["entries"]]


def test_every_answer_is_documented_and_none_is_a_server_error(server, tmp_path):
    hashes = [server.api("POST", "/files", content)["hash"] for content in [(GUESTS / "echo.wat").read_bytes(), b"a\nb\n"]]
    statuses, seed = [], 0
    while len(statuses) < REQUESTS:
        # The requests remove jobs, so each round has new ones: done, partly failed, failed, and folded.
        kinds = [("abc", ["--no-reduce"]), ("axb", ["--no-reduce", "--halt", "never"]), ("axb", []), ("abc", [])]
        jobs = [server.submit(GUESTS / "picky.wat", values=[list(values)], options=options) for values, options in kinds]
        jobs = [server.ended(job)["job"] for job in jobs]
        (tmp_path / "schemathesis.toml").write_text(SETTINGS.format(jobs=json.dumps(jobs), hashes=json.dumps(hashes)))
        examples, seed = str(min(REQUESTS // 40, 100)), seed + 1
        # These requests would end the server, or stop the chunks for which other requests wait.
        others = ["--exclude-path-regex", "/node/(finish|pause)"]
        statuses += fuzz(server, tmp_path, "--max-examples", examples, "--seed", str(seed), *others)
    print({status: statuses.count(status) for status in sorted(set(statuses))})
    assert {200, 201, 204, 400, 401, 404, 409, 422} <= set(statuses)
    for last in ["pause", "finish"]:
        once = ["--phases", "fuzzing", "--mode", "positive", "--max-examples", "1", "--exclude-checks", "ignored_auth"]
        assert 200 in fuzz(server, tmp_path, "--include-path", f"/api/v1/node/{last}", *once)
