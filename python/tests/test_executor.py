"""The methods of `Swarm`, and the options of calls."""

import asyncio
import concurrent.futures
import contextlib
import gc
import http.client
import itertools
import os
import random
import time
import uuid
from os import urandom

import joblib
import pytest
from conftest import forever, jobs_in, spin, until, waves

import essaim
from essaim import BrokenSwarm, CallFailed, CannotSend, Swarm
from essaim._connection import command
from essaim._hints import in_python
from essaim._sizer import Sizer


def saved_jobs(swarm):
    return jobs_in(swarm._session.dispatcher.node["home"])


def test_a_map_returns_all_results_in_order_and_leaves_nothing_behind(swarm):
    assert list(swarm.map(lambda x, y: x * y, range(20_000), itertools.count(1))) == [x * (x + 1) for x in range(20_000)]
    assert list(swarm.starmap(pow, [(2, 3), [3, 2]], chunksize=5)) == [8, 9]
    assert list(swarm.map(abs, [])) == []
    until(lambda: not saved_jobs(swarm) and not swarm.jobs())


CALLS = []


def test_short_calls_share_chunks(swarm):
    # Each chunk has its own copy of the list.
    assert list(swarm.map(lambda _: CALLS.append(0) or len(CALLS), range(5_000))).count(1) < 2_500


def after_first_wave(calls, seconds):
    """Returns a sizer for two cores whose first four calls, of `calls`, have taken `seconds` each."""
    sizer = Sizer()
    assert sizer.plan(calls, 2, 0) == (1, 4)
    for _ in range(4):
        sizer.record(1, seconds)
    return sizer


@pytest.mark.parametrize(("calls", "seconds"), [(1_000, 0.150), (10**6, 0.500)])
def test_long_calls_do_not_share_chunks(calls, seconds):
    assert after_first_wave(calls + 4, seconds).plan(calls, 2, 0) == (1, calls)


def test_a_slow_start_of_the_first_chunk_is_not_taken_for_the_cost_of_a_call():
    sizer = Sizer()
    sizer.plan(10**6, 2, 0)
    sizer.record(1, 0.060)
    assert sizer.plan(10**6, 2, 0)[1] == 0


def test_calls_that_fit_into_few_batches_wait_for_no_further_wave():
    assert Sizer().plan(30, 2, 0) == (1, 30)
    assert after_first_wave(404, 0.005).plan(400, 2, 0) == (40, 10)


def test_four_cheap_calls_do_not_decide_the_batches_of_thousands():
    assert after_first_wave(6_404, 0.001).plan(6_400, 2, 0) == (200, 4)


def test_single_calls_of_a_later_wave_show_their_cost():
    sizer = after_first_wave(1_004, 0.060)
    assert sizer.plan(1, 2, 0) == (1, 1)
    sizer.record(1, 0.060)
    assert not sizer.is_probing


def test_a_wave_that_is_a_little_late_does_not_become_thousands_of_single_calls():
    sizer = Sizer()
    assert [sizer.plan(20_000, 2, now)[1] for now in [0, 1.4, 1.9, 2, 3, 4, 5, 10**6]] == [4, 12, 0, 48, 192, 768, 1_024, 0]


def test_a_wave_does_not_grow_while_its_results_arrive():
    sizer = Sizer()
    assert [sizer.plan(20_000, 2, now) for now in [0, 2]] == [(1, 4), (1, 60)]
    for nth in range(1, 64):
        sizer.record(1, 0.060)
        assert sizer.plan(19_936, 2, 2 + nth / 10)[1] == 0
    # The last call never ends.
    assert sizer.plan(19_936, 2, 10) == (3, 4)


def test_many_slow_batches_of_an_overdue_wave_let_all_calls_be_sent_in_batches_of_two_seconds():
    sizer = Sizer()
    assert [sizer.plan(20_000, 2, now) for now in [0, 5]] == [(1, 4), (1, 2_044)]
    for _ in range(40):
        sizer.record(1, 0.150)
    assert sizer.plan(18_000, 2, 5) == (13, 1_385)


