"""Where the sandbox gives another answer than this interpreter, the call fails, unless the user accepts a warning."""

import ast
import datetime
import gc
import json
import math
import runpy
import sys
import time
import timeit
import warnings
from concurrent.futures import ThreadPoolExecutor
from time import time as now

import numpy as np
import pandas as pd
import pytest

from essaim import BadResult, DifferenceWarning, Swarm, _check
from essaim._guest import sections
from essaim._notices import Notices
from essaim._unpack import Outcome, Unpacker

accepted = pytest.mark.filterwarnings("default::essaim.DifferenceWarning")


class Own(UserWarning):
    pass


def warn(kind, text="careful"):
    try:
        warnings.warn(text, kind)
    except Warning:
        return "raised"
    return "warned"


@pytest.mark.parametrize("kind", [FutureWarning, Own])
def test_warnings_and_their_filters_travel(swarm, kind):
    with pytest.warns(kind, match="careful") as seen:
        assert swarm.submit(warn, kind).result() == "warned"
        assert list(swarm.map(warn, [kind] * 3, chunksize=3)) == ["warned"] * 3
    assert [(one.category, one.filename, one.lineno) for one in seen] == [
        (kind, __file__, warn.__code__.co_firstlineno + 2)
    ] * 4
    with warnings.catch_warnings(record=True) as seen:
        warnings.simplefilter("ignore")
        warnings.filterwarnings("error", "CARE", kind, __name__)
        assert list(swarm.map(warn, [kind, kind, BytesWarning], ["careful", "other", "careful"])) == [
            "raised",
            "warned",
            "warned",
        ]
        assert swarm.submit(warn, kind).result() == "raised"
    assert not seen


def test_threads_that_submit_leave_the_filters_alone(swarm, tmp_path, request):
    # Both the parser and the compiler warn of each function.
    lines = [rf"    lambda: ('\d' is {number}) or warnings.warn('careful')," for number in range(60)]
    (path := tmp_path / "many.py").write_text("\n".join(["import warnings", "functions = [", *lines, "]"]))
    with pytest.warns((SyntaxWarning, DeprecationWarning)):
        functions = runpy.run_path(str(path), run_name="__main__")["functions"]
    request.addfinalizer(lambda interval=sys.getswitchinterval(): sys.setswitchinterval(interval))
    sys.setswitchinterval(1e-4)
    with warnings.catch_warnings(), ThreadPoolExecutor(8) as threads:
        warnings.simplefilter("error")
        before = list(warnings.filters)
        futures = list(threads.map(swarm.submit, functions))
        assert [type(future.exception()) for future in futures] == [UserWarning] * 60
        assert warnings.filters == before


def test_a_source_is_read_although_other_code_parses_during_a_collection(swarm, tmp_path, request):
    (path := tmp_path / "long.py").write_text("number = 1\n" * 5_000 + "def function(): return 7")
    function = runpy.run_path(str(path), run_name="__main__")["function"]
    gc.callbacks.append(parse := lambda *_: ast.parse("1"))
    request.addfinalizer(lambda: gc.callbacks.remove(parse))
    assert swarm.submit(function).result() == 7
    assert gc.isenabled()


def test_filters_of_the_initializer_take_precedence():
    with (
        Swarm(cpus=1, initializer=warnings.simplefilter, initargs=("error", FutureWarning)) as swarm,
        warnings.catch_warnings(),
    ):
        warnings.simplefilter("ignore")
        assert swarm.submit(warn, FutureWarning).result() == "raised"


@pytest.mark.parametrize(
    "function",
    [
        lambda: datetime.date.today(),
        lambda: datetime.datetime.now(datetime.timezone.utc),
        lambda: datetime.datetime.today(),
        lambda: time.strftime("%Y"),
        lambda: time.localtime(None).tm_year,
        lambda: now(),
        lambda: time.perf_counter(),
        lambda: timeit.timeit(int, number=1),
        time.time,
        datetime.datetime.now,
    ],
)
def test_each_reading_of_the_clock_fails(swarm, function):
    for _ in range(2):
        with pytest.raises(DifferenceWarning, match="(?s)clock of the sandbox.*hint: .*simplefilter"):
            swarm.submit(function).result()


