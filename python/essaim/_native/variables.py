"""Notices the variables of the user's modules that the main program has changed. Workers import these modules anew."""

from __future__ import annotations

import ast
import contextlib
import functools
import sys
from collections import Counter
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from .layers import compile_quietly

_PLAIN = (bool, int, float, str, bytes, tuple, type(None))


@functools.lru_cache(maxsize=4_096)
def _literals(path: str, version: object) -> dict[str, object]:
    """Returns the variables of a module that one literal sets, and that the import does not touch otherwise."""
    found, uses = {}, Counter[str]()
    with contextlib.suppress(OSError, SyntaxError, ValueError):
        for statement in compile_quietly(Path(path).read_bytes(), ast.PyCF_ONLY_AST).body:
            if not isinstance(statement, (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)):
                uses.update(node.id for node in ast.walk(statement) if isinstance(node, ast.Name))
            match statement:
                case ast.Assign([ast.Name(name)], value) | ast.AnnAssign(ast.Name(name), _, ast.expr() as value):
                    with contextlib.suppress(TypeError, ValueError):
                        found[name] = ast.literal_eval(value)
    return {name: value for name, value in found.items() if uses[name] == 1}


def _differs(literal: Any, value: Any) -> bool:
    try:
        # An empty container, or `None` in the place of an object, is usually a cache.
        return bool((literal or type(value) in _PLAIN) and literal != value)
    except Exception:
        return True


def changed(modules: Mapping[str, tuple[str, object]]) -> Iterator[str]:
    """Returns a warning for each variable that has changed since its import. `modules` has the path and version of each."""
    for module, (path, version) in modules.items():
        present = getattr(sys.modules.get(module), "__dict__", {})
        for name, literal in _literals(path, version).items() if present else ():
            if _differs(literal, present.get(name, literal)):
                yield (
                    f"`{module}.{name}` has changed since its import, but calls see the value in its file\n"
                    "  hint: set it in Swarm(initializer=…), or pass it as an argument"
                )
