"""Functions as people write them. `CASES` contains each, by name, as a callable without arguments."""

import abc
import collections
import contextlib
import copy
import dataclasses
import datetime
import decimal
import enum
import fractions
import functools
import hashlib
import heapq
import io
import itertools
import json
import logging
import math
import operator
import os.path
import pathlib
import re
import statistics
import string
import struct
import threading
import types
import typing
import uuid
import xml.etree.ElementTree
from collections import Counter, defaultdict
from functools import partial
from math import sqrt as root

import helpers
from helpers import Box, scaled

CASES = {}


def case(function):
    CASES[function.__name__] = function
    return function


def cases(**named):
    CASES.update(named)


LIMIT, WORDS, PATTERN = 7, Counter("abracadabra"), re.compile(r"(\w)(\d+)")
LOCK, LOG, HEADER = threading.Lock(), logging.getLogger("cases"), struct.Struct("<HB")
TABLE = {"double": lambda x: 2 * x, "square": lambda x: x * x}
FROZEN = types.MappingProxyType({"a": 1})
T = typing.TypeVar("T")
UserId = typing.NewType("UserId", int)

# Lambdas.
PLUS, MINUS, TIMES = lambda: LIMIT + 2, lambda: LIMIT - 2, lambda: LIMIT * 2
cases(plus=PLUS, minus=MINUS, times=TIMES, zero=(lambda: 0.0, lambda: -0.0)[1], one=(lambda: (1,), lambda: (1.0,))[1])
cases(nested_lambda=(lambda x: lambda: x + 1)(4), lambda_default=lambda x=lambda: 5: x(), none=lambda: None)
cases(late_binding=[lambda: i for i in range(3)][0], early_binding=[lambda i=i: i for i in range(3)][0])
cases(lambdas_in_a_table=lambda: [TABLE[name](3) for name in sorted(TABLE)], unicode=("é→", lambda: "ü" * 2)[1])
cases(
    lambda_of_several_lines=lambda: (
        LIMIT  # A comment.
        + 1
    )
)

# Callables that are no functions.
cases(builtin=partial(pow, 2, 100), of_math=partial(math.gcd, 12, 18), method_of_text="a b".split, type=partial(int, "7"))
cases(partial_of_partial=partial(partial(lambda a, b, c=0: (a, b, c), 1), 2, c=3), unbound=partial(str.upper, "a"))
cases(key=partial(sorted, ["bb", "a"], key=lambda word: -len(word)), getter=partial(operator.itemgetter(1), "ab"))
cases(method_caller=partial(operator.methodcaller("split", ","), "a,b"), of_library=partial(statistics.median, [3, 1, 2]))

# Globals and modules.
cases(constant=lambda: LIMIT, counter=lambda: WORDS["a"], pattern=lambda: PATTERN.match("a12").groups())
cases(module=lambda: math.sqrt(16), alias=lambda: root(9), submodule=lambda: os.path.split("a/b"))
cases(deep_submodule=lambda: xml.etree.ElementTree.fromstring("<a b='c'/>").attrib, packed=lambda: HEADER.pack(1, 2))
cases(own_module=lambda: helpers.scaled(2) + helpers.SCALE, own_function=lambda: scaled(5), own_class=lambda: Box([1]))
cases(same_class=lambda: isinstance(Box(1), helpers.Box), proxy=lambda: FROZEN["a"], new_type=lambda: UserId(3))

# Results.
cases(
    big=lambda: -(3**200), bytes=lambda: (b"\xff", bytearray(b"a")), complex=lambda: 1j**2, sets=lambda: ({1}, frozenset("a"))
)
cases(infinite=lambda: (math.inf, -math.inf), text=lambda: "\udc80é", range=lambda: (range(1, 9, 2), slice(3), ...))
cases(date=lambda: datetime.datetime(2020, 1, 2, tzinfo=datetime.timezone.utc) + datetime.timedelta(1))
cases(decimal=lambda: decimal.Decimal("0.1") * 3, fraction=lambda: fractions.Fraction(1, 3) * 2, uuid=lambda: uuid.UUID(int=5))
cases(
    deque=lambda: collections.deque("abc", 2), ordered=lambda: collections.OrderedDict(b=1, a=2), counted=lambda: Counter("aab")
)
cases(default_dict=lambda: defaultdict(list, a=[1]), namespace=lambda: types.SimpleNamespace(a=1))
cases(path=partial(lambda path: path / "b", pathlib.Path("a")), digest=lambda: hashlib.sha256(b"a").hexdigest())
cases(heap=lambda: heapq.nsmallest(2, [3, 1, 2]), grouped=lambda: [key for key, _ in itertools.groupby("aab")])
cases(template=lambda: string.Template("$a").substitute(a=1), copied=lambda: copy.deepcopy(Box({1: [2]})))