@pytest.mark.parametrize(
    "filters, fails",
    [
        ([], True),
        ([("ignore", "", Warning)], True),
        ([("default", "", RuntimeWarning)], True),
        ([("default", "", DifferenceWarning)], False),
        ([("ignore", "", DifferenceWarning)], False),
        ([("default", "", DifferenceWarning), ("ignore", "", Warning)], False),
        ([("default", "", DifferenceWarning), ("error", "", DifferenceWarning)], True),
        ([("ignore", ".*clock", DifferenceWarning)], False),
        ([("ignore", ".*folder", DifferenceWarning)], True),
        ([("ignore", "", DifferenceWarning, "other")], True),
    ],
)
def test_only_a_filter_that_names_the_class_accepts_a_difference(swarm, filters, fails):
    with warnings.catch_warnings(record=True):
        warnings.resetwarnings()
        for one in filters:
            warnings.filterwarnings(*one)
        assert isinstance(swarm.submit(time.time).exception(), DifferenceWarning) == fails


def test_an_accepted_difference_warns_once_and_fails_again_when_the_filter_is_gone(swarm):
    with pytest.warns(DifferenceWarning, match="clock of the sandbox") as seen:
        warnings.simplefilter("always", DifferenceWarning)
        swarm.gather([swarm.submit(time.time), swarm.submit(time.time)])
    assert len(seen) == 1
    assert isinstance(swarm.submit(time.time).exception(), DifferenceWarning)


def test_a_difference_in_the_pool_is_a_warning():
    with pytest.warns(DifferenceWarning, match="^other$"):
        Notices(is_native=True).differs("other")


def test_a_difference_in_the_initializer_fails_each_start():
    for _ in range(2):
        with pytest.raises(DifferenceWarning, match="clock of the sandbox"):
            Swarm(cpus=1, python="plain", initializer=lambda: time.time())


def test_a_map_whose_results_nobody_reads_tells_each_difference_once(capsys):
    with Swarm(cpus=1, python="plain") as swarm:
        swarm.map(time.gmtime, [None] * 3, chunksize=1)
    assert capsys.readouterr().err.count("clock of the sandbox") == 1


def test_the_last_warning_about_a_folder_says_that_no_more_follow(swarm):
    with pytest.warns(DifferenceWarning, match="does not reach") as seen:
        list(swarm.map(lambda n: open(f"/tmp/tmp{n:08}", "w").close(), range(30)))
    assert ["no further" in str(one.message) for one in seen] == [False] * 9 + [True]


def test_only_the_call_that_reads_the_clock_fails(swarm):
    years = swarm.map(lambda seconds: time.gmtime(seconds).tm_year, [0, None, 0], chunksize=3, return_exceptions=True)
    assert [year if year == 1970 else type(year) for year in years] == [1970, DifferenceWarning, 1970]
    assert swarm.submit(lambda: __import__("logging").makeLogRecord({}).levelno).result() is None


def search():
    start, steps = time.time(), 0
    while time.time() - start < 0.2:
        steps += sum(range(10_000)) > 0
    return steps


@accepted
def test_a_loop_with_a_budget_of_time_ends(swarm):
    with pytest.warns(DifferenceWarning, match="count steps instead of seconds"):
        assert 0 < swarm.submit(search).result() <= 200


def cheapest(costs):
    costs.append((1 << sys.hash_info.width - 1) - 1)
    return {"best": [min(costs)], "count": len(costs)}


