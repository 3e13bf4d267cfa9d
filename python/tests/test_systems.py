"""Differences between Linux, macOS and Windows, and what must not differ."""

import glob
import hashlib
import json
import os
import sys
import unicodedata
from os.path import isdir, join
from pathlib import Path

import pytest
from conftest import CTRL_C, IS_WINDOWS, interrupt, windows

from essaim import BadResult, BrokenSwarm, Swarm, SwarmError, _files, _modules, _notices, _outputs, _results, _system
from essaim._connection import command
from essaim._decode import Decoder
from essaim._guest import sections
from essaim._guest.windows import to_guest, to_host
from essaim._journal import Journal, abandoned

not_linux = pytest.mark.skipif(sys.platform == "linux", reason="optional: only for Windows and macOS")


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    (tmp_path / "out").mkdir()
    monkeypatch.chdir(tmp_path)
    return tmp_path


def save(*names):
    """Saves the output of a peer that has written each name into a file of that name in the folder `out`."""
    root = os.path.abspath("out")
    files = [[f"{_system.guest_path(root)}/{name}", None, at] for at, name in enumerate(names)]
    parts = [json.dumps({"files": files}).encode(), *(name.encode() for name in names)]
    _outputs.save(b"".join([*parts, sections.trailer(parts)]), [root], "peer", set())


@pytest.mark.parametrize(
    ("host", "guest"),
    [(r"C:\a\b", "/C:/a/b"), ("C:\\", "/C:/"), (r"\\server\share\a", "/UNC:/server/share/a"), (r"..\a", "../a")],
)
def test_a_path_of_windows_has_one_form_in_the_sandbox(host, guest):
    assert (to_guest(host), to_guest(guest), to_host(guest)) == (guest, guest, host)
    assert to_guest(r"\\?\c:\a") == to_guest("c:/a") == "/C:/a" and to_guest(r"\\?\UNC\s\a") == "/UNC:/s/a"


@windows
@pytest.mark.parametrize(
    "name", ["CON", "nul.txt", "aux .tar.gz", "lpt²", "conout$", "COM1/a", "a:b", r"..\x", "C:", "a.", "a ", "a?", "a\n"]
)
def test_an_output_reaches_no_device_stream_or_other_folder(name):
    with pytest.raises(SwarmError, match="Windows.*\n  hint: .*another name"):
        save("first", name)
    assert list(Path().rglob("*")) == [Path("out")]


def test_usual_names_are_saved_also_twice():
    names = ["CONE", "a.CON", "COM10", ".a", "a b", "é~1", "sub/a", "sub/b"]
    save(*names)
    save(*names)
    assert [Path("out", name).read_bytes().decode() for name in names] == names
    with pytest.raises(BadResult):
        save("../x")


@pytest.mark.parametrize("batches", [[["a", "A"]], [["a"], ["A"]], [["a/x"], ["A/y"]], [["b"], ["b", "a", "A"]]])
def test_names_that_differ_in_letter_case_do_not_overwrite_each_other(batches):
    if not os.path.exists("OUT"):
        pytest.skip("optional: only for a disk that ignores letter case")
    with pytest.raises(SwarmError, match="hint: .*letter case"):
        for names in batches:
            save(*names)
    assert Path("out", first := next(name for name in sum(batches, []) if name[0] == "a")).read_text() == first


@windows
def test_options_name_no_device_and_no_data_with_backslashes():
    for options in [{"outputs": "nul"}, {"files": "out/a:b"}, {"data": {r"a\b": b""}}]:
        with pytest.raises(ValueError, match="the option"):
            Swarm(**options)


@windows
@pytest.mark.parametrize("path", ["//server/share/a", "/UNC:/server/share/a", r"/\server\share\a", r"\??\UNC\server\a", "CON"])
def test_a_note_of_a_peer_leads_to_no_server_and_no_device(path, monkeypatch, recwarn):
    looks = []
    with monkeypatch.context() as patch:
        for module, name in [(os, "scandir"), (os.path, "exists"), (os.path, "isdir")]:
            patch.setattr(module, name, looks.append)
        list(_notices.Notices().show({"notes": dict.fromkeys(_notices._PATHS, {path: [0]})}, (), print))
    assert [one for one in looks if "share" in one or one.endswith("CON") or one.startswith(("\\\\", "\\?"))] == []


@windows
def test_the_name_of_a_time_zone_leads_to_no_device():
    decoder = Decoder(0, [], print, set)
    assert decoder.decode(["datetime", "2020-01-01", "Europe/Paris", 0]).tzname() == "CET"
    with pytest.raises(ValueError, match="name of a time zone"):
        decoder.decode(["datetime", "2020-01-01", "Europe/NUL", 0])


def test_the_cache_is_that_of_the_command(folder, monkeypatch):
    for name in ["HOME", "LOCALAPPDATA", "XDG_CACHE_HOME"]:
        monkeypatch.setenv(name, str(folder / name))
    assert _system.cache_folder() == folder / "XDG_CACHE_HOME/essaim"
    monkeypatch.setenv("XDG_CACHE_HOME", "relative")
    assert _system.cache_folder() == folder / ("LOCALAPPDATA/essaim/cache" if IS_WINDOWS else "HOME/.cache/essaim")


def test_the_command_is_not_taken_from_the_working_folder(folder, monkeypatch):
    for name in [".", "out"]:
        Path(name, _system.COMMAND).touch(0o700)
    monkeypatch.delenv("ESSAIM", raising=False)
    monkeypatch.setenv("PATH", str(folder / "out"))
    assert Path(command()).resolve().parent != folder


