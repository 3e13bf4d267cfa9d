"""A workflow's secrets stand in no command line, and only those that it declares reach a host."""

import os
import shutil
from pathlib import Path

from test_workflows import read, run


def test_envvars_reach_the_rules_through_no_command_line_and_no_input(workflow, tmp_path, monkeypatch):
    spy = tmp_path / "spy/essaim"
    spy.parent.mkdir()
    # The input of a step is a file, so both commands can read it.
    log = f'[ "$1" != exec ] || {{ echo "$@"; cat /dev/stdin; }} >>{tmp_path}/seen'
    spy.write_text(f'#!/bin/sh\n{log}\nexec {shutil.which("essaim")} "$@"\n')
    spy.chmod(0o755)
    monkeypatch.setenv("PATH", f"{spy.parent}:{os.environ['PATH']}")
    monkeypatch.setenv("API_TOKEN", "made-up")
    Path("show").write_text("echo $API_TOKEN")
    text = """
        import os
        envvars: "API_TOKEN"
        rule all:
            input: "plain", "code"
        rule plain:
            input: "show"
            output: "plain"
            shell: "sh show >{output}"
        rule code:
            output: "code"
            run: print(os.environ["API_TOKEN"], file=open(output[0], "w"), flush=True)
    """
    run(workflow(text))
    assert read("plain") == read("code") == "made-up\n"
    seen = (tmp_path / "seen").read_bytes()
    assert b"--env=API_TOKEN" in seen and b"made-up" not in seen
