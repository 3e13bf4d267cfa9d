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

    from ._guest.native.program import Top
    from ._native.interpreter import Interpreter
    from ._typing import ReadingOptions, SwarmOptions

# Swarms whose `with` blocks are running, the innermost last.
entered: list[Swarm] = []
# Options for the rights of native calls.
_RIGHTS = ["allow_read", "allow_write", "allow_network", "scratch"]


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


def _allowances(given: dict[str, Any]) -> list[str]:
    """Returns the options that concern the rights of native calls as those of the node."""
    if not isinstance(has_network := given.get("allow_network", False), bool):
        raise ValueError(f"the option `allow_network` must be True or False, and not {has_network!r:.200}")
    arguments = ["--allow-network"] * has_network
    for name in sorted(given.keys() - {"allow_network"}):
        try:
            paths = given[name]
            paths = list(map(os.fsdecode, [paths] if isinstance(paths, (str, bytes, os.PathLike)) else paths))
        except TypeError:
            raise ValueError(f"the option `{name}` must name paths, and not {given[name]!r:.200}") from None
        arguments += [f"--{name.replace('_', '-')}={os.path.expanduser(path)}" for path in paths]
    return arguments


def _chosen(python: str | None, public: bool, asking: Iterable[str]) -> str | None:
    """Returns the interpreter, or `None` if the node decides. `asking` has the given options that need the user's own."""
    if python not in (*INTERPRETERS, "native", None):
        raise ValueError(f'python must be "plain", "scientific" or "native", and not {python!r}')
    for option in asking:
        if python in INTERPRETERS and option in ("native", "as_here"):
            raise ValueError(f'{option}=True means python="native"\n  hint: leave out python="{python}"')
        if python in INTERPRETERS:
            raise only_native(option)
        python = "native"
    if python == "native" and not _system.HAS_NATIVE:
        hint = 'leave it out, or use python="scientific"; both run on all systems'
        raise ValueError(f'python="native" works only on Linux\n  hint: {hint}')
    return "plain" if python is None and (public or not _system.HAS_NATIVE) else python


def _top(python: str | None) -> Top | None:
    """Returns the top of the script, if the calls may run in this interpreter."""
    if python in INTERPRETERS:
        return None
    from ._native import script

    return script.top()


def _packer(python: str | None, sent: list[str], top: Top | None, is_native: bool) -> Packer:
    if not is_native:
        return Packer(Modules(INTERPRETERS[python or "plain"], sent))
    # Only the pool needs cloudpickle.
    from ._native import pickling, script

    return pickling.Packer(script.names_of(top) if top else frozenset())


