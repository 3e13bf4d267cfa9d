"""Author's side of `benches/pool`. The systems take turns, and a wrong result ends the run."""

import contextlib
import functools
import multiprocessing
import os
import statistics
import subprocess
import sys
import threading
import time
import warnings
from collections.abc import Callable
from concurrent.futures import Executor, ProcessPoolExecutor
from pathlib import Path
from typing import Any

import dask
import dask.dataframe
import joblib
import numpy as np
import onnx
import pandas as pd
import ray
from distributed import Client
from sklearn import datasets, model_selection, tree

from essaim import Swarm

ROUNDS, HOSTS, MB = int(os.environ.get("ROUNDS", 3)), 4, 10**6
# Number of the files of each table, and of the rows of each file.
PARTS, ROWS = 8, 2 * MB


class Ray:
    """Ray on the hosts, with the methods of the other systems. Its idle processes would slow the later cases down."""

    def __enter__(self) -> "Ray":
        lab, start = Path.cwd(), "ray start --disable-usage-stats --object-store-memory 600000000 --node-ip-address 10.42.0."
        shell(f"{start}254 --head --num-cpus 0 --include-dashboard false --temp-dir {lab}/r")
        for n in range(1, HOSTS + 1):
            shell(f"nsenter --net=/run/netns/{lab.name}-n{n} --uts=uts-n{n} {start}{n} --num-cpus 1 --address 10.42.0.254:6379")
        ray.init("10.42.0.254:6379", _node_ip_address="10.42.0.254", logging_level="error")
        self.submit, self.gather = ray.remote(lambda function, *args: function(*args)).remote, ray.get
        return self

    def __exit__(self, *_: object) -> None:
        ray.shutdown()
        subprocess.run(["pkill", "-9", "-f", f"{Path.cwd()}/r/"])


def shell(line: str) -> None:
    with open("commands.log", "a") as log:
        subprocess.run(line, shell=True, check=True, stdout=log, stderr=log)


