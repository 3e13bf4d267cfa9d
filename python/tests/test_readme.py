"""The Python example of the repository's README, as printed."""

import subprocess
import sys
from pathlib import Path

from conftest import linux


@linux
def test_the_example_of_the_readme_prints_its_sums(hosts, unnamed, tmp_path):
    readme = (Path(__file__).parents[2] / "README.md").read_text("utf-8")
    (tmp_path / "main.py").write_text(readme.split("```python\n")[1].split("```")[0])
    done = subprocess.run([sys.executable, "main.py"], capture_output=True, text=True, cwd=tmp_path)
    assert done.stdout == "[285, 332833500, 333332833333500000]\n", done.stderr
    assert (hosts / "n1" / "used").exists() and (hosts / "n2" / "used").exists()
