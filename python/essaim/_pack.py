"""Pickles functions and arguments for the guest, whose version of Python differs from this one.

Objects of the standard library and of installed packages travel by name. The user's own functions, classes and modules
travel by value. cloudpickle does the same, but sends bytecode and the internal state of classes, which fit only one
version of Python. `_native/pickling.py` changes this for the user's own interpreter.
"""

from __future__ import annotations

import functools
import gc
import importlib
import importlib.util
import io
import operator
import pickle
import random
import struct
import sys
import threading
import types
import typing
import warnings
from collections import Counter
from concurrent.futures import Executor, Future
from dataclasses import dataclass, replace

from . import _classes, _contents, _imported, _modules, _source, _system, _variables
from ._classes import Call
from ._errors import CannotSend, DifferenceWarning, report_generator
from ._files import DataFile, Reference, Store
from ._guest import arrays, copies, lookups, rebuild
from ._guest import initializer as guest_initializer
from ._guest import variables as guest_variables
from ._guest.rebuild import CACHED_FUNCTION
from ._modules import Modules, Way
from ._stored import State
from ._values import Cutter, Value, Values, pickled
from ._variables import Use

# Length of a pickled variable from which on it is sent once, as a file, in bytes.
_VARIABLE_BYTES = 1 << 20
# Flag of the classes that were created while Python was running.
_HEAP_TYPE = 1 << 9
_DISPATCHER_CODE = functools.singledispatch(len).__code__
# Types that `pickle` cannot find by name, each with its name in the module `types`.
_UNNAMED_TYPES = {kind: name for name, kind in vars(types).items() if isinstance(kind, type) and kind.__module__ == "builtins"}
# Standard modules that the guest's version of Python may lack, each with the module that exports their objects in all versions.
_PUBLIC_MODULES = {
    "_py_warnings": "warnings",
    "annotationlib": "inspect",
    "importlib._common": "importlib.resources",
    "pathlib._abc": "pathlib",
    "pathlib._local": "pathlib",
}
_MEMMAP = (
    "a writable memmap arrives as a copy that is read-only, because changes would not reach its file\n"
    '  hint: return the values, or write files under Swarm(outputs=[…]); if calls only read it, open it with mode="r"'
)


@dataclass(frozen=True)
class Packed:
    """Pickle, with the modules that the guest must have and the files that it must see.

    The name of a module ends with `?` if a call may work without the module.
    """

    data: bytes
    modules: frozenset[str]
    files: frozenset[DataFile | Value]
    # Futures whose results the pickle needs; see `_guest/copies.py`.
    futures: tuple[Future, ...] = ()
    # True if the pickle contains a `Reference`.
    references: bool = False
    # Definitions that travel by name, whose variables are not in the pickle; see `_variables.py`.
    roots: tuple = ()


