"""Programs with the scientific interpreter that give the answers of a process pool, or a warning that names the cause."""

import concurrent.futures
import glob
import os
import warnings
from pathlib import Path

import joblib
import numpy as np
import pandas as pd
import pytest

from essaim import DifferenceWarning

pytestmark = pytest.mark.filterwarnings("error::essaim.DifferenceWarning", "ignore:.* has version ")


def thumbnail(path):
    from PIL import Image

    with Image.open(path) as image:
        image.thumbnail((16, 16))
        image.save(f"small/{os.path.basename(path)}")
        return image.size


def test_thumbnails_are_those_of_a_process_pool(scientific, tmp_path, monkeypatch):
    from PIL import Image

    def made(executor):
        sizes = list(executor.map(thumbnail, sorted(glob.glob("photos/*.png"))))
        pixels = {path.name: Image.open(path).tobytes() for path in Path("small").iterdir()}
        for name in pixels:
            os.remove(f"small/{name}")
        return sizes, pixels

    monkeypatch.chdir(tmp_path)
    os.mkdir("photos"), os.mkdir("small")
    for number in range(12):
        Image.fromarray(np.random.default_rng(number).integers(256, size=(40 + number, 64, 3), dtype="u1")).save(
            f"photos/{number}.png"
        )
    with concurrent.futures.ThreadPoolExecutor() as pool:
        expected = made(pool)
    # Pillow looks for a file before it replaces it.
    Path("small/0.png").touch()
    assert len(expected[1]) == 12 and made(scientific.options(files=["photos"], outputs=["small"])) == expected


def convert(name):
    values = np.concatenate([np.load(f"in/{name}.npy"), np.fromfile(f"in/{name}.raw", offset=8), np.loadtxt(f"in/{name}.txt")])
    np.save(f"out/{name}", values)
    np.savez(f"out/{name}", values)
    values.tofile(f"out/{name}.raw")
    with open(f"out/{name}.raw", "ab") as file:
        file.write(bytes(8))
        values.tofile(file)
        file.write(bytes(8))
    pd.Series(values).to_csv(f"out/{name}.csv.gz", index=False)


def test_arrays_and_tables_are_read_and_saved(scientific, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    os.mkdir("in")
    for save in [
        np.save,
        lambda path, values: values.tofile(f"{path}.raw"),
        lambda path, values: np.savetxt(f"{path}.txt", values),
    ]:
        save("in/a", np.arange(2.0))
    scientific.options(files="in", outputs="out/").submit(convert, "a").result()
    saved = [np.load("out/a.npy"), np.load("out/a.npz")["arr_0"], pd.read_csv("out/a.csv.gz")["0"]]
    assert [values.tolist() for values in saved] == [[0, 1, 1, 0, 1]] * 3
    assert np.fromfile("out/a.raw").tolist() == [0, 1, 1, 0, 1, 0] * 2


def prime(_):
    import sympy

    return int(sympy.randprime(10**8, 10**9))


def test_a_generator_of_a_library_gives_other_numbers_in_each_call(scientific):
    primes = [*(scientific.submit(prime, 0).result() for _ in range(6)), *scientific.map(prime, range(20), chunksize=2)]
    assert len(set(primes)) == 26


def hold():
    global HELD, SEEDED
    HELD = [np.random.default_rng(), np.random.RandomState(), np.random.PCG64(), np.random.SeedSequence()]
    SEEDED = np.random.default_rng(1)
    HELD[1].normal()


def draw(_):
    one, legacy, bits, seeds = HELD
    return (
        one.random(),
        one.spawn(1)[0].random(),
        legacy.normal(),
        bits.random_raw(),
        seeds.spawn(1)[0].generate_state(1, "u8")[0],
    )


def test_generators_of_numpy_in_an_image_get_a_seed_for_each_call(scientific):
    with type(scientific)(python="scientific", cpus=1, initializer=hold) as swarm:
        assert len({number for numbers in swarm.map(draw, range(6), chunksize=1) for number in numbers}) == 30
        with pytest.raises(DifferenceWarning, match="SEEDED` has a random generator"):
            swarm.submit(lambda: SEEDED.random()).result()


def test_filters_apply_to_a_warning_without_a_module(scientific):
    with pytest.warns(UserWarning, match="again"):
        warnings.filterwarnings("ignore", module="other")
        scientific.submit(warnings.warn_explicit, "again", UserWarning, "/some/file.py", 1).result()


def epoch():
    return (pd.to_datetime(pd.Series(["2024-01-01"])).astype("int64") // 10**9).tolist()


def test_another_version_of_pandas_is_reported(scientific, monkeypatch):
    monkeypatch.setattr("essaim._notices._version", {"pandas": "2.3.0"}.get)
    for _ in range(2):
        with pytest.raises(DifferenceWarning, match=r"pandas has version 2\.3\.0 here, and 3\."):
            scientific.submit(epoch).result()


def fill(out, at):
    out[at] = at + 1


def test_a_writable_memmap_is_reported(scientific, tmp_path):
    out = np.memmap(tmp_path / "out", float, "w+", shape=4)
    for array in [out, np.asarray(out)[1:]]:
        with pytest.warns(DifferenceWarning, match="writable memmap"), pytest.raises(ValueError, match="read-only"):
            with joblib.parallel_config("essaim", swarm=scientific):
                joblib.Parallel(2)(joblib.delayed(fill)(array, at) for at in range(3))
    assert scientific.submit(np.sum, np.memmap(tmp_path / "out", float, "r")).result() == 0


def test_the_date_of_pandas_is_reported(scientific):
    for function in [lambda: pd.Timestamp.now(), lambda: pd.Timestamp("today")]:
        with pytest.raises(DifferenceWarning, match="clock of the sandbox"):
            scientific.submit(function).result()
