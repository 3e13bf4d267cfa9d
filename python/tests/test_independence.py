"""Each call has its own arguments, callable and random numbers, and waits for the futures among its arguments."""

import concurrent.futures
import functools
import itertools
import operator
import queue
import random
import threading
import tracemalloc
import warnings

import pytest
from conftest import forever, until

import essaim
from essaim import CannotSend, DifferenceWarning, Swarm

pytestmark = pytest.mark.filterwarnings("error::essaim.DifferenceWarning")


def halve(settings, _=None):
    settings["rate"] *= 0.5
    return settings["rate"]


class Counter:
    def __init__(self):
        self.count = 0

    def __call__(self, _):
        self.count += 1
        return self.count


def counting():
    count = 0

    def step(_):
        nonlocal count
        count += 1
        return count

    return step


def collect(item, items=[]):
    items.append(item)
    return len(items)


def test_calls_of_a_batch_do_not_share_an_argument(swarm):
    settings = {"rate": 1.0}
    assert list(swarm.map(halve, [settings] * 10_000, range(10_000))) == [0.5] * 10_000
    assert list(swarm.map(lambda outer: halve(outer[0]), [(settings,), (settings,)], chunksize=2)) == [0.5] * 2
    assert list(swarm.map(lambda counter, item: counter(item), [Counter()] * 3, "abc", chunksize=3)) == [1] * 3


@pytest.mark.parametrize(
    "function",
    [Counter(), Counter().__call__, functools.partial(collect, items=[]), counting(), collect],
    ids=["instance", "method", "partial", "closure", "default"],
)
def test_calls_of_a_batch_do_not_share_their_callable(swarm, function):
    assert list(swarm.map(function, range(50), chunksize=50)) == [1] * 50


def test_arguments_of_one_call_keep_their_common_parts(swarm):
    node = []
    same = swarm.map(lambda graph, one, other: graph[0] is one is other, [[node]] * 2, [node] * 2, [node] * 2, chunksize=2)
    assert list(same) == [True] * 2


def test_arguments_are_those_of_the_moment_of_the_map(swarm):
    settings, jobs = {}, []
    for settings["rate"] in (1, 2, 3):
        jobs.append(swarm.map(lambda one: one["rate"], [settings] * 3))
    assert list(map(list, jobs)) == [[1] * 3, [2] * 3, [3] * 3]
    for buffersize in [None, 3]:
        changing = (settings for settings["rate"] in range(9))
        assert list(swarm.map(lambda one: one["rate"], changing, buffersize=buffersize)) == list(range(9))


SEEN = []


def test_global_variables_and_objects_of_put_are_shared_by_a_batch(swarm):
    stored, unused = swarm.put([]), []
    lengths = swarm.map(
        lambda items: (items.append(0), SEEN.append(unused), len(items), len(SEEN))[2:], [stored] * 3, chunksize=3
    )
    assert list(lengths) == [(1, 1), (2, 2), (3, 3)]


def test_many_calls_of_a_batch_can_open_a_file(swarm, tmp_path):
    (tmp_path / "text").write_text("abc")
    texts = swarm.map(lambda file: file.read(), [essaim.open(tmp_path / "text", "r")] * 3_000, chunksize=3_000)
    assert set(texts) == {"abc"}


def test_a_repeated_argument_is_kept_once(swarm):
    large = bytearray(1 << 20)
    tracemalloc.start()
    try:
        job = swarm.map(lambda one, other: len(other), ([n] for n in range(300)), itertools.repeat(large), chunksize=300)
        assert tracemalloc.get_traced_memory()[1] < 30 << 20
    finally:
        tracemalloc.stop()
    assert set(job) == {1 << 20}


HELD = {}


def hold(*seed):
    HELD["generators"] = [random.Random(*seed)]


def test_a_generator_in_an_image_gets_a_seed_for_each_call():
    def draw(_):
        return HELD["generators"][0].random()

    with Swarm(cpus=1, initializer=hold) as swarm:
        numbers = [*swarm.map(draw, range(20), chunksize=2), *(swarm.submit(draw, 0).result() for _ in range(4))]
        assert len(set(numbers)) == 24
        assert list(swarm.map(draw, range(9), seed=1, chunksize=1)) == list(swarm.map(draw, range(9), seed=1, chunksize=9))


