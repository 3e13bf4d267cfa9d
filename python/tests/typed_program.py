"""A user's program for `mypy --strict`, which also reports each line that it should refuse and does not."""

from pathlib import Path

from typing_extensions import assert_type

import essaim
from essaim import Future, Job, Swarm


def scale(values: list[int], by: float = 1) -> list[float]:
    return [value * by for value in values]


def length(text: str) -> int:
    return len(text)


async def main() -> None:
    with Swarm(cpus=2, files=[Path("in")], outputs="out/", check=1, ssh=["n1"]) as swarm:
        assert_type(swarm.submit(scale, [1], by=2).result(), list[float])
        assert_type(await swarm.submit(length, "a"), int)
        assert_type(swarm.map(length, ["a"], chunksize=2, memory="1GiB"), Job[int])
        assert_type(list(swarm.options(seed=1).map(scale, [[1]], [2.0])), list[list[float]])
        assert_type(swarm.submit(length, swarm.submit(str.upper, "a")), Future[int])
        assert_type(swarm.submit(scale, [swarm.submit(length, "a")]), Future[list[float]])
        assert_type(swarm.submit(scale, swarm.put([1]), 2), Future[list[float]])
        assert_type(swarm.gather([swarm.submit(length, "a")]), list[int])
        assert_type(next(swarm.map(lambda x: x * x, range(5))), int)
        assert_type(swarm.submit(lambda x: x + 1, swarm.submit(length, "a")), Future[int])
        swarm.submit(lambda file: file.read(), essaim.open("in/a"))
        swarm.submit(length, 1)  # type: ignore[call-overload]
        swarm.submit(length)  # type: ignore[call-overload]
        swarm.submit(scale, [1], bye=2)  # type: ignore[call-arg]
        swarm.submit(length, swarm.submit(length, "a"))  # type: ignore[arg-type]
        swarm.map(length, [1])  # type: ignore[arg-type]
        swarm.map(length, ["a"], chunk_size=2)  # type: ignore[call-overload]
        swarm.options(memmory="1GiB")  # type: ignore[call-arg]
        swarm.options(trust="all")  # type: ignore[arg-type]
        swarm.attach(progres=True)  # type: ignore[call-arg]
    Swarm(output=["out"])  # type: ignore[call-arg]
