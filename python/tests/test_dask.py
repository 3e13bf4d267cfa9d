"""The collections of Dask on a swarm."""

import operator
import os

import numpy as np
import pandas as pd
import pytest
from conftest import linux

from essaim import Executor, Swarm
from essaim._connection import Connection

dask = pytest.importorskip("dask", reason="needs pip install dask[dataframe]")
for part in ["array", "bag", "callbacks", "dataframe"]:
    __import__(f"dask.{part}")
MIB = 1 << 20


@linux
@pytest.mark.parametrize("shuffle", ["disk", "tasks"])
def test_the_collections_of_dask_give_their_own_results(native, shuffle):
    table = dask.dataframe.from_pandas(pd.DataFrame({"a": np.arange(400_000) % 1_000, "b": np.arange(400_000)}), npartitions=3)
    array, ended = dask.array.arange(MIB, chunks=MIB // 3), []

    def results():
        groups = dask.bag.from_sequence("abcdefg" * 9, npartitions=4).groupby(str.upper, shuffle=shuffle)
        joined = table.merge(table, on="b").groupby("a_x").b.sum()
        parts = [joined.compute().sort_index(), table.set_index("a").compute().index, (array[::-1] - array).compute()]
        return sorted(groups.compute()), [one.tolist() for one in parts]

    with dask.config.set({"scheduler": "sync", "dataframe.shuffle.method": shuffle}):
        expected = results()
        with dask.config.set(scheduler=native), dask.callbacks.Callback(posttask=lambda key, *_: ended.append(key)):
            is_same = results() == expected
    assert is_same and ended
    with pytest.raises(ZeroDivisionError):
        dask.delayed(divmod)(1, 0).compute(scheduler=native)


@linux
@pytest.mark.parametrize("length", [8, 2 * MIB])
def test_a_task_that_takes_a_part_of_a_block_is_no_call_and_its_user_gets_only_that_part(native, length, monkeypatch):
    def block(_):
        return {name: name.encode() * length for name in "abc"}

    def size(*parts):
        return b"".join(part[:1] for part in parts)

    graph = {("block", n): (block, n) for n in range(2)}
    graph |= {("part", n, name): (operator.getitem, ("block", n), name) for n in range(2) for name in "abc"}
    graph |= {("size", name): (size, ("part", 0, name), ("part", 1, name)) for name in "abc"}
    calls, submit, jobs, send = [], Executor.submit, [], Connection.submit
    monkeypatch.setattr(Connection, "submit", lambda *args: jobs.append(args[1]) or send(*args))
    monkeypatch.setattr(Executor, "submit", lambda *args: calls.append(args) or submit(*args))
    sizes = native(graph, [("size", name) for name in "abc"])
    assert list(sizes) == [b"aa", b"bb", b"cc"]
    assert max(sum(value["len"] for value in job.values.values()) for job in jobs) // MIB == 2 * length // MIB
    assert len(calls) == 2 + 3
    with pytest.raises(KeyError):
        native(graph | {("part", 0, "a"): (operator.getitem, ("block", 0), "absent")}, [("size", name) for name in "abc"])


@linux
def test_a_chain_of_tasks_is_one_call_and_all_processes_hash_alike(native, key):
    # No generator can travel.
    numbers = dask.delayed(lambda count: (number for number in range(count)))(5)
    assert dask.delayed(sum)(numbers).compute(scheduler=native) == 10
    table, ended = dask.dataframe.from_pandas(pd.DataFrame({"a": range(8)}), npartitions=8), []
    with dask.callbacks.Callback(posttask=lambda key, *_: ended.append(key)):
        assert table.assign(b=table.a + 1).sum().compute(scheduler=native).tolist() == [28, 36]
        assert len(ended) == 8 + 1
        assert dask.delayed(sum)([dask.delayed(abs)(-n) for n in range(5)]).compute(scheduler=native) == 10
        assert len(ended) == 9 + 5 + 1
    with Swarm(key, python="native", cpus=1) as other:
        assert other.submit(hash, "a").result() == native.submit(hash, "a").result()


@linux
@pytest.mark.parametrize("blocks", [1, 2, 6])
def test_an_array_is_computed_on_the_swarm_and_stored_in_your_object(native, blocks, tmp_path):
    # A block that is computed in this process has only zeros.
    home = os.getpid()
    array = dask.array.arange(6, chunks=6 // blocks).map_blocks(lambda block: block * (os.getpid() != home), dtype=int)
    # Dask makes a task of its own of a large target.
    plain, mapped = np.zeros(MIB, int), np.memmap(tmp_path / "sums", int, "w+", shape=6)
    with dask.config.set(scheduler=native):
        dask.array.store(array * array + 1, plain, regions=(slice(1, 7),))
        assert plain[:8].tolist() == [0, 1, 2, 5, 10, 17, 26, 0]
        dask.array.store(array.cumsum(0), mapped, compute=False).compute()
        assert mapped.tolist() == [0, 1, 3, 6, 10, 15]
        assert (dask.array.store(array, plain[2:8], return_stored=True) + 1).compute().tolist() == [1, 2, 3, 4, 5, 6]
        assert plain[:8].tolist() == [0, 1, 0, 1, 2, 3, 4, 5]


@linux
def test_tasks_have_the_settings_of_dask_and_xarray_while_they_hold(native):
    xarray = pytest.importorskip("xarray", reason="needs pip install xarray")

    @dask.delayed
    def look():
        total = xarray.DataArray([1, 2], {"x": [0, 1]}) + xarray.DataArray([1, 2], {"x": [1, 2]})
        return total.size, dask.config.get("array.chunk-size"), dask.config.get("own", "missing")

    with dask.config.set(scheduler=native):
        with dask.config.set({"array.chunk-size": "1KiB", "own.key": None}), xarray.set_options(arithmetic_join="outer"):
            assert look().compute() == (3, "1KiB", {"key": None})
        assert look().compute() == (1, dask.config.get("array.chunk-size"), "missing")


def test_strangers_get_no_settings_of_dask(swarm):
    with dask.config.set({"cloud.token": "hunter2"}):
        sent = dict(swarm._session.context(swarm._options).settings)
    assert "private swarm" in sent["dask"] and "hunter2" not in repr(sent)
