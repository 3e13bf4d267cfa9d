"""Random generators in an image, which would give each batch the same numbers.

A generator that got its seed from the system gets a new one for each call. One with a chosen seed must keep its numbers,
so the user learns when a call has used it.
"""

from __future__ import annotations

import gc
import hashlib
import importlib
import pickle
import random
import sys
import types
import weakref
from collections.abc import Iterator
from typing import Any

from . import notices

# Number of references that are followed from a global variable to find the name of a generator.
_DEPTH = 4

# Generators of `random` whose last seed came from the system, by their identities.
unseeded: weakref.WeakValueDictionary[int, random.Random] = weakref.WeakValueDictionary()
# Random integers that the system has given out while images were made. numpy keeps the seeds of its generators.
entropy: set[int] = set()
# Generators of the image that get new seeds, and the others, each with a hash of its state.
_renewed: list[tuple[Any, bytes]] = []
_fixed: list[tuple[Any, bytes]] = []


class _Global:
    """Global generator of numpy."""

    # True if the host's has a chosen seed.
    is_watched = False
    # Hash of its state at the last `mark`.
    state = b""


def watch(is_watched: bool) -> None:
    """Lets `check` warn from now on, or no longer."""
    _Global.is_watched = is_watched
    mark()


def mark() -> None:
    """Remembers the state of numpy's global generator, and gives it a `_seed_seq`, which `numpy.random.seed` removes."""
    if _Global.is_watched:
        state = (bits := importlib.import_module("numpy.random").mtrand._rand._bit_generator).state
        bits.__init__(0)
        bits.state = state
        _Global.state = _state(bits)


def check() -> None:
    """Warns if a call has drawn from numpy's global generator since `mark`, and has not seeded it."""
    bits = _Global.is_watched and sys.modules["numpy.random"].mtrand._rand._bit_generator
    if bits and bits._seed_seq is not None and _state(bits) != _Global.state:
        notices.differs(
            "your `numpy.random.seed` does not reach the calls, so they draw other numbers in each run\n"
            "  hint: the option seed=0 makes them repeatable"
        )


def _state(generator: Any) -> bytes:
    get = getattr(generator, "getstate", None) or getattr(generator, "get_state", None)
    state = generator.state if get is None else get() if isinstance(generator, random.Random) else get(legacy=False)
    return hashlib.sha256(pickle.dumps(state)).digest()


def _is_unseeded(generator: Any) -> bool:
    if isinstance(generator, random.Random):
        return id(generator) in unseeded
    bits = getattr(generator, "_bit_generator", generator)
    seed = getattr(getattr(bits, "_seed_seq", bits), "entropy", None)
    return type(seed) is int and seed in entropy


def find() -> None:
    """Notes the generators that the next image contains, except the global ones of `random` and numpy."""
    numpy: Any = sys.modules.get("numpy.random")
    kinds = (random.Random, *([numpy.RandomState, numpy.BitGenerator, numpy.SeedSequence] if numpy else []))
    _renewed.clear()
    _fixed.clear()
    found = [one for one in gc.get_objects() if issubclass(type(one), kinds) and not isinstance(one, random.SystemRandom)]
    parts = [getattr(one, name, None) for one in found for name in ["_bit_generator", "_seed_seq"]]
    left_out = set(map(id, [vars(random)["_inst"], numpy and numpy.mtrand._rand, *parts]))
    for one in found:
        if id(one) not in left_out:
            try:
                (_renewed if _is_unseeded(one) else _fixed).append((one, _state(one)))
            except Exception:
                # A subclass without a state has a source of its own.
                pass


def renew(seed: bytes, number: int) -> None:
    """Seeds the generators for the call `number`."""
    for generator, state in _renewed:
        new = int.from_bytes(hashlib.shake_128(b"%b %d %b" % (seed, number, state)).digest(16), "little")
        if isinstance(generator, random.Random):
            generator.seed(new)
        elif bits := getattr(generator, "_bit_generator", None):
            bits.__init__(new)
            # This also drops a normal number that the generator has kept.
            generator.set_state(bits.state)
        else:
            generator.__init__(new)


def report() -> None:
    """Names the generators with a chosen seed that the calls have used."""
    for generator, state in _fixed:
        if _state(generator) != state:
            name = next(_names(generator), type(generator).__name__)
            notices.differs(
                f"`{name}` has a random generator with a fixed seed, and each batch of calls starts with the same copy of it\n"
                "  hint: create it inside the function, or without a seed; the option `seed` then makes the calls repeatable"
            )


def _names(generator: object) -> Iterator[str]:
    """Returns the global variables that hold a generator, the nearest ones first."""
    modules = {name: vars(module) for name, module in sys.modules.items() if type(module) is types.ModuleType}
    holders, own = {id(generator)}, {id(one) for one in [*_fixed, *modules.values()]}
    for _ in range(_DEPTH):
        for module, variables in modules.items():
            names = [name for name, value in list(variables.items()) if id(value) in holders]
            yield from (f"{module}.{name}".removeprefix("__main__.") for name in names)
        # The collector does not list the objects of the image otherwise.
        gc.unfreeze()
        reaching = (one for one in gc.get_objects() if not holders.isdisjoint(map(id, gc.get_referents(one))))
        holders = set(map(id, reaching)) - own
