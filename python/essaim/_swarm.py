"""The class `Swarm`: start and end of a node, its peers, and the maps of earlier processes."""

from __future__ import annotations

import contextlib
import dataclasses
import datetime
import functools
import os
import pickle
import weakref
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, Literal, NamedTuple

from . import _html, _initializer, _journal, _modules, _system
from ._bound import Bound
from ._calls import Context, Mapped
from ._errors import SwarmError, tell
from ._executor import Executor
from ._images import Images
from ._interpreters import INTERPRETERS
from ._job import Job, Reading, ask
from ._journal import Journal
from ._modules import Modules, Way
from ._options import HereOptions, NativeOptions, Options, only_native
from ._pack import Packer
from ._results import Results
from ._session import Session
from ._unpack import Unpacker

if TYPE_CHECKING:
    from typing_extensions import Unpack

    from ._native.environment import Environment
    from ._native.here import Here
    from ._typing import ReadingOptions, SwarmOptions

# Swarms whose `with` blocks are running, the innermost last.
entered: list[Swarm] = []


class Peer(NamedTuple):
    """Machine that lends its cores. `memory` is in bytes, and `round_trip` in seconds."""

    name: str
    cores: int
    idle_cores: int
    memory: int
    round_trip: float
    is_relayed: bool


class Unfinished(NamedTuple):
    """Map whose results have not all been read. `Swarm.attach` takes it, or its `id`."""

    id: str
    function: str
    calls: int
    submitted: datetime.datetime


def _names(names: Iterable[str]) -> list[str]:
    return [names] if isinstance(names, str) else list(names)


def _allowances(options: dict[str, Any], is_native: bool) -> list[str]:
    """Removes the options for this machine's native calls from `options`, and returns them as those of the node."""
    given = {name: options.pop(name) for name in ["allow_read", "allow_write", "allow_network", "scratch"] if name in options}
    if not is_native:
        for name in given:
            raise only_native(name)
        return []
    if not isinstance(has_network := given.pop("allow_network", False), bool):
        raise ValueError(f"the option `allow_network` must be True or False, and not {has_network!r:.200}")
    arguments = ["--native", *["--allow-network"] * has_network]
    for name, paths in given.items():
        try:
            paths = list(map(os.fsdecode, [paths] if isinstance(paths, (str, bytes, os.PathLike)) else paths))
        except TypeError:
            raise ValueError(f"the option `{name}` must name paths, and not {paths!r:.200}") from None
        arguments += [f"--{name.replace('_', '-')}={os.path.expanduser(path)}" for path in paths]
    return arguments


def _packer(python: str, sent: list[str]) -> Packer:
    if python != "native":
        return Packer(Modules(INTERPRETERS[python], sent))
    # Only this mode needs cloudpickle.
    from ._native import pickling

    return pickling.packer()


