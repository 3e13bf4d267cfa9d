"""Memory images: snapshots of the interpreter after it has imported modules and run the initializer.

A chunk starts from an image, and so pays nothing for imports. Each image is made from the one before, when a call needs
further modules. It is made on this machine, because a wrong image would spoil all results alike, and no check would
notice. Images are cached on the disk.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import pickle
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from . import _files, _modules
from ._connection import Connection, JobRequest
from ._errors import CallFailed, CannotSend, SwarmError
from ._files import DataFile
from ._guest import sections
from ._interpreters import GUEST, RUN, STATEMENTS
from ._modules import Modules
from ._notices import Notices
from ._pack import Packed
from ._progress import compiling
from ._unpack import read_report
from ._wasm import PAGE_BYTES

# Data files with the image, and with the packages that are sent as files.
_IMAGE, _PACKAGES = "essaim/image", "essaim/packages.zip"
# Options of a node that meets no peers, and prints only errors.
ALONE = ("--offline", "--quiet")
# Total length of the cached images from which on the least recently used ones are deleted, in bytes.
_CACHE_BYTES = 2 << 30


@dataclass(frozen=True)
class Image:
    """Memory image, and what it contains."""

    # Name of the image in the cache, which depends on all that has made it.
    key: str
    # Modules that are imported in the image, or whose import has failed without harm.
    modules: frozenset[str]
    # Packages that are sent as files.
    packages: frozenset[str]
    # Data files that a chunk needs, with the image among them.
    data: frozenset[DataFile]


def _key(*parts: object) -> str:
    return hashlib.sha256(b"".join(hashlib.sha256(_bytes(part)).digest() for part in parts)).hexdigest()[:32]


def _bytes(part: object) -> bytes:
    return part if isinstance(part, bytes) else repr(part).encode()


class Images:
    """Program and images of one `Swarm`. `memory` is the limit of a chunk in bytes, and `store` takes further files.

    `engine` is the name of the node's engine. Cached images that another engine has made are not used.
    """

    def __init__(self, modules: Modules, store: _files.Store, memory: int, engine: str, notices: Notices) -> None:
        self._notices, self._versions = notices, {}
        # Versions of the user's own files in the archive of packages.
        self._own: dict[str, object] = {}
        self._modules, self._store, self._interpreter = modules, store, modules.interpreter
        self._memory = max(memory, self._interpreter.memory)
        self._folder = _files.folder("images")
        here = Path(__file__).parent
        recipe = _key(*((here / name).read_bytes() for name in ["_interpreters.py", "_scientific.py", "_wasm.py"]))
        recipe = _key(recipe, self._interpreter.content_hash())
        self.program = self._folder / f"{self._interpreter.name}-{recipe}.wasm"
        blank = self.program.with_suffix(".image")
        files = {_IMAGE: blank, **self._interpreter.locate()[1]}
        data = frozenset(DataFile(name, str(files[name])) for name in files)
        self._latest = Image(_key(blank.name, engine), frozenset(), frozenset(), data)
        if not (self.program.exists() and blank.exists()):
            code, memory = self._interpreter.convert()
            _files.write(blank, memory)
            _files.write(self.program, code)
        sources = [(f"essaim/_guest/{file.name}", file.read_bytes()) for file in sorted(here.glob("_guest/*.py"))]
        guest = _modules.archive([("essaim/__init__.py", b""), *sources])
        settings = self._interpreter.preload, (), sorted(self._interpreter.packages)
        with compiling(self._interpreter):
            self._extend("boot", settings, b"", frozenset(), DataFile(GUEST, store.add(guest).path))

    def having(
        self,
        modules: frozenset[str],
        initializer: Packed | None = None,
        data: frozenset = frozenset(),
        sent: Sequence[str] = (),
    ) -> Image:
        """Returns an image in which `modules` are imported. Names that end with `?` are imported if they can be.

        With an `initializer`, the image is the state after its call, during which it can read the files `data`. `sent`
        is then the option `files`.
        """
        missing = sorted(name for name in modules if name.rstrip("?") not in self._latest.modules)
        if missing or initializer:
            required = [name for name in missing if not name.endswith("?")]
            optional = [name[:-1] for name in missing if name.endswith("?")]
            settings = required, optional, ()
            packages = self._latest.packages | self._modules.packages(required + optional)
            files = sorted(initializer.files | data) if initializer else []
            report = self._extend("snapshot", settings, initializer.data if initializer else b"", packages, *files)
            for _, error in self._notices.show(report, sent, lambda tree: None):
                raise error
        self._notices.compare_versions(modules, self._versions)
        present = _modules.own_versions(self._latest.packages) if self._own else {}
        for path in sorted(path for path in {*present, *self._own} if present.get(path) != self._own.get(path))[:1]:
            self._notices.differs(f"{path} has changed, but calls see its package as it was sent\n  hint: create a new Swarm")
        return self._latest

    def _extend(self, entry: str, settings: tuple, initializer: bytes, packages: frozenset[str], *files: DataFile) -> dict:
        """Replaces the latest image by the next one, and returns its report. `files` can be read only while it is made."""
        parent = self._latest
        data = dict(parent.data)
        if packages != parent.packages:
            self._own = _modules.own_versions(packages - parent.packages) | self._own
            data[_PACKAGES] = self._store.add(_modules.archive(_modules.package_files(packages))).path
        # The name of a file in the store is its hash.
        contents = [Path(data.get(_PACKAGES, "")).name, *((file.name, _key(Path(file.path).read_bytes())) for file in files)]
        key = _key(parent.key, settings, initializer, contents)
        path, listing = self._folder / f"{key}.image", self._folder / f"{key}.json"
        if not (path.exists() and listing.exists()):
            parts = [pickle.dumps(settings, 5), initializer]
            image, report = self._snapshot(entry, [*map(DataFile._make, data.items()), *files], parts)
            self._delete_old()
            _files.write(path, image)
            _files.write(listing, json.dumps(report).encode())
        # The time of the listing is that of the last use. Jobs need the image itself unchanged.
        listing.touch()
        data[_IMAGE], report = self._store.link(path), json.loads(listing.read_bytes())
        self._versions = report["versions"]
        modules = parent.modules | {*report["modules"], *settings[1]}
        self._latest = Image(key, modules, packages, frozenset(map(DataFile._make, data.items())))
        return report

    def _snapshot(self, entry: str, data: list[DataFile], parts: list[bytes]) -> tuple[memoryview, dict]:
        """Runs the interpreter in a node without peers. Returns its memory, and its report."""
        options = {"invoke": entry, "memory": self._memory, "timeout": "1h", "retries": 0, "trust": "own", "no-cache": True}
        # The key of an image names its content, which includes the seed of the interpreter's hashes.
        job = JobRequest("python", str(self.program), data, options | {"seed": 0})
        with tempfile.TemporaryDirectory(dir=_files.folder("objects"), ignore_cleanup_errors=True) as home:
            alone = ["--home", home, *ALONE]
            try:
                output = memoryview(Connection.run_once(alone, job, [*parts, sections.trailer(parts)]))
            except CallFailed as error:
                if entry == "boot" or error.limit:
                    raise
                hint = "only pure Python runs in the sandbox; name packages that are imported indirectly in Swarm(packages=…)"
                hint += f"; {_modules.NATIVE_HINT}"
                raise CannotSend(f"an import or the initializer has failed in the sandbox: {error.message}", hint) from None
        # The report precedes the memory, which is a whole number of pages.
        mark = STATEMENTS[RUN].encode()
        starts = range(len(output) % PAGE_BYTES, len(output), PAGE_BYTES)
        start = next((at for at in starts if output[at + RUN : at + RUN + len(mark)] == mark), None)
        if not start:
            raise SwarmError("the interpreter has ended before its image was complete", "the initializer must not exit")
        return output[start:], read_report(output[:start])[0]

    def _delete_old(self) -> None:
        # Another process may do the same.
        with contextlib.suppress(OSError):
            total = 0
            for listing in sorted(self._folder.glob("*.json"), key=lambda file: -file.stat().st_mtime):
                image = listing.with_suffix(".image")
                total += image.stat().st_size
                if total > _CACHE_BYTES:
                    listing.unlink()
                    image.unlink()
