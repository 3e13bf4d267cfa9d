"""Files and software that a job finds without declaring them, and the files that it leaves."""

import functools
import http.server
import os
import shutil
import sys
import threading
from pathlib import Path

import pytest
from snakemake.sourcecache import GithubFile
from test_workflows import declared_only, in_each_mode, in_each_mode_of_snakemake, read, run, with_project, write_command


@with_project
def test_a_command_finds_and_renews_files_that_it_does_not_name(workflow):
    Path("ref").touch()
    Path("ref.index").write_text("x" * (2 << 20))
    Path("side").write_text("stale\n")
    write_command(Path("tool"), "wc -c <$1.index; echo fresh >side")
    text = """
        rule:
            input: "ref"
            output: "new/out"
            shell: "./tool {input} >{output}; touch $TMPDIR/left"
    """
    said = run(workflow(text))
    assert (read("new/out"), read("side")) == (f"{2 << 20}\n", "fresh\n")
    assert said.count("jobs run as here") == 1 and "with --essaim-declared-only" in said
    assert "do not come home" not in said


@with_project
def test_snakemake_on_a_worker_reads_hidden_files_and_leaves_only_outputs(workflow):
    os.mkdir(".test")
    Path(".test/sheet").write_text("liver")
    Path("helper.py").write_text("WORD = 'of'")
    Path("show.py").write_text("import helper\nprint(helper.WORD, snakemake.params[0], file=open(snakemake.output[0], 'w'))")
    text = """
        SAMPLE = open(".test/sheet").read()
        rule copy:
            input: "shown"
            output: "out"
            group: "both"
            run:
                shell("cp {input} {output}")
        rule show:
            output: "shown"
            params: SAMPLE
            group: "both"
            script: "show.py"
    """
    command = workflow(text)
    said = run(command)
    assert read("out") == "of liver\n"
    assert "do not come home" not in said
    assert sorted(os.listdir()) == [".snakemake", ".test", "Snakefile", "helper.py", "out", "show.py", "shown"]
    kept = [path.parent.name for path in Path(".snakemake").rglob("*") if path.is_file()]
    assert sorted(folder for folder in kept if folder != "iocache") == ["log", "metadata", "metadata"]


@declared_only
@pytest.mark.parametrize("declaration", ["threads: 1", "input: 'declared'"])
def test_with_the_setting_a_worker_is_denied_an_undeclared_file(workflow, declaration):
    Path("declared").touch()
    Path("undeclared").write_text("private")
    text = f"""
        rule:
            {declaration}
            output: "out"
            shell: "cat undeclared >{{output}}"
    """
    said = run(workflow(text), status=1)
    assert "it needs undeclared, which was not served" in said and not os.path.exists("out")
    assert "jobs run as here" not in said


@pytest.mark.parametrize("mode", ["declared-or-here"])
def test_with_the_setting_a_job_that_needs_more_runs_here(workflow, monkeypatch):
    monkeypatch.delenv("TMPDIR", raising=False)
    Path("undeclared").write_text("found\n")
    text = """
        rule:
            output: "out{n}"
            shell: "(cat undeclared; echo $TMPDIR) >{output}"
    """
    run(workflow(text, "--", "out1", "out2", "out3"))
    assert [read(f"out{n}") for n in [1, 2, 3]] == ["found\n/tmp\n"] * 3


@declared_only
def test_with_the_setting_a_shell_rule_has_the_variables_and_can_leave_further_files(workflow, monkeypatch):
    monkeypatch.setenv("WORD", "exported")
    Path("undeclared").touch()
    run(workflow('rule:\n    output: "new/out"\n    shell: "echo $WORD | tee $TMPDIR/left {output}.index >{output}"'))
    assert read("new/out") == read("new/out.index") == "exported\n"


@in_each_mode
def test_a_command_can_have_absolute_paths(workflow, tmp_path):
    (tmp_path / "far").write_text("far\n")
    Path("near").write_text("near\n")
    text = """
        rule:
            input: config["far"] + "/far", os.path.abspath("near"), workflow.source_path("near")
            output: config["far"] + "/results/out"
            shell: "cat {input} >{output}"
    """
    run(workflow(text, "--config", f"far={tmp_path}"))
    assert read(tmp_path / "results/out") == "far\nnear\nnear\n"


@with_project
def test_the_workflow_can_lie_outside_the_working_folder(workflow, tmp_path):
    Path("sheet").write_text("liver")
    text = """
        SAMPLE = open(os.path.join(workflow.basedir, "sheet")).read()
        rule:
            output: "out"
            run:
                Path(output[0]).write_text(SAMPLE)
    """
    run(workflow(text, f"--directory={tmp_path}/work"))
    assert read(tmp_path / "work/out") == "liver"


@in_each_mode
def test_a_command_of_a_venv_runs(workflow, tmp_path, monkeypatch):
    run(["python3", "-m", "venv", "--without-pip", tmp_path / "venv"])
    write_command(tmp_path / "venv/bin/greet", "echo hello")
    monkeypatch.setenv("PATH", f"{os.environ['PATH']}:{tmp_path}/venv/bin")
    run(workflow('rule:\n    output: "out"\n    shell: "greet >{output}"'))
    assert read("out") == "hello\n"


