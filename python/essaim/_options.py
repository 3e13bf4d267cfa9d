"""Options of calls, and their checks."""

from __future__ import annotations

import dataclasses
import math
import os
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import ClassVar, Literal

from . import _system
from ._guest.paths import OWN, is_below

_UNITS = {"": 1, "k": 1 << 10, "m": 1 << 20, "g": 1 << 30}
_MOST_SECONDS = 7 * 24 * 3_600
# Maximum of the option `retries` of `essaim run`.
_MOST_RETRIES = 100


@dataclasses.dataclass(frozen=True)
class Options:
    """Options of calls. `Swarm`, `Swarm.options` and `Swarm.map` take them as keyword arguments.

    The table ``[run]`` of the settings file `essaim.toml` replaces the defaults of `timeout`, `memory`, `retries`, `trust`,
    `copies` and `wrong_below`.

    Parameters
    ----------
    timeout : float, optional
        Limit on the time of one call, in seconds. In WebAssembly, this is processor time, and the default is 3600. In your own
        interpreter, sleeping counts, and there is no default.
        In `map`, this name is the time to wait for the results, as in `concurrent.futures`; write
        ``swarm.options(timeout=10).map(…)`` there.
    memory : int or str, optional
        Limit on the memory of a call, in bytes or as text such as "2GiB"; in WebAssembly at most 4 GiB. The default is
        512 MiB, and 1 GiB for the scientific Python. The interpreter's own memory counts.
        In a private swarm, and in your own interpreter, the default grows as far as a call needs.
    retries : int, optional
        Number of further attempts, on up to 100 other machines, after a call has failed because of its machine or its time
        limit. The default is 1 in WebAssembly, and 0 in your own interpreter. An exception is a result, and is not retried.
    trust : {"audit", "quorum", "own"}, optional
        Results that are computed a second time and compared: some, all, or none. The default is "own" in a private swarm,
        and "audit" elsewhere. Your own interpreter has only "own".
    copies : int, default 1
        Number of machines that must return the same result, from 1 to 8. Only for WebAssembly.
    wrong_below : float, optional
        Share of wrong results, such as 0.01, that those from strangers must be shown to stay below; see `Swarm.bound`. This
        machine runs a sample of the batches again before a map ends. It turns `trust` "own" into "audit".
        It has no effect in your own interpreter.
    allow_pickle : bool, optional
        True if the results of your own interpreter travel as pickles, so that they can contain any object, such as a fitted
        model. **A machine that returns a pickle can run any code on this one.** The default is true only in a private
        swarm whose results are not checked. Otherwise, and always in the sandbox, results consist of numbers, texts,
        containers, dates, arrays, tables, exceptions, and instances of your own classes. There, this option only lets them
        have cycles and shared parts.
    data : mapping of str to path-like or bytes
        Files that each call can read, by their relative paths in the sandbox; at most 2 TiB each. Your own interpreter
        accepts only files that have these paths here, too.
    env : mapping of str to str
        Further environment variables of each call. In your own interpreter, it has all of yours, but other machines get a
        secret one only by this option. In WebAssembly, it has those that your program has set, and only in a private swarm.
    seed : int, optional
        Seed of `random`, `numpy.random` and, in WebAssembly, `os.urandom`. Each call gets a stream of its own, which does not
        depend on machines and batches. By default, the seed is new each time. With a seed, the clock of WebAssembly starts
        on 1 January 2020.
    cache : bool, default False
        True if a map takes results from the disk where an earlier map had the same calls at the same positions. Batches
        then have a fixed size, and equal calls get equal random numbers. Without a `seed`, a batch runs again
        if it has read the date or written a file. Only for WebAssembly.
    files : iterable of path-like
        Files and folders that calls find at the same relative and absolute paths as here. In your own interpreter, other
        machines can read and change these and `outputs` instead of your project, and a call that needs more runs here.
        In WebAssembly, a folder is sent with all that it contains. A map then reads them when it is submitted, and a call
        with a future when it is sent.
    outputs : iterable of path-like
        Files and folders below which the files that calls write arrive here, each whole or not at all. **The machines
        that run the calls can write anything there.** A folder that does not exist yet needs a slash at its end.
    check : int, default 0
        Number of the first calls of each map, and of each function of `submit`, that also run in this interpreter. A
        `DifferenceWarning` reports each other result. The side effects of these calls, and of the initializer, happen twice.
        It has no effect in your own interpreter.
    cores : int, default 1
        Number of cores of each call, and of threads in BLAS, OpenMP and numba. Only for your own interpreter.
    needs : iterable of str
        Tags that a machine must have, from ``essaim join --tag``. Only for your own interpreter.
    gpus : float, default 0
        Number of GPUs of each call, or a part of one, from ``essaim join --gpus``. Only for your own interpreter.
    live : bool, default False
        True if the lines that calls print appear at once, on standard error. They are not checked, and come again if a call
        runs again. A redirected standard output still gets its text with the results.
    discard : bool, default False
        True if the files that calls write outside `outputs` are thrown away. Otherwise, such a call fails.
        Only for WebAssembly.
    """

    # Maximum of `memory`, in GiB.
    _MOST_GIB: ClassVar[int] = 4
    # True if calls get the project beside the paths in `files` and `outputs`.
    keeps_project: ClassVar[bool] = False

    timeout: float = 3_600
    memory: int | str | None = None
    retries: int = 1
    trust: Literal["audit", "quorum", "own"] | None = None
    copies: int = 1
    allow_pickle: bool | None = None
    data: Mapping[str, str | os.PathLike | bytes] = dataclasses.field(default_factory=dict)
    env: Mapping[str, str] = dataclasses.field(default_factory=dict)
    seed: int | None = None
    cache: bool = False
    files: Sequence[str] = ()
    outputs: Sequence[str] = ()
    check: int = 0
    cores: int = 1
    needs: Sequence[str] = ()
    wrong_below: float | None = None
    gpus: float = 0
    live: bool = False
    discard: bool = False

    def changed(self, changes: Mapping[str, object]) -> Options:
        """Returns these options with some others. Raises `TypeError` or `ValueError` if one is wrong."""
        names = [field.name for field in dataclasses.fields(self)]
        for name in changes.keys() - set(names):
            raise TypeError(f"there is no option `{name}`\n  hint: the options of calls are {', '.join(names)}")
        new = dataclasses.replace(self, **changes)
        needs = tuple(new.needs) if isinstance(new.needs, Iterable) and not isinstance(new.needs, str) else (new.needs,)
        new = dataclasses.replace(new, needs=needs)
        is_relative = all(isinstance(name, str) and not {"", ".", "..", "essaim"} & set(name.split("/")) for name in new.data)
        is_relative = is_relative and all(_system.guest_path(name) == name for name in new.data)
        is_time = isinstance(new.timeout, (int, float)) and 0 < new.timeout <= _MOST_SECONDS
        for name, is_right, rule in [
            ("timeout", is_time or "timeout" not in changes, "seconds, up to 7 days"),
            ("retries", isinstance(new.retries, int) and 0 <= new.retries < 2**32, "a number from 0 on"),
            ("trust", new.trust in (None, "audit", "quorum", "own"), '"audit", "quorum" or "own"'),
            ("allow_pickle", new.allow_pickle in (None, False, True), "True or False"),
            ("copies", isinstance(new.copies, int) and 1 <= new.copies <= 8, "a number from 1 to 8"),
            ("wrong_below", new.wrong_below is None or _is_share(new.wrong_below), "a share between 0 and 1, such as 0.01"),
            ("data", isinstance(new.data, Mapping) and is_relative, 'a mapping such as {"model.bin": path}'),
            ("env", all(isinstance(text, str) for item in dict(new.env).items() for text in item), "a mapping of str to str"),
            ("seed", new.seed is None or hasattr(new.seed, "__index__"), "an integer"),
            ("check", isinstance(new.check, int) and new.check >= 0, "a number of calls"),
            ("cores", isinstance(new.cores, int) and 1 <= new.cores <= 1_024, "a number from 1 to 1024"),
            ("needs", all(isinstance(tag, str) and tag for tag in needs), 'a list of tags such as ["gpu"]'),
            ("gpus", new.gpus in range(65) or _is_share(new.gpus) and new.gpus >= 0.01, "up to 64, or a part such as 0.5"),
            ("live", isinstance(new.live, bool), "True or False"),
            ("discard", isinstance(new.discard, bool), "True or False"),
        ]:
            if not is_right:
                raise ValueError(f"the option `{name}` must be {rule}, and not {getattr(new, name)!r:.200}")
        new._refuse_foreign()
        paths = {name: _paths(name, getattr(new, name)) for name in ["files", "outputs"] if name in changes}
        memory = _bytes(new.memory, self._MOST_GIB)
        return dataclasses.replace(new, memory=memory, data=dict(new.data), env=dict(new.env), **paths)

    def of_job(self) -> dict[str, object]:
        """Returns the options that concern the node, with the names and the values of `essaim run`."""
        bound = {"wrong-below": f"{100 * self.wrong_below}%"} if self.wrong_below else {}
        limit = {"timeout": f"{max(1, round(self.timeout * 1_000))}ms"} if self.timeout < math.inf else {}
        # This fixes the clock of the sandbox. The calls get their random numbers from their input.
        seed = {} if self.seed is None else {"seed": str(int(self.seed) % 2**256)}
        return {
            **bound,
            **seed,
            **limit,
            "memory": self.memory,
            "retries": min(int(self.retries), _MOST_RETRIES),
            "trust": self.trust,
            "copies": int(self.copies),
            "no-cache": not self.cache,
        }

    def _refuse_foreign(self) -> None:
        """Raises `ValueError` if an option is set that only the other kind of interpreter has."""
        for name in ["cores", "needs", "gpus"]:
            if getattr(self, name) != getattr(Options, name):
                raise only_native(name)


