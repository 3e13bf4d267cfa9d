//! Secrets stay on this machine unless they are named, through every door of the command.

use std::fs;
use std::process::Command;

use essaim_test_support::{Ran, Worker, World, cannot_run, guest, run};

use super::{author, fails, open_folder, private, text, worker};

/// Prints a secret, some harmless variables and the content of some files, and exits with its first argument.
const SHOW: &str =
    "echo ${DB_PASSWORD-none} $MAX_TOKENS $SORT_KEY $PASS $TEMP; cat /dev/null $2; exit $1";

/// Returns `essaim VERB --as-here` in a project with secrets, for this machine or for a `peer`.
fn as_here(world: &World, verb: &str, peer: Option<&Worker>) -> Command {
    let project = open_folder(world, "project");
    for (name, content) in [("show", SHOW), ("prod.env", "env\n"), ("secrets.yaml", "yaml\n")] {
        fs::write(project.join(name), content).unwrap();
    }
    let mut command = world.author(verb);
    command.args(["--as-here", "--cpus", if peer.is_some() { "0" } else { "1" }]);
    command.args(peer.iter().flat_map(|peer| ["--peer", &peer.address])).current_dir(project);
    command.envs([("DB_PASSWORD", "made-up"), ("MAX_TOKENS", "512"), ("SORT_KEY", "date")]);
    command.envs([("PASS", "2"), ("TEMP", "310")]);
    command
}

/// Runs a script for `sh` through `exec` and through `run`.
fn through_both(world: &World, peer: Option<&Worker>, options: &[&str], script: &str) -> [Ran; 2] {
    let mut exec = as_here(world, "exec", peer);
    exec.args(options).args(["--", "sh", "-c", script]);
    let mut job = as_here(world, "run", peer);
    job.args(options).args(["--native", "--retries=0", "sh", "--", "-c", script, "{}", ":::", "a"]);
    [exec, job].map(|mut command| run(&mut command, b""))
}

fn has_fuse() -> bool {
    let has_fuse = fs::File::options().write(true).open("/dev/fuse").is_ok();
    if !has_fuse {
        cannot_run("with /dev/fuse");
    }
    has_fuse
}

#[test]
fn another_machine_gets_harmless_variables_and_the_secrets_that_are_named() {
    if !has_fuse() {
        return;
    }
    let world = private();
    let peer = worker(&world, &[]);
    for (options, script, expected) in [
        (&[][..], "sh show 0", "none 512 date 2 310\n"),
        (
            &["--env", "DB_PASSWORD", "--serve", "prod.env"],
            "sh show 0 'prod.e'nv",
            "made-up 512 date 2 310\nenv\n",
        ),
        (&[], "test $DB_PASSWORD; sh show 0 secrets.yaml", "made-up 512 date 2 310\nyaml\n"),
    ] {
        for ran in through_both(&world, Some(&peer), options, script) {
            assert!(!ran.stderr.contains("secret variables"), "{}", ran.stderr);
            assert_eq!(text(ran), expected, "{script}");
        }
    }
    for ran in through_both(&world, Some(&peer), &[], "sh show 3") {
        fails(&ran, &["secret variables", "DB_PASSWORD", "--env"]);
        assert!(!ran.stderr.contains("made-up") && !ran.stderr.contains("MAX_TOKENS"));
    }
}

#[test]
fn this_machine_keeps_all_variables() {
    if !has_fuse() {
        return;
    }
    let world = private();
    for ran in through_both(&world, None, &[], "sh show 0") {
        assert!(text(ran).starts_with("made-up 512 date 2 310\n"));
    }
    for ran in through_both(&world, None, &[], "sh show 3") {
        assert!(ran.status != 0 && !ran.stderr.contains("secret variables"), "{}", ran.stderr);
    }
}

#[test]
fn a_chunks_own_folder_lacks_the_secrets_that_nothing_names() {
    let world = private();
    open_folder(&world, "in/.ssh");
    let key = "-----BEGIN OPENSSH PRIVATE KEY-----\n";
    for (name, content) in
        [("in/a", ""), ("in/prod.env", "made-up"), ("in/.ssh/config", ""), ("in/id", key)]
    {
        world.file(name, content);
    }
    let list = |options: &[&str]| {
        run(
            author(&world, &[])
                .arg("--discard")
                .args(options)
                .args(["ls", "--", "-A", "in", ":::", "in"]),
            b"",
        )
    };
    for option in [&["--in", "in"], &["--data", "in"], &["--in", "{}"]] {
        let ran = list(option);
        assert!(
            ["in/prod.env", "in/.ssh", "in/id"].iter().all(|it| ran.stderr.contains(it)),
            "{ran:?}"
        );
        assert_eq!(text(ran), "a\n");
    }
    let ran = list(&["--in", "in", "--in", "in/prod.env"]);
    assert!(ran.stderr.contains("a secret: in/.ssh, in/id\""), "{}", ran.stderr);
    assert_eq!(text(ran), "a\nprod.env\n");

    let mut sandboxed = world.author("run");
    sandboxed.args(["--data", "in"]).arg(guest("cat")).args([":::", "in/prod.env"]);
    let ran = run(sandboxed.current_dir(world.dir.path()), b"");
    assert!(ran.stdout == b"errno 44\n" && ran.stderr.contains("looks like a secret"), "{ran:?}");
}
