"""Finds the top of the user's script, which each process of the pool runs, as those of `multiprocessing` do with `spawn`."""

from __future__ import annotations

import ast
import linecache
import os
import symtable
import sys
import threading
import types
from collections.abc import Iterator

from .._guest.native.program import Top

_GUARDS = ["__name__ == '__main__'", "'__main__' == __name__"]


def _running_line(variables: dict[str, object]) -> int | None:
    """Returns the line that the main thread has reached in the body of a module."""
    frame: types.FrameType | None = sys._current_frames().get(threading.main_thread().ident or 0)
    line = None
    while frame:
        line = frame.f_lineno if frame.f_globals is variables and frame.f_code.co_name == "<module>" else line
        frame = frame.f_back
    return line


def _is_guard_around(statement: ast.stmt, line: int) -> bool:
    is_guard = isinstance(statement, ast.If) and ast.unparse(statement.test) in _GUARDS
    return is_guard and statement.lineno <= line <= (statement.end_lineno or 0)


def top() -> Top | None:
    """Returns the top of the script, if this thread was called from within its guard."""
    variables = vars(sys.modules["__main__"])
    file, name = variables.get("__file__"), getattr(variables.get("__spec__"), "name", "")
    # The main module of a package is a launcher, such as that of pytest or of a notebook.
    if not isinstance(file, str) or name.endswith("__main__") or "ipykernel" in sys.modules:
        return None
    source, line = "".join(linecache.getlines(file)), _running_line(variables)
    try:
        statements = ast.parse(source).body
    except (SyntaxError, ValueError):
        return None
    found = (count for count, statement in enumerate(statements) if line and _is_guard_around(statement, line))
    count = next(found, 0)
    return Top(os.path.abspath(file), source, count, variables.get("__package__")) if count else None


def _assigned(table: symtable.SymbolTable, is_inner: bool = False) -> Iterator[tuple[str, bool]]:
    """Returns the global variables that some code sets, each with true if a function or a class does so."""
    for symbol in table.get_symbols():
        if (symbol.is_assigned() or symbol.is_imported()) and (not is_inner or symbol.is_declared_global()):
            yield symbol.get_name(), is_inner
    for inner in table.get_children():
        yield from _assigned(inner, True)


def names_of(script: Top) -> frozenset[str]:
    """Returns the global variables that only the top of a script sets."""
    statements = ast.parse(script.source).body
    before, behind = statements[: script.count_before], statements[script.count_before :]
    tables = (symtable.symtable(ast.unparse(ast.Module(part, [])), script.file, "exec") for part in [before, behind])
    own, others = (list(_assigned(table)) for table in tables)
    later = {name for name, is_inner in own if is_inner} | {name for name, _ in others}
    return frozenset(name for name, _ in own) - later
