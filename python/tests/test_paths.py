"""The options `files` and `outputs`, and what happens to paths that they do not name."""

import concurrent.futures
import errno
import glob
import gzip
import json
import mmap
import os
import re
import shutil
import sqlite3
import sys
import tempfile
import warnings
import zipfile
from os import listdir
from pathlib import Path

import pytest
from conftest import IS_WINDOWS, linux, unix

from essaim import BadResult, CannotSend, DifferenceWarning, Swarm, SwarmError, _files, _outputs, _system
from essaim._guest import sections

pytestmark = pytest.mark.filterwarnings("error::essaim.DifferenceWarning")


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    (tmp_path / "work" / "in" / "empty").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "work")
    Path("in/a.txt").write_text("a")
    Path("in/é b.txt").write_text("b")
    Path("secret").write_text("secret")
    return tmp_path / "work"


def write(path, text="new", mode="w"):
    os.makedirs(os.path.dirname(path) or ".", exist_ok=True)
    with open(path, mode) as file:
        file.write(text)


def tree(root="."):
    return {path.as_posix(): path.is_dir() or path.read_text() for path in Path(root).rglob("*")}


@linux
@pytest.mark.parametrize("disk", ["/dev/shm", "/var/tmp"])
@pytest.mark.parametrize("length", [10, 1 << 20])
def test_a_file_that_is_changed_through_a_mapping_is_sent_again(swarm, disk, length):
    with tempfile.NamedTemporaryFile(dir=disk) as file:
        file.truncate(length)
        os.symlink(file.name, "array")
        with mmap.mmap(file.fileno(), 0) as pages:
            for value in [1, 2, 3]:
                pages[0] = value
                assert swarm.options(files=["array"]).submit(lambda: Path("array").read_bytes()[0]).result() == value


def test_an_index_is_not_saved_as_older_than_its_data(swarm):
    def work():
        for name in ["out/b.bam", "out/z.bam"]:
            write(name, "x" * 20_000_000)
        for name in ["out/a.bai", "out/m.bai", "out/zz.bai"]:
            write(name)

    swarm.options(outputs=["out"]).submit(work).result()
    times = {suffix: [path.stat().st_mtime_ns for path in Path("out").glob(f"*.{suffix}")] for suffix in ["bam", "bai"]}
    assert min(times["bai"]) >= max(times["bam"])


def test_files_appear_at_their_paths(swarm, folder):
    Path("../above").write_text("above")
    named = swarm.options(files=["in", Path("../above")], data={"extra/data": b"data"})
    paths = ["in/a.txt", folder / "in/é b.txt", "../above", "extra/data", "/extra/data"]
    assert list(named.map(lambda path: Path(path).read_text(), paths)) == ["a", "b", "above", "data", "data"]
    assert named.submit(lambda: (os.getcwd(), listdir("in/empty"))).result() == (_system.guest_path(str(folder)), [])
    Path("in/a.txt").write_text("changed")
    assert named.submit(Path("in/a.txt").read_text).result() == "changed"
    with pytest.warns(DifferenceWarning, match="secret"), pytest.raises(FileNotFoundError):
        named.submit(Path("secret").read_text).result()


@unix("links")
def test_links_are_followed_except_in_a_circle(swarm):
    Path("in/link").symlink_to("../secret")
    Path("in/loop").symlink_to(".")
    assert swarm.options(files="in").submit(Path("in/link").read_text).result() == "secret"


def test_files_can_fill_several_archives(swarm, monkeypatch):
    monkeypatch.setattr(_files, "BLOB_BYTES", 100_000)
    for number in range(40):
        write(f"many/{number}", str(number % 10) * 7_000)
    many = swarm.options(files="many")
    assert len(many._session.snapshots.take(many._options.files, ()).archives) == 3
    assert many.submit(tree, "many").result() == tree("many")


def matches(path):
    with gzip.open(path, "rt") as file:
        return sum(bool(re.search(r" 5\d\d ", line)) for line in file)


def test_logs_are_searched_as_in_a_process_pool():
    os.mkdir("logs")
    for day in range(20):
        Path(f"logs/{day}.gz").write_bytes(gzip.compress(b"GET / 200 ok\nGET / 503 no\n" * day))
    with (
        concurrent.futures.ThreadPoolExecutor() as pool,
        Swarm(cpus=2, files=["logs"], initializer=matches, initargs=("logs/1.gz",)) as swarm,
    ):
        assert list(swarm.map(matches, glob.glob("logs/*.gz"))) == list(pool.map(matches, glob.glob("logs/*.gz")))


