//! Tests of who takes part: nobody, until the user names a swarm with a key, or asks for strangers.

use std::fs;
use std::process::{Command, Stdio};

use essaim_test_support::{
    Worker, World, guest, process, refused, run, spawn, submitted, wait_for,
};
use serde_json::{Value, json};

/// Returns a user who has named no swarm. The nodes of one such world can find each other.
fn user() -> World {
    World::new("company").in_swarm("")
}

fn essaim(world: &World, line: &str) -> Command {
    let mut words = line.split_whitespace();
    let mut command = world.bare(words.next().unwrap());
    command.args(words).current_dir(world.dir.path());
    command
}

fn settings(world: &World, text: &str) {
    fs::create_dir_all(world.dir.path().join("config/essaim")).unwrap();
    world.file("config/essaim/essaim.toml", text);
}

/// Returns the swarm that a command selects, and true if it is private.
fn swarm_of(command: &mut Command) -> (Value, Value) {
    let shown = run(command.arg("--json"), b"").well().values().remove(0);
    (shown["swarm"].clone(), shown["private"].clone())
}

#[test]
fn each_spelling_selects_its_swarm() {
    let world = user();
    let key = run(&mut essaim(&world, "swarm new lab"), b"").well().stdout;
    world.file("lab.swarm", &key);
    let show = |options: &str| essaim(&world, &format!("swarm show {options}"));
    let public = (json!("public"), json!(false));
    let private = (json!("lab"), json!(true));
    let none = (Value::Null, json!(false));
    assert_eq!(swarm_of(&mut show("")), none);
    assert_eq!(swarm_of(&mut show("--swarm lab")), none);
    assert_eq!(swarm_of(show("").env("ESSAIM_PUBLIC", "0")), none);
    assert_eq!(swarm_of(&mut show("--public")), public);
    assert_eq!(swarm_of(&mut show("--swarm public")), public);
    assert_eq!(swarm_of(show("").env("ESSAIM_PUBLIC", "1")), public);
    assert_eq!(swarm_of(&mut show("--public --swarm lab")), (json!("lab"), json!(false)));
    assert_eq!(swarm_of(&mut show("--public --swarm lab.swarm")), private);

    // All lines of `essaim config` can be copied into the settings.
    let defaults = run(&mut essaim(&world, "config"), b"").well().stdout;
    settings(&world, &String::from_utf8(defaults).unwrap());
    assert_eq!(swarm_of(&mut show("")), none);
    settings(&world, "public = true");
    assert_eq!(swarm_of(&mut show("")), public);
    settings(&world, "public = true\nswarm = 'lab.swarm'");
    assert_eq!(swarm_of(&mut show("")), private);

    settings(&world, "");
    world.file("data/essaim/default.swarm", &key);
    assert_eq!(swarm_of(&mut show("")), private);
    assert_eq!(swarm_of(&mut show("--public")), public);
}

#[test]
fn what_needs_other_machines_is_refused_with_both_ways() {
    let world = user();
    for line in [
        "join",
        "service install --print",
        "serve --lend",
        "run --peer 127.0.0.1:9 primes 0..9",
        "run --internet --internet-bootstrap 127.0.0.1:9 primes 0..9",
        "run --cpus 0 primes 0..9",
        "run --copies 2 primes 0..9",
        "run --detach primes 0..9",
        "serve --stdio --cpus 0",
    ] {
        refused(&mut essaim(&world, line), 2, &["--public", "essaim pair"]);
    }
    for line in ["join", "service install --print", "run primes 0..9", "serve", "peers", "bench"] {
        refused(essaim(&world, line).args(["--swarm", "lab"]), 2, &["lab.swarm", "--public"]);
        refused(essaim(&world, line).env("ESSAIM_SWARM", "lab"), 2, &["lab.swarm", "--public"]);
    }
    for (line, status) in
        [("--swarm=lab parallel echo ::: a", 255), ("--swarm=lab exec -- true", 2)]
    {
        refused(&mut essaim(&world, line), status, &["lab.swarm", "--public"]);
    }
}

