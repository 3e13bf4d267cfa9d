"""State that the program or its initializer has set reaches the calls, as in a process pool, or a warning names it."""

import csv
import datetime
import decimal
import logging
import os
import sys
import time
import warnings
from pathlib import Path

import pytest
from conftest import linux, unix, write

from essaim import DifferenceWarning

pytestmark = pytest.mark.filterwarnings("error::essaim.DifferenceWarning")

SHAPES = """
    import functools, threading, types

    class State:
        def __init__(self): self.factor, self.lock, self.inner = 1, threading.Lock(), types.SimpleNamespace(items=[])
        def load(self): self.factor = 10

    class Slots:
        __slots__ = ["factor"]

    class Holder:
        state = State()

    def accessors(value=1):
        def put(new):
            nonlocal value
            value = new
        return lambda: value, put

    def marked(): pass

    @functools.cache
    def cached(): return LOADS.append(1)

    PLAIN, NESTED, BOUND, GIVEN, SLOTS, TABLE, LOADS = State(), State(), State(), {}, Slots(), {"a": State()}, []
    ALIAS, (get, put) = NESTED.inner, accessors()

    def fill(load, given):
        PLAIN.factor = SLOTS.factor = TABLE["a"].factor = Holder.state.factor = marked.factor = given["factor"] = 10
        NESTED.inner.items.append(10), put(10), load(), cached()

    def look():
        holders = PLAIN, SLOTS, TABLE["a"], Holder.state, marked, BOUND
        return [one.factor for one in holders], ALIAS.items, GIVEN, get(), cached(), LOADS
"""
FILLED = "([10, 10, 10, 10, 10, 10], [10], {'factor': 10}, 10, None, [1])"


@pytest.mark.parametrize("python", ["plain", pytest.param("native", marks=linux)])
def test_calls_see_what_the_initializer_has_changed_inside_objects(run, tmp_path, python):
    write(tmp_path, {"shapes.py": SHAPES})
    rest = f"""
    import shapes
    from shapes import PLAIN as READ, SLOTS as WRITTEN

    def main():
        local, other = None, State()
        def start(*arguments):
            nonlocal local
            fill(*arguments[:2]), shapes.fill(*arguments[2:])
            local, other.factor, WRITTEN.factor, HELD.factor = 10, 10, 11, 10
        with swarm(python={python!r}, initializer=start, initargs=[BOUND.load, GIVEN, shapes.BOUND.load, shapes.GIVEN]) as s:
            print(s.submit(look).result())
            print(*s.map(lambda _: shapes.look(), [0]))
            print(*s.map(lambda one: (local, other.factor, READ.factor, one.factor), [PLAIN]))
            print(str(s.submit(lambda: ALL[0].factor).exception()).splitlines()[0])

    ALL = [HELD := State()]
    main()
    """
    *printed, warning = run(SHAPES + rest)
    assert printed == [FILLED, FILLED.replace("10, 10", "10, 11", 1), "(10, 10, 10, 1)"]
    assert "`ALL` holds an object that the initializer has changed" in warning


@linux
def test_an_initializer_changes_a_module_that_it_does_not_import(run, tmp_path):
    tasks = """
        MODEL, TABLE = None, {}
        def work(): return MODEL, TABLE
        def loader():
            def load():
                global MODEL
                MODEL = "loaded"
            return load
    """
    write(tmp_path, {"tasks.py": tasks, "local.py": "PARAMETERS = {'size': len(open('main.py').read(3))}"})
    printed = run("""
        import tasks
        from local import PARAMETERS

        def start(load, table):
            load(), table.update(PARAMETERS)

        with swarm(initializer=start, initargs=[tasks.loader(), tasks.TABLE]) as s:
            print(*s.submit(tasks.work).result())
    """)
    assert printed == ["loaded {'size': 3}"]


