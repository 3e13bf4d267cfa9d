"""Finds the source of a function, which the guest compiles. Bytecode would fit only one version of Python.

The source counts only if it compiles to the function's own bytecode here. So an edited file, or another lambda in the
same line, is never sent in its place.
"""

from __future__ import annotations
import __future__

import ast
import contextlib
import dis
import functools
import linecache
import os
import re
import sys
from collections.abc import Iterator
from types import CodeType
from typing import NamedTuple

from ._errors import CannotSend
from ._guest import quiet, rebuild

_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)
GLOBAL_ACCESS = {"LOAD_GLOBAL", "STORE_GLOBAL", "DELETE_GLOBAL", "LOAD_NAME", "LOAD_FROM_DICT_OR_GLOBALS"}
# Methods of pandas that take `@name` in a text for a variable of their caller.
QUERYING = ("eval", "query")


class Import(NamedTuple):
    """Module that a function imports in its body."""

    # Name of the module. It begins with dots if it is relative.
    module: str
    # True if the statement is in a `try` block.
    is_optional: bool


class Definition(NamedTuple):
    """Source of a function, and the names that the function and its inner functions use."""

    # Fields of `rebuild.Source`.
    source: tuple
    global_names: tuple[str, ...]
    # Names of global variables, attributes and imported items.
    names: frozenset[str]
    # Those of them that are used otherwise than for one of their attributes.
    whole_names: frozenset[str]
    imports: tuple[Import, ...]


class _Candidate(NamedTuple):
    node: ast.AST
    # Name of the innermost class around the function.
    owner: str | None
    # Statement at the top level of the file that contains the function.
    statement: ast.stmt


def definition(code: CodeType, version: tuple[int, int]) -> Definition:
    """Returns the source of a function for a guest with the given version of Python.

    Raises `CannotSend` if the source is missing, has changed, or has a syntax that the guest does not know.
    """
    return _definition(code, code.co_filename, version)


@functools.lru_cache(maxsize=4_096)
def _definition(code: CodeType, file: str, version: tuple[int, int]) -> Definition:
    where = f"the function `{code.co_name}` ({file}, line {code.co_firstlineno})"
    found = _search(code, _text(code))
    if not found:
        linecache.checkcache(file)
        text = _text(code)
        if not text:
            hint = "define it in a file or in a notebook, and not by `exec`, `eval` or on standard input"
            raise CannotSend(f"{where} has no source code", hint)
        found = _search(code, text)
    if not found:
        hint = "if you have edited the file, import it again with `importlib.reload`, or restart Python"
        raise CannotSend(f"{where} differs from its source code", hint)
    source, node = found
    _check_syntax(source, version, where)
    codes = [*nested(code), *(texts := list(quoted(code)))]
    used = {step.argval for inner in codes for step in dis.get_instructions(inner) if step.opname in GLOBAL_ACCESS}
    names = frozenset(name for inner in codes for name in inner.co_names)
    owners = {part.value for part in ast.walk(node) if isinstance(part, ast.Attribute)}
    ends = [part for part in ast.walk(node) if isinstance(part, (ast.Name, ast.Attribute)) and part not in owners]
    whole = frozenset(part.id if isinstance(part, ast.Name) else part.attr for part in ends)
    whole |= {name for text in texts for name in text.co_names[-1:]}
    return Definition(tuple(source), tuple(sorted(used)), names, whole, tuple(_imports(node, False)))


def _text(code: CodeType) -> str:
    """Returns the text of the file, the notebook cell or the command in which a function was defined."""
    # The prompt of Python 3.13 and later keeps its lines by code object.
    lines = linecache.getlines(code.co_filename) or getattr(linecache, "_getlines_from_code", lambda _: [])(code)
    if not lines and code.co_filename == "<string>" and "-c" in sys.orig_argv[:-1]:
        return sys.orig_argv[sys.orig_argv.index("-c") + 1]
    return "".join(line if line.endswith("\n") else f"{line}\n" for line in lines)


def _search(code: CodeType, text: str) -> tuple[rebuild.Source, ast.AST] | None:
    """Returns the source in `text` that compiles to `code`, and its syntax tree."""
    tree, candidates = _parsed(text)
    lazy = bool(code.co_flags & __future__.annotations.compiler_flag)
    named = sorted(candidates.get(code.co_name, []), key=lambda one: abs(_first_line(one.node) - code.co_firstlineno))
    # Peers need not learn the names of the user's folders.
    file = os.path.basename(code.co_filename)
    imported_by_file = _imported_names(tree)
    for node, owner, statement in named:
        source = rebuild.Source(_segment(text, node), file, node.lineno, code.co_freevars, owner, lazy)
        # The bytecode for an attribute of an imported name differs. A notebook compiles each statement alone.
        scopes = [imported_by_file, _imported_names(statement)]
        # That of `super()` differs if the top level of the file names `super`.
        for imported in scopes + [names | {"super"} for names in scopes]:
            try:
                again = rebuild.compiled(source._replace(file=quiet.FILE), tuple(sorted(imported)))
            except SyntaxError:
                continue
            if _is_same(again, code) or _is_rewritten_by_pytest(code, node):
                return source, node
    return None


def _is_rewritten_by_pytest(code: CodeType, node: ast.AST) -> bool:
    return "@pytest_ar" in code.co_names and _first_line(node) == code.co_firstlineno


