"""Secrets stay on this machine unless they are named, in all interpreters."""

import json
import os
import subprocess
from pathlib import Path

import pytest
from conftest import linux, with_view, write

from essaim import DifferenceWarning, Swarm
from essaim._connection import command

MODES = ["plain", pytest.param("native", marks=linux)]


def read(name):
    return os.environ.get(name)


def test_a_swarm_gets_no_secret_that_the_program_has_set_unless_it_is_named(key, monkeypatch):
    monkeypatch.setenv("API_TOKEN", "made-up")
    monkeypatch.setenv("MAX_TOKENS", "512")
    with Swarm(key, python="plain", cpus=1) as swarm:
        assert swarm.submit(read, "MAX_TOKENS").result() == "512"
        with pytest.raises(DifferenceWarning, match="API_TOKEN"):
            assert swarm.submit(read, "API_TOKEN").result() is None
        assert swarm.options(env={"API_TOKEN": "named"}).submit(read, "API_TOKEN").result() == "named"


@pytest.mark.parametrize("python", MODES)
def test_calls_that_stay_on_this_machine_keep_what_the_program_has_set(monkeypatch, python):
    monkeypatch.delenv("ESSAIM_SWARM")
    monkeypatch.delenv("ESSAIM_PUBLIC", raising=False)
    monkeypatch.setenv("API_TOKEN", "made-up")
    with Swarm(python=python, cpus=1) as swarm:
        assert swarm.submit(read, "API_TOKEN").result() == "made-up"


@pytest.mark.skipif(os.name != "posix" or os.geteuid() != 0, reason="needs Linux: root, who has a view")
def test_a_call_as_here_has_secrets_only_here_and_its_failure_elsewhere_names_them(key, start, tmp_path, monkeypatch):
    words = f"join --json --native --no-mdns --cpus 1 --nice 0 --swarm {key} --home {tmp_path}/home".split()
    peers = json.loads(start(command(), *words, stdin=subprocess.DEVNULL).stderr.readline())["addresses"][:1]
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    monkeypatch.setenv("API_TOKEN", "made-up")
    with Swarm(key, as_here=True, cpus=0, peers=peers) as swarm:
        error = swarm.submit(subprocess.check_call, "printenv API_TOKEN", shell=True).exception()
        assert "API_TOKEN" in str(error.__cause__).partition("secret variables:")[2]
        assert swarm.options(env={"API_TOKEN": "named"}).submit(os.getenv, "API_TOKEN").result() == "named"
    monkeypatch.delenv("ESSAIM_SWARM")
    monkeypatch.delenv("ESSAIM_PUBLIC", raising=False)
    with Swarm(as_here=True, cpus=1) as swarm:
        assert swarm.submit(os.getenv, "API_TOKEN").result() == "made-up"


@pytest.mark.filterwarnings("ignore::essaim.DifferenceWarning")
def test_a_folder_travels_without_the_secrets_that_nothing_names(swarm, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    write(tmp_path, {"in/a": "", "in/prod.env": "", "in/.ssh/config": "", "in/id": "-----BEGIN RSA PRIVATE KEY-----"})
    assert swarm.options(files="in").submit(os.listdir, "in").result() == ["a"]
    assert str(Path("in/prod.env").absolute()).replace("\\", "\\\\") in capsys.readouterr().err
    assert sorted(swarm.options(files=["in", "in/prod.env"]).submit(os.listdir, "in").result()) == ["a", "prod.env"]


def test_a_package_of_the_user_travels_without_its_secrets(run, tmp_path):
    listing = "from importlib.resources import files\ndef names(): return [one.name for one in files('own').iterdir()]"
    write(tmp_path, {"own/__init__.py": listing})
    write(tmp_path, {"own/table.txt": "", "own/secrets.yaml": "", "own/secrets.py": ""})
    printed = run("""
        import own
        with swarm(python="plain", modules=["own"]) as s:
            print(*sorted(name for name in s.submit(lambda: own.names()).result() if name[0] != "_"))
    """)
    assert printed == ["secrets.py table.txt"]


@with_view
def test_a_host_of_the_pool_gets_what_calls_are_given_but_no_secret_of_a_package(run, hosts, tmp_path):
    reading = "from importlib.resources import files\ndef read(name): return files('own').joinpath(name).read_text()"
    write(tmp_path, {"own/__init__.py": f"{reading}\npassword = 'made-up'", "own/table.txt": "1", "own/secrets.yaml": "2"})
    printed = run("""
        import own
        with swarm(cpus=0, ssh=["1/mount"]) as s:
            print(s.submit(own.read, "table.txt").result(), s.submit(len, s.put("\\npassword = made-up\\n")).result())
            print("was not served" in str(s.submit(own.read, "secrets.yaml").exception()))
    """)
    assert printed == ["1 20", "True"]
