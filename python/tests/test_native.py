"""`Swarm(python="native")`: the user's own interpreter and packages on the workers."""

import ctypes
import glob
import importlib
import json
import logging
import os
import random
import secrets
import shutil
import signal
import socket
import struct
import subprocess
import sys
import sysconfig
import tempfile
import textwrap
import time
import warnings
from collections.abc import Callable
from pathlib import Path

import pytest
from conftest import linux, new_key, until, write

import essaim
from essaim import BadResult, CallFailed, CannotSend, DifferenceWarning, Swarm, SwarmError
from essaim._connection import command
from essaim._guest import sections
from essaim._native import layers, status

pytestmark = linux


def install(folder, name, text, requires=(), files={}):
    """Writes a distribution of one package, as pip does."""
    metadata = f"Name: {name}\nVersion: 1.5\n" + "".join(f"Requires-Dist: {one}\n" for one in requires)
    files = {f"{name}/__init__.py": text, f"{name}-1.5.dist-info/METADATA": metadata, **files}
    write(folder / "site-packages", {**files, f"{name}-1.5.dist-info/RECORD": "".join(f"{path},,\n" for path in files)})


def test_calls_run_in_a_copy_of_this_interpreter_with_its_libraries(native):
    def look():
        import lzma
        import sqlite3
        import ssl

        mapped = {line.split()[-1] for line in open("/proc/self/maps") if ".so" in line}
        tree = sys.modules["sitecustomize"].tree
        foreign = {os.path.basename(path) for path in mapped if not path.startswith(tree)}
        return sys.version, ssl.OPENSSL_VERSION, sqlite3.sqlite_version, lzma.__file__.startswith(tree), foreign

    version, openssl, sqlite, is_sent, foreign = native.submit(look).result()
    assert (version, openssl, is_sent) == (sys.version, importlib.import_module("ssl").OPENSSL_VERSION, True)
    assert sqlite == importlib.import_module("sqlite3").sqlite_version
    assert all(name.startswith(("ld-", "libc.", "libm.", "libdl", "libpthread", "librt", "libutil")) for name in foreign), (
        foreign
    )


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
    assert native.options(data={"in/x": b"data"}).submit(lambda: Path("in/x").read_bytes()).result() == b"data"


def test_a_process_serves_many_batches(native):
    assert len(set(native.map(lambda _: vars(sys).setdefault("mark", os.urandom(8)), range(200), chunksize=1))) < 20


def test_the_start_of_a_process_does_not_count_as_the_cost_of_its_calls(native):
    job = native.map(lambda x, new=secrets.token_hex(8): x, range(20), chunksize=1)
    until(lambda: job.progress()[0] == 20)
    seconds = [status.read(part.output, None)[0] for part in job._results.parts()]
    assert None in seconds and any(seconds)
    job.cancel()


@pytest.mark.parametrize(
    "text", [b"", b"[", b"7", b"[NaN, []]", b"[null, [3]]", b'[null, [["a", "sent"]]]', pytest.param(b"[" * 100_000, id="deep")]
)
def test_a_wrong_status_neither_ends_the_swarm_nor_repeats_a_batch(text):
    assert status.read(text, {"unsent"}) == status.read(text + sections.trailer([text]), {"unsent"}) == (None, [])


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


def test_a_crash_fails_its_call_alone_and_shows_the_last_words(native):
    def fragile(x):
        if x == 1:
            os.write(2, b"last words")
            os._exit(3)
        return x

    first, error, last = native.map(fragile, range(3), chunksize=3, return_exceptions=True, retries=0)
    assert (first, type(error), last) == (0, CallFailed, 2) and "last words" in str(error)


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


