"""Outputs that a lying peer has made up. They must become errors, and do no harm to this process."""

import enum
import functools
import gc
import io
import itertools
import json
import os
import pickle
import random
import sys
import traceback

import pytest
from conftest import waves

from essaim import BadResult, RemoteError
from essaim._decode import _BUILDERS
from essaim._guest import sections
from essaim._unpack import Unpacker


class Log:
    """Class whose constructor and whose `__setstate__` must not run."""

    def __init__(self, *args):
        pytest.exit("a constructor has run")

    __setstate__ = __init__
    opened = classmethod(__init__)


class Temporary:
    def __del__(self):
        pytest.exit("a finalizer has run")


class Formatting(Exception):
    def __str__(self):
        return self.args[0].format(self)


class Wrapping(Exception):
    """Exception whose method is no plain function, like those of Cython."""

    __str__ = functools.partialmethod(Formatting.__str__)


class Unsent:
    pass


class Colour(enum.Enum):
    RED = 1


SENT = {f"{__name__}:Log:1": Log, f"{__name__}:Colour:1": Colour, f"{__name__}:Temporary:1": Temporary}
LOG, COLOUR, TEMPORARY = SENT
ARRAY = ["array", "<i8", ["tuple", 1], "C", ["bytes", 0]]
# Values whose few bytes stand for much work: a number of a million bits, and sequences of a million items.
LONG = ["int", "f" * 250_000]
RANGE, ROWS = ["range", 0, 10**6, 1], ["range_index", 0, 10**6, 1, None]


def array(description, shape, buffer):
    return ["array", description, ["tuple", *shape], "C", ["bytes", buffer]]


def boxed(item, *shape):
    return ["objects", "O", ["tuple", *shape], ["list", item]]


def outcome(tree, *buffers, text=None):
    report = text or json.dumps({"values": [tree], "stdout": "", "stderr": ""})
    parts = [report.encode(), *(buffers or [bytes(8)])]
    (only,) = Unpacker(SENT, allows_pickle=False).outcomes(b"".join([*parts, sections.trailer(parts)]), 1, "liar")
    return only


def raised(name, *args, **attributes):
    return ["raise", "summary", "frames", ["exception", name, ["tuple", *args], ["dict", *sum(attributes.items(), ())]]]


def group(inner):
    return raised("builtins:ExceptionGroup", "group", ["list", inner])[3]


def test_a_malformed_output_is_freed_without_the_collector(request):
    gc.disable()
    request.addfinalizer(gc.enable)
    parts = [json.dumps({"values": [1], "stdout": "", "stderr": "", "warnings": 1}).encode(), bytes(8)]
    output = b"".join([*parts, sections.trailer(parts)])
    references = sys.getrefcount(output)
    (only,) = Unpacker(SENT, allows_pickle=False).outcomes(output, 1, "liar")
    remaining = sys.getrefcount(output)
    assert (type(only.error), remaining) == (BadResult, references)


def test_honest_outputs_are_read():
    assert vars(outcome(["instance", LOG, None, ["dict", "path", "a"]]).value) == {"path": "a"}
    assert outcome(["member", COLOUR, 1]).value is Colour.RED
    assert type(outcome(raised("builtins:KeyError", "a")).error) is KeyError


