"""Calls of the pool on other machines, which find the user's files, packages and models by themselves."""

import contextlib
import json
import mmap
import os
import shutil
import socket
import sqlite3
import subprocess
import sys
import threading
import time
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from conftest import linux, until, with_view, write

import essaim
from essaim import CallFailed, Swarm, SwarmError
from essaim._connection import command

pytestmark = [linux, with_view, pytest.mark.filterwarnings("error::essaim.DifferenceWarning")]


@pytest.fixture(scope="module", params=["mount", "tracer", "lender"])
def shared(hosts, key, request, tmp_path_factory):
    """A swarm whose calls all run in one process of another node: a host of `ssh`, or a machine that confines them."""
    if request.param != "lender":
        with Swarm(key, as_here=True, cpus=0, ssh=[f"1/{request.param}"]) as swarm:
            yield swarm
        return
    words = f"join --json --native --no-mdns --cpus 1 --nice 0 --swarm {key} --home {tmp_path_factory.mktemp('home')}".split()
    with subprocess.Popen([command(), *words], stdin=subprocess.DEVNULL, stderr=subprocess.PIPE) as worker:
        try:
            peers = json.loads(worker.stderr.readline())["addresses"][:1]
            threading.Thread(target=worker.stderr.read, daemon=True).start()
            with Swarm(key, as_here=True, cpus=0, peers=peers) as swarm:
                yield swarm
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


def kept(name, make):
    """Returns an object that the process has made at its first call with this name."""
    return vars(sys).setdefault(name, make()) if name not in vars(sys) else vars(sys)[name]


def process():
    return kept("mark", lambda: os.urandom(8))


def test_calls_have_the_folder_the_interpreter_and_the_variables_of_this_process(here, monkeypatch):
    monkeypatch.setenv("COLOUR", "green")
    write(Path(), {"deep/a": "found"})

    def look():
        listed = subprocess.check_output("ls deep; echo $COLOUR", shell=True, text=True)
        return os.getcwd(), sys.executable, pd.__file__, text_of(os.path.abspath("deep/a")), listed

    assert here.submit(look).result() == look()
    assert list(here.map(lambda x: x * x, range(3_000))) == [x * x for x in range(3_000)]


def test_a_call_reads_what_an_earlier_one_has_written(here):
    def add_row(_=None):
        with sqlite3.connect("rows.db") as base:
            base.executescript("create table if not exists t (a); insert into t values (1)")
            return base.execute("select count(*) from t").fetchone()[0]

    assert here.submit(add_row, here.submit(add_row, here.submit(add_row))).result() == 3
    assert add_row() == 4
    here.submit(os.rename, "rows.db", "moved.db").result()
    assert os.listdir() == ["moved.db"]


def test_dask_reads_back_what_it_has_written(here):
    import dask.dataframe as dd

    table = pd.DataFrame({"a": range(100)})
    dd.from_pandas(table, npartitions=2).to_parquet("table", compute_kwargs={"scheduler": here})
    assert dd.read_parquet("table").compute(scheduler=here).equals(table)


