"""Functions by which pickles rebuild functions, classes and modules that the host has sent by value."""

import __future__

import abc
import ast
import builtins
import collections
import contextlib
import dataclasses
import functools
import io
import linecache
import pathlib
import pickle
import sys
import types
import typing
import weakref

from . import notices, quiet

# Text of a `def` or `lambda`, with its surroundings: the variables of enclosing functions (`free`), and the name of the
# enclosing class (`owner`). `lazy` is true if annotations are not evaluated.
Source = collections.namedtuple("Source", "text file line free owner lazy")

CACHED_FUNCTION = type(functools.lru_cache(len))
_GLOBAL_GENERATORS = ("random", "_inst"), ("numpy.random.mtrand", "_rand")

# Classes that the host has sent by value, by the name that the host has given them (token), and the other way round.
classes = {}
tokens = {}
# Modules that the host has sent by value, by name.
modules = {}
# Earlier values of what the initializer has set or changed: variables by their owner and name, and cells by their identity.
pinned = {}
# Cells that the initializer has changed, by their numbers.
cells = {}
# Global variables whose values contain a copy of an object that the initializer has changed.
outdated = set()
# Restores the variables of imported modules that the present call has brought.
undo = contextlib.ExitStack()
# Classes and modules whose attributes have all been set once.
_filled = set()
# Global variables and attributes of classes that the pickles of the present call have set.
written = set()
# Names of the attributes that the host has set, by their owner. Those that only calls have set stay, as in a pool.
_brought = collections.defaultdict(set)
# Weak references to the files of `essaim.open`.
_files = set()
# Not empty while an object of `put` is loaded. Its copies of global variables may be old.
_loading_stored = []
# Objects of `put` that are loaded, each with the owners of the state that it has taken along, by the names of their files.
_stored = {}
# Values that `refresh` has set, and no other pickle since. It leaves what calls have made of them, such as a cache.
_given = {}
# Variables that `refresh` has seen to in the present call.
_refreshed = set()
# Folder that has the data files of the job, without a slash at its end.
root = ""
# Path and offset of those that lie elsewhere, by their names.
places = {}
# Notes of `Brought` about the variables that it has set.
_received = {}


class Absent:
    """Stands for the value of a variable that does not exist."""


class Brought:
    """Stands for the host's value of a variable, and decides if that replaces the present one."""

    def settle(self, present, before):
        """Returns the value, and a note that is `before` at the next time, unless the host has set the variable otherwise."""
        raise NotImplementedError


def settled(key, present, value):
    """Returns the value that a variable gets from the host."""
    before = _received.pop(key, None)
    if isinstance(value, Brought):
        value, _received[key] = value.settle(present, before)
    return value


def place(name):
    """Returns the path of a data file, and the offset at which its content begins there."""
    return places.get(name.lstrip("/")) or (f"{root}/{name.lstrip('/')}", 0)


@functools.cache
def compiled(source, imported=()):
    """Returns the code object of a function. `imported` names the global variables that come from `import` statements."""
    source = Source(*source)
    # The compiler gave its warnings when the program defined the function.
    with quiet.compiling(source.file):
        return _compiled(source, imported)


def _compiled(source, imported):
    # The enclosing statement lets the text keep its indentation, on which strings of several lines depend.
    is_lambda = source.text.startswith("lambda")
    if is_lambda:
        statement = ast.parse(f"(\n{source.text}\n)", source.file).body[0]
        node = statement.value
    elif source.text[0].isspace():
        node = statement = ast.parse(f"if 1:\n{source.text}", source.file).body[0].body[0]
    else:
        node = statement = ast.parse(f"\n{source.text}", source.file).body[0]
    ast.increment_lineno(statement, source.line - 2)
    _strip_signature(node)
    name = "<lambda>" if is_lambda else node.name
    path = ["<enclosing>", name]
    if source.owner:
        # More underscores do not change the private names, and keep the class from hiding a global variable.
        owner = ast.parse(f"class {'_' * 8}{source.owner}: pass").body[0]
        owner.body, statement = [statement], owner
        path.insert(1, owner.name)
    module = ast.parse("".join(f"import {name}\n" for name in imported) + f"def f({', '.join(source.free)}): pass")
    enclosing = module.body[-1]
    enclosing.name, enclosing.body = path[0], [statement]
    if not source.owner and not is_lambda and name not in source.free:
        enclosing.body.insert(0, ast.parse(f"global {name}").body[0])
    flags = __future__.annotations.compiler_flag if source.lazy else 0
    code = compile(module, source.file, "exec", flags, dont_inherit=True)
    for name in path:
        code = next(inner for inner in code.co_consts if isinstance(inner, types.CodeType) and inner.co_name == name)
    return code