@pytest.mark.parametrize("start", [0.001, 0.050])
@pytest.mark.parametrize("slow", range(0, 20, 4))
def test_one_slow_batch_does_not_cause_thousands_of_chunks(start, slow):
    numbers = itertools.count()
    assert sum(waves(20_000, 2, lambda nth, size: (0.300 if next(numbers) == slow else start + size * 1e-5, ""))) < 600


@pytest.mark.parametrize(
    ("start", "call", "batches"),
    [(0.060, 1e-5, range(100)), (0.150, 1e-5, range(100)), *((0.001, call, range(19_900, 20_001)) for call in [0.060, 0.150])],
)
def test_a_slow_start_of_each_chunk_is_told_from_the_cost_of_its_calls(start, call, batches):
    counts = waves(20_000, 2, lambda nth, size: (start + size * call, ""))
    assert sum(counts) in batches and len(counts) < 10


def test_futures_work_with_wait_and_as_completed(swarm):
    futures = [swarm.submit(divmod, 7, n) for n in range(300)]
    assert set(concurrent.futures.as_completed(futures)) == set(futures)
    results = swarm.gather(futures, return_exceptions=True)
    assert isinstance(results[0], ZeroDivisionError) and results[1:] == [divmod(7, n) for n in range(1, 300)]
    with pytest.raises(ZeroDivisionError):
        swarm.gather(futures)


def test_unordered_results_overtake_a_call_that_never_ends_and_dropping_the_job_stops_it(swarm):
    job = swarm.map(lambda n: n or forever(), range(50), order_outputs=False, chunksize=1)
    assert sorted(itertools.islice(job, 49)) == list(range(1, 50))
    assert "49 of 50 calls" in job.explain() and "<rect x=" in job._repr_html_()
    del job
    gc.collect()
    until(lambda: not saved_jobs(swarm))


def test_a_notebook_links_to_a_page_that_shows_the_jobs(swarm):
    endless = swarm.submit(forever)
    host, token = swarm.page().removeprefix("http://").split("/#token=")
    assert f'href="{swarm.page()}"' in swarm._repr_html_()

    def jobs():
        with contextlib.closing(http.client.HTTPConnection(host)) as connection:
            connection.request("GET", "/api/v1/jobs", headers={"Authorization": f"Bearer {token}"})
            return connection.getresponse().read()

    until(lambda: b'"state":"running"' in jobs())
    endless.cancel()
    until(lambda: not saved_jobs(swarm))


def test_a_cancelled_future_frees_its_core(swarm):
    endless = [swarm.submit(forever) for _ in range(2)]
    until(lambda: saved_jobs(swarm))
    assert all(future.cancel() for future in endless)
    assert concurrent.futures.wait(endless).done == set(endless)
    until(lambda: not saved_jobs(swarm))
    assert swarm.submit(abs, -1).result() == 1


def test_a_buffer_lets_the_input_be_endless(swarm):
    numbers = itertools.count()
    job = swarm.map(lambda n: n + 1, numbers, buffersize=100)
    assert list(itertools.islice(job, 1_000)) == list(range(1, 1_001))
    assert next(numbers) <= 1_200
    job.cancel()
    assert list(swarm.map(abs, range(10), buffersize=5)) == list(range(10))


def test_a_timeout_of_the_map_ends_the_wait(swarm):
    with pytest.raises(concurrent.futures.TimeoutError):
        list(swarm.map(forever, [1], timeout=0.1))


def test_results_can_be_awaited(swarm):
    async def main():
        return await swarm.submit(abs, -1), await swarm.amap(abs, [-2]), [n async for n in swarm.amap(abs, [-3, -4])]

    assert asyncio.run(main()) == (1, [2], [3, 4])


