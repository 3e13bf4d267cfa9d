"""numpy, pandas and scikit-learn compute in the sandbox what they compute here."""

import pytest

np = pytest.importorskip("numpy")
pd = pytest.importorskip("pandas")
pytest.importorskip("sklearn", reason="optional: pip install scikit-learn")

import joblib  # noqa: E402
from sklearn import datasets, linear_model, model_selection, pipeline, preprocessing, svm  # noqa: E402

ARRAYS = [
    np.arange(24).reshape(2, 3, 4),
    np.asfortranarray(np.linspace(0, 1, 5_000).reshape(50, 100)),
    np.arange(10_000, dtype=">u2")[::3],
    np.array([]),
    np.array(3 + 1j),
    np.array(["a", "é"]),
    np.array(["a", None, [1]], dtype=object),
    np.array([(1, 2.0)], dtype=[("a", "i1"), ("b", "f8")]),
    np.arange(1_000).astype("datetime64[D]"),
    np.ma.array([1, 2], mask=[0, 1], fill_value=7),
    np.float32(0.1),
    np.int64(2**40),
    np.str_(""),
]


def test_arrays_travel_there_and_back(scientific):
    for sent, back in zip(ARRAYS, scientific.map(lambda array: array, ARRAYS), strict=True):
        assert (type(back), back.dtype, back.shape, back.flags.f_contiguous or back.ndim < 2) == (
            *(type(sent), sent.dtype, sent.shape, sent.flags.f_contiguous or sent.ndim < 2),
        )
        assert back.tolist() == sent.tolist() and np.ma.filled(back).tolist() == np.ma.filled(sent).tolist()
        assert np.isscalar(back) or back.flags.writeable


def test_tables_travel_as_columns(scientific):
    times = pd.date_range("2020-03-28", periods=3, tz="Europe/Paris")
    columns = {
        "number": [1, 2, 3],
        "text": ["a", None, "c"],
        "mixed": [1, "a", None],
        "missing": pd.array([1, None, 3], "Int64"),
        "kind": pd.Categorical(["x", "y", "x"], ordered=True),
        "time": times,
        "span": pd.to_timedelta([1, 2, None], "s"),
        "month": pd.period_range("2020-01", periods=3, freq="M"),
        "bin": pd.cut([1, 2, 3], 2),
    }
    table = pd.DataFrame(columns)
    for sent in [table, table.set_index(["kind", "number"]), table[[]], table[:0], table[["number"]].set_axis(times)]:
        pd.testing.assert_frame_equal(scientific.submit(lambda table: table, sent).result(), sent)

    def means(table):
        return table.groupby("kind").number.mean()

    pd.testing.assert_series_equal(scientific.submit(means, table).result(), means(table))


def test_random_numbers_of_numpy_follow_the_seed(scientific):
    def draw(_):
        return np.random.rand(), np.random.default_rng().random()

    first = list(scientific.map(draw, range(20), seed=1, chunksize=1))
    assert first == list(scientific.map(draw, range(20), seed=1, chunksize=20))
    numbers = np.ravel([first, list(scientific.map(draw, range(20)))])
    assert len(set(numbers)) == 80
    generator = np.random.default_rng(5)
    number, used = scientific.submit(lambda generator: (generator.integers(2**50), generator), generator).result()
    assert (number, used.random(), used.spawn(1)[0].random()) == (
        generator.integers(2**50),
        generator.random(),
        generator.spawn(1)[0].random(),
    )


def test_scikit_learn_draws_the_same_samples(scientific):
    def draw():
        return list(model_selection.ParameterSampler({"a": range(1_000)}, 5, random_state=0))

    assert scientific.submit(draw).result() == draw()


def test_scikit_learn_has_the_same_scores_on_the_backend(scientific):
    features, labels = datasets.load_digits(return_X_y=True)
    features, labels = features[:500], labels[:500]

    def scores(n_jobs):
        search = model_selection.GridSearchCV(svm.SVC(), {"C": [0.1, 1, 10], "gamma": [1e-3, 1e-4]}, n_jobs=n_jobs)
        model = pipeline.make_pipeline(preprocessing.StandardScaler(), linear_model.LogisticRegression())
        return (
            search.fit(features, labels).cv_results_["mean_test_score"].tolist(),
            model_selection.cross_val_score(model, features, labels, n_jobs=n_jobs).tolist(),
        )

    executor = scientific.options()
    with joblib.parallel_config("essaim", swarm=executor):
        there = scores(-1)
    assert next(executor._calls) > 3, "the calls have run in this process"
    assert there == scores(1)
