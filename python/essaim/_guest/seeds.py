"""Random numbers of the guest. Each call has a stream of its own, whatever batch it is in.

The sandbox gives each chunk the same random bytes in every run, and an image freezes the state of all generators. So
this module replaces the system's source, and seeds the global generators before each call.
"""

import hashlib
import importlib.machinery
import os
import posix
import random
import sys


class _Stream:
    """Random bytes of the running call."""

    # Seed of the job, and number of the call in the job.
    seed, number = b"", 0
    # Number of requests that the call has made.
    requests = 0
    # True if `random` is imported. Seeding a generator takes longer than a short call.
    is_used = False


def urandom(size):
    """Returns `size` random bytes, as `os.urandom` does."""
    _Stream.requests += 1
    return hashlib.shake_128(b"%b %d %d" % (_Stream.seed, _Stream.number, _Stream.requests)).digest(size)


def begin(seed, number):
    """Starts the stream of the call `number`."""
    _Stream.seed, _Stream.number, _Stream.requests = seed, number, 0
    if _Stream.is_used:
        _seed_generators()


def _seed_generators():
    state = hashlib.shake_128(b"%b %d" % (_Stream.seed, _Stream.number)).digest(32)
    random.seed(int.from_bytes(state[:16], "little"))
    # numpy imports `random` before it has its own functions.
    if hasattr(sys.modules.get("numpy.random"), "seed"):
        sys.modules["numpy.random"].seed(memoryview(state[16:]).cast("I").tolist())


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
    seed = random.Random.seed

    # Without a number, a generator would ask the system in C.
    def seed_from_stream(self, a=None, version=2):
        seed(self, int.from_bytes(urandom(16), "little") if a is None else a, version)

    random.Random.seed = seed_from_stream
    random.seed = random._inst.seed
    del sys.modules["random"]
    sys.meta_path.insert(0, _FirstImport())
