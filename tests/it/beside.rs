//! Tests of commands that share a home. One that only reads disturbs no other, and none disturbs it.

use std::io::Read;
use std::process::{Command, Stdio};
use std::thread;

use essaim_test_support::{Process, World, guest, run, spawn, submitted, wait_for};

/// Returns the command that runs a job which prints 64 KiB for each of `values`.
fn job(mut command: Command, values: &[&str]) -> Command {
    command.args(["--cpus", "1"]).arg(guest("swell")).arg(":::").args(values);
    command
}

/// Runs a job to its end in the author's home, and returns its identifier.
fn ended_job(world: &World, values: &[&str]) -> String {
    let ran = run(&mut job(world.author("run"), values), b"").well();
    ran.event("submitted")["job"].as_str().unwrap().to_owned()
}

#[test]
fn runs_start_and_end_while_other_commands_read_their_home() {
    let world = World::new("readers");
    let first = ended_job(&world, &["first"]);
    thread::scope(|scope| {
        let runs = scope.spawn(|| ["1", "2", "3", "4", "5"].map(|it| ended_job(&world, &[it])));
        let mut verbs = ["jobs", "results", "explain", "jobs", "clean"].iter().cycle();
        while let Some(&verb) = verbs.next()
            && !runs.is_finished()
        {
            let mut command = world.author(verb);
            command.args((verb == "results").then_some(&first));
            command.args((verb == "clean").then_some("--dry-run"));
            let printed = String::from_utf8(run(&mut command, b"").well().stdout).unwrap();
            assert!(verb != "jobs" || printed.contains(&first), "{printed}");
        }
    });
}

#[test]
fn a_command_that_reads_for_long_leaves_the_home_to_others() {
    let world = World::new("slow-reader");
    let first = ended_job(&world, &["a", "b", "c", "d"]);
    let mut results = world.author("results");
    let mut results = Process(results.arg(&first).stdout(Stdio::piped()).spawn().unwrap());
    // The rest does not fit into the pipe.
    results.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    let mut peers = world.author("peers");
    let (_peers, events) = spawn(peers.args(["--within", "10m", "--peer", "127.0.0.1:1"]));
    wait_for(&events, "unreached");
    ended_job(&world, &["e"]);
    let mut rest = Vec::new();
    results.stdout.take().unwrap().read_to_end(&mut rest).unwrap();
    assert!(results.wait().unwrap().success() && rest.len() == (4 << 16) - 1);
}

#[test]
fn outputs_are_read_beside_a_run_that_has_the_home() {
    let world = World::new("beside-run");
    let first = ended_job(&world, &["a"]);
    let mut waiting = world.author("run");
    let (_run, events) = spawn(waiting.args(["--cpus", "0"]).arg(guest("echo")).args([":::", "1"]));
    let second = submitted(&events);
    assert_eq!(run(world.author("results").arg(first), b"").well().stdout, [b'a'; 1 << 16]);
    let missing = run(world.author("results").arg(&second), b"").event("error");
    assert!(missing["hint"].as_str().unwrap().contains("gets the others"), "{missing}");
}

#[test]
fn runs_that_start_at_once_each_get_a_default_home() {
    let world = World::new("at-once");
    thread::scope(|scope| {
        for value in ["a", "b", "c"] {
            let mut command = world.bare("run");
            command.arg("--no-mdns");
            let mut command = job(command, &[value]);
            scope.spawn(move || assert_eq!(run(&mut command, b"").well().stdout.len(), 1 << 16));
        }
    });
    assert_eq!(run(world.bare("jobs").arg("--json"), b"").well().values().len(), 3);
}
