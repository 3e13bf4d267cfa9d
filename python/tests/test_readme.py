"""The Python example of the repository's README, as printed. A script stands in for `ssh`, and each host is a folder."""

import os
import subprocess
import sys
from pathlib import Path

from conftest import linux

from essaim._connection import command

SSH = """#!/bin/sh
while [ "$1" != -- ]; do shift; done
home=${0%/bin/*}/$2
cd "$home" && touch used
env -i HOME="$home" TMPDIR="$home" ESSAIM_SCRATCH="$ESSAIM_SCRATCH" PATH="${0%/*}:/usr/bin:/bin" sh -c "$3"
"""


@linux
def test_the_example_of_the_readme_prints_its_sums(tmp_path):
    readme = (Path(__file__).parents[2] / "README.md").read_text("utf-8")
    (tmp_path / "main.py").write_text(readme.split("```python\n")[1].split("```")[0])
    for name in ["bin", "n1", "n2"]:
        (tmp_path / name).mkdir()
    (tmp_path / "bin" / "essaim").symlink_to(command())
    (tmp_path / "bin" / "ssh").write_text(SSH)
    (tmp_path / "bin" / "ssh").chmod(0o755)
    environment = os.environ | {"PATH": f"{tmp_path / 'bin'}:{os.environ['PATH']}"}
    del environment["ESSAIM_SWARM"], environment["ESSAIM_PUBLIC"]

    done = subprocess.run([sys.executable, "main.py"], capture_output=True, text=True, cwd=tmp_path, env=environment)
    assert done.stdout == "[285, 332833500, 333332833333500000]\n", done.stderr
    assert (tmp_path / "n1" / "used").exists() and (tmp_path / "n2" / "used").exists()
