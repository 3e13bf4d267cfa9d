"""The collections of Dask on a swarm."""

import numpy as np
import pandas as pd
import pytest
from conftest import linux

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