class Swarm(Executor):
    """Runs Python functions on this machine and on its peers. It is a `concurrent.futures.Executor`.

    On Linux, it is a process pool: calls run in this interpreter, with your packages, files and variables, in processes that
    last. Your other machines see the same, and need nothing installed. For strangers, and on other systems, calls run in a
    sandbox, in an interpreter that travels with them.

    Parameters
    ----------
    swarm : str, path-like or int, optional
        Key file of a private swarm, or with `public` the name of a swarm. The default is that of the command `essaim`: after
        ``essaim pair`` your own machines, and else none, so that calls stay on this machine and on the hosts of `ssh`.
        A number is `max_workers`.
    public : bool, default False
        If true, strangers take part, as with ``--public``: all in this network who run ``essaim join --public``. Without it,
        only ``ESSAIM_PUBLIC=1`` or your settings let them.
    python : {"native", "plain", "scientific"}, optional
        Interpreter. "native" is this one; it runs on this machine, on the hosts of `ssh`, and on the machines of a private
        swarm that run ``essaim join --native``. It is the default on Linux, unless strangers or volunteers take part.
        The others are WebAssembly, and run anywhere: CPython 3.13 with the standard library, which is the default otherwise,
        or CPython 3.15 with numpy, pandas, scipy, scikit-learn and more. Both are extras of this package.
    cpus, max_workers : int, optional
        Number of this machine's cores that run calls; by default all. With 0, only peers do.
    mp_context : multiprocessing context, optional
        Has no effect, and is there for programs that were written for a process pool.
    peers : iterable of str
        Addresses of machines in other networks, as HOST:PORT.
    home : path-like, optional
        Folder for the node's keys and jobs.
    node_options : iterable of str
        Further options of ``essaim serve``, such as ``["--internet"]``. With ``["--lend"]``, this machine also works for
        others. On Windows and macOS, that needs a private swarm, or ``["--lend", "--unconfined"]``.
    initializer : callable, optional
        Function that runs once in each process, as in a process pool. In WebAssembly, it runs once, on this machine, and each
        batch of calls starts with the global variables that it has left. Its result is then cached, so its random numbers
        depend only on `seed`.
    initargs : tuple
        Arguments of the initializer.
    preload : iterable of str
        Modules that are imported once, and not by each batch. Those that functions name are found by themselves.
    packages, modules : iterable of str
        Packages and modules in pure Python that the sandbox imports from their files. Needed only if functions import them
        indirectly. All files in their folders are sent, with the modules that they import.
    **options
        Default options of the calls; see `Options`. In addition, ``ssh=["n1", "n2"]`` names hosts on which workers are started
        until the swarm is shut down, as with ``essaim run -S``. ``native=True`` and ``as_here=True`` mean
        ``python="native"``; with the latter, other machines get your project beside `files` and `outputs`. `scratch` names
        the folder for essaim's own files. `allow_read`, `allow_write` and `allow_network` are the options of ``essaim serve``.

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
        swarm: str | os.PathLike | int | None = None,
        *,
        public: bool = False,
        python: Literal["plain", "scientific", "native"] | None = None,
        cpus: int | None = None,
        max_workers: int | None = None,
        mp_context: object = None,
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
        asking = [name for name in ["as_here", "native"] if options.pop(name, False)]
        rights = {name: options.pop(name) for name in _RIGHTS if name in options}
        if not isinstance(public, bool):
            raise ValueError(f"the option `public` must be True or False, and not {public!r:.200}")
        python = _chosen(python, public, [*asking, *rights])
        if isinstance(swarm, int):
            swarm, max_workers = None, swarm
        if max_workers is not None:
            if not isinstance(max_workers, int) or max_workers < 1 or cpus not in (None, max_workers):
                raise ValueError("max_workers must be greater than 0\n  hint: it is another name for `cpus`, which can be 0")
            cpus = max_workers
        if initializer is not None and not callable(initializer):
            raise TypeError("initializer must be a callable")
        sent, preload, top = _names(packages) + _names(modules), _names(preload), _top(python)
        arguments = {"native": ["--native", *_allowances(rights)], None: ["--native-if-private"]}.get(python, [])
        arguments += [f"--peer={peer}" for peer in _names(peers)] + _names(node_options)
        arguments += [f"--sshlogin={host}" for host in _names(options.pop("ssh", ()))]
        arguments += ["--public"] * public
        arguments += [f"--{name}={value}" for name, value in [("swarm", swarm), ("cpus", cpus)] if value is not None]
        session = Session(arguments, home and os.fspath(home), functools.partial(_packer, python, sent, top))
        try:
            known, settings = session.packer.modules, session.dispatcher.node["options"]
            for name in sent + preload:
                if known.way(name) is not Way.BUILT_IN and not _modules.exists(name.partition(".")[0]):
                    hint = "only what is installed here can be sent"
                    raise ModuleNotFoundError(f"No module named {name!r}\n  hint: {hint}", name=name)
            preload = [name for name in preload if known.way(name) is not Way.BY_VALUE]
            defaults = Options()
            if session.is_native:
                defaults = HereOptions() if "as_here" in asking else NativeOptions()
                settings = settings | {"trust": "own", "copies": 1, "wrong_below": None}
            # The user's settings, and the kind of the swarm, decide what the caller leaves open.
            super().__init__(session, defaults.changed({**settings, **options}))
            session.initializer = functools.partial(initializer, *initargs) if initializer else None
            if session.is_native:
                session.dispatcher.interpreter = self._interpreter(top, preload)
            else:
                session.dispatcher.images = self._images(sent, preload)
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

    def _interpreter(self, top: Top | None, preload: list[str]) -> Interpreter:
        """Prepares this interpreter."""
        from ._native.interpreter import Interpreter

        session = self._session
        if session.dispatcher.node["alone"]:
            hint = 'for more machines, use `essaim pair` and run `essaim join --native`, or use ssh=["host"]'
            tell(str(SwarmError("native calls run only on this machine, because your swarm is public", hint)))
        initializer = session.initializer and _initializer.pack(session.initializer, session.packer)
        return Interpreter(str(session.store.folder), session.packer.values, top, preload, initializer)

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Leaves the swarm when all calls have ended. Their results can still be read.

        Parameters
        ----------
        wait : bool, default True
            False if the method is to return at once.
        cancel_futures : bool, default False
            True if the calls that have not begun are cancelled; in WebAssembly, also those that are running.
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
        """Returns all results of a map again, after Ctrl-C, or in WebAssembly after the end of its process.

        Peers have then continued the map. Classes of results must be defined again, with the same names.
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
                python = "plain" if session.is_native else "native"
                raise SwarmError(
                    "the map runs in another kind of interpreter", f'attach it from a Swarm with python="{python}"'
                )
            if about["allow_pickle"] and not session.is_native and not self._options.allow_pickle:
                raise SwarmError(
                    "the results of this map may be pickles, which can run any code here",
                    'if no volunteer has worked on it, attach it from Swarm(python="plain", allow_pickle=True), '
                    "or otherwise run it again",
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
