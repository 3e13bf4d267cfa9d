"""Whole programs give with a `Swarm` what they give with a process pool that uses `spawn`, here and on hosts."""

import subprocess
import sys
import textwrap

import pytest
from conftest import linux, with_view, write

pytestmark = linux

POOLS = {
    "fork": "concurrent.futures.ProcessPoolExecutor, 1, multiprocessing.get_context('fork')",
    "pool": "concurrent.futures.ProcessPoolExecutor, 1, multiprocessing.get_context('spawn')",
    "here": "essaim.Swarm, max_workers=1",
    "mount": "essaim.Swarm, cpus=0, ssh=['1/mount']",
    "tracer": "essaim.Swarm, cpus=0, ssh=['1/tracer']",
}
HEAD = "import concurrent.futures, essaim, functools, multiprocessing, os, pathlib, sys\nPool = functools.partial({})\n"

PROGRAMS = {
    "state of the processes": """
        import random, numpy

        @functools.cache
        def load(): return os.urandom(8)
        model, seen, MISSING = None, [], object()
        fresh, seeded, legacy = random.Random(), numpy.random.default_rng(5), numpy.random.RandomState(6)

        class Lazy:
            instance = None

        def predict(x, default=MISSING):
            global model
            model, Lazy.instance = model or os.urandom(8), Lazy.instance or os.urandom(8)
            seen.append(x)
            return load(), model, Lazy.instance, default is MISSING, len(seen)

        def draw(_=None): return fresh.random(), int(seeded.integers(1_000)), legacy.randint(1_000)

        if __name__ == "__main__":
            with Pool() as pool:
                results = [pool.submit(predict, x).result() for x in range(3)] + list(pool.map(predict, range(3)))
                print(len({result[:-1] for result in results}), [result[-2:] for result in results])
                drawn = [pool.submit(draw).result() for _ in range(4)] + list(pool.map(draw, range(4)))
                print(len({one[0] for one in drawn}), [one[1:] for one in drawn])
    """,
    "top of the script": """
        import copyreg, dataclasses, enum, mimetypes, sqlite3, threading

        mimetypes.add_type("text/x-case", ".case")
        base, lock, registered = sqlite3.connect(":memory:"), threading.Lock(), {}

        class Plugin:
            def __init_subclass__(kind): registered[kind.__name__] = kind

        class Double(Plugin):
            def run(self, x): return 2 * x

        class Colour(enum.Enum):
            RED = 1

        @dataclasses.dataclass
        class Point:
            x: int
            colour: Colour = Colour.RED

        sqlite3.register_adapter(Point, lambda point: f"point {point.x}")

        def look(point):
            with lock:
                adapted = base.execute("select ?", [point]).fetchone()[0]
            return mimetypes.guess_type("a.case")[0], adapted, Point(registered["Double"]().run(point.x)), sys.argv[1:]

        if __name__ == "__main__":
            print("once")
            with Pool() as pool:
                print(result := pool.submit(look, Point(2)).result(), result[2] == Point(4))
    """,
    "files and variables": """
        import logging, tempfile

        def start(): logging.basicConfig(filename="log", level=logging.INFO, format="%(message)s")

        def convert(name):
            logging.info(name)
            return pathlib.Path(f"{name}.out").write_text(pathlib.Path(name).read_text() * int(os.environ["SCALE"]))

        def write_part(folder, number):
            os.makedirs(f"{folder}/part{number}")
            pathlib.Path(f"{folder}/part{number}/rows").write_text("1,2")

        if __name__ == "__main__":
            with Pool(initializer=start) as pool, tempfile.TemporaryDirectory() as folder:
                for text in ["abc", "de"]:
                    pathlib.Path("table").write_text(text)
                    print(pool.submit(convert, "table").result(), pathlib.Path("table.out").read_text())
                list(pool.map(write_part, [folder] * 3, range(3)))
                print(sorted(os.listdir(folder)), pathlib.Path("log").read_text().split())
    """,
}


def printed_by(text, pool, folder):
    write(folder, {"main.py": HEAD.format(POOLS[pool]) + textwrap.dedent(text)})
    done = subprocess.run([sys.executable, "main.py", "word"], capture_output=True, text=True, cwd=folder)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


@pytest.mark.parametrize("place", ["here", *(pytest.param(host, marks=with_view) for host in ["mount", "tracer"])])
@pytest.mark.parametrize("name", PROGRAMS)
def test_a_program_prints_what_it_prints_with_a_process_pool(hosts, unnamed, tmp_path, monkeypatch, name, place):
    monkeypatch.setenv("SCALE", "5")
    assert printed_by(PROGRAMS[name], place, tmp_path / place) == printed_by(PROGRAMS[name], "pool", tmp_path / "pool")