def noise(megabytes: int) -> Any:
    return np.random.default_rng().integers(-(2**63), 2**63, megabytes * MB // 8)


def counters(pause: float = 0) -> tuple[float, int, int]:
    """Returns the time, the bytes that the author has sent, and those that all workers have received."""
    time.sleep(pause)
    lines = [line.replace(":", " ").split() for line in Path("/proc/net/dev").read_text().splitlines()[2:]]
    own, workers = (sum(int(line[9]) for line in lines if line[0].startswith(name)) for name in ["eth0", "to-"])
    return time.perf_counter(), own, workers


def compare(case: Callable[[Any, Any], None], make: Callable[[], Any], systems: dict[str, Any]) -> None:
    """Prints the medians of a case for each system, after a round that warms it up."""
    runs: dict[str, list[Any]] = {name: [] for name in systems}
    for name, system in [*systems.items()] * (1 + ROUNDS):
        data, before = make(), counters()
        case(system, data)
        ended, *moved = counters()
        # Ray goes on sending after its results.
        while moved[1] + MB < (later := counters(0.5))[2]:
            _, *moved = later
        runs[name].append(np.subtract([ended, *moved], before))
    for name, figures in runs.items():
        seconds, sent, received = map(statistics.median, zip(*figures[1:]))
        print(f"{case.__name__}, {name}: {seconds:.3f} s; {sent / MB:.1f} MB sent, {received / MB / HOSTS:.1f} MB per worker")


def total_of(table: Any) -> int:
    return int(table.a.sum())


def submit(place: str, pool: Executor) -> None:
    """Prints the median time of a call with a small table, in a process that has imported pandas."""
    table, times = pd.DataFrame({"a": range(100)}), []
    for _ in range(500):
        began = time.perf_counter()
        assert pool.submit(total_of, table).result() == 4_950
        times.append(time.perf_counter() - began)
    print(f"submit, {place}: {statistics.median(times[100:]) * 1e3:.1f} ms")


def short(system: Any, first: int) -> None:
    def pause(number: int) -> int:
        time.sleep(0.001)
        return number

    numbers = range(first, first + 2_000)
    assert system.gather([system.submit(pause, number) for number in numbers]) == list(numbers)


def grid(backend: str, data: Any) -> None:
    search = model_selection.GridSearchCV(tree.DecisionTreeClassifier(random_state=0), {"max_depth": range(1, 31)}, n_jobs=2)
    with joblib.parallel_config(backend):
        assert search.fit(*data).best_score_ > 0.75


def empty(call: Callable[[range], Any], numbers: range) -> None:
    assert list(call(numbers)) == list(numbers)


def shared(system: Any, data: Any) -> None:
    def pick(data: Any, at: int) -> Any:
        time.sleep(0.5)
        return data[at]

    assert system.gather([system.submit(pick, data, at) for at in range(20)]) == list(data[:20])


def chain(system: Any, data: Any) -> None:
    last = data
    for _ in range(6):
        last = system.submit(np.add, last, 1)
    assert (system.gather([last])[0] == data + 6).all()


def infer(seed: int) -> float:
    import onnxruntime

    if not hasattr(onnxruntime, "loaded"):
        (options := onnxruntime.SessionOptions()).intra_op_num_threads = 1
        onnxruntime.loaded = onnxruntime.InferenceSession("model.onnx", options)
    return float(onnxruntime.loaded.run(None, {"0": np.random.default_rng(seed).random((512, 1_024), "f")})[0].sum())


def model(systems: dict[str, Any]) -> None:
    """Prints the time of 24 calls of a network of 34 MB after a minute's pause, and that of the same calls at once."""
    weights = [
        onnx.numpy_helper.from_array(np.random.default_rng(n).random((1_024,) * 2, "f") / 512, f"w{n}") for n in range(8)
    ]
    layers = [onnx.helper.make_node("MatMul", [f"{n}", f"w{n}"], [f"{n + 1}"]) for n in range(8)]
    ends = [[onnx.helper.make_tensor_value_info(name, onnx.TensorProto.FLOAT, None)] for name in "08"]
    graph = onnx.helper.make_graph(layers, "network", *ends, weights)
    onnx.save(onnx.helper.make_model(graph, ir_version=8, opset_imports=[onnx.helper.make_opsetid("", 17)]), "model.onnx")
    expected, runs = list(map(infer, range(24))), {name: list[float]() for name in systems}
    for pause in [0] + [60] * ROUNDS:
        time.sleep(pause)
        for name, system in (one for one in systems.items() for _ in range(2)):
            began = time.perf_counter()
            if isinstance(system, Swarm):
                assert list(system.map(infer, range(24), files=["model.onnx"])) == expected
            else:
                # Dask would recognize the same call.
                assert system.gather([system.submit(lambda n, _: infer(n), n, began) for n in range(24)]) == expected
            runs[name].append(time.perf_counter() - began)
    for name, times in runs.items():
        late, early = (statistics.median(times[first::2]) for first in [2, 3])
        print(f"model, {name}: {late:.2f} s after a minute, {early:.2f} s at once")


@functools.cache
def tables() -> float:
    """Writes two tables with 1 GB in all to a folder that the hosts share. Returns the sum of their numbers."""
    total = 0.0
    for number in range(2 * PARTS):
        values = pd.DataFrame((random := np.random.default_rng(number)).random((ROWS, 3)), columns=[*"xyz"])
        keys = (random.permutation(ROWS) * PARTS + number % PARTS) * 0x9E3779B97
        values.assign(key=keys, group=keys % 100).to_parquet(f"tables/{'ab'[number // PARTS]}{number}.parquet")
        total += values.sum().sum()
    return total


def join(system: Any, total: float) -> None:
    with dask.config.set({"scheduler": system, "dataframe.shuffle.method": "tasks" if isinstance(system, Swarm) else "p2p"}):
        left, right = (dask.dataframe.read_parquet(f"tables/{name}*.parquet") for name in "ab")
        # No system may find the parts of an earlier round.
        left, right = (
            one.assign(x=one.x + sign * shift) for shift in [time.time() % 1] for one, sign in [(left, 1), (right, -1)]
        )
        sums = left.merge(right.drop(columns="group"), on="key").drop(columns="key").groupby("group").sum().compute()
    assert np.isclose(sums.sum().sum(), total, rtol=1e-10)


def power(name: str, system: Any) -> None:
    """Prints the time of one join in whose fifth second a host falls silent."""
    total, began = tables(), time.perf_counter()
    threading.Timer(5, shell, ["ip link set to-n4 down"]).start()
    join(system, total)
    print(f"power, {name}: {time.perf_counter() - began:.2f} s")
    shell("ip link set to-n4 up")


def await_hosts(swarm: Swarm) -> None:
    while len({host for _, host in swarm.map(peak, [0.5] * 2 * HOSTS, chunksize=1)}) < HOSTS:
        pass


def array(call: Callable[[Any], Any], data: Any) -> None:
    assert call(data)[-1] == -data[-1]


def resident(field: str) -> float:
    return int(Path("/proc/self/status").read_text().partition(field)[2].split()[0]) * 1024 / 2e9


def peak(pause: float = 0) -> tuple[float, str]:
    """Returns the highest memory of this process beyond its present one, in units of 2 GB, and its host."""
    time.sleep(pause)
    return resident("VmHWM:") - resident("VmRSS:"), os.uname().nodename


def memory(swarm: Swarm) -> None:
    back = swarm.submit(np.negative, data := noise(2_000)).result()
    assert back.sum() == -data.sum()
    del back, data
    # Some of these calls reach the process that had the array.
    far, _ = max(swarm.map(peak, [1] * 3 * HOSTS, chunksize=1))
    print(f"2 GB there and back, peak memory ÷ size: the author's Python {peak()[0]:.2f}, the worker's {far:.2f}")


warnings.filterwarnings("ignore", "Sending large graph")
wanted = sys.argv[1:] or "submit short shared chain model memory join power grid empty array".split()
with Client("10.42.0.254:8786", timeout=120) as client:
    client.wait_for_workers(HOSTS)
    peers = [f"10.42.0.{host + 1}:4001" for host in range(HOSTS)]
    with Swarm("key", cpus=0, peers=peers, node_options=["--no-mdns"]) as swarm:
        await_hosts(swarm)
        systems = {"essaim": swarm, "distributed": client}
        if "submit" in wanted:
            submit("on a host", swarm)
        with Ray() if {"short", "shared", "chain", "model"} & {*wanted} else contextlib.nullcontext() as third:
            # Dask would recognize the same calls.
            for case, make in [(short, time.time_ns), (shared, lambda: noise(20)), (chain, lambda: noise(40))]:
                if case.__name__ in wanted:
                    compare(case, make, systems | {"Ray": third})
            if "model" in wanted:
                model(systems | {"Ray": third})
        if "memory" in wanted:
            memory(swarm)
        if "join" in wanted:
            compare(join, tables, systems)
        if "power" in wanted:
            # Only essaim's worker returns by itself.
            power("distributed", client)
            await_hosts(swarm)
            power("essaim", swarm)
with Swarm() as swarm, joblib.Parallel(2) as parallel:
    if "submit" in wanted:
        submit("here", swarm)
        with ProcessPoolExecutor(2, multiprocessing.get_context("fork")) as pool:
            submit("in a process pool", pool)
    if "empty" in wanted:
        maps = {
            "essaim": lambda numbers: swarm.map(abs, numbers),
            "joblib": lambda numbers: parallel(map(joblib.delayed(abs), numbers)),
        }
        compare(empty, lambda: range(10_000), maps)
    if "array" in wanted:
        calls = {
            "essaim": lambda data: swarm.submit(np.negative, data).result(),
            "joblib": lambda data: parallel([joblib.delayed(np.negative)(data)])[0],
        }
        compare(array, lambda: noise(100), calls)
if "grid" in wanted:
    for load in [datasets.load_iris, datasets.load_digits]:
        backends = {f"{name}, {load.__name__}": name for name in ["essaim", "loky"]}
        compare(grid, functools.partial(load, return_X_y=True), backends)
