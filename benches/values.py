"""Author's side of `benches/values`. The systems take turns, and a wrong result ends the run."""

import os
import statistics
import sys
import time
import warnings
from collections.abc import Callable
from pathlib import Path
from typing import Any

import dask
import dask.dataframe
import joblib
import numpy as np
import pandas as pd
from distributed import Client

from essaim import Swarm

ROUNDS, HOSTS, MB = 3, 4, 10**6


def noise(megabytes: int) -> Any:
    return np.random.default_rng().integers(-(2**63), 2**63, megabytes * MB // 8)


def counters() -> tuple[float, int, int]:
    """Returns the time, the bytes that the author has sent, and those that all workers have received."""
    lines = [line.replace(":", " ").split() for line in Path("/proc/net/dev").read_text().splitlines()[2:]]
    own, workers = (sum(int(line[9]) for line in lines if line[0].startswith(name)) for name in ["eth0", "to-"])
    return time.perf_counter(), own, workers


def compare(case: Callable[[Any, Any], None], make: Callable[[], Any], systems: dict[str, Any]) -> None:
    """Prints the medians of a case for each system, after a round that warms it up."""
    runs: dict[str, list[Any]] = {name: [] for name in systems}
    for name, system in [*systems.items()] * (1 + ROUNDS):
        data, before = make(), counters()
        case(system, data)
        runs[name].append(np.subtract(counters(), before))
    for name, figures in runs.items():
        seconds, sent, received = map(statistics.median, zip(*figures[1:]))
        print(f"{case.__name__}, {name}: {seconds:.2f} s; {sent / MB:.1f} MB sent, {received / MB / HOSTS:.1f} MB per worker")


def shared(system: Any, data: Any) -> None:
    def pick(data: Any, at: int) -> Any:
        time.sleep(0.5)
        return data[at]

    assert system.gather([system.submit(pick, data, at) for at in range(20)]) == list(data[:20])


def chain(system: Any, data: Any) -> None:
    last = data
    for _ in range(6):
        last = system.submit(np.add, last, 1)
    assert (last.result() == data + 6).all()


def join(system: Any, seed: int) -> None:
    def part(number: int) -> Any:
        random = np.random.default_rng([seed, number]).random
        return pd.DataFrame({"key": np.arange(MB) * 8 + number % 8, "group": np.arange(MB) % 100, "x": random(MB), "y": 1.0})

    with dask.config.set({"scheduler": system, "dataframe.shuffle.method": "tasks" if isinstance(system, Swarm) else "p2p"}):
        left, right = (dask.dataframe.from_map(part, range(first, first + 8)) for first in [0, 8])
        assert left.merge(right, on="key").groupby("group_x").sum().compute().y_y.sum() == 8 * MB


def array(call: Callable[[Any], Any], data: Any) -> None:
    assert call(data)[-1] == -data[-1]


def peak(pause: float = 0) -> tuple[float, str]:
    """Returns the highest memory of this process, in units of 2 GB, and its host."""
    time.sleep(pause)
    return int(Path("/proc/self/status").read_text().partition("VmHWM:")[2].split()[0]) * 1024 / 2e9, os.uname().nodename


def memory(swarm: Swarm) -> None:
    back = swarm.submit(np.negative, data := noise(2_000)).result()
    assert back.sum() == -data.sum()
    # Some of these calls reach the process that had the array.
    far, _ = max(swarm.map(peak, [1] * 3 * HOSTS, chunksize=1))
    print(f"2 GB there and back, peak memory ÷ size: the author's Python {peak()[0]:.2f}, the worker's {far:.2f}")


warnings.filterwarnings("ignore", "Sending large graph")
wanted = sys.argv[1:] or ["shared", "chain", "join", "array", "memory"]
with Client("10.42.0.254:8786", timeout=120) as client:
    client.wait_for_workers(HOSTS)
    peers = [f"10.42.0.{host + 1}:4001" for host in range(HOSTS)]
    with Swarm("key", python="native", cpus=0, peers=peers, node_options=["--no-mdns"]) as swarm:
        while len({host for _, host in swarm.map(peak, [0.5] * 2 * HOSTS, chunksize=1)}) < HOSTS:
            pass
        for case, make in [(shared, lambda: noise(20)), (chain, lambda: noise(40)), (join, time.time_ns)]:
            if case.__name__ in wanted:
                compare(case, make, {"essaim": swarm, "distributed": client})
        if "memory" in wanted:
            memory(swarm)
if "array" in wanted:
    with Swarm(python="native", node_options=["--no-mdns"]) as swarm, joblib.Parallel(2) as parallel:
        calls = {
            "essaim": lambda data: swarm.submit(np.negative, data).result(),
            "joblib": lambda data: parallel([joblib.delayed(np.negative)(data)])[0],
        }
        compare(array, lambda: noise(100), calls)
