"""Runs the libraries' own tests in the scientific interpreter, and prints the outcome of each.

    pip install --no-deps --only-binary :all: --python-version 3.13 --target wheels numpy==2.5.2 pandas==3.0.6 scipy==1.18.1
    python upstream.py wheels 100 'pandas/tests/reshape/**/test_*.py' > outcomes.txt

The number is the maximum of tests per file. Some fail in every sandbox, or assume that the default integer is `np.intp`. So
compare the outcomes before and after a change. For those of the unchanged interpreter, remove the calls of
`widen_default_integer` and of `integers.install`.
"""

import importlib
import io
import os
import secrets
import sys
import warnings
import zipfile
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from essaim import DifferenceWarning, Swarm


class Recorder:
    """Plugin for pytest that runs at most `limit` tests, evenly spread, and keeps their outcomes."""

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self.outcomes: dict[str, str] = {}

    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        quick = [item for item in items if not any("slow" in mark.name for mark in item.iter_markers())]
        items[:] = quick[:: len(quick) // self.limit + 1]

    def pytest_runtest_logreport(self, report: Any) -> None:
        if report.failed or report.skipped or getattr(report, "when", None) == "call":
            self.outcomes[report.nodeid] = f"{report.outcome}\t{report.longreprtext[-700:] if report.failed else ''!r}"

    pytest_collectreport = pytest_runtest_logreport


def run(file: str, limit: int) -> dict[str, str]:
    zipfile.ZipFile("tests.zip").extractall("/tmp/tests")
    os.chdir("/tmp/tests")
    # These modules have machine code. The tests that need hypothesis or plots are skipped.
    stub = mock.MagicMock(given=lambda *args, **kwargs: pytest.mark.skip, settings=mock.MagicMock(return_value=lambda f: f))
    stub.rational = stub.rational2 = float
    for name in ["", ".strategies", ".extra", ".extra.numpy", ".extra.dateutil", ".extra.pytz"]:
        sys.modules[f"hypothesis{name}"] = stub
    for name in ["multiarray", "operand_flag", "rational", "umath"]:
        sys.modules[f"numpy._core._{name}_tests"] = stub
    sys.modules["matplotlib"] = None  # type: ignore[assignment]
    for folder in reversed(Path(file[: file.index("/tests/") + 6]).parents[:-1]):
        importlib.import_module(".".join(folder.parts)).__path__.append(str(folder.absolute()))
    recorder, sys.stdout = Recorder(limit), io.StringIO()
    pytest.main([file, *"--assert=plain --capture=sys --tb=native -p no:faulthandler -p no:cacheprovider".split()], [recorder])
    return recorder.outcomes or {file: f"lost\t{sys.stdout.getvalue()[-700:]!r}"}


def archive(root: Path, file: Path) -> bytes:
    """Returns the files in the folder of a test, and the helpers of all tests of its package."""
    tests = Path(*file.parts[: file.parts.index("tests") + 1])
    paths = {path for path in (root / tests).rglob("*.py") if not path.name.startswith("test_")}
    with zipfile.ZipFile(data := io.BytesIO(), "w") as to:
        for path in {*paths, *(root / file.parent).glob("*.py"), root / file.parts[0] / "conftest.py"}:
            to.write(path, path.relative_to(root))
        for name in {f"{folder}/__init__.py" for folder in file.parents[:-1]} - set(to.namelist()):
            to.writestr(name, "")
    return data.getvalue()


def main(root: Path, limit: int, patterns: list[str]) -> None:
    # The tests read the clock, and their outcomes count all the same.
    warnings.simplefilter("default", DifferenceWarning)
    with Swarm(secrets.token_hex(8), public=True, python="scientific", cpus=1, memory="3GiB", timeout=120, retries=0) as swarm:
        for file in sorted(path.relative_to(root) for pattern in patterns for path in root.glob(pattern)):
            # A module among the arguments becomes part of the image.
            library = importlib.import_module(".".join(file.parts[: file.parts.index("tests")]))
            future = swarm.options(data={"tests.zip": archive(root, file)}).submit(
                lambda *args: run(*args[:2]), str(file), limit, library
            )
            outcomes = {str(file): f"lost\t{future.exception()!r}"} if future.exception() else future.result()
            print("\n".join(f"{name}\t{outcome}" for name, outcome in outcomes.items()), flush=True)


if __name__ == "__main__":
    main(Path(sys.argv[1]), int(sys.argv[2]), sys.argv[3:])
