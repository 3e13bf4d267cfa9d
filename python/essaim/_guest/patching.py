"""Changes to types that are written in C."""

import gc
import sys


def replace(owner: object, name: str, value: object) -> None:
    """Sets an attribute of a module, or of a type in C."""
    # A type in C refuses `setattr`. The only object behind the view of its attributes is their dictionary.
    attributes = gc.get_referents(vars(owner))[0] if isinstance(owner, type) else vars(owner)
    attributes[name] = value
    vars(sys)["_clear_internal_caches"]()
