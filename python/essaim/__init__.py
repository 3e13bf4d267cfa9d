"""Runs Python functions on many machines, without a central server.

    from essaim import Swarm

    with Swarm() as swarm:
        for square in swarm.map(lambda x: x * x, range(1_000)):
            print(square)

On Linux, this is a process pool of your own interpreter. The hosts of ``Swarm(ssh=["n1", "n2"])`` help, and so does each paired
machine that runs ``essaim join --native``. They need neither Python nor your packages and files. With ``Swarm(public=True)``,
each machine that runs ``essaim join --public`` helps; the interpreter is then WebAssembly, and travels with the job.
"""

from . import _imported, _joblib_hook
from ._bound import Bound
from ._errors import BadResult, BrokenSwarm, CallFailed, CannotSend, DifferenceWarning, RemoteError, RemoteTraceback, SwarmError
from ._executor import Executor, Future
from ._files import Reference
from ._files import file as file
from ._files import open as open  # `import *` must not hide the built-in `open`
from ._job import Job
from ._options import Options
from ._swarm import Peer, Swarm, Unfinished

__all__ = [
    "BadResult",
    "Bound",
    "BrokenSwarm",
    "CallFailed",
    "CannotSend",
    "DifferenceWarning",
    "Executor",
    "Future",
    "Job",
    "Options",
    "Peer",
    "Reference",
    "RemoteError",
    "RemoteTraceback",
    "Swarm",
    "SwarmError",
    "Unfinished",
]

for _name in __all__:
    # Tracebacks then show the public names.
    globals()[_name].__module__ = __name__

_joblib_hook.install()
_imported.install()
