"""The systems and workloads that are compared."""

from pathlib import Path

HERE = Path(__file__).resolve().parent.parent
ROOT = HERE.parent.parent
CORES = 2
# Number of parts of W4's text, for systems that do not split it themselves.
PARTS = 16
# Settings that Open MPI requires in containers.
AS_ROOT = {"OMPI_ALLOW_RUN_AS_ROOT": "1", "OMPI_ALLOW_RUN_AS_ROOT_CONFIRM": "1"}
# Maximum time of a run, and maximum expected time of a count of W1, in seconds.
TOO_LONG, PATIENCE = 300, 15
# Slowdown of the slow worker of W6.
SLOWER = 4


class Missing(Exception):
    """The reason why a system, or one of its workloads, is skipped."""


# Key, label in the table, script, variant, servers, and workloads of each system.
ITEMS = ("W1", "W2", "W3", "W6", "W7")
SYSTEMS = [
    ("essaim", "essaim", "essaim.py", "", "essaim", (*ITEMS, "W4", "W5")),
    ("essaim-alone", "essaim, no peers", "essaim.py", "", "essaim-alone", ("W4", "W5")),
    ("essaim-node", "essaim, running node", "essaim.py", "", "essaim-node", ("W2", "W5")),
    ("rayon", "rayon (native, one process)", "native", "", None, (*ITEMS, "W4", "W5")),
    ("mpi", "MPI, shared counter", "mpi.py", "shared", None, (*ITEMS, "W4", "W5")),
    ("mpi-master", "MPI, master", "mpi.py", "master", None, ITEMS),
    ("joblib", "joblib", "joblib_.py", "", None, (*ITEMS, "W4", "W5")),
    ("pool", "multiprocessing, one by one", "pool.py", "one", None, (*ITEMS, "W4", "W5")),
    ("pool-map", "multiprocessing, own chunks", "pool.py", "map", None, ITEMS),
    ("dask", "Dask, map", "dask_.py", "map", "dask", (*ITEMS, "W4", "W5")),
    ("dask-bag", "Dask, bag", "dask_.py", "bag", "dask", ITEMS),
    ("dask-counter", "Dask, Counter", "dask_.py", "counter", "dask", ("W4",)),
    ("ray", "Ray, tasks", "ray_.py", "tasks", "ray", (*ITEMS, "W4", "W5")),
    ("ray-pool", "Ray, Pool", "ray_.py", "pool", "ray", ITEMS),
    ("ray-counter", "Ray, Counter", "ray_.py", "counter", "ray", ("W4",)),
    # Its workers are threads of the server, so that W7 cannot kill one.
    ("hyperqueue", "HyperQueue", "hyperqueue_.py", "", "hyperqueue", ("W1", "W2", "W3", "W4", "W5", "W6")),
    ("parallel", "GNU parallel", "processes.py", "parallel", None, (*ITEMS, "W4", "W5")),
    ("parallel-x", "GNU parallel -X", "processes.py", "parallel-x", None, ITEMS),
    ("parallel-awk", "GNU parallel, awk", "processes.py", "parallel-awk", None, ("W4",)),
    ("xargs", "xargs", "processes.py", "xargs", None, (*ITEMS, "W4", "W5")),
]

TITLES = {
    "W1": "W1  no-op items: us per item",
    "W2": "W2  2,000 items of 1 ms: efficiency",
    "W3": "W3  64 items of 100 ms: efficiency",
    "W4": "W4  word count, 512 MiB: seconds, and times rayon",
    "W5": "W5  one trivial item: ms to the first line",
    "W6": "W6  400 items, one worker four times slower: efficiency",
    "W7": "W7  64 items of 100 ms, a worker killed after 1.6 s: the outcome",
}
LABELS = {system[0]: system[1] for system in SYSTEMS}