#[test]
fn a_job_is_not_given_to_a_running_node_that_lends_to_strangers() {
    let world = user();
    let mut lender = Worker::start(essaim(&world, "join --public"));
    assert_eq!(run(&mut essaim(&world, "run primes 0..1000"), b"").well().stdout, b"168\n");
    assert_eq!(lender.interrupt()["chunks_run"], 0);
}

#[test]
fn a_name_in_the_settings_keeps_jobs_here_until_they_say_public() {
    let world = user();
    settings(&world, "swarm = 'lab'");
    let ran = run(&mut essaim(&world, "run --json primes 0..1000"), b"").well();
    assert_eq!(ran.stdout, b"168\n");
    assert!(ran.event("unused-swarm")["hint"].as_str().unwrap().contains("public = true"));
    refused(&mut essaim(&world, "join"), 2, &["--public"]);

    settings(&world, "swarm = 'lab'\npublic = true");
    let joined = Worker::start(essaim(&world, "join")).joined;
    assert_eq!((&joined["swarm"], &joined["private"]), (&json!("lab"), &json!(false)));
}

#[test]
fn a_saved_job_goes_on_here_and_reaches_strangers_only_if_asked() {
    let world = user();
    // The job waits for workers, and so is unfinished when its command dies.
    let mut job = essaim(&world, "run --json --public --no-mdns --cpus 0");
    let (mut job, events) = spawn(job.arg(guest("echo")).args([":::", "kept"]));
    let id = submitted(&events);
    assert!(process::signal(job.id(), "KILL"));
    job.wait().unwrap();

    let mut lender = Worker::start(essaim(&world, "join --public"));
    refused(essaim(&world, "attach").arg(&id), 1, &["strangers", "--public"]);
    assert_eq!(lender.interrupt()["chunks_run"], 0);
    refused(essaim(&world, "attach --cpus 0").arg(&id), 2, &["--public"]);
    let output = run(essaim(&world, "attach").arg(&id), b"").well().stdout;
    assert_eq!(output.trim_ascii(), b"kept");
}

#[test]
fn a_node_without_a_swarm_says_so_and_serves_only_such_commands() {
    let world = user();
    let (_node, events) = spawn(essaim(&world, "serve --json").stdout(Stdio::null()));
    wait_for(&events, "page");
    let status = || run(&mut essaim(&world, "status --json"), b"").well().values().remove(0);
    assert_eq!(status()["swarm"], "");
    run(&mut essaim(&world, "run --public primes 0..2000"), b"").well();
    assert_eq!(status()["chunks_run"], 0);
    run(&mut essaim(&world, "run primes 0..1000"), b"").well();
    essaim_test_support::until("the node has run the job", || status()["chunks_run"] != 0);
}

#[cfg(linux)]
#[test]
fn a_service_names_its_swarm_whatever_the_settings_become() {
    let world = user();
    let unit = |command: &mut Command| String::from_utf8(run(command, b"").well().stdout).unwrap();
    let mut install = essaim(&world, "service install --print --swarm lab");
    assert!(unit(install.env("ESSAIM_PUBLIC", "1")).contains(r#""--swarm=lab" "--public""#));
    world.file("lab.swarm", run(&mut essaim(&world, "swarm new lab"), b"").well().stdout);
    let mut install = essaim(&world, "service install --print --swarm lab.swarm");
    assert!(!unit(install.env("ESSAIM_PUBLIC", "0")).contains("--public"));
}

#[cfg(linux)]
#[test]
fn a_bare_join_asks_on_a_terminal() {
    let world = user();
    let answer = |keys: &str| {
        let mut terminal = crate::terminal::on_terminal(&essaim(&world, "join --for 1s"));
        let ran = run(&mut terminal, keys.as_bytes());
        let screen = String::from_utf8(ran.stdout).unwrap();
        assert!(screen.contains("Lend to everybody in this network? [y/N]"), "{screen}");
        (ran.status, screen.contains("`public`"))
    };
    assert_eq!(answer("\n"), (2, false));
    assert_eq!(answer("y\n"), (0, true));
}
