"""Memory images belong to one engine, and an interpreter that starts from one can use its files."""

import os
import shutil
import tempfile
from pathlib import Path

import pytest
from conftest import unix, until

from essaim import _progress
from essaim._images import Images
from essaim._interpreters import SCIENTIFIC


def test_a_cached_image_serves_only_the_engine_that_has_made_it(swarm, monkeypatch):
    def refuse(*_):
        raise LookupError("the image is not in the cache")

    dispatcher = swarm._session.dispatcher
    settings = dispatcher.images._modules, dispatcher.images._store, dispatcher.images._memory
    monkeypatch.setattr(Images, "_snapshot", refuse)
    Images(*settings, dispatcher.node["engine"], swarm._session.notices)
    with pytest.raises(LookupError, match="not in the cache"):
        Images(*settings, "wasmtime-48.0.8/x86_64/7", swarm._session.notices)


def use_files():
    before, top = os.getcwd(), tempfile.mkdtemp()
    os.makedirs(f"{top}/one/two")
    os.chdir(f"{top}/one/two")
    try:
        Path("../file").write_text("content")
        os.symlink("../file", "soft")
        os.link("../file", "../../hard")
        shutil.copyfile("soft", "../../copy")
        names = [(folder, sorted(folders), sorted(files)) for folder, folders, files in os.walk("../..")]
        real = os.path.relpath(os.path.realpath("soft"), os.path.realpath(top))
        return names, real, os.readlink("soft"), os.stat("soft").st_nlink, Path("../../copy").read_text()
    finally:
        os.chdir(before)
        shutil.rmtree(top)


@unix("links")
@pytest.mark.filterwarnings("ignore::essaim.DifferenceWarning")
def test_relative_paths_and_links_work_as_here(swarm):
    assert swarm.submit(use_files).result() == use_files()


def test_a_long_first_start_shows_its_progress(monkeypatch, capsys):
    monkeypatch.setattr(_progress, "_SLOW_SECONDS", 0)
    monkeypatch.setattr(_progress, "_LINE_SECONDS", 0.01)
    told = []
    with _progress.compiling(SCIENTIFIC):
        until(lambda: told.append(capsys.readouterr().err) or "still compiling" in "".join(told))
    assert "".join(told).startswith("essaim: preparing the scientific Python, once")