def test_a_generator_with_a_chosen_seed_keeps_its_numbers_and_is_named():
    with Swarm(cpus=1, initializer=hold, initargs=(5,)) as swarm:
        assert swarm.submit(lambda: len(HELD)).result() == 1
        with pytest.raises(DifferenceWarning, match=r"`test_independence.HELD` has a random generator"):
            swarm.submit(lambda: HELD["generators"][0].random()).result()
        with warnings.catch_warnings():
            warnings.simplefilter("ignore", DifferenceWarning)
            assert swarm.submit(lambda: HELD["generators"][0].random()).result() == random.Random(5).random()


class Simulation:
    shared = {"noise": [random.Random()]}


def test_a_generator_that_travels_with_a_function_is_named(swarm):
    generator, counter = random.Random(), Counter()
    counter.noise = random.Random()
    for name, function in [
        ("generator", lambda _: generator),
        ("counter", lambda _: counter.count),
        ("Simulation", lambda _: Simulation()),
    ]:
        with pytest.raises(DifferenceWarning, match=f"`{name}` is a random generator"):
            swarm.map(function, [1]).cancel()
    # A process pool copies these, too.
    assert list(swarm.map(lambda one: one.count, [counter])) == [0]


def test_a_map_that_ends_while_its_job_starts_leaves_the_swarm_usable(swarm, monkeypatch):
    dispatcher, handle, started = swarm._session.dispatcher, swarm._session.dispatcher._handle, []

    def cancel_first(event):
        # The map ends after its job is submitted, and before the node's answer is handled.
        if event["event"] == "started" and event["tag"] in dispatcher._unnoted:
            maps.get().cancel()
            dispatcher.cancel_unwanted()
            dispatcher._drop_unwanted()
            started.append(event["tag"] in dispatcher._jobs)
        handle(event)

    maps = queue.SimpleQueue()
    monkeypatch.setattr(dispatcher, "_handle", cancel_first)
    maps.put(swarm.map(abs, [-1]))
    assert until(lambda: started) == [False]
    assert swarm.submit(abs, -1).result() == 1


def test_futures_are_replaced_by_their_results(swarm):
    one, two = swarm.submit(abs, -1), swarm.submit(Counter)
    assert swarm.submit(abs, one).result() == 1
    nested = swarm.submit(lambda items, *, named: (items, named["it"][0](0)), [one, (one, 2)], named={"it": [two]})
    assert nested.result() == ([1, (1, 2)], 1)
    assert list(swarm.map(pow, [swarm.submit(abs, -n) for n in range(5)], itertools.repeat(swarm.submit(abs, 2)))) == [
        0,
        1,
        4,
        9,
        16,
    ]
    assert list(swarm.map(abs, (swarm.submit(int, -n) for n in range(9)), buffersize=2)) == list(range(9))
    with pytest.raises(CannotSend, match="future"):
        swarm.put([one])


def test_a_tree_of_futures_ends_before_the_swarm():
    later = concurrent.futures.Future()
    with Swarm(cpus=2) as swarm:
        level = [later, *(swarm.submit(pow, n, 2) for n in range(1, 64))]
        while len(level) > 1:
            level = [swarm.submit(operator.add, *level[at : at + 2]) for at in range(0, len(level), 2)]
        threading.Timer(0.5, later.set_result, [0]).start()
    assert level[0].result(0) == sum(n * n for n in range(64))


def test_a_failure_and_a_cancel_pass_on(swarm):
    never = concurrent.futures.Future()
    last = first = swarm.submit(divmod, 1, swarm.submit(int))
    for _ in range(2_000):
        last = swarm.submit(max, last, never)
    assert isinstance(last.exception(), ZeroDivisionError) and last.exception() is first.exception()
    assert list(map(type, swarm.map(abs, [1, first, 3], return_exceptions=True))) == [int, ZeroDivisionError, int]
    endless = swarm.submit(forever)
    dependent, job = swarm.submit(abs, [swarm.submit(abs, endless)]), swarm.map(abs, [endless])
    endless.cancel()
    concurrent.futures.wait([dependent])
    assert dependent.cancelled()
    with pytest.raises(concurrent.futures.CancelledError):
        next(job)


def test_a_result_that_cannot_be_sent_fails_the_call(swarm):
    generator = random.Random()
    for value, kind in [((n for n in "ab"), CannotSend), (lambda: generator, DifferenceWarning)]:
        (done := concurrent.futures.Future()).set_result(value)
        assert isinstance(swarm.submit(id, done).exception(), kind)


def test_a_cancelled_call_does_not_hold_up_the_shutdown():
    with Swarm(cpus=1) as swarm:
        waiting = swarm.submit(abs, concurrent.futures.Future())
        assert waiting.cancel()
