"""Hook that runs code around the import of modules. The host uses it, too."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any

# Function that gets an empty module, and the function that runs the module's code.
Load = Callable[[Any, Callable[[], None]], None]


class _Loader:
    """Loader that passes one module to a `Load`."""

    def __init__(self, spec: ModuleSpec, load: Load) -> None:
        self._spec, self._loader, self._load = spec, spec.loader, load

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def exec_module(self, module: ModuleType) -> None:
        loader: Any = self._loader
        module.__loader__ = self._spec.loader = loader
        self._load(module, lambda: loader.exec_module(module))


class Hook:
    """First finder of modules, from its creation on. It lets `load` import those whose name and spec are wanted."""

    def __init__(self, has_name: Callable[[str], bool], load: Load, has_spec: Callable[[ModuleSpec], bool] = bool) -> None:
        self._has_name, self._load, self._has_spec = has_name, load, has_spec
        # Modules that are being looked for. A later finder may ask all others, too.
        self._asked: set[str] = set()
        sys.meta_path.insert(0, self)

    def find_spec(self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None) -> ModuleSpec | None:
        if name in self._asked or not self._has_name(name):
            return None
        self._asked.add(name)
        try:
            later = [one for one in sys.meta_path[sys.meta_path.index(self) + 1 :] if hasattr(one, "find_spec")]
            spec = next(filter(None, (finder.find_spec(name, path, target) for finder in later)), None)
        finally:
            self._asked.discard(name)
        if spec and hasattr(spec.loader, "exec_module") and self._has_spec(spec):
            spec.loader = _Loader(spec, self._load)  # type: ignore[assignment]
        return spec


def after(has_name: Callable[[str], bool], change: Callable[[Any], object]) -> Hook:
    """Passes each module with a wanted name to `change` when it is imported, or now if it has been."""

    def load(module: Any, execute: Callable[[], None]) -> None:
        execute()
        change(module)

    for name in list(filter(has_name, sys.modules)):
        change(sys.modules[name])
    return Hook(has_name, load)
