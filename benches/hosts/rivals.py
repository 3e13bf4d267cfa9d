"""Servers, workers and clients of HyperQueue and Dask, for `rivals.rs`.

A client prints `ready` when it is connected, `first` when it has any result, and the answers of the tasks in order.
"""

import argparse
import json
import os
import signal
import socket
import sys
import tempfile
import time
from pathlib import Path

PORT = 4001
# Idle workers of Dask would otherwise need a tenth of a core each.
QUIET_DASK = {
    "DASK_DISTRIBUTED__WORKER__PROFILE__ENABLED": "False",
    "DASK_DISTRIBUTED__ADMIN__TICK__INTERVAL": "1s",
    "DASK_DISTRIBUTED__ADMIN__SYSTEM_MONITOR__INTERVAL": "10s",
}


def say(text: str) -> None:
    print(text.removesuffix("\n"), flush=True)


def requests(args: argparse.Namespace) -> list[str]:
    """Returns the request to a host's core for each task."""
    return [f"{start} {min(start + args.per_task, args.items)}" for start in range(0, args.items, args.per_task)]


def ask_core(request: str) -> str:
    with socket.socket(socket.AF_UNIX) as core:
        core.connect(str(Path.home() / "core"))
        core.sendall(f"{request}\n".encode())
        return core.makefile().read()


def run_dask(module: str, *words: str) -> None:
    os.execve(sys.executable, [sys.executable, "-m", f"distributed.cli.{module}", *words], os.environ | QUIET_DASK)


def dask_server(args: argparse.Namespace) -> None:
    run_dask("dask_scheduler", "--no-dashboard", "--host", f"tcp://{args.server}:{PORT}")


def dask_worker(args: argparse.Namespace) -> None:
    options = ["--no-dashboard", "--no-nanny", "--nthreads", "1", "--memory-limit", "0", "--host", args.address]
    run_dask("dask_worker", f"tcp://{args.server}:{PORT}", *options)


def dask_job(args: argparse.Namespace) -> None:
    from distributed import Client, as_completed

    with Client(f"tcp://{args.server}:{PORT}", timeout=60) as client:
        client.wait_for_workers(args.workers)
        say("ready")
        futures = client.map(ask_core, requests(args), pure=False)
        places = {future.key: place for place, future in enumerate(futures)}
        waiting: dict[int, str] = {}
        printed = 0
        # An answer that is not fetched at once would be lost with its worker.
        for future, answer in as_completed(futures, with_results=True):
            if not printed and not waiting:
                say("first")
            waiting[places[future.key]] = answer
            future.release()
            while printed in waiting:
                say(waiting.pop(printed))
                printed += 1


def hyperqueue_access(args: argparse.Namespace) -> Path:
    """Waits until the server of HyperQueue runs, and returns the file that tells how to reach it."""
    while not (args.folder / "hq-ready").exists():
        time.sleep(0.1)
    return Path(args.folder, "hq/hq-current/access.json")


def hyperqueue_server(args: argparse.Namespace) -> None:
    from hyperqueue.cluster import LocalCluster

    with LocalCluster(str(args.folder / "hq")):
        file = args.folder / "hq/hq-current/access.json"
        access = json.loads(file.read_text())
        for role in ("client", "worker"):
            access[role]["host"] = args.server
        file.write_text(json.dumps(access))
        (args.folder / "hq-ready").touch()
        signal.pause()


def hyperqueue_worker(args: argparse.Namespace) -> None:
    """The wheel starts workers only for a server of its own process, so that server's file is made to name the real one."""
    from hyperqueue.cluster import LocalCluster, WorkerConfig

    own = tempfile.mkdtemp()
    with LocalCluster(own) as cluster:
        Path(own, "hq-current/access.json").write_text(hyperqueue_access(args).read_text())
        cluster.start_worker(WorkerConfig(cores=1))
        signal.pause()


def hyperqueue_job(args: argparse.Namespace) -> None:
    """HyperQueue sends no outputs, so its tasks write to a folder that all hosts see, at no cost."""
    from hyperqueue import Client, Job

    client, job, folder = Client(hyperqueue_access(args).parent.parent), Job(), Path(tempfile.mkdtemp())
    tasks = {folder / str(number): request for number, request in enumerate(requests(args))}
    for file, request in tasks.items():
        job.program([args.task, "--task", request], stdout=str(file), stderr=None)
    say("ready")
    client.submit(job)
    while not any(file.stat().st_size for file in folder.iterdir()):
        time.sleep(0.02)
    say("first")
    for file in tasks:
        while not file.exists() or "task" not in file.read_text():
            time.sleep(0.02)
        say(file.read_text())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("system", choices=["dask", "hyperqueue"])
    parser.add_argument("role", choices=["server", "worker", "job"])
    for name in ("--server", "--address", "--task"):
        parser.add_argument(name, required=True)
    for name in ("--workers", "--items", "--per-task"):
        parser.add_argument(name, type=int, required=True)
    parser.add_argument("--folder", type=Path, required=True)
    args = parser.parse_args()
    globals()[f"{args.system}_{args.role}"](args)


if __name__ == "__main__":
    main()
