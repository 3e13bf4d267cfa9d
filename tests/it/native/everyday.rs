//! Everyday commands give the results that they give in a shell, whatever confines them.

use std::fs;
use std::process::Command;

use essaim_test_support::{Worker, cannot_run, run};

use super::machines::on_each_kernel;
use super::{text, with_script};

/// Scripts for `sh`, one per line.
const SCRIPTS: &str = include_str!("everyday.txt");
/// Script that runs its argument, and prints a line behind the output.
const RUN: &str = r#"umask 022; PATH=/usr/bin:/bin sh -ec "$1" </dev/null; echo "status $?""#;

#[test]
fn thirty_everyday_commands_give_the_results_of_a_shell() {
    if !["cc", "git", "make", "python3"]
        .iter()
        .all(|it| fs::exists(format!("/usr/bin/{it}")).unwrap())
    {
        return cannot_run("with cc, git, make and python3");
    }
    let scripts: Vec<&str> = SCRIPTS.lines().collect();
    let in_shell = |script: &&str| {
        let folder = tempfile::tempdir().unwrap();
        let mut shell = Command::new("/bin/sh");
        shell.env_clear().env("LANG", "C.UTF-8").current_dir(&folder);
        text(run(shell.args(["-c", RUN, "sh", script]), b""))
    };
    let expected: String = scripts.iter().map(in_shell).collect();
    assert_eq!(expected.matches("status 0\n").count(), 30, "{expected}");
    on_each_kernel(|machine| {
        let mut join = machine.join(&[]);
        // The path of a socket is short.
        join.env_remove("ESSAIM_SCRATCH");
        let lender = Worker::start(join);
        let mut command = machine.job(&lender, &[]);
        let ran = run(with_script(&mut command, RUN, &scripts), b"").well();
        assert_eq!(String::from_utf8_lossy(&ran.stdout), expected, "{}", ran.stderr);
    });
}
