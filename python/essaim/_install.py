"""The work of `essaim install --python`: compiles interpreters, so that the first `Swarm` starts at once."""

from __future__ import annotations

import sys
import tempfile
from typing import Any

from . import _files
from ._errors import SwarmError, tell
from ._images import ALONE
from ._interpreters import INTERPRETERS
from ._swarm import Swarm


def main(wanted: str) -> None:
    """Prepares the interpreter `wanted`, or with "all" each one that is installed."""
    installed = [name for name, interpreter in INTERPRETERS.items() if interpreter.is_installed()]
    # If none is installed, the error of the plain one tells what to do.
    names: list[Any] = (installed or ["plain"]) if wanted == "all" else [wanted]
    try:
        for name in names:
            with tempfile.TemporaryDirectory(dir=_files.folder("objects"), ignore_cleanup_errors=True) as home:
                Swarm(python=name, home=home, node_options=ALONE).shutdown()
            tell(f"the {name} Python is ready")
    except SwarmError as error:
        tell(str(error))
        sys.exit(1)
    except KeyboardInterrupt:
        sys.exit(130)
