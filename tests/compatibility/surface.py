"""Compares what programs can use of essaim with the records of the releases.

    python3 surface.py check ESSAIM                       fails if a recorded fact does not hold any more
    python3 surface.py record RELEASE ESSAIM CHECKOUT PART...   writes RELEASE/PART.txt beside this script

A record has one fact per line. New facts are welcome, so a fact that an addition would break names the whole list, as in
"has only". The part `rust` needs cargo-public-api, and the part `python` needs tqdm.
"""

import collections
import inspect
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import urllib.request
from pathlib import Path

from user import GUESTS, ROOT, User, values

HERE = Path(__file__).parent
# Crates whose items programs use: the library, the types that it shares, and the guest kit.
CRATES = ["essaim", "essaim-jobs", "essaim-guest"]
# rustdoc names these types by a private module, which no program can name. The records have their first places.
MOVED = {
    "essaim_wasi::data::DataFile": "essaim_worker::sandbox::data::DataFile",
    "essaim_wasi::limits::StopFlag": "essaim_worker::limits::StopFlag",
    "essaim_wasi::spec::JobSpec": "essaim_worker::sandbox::JobSpec",
    "essaim::node::lending::hours::Moment": "essaim::node::hours::Moment",
    "coordinator_free::io::Checks": "coordinator_free::verification::Checks",
}


def options(user, _, verb=()):
    """Yields the verbs, and their options and arguments."""
    text = user.run(*verb, "--help").stdout.decode()
    name = " ".join(["essaim", *verb])
    yield name
    for block in re.split(r"\n(?= {2,6}[-<\[])", text)[1:]:
        head = block.split("\n")[0].strip().split("  ")[0]
        if not (names := re.findall(r"(?<![\w-])--?[\w-]+", head)):
            continue
        value = "" if "<" not in head else " [VALUE]" if "[" in head else " VALUE"
        yield from (f"{name} {option}{value}" for option in names if option not in ["-h", "--help"])
        yield from (f"{name} {names[-1]}={one}" for one in re.findall(r"^ +- ([\w-]+)(?::|$)", block, re.M))
        yield from (f"{name} {names[-1]} from ${one}" for one in re.findall(r"\[env:\s+(\w+)", block))
    listed = re.findall(r"^Commands[ a-z]*:\n(.*?\n)\n", text, re.M | re.S)
    for sub in re.findall(r"^  ([a-z]+)", "".join(listed), re.M):
        if sub != "help":
            yield from options(user, _, (*verb, sub))


def is_hidden_option(user, fact, present):
    """True if a fact is about an option that works, although the help does not list it."""
    words = fact.split()[1:]
    if "from" in words:
        # The verb accepts an option of `essaim` itself, which is read from the variable.
        option, variable = fact.split(" from ")
        return f"essaim {words[-3]} from {variable}" in present and is_hidden_option(user, f"{option} VALUE", present)
    ran = user.run(*[word for word in words if word != "VALUE"], "--help")
    return b"a value is required" in ran.stderr if "VALUE" in words else ran.returncode == 0


def defaults(user, _):
    """Yields the default values of the settings."""
    table = ""
    for line in user.run("config").stdout.decode().splitlines():
        table = line + " " if line.startswith("[") else table
        if line.endswith(" # the default"):
            yield table + line.removesuffix(" # the default")


def shape(value, path=""):
    """Yields the fields of a JSON value with their types. Identifiers of peers are no field names."""
    if isinstance(value, dict):
        for name, inner in value.items():
            yield from shape(inner, f"{path}.{re.sub('[0-9a-f]{64}', 'ID', name)}")
    elif isinstance(value, list):
        yield f"{path} list"
        for inner in value:
            yield from shape(inner, f"{path}[]")
    elif value is None:
        yield f"{path} present"
    else:
        yield f"{path} present"
        yield f"{path} {'bool' if isinstance(value, bool) else 'text' if isinstance(value, str) else 'number'}"


