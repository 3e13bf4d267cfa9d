"""Runs of all systems, and the check of their answers."""

import concurrent.futures
import contextlib
import ctypes
import json
import os
import platform
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from .processes import end, mpi_options, processor_time, run, start
from .servers import Servers
from .slow import SlowGroup
from .systems import AS_ROOT, CORES, HERE, Missing, PARTS, PATIENCE, ROOT, SLOWER, TOO_LONG


class Bench(Servers):
    """The state that all runs share: programs, text, right answers, and a temporary folder."""

    def __init__(self, args, ending):
        self.quick = args.quick
        self.scratch = Path(ending.enter_context(tempfile.TemporaryDirectory(prefix="essaim-peers-")))
        self.kept = Path(os.environ.get("ESSAIM_PEERS_DATA") or Path(tempfile.gettempdir()) / "essaim-peers")
        self.kept.mkdir(parents=True, exist_ok=True)
        venv = Path(os.environ.get("ESSAIM_PEERS_VENV") or HERE / "venv") / "bin" / "python"
        self.python = str(venv) if venv.exists() else sys.executable
        self.build()
        self.text_bytes = (4 << 20) if self.quick else (512 << 20)
        # Milliseconds per item, and number of items.
        self.sizes = {"W2": (1, 2_000), "W3": (100, 64), "W6": (10, 400), "W7": (100, 64)}
        self.counts = [10_000, 100_000]
        if self.quick:
            self.sizes, self.counts = {"W2": (1, 40), "W3": (20, 6), "W6": (5, 20), "W7": (50, 40)}, [300, 1_000]
        lib = ctypes.CDLL(str(self.lib))
        lib.spin.argtypes, lib.spin.restype = [ctypes.c_uint64, ctypes.c_uint64], ctypes.c_uint64
        self.spin = lib.spin
        self.unit = self.a_millisecond()
        self.sums, self.words = {}, None
        self.slow = SlowGroup(ending)

    def build(self):
        self.lib, self.work = self.kept / "libwork.so", self.kept / "work"
        compiler = os.environ.get("CC", "cc")
        source = str(HERE / "work.c")
        run([compiler, "-O2", "-shared", "-fPIC", "-o", str(self.lib), source])
        run([compiler, "-O2", "-o", str(self.work), source])
        target = Path(os.environ.get("CARGO_TARGET_DIR") or self.kept / "target")
        cargo = ["cargo", "build", "-q", "--release", "--locked", "--target-dir", str(target)]
        manifest = ["--manifest-path", str(HERE / "rust" / "Cargo.toml")]
        self.native = target / "release" / "native"
        wasm = target / "wasm32-wasip1" / "release"
        self.items_wasm, self.count_wasm = wasm / "items.wasm", wasm / "count.wasm"
        run([*cargo, *manifest, "--bin", "native"])
        run([*cargo, *manifest, "--target", "wasm32-wasip1", "--bin", "items", "--bin", "count"])

    def a_millisecond(self):
        """Returns the number of steps per millisecond on one core: the best of several tries."""
        steps, best = 200_000, float("inf")
        for _ in range(50):
            began = time.perf_counter()
            self.spin(0, steps)
            best = min(best, time.perf_counter() - began)
        return round(steps * 1e-3 / best)

    def text(self):
        path = self.kept / f"zipf-{self.text_bytes}.txt"
        if not path.exists():
            draft = path.with_suffix(".draft")
            with open(draft, "wb") as out:
                subprocess.run([self.work, "zipf", str(self.text_bytes)], stdout=out, check=True)
            draft.rename(path)
        # Read once, so that the text is in the page cache for the first system, too.
        with open(path, "rb") as file:
            while file.read(1 << 24):
                pass
        return path

    def right_sum(self, steps, count):
        """Returns the sum of all results, which is computed once."""
        if (steps, count) not in self.sums:
            with concurrent.futures.ThreadPoolExecutor(CORES) as threads:
                each = threads.map(lambda item: self.spin(item, steps) if steps else item & 255, range(count))
                self.sums[steps, count] = sum(each) % 2**64
        return self.sums[steps, count]

    def right_words(self):
        if self.words is None:
            line = '"$0" count < "$1" | "$0" top'
            done = subprocess.run(["sh", "-c", line, self.work, self.text()], stdout=subprocess.PIPE, text=True, check=True)
            self.words = done.stdout
        return self.words

    def essaim(self):
        for path in [os.environ.get("ESSAIM"), shutil.which("essaim"), ROOT / "target" / "release" / "essaim"]:
            if path and os.access(path, os.X_OK):
                return str(path)
        raise Missing("no $ESSAIM, none on PATH, no target/release/essaim (cargo build --release)")

    def have(self, system):
        key, _, script, variant, _, _ = system
        if script == "essaim.py":
            self.essaim()
        needs = {
            "mpi.py": "mpi4py", "joblib_.py": "joblib", "dask_.py": "distributed", "ray_.py": "ray",
            "hyperqueue_.py": "hyperqueue",
        }.get(script)
        if needs and subprocess.run([self.python, "-c", f"import {needs}"], capture_output=True).returncode:
            raise Missing(f"no {needs} in {self.python} (benches/peers/install)")
        if variant == "bag" and subprocess.run([self.python, "-c", "import dask.bag"], capture_output=True).returncode:
            raise Missing("no dask.bag")
        program = {"mpi.py": "mpiexec", "processes.py": variant.split("-")[0]}.get(script)
        if program and not shutil.which(program):
            raise Missing(f"no {program} (benches/peers/install)")

    def versions(self, systems):
        """Returns the version of each system, as it reports it."""
        found = {"python": platform.python_version()}
        for package in ("distributed", "ray", "joblib", "mpi4py", "hyperqueue"):
            ask = f"import importlib.metadata as m; print(m.version('{package}'))"
            done = subprocess.run([self.python, "-c", ask], capture_output=True, text=True)
            if done.returncode == 0:
                found[package] = done.stdout.strip()
        for name, command in {"parallel": "parallel", "xargs": "xargs", "mpiexec": "mpiexec", "cc": "cc", "rustc": "rustc"}.items():
            if shutil.which(command):
                done = subprocess.run([command, "--version"], capture_output=True, text=True, env=dict(os.environ, **AS_ROOT))
                found[name] = done.stdout.split("\n")[0]
        if any(system[2] == "essaim.py" for system in systems):
            found["essaim"] = subprocess.run([self.essaim(), "--version"], capture_output=True, text=True).stdout.strip()
        return found

    def measure(self, workload, system):
        """Runs a system once and returns the figures. A wrong answer ends the program."""
        key, label, script, variant, server, _ = system
        slow = workload == "W6"
        if slow and not self.slow.works():
            raise Missing(self.slow.why)
        if slow and script == "native" and not self.slow.threads:
            raise Missing("control groups of version 2 cannot slow down a single thread")
        units, count = self.sizes.get(workload, (0, 0))
        plan = {
            "workload": workload, "cores": CORES, "unit": self.unit, "steps": units * self.unit,
            "counts": self.counts if workload == "W1" else [count], "slice": 10 if self.quick else 150,
            # Two cores may share one physical core; the slow worker uses only a quarter of one.
            "calibrate_on": 1 if slow else CORES, "patience": PATIENCE, "work": str(self.work),
            "slow_group": str(self.slow.folder) if slow else None,
            "text": str(self.text()) if workload == "W4" else None, "parts": PARTS,
            "items_wasm": str(self.items_wasm),
        }
        environment = dict(os.environ, PEERS_LIB=str(self.lib), PYTHONPATH=str(HERE / "systems"))
        environment |= {"RAY_USAGE_STATS_ENABLED": "0", "PYTHONWARNINGS": "ignore"} | AS_ROOT
        if slow:
            claim = self.scratch / "claimed"
            claim.unlink(missing_ok=True)
            environment |= {"PEERS_SLOW_GROUP": str(self.slow.folder)}
            if script in ("pool.py", "joblib_.py"):
                environment |= {"PEERS_SLOW_CLAIM": str(claim)}
            if script in ("processes.py", "hyperqueue_.py"):
                environment |= {"PEERS_SLOW_SLOT": "2" if variant.startswith("parallel") else "1"}
                environment |= {"PEERS_SLOW_FILE": str(self.slow.own_file)}
        serve = {
            "essaim": self.essaim_peers, "essaim-alone": self.essaim_alone, "essaim-node": self.essaim_node,
            "dask": self.dask_peers, "ray": self.ray_peers, "hyperqueue": self.hyperqueue_peers,
        }.get(server)
        self.peers = []
        with contextlib.ExitStack() as ending:
            if serve:
                serve(plan, environment, ending, self.slow if slow else None)
            file = self.scratch / "plan.json"
            file.write_text(json.dumps(plan))
            if workload in ("W4", "W5"):
                return [self.whole_command(workload, system, plan, file, environment)]
            command = self.command(workload, system, plan, file)
            if workload == "W7":
                return [self.with_a_killed_worker(system, command, environment, plan)]
            lines = [json.loads(line) for line in self.output(command, environment).splitlines() if line.startswith('{"count')]
        if slow and not self.slow.was_felt():
            raise Missing("the slow worker was not throttled")
        for line in lines:
            right = self.right_sum(plan["steps"], line["count"])
            if line["results"] != line["count"] or line["sum"] != right:
                sys.exit(f"{label}: {workload}: wrong answer: {line}, expected {right}")
            calibrated = (line["before"] + line["after"]) / 2
            if workload == "W1":
                line["micros"] = line["wall"] / line["count"] * 1e6
                if "whole" in line:
                    line["whole_micros"] = line["whole"] / line["count"] * 1e6
            else:
                power = 1 + 1 / SLOWER if slow else CORES
                ideal = calibrated * units * line["count"] / power
                line["efficiency"] = ideal / line["wall"]
                if "whole" in line:
                    line["whole_efficiency"] = ideal / line["whole"]
        return lines

    def command(self, workload, system, plan, file):
        """Returns the command that processes items."""
        _, _, script, variant, _, _ = system
        if script == "native":
            slow = str(self.slow.threads) if plan["slow_group"] else "-"
            numbers = [CORES, plan["calibrate_on"], plan["unit"], plan["slice"], plan["steps"]]
            return [str(self.native), "map", *map(str, numbers), slow, *map(str, plan["counts"])]
        command = [self.python, str(HERE / "systems" / script), variant, str(file)]
        if script == "mpi.py":
            # The master of mpi4py.futures sleeps most of the time and needs no core of its own.
            ranks = CORES + (variant == "master")
            command = ["mpiexec", "-n", str(ranks), *mpi_options(), *command]
        return command

    def output(self, command, environment):
        done = start(command, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        try:
            out, err = done.communicate(timeout=TOO_LONG)
        except subprocess.TimeoutExpired:
            raise Missing(f"took longer than {TOO_LONG} s") from None
        finally:
            end(done)
        if done.returncode:
            raise Missing(f"failed:\n{err[-2000:]}{out[-500:]}")
        return out

    def whole_command(self, workload, system, plan, file, environment):
        """Measures W4 and W5: the time from the start of the command to its end (W4) or its first line (W5)."""
        key, label, script, variant, _, _ = system
        text = plan["text"]
        if script == "essaim.py" and workload == "W4":
            command = [*plan["essaim"], "-q", str(self.count_wasm), text]
        elif script == "essaim.py":
            command = [*plan["essaim"], "-q", str(self.items_wasm), "7..8", "--", "0"]
        elif script == "native":
            command = [str(self.native), "count", text] if workload == "W4" else [str(self.native), "first"]
        elif script == "processes.py" and workload == "W5":
            command = [variant, "--will-cite", str(self.work), "noop", ":::", "7"]
            if variant == "xargs":
                command = ["sh", "-c", 'echo 7 | xargs "$0" noop', str(self.work)]
        else:
            command = self.command(workload, system, plan, file)
        if script == "essaim.py":
            # Peers fetch and compile the program first, as Dask's workers have theirs; the input differs.
            warm = [*plan["essaim"], "-q", str(self.items_wasm), "0..4", "--", "0"]
            if workload == "W4":
                warm = [*plan["essaim"], "-q", str(self.count_wasm), ":::", "a few words"]
            self.output(warm, environment)
        right = self.right_words() if workload == "W4" else "7\n"
        began = time.perf_counter()
        if workload == "W4":
            answer = self.output(command, environment)
            wall = time.perf_counter() - began
        else:
            running = start(command, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)
            answer = running.stdout.readline()
            wall = time.perf_counter() - began
            running.stdout.read()
            running.wait()
            end(running)
        if answer.splitlines() != right.splitlines():
            sys.exit(f"{label}: {workload}: wrong answer:\n{answer}\nexpected\n{right}")
        return {"wall": wall}

    def with_a_killed_worker(self, system, command, environment, plan):
        """Measures W7: the items of W3, whose busiest worker is killed after 1.6 s; returns the outcome."""
        if system[2] == "native":
            raise Missing("a thread cannot be killed")
        nowhere = subprocess.DEVNULL
        running = start(command, env=environment, stdin=nowhere, stdout=subprocess.PIPE, stderr=nowhere, text=True)
        try:
            while "began" not in running.stdout.readline():
                if running.poll() is not None:
                    raise Missing("failed before it began")
            began = time.perf_counter()
            roots = [running.pid, *(peer.pid for peer in self.peers)]
            before = processor_time(roots)
            time.sleep(0.4 if self.quick else 1.6)
            if system[0] == "essaim":
                # Only the sandbox process is busy, but the whole worker is killed.
                os.kill(self.peers[1].pid, signal.SIGKILL)
            while system[0] != "essaim":
                busy = {pid: ticks - before.get(pid, 0) for pid, ticks in processor_time(roots).items()}
                # The process may have just ended with its item.
                with contextlib.suppress(ProcessLookupError):
                    os.kill(max(busy, key=busy.get), signal.SIGKILL)
                    break
            try:
                out, _ = running.communicate(timeout=15 if self.quick else 60)
            except subprocess.TimeoutExpired:
                return {"outcome": "hangs", "wall": time.perf_counter() - began}
            lines = [json.loads(line) for line in out.splitlines() if line.startswith('{"count')]
            right = lines and lines[0]["sum"] == self.right_sum(plan["steps"], lines[0]["count"])
            outcome = "all results" if right else "wrong results" if lines else "fails"
            return {"outcome": outcome, "wall": time.perf_counter() - began}
        finally:
            end(running)
