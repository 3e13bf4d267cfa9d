//! Tests of `.ci/steps.sh`, which runs the steps of `.ci/run`, and of the settings of nextest.

use std::process::Command;

use essaim_test_support::{Ran, World, root, run};

/// Script whose step `broken` fails in its middle.
const SCRIPT: &str = r#"set -euo pipefail
. "$STEPS"
step broken
step_broken() { false; echo "broken goes on"; }
step first
step_first() { echo result >first; }
step needy --needs broken
step_needy() { echo "needy runs"; }
step later --needs first --after broken
step_later() { cat first; }
run_steps "$@"
"#;

/// Runs the named steps. Returns the run, and the names and outcomes in its table.
fn steps(names: &[&str]) -> (Ran, Vec<String>) {
    let world = World::new("steps");
    let mut bash = Command::new("bash");
    // A script in a file, like `.ci/run`: with `-c`, bash forgets its ended jobs sooner.
    bash.arg(world.file("run", SCRIPT)).args(names).env("STEPS", root().join(".ci/steps.sh"));
    let ran = run(bash.current_dir(world.dir.path()).env_remove("CARGO_TARGET_DIR"), b"");
    let printed = String::from_utf8_lossy(&ran.stdout);
    let rows = printed.lines().skip_while(|line| !line.starts_with("step ")).skip(1);
    let without_times = |row: &str| {
        let words = row.split_whitespace().filter(|word| word.parse::<u32>().is_err());
        words.collect::<Vec<_>>().join(" ")
    };
    let table = rows.map(without_times).collect();
    (ran, table)
}

#[test]
fn a_failure_stops_only_the_steps_that_need_it_and_fails_the_run() {
    let (ran, table) = steps(&[]);
    let expected = ["broken FAILED", "first ok", "needy NOT RUN, needs broken", "later ok", "all"];
    assert_eq!((ran.status, table), (1, expected.map(String::from).into()), "{ran:?}");
    let printed = String::from_utf8_lossy(&ran.stdout);
    assert!(!printed.contains("goes on") && !printed.contains("needy runs"), "{printed}");
}

#[test]
fn a_named_step_runs_with_those_that_it_needs() {
    let (ran, table) = steps(&["later"]);
    assert_eq!((ran.status, table), (0, ["first ok", "later ok", "all"].map(String::from).into()));
    let (ran, table) = steps(&["latter"]);
    assert!(ran.status == 2 && table.is_empty() && ran.stderr.contains("hint: "), "{ran:?}");
}

/// nextest accepts a pattern that matches nothing, so a renamed test would leave its group.
#[test]
fn the_tests_and_modules_that_nextest_treats_specially_exist() {
    let settings = std::fs::read_to_string(root().join(".config/nextest.toml")).unwrap();
    let patterns = settings.split("test(/").skip(1).map(|rest| rest.split('/').next().unwrap());
    let names = patterns.flat_map(|it| it.trim_matches(['^', '(', ')', ':']).split('|'));
    let names: Vec<&str> = names.collect();
    assert!(names.contains(&"dozen"), "{names:?}");
    for name in names {
        let mut grep = Command::new("grep");
        grep.args(["-rqE", &format!("mod {name};|fn {name}"), "src", "tests"]);
        assert!(grep.current_dir(root()).status().unwrap().success(), "{name}");
    }
}
