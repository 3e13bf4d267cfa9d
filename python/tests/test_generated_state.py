"""Generated programs set, change and delete state between calls. Each call must give the result of a newly forked pool.

In the user's own interpreter, the state includes files, and what the top of the script has done. Its calls also run on hosts.

`ESSAIM_CASES` is the number of programs per interpreter, and `ESSAIM_SEED` the first seed. A test's name has its seed.
"""

import os
import random
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import pytest
from conftest import linux, with_view, write

FIRST = int(os.environ.get("ESSAIM_SEED", 0))
SEEDS = range(FIRST, FIRST + int(os.environ.get("ESSAIM_CASES", 2)))
# Number of the changes in a program, and of the places that they go to. Few places meet one another more often.
CHANGES = 40
PLACES = 8

# Beginning of the main program, and of its module `config`.
DEFINITIONS = """
import calendar, csv, dataclasses, decimal, enum, functools, logging, math, os, sys, types

def one(*_): return 1
def two(*_): return 2
def marked(a=0, *, b=0): return a, b
def enclose(value): return lambda: value
@functools.cache
def cached(): pass

class Base:
    weight = 1
    def method(self): return 0
    class Inner:
        weight = 1

class Derived(Base):
    weight = 2
    def method(self): return 3
    def __len__(self): return 3

@dataclasses.dataclass
class Data:
    weight: int = 1

class Slots:
    __slots__ = ["weight"]

class Colour(enum.Enum):
    RED = 1

NUMBER = marked.weight = 1
BACKEND = math
TABLE = ALIAS = {"a": 1, "inner": {}}
OBJECT = Derived()
SLOTS = Slots()
closure = enclose(1)
"""

# Rest of the main program before its first change.
HARNESS = """
import concurrent.futures, contextlib, multiprocessing, config, aliases
warnings.filterwarnings("ignore", ".*fork", DeprecationWarning)

def attempt(look, *_):
    try:
        value = look()
    except (AttributeError, ImportError, KeyError, NameError, TypeError) as error:
        return type(error).__name__
    return getattr(value, "__name__", None) or repr(value)

def compare(look, got):
    with concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context("fork"), start) as pool:
        wanted = pool.submit(attempt, look).result()
    if got != wanted:
        print(f"line {sys._getframe(1).f_lineno}: {look.__module__}: {look.__doc__} is {got}, but {wanted} in a pool")
"""

CALLS = [
    "s.submit(attempt, {}).result()",
    "s.submit(attempt, {}, stored).result()",
    "s.submit(lambda _: attempt({}), s.submit(Slots)).result()",
    "next(s.map(attempt, [{}]))",
    "next(s.map(attempt, [{}], seed=1))",
    "next(s.map(lambda _: attempt({}), [stored]))",
    "s.submit(attempt, put[{}]).result()",
    "next(s.map(attempt, [put[{}]]))",
]
VALUES = ["1", "2", "True", "None", "'text'", "[1]", "one", "math"]


class Place(NamedTuple):
    """Statements that change a part of the state, and expressions that read it. `@` stands for the module's prefix."""

    changes: Sequence[str]
    readings: Sequence[str]


