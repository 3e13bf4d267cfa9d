//! Tests of private swarms, and of the commands `essaim swarm` and `essaim pair`.

use essaim_test_support::{Worker, World, guest, run, spawn, wait_for};
use serde_json::{Value, json};

/// Number of chunks of the job that the members share.
const CHUNKS: usize = 40;

#[test]
fn only_nodes_with_the_key_share_a_job() {
    let lab = World::private();
    let member = Worker::start(lab.alone("join"));
    // The outsider knows the name of the swarm and the address of a member, but not the key.
    let public = World::new("outsider").in_swarm("lab");
    let mut join = public.alone("join");
    join.args(["--peer", &member.address]);
    let mut outsider = Worker::start(join);

    let values: Vec<String> = (0..CHUNKS).map(|value| value.to_string()).collect();
    let mut command = lab.alone("run");
    command.args(["--json", "--cpus", "0", "--peer", &outsider.address]);
    command.args(["--peer", &member.address]).arg(guest("moody")).arg(":::").args(&values);
    let ran = run(&mut command, b"").well();
    assert!(String::from_utf8(ran.stdout.clone()).unwrap().lines().eq(&values));
    let done = ran.event("done");
    assert_eq!(done["by"], json!({ &member.peer: CHUNKS }), "{done}");
    assert_eq!(outsider.interrupt()["connected"], 0);
}

#[test]
fn a_key_is_created_shown_and_replaced() {
    let world = World::private();
    let file = world.dir.path().join("lab.swarm");
    let shown = || -> Value {
        let ran = run(world.bare("swarm").args(["show", "--json"]), b"").well();
        serde_json::from_slice(&ran.stdout).unwrap()
    };
    let before = shown();
    assert_eq!((&before["swarm"], &before["private"]), (&json!("lab"), &json!(true)));
    run(world.bare("swarm").arg("rotate").arg(&file), b"").well();
    let after = shown();
    assert_eq!(after["swarm"], "lab");
    assert_ne!(after["fingerprint"], before["fingerprint"]);
    assert_eq!(essaim_os::private::access_of_others(&file).unwrap(), None);
}

#[test]
fn a_wrong_key_or_file_is_an_error() {
    let world = World::private().in_swarm("");
    let key = std::fs::read_to_string(world.dir.path().join("lab.swarm")).unwrap();
    let secret = key.trim_end().rsplit('-').next().unwrap();
    for (value, words) in [
        (&key.trim_end()[1..], "wrong or missing character"),
        ("essaim1-lab", "wrong or missing character"),
        ("lab.swarm", "cannot read the key of a private swarm from lab.swarm"),
        ("./lab", "cannot read the key of a private swarm from ./lab"),
    ] {
        let ran = run(world.bare("swarm").args(["show", "--swarm", value]), b"");
        assert_eq!(ran.status, 2, "{value}: {}", ran.stderr);
        assert!(ran.stderr.contains(words) && ran.stderr.contains("hint:"), "{}", ran.stderr);
        assert!(!ran.stderr.contains(secret), "the key is in the message: {}", ran.stderr);
    }
    let mut config = world.bare("config");
    let shown = run(config.env("ESSAIM_SWARM", key.trim_end()), b"").well().stdout;
    let shown = String::from_utf8(shown).unwrap();
    assert!(shown.contains("# swarm is a secret key, from the environment"), "{shown}");
    assert!(!shown.contains(secret), "the key is in the settings: {shown}");
}

#[test]
fn results_are_not_checked_by_default_in_a_private_swarm() {
    for (world, trust) in [(World::new("public"), "audit"), (World::private(), "own")] {
        let ran = run(&mut world.bare("config"), b"").well();
        let shown = String::from_utf8(ran.stdout).unwrap();
        let line = format!("trust = \"{trust}\" # the default");
        assert!(shown.lines().any(|other| other == line), "no line {line:?} in\n{shown}");
    }
}

#[test]
fn a_damaged_default_key_stops_every_command_except_leaving_its_swarm() {
    let world = World::new("damaged-key").in_swarm("");
    std::fs::create_dir_all(world.dir.path().join("data/essaim")).unwrap();
    world.file("data/essaim/default.swarm", "");
    let refused = run(world.bare("swarm").arg("show"), b"");
    assert!(refused.status != 0 && refused.stderr.contains("default.swarm"), "{}", refused.stderr);
    run(world.bare("swarm").arg("leave"), b"").well();
    assert!(run(world.bare("swarm").arg("show"), b"").well().stdout.starts_with(b"no swarm"));
}

#[test]
fn paired_machines_share_a_private_swarm_by_default() {
    // Each world has a data folder of its own, like a machine.
    let here = World::new("here").in_swarm("");
    let there = World::new("there").in_swarm("");
    let (mut offer, events) = spawn(here.bare("pair").args(["--json", "--no-mdns"]));
    let shown = wait_for(&events, "code");
    let code = shown["code"].as_str().unwrap();
    let address = shown["addresses"][0].as_str().unwrap();
    let mut take = there.bare("pair");
    let taken = run(take.args(["--json", code, "--peer", address]), b"").well().event("paired");
    assert_eq!(wait_for(&events, "paired"), taken);
    assert!(offer.wait().unwrap().success());

    let worker = Worker::start(there.alone("join"));
    let mut command = here.alone("run");
    command.args(["--json", "--cpus", "0", "--peer", &worker.address]);
    let ran = run(command.arg(guest("moody")).args([":::", "1", "2"]), b"").well();
    assert_eq!(ran.event("done")["by"], json!({ &worker.peer: 2 }));

    // A machine in a private swarm does not replace its key by accident.
    let again = run(there.bare("pair").arg("7-guitar-sunset"), b"");
    assert!(again.status == 1 && again.stderr.contains("essaim swarm leave"), "{}", again.stderr);
    run(there.bare("swarm").arg("leave"), b"").well();
    let shown = run(there.bare("swarm").arg("show"), b"").well().stdout;
    assert!(shown.starts_with(b"no swarm"), "{}", String::from_utf8_lossy(&shown));
}