def results(user, _):
    """Yields the exit statuses and the JSON fields of commands. Only events that always occur are named."""

    def run(label, *words, events=(), lines=False):
        ran = user.run(*words)
        yield f"{label}: status {ran.returncode}"
        for event in values(ran.stderr):
            yield from (f"{label}: event {event['event']} {field}" for field in shape(event) if event["event"] in events)
        for line in values(ran.stdout) if lines else []:
            yield from (f"{label}: line {field}" for field in shape(line))

    echo, picky = GUESTS / "echo.wat", GUESTS / "picky.wat"
    yield from run("run", "run", echo, ":::", "a", "b", events=["submitted", "done"])
    yield from run("dry run", "run", "--dry-run", echo, ":::", "a", events=["dry-run"])
    yield from run("failed run", "run", picky, ":::", "x", events=["error"])
    yield from run("explain", "explain", values(user.run("jobs").stdout)[0]["job"], lines=True)
    failing = ["run", "--halt", "never", "--no-reduce", picky, ":::", "a", "x"]
    yield from run("run with failures", *failing, events=["given-up", "error"])
    yield from run("wrong use", "run", "--no-such-option")
    yield from run("no program", "run", "missing.wasm", ":::", "a", events=["error"])
    yield from run("wall time", "run", "--wall", "1s", picky, ":::", "z", events=["error"])
    yield from run("no such job", "results", "0123456789", events=["error"])
    process, wait_for = user.start("run", "--no-reduce", picky, ":::", "z", "zz")
    job = wait_for("submitted")["job"]
    process.send_signal(signal.SIGTERM)
    yield f"terminated run: status {process.wait()}"
    yield from run("jobs", "jobs", lines=True)
    yield from run("incomplete results", "results", job, events=["error"])
    yield from run("cancel", "cancel", job, events=["cancelled"])
    yield from run("install", "install", echo, events=["installed"])
    yield from run("programs", "programs", lines=True)
    yield from run("swarm show", "swarm", "show", lines=True)
    yield from (fact for fact in run("doctor", "doctor", lines=True) if "status" not in fact and ".hint" not in fact)
    process, wait_for = user.start("join", "--home", "worker", "--cpus", "1")
    joined = wait_for("joined")
    yield from (f"join: event joined {field}" for field in shape(joined))
    yield from run("peers", "peers", "--within", "60s", "--peer", joined["addresses"][0], lines=True)
    for verb in ["status", "pause", "resume", "finish"]:
        yield from run(verb, verb, "--home", "worker", lines=verb == "status")
    yield from (f"join: event left {field}" for field in shape(wait_for("left")))
    yield f"join: status {process.wait()}"


def http(user, _):
    """Yields the routes, parameters and schemas in the OpenAPI file."""

    def facts(value, path):
        if isinstance(value, dict):
            is_schema = not path.endswith(" properties")
            for name, inner in value.items():
                if not (is_schema and name in ["description", "summary", "example", "examples", "tags"]):
                    yield from facts(inner, f"{path} {name}")
        elif isinstance(value, list):
            for inner in value:
                yield from facts(inner, f"{path} {inner.get('name', '-')}" if isinstance(inner, dict) else path)
        else:
            yield f"{path} {value}"

    url, token = user.start("serve", "--home", "server", "--cpus", "0")[1]("page")["url"].split("/#token=")
    request = urllib.request.Request(f"{url}/api/openapi.json", headers={"Authorization": f"Bearer {token}"})
    api = json.load(urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request))
    for name, part in [*api["paths"].items(), *api["components"]["schemas"].items()]:
        yield from facts(part, name)
    requests = json.dumps([route.get("requestBody") for path in api["paths"].values() for route in path.values()])
    for name in re.findall(r"schemas/(\w+)", requests):
        yield f"{name} requires only {sorted(api['components']['schemas'][name].get('required', []))}"