CONFIG = """
    import os, pathlib, queue, types
    CLIENT = queue.Queue()
    CLIENT.socket = (x for x in "a")
    settings, STEP, NAMES, MISSING, TABLE, ODD = types.SimpleNamespace(cutoff=0.5), 1 / 4, ["a"], object(), None, None
    PID, HERE, SECRET, _connection = os.getpid(), pathlib.Path(__file__), None, None
    WEIGHTS = bytearray(2 << 20)
    class Run:
        stage = "train"
        def step(self): return STEP
    def shift(x): return x
    def show(default=MISSING): return settings.cutoff, Run.stage, STEP, NAMES, shift(1), default is MISSING
    def get(name): return globals()[name]
    def own(): return PID == os.getpid(), HERE.exists(), SECRET is None, bool(connection() and CLIENT)
    def large(): return len(TABLE), WEIGHTS[-1]
    def odd(): return ODD
    def connection():
        global _connection
        _connection = _connection or (x for x in "a")
        return _connection
"""


@linux
def test_variables_that_the_program_has_set_in_its_modules_travel(run, tmp_path):
    late = "from config import STEP\nDOUBLE = 2 * STEP\ndef double(): return DOUBLE"
    early = "import config\nfrom config import STEP, settings\ndef show(): return STEP, config.STEP, settings.cutoff"
    write(tmp_path, {"config.py": CONFIG, "early.py": early, "late.py": late})
    printed = run("""
        import config, early
        config.settings.cutoff, config.Run.stage, config.STEP, config.shift = 0.9, "test", 0.125, lambda x: x + 1
        config.NAMES.append("b"), config.connection(), config.CLIENT.put(1), str(config.HERE)
        config.TABLE, config.WEIGHTS[-1] = list(range(500_000)), 7
        import late
        config.STEP = 0.5

        def imported():
            from config import NAMES
            return NAMES, __import__("config").STEP

        with swarm() as s:
            calls = [config.show, early.show, late.double, config.large, config.own, imported, config.Run().step]
            print([call.__name__ for call in calls if s.submit(call).result() != call()])
            print(*s.map(config.get, ["STEP"]), *s.map(config.Run.step, [s.put(config.Run())]))
            print(*s.map(getattr, [config], ["STEP"]))
            print(s.gather([s.submit(config.Run().step) for config.STEP in [1, 2, 0.25]]))
            config.SECRET, config.ODD = "hunter2", (x for x in "a")
            print(b"hunter2" in s._session.packer.pack(config.show).data)
            try:
                s.submit(config.odd)
            except essaim.DifferenceWarning as warning:
                print(str(warning).split(",")[0])
    """)
    assert printed == ["[]", "0.5 0.5", "0.5", "[1, 2, 0.25]", "False", "`config.ODD` has changed since its import"]


@linux
def test_changes_from_before_the_import_of_essaim_travel_and_the_initializer_takes_precedence(key, script, tmp_path):
    config = """
        import types
        settings = types.SimpleNamespace(cutoff=0.5)
        STEP = 1 / 4
        MODEL = None
        class Run:
            stage = "train"
        def show(): return settings.cutoff, Run.stage, STEP, MODEL, os.environ.get("CUTOFF"), "imported"
        def load():
            global MODEL
            MODEL = STEP
        import os
    """
    pipeline = "import essaim, types\nsettings = types.SimpleNamespace(cutoff=abs(1))\ndef show(): return settings.cutoff"
    write(tmp_path, {"config.py": config, "pipeline.py": pipeline})
    main = script(
        "import config, os, pathlib\n"
        "config.settings.cutoff, config.Run.stage, config.STEP, os.environ['CUTOFF'] = 0.9, 'test', 2, 'set'\n"
        "(file := pathlib.Path(config.__file__)).write_text(file.read_text().replace('imported', 'edited'))\n"
        "import pipeline, essaim\n"
        "pipeline.settings.cutoff = 3\n"
        f"with essaim.Swarm({key!r}, python='native', cpus=1, initializer=config.load) as swarm:\n"
        "    config.MODEL = 'later'\n"
        "    print(swarm.submit(config.show).result(), swarm.submit(pipeline.show).result())\n"
    )
    assert main.communicate() == ("(0.9, 'test', 2, 2, 'set', 'imported') 3\n", "")


