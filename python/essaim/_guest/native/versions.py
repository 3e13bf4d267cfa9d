"""Global variables that calls change, such as a cache or a model. As in a pool, the process keeps them.

Each call brings the host's value with its version. It replaces the one here if the host's has changed, or if no call has.
"""

from __future__ import annotations

import os
import random
from collections.abc import Sequence
from typing import Any, NamedTuple

from .. import initializer, rebuild

# Length of a pickled value above which it has no version, in bytes.
MOST_BYTES = 1 << 20


class State:
    """Running batch."""

    # False if an earlier batch has brought the same function.
    is_first = True


class Digest(initializer.Digest):
    """Pickler that hashes a value, and finds the random generators in it."""

    def __init__(self, value: object) -> None:
        super().__init__(MOST_BYTES)
        self.generators: list[object] = []
        # Hash of the value, unless that is long.
        self.version: bytes | None = None
        try:
            self.dump(value)
            self.version = self.hash.digest()[:16]
        except Exception:
            self.generators = []

    def reducer_override(self, value: Any) -> Any:
        if rebuild.is_generator(value) and not rebuild.is_global_generator(value):
            self.generators.append(value)
        return super().reducer_override(value)


def reseed(generator: Any) -> None:
    """Gives a generator of `random` or numpy a seed from the system."""
    seed = int.from_bytes(os.urandom(16), "little")
    if isinstance(generator, random.Random):
        return generator.seed(seed)
    bits = generator.bit_generator if hasattr(generator, "bit_generator") else generator._bit_generator
    bits.__init__(seed)
    if hasattr(generator, "set_state"):
        # This also drops a normal number that the generator has kept.
        generator.set_state(bits.state)


class _Received(NamedTuple):
    """Version that a variable has got from the host, with the object, and its own version then."""

    version: bytes
    value: object
    own: bytes | None


class Versioned(rebuild.Brought):
    """Value of the host. Its `generators` go on in the first process that gets them if it `is_new`, and in no other one."""

    def __init__(self, version: bytes, value: object, generators: Sequence[object], is_new: bool) -> None:
        self._version, self._value, self._generators, self._is_new = version, value, generators, is_new

    def settle(self, present: object, before: _Received | None) -> tuple[object, _Received]:
        if before and before.version == self._version and present is not rebuild.Absent:
            # An unchanged value gives way, so that it is the very object to which the rest of the new pickle refers.
            if self._generators or present is not before.value or Digest(present).version != before.own:
                return present, before
        if not (self._is_new and State.is_first):
            for generator in self._generators:
                reseed(generator)
        return self._value, _Received(self._version, self._value, Digest(self._value).version)
