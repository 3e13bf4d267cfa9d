//! Test of the way in which other tests report that they cannot run.

use std::process::Command;

use essaim_test_support::{cannot_run, run};

#[test]
#[ignore = "the test below runs it"]
fn example() {
    cannot_run("there is no honey");
}

#[test]
fn a_test_that_cannot_run_says_so_and_fails_if_it_is_required() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let example = |no_skips| {
        let mut tests = Command::new(std::env::current_exe().unwrap());
        tests.args(["--exact", "skips::example", "--ignored"]).env_remove("RUST_TEST_NOCAPTURE");
        run(tests.env("ESSAIM_NO_SKIPS", no_skips).env("ESSAIM_SKIPS_FILE", file.path()), b"")
    };
    let message = "NOT TESTED: skips::example: there is no honey\n";
    assert_eq!(example("").well().stderr, message);
    assert_eq!(std::fs::read_to_string(file.path()).unwrap(), message);
    let required = example("1");
    let printed = String::from_utf8(required.stdout).unwrap();
    assert!(required.status == 101 && printed.contains("there is no honey"), "{printed}");
}