def test_a_call_that_dies_fails_alone(swarm):
    def risky(n):
        return os._exit(3) if n == 1_234 else forever() if n == 77 else n

    results = list(swarm.options(timeout=0.5, retries=0).map(risky, range(3_000), return_exceptions=True))
    failed = {n: error.limit for n, error in enumerate(results) if isinstance(error, CallFailed)}
    assert failed == {77: "time", 1_234: None}
    assert [n for n in results if isinstance(n, int)] == [n for n in range(3_000) if n not in failed]
    assert "timeout=" in results[77].hint


def test_an_argument_or_a_result_that_cannot_travel_fails_alone(swarm):
    items = [1, (n for n in []), 2, 3]
    results = list(swarm.map(lambda n: (n for _ in []) if n == 2 else n, items, chunksize=4, return_exceptions=True))
    assert list(map(type, results)) == [int, CannotSend, essaim.BadResult, int]


def test_stop_iteration_in_a_call_does_not_end_the_map_silently(swarm):
    with pytest.raises(essaim.RemoteError, match="StopIteration"):
        list(swarm.map(lambda items: next(iter(items)), [[1], []]))


def test_a_result_does_not_change_with_later_calls(swarm):
    assert list(swarm.map(lambda n: CALLS.append(n) or CALLS, [1, 2], chunksize=2)) == [[1], [1, 2]]


def test_memory_has_a_limit(swarm):
    assert isinstance(swarm.options(memory="64MiB").submit(bytearray, 100 << 20).exception(), MemoryError)
    assert swarm.options(memory="1GiB").submit(lambda: len(bytearray(700 << 20))).result() == 700 << 20


def test_prints_come_back_escaped(swarm, capsys):
    assert list(swarm.map(lambda n: os.write(1, b"raw ") and print(n, "\x1b[2J"), [1])) == [None]
    assert capsys.readouterr().out == "raw 1 \\x1b[2J\n"


def test_files_objects_and_variables_reach_the_calls(swarm, tmp_path):
    (tmp_path / "notes").write_text("bees")
    table, notes = swarm.put(dict.fromkeys(range(50_000), "x")), essaim.open(tmp_path / "notes", "r")
    with_files = swarm.options(data={"a/b": b"bytes", "c": tmp_path / "notes"}, env={"HIVE": "7"})
    future = with_files.submit(
        lambda file: (len(table), file.read(), open("a/b").read(), open("c").read(), os.environ["HIVE"]), notes
    )
    assert future.result() == (50_000, "bees", "bytes", "bees", "7")
    assert list(swarm.map(lambda _: (notes.read(), notes.close()), range(2), chunksize=2)) == [("bees", None)] * 2
    assert swarm.submit(os.getenv, "HOME").result() is None
    many = [swarm.put(n) for n in range(40)]
    assert list(swarm.map(abs, many, chunksize=40)) == list(range(40))
    with pytest.raises(CannotSend, match="40 files"):
        swarm.submit(sum, many).result()


def test_large_functions_arguments_and_results_travel(swarm):
    large = random.randbytes(20 << 20)
    assert list(swarm.map(lambda data: data[::-1] + large[:1], [large] * 2)) == [large[::-1] + large[:1]] * 2


MODEL, CACHE, OFFSET = None, {}, 0


def load(size):
    global MODEL
    MODEL = list(range(size + OFFSET))
    CACHE["id"] = os.urandom(8)


def test_the_initializer_runs_once_and_its_variables_remain(monkeypatch):
    with Swarm(cpus=2, initializer=load, initargs=(5,), preload=["difflib"]) as swarm:
        monkeypatch.setitem(globals(), "OFFSET", 1)
        assert len(set(swarm.map(lambda _: (len(MODEL), OFFSET, CACHE["id"]), range(8), chunksize=1))) == 1
        assert swarm.submit(lambda: (len(MODEL), OFFSET, "difflib" in os.sys.modules)).result() == (5, 1, True)
    with pytest.raises(CannotSend, match="ZeroDivisionError"):
        Swarm(cpus=1, initializer=divmod, initargs=(1, 0))


