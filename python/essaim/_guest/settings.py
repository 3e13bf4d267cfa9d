"""Settings of a process that calls take along: environment variables, and those of well-known libraries.

The host's `_settings.py` reads them by the same table. What the initializer has set takes precedence.
"""

from __future__ import annotations

import contextlib
import locale
import pickle
import sys
import warnings
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

from . import clock, dask_config, generators, imports, logs, notices, process

Values = dict[str, Any]


class Library(NamedTuple):
    """Functions that return all settings of a module, return their defaults, and change one. `None` removes a setting."""

    read: Callable[[Any], Values]
    defaults: Callable[[Any], Values]
    write: Callable[[Any, str, Any], object]


def _constant(**values: object) -> Callable[[Any], Values]:
    return lambda _: values


def _decimal(context: Any) -> Values:
    values = {name: getattr(context, name) for name in "prec rounding Emin Emax capitals clamp".split()}
    return values | {"traps": dict(context.traps)}


def _flat(options: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, object]]:
    for name, value in options.items():
        yield from _flat(value, f"{prefix}{name}.") if type(value) is dict else [(prefix + name, value)]


def _style(parameters: Values) -> Values:
    values = dict(dict.items(parameters))
    del values["backend"], values["interactive"]
    return values


def _write_variable(os: Any, name: str, value: str | None) -> None:
    os.environ.pop(name, None) if value is None else os.environ.update({name: value})


def _write_locale(_: object, name: str, value: str) -> None:
    if sys.platform == "wasi" and value.partition(".")[0] not in ("C", "POSIX"):
        raise ValueError(f"the sandbox lacks the locale {value}")
    locale.setlocale(getattr(locale, name), value)


def _write_numpy(numpy: Any, name: str, value: object) -> None:
    if name == "is_seeded":
        return generators.watch(bool(value))
    if name in numpy.geterr():
        numpy.seterr(**{name: value})
    else:
        # This function resets the formatter unless it gets one.
        numpy.set_printoptions(**{"formatter": numpy.get_printoptions()["formatter"], name: value})


def _write_sys(_: object, name: str, value: Any) -> None:
    process.watch_arguments(bool(value)) if name == "has_arguments" else getattr(sys, f"set{name}")(value)