class Packer:
    """Pickles objects for one interpreter, and remembers the classes that it has sent by value."""

    def __init__(self, modules: Modules, pickler: type[Pickler] | None = None) -> None:
        self.modules = modules
        self.pickler: typing.Any = pickler or Pickler
        # Classes by their tokens. A result may contain instances of them.
        self.classes: dict[str, type] = {}
        self._tokens: dict[int, str] = {}
        self._namesakes: Counter[str] = Counter()
        self._lock = threading.Lock()
        self.store: Store | None = None
        self.values: Values | None = None
        self.variables = _variables.Variables(self.imports, self._pack_variable, modules.interpreter.name == "native")
        # Module, name and value of the variables that the initializer may change, and number and object of its cells. Both
        # are by the identities of the objects.
        self.homes: dict[int, tuple] | None = None
        self.cells: dict[int, tuple] = {}

    def way(self, module: str) -> Way | None:
        """Returns how a module reaches the guest, or `None` if it cannot."""
        try:
            return self.modules.way(module)
        except CannotSend:
            return None

    def imports(self, module: str) -> bool:
        """True if the guest imports a module from its files."""
        return self.way(module) is Way.AS_FILES

    def pack(
        self,
        value: object,
        takes_futures: bool = False,
        roots: typing.Iterable = (),
        is_lasting: bool = False,
        cuts: bool = False,
    ) -> Packed:
        """Pickles an object. Raises `CannotSend` if the guest could not rebuild it.

        The pickle brings the changed variables that the object and `roots` reach, unless it outlasts their values.
        If it `cuts`, its long parts become files.
        """
        file = Cutter(self.values if cuts else None)
        pickler = self.pickler(file, self, takes_futures)
        pickler.roots += roots
        pickler.state = self._new_state() if is_lasting else None
        pickler.send(value)
        data, steps = pickled(file.take()), [] if is_lasting else self.steps(pickler)
        packed = pickler.packed(pickle.dumps(Call(guest_variables.loaded, steps, data), 5) if steps else data)
        return replace(packed, files=packed.files | file.files) if file.files else packed

    def pack_stored(self, value: object) -> tuple[Packed, State | None]:
        """Pickles an object of `put`, and then the state that it takes along, with one memo."""
        pickler = self.pickler(file := io.BytesIO(), self, False)
        state = pickler.state = self._new_state()
        pickler.send(value)
        pickler.state = self._new_state()
        pickler.send(state.remember())
        return pickler.packed(file.getvalue()), state if state.owners or state.inner else None

    def _new_state(self) -> State:
        return State(self.variables, lambda value: self.pack(value, is_lasting=True))

    def steps(self, pickler: Pickler) -> list:
        """Returns the steps that set the changed variables of a pickler's objects, and adds their needs to the pickler."""
        steps = self.variables.steps(pickler.roots) if pickler.roots else []
        for *_, part in (change for _, changes in steps for change in changes):
            pickler.modules |= part.modules
            pickler.files |= part.files
        return [(module, [(*change, part.data) for *change, part in changes]) for module, changes in steps]

    def _pack_variable(self, key: tuple[str, str], value: object) -> tuple[bytes, Packed]:
        """Returns the pickle of a variable of an imported module, and the same with a file's name in place of long data."""
        file = io.BytesIO()
        pickler = self.pickler(file, self, False)
        pickler.variable, pickler.bound = key, _imported.records()
        pickler._holders.append((".".join(key), value))
        pickler.send(value)
        data = sent = file.getvalue()
        if len(data) > _VARIABLE_BYTES:
            pickler.files.add(stored := self.store.add(data))
            sent = f"/{stored.name}"
        return data, pickler.packed(sent)

    def token(self, kind: type) -> str:
        """Returns the name by which results refer to a class. It is the same in each run of a script."""
        with self._lock:
            if id(kind) not in self._tokens:
                name = f"{kind.__module__}:{kind.__qualname__}"
                self._namesakes[name] += 1
                token = self._tokens[id(kind)] = f"{name}:{self._namesakes[name]}"
                self.classes[token] = kind
            return self._tokens[id(kind)]


def is_named(value: object, module: str) -> bool:
    """True if a function or a class can be found by its name."""
    try:
        return operator.attrgetter(value.__qualname__)(sys.modules[module]) is value
    except (AttributeError, KeyError):
        return False


