//! Tests of `essaim swarm remove`. Each world has a data folder of its own, like a machine.

use std::process::{Command, Stdio};

use essaim_test_support::{Ran, Worker, World, guest, refused, run, spawn, tell, until, wait_for};
use serde_json::{Value, json};

/// Machine of a private swarm.
struct Machine {
    name: &'static str,
    world: World,
}

impl Machine {
    fn new(name: &'static str, key_file: &str) -> Machine {
        Machine { name, world: World::new(name).in_swarm(key_file) }
    }

    fn join(&self, peer: Option<&Worker>) -> Worker {
        let mut join = self.world.at(&self.world.dir.path().join("home"), "join");
        join.args(["--name", self.name]).args(peer.iter().flat_map(|it| ["--peer", &it.address]));
        Worker::start(join)
    }

    fn connected(&self) -> Value {
        tell(&self.world, "status", &self.world.dir.path().join("home"))["connected"].clone()
    }
}

fn remove(on: &World, peer: &Worker, words: &[&str]) -> Command {
    let mut command = on.alone("swarm");
    command.args(["remove", "--peer", &peer.address]).args(words);
    command
}

/// Runs a job of one chunk on the peers, and returns the command's messages.
fn one_chunk(on: &World, peer: &Worker) -> Ran {
    let mut command = on.alone("run");
    command.args(["--json", "--cpus", "0", "--peer", &peer.address]).arg(guest("echo"));
    run(command.args([":::", "1"]), b"").well()
}

#[test]
fn a_removed_machine_cannot_return_and_the_others_go_on_with_their_job() {
    let creator = World::private();
    let [stays, goes, sleeps] =
        ["stays", "goes", "sleeps"].map(|it| Machine::new(it, creator.swarm()));
    let staying = stays.join(None);
    let mut going = goes.join(Some(&staying));
    // A second node there would save the new key for the first.
    let mut twin = goes.world.alone("join");
    twin.args(["--name", "twin", "--peer", &going.address]);
    let mut twin = Worker::start(twin);
    until("the machines are connected", || goes.connected() == 2);

    // The job cannot end before its reader and its workers go on.
    let values: Vec<String> = (0..40).map(|value| value.to_string()).collect();
    let mut job = creator.author("run");
    job.args(["--cpus", "0", "--peer", &staying.address])
        .arg(guest("slow"))
        .arg(":::")
        .args(&values);
    let homes = [(&stays, "home"), (&goes, "home"), (&goes, "home0")];
    let tell_all = |verb, count| {
        homes[..count]
            .iter()
            .for_each(|(at, home)| _ = tell(&at.world, verb, &at.world.dir.path().join(home)));
    };
    tell_all("pause", 3);
    let (mut child, events) = spawn(job.stdout(Stdio::piped()));
    wait_for(&events, "submitted");
    until("the author is connected", || stays.connected().as_u64() >= Some(3));

    let removed =
        run(&mut remove(&creator, &staying, &["--json", "goes"]), b"").well().event("removed");
    assert_eq!(removed["removed"].as_array().unwrap().len(), 2, "{removed}");
    assert_eq!(removed["staying"].as_array().unwrap().len(), 2, "{removed}");
    until("at most the twin is left to the removed node", || goes.connected().as_u64() <= Some(1));
    tell_all("resume", 3);
    assert_eq!(wait_for(&events, "done")["by"], json!({ &staying.peer: 40 }));
    let printed = std::io::read_to_string(child.stdout.take().unwrap()).unwrap();
    assert!(child.wait().unwrap().success() && printed.lines().eq(&values));

    twin.interrupt();
    going.interrupt();
    // The new key survives a restart, although the key file is the old one.
    drop(staying);
    let staying = stays.join(None);
    for machine in [&goes, &sleeps] {
        let node = machine.join(Some(&staying));
        assert!(node.event("outdated-key")["hint"].as_str().unwrap().contains("essaim pair"));
        assert_eq!((machine.connected(), stays.connected()), (0.into(), 0.into()));
    }
    // A machine that dials nobody is told by those that dial it.
    let late = Machine::new("late", creator.swarm());
    let waiting = late.join(None);
    let mut dials = creator.alone("join");
    dials.args(["--peer", &waiting.address]);
    let dials = Worker::start(dials);
    let _ = (waiting.event("outdated-key"), dials.event("unreached"));
    until("its status tells it", || {
        tell(&late.world, "status", &late.world.dir.path().join("home"))["trouble"]
            .as_str()
            .is_some_and(|it| it.contains("new key"))
    });
    // A machine that was told gives nothing to one with the old key.
    let thief = Machine::new("thief", creator.swarm());
    let stolen = thief.join(None);
    let _ = sleeps.join(Some(&stolen)).event("unreached");

    // The new key file admits a machine, and so does pairing.
    one_chunk(&Machine::new("new", removed["file"].as_str().unwrap()).world, &staying);
    let paired = sleeps.world.in_swarm("");
    paired.file("data/essaim/default.swarm", std::fs::read(creator.swarm()).unwrap());
    let (_offer, events) = spawn(stays.world.bare("pair").args(["--json", "--no-mdns"]));
    let shown = wait_for(&events, "code");
    let code = shown["code"].as_str().unwrap();
    let address = shown["addresses"][0].as_str().unwrap();
    run(paired.bare("pair").args([code, "--peer", address]), b"").well();
    one_chunk(&paired, &staying);
}

#[test]
fn only_the_manager_removes_and_only_one_machine_that_it_finds() {
    let creator = World::private();
    let machines = ["pi", "pi"].map(|name| Machine::new(name, creator.swarm()));
    let one = machines[0].join(None);
    let two = machines[1].join(Some(&one));
    until("the machines are connected", || machines[0].connected() == 1);
    let member = &machines[0].world;
    let wrong_key = member.file("wrong", "00".repeat(32));
    let show =
        |on: &World| run(on.bare("swarm").args(["show", "--json"]), b"").well().values().remove(0);
    let key = show(&creator)["manager_key"].as_str().unwrap().to_owned();
    for (on, words, said) in [
        (member, &["pi"][..], "is not the manager"),
        (member, &["pi", "--key", wrong_key.to_str().unwrap()], "not the manager's key"),
        (member, &[&one.peer[..8], "--key", &key], "is this machine"),
        (&creator, &["pie"], "no machine pie is online"),
        (&creator, &["pi"], "several machines are pi"),
        (&World::new("public"), &["pi"], "everybody can join"),
    ] {
        refused(&mut remove(on, &one, words), 1, &[said]);
    }
    run(&mut remove(&creator, &one, &["--dry-run", &two.peer[..8]]), b"").well();
    assert_eq!(show(member).get("removals"), None);

    run(&mut remove(member, &one, &[&two.peer[..8], "--key", &key]), b"").well();
    let _ = two.event("outdated-key");
    assert_eq!(
        [member, &machines[1].world].map(|on| show(on)["removals"].as_u64()),
        [Some(1), None]
    );
    // The creator was offline, and must not give out a second key with the same number.
    refused(&mut remove(&creator, &one, &["--offline"]), 1, &["has a new key"]);
}