@case
def imports_inside():
    import base64
    from json import dumps

    return base64.b64encode(dumps({"a": 1}).encode())


@case
def imports_own_module_inside():
    import helpers as again
    from helpers import SCALE

    return again.scaled(SCALE)


@case
def optional_import():
    try:
        import no_such_package
    except ImportError:
        no_such_package = None
    return no_such_package


def factorial(n):
    return 1 if n < 2 else n * factorial(n - 1)


def is_even(n):
    return n == 0 or is_odd(n - 1)


def is_odd(n):
    return n > 0 and is_even(n - 1)


@functools.cache
def fibonacci(n):
    return n if n < 2 else fibonacci(n - 1) + fibonacci(n - 2)


def parameters(a, /, b=[1], *rest, c: int = 3, **more) -> tuple:
    return a, b, rest, c, more


def counter():
    count = 0

    def add():
        nonlocal count
        count += 1

    def twice():
        add(), add()
        return count

    return twice


def recursive_closure():
    def depth(n=5):
        return n and 1 + depth(n - 1)

    return depth


def repeated(times):
    def decorate(function):
        @functools.wraps(function)
        def wrapper(*args):
            return [function(*args)] * times

        return wrapper

    return decorate


@repeated(2)
@repeated(3)
def decorated():
    return LIMIT


@contextlib.contextmanager
def opened(text):
    yield io.StringIO(text)


@functools.singledispatch
def describe(value):
    return "thing"


@describe.register
def _(value: int):
    return "number"


def with_attribute():
    return with_attribute.weight


with_attribute.weight = 4
cases(recursion=partial(factorial, 30), mutual_recursion=partial(is_even, 11), cached=partial(fibonacci, 80))
cases(defaults=partial(parameters, 0), all_parameters=partial(parameters, 0, 1, 2, c=4, d=5), shared_cell=counter())
cases(recursive_closure=recursive_closure(), decorated=decorated, name_of_wrapper=lambda: decorated.__name__)
cases(dispatch=lambda: (describe(1), describe("a")), attribute=with_attribute)


@case
def context_manager():
    with opened("a") as file, LOCK:
        LOG.debug("unseen")
        return file.read()


@case
def generator_inside():
    def squares(n):
        yield from (i * i for i in range(n))

    return list(squares(4))


@case
def comprehensions():
    return {i: [j for j in range(i) if (k := j % 2) and k] for i in range(4)}, {c for c in "aab"}


@case
def matching():
    match {"point": [1, 2]}:
        case {"point": [x, *rest]} if x:
            return x, rest


