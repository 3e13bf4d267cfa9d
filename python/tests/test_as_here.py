"""Calls that find the user's files, packages and models by themselves."""

import json
import os
import sqlite3
import subprocess
import sys
import threading
import time
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from conftest import linux, until, write

import essaim
from essaim import CallFailed, Swarm, SwarmError
from essaim._connection import command
from essaim._sizer import StartSizer

pytestmark = [linux, pytest.mark.filterwarnings("error::essaim.DifferenceWarning")]
with_view = pytest.mark.skipif(os.name != "posix" or os.geteuid() != 0, reason="needs Linux: root, who has a view")


@pytest.fixture(scope="module", params=["mount", "tracer"])
def shared(key, request, tmp_path_factory):
    """A swarm whose calls all run on one other node."""
    weak = ["setpriv", "--bounding-set=-sys_admin"] if request.param == "tracer" and os.geteuid() == 0 else []
    words = f"join --json --native --no-mdns --cpus 2 --nice 0 --swarm {key} --home {tmp_path_factory.mktemp('home')}".split()
    with subprocess.Popen([*weak, command(), *words], stdin=subprocess.DEVNULL, stderr=subprocess.PIPE) as worker:
        try:
            peers = json.loads(worker.stderr.readline())["addresses"][:1]
            threading.Thread(target=worker.stderr.read, daemon=True).start()
            with Swarm(key, as_here=True, cpus=0, peers=peers) as swarm:
                yield swarm
                swarm.shutdown(cancel_futures=True)
        finally:
            worker.terminate()
            worker.wait()


@pytest.fixture
def here(shared, tmp_path, monkeypatch):
    """The swarm, for calls in an empty project."""
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    return shared


def text_of(path):
    return Path(path).read_text()


@with_view
def test_calls_have_the_folder_the_interpreter_and_the_variables_of_this_process(here, monkeypatch):
    monkeypatch.setenv("COLOUR", "green")
    write(Path(), {"deep/a": "found"})

    def look():
        listed = subprocess.check_output("ls deep; echo $COLOUR", shell=True, text=True)
        return os.getcwd(), sys.executable, pd.__file__, text_of(os.path.abspath("deep/a")), listed

    assert here.submit(look).result() == look()
    assert list(here.map(lambda x: x * x, range(3_000))) == [x * x for x in range(3_000)]


@with_view
def test_a_call_reads_what_an_earlier_one_has_written(here):
    def add_row(_=None):
        with sqlite3.connect("rows.db") as base:
            base.executescript("create table if not exists t (a); insert into t values (1)")
            return base.execute("select count(*) from t").fetchone()[0]

    assert here.submit(add_row, here.submit(add_row, here.submit(add_row))).result() == 3
    assert add_row() == 4
    here.submit(os.rename, "rows.db", "moved.db").result()
    assert os.listdir() == ["moved.db"]


@with_view
def test_dask_reads_back_what_it_has_written(here):
    import dask.dataframe as dd

    table = pd.DataFrame({"a": range(100)})
    dd.from_pandas(table, npartitions=2).to_parquet("table", compute_kwargs={"scheduler": here})
    assert dd.read_parquet("table").compute(scheduler=here).equals(table)