@pytest.mark.parametrize(
    "tree",
    [
        ["instance", f"{__name__}:Unsent:1", None, ["dict"]],
        ["instance", COLOUR, None, ["dict"]],
        ["instance", LOG, None, ["dict", "__class__", 1]],
        ["instance", TEMPORARY, None, ["dict"]],
        ["member", LOG, 1],
        ["exception", f"{__name__}:Formatting", ["tuple", "{0.__str__.__globals__}"], ["dict"]],
        ["dtype", "<M8[s/0]"],
        ["dtype", ["list", ["tuple", "a", "<i8", ["range", 0, 10**11, 1]]]],
        ["extension", ["list", "a"], "S2000"],
        ["series", ["array", "<i8", ["tuple"], "C", ["bytes", 0]], ["range_index", 0, 1_000, 1, None], None, ["dict"]],
        ["objects", "T", ["tuple", 1], ["list", ["list", "a"]]],
        ["namespace", ["dict", "__array_interface__", ["dict"]]],
        ["masked", ["namespace", ["dict"]], False, False, False],
        ["array", "|O", ["tuple", 1], "C", ["bytes", 0]],
        ["list", ["bytes", 0], ["bytes", 0]],
        ["fraction", "1e999999999", 1],
        ["typed_array", "d", ["range", 0, 10**11, 1]],
        ["objects", "O", ["tuple"], ["range", 0, 10**11, 1]],
        ["deque", ["range", 0, 10**11, 1], None],
        ["range_index", 0, 10**11, 1, None],
        ["default_dict", "eval", ["dict"]],
        ["extension", ["list"], "datetime64[ns, dateutil//etc/passwd]"],
        ["datetime", "2020-01-01", "../../etc/passwd", 0],
        ["exception", "os:system", ["tuple", "true"], ["dict"]],
        ["exception", f"{__name__}:Wrapping", ["tuple", "{0.__class__}"], ["dict"]],
        ["instance", LOG, None, ["dict", "opened", 1]],
        ["bytes", ["int", "f" * 5_000]],
        ["range", 0, LONG, 3],
        ["fraction", LONG, 3],
        ["set", ["tuple", LONG]],
        ["dict", LONG, 1],
        ["categorical", ARRAY, ROWS, False],
        ["multi_index", ["list", ROWS], ["list", ARRAY], ["list", None]],
        ["masked", boxed(1, 1), array("|b1", [1], 1), boxed(RANGE), False],
        ["masked", array("|S999999999", [0], 2), array("|b1", [0], 3), array("|S1", [], 1), False],
        ["dtype", ["list", ["tuple", "a", "<i8"], ["tuple", "b", "<i8", ["tuple", 10**9, 0]]]],
        ["dtype", ["list", ["tuple", "a", "<i8"], ["tuple", "b", ["list"], ["tuple", 10**9]]]],
        ["extension", ["list", "1 May 2020"], "datetime64[ns]"],
        ["times", boxed("1 May 2020", 1), "UTC"],
        ["system", "true"],
        [],
        {},
    ],
    ids=lambda tree: str(tree)[:60],
)
def test_a_made_up_value_is_an_error(tree):
    assert type(outcome(tree, bytes(8), bytes(1), b"", b"").error) is BadResult


def test_long_numbers_and_ranges_travel_where_nothing_computes_with_them():
    number = int(LONG[1], 16)
    assert outcome(["dict", RANGE, ["list", LONG]]).value == {range(10**6): [number]}
    assert outcome(["instance", LOG, None, ["dict", "n", LONG]]).value.n == number


def test_keys_that_collide_are_refused_and_honest_ones_are_not():
    # The hash of an integer is its remainder, and that of a set depends only on the hashes of its items.
    same = [number * (2**61 - 1) for number in range(500)]
    nested = ["set", *(["frozenset", *same[:250], last] for last in same[250:])]
    for tree in [nested, ["dict", *(part for number in range(100_000) for part in [number * same[1], 0])]]:
        assert type(outcome(tree).error) is BadResult
    # -1 and -2 have the same hash.
    honest = set(itertools.product([-1, -2], repeat=9))
    assert outcome(["set", *(["tuple", *key] for key in honest)]).value == honest


def without_limits():
    sys.setrecursionlimit(10**7)
    sys.set_int_max_str_digits(0)
    # The escapes and the bracket in the texts must not confuse the count of the depth.
    start = json.dumps({"unused": ["\\", '"', "]"], "stdout": "", "stderr": ""})[:-1]
    for value in ["1", "1" * 100_000, '["set", ' + '["tuple", ' * 10**6 + "1" + "]" * (10**6 + 1)]:
        print(type(outcome(None, text=f'{start}, "values": [{value}]}}').error).__name__)


def test_limits_that_the_user_has_lifted_do_not_open_a_way(script):
    text = f"import sys; sys.path.insert(0, {os.path.dirname(__file__)!r}); import test_lies; test_lies.without_limits()"
    assert script(text).communicate() == ("NoneType\nBadResult\nBadResult\n", "")
    assert outcome(["list", "[" * 10_000, '\\"[' * 10_000]).value == ["[" * 10_000, '\\"[' * 10_000]


