//! Tests of `.ci/steps.sh`, which runs the steps of `.ci/run`, of `.ci/kept`, in whose copy they run, and of the settings of
//! nextest.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use essaim_test_support::{Ran, World, root, run};

/// Steps of which `broken` fails in its middle.
const FAILING: &str = r#"
step broken
step_broken() { false; echo "broken goes on"; }
step first
step_first() { echo result >first; }
step needy --needs broken
step_needy() { echo "needy runs"; }
step later --needs first --after broken
step_later() { cat first; }
"#;

/// Steps of which `reader` runs the script in the folder `inputs`.
const WITH_INPUTS: &str = r#"
common_inputs=(common)
step always
step_always() { true; }
step tool --preparation
step_tool() { true; }
step reader --needs tool --inputs "inputs"
step_reader() { sh inputs/script; }
"#;
const RAN: [&str; 4] = ["always ok", "tool ok", "reader ok", "all"];
const SKIPPED: [&str; 3] = ["always ok", "reader skipped, has passed with these inputs", "all"];

/// Machine with clones of a small project, which has the scripts of this repository.
struct Machine(World);

impl Machine {
    /// Creates a clone whose script `run` has the given steps.
    fn clone_with(&self, name: &str, steps: &str) -> PathBuf {
        let clone = self.0.dir.path().join(name);
        for folder in [".ci", "inputs"] {
            fs::create_dir_all(clone.join(folder)).unwrap();
        }
        for script in [".ci/kept", ".ci/steps.sh"] {
            fs::copy(root().join(script), clone.join(script)).unwrap();
        }
        // A script in a file, like `.ci/run`: with `-c`, bash forgets its ended jobs sooner.
        let script = format!("set -euo pipefail\n. .ci/steps.sh\n{steps}\nrun_steps \"$@\"\n");
        let files = [
            ("run", &*script),
            ("inputs/script", "true"),
            ("common", ""),
            (".gitignore", "/target"),
        ];
        for (file, text) in files {
            fs::write(clone.join(file), text).unwrap();
        }
        clone
    }

    /// Runs a command in the kept copy of a clone.
    fn kept(&self, clone: &Path, words: &[&str]) -> Ran {
        let mut kept = Command::new("bash");
        kept.arg(clone.join(".ci/kept")).args(words);
        run(kept.env("XDG_CACHE_HOME", self.0.dir.path().join("cache")), b"")
    }

    /// Runs the named steps. Returns the run, and the names and outcomes in its table.
    fn steps(&self, clone: &Path, names: &[&str]) -> (Ran, Vec<String>) {
        let ran = self.kept(clone, &[&["bash", "run"], names].concat());
        let printed = String::from_utf8_lossy(&ran.stdout);
        let rows = printed.lines().skip_while(|line| !line.starts_with("step ")).skip(1);
        let without_times = |row: &str| {
            let words = row.split_whitespace().filter(|word| word.parse::<u32>().is_err());
            words.collect::<Vec<_>>().join(" ")
        };
        let table = rows.map(without_times).collect();
        (ran, table)
    }
}

#[test]
fn a_failure_stops_only_the_steps_that_need_it_and_fails_the_run() {
    let machine = Machine(World::new("steps"));
    let (ran, table) = machine.steps(&machine.clone_with("one", FAILING), &[]);
    let expected = ["broken FAILED", "first ok", "needy NOT RUN, needs broken", "later ok", "all"];
    assert_eq!((ran.status, table), (1, expected.map(String::from).into()), "{ran:?}");
    let printed = String::from_utf8_lossy(&ran.stdout);
    assert!(!printed.contains("goes on") && !printed.contains("needy runs"), "{printed}");
    assert_eq!(printed.matches("has failed, and ends with:").count(), 1, "{printed}");
}

#[test]
fn a_named_step_runs_with_those_that_it_needs() {
    let machine = Machine(World::new("steps"));
    let clone = machine.clone_with("one", FAILING);
    let (ran, table) = machine.steps(&clone, &["later"]);
    assert_eq!((ran.status, table), (0, ["first ok", "later ok", "all"].map(String::from).into()));
    let (ran, table) = machine.steps(&clone, &["latter"]);
    assert!(ran.status == 2 && table.is_empty() && ran.stderr.contains("hint: "), "{ran:?}");
}

#[test]
fn a_step_is_skipped_only_if_it_has_passed_with_the_same_inputs() {
    let machine = Machine(World::new("steps"));
    assert_eq!(machine.steps(&machine.clone_with("one", WITH_INPUTS), &[]).1, RAN);
    let clone = machine.clone_with("fresh", WITH_INPUTS);
    fs::write(clone.join("other"), "no input").unwrap();
    assert_eq!(machine.steps(&clone, &[]).1, SKIPPED);
    assert_eq!(machine.steps(&clone, &["--all"]).1, RAN);
    assert_eq!(machine.steps(&clone, &["reader"]).1, RAN[1..]);
    for changed in ["inputs/script", "inputs/new", "common"] {
        fs::write(clone.join(changed), ": changed").unwrap();
        assert_eq!(machine.steps(&clone, &[]).1, RAN, "{changed}");
    }
    assert_eq!(machine.steps(&clone, &[]).1, SKIPPED);
}

