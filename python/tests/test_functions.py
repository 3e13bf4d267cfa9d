"""Functions reach the guest, whatever their form, and compute there what they compute here."""

import functools
import importlib.resources
import inspect
import pathlib
import sys
import textwrap
import warnings

import pytest
from functions import CASES, Refused

from essaim import CannotSend, RemoteError, RemoteTraceback, Swarm


def test_there_are_a_hundred_cases():
    assert len(CASES) >= 100


@pytest.mark.parametrize("name", CASES)
def test_a_function_returns_the_same_as_here(swarm, name):
    futures = [swarm.options(allow_pickle=allowed).submit(CASES[name]) for allowed in [False, True]]
    (there, shared), here = swarm.gather(futures), CASES[name]()
    assert there == shared == here
    # 0.0 equals -0.0, and 1 equals 1.0. The order of a set depends on the process.
    assert repr(there) == repr(here) or name in ("comprehensions", "own_class", "copied")


def test_the_newer_interpreter_runs_all_functions(scientific):
    futures = {name: scientific.submit(function) for name, function in CASES.items()}
    there = {name: future.exception() or future.result() for name, future in futures.items()}
    assert there == {name: function() for name, function in CASES.items()}


def test_a_result_keeps_its_content_whatever_its_class_overrides(swarm):
    class Backwards(list):
        def __iter__(self):
            return reversed(self)

    assert swarm.submit(Backwards, [1, 2]).result() == [1, 2]


def test_endless_recursion_through_c_is_an_exception(swarm):
    @functools.cache
    def descend(depth):
        return descend(depth + 1)

    assert type(swarm.submit(descend, 0).exception()) is RecursionError
    assert type(swarm.submit(eval, "-" * 100_000 + "1").exception()) in (RecursionError, MemoryError)


def refuse(code):
    raise Refused(code, "no bees")


def test_an_exception_has_its_type_its_fields_and_the_remote_traceback(swarm):
    error = swarm.submit(refuse, 3).exception()
    assert (type(error), error.code, str(error)) == (Refused, 3, "3: no bees")
    assert isinstance(error.__cause__, RemoteTraceback)
    assert f'"test_functions.py", line {refuse.__code__.co_firstlineno + 1}, in refuse' in str(error.__cause__)
    assert 'raise Refused(code, "no bees")' in str(error.__cause__)
    missing = swarm.submit(open, "nowhere").exception()
    assert (type(missing), missing.filename) == (FileNotFoundError, "nowhere")


def test_an_exception_that_cannot_travel_is_described(swarm):
    def fail():
        class Local(Exception):
            pass

        raise Local("the reason")

    with pytest.raises(RemoteError, match="Local: the reason"):
        swarm.submit(fail).result()


def test_what_cannot_work_is_refused_before_it_is_sent(swarm, tmp_path):
    made = {}
    exec("def f(): return 1", made)
    with pytest.raises(CannotSend, match="no source code"):
        swarm.submit(made["f"])
    with open(__file__) as file, pytest.raises(CannotSend, match="TextIOWrapper"):
        swarm.map(lambda _: file.read(), [1])
    with pytest.raises(CannotSend, match="uses the Swarm itself"):
        swarm.submit(lambda: swarm)

    def mean():
        import numpy

        return numpy.mean([1])

    with pytest.raises(CannotSend, match='python="scientific"'):
        swarm.submit(mean)


@pytest.fixture
def module(tmp_path, monkeypatch):
    """Writes a module into a folder below the test's own, and imports it."""

    def module(name, text, folder="."):
        path = tmp_path / folder / f"{name.replace('.', '/')}.py"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(textwrap.dedent(text))
        monkeypatch.syspath_prepend(tmp_path / folder)
        monkeypatch.delitem(sys.modules, name, raising=False)
        return importlib.import_module(name.removesuffix(".__init__"))

    return module


def test_an_edited_function_is_refused_and_a_moved_one_is_not(swarm, module, tmp_path):
    edited = module("edited", "def changed(x): return x + 2\ndef moved(x): return x + 3\n")
    (tmp_path / "edited.py").write_text("\n\ndef changed(x): return x * 2\n\ndef moved(x): return x + 3\n")
    with pytest.raises(CannotSend, match="differs from its source"):
        swarm.submit(edited.changed, 5)
    assert swarm.submit(edited.moved, 5).result() == 8


