//! Commands that are clients of the user's running node. All of them use the default homes.

use std::process::{Command, Stdio};

use essaim_test_support::{
    Streamed, Worker, World, guest, in_shell, process, random_lines, run, spawn, submitted, until,
    wait_for,
};
use serde_json::Value;

use essaim_test_support::http::Server;

fn command(world: &World, verb: &str) -> Command {
    let mut command = world.bare(verb);
    command.arg("--no-mdns");
    if verb != "join" {
        command.arg("--json");
    }
    command
}

fn jobs(world: &World) -> Vec<Value> {
    run(&mut command(world, "jobs"), b"").well().values()
}

/// Returns the number of default homes.
fn homes(world: &World) -> usize {
    (1..9).filter(|slot| world.dir.path().join(format!("data/essaim/{slot}")).exists()).count()
}

/// Returns a command whose job of 40 chunks takes a while, and its output.
fn slow(world: &World) -> (Command, Vec<u8>) {
    let mut command = command(world, "run");
    let values = (0..40).map(|value| value.to_string());
    command.arg(guest("slow")).arg(":::").args(values.clone());
    (command, values.flat_map(|value| (value + "\n").into_bytes()).collect())
}

#[test]
#[cfg(linux)]
fn a_run_uses_the_running_node_with_its_own_folder_files_and_streams() {
    let world = World::new("one-files");
    let node = Worker::start(command(&world, "join"));
    let text = random_lines(3_000);
    world.file("text", &text);
    let mut copy = command(&world, "run");
    copy.current_dir(world.dir.path()).args(["--per-file", "--joblog", "log", "--out-file"]);
    copy.arg("{}.copy=/out").arg(guest("copy")).args(["text", "--", "{}", "/out"]);
    assert_eq!(run(&mut copy, b"").well().event("done")["me"], node.peer);
    let read = |name| std::fs::read_to_string(world.dir.path().join(name)).unwrap();
    assert_eq!((read("text.copy") == text, read("log").lines().count()), (true, 2));

    // This path leads the node to another file than the command.
    let mut through = command(&world, "run");
    through.args(["--block", "16KiB"]).arg(guest("through")).arg("/dev/fd/3");
    let mut shell = in_shell("\"$@\" 3< text", &through);
    assert!(run(shell.current_dir(world.dir.path()), b"").well().stdout == text.as_bytes());

    let mut endless = Streamed::start(command(&world, "run").arg(guest("through")));
    for (line, lines) in [("a\n", "a\n"), ("b\n", "a\nb\n")] {
        endless.write(line.as_bytes());
        endless.prints(|out| out == lines.as_bytes());
    }
    assert_eq!(endless.is_done().0, 0);
    assert_eq!(homes(&world), 1);
    assert!(jobs(&world).iter().all(|job| job["state"] == "ended"));
}

#[test]
fn other_options_than_those_of_the_node_start_another_one_and_are_named() {
    let world = World::new("one-other");
    let node = Worker::start(command(&world, "join"));
    for (option, value) in [
        ("--upload", "1MiB"),
        ("--peer", &node.address),
        ("--sandbox", "none"),
        ("--name", "ada"),
        ("--http", "127.0.0.1:0"),
    ] {
        let other = format!("{option}={value}");
        let ran = run(command(&world, "run").arg(&other).arg(guest("echo")), b"a").well();
        assert_ne!(ran.event("done")["me"], node.peer, "{other}");
        let said = format!("this command starts an essaim of its own, because of {option}");
        assert_eq!(ran.event("other-node")["message"], said);
    }
    let ran = run(command(&world, "run").arg(guest("echo")), b"a").well();
    assert!(!ran.stderr.contains("other-node"), "{}", ran.stderr);
}

#[test]
fn a_job_goes_on_after_ctrl_c_without_peers_although_the_node_is_paused() {
    let world = World::new("one-goes-on");
    let _node = Worker::start(command(&world, "join"));
    run(&mut command(&world, "pause"), b"").well();
    let (mut slow, output) = slow(&world);
    let (mut client, events) = spawn(slow.stdout(Stdio::null()));
    let job = submitted(&events);
    assert!(process::signal(client.id(), "INT"));
    let message = wait_for(&events, "error")["message"].to_string();
    assert!(message.contains("your running essaim goes on"), "{message}");
    assert_eq!(client.wait().unwrap().code(), Some(130));
    until("the node has finished the job", || jobs(&world)[0]["state"] == "uncollected");
    for verb in ["results", "attach", "results"] {
        assert_eq!(run(command(&world, verb).arg(&job), b"").well().stdout, output, "{verb}");
    }
    assert_eq!((homes(&world), &jobs(&world)[0]["state"]), (1, &"ended".into()));
}