def _strip_signature(node):
    """Removes the expressions that were evaluated when the function was defined."""
    arguments = node.args
    arguments.defaults, arguments.kw_defaults = [], [None] * len(arguments.kwonlyargs)
    for argument in [*arguments.posonlyargs, *arguments.args, *arguments.kwonlyargs, arguments.vararg, arguments.kwarg]:
        if argument:
            argument.annotation = None
    node.returns, node.type_params = None, []


def remember(source):
    """Lets tracebacks show the lines of a function."""
    text, file, line = source[:3]
    lines = linecache.cache.setdefault(file, (0, None, [], file))[2]
    new = [f"{part}\n" for part in text.split("\n")]
    lines.extend(["\n"] * (line - 1 + len(new) - len(lines)))
    # A lambda is only a part of its line, which an enclosing function has brought whole.
    if not (text.startswith("lambda") and lines[line - 1].strip()):
        lines[line - 1 : line - 1 + len(new)] = new


def module(name):
    """Returns the module that stands for a module of the user. It is empty at first."""
    if name not in modules:
        made = modules[name] = sys.modules[name] = sys.modules[name] if name == "__main__" else types.ModuleType(name)
        made.__path__, made.__builtins__ = [], builtins
        parent, _, child = name.rpartition(".")
        if parent:
            vars(module(parent)).setdefault(child, made)
    return modules[name]


def namespace(name, absent=()):
    """Returns the global variables of a module of the user, after removing the `absent` ones."""
    remove(module(name), absent)
    return vars(module(name))


def begin_call():
    """Lets the next pickle set all global variables. Later ones set only further variables, until the next call."""
    for key in written if _given else ():
        _given.pop(key, None)
    written.clear()
    _refreshed.clear()
    undo.close()


def is_current(variables, name):
    """True if the present call or the initializer has set or removed a global variable."""
    key = id(variables), name
    return key in written or key in pinned or key in _refreshed


def was_brought(variables, name):
    """True if the host has ever set a global variable of a module."""
    owner = modules.get(variables.get("__name__"))
    return bool(owner) and vars(owner) is variables and name in _brought[owner]


def _check_age(variables, name):
    if (id(variables), name) in outdated:
        notices.differs(
            f"`{name}` holds an object that the initializer has changed, but calls get it as it is in your program\n"
            f"  hint: let the initializer set `{name}`, or use the object by the name that the initializer uses"
        )


def set_globals(variables, values):
    """Sets global variables, except those that have a better value."""
    owner = modules.get(variables.get("__name__"))
    if is_of_module := owner and vars(owner) is variables:
        _brought[owner].update(values)
    for name, value in values.items():
        key = id(variables), name
        _check_age(variables, name)
        if value is Absent:
            continue
        if _loading_stored:
            if not (is_of_module and (key in pinned or key in written)):
                variables.setdefault(name, value)
        elif key not in pinned and (key not in written or name not in variables):
            variables[name] = settled(key, variables.get(name, Absent), value)
            written.add(key)


def remove(owner, names):
    """Removes attributes of a class or a module that the host has deleted, except those that have a better value."""
    is_class = isinstance(owner, type)
    for name in () if _loading_stored else names:
        key = owner if is_class else id(vars(owner)), name
        if name in _brought[owner] and key not in pinned and key not in written:
            _brought[owner].remove(name)
            if name in vars(owner):
                (type.__delattr__ if is_class else delattr)(owner, name)
        written.add(key)


def keep_only(owner, names):
    """Removes the attributes of a class or a module that the host has deleted. It still has those with `names`."""
    remove(owner, _brought[owner].difference(names))


def fill_module(name, values, absent=()):
    """Returns a module of the user, after setting some of its variables, and removing the `absent` ones."""
    set_globals(namespace(name, absent), values)
    return module(name)


def is_generator(value):
    """True if a value is a generator of random numbers with a state of its own."""
    name = str(type(value).__module__).partition(".")[0], type(value).__name__
    return name in [("random", "Random"), ("numpy", "Generator"), ("numpy", "RandomState")]


