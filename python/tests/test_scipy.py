"""Objects of scipy travel: results and sparse arrays as plain data, also from a liar, and search trees as pickles."""

import pytest

np = pytest.importorskip("numpy")
pytest.importorskip("sklearn", reason="optional: pip install scikit-learn")

from scipy import integrate, optimize, signal, sparse, spatial, stats  # noqa: E402
from sklearn import neighbors  # noqa: E402
from test_lies import COLOUR, outcome  # noqa: E402

from essaim import BadResult  # noqa: E402
from essaim._guest import data, records  # noqa: E402

X, Y, Z = np.random.default_rng(0).normal(size=(3, 30))
TABLE = [[9, 3], [4, 8]]
RESULTS = [f"stats.{name}(X)" for name in "describe skewtest kurtosistest normaltest shapiro jarque_bera mode cumfreq".split()]
RESULTS += [
    f"stats.{name}(X, Y)"
    for name in """ttest_ind ttest_rel pearsonr spearmanr kendalltau linregress theilslopes siegelslopes mannwhitneyu wilcoxon
    ranksums kruskal f_oneway levene bartlett fligner ansari mood median_test ks_2samp brunnermunzel epps_singleton_2samp
    cramervonmises_2samp alexandergovern tukey_hsd logrank binned_statistic mstats.ttest_ind mstats.kruskal""".split()
]
RESULTS += [f"stats.{name}(TABLE)" for name in "chi2_contingency fisher_exact barnard_exact contingency.odds_ratio".split()]
RESULTS += [
    "stats.binomtest(3, 9)",
    "stats.chisquare([3, 9])",
    "stats.friedmanchisquare(X, Y, Z)",
    "stats.quantile_test(X).confidence_interval()",
    "stats.bootstrap([X], np.mean, n_resamples=99, rng=1)",
    "stats.permutation_test([X[:4]], np.mean, permutation_type='samples')",
    "optimize.minimize(lambda x: x @ x + 1, X[:2])",
    "optimize.minimize(lambda x: x @ x + 1, X[:2], method='L-BFGS-B')",
    "optimize.minimize(lambda x: x @ x + 1, X[:2], method='SLSQP').fun",
    "optimize.linprog([1, 2], [[-1, -1]], [-3])",
    "optimize.least_squares(lambda x: x - 1, X[:2])",
    "optimize.root_scalar(np.sin, bracket=[3, 4])",
    "integrate.solve_ivp(lambda t, y: -y, [0, 1], [1])",
    "integrate.solve_ivp(lambda t, y: -y, [0, 1], [1], 'LSODA').y",
]


def evaluate(expression):
    return eval(expression, dict(np=np, stats=stats, optimize=optimize, integrate=integrate, X=X, Y=Y, Z=Z, TABLE=TABLE))


def assert_close(there, here):
    """Compares the types, and the public fields that this version of scipy has."""
    if f"{type(here).__module__}:{type(here).__name__}" in records.CLASSES:
        assert type(there) is type(here) and repr(there)
        for name in [*getattr(here, "_fields", ()), *(here if isinstance(here, dict) else getattr(here, "__dict__", ()))]:
            if not name.startswith("_"):
                assert_close(getattr(there, name), getattr(here, name))
        if callable(getattr(here, "confidence_interval", None)):
            assert_close(there.confidence_interval(), here.confidence_interval())
    elif isinstance(here, optimize.LbfgsInvHessProduct):
        assert_close(there.todense(), here.todense())
    elif isinstance(here, str) or here is None:
        assert there == here
    else:
        np.testing.assert_allclose(there, here, rtol=1e-5, atol=1e-6)


@pytest.mark.parametrize("allow_pickle", [False, True])
def test_results_travel(scientific, allow_pickle):
    results = scientific.options(allow_pickle=allow_pickle).map(evaluate, RESULTS)
    for expression, there in zip(RESULTS, results, strict=True):
        print(expression)
        assert_close(there, evaluate(expression))


