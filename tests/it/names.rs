//! Tests of the names by which people tell machines apart, and of the address that a node prints.

use serde_json::Value;

use essaim_test_support::{Worker, World, guest, run, spawn, wait_for};

#[test]
fn a_machine_is_named_beside_its_identifier() {
    let world = World::new("names");
    let mut join = world.alone("join");
    join.args(["--name", "lab-3"]);
    let worker = Worker::start(join);
    let label = format!("{}@lab-3", &worker.peer[..8]);

    let log = world.dir.path().join("log");
    let mut command = world.alone("run");
    command.args(["--cpus", "0", "--peer", &worker.address, "--joblog"]).arg(&log);
    let ran = run(command.arg(guest("echo")).args([":::", "1", "2"]), b"").well();
    assert!(ran.stderr.contains(&format!("by 1 other machine: {label} 2")), "{}", ran.stderr);
    let log = std::fs::read_to_string(log).unwrap();
    let hosts: Vec<&str> = log.lines().filter_map(|line| line.split('\t').nth(1)).collect();
    assert_eq!(hosts, ["Host", &label, &label]);

    let peers = |options: &[&str]| {
        let mut command = world.alone("peers");
        run(command.args(["--peer", &worker.address]).args(options), b"").well()
    };
    let ran = peers(&[]);
    let listed = String::from_utf8(ran.stdout).unwrap();
    assert!(listed.lines().any(|line| line.starts_with(&label)), "{listed}");
    assert!(ran.stderr.contains("essaim: 1 other machine lends "), "{}", ran.stderr);
    let listed: Value = serde_json::from_slice(&peers(&["--json"]).stdout).unwrap();
    assert_eq!(listed["name"], "lab-3");
}

#[test]
fn a_command_that_cannot_use_the_running_node_still_learns_names() {
    let world = World::new("two-nodes");
    let mut join = world.alone("join");
    join.args(["--name", "lab-3"]);
    let worker = Worker::start(join);
    let mut own = world.bare("join");
    own.args(["--no-mdns", "--name", "here"]);
    let _own = Worker::start(own);
    let mut command = world.bare("run");
    command.args(["--no-mdns", "--cpus", "0", "--peer", &worker.address]).arg(guest("echo"));
    let ran = run(command.args([":::", "1"]), b"").well();
    assert!(ran.stderr.contains("@lab-3 1"), "{}", ran.stderr);
}

#[test]
fn a_node_prints_the_one_command_by_which_others_reach_it() {
    let world = World::new("address");
    let (_node, events) = spawn(&mut world.alone("join"));
    let mut lines = Vec::new();
    while lines.last().is_none_or(|line: &String| !line.contains("press Ctrl-C")) {
        lines.push(wait_for(&events, "log")["line"].as_str().unwrap().to_owned());
    }
    assert!(lines.iter().all(|line| !line.contains("/ip4/")), "{lines:#?}");
    let printed = format!("essaim run --public --swarm {} --peer 127.0.0.1:", world.swarm());
    let (_, port) = lines.iter().find_map(|line| line.split_once(&printed)).expect("a command");
    let address = format!("127.0.0.1:{}", port.trim_end_matches(" …"));

    let mut command = world.alone("run");
    command.args(["--cpus", "0", "--peer", &address]).arg(guest("echo")).args([":::", "1"]);
    assert_eq!(run(&mut command, b"").well().stdout, b"1\n");
}
