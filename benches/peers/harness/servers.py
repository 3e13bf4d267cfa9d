"""The servers of each system, started before a run."""

import json
import secrets
import subprocess
import tempfile
from pathlib import Path

from .processes import drained, end, start, waited
from .systems import CORES, Missing


class Servers:
    """Servers of the systems. `Bench` inherits from this class and has the attributes used here."""

    def peer(self, command, environment, ending, slow):
        """Starts a server, in the slow group if there is one for it."""
        log = open(self.scratch / "peers.log", "ab")
        ending.callback(log.close)
        if slow:
            command = ["sh", "-c", 'echo $$ > "$0" && exec "$@"', str(slow.own_file_of_processes), *command]
        process = start(command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.PIPE, text=True)
        ending.callback(end, process)
        self.peers.append(process)
        return process

    def essaim_peers(self, plan, environment, ending, slow):
        swarm = self.essaim_alone(plan, environment, ending, slow)
        plan["essaim"] += ["--cpus", "0"]
        for worker in range(CORES):
            self.essaim_join([*swarm, "--cpus", "1"], environment, ending, slow if worker == 1 else None)

    def essaim_node(self, plan, environment, ending, slow):
        self.essaim_join(self.essaim_alone(plan, environment, ending, slow), environment, ending, None)

    def essaim_join(self, options, environment, ending, slow):
        process = self.peer([self.essaim(), "join", *options, "--json"], environment, ending, slow)
        told = process.stderr.readline()
        if "joined" not in told:
            raise Missing(f"a worker did not join: {told!r}")
        drained(process)

    def essaim_alone(self, plan, environment, ending, _):
        home = ending.enter_context(tempfile.TemporaryDirectory(dir=self.scratch, prefix="home-"))
        environment |= {"XDG_RUNTIME_DIR": home, "XDG_DATA_HOME": home, "XDG_CACHE_HOME": home}
        environment.pop("ESSAIM_HOME", None)
        environment.pop("ESSAIM_SWARM", None)
        swarm = ["--public", "--swarm", "bench", "--listen", "127.0.0.1:0"]
        plan["essaim"] = [self.essaim(), "run", *swarm, "--no-cache"]
        return swarm

    def dask_peers(self, plan, environment, ending, slow):
        file = self.scratch / "scheduler.json"
        file.unlink(missing_ok=True)
        python = [self.python, "-m", "distributed.cli.dask_scheduler"]
        worker = [self.python, "-m", "distributed.cli.dask_worker"]
        at = ["--scheduler-file", str(file)]
        scratch = ["--local-directory", str(self.scratch)]
        drained(self.peer([*python, *at, "--host", "127.0.0.1", "--port", "0", "--no-dashboard"], environment, ending, None))
        waited(file.exists)
        for each in range(CORES):
            command = [*worker, *at, "--nthreads", "1", "--nworkers", "1", "--no-dashboard", *scratch]
            drained(self.peer(command, environment, ending, slow if each == 1 else None))
        plan["address"] = json.loads(file.read_text())["address"]

    def ray_peers(self, plan, environment, ending, slow):
        # A short name, as paths of sockets are limited in length.
        folder = ending.enter_context(tempfile.TemporaryDirectory(prefix="ray", ignore_cleanup_errors=True))
        # Ray 2.61 and later start only with a token.
        environment |= {"RAY_AUTH_MODE": "token", "RAY_AUTH_TOKEN": secrets.token_hex(16)}
        ray = [str(Path(self.python).parent / "ray"), "start", "--block", "--disable-usage-stats", "--object-store-memory", "500000000"]
        head = ["--head", "--port", "6399", "--include-dashboard", "false", "--node-ip-address", "127.0.0.1", "--temp-dir", folder]
        drained(self.peer([*ray, *head, "--num-cpus", "1" if slow else "2"], environment, ending, None))
        plan["address"] = "127.0.0.1:6399"
        nodes = 1
        if slow:
            other = ["--address", plan["address"], "--num-cpus", "1", "--node-ip-address", "127.0.0.1"]
            drained(self.peer([*ray, *other], environment, ending, slow))
            nodes = 2
        ask = "import ray,sys; ray.init(address=sys.argv[1],log_to_driver=False,logging_level='error'); print(len(ray.nodes()))"

        def up():
            done = subprocess.run([self.python, "-c", ask, plan["address"]], env=environment, capture_output=True, text=True)
            return done.returncode == 0 and int(done.stdout.split()[-1]) == nodes

        waited(up)

    def hyperqueue_peers(self, plan, environment, ending, _):
        plan["address"] = ending.enter_context(tempfile.TemporaryDirectory(dir=self.scratch, prefix="hyperqueue-"))
        serve = (
            "import signal, sys; from hyperqueue.cluster import LocalCluster, WorkerConfig;"
            "LocalCluster(sys.argv[1], WorkerConfig(int(sys.argv[2]))); print('up', file=sys.stderr, flush=True); signal.pause()"
        )
        process = self.peer([self.python, "-c", serve, plan["address"], str(CORES)], environment, ending, None)
        told = process.stderr.readline()
        if told != "up\n":
            raise Missing(f"the server did not start: {told!r}")
        drained(process)