def test_a_file_of_the_cache_is_written_once_and_as_it_is(folder):
    for content in [b"\n\x1a\r\n", b"other"]:
        _files.write(folder / "out/file", content)
    assert [file.read_bytes() for file in Path("out").iterdir()] == [b"\n\x1a\r\n"]


def test_only_folders_that_nobody_uses_are_deleted(folder, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(folder))
    used, left = _files.Store(), _files.Store()
    kept = used.add(b"kept")
    left.close(keep=True)
    for store in [used, left]:
        os.utime(store.folder, (1e9, 1e9))
    _files.delete_abandoned(used.folder.parent)
    assert os.path.exists(kept.path) and not left.folder.exists()
    used.close(keep=False)
    assert not used.folder.exists()


def test_a_journal_is_locked_until_it_is_closed(folder, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(folder))
    journal = Journal.create("map", {"id": "é"})
    assert abandoned() == []
    with pytest.raises(SwarmError, match="another Swarm"):
        Journal.open("map")
    journal.close()
    assert abandoned() == [{"id": "é"}]
    Journal.open("map").delete()
    assert not any(_files.folder("maps").iterdir())


def test_outputs_on_the_disk_are_read_while_others_arrive(monkeypatch):
    monkeypatch.setattr(_results, "_MEMORY_BYTES", 0)
    results, outputs = _results.Results(None, is_stream=False), [b"\r\n\x1a", b"\n", b"last"]
    for at, output in enumerate(outputs):
        results.add(range(at, at + 1), output, "peer")
        assert [results._output(part) for part in reversed(results.parts())] == outputs[at::-1]


def test_a_package_has_the_same_archive_on_all_systems(folder, monkeypatch):
    for name in ["jar/__init__.py", "jar/Z.py", "jar/a/b/c.py", "jar-1.dist-info/METADATA"]:
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).touch()
    monkeypatch.syspath_prepend(folder)
    assert hashlib.sha256(_modules.archive(_modules.package_files(["jar"]))).hexdigest()[:16] == "0b0b6cbe95cc3de7"


@pytest.mark.filterwarnings("ignore::essaim.DifferenceWarning")
def test_functions_of_the_system_become_those_of_the_sandbox(swarm, path=os.path, getcwd=os.getcwd):
    def call():
        return join("a", "b"), path.sep, isdir("/tmp"), isdir("/proc"), getcwd(), unicodedata.name("a")

    assert swarm.submit(call).result() == ("a/b", "/", True, False, "/", "LATIN SMALL LETTER A")
    assert list(swarm.map(join, "a", "b")) == ["a/b"]


@pytest.mark.parametrize("allow_pickle", [False, True])
def test_paths_travel_both_ways(swarm, folder, allow_pickle):
    future = swarm.options(allow_pickle=allow_pickle).submit(lambda *paths: [one / "c" for one in paths], folder, Path("a/b"))
    assert future.result() == [folder / "c", Path("a/b/c")]
    assert swarm.submit(lambda path: path.parts, Path("a/b")).result() == ("a", "b")


@pytest.mark.filterwarnings("error::essaim.DifferenceWarning")
def test_calls_use_the_texts_that_this_system_has_for_paths(swarm, folder):
    def copy(source, target):
        os.makedirs(target, exist_ok=True)
        with open(source, "rb") as file:
            Path(target, "draft").write_bytes(file.read())
        os.replace(os.path.join(target, "draft"), f"{target}/{Path(source).stem}.copy")
        return os.path.basename(source), os.path.getsize(source)

    Path("in").mkdir()
    Path("in/é.txt").write_bytes(b"\r\n\n\x1a")
    sources, targets = [*glob.glob("in/*"), str(folder / "in/é.txt")], [str(folder / "new/a"), join("new", "b")]
    assert list(swarm.map(copy, sources, targets, files="in", outputs=f"new{os.sep}")) == [("é.txt", 4)] * 2
    assert [Path(target, "é.copy").read_bytes() for target in targets] == [b"\r\n\n\x1a"] * 2


@pytest.mark.parametrize("wait", ["future.result()", "next(swarm.map(forever, [1], buffersize=1))", "swarm.shutdown()"])
def test_ctrl_c_interrupts_each_wait(script, wait):
    process = script(
        f"{CTRL_C}import essaim, time, traceback\n"
        "def forever(_):\n"
        "    while True: pass\n"
        "def tell_of_the_wait(line):\n"
        "    while True:\n"
        "        stack = traceback.extract_stack(sys._current_frames()[threading.main_thread().ident])\n"
        "        is_waiting = stack[-1].name in ['wait', 'join', '_wait_for_tstate_lock']\n"
        "        if stack[0].lineno == line and stack[-1].filename == threading.__file__ and is_waiting:\n"
        "            return print()\n"
        "        time.sleep(0.01)\n"
        "with essaim.Swarm(cpus=1) as swarm:\n"
        "    future = swarm.submit(forever, 1)\n"
        "    await_ctrl_c()\n"
        "    threading.Thread(target=tell_of_the_wait, args=[sys._getframe().f_lineno + 1], daemon=True).start()\n"
        f"    {wait}\n"
    )
    assert process.stdout.readline(), process.communicate()[1]
    interrupt(process)
    assert "KeyboardInterrupt" in process.communicate(timeout=60)[1]


@not_linux
def test_the_native_interpreter_needs_linux():
    with pytest.raises(ValueError, match="only on Linux\n  hint: "):
        Swarm(python="native")


@not_linux
def test_lending_to_strangers_needs_consent():
    with pytest.raises(BrokenSwarm, match="hint: .*--unconfined"):
        Swarm(cpus=1, node_options=["--lend"])
    Swarm(cpus=1, node_options=["--lend", "--unconfined"]).shutdown()
