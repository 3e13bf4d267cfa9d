"""Workflows with each kind of rule, and with faults."""

import os
import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

with_project = pytest.mark.parametrize("mode", ["view", "traced"])
declared_only = pytest.mark.parametrize("mode", ["declared"])
in_each_mode = pytest.mark.parametrize("mode", ["view", "traced", "declared"])
# With only the declared files, Snakemake needs the author's machine.
in_each_mode_of_snakemake = pytest.mark.parametrize("mode", ["view", "traced", "declared-or-here"])


def run(command, status=0):
    ran = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    assert ran.returncode == status, ran.stdout
    return ran.stdout


def read(path):
    return Path(path).read_text()


def write_command(path, script):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)


@declared_only
def test_shell_rules_need_only_their_declared_files_on_a_worker(workflow):
    Path("-it's a.txt").write_text("pear\nfig\n")
    Path("secret").touch()
    text = """
        rule count:
            input: "sorted"
            output: "counts/all"
            shell: "cat {input}/* | wc -l >{output}"
        rule sort:
            input: "-it's a.txt"
            output: temp(directory("sorted"))
            log: "logs/sort"
            threads: 2
            resources: mem_mb=100
            shell: "mkdir {output}; sort -- {input:q} >{output}/1; echo $OMP_NUM_THREADS >{log}"
    """
    command = workflow(text)
    run(command)
    assert (read("counts/all"), read("logs/sort")) == ("2\n", "2\n")
    assert not os.path.exists("sorted")
    assert "Nothing to be done" in run(command)


@in_each_mode_of_snakemake
def test_python_rules_benchmarks_and_checkpoints_run_with_the_snakemake_of_the_author(workflow):
    Path("double.py").write_text("open(snakemake.output[0], 'w').write(2 * open(snakemake.input[0]).read())")
    text = """
        import os, sys
        rule join:
            input: lambda _: sorted(expand("double/{n}", n=os.listdir(checkpoints.split.get().output[0])))
            output: "all"
            benchmark: "times"
            shell: "cat {input} >{output}"
        checkpoint split:
            output: directory("parts"), "prefix"
            run:
                os.mkdir(output[0])
                for name in config["names"]:
                    open(f"parts/{name}", "w").write(name)
                open(output[1], "w").write(sys.prefix)
        rule double:
            input: "parts/{n}"
            output: "double/{n}"
            resources: mem_mb=10
            script: "double.py"
    """
    run(workflow(text, "--config", "names=ab"))
    assert read("all") == "aabb"
    assert read("times").startswith("s\th:m:s\t")
    assert read("prefix") == sys.prefix


def test_a_command_is_the_one_that_snakemake_would_run(workflow):
    Path("module.smk").write_text(
        'name = "inner"\nrule one:\n    output: "out"\n    shell: "sh tools/say {name} {config} >{output}"'
    )
    os.mkdir("tools")
    Path("tools/say").write_text('. tools/words; echo "$@" $WORD $SET')
    Path("tools/words").write_text("WORD=sourced")
    text = """
        import os
        os.environ["SET"] = "set"
        module inner:
            snakefile: "module.smk"
            config: ["its-own"]
        use rule * from inner
    """
    run(workflow(text, "--", "out"))
    assert read("out") == "inner its-own sourced set\n"


@with_project
def test_a_command_gets_the_folders_and_patterns_that_it_names(workflow):
    os.mkdir("db")
    for name, size in {"db/small": 1, "db/big": 2 << 20, "ref": 1, "ref.index": 2 << 20}.items():
        Path(name).write_bytes(bytes(size))
    Path("main.sh").write_text('. "$(dirname "$0")/words.sh"; echo $WORD')
    Path("words.sh").write_text("WORD=sourced")
    text = """
        rule:
            input: "ref"
            output: "out"
            shell: "echo $(ls db) {input}* $(sh {workflow.basedir}/main.sh) >{output}"
    """
    run(workflow(text))
    assert read("out") == "big small ref ref.index sourced\n"


@in_each_mode
def test_a_failed_job_leaves_its_log_and_no_output_and_is_tried_again(workflow):
    text = """
        rule:
            output: "out"
            log: "log"
            resources: attempt=lambda wildcards, attempt: attempt
            shell: "echo {resources.attempt} | tee {output} >{log}; test {resources.attempt} = 2"
    """
    assert "exit status 1" in run(workflow(text), status=1)
    assert (read("log"), os.path.exists("out")) == ("1\n", False)
    run(workflow(text, "--retries=1"))
    assert read("out") == "2\n"


def test_a_failed_update_leaves_the_earlier_file(workflow):
    Path("out").write_text("earlier\n")
    text = """
        rule:
            output: update("out")
            shell: "echo later >>{output}; exit {config[status]}"
    """
    run(workflow(text, "--forceall", "--config", "status=1"), status=1)
    assert read("out") == "earlier\n"
    run(workflow(text, "--forceall", "--config", "status=0"))
    assert read("out") == "earlier\nlater\n"


