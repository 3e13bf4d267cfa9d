"""Tests of a command whose version differs from that of the package."""

import json
import subprocess
import sys

import pytest

import essaim
from essaim import _connection


def frame(**fields):
    encoded = json.dumps(fields).encode()
    return len(encoded).to_bytes(4, "little") + encoded


@pytest.mark.skipif(sys.platform == "win32", reason="a shell script stands in for the command")
@pytest.mark.parametrize(("stated", "words"), [({}, "essaim 7.0.0,"), ({"protocol": 900}, "essaim 7.0.0 (protocol 900),")])
def test_the_package_refuses_a_command_of_another_version(tmp_path, monkeypatch, stated, words):
    (tmp_path / "ready").write_bytes(frame(event="ready", tag=0, len=0, version="7.0.0", **stated))
    command = tmp_path / "essaim"
    command.write_text('#!/bin/sh\ncat "${0%/*}/ready" -\n')
    command.chmod(0o755)
    monkeypatch.setenv("ESSAIM", str(command))
    with pytest.raises(essaim.BrokenSwarm) as refusal:
        _connection.Connection([])
    assert words in str(refusal.value) and f"essaim {_connection._RELEASE} (protocol" in str(refusal.value)


@pytest.mark.parametrize("first", [frame(request="peers", tag=1), frame(request="hello", release="7.0.0", protocol=900)])
def test_the_command_refuses_a_package_of_another_version(tmp_path, first):
    words = [_connection.command(), "serve", "--stdio", "--offline", "--home", tmp_path / "home"]
    ran = subprocess.run(words, input=first, capture_output=True)
    ours = f"cannot work with essaim {_connection._RELEASE} (protocol {_connection._PROTOCOL})"
    assert ran.returncode == 1 and ours in " ".join(ran.stderr.decode().split())