@with_view
def test_a_model_in_the_cache_arrives_and_its_neighbours_stay(here, tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.delenv("XDG_CACHE_HOME")
    monkeypatch.delenv("HF_HOME", raising=False)
    write(cache := tmp_path / "home/.cache/huggingface", {"hub/models--a--b/blobs/1": "weights", "token": "secret"})
    (cache / "hub/models--a--b/model.bin").symlink_to("blobs/1")
    assert here.submit(text_of, cache / "hub/models--a--b/model.bin").result() == "weights"
    assert isinstance(here.submit(text_of, cache / "token").exception(), FileNotFoundError)


@with_view
def test_a_file_outside_the_project_is_named_with_the_option_that_serves_it(here, tmp_path):
    write(tmp_path, {"far/a": "far"})
    error = here.submit(os.path.exists, tmp_path / "far/a").exception()
    assert isinstance(error, CallFailed) and f"Swarm(files=['{tmp_path}/far'])" in str(error)
    assert here.options(files=[tmp_path / "far"]).submit(text_of, tmp_path / "far/a").result() == "far"
    assert here.submit(text_of, essaim.file(tmp_path / "far/a")).result() == "far"
    here.options(outputs=[tmp_path / "new"]).submit(Path.write_text, tmp_path / "new", "made").result()
    assert text_of(tmp_path / "new") == "made"


@with_view
def test_large_values_and_shared_objects_reach_calls(here):
    write(Path(), {"a": "opened"})
    doubled = here.submit(np.multiply, np.arange(1 << 20), 2)
    assert here.submit(np.dot, doubled, here.put(np.ones(1 << 20, int))).result() == (1 << 20) * ((1 << 20) - 1)
    assert here.submit(lambda file: file.read(), essaim.open("a")).result() == b"opened"


@with_view
def test_a_call_does_not_overwrite_a_file_that_has_changed_here(here):
    def replace():
        Path("draft").write_text("of the call")
        text_of("both")
        os.replace("draft", "both")
        subprocess.run(["sleep", "1"])

    Path("both").write_text("of the user")
    future, deadline = here.submit(replace), time.monotonic() + 60
    while not future.done() and time.monotonic() < deadline:
        Path("both").write_text("of the user")
        time.sleep(0.3)
    assert isinstance(error := future.exception(), SwarmError) and "both, which has changed here" in str(error)
    assert [text_of(name) for name in os.listdir()] == ["of the user"]
    assert text_of(error.message.rpartition("is kept in ")[2].splitlines()[0] + os.path.abspath("both")) == "of the call"


@with_view
def test_a_call_gets_the_present_version_of_a_file_that_changes_before_it_is_read(here):
    def read_late():
        os.stat("log")
        subprocess.run(["sleep", f"2.{os.getppid()}"])
        return text_of("log")

    Path("log").write_text("first")
    future = here.submit(read_late)
    until(lambda: subprocess.run(["pgrep", "--full", r"^sleep 2\.[0-9]+$"], capture_output=True).returncode == 0)
    Path("log").write_text("second")
    assert future.result() == "second"


@with_view
def test_a_call_appends_behind_what_another_one_has_appended_meanwhile(here):
    pause = ["sleep", f"900.{os.getpid()}"]

    def append_late():
        os.stat("log")
        subprocess.run(pause)
        with open("log", "a") as log:
            log.write("mine\n")

    def finds(command):
        return subprocess.run([command, "--full", "--exact", " ".join(pause)], capture_output=True).returncode == 0

    Path("log").write_text("first\n")
    future = here.submit(append_late)
    until(lambda: finds("pgrep"))
    Path("log").write_text("first\nother\n")
    until(lambda: not finds("pkill") and future.done())
    assert (future.exception(), text_of("log")) == (None, "first\nother\nmine\n")


@with_view
def test_a_call_that_ends_its_interpreter_fails_alone_and_changes_nothing(here):
    def make(number):
        Path(str(number)).touch()
        if number == 2:
            print("last words", flush=True)
            os._exit(3)

    outcomes = list(here.map(make, range(4), chunksize=4, return_exceptions=True))
    assert isinstance(error := outcomes.pop(2), CallFailed) and "status 3\nlast words" in str(error)
    assert outcomes == [None] * 3 and sorted(os.listdir()) == ["0", "1", "3"]


@with_view
def test_the_initializer_and_the_users_modules_run(run, tmp_path):
    write(tmp_path, {"helper.py": "def word(): return open('words').read()", "words": "bee"})
    text = """
        import helper
        def load():
            global word
            word = helper.word()
        with swarm(as_here=True, initializer=load) as pool:
            print(*pool.map(lambda count: word * count, [1, 2]))
    """
    assert run(text) == ["bee beebee"]


@with_view
def test_calls_on_this_machine_need_no_view(run, tmp_path):
    write(
        tmp_path,
        {"python": f"#!/bin/sh\nexec unshare -m sh -c 'mount --bind /dev/null /dev/fuse; exec {sys.executable} $0' $1"},
    )
    (tmp_path / "python").chmod(0o755)
    text = """
        with swarm(as_here=True) as pool:
            print(pool.submit(os.stat, "python").result().st_ino)
    """
    assert run(text, python=tmp_path / "python") == [str((tmp_path / "python").stat().st_ino)]


def test_the_warning_for_a_missing_file_names_the_option(native, tmp_path):
    write(tmp_path, {"a": ""})
    assert "as_here=True" in str(native.submit(lambda: os.path.exists(tmp_path / "a")).exception())


@pytest.mark.parametrize("option", [{"cache": True}, {"data": {"a": b""}}, {"live": True}, {"speculate": True}])
def test_options_that_need_a_job_are_refused(key, option):
    with pytest.raises(ValueError, match="does not go with `as_here`"):
        Swarm(key, as_here=True, **option)


@pytest.mark.parametrize("cost", [1e-5, 0.01, 1, 100])
@pytest.mark.parametrize("calls", [1, 30, 5_000])
def test_batches_are_worth_their_starts_and_end_together(cost, calls):
    cores, ends, now, left = 8, [], 0.0, calls
    sizer, free = StartSizer(None, lambda: len(ends)), [0.0] * cores
    while left or ends:
        size, count = sizer.plan(left, cores, 0) if left else (0, 0)
        for _ in range(count):
            left -= (taken := min(size, left))
            core = free.index(min(free))
            free[core] = max(free[core], now) + 1 + taken * cost
            ends.append((free[core], taken))
        ends.remove(ended := min(ends))
        now, taken = ended
        sizer.record(taken, taken * cost if taken > 1 else None)
    assert now <= 1.25 * -(-calls // cores) * cost + 6
