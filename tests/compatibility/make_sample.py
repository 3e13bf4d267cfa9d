"""Lets a release store all that a user can have, and packs it into `RELEASE/home.tar.gz` beside this script.

    python3 make_sample.py RELEASE ESSAIM CHECKOUT

ESSAIM is the release's command, and CHECKOUT its source. If the release has a Python package, this
Python needs its dependencies, and the package its interpreter. The keys in the archive protect nothing.

The archive has the user's data and settings, a program that was built with the release's guest kit, and `expected.json` with
what the release itself reports and prints.
"""

import json
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

from user import GUESTS, User, until, values

HERE = Path(__file__).parent
TEXT = b"".join(b"line %d of the sample\n" % number for number in range(640))
SETTINGS = 'disk = "1GiB"\n\n[run]\nretries = 0\n\n[join]\ncpus = 1\n'
MAP = """
import os, essaim
job = essaim.Swarm(cpus=1, home="python").map(abs, range(12), chunksize=1)
next(job)
print(job.id, flush=True)
os._exit(0)
"""


def event(ran, name):
    return next(event for event in values(ran.stderr) if event["event"] == name)


def ended(user, *words):
    """Runs a job to its end."""
    ran = user.run("run", *words)
    return {"job": event(ran, "submitted")["job"], "status": ran.returncode, "output": list(ran.stdout)}


def killed(user, *words, input=b""):
    """Kills the command of a job half-way. Another home runs the job to its end."""
    whole = user.run("run", "--home", "whole", *words, input=input)
    assert whole.returncode == 0, whole.stderr
    process, wait_for = user.start("run", "--cpus", "1", *words, input=input)
    job = wait_for("submitted")["job"]

    def listed():
        return next(one for one in values(user.run("jobs").stdout) if one["job"] == job)

    until(lambda: listed()["sealed"] >= 4)
    process.kill()
    process.wait()
    assert listed()["sealed"] < listed()["chunks"], "the job has ended too soon"
    return {"job": job, "sealed": listed()["sealed"], "chunks": listed()["chunks"], "output": list(whole.stdout)}


def banned(user):
    """Lets a worker lie: its copy of a data file is changed after it has been verified. Returns the worker's identifier."""
    (user.folder / "truth").write_bytes(b"right" * 10_000)
    workers = [user.start("join", "--home", f"worker{n}")[1]("joined") for n in range(3)]
    job = ["run", "--cpus", "0", "--no-cache", "--data", "truth", "--copies"]
    peers = [word for worker in workers for word in ["--peer", worker["addresses"][0]]]
    assert user.run(*job, "3", *peers, "cat.wat", ":::", "truth").returncode == 0
    for copy in (user.folder / "worker0/blobs-2").rglob("*"):
        if copy.is_file() and (at := copy.read_bytes().find(b"right" * 10_000)) >= 0:
            with copy.open("r+b") as file:
                file.seek(at)
                file.write(b"wrong")
    until(lambda: b'"banned"' in user.run(*job, "2", *peers, "cat.wat", ":::", *["truth"] * 30).stderr)
    user.close()
    return workers[0]["peer"]


def journal(user, checkout):
    """Abandons a map of the Python package. Returns its identifier. Its job is too large for the archive."""
    settings = user.folder / "python.toml"
    settings.write_text('listen = ["127.0.0.1:0"]\nno-mdns = true\n')
    env = user.env | {"ESSAIM": str(user.essaim), "ESSAIM_CONFIG": str(settings), "PYTHONPATH": str(checkout / "python")}
    map = subprocess.check_output([sys.executable, "-c", MAP], env=env, cwd=user.folder, text=True).strip()
    shutil.copy(user.folder / "cache/essaim/python/maps" / map, user.folder / "journal")
    return map


def build_wordcount(checkout, to):
    flags = f"--remap-path-prefix={os.environ.get('CARGO_HOME', Path.home() / '.cargo')}=cargo -Cstrip=symbols"
    build = ["cargo", "build", "--quiet", "--locked", "--release", "-p", "wordcount", "--target", "wasm32-wasip1"]
    subprocess.run([*build, "--target-dir", "target/guest"], cwd=checkout, env=os.environ | {"RUSTFLAGS": flags}, check=True)
    shutil.copy(checkout / "target/guest/wasm32-wasip1/release/wordcount.wasm", to)


def fill(user, checkout):
    """Fills the user's folder, and returns what a later release must find there."""
    for guest in [HERE / "sample.wat", *(GUESTS / f"{name}.wat" for name in ["cat", "echo", "picky"])]:
        shutil.copy(guest, user.folder)
    build_wordcount(checkout, user.folder)
    settings = user.folder / "config/essaim/essaim.toml"
    settings.parent.mkdir(parents=True)
    has_sandbox = b"--sandbox" in user.run("join", "--help").stdout
    settings.write_text(SETTINGS + ('sandbox = "process"\n' if has_sandbox else ""))
    expected = {"banned": banned(user)}
    expected["ended"] = [
        ended(user, "echo.wat", ":::", "a", "b", "c"),
        ended(user, "--halt", "never", "--no-reduce", "picky.wat", ":::", "a", "x", "b"),
    ]
    lists = [":::", *"abcd", ":::", *"1234"]
    expected["unfinished"] = [
        killed(user, "--no-reduce", "sample.wat", "--", "<{}>", "{2}{.}", *lists),
        killed(user, "--lines", "20", "sample.wat", input=TEXT),
    ]
    if b"--native" in user.run("run", "--help").stdout:
        # Jobs with manifest 8. The programs of root run as another user.
        user.folder.chmod(0o1777)
        long_values = [f"{number:300}" for number in range(60)]
        expected["with abilities"] = [
            killed(user, "--no-reduce", "sample.wat", "--", "{}", ":::", *long_values),
            killed(user, "--native", "sh", "--", "-c", "sleep 0.5; echo $1", "sh", "{}", ":::", *"abcdefghijkl"),
        ]
    if user.run("install", "echo.wat").returncode == 0:
        expected["installed"] = "echo"
    if (key := user.run("swarm", "new", "lab")).returncode == 0:
        (user.folder / "data/essaim/default.swarm").write_bytes(key.stdout)
        expected["swarm"] = values(user.run("swarm", "show", "--swarm", "data/essaim/default.swarm").stdout)[0]
    if (checkout / "python").is_dir():
        expected["map"] = journal(user, checkout)
    expected["node"] = user.start("join")[1]("joined")["peer"]
    return expected


def main(release, essaim, checkout):
    def entry(info):
        info.uname = info.gname = ""
        return None if {"compiled", "control"} & set(Path(info.name).parts) else info

    with tempfile.TemporaryDirectory(prefix="sample") as folder:
        with User(essaim, folder) as user:
            Path(folder, "expected.json").write_text(json.dumps(fill(user, Path(checkout).resolve())))
        (HERE / release).mkdir(exist_ok=True)
        with tarfile.open(HERE / release / "home.tar.gz", "w:gz") as archive:
            for name in ["data", "config", "journal", "wordcount.wasm", "expected.json"]:
                if Path(folder, name).exists():
                    archive.add(Path(folder, name), name, filter=entry)


if __name__ == "__main__":
    main(*sys.argv[1:])