def test_a_peer_cannot_flood_or_control_the_terminal(capsys):
    flood = "\u2028\u200f" + "a" * 5_000_000
    report = {"values": [["raise", flood, flood, None]], "stdout": flood, "stderr": flood}
    error = outcome(None, text=json.dumps(report)).error
    for text in [*capsys.readouterr(), str(error), str(error.__cause__)]:
        assert len(text) < 2_000_000 and text.replace("\n", "").isprintable()


def test_a_text_that_the_terminal_cannot_show_spoils_no_result(monkeypatch):
    monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(io.BytesIO(), "ascii"))
    assert outcome(None, text='{"values": [1], "stdout": "é", "stderr": ""}').value == 1


@pytest.mark.parametrize(("cores", "claim"), [(4, 1e9), (4, 0.1), (4, None), (10**6, 1e-3)])
def test_a_false_claim_of_time_or_of_cores_does_not_force_batches_of_one(cores, claim):
    assert sum(waves(10**6, cores, lambda nth, size: (1e-3 + size * 1e-6, "") if nth % 2 else (claim, "liar"))) < 10_000


def test_a_pickle_is_not_loaded(tmp_path):
    class Attack:
        def __reduce__(self):
            return os.mkdir, (str(tmp_path / "hacked"),)

    for tree in [["pickle", 0], ["raise", "", "", ["pickle", 0]]]:
        assert outcome(tree, pickle.dumps(Attack())).error
    assert not os.listdir(tmp_path)


@pytest.mark.parametrize(
    "tree",
    [
        raised("builtins:SystemExit", 0),
        raised("builtins:KeyboardInterrupt"),
        raised("builtins:StopIteration"),
        raised("builtins:UnicodeDecodeError", "x", ["bytes", 0], -(2**46), -(2**46) + 1, "reason"),
        raised("builtins:ValueError", "\x1b[2J"),
        raised("builtins:ValueError", __notes__=["list", "\x1b[2J"]),
        raised(
            "builtins:ExceptionGroup",
            "group",
            ["list", *(raised("builtins:OSError", text)[3] for text in [*"a" * 16, "\x1b[2J"])],
        ),
        raised("builtins:ValueError", print_file_and_line=1, msg="\x1b[2J"),
        ["raise", "", "", functools.reduce(lambda inner, _: group(inner), range(50), raised("builtins:OSError")[3])],
        ["raise", "\x1b[2J", "\x1b[2J", None],
    ],
    ids=lambda tree: ascii(tree)[30:90],
)
def test_a_misleading_exception_is_replaced(tree):
    error = outcome(tree).error
    assert type(error) is RemoteError
    assert "\x1b" not in "".join(traceback.format_exception(error))


def test_a_malformed_output_is_an_error():
    deep = '{"stdout": "", "stderr": "", "values": [' + '["tuple", ' * 100_000 + "1" + "]" * 100_001 + "}"
    for text in [deep, "[]", '{"stdout": "", "stderr": "", "values": []}', '{"stdout": 1, "stderr": "", "values": [1]}']:
        assert type(outcome(None, text=text).error) is BadResult
    for output in [b"", b"\xff" * 4, b"\xff" * 4 + b"\1\0\0\0"]:
        assert type(Unpacker({}, False).outcomes(output, 1, "liar")[0].error) is BadResult


@pytest.mark.filterwarnings("ignore")
def test_random_trees_are_values_or_errors():
    draw, names = random.Random(1), [*_BUILDERS, "list", "tuple", "dict", "set"]
    leaves = [None, True, 0, 1, -1, 10**11, 0.5, "", "C", "O", "<i8", "UTC", "Int64", LOG, ARRAY, ["range", 0, 10**11, 1]]

    def tree(depth):
        if depth == 0 or draw.random() < 0.4:
            return draw.choice(leaves)
        name = draw.choice(names)
        return [name, *(tree(depth - 1) for _ in (_BUILDERS[name][1].split() if name in _BUILDERS else range(2)))]

    errors = [outcome(tree(3)).error for _ in range(20_000)]
    assert {type(error) for error in errors} == {type(None), BadResult}
