"""A job for which Snakemake starts again on the worker has the values of the run at home, or fails."""

from pathlib import Path

import pytest
from test_workflows import read, run, with_project

EDIT = """
        rule edit:
            localrule: True
            output: touch("edited")
            shell: "sed -i 's/[f]irst/second/' {config[edit]}"
"""


def test_a_script_has_the_values_of_the_run_whatever_they_came_from(workflow, monkeypatch):
    monkeypatch.setenv("ONLY_AT_HOME", "set")
    Path("config.yaml").write_text("word: first\nedit: config.yaml sheet Snakefile")
    Path("sheet").write_text("first")
    for name in "abcdefgh":
        Path(name).touch()
    Path("show.py").write_text(
        "s = snakemake\n"
        "print(s.config, s.params, s.params.sheet, s.input.all, s.log, s.resources.word, file=open(s.output[0], 'w'))"
    )
    text = """
        import os, random, time
        configfile: "config.yaml"
        config["began"] = time.time()
        VALUES = [config["word"], "first", random.random(), os.environ.get("ONLY_AT_HOME")]
        FILES = random.sample("abcdefgh", 8)
        LOG = f"logs/{time.time()}"
        onsuccess:
            with open("expected", "w") as file:
                print(config, *VALUES, "f" "irst", "f" "irst", *FILES, LOG, config["word"], file=file)
        rule show:
            input: "edited", all=FILES
            output: "out"
            log: LOG
            params: *VALUES, sheet=open("sheet").read()
            resources: word=config["word"]
            script: "show.py"
    """
    run(workflow(text + EDIT))
    assert read("sheet") == "second"
    assert read("out") == read("expected")


@pytest.mark.parametrize("group", [[], ["--groups", "show=both", "copy=both"]])
def test_the_code_of_a_rule_sees_the_variables_of_the_run(workflow, group):
    Path("config.yaml").write_text("word: first\nedit: config.yaml")
    text = """
        import collections, dataclasses, enum, functools, os
        configfile: "config.yaml"
        A = B = C = os.environ["WORD"] = config["word"]
        Pair = collections.namedtuple("Pair", "left right")
        class Side(enum.Enum):
            LEFT = 1
        @dataclasses.dataclass
        class Box:
            pair: Pair
            shared = A
            @property
            def words(self):
                return [self.pair.left, self.shared, B]
        def enclose(word):
            return functools.cache(lambda default=word: [word, default])
        BOX = Box(Pair(A, Side.LEFT))
        enclosed = enclose(A)
        rule copy:
            input: "shown"
            output: "out"
            params: text=lambda wildcards, input: open(input[0]).read().strip() + " " + C
            shell: "echo {params.text} >{output}"
        rule show:
            input: "edited"
            output: "shown"
            params: {A: 1}.keys()
            run:
                assert BOX.pair.right is Side.LEFT
                words = [*BOX.words, *enclosed(), *params[0], *rules.show.params[0]]
                shell("echo {words} {A} {config[word]} $WORD >{output}")
    """
    assert "cannot be sent" not in run(workflow(text + EDIT, *group))
    assert read("out").split() == ["first"] * 11


def test_jobs_do_not_draw_the_same_random_numbers(workflow):
    text = """
        from random import Random, choices, random
        GENERATOR = Random()
        rule:
            output: "out{n}"
            run:
                Path(output[0]).write_text(f"{random()} {choices(range(1 << 50))} {GENERATOR.random()}")
    """
    said = run(workflow(text, "--", "out1", "out2"))
    assert len({*read("out1").split(), *read("out2").split()}) == 6
    assert said.count("cannot be sent") == 1 and "`GENERATOR`" in said


@with_project
def test_temporary_paths_and_locks_are_those_of_the_worker(workflow):
    Path("data").write_text("found\n")
    text = """
        import os, random, tempfile, threading
        config.update(seed=random.random(), path=Path(workflow.basedir) / "data")
        LOCK = threading.Lock()
        KEPT = tempfile.TemporaryDirectory()
        FOLDER = KEPT.name
        rule:
            input: workflow.source_path("data")
            output: "out"
            params:
                files=[os.path.abspath("data"), workflow.source_path("data")],
                spare=lambda wildcards, resources: f"{resources.tmpdir}/copy",
            run:
                with LOCK:
                    shell("cat {input} {params.files} {config[path]} | tee {params.spare} {FOLDER}/1 {KEPT.name}/2 >{output}")
    """
    assert "uses `LOCK`, which cannot be sent" in run(workflow(text))
    assert read("out") == "found\n" * 4


@pytest.mark.parametrize(
    ("line", "word", "reason"),
    [
        ("input: 'edited'", "'first'", "the code differs"),
        ("input: 'edited'", "helper()", "`helper` differs"),
        ("input: 'edited', 'first'", "''", "the list of inputs differs"),
        ("params: lines=open('first')", "''", "`params.lines`, which cannot be sent"),
    ],
)
def test_a_job_that_would_be_another_one_fails(workflow, line, word, reason):
    Path("first").touch()
    Path("second").touch()
    text = f"""
        def helper():
            return "first"
        rule show:
            {line}
            output: "out"
            run:
                Path(output[0]).write_text({word})
    """
    said = run(workflow(text + EDIT, "--config", "edit=Snakefile"), status=1)
    assert reason in said and "hint:" in said
    assert not Path("out").exists()
