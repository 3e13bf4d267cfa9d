"""Property test: numpy's integers have the same types and values in the sandbox as on this 64-bit machine.

Each expression runs on both sides, with random operands of each type. Its operands are `a` (an array), `m` (a matrix), `n`
(a number), `items` (a list) and `k` (small counts).
"""

import importlib
import random
import warnings

import pytest

from essaim import DifferenceWarning

np = pytest.importorskip("numpy")

KINDS = "bool int8 uint8 int16 uint16 int32 uint32 int64 uint64 float64".split()
CREATION = """
np.array(items); np.array(n); np.array(-1); np.array([items, items]); np.array([True, n]); np.asarray(items)
np.asanyarray(items); np.ascontiguousarray(items); np.asfortranarray(items); np.copy(items); np.atleast_2d(n)
np.array(items, int); np.array(items, "int"); np.arange(k[0] + 100_000); np.arange(n, n + 5); np.arange(5, dtype=int)
np.linspace(0, n, 3, dtype=int); np.full(3, n); np.full_like(items, n); np.zeros(3, int); np.ones(3, np.int_)
np.ones(3, np.uint); np.zeros_like(items); np.ones_like(a, int); np.empty(0, int); np.empty_like(items)[:0]
np.eye(2, dtype=int); np.identity(2, int); np.tri(2, dtype=int); np.diag(items); np.diagflat(items); np.tril([items])
np.triu([items]); np.vander(k, 20); np.fromiter(items, int); np.fromstring("1 2", int, sep=" "); np.frombuffer(bytes(8), int)
np.fromfunction(lambda i: i, [3], dtype=int); np.loadtxt(["1 2"], int); np.genfromtxt(["1 2"], None); np.meshgrid(items, k)
np.mgrid[:3, :2]; np.ogrid[:3, :2]; np.r_[1:4, n]; np.c_[items, items]; np.indices([2, 2]); np.ix_(k, k)
np.concatenate([items, a]); np.stack([items]); np.hstack([n, items]); np.block([n, n]); np.append(items, n)
np.insert(items, 0, 1); np.tile(n, 2); np.repeat(a, k); a.repeat(k); np.pad(items, 1); np.resize(items, 3)
np.broadcast_to(n, [2]); np.ma.array(items); a.astype(int); np.int_(n); np.dtype(int).itemsize; np.iinfo(int).max
np.result_type(int, a).name; np.result_type(n).name; np.where(a, n, 0); np.select([a > 0], [n]); np.choose(k % 2, [n, 1])
(a > 0) * n * n; (a > 0) + n; np.add(n, n); np.multiply(n, n); np.abs(n); np.power(10, 12); np.left_shift(1, 40)
np.maximum(n, 1); np.clip(items, 0, n); np.lcm(n, 7); np.outer(items, items)
"""
REDUCTIONS = """sum prod cumsum cumprod nansum nanprod nancumsum nancumprod min max nanmin nanmax ptp any all mean median
argmax argmin nanargmax nanargmin count_nonzero sort""".split()
BINARY = """add subtract multiply power floor_divide remainder fmod divmod left_shift right_shift bitwise_and bitwise_or
bitwise_xor gcd lcm maximum minimum fmax less equal""".split()
OTHERS = """
a.sum(); a.prod(); a.cumsum(); a.cumprod(); m.trace(); np.trace(m); m.sum(0, keepdims=True); a.sum(dtype=int); a.argmax()
m.argmin(0); np.add.reduce(a); np.multiply.reduce(a); np.add.accumulate(a); np.multiply.accumulate(a)
np.add.reduceat(a, k % len(a)); np.cumulative_sum(a); np.cumulative_prod(a); np.ma.array(a).sum(); np.dot(items, items)
np.inner(items, k); np.einsum("i,i", items, k); np.diff(items); np.convolve(items, k); np.polyval(k, n)
np.cross(items[:3], k[:3]); np.kron(items, k); np.linalg.matrix_power([[n]], 2); np.argsort(a, kind="stable")
a.argsort(kind="stable"); np.argpartition(items, 0)[0:0]; np.lexsort([a]); np.nonzero(m); a.nonzero(); np.flatnonzero(a)
np.argwhere(m); np.where(a); np.searchsorted(np.sort(a), a); np.sort(a).searchsorted(1); np.digitize(k, [1, 2]); np.bincount(k)
np.histogram(k, 3); np.unique(a, return_index=True, return_inverse=True, return_counts=True); np.unique(a); np.unique_counts(a)
np.unique_inverse(a); np.unique_all(a); np.intersect1d(k, k, return_indices=True); np.triu_indices(3); np.tril_indices(3)
np.triu_indices_from(m); np.diag_indices(3); np.mask_indices(3, np.triu); np.unravel_index(k, [3, 3])
np.ravel_multi_index([k, k], [5, 5]); np.take(a, k % len(a)); a[k % len(a)]; np.delete(a, k[:1] % 2); np.roll(a, k[0])
np.put(a, k % 2, 1); np.take_along_axis(a, k % len(a), 0); np.compress(k, a); np.strings.str_len(["ab"])
np.strings.find(["ab"], "b"); np.char.count(["ab"], "b"); np.random.seed(1) or np.random.randint(10**6, size=5)
np.random.RandomState(1).randint(2**40, size=5); np.random.RandomState(1).randint(9); np.random.RandomState(1).permutation(5)
np.random.RandomState(1).choice(100, 5); np.random.RandomState(1).choice(a, 5); np.random.RandomState(1).poisson(9, 5)
np.random.RandomState(1).binomial(9, 0.5, 5); np.random.RandomState(1).multinomial(9, [0.5, 0.5])
np.random.default_rng(1).integers(10**6, size=5); np.random.default_rng(1).permutation(5)
np.random.default_rng(1).choice(100, 5); np.searchsorted(a, a, sorter=np.argsort(a)); np.partition(a, np.arange(len(a)))
np.argpartition(items, np.arange(len(a))); np.insert(a, k % 2, 1); np.split(a, k[:1]); np.add.at(a, k % 2, a); a.take(k % 2)
"""
EXPRESSIONS = [one.strip() for one in (CREATION + OTHERS).replace("\n", ";").split(";") if one.strip()]
EXPRESSIONS += [f"np.{name}({operands})" for name in REDUCTIONS for operands in ["a", "items", "m, axis=0"]]
EXPRESSIONS += [f"np.{name}({operands})" for name in BINARY for operands in ["n, 7", "a > 0, 31", "k, 20", "items, k + 1"]]
EXPRESSIONS += [f"np.{name}(n)" for name in "negative positive square sign invert absolute conjugate rint".split()]


