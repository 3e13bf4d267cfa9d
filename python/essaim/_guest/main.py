"""Entry points of the guest: `run` makes the calls of one chunk, and `prepare` the changes for a new image."""

import builtins
import enum
import gc
import importlib
import io
import json
import os
import pickle
import sys
import traceback
import zipimport

from . import arrays, data, rebuild, sections, seeds

# Data file with the packages that the host has sent as source.
PACKAGES = "/essaim/packages.zip"
# Maximum number of characters per stream that a chunk returns of what it has printed.
_PRINTED = 1 << 20

_stdout, _stderr = io.StringIO(), io.StringIO()


class _ResultPickler(pickle.Pickler):
    def reducer_override(self, value):
        if isinstance(value, type):
            return (rebuild.sent_class, (rebuild.tokens[value],)) if value in rebuild.tokens else NotImplemented
        if isinstance(value, enum.Enum):
            return type(value), (value.value,)
        reduced = rebuild.reduce_common(value)
        return arrays.reduce(value) if reduced is NotImplemented else reduced


class _Output:
    """Results of the calls of a chunk, as trees of `data`. With `as_pickles`, they can contain any object."""

    def __init__(self, as_pickles):
        self._as_pickles = as_pickles
        self.buffers = []

    def value(self, value, is_last):
        buffers = self.buffers
        start = len(buffers)
        try:
            if self._as_pickles:
                _ResultPickler(file := io.BytesIO(), protocol=5).dump(value)
                buffers.append(file.getbuffer())
                return ["pickle", start]
            tree = data.encode(value, buffers)
        except (data.NotData, RecursionError) as error:
            del buffers[start:]
            return ["refused", error.args[0] if isinstance(error, data.NotData) else "cycle or a very deep structure"]
        if not is_last:
            # A later call may change an array.
            buffers[start:] = map(bytes, buffers[start:])
        return tree

    def error(self, error):
        frames = error.__traceback__
        while frames and frames.tb_frame.f_globals is globals():
            frames = frames.tb_next
        text = "".join(traceback.format_exception(type(error), error, frames))
        summary = "".join(traceback.format_exception_only(error)).strip()
        try:
            return ["raise", summary, text, self.value(error, False)]
        except Exception:
            return ["raise", summary, text, None]


def _read():
    with open(0, "rb", buffering=0, closefd=False) as file:
        return sections.split(file.read())[1]


def _write(report, buffers):
    """Writes the output: a report in JSON, with what was printed, and buffers."""
    for name, stream in [("stdout", _stdout), ("stderr", _stderr)]:
        text = stream.getvalue()
        report[name] = text if len(text) <= _PRINTED else f"{text[:_PRINTED]}\n[the rest was not sent]\n"
        stream.seek(0)
        stream.truncate()
    parts = [json.dumps(report, ensure_ascii=False).encode("utf-8", "surrogatepass"), *buffers]
    with open(1, "wb", closefd=False) as file:
        file.writelines([*parts, sections.trailer(parts)])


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
            os.write(2, "".join(report.format()).encode(errors="replace"))
            os._exit(1)

    return ending


def _call_pickled(call):
    rebuild.begin_call()
    function, args, kwargs = pickle.loads(call)
    return function(*args, **kwargs)


def _calls(count, function, rest):
    """Returns the function of a batch of `count` calls, and the arguments of each call. Empties `rest`."""
    if not function:
        return _call_pickled, [(call,) for call in rest]
    rebuild.begin_call()
    is_common = True
    try:
        function, is_common = pickle.loads(function), count == 1
        return function, pickle.loads(rest.pop())
    except Exception as error:
        # If the arguments of one call are the cause, the host splits the batch to find it.
        if not is_common:
            raise
        return _raise, [(error, error.__traceback__)] * count


def _raise(error, frames):
    raise error.with_traceback(frames)


@_ending
def run():
    """Makes the calls in the input of the chunk, and writes their results.

    The input consists of the settings, the function, and the list of all arguments. If the function is empty, each
    further section is a function with its arguments.
    """
    settings, function, *rest = _read()
    seed, numbers, environment, as_pickles = pickle.loads(settings)
    os.environ.update(environment)
    seeds.begin(seed, -1)
    call, arguments = _calls(len(numbers), function, rest)
    # The input may be large, and these views keep it in memory.
    del settings, function, rest
    values, output = [], _Output(as_pickles)
    for number, args in zip(numbers, arguments):
        seeds.begin(seed, number)
        rebuild.rewind()
        try:
            value = call(*args)
            is_plain = type(value) in data.PLAIN or (type(value) is int and value.bit_length() <= data.DECIMAL_BITS)
            values.append(value if is_plain else output.value(value, number == numbers[-1]))
        except BaseException as error:
            values.append(output.error(error))
    _write({"values": values}, output.buffers)
    os._exit(0)


@_ending
def prepare():
    """Imports modules, and calls the initializer. The caller then writes the memory, which is the new image."""
    settings, initializer = _read()
    required, optional, libraries = pickle.loads(settings)
    # The archive of packages may have changed since the last image.
    sys.path_importer_cache.clear()
    zipimport._zip_directory_cache.pop(PACKAGES, None)
    if libraries:
        importlib.import_module("essaim._guest.integers").install(frozenset(libraries))
    for name in required:
        importlib.import_module(name)
    for name in optional:
        try:
            importlib.import_module(name)
        except Exception:
            # The call that needs the module reports this, unless it can do without.
            pass
    changed = {}
    if initializer:
        rebuild.begin_call()
        seed, call = pickle.loads(initializer)
        seeds.begin(seed, -1)
        changed = rebuild.initialize(call)
    generators = [name for name, value in changed.items() if rebuild.is_generator(value)]
    _write({"modules": sorted(sys.modules), "generators": generators}, [])
    # The collector would write to each object, and each chunk would copy all pages of the image.
    gc.collect()
    gc.freeze()


def boot():
    """Sets up an interpreter that has just started, and prepares its first image."""
    builtins._essaim_run, builtins._essaim_prepare = _capturing(run), _capturing(prepare)
    sys.path.append(PACKAGES)
    sys.dont_write_bytecode = True
    seeds.install()
    builtins._essaim_prepare()


def _capturing(entry):
    """Lets an entry point collect what it prints."""

    def capturing():
        sys.stdout, sys.stderr = _stdout, _stderr
        entry()

    return capturing