def test_sparse_arrays_travel(scientific):
    dense = np.array([[0, 2, 0, 0], [3, 0, 0, 4]])
    kinds = [f"{form}_{flavor}" for form in "bsr coo csc csr dia dok lil".split() for flavor in ["array", "matrix"]]
    sent = [getattr(sparse, kind)(content) for kind in kinds for content in [dense, dense * 1j, dense > 9, dense[:0]]]
    sent += [kind(dense[1]) for kind in [sparse.coo_array, sparse.csr_array, sparse.dok_array]]
    sent += [sparse.coo_array(dense.reshape(2, 2, 2)), sparse.bsr_array(dense, blocksize=(2, 2))]
    sent += [sparse.dia_array((dense, [1, 9]), shape=(4, 4))]
    for here, there in zip(sent, scientific.options(allow_pickle=False).map(lambda one: one.copy(), sent), strict=True):
        assert (type(there), there.dtype, there.toarray().tolist()) == (type(here), here.dtype, here.toarray().tolist())


def test_scipy_takes_and_multiplies_indices(scientific):
    def compute():
        counts = sparse.csc_array(np.diag(np.array([1, 50_000], np.intp)))
        widths = [
            signal.peak_widths([0, 2, 0], [1], 0.5, bases)[0] for bases in [None, (np.array([2.0]), *np.array([[0], [2]]))]
        ]
        return [
            one.tolist()
            for one in [(counts @ counts).toarray(), counts.toarray(), sparse.csgraph.reverse_cuthill_mckee(counts), *widths]
        ]

    assert scientific.submit(compute).result() == compute()


def made_up(name, *parts):
    buffers = []
    return outcome([name, *(data.encode(part, buffers) for part in parts)], *map(bytes, buffers))


def ints(*lists):
    return [np.array(items, "i8") for items in lists]


ONE, NONE, RESULT = np.ones(1), np.ones(0), "scipy.optimize._optimize:OptimizeResult"


def test_honest_parts_are_read():
    assert made_up("sparse", "csr_array", [2, 2], ONE, ints([1], [0, 1, 1])).value.toarray().tolist() == [[0, 1], [0, 0]]
    assert made_up("sparse", "coo_array", [10**12, 10**12], ONE, ints([1], [0])).value.nnz == 1
    assert made_up("keyed_sparse", "dok_array", [10**12, 10**12], ONE, {(1, 0): None}).value[1, 0] == 1
    assert made_up("record", RESULT, (), {"x": 1}).value.x == 1


@pytest.mark.parametrize(
    "parts",
    [
        ("sparse", "csr_array", [2, 2], ONE, ints([2], [0, 1, 1])),
        ("sparse", "csr_array", [2, 2], ONE, ints([-1], [0, 1, 1])),
        ("sparse", "csr_array", [2, 2], ONE, ints([2**32], [0, 1, 1])),
        ("sparse", "csr_array", [2, 2], NONE, ints([], [0, 10**6, 0])),
        ("sparse", "csr_array", [3, 2], ONE, ints([0], [0, 1, 0, 1])),
        ("sparse", "csr_array", [2, 2], ONE, [np.array([np.nan]), *ints([0, 1, 1])]),
        ("sparse", "csr_array", [2, 2], np.array([None]), ints([0], [0, 1, 1])),
        ("sparse", "csr_array", [10**10, 2], ONE, ints([0], [0, 1])),
        ("sparse", "csc_array", [1, 2], ONE, ints([1], [0, 1, 1])),
        ("sparse", "lil_array", [2, 2], ONE, ints([2], [0, 1, 1])),
        ("sparse", "bsr_array", [2, 2], np.ones((1, 2, 2)), ints([1], [0, 1])),
        ("sparse", "bsr_array", [3, 3], np.ones((1, 2, 2)), ints([0], [0, 1])),
        ("sparse", "bsr_array", [2**20, 2**20], np.ones((0, 2**20, 2**20)), ints([], [0, 0])),
        ("sparse", "coo_array", [2, 2], ONE, ints([0], [2])),
        ("sparse", "coo_array", [2, 2], ONE, ints([0])),
        ("sparse", "dia_array", [2, 2], np.ones((1, 2)), ints([-(2**31)])),
        ("sparse", "dia_array", [2**31 - 1, 2**31 - 1], np.ones((1, 2)), ints([2**30])),
        ("sparse", "dok_array", [2, 2], ONE, ints([0], [0])),
        ("sparse", "load_npz", [2, 2], ONE, ints([0], [0])),
        ("keyed_sparse", "dok_array", [2, 2], ONE, {(0, 2): None}),
        ("keyed_sparse", "dok_array", [2, 2], ONE, {range(2): None}),
        ("record", "subprocess:Popen", (), {}),
        ("record", "scipy._lib._ccallback:LowLevelCallable", (), {}),
        ("record", RESULT, (), {"__array_interface__": {}}),
        ("record", RESULT, (), {"x": range(10**9)}),
        ("record", "scipy.stats._stats_py:TtestResult", (1,), {}),
        ("record", "scipy.stats._stats_py:TtestResult", (1, 2), {"confidence_interval": 1}),
        ("inverse_hessian", np.ones((10**8, 0)), np.ones((10**8, 0))),
    ],
    ids=lambda parts: " ".join(str(parts).split())[:70],
)
def test_made_up_parts_are_an_error(parts):
    assert type(made_up(*parts).error) is BadResult


