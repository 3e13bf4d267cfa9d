"""Lists the files of this interpreter."""

from __future__ import annotations

import contextlib
import functools
import importlib
import os
import re
import sys
import zoneinfo
from collections.abc import Iterator
from pathlib import Path

from .._errors import SwarmError
from . import layers
from .layers import File

# Folders of the standard library.
STANDARD = [os.path.dirname(os.__file__), *(folder for folder in sys.path if folder.endswith("/lib-dynload"))]
# Parts of the standard library that no call needs. Tk alone would bring a dozen libraries of X11.
_UNUSED = re.compile(r"(site|dist)-packages|test|idlelib|ensurepip|turtledemo|config-.*|_tkinter\..*|sitecustomize\.py")
MACHINE_CODE = re.compile(r"\.so(\.\d+)*$")


def executable() -> str:
    """Returns the path of the interpreter, here and in the tree."""
    if sys.platform != "linux" or not os.path.isfile(sys.executable) or not os.path.isfile(os.__file__):
        raise SwarmError('python="native" needs an ordinary installation of Python on Linux', "use another interpreter")
    return os.path.realpath(sys.executable)


@functools.cache
def data() -> dict[str, str]:
    """Returns the paths of this interpreter's time zones and certificates, by the environment variables that name them.

    The interpreter would look for them at the paths that it has here, which in conda are below its own folder.
    """
    found = dict.fromkeys(["PYTHONTZPATH", "TZDIR"], next(filter(os.path.isdir, zoneinfo.TZPATH), None))
    with contextlib.suppress(ImportError):
        found["SSL_CERT_FILE"] = importlib.import_module("ssl").get_default_verify_paths().cafile
    return {name: os.path.abspath(path) for name, path in found.items() if path}


def files() -> list[File]:
    """Returns the interpreter, its standard library, the local time zone, and `data`."""
    found = [*layers.listed(executable()), *layers.listed("/etc/localtime")]
    for place in set(data().values()):
        # These folders repeat all zones.
        found += layers.listed(place, lambda path: path not in (f"{place}/posix", f"{place}/right"))
    for folder in STANDARD:
        found += layers.listed(folder, lambda path: not (os.path.dirname(path) in STANDARD and _is_unused(path)))
    return sorted(set(found))


def _is_unused(path: str) -> bool:
    return bool(_UNUSED.fullmatch(os.path.basename(path)))


def loaded_libraries() -> Iterator[str]:
    """Returns the libraries in the installation's folder `lib` that packages have opened by their paths, as in conda."""
    folder = f"{os.path.realpath(sys.base_prefix)}/lib"
    if os.path.isdir(f"{sys.base_prefix}/conda-meta"):
        for path in sorted({line.split(maxsplit=5)[-1] for line in Path("/proc/self/maps").read_text().splitlines()}):
            if os.path.dirname(path) == folder and MACHINE_CODE.search(path):
                yield f"{sys.base_prefix}/lib/{os.path.basename(path)}"
