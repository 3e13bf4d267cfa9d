"""Entry points of the guest: `run` makes the calls of one chunk, and `prepare` the changes for a new image."""

import builtins
import errno
import gc
import importlib
import io
import json
import os
import pickle
import sys
import traceback
import warnings
import zipimport

from . import clock, copies, data, generators, graphs, initializer, notices, paths, process, rebuild, sections, seeds, settings
from .streams import LONG_BYTES, Parts, Written, named

# Data file with the packages that the host has sent as source.
PACKAGES = "/essaim/packages.zip"
# Maximum number of characters per stream that a chunk returns of what it has printed.
PRINTED = 1 << 20

_stdout, _stderr = io.StringIO(), io.StringIO()


class Output:
    """Results of the calls of a chunk, as trees of `data`, or with `as_graphs` of `graphs`.

    With `as_pickles`, they can contain any object. Only a native call has a `pickler` for that.
    """

    def __init__(self, as_pickles, pickler=None, as_graphs=False):
        self._as_pickles, self._pickler = as_pickles, pickler
        self._encode = graphs.encode if as_graphs else data.encode
        self.buffers = []

    def value(self, value, is_last):
        if type(value) is Parts:
            return ["parts", [self.value(part, is_last) for part in value]]
        buffers = self.buffers
        start = len(buffers)
        try:
            if self._as_pickles:
                named.clear()
                self._pickler(file := Written(may_change=not is_last), protocol=5).dump(value)
                buffers.append(file)
                return ["pickle", start, sorted(named)] if len(file) >= LONG_BYTES else ["pickle", start]
            # The host prints an exception, so its parts must not be shared.
            tree = (data.encode if isinstance(value, BaseException) else self._encode)(value, buffers)
        except (data.NotData, RecursionError) as error:
            del buffers[start:]
            return ["refused", error.args[0] if isinstance(error, data.NotData) else "cycle or a very deep structure"]
        if not is_last:
            # A later call may change an array.
            buffers[start:] = map(bytes, buffers[start:])
        return tree

    def error(self, error):
        frames = error.__traceback__
        while frames and frames.tb_frame.f_globals.get("__name__") in (__name__, copies.__name__):
            frames = frames.tb_next
        text = "".join(traceback.format_exception(type(error), error, frames))
        # The numbers of errors differ between systems.
        is_of_system = (
            isinstance(error, OSError) and error.errno in errno.errorcode and error.strerror == os.strerror(error.errno)
        )
        return [
            "raise",
            _summary(error),
            text,
            self._exception(error),
            *([errno.errorcode[error.errno]] if is_of_system else []),
        ]

    def _exception(self, error):
        try:
            return self.value(error, False)
        except Exception:
            return None

    def notices(self, tree):
        """Returns the parts of the report that tell of warnings, differences and files, and forgets them."""
        state = notices.State
        files = tree.changes(self.buffers) if tree else []
        warned = [[call, _summary(one), self._exception(one), *place] for call, one, *place in state.warned]
        report = {"warnings": warned, "notes": state.notes, "files": files, "logs": state.logs}
        state.warned, state.notes, state.logs = [], {}, []
        return {name: part for name, part in report.items() if part}


def _summary(error):
    return "".join(traceback.format_exception_only(error)).strip()


def _read():
    with open(0, "rb", buffering=0, closefd=False) as file:
        return sections.split(file.read())[1]


def shortened(text):
    """Returns the part of a printed text that a chunk returns."""
    return text if len(text) <= PRINTED else f"{text[:PRINTED]}\n[the rest was not sent]\n"


def encoded(report, buffers):
    """Returns the output of a chunk, in parts."""
    parts = [json.dumps(report, ensure_ascii=False).encode("utf-8", "surrogatepass"), *buffers]
    return [*(piece for part in parts for piece in getattr(part, "parts", [part])), sections.trailer(parts)]


def _write(report, buffers):
    """Writes the output: a report in JSON, with what was printed, and buffers."""
    for name, stream in [("stdout", _stdout), ("stderr", _stderr)]:
        report[name] = shortened(stream.getvalue())
        stream.seek(0)
        stream.truncate()
    with open(1, "wb", closefd=False) as file:
        file.writelines(encoded(report, buffers))


def _ending(entry):
    """Lets an error end the chunk at once. The interpreter would shut down in order, and report success."""

    def ending():
        try:
            entry()
        except BaseException as error:
            report = traceback.TracebackException.from_exception(error)
            report.stack[:] = [
                frame for frame in report.stack if "importlib" not in frame.filename and frame.filename != __file__
            ]
            notices.echo("".join([_stdout.getvalue(), _stderr.getvalue(), *report.format()]))
            os._exit(1)

    return ending


def _call_pickled(call):
    rebuild.begin_call()
    function, args, kwargs = pickle.loads(call)
    return function(*args, **kwargs)


