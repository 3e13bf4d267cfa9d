"""Large arguments and results, and interpreters that stay warm."""

import gc
import json
import os
import pickle
import sys
import tempfile
import time
import types
from pathlib import Path

import numpy as np
import pytest
from conftest import forever, linux, spin, until, write

import essaim
from essaim import BadResult, CallFailed, Swarm
from essaim._guest import sections

MIB = 1 << 20


@pytest.fixture(scope="module", params=["plain", pytest.param("native", marks=linux)])
def private(request, key):
    with Swarm(key, python=request.param, cpus=2) as swarm:
        yield swarm
        swarm.shutdown(cancel_futures=True)


def bump(data, step=1):
    data[0] += step
    return data


def test_each_call_gets_its_own_copy_of_a_large_value_as_it_was(private):
    data, numbers, text = bytearray(2 * MIB), list(range(500_000)), "é" * MIB
    futures = [private.submit(bump, bump(data)) for _ in range(3)]
    assert [future.result()[:2] for future in futures] == [b"\2\0", b"\3\0", b"\4\0"]
    assert [one[0] for one in private.map(bump, [data] * 3, range(3), chunksize=3)] == [3, 4, 5]
    assert [one[0] for one in private.map(bump, [private.put(data)] * 2, chunksize=2)] == [4, 5]
    assert list(private.map(lambda *all: (all, all[0] is all[2]), [data], [numbers], [data])) == [((data, numbers, data), True)]
    assert list(private.map(str.upper, [text, "a"])) == [text.upper(), "A"]


def kept_values(swarm):
    """Returns the files of values that take disk space. A deleted one does so while it is mapped."""
    folder = swarm._session.packer.values.store.folder
    mapped = Path("/proc/self/maps").read_text().splitlines() if sys.platform == "linux" else []
    programs = getattr(getattr(swarm._session.dispatcher, "interpreter", None), "_described", [])
    own = {".lock", *(os.path.basename(program.path) for program in programs)}
    return {*os.listdir(folder), *(line for line in mapped if str(folder) in line)} - own