def test_check_reports_the_first_calls_that_differ(swarm):
    costs = [[1], [3_000_000_000], [4_000_000_000]]
    for buffersize in [None, 1]:
        results = list(swarm.map(cheapest, costs, check=2, buffersize=buffersize, return_exceptions=True))
        assert [str(one).splitlines()[0] for one in results if isinstance(one, DifferenceWarning)] == [
            "check of call 1 of cheapest: result['best'][0] is 3000000000 here, and 2147483647 in the sandbox"
        ]
    assert costs == [[1], [3_000_000_000], [4_000_000_000]]
    checked = swarm.options(check=1)
    assert isinstance(checked.submit(cheapest, costs[1]).exception(), DifferenceWarning)
    assert checked.submit(cheapest, costs[2]).exception() is None
    assert isinstance(checked.submit(divmod, 1, 0).exception(), ZeroDivisionError)
    with pytest.warns(DifferenceWarning, match="are not checked"):
        assert list(checked.map(len, [swarm.put([1])])) == [1]


class Point:
    def __init__(self, x):
        self.x = x


@pytest.mark.parametrize(
    "one, equal, other",
    [
        (0.3, 0.1 + 0.2, 0.3001),
        (math.nan, math.nan, 0.0),
        (1, 1, 1.0),
        ([1, {2}], [1, {2}], [1, {2}, 3]),
        (Point(1), Point(1), Point(2)),
        (np.float32(2e7), np.float32(2e7 + 2), np.float32(2**24)),
        (np.arange(3), np.arange(3), np.arange(3, dtype="i4")),
        (np.array([1, np.nan, 1e-18]), np.array([1, np.nan, 0]), np.array([1, np.nan, 1e-6])),
        (np.array([None, 1]), np.array([None, 1]), np.array([None, 2])),
        (pd.DataFrame({"a": ["x", None]}), pd.DataFrame({"a": ["x", None]}), pd.DataFrame({"a": ["y", None]})),
        (pd.Series([1.0], [pd.NaT]), pd.Series([1.0], [pd.NaT]), pd.Series([2.0], [pd.NaT])),
    ],
)
def test_check_bears_rounding_and_nothing_else(one, equal, other):
    assert _check.difference(Outcome(one), Outcome(equal)) is None
    assert "here, and" in _check.difference(Outcome(one), Outcome(other))
    assert "raises ValueError" in _check.difference(Outcome(one), Outcome(None, ValueError()))


def test_another_major_version_of_a_package_fails_and_another_minor_one_warns_once():
    notices, minor = Notices(), f"{pd.__version__.partition('.')[0]}.99"
    versions = {"pandas": minor, "numpy": np.__version__, "pytest": "0.1", "absent": "1"}
    with pytest.raises(DifferenceWarning, match="pytest has version .* here, and 0.1 in"):
        notices.compare_versions(frozenset(["pytest"]), versions)
    with pytest.warns(DifferenceWarning, match=f"pandas has version {pd.__version__} here, and {minor} in") as seen:
        for _ in range(2):
            notices.compare_versions(frozenset(["pandas.api?", "numpy", "absent", "json"]), versions)
    assert len(seen) == 1


def lied(**report):
    parts = [json.dumps({"values": [1], "stdout": "", "stderr": "", **report}).encode()]
    return Unpacker({}, False).outcomes(b"".join([*parts, sections.trailer(parts)]), 1, "liar")


@accepted
def test_a_peer_s_warnings_are_escaped_and_bounded():
    with pytest.warns(Warning) as seen:
        warning = [0, "\x1b[2J" * 9_000, ["exception", "builtins:SystemExit", ["tuple"], ["dict"]], "/etc/passwd", 1, "os"]
        assert lied(warnings=[warning] * 1_000, notes={"differs": {"\x1b": [0]}}) == [Outcome(1)]
    assert len(seen) == 65 and seen[0].filename == "</etc/passwd>"
    assert all("\x1b" not in str(one.message) and len(str(one.message)) < 20_000 for one in seen)
    for report in [{"warnings": [[]]}, {"notes": []}, {"notes": {"differs": {"x": [[]]}}}, {"notes": {"lost": {"x": 1}}}]:
        assert isinstance(lied(**report)[0].error, BadResult)
