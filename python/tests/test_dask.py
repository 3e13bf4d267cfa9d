"""The collections of Dask on a swarm."""

import numpy as np
import pandas as pd
import pytest
from conftest import linux

from essaim import Swarm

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