SETTINGS, RATE = {"size": 1}, 1


class Model:
    threshold = 1

    def rate(self):
        return RATE


def test_calls_see_the_present_values_of_variables_that_others_have_only_read(swarm, monkeypatch):
    with Swarm(cpus=1, initializer=lambda: SETTINGS["size"]) as initialized:
        monkeypatch.setitem(SETTINGS, "size", 2)
        assert initialized.submit(lambda: SETTINGS).result() == {"size": 2}
    model = swarm.put(Model())
    monkeypatch.setitem(globals(), "RATE", 2)
    assert list(swarm.map(lambda _: RATE, [model])) == [2] == list(swarm.map(lambda _: model and RATE, [0]))
    monkeypatch.setattr(Model, "threshold", 2)
    assert list(swarm.map(lambda _: Model.threshold, [model])) == [2]
    job = swarm.map(lambda _: RATE, (Model() for _ in range(9)), buffersize=1)
    monkeypatch.setitem(globals(), "RATE", 3)
    assert set(job) == {2}


def test_an_interrupted_input_does_not_look_like_its_end(swarm):
    def numbers():
        yield from range(6)
        raise KeyboardInterrupt

    job = swarm.map(abs, numbers(), buffersize=4)
    with pytest.raises(KeyboardInterrupt):
        list(job)
    with pytest.raises(RuntimeError, match="Ctrl-C"):
        list(job)


def test_threads_can_share_a_job_and_a_job_can_be_read_again(swarm):
    job = swarm.map(abs, range(200), chunksize=2)
    with concurrent.futures.ThreadPoolExecutor(4) as threads:
        assert sorted(itertools.chain(*threads.map(list, [job] * 4))) == list(range(200))
    job = swarm.map(lambda n: spin(100_000) and n, range(20), chunksize=1)
    next(job)
    job = swarm.attach(job.id)
    gc.collect()
    assert list(job) == list(range(20))


def draw(_):
    return random.random(), random.Random().random(), os.urandom(8), urandom(8), uuid.uuid4()


def test_random_numbers_depend_on_the_seed_alone(swarm):
    def drawn(**options):
        return list(swarm.map(draw, range(30), **options))

    assert drawn(seed=1) == drawn(seed=1, chunksize=1) == drawn(seed=1, chunksize=30)
    seeded = swarm.options(seed=1)
    runs = [drawn(), drawn(), drawn(seed=2), list(seeded.map(draw, range(30))), list(seeded.map(draw, range(30)))]
    runs.append(swarm.gather(seeded.submit(draw, 0) for _ in range(30)))
    numbers = [number for run in runs for call in run for number in call]
    assert len(set(numbers)) == len(numbers)
    for module in [lambda _: __import__("random").random(), lambda _, f=random.random: f()]:
        assert len({*swarm.map(module, range(9), seed=1), *swarm.map(module, range(9), seed=1, chunksize=9)}) == 9


def test_cached_calls_do_not_run_again(worker):
    helper = worker()
    with Swarm(cpus=0, cache=True, trust="own") as swarm:
        first = list(swarm.map(draw, range(4)))
        until(lambda: not saved_jobs(swarm))
        helper.kill()
        assert list(swarm.map(draw, range(3))) == first[:3] and len(set(first)) == 4


@pytest.mark.filterwarnings("ignore::essaim.DifferenceWarning")
def test_calls_see_the_date_and_are_not_cached_unless_they_have_a_seed(swarm):
    def read(**options):
        return next(swarm.map(lambda _: time.time(), [0], cache=True, **options))

    first = read()
    until(lambda: not saved_jobs(swarm))
    assert time.gmtime(first).tm_year > 2020 and read() != first
    assert time.gmtime(read(seed=1)).tm_year == 2020


