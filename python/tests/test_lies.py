"""Outputs that a lying peer has made up. They must become errors, and do no harm to this process."""

import enum
import json
import os
import pickle
import random
import traceback

import pytest

from essaim import BadResult, RemoteError
from essaim._decode import _BUILDERS
from essaim._guest import sections
from essaim._unpack import Unpacker


class Log:
    """Class whose constructor and whose `__setstate__` must not run."""

    def __init__(self, *args):
        pytest.exit("a constructor has run")

    __setstate__ = __init__


class Temporary:
    def __del__(self):
        pytest.exit("a finalizer has run")


class Formatting(Exception):
    def __str__(self):
        return self.args[0].format(self)


class Unsent:
    pass


class Colour(enum.Enum):
    RED = 1


SENT = {f"{__name__}:Log:1": Log, f"{__name__}:Colour:1": Colour, f"{__name__}:Temporary:1": Temporary}
LOG, COLOUR, TEMPORARY = SENT
ARRAY = ["array", "<i8", ["tuple", 1], "C", ["bytes", 0]]


def outcome(tree, *buffers, text=None):
    report = text or json.dumps({"values": [tree], "stdout": "", "stderr": ""})
    parts = [report.encode(), *(buffers or [bytes(8)])]
    (only,) = Unpacker(SENT, allows_pickle=False).outcomes(b"".join([*parts, sections.trailer(parts)]), 1, "liar")
    return only


def raised(name, *args, **attributes):
    return ["raise", "summary", "frames", ["exception", name, ["tuple", *args], ["dict", *sum(attributes.items(), ())]]]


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
        ["set", *(number * (2**61 - 1) for number in range(300))],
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
        ["system", "true"],
        [],
        {},
    ],
    ids=lambda tree: str(tree)[:60],
)
def test_a_made_up_value_is_an_error(tree):
    assert type(outcome(tree).error) is BadResult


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
        ["raise", "\x1b[2J", "\x1b[2J", None],
    ],
    ids=lambda tree: ascii(tree)[30:90],
)
def test_a_misleading_exception_is_replaced(tree):
    error = outcome(tree).error
    # Python 3.10 does not print notes.
    assert type(error) is RemoteError or not hasattr(error, "add_note")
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
