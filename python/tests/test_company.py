"""Who takes part in the calls of a `Swarm`: nobody else, until the program says so."""

import os
import subprocess
import sys

import pytest
from conftest import linux

from essaim import BrokenSwarm, Swarm

# The system would announce its addresses for IPv6.
NETWORK = """
echo 1 >/proc/sys/net/ipv6/conf/default/disable_ipv6
ip link set lo up && ip link add lan type veth peer name far && ip address add 192.168.7.2/24 dev lan &&
ip link set lan up && ip link set far up && ip route add default dev lan && exec "$@"
"""
PROGRAM = """
import sys, time
from essaim import Swarm

def table(name): return open(f"/proc/net/{name}").read().splitlines()
def has_sent(): return any(int(line.split(":")[1].split()[9]) for line in table("dev")[2:])
public = sys.argv[1] == "True"
with Swarm(public=public, python="plain", cpus=1) as swarm:
    assert list(swarm.map(abs, [-1, -2])) == [1, 2]
    sockets = sum(len(table(name)) - 1 for name in ["tcp", "udp"])
    while public and not has_sent():
        time.sleep(0.05)
print(sockets > 0, has_sent())
"""


@pytest.fixture
def _no_swarm(monkeypatch):
    monkeypatch.delenv("ESSAIM_SWARM")
    monkeypatch.delenv("ESSAIM_PUBLIC")


@linux
@pytest.mark.parametrize("public", [False, True])
def test_only_a_public_swarm_opens_a_port_or_sends_a_packet(_no_swarm, tmp_path, public):
    if subprocess.run(["sh", "-c", "unshare -rn true"], capture_output=True).returncode:
        pytest.skip("optional: `unshare -rn` gives no network namespace")
    # The settings of the other tests keep nodes on loopback.
    (tmp_path / "essaim.toml").touch()
    environment = os.environ | {"ESSAIM_CONFIG": str(tmp_path / "essaim.toml")}
    if not public:
        # Without a cache, the interpreter is prepared, too.
        environment["XDG_CACHE_HOME"] = str(tmp_path)
    command = ["unshare", "-rn", "sh", "-c", NETWORK, "sh", sys.executable, "-c", PROGRAM, str(public)]
    done = subprocess.run(command, capture_output=True, text=True, env=environment)
    assert done.stdout == f"{public} {public}\n", done.stderr


@pytest.mark.parametrize("options", [{"swarm": "lab"}, {"peers": ["127.0.0.1:9"]}, {"cpus": 0}])
def test_what_needs_strangers_is_refused_without_public(_no_swarm, options):
    with pytest.raises(BrokenSwarm, match=r"Swarm\(public=True\)"):
        Swarm(**options)