@dataclasses.dataclass(frozen=True)
class NativeOptions(Options):
    """Options of calls in the user's own interpreter."""

    _MOST_GIB = 1 << 16

    timeout: float = math.inf
    retries: int = 0

    def of_step(self, calls: int) -> dict[str, object]:
        """Works as `of_job` does, for a batch of some calls."""
        limit = {"timeout": f"{max(1, round(self.timeout * calls * 1_000))}ms"} if self.timeout < math.inf else {}
        retries = {"retries": min(int(self.retries), _MOST_RETRIES)} if self.retries else {}
        machine = {"cores": int(self.cores), "needs": self.needs, "gpus": float(self.gpus)}
        return {**limit, **retries, **machine, **({"memory": self.memory} if self.memory else {}), "native": True}

    def _refuse_foreign(self) -> None:
        unequal = "its results can differ from run to run, so they are never compared"
        are_in_place = [not isinstance(path, bytes) and _is_same_file(name, path) for name, path in self.data.items()]
        for name, is_set, reason in [
            ("trust", self.trust not in (None, "own"), unequal),
            ("copies", self.copies != 1, unequal),
            ("data", not all(are_in_place), "calls open your files themselves, at the paths that these have here"),
            ("cache", self.cache, "essaim cannot tell if an earlier result still holds"),
            ("discard", self.discard, "what a call writes stays"),
        ]:
            if is_set:
                hint = 'leave it out, or use WebAssembly, with Swarm(python="plain")'
                raise ValueError(f"the option `{name}` does not go with your own interpreter: {reason}\n  hint: {hint}")


