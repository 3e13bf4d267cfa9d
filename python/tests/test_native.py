"""Calls in the user's own interpreter, on this machine. `test_pool.py` compares whole programs with a process pool."""

import ctypes
import importlib
import itertools
import json
import logging
import os
import random
import signal
import subprocess
import sys
import sysconfig
import textwrap
import time
import warnings

import pytest
from conftest import linux, new_key, until, write

import essaim
from essaim import BadResult, CallFailed, CannotSend, DifferenceWarning, Swarm
from essaim._connection import command
from essaim._guest import sections
from essaim._native import status
from essaim._sizer import PoolSizer

pytestmark = linux


def install(folder, name, text, requires=(), files={}):
    """Writes a distribution of one package, as pip does."""
    metadata = f"Name: {name}\nVersion: 1.5\n" + "".join(f"Requires-Dist: {one}\n" for one in requires)
    files = {f"{name}/__init__.py": text, f"{name}-1.5.dist-info/METADATA": metadata, **files}
    write(folder / "site-packages", {**files, f"{name}-1.5.dist-info/RECORD": "".join(f"{path},,\n" for path in files)})


def test_calls_run_in_this_interpreter_on_the_real_files(native, tmp_path):
    def look():
        return sys.executable, sys.version, sys.argv, sys.path[:3], os.getcwd(), os.getuid(), tmp_path.stat().st_ino

    assert native.submit(look).result() == (*look()[:3], list(map(os.path.abspath, sys.path[:3])), *look()[4:])


def test_modules_are_imported_from_their_bytecode(native):
    def compiled():
        seen = []
        sys.addaudithook(lambda event, args: event == "compile" and seen.append(args[1]))
        import colorsys

        return colorsys.__name__, list(seen)

    assert native.submit(compiled).result() == ("colorsys", [])


def test_maps_futures_and_objects_of_put(native, tmp_path):
    assert list(native.map(lambda x: x * x, range(3_000))) == [x * x for x in range(3_000)]
    table = native.put({"a": 5})
    (tmp_path / "text").write_text("abc")
    first = native.submit(lambda table, file: table["a"] + len(file.read()), table, essaim.open(tmp_path / "text"))
    assert native.submit(sum, [first, first]).result() == 16
    assert list(native.map(lambda items: items.pop(), [[1]] * 50)) == [1] * 50


def test_a_process_serves_many_batches(native):
    assert len(set(native.map(lambda _: vars(sys).setdefault("mark", os.urandom(8)), range(200), chunksize=1))) < 20


@pytest.mark.parametrize(
    "text", [b"", b"[", b"7", b"[9, 1.0]", b"[-1, 1.0]", b'["1", 1.0]', pytest.param(b"[" * 999, id="deep")]
)
def test_a_wrong_status_repeats_no_call(text):
    assert status.read(text, 3) == status.read(text + sections.trailer([text]), 3) == (3, None)