_NUMPY = {"divide": "warn", "over": "warn", "under": "ignore", "invalid": "warn", "precision": 8, "threshold": 1_000}
_NUMPY |= {"edgeitems": 3, "linewidth": 75, "suppress": False, "floatmode": "maxprec", "formatter": None, "legacy": False}
_NUMPY |= {"sign": "-", "nanstr": "nan", "infstr": "inf"}
_SYS = {"recursionlimit": 1_000, "_int_max_str_digits": 4_300}
LIBRARIES = {
    "PIL.Image": Library(
        lambda module: {"MAX_IMAGE_PIXELS": module.MAX_IMAGE_PIXELS}, _constant(MAX_IMAGE_PIXELS=(1 << 30) // 12), setattr
    ),
    "calendar": Library(
        lambda module: {"first": module.firstweekday()}, _constant(first=0), lambda module, _, day: module.setfirstweekday(day)
    ),
    "csv": Library(
        lambda module: {"limit": module.field_size_limit()},
        _constant(limit=1 << 17),
        lambda module, _, limit: module.field_size_limit(min(limit, sys.maxsize)),
    ),
    "dask": Library(dask_config.read, dask_config.defaults, dask_config.write),
    "decimal": Library(
        lambda module: _decimal(module.getcontext()),
        lambda module: _decimal(module.Context(28, "ROUND_HALF_EVEN")),
        lambda module, name, value: setattr(module.getcontext(), name, value),
    ),
    "locale": Library(
        lambda module: {name: module.setlocale(getattr(module, name)) for name in ["LC_COLLATE", "LC_NUMERIC", "LC_TIME"]},
        _constant(LC_COLLATE="C", LC_NUMERIC="C", LC_TIME="C"),
        _write_locale,
    ),
    "logging": Library(logs.read, lambda _: logs.DEFAULTS, logs.write),
    "matplotlib": Library(
        lambda module: _style(module.rcParams),
        lambda module: _style(module.rcParamsDefault),
        lambda module, name, value: module.rcParams.update({name: value}),
    ),
    "mpmath": Library(
        lambda module: {"prec": module.mp.prec}, _constant(prec=53), lambda module, name, value: setattr(module.mp, name, value)
    ),
    "numpy": Library(
        lambda module: {name: value for name, value in (module.geterr() | module.get_printoptions()).items() if name in _NUMPY},
        lambda _: _NUMPY,
        _write_numpy,
    ),
    "os": Library(lambda module: dict(module.environ), _constant(), _write_variable),
    "pandas": Library(
        lambda module: dict(_flat(module._config.config._global_config)),
        lambda module: {name: option.defval for name, option in module._config.config._registered_options.items()},
        lambda module, name, value: module.set_option(name, value),
    ),
    "sklearn": Library(
        lambda module: module.get_config(),
        lambda module: module._config._global_config,
        lambda module, name, value: module.set_config(**{name: value}),
    ),
    "sys": Library(
        lambda module: {name: getattr(module, f"get{name}", lambda: default)() for name, default in _SYS.items()},
        lambda _: _SYS,
        _write_sys,
    ),
    "time": Library(_constant(), _constant(), lambda _, name, value: clock.watch_zone(bool(value))),
    # xarray does not keep its defaults, so all options travel.
    "xarray": Library(
        lambda module: dict(module.get_options()), _constant(), lambda module, name, value: module.set_options(**{name: value})
    ),
}


class _State:
    """Settings of this process, by module."""

    # Pickles of the host's values, or the reason why there is none.
    wanted: Mapping[str, bytes | str] = {}
    # Values that those of the host have replaced.
    replaced: dict[str, Values] = {}
    # Values after the last change here, and the names of those that the initializer has changed.
    latest: dict[str, Values] = {}
    own: dict[str, set[str]] = {}


def _apply(module: Any) -> None:
    name = module.__name__
    library, wanted = LIBRARIES[name], _State.wanted.get(name, pickle.dumps({}))
    try:
        if isinstance(wanted, str):
            raise ValueError(wanted)
        present, values = library.read(module), pickle.loads(wanted)
        before = _State.replaced.get(name, {})
        _State.replaced[name] = {key: before.get(key, present.get(key)) for key in values}
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            for key, value in (before | values).items():
                if key not in _State.own.get(name, ()):
                    library.write(module, key, value)
        _State.latest[name] = library.read(module)
    except Exception as error:
        if name in _State.wanted:
            notices.differs(f"calls lack your settings of {name}: {error}\n  hint: pass what depends on them as arguments")


def install() -> None:
    """Lets each library get its settings when it is imported."""
    imports.after(LIBRARIES.__contains__, _apply)


def use(wanted: Mapping[str, bytes | str]) -> None:
    """Replaces the settings of the last batch by those of the next one."""
    earlier, _State.wanted = _State.wanted, wanted
    for name in sorted(LIBRARIES.keys() & sys.modules.keys()):
        if earlier.get(name) != wanted.get(name):
            _apply(sys.modules[name])


def is_same(one: object, other: object) -> bool:
    """True if two values are known to be equal. An array has no plain answer to `==`."""
    try:
        return one is other or bool(one == other)
    except Exception:
        return False


def changed(present: Values, before: Values) -> Values:
    """Returns those of the `present` settings that differ from the ones `before`, and `None` for each removed one."""
    removed = {name: None for name in before if name not in present}
    return removed | {name: value for name, value in present.items() if name not in before or not is_same(before[name], value)}


@contextlib.contextmanager
def of_initializer() -> Iterator[None]:
    """Keeps the settings that the block changes, whatever the host sends later."""
    for name in _State.latest:
        _State.latest[name] = LIBRARIES[name].read(sys.modules[name])
    yield
    for name, before in _State.latest.items():
        _State.own[name] = set(changed(LIBRARIES[name].read(sys.modules[name]), before))