#[test]
fn the_job_of_a_dead_client_can_be_taken_over_by_one_command_and_cancelled() {
    let world = World::new("one-taken");
    let _node = Worker::start(command(&world, "join"));
    let mut stuck = command(&world, "run");
    stuck.args(["--timeout", "1h"]).arg(guest("stuck")).args([":::", "a", "x"]);
    let mut first = Streamed::start(&mut stuck);
    let job = submitted(&first.events);
    first.prints(|out| out == b"a\n");
    let refused = run(command(&world, "attach").arg(&job), b"");
    assert!(refused.stderr.contains("is followed by a process"), "{}", refused.stderr);
    drop(first);
    let mut again = Streamed::start(&mut stuck);
    assert_eq!(wait_for(&again.events, "resumed")["job"], job);
    again.prints(|out| out == b"a\n");
    run(command(&world, "cancel").arg(&job), b"").well();
    assert_eq!(again.ends("error").0, 130);
    assert_eq!(jobs(&world)[0]["result"], "cancelled");
}

#[test]
fn nothing_is_lost_if_the_node_dies_or_leaves_under_a_client() {
    for signal in ["KILL", "TERM"] {
        let world = World::new("one-dies");
        let node = Worker::start(command(&world, "join"));
        let (mut slow, output) = slow(&world);
        let mut client = Streamed::start(&mut slow);
        let job = submitted(&client.events);
        client.prints(|out| !out.is_empty());
        assert!(process::signal(node.process(), signal));
        let (status, error) = client.ends("error");
        let hint = error["hint"].as_str().unwrap();
        assert!(status != 0 && hint.contains(&format!("essaim attach {}", &job[..8])), "{error}");
        let cause = if signal == "KILL" { "has ended" } else { "your running essaim was stopped" };
        assert!(error["message"].as_str().unwrap().contains(cause), "{error}");
        until("the node has ended", || !process::is_running(node.process()));
        let attached = run(command(&world, "attach").arg(&job), b"").well();
        assert_eq!(attached.stdout, output);
        assert!(attached.event("attached")["sealed"].as_u64() > Some(0));
    }
}

#[test]
fn the_page_shows_the_jobs_of_the_command_whichever_has_started_the_node() {
    for is_joined in [false, true] {
        let world = World::new("one-page");
        let _node = is_joined.then(|| Worker::start(command(&world, "join")));
        let server = Server::start(&mut command(&world, "serve"));
        let mut client = Streamed::start(
            command(&world, "run").args(["--timeout", "1h"]).arg(guest("stuck")).args([":::", "x"]),
        );
        let job = submitted(&client.events);
        assert_eq!(server.get(&format!("/jobs/{job}"))["state"], "running");
        server.call("POST", &format!("/jobs/{job}/cancel"), b"").json(200);
        assert_eq!((client.ends("error").0, homes(&world)), (130, 1));
    }
}

#[test]
fn the_page_lists_and_cancels_the_job_of_a_command_with_a_node_of_its_own() {
    let world = World::new("one-elsewhere");
    let mut stuck = command(&world, "run");
    let mut first =
        Streamed::start(stuck.arg("--timeout=1h").arg(guest("stuck")).args([":::", "x"]));
    let job = submitted(&first.events);
    let server = Server::start(&mut command(&world, "serve"));
    until("the page has the job", || server.get("/jobs")[0]["job"] == job);
    let refused = server.call("GET", &format!("/jobs/{job}/output"), b"").json(409);
    assert!(refused["message"].to_string().contains("runs in another process"), "{refused}");
    server.call("POST", &format!("/jobs/{job}/cancel"), b"").json(200);
    assert_eq!(first.ends("error").0, 130);
}

#[test]
fn marks_for_peers_reach_the_home_of_the_running_node() {
    let world = World::new("one-marks");
    let mut node = Worker::start(command(&world, "join"));
    let peer = "ab".repeat(32);
    run(command(&world, "peers").args(["--mine", &peer]), b"").well();
    node.interrupt();
    let removed = run(command(&world, "peers").args(["--not-mine", "abab"]), b"").well();
    assert_eq!((homes(&world), &removed.event("not-mine")["peer"]), (1, &peer.into()));
}