def test_a_script_among_the_inputs_finds_the_files_that_it_includes(workflow):
    Path("main.sh").write_text("test -e words && . ./words; echo $WORD")
    Path("words").write_text("WORD=sourced")
    run(workflow('rule:\n    input: "main.sh"\n    output: "out"\n    shell: "sh {input} >{output}"'))
    assert read("out") == "sourced\n"


def test_the_memory_that_a_rule_demands_is_its_limit(workflow):
    text = """
        rule:
            output: "out"
            resources: mem_mb=config["mb"]
            shell: "head -c 150M /dev/zero | (tail && sleep 1) | (sleep 1; wc -c) >{output}"
    """
    assert "memory" in run(workflow(text, "--config", "mb=64"), status=1)
    run(workflow(text, "--config", "mb=500"))
    assert read("out") == f"{150 << 20}\n"


def test_what_cannot_run_is_refused_by_name_before_the_first_job(workflow):
    text = """
        rule last:
            input: "first"
            output: "last"
            cwl: "tool.cwl"
        rule first:
            output: "first"
            shell: "touch {output}"
    """
    said = run(workflow(text), status=1)
    assert "rule last runs CWL" in said and "hint:" in said
    assert not os.path.exists("first")


def test_the_names_of_the_inputs_can_be_longer_than_a_command_line(workflow):
    folder = Path(*["x" * 240] * 8)
    folder.mkdir(parents=True)
    for number in range(1200):
        (folder / str(number)).write_text("line\n")
    text = """
        rule:
            input: expand("{folder}/{n}", folder=config["folder"], n=range(1200))
            output: "out"
            shell: "echo {input} | xargs cat | wc -l >{output}"
    """
    run(workflow(text, "--quiet=rules", "--config", f"folder={folder}"))
    assert read("out") == "1200\n"


def test_a_snakemake_without_a_private_name_is_refused_before_the_first_job(workflow):
    text = """
        del shell._process_suffix
        rule:
            output: "out"
            shell: "touch {output}"
    """
    said = run(workflow(text), status=1)
    assert "which lacks snakemake.shell:shell._process_suffix" in said and "hint:" in said
    assert "Traceback" not in said and "jobid" not in said


def test_each_private_name_of_snakemake_is_checked():
    from snakemake_executor_plugin_essaim import _internals

    code = "".join(map(read, Path(_internals.__file__).parent.glob("*.py")))
    used = set(re.findall(r"[\w)]\.(_[a-z]\w+)", code))
    own = set(re.findall(r"(?:self\.|def )(_\w+)", code))
    assert used - own == {name.rpartition(".")[2] for name in _internals.NAMES if "._" in name}


@pytest.mark.parametrize("sent", [signal.SIGINT, signal.SIGKILL])
def test_an_interrupted_workflow_repeats_no_finished_step(workflow, sent):
    text = """
        rule last:
            input: "first"
            output: "last"
            shell: "cp {input} {output}; echo waits $((6 * 7)); sleep {config[seconds]}"
        rule first:
            output: "first"
            shell: "date +%N >{output}"
    """
    command = workflow(text, "--nolock", "--rerun-incomplete", "--config")
    # A shell lets the processes in its background ignore Ctrl-C, and their children would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    with subprocess.Popen([*command, "seconds=600"], stdout=subprocess.PIPE, text=True, start_new_session=True) as first:
        assert first.stdout.readline() == "waits 42\n"
        while len(os.listdir(".snakemake/incomplete")) > 1:
            time.sleep(0.05)
        os.killpg(first.pid, sent)
    before = read("first")
    assert not os.path.exists("last")
    run([*command, "seconds=0"])
    assert read("first") == read("last") == before


@pytest.mark.skipif(not shutil.which("conda"), reason="optional: needs conda, and conda-forge")
@in_each_mode
def test_a_conda_environment_is_built_here_and_used_there(workflow):
    Path("jq.yaml").write_text("channels: [conda-forge]\ndependencies: [jq=1.7.1]\n")
    text = """
        rule:
            output: "out"
            conda: "jq.yaml"
            shell: "test $(command -v jq) -ef $CONDA_PREFIX/bin/jq; jq --version >{output}"
    """
    run(workflow(text, "--sdm=conda"))
    assert read("out") == "jq-1.7.1\n"


@pytest.mark.skipif(not shutil.which("conda"), reason="optional: needs conda")
@in_each_mode
def test_a_conda_environment_can_have_a_name(workflow, tmp_path, monkeypatch):
    monkeypatch.setenv("CONDA_ENVS_PATH", str(tmp_path / "environments"))
    monkeypatch.setenv("PERL5LIB", "of-the-shell")
    write_command(tmp_path / "environments/tools/bin/greet", "echo hello ${PERL5LIB-alone}")
    (tmp_path / "environments/tools/conda-meta").mkdir()
    (tmp_path / "environments/tools/conda-meta/history").touch()
    text = """
        rule:
            output: "out"
            conda: "tools"
            shell: "greet >{output}"
    """
    run(workflow(text, "--sdm=conda"))
    assert read("out") == "hello alone\n"
