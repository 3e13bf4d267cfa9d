"""Maps on several machines, and what happens when one of the processes dies."""

import json
import os
import random
import tarfile
from pathlib import Path

import pytest
from conftest import CTRL_C, forever, interrupt, jobs_in, spin, unix, until

from essaim import BrokenSwarm, Swarm, SwarmError, _files, _journal, _modules, _system
from essaim._connection import command

UNCHECKED = "no other machine can check this stranger's result"

# Prints the identifier of a map when some of its calls have ended, and then waits for all.
SLOW_MAP = f"""{CTRL_C}
import dataclasses, time, essaim

@dataclasses.dataclass
class Square:
    value: int

def slow(n):
    sum(step & 1 for step in range(500_000))
    return Square(n * n)

with essaim.Swarm(cpus=0, trust="own") as swarm:
    job = swarm.map(slow, range(40), chunksize=1)
    while job.progress()[0] < 4:
        time.sleep(0.01)
    await_ctrl_c()
    try:
        print(job.id)
        list(job)
    except KeyboardInterrupt:
        {{on_interrupt}}
"""
ATTACH = """
import dataclasses, essaim

@dataclasses.dataclass
class Square:
    value: int

with essaim.Swarm(cpus={cpus}) as swarm:
    print([(one.id, one.function, one.calls) for one in swarm.jobs()])
    print(list(swarm.attach()) == [Square(n * n) for n in range(40)], swarm.jobs())
"""


def test_two_workers_share_a_map_and_one_of_them_may_die(worker):
    workers = [worker(), worker()]
    with Swarm(cpus=0) as swarm:
        until(lambda: {peer.name for peer in swarm.peers()} == {one.peer for one in workers})
        assert all(one.peer in swarm._repr_html_() for one in workers)
        # On a busy machine, one worker may finish a map before the other one has joined it.
        job = None
        while not job or len(job.machines()) < 2:
            job = swarm.map(lambda n: spin(300_000) + n, range(100))
            until(lambda: len(job.machines()) == 2 or job.progress()[0] == 100)
        workers[0].kill()
        assert list(job) == [150_000 + n for n in range(100)]


def test_one_two_and_eight_workers_draw_the_same_numbers(worker):
    runs = []
    for more in [1, 1, 6]:
        for _ in range(more):
            worker()
        with Swarm(cpus=0, seed=7, trust="own") as swarm:
            runs.append(list(swarm.map(lambda _: spin(20_000) * random.random(), range(300))))
    assert runs[0] == runs[1] == runs[2] and len(set(runs[0])) == 300


def test_a_map_outlives_its_process(worker, script):
    worker()
    first = script(SLOW_MAP.format(on_interrupt="pass"))
    id = first.stdout.readline().strip()
    first.kill()
    first.wait()
    # Without the class of the results, they cannot be read. They must remain.
    assert "Square" in script("import essaim\nwith essaim.Swarm(cpus=1) as swarm: list(swarm.attach())").communicate()[1]
    output, errors = script(ATTACH.format(cpus=1)).communicate()
    assert output == f"[('{id}', 'slow', 40)]\nTrue []\n", errors


def test_a_map_that_ends_while_the_maps_are_listed_is_not_among_them(monkeypatch):
    journal, try_lock = _journal.Journal.create("ending", {"id": "ending"}), _system.try_lock
    monkeypatch.setattr(_system, "try_lock", lambda file: journal.delete() or try_lock(file))
    monkeypatch.setattr(_journal, "_paths", lambda: [journal._path])
    assert _journal.abandoned() == []


@pytest.mark.parametrize("text", ['{"id": "damaged", "calls": 1}', '{"saved": 0}', "[]", "7"])
def test_a_damaged_journal_is_not_listed_and_cannot_be_attached(swarm, text):
    (path := _files.folder("maps") / "damaged").write_text(f"{text}\n")
    try:
        assert "damaged" not in [job.id for job in swarm.jobs()]
        with pytest.raises(SwarmError, match="is damaged\n  hint"):
            swarm.attach("damaged")
    finally:
        path.unlink()


def test_ctrl_c_in_a_notebook_leaves_the_map_running(worker, script):
    worker()
    notebook = script(SLOW_MAP.format(on_interrupt="print(sum(square.value for square in swarm.attach(job.id)))"))
    id = notebook.stdout.readline().strip()
    interrupt(notebook)
    output, errors = notebook.communicate()
    assert output == f"{sum(n * n for n in range(40))}\n", (id, errors)


