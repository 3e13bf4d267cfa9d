//! Tests of the discovery of peers.

use std::collections::BTreeSet;
use std::process::Stdio;

use tokio::net::TcpSocket;

use essaim_test_support::{Worker, World, guest, run, spawn, until, wait_for};

#[test]
fn twenty_peers_in_a_chain_are_all_found_through_the_dht() {
    let world = World::new("chain");
    let mut chain: Vec<Worker> = Vec::new();
    for _ in 0..20 {
        let mut join = world.alone("join");
        if let Some(last) = chain.last() {
            join.args(["--peer", &last.address]);
        }
        chain.push(Worker::start(join));
    }
    // The twenty-first node knows only the first node of the chain.
    let found = run(
        world.alone("peers").args(["--json", "--within", "60s", "--peer", &chain[0].address]),
        b"",
    )
    .well();
    let lines = found.values();
    let listed: BTreeSet<&str> = lines.iter().map(|line| line["peer"].as_str().unwrap()).collect();
    let expected: BTreeSet<&str> = chain.iter().map(|worker| worker.peer.as_str()).collect();
    assert_eq!(listed, expected);
    assert!(lines.iter().all(|line| line["cores_spare"] == 1), "{lines:?}");
}

#[test]
fn peers_on_one_machine_find_one_another_without_an_address() {
    let world = World::new("near");
    let worker = Worker::start(world.near("join"));
    let ran = run(
        world
            .near("run")
            .args(["--json", "--cpus", "0"])
            .arg(guest("echo"))
            .args([":::", "a", "b"]),
        b"",
    )
    .well();
    assert_eq!(ran.stdout, b"a\nb\n");
    assert_eq!(ran.event("done")["by"][&worker.peer], 2);
}

#[test]
fn with_the_option_lend_a_run_works_on_the_jobs_of_others() {
    let world = World::new("lend");
    let mut command = world.near("run");
    command.args(["--json", "--lend", "--cpus", "2", "--timeout", "1h", "--memory", "16MiB"]);
    // The lender's own chunk never ends.
    command.arg(guest("stuck")).args([":::", "x"]);
    let (_lender, events) = spawn(command.stdout(Stdio::null()));
    wait_for(&events, "submitted");
    let mut command = world.near("run");
    command.args(["--cpus", "0", "--memory", "16MiB"]).arg(guest("echo")).args([":::", "a", "b"]);
    assert_eq!(run(&mut command, b"").well().stdout, b"a\nb\n");
}

#[test]
fn a_named_peer_that_does_not_answer_is_reported_with_the_reason() {
    let world = World::new("nobody");
    // Nobody listens at this port, and no other program can take it.
    let taken = TcpSocket::new_v4().unwrap();
    taken.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let peer = taken.local_addr().unwrap().to_string();
    let mut join = world.alone("join");
    let (_node, events) = spawn(join.args(["--json", "--cpus", "1", "--peer", &peer]));
    let unreached = wait_for(&events, "unreached");
    assert_eq!(unreached["peer"], peer.as_str());
    assert!(unreached["reason"].as_str().unwrap().contains("refused"), "{unreached}");
}

#[test]
fn a_job_that_needs_two_machines_says_so_if_it_is_alone() {
    let world = World::new("copies");
    let mut command = world.alone("run");
    command.args(["--copies", "2"]).arg(guest("echo")).args([":::", "a"]);
    let (_alone, events) = spawn(command.stdout(Stdio::null()));
    // Messages are not JSON here, and arrive as lines of a log.
    let line = || wait_for(&events, "log")["line"].as_str().unwrap().to_owned();
    while !line().contains("each chunk needs 2 machines") {}
}

#[test]
fn peers_of_different_swarms_do_not_connect() {
    let world = World::new("here");
    let other = World::new("there");
    let worker = Worker::start(world.alone("join"));
    let found = run(other.alone("peers").args(["--within", "1s", "--peer", &worker.address]), b"");
    assert_eq!(found.status, 1);
    assert!(found.stderr.contains("hint:"), "{}", found.stderr);
}

#[test]
fn each_node_without_a_home_option_gets_its_own_home() {
    let world = World::new("homes");
    let one = Worker::start(world.bare("join"));
    let two = Worker::start(world.bare("join"));
    assert_ne!(one.peer, two.peer);
    let ran =
        run(world.bare("run").args(["--cpus", "0"]).arg(guest("echo")).args([":::", "x"]), b"")
            .well();
    assert_eq!(ran.stdout, b"x\n");
}

#[test]
fn the_node_of_this_machine_is_no_peer() {
    let world = World::new("itself");
    let own = Worker::start(world.at(&world.dir.path().join("author"), "join"));
    let peers = |within| {
        let mut command = world.author("peers");
        run(command.args(["--within", within, "--peer", &own.address]), b"")
    };
    let mut alone = None;
    until("the search has met the node", || alone.insert(peers("1s")).status == 0);
    let alone = alone.unwrap();
    assert_eq!((alone.values().len(), &alone.event("this-machine")["cores"]), (0, &1.into()));
    let mut join = world.alone("join");
    join.args(["--peer", &own.address]);
    let other = Worker::start(join);
    let [listed] = &peers("200s").well().values()[..] else { panic!("one peer") };
    assert_eq!(listed["peer"], other.peer);
}