class Swarm(Executor):
    """Runs Python functions on this machine and on its peers. It is a `concurrent.futures.Executor`.

    Functions run in a sandbox, in an interpreter that travels with them. Other machines need only ``essaim join``, and can
    read the functions and their arguments.

    Parameters
    ----------
    swarm : str or path-like, optional
        Key file of a private swarm, or with `public` the name of a swarm. The default is that of the command `essaim`: after
        ``essaim pair`` your own machines, and else none, so that calls stay on this machine and on the hosts of `ssh`.
    public : bool, default False
        If true, strangers take part, as with ``--public``: all in this network who run ``essaim join --public``. Without it,
        only ``ESSAIM_PUBLIC=1`` or your settings let them.
    python : {"plain", "scientific", "native"}, default "plain"
        Interpreter: CPython 3.13 with the standard library, or CPython 3.15 with numpy, pandas, scipy, scikit-learn and
        more. The latter needs the extra ``scientific`` of this package. Both are WebAssembly. With "native", a copy of this
        interpreter and of its packages runs at full speed, on this machine and on those of a private swarm that run
        ``essaim join --native``. It needs Linux. ``native=True`` means the same.
    cpus : int, optional
        Number of this machine's cores that run calls; by default all. With 0, only peers do.
    peers : iterable of str
        Addresses of machines in other networks, as HOST:PORT.
    home : path-like, optional
        Folder for the node's keys and jobs.
    node_options : iterable of str
        Further options of ``essaim serve``, such as ``["--internet"]``. With ``["--lend"]``, this machine also works for
        others. On Windows and macOS, that needs a private swarm, or ``["--lend", "--unconfined"]``.
    initializer : callable, optional
        Function that runs once, in the sandbox of this machine. Each batch of calls starts with the global variables that
        it has left. Its result is cached, so its random numbers depend only on `seed`. The native Python runs it in each
        of its processes instead, as a process pool does.
    initargs : tuple
        Arguments of the initializer.
    preload : iterable of str
        Modules that are imported once, and not by each batch. Those that functions name are found by themselves.
    packages, modules : iterable of str
        Packages and modules in pure Python that the sandbox imports from their files. Needed only if functions import them
        indirectly. All files in their folders are sent, with the modules that they import.
    **options
        Default options of the calls; see `Options`. In addition, ``ssh=["n1", "n2"]`` names hosts on which workers are started
        until the swarm is shut down, as with ``essaim run -S``. With ``python="native"``, the calls on this machine and on
        those hosts can also read the paths in `allow_read`, write those in `allow_write`, and use the network with
        ``allow_network=True``. On this machine, they work in the folder `scratch`. With ``as_here=True``, which implies
        ``python="native"``, calls find your project, your packages and your models by themselves, and their changes come
        home. `files` and `outputs` then name further paths that they can read and change.

    Raises
    ------
    BrokenSwarm
        If the node cannot start.
    CannotSend
        If an import or the initializer fails in the sandbox.

    Examples
    --------
    >>> with Swarm() as swarm:
    ...     list(swarm.map(lambda x: x * x, range(5)))
    [0, 1, 4, 9, 16]
    """

    def __init__(
        self,
        swarm: str | os.PathLike | None = None,
        *,
        public: bool = False,
        python: Literal["plain", "scientific", "native"] = "plain",
        cpus: int | None = None,
        peers: Iterable[str] = (),
        home: str | os.PathLike | None = None,
        node_options: Iterable[str] = (),
        initializer: Callable[..., object] | None = None,
        initargs: tuple = (),
        preload: Iterable[str] = (),
        packages: Iterable[str] = (),
        modules: Iterable[str] = (),
        **options: Unpack[SwarmOptions],
    ) -> None:
        is_as_here = bool(options.pop("as_here", False))
        if options.pop("native", False) or is_as_here:
            if python == "scientific":
                option = "as_here" if is_as_here else "native"
                raise ValueError(f'{option}=True means python="native"\n  hint: leave out python="scientific"')
            python = "native" if python == "plain" else python
        if python not in (*INTERPRETERS, "native"):
            raise ValueError(f'python must be "plain", "scientific" or "native", and not {python!r}')
        if python == "native" and not _system.HAS_NATIVE:
            hint = 'leave it out, or use python="scientific"; both run on all systems'
            raise ValueError(f'python="native" works only on Linux\n  hint: {hint}')
        if isinstance(swarm, int):
            raise TypeError(
                f"the first argument is the name of a swarm\n  hint: for a number of cores, write Swarm(cpus={swarm})"
            )
        if not isinstance(public, bool):
            raise ValueError(f"the option `public` must be True or False, and not {public!r:.200}")
        if initializer is not None and not callable(initializer):
            raise TypeError("initializer must be a callable")
        ssh, is_native = options.pop("ssh", ()), python == "native"
        arguments = _allowances(options, is_native)
        defaults = HereOptions() if is_as_here else NativeOptions() if is_native else Options()
        checked, sent, preload = defaults.changed(options), _names(packages) + _names(modules), _names(preload)
        # These may have been iterators.
        options |= {"files": checked.files, "outputs": checked.outputs, "needs": checked.needs}
        packer = _packer(python, sent)
        known = packer.modules
        for name in sent + preload:
            if known.way(name) is not Way.BUILT_IN and not _modules.exists(name.partition(".")[0]):
                raise ModuleNotFoundError(
                    f"No module named {name!r}\n  hint: only what is installed here can be sent", name=name
                )
        preload = [name for name in preload if known.way(name) is not Way.BY_VALUE]
        arguments += [f"--peer={peer}" for peer in _names(peers)] + _names(node_options)
        arguments += [f"--sshlogin={host}" for host in _names(ssh)]
        arguments += ["--public"] * public
        arguments += [f"--{name}={value}" for name, value in [("swarm", swarm), ("cpus", cpus)] if value is not None]
        session = Session(arguments, home and os.fspath(home), packer)
        try:
            # The user's settings, and the kind of the swarm, decide what the caller leaves open.
            unchecked = {"trust": "own", "copies": 1, "wrong_below": None} if is_native else {}
            settings = session.dispatcher.node["options"] | unchecked
            super().__init__(session, defaults.changed({**settings, **options}))
            session.initializer = functools.partial(initializer, *initargs) if initializer else None
            session.dispatcher.images = (self._environment if is_native else self._images)(sent, preload)
        except BaseException:
            session.leave()
            raise
        # As in `concurrent.futures`, the calls of a dropped executor still run.
        weakref.finalize(self, session.finish).atexit = False

    def _images(self, sent: list[str], preload: list[str]) -> Images:
        """Prepares an interpreter in WebAssembly."""
        session, options = self._session, self._settings.options
        images = Images(
            session.packer.modules, session.store, options.memory, session.dispatcher.node["engine"], session.notices
        )
        call, snapshot = None, session.snapshots.take(options.files, options.outputs)
        if session.initializer:
            context, call = session.context(options), _initializer.pack(session.initializer, session.packer)
            head = b"%d" % (options.seed or 0), context.places(dataclasses.replace(options, outputs=())), context.settings
            call = dataclasses.replace(call, data=pickle.dumps((*head, call.data), 5))
        needed = frozenset([*sent, *preload, *(call.modules if call else ())])
        images.having(needed, call, self._settings.files.union(snapshot.archives), options.files)
        return images

    def _environment(self, sent: list[str], preload: list[str]) -> Environment | Here:
        """Prepares the copy of this interpreter."""
        from ._native.environment import Environment
        from ._native.here import Here

        session, options = self._session, self._settings.options
        if session.dispatcher.node.get("alone"):
            hint = 'for more machines, use `essaim pair` and run `essaim join --native`, or use ssh=["host"]'
            tell(str(SwarmError("native calls run only on this machine, because your swarm is public", hint)))
        session.snapshots.take(options.files, options.outputs)
        initializer = session.initializer and _initializer.pack(session.initializer, session.packer)
        if self._settings.served is not None:
            return Here(session.store, preload, initializer)
        return Environment(session.store, sent, preload, initializer)

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Leaves the swarm when all calls have ended. Their results can still be read.

        Parameters
        ----------
        wait : bool, default True
            False if the method is to return at once.
        cancel_futures : bool, default False
            True if all unfinished calls are cancelled, also those that are running.
        """
        self._session.shut_down(wait, cancel_futures)

    def __enter__(self) -> Swarm:
        entered.append(self)
        return self

    def __exit__(self, kind: type | None, error: BaseException | None, frames: object) -> None:
        if self in entered:
            entered.remove(self)
        self._session.leave() if isinstance(error, KeyboardInterrupt) else self.shutdown()

    def peers(self) -> list[Peer]:
        """Returns the other machines that lend their cores, as far as they are found by now."""
        dispatcher = self._session.dispatcher
        answer = ask(dispatcher, dispatcher.list_peers)
        return sorted(Peer(**peer) for peer in (answer["peers"] if answer else []))

    def bound(self) -> Bound | None:
        """Returns what runs on this machine show about the results from strangers, in all jobs of this swarm that are done.

        Returns None if there are no such results. The option `wrong_below` asks for a certain bound.
        """
        fields = self._session.dispatcher.bound
        return None if fields is None else Bound(**fields)

    def page(self) -> str:
        """Returns the address of a web page that shows this swarm's jobs and machines.

        The first call starts a server on 127.0.0.1. The address contains a secret with which other users of this machine could
        read results and cancel jobs, until the swarm is shut down.

        Raises
        ------
        SwarmError
            If the swarm is shut down, or if the server cannot start.
        """
        dispatcher = self._session.dispatcher
        answer = ask(dispatcher, dispatcher.show_page) or {"message": "the swarm is shut down", "hint": "create a new Swarm"}
        if "url" not in answer:
            raise SwarmError(answer["message"], answer["hint"])
        return answer["url"]

    def jobs(self) -> list[Unfinished]:
        """Returns the maps that `attach` can continue, oldest first: those of this swarm, and those of ended processes."""
        found = [about for about, *_ in self._session.maps() if about["calls"]]
        whole = (about for about in _journal.abandoned() if _journal.DESCRIPTION <= about.keys())
        found += [about for about in whole if about["swarm"] == self._session.dispatcher.node["swarm"]]
        maps = [
            Unfinished(one["id"], one["function"], one["calls"], datetime.datetime.fromtimestamp(one["time"])) for one in found
        ]
        return sorted(maps, key=lambda one: one.submitted)

    def attach(self, job: str | Unfinished | Job | None = None, **reading: Unpack[ReadingOptions]) -> Job[Any]:
        """Returns all results of a map again, after Ctrl-C or after the end of the process that has submitted it.

        Peers have continued the map in the meantime. Classes of results must be defined again, with the same names.
        A call that had not been sent when its process ended has an error as its result. A map with `buffersize` cannot be
        attached.

        Parameters
        ----------
        job : str, optional
            Identifier of the map. The default is the latest one in `jobs`.
        **reading
            The parameters `timeout`, `order_outputs`, `return_exceptions` and `progress` of `map`.

        Raises
        ------
        SwarmError
            If there is no such map, or if another process follows it.
        """
        if job is None and not (job := next(reversed(self.jobs()), None)):
            raise SwarmError("this machine has no unfinished map", "a map is deleted when all of its results have been read")
        id, how, session = job if isinstance(job, str) else job.id, Reading(**reading), self._session
        for about, dispatcher, calls in session.maps():
            if about["calls"] and about["id"].startswith(id):
                calls.results.outlive_reader()
                return Job(about["id"], dispatcher, calls, how)
        journal = Journal.open(id)
        try:
            about, jobs = journal.read()
            if about["swarm"] != session.dispatcher.node["swarm"]:
                raise SwarmError(
                    f"the map belongs to the swarm {about['swarm']!r}", "attach it from a Swarm with that name or key"
                )
            if about["native"] != session.is_native:
                mode = "without" if session.is_native else "with"
                raise SwarmError(
                    "the map runs in another kind of interpreter", f'attach it from a Swarm {mode} python="native"'
                )
            if about["allow_pickle"] and not session.is_native and not self._options.allow_pickle:
                raise SwarmError(
                    "the results of this map may be pickles, which can run any code here",
                    "if no volunteer has worked on it, attach it from Swarm(allow_pickle=True); otherwise run it again",
                )
            classes, files = dict.fromkeys(about["classes"]), about["files"]
            has_graphs, discards = about["graphs"], not about["keeps_files"]
            unpacker = Unpacker(classes, about["allow_pickle"], session.notices, files, has_graphs, discards)
            results = Results(unpacker, is_stream=False)
            results.total, results.is_kept = about["calls"], True
            calls = Mapped(about["function"], self._settings, Context(), b"", 1, None, results)
            calls.outputs, calls.saved = about["outputs"], set(about["saved"])
            with session.open():
                dispatcher = session.dispatcher_in(about["home"])
                session.remember(about, dispatcher, calls)
                dispatcher.post(dispatcher.attach, calls, journal, jobs)
        except BaseException:
            journal.close()
            raise
        return Job(about["id"], dispatcher, calls, how)

    def __repr__(self) -> str:
        node = self._session.dispatcher.node
        state = "shut down" if self._session.is_shut_down else f"{self._session.interpreter.name} Python"
        place = "on this machine" if node["offline"] else repr(node["swarm"])
        return f"<essaim.Swarm {place} as {node['peer']}, {state}>"

    def _repr_html_(self) -> str:
        node = self._session.dispatcher.node
        rows = [(f"{node['peer']} (this machine)", node["cores"], "", "")]
        for peer in self.peers():
            way = f"{peer.round_trip * 1_000:.1f} ms{', relayed' if peer.is_relayed else ''}"
            rows.append((peer.name, peer.cores, f"{peer.memory / 2**30:.1f} GiB", way))
        maps = [Job(about["id"], *rest, Reading())._repr_html_() for about, *rest in self._session.maps() if about["calls"]]
        with contextlib.suppress(SwarmError):
            maps.append(_html.link("Watch in a page of its own", self.page()))
        return _html.table(repr(self)[1:-1], ["machine", "cores", "memory", "round trip"], rows) + "".join(maps)
