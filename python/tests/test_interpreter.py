"""The plain interpreter: its modules, its stack, its memory, and its use as a command."""

import dataclasses
import functools
import hashlib
import importlib
import json
import subprocess
import sys

import pytest

from essaim import Swarm, SwarmError
from essaim._connection import command
from essaim._interpreters import PLAIN

# Modules that Python 3.13 has removed, and that the interpreter keeps.
REMOVED = "aifc audioop cgi cgitb chunk crypt imghdr mailcap nntplib pipes sndhdr sunau telnetlib uu xdrlib".split()
# Public modules that need processes, users, a terminal, a screen, OpenSSL, or another operating system.
ABSENT = """ctypes curses ensurepip fcntl grp idlelib mmap msvcrt nt pty pwd pydoc_data readline resource ssl syslog
termios tkinter tty turtle turtledemo venv winreg winsound""".split()


def failing_imports(names):
    failing = []
    for name in names:
        try:
            importlib.import_module(name)
        except ImportError:
            failing.append(name)
    return failing


def test_the_version_is_the_declared_one(swarm):
    assert swarm.submit(lambda: tuple(sys.version_info[:2])).result() == PLAIN.version


def test_the_standard_library_is_complete(swarm):
    names = swarm.submit(lambda: sorted(sys.stdlib_module_names)).result()
    public = [name for name in names if not name.startswith("_") and name not in ["antigravity", "this"]]
    accelerators = "_asyncio _csv _datetime _decimal _elementtree _heapq _json _pickle _statistics _zoneinfo".split()
    assert set(swarm.submit(failing_imports, public + accelerators + REMOVED).result()) == set(ABSENT)


def test_removed_modules_in_c_work(swarm):
    def use():
        audioop, crypt = map(importlib.import_module, ["audioop", "crypt"])
        return audioop.max(b"\x01\x00\x00\x01", 2), crypt.crypt("Hello world!", "$5$saltstring")

    # The hash is that of a native Python 3.11.
    assert swarm.submit(use).result() == (256, "$5$saltstring$5B8vYYiY.CVt1RlTTf8KbXBH3hsxY/GNooZaBBGWEc5")


@pytest.mark.parametrize("name", ["zlib", "gzip", "bz2", "lzma"])
def test_compressed_data_fits_the_hosts(swarm, name):
    def again(packed):
        module = importlib.import_module(name)
        return module.compress(module.decompress(packed) * 2)

    module, text = importlib.import_module(name), json.dumps(list(range(20_000))).encode()
    assert module.decompress(swarm.submit(again, module.compress(text)).result()) == text * 2


def test_hashes_equal_the_hosts(swarm):
    def digests(names):
        return [hashlib.new(name, b"bee" * 1_000).digest() for name in names]

    names = sorted(name for name in hashlib.algorithms_guaranteed if not name.startswith("shake"))
    assert swarm.submit(digests, names).result() == digests(names)


def test_sqlite_has_files_and_extensions(swarm):
    def query():
        import sqlite3

        with sqlite3.connect("/tmp/notes.db") as database:
            database.execute("create virtual table notes using fts5(text)")
            database.execute("create virtual table places using rtree(id, west, east)")
            database.executemany("insert into notes values (?)", [("honey bee",), ("wasp",)])
        database.close()
        return sqlite3.connect("/tmp/notes.db").execute("select text, sqrt(9), '[7]' ->> 0 from notes('bee')").fetchall()

    assert swarm.options(discard=True).submit(query).result() == [("honey bee", 3.0, 7)]


@pytest.mark.parametrize("way", ["cache", "sort", "attribute", "repr", "json", "pickle", "compile"])
def test_endless_recursion_through_c_is_an_exception(swarm, way):
    def recurse():
        import pickle

        class Endless:
            def __getattr__(self, name):
                return getattr(self, name)

        nested = functools.reduce(lambda inner, _: [inner], range(100_000), [])
        ways = {
            "cache": functools.cache(lambda: ways["cache"]()),
            "sort": lambda _=None: sorted([1, 2], key=ways["sort"]),
            "attribute": lambda: Endless().name,
            "repr": lambda: repr(nested),
            "json": lambda: json.loads("[" * 100_000),
            "pickle": lambda: pickle.dumps(nested),
            "compile": lambda: compile("a" + ".a" * 100_000, "", "eval"),
        }
        sys.setrecursionlimit(1_000_000)
        try:
            ways[way]()
        finally:
            sys.setrecursionlimit(1_000)

    with pytest.raises(RecursionError):
        swarm.submit(recurse).result()


def test_recursion_through_c_reaches_the_depth_of_ordinary_programs(swarm):
    def depth(levels):
        count = functools.cache(lambda level: level and count(level - 1) + 1)
        return count(levels)

    assert swarm.submit(depth, 900).result() == 900


def test_a_call_can_use_most_of_its_memory(swarm):
    def allocate():
        return [len(bytearray(mebibytes << 20)) >> 20 for mebibytes in [100, 200, 400]]

    assert swarm.options(memory="512MiB").submit(allocate).result() == [100, 200, 400]


def test_the_file_alone_runs_a_script(tmp_path):
    script = tmp_path / "script.py"
    script.write_text("import json, sys\nprint(json.dumps(sys.argv[1:]), flush=True)\njson.loads(sys.argv[1])\n")
    run = [command(), "run", "--no-mdns", "--python", PLAIN.locate()[0], script, "--", "{}", ":::"]
    assert subprocess.run([*run, "7"], capture_output=True, text=True).stdout == '["7"]\n'
    failure = subprocess.run([*run, "seven"], capture_output=True, text=True)
    assert failure.returncode == 1 and "json/decoder.py" in failure.stderr and "JSONDecodeError" in failure.stderr


def test_another_build_has_another_hash(tmp_path):
    other = tmp_path / "python.wasm"
    other.write_bytes(PLAIN.locate()[0].read_bytes() + b"\0\1\0")
    assert dataclasses.replace(PLAIN, locate=lambda: (other, {})).content_hash() != PLAIN.content_hash()


def test_a_package_finds_its_own_files(swarm):
    def read():
        from pathlib import Path

        Path("/tmp/hive").mkdir()
        Path("/tmp/hive/note.txt").write_text("honey")
        Path("/tmp/hive/__init__.py").write_text("import importlib.resources as r; note = (r.files() / 'note.txt').read_text()")
        sys.path.append("/tmp")
        return importlib.import_module("hive").note

    assert swarm.options(discard=True).submit(read).result() == "honey"


def test_a_swarm_without_its_interpreter_names_the_line_that_installs_it(tmp_path, monkeypatch):
    monkeypatch.setattr("essaim._interpreters.__file__", str(tmp_path / "_interpreters.py"))
    with pytest.raises(SwarmError, match="plain Python.*\n  hint: .*pip install ./python/sandbox$"):
        Swarm(python="plain", cpus=1)