@linux
def test_a_result_is_passed_on_unread_and_its_file_ends_with_its_future(native, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(essaim._unpack, "_Unpickler", None)
        last = native.submit(bump, native.submit(bump, native.submit(bytearray, 2 * MIB)))
        assert list(native.map(max, [last, last])) == [2, 2]
    bump(last.result())
    assert native.submit(max, last).result() == 3
    del last
    until(lambda: not kept_values(native))


def test_a_result_frees_its_disk_space_without_a_further_call_or_the_collector(private, request):
    gc.disable()
    request.addfinalizer(gc.enable)
    assert len(private.submit(bytearray, 2 * MIB).result()) == 2 * MIB
    until(lambda: not kept_values(private))


def test_a_large_result_of_an_own_class_is_passed_on(private):
    class Box:
        factor = 1

        def __init__(self):
            self.data = bytes(2 * MIB)

    until((box := private.submit(Box)).done)
    Box.factor = 3
    assert private.submit(lambda box: len(box.data) * box.factor, box).result() == 6 * MIB


def test_a_call_gets_more_values_than_a_tree_has_blobs_and_returns_more_than_256_mib(private):
    parts = [number.to_bytes(2, "big") * (MIB // 2) for number in range(260)]
    is_same = private.submit(b"".join, parts).result() == b"".join(parts)
    assert is_same


@linux
def test_results_can_be_read_after_the_shutdown_and_a_damaged_one_is_an_error(key):
    with Swarm(key, python="native", cpus=1) as swarm:
        whole, damaged, mapped = swarm.submit(bytes, 2 * MIB), swarm.submit(bytearray, 3 * MIB), swarm.map(bytes, [MIB])
    os.truncate(damaged._result.file.path, MIB)
    assert (whole.result(), list(mapped), type(damaged.exception())) == (bytes(2 * MIB), [bytes(MIB)], BadResult)


def test_a_section_can_have_more_than_4_gib():
    trailer = sections.trailer([range(5 << 30), b"ab"])
    assert trailer[:8] == (5 << 30).to_bytes(8, "little")
    assert sections.split(b"xab" + (1).to_bytes(8, "little") + trailer[8:])[1] == [b"x", b"ab"]


@linux
def test_arrays_keep_their_layout(native):
    array = np.arange(MIB).reshape(1_024, -1)
    for one in [array, array.T, array[::2], array.astype("M8[s]")]:
        back = native.submit(lambda it: it, native.submit(lambda it: it, one)).result()
        assert (back == one).all() and back.flags.writeable and back.strides == pickle.loads(pickle.dumps(one, 5)).strides


@pytest.mark.skipif(os.name != "posix" or os.geteuid() != 0, reason="needs Linux: root, for a network namespace")
def test_a_value_reaches_a_machine_once_and_outlives_it(run, key):
    text = f"""
        import ctypes, subprocess
        assert ctypes.CDLL(None).unshare(0x40000000) == 0 == os.system("ip link set lo up")
        def join(port):
            words = f"join --native --no-mdns --cpus 1 --nice 0 --swarm {key} --listen 127.0.0.1:{{port}} --home {{port}}"
            return subprocess.Popen([essaim._connection.command(), *words.split()], stderr=subprocess.DEVNULL)
        def moved():
            return int(open("/proc/net/dev").read().partition("lo:")[2].split()[0])
        worker, data = join(7001), os.urandom(10_000_000)
        with swarm(cpus=0, peers=["127.0.0.1:7001", "127.0.0.1:7002"], node_options=["--no-mdns"]) as s:
            s.submit(abs, 0).result()
            before = moved()
            s.gather(s.submit(lambda n, data: n, n, data) for n in range(9)), list(s.map(len, [data] * 9))
            print(round((moved() - before) / len(data)))
            last = data
            for _ in range(3):
                last = s.submit(lambda data: data[1:], last)
            s.submit(len, last).result()
            print(round((moved() - before) / len(data)))
            worker.kill()
            worker = join(7002)
            print(s.submit(len, last).result())
        worker.terminate()
    """
    assert run(text) == ["1", "4", "9999997"]


@pytest.mark.skipif(os.name != "posix" or os.geteuid() != 0, reason="needs Linux: root, for a network namespace")
@pytest.mark.parametrize("is_lost", [False, True])
def test_calls_start_before_their_input_is_here_and_run_again_if_it_is_made_anew(run, key, is_lost):
    text = f"""
        import contextlib, ctypes, pathlib, subprocess, time
        assert ctypes.CDLL(None).unshare(0x40000000) == 0 == os.system("ip link set lo up mtu 1500")
        mark = os.urandom(4).hex()
        def join(port):
            words = f"join --native --no-mdns --cpus 1 --nice 0 --swarm {key} --listen 127.0.0.1:{{port}} --home {{port}}"
            return subprocess.Popen([essaim._connection.command(), *words.split()], stderr=subprocess.DEVNULL)
        def has_begun(name):
            with contextlib.suppress(OSError):
                return any(path.read_text() == f"{{mark}}{{name}}\\n" for path in pathlib.Path("/proc").glob("[0-9]*/comm"))
        def grow(data, name):
            # The name of the process shows at once, unlike a file.
            ctypes.CDLL(None).prctl(15, f"{{mark}}{{name}}".encode())
            vars(sys).setdefault("runs", []).append(name)
            print(name)
            return data + (os.urandom(8) if name != "a" else os.urandom(20_000_000))
        worker = join(7001)
        with swarm(cpus=0, peers=["127.0.0.1:7001", "127.0.0.1:7002"], node_options=["--no-mdns"]) as s:
            s.submit(grow, bytes(2 << 20), "warm").result()
            assert os.system("tc qdisc add dev lo root tbf rate 2mbit burst 16k latency 20ms") == 0
            a = s.submit(lambda _: grow(b"", "a"), bytes(2 << 20))
            c = s.submit(grow, b := s.submit(grow, a, "b"), "c")
            while not (has_begun("c") or a.done()):
                time.sleep(0.05)
            print(a.done(), b.done(), c.done())
            if {is_lost}:
                worker.kill()
                worker = join(7002)
            assert os.system("tc qdisc del dev lo root") == 0
            print(c.result()[:-8] == b.result(), b.result()[:-8] == a.result())
            print(*s.submit(lambda: sys.runs).result())
        worker.terminate()
    """
    assert run(text) == ["warm", "False False False", "a", "b", "c", "True True", "a b c" if is_lost else "warm a b c"]


def test_a_value_that_is_passed_again_is_hashed_once_and_a_changed_one_is_noticed(private, monkeypatch):
    hashes, sha256 = [], essaim._values.hashlib.sha256
    counting = types.SimpleNamespace(sha256=lambda: hashes.append(1) or sha256())
    monkeypatch.setattr(essaim._values, "hashlib", counting)
    data = bytearray(os.urandom(2 * MIB))
    packed = [private._session.packer.pack(data, cuts=True) for _ in range(3)]
    assert len(hashes) == 1 and packed[0] == packed[2]
    data[-1] ^= 1
    assert private.submit(bytes, data).result() == data and len(hashes) == 2


@linux
def test_an_interpreter_stays_during_a_pause(key):
    with Swarm(key, python="native", cpus=1) as swarm:
        swarm.submit(setattr, time, "model", 7).result()
        time.sleep(14)
        assert swarm.submit(getattr, time, "model", None).result() == 7


@linux
def test_an_interpreter_stays_for_a_new_package_but_not_for_a_changed_one(run, tmp_path):
    guess = "try: VALUE = __import__('op' + 'tional').VALUE\nexcept: VALUE = 0"
    write(tmp_path, {"site-packages/optional.py": "VALUE = 5", "site-packages/guess.py": guess})
    text = """
        import importlib, pathlib, time
        def state(module):
            time.calls = getattr(time, "calls", 0) + 1
            return time.calls, getattr(module, "VALUE", None)
        def install(value):
            pathlib.Path("late.py").write_text(f"VALUE = {value}")
            importlib.invalidate_caches()
            return importlib.reload(importlib.import_module("late"))
        def guessed():
            import guess
            return state(guess)
        os.umask(0o077)
        with swarm() as s:
            print(s.submit(state, os).result(), s.submit(state, importlib.import_module("numpy")).result())
            print(s.submit(state, install(1)).result(), s.submit(state, install(22)).result(), s.submit(guessed).result())
    """
    assert run(text) == ["(1, None) (2, None)", "(3, 1) (1, 22) (2, 5)"]


@linux
def test_an_installed_package_that_is_edited_and_reloaded_is_sent_again(run, tmp_path):
    write(tmp_path, {"site-packages/edited.py": "def value(): return 1"})
    text = """
        import edited, importlib, pathlib
        with swarm() as s:
            print(s.submit(edited.value).result())
            pathlib.Path(edited.__file__).write_text("def value(): return 22")
            print(s.submit(importlib.reload(edited).value).result())
    """
    assert run(text) == ["1", "22"]


def test_live_lines_appear_while_a_call_runs_and_not_again(private, capsys):
    def talk(then):
        print("out\x1b[2J")
        print("err", file=sys.stderr)
        then(8_000_000)

    job, errors = private.map(talk, [forever], live=True), []
    until(lambda: errors.extend(capsys.readouterr().err.split()) or len(errors) == 2)
    job.cancel()
    assert "err" in errors and "\x1b" not in "".join(errors)
    private.options(live=True).submit(talk, spin).result()
    printed = capsys.readouterr()
    assert (printed.out.count("out"), printed.err.count("err")) == (1, 1)


@linux
def test_a_step_fails_is_cancelled_and_leaves_no_job_behind(key, tmp_path):
    data = bytes(2 * MIB)
    with Swarm(key, python="native", cpus=1, home=tmp_path) as swarm:
        assert swarm.options(timeout=1).submit(forever, data).exception().limit == "time"
        endless = swarm.map(forever, [data])
        until(lambda: swarm._session.dispatcher._jobs)
        endless.cancel()
        assert swarm.submit(len, data).result() == len(data)
    assert not [*tmp_path.glob("jobs/*")]


@linux
def test_steps_go_through_the_running_node_and_keep_to_their_retries(key, start, tmp_path, capsys):
    words = f"join --native --json --cpus 1 --nice 0 --on-battery --swarm {key}".split()
    nodes = [start(essaim._connection.command(), *words, "--home", tmp_path / name) for name in "ab"]
    first, _ = (json.loads(node.stderr.readline())["peer"][:8] for node in nodes)
    with Swarm(key, python="native", cpus=1, home=tmp_path / "a") as swarm:
        assert first in repr(swarm) and swarm.submit(bump, bytearray(2 * MIB)).result()[0] == 1
        for retries in [0, 1]:
            late = swarm.options(retries=retries, timeout=8, live=True).submit(os.system, "echo begun; sleep 99")
            assert isinstance(late.exception(), CallFailed) and capsys.readouterr().err.count("begun") == 1 + retries


def test_memory_grows_unless_it_is_given(key):
    with Swarm(key, python="plain", cpus=1) as swarm:
        assert swarm.submit(lambda: len(bytes(700 * MIB))).result() == 700 * MIB
        error = swarm.options(memory="512MiB").submit(lambda: len(bytes(700 * MIB))).exception()
        assert isinstance(error, (MemoryError, CallFailed))


@linux
def test_a_call_that_asks_for_a_gpu_runs_on_no_machine_without_one():
    with Swarm(python="native", cpus=1) as swarm:
        assert "GPU" in str(swarm.options(gpus=0.5).submit(abs, 0).exception())


def test_a_map_with_large_arguments_outlives_its_process(key, script):
    text = f"""if True:
        import essaim, os
        swarm = essaim.Swarm({key!r}, python="plain", cpus=0, node_options=["--no-mdns"])
        job = swarm.map(bytes.upper, [b"a" * {MIB}, b"b" * {MIB}], chunksize=1)
        while not swarm._session.dispatcher._jobs:
            swarm.peers()
        print(job.id)
    """
    id = script(text).communicate()[0].strip()
    with Swarm(key, python="plain", cpus=1) as swarm:
        is_same = list(swarm.attach(id)) == [b"A" * MIB, b"B" * MIB]
    assert is_same


def mock_gpus(root, count):
    """Creates the files of NVIDIA's driver for the devices `GPU-0` and so on."""
    for number in range(count):
        about = f"GPU UUID: GPU-{number}\nDevice Minor: {number}"
        write(root, {f"proc/driver/nvidia/gpus/{number}/information": about})
    for name in [*range(count), "ctl", "-uvm"]:
        write(root, {f"dev/nvidia{name}": ""})
        (root / f"dev/nvidia{name}").chmod(0o666)


@linux
@pytest.mark.parametrize("options", [{"cpus": 1}, {"cpus": 0, "ssh": ["1/n1"]}], ids=["own", "ssh"])
def test_a_swarm_offers_its_own_gpus_and_those_of_its_hosts(options, tmp_path, monkeypatch):
    mock_gpus(tmp_path, 1)
    write(tmp_path, {"ssh": '#!/bin/sh\nwhile [ "$1" != -- ]; do shift; done\nexec sh -c "$3"\n'})
    (tmp_path / "ssh").chmod(0o755)
    folders = [str(tmp_path), os.path.dirname(essaim._connection.command()), os.environ["PATH"]]
    monkeypatch.setenv("PATH", os.pathsep.join(folders))
    monkeypatch.setenv("ESSAIM_MOCK_DEVICES", str(tmp_path))
    with Swarm(python="native", **options) as swarm:
        assert swarm.options(gpus=1).submit(os.getenv, "CUDA_VISIBLE_DEVICES").result(timeout=120) == "GPU-0"


@linux
def test_a_warm_interpreter_keeps_no_gpu_that_another_call_gets(tmp_path, monkeypatch):
    mock_gpus(tmp_path, 2)
    monkeypatch.setenv("ESSAIM_MOCK_DEVICES", str(tmp_path))

    def occupy(folder):
        """Locks the GPUs of the call until its interpreter ends, as their memory stays in use."""
        import fcntl

        held = vars(sys).setdefault("held_gpus", {})
        for name in os.environ["CUDA_VISIBLE_DEVICES"].split(","):
            if name not in held:
                held[name] = os.open(f"{folder}/{name}", os.O_RDONLY | os.O_CREAT, 0o666)
                fcntl.flock(held[name], fcntl.LOCK_EX | fcntl.LOCK_NB)
        time.sleep(0.5)
        return len(held)

    with tempfile.TemporaryDirectory() as folder, Swarm(python="native", cpus=2, allow_write=[folder]) as swarm:
        os.chmod(folder, 0o777)
        for _ in range(2):
            assert list(swarm.map(occupy, [folder] * 6, gpus=1, chunksize=1)) == [1] * 6
            assert swarm.options(gpus=2).submit(occupy, folder).result() == 2


@linux
def test_calls_get_the_gpus_of_a_worker(key, start, tmp_path):
    mock_gpus(tmp_path, 2)
    words = f"join --native --gpus --json --cpus 2 --nice 0 --on-battery --swarm {key} --home {tmp_path}/home".split()
    worker = start(essaim._connection.command(), *words, env=os.environ | {"ESSAIM_MOCK_DEVICES": str(tmp_path)})

    def devices(_):
        time.sleep(1)
        return os.environ.get("CUDA_VISIBLE_DEVICES")

    peers = json.loads(worker.stderr.readline())["addresses"][:1]
    # The folder of the mock devices must exist in the view.
    with Swarm(key, as_here=True, files=[tmp_path], cpus=0, peers=peers) as swarm:
        assert set(swarm.map(devices, range(4), gpus=1, chunksize=1)) == {"GPU-0", "GPU-1"}
        assert swarm.options(gpus=2).submit(devices, bytes(MIB)).result() == "GPU-0,GPU-1"
        assert not swarm.submit(devices, 0).result()