@linux
def test_calls_get_the_code_that_was_imported_and_the_data_that_is_on_the_disk(run, tmp_path):
    code = """
        import pathlib
        PLACES = {"data": pathlib.Path(__file__).parent}
        def rates(): return "old", sorted(path.read_text() for path in PLACES["data"].glob("*.txt"))
    """
    write(tmp_path, {"prices/__init__.py": code, "prices/a.txt": "1"})
    printed = run("""
        import importlib, pathlib, prices
        file = pathlib.Path(prices.__file__)
        file.write_text(file.read_text().replace("old", "newer"))
        with swarm() as s:
            for name in "", "a.txt", "b.txt":
                name and pathlib.Path("prices", name).write_text(name)
                print(*s.submit(prices.rates).result())
            importlib.reload(prices).PLACES["more"] = 1
            print(*s.submit(prices.rates).result())
    """)
    assert printed == ["old ['1']", "old ['a.txt']", "old ['a.txt', 'b.txt']", "newer ['a.txt', 'b.txt']"]


def test_a_package_that_is_sent_as_files_brings_its_variables_and_warns_of_later_edits(run, tmp_path):
    write(tmp_path, {"prices/__init__.py": "RATE = 1\ndef rate(): return RATE", "prices/a.txt": "1"})
    printed = run("""
        import pathlib, prices
        with swarm(python="plain", packages=["prices"]) as s:
            prices.RATE = 2
            print(s.submit(prices.rate).result())
            pathlib.Path("prices/a.txt").write_text("22")
            print(s.submit(prices.rate).exception())
    """)
    assert printed[0] == "2" and "a.txt has changed" in printed[1]


def test_a_private_swarm_gets_the_environment_that_the_program_has_set_and_no_other(run, monkeypatch):
    monkeypatch.setenv("INHERITED", "secret")
    printed = run("""
        class Shape: pass
        class Square(Shape): pass

        def start(): os.environ["OWN"] = os.environ["CUTOFF"] + os.environ["NAMED"]
        def read(): return [os.getenv(name) for name in ["CUTOFF", "OWN", "NAMED", "ABSENT"]], "secret" in os.environ.values()

        os.environ.update(CUTOFF="1", OWN="host", NAMED="host")
        with swarm(python="plain", initializer=start, env={"NAMED": "named"}) as s:
            print(*s.submit(read).result())
            del os.environ["CUTOFF"]
            print(*s.submit(read).result(), s.submit(lambda: [one.__name__ for one in Shape.__subclasses__()]).result())
            print(s.submit(lambda: os.environ.get("INHERITED", "default")).exception())
    """)
    assert printed[:2] == ["['1', '1named', 'named', None] False", "[None, '1named', 'named', None] False ['Square']"]
    assert "`INHERITED`" in printed[2] and "env=" in printed[3]


@pytest.mark.parametrize("read", [lambda name: os.environ.get(name), lambda name: name in os.environ, os.getenv])
def test_strangers_get_no_environment_and_a_call_that_reads_it_fails(swarm, monkeypatch, read):
    monkeypatch.setenv("CUTOFF", "secret")
    assert not swarm.submit(read, "ABSENT").result()
    with pytest.raises(DifferenceWarning, match="`CUTOFF`"):
        swarm.submit(read, "CUTOFF").result()


def test_settings_of_the_standard_library_travel_while_they_hold(swarm):
    def look():
        return str(decimal.Decimal(2) / 3), csv.field_size_limit()

    limit = csv.field_size_limit(1 << 20)
    try:
        with decimal.localcontext(decimal.Context(5, decimal.ROUND_DOWN)):
            assert swarm.submit(look).result() == ("0.66666", 1 << 20)
    finally:
        csv.field_size_limit(limit)
    assert swarm.submit(look).result() == look()


def library_settings():
    import numpy
    import pandas
    import sklearn

    return sklearn.get_config()["transform_output"], str(pandas.Series([0.5])), str(numpy.array([1 / 3]))


@pytest.mark.parametrize("mode", ["scientific", pytest.param("native", marks=linux)])
def test_settings_of_libraries_travel_while_they_hold(request, mode):
    numpy, pandas, sklearn = map(pytest.importorskip, ["numpy", "pandas", "sklearn"])
    swarm = request.getfixturevalue(mode)
    warnings.filterwarnings("ignore", ".* has version")
    with (
        sklearn.config_context(transform_output="pandas"),
        pandas.option_context("display.float_format", lambda x: f"{x:.0%}"),
        numpy.printoptions(precision=2),
    ):
        assert swarm.submit(library_settings).result() == library_settings()
    assert swarm.submit(library_settings).result() == library_settings()


