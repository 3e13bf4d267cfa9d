"""Lets a release leave jobs of each kind on several machines, and packs these into `RELEASE/machines.tar.gz`.

    unshare --mount --net --uts --pid --fork --mount-proc --map-user=1000 --map-group=1000 --keep-caps \\
        python3 make_machines.py RELEASE ESSAIM

Jobs that run as here name absolute paths, so the machines are folders in /mnt, and a test must show them there. `ada` has the
host `a`, whose power is cut in the end. `bob` has paired with `carol`, who keeps a job of his. All clocks are a century ahead,
so that nothing in the archive expires. Its keys protect nothing. The script needs `cc`, `ip` and FUSE.

`expected.json` lists the jobs, each with its command, its output, and the files that it leaves in Ada's project.
"""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import tarfile
import time
from pathlib import Path

from user import until, values

HERE, TOP = Path(__file__).parent, Path("/mnt")
PROJECT = TOP / "ada/project"
SSH = """#!/bin/sh
while [ "$1" != -- ]; do shift; done
cd "/mnt/$2" && exec env -i HOME="$PWD" TMPDIR="$PWD/tmp" XDG_RUNTIME_DIR="$PWD/run" ESSAIM_SCRATCH="$PWD/scratch" \\
    LD_PRELOAD="$LD_PRELOAD" PATH=/mnt/bin:/usr/bin:/bin sh -c "$3"
"""
CENTURY = 100 * 365 * 86_400
CLOCK = """#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *time) {
    int failed = syscall(SYS_clock_gettime, clock, time);
    if (!failed && clock == CLOCK_REALTIME) time->tv_sec += CENTURY;
    return failed;
}
"""
# Counts to 30 in a checkpoint, and says if it has found one.
COUNT = (
    "n=$(cat state 2>/dev/null) && echo continued; n=${n:-0}; "
    "while [ $n -lt 30 ]; do n=$((n + 1)); echo $n >new; mv new state; sleep 0.5; done; echo counted"
)
SETTINGS = 'listen = ["127.0.0.1:0"]\nno-mdns = true\ndisk = "1GiB"\n\n[run]\nretries = 0\n'
VALUES = "abcdef"
# Names of the files and folders that a machine makes again.
UNSAVED = {"bin", "run", "scratch", "compiled", "control"}


def start(user, *words, **options):
    home = TOP / user
    env = {"HOME": home, "XDG_RUNTIME_DIR": home / "run", "ESSAIM_SCRATCH": home / "scratch", "USER": user}
    env |= {"PATH": "/mnt/bin:/usr/bin:/bin", "LD_PRELOAD": "/mnt/bin/clock.so", "SHELL": "/bin/sh"}
    plain = ["setpriv", "--inh-caps=-all", "--ambient-caps=-all", "essaim"]
    options = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, **options}
    return subprocess.Popen([*plain, *words], env=env, cwd=home / "project", stdin=subprocess.DEVNULL, **options)


def run(user, *words):
    process = start(user, *words)
    output, errors = process.communicate(timeout=120)
    assert process.returncode == 0, (words, errors)
    return output


def listed(user="ada"):
    return {job["job"]: job for job in values(run(user, "jobs", "--json"))}


def cut_power():
    os.kill(-1, signal.SIGKILL)
    with contextlib.suppress(ChildProcessError):
        while True:
            os.wait()
    # The next node would take all files for a century old, and sweep them away.
    for path in (TOP / "ada/.local").rglob("*"):
        os.utime(path, (time.time() + CENTURY,) * 2)


def job(kind, name, pause=0):
    """Returns a job of some kind. Those that run as here leave a file per value."""
    script = f"sleep {pause}; echo {name} $0"
    writing = f"{script}; cat greeting >{name}.$0"
    output, files = "".join(f"{name} {value}\n" for value in VALUES), [f"{name}.{value}" for value in VALUES]
    declared = ["--in", "greeting", "--out", files[0]]
    words, output, files = {
        "wasm": (["run", "--no-reduce", "sample.wat", "--", name, ":::", *VALUES * 20], None, []),
        "native": (["run", "--native", "sh", "--", "-c", script, "{}", ":::", *VALUES], output, []),
        "as-here": (["run", "--native", "--as-here", "sh", "--", "-c", writing, "{}", ":::", *VALUES], output, files),
        "step": (["exec", "-n", *declared, "--", "sh", "-c", writing, "a"], f"{name} a\n", files[:1]),
        "step-as-here": (["exec", "-n", "--as-here", "--", "sh", "-c", writing, "a"], f"{name} a\n", files[:1]),
        "parallel": (["parallel", "-k", writing.replace("$0", "{}"), ":::", *VALUES], output, files),
        "checkpoint": (["run", "--native", "--checkpoint", "state", "sh", "--", "-c", COUNT, "{}", ":::", "a"], None, []),
    }[kind]
    if kind == "wasm":
        output = run("whole", *words).decode()
    elif kind == "checkpoint":
        output = "continued\ncounted\n"
    return {"kind": kind, "command": words, "output": output, "files": files}


def with_options(one, *options):
    return one | {"command": [one["command"][0], *options, *one["command"][1:]]}