def operands(seed):
    """Returns operands. Their sums and products often exceed 32 bits."""
    draw, kind = random.Random(seed), KINDS[seed % len(KINDS)]
    low, high = (0, 1) if kind == "bool" else (-99, 99) if kind == "float64" else (np.iinfo(kind).min, np.iinfo(kind).max)
    # Means are rounded in an order that depends on the processor.
    low, high = max(low, -(2**40)), min(high, 2**40)
    length = draw.randint(3, 5) if kind == "float64" else draw.choice([3, 4, 30])
    a = np.array([draw.choice([0, high, draw.randint(low, high), draw.randint(low, high)]) for _ in range(length)], kind)
    items = [draw.randint(-(2**30), 2**30) for _ in range(length)]
    counts = np.array([draw.randrange(5) for _ in range(length)])
    return {"a": a, "m": np.stack([a, a[::-1]]), "n": draw.randint(2**16, 2**31 - 1), "items": items, "k": counts}


def described(value):
    if isinstance(value, (tuple, list)):
        return [described(part) for part in value]
    return (value.dtype.name, value.tolist()) if isinstance(value, (np.ndarray, np.generic)) else repr(value)


def evaluate(values):
    results = {}
    for expression in EXPRESSIONS:
        try:
            with warnings.catch_warnings():
                warnings.simplefilter("ignore")
                results[expression] = described(eval(expression, {"np": np, **values, "a": values["a"].copy()}))
        except Exception as error:
            results[expression] = f"raises {type(error).__name__}"
    return results


def test_a_sum_beyond_32_bits_is_right(scientific):
    assert scientific.submit(lambda: int(np.arange(100_000).sum())).result() == 4_999_950_000