def test_a_style_of_plots_travels(scientific):
    def look():
        return [str(style.mpl.rcParams[name]) for name in ["axes.prop_cycle", "axes.facecolor"]]

    warnings.filterwarnings("ignore", ".* has version")
    style = pytest.importorskip("matplotlib.style")
    with style.context("ggplot"):
        assert scientific.submit(look).result() == look()


def test_log_records_reach_the_handlers_of_the_program(swarm, caplog, capsys):
    def work():
        logging.info("%d\x1b bees", 3, extra={"hive": 7})
        logging.getLogger("quiet").warning("hidden")
        logging.getLogger("hive.door").error("stuck", exc_info=KeyError("key"))

    caplog.set_level(logging.ERROR, "quiet")
    caplog.set_level(logging.INFO)
    swarm.submit(work).result()
    assert caplog.record_tuples == [("root", 20, "3\\x1b bees"), ("hive.door", 40, "stuck\nKeyError: 'key'")]
    assert (caplog.records[0].hive, caplog.records[0].funcName, capsys.readouterr()) == (7, "work", ("", ""))


def parsed():
    import argparse

    return argparse.ArgumentParser().parse_known_args()[1]


def test_a_call_that_reads_the_command_line_or_the_time_of_a_file_warns(swarm, monkeypatch, tmp_path):
    swarm = swarm.options(files=[tmp_path])
    write(tmp_path, {"text": "abc"})
    monkeypatch.setattr(sys, "argv", ["main.py"])
    assert swarm.submit(lambda: (parsed(), os.path.getsize(tmp_path / "text"))).result() == ([], 3)
    sys.argv.append("--fast")
    assert "sys.argv" in str(swarm.submit(parsed).exception())
    for function in [os.path.getmtime, lambda path: path.stat().st_mtime_ns]:
        assert "time of a file" in str(swarm.submit(function, tmp_path / "text").exception())


def test_a_call_that_reads_the_largest_size_warns(swarm):
    def import_all():
        exec("from sys import *", names := {})
        return names["maxsize"], hasattr(sys, "absent")

    assert swarm.submit(import_all).result() == (2**31 - 1, False)
    assert "sys.maxsize" in str(swarm.submit(lambda cost: min(cost, sys.maxsize), 3 << 30).exception())


def test_a_call_that_asks_for_the_working_folder_warns(swarm, tmp_path):
    for function in [os.getcwd, lambda: os.path.abspath("a"), lambda: Path("a").resolve()]:
        assert "working folder" in str(swarm.submit(function).exception())
    assert swarm.submit(lambda: os.path.relpath("a/b", "a")).result() == "b"
    assert swarm.options(files=[tmp_path]).submit(Path.cwd).result() == Path.cwd()


@unix("time.tzset")
def test_a_call_that_uses_the_local_time_zone_warns_unless_that_is_utc(swarm, monkeypatch):
    utc, moment = datetime.timezone.utc, datetime.datetime(2024, 1, 1)
    local = [lambda: datetime.datetime.fromtimestamp(0), lambda: moment.timestamp(), lambda: time.localtime(0).tm_hour]
    local += [lambda: moment.replace(tzinfo=utc).astimezone(), lambda: datetime.date.fromtimestamp(0)]
    aware = [lambda: datetime.datetime.fromtimestamp(0, tz=utc).astimezone(utc).timestamp()]
    try:
        for zone, warned in [("UTC0", []), ("JST-9", local)]:
            monkeypatch.setenv("TZ", zone)
            time.tzset()
            assert [one for one in local + aware if "time zone" in str(swarm.submit(one).exception())] == warned
    finally:
        monkeypatch.undo()
        time.tzset()


@pytest.mark.parametrize("python", ["plain", pytest.param("native", marks=linux)])
def test_variables_that_only_a_text_names_travel(run, tmp_path, python):
    code = """
        import config, sys
        CUT = 1
        class Table:
            def query(self, text): return eval(text.replace("@", ""), sys._getframe(1).f_globals)
        def literal(): return Table().query("@config.A, @CUT"), config.OTHER, "me@SECRET"
        def joined(name="B"): return eval("config." + name), "no SECRET"
    """
    given = "import config\ndef given(table, text): return table.query(text), config.OTHER"
    write(tmp_path, {"config.py": "A = B = C = OTHER = 1", "texts.py": code, "given.py": given})
    rest = f"""
        import given, texts
        config.A = config.B = config.C = CUT = texts.CUT = 2
        SECRET = (x for x in "a")
        with swarm(python={python!r}) as s:
            print([call for call in [literal, joined, texts.literal, texts.joined] if s.submit(call).result() != call()])
            print({python == "plain"} or s.submit(given.given, Table(), "@config.C").result() == (2, 1))
    """
    assert run(code + rest) == ["[]", "True"]