def test_a_module_that_is_passed_on_travels_whole_and_one_with_a_known_name_is_refused(module):
    settings = module("settings", "RATE = 1\n__version__ = '2'")
    with Swarm(cpus=1, preload=["settings"]) as swarm:
        settings.RATE = 5
        assert swarm.submit(lambda: (getattr(settings, "RATE", 0), settings.__version__)).result() == (5, "2")
        with pytest.raises(CannotSend, match="rename it"):
            swarm.submit(module("colorsys", "def rgb_to_hsv(): pass").rgb_to_hsv)


@pytest.mark.parametrize(
    "moved",
    [pathlib.PurePath, warnings.catch_warnings, warnings.simplefilter, importlib.resources.files, inspect.get_annotations],
)
def test_a_standard_object_is_found_although_versions_define_it_in_different_modules(swarm, moved):
    assert swarm.submit(lambda: moved.__name__).result() == moved.__name__


def test_a_class_of_the_user_is_not_taken_for_that_of_pathlib(swarm, module):
    own = module("pathlib_tools", "class Path(str):\n    def __str__(self): return self.upper()\n")
    assert swarm.submit(lambda: str(own.Path("a"))).result() == "A"


def test_only_the_function_is_sent_and_not_its_file(swarm, module, tmp_path):
    secretive = module("secretive", "PASSWORD = 'hunter2'\ndef f(x):\n    return x\n")
    sent = swarm._session.packer.pack(secretive.f).data
    assert b"return x" in sent and b"hunter2" not in sent and tmp_path.name.encode() not in sent


@pytest.mark.skipif(sys.version_info < (3, 14), reason="optional: the guest knows all syntax of this version")
def test_newer_syntax_is_refused(swarm, module):
    newer = module("newer", "def f():\n    try: pass\n    except KeyError, TypeError: pass\n")
    with pytest.raises(CannotSend, match="needs a newer Python"):
        swarm.submit(newer.f)


def test_an_installed_package_travels_with_its_dependencies(module, tmp_path):
    module("honey_unit", "GRAMS = 4", "site-packages")
    module("honey.jars.__init__", "def count(n): return 2 * n", "site-packages")
    (tmp_path / "site-packages/honey-1.dist-info").mkdir()
    (tmp_path / "site-packages/honey-1.dist-info/METADATA").write_text("Name: honey\nVersion: 1\n")
    text = "from importlib.metadata import version\nversion('honey')\n"
    honey = module("honey.__init__", text + "from honey_unit import GRAMS\ndef weigh(n): return n * GRAMS", "site-packages")
    honey = importlib.reload(honey)

    def total(n):
        from honey.jars import count

        return honey.weigh(count(n))

    with Swarm(cpus=1) as swarm:
        assert swarm.submit(total, 3).result() == 24


def test_a_package_that_fails_in_the_sandbox_spoils_no_other_call(swarm, module):
    wired = module("wired", "import ssl\ndef f(): pass", "site-packages")
    with pytest.raises(CannotSend, match="No module named .*ssl"):
        swarm.submit(wired.f).result()
    assert swarm.submit(abs, -1).result() == 1


def test_a_package_with_machine_code_is_refused(swarm, module, tmp_path):
    fast = module("fast.__init__", "def f(): pass", "site-packages")
    (tmp_path / "site-packages/fast/core.so").touch()
    with pytest.raises(CannotSend, match="machine code"):
        swarm.submit(fast.f)


def test_functions_of_a_command_and_of_a_notebook_travel(start):
    cells = [
        "from essaim import Swarm\nimport math\nswarm = Swarm(cpus=1)\ndef f(x): return math.floor(x) + K\nK = 1",
        "print(swarm.submit(f, 1.5).result())\nK = 2\nprint(swarm.submit(f, 1.5).result())",
        "def f(x): return -x\nprint(await swarm.submit(f, 1), list(swarm.map(lambda x: f(x) * K, [1])))",
    ]
    shell = "from IPython.core.interactiveshell import InteractiveShell as S\n"
    notebook = start(sys.executable, "-c", f"{shell}for cell in {cells}: S.instance().run_cell(cell).raise_error()")
    assert notebook.communicate()[0] == "2\n3\n-1 [-2]\n"
    command = start(sys.executable, "-c", "import essaim; print(essaim.Swarm(cpus=1).submit(lambda: 6 * 7).result())")
    assert command.communicate()[0] == "42\n"
