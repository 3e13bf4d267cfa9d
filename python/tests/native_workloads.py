"""Calls that need libraries with machine code, for `test_native_libraries.py`.

They run in a folder that `prepare` has filled. `size` is 1 for a test, and larger for a measurement.
"""

import functools
import hashlib
import os
from pathlib import Path


def prepare(size):
    import numpy as np
    import pyarrow as pa
    import pyarrow.parquet as pq
    from PIL import Image

    for folder in ["photos", "tables", "out"]:
        os.mkdir(folder)
    generator = np.random.default_rng(0)
    for number in range(4 * size):
        pixels = generator.integers(256, size=(60, 80, 3), dtype="u1")
        Image.fromarray(pixels).resize((4_000, 3_000), Image.BICUBIC).save(f"photos/{number}.jpg", quality=80)
    for number in range(2 * size):
        columns = {"key": generator.integers(1_000, size=10**6), "value": generator.integers(100, size=10**6)}
        pq.write_table(pa.table(columns), f"tables/{number}.parquet")


def thumbnail(number):
    from PIL import Image

    with Image.open(f"photos/{number}.jpg") as photo:
        photo.resize((400, 300), Image.LANCZOS).save(f"out/{number}.jpg")
        return photo.size


def summary(number):
    import pyarrow.parquet as pq

    table = pq.read_table(f"tables/{number}.parquet").sort_by([("key", "ascending"), ("value", "ascending")])
    sums = table.group_by("key", use_threads=False).aggregate([("value", "sum")])
    pq.write_table(sums, f"out/{number}.parquet")
    return sums


def boosted(seed):
    import numpy as np
    import xgboost

    features = np.random.default_rng(seed).random((20_000, 20))
    data = xgboost.DMatrix(features, features[:, 0] * features[:, 1] > 0.25)
    model = xgboost.train({"objective": "binary:logistic", "nthread": 1}, data, 60)
    return model.predict(data)[:100].tolist()


@functools.cache
def _collatz():
    import numba

    @numba.njit
    def steps(first, last):
        total = 0
        for number in range(first, last):
            while number > 1:
                number, total = 3 * number + 1 if number % 2 else number // 2, total + 1
        return total

    return steps


def compiled(part):
    return _collatz()(part * 500_000, (part + 1) * 500_000)


def plot(seed):
    import matplotlib.pyplot as plt
    import numpy as np

    figure, axes = plt.subplots()
    axes.scatter(*np.random.default_rng(seed).normal(size=(2, 5_000)), s=4)
    axes.set_title(f"Sample {seed}")
    figure.savefig(f"out/{seed}.png")
    plt.close(figure)


def searched(seed):
    from sklearn.datasets import make_classification
    from sklearn.model_selection import GridSearchCV
    from sklearn.svm import SVC

    search = GridSearchCV(SVC(), {"C": [0.1, 1, 10], "gamma": [0.01, 0.1]}, cv=3)
    search.fit(*make_classification(800, random_state=seed))
    return search.best_params_, search.cv_results_["mean_test_score"].tolist()


# Function, number of calls per `size`, and options of the map, by the name of each workload.
WORKLOADS = {
    "Pillow": (thumbnail, 4, {"files": ["photos"], "outputs": ["out"]}),
    "pyarrow": (summary, 2, {"files": ["tables"], "outputs": ["out"]}),
    "xgboost": (boosted, 2, {}),
    "numba": (compiled, 3, {}),
    "matplotlib": (plot, 6, {"outputs": ["out"]}),
    "GridSearchCV": (searched, 2, {}),
}


def take_outputs():
    """Deletes the files that a workload has written, and returns their hashes."""
    hashes = {path.name: hashlib.sha256(path.read_bytes()).hexdigest() for path in Path("out").iterdir()}
    for name in hashes:
        os.remove(f"out/{name}")
    return hashes