def produce(number):
    write(f"out/{number % 2}/{number}.txt", str(number))
    os.makedirs("out/empty", exist_ok=True)
    with tempfile.NamedTemporaryFile("w", dir="out/old", delete=False) as draft:
        draft.write("whole")
    os.replace(draft.name, f"out/old/{number}")
    write("log", "line\n", "a")


def test_outputs_arrive_although_nobody_reads_the_results(folder):
    def prepare(name):
        (folder / name).mkdir()
        os.chdir(folder / name)
        write("out/old/0", "old")
        write("out/kept", "kept")
        write("log", "first\n")
        os.chmod("out/old/0", 0o600)

    prepare("here")
    list(map(produce, range(30)))
    expected = tree()
    prepare("there")
    with Swarm(cpus=2, outputs=["out", "log"]) as swarm:
        swarm.map(produce, range(30), chunksize=4)
    assert tree() == expected
    assert IS_WINDOWS or os.stat("out/old/0").st_mode & 0o777 == 0o600


def test_a_call_reads_what_the_call_before_it_has_written(swarm):
    steps = swarm.options(outputs="steps/", files="steps")
    last = steps.submit(write, "steps/text", "0")
    for _ in range(3):
        last = steps.submit(lambda _: write("steps/text", str(int(Path("steps/text").read_text()) + 1)), last)
    steps.submit(lambda _: write("steps/text", "!", "a"), last).result()
    assert tree("steps") == {"steps/text": "3!"}


def insert(value):
    with sqlite3.connect("db") as database:
        database.execute("create table if not exists t (v)")
        database.execute("insert into t values (?)", [value])
    rows = database.execute("select count(*) from t").fetchone()[0]
    database.close()
    return rows


def test_a_file_is_changed_only_from_its_present_content(swarm):
    insert(1)
    with pytest.raises(SwarmError, match="without seeing its present content"):
        swarm.options(outputs=["db"]).submit(insert, 2).result()
    assert swarm.options(outputs=["db"], files=["db"]).submit(insert, 2).result() == 2
    assert insert(3) == 3
    with pytest.raises(SwarmError, match="another call or program has written it.*\n.*a file of its own"):
        list(swarm.map(insert, [4, 5], outputs=["db"], files=["db"], chunksize=1))


def add_member(name):
    with zipfile.ZipFile("out/file", "a") as archive:
        archive.writestr(name, "")


def rotate(text):
    if os.path.exists("out/file"):
        os.rename("out/file", "out/backup")
    write("out/file", text)


def append_and_rotate(text):
    write("out/file", text, "a")
    os.rename("out/file", "out/later")
    write("out/file", text, "a")


@pytest.mark.filterwarnings("ignore::essaim.DifferenceWarning")
@pytest.mark.parametrize("function", [add_member, rotate, append_and_rotate, lambda text: write("out/file", text, "a+")])
def test_a_file_that_a_call_has_not_found_is_not_replaced(swarm, function):
    write("out/file", "precious")
    assert "without seeing" in str(swarm.options(outputs="out").submit(function, "new").exception())
    assert swarm.options(outputs="out").submit(Path("out/file").touch).result() is None
    assert tree("out") == {"out/file": "precious"}


def test_no_update_of_a_file_is_lost_between_batches(swarm):
    def count(_):
        write("out/count", str(int(Path("out/count").read_text()) + 1))

    write("out/count", "0")
    results = list(swarm.map(count, range(6), files="out", outputs="out", chunksize=3, return_exceptions=True))
    assert (results.count(None), tree("out")) == (3, {"out/count": "3"})


def test_copies_and_the_home_folder_work(swarm, folder, monkeypatch):
    monkeypatch.setenv("USERPROFILE" if IS_WINDOWS else "HOME", str(folder / "home"))
    copying = swarm.options(files="in", outputs="~/out/")
    for _ in range(2):
        copying.submit(lambda: shutil.copytree("in", Path("~/out/in").expanduser(), dirs_exist_ok=True)).result()
    assert tree("home/out/in") == {f"home/out/{path}": content for path, content in tree("in").items()}
    assert swarm.submit(open, "nowhere").exception().errno == errno.ENOENT


