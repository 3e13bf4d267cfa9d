"""Asks the command `essaim` which variables and files are secrets, so that all doors have one rule."""

from __future__ import annotations

import functools
import json
import subprocess
from collections.abc import Iterable, Mapping

from ._connection import command
from ._errors import CannotSend


def _is_text(text: str) -> bool:
    return text.encode(errors="replace").decode() == text


@functools.lru_cache(maxsize=64)
def _ask(variables: tuple[tuple[str, str], ...], paths: tuple[str, ...], _version: object = None) -> frozenset[str]:
    if not variables and not paths:
        return frozenset()
    question = json.dumps({"variables": dict(variables), "paths": paths})
    try:
        answer = subprocess.run([command(), "find-secrets"], input=question.encode(), capture_output=True, check=True)
    except (OSError, subprocess.CalledProcessError) as error:
        raise CannotSend(f"essaim cannot tell what is a secret: {error}", "install the package again") from None
    return frozenset(json.loads(answer.stdout))


def among_variables(variables: Mapping[str, str]) -> frozenset[str]:
    """Returns the names of the secrets among some environment variables."""
    texts = ((name, value.encode(errors="replace").decode()) for name, value in variables.items() if _is_text(name))
    return _ask(tuple(texts), ())


def among_files(paths: Iterable[str], version: object = None) -> frozenset[str]:
    """Returns the secrets among some files and folders. The answer is remembered until their `version` changes."""
    return _ask((), tuple(filter(_is_text, paths)), version)
