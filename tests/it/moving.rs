//! Tests of what commands say about running nodes: the swarms in which they stay when the default
//! swarm or a key changes, and the cores that they lend.

use std::path::Path;
use std::process::Command;

use essaim_test_support::{Ran, Worker, World, guest, run, spawn, submitted, until, wait_for};
use serde_json::{Value, json};

/// Returns the events of a command that name a node which stays in its swarm.
fn staying(ran: &Ran) -> Vec<Value> {
    let events = ran.stderr.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    events.filter(|event| event["event"] == "staying").collect()
}

/// Returns the identifiers of the nodes that stay, in order.
fn staying_peers(command: &mut Command) -> Vec<Value> {
    let ran = run(command.arg("--json"), b"").well();
    staying(&ran).iter().map(|event| event["peer"].clone()).collect()
}

/// Pairs two machines. Returns the events of the first one, and the outcome of the command `take`.
fn pair(here: &World, take: &mut Command) -> (Vec<Value>, Ran) {
    let (mut offer, events) = spawn(here.bare("pair").args(["--json", "--no-mdns"]));
    let shown = wait_for(&events, "code");
    let code = &shown["code"];
    let address = &shown["addresses"][0];
    take.args(["--json", code.as_str().unwrap(), "--peer", address.as_str().unwrap()]);
    let taken = run(take, b"").well();
    assert!(offer.wait().unwrap().success());
    (events.iter().collect(), taken)
}

fn machines() -> [World; 2] {
    ["here", "there"].map(|name| World::new(name).in_swarm(""))
}

#[test]
fn pairing_names_the_running_nodes_and_its_hint_moves_them() {
    let [here, there] = machines();
    let join = |options: &[&str]| {
        let mut join = there.bare("join");
        join.arg("--no-mdns").args(options);
        Worker::start(join)
    };
    let worker = join(&["--public"]);
    // This job waits for a worker, in a home that no other command names.
    let mut waiting = here.author("run");
    let (_author, events) =
        spawn(waiting.args(["--public", "--cpus", "0"]).arg(guest("echo")).args([":::", "a"]));
    submitted(&events);

    let (given, taken) = pair(&here, &mut there.bare("pair"));
    let author = given.iter().find(|event| event["event"] == "staying").expect("the author's node");
    assert!(Path::new(author["home"].as_str().unwrap()).ends_with("author"), "{author}");
    assert_eq!(author["swarm"], "public");
    let [named] = &staying(&taken)[..] else { panic!("{}", taken.stderr) };
    assert_eq!((&named["peer"], &named["swarm"]), (&json!(worker.peer), &json!("public")));

    let home = named["home"].as_str().unwrap();
    assert!(named["hint"].as_str().unwrap().contains(&format!("`essaim stop --home {home}`")));
    run(there.bare("stop").args(["--home", home]), b"").well();
    worker.ends();
    let mut worker = join(&[]);
    assert_eq!(worker.joined["private"], true);
    assert_eq!(staying_peers(there.bare("swarm").arg("leave")), [json!(worker.peer)]);

    // The new swarm has the name of the earlier one.
    let [third, _] = machines();
    assert_eq!(staying(&pair(&third, &mut there.bare("pair")).1)[0]["swarm"], "own");
    worker.kill();
    assert!(staying_peers(there.bare("swarm").arg("leave")).is_empty(), "the node has crashed");
}

#[test]
fn a_new_key_names_the_nodes_that_have_the_old_one() {
    let world = World::private();
    let member = Worker::start(world.alone("join"));
    let world = world.in_swarm("elsewhere");
    let _other = Worker::start(world.alone("join"));
    let file = world.dir.path().join("lab.swarm");
    let world = world.in_swarm(file.to_str().unwrap());
    assert!(staying_peers(world.bare("swarm").arg("show")).is_empty());
    assert!(staying_peers(world.bare("swarm").args(["new", "office"])).is_empty());
    let named = [json!(member.peer)];
    assert_eq!(staying_peers(world.bare("swarm").args(["new", "lab"])), named);
    assert_eq!(staying_peers(world.bare("swarm").arg("rotate").arg(&file)), named);
    assert_eq!(staying_peers(world.bare("swarm").arg("show")), named);
}

#[test]
fn pairing_says_if_a_setting_selects_another_swarm() {
    let [here, there] = machines();
    let (given, taken) = pair(&here, there.bare("pair").env("ESSAIM_SWARM", "office"));
    assert!(taken.event("other-swarm")["message"].as_str().unwrap().contains("`office`"));
    assert!(given.iter().all(|event| event["event"] != "other-swarm"), "{given:?}");
}

#[test]
fn peers_are_listed_with_the_cores_that_they_lend_and_those_that_are_free() {
    let world = World::new("cores");
    let worker = Worker::start(world.alone("join"));
    let peers = |options: &[&str]| {
        let mut peers = world.alone("peers");
        run(peers.args(["--within", "200s", "--peer", &worker.address]).args(options), b"").well()
    };
    let cores = || {
        let listed = &peers(&["--json"]).values()[0];
        (listed["cores"].as_u64().unwrap(), listed["cores_spare"].as_u64().unwrap())
    };
    assert_eq!(cores(), (1, 1));
    let mut busy = world.author("run");
    busy.args(["--cpus", "0", "--timeout", "10m", "--peer", &worker.address]);
    let (_author, events) = spawn(busy.arg(guest("loop")).args([":::", "a"]));
    let job = submitted(&events);
    until("the core is busy", || cores() == (1, 0));
    let summary = peers(&[]).stderr;
    assert!(summary.contains("1 other machine lends 1 core, 0 of them free"), "{summary}");
    run(world.author("cancel").arg(job), b"").well();
    until("the core is free", || cores() == (1, 1));
}