#[test]
fn a_step_that_has_failed_or_has_left_out_a_check_runs_again() {
    let machine = Machine(World::new("steps"));
    let clone = machine.clone_with("one", WITH_INPUTS);
    for (script, row) in [("false", "reader FAILED"), ("echo NOT TESTED: bees", "reader ok")] {
        fs::write(clone.join("inputs/script"), script).unwrap();
        for _ in 0..2 {
            assert_eq!(machine.steps(&clone, &[]).1[2], row);
        }
    }
    // A failure withdraws an earlier success with the same inputs.
    fs::write(clone.join("inputs/script"), "test ! -e other").unwrap();
    assert_eq!(machine.steps(&clone, &[]).1, RAN);
    fs::write(clone.join("other"), "").unwrap();
    for names in [&["--all"][..], &[]] {
        assert_eq!(machine.steps(&clone, names).1[2], "reader FAILED");
    }
}

#[test]
fn a_step_that_would_begin_too_late_is_left_for_the_next_run_unless_it_was_asked_for() {
    let machine = Machine(World::new("steps"));
    let late = machine.clone_with("late", &format!("{WITH_INPUTS}last_start=0"));
    let (ran, table) = machine.steps(&late, &[]);
    let left = ["always ok", "tool ok", "reader NOT RUN, left for the next run", "all"];
    assert_eq!((ran.status, table), (0, left.map(String::from).into()), "{ran:?}");
    let early = machine.clone_with("early", &format!("{WITH_INPUTS}last_start=3600"));
    assert_eq!(machine.steps(&early, &[]).1, RAN);
    assert_eq!(machine.steps(&late, &["--all"]).1, RAN);
    assert_eq!(machine.steps(&late, &["reader"]).1, RAN[1..]);
}

#[test]
fn a_step_fails_if_one_of_its_inputs_does_not_exist() {
    let machine = Machine(World::new("steps"));
    let clone = machine.clone_with("one", &WITH_INPUTS.replace("\"inputs\"", "\"inputs moved\""));
    let (ran, table) = machine.steps(&clone, &[]);
    assert_eq!(table[2], "reader FAILED");
    assert!(String::from_utf8_lossy(&ran.stdout).contains("'moved'"), "{ran:?}");
}

#[test]
fn the_copy_has_the_files_of_the_clone_and_only_changed_ones_are_new() {
    let machine = Machine(World::new("kept"));
    let copy = machine.0.dir.path().join("cache/essaim-build/checkout");
    let modified = |file: &str| fs::metadata(copy.join(file)).unwrap().modified().unwrap();
    let first = machine.clone_with("one", "");
    fs::write(first.join("gone"), "").unwrap();
    let work = "mkdir target && touch target/built stray && echo spoilt >.gitignore";
    machine.kept(&first, &["sh", "-c", work]).well();
    let before = [modified("common"), modified("inputs/script")];

    // The changed file has the same length, and is older than all that was built.
    let second = machine.clone_with("two", "");
    fs::write(second.join("inputs/script"), "echo").unwrap();
    let changed = fs::File::options().write(true).open(second.join("inputs/script")).unwrap();
    changed.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    let ran =
        machine.kept(&second, &["sh", "-c", "cat inputs/script .gitignore; ls . target; exit 3"]);
    let words = String::from_utf8_lossy(&ran.stdout).replace('\n', " ");
    assert_eq!(words, "echo/target.: common inputs run target  target: built ");
    assert_eq!(ran.status, 3);
    assert_eq!(modified("common"), before[0]);
    assert!(modified("inputs/script") > before[1]);
}

/// nextest accepts a pattern that matches nothing, so a renamed test would leave its group.
#[test]
fn the_tests_and_modules_that_are_treated_specially_exist() {
    for file in [".config/nextest.toml", "tests/run"] {
        let text = fs::read_to_string(root().join(file)).unwrap();
        let patterns = text.split("test(/").skip(1).map(|rest| rest.split('/').next().unwrap());
        let words = patterns.flat_map(|pattern| pattern.split(['^', '(', ')', ':', '|']));
        let names: Vec<&str> = words.filter(|name| !name.is_empty()).collect();
        assert!(names.contains(&"dozen"), "{names:?}");
        for name in names {
            let mut grep = Command::new("grep");
            grep.args(["-rqE", "--include=*.rs", &format!("mod {name}( \\{{|;)|fn {name}")]);
            grep.args(["coordinator-free", "crates", "src", "tests", "worker"]).current_dir(root());
            assert!(grep.status().unwrap().success(), "{file}: {name}");
        }
    }
}

#[test]
fn each_group_of_tests_has_a_step() {
    let tests = fs::read_to_string(root().join("tests/run")).unwrap();
    let checks = fs::read_to_string(root().join(".ci/run")).unwrap();
    let groups = tests.split_once("\ngroups=(").unwrap().1.split_once(')').unwrap().0;
    for group in groups.split(' ') {
        assert!(checks.contains(&format!("tests/run --group {group}")), "{group}");
    }
}
