"""Reads the settings of this process that calls take along. `_guest/settings.py` lists them, and sets them there."""

from __future__ import annotations

import contextlib
import functools
import operator
import os
import re
import sys
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from . import _contents, _secrets
from ._errors import CannotSend
from ._guest import settings
from ._guest.settings import Values
from ._native.words import is_text
from ._options import Options
from ._pack import Packer

# Environment variables that describe this machine, its terminal or its interpreter. A worker has its own.
OF_MACHINE = re.compile(
    r"(ESSAIM|LC_|LD_|PYTHON|XDG_|NO_COLOR|FORCE_COLOR|CLICOLOR).*|COLORTERM|COLUMNS|HOME|LANG|LINES|MPLBACKEND|PATH"
    r"|SSL_CERT_FILE|TERM|TMPDIR|TZ|TZDIR"
)
# Places of the settings of libraries that nest them. To compare them with a copy takes a tenth of the time to read them.
_NESTED = {"dask": operator.attrgetter("config.config"), "pandas": operator.attrgetter("_config.config._global_config")}


def _inherited() -> dict[str, str]:
    """Returns the environment variables that the program has not set itself."""
    present = dict(os.environ)
    with contextlib.suppress(OSError, ValueError):
        # A process that changes its title overwrites this text. Its entries then have no `=`.
        entries = os.fsdecode(Path("/proc/self/environ").read_bytes()).split("\0")[:-1]
        if first := dict(entry.split("=", 1) for entry in entries):
            return first
    return present


_INHERITED = _inherited()


@functools.lru_cache(maxsize=1)
def _set_variables(_key: object, keeps_secrets: bool) -> Values:
    """Returns the environment variables that the program has set, and that mean something on another machine."""
    changed = settings.changed(dict(os.environ), _INHERITED)
    found = {name: value for name, value in changed.items() if value is not None and not OF_MACHINE.fullmatch(name)}
    withheld = () if keeps_secrets else _secrets.among_variables(found)
    return {name: value for name, value in found.items() if name not in withheld}


def _key_of_variables() -> tuple[object, ...]:
    """Returns something that changes with the environment variables. To decode them takes longer than to submit a call."""
    return tuple(vars(os.environ).get("_data", os.environ).items())


@functools.lru_cache(maxsize=1)
def _all_variables(_key: object, has_managers: bool) -> tuple[tuple[str, str], ...]:
    present = {name: value for name, value in os.environ.items() if is_text(name + value) and name != "ESSAIM_INPUTS"}
    # The proxies of a manager work only with its key.
    key = {"ESSAIM_AUTHKEY": sys.modules["multiprocessing"].current_process().authkey.hex()} if has_managers else {}
    return tuple((present | key).items())


def variables() -> tuple[tuple[str, str], ...]:
    """Returns the environment variables for the processes of the pool."""
    return _all_variables(_key_of_variables(), "multiprocessing.managers" in sys.modules)


def _is_numpy_seeded() -> bool:
    """True if the program has called `numpy.random.seed`, which drops the seed that came from the system."""
    generator = getattr(sys.modules.get("numpy.random.mtrand"), "_rand", None)
    return getattr(getattr(generator, "_bit_generator", None), "_seed_seq", True) is None


def _copy(nested: dict[object, object]) -> dict[object, object]:
    return {key: _copy(value) if type(value) is dict else value for key, value in list(nested.items())}


class _Known(NamedTuple):
    """Settings of a module at the last look."""

    present: Values
    # Changed values that can change again in place, and their `Survey.digest`.
    mutable: list[object]
    digest: int
    # Pickle of the changed settings, or the reason why there is none.
    sent: bytes | str

    def holds(self, present: Values) -> bool:
        """True if the module still has these settings."""
        is_untouched = not self.mutable or _contents.survey(self.mutable).digest == self.digest
        return is_untouched and settings.is_same(self.present, present)


class Reader:
    """Settings for one `Swarm`.

    In WebAssembly, only the user's own machines get the environment variables that the program has set, without secrets.
    `is_alone` is true if no other machine can run a call.
    """

    def __init__(self, packer: Packer, is_native: bool, is_private: bool, is_alone: bool = False) -> None:
        self._packer, self._is_native, self._is_alone = packer, is_native, is_alone
        self._is_trusted = is_native or is_private or is_alone
        self._known: dict[str, _Known] = {}
        # Copy of the nested settings of a library at the last look, and their values.
        self._nested: dict[str, tuple[object, Values]] = {}

    def now(self, options: Options) -> tuple[tuple[str, bytes | str], ...]:
        """Returns the argument of `settings.use`, as pairs."""
        found = []
        for name, present in self._present(options.env):
            if name == "numpy" and options.seed is None and not options.cache and _is_numpy_seeded():
                present["is_seeded"] = True
            # A library may keep its defaults elsewhere.
            with contextlib.suppress(AttributeError):
                if name not in self._known or not self._known[name].holds(present):
                    self._known[name] = self._look(name, present)
                found += [(name, self._known[name].sent)] if self._known[name].sent else []
        return tuple(found)

    def _look(self, module: str, present: Values) -> _Known:
        changed = settings.changed(present, settings.LIBRARIES[module].defaults(sys.modules[module]))
        mutable = [value for value in changed.values() if not isinstance(value, (float, int, str, type(None)))]
        is_secret = changed and module == "dask" and not self._is_trusted
        sent = "they can hold passwords, so only a private swarm gets them" if is_secret else self._packed(changed)
        return _Known(present, mutable, _contents.survey(mutable).digest, sent)

    def _present(self, env: Mapping[str, str]) -> Iterator[tuple[str, Values]]:
        if not self._is_native:
            yield "os", (_set_variables(_key_of_variables(), self._is_alone) if self._is_trusted else {}) | dict(env)
            if time.timezone or time.altzone:
                yield "time", {"has_zone": True}
        for name in settings.LIBRARIES:
            if name in sys.modules and name not in ("os", "time"):
                # Another thread may be importing the module, or it may be one of the user's with that name.
                with contextlib.suppress(AttributeError, KeyError):
                    has_arguments = name == "sys" and len(sys.argv) > 1 and "ipykernel" not in sys.modules
                    has_arguments = has_arguments and not self._is_native
                    yield name, self._read(name) | ({"has_arguments": True} if has_arguments else {})

    def _read(self, name: str) -> Values:
        module, read = sys.modules[name], settings.LIBRARIES[name].read
        if name not in _NESTED:
            return read(module)
        if name not in self._nested or not settings.is_same(self._nested[name][0], _NESTED[name](module)):
            self._nested[name] = _copy(_NESTED[name](module)), read(module)
        return self._nested[name][1]

    def _packed(self, values: Values) -> bytes | str:
        try:
            return self._packer.pack(values).data if values else b""
        except CannotSend as error:
            return error.message