@case
def handlers():
    steps = []
    for divisor in [1, 0]:
        try:
            steps.append(1 // divisor)
        except ZeroDivisionError as error:
            steps.append(type(error).__name__)
        else:
            continue
        finally:
            steps.append("end")
    return steps


@case
def coroutine():
    async def answer():
        return 42

    try:
        answer().send(None)
    except StopIteration as stop:
        return stop.value


@case
def formatted():
    return f"{LIMIT!r:>5} {math.pi:.{LIMIT}f} {json.dumps([1])=}"


@case
def class_inside():
    @dataclasses.dataclass
    class Inner:
        a: int = LIMIT

    return dataclasses.astuple(Inner())


@case
def sets_a_global():
    global UNSET
    UNSET = 1
    return UNSET


if LIMIT:

    @case
    def indented_text():
        return """a
  b
c"""


class Base:
    made = "base"

    def greet(self):
        return self.made


class Derived(Base):
    __secret = 5

    def __init__(self, value):
        self.__value = value

    def greet(self):
        return super().greet() + str(self.__value + self.__secret)

    def __call__(self):
        return self.__hidden()

    def __hidden(self):
        return Derived.__name__

    @property
    def value(self):
        return self.__value

    @functools.cached_property
    def twice(self):
        return 2 * self.__value

    @staticmethod
    def static():
        return "static"

    @classmethod
    def create(cls):
        return cls(1).value

    class Inner:
        def name(self):
            return "inner"


class Left(Base):
    def greet(self):
        return "left " + super().greet()


class Diamond(Left, Derived):
    pass


class Slots:
    __slots__ = ("a", "__b")

    def __init__(self):
        self.a, self.__b = 1, 2

    def total(self):
        return self.a + self.__b


class State:
    def __init__(self):
        self.file = None

    def __getstate__(self):
        return {"saved": True}

    def __setstate__(self, state):
        self.file = sorted(state)


cases(super=Derived(1).greet, callable=Derived(1), property=lambda: Derived(2).value, cached_property=lambda: Derived(2).twice)
cases(static=Derived.static, class_method=Derived.create, inner_class=Derived.Inner().name, diamond=Diamond(1).greet)
cases(method_of_base=super(Derived, Derived(1)).greet, slots=Slots().total, state=partial(lambda it: bool(it), State()))


@dataclasses.dataclass(order=True)
class Point:
    x: int
    tags: list[str] = dataclasses.field(default_factory=list, compare=False)
    scale: dataclasses.InitVar[int] = 1
    dimensions: typing.ClassVar[int] = 1

    def __post_init__(self, scale):
        self.x *= scale


@dataclasses.dataclass
class Labelled(Point):
    label: str = dataclasses.field(default="", kw_only=True)

    def __repr__(self):
        return f"<{self.label}>"


@dataclasses.dataclass(frozen=True, slots=True)
class Key:
    name: str
    rank: int = 0

    def is_first(self):
        return self == FIRST


FIRST = Key("a")


class Pair(typing.NamedTuple):
    left: int
    right: int = 2

    def total(self):
        return self.left + self.right


Row = collections.namedtuple("Row", "a b")


class Movie(typing.TypedDict):
    title: str


cases(dataclass=lambda: Point(2, scale=3), dataclass_methods=lambda: (Point(1) < Point(2), repr(Point(1)), Point.dimensions))
cases(
    inherited_fields=lambda: (repr(Labelled(1, label="a")), Labelled(2)), as_dict=partial(dataclasses.asdict, Point(1, ["a"]))
)
cases(frozen=lambda: {Key("a"): dataclasses.replace(FIRST, rank=1)}, instance_in_own_method=Key("a").is_first)
cases(named_tuple=lambda: (Pair(1), Pair(1).total()), plain_named_tuple=Row(1, 2)._asdict, typed_dict=lambda: Movie(title="a"))


class Colour(enum.Enum):
    RED = enum.auto()
    GREEN = enum.auto()
    CRIMSON = RED

    def lower(self):
        return self.name.lower()


class Planet(enum.Enum):
    EARTH = (6, 2)

    def __init__(self, mass, radius):
        self.density = mass / radius


class Level(enum.IntEnum):
    LOW = 1


class Mode(str, enum.Enum):
    FAST = "fast"


class Right(enum.Flag):
    READ = 1
    WRITE = 2


cases(
    enum=lambda: (Colour(2), Colour.CRIMSON.lower(), list(Colour)),
    member=Colour.GREEN.lower,
    enum_with_init=lambda: Planet.EARTH.density,
)
cases(int_enum=lambda: Level.LOW + 1, str_enum=lambda: Mode("fast").upper(), flag=lambda: Right.READ | Right.WRITE)


class Shape(abc.ABC):
    @abc.abstractmethod
    def area(self): ...


class Square(Shape):
    def area(self):
        return 4


Shape.register(Box)


class Stack(typing.Generic[T]):
    def __init__(self, *items: T):
        self.items = items


class Sized(typing.Protocol):
    def size(self) -> int: ...


class Bag(Sized, collections.abc.Sequence):
    def __getitem__(self, index):
        return "ab"[index]

    def __len__(self):
        return 2


class Field:
    def __set_name__(self, owner, name):
        self.name = f"_{name}"

    def __get__(self, instance, owner):
        return getattr(instance, self.name)

    def __set__(self, instance, value):
        setattr(instance, self.name, int(value))


class ModelMeta(type):
    registry = []

    def __new__(cls, name, bases, body, strict=False):
        made = super().__new__(cls, name, bases, body)
        made.fields = typing.get_type_hints(made)
        ModelMeta.registry.append(name)
        return made

    def __call__(cls, **values):
        instance = super().__call__()
        for name, kind in cls.fields.items():
            setattr(instance, name, kind(values[name]))
        return instance


class User(metaclass=ModelMeta, strict=True):
    age: int
    score = Field()


class Plugin:
    names = []

    def __init_subclass__(cls, name):
        Plugin.names.append(name)


class Csv(Plugin, name="csv"):
    pass


class Refused(Exception):
    def __init__(self, code, reason):
        super().__init__(f"{code}: {reason}")
        self.code = code


class Scores(dict):
    def __missing__(self, key):
        return 0


cases(abstract=lambda: (Square().area(), Shape.__abstractmethods__), virtual=lambda: isinstance(Box(1), Shape))
cases(generic=lambda: Stack[int](1).items, protocol=lambda: list(Bag()), dict_subclass=lambda: (Scores(a=1), Scores()["b"]))
cases(named_zone=lambda: datetime.timezone(datetime.timedelta(hours=1), "CET"))
cases(metaclass=lambda: (User(age="3").age, ModelMeta.registry), subclass_hook=lambda: (Csv.names, Csv.__name__))


@case
def descriptor():
    user = User(age=1)
    user.score = "5"
    return user.score


@case
def own_exception():
    try:
        raise Refused(3, "no")
    except Refused as error:
        return error.code, str(error)
