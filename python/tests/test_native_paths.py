"""Absolute paths in the machine code of native calls, and files that only one call gets."""

import json
import os
import shutil
import sqlite3
import subprocess
import sys
import tempfile
import time
import warnings
from pathlib import Path

import pandas as pd
import pytest
from conftest import CACHE, linux, until, write

import essaim
from essaim import CannotSend, DifferenceWarning, Swarm
from essaim._connection import command

pytestmark = [linux, pytest.mark.filterwarnings("error::essaim.DifferenceWarning")]
as_root = pytest.mark.skipif(os.name != "posix" or os.geteuid() != 0, reason="needs Linux: root, who has namespaces")


def folder_in(request, parent):
    made = tempfile.TemporaryDirectory(dir=parent)
    request.addfinalizer(made.cleanup)
    os.chmod(made.name, 0o755)
    return Path(made.name)


def shell(line):
    return subprocess.check_output(line, shell=True, text=True)


def add_row(path):
    with sqlite3.connect(path) as base:
        base.executescript("create table if not exists t (a); insert into t values (1)")
        return base.execute("select count(*) from t").fetchone()[0]


@as_root
@pytest.mark.parametrize("parent", ["/tmp", "/var/tmp", "/home", "/"])
def test_machine_code_reads_and_writes_by_absolute_paths(native, request, parent):
    write(folder := folder_in(request, parent), {"in/a": "sent", "other": "secret"})
    pool = native.options(files=[folder / "in"], outputs=[f"{folder}/out/", folder / "one"])
    line = f"cd {folder} && cp {folder}/in/a {folder}/out/draft && mv out/draft {folder}/out/b && cp in/a {folder}/one"
    assert pool.submit(shell, f"{line}; cat other || echo unsent").result() == "unsent\n"
    assert [(folder / name).read_text() for name in ["out/b", "one"]] == ["sent", "sent"]
    assert pool.submit(lambda: os.path.realpath(folder / "in/a")[::-1]).result()[::-1] == f"{folder}/in/a"
    assert pool.submit(add_row, folder / "out/base").result() == 1
    # A database that was not sent must not be replaced by a new one.
    assert pool.submit(add_row, folder / "out/base").exception()
    assert pool.options(files=[folder / "out"]).submit(add_row, folder / "out/base").result() == 2
    assert add_row(folder / "out/base") == 3
    assert "does not reach" in str(pool.submit(shell, f"touch {folder}/unnamed").exception())
    assert native.submit(shell, f"cat {folder}/in/a || echo gone").result() == "gone\n"