def test_creation_reduction_and_indices_are_the_same_as_here(scientific):
    cases, differences, worked = [operands(seed) for seed in range(100)], {}, set()
    for values, there in zip(cases, scientific.map(evaluate, cases), strict=True):
        for expression, here in evaluate(values).items():
            if not str(here).startswith("raises"):
                worked.add(expression)
            if there[expression] != here:
                differences.setdefault(expression, f"{values['a'].dtype}: {there[expression]!s:.70} instead of {here!s:.70}")
    assert not differences, "\n".join(f"{expression}: {text}" for expression, text in differences.items())
    assert worked == set(EXPRESSIONS), "an expression that always fails shows nothing"


# Expressions with `i`, an array of indices from a library, `j`, its last item, and `s`, a column of them.
ARITHMETIC = """
i * 10**5; 10**5 * i; i * i; i**2; i << 20; i + (2**31 - 9); -(2**31) - i; i * 2**40; i * np.int32(10**5); i // 1 * i
i % 2**20 * i; (i & 0xFFFFFFFF) * i; divmod(i, 1)[0] * i; -i * i; i.astype("i4") * i; np.square(i); np.lcm(i, 99_991)
i @ i; i.dot(i); np.inner(i, i); np.vdot(i, i); np.convolve(i, i); np.outer(i, i); np.multiply.outer(i, i)
np.einsum("i,i", i, i); np.vecdot(i, i); np.multiply(i, i, out=np.zeros(len(i), int)); np.ma.array(i) * i; i * 0.5; i + 1
i; j; j * j; j**3; 2 ** (j % 7 + 40); j << 20; j + (2**31 - 9); -(2**31) - j; j * i; i.max() * j; [0] * (j % 7); s * s
(s * 10**5).sum(); s.to_numpy() * 10**5; i.astype("i4") * 10**5; i.astype(np.int32) ** 2; i.astype("int32")
s.dtype.itemsize; s.to_frame().assign(b=i.astype("i4")).copy().b; s.groupby(i * 0).cumprod(); s.mask(s > 0, 2**40)
"""


def arithmetic(source):
    import pandas as pd

    i = eval(source, {"np": np, "pd": pd, "values": np.arange(50_000), "module": importlib.import_module})[-3:]
    expressions = [one.strip() for one in ARITHMETIC.replace("\n", ";").split(";") if one.strip()]
    return {one: np.asarray(eval(one, {"np": np, "i": i, "j": i[-1], "s": pd.Series(i)})) for one in expressions}


@pytest.mark.parametrize(
    "source",
    [
        "values.astype(np.intp)",
        "pd.factorize(values)[0]",
        "pd.Index(values).get_indexer(values)",
        "module('sklearn.preprocessing').LabelEncoder().fit_transform(values)",
        "module('scipy.spatial').KDTree(values[:, None]).query(values[-3:, None])[1]",
    ],
)
def test_indices_of_libraries_compute_and_arrive_with_64_bits(scientific, source):
    there = scientific.submit(arithmetic, source).result()
    assert {one: described(there[one]) for one in there} == {one: described(here) for one, here in arithmetic(source).items()}


def test_indices_that_would_overflow_in_place_raise(scientific):
    def scaled(factor):
        indices = np.arange(50_000, dtype=np.intp)
        indices *= factor
        return indices[-1]

    assert scientific.submit(scaled, 2).result() == 99_998
    with pytest.raises(OverflowError, match="32 bits in the sandbox"):
        scientific.submit(scaled, 100_000).result()


def test_counts_do_not_overflow_inside_a_library(scientific):
    def pvalues():
        from scipy.stats import mstats

        samples = np.random.default_rng(0).normal(size=(200_000, 2))
        return np.hstack(
            [test(one).pvalue for test in [mstats.skewtest, mstats.kurtosistest] for one in [samples, samples[:, 0]]]
        )

    assert scientific.submit(pvalues).result().tolist() == pytest.approx(pvalues().tolist())


def test_the_legacy_generator_draws_large_numbers_or_fails(scientific):
    def draw():
        generator = np.random.RandomState(1)
        return [generator.geometric(*args) for args in [(1e-10, 2), (1e-10,), ([1e-10, 0.1, 0.9], (2, 3)), (0.5, 3)]]

    assert described(scientific.submit(draw).result()) == described(draw())
    for name, *args in [("zipf", 1.1), ("negative_binomial", 1, 1e-9), ("logseries", 1 - 1e-12)]:
        with pytest.raises(DifferenceWarning, match=f"`{name}` draws no numbers above"):
            scientific.submit(lambda: getattr(np.random.RandomState(1), name)(*args)).result()
