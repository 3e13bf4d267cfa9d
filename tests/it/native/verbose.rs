//! The log of `-v` tells why a job does not go on, and `status --json` counts what a node has sent.

use std::process::Command;

use essaim_test_support::full::Disk;
use essaim_test_support::{Events, Worker, noise, run, spawn, tell, until, wait_for};

use super::{author, private, with_script, worker};

/// Waits for a line of the author's log about a job and `peer` that has all of `words`.
#[track_caller]
fn logs(events: &Events, peer: &Worker, words: &[&str]) {
    let span = format!("}}:peer{{id={}", &peer.peer[..6]);
    let is_wanted =
        |line: &str| [words, &["job{id=", &span]].concat().iter().all(|word| line.contains(word));
    until(&format!("a line has {words:?}"), || {
        events.try_iter().any(|event| event["line"].as_str().is_some_and(is_wanted))
    });
}

#[test]
fn the_log_names_a_peer_without_the_command() {
    let world = private();
    let mut peer = worker(&world, &["-v"]);
    let (_job, events) =
        spawn(author(&world, &[&peer]).args(["-v", "--no-software", "no-such-tool", ":::", "x"]));
    logs(&events, &peer, &["stands by", "no-such-tool"]);
    peer.logs(&["job{id=", "no-such-tool"]);
    peer.logs(&["peer{id=", " connected"]);
}

#[test]
fn the_log_names_a_full_disk_at_a_peer() {
    let world = private();
    let Some(disk) = Disk::new(&world) else { return };
    let mut join = world.at(&disk.path("home"), "join");
    join.args(["--native", "-v"]);
    let mut peer = Worker::start(join);
    disk.fill(1 << 10);
    let mut command = author(&world, &[&peer]);
    let (_job, events) = spawn(with_script(command.arg("-v"), "head -c 5M /dev/urandom", &["x"]));
    logs(&events, &peer, &["disk"]);
    peer.logs(&["disk"]);
}

#[test]
fn the_log_follows_the_chunk_of_a_peer_that_falls_silent() {
    let world = private();
    let mut peer = worker(&world, &["-v"]);
    let mut command = author(&world, &[&peer]);
    let (_job, events) = spawn(with_script(command.arg("-v"), "sleep 600", &["x"]));
    logs(&events, &peer, &["a member has joined"]);
    logs(&events, &peer, &["chunk{id=0}", "move to the peer"]);
    peer.logs(&["chunk{id=0}", "come here"]);
    let signal = |name: &str| {
        run(Command::new("kill").args([name, &peer.process().to_string()]), b"").well()
    };
    signal("-STOP");
    logs(&events, &peer, &["a member is given up: "]);
    signal("-CONT");
    logs(&events, &peer, &["a member is back"]);
}

#[test]
fn the_status_counts_messages_and_bytes_by_kind() {
    let world = private();
    let home = world.dir.path().join("counting");
    let mut join = world.at(&home, "join");
    join.args(["--native", "-v"]);
    let mut peer = Worker::start(join);
    world.file("input", noise(30_000));
    let mut command = author(&world, &[&peer]);
    let (_job, events) = spawn(command.args(["--per-file", "wc", "input"]));
    wait_for(&events, "done");
    peer.logs(&["job{id=", "chunk{id=0}", "peer{id=", "a blob is fetched", "bytes=30000"]);
    let traffic = &tell(&world, "status", &home)["traffic"];
    let number = |path: &str| traffic.pointer(path).and_then(|count| count.as_u64()).unwrap_or(0);
    assert!(
        number("/messages/results/sent") > 0 && number("/messages/results/received") == 0,
        "{traffic}"
    );
    assert!(number("/messages/grant/received") > 0 && number("/streams/kad/sent") > 0, "{traffic}");
    assert!(
        number("/streams/direct/sent_bytes") > number("/messages/results/sent_bytes"),
        "{traffic}"
    );
    assert!((30_000..60_000).contains(&number("/streams/blob/received_bytes")), "{traffic}");
}
