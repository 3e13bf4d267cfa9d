"""Pickles the initializer so that its changes reach all names of an object, as in a forked process.

`_guest/initializer.py` runs it.
"""

from __future__ import annotations

import io
import itertools
import pickle
import types
from typing import Any

from . import _contents, _imported
from ._classes import Call
from ._guest import rebuild
from ._modules import Way
from ._pack import Packed, Packer, Pickler

# Number of the objects in a variable among which one of the initializer's is looked for.
_SEARCHED = 1_000


def pack(initializer: object, packer: Packer) -> Packed:
    """Pickles the initializer, and tells `packer` which variables and cells it may change.

    The guest gets two pickles with one memo: the initializer, and what the guest must watch.
    """
    imported = {name: variables for name, variables in _imported.namespaces().items() if packer.imports(name)}
    homes: dict[int, tuple[str, str, object]] = {}
    for module, variables in imported.items():
        for name, value in list(variables.items()):
            if _contents.is_mutable(value) and not name.startswith("__"):
                homes.setdefault(id(value), (module, name, value))
    pickler: Pickler = packer.pickler(file := io.BytesIO(), packer, False)
    pickler.send(initializer)
    # The initializer works in the modules that it imports anyway. Of the others it gets copies: their imports may fail there.
    if needed := pickler.modules & imported.keys():
        used = {key: home for key, home in homes.items() if home[0] in needed}
        pickler = packer.pickler(file := io.BytesIO(), packer, False, used)
        pickler.bound = needed
        pickler.send(initializer)
    sent: dict[int, Any] = {key: value for key, (_, value) in pickler.memo.copy().items() if _may_change(value)}
    cells = [value for value in sent.values() if type(value) is types.CellType]
    copies = [(module, {name: value}) for module, name, value in homes.values() if id(value) in sent]
    copies += [(name, pickler.namespaces[id(own)]) for name, own in imported.items() if id(own) in pickler.namespaces]
    aliases, holders = [], []
    for module, variables in _imported.namespaces().items():
        for name, value in list(variables.items()) if packer.way(module) is Way.BY_VALUE else ():
            if id(value) in sent:
                aliases.append(Call(rebuild.fill_module, module, {name: value}))
            elif not name.startswith("__"):
                held = [one for one, _ in itertools.islice(_contents.walk(value), _SEARCHED) if id(one) in sent]
                # A cell brings the changes along.
                if held and types.CellType not in map(type, held):
                    holders.append(((module, name), held))
    pickler.send((sorted(imported), cells, copies, holders, aliases))
    packer.homes, packer.cells = homes, {id(cell): (number, cell) for number, cell in enumerate(cells)}
    return pickler.packed(pickle.dumps((packer.steps(pickler), file.getvalue()), 5))


def _may_change(value: object) -> bool:
    return _contents.is_mutable(value) or callable(value) and not isinstance(value, type)