def _first_line(node: ast.AST) -> int:
    return min(part.lineno for part in [node, *getattr(node, "decorator_list", [])])


@functools.lru_cache(maxsize=64)
def _parsed(text: str) -> tuple[ast.Module, dict[str, list[_Candidate]]]:
    """Returns the syntax tree of a text, and its functions by name. A text with errors has none."""
    with quiet.compiling():
        try:
            tree = ast.parse(text, quiet.FILE)
        except (SyntaxError, ValueError):
            tree = ast.Module([], [])
    candidates: dict[str, list[_Candidate]] = {}
    left = [(statement, None, statement) for statement in tree.body]
    while left:
        node, owner, statement = left.pop()
        if isinstance(node, _FUNCTIONS):
            candidates.setdefault(getattr(node, "name", "<lambda>"), []).append(_Candidate(node, owner, statement))
        body = node.body if isinstance(node, ast.ClassDef) else []
        left += [(child, node.name if child in body else owner, statement) for child in ast.iter_child_nodes(node)]
    return tree, candidates


def _segment(text: str, node: ast.AST) -> str:
    """Returns the text of a function, without its decorators. A `def` keeps its indentation."""
    lines = [line.encode() for line in text.split("\n")[node.lineno - 1 : node.end_lineno]]
    lines[-1] = lines[-1][: node.end_col_offset]
    if isinstance(node, ast.Lambda):
        lines[0] = lines[0][node.col_offset :]
    return b"\n".join(lines).decode()


def _imported_names(node: ast.AST) -> set[str]:
    """Returns the global variables that `import` statements in `node` set."""
    if isinstance(node, (ast.Import, ast.ImportFrom)):
        return {(alias.asname or alias.name).partition(".")[0] for alias in node.names} - {"*"}
    if isinstance(node, (*_FUNCTIONS, ast.ClassDef, ast.expr)):
        return set()
    return set().union(*map(_imported_names, ast.iter_child_nodes(node)))


def _is_same(one: CodeType, other: CodeType) -> bool:
    """True if two code objects do the same. Their lines, and the names of enclosing functions, may differ."""
    parts = "co_code co_names co_varnames co_freevars co_cellvars co_argcount co_kwonlyargcount co_exceptiontable".split()
    return (
        all(getattr(one, part, None) == getattr(other, part, None) for part in parts)
        and len(one.co_consts) == len(other.co_consts)
        and all(map(_is_same_constant, one.co_consts, other.co_consts))
    )


def _is_same_constant(one: object, other: object) -> bool:
    if type(one) is not type(other):
        return False
    if isinstance(one, CodeType):
        # The body of a class contains the number of its line.
        is_class = "__firstlineno__" in one.co_names and one.co_firstlineno != other.co_firstlineno
        return one.co_name == other.co_name and not is_class and _is_same(one, other)
    if isinstance(one, str):
        return one.rpartition("<locals>.")[2] == other.rpartition("<locals>.")[2]
    # 0.0 equals -0.0, and (1,) equals (1.0,).
    return one == other if isinstance(one, (frozenset, int)) else repr(one) == repr(other)


def _check_syntax(source: rebuild.Source, version: tuple[int, int], where: str) -> None:
    if version >= sys.version_info[:2]:
        return
    text = source.text
    text = f"({text}\n)" if text.startswith("lambda") else f"if 1:\n{text}" if text[0].isspace() else text
    with quiet.compiling():
        try:
            ast.parse(text, quiet.FILE, feature_version=version)
        except SyntaxError as error:
            message = f"{where} needs a newer Python than the sandbox has, {version[0]}.{version[1]}: {error.msg}"
            raise CannotSend(message, 'write it in the older syntax, or use Swarm(python="scientific")') from None


def nested(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from nested(constant)


def quoted(code: CodeType) -> Iterator[CodeType]:
    """Returns code for each dotted name in the texts that a function may evaluate: by `eval`, in a query or in a formula.

    In a function that uses `globals()` or `sys.modules[__name__]`, each text that is a name counts, too.
    """
    steps = [step for inner in nested(code) for step in dis.get_instructions(inner)]
    variables = {step.argval for step in steps if step.opname in GLOBAL_ACCESS}
    evaluates = bool(variables & {"eval", "exec"})
    looks_up = "globals" in variables or "__name__" in variables and any("modules" in inner.co_names for inner in nested(code))
    queries = any(name in QUERYING for inner in nested(code) for name in inner.co_names)
    for text in (str(step.argval) for step in steps if step.opname == "LOAD_CONST" and type(step.argval) in (str, tuple)):
        mark = "" if evaluates or " ~ " in text or looks_up and text.isidentifier() else "@"
        for name in re.findall(rf"(?<![\w.]){mark}([^\W\d][\w.]*)", text) if queries or not mark else ():
            with contextlib.suppress(SyntaxError):
                yield compile(name.rstrip("."), "", "eval")


def _imports(node: ast.AST, is_optional: bool) -> Iterator[Import]:
    if isinstance(node, ast.Import):
        yield from (Import(alias.name, is_optional) for alias in node.names)
    elif isinstance(node, ast.ImportFrom):
        module = "." * node.level + (node.module or "")
        yield Import(module, is_optional)
        # An item may be a module.
        yield from (Import(f"{module}{'.' if node.module else ''}{alias.name}", True) for alias in node.names)
    for child in ast.iter_child_nodes(node):
        yield from _imports(child, is_optional or isinstance(node, ast.Try))