def variable(target: str, *readings: str, values: Sequence[str] = VALUES) -> Place:
    deletions = [f"with contextlib.suppress(AttributeError, KeyError, NameError): del {target}"] * (len(values) // 2)
    return Place([*(f"{target} = {value}" for value in values), *deletions], [target, *readings])


def setting(change: str, reading: str, *values: object) -> Place:
    return Place([change.replace("?", repr(value)) for value in values], [reading])


def joined(*places: Place) -> Place:
    return Place([one for place in places for one in place.changes], [one for place in places for one in place.readings])


# Places that the initializer may change, too. Each exists at first.
NUMBER = variable("@NUMBER", "globals().get('NUMBER')", "getattr(sys.modules[__name__], 'NUMBER', 0)", "eval('@NUMBER')")
WEIGHT = joined(
    variable("@Derived.weight", "@Derived().weight", "'weight' in vars(@Derived)"),
    variable("@Base.weight"),
    variable("@OBJECT.weight"),
)
OF_MODULES = [
    NUMBER,
    WEIGHT,
    variable("@ADDED"),
    variable("@round"),
    variable("@BACKEND", values=["math", "csv", "None"]),
    variable("@Base.added", "@OBJECT.added"),
    variable("@Base.Inner.weight"),
    variable("@Data.weight", "@Data().weight"),
    variable("@Colour.weight", "@Colour.RED.weight"),
    variable("@Colour.RED.label"),
    variable("@SLOTS.weight"),
    variable("@marked.weight"),
    variable("@cached.weight"),
    variable("@Base.method.weight"),
    variable("@Derived.method", "@OBJECT.method()", values=["one", "two", "staticmethod(one)", "classmethod(two)"]),
    variable("@Derived.__len__", "len(@OBJECT)", values=["one", "two", "None"]),
    joined(
        variable("@TABLE['a']", "@ALIAS['a']", "@ALIAS is @TABLE"), variable("@ALIAS['inner']['b']", "len(@TABLE['inner'])")
    ),
    setting("@marked.__defaults__ = ?", "@marked()", (0,), (1,), None),
    setting("@marked.__kwdefaults__['b'] = ?", "@marked(0)", 0, 1, 2),
    setting("@closure.__closure__[0].cell_contents = ?", "@closure()", 1, 2, [3]),
]
OF_PROCESS = [
    variable("os.environ['STAGE']", "os.getenv('STAGE')", values=["'a'", "'b'", "''"]),
    setting("decimal.getcontext().prec = ?", "decimal.Decimal(2) / 3", 3, 5, 28),
    setting("decimal.getcontext().traps[decimal.Clamped] = ?", "decimal.getcontext().traps[decimal.Clamped]", True, False),
    setting("csv.field_size_limit(?)", "csv.field_size_limit()", 1 << 17, 1 << 20),
    setting("calendar.setfirstweekday(?)", "calendar.monthcalendar(2024, 1)[0]", 0, 3, 6),
    setting("sys.setrecursionlimit(?)", "sys.getrecursionlimit()", 1_000, 1_500),
    setting("logging.getLogger('a').setLevel(?)", "logging.getLogger('a.b').getEffectiveLevel()", 0, 10, 40),
]
OF_LIBRARIES = {
    "dask": joined(
        setting("dask.config.set({'array.chunk-size': ?})", "dask.config.get('array.chunk-size')", "1KiB", "128MiB", None),
        setting("dask.config.set(own=?)", "dask.config.get('own')", 1, None, {}, {"a": 1}, {"a": {"b.c": 2}}),
        setting("dask.config.config.setdefault('list', []).append(?)", "dask.config.get('list')", 1, 2),
        setting("dask.config.pop(?, None)", "dask.config.get('own.a')", "own", "list", "array.chunk-size"),
    ),
    "numpy": joined(
        setting("numpy.seterr(over=?)", "numpy.geterr()", "warn", "raise"),
        setting("numpy.set_printoptions(precision=?)", "numpy.array([1 / 3])", 2, 8),
        setting("numpy.set_printoptions(sign=?)", "numpy.array([1.5])", "+", "-"),
        setting("numpy.set_printoptions(nanstr=?)", "numpy.array([math.nan])", "NA", "nan"),
        Place(["numpy.set_printoptions(formatter={'int': hex})"], ["numpy.array([17])"]),
    ),
    "pandas": setting("pandas.set_option('display.max_rows', ?)", "len(str(pandas.Series(range(70))))", 4, 60, None),
    "sklearn": setting("sklearn.set_config(assume_finite=?)", "sklearn.get_config()['assume_finite']", True, False),
    "xarray": setting("xarray.set_options(arithmetic_join=?)", "xarray.get_options()['arithmetic_join']", "inner", "outer"),
}

# Statements for the top of a script, which no pickle can bring, with the expressions that read their effects.
OF_TOP = [
    Place(["import mimetypes; mimetypes.add_type('text/x-own', '.own')"], ["mimetypes.guess_type('a.own')"]),
    Place(["import codecs; codecs.register_error('own', lambda error: ('?!', error.end))"], ["'é'.encode('ascii', 'own')"]),
    Place(
        ["import sqlite3; BASE = sqlite3.connect(':memory:'); BASE.execute('create table t (a)')"], ["list(BASE.iterdump())"]
    ),
    Place(["import numbers; numbers.Number.register(Base)"], ["isinstance(OBJECT, numbers.Number)"]),
    Place(
        ["import copyreg, copy; copyreg.pickle(type(range(0).__iter__()), lambda _: (int, ()))"], ["copy.copy(iter(range(3)))"]
    ),
]
NAMES = ["a", "b", "folder/c"]
OF_FILES = Place(
    [
        *(f"put_text({name!r}, {text!r}, {mode!r})" for name in NAMES for text, mode in [("1", "w"), ("22", "w"), ("3", "a")]),
        *(f"s.submit(put_text, {name!r}, 'call', {mode!r}).result()" for name in NAMES for mode in "wa"),
        *(f"with contextlib.suppress(OSError): {move}" for move in ["os.rename('a', 'b')", "os.remove('b')"]),
        *(f"s.submit(os.{move}).exception()" for move in ["rename, 'b', 'a'", "remove, 'folder/c'", "rmdir, 'folder'"]),
    ],
    ["files()", *(f"os.path.exists({name!r})" for name in NAMES)],
)
FILES = """
def put_text(name, text, mode):
    os.makedirs(os.path.dirname(name) or ".", exist_ok=True)
    with open(name, mode) as file: file.write(text)

def files(): return {one: open(one).read() for one in ["a", "b", "folder/c"] if os.path.exists(one)}, os.path.isdir("folder")
"""


class Program:
    """Lines of a main program and of its modules. `aliases` has imported all names of `config`."""

    def __init__(self, seed: int, python: str, options: str) -> None:
        self._random = random.Random(seed)
        # WebAssembly gets the modules by value, unless they are named.
        self._packages = ["config", "aliases"] if seed % 2 else []
        self.lines = {"main": [DEFINITIONS, HARNESS], "config": [DEFINITIONS], "aliases": ["from config import *"]}
        candidates = [(place, prefix) for place in OF_MODULES for prefix in ["", "config."]]
        chosen = self._random.sample(candidates + [(place, "") for place in OF_PROCESS], PLACES)
        if python == "native":
            library = self._random.choice(list(OF_LIBRARIES))
            pytest.importorskip(library, reason=f"needs pip install {library}")
            self.lines["main"].append(f"import {library}")
            chosen += [(OF_LIBRARIES[library], "")] * 2 + [(OF_FILES, "")] * 3
            top = self._random.sample(OF_TOP, 2)
            self.lines["main"] += [FILES, *(place.changes[0] for place in top)]
            chosen += [(Place(["pass"], place.readings), "") for place in top]
        self._places = [self._defined(place, prefix) for place, prefix in chosen]
        self.lines["main"] += [*self._initializer(), "if __name__ == '__main__':"]
        self.lines["main"] += [f"    {line}" for line in self._calls(python, options)]

    def _defined(self, place: Place, prefix: str) -> Place:
        """Defines functions that read a place. Returns its statements for the main program, and their names."""
        looks = []
        for reading in place.readings:
            looks.append(self._look("main", reading.replace("@", prefix)))
            if prefix:
                looks += [f"{module}.{self._look(module, reading.replace('@', ''))}" for module in ["config", "aliases"]]
        return Place([change.replace("@", prefix) for change in place.changes], looks)

    def _look(self, module: str, reading: str) -> str:
        name = f"look_{module}_{len(self.lines[module])}"
        self.lines[module].append(f"def {name}(): {reading!r}; return {reading}")
        return name

    def _initializer(self) -> Iterator[str]:
        if self._random.random() < 1 / 3:
            yield "start = None"
            return
        # What an initializer reads stays in the image, from which each batch in WebAssembly starts.
        yield "def start():\n    global NUMBER"
        yield from (f"    attempt({self._random.choice(place.readings)})" for place in self._places)
        target = self._random.choice(["NUMBER", "config.NUMBER", "Derived.weight", "config.Derived.weight"])
        yield "    " + self._random.choice(variable(target, values=["'initial'", "0"]).changes)

    def _calls(self, python: str, options: str) -> Iterator[str]:
        yield f"with swarm(python={python!r}, packages={self._packages}, initializer=start, {options}) as s:"
        yield "    stored = s.put([OBJECT, config.OBJECT, lambda: (NUMBER, config.NUMBER)])"
        looks = ", ".join(look for place in self._places for look in place.readings)
        yield f"    put = {{look: s.put(look) for look in [{looks}]}}"
        for _ in range(CHANGES):
            place = self._random.choice(self._places)
            yield f"    {self._random.choice(place.changes)}"
            call = self._random.choice(CALLS)
            for read in [place, self._random.choice(self._places)]:
                look = self._random.choice(read.readings)
                yield f"    compare({look}, {call.format(look)})"
        yield "print('done')"


@linux
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("place", ["plain", "native", *(pytest.param(host, marks=with_view) for host in ["mount", "tracer"])])
def test_calls_see_the_state_that_a_new_pool_sees(
    hosts: Path, run: Callable[[str], list[str]], tmp_path: Path, place: str, seed: int
) -> None:
    python, options = (place, "") if place in ["plain", "native"] else ("native", f"cpus=0, ssh=['1/{place}']")
    texts = {f"{module}.py": "\n".join(lines) for module, lines in Program(seed, python, options).lines.items()}
    write(tmp_path, texts)
    printed = run(texts["main.py"])
    assert printed == ["done"], "\n".join([f"ESSAIM_SEED={seed}: {tmp_path / 'main.py'}", *printed])