def _load(function):
    rebuild.begin_call()
    return pickle.loads(function)


def calls(count, function, rest, load=_load):
    """Returns the function of a batch of `count` calls, and the arguments of each call. Empties `rest`."""
    if not function:
        return _call_pickled, [(call,) for call in rest]
    try:
        return load(function), pickle.loads(rest.pop())
    except Exception as error:
        return failing(count, error, error.__traceback__)


def failing(count, error, frames):
    """Returns a function and the arguments of `count` calls that raise an error."""
    return _raise, [(error, frames)] * count


def _raise(error, frames):
    raise error.with_traceback(frames)


@_ending
def run():
    """Makes the calls in the input of the chunk, and writes their results.

    The input consists of the settings, the function, and the list of all arguments. If the function is empty, each
    further section is a function with its arguments. Arguments are a tuple, or a copy of `copies`.
    """
    head, function, *rest = _read()
    seed, numbers, state, as_graphs, filters, places, *_ = pickle.loads(head)
    notices.use_filters(filters)
    tree = paths.Tree(paths.Places(*places))
    settings.use(dict(state))
    process.report_missed()
    # A batch that dies is split, so only a single call needs last words.
    for stream in [_stdout, _stderr] if len(numbers) == 1 else ():
        stream.write = lambda text, write=stream.write: (write(text), notices.echo(text))[0]
    seeds.begin_batch(seed)
    call, arguments = calls(len(numbers), function, rest)
    # The input may be large, and these views keep it in memory.
    del head, function, rest
    output = Output(False, as_graphs=as_graphs)
    values = list(make(call, arguments, seed, numbers, output))
    generators.report()
    _write({"values": values, **output.notices(tree)}, output.buffers)
    os._exit(0)


def make(call, arguments, seed, numbers, output):
    """Makes the calls of a batch, and yields the tree of each result."""
    state = notices.State
    for state.call, number in enumerate(numbers):
        seeds.begin(seed, number)
        rebuild.rewind()
        # To watch each call would cost more than a short one.
        if not state.call:
            generators.mark()
        try:
            args = arguments[state.call]
            if type(args) is list:
                arguments[state.call] = None
                args = copies.load(args)
            value = call(*args)
            if not state.call:
                generators.check()
            is_plain = type(value) in data.PLAIN or (type(value) is int and value.bit_length() <= data.DECIMAL_BITS)
            value = value if is_plain else output.value(value, number == numbers[-1])
        except BaseException as error:
            value = output.error(error)
        yield value
    state.call = -1


@_ending
def prepare():
    """Imports modules, and calls the initializer. The caller then writes the memory, which is the new image."""
    head, call = _read()
    required, optional, libraries = pickle.loads(head)
    # The archive of packages may have changed since the last image.
    sys.path_importer_cache.clear()
    zipimport._zip_directory_cache.pop(PACKAGES, None)
    if libraries:
        notices.State.libraries = frozenset(libraries)
        importlib.import_module("essaim._guest.integers").install(frozenset(libraries))
    for name in required:
        importlib.import_module(name)
    for name in optional:
        try:
            importlib.import_module(name)
        except Exception:
            # The call that needs the module reports this, unless it can do without.
            pass
    # Warnings of imports would come at a moment that depends on the cache of images.
    output = Output(False)
    process.missed.update(output.notices(None).get("notes", {}).get("variable", ()))
    report = output.notices(_initialize(*pickle.loads(call))) if call else {}
    versions = {name: vars(sys.modules[name]).get("__version__") for name in notices.State.libraries & sys.modules.keys()}
    _write({"modules": sorted(sys.modules), "versions": versions, **report}, [])
    gc.unfreeze()
    gc.collect()
    generators.find()
    # The collector would write to each object, and each chunk would copy all pages of the image.
    gc.freeze()


def _initialize(seed, places, state, call):
    """Calls the initializer. Returns its tree of files."""
    tree = paths.Tree(paths.Places(*places))
    settings.use(dict(state))
    seeds.begin(seed, -1)
    initializer.run(call)
    return tree


def boot():
    """Sets up an interpreter that has just started, and prepares its first image."""
    builtins._essaim_run, builtins._essaim_prepare = _capturing(run), _capturing(prepare)
    # Pickles name this module, and later chunks do not have its file.
    importlib.import_module("essaim._guest.lookups")
    sys.path.append(PACKAGES)
    sys.dont_write_bytecode = True
    warnings.showwarning = notices.record
    for part in [seeds, clock, paths, process, settings]:
        part.install()
    process.watch_folder()
    process.watch_maxsize()
    builtins._essaim_prepare()


def _capturing(entry):
    """Lets an entry point collect what it prints."""

    def capturing():
        sys.stdout, sys.stderr = _stdout, _stderr
        entry()

    return capturing