def test_nothing_computes_with_a_sparse_array_while_it_is_read():
    buffers = []
    parts = [data.encode(part, buffers) for part in ["coo_array", [2**31, 2**31], ONE, ints([0], [0])]]
    assert "wrong place" in str(outcome(["member", COLOUR, ["tuple", ["sparse", *parts]]], *map(bytes, buffers)).error)


POINTS = np.random.default_rng(0).normal(size=(200, 3))


@pytest.mark.parametrize("kind", [spatial.KDTree, spatial.cKDTree, neighbors.KDTree, neighbors.BallTree])
def test_search_trees_travel_only_to_the_calls(scientific, kind):
    def query(tree):
        return tree.query(POINTS + 0.1, 3)[1].tolist()

    assert scientific.submit(query, kind(POINTS)).result() == query(kind(POINTS))
    with pytest.raises(BadResult, match=f"{kind.__name__}`, which can travel only as a pickle"):
        scientific.submit(kind, POINTS).result()


def test_fitted_neighbors_travel(scientific):
    labels = POINTS[:, 0] > 0
    here = neighbors.KNeighborsClassifier().fit(POINTS, labels)
    assert (scientific.submit(here.predict, POINTS).result() == here.predict(POINTS)).all()


LEGACY = {"binomial": [9, 0.5], "hypergeometric": [9, 7, 5], "multinomial": [9, [0.5, 0.5]], "negative_binomial": [9, 0.5]}
LEGACY |= {"chisquare": [3], "geometric": [0.5], "logseries": [0.5], "poisson": [9], "zipf": [3], "choice": [9]}
FURTHER = {"multinomial": [9, [0.5, 0.5]], "multivariate_hypergeom": [[9, 7], 5], "random_table": [[3, 4], [5, 2]]}
FURTHER |= {"wishart": [3, 2], "invwishart": [3, 2], "dirichlet": [[1, 2]], "ortho_group": [2], "poisson_binom": [[0.1, 0.6]]}


def drawn(kind, name, args):
    """Returns a draw of each generator of numpy, and one for arguments that are arrays of the default integer."""
    arrays = [np.array([one, one]) if type(one) is int and name in LEGACY.keys() - FURTHER.keys() else one for one in args]
    found = []
    for given in [args, arrays]:
        for generator in [np.random.RandomState(1), np.random.default_rng(1)]:
            draw = getattr(generator, name) if kind == "numpy" else getattr(stats, name)(*given).rvs
            found.append(draw(*given, size=2) if kind == "numpy" else draw(size=2, random_state=generator))
    return found


def test_every_distribution_draws(scientific):
    from scipy.stats._distr_params import distcont, distdiscrete

    # These need seconds for each number.
    slow = {"geninvgauss", "ksone", "kstwo", "levy_stable", "studentized_range"}
    cases = [("numpy", *case) for case in LEGACY.items()]
    cases += [("scipy", *case) for case in [*distdiscrete, *FURTHER.items()] if isinstance(case[0], str)]
    # Versions of scipy draw some continuous numbers in other ways.
    exact = len(cases)
    cases += [("scipy", name, args) for name, args in distcont if name not in slow]
    results = list(scientific.starmap(drawn, cases, return_exceptions=True))
    assert [(case[1], there) for case, there in zip(cases, results) if isinstance(there, Exception)] == []
    for case, there in zip(cases[:exact], results):
        for one, here in zip(there, drawn(*case)):
            np.testing.assert_allclose(one, here, err_msg=case[1])
            assert np.asarray(one).dtype == np.asarray(here).dtype, case
