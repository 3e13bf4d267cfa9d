"""Pickles of the search trees of scipy and scikit-learn that fit both host and guest.

The libraries' own pickles contain C structures whose fields are as wide as an address. Their C code trusts the content, so
these trees never travel as plain data.
"""

from typing import Any

_SCIPY, _SCIKIT_LEARN = "scipy.spatial._ckdtree", ("sklearn.neighbors._ball_tree", "sklearn.neighbors._kd_tree")
# Types of the fields of `ckdtreenode`, which scipy pickles as bytes.
_NODE = "p,p,d,p,p,p,p,p,p"


def reduce(value: Any) -> Any:
    """Returns how pickle builds a tree, or `NotImplemented` for other objects."""
    modules = [base.__module__ for base in type(value).__mro__]
    if not any(module in modules for module in [_SCIPY, *_SCIKIT_LEARN]) or not hasattr(type(value), "query"):
        return NotImplemented
    import numpy as np

    state = list(value.__getstate__())
    if _SCIPY in modules:
        state[0] = state[0].view(np.dtype(_NODE, align=True))
    return tree, (type(value), state, _SCIPY in modules)


def _native(part: Any) -> Any:
    """Returns a part of a tree's state in which all integers are as wide as an address."""
    import numpy as np

    if type(part) is not np.ndarray:
        return part
    if part.dtype.names:
        fields = [(name, np.intp if part.dtype[name].kind == "i" else part.dtype[name]) for name in part.dtype.names]
        return part.astype(np.dtype(fields, align=True))
    return part.astype(np.intp) if part.dtype.kind == "i" else part


def tree(kind: Any, state: list[Any], has_bytes: bool) -> Any:
    made, state = kind.__new__(kind), list(map(_native, state))
    if has_bytes:
        state[0] = state[0].view("S1")
    made.__setstate__(tuple(state))
    return made
