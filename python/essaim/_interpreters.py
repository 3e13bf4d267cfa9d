"""The two builds of CPython for WebAssembly that run the calls, and their conversion into programs for essaim.

The plain build is made by `python/build-interpreter`, and installed by `python/sandbox` or with the wheel of a release. The
scientific one is pinned by its hash, because the conversion knows the numbers of some of its functions. The converted code has
no data of its own: it always starts from a memory image. It exports three functions:

- `boot` starts Python in the blank image, and continues as `snapshot`;
- `snapshot` calls `prepare` in `_guest/main.py`, and then prints the whole memory, which is the next image;
- `_start` calls `run` in `_guest/main.py`.
"""

from __future__ import annotations

import hashlib
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from . import _scientific, _wasm
from ._errors import CannotSend, SwarmError
from ._wasm import (
    ADD,
    DROP,
    END,
    GET_LOCAL,
    IS_LESS,
    LOAD,
    LOOP,
    MEMORY_COPY,
    MEMORY_SIZE,
    MULTIPLY,
    REPEAT_IF,
    STORE,
    SUBTRACT,
    TEE_LOCAL,
    Module,
    call,
    constant,
)

# Data file with the modules in `_guest`.
GUEST = "essaim/guest.zip"
# Python statements of the entry points, by their addresses. No data is there.
RUN, PREPARE, BOOT = 16, 48, 80
STATEMENTS = {
    RUN: "_essaim_run()",
    PREPARE: "_essaim_prepare()",
    BOOT: f"__import__('sys').path.insert(0, '/{GUEST}'); __import__('essaim._guest.main')._guest.main.boot()",
}
# Address of the arguments of `fd_write`.
_SCRATCH = 512


@dataclass(frozen=True)
class Interpreter:
    """Build of CPython for WebAssembly."""

    name: str
    version: tuple[int, int]
    # Returns the path of the module, and the data files that it needs, by name.
    locate: Callable[[], tuple[Path, dict[str, Path]]]
    # Hash that the module must have, or `None` if each build of the module fits.
    sha256: str | None
    # Adds the entry points to the module, changes its memory, and returns the exported functions.
    adapt: Callable[[Module, bytearray], dict[str, int]]
    # Packages in the build, beside the standard library.
    packages: frozenset[str]
    # Modules that each image contains.
    preload: tuple[str, ...]
    # Default limit on the memory of a chunk, in bytes.
    memory: int
    # Rough processor time for compiling the code, in seconds.
    compile_seconds: int

    def is_installed(self) -> bool:
        try:
            self.locate()
        except SwarmError:
            return False
        return True

    def content_hash(self) -> str:
        """Returns the SHA-256 of the module, on which the converted code and all images depend."""
        return self.sha256 or hashlib.sha256(self.locate()[0].read_bytes()).hexdigest()

    def convert(self) -> tuple[bytes, bytearray]:
        """Returns the code, and the blank image."""
        path, _ = self.locate()
        binary = path.read_bytes()
        if self.sha256 and hashlib.sha256(binary).hexdigest() != self.sha256:
            raise SwarmError(f"{path} is not the interpreter that this version of essaim needs", "install essaim again")
        module = Module(binary)
        memory = module.take_memory()
        for address, statement in STATEMENTS.items():
            memory[address : address + len(statement) + 1] = statement.encode() + b"\0"
        module.export_only(["memory", "essaim_image"], self.adapt(module, memory))
        return module.binary(), memory

    def check_version(self, module: str) -> None:
        """Raises `CannotSend` if the objects of a module have another layout in the guest than here."""
        if module.startswith("sklearn.") and not (found := sys.modules["sklearn"].__version__).startswith("1.9."):
            raise CannotSend(
                f"scikit-learn has version {found} here, and 1.9 in the sandbox", "pip install 'scikit-learn==1.9.*'"
            )


def _print_memory(module: Module) -> bytes:
    """Returns the instructions that write the whole memory to standard output, and end the program."""
    start, length, written = (constant(_SCRATCH + offset) for offset in [0, 4, 8])
    end = MEMORY_SIZE + constant(_wasm.PAGE_BYTES) + MULTIPLY
    # The local variable is the next address. One call may write only a part.
    rest = start + GET_LOCAL + STORE + length + end + GET_LOCAL + SUBTRACT + STORE
    write = constant(1) + start + constant(1) + written + call(module.imported("fd_write")) + DROP
    advance = GET_LOCAL + written + LOAD + ADD + TEE_LOCAL
    loop = LOOP + rest + write + advance + end + IS_LESS + REPEAT_IF + END
    return constant(0) + TEE_LOCAL + DROP + loop + constant(0) + call(module.imported("proc_exit"))


def _locate_plain() -> tuple[Path, dict[str, Path]]:
    path = Path(__file__).with_name("interpreter") / "python.wasm"
    if not path.exists():
        message = "calls in WebAssembly need the plain Python, which is not installed"
        raise SwarmError(message, "in a clone of essaim's repository: pip install ./python/sandbox")
    return path, {}


def _adapt_plain(module: Module, memory: bytearray) -> dict[str, int]:
    def execute(statement: int) -> bytes:
        return constant(statement) + constant(0) + call(module.exports["PyRun_SimpleStringFlags"]) + DROP

    boot = module.add(call(module.exports["initialize"]) + execute(BOOT) + _print_memory(module))
    return {"boot": boot, "snapshot": module.add(execute(PREPARE) + _print_memory(module)), "_start": module.add(execute(RUN))}


def _adapt_scientific(module: Module, memory: bytearray) -> dict[str, int]:
    def execute(statement: int) -> bytes:
        # `turn` frees its argument.
        length = constant(len(STATEMENTS[statement]))
        copy = length + call(module.exports["host_alloc"]) + TEE_LOCAL + constant(statement) + length + MEMORY_COPY
        return copy + GET_LOCAL + length + call(module.exports["turn"]) + DROP

    # The build can call tools of its own host, which essaim does not offer.
    module.replace_import("call", "fd_read")
    _scientific.widen_default_integer(module, memory)
    boot, snapshot = (module.add(execute(statement) + _print_memory(module)) for statement in [BOOT, PREPARE])
    return {"boot": boot, "snapshot": snapshot, "_start": module.add(execute(RUN))}


PLAIN = Interpreter(
    name="plain",
    version=(3, 13),
    locate=_locate_plain,
    sha256=None,
    adapt=_adapt_plain,
    packages=frozenset(),
    preload=tuple("cmath datetime decimal fractions heapq itertools math string struct textwrap threading".split()),
    memory=512 << 20,
    compile_seconds=20,
)
SCIENTIFIC = Interpreter(
    name="scientific",
    version=(3, 15),
    locate=_scientific.locate,
    sha256="879bdb628a1a799dc3a6d1a645fee0f88944bf4cdf5e1628e0e1d2b4b33d28d3",
    adapt=_adapt_scientific,
    packages=_scientific.PACKAGES,
    preload=(*PLAIN.preload, "numpy", "numpy.random"),
    memory=1 << 30,
    compile_seconds=180,
)
INTERPRETERS = {one.name: one for one in [PLAIN, SCIENTIFIC]}