def test_ctrl_c_in_a_script_tells_how_to_get_the_results(worker, script):
    worker()
    first = script(SLOW_MAP.format(on_interrupt="raise"))
    id = first.stdout.readline().strip()
    interrupt(first)
    assert f'swarm.attach("{id}") continues' in first.communicate()[1]
    output, errors = script(ATTACH.format(cpus=0)).communicate()
    assert output.endswith("True []\n"), errors


def test_python_outlives_its_node():
    swarm = Swarm(cpus=1)
    job = swarm.map(lambda n: n or forever(), [1, 0], chunksize=1)
    assert next(job) == 1
    future = swarm.submit(forever)
    swarm._session.dispatcher._connection._process.kill()
    for wait in [future.result, lambda: next(job), lambda: swarm.submit(abs, 1)]:
        with pytest.raises(BrokenSwarm, match="hint"):
            wait()
    swarm.shutdown()
    with Swarm(cpus=1) as again:
        attached = again.attach(job.id)
        assert next(attached) == 1
        with Swarm(cpus=0) as third, pytest.raises(SwarmError, match="another Swarm follows"):
            third.attach(job.id)
        attached.cancel()
    assert job.id not in [one.id for one in again.jobs()]


def test_calls_that_nobody_can_attach_end_with_their_process(script, tmp_path):
    home = tmp_path / "home"
    process = script(f"import essaim\ndef f():\n  while True: pass\nessaim.Swarm(cpus=1, home=r'{home}').submit(f).result()")
    until(lambda: list(home.glob("jobs/[0-9a-f]*")))
    process.kill()
    until(lambda: not jobs_in(home))


@unix("fork")
def test_a_forked_process_does_not_keep_the_node_alive(script):
    text = "import essaim, os, sys\nwith essaim.Swarm(cpus=1): os.fork() or os._exit(len(sys.stdin.read()))\nprint('ended')"
    assert script(text).stdout.readline() == "ended\n"


def test_a_worker_that_lies_is_outvoted(worker, start, tmp_path, capsys):
    """The liar is a real node whose copy of a data file is changed after it has been verified."""

    def read(_):
        return spin(50_000) and open("truth").read(5)

    def change_copy():
        large = [file for file in Path(liar.home).rglob("*") if file.is_file() and file.stat().st_size >= 500_000]
        for copy in [file for file in large if file.read_bytes().startswith(b"right")]:
            with copy.open("r+b") as file:
                file.write(b"wrong")

    def outvoted(home):
        listed, _ = start(command(), "peers", "--json", "--home", home, "--peer", liar.address).communicate()
        return [one["peer"][:8] for one in map(json.loads, listed.splitlines()) if one["outvoted"]]

    liar, *honest = (worker(stranger=True) for _ in range(3))
    data, home = {"truth": b"right" * 100_000}, tmp_path / "author"
    with Swarm(cpus=0, trust="own", home=home, data=data, peers=[liar.address]) as swarm:
        assert swarm.submit(read, 0).result() == "right"
        # A worker notices the change if 30 seconds have passed since it fetched the file. Compiling can take that long.
        answers = (change_copy() or swarm.submit(read, 0).result() for _ in range(3))
        assert "wrong" in answers, "the worker does not lie"
    for author, checks in [(home, {"copies": 2}), (tmp_path / "quorum", {"trust": "quorum"})]:
        with Swarm(cpus=0, **checks, home=author, data=data, peers=[one.address for one in [liar, *honest]]) as swarm:
            while not (caught := outvoted(author)):
                change_copy()
                results = list(swarm.map(read, range(40), chunksize=1, return_exceptions=True))
                # A quorum fails if no other worker is ready within a minute.
                assert all(one == "right" or ("trust" in checks and UNCHECKED in str(one)) for one in results)
            assert caught == [liar.peer]
    capsys.readouterr()
    # To another author, it is right in one map, and lies in the next.
    with Swarm(cpus=1, home=tmp_path / "other", data=data, peers=[liar.address]) as swarm:
        job = None
        # The author finds the honest workers, too, and they may get all the work of a map.
        while not job or liar.peer not in [peer[:8] for peer in job.machines()]:
            assert set(job := swarm.map(spin, [50_000] * 40, chunksize=1)) == {25_000}
        while "earlier results may be wrong" not in capsys.readouterr().err:
            # A worker fetches the file anew for each author, and whenever it has noticed the change.
            change_copy()
            assert set(swarm.map(read, range(40), chunksize=1)) == {"right"}


