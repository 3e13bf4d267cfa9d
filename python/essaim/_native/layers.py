"""Packs files of this machine into layers: archives that workers fetch once, and merge into one tree.

A file has the same absolute path in that tree as here, so libraries find each other as they do here. Layers are cached on
the disk by the sizes and the times of their files. `jobs/src/archive.rs` describes the format.
"""

from __future__ import annotations

import contextlib
import hashlib
import importlib.util
import marshal
import os
import shutil
import stat
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import BinaryIO, NamedTuple

from .. import _files
from .._errors import CannotSend
from .._guest import quiet
from .._paths import archive_end
from . import elf

# Total length of the cache from which on the least recently used layers are deleted, in bytes.
_CACHE_BYTES = 8 << 30
# Maximum number of files of a layer. With their bytecode and their folders, they must not exceed 65,535.
_LAYER_FILES = 16_000
# Beginning of bytecode that Python uses without a look at its source (PEP 552). Files in the tree have no real times.
_UNCHECKED = importlib.util.MAGIC_NUMBER + (1).to_bytes(4, "little") + bytes(8)


class File(NamedTuple):
    """File with the absolute `path` in the tree. `source` is its path here, or its content."""

    path: str
    source: str | bytes
    length: int
    # Numbers that change with the content.
    version: tuple[int, ...] = ()
    # Offset of the tag of a RUNPATH that travels as an RPATH, or 0.
    runpath_at: int = 0


def generated(path: str, content: bytes) -> File:
    """Returns a file that does not exist here."""
    return File(path, content, len(content))


def listed(source: str, is_wanted: Callable[[str], bool] = bool, path: str = "", above: tuple[int, ...] = ()) -> Iterator[File]:
    """Lists a file, or the files in a folder whose paths are wanted. Follows links. `path` is another path in the tree."""
    try:
        about = os.stat(source)
        names = sorted(os.listdir(source)) if stat.S_ISDIR(about.st_mode) and about.st_ino not in above else []
    except OSError:
        # Python cannot import it here either.
        return
    if stat.S_ISREG(about.st_mode) and source.isprintable():
        yield File(path or source, source, about.st_size, (about.st_ino, about.st_mtime_ns, about.st_ctime_ns))
    for name in names:
        if name != "__pycache__" and is_wanted(inner := f"{source}/{name}"):
            yield from listed(inner, is_wanted, above=(*above, about.st_ino))


def key(*parts: object) -> str:
    """Returns the name in the cache of something that depends only on `parts`, the interpreter, and this module."""
    return hashlib.sha256(marshal.dumps([_RECIPE, sys.version, sys.flags.optimize, *parts], 2)).hexdigest()[:32]


_RECIPE = hashlib.sha256(Path(__file__).read_bytes()).digest()


def cached(name: str, make: Callable[[Path], object]) -> Path:
    """Returns the folder `name` in the cache. If it is missing, `make` fills it."""
    parent = _files.folder("layers")
    with _files.writing(parent):
        if not (parent / name).exists():
            with tempfile.TemporaryDirectory(dir=parent, prefix=".") as drafts:
                (draft := Path(drafts, name)).mkdir()
                make(draft)
                # Another process may have been faster.
                with contextlib.suppress(OSError):
                    draft.rename(parent / name)
        # The time of the folder is that of its last use.
        os.utime(parent / name)
    return parent / name


def delete_old() -> None:
    """Keeps the cache within its limit."""
    _files.delete_abandoned(parent := _files.folder("layers"), prefix=".")
    total = 0
    # Another process may do the same.
    with contextlib.suppress(OSError):
        for folder in sorted(parent.glob("[!.]*"), key=lambda folder: -folder.stat().st_mtime):
            total += sum(max(part.stat().st_size, 1 << 20) for part in folder.iterdir())
            if total > _CACHE_BYTES:
                shutil.rmtree(folder.rename(parent / f".{folder.name}"))


def pack(files: Sequence[File], store: _files.Store, on_packing: Callable[[int], object]) -> Iterator[list[str]]:
    """Returns the paths of the parts of each layer that `files` need. Passes the bytes of a new layer to `on_packing`."""
    for start in range(0, len(files), _LAYER_FILES):
        group = files[start : start + _LAYER_FILES]

        def write(folder: Path) -> None:
            on_packing(sum(file.length for file in group))
            _write(_archive(group), folder)

        folder = cached(key(*map(tuple, group)), write)
        yield [store.link(part) for part in sorted(folder.iterdir())]


def _write(blocks: Iterable[bytes], folder: Path) -> None:
    """Writes bytes into as many parts as they need."""
    with contextlib.ExitStack() as stack:
        parts: list[BinaryIO] = []
        room = 0
        for block in blocks:
            while block:
                if not room:
                    parts.append(stack.enter_context((folder / f"{folder.name}.{len(parts):03}").open("wb")))
                    room = _files.BLOB_BYTES
                written = parts[-1].write(block[:room])
                block, room = block[written:], room - written
        for part in parts:
            part.flush()
            os.fsync(part.fileno())


def _archive(files: Iterable[File]) -> Iterator[bytes]:
    index = []
    for file in files:
        length = 0
        for block in _blocks(file):
            length += len(block)
            yield block
        index.append((file.path, length))
        if file.path.endswith(".py") and (code := _bytecode(file)):
            index.append((_bytecode_path(file.path), len(code)))
            yield code
    yield archive_end(index)


def _blocks(file: File) -> Iterator[bytes]:
    if isinstance(file.source, bytes):
        yield file.source
        return
    try:
        with open(file.source, "rb") as source:
            at = file.runpath_at or -1
            while block := source.read(1 << 20):
                yield block[:at] + bytes([elf.RPATH]) + block[at + 1 :] if 0 <= at < len(block) else block
                at -= len(block)
    except OSError as error:
        hint = "calls need this file, so make it readable, or move it out of its package"
        raise CannotSend(f"cannot read {file.source}: {error.strerror}", hint) from None


def _bytecode_path(path: str) -> str:
    """Returns the path of a module's bytecode, whatever `sys.pycache_prefix` is here."""
    folder, name = os.path.split(path)
    return f"{folder}/__pycache__/{os.path.basename(importlib.util.cache_from_source(name))}"


def _bytecode(file: File) -> bytes | None:
    """Returns the content of a module's `.pyc` file, or `None` if the module cannot be compiled or is hardly imported."""
    if "-packages/" in file.path and "/tests/" in file.path.rpartition("-packages/")[2]:
        return None
    if isinstance(file.source, str):
        with contextlib.suppress(OSError), open(_bytecode_path(file.source), "rb") as known:
            stamp = [0, file.version[1] // 10**9, file.length]
            header = importlib.util.MAGIC_NUMBER + b"".join((one % 2**32).to_bytes(4, "little") for one in stamp)
            # The header misses a change within the same second.
            if known.read(16) == header and os.fstat(known.fileno()).st_mtime_ns >= file.version[1]:
                return _UNCHECKED + known.read()
    source = b"".join(_blocks(file))
    try:
        # The import corrects the name of the file.
        with quiet.compiling():
            return _UNCHECKED + marshal.dumps(compile(source, quiet.FILE, "exec", dont_inherit=True))
    except (SyntaxError, ValueError, RecursionError):
        return None