@pytest.mark.parametrize("files", [[], ["in"]])
@pytest.mark.parametrize("path", ["out.txt", "results/out.txt", "/tmp/essaim-lost.txt", "in/a.txt", "in/new.txt", "{}/new"])
@pytest.mark.filterwarnings("ignore::essaim.DifferenceWarning")
def test_a_call_fails_if_what_it_writes_has_no_way_here_unless_that_is_asked(swarm, folder, path, files):
    with pytest.raises(SwarmError, match=f"written .*{os.path.basename(path)}.*\n.*outputs=.*discard=True"):
        swarm.options(files=files).submit(write, path.format(folder)).result()
    assert swarm.options(files=files, discard=True).submit(write, path.format(folder)).exception() is None


@pytest.mark.parametrize(
    "function",
    [
        lambda: os.path.exists("secret"),
        lambda: os.access("secret", os.R_OK),
        lambda: Path("secret").is_file(),
        lambda: glob.glob("in/*.txt"),
        lambda: list(Path("in").glob("*.txt")),
        lambda: list(os.walk("in")),
        lambda: listdir(),
        lambda: os.remove("secret"),
        lambda: gzip.open("secret"),
    ],
)
def test_a_look_at_a_path_of_this_machine_is_reported(swarm, function):
    with warnings.catch_warnings(record=True) as seen:
        warnings.simplefilter("always")
        error = swarm.submit(function).exception()
    # A call that fails by itself keeps its exception, and a warning explains it.
    (told,) = [one.message for one in seen] if isinstance(error, FileNotFoundError) else [error]
    assert isinstance(told, DifferenceWarning) and "files=[" in str(told)


def test_each_call_fails_that_misses_a_file_of_one_folder(swarm):
    for path in (paths := [Path(f"in/{number}") for number in range(30)]):
        path.touch()
    with pytest.warns(DifferenceWarning):
        list(swarm.map(Path.read_text, paths, return_exceptions=True))
    assert {type(one) for one in swarm.map(os.path.exists, paths, return_exceptions=True)} == {DifferenceWarning}


def test_a_look_at_an_output_is_reported_only_if_it_was_there_before(swarm):
    def ensure(path):
        if not os.path.exists(path):
            write(path)
        return os.listdir(os.path.dirname(path))

    saving = swarm.options(outputs="out/")
    assert saving.submit(ensure, "out/a/b/c").result() == ["c"]
    with pytest.raises(DifferenceWarning):
        saving.submit(ensure, "out/a/b/c").result()


def test_a_lost_write_is_reported_although_nobody_reads_the_results(capsys):
    with Swarm(cpus=1) as swarm:
        swarm.map(write, ["/usr/lost"])
    assert re.search("written '.*usr.+lost'", capsys.readouterr().err)


def test_other_differences_of_files_are_reported(swarm):
    with pytest.warns(DifferenceWarning, match="could not write 'in.+new'.*\n.*outputs="), pytest.raises(FileNotFoundError):
        swarm.submit(lambda: open("in/new", "w")).result()
    with pytest.raises(DifferenceWarning, match="deleted or renamed .*a.txt"):
        swarm.options(files="in", outputs="in").submit(os.remove, "in/a.txt").result()
    with pytest.raises(DifferenceWarning, match="deleted or renamed .*work.+in"):
        swarm.options(files="in").submit(shutil.rmtree, "in").result()
    assert Path("in/a.txt").exists()


def test_scratch_files_and_missing_files_are_no_difference(swarm):
    def scratch():
        with tempfile.TemporaryDirectory() as folder:
            write(f"{folder}/a")
            return os.listdir(folder), os.path.exists("nowhere"), __import__("difflib").__name__

    assert swarm.submit(scratch).result() == (["a"], False, "difflib")
    assert swarm.options(files="in").submit(scratch).result() == (["a"], False, "difflib")


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux: a pipe in a folder, and a name that is not UTF-8")
def test_files_that_cannot_be_sent_are_refused(swarm):
    os.mkfifo("pipe")
    Path(os.fsdecode(b"in/\xff")).touch()
    for name, reason in [("nowhere", "No such file"), ("pipe", "neither a file"), ("in", "not UTF-8")]:
        with pytest.raises(CannotSend, match=f"{reason}.*\n  hint"):
            swarm.map(abs, [1], files=[name])


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux: a pipe in a folder")
@pytest.mark.parametrize("make", [lambda path: os.mkfifo(path), lambda path: os.symlink("nowhere", path)])
def test_the_user_learns_of_what_a_folder_cannot_send(swarm, capsys, make):
    make("in/odd")
    assert swarm.options(files="in").submit(os.path.lexists, "in/odd").result() is False
    assert capsys.readouterr().err.count("are not sent") == 1


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux: a working folder that can be deleted")
def test_files_need_a_working_folder(swarm):
    pool = swarm.options(files="in")
    os.mkdir("gone"), os.chdir("gone"), os.rmdir("../gone")
    with pytest.raises(CannotSend, match="working folder"):
        pool.map(abs, [1])
    assert list(swarm.map(abs, [-1])) == [1]


