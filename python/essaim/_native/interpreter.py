"""Lists the files of this interpreter, and the shared libraries that machine code needs. Workers have only their glibc."""

from __future__ import annotations

import contextlib
import functools
import importlib
import os
import re
import subprocess
import sys
import zoneinfo
from collections.abc import Iterator, Sequence
from pathlib import Path

from .. import _files
from .._errors import SwarmError
from . import layers
from .layers import File

# Folder in the tree for the libraries that the dynamic linker finds by their names.
LIBRARIES = "/.essaim/lib"
# Folders of the standard library.
STANDARD = [os.path.dirname(os.__file__), *(folder for folder in sys.path if folder.endswith("/lib-dynload"))]
# Parts of the standard library that no call needs. Tk alone would bring a dozen libraries of X11.
_UNUSED = re.compile(r"(site|dist)-packages|test|idlelib|ensurepip|turtledemo|config-.*|_tkinter\..*|sitecustomize\.py")
# Libraries that must fit the worker: those of glibc, and the drivers of graphics cards.
_OF_WORKER = re.compile(r"(ld-linux.*|ld64|lib(c|m|dl|rt|pthread|util|resolv|anl|mvec|cuda|nvidia-.*))\.so.*|libnsl\.so\.1")
_MACHINE_CODE = re.compile(r"\.so(\.\d+)*$")
# Line of `ldd`: the name by which a library is needed, unless that is its path, and the path.
_NEEDED = re.compile(r"^\t(?:(.+) => )?(/.+) \(0x", re.MULTILINE)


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
    """Returns the interpreter, its standard library, the libraries that both need, the local time zone, and `data`."""
    found = [*layers.listed(executable()), *layers.listed("/etc/localtime")]
    for place in set(data().values()):
        # These folders repeat all zones.
        found += layers.listed(place, lambda path: path not in (f"{place}/posix", f"{place}/right"))
    for folder in STANDARD:
        found += layers.listed(folder, lambda path: not (os.path.dirname(path) in STANDARD and _is_unused(path)))
    return sorted({*found, *libraries(found)})


def _is_unused(path: str) -> bool:
    return bool(_UNUSED.fullmatch(os.path.basename(path)))


def libraries(files: Sequence[File]) -> Iterator[File]:
    """Returns the shared libraries that the machine code among `files` needs. The `source` of each is a normalized path."""
    program = executable()
    code = [file for file in files if _MACHINE_CODE.search(file.path) or file.path == program]
    if not code:
        return

    def ask(folder: Path) -> None:
        _files.write(folder / "ldd", _ldd([str(file.source) for file in code]))

    search = os.environ.get("LD_LIBRARY_PATH"), *map(tuple, layers.listed("/etc/ld.so.cache"))
    answer = layers.cached(layers.key("ldd", search, *map(tuple, code)), ask) / "ldd"
    for name, path in sorted(set(_NEEDED.findall(os.fsdecode(answer.read_bytes())))):
        path = os.path.normpath(path)
        if not _OF_WORKER.fullmatch(os.path.basename(path)):
            # A module of pip in an environment of conda gets the library that the interpreter brings.
            own = f"{sys.base_prefix}/lib/{name}"
            source = own if os.path.isfile(own) and "-packages/" not in path else path
            yield from layers.listed(source, path=f"{LIBRARIES}/{name}" if name and "/" not in name else path)


def loaded_libraries() -> Iterator[str]:
    """Returns the libraries in the installation's folder `lib` that packages have opened by their paths, as in conda."""
    folder = f"{os.path.realpath(sys.base_prefix)}/lib"
    if os.path.isdir(f"{sys.base_prefix}/conda-meta"):
        for path in sorted({line.split(maxsplit=5)[-1] for line in Path("/proc/self/maps").read_text().splitlines()}):
            if os.path.dirname(path) == folder and _MACHINE_CODE.search(path):
                yield f"{sys.base_prefix}/lib/{os.path.basename(path)}"


def _ldd(paths: list[str]) -> bytes:
    environment = {name: value for name, value in os.environ.items() if name != "LD_PRELOAD"}
    environment["PATH"] = f"{environment.get('PATH', '')}:{os.defpath}"
    try:
        # The status is not 0 if a file only has the name of a library.
        groups = [paths[at : at + 500] for at in range(0, len(paths), 500)]
        return b"".join(subprocess.run(["ldd", *group], capture_output=True, env=environment).stdout for group in groups)
    except OSError as error:
        raise SwarmError(f"cannot run ldd: {error.strerror}", "install it; it is a part of glibc") from None
