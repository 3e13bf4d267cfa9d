"""Compares what programs can use of essaim with the records of the releases.

    python3 surface.py check ESSAIM                       fails if a recorded fact does not hold any more
    python3 surface.py record RELEASE ESSAIM CHECKOUT PART...   writes RELEASE/PART.txt beside this script

A record has one fact per line. New facts are welcome, so a fact that an addition would break names the whole list, as in
"has only". Only what the Rust library adds must be listed, in `added.txt`. The part `rust` needs cargo-public-api,
and the part `python` needs tqdm.
"""

import inspect
import json
import re
import signal
import sys
import tempfile
import urllib.request
from pathlib import Path

from library import Library
from user import GUESTS, ROOT, User, values

HERE = Path(__file__).parent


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
    """Yields the items of the Rust crates that programs may use."""
    yield from Library(checkout, user.folder).promises()


PARTS = {part.__name__: part for part in [options, defaults, results, http, python, rust]}


def check_additions(additions):
    """Compares what the library exports beyond the releases with `added.txt`. Returns the number of differences."""
    listed = set((HERE / "added.txt").read_text().splitlines())
    lines = [f"not listed: {fact}" for fact in sorted(additions - listed)]
    lines += [f"not exported: {fact}" for fact in sorted(listed - additions)]
    print(f"added.txt: {len(additions)} new facts of the library", *lines, sep="\n  ")
    return len(lines)


def check(essaim, *parts):
    broken = 0
    for name in parts or PARTS:
        with tempfile.TemporaryDirectory() as folder, User(essaim, folder) as user:
            library = Library(ROOT, user.folder) if name == "rust" else None
            present = set(library.facts() if library else PARTS[name](user, ROOT))
            records = sorted(HERE.glob(f"*/{name}.txt"))
            assert records, f"no release has a record of {name}"
            for record in records:
                facts = record.read_text().splitlines()
                gone = [fact for fact in facts if (library.unalias(fact) if library else fact) not in present]
                gone = [fact for fact in gone if not (name == "options" and is_hidden_option(user, fact, present))]
                print(
                    f"{record.relative_to(HERE)}: {len(facts) - len(gone)} of {len(facts)} facts hold", *gone, sep="\n  gone: "
                )
                broken += len(gone)
            if library:
                released = [fact for record in records for fact in record.read_text().splitlines()]
                library.compile_uses(released)
                broken += check_additions(library.additions(released))
    sys.exit("the surface has changed; see docs/internals/formats.md" if broken else 0)


def record(release, essaim, checkout, *parts):
    (HERE / release).mkdir(exist_ok=True)
    for name in parts:
        with tempfile.TemporaryDirectory() as folder, User(essaim, folder) as user:
            facts = sorted(set(PARTS[name](user, Path(checkout).resolve())))
        (HERE / release / f"{name}.txt").write_text("".join(f"{fact}\n" for fact in facts))


if __name__ == "__main__":
    {"check": check, "record": record}[sys.argv[1]](*sys.argv[2:])
