"""Results of scipy's tests, fits and solvers as plain data.

The public functions below `reduce` get their arguments from peers. They build only the classes that are listed here, which
store numbers and act on them only when the user calls a method.
"""

import importlib
from typing import Any

_NAMES = {
    "integrate._ivp.ivp": "OdeResult",
    "integrate._quadrature": "QMCQuadResult",
    "optimize._optimize": "OptimizeResult",
    "optimize._zeros_py": "RootResults",
    "stats._binned_statistic": "BinnedStatistic2dResult BinnedStatisticResult BinnedStatisticddResult",
    "stats._binomtest": "BinomTestResult",
    "stats._common": "ConfidenceInterval",
    "stats._crosstab": "CrosstabResult",
    "stats._hypotests": """BarnardExactResult BoschlooExactResult CramerVonMisesResult Epps_Singleton_2sampResult SomersDResult
        TukeyHSDResult""",
    "stats._mannwhitneyu": "MannwhitneyuResult",
    "stats._morestats": """Anderson_ksampResult AnsariResult BartlettResult FlignerResult LeveneResult Mean MedianTestResult
        ShapiroResult Std_dev Variance WilcoxonResult""",
    "stats._mstats_basic": """BrunnerMunzelResult DescribeResult F_onewayResult FriedmanchisquareResult KruskalResult
        KurtosistestResult MannwhitneyuResult ModeResult NormaltestResult PointbiserialrResult SenSeasonalSlopesResult
        SkewtestResult Ttest_1sampResult Ttest_indResult Ttest_relResult""",
    "stats._multicomp": "DunnettResult",
    "stats._odds_ratio": "OddsRatioResult",
    "stats._page_trend_test": "PageTrendTestResult",
    "stats._relative_risk": "RelativeRiskResult",
    "stats._resampling": "BootstrapResult MonteCarloTestResult PermutationTestResult PowerResult",
    "stats._stats_mstats_common": "SiegelslopesResult TheilslopesResult",
    "stats._stats_py": """AlexanderGovernResult BrunnerMunzelResult ConfidenceInterval CumfreqResult DescribeResult
        F_onewayResult FriedmanchisquareResult KruskalResult KstestResult KurtosistestResult LinregressResult ModeResult
        NormaltestResult PearsonRResult Power_divergenceResult QuantileTestResult RanksumsResult RelfreqResult
        SigmaclipResult SignificanceResult SkewtestResult TtestResult Ttest_indResult""",
    "stats._survival": "LogRankResult",
    "stats.contingency": "Chi2ContingencyResult",
}
CLASSES = frozenset(f"scipy.{module}:{name}" for module, names in _NAMES.items() for name in names.split())


def reduce(value: Any) -> Any:
    """Returns how pickle builds a result, or `NotImplemented` for other objects of scipy."""
    name = f"{type(value).__module__}:{type(value).__name__}"
    if name == "scipy.optimize._lbfgsb_py:LbfgsInvHessProduct":
        return inverse_hessian, (value.sk, value.yk)
    if name not in CLASSES:
        return NotImplemented
    fields = dict(value if isinstance(value, dict) else getattr(value, "__dict__", {}))
    # This is a module, which stands for numpy.
    if "_xp" in fields:
        fields["_xp"] = None
    return record, (name, tuple(value) if isinstance(value, tuple) else (), fields)


def record(name: str, items: tuple[Any, ...], fields: dict[Any, Any]) -> Any:
    """Builds a result without its constructor. `items` is the content of a named tuple."""
    import numpy as np

    if name not in CLASSES:
        raise ValueError("the class is no result of scipy")
    module, _, name = name.partition(":")
    kind = getattr(importlib.import_module(module), name)
    if len(items) != len(getattr(kind, "_fields", ())):
        raise ValueError(f"a {name} has another length")
    # The keys of an `OptimizeResult` are attributes, too. numpy would follow an `__array_interface__` to any address.
    if any(type(key) is not str or key.startswith("__") or callable(getattr(kind, key, None)) for key in fields):
        raise ValueError(f"a field of a {name} has a reserved name")
    if "_xp" in fields:
        fields["_xp"] = importlib.import_module("scipy._lib._array_api").array_namespace(np.empty(0))
    made = tuple.__new__(kind, items) if issubclass(kind, tuple) else kind.__new__(kind)
    if fields:
        (made if isinstance(made, dict) else vars(made)).update(fields)
    return made


def inverse_hessian(steps: Any, gradients: Any) -> Any:
    """Builds the `hess_inv` of the method L-BFGS-B."""
    from scipy.optimize import LbfgsInvHessProduct

    # scipy allocates a number per row, also if the rows are empty.
    if steps.dtype.kind != "f" or gradients.dtype.kind != "f" or len(steps) > steps.size:
        raise ValueError("the parts of an inverse Hessian are not valid")
    return LbfgsInvHessProduct(steps, gradients)
