"""Registers the backend for joblib when joblib is imported. Importing joblib for this would also import numpy."""

from __future__ import annotations

import importlib
import importlib.machinery
import sys


class _Finder:
    """Finder that lets the import of joblib end with that of the backend."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> importlib.machinery.ModuleSpec | None:
        spec = importlib.machinery.PathFinder.find_spec(name) if name == "joblib" else None
        if spec and isinstance(spec.loader, importlib.machinery.SourceFileLoader):
            spec.loader = _Loader(spec.loader.name, spec.loader.path)
        return spec


class _Loader(importlib.machinery.SourceFileLoader):
    def exec_module(self, module: object) -> None:
        super().exec_module(module)
        importlib.import_module("essaim.joblib")


def install() -> None:
    if "joblib" in sys.modules:
        importlib.import_module("essaim.joblib")
    else:
        sys.meta_path.insert(0, _Finder())
