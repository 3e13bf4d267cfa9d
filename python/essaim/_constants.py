"""Compares a module with its file, for a module that may have changed before essaim could remember it."""

from __future__ import annotations

import ast
import contextlib
import dataclasses
import dis
import types
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any

from ._guest import quiet
from ._source import GLOBAL_ACCESS, nested

# Classes whose constructors depend only on their arguments.
_CONSTRUCTORS = "dict frozenset list set tuple Decimal Fraction Namespace Path SimpleNamespace".split()


def unlike(source: bytes, module: types.ModuleType, present: Mapping[str, object]) -> Iterator[str]:
    """Returns the paths of the functions and constants in `source` that the `present` variables lack, or have otherwise."""
    try:
        with quiet.compiling():
            tree = ast.parse(source, quiet.FILE)
            codes = set(nested(compile(tree, quiet.FILE, "exec", dont_inherit=True)))
    except (SyntaxError, ValueError):
        return
    for path, value in present.items():
        if type(value) is types.FunctionType and value.__code__.co_filename == module.__file__ and value.__code__ not in codes:
            yield path
    classes = [(f"{one.name}.", one.body) for one in tree.body if isinstance(one, ast.ClassDef) and not one.bases]
    for prefix, body in [("", tree.body), *classes]:
        for name, expression in _constants(body, vars(module)):
            with contextlib.suppress(Exception):
                first = eval(compile(ast.Expression(expression), "", "eval"), dict(vars(module)))
                if prefix + name not in present or _state(first) != _state(present[prefix + name]):
                    yield prefix + name


def _only_stores(kind: Any) -> bool:
    """True if a value is a class whose constructor only stores its arguments and defaults."""
    if type(kind) is not type or getattr(kind, "__new__") is not object.__new__ or hasattr(kind, "__post_init__"):
        return False
    code = getattr(start := getattr(kind, "__init__"), "__code__", None)
    if code and code.co_filename == "<string>" and dataclasses.is_dataclass(kind):
        factories = (field.default_factory for field in dataclasses.fields(kind))
        return all(one in (dataclasses.MISSING, dict, list, set) or _only_stores(one) for one in factories)
    steps = [step.opname for step in dis.get_instructions(code)] if code else []
    is_plain = not any(step in GLOBAL_ACCESS or step.startswith("CALL") for step in steps)
    return bool(kind.__dictoffset__ and (code or start is object.__init__)) and is_plain


def _state(value: object) -> object:
    """Returns something that is equal for two values with the same contents."""
    if _only_stores(type(value)) and hasattr(value, "__dict__"):
        return type(value), {name: _state(part) for name, part in vars(value).items()}
    return value


def _constants(body: list[ast.stmt], variables: Mapping[str, object]) -> Iterator[tuple[str, ast.expr]]:
    """Returns the variables that one statement sets to a value that is the same on all machines, with its expression."""
    outside = [one for one in body if not isinstance(one, (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef))]
    names = (node for statement in outside for node in ast.walk(statement) if isinstance(node, ast.Name))
    stores = Counter(node.id for node in names if isinstance(node.ctx, ast.Store))
    for statement in outside:
        match statement:
            case ast.Assign([ast.Name(name)], value) | ast.AnnAssign(ast.Name(name), _, ast.expr() as value):
                called = [node.func for node in ast.walk(value) if isinstance(node, ast.Call)]
                known = [one for one in called if ast.unparse(one).rpartition(".")[2] in _CONSTRUCTORS]
                known += [one for one in called if _only_stores(variables.get(ast.unparse(one)))]
                used = {node for node in ast.walk(value) if isinstance(node, ast.Name)}
                if stores[name] == 1 and used <= {part for one in known for part in ast.walk(one)}:
                    yield name, value