def test_files_are_read_and_written_by_relative_and_by_absolute_paths(native, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write(tmp_path, {"in/a.txt": "a", "in/deep/b.txt": "b", "out/log": "old\n"})

    def work(name, folder):
        os.makedirs(os.path.join(folder, "out", name), exist_ok=True)
        shutil.copy2(os.path.join(folder, "in/a.txt"), os.path.join(folder, "out", name, "copy"))
        subprocess.run(["cp", "in/deep/b.txt", f"out/{name}/other"], check=True)
        with open(os.path.join(folder, "out/log"), "a") as log:
            log.write(f"{name}\n")
        inner = Path(folder, "in")
        return (
            sorted(map(str, inner.rglob("*.txt"))),
            sorted(one.path for one in os.scandir(inner)),
            glob.glob(f"{inner}/*.txt"),
        )

    with warnings.catch_warnings():
        warnings.simplefilter("error", DifferenceWarning)
        found = list(native.map(work, ["x", "y"], ["", str(tmp_path)], files=["in"], outputs=["out"], chunksize=1))
    assert [Path(f"out/{name}/{file}").read_text() for name in "xy" for file in ["copy", "other"]] == list("abab")
    assert sorted(Path("out/log").read_text().split()) == ["old", "x", "y"]
    assert found == [work("x", ""), work("y", str(tmp_path))]


def test_a_file_that_is_missed_gives_a_warning_and_one_that_is_lost_an_error(native, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write(tmp_path, {"here.txt": ""})
    with pytest.warns(DifferenceWarning, match="here.txt.*only on this machine"):
        assert not native.submit(os.path.exists, "here.txt").result()
    with pytest.warns(DifferenceWarning, match="only on this machine|has more in it"):
        assert not native.submit(glob.glob, f"{tmp_path}/*.txt").result()
    with pytest.raises(SwarmError, match="new.txt.*does not reach"):
        native.submit(Path("new.txt").write_text, "x").result()


def test_a_log_that_stays_open_gets_the_lines_of_all_batches(run):
    printed = run("""
        import logging, pathlib
        def start(mode):
            logging.basicConfig(filename=f"out/{mode}", filemode=mode, level=logging.INFO, format="%(message)s")
        for mode in "aw":
            with swarm(outputs=["out/"], initializer=start, initargs=[mode]) as pool:
                print([bool(pool.submit(logging.info, line).exception()) for line in "xyz"], pool.submit(abs, -1).result())
        print(pathlib.Path("out/a").read_text().split())
    """)
    assert printed == ["[False, False, False] 1", "[False, True, True] 1", "['x', 'y', 'z']"]


def test_another_process_replaces_no_file_that_it_has_not_seen(native, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write(tmp_path, {"out/log": "old\n"})

    def in_child():
        if not (child := os.fork()):
            os.write(os.open("out/log", os.O_WRONLY | os.O_APPEND | os.O_CREAT), b"new\n")
            os._exit(0)
        os.waitpid(child, 0)

    for call in [(os.system, "echo new >>out/log"), (in_child,)]:
        assert "without seeing its present content" in str(native.options(outputs=["out"]).submit(*call).exception())
    native.options(files=["out"], outputs=["out"]).submit(in_child).result()
    assert Path("out/log").read_text() == "old\nnew\n"


def test_machine_code_appends_to_a_file_or_replaces_it_as_it_has_asked(native, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def put(path, mode):
        libc = ctypes.CDLL(None)
        libc.fopen.restype = ctypes.c_void_p
        libc.fputs(b"new\n", file := ctypes.c_void_p(libc.fopen(path.encode(), mode.encode())))
        libc.fclose(file)

    for files in [[], ["out"]]:
        write(tmp_path, {"out/a": "old\n", "out/w": "old\n"})
        list(native.map(put, ["out/a", "out/a", "out/w"], "aaw", files=files, outputs=["out"], chunksize=1))
        assert [Path("out", name).read_text() for name in "aw"] == ["old\nnew\nnew\n", "new\n"]


def test_a_file_in_the_home_folder_arrives_or_gives_a_warning(native, tmp_path, monkeypatch):
    def save(name):
        Path(name).expanduser().parent.mkdir(exist_ok=True)
        Path(name).expanduser().write_text("x")

    def cache():
        os.system("mkdir -p ~/.cache && touch ~/.cache/fonts")
        os.close(tempfile.mkstemp()[0])

    monkeypatch.setenv("HOME", str(tmp_path))
    write(tmp_path, {"here.txt": ""})
    with warnings.catch_warnings():
        warnings.simplefilter("error", DifferenceWarning)
        native.submit(cache).result()
        for call in [(save, "~/a.csv"), (save, "~/.tool/b"), (os.system, "touch ~/c")]:
            assert "does not reach" in str(native.submit(*call).exception())
        assert "has more in it" in str(native.submit(lambda: list(Path.home().glob("*.txt"))).exception())
        native.options(outputs=["~"]).submit(save, "~/d.csv").result()
    assert (tmp_path / "d.csv").read_text() == "x"


def test_a_path_in_a_result_is_that_of_this_machine_or_gives_a_warning(native, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    functions = [os.path.abspath, str, lambda name: {"found": [Path(name).resolve(), os.getcwd()]}]
    with warnings.catch_warnings():
        warnings.simplefilter("error", DifferenceWarning)
        results = native.map(lambda function: function("a"), functions, return_exceptions=True)
        assert list(map(type, results)) == [DifferenceWarning, str, DifferenceWarning]
        assert list(native.map(lambda function: function("a"), functions, outputs="a")) == [one("a") for one in functions]


def test_time_zones_and_certificates_are_those_of_this_interpreter(run, tmp_path, monkeypatch):
    write(tmp_path, {"ssl/cacert.pem": "certificates", "zones/Own/keep": ""})
    (tmp_path / "zones/Own/Zone").write_bytes(b"TZif" + bytes(32) + struct.pack(">2iibb", 1, 4, 3_600, 0, 0) + b"OWN\0")
    monkeypatch.setenv("PYTHONTZPATH", str(tmp_path / "zones"))
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ssl/cacert.pem"))
    printed = run("""
        import ssl, zoneinfo
        def look(): return zoneinfo.ZoneInfo("Own/Zone").utcoffset(None), open(ssl.get_default_verify_paths().cafile).read(20)
        with swarm() as s: print(*s.submit(look).result())
    """)
    assert printed == ["1:00:00 certificates"]


def test_each_batch_prints_only_its_own_text(native, capsys):
    for _ in range(3):
        native.submit(print, "once").result()
    assert capsys.readouterr().out == "once\n" * 3


def test_a_refused_network_names_its_option(native):
    assert "allow_network" in str(native.submit(socket.socket).exception().__cause__)


def test_cores_variables_and_large_memory(native):
    wide = native.options(cores=2, env={"COLOUR": "red"}, memory="5GiB")
    assert wide.submit(lambda: (os.environ["OMP_NUM_THREADS"], os.environ["COLOUR"])).result() == ("2", "red")
    assert native.submit(os.getenv, "COLOUR").result() is None


def test_joblib_uses_the_swarm(native):
    joblib = pytest.importorskip("joblib")
    with joblib.parallel_config("essaim", swarm=native):
        assert joblib.Parallel()(joblib.delayed(os.getenv)("ESSAIM_CORES") for _ in range(4)) == ["1"] * 4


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


def test_a_module_that_nothing_names_is_sent_when_a_call_imports_it(run, tmp_path):
    optional = """
        def speed():
            try:
                import turbo
            except BaseException:
                return "slow"
            return turbo.SPEED
    """
    install(tmp_path, "engine", optional, requires=["wheels>=1", "turbo; extra == 'fast'", "absent"])
    install(tmp_path, "wheels", "")
    install(tmp_path, "turbo", "SPEED = 'fast'")
    install(
        tmp_path, "plugin", "NAME = 'found'", files={"plugin-1.5.dist-info/entry_points.txt": "[engines]\none = plugin:NAME"}
    )
    install(tmp_path, "unused", "")
    text = """
        import engine, importlib.metadata, subprocess

        def plugins():
            return [one.load() for one in importlib.metadata.entry_points(group="engines")]
        def sent():
            return sorted(name for name in os.listdir(os.path.dirname(engine.__path__[0])) if "-" not in name)

        with swarm() as s:
            print(s.submit(sent).result(), set(s.map(lambda _: engine.speed(), range(50))))
    """
    more = """
            print(s.submit(plugins).result(), s.submit(importlib.metadata.version, "unused").result())
            print(type(s.submit(importlib.import_module, "absent").exception()).__name__)
            print(s.submit(lambda: subprocess.run([sys.executable, "-c", "import unused"]).returncode).result())
    """
    assert run(text + more) == ["['engine', 'wheels'] {'fast'}", "['found'] 1.5", "ModuleNotFoundError", "0"]
    assert run(text) == ["['engine', 'turbo', 'wheels'] {'fast'}"]


def test_own_modules_editable_installs_and_pth_files(run, tmp_path):
    hook = f"""
        import importlib.util, sys
        class Finder:
            def find_spec(name, *_):
                if name == "hooked":
                    return importlib.util.spec_from_file_location(name, "{tmp_path}/elsewhere/hooked/__init__.py")
        sys.meta_path.append(Finder)
    """
    write(tmp_path, {"beside.py": "SCALE = 1\ndef scaled(x): return SCALE * x", "src/linked/__init__.py": "NAME = 'linked'"})
    write(tmp_path, {"elsewhere/hooked/__init__.py": "", "elsewhere/hooked/inner.py": "NAME = 'hooked'"})
    write(tmp_path, {"src/linked/.env": "secret", "src/linked/table.txt": "table"})
    installed = {"linked.pth": f"{tmp_path}/src", "start.pth": "import started", "started.py": "import sys; sys.started = 1"}
    installed |= {"__editable__.hooked.pth": "import __editable___hooked", "__editable___hooked.py": hook}
    write(tmp_path / "site-packages", {**installed, "hooked-1.dist-info/top_level.txt": "hooked"})
    printed = run("""
        import beside, importlib, pathlib

        def names():
            found = [importlib.import_module(name) for name in ["linked", "hooked.inner"]]
            return [one.NAME for one in found], sorted(os.listdir(found[0].__path__[0])), sys.started

        with swarm() as s:
            print(*s.submit(names).result(), s.submit(beside.scaled, 2).result())
            pathlib.Path("beside.py").write_text("SCALE = 10\\ndef scaled(x): return SCALE * x")
            print(s.submit(importlib.reload(beside).scaled, 2).result())
            beside.SCALE = 5
            print(s.submit(beside.scaled, 2).result())
    """)
    assert printed == ["['linked', 'hooked'] ['__init__.py', '__pycache__', 'table.txt'] 1 2", "20", "10"]


@pytest.mark.skipif(not shutil.which("cc"), reason="optional: there is no C compiler")
def test_a_library_that_an_extension_needs_is_sent(run, tmp_path):
    write(
        tmp_path,
        {"opt/answer.c": "int answer(void) { return 42; }", "core.c": "int answer(void); int ask(void) { return answer(); }"},
    )
    install(tmp_path, "fast", "import ctypes\ndef ask(): return ctypes.CDLL(__path__[0] + '/core.so').ask()")
    build = "cc -shared -fPIC opt/answer.c -o opt/libanswer.so"
    build += f" && cc -shared -fPIC core.c -o site-packages/fast/core.so -Lopt -lanswer -Wl,-rpath,{tmp_path}/opt"
    subprocess.run(build, shell=True, cwd=tmp_path, check=True)
    assert run("import fast\nwith swarm() as s: print(s.submit(fast.ask).result())") == ["42"]


def asking(folder: Path, name: str, library: str, runpath: str) -> None:
    """Installs a package whose `ask` returns the folder of the `libword.so` that it gets. Builds one in `library`."""
    text = (
        "import ctypes\ndef ask(): return ctypes.CFUNCTYPE(ctypes.c_char_p)(('ask', ctypes.CDLL(__path__[0] + '/core.so')))()"
    )
    install(folder, name, text)
    write(folder, {f"{library}/word.c": f'char *word(void) {{ return "{library}"; }}'})
    write(folder, {"core.c": "char *word(void); char *ask(void) { return word(); }"})
    build = f"cc -shared -fPIC {library}/word.c -o {library}/libword.so && cc -shared -fPIC core.c"
    build += f" -o site-packages/{name}/core.so -L{library} -lword -Wl,--enable-new-dtags,-rpath,'{runpath}'"
    subprocess.run(build, shell=True, cwd=folder, check=True)


@pytest.mark.skipif(not shutil.which("cc"), reason="optional: there is no C compiler")
def test_libraries_of_one_name_serve_the_files_that_they_serve_here(run: Callable[..., list[str]], tmp_path: Path) -> None:
    asking(tmp_path, "bundled", "site-packages/bundled/libs", "$ORIGIN/libs")
    asking(tmp_path, "plain", "system", f"{tmp_path}/system")
    printed = run("""
        import bundled, plain
        # The library that a process loads first serves both.
        for first, second in [(bundled, plain), (plain, bundled)]:
            with swarm() as s: print(s.submit(lambda: first.ask() + b" " + second.ask()).result().decode())
    """)
    assert printed == ["site-packages/bundled/libs site-packages/bundled/libs", "system system"]


@pytest.mark.skipif(not shutil.which("cc"), reason="optional: there is no C compiler")
def test_a_library_that_another_replaces_is_named(run: Callable[..., list[str]], tmp_path: Path) -> None:
    asking(tmp_path, "one", "site-packages/one/libs", f"{tmp_path}/site-packages/one/libs")
    asking(tmp_path, "two", "system", f"{tmp_path}/system")
    printed = run("import one, two\nsys.stderr = sys.stdout\nwith swarm() as s: print(s.submit(one.ask).result().decode())")
    assert printed[-1] == "site-packages/one/libs"
    assert any(f"one/libs/libword.so instead of {tmp_path}/system/libword.so" in line for line in printed)


@pytest.mark.skipif(
    not shutil.which("patchelf") or not sysconfig.get_config_var("Py_ENABLE_SHARED"),
    reason="optional: needs patchelf, and a Python with a shared library",
)
def test_an_interpreter_that_needs_its_library_by_a_path_starts(
    run: Callable[..., list[str]], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder, library = sysconfig.get_config_vars("LIBDIR", "INSTSONAME")
    standard = Path(os.__file__).parent
    write(tmp_path, {"base/bin/python3": "", f"base/lib/{library}": ""})
    python = shutil.copy(sys.executable, tmp_path / "base/bin/python3")
    shutil.copy(Path(folder, library), tmp_path / "base/lib")
    (tmp_path / "base/lib" / standard.name).symlink_to(standard)
    subprocess.run(["patchelf", "--remove-rpath", python], check=True)
    subprocess.run(["patchelf", "--add-needed", f"$ORIGIN/../lib/{library}", python], check=True)
    subprocess.run(["patchelf", "--remove-needed", library, python], check=True)
    subprocess.run([python, "-m", "venv", "--without-pip", tmp_path / "venv"], check=True)
    monkeypatch.setenv("PYTHONPATH", f"{Path(essaim.__file__).parents[1]}:{sysconfig.get_path('purelib')}")
    monkeypatch.setenv("ESSAIM", command())
    assert run("with swarm() as s: print(s.submit(abs, -3).result())", tmp_path / "venv/bin/python") == ["3"]


def test_a_second_run_packs_nothing_and_a_new_package_little(run, tmp_path):
    def packed(text):
        folder = Path(os.environ["XDG_CACHE_HOME"], "essaim/python/layers")
        before = set(folder.glob("*/*"))
        assert run(f"{text}\nwith swarm() as s: print(s.submit(lambda: large.SIZE).result())") == ["3"]
        return b"".join(path.read_bytes() for path in set(folder.glob("*/*")) - before)

    large, small = secrets.token_hex(8), secrets.token_hex(8)
    install(tmp_path, "large", "SIZE = 3", files={"large/weights": large * 200_000})
    assert large.encode() in packed("import large")
    assert packed("import large") == b""
    install(tmp_path, "small", f"NAME = '{small}'")
    new = packed("import large, small")
    assert small.encode() in new and large.encode() not in new and os.__file__[1:].encode() not in new


def test_a_file_that_is_overwritten_with_its_old_size_and_time_counts_as_changed(tmp_path, monkeypatch):
    def after_writing(content):
        (tmp_path / "weighed/data").write_bytes(content)
        os.utime(tmp_path / "weighed/data", (1e9, 1e9))
        ((part,),) = layers.pack(list(layers.listed(str(tmp_path / "weighed"))), essaim._files.Store(), int)
        return content in Path(part).read_bytes(), essaim._modules.own_versions(["weighed"])

    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.syspath_prepend(tmp_path)
    write(tmp_path, {"weighed/__init__.py": ""})
    _, before = after_writing(b"old weights")
    # The clock of a disk ticks only some hundred times per second.
    time.sleep(0.02)
    is_packed, after = after_writing(b"new weights")
    assert is_packed and after != before


def test_layers_are_reproducible_cut_into_parts_and_deleted_when_old(tmp_path, monkeypatch):
    def packed(cache):
        monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / cache))
        (parts,) = layers.pack(list(layers.listed(str(tmp_path / "package"))), essaim._files.Store(), int)
        return [Path(part).read_bytes() for part in parts]

    write(tmp_path, {"package/__init__.py": "x = {'a', 'b'}", "package/broken.py": "def", "package/data": "d" * 5_000})
    (whole,) = packed("one")
    monkeypatch.setattr(essaim._files, "BLOB_BYTES", 1_000)
    parts = packed("two")
    assert b"".join(parts) == whole and max(map(len, parts)) == 1_000
    monkeypatch.setattr(layers, "_CACHE_BYTES", 1)
    layers.delete_old()
    assert not list((tmp_path / "two/essaim/python/layers").iterdir())


def test_another_machine_runs_the_calls_and_a_new_process_attaches_the_map(run, key, start, tmp_path):
    options = ["--swarm", key, "--cpus", "1", "--on-battery", "--nice", "0", "--home", tmp_path / "home"]
    worker = start(command(), "join", "--native", "--json", *options)
    peer = until(lambda: json.loads(worker.stderr.readline()).get("peer"))[:8]
    head = """
        import time
        class Square(int): pass
    """
    (line,) = run(f"""{head}
        s = swarm(cpus=0)
        job = s.map(lambda x: Square(x * x), range(4), chunksize=1)
        while job.progress()[0] < 4:
            time.sleep(0.01)
        print(job.id, *job.machines())
    """)
    id, machine = line.split()
    assert machine.startswith(peer)
    with Swarm(key, cpus=0) as other, pytest.raises(essaim.SwarmError, match='with python="native"'):
        other.attach(id)
    printed = run(f"""{head}
        with swarm(cpus=0) as s:
            print([(type(one) is Square, one) for one in s.attach("{id}")][-1])
    """)
    assert printed == ["(True, 9)"]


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


@pytest.mark.parametrize("length", [1 << 19, 1 << 20], ids=["job", "step"])
def test_a_call_that_exceeds_its_timeout_fails_although_a_worker_is_idle(with_worker, length):
    swarm = with_worker("--tag", "idle", cpus=1)
    assert swarm.options(needs=["idle"]).submit(lambda: 1).result() == 1
    # The retry cannot start before the worker has fetched this argument.
    argument = os.urandom(length)
    error = swarm.options(timeout=2).submit(lambda _: signal.pause(), argument).exception()
    assert type(error) is CallFailed and "timeout=" in str(error)


def test_in_a_public_swarm_only_this_machine_works(capsys):
    with Swarm(native=True, cpus=1) as swarm:
        assert "native Python" in repr(swarm) and swarm.submit(sysconfig.get_platform).result() == sysconfig.get_platform()
        assert "lacks the tag `gpu`" in str(swarm.options(needs=["gpu"]).submit(abs, 1).exception(timeout=60))
    assert capsys.readouterr().err.count("essaim pair") == 1


def test_allowances_reach_this_machine(key):
    # The calls of root run as `nobody`, who cannot enter the folders of pytest.
    folder = Path("/var/tmp", f"essaim-test-{secrets.token_hex(8)}")
    try:
        write(folder, {"read/text": "text", "write/.keep": ""})
        (folder / "write").chmod(0o777)
        with Swarm(key, python="native", cpus=1, allow_read=[folder / "read"], allow_write=folder / "write") as swarm:
            with warnings.catch_warnings():
                warnings.simplefilter("error", DifferenceWarning)
                swarm.submit(shutil.copy, folder / "read/text", folder / "write").result()
        assert (folder / "write/text").read_text() == "text"
    finally:
        shutil.rmtree(folder)


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"check": 3}, "`check` does not go with"),
        ({"copies": 2}, "never compared"),
        ({"trust": "quorum"}, "never compared"),
        ({"cores": 0}, "from 1"),
        ({"needs": [3]}, "tags"),
        ({"speculate": "yes"}, "True or False"),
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


def test_paths_that_are_built_from_the_file_of_a_module_stand_for_those_of_this_machine(run, tmp_path):
    code = """
        import os, pathlib
        ROOT = pathlib.Path(__file__).resolve().parent.parent
        def found(_): return list((ROOT / "raw").glob("*"))
        def text(_): return str(ROOT)
        def relative(path): return path.relative_to(ROOT), path.is_relative_to(ROOT), os.path.relpath(path, start=ROOT)
        def make(): (ROOT / "figs").mkdir()
        def make_all(): os.makedirs(ROOT / "plots/a")
        def hidden(): return bytes(ROOT)
    """
    write(tmp_path, {"study/__init__.py": code, "raw/a": ""})
    printed = run("""
        import study
        with swarm(files=["raw"]) as s:
            path = study.ROOT / "raw/a"
            print([one for one in [study.found, study.text, study.relative] if s.submit(one, path).result() != one(path)])
            with warnings.catch_warnings(record=True) as seen:
                warnings.simplefilter("always")
                s.submit(study.make).exception(), s.submit(study.make_all).exception()
            print(["outputs=" in str(one.message) for one in seen])
            print(s.options(outputs="plots/").submit(study.make_all).result(), type(s.submit(study.hidden).exception()))
    """)
    assert printed == ["[]", "[True, True]", f"None {DifferenceWarning}"]


def test_a_segmentation_fault_shows_its_line(native):
    def crash():
        # Python lists the extension modules after the traceback.
        sys.modules.update({f"extension_{number}": sys.modules["_ctypes"] for number in range(400)})
        ctypes.string_at(0)

    assert " in crash\n" in str(native.options(retries=0).submit(crash).exception())