@pytest.mark.parametrize("seconds", [1e-6, 1e-3, 1])
@pytest.mark.parametrize("calls", [1, 30, 5_000])
def test_batches_are_few_and_end_together(seconds, calls):
    sizer, free, left = PoolSizer(None), [0.0] * 8, calls
    while left:
        left -= (size := sizer.size(itertools.repeat(None), left, len(free)))
        free[free.index(min(free))] += 0.002 + size * seconds
        sizer.measure([None], seconds)
    assert max(free) <= 1.1 * -(-calls // len(free)) * seconds + 0.02


def test_long_calls_behind_short_ones_of_the_same_function_reach_all_processes(native):
    def nap(seconds):
        time.sleep(seconds)
        return os.getpid()

    until(lambda: len(set(native.map(nap, [0.2] * 4))) == 2)
    assert len(set(list(native.map(nap, [0] * 500 + [0.3] * 8 + [0] * 5_000))[500:508])) == 2


def test_a_future_runs_once_it_is_sent_and_only_one_that_waits_can_be_cancelled(native, tmp_path):
    def wait(number):
        (tmp_path / str(number)).touch()
        while not (tmp_path / "go").exists():
            time.sleep(0.01)

    futures = [native.submit(wait, number) for number in range(8)]
    try:
        until((tmp_path / "1").exists)
        assert (futures[0].running(), futures[0].cancel()) == (True, False)
        assert (futures[7].running(), futures[7].cancel()) == (False, True)
    finally:
        # Calls that wait for ever would stop all later tests of this pool.
        (tmp_path / "go").touch()
    native.gather(futures[:7])
    assert sorted(os.listdir(tmp_path)) == [*"0123456", "go"]


def test_calls_begin_in_their_order(native, tmp_path):
    def wait(folder, number):
        (folder / str(number)).touch()
        while not (folder / "go").exists():
            time.sleep(0.01)

    for folder in [tmp_path / str(attempt) for attempt in range(60)]:
        folder.mkdir()
        results = native.map(wait, [folder] * 6, range(6), chunksize=1)
        try:
            until(lambda folder=folder: len(os.listdir(folder)) == 2)
            assert sorted(os.listdir(folder)) == ["0", "1"]
        finally:
            (folder / "go").touch()
        list(results)


def test_a_shutdown_and_an_exception_let_the_running_calls_end(key, tmp_path):
    def slow(number):
        if number == 0:
            until((tmp_path / "begun1").exists)
            raise KeyError
        (tmp_path / f"begun{number}").touch()
        time.sleep(0.5)
        (tmp_path / f"ended{number}").touch()

    with Swarm(key, max_workers=2) as swarm:
        with pytest.raises(KeyError):
            list(swarm.map(slow, range(20)))
        swarm.shutdown(cancel_futures=True)
    begun, ended = ({path.name[5:] for path in tmp_path.glob(f"{word}*")} for word in ["begun", "ended"])
    assert begun == ended and 1 <= len(ended) < 19


def test_an_exception_has_its_type_and_its_traceback(native):
    def parse(text):
        return json.loads(text)

    error = native.submit(parse, "[").exception()
    assert (type(error), error.pos) == (json.JSONDecodeError, 1)
    assert f'File "{__file__}"' in str(error.__cause__) and "return json.loads(text)" in str(error.__cause__)
    assert f'File "{json.__file__}"' in str(error.__cause__)


def test_what_calls_and_their_programs_print_arrives_and_warnings_obey_the_filters(native, capsys):
    def talk():
        print("one")
        os.write(1, b"two\n")
        subprocess.run("echo three; cat; echo four >&2", shell=True)
        warnings.warn("five", FutureWarning)

    with pytest.warns(FutureWarning, match="five"):
        native.submit(talk).result()
    assert capsys.readouterr() == ("one\ntwo\nthree\n", "four\n")
    with warnings.catch_warnings():
        warnings.simplefilter("error", FutureWarning)
        assert "warnings.warn" in str(native.submit(talk).exception().__cause__)


def test_a_crash_fails_its_call_alone_and_no_call_runs_twice(native, tmp_path):
    def fragile(x):
        with open(tmp_path / "log", "a") as log:
            log.write(f"{x}\n")
        if x == 1:
            os.write(2, b"last words")
            os._exit(3)
        return [x]

    first, error, last = native.map(fragile, range(3), chunksize=3, return_exceptions=True)
    assert (first, type(error), last) == ([0], CallFailed, [2]) and "status 3\nlast words" in str(error)
    assert (tmp_path / "log").read_text().split() == ["0", "1", "2"]


def test_what_a_call_has_printed_and_logged_arrives_when_it_dies(native, swarm):
    def fragile(end):
        print("step", 41)
        logging.warning("step 42")
        end()

    ends = [(native, os.abort, 60), (native, signal.pause, 3), (swarm, os.abort, 60)]
    for future in [one.options(timeout=seconds, retries=0).submit(fragile, end) for one, end, seconds in ends]:
        error = future.exception()
        assert type(error) is CallFailed and "step 41" in str(error) and "step 42" in str(error)


def test_results_of_any_class_return_unless_pickles_are_refused(native):
    assert native.submit(random.Random, 4).result().random() == random.Random(4).random()
    with pytest.raises(BadResult, match="allow_pickle"):
        native.options(allow_pickle=False).submit(lambda: textwrap.TextWrapper()).result()


def test_random_numbers_differ_between_calls_and_repeat_only_with_a_seed(native):
    np = pytest.importorskip("numpy")
    draw, legacy = random.random, np.random.random

    def numbers(_):
        return draw(), legacy(), np.random.default_rng().random()

    def drawn(**options):
        return [number for three in native.map(numbers, range(8), **options) for number in three]

    assert len({*drawn(chunksize=1), *drawn(chunksize=4), *drawn(seed=2)}) == 72
    assert drawn(seed=1, chunksize=1) == drawn(seed=1, chunksize=3)
    generator = random.Random(1)
    with pytest.warns(DifferenceWarning, match="generator"):
        native.submit(lambda: generator.random()).result()


def test_each_batch_prints_only_its_own_text(native, capsys):
    for _ in range(3):
        native.submit(print, "once").result()
    assert capsys.readouterr().out == "once\n" * 3


def test_cores_variables_and_large_memory(native):
    wide = native.options(cores=2, env={"COLOUR": "red"}, memory="5GiB")
    assert wide.submit(lambda: (os.environ["OMP_NUM_THREADS"], os.environ["COLOUR"])).result() == ("2", "red")
    assert native.submit(os.getenv, "COLOUR").result() is None


def test_joblib_uses_the_swarm(native):
    joblib = pytest.importorskip("joblib")
    with joblib.parallel_config("essaim", swarm=native):
        assert joblib.Parallel()(joblib.delayed(os.getenv)("ESSAIM_CORES") for _ in range(4)) == ["1"] * 4


def test_joblib_takes_the_options_of_a_swarm_and_refuses_others(unnamed):
    joblib = pytest.importorskip("joblib")
    with joblib.parallel_config("essaim", cpus=1, env={"COLOUR": "red"}, inner_max_num_threads=3):
        assert joblib.Parallel(2)(map(joblib.delayed(os.getenv), ["COLOUR", "OMP_NUM_THREADS"])) == ["red", "3"]
    with pytest.raises(TypeError, match="no option `shh`"):
        joblib.parallel_config("essaim", shh=["n1"])


def test_classes_closures_and_the_initializer_of_the_main_program(run):
    printed = run("""
        import dataclasses, enum, multiprocessing, time

        class Colour(enum.Enum):
            RED = 1

        @dataclasses.dataclass
        class Point:
            x: int
            colour: Colour = Colour.RED
            tags: list = dataclasses.field(default_factory=list)
            unit = "none"
            def scaled(self): return self.x * scale

        class Refusal(Exception):
            def __init__(self, code, text): super().__init__(f"{code}: {text}")

        def load(value):
            global model
            model, Point.unit = value["a"], "m"

        @functools.cache
        def double(x): return 2 * x
        def make(x): return Point(double(x) + model), Point.unit, Point(1).scaled(), time.strptime("2001", "%Y").tm_year
        def refuse(): raise Refusal(4, "no")
        def negative(x): return -x
        def nested():
            with multiprocessing.get_context("fork").Pool(1) as pool:
                return pool.map(negative, [1])

        model, scale, method = None, 3, Point.scaled
        with swarm(initializer=load, initargs=[{"a": 10}]) as s:
            print(list(s.map(make, [1, 2], chunksize=1)) == [(Point(12), "m", 3, 2001), (Point(14), "m", 3, 2001)])
            scale = 4
            print(s.submit(make, 1).result()[2], Point.scaled is method, Point.unit)
            print(type(error := s.submit(refuse).exception()) is Refusal, error, s.submit(nested).result())
        with swarm(initializer=refuse) as s:
            print(s.submit(abs, 1).exception())
    """)
    assert printed == ["True", "4 True none", "True 4: no [-1]", "4: no"]


def test_a_call_can_spawn_a_pool_for_functions_of_the_main_program(run):
    printed = run("""
        import multiprocessing, threading

        def load():
            global factor
            factor = 10
        @functools.cache
        def scale(x): return factor * x
        def locked(x): return lock
        def nested(name):
            with multiprocessing.get_context("spawn").Pool(1, load) as pool:
                return pool.map_async({"scale": scale, "locked": locked}[name], [1]).get(60)

        lock = threading.Lock()
        with swarm() as s:
            print(s.submit(nested, "scale").result(), s.submit(nested, "locked").exception())
    """)
    assert printed[0].startswith("[10] `locked` cannot reach a spawned process")


def test_calls_get_a_module_as_it_was_imported_until_it_is_reloaded(run, tmp_path):
    write(tmp_path, {"beside.py": "def scaled(x): return 1 * x", "far/loose.py": "def name(): return 'loose'"})
    printed = run("""
        import beside, importlib.util, pathlib

        spec = importlib.util.spec_from_file_location("loose", os.path.abspath("far/loose.py"))
        spec.loader.exec_module(loose := sys.modules.setdefault("loose", importlib.util.module_from_spec(spec)))
        with swarm() as s:
            pathlib.Path("beside.py").write_text("SCALE = 10\\ndef scaled(x): return SCALE * x")
            print(s.submit(beside.scaled, 2).result(), s.submit(loose.name).result())
            print(s.submit(importlib.reload(beside).scaled, 2).result())
            beside.SCALE = 5
            print(s.submit(beside.scaled, 2).result())
    """)
    assert printed == ["2 loose", "20", "10"]


@pytest.fixture
def with_worker(start, tmp_path, request):
    """Returns a new swarm that has `cpus` cores here, and one other machine with the given options of `essaim join`."""

    def with_worker(*options, cpus):
        key = new_key(tmp_path)
        usual = ["--swarm", key, "--cpus", "1", "--on-battery", "--nice", "0", "--home", tmp_path / "home"]
        start(command(), "join", "--native", *usual, *options)
        swarm = Swarm(key, python="native", cpus=cpus)
        request.addfinalizer(lambda: swarm.shutdown(cancel_futures=True))
        until(swarm.peers)
        return swarm

    return with_worker


def test_a_call_has_no_time_limit_but_that_of_the_machine(with_worker):
    # The machine refuses a call that asks for an hour.
    assert with_worker("--max-chunk-time", "10m", cpus=0).submit(abs, -1).result(timeout=120) == 1


def test_a_call_that_exceeds_its_timeout_fails_although_a_worker_is_idle(with_worker):
    swarm = with_worker("--tag", "idle", cpus=1)
    assert swarm.options(needs=["idle"]).submit(lambda: 1).result() == 1
    error = swarm.options(timeout=2).submit(signal.pause).exception()
    assert type(error) is CallFailed and "timeout=" in str(error)


def test_in_a_public_swarm_only_this_machine_works(capsys):
    with Swarm(native=True, cpus=1) as swarm:
        assert "native Python" in repr(swarm) and swarm.submit(sysconfig.get_platform).result() == sysconfig.get_platform()
        assert "lacks the tag `gpu`" in str(swarm.options(needs=["gpu"]).submit(abs, 1).exception(timeout=60))
    assert capsys.readouterr().err.count("essaim pair") == 1


@pytest.mark.parametrize(
    ("options", "python"),
    [({}, "native"), ({"max_workers": 1}, "native"), ({"public": True}, "plain"), ({"node_options": ["--invite"]}, "plain")],
)
def test_the_default_is_this_interpreter_unless_others_than_the_user_take_part(unnamed, options, python):
    with Swarm(**{"cpus": 1} | options) as swarm:
        assert f"{python} Python" in repr(swarm)


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"cache": True}, "`cache` does not go with"),
        ({"data": {"a": b""}}, "`data` does not go with"),
        ({"max_workers": 0}, "greater than 0"),
        ({"copies": 2}, "never compared"),
        ({"trust": "quorum"}, "never compared"),
        ({"cores": 0}, "from 1"),
        ({"needs": [3]}, "tags"),
        ({"allow_read": 3}, "must name paths"),
        ({"allow_network": "no"}, "True or False"),
        ({"native": True, "python": "scientific"}, "leave out"),
    ],
)
def test_a_wrong_option_is_named(options, words):
    with pytest.raises(ValueError, match=words):
        Swarm(**{"python": "native", **options})