def has_checkpoint(folder):
    return any(folder.glob("**/checkpoints/*/0/list"))


def ended(kind):
    before, one = listed(), job(kind, f"ended-{kind}")
    if kind == "parallel":
        one = with_options(one, "-S", "a", "--joblog", "ended.log")
    assert run("ada", *one["command"]).decode() == one["output"]
    start("ada", "stop").wait()
    return one | {"job": next(iter(listed().keys() - before.keys()), None) if one["command"][0] == "run" else None}


def interrupted(kind):
    """Cuts the power half-way through a job."""
    before, one = listed(), job(kind, f"cut-{kind}", pause=2)
    one = with_options(one, "-S", "1/a", "--joblog", "cut.log") if kind == "parallel" else with_options(one, "--cpus", "1")
    start("ada", *one["command"])

    def new():
        return [job for id, job in listed().items() if id not in before]

    if kind == "parallel":
        until(lambda: (PROJECT / "cut.log").exists() and (PROJECT / "cut.log").read_text().count("\n") > 2)
    elif kind == "checkpoint":
        until(lambda: has_checkpoint(TOP / "ada"))
    elif one["command"][0] == "exec":
        until(lambda: b"sleep\0" + b"2\0" in map(command_line, Path("/proc").glob("[0-9]*")))
    else:
        until(lambda: any(job["sealed"] >= 2 for job in new()))
    cut_power()
    if one["command"][0] != "run":
        return one | {"job": None}
    (found,) = new()
    assert found["sealed"] < found["chunks"], "the job has ended too soon"
    return one | {"job": found["job"], "sealed": found["sealed"]}


def command_line(process):
    try:
        return (process / "cmdline").read_bytes()
    except OSError:
        return b""


def detached(kind, user, *options):
    one = with_options(job(kind, f"left-{kind}", pause=1), "--detach", *options)
    return one | {"job": run(user, *one["command"]).decode().strip()}


def paired():
    """Pairs Bob with Carol, and leaves a job to her."""
    first = start("bob", "pair", "--json")
    code = json.loads(first.stderr.readline())["code"]
    run("carol", "pair", code)
    assert first.wait() == 0
    address = "127.0.0.1:7001"
    start("carol", "join", "--cpus", "1", "--listen", address, stderr=subprocess.DEVNULL)
    one = detached("wasm", "bob", "--cpus", "0", "--peer", address)
    return one | {"swarm": values(run("bob", "swarm", "show", "--json"))[0]}


def set_up(essaim):
    network = "ip link set lo up; ip link add lan type veth peer name other; ip address add 192.0.2.2/24 dev lan"
    network += "; ip link set lan up; ip link set other up; ip route add default dev lan"
    subprocess.run(f"mount -t tmpfs none /mnt; hostname sample; {network}", shell=True, check=True)
    for machine in ["ada", "a", "bob", "carol", "whole"]:
        for folder in ["project", "run", "scratch", "tmp"]:
            (TOP / machine / folder).mkdir(mode=0o700, parents=True)
        shutil.copy(HERE / "sample.wat", TOP / machine / "project")
    (PROJECT / "greeting").write_text("hello\n")
    (TOP / "ada/.config/essaim").mkdir(parents=True)
    (TOP / "ada/.config/essaim/essaim.toml").write_text(SETTINGS)
    (TOP / "bin").mkdir()
    (TOP / "bin/essaim").symlink_to(essaim)
    for path in [TOP / "bin/ssh", TOP / "ssh"]:
        path.write_text(SSH)
        path.chmod(0o755)
    subprocess.run(f"cc -DCENTURY={CENTURY} -shared -fPIC -xc -o /mnt/bin/clock.so -".split(), input=CLOCK.encode(), check=True)


def main(release, essaim):
    assert os.getpid() == 1, "see the top of this file"
    set_up(Path(essaim).resolve())
    kinds = ["wasm", "native", "as-here", "step", "step-as-here", "parallel"]
    expected = {"ended": [ended(kind) for kind in kinds]}
    expected["interrupted"] = [interrupted(kind) for kind in [*kinds, "checkpoint"]]
    expected["paired"] = paired()
    expected["detached"] = [detached(kind, "ada", "-S", "a") for kind in kinds]
    ids = [one["job"] for one in expected["detached"]]
    until(lambda: all(job.get("done") == job["chunks"] for id, job in listed().items() if id.startswith(tuple(ids))))
    expected["detached"].append(detached("checkpoint", "ada", "-S", "a"))
    until(lambda: has_checkpoint(TOP / "a"))
    cut_power()
    assert has_checkpoint(TOP / "ada") and has_checkpoint(TOP / "a")
    (TOP / "expected.json").write_text(json.dumps(expected))

    def entry(info):
        info.uname = info.gname = ""
        return None if UNSAVED & set(Path(info.name).parts) else info

    (HERE / release).mkdir(exist_ok=True)
    with tarfile.open(HERE / release / "machines.tar.gz", "w:gz") as archive:
        for name in ["ada", "a", "bob", "carol", "ssh", "expected.json"]:
            archive.add(TOP / name, name, filter=entry)


if __name__ == "__main__":
    main(*sys.argv[1:])
