"""Tests of the package's source."""

import ast
import graphlib
from pathlib import Path

import essaim

PACKAGE = Path(essaim.__file__).parent


def imported(module):
    """Yields the files of the package's modules that a module imports, also for their types alone."""
    for node in ast.walk(ast.parse(module.read_bytes())):
        if isinstance(node, ast.ImportFrom) and node.level:
            source = module.parents[node.level - 1].joinpath(*(node.module or "").split("."))
            paths = [source / name.name for name in node.names] if source.is_dir() else [source]
            yield from (path.with_suffix(".py") for path in paths)


def test_no_modules_import_each_other_in_a_circle():
    imports = {module: set(imported(module)) for module in PACKAGE.rglob("*.py") if "interpreter" not in module.parts}
    assert PACKAGE / "_dispatcher.py" in imports[PACKAGE / "_session.py"]
    graphlib.TopologicalSorter(imports).prepare()