@linux
def test_settings_objects_that_have_changed_before_the_import_of_essaim_travel(key, script, tmp_path):
    config = """
        import dataclasses
        @dataclasses.dataclass
        class Data:
            alpha: float = 1.0
            names: list = dataclasses.field(default_factory=list)
        class Plain:
            def __init__(self, size): self.size = size
        class Missing: pass
        class Loud:
            def __init__(self): print("made")
        data = Data()
        plain = Plain(1)
        MISSING = Missing()
        loud = Loud()
        def show(default=MISSING): return data.alpha, plain.size, default is MISSING, bool(loud)
    """
    write(tmp_path, {"config.py": config})
    main = script(
        "import config\nconfig.data.alpha = config.plain.size = 2\nimport essaim\n"
        f"with essaim.Swarm({key!r}, python='native', cpus=1) as swarm: print(swarm.submit(config.show).result())"
    )
    assert main.communicate() == ("made\nmade\n(2, 2, True, True)\n", "")


@pytest.mark.parametrize("mode", ["scientific", pytest.param("native", marks=linux)])
def test_a_call_that_draws_without_the_seed_of_the_program_warns(request, mode):
    numpy, swarm = pytest.importorskip("numpy"), request.getfixturevalue(mode)
    warnings.filterwarnings("ignore", ".* has version")

    def draw(*seed):
        return (seed and numpy.random.seed(*seed)) or numpy.random.rand()

    try:
        numpy.random.seed(0)
        assert "seed=" in str(swarm.submit(draw).exception())
        assert swarm.submit(draw, 1).result() == draw(1) and swarm.submit(int).result() == 0
        swarm.options(seed=0).submit(draw).result()
    finally:
        numpy.random.mtrand._rand._bit_generator.__init__()
    swarm.submit(draw).result()


@pytest.mark.parametrize("python", ["plain", pytest.param("native", marks=linux)])
def test_what_the_program_or_the_initializer_has_deleted_is_gone_in_later_calls(run, tmp_path, python):
    code = """
        class Model: weight = 1
        class Tuned(Model): weight = 5
        class Reset(Model): weight = 5
        abs = round = str
        def look(): return Tuned.weight, vars(Reset)["weight"], abs(-1), round(2)
        def drop():
            global round
            look()
            del round
    """
    write(tmp_path, {"models.py": code})
    rest = f"""
        import models
        with swarm(python={python!r}, initializer=lambda: (drop(), models.drop())) as s:
            print(*s.map(lambda one: one(), [look, models.look], seed=1))
            stored = s.put(Tuned())
            del Tuned.weight, abs, models.Tuned.weight, models.abs
            Reset.weight = models.Reset.weight = 1
            print(*s.map(lambda one: one(), [look, models.look], seed=1))
            print(s.submit(lambda one: (Tuned.weight, one.weight), stored).result())
    """
    assert run(code + rest) == ["(5, 5, '-1', 2) (5, 5, '-1', 2)", "(1, 1, 1, 2) (1, 1, 1, 2)", "(1, 1)"]


@linux
def test_a_process_keeps_the_variables_that_only_calls_have_set(run):
    printed = run("""
        class Cache: pass
        def count():
            global CALLS
            CALLS = globals().get("CALLS", 0) + 1
            Cache.calls = getattr(Cache, "calls", 0) + 1
            return CALLS, Cache.calls
        with swarm() as s:
            print(s.submit(count).result(), s.submit(count).result())
    """)
    assert printed == ["(1, 1) (2, 2)"]