BEGINNING = """
    import logging, os, pathlib, shutil, tempfile
    logging.basicConfig(filename="log", filemode="w", level=logging.INFO, format="%(message)s")
    logging.info("begun")
    pathlib.Path("table").write_text("heading ")
    pathlib.Path("list").unlink(missing_ok=True)
    with open("list", "a") as file: file.write("first ")
    shutil.rmtree("parts", ignore_errors=True)
    os.makedirs("parts/all")
    pathlib.Path("own").write_text("a")
    os.remove("own")
    for text in ["a", "b"]:
        pathlib.Path("scratch").write_text(text)
        with open("scratch", "a") as file: file.write("!")
        assert pathlib.Path("scratch").read_text() == f"{text}!"

    def add(word):
        logging.info(word)
        for name in ["table", "list", f"parts/all/{word}"]:
            with open(name, "a") as file: file.write(f"{word} ")
"""


@pytest.mark.parametrize("place", ["here", *(pytest.param(host, marks=with_view) for host in ["mount", "tracer"])])
@pytest.mark.parametrize("top", [BEGINNING, "from helper import add"], ids=["script", "module"])
def test_a_new_process_does_not_begin_the_outputs_anew(hosts, unnamed, tmp_path, top, place):
    text = """
        if __name__ == "__main__":
            for word in ["one", "two"]:
                add(word.upper())
                with Pool() as pool:
                    pool.submit(add, word).result()
                # The offset of this process's log must not lie before the lines of others.
                sys.modules["logging"].root.handlers[0].stream.seek(0, os.SEEK_END)
            print([pathlib.Path(name).read_text().split() for name in ["log", "table", "list"]])
            print(sorted(os.listdir("parts/all")), os.path.exists("own"))
    """

    def printed(pool):
        write(tmp_path / pool, {"helper.py": textwrap.dedent(BEGINNING)})
        return printed_by(textwrap.dedent(top) + textwrap.dedent(text), pool, tmp_path / pool)

    assert printed(place) == printed("fork")


FEEDING = """
    import pathlib, subprocess
    seen = []
    for text in ["a", "b"]:
        pathlib.Path("input").write_text(text)
        seen.append(subprocess.check_output(["cat", "input"], text=True))
    def get(): return seen
"""


@pytest.mark.parametrize(
    ("top", "expected"),
    [(FEEDING, "['a', 'b']\n"), ("from helper import get", "the import of helper writes ")],
    ids=["script", "module"],
)
def test_a_repeated_import_that_feeds_a_program_gives_no_wrong_value(unnamed, tmp_path, top, expected):
    text = """
        if __name__ == "__main__":
            with Pool() as pool:
                call = pool.submit(get)
                print(call.exception() or call.result())
    """
    write(tmp_path, {"helper.py": textwrap.dedent(FEEDING)})
    assert expected in printed_by(textwrap.dedent(top) + textwrap.dedent(text), "here", tmp_path)


def test_a_call_can_use_a_global_progress_bar(unnamed, tmp_path):
    text = """
        import tqdm
        sys.stderr = sys.stdout
        bar = tqdm.tqdm(total=3, bar_format="{desc}")
        with Pool() as pool:
            print(list(pool.map(lambda number: (bar.update(), number)[1], range(3))))
    """
    assert "[0, 1, 2]\n" in printed_by(text, "here", tmp_path)


def test_processes_draw_different_numbers_from_global_generators(unnamed, tmp_path):
    text = """
        import random, time, numpy
        random.seed(1)
        generators = [random.Random(2), numpy.random.default_rng()]
        def draw(_): return time.sleep(0.05) or (os.getpid(), random.random(), *(one.random() for one in generators))

        if __name__ == "__main__":
            with Pool(max_workers=2) as pool:
                drawn = []
                while len({pid for pid, *_ in drawn}) < 2:
                    drawn += pool.map(draw, range(10))
                print(len({number for _, *numbers in drawn for number in numbers}) == 3 * len(drawn))
    """
    assert printed_by(text, "here", tmp_path) == "True\n"


@pytest.mark.parametrize("place", ["here", pytest.param("mount", marks=with_view)])
def test_calls_write_into_a_memmap(hosts, unnamed, tmp_path, place):
    text = """
        import numpy
        def fill(cells, number): cells[number] = number + 1

        if __name__ == "__main__":
            cells = numpy.memmap("cells", dtype=int, shape=(2, 3), mode="w+", offset=24)
            with Pool() as pool:
                list(pool.map(fill, [cells[1], cells[:, 2], numpy.asarray(cells[0])], range(3)[::-1]))
            print(cells.tolist())
    """
    assert printed_by(text, place, tmp_path) == "[[1, 0, 0], [0, 0, 2]]\n"


def test_a_script_without_a_guard_does_not_run_again(unnamed, tmp_path):
    text = """
        print("once", flush=True)
        with Pool() as pool, multiprocessing.get_context("fork").Manager() as manager:
            pool.submit(lambda shared: shared.append(1), shared := manager.list()).result()
            print(list(shared))
    """
    assert printed_by(text, "here", tmp_path) == "once\n[1]\n"