def is_global_generator(value):
    """True if a value is the generator behind the functions of `random` or of `numpy.random`."""
    return any(value is getattr(sys.modules.get(module), name, Absent) for module, name in _GLOBAL_GENERATORS)


def cell(number=None):
    """Returns an empty cell, or the initializer's cell with a number if the initializer has changed it."""
    return cells[number] if number in cells else types.CellType()


def function(source, variables, cells):
    """Returns a function without defaults and attributes. Its cells, by the names of their variables, are empty."""
    remember(source)
    code = compiled(source)
    return types.FunctionType(code, variables, None, None, tuple(cells.get(name, cell()) for name in code.co_freevars))


def fill_function(made, state):
    attributes, values, contents, _modules_in_use = state
    for name, value in attributes.items():
        setattr(made, name, value)
    set_globals(made.__globals__, values)
    _check_age(made.__globals__, made.__qualname__)
    for variable, value in contents:
        if id(variable) not in pinned:
            variable.cell_contents = value


def _known(build):
    """Lets a function that builds a class run only once per token."""

    @functools.wraps(build)
    def known(token, owner, qualified_name, *args):
        if token not in classes:
            made = classes[token] = build(*args)
            made.__module__, made.__qualname__, tokens[made] = owner, qualified_name, token
            if owner not in sys.modules:
                module(owner)
        return classes[token]

    return known


@_known
def empty_class(name, bases, metaclass, slots):
    """Returns a class without attributes. The user's hooks do not run, because the host has run them."""
    body = {} if slots is None else {"__slots__": slots}
    if typing.Generic in bases:
        body["__orig_bases__"] = (typing.Generic[typing.AnyStr],)
    ancestors = {ancestor for base in bases for ancestor in base.__mro__ if ancestor in tokens}
    hooks = {ancestor: vars(ancestor)["__init_subclass__"] for ancestor in ancestors if "__init_subclass__" in vars(ancestor)}
    for ancestor in hooks:
        type.__delattr__(ancestor, "__init_subclass__")
    try:
        maker = next(maker for maker in metaclass.__mro__ if maker not in tokens)
        return maker.__new__(metaclass, name, bases, body)
    finally:
        for ancestor, hook in hooks.items():
            type.__setattr__(ancestor, "__init_subclass__", hook)


@_known
def enumeration(name, bases, metaclass, members):
    body = metaclass.__prepare__(name, bases)
    for member, value in members:
        body[member] = value
    return metaclass(name, bases, body)


@_known
def named_tuple(name, fields, defaults):
    return collections.namedtuple(name, fields, defaults=defaults)


@_known
def typed_dict(name, keys):
    return typing.TypedDict(name, dict.fromkeys(keys, object))


def claim(made, name):
    """Notes that the host sets an attribute of a class. Returns false if it has a better value; see `set_globals`."""
    if (made, name) in pinned or (made in _filled and (_loading_stored or (made, name) in written)):
        return False
    _brought[made].add(name)
    if not _loading_stored:
        written.add((made, name))
    return True


def set_attribute(made, name, value):
    if claim(made, name):
        type.__setattr__(made, name, value)


def fill_member(made, name, attributes):
    """Replaces the attributes that the host has given to a member of an enumeration."""
    if made in _filled and _loading_stored:
        return
    present = vars(made[name])
    for earlier in _brought[made, name]:
        present.pop(earlier, None)
    present.update(attributes)
    _brought[made, name] = set(attributes)


def register(made, virtual_subclass):
    abc.ABCMeta.register(made, virtual_subclass)


def make_dataclass(made, options, fields):
    """Generates the methods of a dataclass. `fields` lists each name, if it is an `InitVar`, and its options."""
    if "__dataclass_fields__" in vars(made):
        return
    slots = {name: value for name, value in vars(made).items() if isinstance(value, types.MemberDescriptorType)}
    known = made.__annotations__
    made.__annotations__ = {name: dataclasses.InitVar if is_init else known.get(name, object) for name, is_init, _ in fields}
    for name, _, settings in fields:
        setattr(made, name, dataclasses.field(**settings))
        _brought[made].add(name)
    dataclasses.dataclass(made, **options)
    for name, slot in slots.items():
        setattr(made, name, slot)


def filled(made, steps):
    """Notes that a class or a module is complete. Each step has filled it while it was unpickled."""
    _filled.add(made)


def cached_property(method, name):
    made = functools.cached_property(method)
    made.attrname = name
    return made


