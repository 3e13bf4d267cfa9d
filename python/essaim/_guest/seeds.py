"""Random numbers of the guest. Each call has a stream of its own, whatever batch it is in.

The random bytes of the sandbox belong to a whole batch, and an image freezes the state of all generators. So
this module replaces the system's source, and seeds the global generators before each call.
"""

import _random
import hashlib
import importlib.machinery
import os
import posix
import random
import sys

from . import generators


class _Stream:
    """Random bytes of the running call."""

    # Seed of the job, and number of the call in the job.
    seed, number = b"", 0
    # Number of requests that the call has made.
    requests = 0
    # True if `random` is imported. Seeding a generator takes longer than a short call.
    is_used = False
    # True while an image is made.
    is_preparing = True


def urandom(size):
    """Returns `size` random bytes, as `os.urandom` does."""
    _Stream.requests += 1
    drawn = hashlib.shake_128(b"%b %d %d" % (_Stream.seed, _Stream.number, _Stream.requests)).digest(size)
    if _Stream.is_preparing and size <= 64:
        generators.entropy.add(int.from_bytes(drawn, "big"))
    return drawn


def begin_batch(seed, is_used=None):
    """Starts the stream for the unpickling of a batch's function. Without `install`, `is_used` says if calls get seeds."""
    _Stream.is_preparing = False
    if is_used is not None:
        _Stream.is_used = is_used
    begin(seed, -1)


def begin(seed, number):
    """Starts the stream of the call `number`."""
    _Stream.seed, _Stream.number, _Stream.requests = seed, number, 0
    if _Stream.is_used:
        _seed_generators()
        if not _Stream.is_preparing:
            generators.renew(seed, number)


def _seed_generators():
    state = hashlib.shake_128(b"%b %d" % (_Stream.seed, _Stream.number)).digest(32)
    # This is `random.seed` without its checks in Python.
    _random.Random.seed(random._inst, int.from_bytes(state[:16], "little"))
    random._inst.gauss_next = None
    # numpy imports `random` before it has its own functions.
    if hasattr(sys.modules.get("numpy.random"), "seed"):
        sys.modules["numpy.random"].seed(sys.modules["numpy"].frombuffer(state, "u4", 4, 16))


class _FirstImport:
    """Finder and loader that notices the first import of `random`, and returns the loaded module."""

    _spec = random.__spec__

    def find_spec(self, name, path=None, target=None):
        return importlib.machinery.ModuleSpec(name, self) if name == "random" else None

    def create_module(self, spec):
        return random

    def exec_module(self, module):
        module.__spec__, _Stream.is_used = self._spec, True
        _seed_generators()


def install():
    """Replaces the system's source of random bytes. Must precede the import of libraries."""
    os.urandom = posix.urandom = random._urandom = urandom
    seed, setstate = random.Random.seed, random.Random.setstate

    # Without a number, a generator would ask the system in C.
    def seed_from_stream(self, a=None, version=2):
        seed(self, int.from_bytes(urandom(16), "little") if a is None else a, version)
        if _Stream.is_preparing:
            generators.unseeded.update({id(self): self}) if a is None else generators.unseeded.pop(id(self), None)

    def set_chosen_state(self, state):
        setstate(self, state)
        generators.unseeded.pop(id(self), None)

    random.Random.seed, random.Random.setstate = seed_from_stream, set_chosen_state
    random.seed = random._inst.seed
    del sys.modules["random"]
    sys.meta_path.insert(0, _FirstImport())