class Pickler(pickle.Pickler):
    """Pickler for one guest. It refers to each object in `homes` by its module and its variable; see `Packer.homes`."""

    def __init__(self, file: io.BytesIO | Cutter, packer: Packer, takes_futures: bool, homes: dict | None = None) -> None:
        if homes:
            self.persistent_id = self._home
        super().__init__(file, protocol=5)
        self._homes = homes
        # Imported modules whose functions use the module's variables in the guest, and no copies, if they travel by value.
        self.bound: typing.Container[str] = ()
        self.roots: list[object] = []
        # State that the pickle takes along, if the pickle outlasts it.
        self.state: State | None = None
        # Module and path of the variable that is pickled, if it is one.
        self.variable: tuple[str, str] | None = None
        self._packer, self._takes_futures = packer, takes_futures
        # Functions that return how pickle rebuilds an object, or `NotImplemented`.
        self.reducers = [reduce_standard, rebuild.reduce_common, arrays.reduce]
        self.futures: list[Future] = []
        # Global variables of the functions that belong to no module of the user, by the identity of the originals.
        self.namespaces: dict[int, dict] = {}
        self.modules: set[str] = set()
        self.files: set[DataFile] = set()
        # Name of the latest function that was sent by value.
        self.function = ""
        # Random generators that `send` has met, by their identities, and the variables and classes that may hold them.
        self._generators: set[int] = set()
        # Those among them that go on from call to call.
        self.lasting: set[int] = set()
        self._holders: list[tuple[str, object]] = []

    def send(self, value: object) -> None:
        """Pickles an object. Raises `CannotSend` if the guest could not rebuild it."""
        try:
            self.dump(value)
        except (CannotSend, Warning):
            raise
        except Exception as error:
            user = f" (the function `{self.function}` may use it)" if self.function else ""
            hint = "create such an object inside the function, or in Swarm(initializer=…)"
            raise CannotSend(f"an object cannot be sent to other machines{user}: {error}", hint) from error
        finally:
            generators, holders, self._generators, self._holders = self._generators - self.lasting, self._holders, set(), []
        for name, holder in holders if generators else ():
            if _reaches(holder, generators):
                report_generator(name, self._packer.modules.interpreter.name == "native")

    def packed(self, data: bytes) -> Packed:
        """Returns a pickle with all that this pickler's objects need."""
        files = frozenset(self.files)
        return Packed(data, frozenset(self.modules), files, tuple(self.futures), bool(files), tuple(self.roots))

    def _home(self, value: object) -> tuple[str, str] | None:
        if not (home := self._homes.get(id(value))):
            return None
        self._way(home[0])
        self.roots.append(Use(sys.modules[home[0]], frozenset([home[1]])))
        return home[:2]

    def global_variables(self, function: types.FunctionType, values: dict[str, object]) -> object:
        """Returns what stands for the values of the global variables that a function uses."""
        return values

    def changes(self, state: State) -> object:
        """Returns what stands for the changes since `put`, by the positions of their owners."""
        changes: dict[int, dict] = {}
        for position, owner in enumerate(state.owners.values()):
            for name, value in state.changes(owner):
                self._holders.append((name, value))
                if self._packer.homes is not None and "__name__" in owner.variables:
                    value = self._initialized(self._own_module(owner.variables), name, value)
                changes.setdefault(position, {})[name] = value
        return changes

    def _reduce_reference(self, reference: Reference) -> tuple:
        self.modules |= reference.modules
        self.files |= reference.files
        self.roots += reference._roots
        if not (state := reference._state):
            return reference.call
        if self.state:
            self.state.inner.append(reference)
            return reference.call
        return *reference.call, (*reference.call[1], self.changes(state), state.inner), None, None, rebuild.refresh

    def reducer_override(self, value: object) -> object:
        kind = type(value)
        if kind is Call:
            return NotImplemented
        if kind is Use:
            self.roots.append(value)
            self._way(value.module.__name__)
            return importlib.import_module, (value.module.__name__,)
        if kind is types.CellType and id(value) in self._packer.cells:
            return rebuild.cell, (self._packer.cells[id(value)][0],)
        for reduce in _system.REDUCERS:
            if (reduced := reduce(value)) is not NotImplemented:
                return reduced
        if issubclass(kind, (type, types.FunctionType)):
            if (public := _PUBLIC_MODULES.get(str(getattr(value, "__module__", "")))) and is_named(value, public):
                return operator.attrgetter(value.__qualname__), (sys.modules[public],)
        if kind is types.FunctionType:
            return NotImplemented if self._is_sent_by_name(value) else self._reduce_function(value)
        if issubclass(kind, type):
            reduced = self._reduce_class(value)
            if self.state and reduced is not NotImplemented and len(reduced) > 2:
                self.state.add_class(value)
            return reduced
        if issubclass(kind, types.ModuleType):
            return self._reduce_module(value)
        if kind is Reference:
            return self._reduce_reference(value)
        if issubclass(kind, Future):
            if not self._takes_futures:
                raise CannotSend("a future can be sent only among the arguments of a call", "send its `result()`")
            self.futures.append(value)
            return copies.result, (len(self.futures) - 1,)
        if kind is CACHED_FUNCTION and not self._is_sent_by_name(value):
            return rebuild.cached_function, (value.__wrapped__, value.cache_parameters()), _contents.added_to(value)
        if rebuild.is_generator(value) and not rebuild.is_global_generator(value):
            self._generators.add(id(value))
        if kind is types.BuiltinFunctionType:
            self._way(value.__module__ or "builtins")
        for reduce in self.reducers:
            if (reduced := reduce(value)) is not NotImplemented:
                break
        # In the types of Cython, this attribute is no text.
        if (package := str(kind.__module__).partition(".")[0]) in ("numpy", "pandas"):
            self._way(package)
            if is_writable_memmap(value) and reduced is not NotImplemented:
                warnings.warn(_MEMMAP, DifferenceWarning)
                return rebuild.read_only_array, (Call(reduced[0], *reduced[1]),)
        return reduced

    def _way(self, module: str) -> Way:
        """Returns how a module reaches the guest, and notes that the guest needs it."""
        way = self._packer.modules.way(module)
        if way is not Way.BY_VALUE and not module.startswith(("essaim.", "builtins")):
            # The guest's standard library lacks some modules. A call reports this only if it uses one.
            self.modules.add(f"{module}?" if module.partition(".")[0] in sys.stdlib_module_names else module)
        return way

    def _is_sent_by_name(self, value: object) -> bool:
        module = getattr(value, "__module__", None) or "__main__"
        if not is_named(value, module) or self._way(module) is Way.BY_VALUE or (module, value.__qualname__) == self.variable:
            return False
        if module in _imported.records():
            self.roots.append(Use(sys.modules[module], frozenset(value.__qualname__.split(".")[:1])))
        return True

    def _reduce_class(self, kind: type) -> object:
        if kind.__module__ == "builtins" and not is_named(kind, "builtins") and kind in _UNNAMED_TYPES:
            return getattr, (types, _UNNAMED_TYPES[kind])
        if self._is_sent_by_name(kind):
            self._packer.modules.interpreter.check_version(kind.__module__)
            return NotImplemented
        self._holders.append((kind.__name__, list(vars(kind).values())))
        return _classes.reduce(kind, self._packer.token(kind)) if kind.__flags__ & _HEAP_TYPE else NotImplemented

    def _reduce_module(self, module: types.ModuleType) -> tuple:
        if self._way(module.__name__) is not Way.BY_VALUE:
            self.roots += [module] * (module.__name__ in _imported.records())
            return importlib.import_module, (module.__name__,)
        values = {name: value for name, value in vars(module).items() if _is_content(name)}
        if self.state:
            self.state.add_variables(module, vars(module), values, ()).names = frozenset(vars(module))
        fill = Call(rebuild.fill_module, module.__name__, values)
        return (
            rebuild.module,
            (module.__name__,),
            [fill, Call(rebuild.keep_only, module, list(vars(module)))],
            None,
            None,
            rebuild.filled,
        )

    def _reduce_function(self, function: types.FunctionType) -> tuple:
        if function.__code__ is _DISPATCHER_CODE:
            variants = dict(function.registry)
            return rebuild.dispatcher, (variants.pop(object),), variants, None, None, rebuild.fill_dispatcher
        self.function = function.__qualname__
        build, found, annotations = self._described(function)
        variables = function.__globals__
        cells = dict(zip(function.__code__.co_freevars, function.__closure__ or ()))
        imported = list(self._imported(found, variables))
        imported += _subclasses(function) if "__subclasses__" in found.names else []
        self.roots += _variables.imported_by(function)

        def used(name: str, value: object) -> object:
            if (sent := self._used(name, value, found, imported)) is value and issubclass(type(value), types.ModuleType):
                return _variables.use(name, value, function.__code__) if self._own_module(vars(value)) else value
            return sent

        module = self._own_module(variables)
        if is_bound := module and module.__name__ in self.bound:
            self.roots.append(function)
        known = (name for name in found.global_names if name in variables and not is_bound)
        values = {name: used(name, variables[name]) for name in known if not self._stays(name, function)}
        values.pop("__builtins__", None)
        if any(one.module.startswith(".") for one in found.imports) and not is_bound:
            values["__package__"] = variables.get("__package__")
        free = {name: used(name, cell.cell_contents) for name, cell in cells.items() if _is_filled(cell)}
        contents = [(cells[name], value) for name, value in free.items()]
        defaults = function.__defaults__, function.__kwdefaults__
        self._holders += [*values.items(), *free.items(), (function.__name__, defaults)]
        names = "__name__ __qualname__ __module__ __defaults__ __kwdefaults__ __dict__ __doc__".split()
        attributes = {name: getattr(function, name) for name in names}
        attributes["__annotations__"] = annotations
        empty = found.source, Call(vars, Use(module, frozenset())) if is_bound else self._namespace(variables, found), cells
        if self._packer.homes is not None:
            values = {name: self._initialized(module, name, value) for name, value in values.items()}
        if self.state and (module or type(empty[1]) is Call):
            sent = empty[1] if module else Call(rebuild.module, variables["__name__"])
            owner = self.state.add_variables(sent, variables, values, found.global_names)
            owner.assigned |= _variables.names_in(function.__code__).assigned
        if "globals" in found.global_names and not is_bound and any(map(lookups.places, _source.nested(function.__code__))):
            values.setdefault("globals", lookups.watched_globals)
        values = self._brought(variables, values)
        state = attributes, self.global_variables(function, values), contents, imported
        return build, empty, state, None, None, rebuild.fill_function

    def _brought(self, variables: dict, values: dict[str, object]) -> dict[str, object]:
        """Returns what stands for the `values` of some global variables when they are set in the guest."""
        return values

    def _stays(self, name: str, function: types.FunctionType) -> bool:
        """True if a global variable is left out: only a text in the function names it, and its value cannot be sent."""
        value = function.__globals__[name]
        is_function = callable(value) and not isinstance(value, Executor)
        if is_function or value is None or any(name in code.co_names for code in _source.nested(function.__code__)):
            return False
        try:
            self._packer.pack(value, is_lasting=True)
        except CannotSend:
            return True
        return False

    def _own_module(self, variables: dict) -> types.ModuleType | None:
        """Returns the user's module with these global variables, if the guest imports it from its file."""
        name = variables.get("__name__")
        record = _imported.records().get(name)
        return record.module if record and vars(record.module) is variables and self._packer.imports(name) else None

    def _initialized(self, module: types.ModuleType | None, name: str, value: object) -> object:
        """Returns what stands for a function's global variable, which the initializer may have changed in its module."""
        home = (module.__name__, name) if module else self._packer.homes.get(id(value))
        return Call(guest_initializer.variable, *home[:2], not module, value) if home else value

    def _described(self, function: types.FunctionType) -> tuple[typing.Callable, _source.Definition, dict]:
        """Returns the guest's function that builds a function from its source, that source, and the annotations."""
        found = _source.definition(function.__code__, self._packer.modules.interpreter.version)
        return rebuild.function, found, _classes.simple_annotations(function)

    def _namespace(self, variables: dict, by: _source.Definition) -> object:
        """Returns what stands for the global variables of a function."""
        name = variables.get("__name__", "__main__")
        is_module = getattr(sys.modules.get(name), "__dict__", None) is variables
        if is_module and self._packer.modules.way(name) is Way.BY_VALUE:
            return Call(rebuild.namespace, name, [one for one in by.global_names if one not in variables and one != "globals"])
        return self.namespaces.setdefault(id(variables), {"__name__": name})

    def _used(self, variable: str, value: object, by: _source.Definition, imported: list, outer: tuple = ()) -> object:
        """Returns what stands for a variable of a function. Of a module of the user, only the attributes in use are sent.

        Adds the submodules that the function uses to `imported`: the import of their package may not load them.
        """
        if not issubclass(type(value), types.ModuleType):
            return value
        name = value.__name__
        used = {key: inner for key, inner in vars(value).items() if key in by.names and _is_content(key)}
        if self._way(name) is Way.BY_VALUE:
            if variable in by.whole_names:
                return value
            used = {} if value in outer else used
            used = {key: self._used(key, inner, by, imported, (*outer, value)) for key, inner in used.items()}
            if self.state:
                self.state.add_variables(Call(rebuild.module, name), vars(value), used, sorted(by.names))
            return Call(rebuild.fill_module, name, used, sorted(by.names.difference(vars(value))))
        for key in used:
            if f"{name}.{key}" in sys.modules and value not in outer:
                imported.append(self._used(key, sys.modules[f"{name}.{key}"], by, imported, (*outer, value)))
        return value

    def _imported(self, by: _source.Definition, variables: dict) -> typing.Iterator[object]:
        """Returns the modules of the user that a function imports in its body. Notes the other ones."""
        for name, is_optional in by.imports:
            try:
                name = importlib.util.resolve_name(name, variables.get("__package__"))
                package = name.partition(".")[0]
                if self._packer.modules.way(name) is not Way.BY_VALUE:
                    # A name after `from … import` may be no module, and the guest may lack a module.
                    self.modules.add(f"{name}?" if is_optional or package in sys.stdlib_module_names else name)
                elif _modules.exists(package):
                    yield self._used(name.rpartition(".")[2], importlib.import_module(name), by, [])
            except (CannotSend, ImportError):
                if not is_optional:
                    raise