def test_what_cannot_be_pickled_is_refused(native):
    with pytest.raises(CannotSend, match="generator"):
        native.submit(list, (x for x in "ab"))
    assert isinstance(native.submit(lambda: (x for x in "ab")).exception(), TypeError)


def test_webassembly_names_this_mode_for_a_package_that_it_lacks(swarm, tmp_path, monkeypatch):
    install(tmp_path, "compiled", "def f(): pass", files={"compiled/core.so": ""})
    monkeypatch.syspath_prepend(tmp_path / "site-packages")
    for function in [importlib.import_module("compiled").f, pytest.importorskip("numpy").sum]:
        with pytest.raises(CannotSend, match='python="native"'):
            swarm.submit(function)


def test_a_process_outlasts_a_pause_after_a_job_with_files(run, monkeypatch):
    # On a machine that stalls, the program would otherwise be forgotten, and its process end by right.
    monkeypatch.setenv("ESSAIM_TEST_TIMERS", "Tuning.program_kept_for=1h")
    (line,) = run("""
        import time

        def mark(_): return vars(sys).setdefault("mark", os.urandom(8))

        with swarm() as s:
            table = s.put([1])
            first = s.submit(mark, table).result()
            # The pause is the subject: WebAssembly's processes end one second after such a job.
            time.sleep(2)
            print(s.submit(mark, table).result() == first)
    """)
    assert line == "True"


def test_a_segmentation_fault_shows_its_line(native):
    def crash():
        # Python lists the extension modules after the traceback.
        sys.modules.update({f"extension_{number}": sys.modules["_ctypes"] for number in range(400)})
        ctypes.string_at(0)

    assert " in crash\n" in str(native.options(retries=0).submit(crash).exception())
