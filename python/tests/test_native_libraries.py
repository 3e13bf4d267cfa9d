"""Libraries with machine code in `Swarm(python="native")`, beside a process pool. `.ci/slow native` installs them."""

import concurrent.futures
import importlib.util
import multiprocessing
import secrets
import sys
import warnings

import pytest
from native_workloads import WORKLOADS, prepare, take_outputs

from essaim import DifferenceWarning, Swarm

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux: the native mode")
if not all(map(importlib.util.find_spec, ["matplotlib", "numba", "pandas", "PIL", "pyarrow", "sklearn", "xgboost"])):
    pytest.skip("optional: these tests need large libraries, which .ci/slow native installs", allow_module_level=True)


@pytest.fixture(scope="module")
def native(_folders):
    with Swarm(secrets.token_hex(8), public=True, python="native", cpus=2) as swarm:
        yield swarm
        swarm.shutdown(cancel_futures=True)


@pytest.fixture(scope="module")
def pool(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("workloads"))
        prepare(1)
        with concurrent.futures.ProcessPoolExecutor(2, multiprocessing.get_context("spawn")) as pool:
            yield pool


@pytest.fixture(autouse=True)
def _no_difference():
    warnings.simplefilter("error", DifferenceWarning)


@pytest.mark.parametrize("name", WORKLOADS)
def test_a_workload_gives_the_results_and_the_files_of_a_process_pool(native, pool, name):
    function, count, options = WORKLOADS[name]
    expected = list(pool.map(function, range(count))), take_outputs()
    assert (list(native.map(function, range(count), **options)), take_outputs()) == expected


def test_pandas_finds_pyarrow(native, tmp_path, monkeypatch):
    def convert(source, target):
        import pandas as pd

        pd.read_csv(source).to_parquet(target)
        return pd.read_parquet(target)

    (tmp_path / "a.csv").write_text("name,size\nx,1\n")
    monkeypatch.chdir(tmp_path)
    executor = native.options(files=["a.csv"], outputs=["a.parquet"])
    table = executor.submit(convert, tmp_path / "a.csv", "a.parquet").result()
    assert (tmp_path / "a.parquet").exists() and table.equals(convert("a.csv", "b.parquet"))


def test_a_function_of_numba_travels_and_gets_the_cores(native):
    import numba

    @numba.njit(parallel=True)
    def total(count):
        result = 0
        for number in numba.prange(count):
            result += number
        return result

    assert list(native.map(total, [10, 100])) == [45, 4_950]
    assert native.options(cores=2).submit(lambda: (total(4), numba.get_num_threads())).result() == (6, 2)


def test_a_search_through_joblib_and_fitted_models(native):
    import joblib
    from sklearn.datasets import load_iris
    from sklearn.model_selection import GridSearchCV
    from xgboost import XGBClassifier

    def search():
        return GridSearchCV(XGBClassifier(n_estimators=5), {"max_depth": [1, 2, 3]}, n_jobs=-1).fit(*data)

    data = load_iris(return_X_y=True)
    with joblib.parallel_config("essaim", swarm=native):
        there = search()
    with joblib.parallel_config("sequential"):
        assert there.cv_results_["mean_test_score"].tolist() == search().cv_results_["mean_test_score"].tolist()
    model = native.submit(there.best_estimator_.fit, *data).result()
    assert model.predict(data[0]).tolist() == there.predict(data[0]).tolist()