def test_machine_code_reads_and_writes_below_the_home_folder(native, tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    write(tmp_path, {"models/a": "1", ".cache/models/b": "2", "models/unsent": ""})
    pool = native.options(files=["~/models/a", "~/.cache/models"], outputs=["~/out/"])
    line = "cat ~/models/a ~/.cache/models/b >~/out/c; touch ~/.cache/own; cat ~/models/unsent || echo unsent"
    assert pool.submit(shell, line).result() == "unsent\n"
    assert (tmp_path / "out/c").read_text() == "12"

    def add_at_home():
        return add_row(Path.home() / "out/base")

    assert pool.submit(add_at_home).result() == 1
    assert pool.submit(add_at_home).exception()
    assert pool.options(files=["~"]).submit(add_at_home).result() == 2
    assert native.submit(shell, "cat ~/models/a || echo gone").result() == "gone\n"


def test_a_library_that_misses_a_model_in_its_cache_gives_a_warning(native, tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    model = tmp_path / ".cache/huggingface/hub/models--some--model"
    write(model, {"refs/main": "a"})

    def is_cached(name):
        # Like a model's library, `shutil` is not the user's own code.
        path = os.path.expanduser(f"~/.cache/huggingface/hub/models--some--{name}/refs/main")
        return shutil.which(path, os.F_OK) is not None

    assert f"files=['~/{model.relative_to(tmp_path)}']" in str(native.submit(is_cached, "model").exception())
    assert not native.submit(is_cached, "other").result()
    assert native.options(files=[model]).submit(is_cached, "model").result()


@as_root
def test_a_link_in_the_root_folder_gives_no_further_rights(native, request):
    write(secret := folder_in(request, "/run"), {"file": "secret"})
    secret.chmod(0o777)
    lines = [f"ln -s {secret} /link", "cat /link/file", f"ln -s a {secret}/b", "rm /link", "mkdir /new", "mv /var /other"]
    assert [status == 0 for status in native.map(os.system, lines, chunksize=6)] == [True] + [False] * 5


def test_where_an_absolute_path_cannot_work_the_error_says_what_to_write(key, request, tmp_path):
    write(folder := folder_in(request, CACHE), {"a": ""})
    with Swarm(key, python="native", cpus=1, allow_read=[tmp_path], files=[folder]) as swarm:
        assert "os.path.relpath" in str(swarm.submit(shell, f"cat {folder}/a").exception().__cause__)
        assert swarm.submit(shell, f"cat {os.path.relpath(folder)}/a").result() == ""


def test_a_file_of_the_worker_in_the_place_of_a_sent_one_gives_a_warning(key, request):
    write(folder := folder_in(request, "/var/tmp"), {"a": "old"})

    def lines():
        (folder / "a").write_text("new")
        yield f"cat {folder}/a"

    with Swarm(key, python="native", cpus=1, allow_read=[folder], files=[folder]) as swarm:
        assert swarm.submit(shell, f"cat {folder}/a").result() == "old"
        with pytest.raises(DifferenceWarning, match="another file at"):
            list(swarm.map(shell, lines()))


@pytest.mark.parametrize("kind", ["swarm", "native"])
def test_a_call_gets_only_the_files_that_it_marks(kind, request, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    pool, texts = request.getfixturevalue(kind), {"in/a": "", "in/é {}": "b", "in/c": "c" * 3_000_000}
    write(tmp_path, texts)

    def read(path):
        return path, len(Path(path).read_text()), os.listdir("in")

    paths = ["in/a", Path("in/é {}"), tmp_path / "in/c"]
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", ".*has more in it")
        expected = [(path, os.path.getsize(path), [Path(path).name]) for path in paths]
        assert list(pool.map(read, map(essaim.file, paths), chunksize=1)) == expected
        write(tmp_path, {"in/a": "new"})
        assert pool.submit(read, essaim.file("in/a")).result() == ("in/a", 3, ["a"])
    assert "only on this machine" in str(pool.submit(lambda _: os.path.exists("in/c"), essaim.file("in/a")).exception())
    with pytest.raises(CannotSend, match="no file"):
        essaim.file("in")


def test_machine_code_that_lists_a_partial_folder_or_misses_a_file_gives_a_warning(native, tmp_path, monkeypatch):
    pytest.importorskip("pyarrow")
    monkeypatch.chdir(tmp_path)
    table, how = (
        pd.DataFrame({"k": [1, 2], "v": [3, 4]}),
        {"partition_cols": ["k"], "existing_data_behavior": "delete_matching"},
    )
    table.to_parquet("set", **how)
    assert len(native.options(files=["set"]).submit(pd.read_parquet, "set").result()) == 2
    # The worker itself measures the files of a call once a second.
    assert native.options(files=["set/k=1"]).submit(time.sleep, 1.5).result() is None
    for options in [{"files": ["set/k=1"]}, {"outputs": ["set"]}]:
        assert "has more in it" in str(native.options(**options).submit(pd.read_parquet, "set").exception())
    assert "has more in it" in str(native.options(outputs=["set"]).submit(table.to_parquet, "set", **how).exception())
    with pytest.warns(DifferenceWarning, match="only on this machine"):
        assert native.submit(pd.read_parquet, tmp_path / "set").exception()


def test_a_program_that_lists_the_working_folder_gives_a_warning_unless_it_is_python(native, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write(tmp_path, {"a": "1", "b": "2"})
    pool = native.options(files=["a"])
    assert "has more in it" in str(pool.submit(shell, "cat *").exception())
    assert pool.submit(shell, "cat a").result() == "1"
    assert pool.submit(lambda: subprocess.call([sys.executable, "-c", "import json"])).result() == 0
    assert pool.submit(lambda: os.system(f"true && A=1 '{sys.executable}' -c 'import json'")).result() == 0
    wrappers = ["timeout", "60", "env", "A=1"]
    assert pool.submit(lambda: subprocess.call([*wrappers, sys.executable, "-c", "import json"])).result() == 0
    for line in ["grep -v python *", "timeout 60 grep -v python *", "cat * | tee /dev/null # /data/python/a"]:
        assert "has more in it" in str(pool.submit(shell, line).exception())
    assert "has more in it" in str(pool.submit(subprocess.call, ["grep", "-r", "python", "."]).exception())


@as_root
def test_a_worker_that_cannot_notice_listings_says_so(key, request, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write(tmp_path, {"set/a": "1", "set/b": "2", "other": ""})
    disk = folder_in(request, "/var/tmp")
    subprocess.check_call(["mount", "-t", "tmpfs", "-o", "noatime", "disk", disk])
    request.addfinalizer(lambda: subprocess.check_call(["umount", "--lazy", disk]))
    with Swarm(key, python="native", cpus=1, scratch=disk) as swarm:
        assert swarm.options(files=["set"]).submit(shell, "cat set/*").result() == "12"
        assert swarm.options(files=["set/a"]).submit(Path("set/a").read_text).result() == "1"
        assert "cannot tell" in str(swarm.options(files=["set/a"]).submit(shell, "cat set/*").exception())


@pytest.mark.parametrize("kind", ["swarm", "native"])
@pytest.mark.parametrize("name", ["base", "file:base?mode=ro", "file:b%61se#part"])
def test_a_database_without_its_log_gives_a_warning(kind, name, request, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (base := sqlite3.connect("base")).executescript("create table t (a); pragma journal_mode=wal; insert into t values (1)")
    pool = request.getfixturevalue(kind).options(files=["base"])
    assert "base-wal" in str(pool.submit(lambda: sqlite3.connect(name, uri=True).close()).exception())
    base.close()
    assert pool.submit(lambda: sqlite3.connect(name, uri=True).close()).result() is None


def test_a_large_file_that_a_command_has_sent_does_not_travel_again(key, start, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    length = Path("weights").write_bytes(os.urandom(9 << 20))
    home = ["--home", tmp_path / "home"]
    node = ["--swarm", key, "--no-mdns"]
    worker = start(command(), "join", "--native", "--json", "--cpus", "1", "--on-battery", "--nice", "0", *node, *home)
    address = until(lambda: json.loads(worker.stderr.readline()).get("addresses"))[0]

    def received():
        status = json.loads(subprocess.check_output([command(), "status", "--json", *home]))
        return sum(count["received_bytes"] for count in status["traffic"]["streams"].values())

    def stored():
        return sum(file.stat().st_size for file in (tmp_path / "home/blobs-2").iterdir() if file.stat().st_size >= length)

    job = ["--native", "--cpus", "0", "--peer", address, "--data", "weights", "wc", "--", "-c", "{}", ":::", "weights"]
    subprocess.check_call([command(), "run", *node, *job])
    with Swarm(key, python="native", cpus=0, peers=[address], node_options=["--no-mdns"]) as swarm:
        # The first call sends the interpreter.
        assert swarm.submit(os.path.getsize, essaim.file(__file__)).result()
        before = received(), stored()
        assert swarm.submit(os.path.getsize, essaim.file("weights")).result() == length
        assert list(swarm.map(os.path.getsize, [essaim.file("weights")])) == [length]
        assert swarm.options(files=["weights"]).submit(os.path.getsize, "weights").result() == length
        assert received() - before[0] < length / 2
        assert stored() <= before[1]


@pytest.mark.parametrize("name", ["weights", "long" * 60 + "/weights"], ids=["short", "long"])
def test_a_call_finds_a_large_file_as_it_was_sent(native, tmp_path, monkeypatch, name):
    monkeypatch.chdir(tmp_path)
    for first in "ab":
        write(tmp_path, {name: first * (9 << 20)})
        assert native.options(files=[name]).submit(shell, f"head -c 1 {name}").result() == first