def test_the_settings_bind_calls_and_forbid_cycles_unless_the_caller_decides(start, tmp_path, monkeypatch):
    (tmp_path / "key").write_text(start(command(), "swarm", "new", "lab").communicate()[0])
    (tmp_path / "settings").write_text('listen = ["127.0.0.1:0"]\n[run]\ntrust = "quorum"\ntimeout = "2s"')
    monkeypatch.setenv("ESSAIM_CONFIG", str(tmp_path / "settings"))

    def ring():
        (items := []).append(items)
        return items

    with Swarm(tmp_path / "key", python="plain", cpus=1, retries=0) as swarm:
        assert type(swarm.submit(ring).exception()) is essaim.BadResult
        assert swarm.submit(forever).exception().limit == "time"
        assert (items := swarm.options(trust="own").submit(ring).result())[0] is items


def test_joblib_runs_on_the_swarm(swarm):
    with joblib.parallel_config("essaim", swarm=swarm):
        assert set(joblib.Parallel()(joblib.delayed(lambda: os.sys.platform)() for _ in range(50))) == {"wasi"}
        with pytest.raises(ZeroDivisionError):
            joblib.Parallel()(joblib.delayed(divmod)(1, n) for n in [1, 0])


def test_a_progress_bar_counts_the_calls(swarm, capsys):
    list(swarm.map(abs, range(30), progress=True))
    assert "30/30" in capsys.readouterr().err


def test_results_outlive_the_shutdown():
    with Swarm(cpus=1) as swarm:
        job, future = swarm.map(abs, range(100)), swarm.submit(abs, -1)
    assert (list(job), future.result(0), saved_jobs(swarm)) == (list(range(100)), 1, [])
    with pytest.raises(RuntimeError, match="after shutdown"):
        swarm.submit(abs, 1)


def test_a_shutdown_can_cancel_running_calls():
    swarm = Swarm(cpus=1)
    job, future = swarm.map(forever, range(3)), swarm.submit(forever)
    swarm.shutdown(cancel_futures=True)
    assert future.cancelled() and saved_jobs(swarm) == []
    with pytest.raises(concurrent.futures.CancelledError):
        next(job)


def test_without_any_core_the_user_learns_why_nothing_happens(capsys):
    with Swarm(cpus=0) as swarm:
        future = swarm.submit(abs, 1)
        told = until(lambda: capsys.readouterr().err)
        future.cancel()
    assert "essaim join" in told and "Swarm(cpus=…)" in told and "--" not in told


def test_a_hint_on_another_machine_names_the_option_of_its_command():
    hint = "lower cores=…, or raise the machine's cores: Swarm(cpus=…) on this one, `essaim join --cpus` on another"
    assert in_python("lower --cores, or raise --cpus there") == hint


@pytest.mark.parametrize(
    ("options", "kind", "words"),
    [
        ({"python": "fast"}, ValueError, "scientific"),
        ({"workers": 2}, TypeError, "no option `workers`"),
        ({"memory": "much"}, ValueError, "2GiB"),
        ({"copies": 0}, ValueError, "1 to 8"),
        ({"data": {"../a": b""}}, ValueError, "mapping"),
        ({"data": {"a": "no/such/file"}}, FileNotFoundError, "no/such/file"),
        ({"packages": ["no_such_package"]}, ModuleNotFoundError, "no_such_package"),
        ({"cpus": -1}, BrokenSwarm, "--cpus"),
        ({"home": f"{__file__}/home"}, BrokenSwarm, "hint.*home="),
        ({"cores": 2}, ValueError, 'python="native"'),
        ({"python": "plain", "allow_network": True}, ValueError, 'python="native"'),
    ],
)
def test_a_wrong_option_is_named(options, kind, words):
    with pytest.raises(kind, match=words):
        Swarm(**options)
