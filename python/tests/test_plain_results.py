"""Results of the sandbox are plain data in every swarm, because a volunteer may have made them."""

import dataclasses
import ipaddress
import json
import os
import pickle
import statistics
import time
import urllib.parse

import pytest
from conftest import linux

from essaim import BadResult, Swarm, SwarmError, _journal
from essaim._guest import sections


@pytest.fixture(scope="module")
def private(key):
    with Swarm(key, python="plain", cpus=1) as swarm:
        yield swarm


def made_up(swarm, tree, *buffers):
    """Returns what a swarm makes of an output that a volunteer has written."""
    parts = [json.dumps({"values": [tree], "stdout": "", "stderr": ""}).encode(), *buffers]
    return swarm._settings.unpacker.outcomes(b"".join([*parts, sections.trailer(parts)]), 1, "volunteer")[0]


class Trap:
    def __reduce__(self):
        return os.getpid, ()


@pytest.mark.parametrize("options", [{}, {"allow_pickle": True}, {"trust": "own"}])
def test_no_option_and_no_swarm_lets_a_result_of_the_sandbox_run_code(private, swarm, options):
    for executor in [private.options(**options), swarm.options(**options)]:
        assert type(executor.submit(Trap).result()) is Trap
        assert type(made_up(executor, ["pickle", 0], pickle.dumps(Trap())).error) is BadResult
        with pytest.raises(BadResult, match='python="native"'):
            executor.submit(lambda: abs).result()


@linux
def test_the_native_mode_has_no_volunteers_and_returns_pickles(native):
    assert native.submit(Trap).result() == os.getpid()


class Town:
    def __init__(self):
        self.roads, self.distances = set(), {}


@dataclasses.dataclass
class Branch:
    parent: object
    children: list


def connected():
    one, other, root, row, blob = Town(), Town(), Branch(None, []), [0], bytearray(b"ab")
    one.roads, other.roads, one.distances[other] = {other}, frozenset([one]), 5
    root.children.append(Branch(root, []))
    ring = {"rows": (row, row), "blobs": [blob, blob]}
    ring["self"] = ring
    return one, root, ring


def test_a_private_swarm_keeps_shared_parts_and_cycles(private, swarm):
    one, root, ring = private.submit(connected).result()
    (other,) = one.roads
    assert other.roads == frozenset([one]) and one.distances == {other: 5} and root.children[0].parent is root
    assert ring["self"] is ring and ring["rows"][0] is ring["rows"][1] and ring["blobs"][0] is ring["blobs"][1]
    assert (ring["rows"], ring["blobs"]) == (([0], [0]), [b"ab", b"ab"])
    assert type(swarm.submit(connected).exception()) is BadResult
    assert type(made_up(swarm, ["graph", ["ref", 0], ["list", ["ref", 0]]]).error) is BadResult


@pytest.mark.parametrize(
    "root",
    [
        ["ref", 2],
        ["ref", -1],
        ["set", ["ref", 1]],
        ["dict", ["tuple", ["ref", 1]], 0],
        ["dict", 1],
        ["counter", ["ref", 0]],
        ["exception", "builtins:KeyError", ["tuple", ["ref", 0]], ["dict"]],
        ["graph", 1],
    ],
    ids=str,
)
def test_a_reference_is_only_stored(private, root):
    assert type(made_up(private, ["graph", root, ["dict"], ["tuple", 1]]).error) is BadResult


def values():
    return [
        time.struct_time((2020, 1, 2, 3, 4, 5, 3, 2, 0)),
        *map(ipaddress.ip_address, ["192.0.2.1", "2001:db8::1"]),
        *map(ipaddress.ip_network, ["192.0.2.0/24", "2001:db8::/32"]),
        urllib.parse.urlparse("https://example.org/a;b?c#d"),
        urllib.parse.urlsplit("https://example.org/a;b?c#d"),
        statistics.NormalDist(1.5, 2),
    ]


def test_values_of_the_standard_library_are_plain_data(private):
    assert [(type(one), one) for one in private.submit(values).result()] == [(type(one), one) for one in values()]


def test_a_stored_map_with_pickles_of_the_sandbox_opens_only_on_request(private):
    node = private._session.dispatcher.node
    about = {"id": "0dd0dd00", "function": "f", "calls": 1, "time": 0, "allow_pickle": True}
    about |= {"native": False, "files": [], "outputs": [], "graphs": False, "keeps_files": False}
    _journal.Journal.create(about["id"], about | {"home": node["home"], "swarm": node["swarm"]}).close()
    with pytest.raises(SwarmError, match="allow_pickle=True"):
        private.attach(about["id"])
    assert about["id"] in [one.id for one in private.jobs()]
    _journal.Journal.open(about["id"]).delete()