def _subclasses(function: types.FunctionType) -> list[type]:
    """Returns the classes that descend from the user's classes that a function names, or to which it belongs."""
    names, own = [function.__qualname__.partition(".")[0], *function.__code__.co_names], _imported.namespaces()
    bases = [one for one in map(function.__globals__.get, names) if isinstance(one, type) and one.__module__ in own]
    for base in bases:
        bases += type.__subclasses__(base)
    return bases


def _reaches(holder: object, wanted: set[int]) -> bool:
    """True if a value is one of the objects with the identities `wanted`, or contains one."""
    left, seen = [holder], set()
    while left and id(left[-1]) not in wanted:
        value = left.pop()
        if id(value) not in seen and not issubclass(type(value), (type, types.FunctionType, types.ModuleType)):
            seen.add(id(value))
            left += gc.get_referents(value)
    return bool(left)


def is_writable_memmap(value: object) -> bool:
    """True if writing to an array changes a file."""
    numpy, array = sys.modules["numpy"], value
    while isinstance(array, numpy.ndarray) and not isinstance(array, numpy.memmap):
        array = array.base
    return isinstance(array, numpy.memmap) and array.mode in ("r+", "w+") and value.flags.writeable


def _is_content(name: str) -> bool:
    """True if a variable of a module is not one that the import has set."""
    return name not in "__builtins__ __cached__ __file__ __loader__ __name__ __package__ __path__ __spec__".split()