def test_wrong_paths_are_refused(swarm):
    for paths in [5, [None], [""], {"name": "secret"}, os.devnull, "in/*.txt", "a\0", "secret/", *([] if IS_WINDOWS else "/")]:
        with pytest.raises(ValueError, match="the option `outputs`"):
            swarm.options(outputs=paths)


@pytest.mark.parametrize(
    "path",
    [
        "{}/secret",
        "{}/in/../secret",
        "{}/inside",
        "in/new",
        pytest.param("{}/in/link/secret", marks=unix("links")),
        "{}/in/\0",
        5,
    ],
)
def test_a_peer_writes_nothing_outside_of_the_outputs(folder, path):
    if "link" in str(path):
        Path("in/link").symlink_to("..")
    there = _system.guest_path(str(folder))
    files = [[f"{there}/in/a.txt", None, 0], [path.format(there) if path != 5 else 5, None, 0]]
    parts = [json.dumps({"files": files}).encode(), b"lie"]
    with pytest.raises(SwarmError if IS_WINDOWS else BadResult):
        _outputs.save(b"".join([*parts, sections.trailer(parts)]), [str(folder / "in")], "liar", set())
    assert (Path("secret").read_text(), Path("in/a.txt").read_text()) == ("secret", "a")


def test_an_attached_map_saves_each_file_once(script):
    first = script(
        "import os, essaim\n"
        "swarm = essaim.Swarm(cpus=1, outputs=['log'])\n"
        "def note(n):\n"
        "    with open('log', 'a') as file: print(n, file=file)\n"
        "    return sum(range(3_000_000 * n))\n"
        "job = swarm.map(note, range(5), chunksize=1)\n"
        "next(job)\n"
        "print(job.id)\n"
        "swarm._session.leave()\n"
    )
    id = first.communicate()[0].strip()
    with Swarm(cpus=1) as swarm:
        assert len(list(swarm.attach(id))) == 5
    assert sorted(Path("log").read_text().split()) == list("01234")


def test_another_machine_reads_the_files_and_returns_the_outputs(worker, monkeypatch):
    monkeypatch.setattr(_files, "BLOB_BYTES", 10_000_000)
    for name in "xy":
        write(f"in/{name}", name * 6_000_000)
    helper, names = worker(), ["a.txt", "x", "y"]
    with Swarm(cpus=0, files="in", outputs="out/", trust="own") as swarm:
        job = swarm.map(lambda name: write(f"out/{name}", Path("in", name).read_text()[:2]), names)
        assert list(job) == [None] * 3 and [peer[:8] for peer in job.machines()] == [helper.peer]
    assert tree("out") == {"out/a.txt": "a", "out/x": "xx", "out/y": "yy"}


def test_a_call_that_opens_a_file_which_was_not_sent_warns_with_the_right_hint(swarm):
    def tables():
        return sqlite3.connect("db").execute("select name from sqlite_master").fetchall()

    def add(_):
        with open("out/table", "a") as file:
            file.write("heading\n" * (file.tell() == 0) + "row\n")

    insert(1)
    for outputs in [[], ["db"]]:
        assert "files=" in str(swarm.options(outputs=outputs).submit(tables).exception())
    assert swarm.options(files="db").submit(tables).result() == [("t",)]
    adding = swarm.options(outputs="out/")
    assert adding.submit(add, 0).result() is None and "files=" in str(adding.submit(add, 0).exception())
    os.remove("out/table")
    with pytest.raises(DifferenceWarning, match="other calls"):
        list(adding.map(add, range(2), files="out", chunksize=1))


def test_machine_code_may_have_changed_a_file_of_hdf5():
    assert _outputs._is_doubtful("secret", memoryview(b"\x89HDF\r\n"))


def test_a_file_above_the_size_of_an_argument_reaches_another_machine(worker):
    def end():
        with open("film", "rb") as file:
            return file.seek(-3, os.SEEK_END), file.read()

    with open("film", "wb") as file:
        file.seek(260 << 20)
        file.write(b"end")
    worker()
    with Swarm(cpus=0, files="film", trust="own") as swarm:
        assert swarm.submit(end).result() == (260 << 20, b"end")