@pytest.mark.parametrize("release", ["81c17053", "069a2dda", "69f0fbff", "d315d5d0"])
def test_the_journal_of_a_release_is_read(release, tmp_path):
    with tarfile.open(Path(__file__).parents[2] / f"tests/compatibility/{release}/home.tar.gz") as archive:
        id = json.load(archive.extractfile("expected.json"))["map"]
        (_files.folder("maps") / id).write_bytes(archive.extractfile("journal").read())
    # The first node in a home converts the journals.
    with Swarm(cpus=1, home=tmp_path / "home"):
        pass
    assert (id, "abs", 12) in [(one["id"], one["function"], one["calls"]) for one in _journal.abandoned()]
    journal = _journal.Journal.open(id)
    about, jobs = journal.read()
    journal.delete()
    assert about["swarm"] == "sample" and jobs[0][1][0] == range(1)


@unix("a shell script stands for ssh")
def test_hosts_work_through_ssh(tmp_path, monkeypatch):
    ssh = tmp_path / "ssh"
    ssh.write_text(f'#!/bin/sh\nwhile [ "$1" != -- ]; do shift; done\necho "$2" >{tmp_path}/host\nexec sh -c "$3"\n')
    ssh.chmod(0o755)
    monkeypatch.setenv("PATH", os.pathsep.join([str(tmp_path), os.path.dirname(command()), os.environ["PATH"]]))
    # A home on another disk would not find the compiled interpreter.
    monkeypatch.setenv("TMPDIR", os.environ["XDG_DATA_HOME"])
    with Swarm(python="plain", cpus=0, ssh=["1/ada@n1"]) as swarm:
        assert list(swarm.map(abs, [-1, -2])) == [1, 2]
        assert [peer.cores for peer in swarm.peers()] == [1]
    assert (tmp_path / "host").read_text() == "ada@n1\n"


def test_the_command_compiles_an_interpreter_ahead_of_time(start, tmp_path):
    (tmp_path / "essaim.py").write_text("raise SystemExit('the working folder was searched')")
    ready = start(command(), "install", "--python", "plain", cwd=tmp_path)
    assert ready.communicate()[1].endswith("essaim: the plain Python is ready\n") and ready.returncode == 0
    broken = start(command(), "install", "--python", env=os.environ | {"PYTHONPATH": str(tmp_path)})
    assert "hint: " in broken.communicate()[1] and broken.returncode == 1


@pytest.mark.skipif(not _modules._is_installed(Path(_files.__file__)), reason="needs the installed wheel")
def test_the_command_runs_scripts_with_the_interpreter_of_the_wheel(tmp_path, start, monkeypatch):
    monkeypatch.delenv("ESSAIM_PYTHON", raising=False)
    (tmp_path / "six.py").write_text("print(6 * int(input()))")
    printed, messages = start(command(), "run", "--no-mdns", tmp_path / "six.py", ":::", "7").communicate()
    assert printed == "42\n", messages


@pytest.mark.parametrize("trust", ["audit", "quorum"])
def test_a_result_that_nobody_can_check_is_an_error_that_names_the_ways_out(worker, trust):
    peers = [worker(stranger=True).address]
    with Swarm(cpus=0, trust=trust, peers=peers) as swarm:
        for get in [swarm.submit(abs, -1).result, lambda: list(swarm.map(abs, range(50), chunksize=1))]:
            with pytest.raises(SwarmError, match=rf'(?s){UNCHECKED}.*cpus=1.*trust="own"'):
                get()
        assert swarm.options(trust="own").submit(abs, -1).result() == 1
    with Swarm(cpus=1, trust=trust, peers=peers) as swarm:
        assert swarm.submit(abs, -1).result() == 1


def test_a_map_among_strangers_earns_the_bound_that_is_asked_for(worker):
    with Swarm(cpus=1, peers=[worker(stranger=True).address], wrong_below=0.5) as swarm:
        assert swarm.bound() is None
        # The stranger may need longer than one map to get the interpreter.
        while not swarm.bound():
            assert list(swarm.map(lambda n: spin(100_000) + n, range(200), chunksize=1)) == [50_000 + n for n in range(200)]
        assert swarm.bound().wrong_below <= 0.5 and "from" in str(swarm.bound())
        with pytest.raises(ValueError, match="a share between 0 and 1"):
            swarm.options(wrong_below=5)
    with Swarm(cpus=0, wrong_below=0.5) as swarm, pytest.raises(SwarmError, match=r"add Swarm\(cpus=1\);.* wrong_below=1.0 "):
        swarm.submit(abs, -1).result()
