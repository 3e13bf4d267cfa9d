"""Saves the files that calls have written under the option `outputs`. Their paths and contents come from peers.

A file arrives with its way: `None` replaces the file, `True` appends to it, and a text is the SHA-256 of the content that
the call has read or changed. That text is empty if the call has found no file.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import secrets
import shutil
from collections.abc import Sequence
from pathlib import Path

from ._errors import BadResult, SwarmError, printable
from ._guest.paths import is_below
from ._unpack import split_report

# Maximum number of files and folders of one chunk.
_MOST = 100_000


def save(output: bytes, roots: Sequence[str], peer: str, created: set[str]) -> None:
    """Saves the files in the output of a chunk below `roots`. Raises `SwarmError` if one cannot be saved.

    Adds the paths that are new to `created`, and removes the others from it.
    """
    try:
        _, report, buffers = split_report(output)
        files = [(path, way, None if at is None else buffers[at]) for path, way, at in report.get("files", ())]
        real = [os.path.realpath(root) for root in roots]
        if len(files) > _MOST:
            raise ValueError(f"it has more than {_MOST:,} files")
        for path, *_ in files:
            # A link of the user must not lead out of the named folders either.
            if os.path.abspath(path) != path or not is_below(path, roots) or not is_below(os.path.realpath(path), real):
                raise ValueError(f"{path!r} is not among the outputs")
    except Exception as error:
        message = f"the files from {peer} are refused: {printable(str(error), 500)}"
        raise BadResult(message, "if a link leads out of a folder, name its target in `outputs`, too") from None
    for path, way, content in files:
        (created.discard if os.path.exists(path) else created.add)(path)
        try:
            _save(Path(os.path.realpath(path)), way, content)
        except OSError as error:
            hint = "check the free space, and your rights to the folder"
            raise SwarmError(f"cannot save {path!r}: {error.strerror}", hint) from None


def _save(path: Path, way: object, content: memoryview | None) -> None:
    (path if content is None else path.parent).mkdir(parents=True, exist_ok=True)
    if content is None:
        return
    if way is True:
        with path.open("ab") as file:
            file.write(content)
        return
    present = path.read_bytes() if way is not None and path.exists() else None
    # Several batches may create the same file if it is missing.
    is_same = way == "" and bytes(content) == present
    if way not in (None, "" if present is None else hashlib.sha256(present).hexdigest()) and not is_same:
        message = f"a call has changed {str(path)!r} without seeing its present content, so the change was not saved"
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