def python(_, checkout):
    """Yields the names and the parameters of the Python package."""

    def facts(name, item):
        yield name
        if inspect.isclass(item):
            yield from (f"{name} is a {base.__name__}" for base in item.__mro__[1:] if base.__name__[0] != "_")
            own = [base for base in item.__mro__ if base.__module__.startswith("essaim")]
            members = {member for base in own for member in [*vars(base), *vars(base).get("__annotations__", {})]}
            for member in members:
                if member[0] != "_" or re.fullmatch("__(init|len|await|a?(iter|next|enter|exit))__", member):
                    yield from facts(f"{name}.{member}", getattr(item, member, None))
        elif inspect.isfunction(item):
            parameters = inspect.signature(item).parameters.values()
            yield f"{name} requires only {[one.name for one in parameters if one.default is one.empty]}"
            for place, one in enumerate(parameters):
                default = "" if one.default is one.empty else "=" + re.sub(" at 0x[0-9a-f]+", "", repr(one.default))
                yield f"{name}({'keyword' if one.kind == one.KEYWORD_ONLY else place}: {one.name}{default})"

    sys.path.insert(0, str(checkout / "python"))
    import essaim

    for name in [*essaim.__all__, "open"]:
        yield from facts(name, getattr(essaim, name))


def rust(user, checkout):
    """Yields the public items of the Rust crates."""
    # Only rustdoc gets the variable that allows JSON. It would make cargo compile the dependencies again.
    rustdoc = user.folder / "rustdoc"
    rustdoc.write_text('#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec rustdoc "$@"\n')
    rustdoc.chmod(0o755)
    document = ["cargo", "doc", "--quiet", "--locked", "--workspace", "--no-deps", "--lib"]
    flags = "-Zunstable-options --output-format=json --document-hidden-items"
    env = os.environ | {"RUSTDOC": str(rustdoc), "RUSTDOCFLAGS": flags}
    subprocess.run(document, cwd=checkout, env=env, check=True)
    for crate in CRATES:
        file = checkout / env.get("CARGO_TARGET_DIR", "target") / "doc" / f"{crate.replace('-', '_')}.json"
        command = ["cargo", "public-api", "--rustdoc-json", file, "--omit", "blanket-impls,auto-derived-impls"]
        text = subprocess.check_output(command, cwd=checkout, text=True)
        for now, recorded in MOVED.items():
            text = text.replace(now, recorded)
        items = text.splitlines()
        # Of the automatic traits, programs rely on `Send` and `Sync`.
        yield from (item for item in items if not re.search(r"^impl.* (!|core::(panic|marker::(Freeze|Un)))", item))
        # A program can build a struct from its fields, and match all variants of an enum.
        parts = collections.defaultdict(list)
        for item in items:
            if part := re.match(r"pub ([\w:]+)::(\w+)(: |\(|$)", item):
                parts[part[1]].append(part[2])
        open_types = re.findall(r"non_exhaustive.* pub \w+ ([\w:]+)", "\n".join(items))
        yield from (f"{name} has only {', '.join(all)}" for name, all in parts.items() if name not in open_types)


PARTS = {part.__name__: part for part in [options, defaults, results, http, python, rust]}


def check(essaim, *parts):
    broken = 0
    for name in parts or PARTS:
        with tempfile.TemporaryDirectory() as folder, User(essaim, folder) as user:
            present = set(PARTS[name](user, ROOT))
            records = sorted(HERE.glob(f"*/{name}.txt"))
            assert records, f"no release has a record of {name}"
            for record in records:
                facts = record.read_text().splitlines()
                gone = [fact for fact in facts if fact not in present]
                gone = [fact for fact in gone if not (name == "options" and is_hidden_option(user, fact, present))]
                print(
                    f"{record.relative_to(HERE)}: {len(facts) - len(gone)} of {len(facts)} facts hold", *gone, sep="\n  gone: "
                )
                broken += len(gone)
    sys.exit("programs that use a release would break; see docs/compatibility.md" if broken else 0)


def record(release, essaim, checkout, *parts):
    (HERE / release).mkdir(exist_ok=True)
    for name in parts:
        with tempfile.TemporaryDirectory() as folder, User(essaim, folder) as user:
            facts = sorted(set(PARTS[name](user, Path(checkout).resolve())))
        (HERE / release / f"{name}.txt").write_text("".join(f"{fact}\n" for fact in facts))


if __name__ == "__main__":
    {"check": check, "record": record}[sys.argv[1]](*sys.argv[2:])