@pytest.mark.parametrize("python", ["plain", pytest.param("native", marks=linux)])
def test_attributes_of_functions_inner_classes_and_members_travel(run, tmp_path, python):
    code = """
        import enum, functools, math as backend
        class Outer:
            class Inner: size = 1
        class Colour(enum.Enum): RED = 1
        @functools.cache
        def cached(): pass
        def plain(): pass
        def look(): return Outer.Inner.size, Colour.RED.size, cached.size, globals().get("SIZE"), backend.__name__
    """
    write(tmp_path, {"sizes.py": code, "alias.py": "from sizes import plain\ndef look(): return plain.size"})
    rest = f"""
        import alias, cmath, sizes
        for one in sys.modules[__name__], sizes:
            one.Outer.Inner.size = one.Colour.RED.size = one.cached.size = one.plain.size = one.SIZE = 2
            one.backend = cmath
        with swarm(python={python!r}) as s:
            print(*(s.submit(call).result() for call in [look, sizes.look, alias.look]))
    """
    assert run(code + rest) == ["(2, 2, 2, 2, 'cmath') (2, 2, 2, 2, 'cmath') 2"]


@pytest.mark.parametrize("python", ["plain", pytest.param("native", marks=linux)])
def test_an_object_of_put_sees_the_present_state_that_only_it_uses(run, tmp_path, python):
    write(tmp_path, {"rates.py": "RATE = BASE = 1\ndef reader(): return lambda: RATE"})
    printed = run(f"""
        import enum, rates
        SIZE, ITEMS, MISSING = 0, [], object()
        class Colour(enum.Enum): RED = 1
        class Model:
            def __init__(self): self.mark, self.rate = MISSING, rates.reader()
            def __call__(self, *_):
                added = getattr(self, "added", 0), getattr(Colour.RED, "added", 0)
                return SIZE, len(ITEMS), self.rate(), rates.BASE, *added, abs(-1), self.mark is MISSING
        def compare():
            got = [s.submit(stored).result(), *s.map(stored, [0]), *s.map(lambda one: one[0](), [outer, [stored]])]
            print(got == [Model()()] * 4 or got)
        with swarm(python={python!r}, initializer=lambda: SIZE) as s:
            s.submit(int).result()
            SIZE = 1
            stored = s.put(Model())
            outer = s.put([stored])
            compare()
            SIZE = rates.RATE = rates.BASE = Model.added = Colour.RED.added = 2
            abs = str
            ITEMS.append(stored)
            compare()
            s.submit(Model()).result()
            SIZE = rates.RATE = rates.BASE = 1
            del Model.added, Colour.RED.added, abs, ITEMS[0]
            compare()
    """)
    assert printed == ["True"] * 3


@linux
def test_an_object_of_put_keeps_its_caches_and_warns_of_a_change_that_cannot_be_sent(run):
    printed = run("""
        CACHE = SOURCE = None
        def count():
            global CACHE
            CACHE = CACHE or (n for n in range(9))
            return SOURCE or next(CACHE)
        with swarm() as s:
            stored = s.put(count)
            print(count(), s.submit(stored).result(), s.submit(stored).result())
            SOURCE = CACHE
            try: s.submit(stored)
            except essaim.DifferenceWarning as warning: print(warning)
    """)
    assert printed[0] == "0 0 1" and printed[1].startswith("`SOURCE` has changed since `put`") and "hint:" in printed[2]


@pytest.mark.parametrize("python", ["plain", pytest.param("native", marks=linux)])
def test_a_computed_name_of_a_variable_that_was_not_sent_warns(run, python):
    printed = run(f"""
        A = B = C = D = SET = 1
        def start(): globals()["set".upper()] = 2
        def get(name): return globals().get(name)
        def named(name): return A and globals()[name.upper()], type(globals()).__name__, eval("A", globals())
        def show(*call):
            try: print(s.submit(*call).result())
            except essaim.DifferenceWarning as warning: print(str(warning).split("`")[1], "hint:" in str(warning))
        with swarm(python={python!r}, initializer=start) as s:
            show(named, "a"), show(s.put(named), "a"), show(get, "NONE"), show(get, "SET"), show(get, "__name__")
            A = 2
            show(get, "A"), show(s.put(get), "B"), show(lambda name: name in globals(), "C")
            def item(name):
                try: return globals()[f"{{name}}".upper()]
                except KeyError: pass
            show(item, "d")
    """)
    assert printed == [*["(1, 'dict', 1)"] * 2, "None", "2", "__main__", "A True", "B True", "C True", "D True"]