class HereOptions(NativeOptions):
    """Options of a swarm with `as_here`."""

    keeps_project = True


def _is_same_file(name: str, path: str | os.PathLike) -> bool:
    return os.path.realpath(name) == os.path.realpath(path)


def only_native(option: str) -> ValueError:
    """Returns the error for an option that WebAssembly does not have."""
    return ValueError(f'the option `{option}` is not for WebAssembly\n  hint: leave it out, or use Swarm(python="native")')


def _is_share(value: object) -> bool:
    return isinstance(value, float) and 0 < value <= 1


def _paths(option: str, given: object) -> tuple[str, ...]:
    """Returns the absolute paths in the option `files` or `outputs`. Creates the output folders that end with a slash."""
    try:
        names = [os.fsdecode(name) for name in ([given] if isinstance(given, (str, bytes, os.PathLike)) else given)]
    except TypeError:
        names = [""]
    if isinstance(given, Mapping) or "" in names:
        raise ValueError(f'the option `{option}` must be a list of paths such as ["images"], and not {given!r:.200}')
    names = list(map(os.path.expanduser, names))
    for name in names:
        path, problem = _system.guest_path(os.path.abspath(name)), None
        if is_below(path, OWN) or path == "/":
            problem = "the sandbox has that folder itself"
        elif set(name) & set("*?\0") and not os.path.exists(name):
            problem = "patterns are not expanded; name the folder, or use glob.glob"
        elif reason := _system.refusal(path):
            problem = f"choose another name; {reason}"
        elif option == "outputs" and name.endswith(("/", os.sep)):
            try:
                os.makedirs(name, exist_ok=True)
            except OSError as error:
                problem = f"name a folder that can be created ({error.strerror})"
        if problem:
            raise ValueError(f"the option `{option}` cannot name {name!r}\n  hint: {problem}")
    return tuple(sorted(set(map(os.path.abspath, names))))


def _bytes(size: int | str | None, most_gib: int) -> int | None:
    if size is None:
        return None
    found = re.fullmatch(r"(\d+(?:\.\d+)?) ?([kmg]?)(?:i?b)?", str(size).lower())
    count = int(float(found[1]) * _UNITS[found[2]]) if found else 0
    if not 1 << 20 <= count <= most_gib << 30:
        rule = f'bytes or a text such as "2GiB", from 1 MiB to {most_gib} GiB'
        raise ValueError(f"the option `memory` must be {rule}, and not {size!r}")
    return count