def cached_function(wrapped, options):
    return functools.lru_cache(**options)(wrapped)


def dispatcher(default):
    return functools.singledispatch(default)


def fill_dispatcher(made, variants):
    for kind, variant in variants.items():
        made.register(kind, variant)


def read_only(mapping):
    return types.MappingProxyType(mapping)


def path(is_concrete, text):
    """Returns a path. Its classes are in different modules in different versions of Python."""
    return pathlib.Path(text) if is_concrete else pathlib.PurePosixPath(text)


def _builtin_base(kind):
    return next(base for base in kind.__mro__ if base.__module__ == "builtins")


def exception(kind, args, attributes):
    """Returns an exception without calling the constructor of its class, whose parameters may differ from `args`."""
    base = _builtin_base(kind)
    made = base.__new__(kind, *args)
    try:
        base.__init__(made, *args)
    except (TypeError, ValueError):
        made.args = args
    for name, value in attributes.items():
        object.__setattr__(made, name, value)
    return made


def read_only_array(array):
    array.flags.writeable = False
    return array


def reduce_common(value):
    """Returns how pickle builds a path or an exception in every version of Python, or `NotImplemented`."""
    if type(value) in (pathlib.PosixPath, pathlib.PurePosixPath):
        return path, (type(value) is pathlib.PosixPath, str(value))
    if isinstance(value, BaseException):
        base = _builtin_base(type(value))
        names = {"name": value.name} if isinstance(value, ImportError) else {}
        return exception, (type(value), base.__reduce__(value)[1], vars(value) | names)
    return NotImplemented


def stored(name):
    """Returns the object of `put` in a data file of the job."""
    if name not in _stored:
        # A process of the pool keeps only the objects that its batch names.
        for earlier in [one for one in _stored if places and one.lstrip("/") not in places]:
            del _stored[earlier]
            _given.clear()
        _loading_stored.append(name)
        try:
            with open(place(name)[0], "rb") as file:
                unpickler = pickle.Unpickler(file)
                _stored[name] = unpickler.load(), unpickler.load()
        finally:
            _loading_stored.pop()
    return _stored[name][0]


def refresh(_object, state):
    """Gives the variables and classes that an object of `put` uses their present values; see the host's `_stored.py`."""
    file, changes, _inner_objects = state
    if file in written:
        return
    written.add(file)
    for position, (owner, first, names) in enumerate(_stored[file][1]):
        values = first | changes.get(position, {})
        if type(owner) is tuple:
            fill_member(*owner, {name: value for name, value in values.items() if value is not Absent})
            continue
        if names:
            keep_only(owner, [*names, *values, "__annotations__", "globals"])
        for name, value in values.items():
            _give(owner, name, value)


def _give(owner, name, value):
    """Sets or removes a variable of a class, a module or a dictionary, unless it has a better value."""
    variables = owner if type(owner) is dict else vars(owner)
    key = owner if isinstance(owner, type) else id(variables), name
    _refreshed.add(key)
    if value is Absent and owner is not variables:
        remove(owner, [name])
    elif key not in pinned and key not in written and not (key in _given and _given[key] is value):
        _given[key] = value
        _received.pop(key, None)
        _check_age(variables, name)
        if owner is not variables:
            _brought[owner].add(name)
        if value is Absent:
            variables.pop(name, None)
        elif isinstance(owner, type):
            type.__setattr__(owner, name, value)
        else:
            variables[name] = value


def loaded(name):
    """Returns the object in a data file of the job."""
    with open(place(name)[0], "rb") as file:
        return pickle.load(file)


class _Binary(io.BufferedReader):
    def close(self):
        """Does nothing: the next call of the batch may need the file."""

    def __del__(self):
        self.raw.close()


class _Text(io.TextIOWrapper):
    close = _Binary.close

    def __del__(self):
        """Does nothing: the buffer closes the file."""


def opened(name, encoding):
    """Returns an open data file of the job. Without an encoding, it yields bytes."""
    file = _Binary(io.FileIO(place(name)[0]))
    file = _Text(file, encoding) if encoding else file
    _files.add(weakref.ref(file, _files.discard))
    return file


def rewind():
    """Lets the next call read the open data files from their beginnings."""
    for reference in list(_files) if _files else ():
        if file := reference():
            file.seek(0)


def sent_class(token):
    """Stands in a result for a class that the host has sent. The host replaces this function by its own."""
    return classes[token]