def test_a_model_in_the_cache_arrives_and_its_neighbours_stay(here, tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.delenv("XDG_CACHE_HOME")
    monkeypatch.delenv("HF_HOME", raising=False)
    write(cache := tmp_path / "home/.cache/huggingface", {"hub/models--a--b/blobs/1": "weights", "token": "secret"})
    (cache / "hub/models--a--b/model.bin").symlink_to("blobs/1")
    assert here.submit(text_of, cache / "hub/models--a--b/model.bin").result() == "weights"
    assert isinstance(here.submit(lambda: text_of(cache / "token")).exception(), FileNotFoundError)


def test_a_file_outside_the_project_is_named_with_the_option_that_serves_it(here, tmp_path):
    write(tmp_path, {"far/a": "far"})
    error = here.submit(lambda: os.path.exists(tmp_path / "far/a")).exception()
    assert isinstance(error, CallFailed) and f"Swarm(as_here=True, files=['{tmp_path}/far'])" in str(error)
    assert here.options(files=[tmp_path / "far"]).submit(lambda: text_of(tmp_path / "far/a")).result() == "far"
    assert here.submit(text_of, essaim.file(tmp_path / "far/a")).result() == "far"
    here.options(outputs=[tmp_path / "new"]).submit(Path.write_text, tmp_path / "new", "made").result()
    assert text_of(tmp_path / "new") == "made"


def test_large_values_and_shared_objects_reach_calls(here):
    write(Path(), {"a": "opened"})
    doubled = here.submit(np.multiply, np.arange(1 << 20), 2)
    assert here.submit(np.dot, doubled, here.put(np.ones(1 << 20, int))).result() == (1 << 20) * ((1 << 20) - 1)
    assert here.submit(lambda file: file.read(), essaim.open("a")).result() == b"opened"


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


def test_a_call_that_ends_its_interpreter_fails_alone(here):
    def make(number):
        Path(str(number)).touch()
        if number == 2:
            print("last words", flush=True)
            os._exit(3)

    outcomes = list(here.map(make, range(4), chunksize=4, return_exceptions=True))
    assert isinstance(error := outcomes.pop(2), CallFailed) and "status 3\nlast words" in str(error)
    assert outcomes == [None] * 3 and sorted(os.listdir()) == ["0", "1", "2", "3"]


def test_one_process_sees_its_own_changes_and_the_users_edits(here):
    def step(number):
        seen = text_of("of user"), sorted(os.listdir())
        Path(f"of call {number}").write_text("")
        return process(), *seen

    results = []
    for number in range(3):
        Path("of user").write_text(str(number))
        results.append(here.submit(step, number).result())
        os.rename(f"of call {number}", f"moved {number}")
    assert results == [(results[0][0], str(at), [*(f"moved {one}" for one in range(at)), "of user"]) for at in range(3)]


def test_files_that_stay_open_are_those_of_each_later_call(here):
    def note(line):
        log, base = kept("log", lambda: open("log", "a")), kept("base", lambda: sqlite3.connect("rows.db"))
        print(line, kept("lines", lambda: open("lines", "rb", 0)).read().decode(), file=log, flush=True)
        base.executescript("create table if not exists t (a); insert into t values (1)")
        return process(), base.execute("select count(*) from t").fetchone()[0]

    results = []
    Path("rows.db").touch()
    for line in "abc":
        with open("lines", "a") as lines, open("log", "a") as log:
            lines.write(line.upper())
            log.write("user\n")
        results.append(here.submit(note, line).result())
        with contextlib.closing(sqlite3.connect("rows.db")) as base:
            base.executescript("insert into t values (2)")
    assert results == [(results[0][0], count) for count in [1, 3, 5]]
    assert text_of("log") == "user\na A\nuser\nb B\nuser\nc C\n"


def test_a_database_that_a_call_has_made_and_keeps_open_takes_further_rows(here):
    def add_row():
        base = kept("made base", lambda: sqlite3.connect("made.db"))
        base.executescript("create table if not exists t (a); insert into t values (1)")
        return base.execute("select count(*) from t").fetchone()[0]

    assert [here.submit(add_row).result() for _ in range(3)] == [1, 2, 3]


def test_a_process_goes_on_with_a_mapped_file_until_that_changes(here):
    def look(at):
        return process(), int(kept("array", lambda: np.load("array.npy", mmap_mode="r"))[at])

    np.save("array.npy", np.arange(1 << 20))
    (first, early), (second, late) = (here.submit(look, at).result() for at in [1, 1_000_000])
    assert (second, early, late) == (first, 1, 1_000_000)
    np.load("array.npy", mmap_mode="r+")[1] = 7
    os.utime("array.npy")
    assert here.submit(look, 1).result()[1] == 7


@pytest.mark.parametrize("way", ["lock", "mapping"])
def test_a_call_that_leaves_a_file_locked_or_mapped_for_writing_is_dropped_with_its_process(here, way):
    def hold():
        import fcntl

        file = kept("held", lambda: open("shared", "r+b"))
        kept("grip", lambda: fcntl.flock(file, fcntl.LOCK_EX) if way == "lock" else mmap.mmap(file.fileno(), 0))

    Path("shared").write_text("text")
    before = here.submit(process).result()
    assert "shared locked, or open or mapped for writing" in str(here.submit(hold).exception())
    assert here.submit(process).result() != before


def test_a_call_whose_changes_are_refused_at_home_ends_its_process(here):
    pause = ["sleep", f"901.{os.getpid()}"]

    def change():
        text = text_of("both")
        subprocess.run(pause)
        Path("both").write_text(text + " and of the call")

    Path("both").write_text("first")
    before, future = here.submit(process).result(), here.submit(change)
    until(lambda: subprocess.run(["pgrep", "--full", "--exact", " ".join(pause)], capture_output=True).returncode == 0)
    Path("both").write_text("of the user")
    later = here.submit(process)
    subprocess.run(["pkill", "--full", "--exact", " ".join(pause)])
    assert "both, which has changed here" in str(future.exception())
    assert later.result() != before and text_of("both") == "of the user"


def test_paths_among_the_arguments_are_served(here, tmp_path):
    write(tmp_path, {"one/a.txt": "a", "two/b.txt": "b"})
    assert list(here.map(text_of, [tmp_path / "one/a.txt", str(tmp_path / "two/b.txt")])) == ["a", "b"]
    (tmp_path / "out").mkdir()
    here.submit(lambda places: Path(places["out"], "part").write_text("p"), {"out": tmp_path / "out"}).result()
    assert text_of(tmp_path / "out/part") == "p"


def test_named_files_narrow_what_a_host_gets(hosts, unnamed, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write(tmp_path, {"in/a": "named", "diary": "private"})
    with Swarm(cpus=0, ssh=["1/mount-narrow"], files=["in"], outputs=["out/"]) as swarm:
        swarm.submit(shutil.copy, "in/a", "out/a").result()
        assert text_of("out/a") == "named"
        assert "diary, which was not served" in str(swarm.submit(text_of, tmp_path / "diary").exception())


def test_calls_for_which_a_host_cannot_vouch_run_here_once(hosts, unnamed, tmp_path, monkeypatch, capsys):
    def ask(number):
        time.sleep(0.1)
        with socket.create_connection(address), open("log", "a") as log:
            log.write(f"{number}\n")

    monkeypatch.chdir(tmp_path)
    with socket.create_server(("127.0.0.1", 0)) as server, Swarm(cpus=1, ssh=["1/mount-drops"]) as swarm:
        address = server.getsockname()
        until(lambda: len(set(swarm.map(lambda _: time.sleep(0.2) or process(), range(4)))) == 2)
        list(swarm.map(ask, range(12)))
    assert sorted(map(int, text_of("log").split())) == list(range(12))
    assert "a server on this machine" in capsys.readouterr().err


def test_one_line_names_a_host_that_is_down_and_another_says_if_all_are(hosts, unnamed, capsys):
    with Swarm(cpus=1, ssh=["down1", "down2"]) as swarm:
        assert swarm.submit(abs, -1).result() == 1
        said = []
        until(lambda: said.append(capsys.readouterr().err) or "no host" in "".join(said))
    assert ["".join(said).count(f"connect to host {host}") for host in ["down1", "down2"]] == [1, 1]