def _is_filled(cell: types.CellType) -> bool:
    try:
        cell.cell_contents
    except ValueError:
        return False
    return True


def reduce_standard(value: object) -> object:
    """Returns how pickle rebuilds objects of the standard library that it refuses, or would copy."""
    kind = type(value)
    if kind is types.CellType:
        return rebuild.cell, ()
    if kind in (staticmethod, classmethod):
        return kind, (value.__func__,)
    if kind is property:
        return property, (value.fget, value.fset, value.fdel, value.__doc__)
    if kind is functools.cached_property:
        return rebuild.cached_property, (value.func, value.attrname)
    if kind is types.MethodType and type(value.__func__) is types.FunctionType and value.__self__ is not random._inst:
        # By its name, a method of a base class or a private method would not be found.
        return types.MethodType, (value.__func__, value.__self__)
    if kind is types.MappingProxyType:
        return rebuild.read_only, (dict(value),)
    if kind is type({}.keys()):
        return dict.keys, (dict.fromkeys(value),)
    if kind is type({}.items()):
        return dict.items, (dict(value),)
    if kind is type({}.values()):
        return list, (list(value),)
    if kind is struct.Struct:
        return struct.Struct, (value.format,)
    if kind in (typing.TypeVar, typing.ParamSpec):
        return kind, (value.__name__,)
    if kind is typing.NewType:
        return kind, (value.__name__, object)
    if kind in (type(threading.Lock()), type(threading.RLock())):
        return threading.RLock, ()
    # A copy of the global generator would give each call the same numbers.
    if value is random._inst:
        return getattr, (random, "_inst")
    if value is sys.stdout or value is sys.stderr:
        return getattr, (sys, "stdout" if value is sys.stdout else "stderr")
    return NotImplemented