@pytest.mark.skipif(not shutil.which("conda"), reason="optional: needs conda")
@in_each_mode
def test_the_conda_environment_of_a_rule_comes_before_that_of_the_shell(workflow, tmp_path, monkeypatch):
    for name in ["active", "own"]:
        write_command(tmp_path / name / "bin/greet", f"echo {name}")
        (tmp_path / name / "conda-meta").mkdir()
        (tmp_path / name / "conda-meta/history").touch()
    write_command(tmp_path / "active/bin/other", "true")
    monkeypatch.setenv("CONDA_PREFIX", str(tmp_path / "active"))
    monkeypatch.setenv("PATH", f"{tmp_path}/active/bin:{os.environ['PATH']}")
    text = f"""
        rule:
            output: "out"
            conda: "{tmp_path}/own"
            shell: "other || true; (greet; $CONDA_PREFIX/bin/greet) >{{output}}"
    """
    run(workflow(text, "--sdm=conda"))
    assert read("out") == "own\nown\n"


@pytest.mark.parametrize("mode", ["view", "declared-or-here"])
def test_the_other_files_of_a_shadow_rule_are_dropped(workflow):
    text = """
        rule:
            output: "out"
            shadow: "minimal"
            shell: "echo kept >scratch; cp scratch {output}"
    """
    run(workflow(text))
    assert (read("out"), os.path.exists("scratch")) == ("kept\n", False)


def test_the_threads_of_a_rule_replace_those_of_the_shell(workflow, monkeypatch):
    monkeypatch.setenv("OMP_NUM_THREADS", "64")
    monkeypatch.setenv("WORD", "exported")
    run(workflow('rule:\n    output: "out"\n    threads: 2\n    shell: "echo $OMP_NUM_THREADS $WORD >{output}"'))
    assert read("out") == "2 exported\n"


def write_wrapper(folder):
    folder.mkdir(parents=True)
    (folder / "wrapper.py").write_text("open(snakemake.output[0], 'w').write('wrapped')")
    (folder / "environment.yaml").write_text("dependencies: []")


def test_a_released_wrapper_comes_from_the_cache_here(workflow):
    cache = Path(os.environ["XDG_CACHE_HOME"], "snakemake/snakemake/source-cache")
    write_wrapper(cache / GithubFile("snakemake/snakemake-wrappers", tag="v1.0.0", path="bio/greet").get_cache_path())
    said = run(workflow('rule:\n    output: "out"\n    wrapper: "v1.0.0/bio/greet"'))
    assert read("out") == "wrapped"
    assert "do not come home" not in said


@in_each_mode_of_snakemake
def test_a_wrapper_is_downloaded_here(workflow, tmp_path):
    write_wrapper(tmp_path / "site/v1/greet")
    requests = []

    class Handler(http.server.SimpleHTTPRequestHandler):
        def log_request(self, *_):
            requests.append(self.path)

    handler = functools.partial(Handler, directory=tmp_path / "site")
    with http.server.HTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        text = 'rule:\n    output: "out"\n    wrapper: "v1/greet"'
        try:
            run(workflow(text, f"--wrapper-prefix=http://127.0.0.1:{server.server_port}/"))
        finally:
            server.shutdown()
    assert read("out") == "wrapped"
    assert requests.count("/v1/greet/wrapper.py") == 1


@pytest.fixture
def modules(tmp_path, monkeypatch):
    """A function `module` of the shell, and a module `tools` with the command `greet`."""
    write_command(tmp_path / "apps/tools/bin/greet", "echo $GREETING")
    load = f"test -d {tmp_path}/apps/$name || return; export GREETING=hello PATH={tmp_path}/apps/$name/bin:$PATH"
    monkeypatch.setenv("BASH_FUNC_module%%", f"() {{ shift; for name; do {load}; done; }}")
    return 'rule:\n    output: "out"\n    envmodules: config["name"]\n    shell: "greet >{output}"'


@in_each_mode
def test_a_rule_gets_the_software_of_its_modules(workflow, modules):
    said = run(workflow(modules, "--sdm=env-modules", "--config", "name=absent"), status=1)
    assert "cannot load the modules absent" in said
    run(workflow(modules, "--sdm=env-modules", "--config", "name=tools"))
    assert read("out") == "hello\n"


def test_a_script_runs_with_the_python_of_its_modules(workflow, modules, tmp_path):
    write_command(tmp_path / "apps/python/bin/python", f'OWNER=module exec {sys.executable} "$@"')
    Path("show.py").write_text("import os\nprint(os.environ.get('OWNER'), file=open(snakemake.output[0], 'w'))")
    text = """
        rule:
            input: "shown"
            output: "out"
            envmodules: "tools", "python"
            shell: "cp {input} {output}; python -c 'import os; print(os.environ.get(\\"OWNER\\"))' >>{output}"
        rule:
            output: "shown"
            envmodules: "tools", "python"
            script: "show.py"
    """
    run(workflow(text, "--sdm=env-modules"))
    assert read("out") == "module\nmodule\n"
