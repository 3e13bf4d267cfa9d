"""Saves the files that calls have written under the option `outputs`. Their paths and contents come from peers.

A file arrives with its way: `None` replaces the file, `True` appends to it, and a text is the SHA-256 of the content that
the call has read or changed. That text is empty if the call has found no file. `UNKNOWN` stands for `None` or `True`.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import posixpath
import secrets
import shutil
import time
from collections.abc import Sequence
from pathlib import Path

from . import _files, _system
from ._errors import BadResult, SwarmError, printable
from ._guest.paths import is_below
from ._unpack import split_report

# Way of a file that machine code has written, in a stored map of the release d315d5d0.
UNKNOWN = "unknown"
# Maximum number of files and folders of one chunk.
_MOST = 100_000
# Beginnings of the formats to which nothing can be appended: Parquet, Arrow, ORC, NumPy, ZIP, PDF, and images.
_WHOLE = (b"PAR1", b"ARROW", b"ORC", b"\x93NUMPY", b"PK\3", b"%PDF", b"\x89PNG", b"\xff\xd8", b"II*", b"RIFF")


def _is_doubtful(path: str, content: memoryview) -> bool:
    """True if a file has a content, and the new one may be meant to follow it."""
    is_json = bytes(content[:1]) + bytes(content[-1:]) == b"{}"
    return os.path.isfile(path) and os.path.getsize(path) > 0 and not (is_json or bytes(content[:8]).startswith(_WHOLE))


def save(output: bytes, roots: Sequence[str], peer: str, created: set[str]) -> None:
    """Saves the files in the output of a chunk below `roots`. Raises `SwarmError` if one cannot be saved.

    Adds the paths that are new to `created`, as the sandbox has them, and removes the others from it.
    """
    try:
        _, report, buffers = split_report(output)
        files = [(path, way, None if at is None else buffers[at]) for path, way, at in report.get("files", ())]
        named, real = list(map(_system.guest_path, roots)), list(map(_real, roots))
        if len(files) > _MOST:
            raise ValueError(f"it has more than {_MOST:,} files")
        for path, *_ in files:
            is_named = posixpath.normpath(path) == path and is_below(path, named)
            if is_named and (reason := _system.refusal(path)):
                raise SwarmError(f"cannot save {path!r:.500}: {reason}", "let the function choose another name")
            # A link of the user must not lead out of the named folders either.
            if not is_named or not is_below(_real(_system.host_path(path)), real):
                raise ValueError(f"{path!r} is not among the outputs")
    except SwarmError:
        raise
    except Exception as error:
        message = f"the files from {peer} are refused: {printable(str(error), 500)}"
        raise BadResult(message, "if a link leads out of a folder, name its target in `outputs`, too") from None
    unknown = [(path, content) for path, way, content in files if way == UNKNOWN and content is not None]
    if doubted := [path for path, content in unknown if _is_doubtful(_system.host_path(path), content)]:
        message = f"machine code may have appended to {doubted[0]!r}, so the files of its batch were not saved"
        raise SwarmError(message, "run this call again")
    listings: dict[str, set[str]] = {}
    for path, way, content in files:
        here = _system.host_path(path)
        is_by_call = path in created
        (created.discard if os.path.exists(here) else created.add)(path)
        try:
            if _system.IGNORES_CASE and (content is not None or path not in named):
                _check_spelling(path, named, listings)
            _save(Path(os.path.realpath(here)), None if way == UNKNOWN else way, content, is_by_call)
        except OSError as error:
            hint = "check the free space, your rights to the folder, and that no other program locks the file"
            raise SwarmError(f"cannot save {here!r}: {error.strerror}", hint) from None
    # The files do not come in the order in which they were written, so none may be older than another.
    now = time.time_ns()
    for path in [path for path, _, content in files if content is not None]:
        with contextlib.suppress(OSError):
            os.utime(_system.host_path(path), ns=(now, now))


def _real(path: str) -> str:
    return _system.guest_path(os.path.realpath(path))


def _check_spelling(path: str, roots: Sequence[str], listings: dict[str, set[str]]) -> None:
    """Raises `SwarmError` if a path, or a folder between it and its root, exists under another spelling.

    `listings` has the names in the folders that were read so far.
    """
    folder, name = os.path.split(here := _system.host_path(path))
    if not os.path.lexists(here):
        listings.get(folder, set()).add(name)
    else:
        if folder not in listings:
            listings[folder] = set(os.listdir(folder))
        if name not in listings[folder]:
            message = f"cannot save {here!r}: its folder has another name that this system takes for the same"
            raise SwarmError(message, "use names that differ in more than letter case, or delete the other file")
    if is_below(parent := posixpath.dirname(path), roots) and parent not in roots:
        _check_spelling(parent, roots, listings)


def _save(path: Path, way: object, content: memoryview | None, is_by_call: bool) -> None:
    (path if content is None else path.parent).mkdir(parents=True, exist_ok=True)
    if content is None:
        return
    if way is True:
        with path.open("ab") as file:
            file.write(content)
        return
    present = None
    if way is not None and path.exists():
        with path.open("rb") as old:
            # No call has seen a longer file.
            present = old.read(min(path.stat().st_size, _files.BLOB_BYTES) + 1)
    # Several batches may create the same file if it is missing.
    is_same = way == "" and bytes(content) == present
    if way not in (None, "" if present is None else hashlib.sha256(present).hexdigest()) and not is_same:
        message = f"a call has changed {str(path)!r} without seeing its present content, so the change was not saved"
        if way or is_by_call:
            hint = "name it in `files`, too, and wait for each call that changes it; or let each call write a file of its own"
            raise SwarmError(f"{message}; another call or program has written it", hint)
        raise SwarmError(message, "delete it first, or name it in `files`, too; only one call at a time can change it")
    draft = path.with_name(f".essaim-{secrets.token_hex(8)}")
    try:
        with draft.open("xb") as file:
            file.write(content)
        with contextlib.suppress(FileNotFoundError):
            shutil.copymode(path, draft)
        draft.replace(path)
    finally:
        draft.unlink(missing_ok=True)
