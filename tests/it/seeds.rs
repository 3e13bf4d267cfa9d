//! Tests of the random bytes and the clock of WebAssembly, and of the option `--seed`.

use std::collections::BTreeSet;
use std::process::Command;

use essaim_test_support::http::Server;
use essaim_test_support::{
    Ran, Worker, World, guest, process, refused, run, spawn, submitted, with_signals,
};
use serde_json::json;

/// Start of 2020 and of 2025, in seconds since 1970.
const FIXED: u64 = 1_577_836_800;
const LATER: u64 = 1_735_689_600;

fn command(world: &World, words: &str) -> Command {
    let mut command = world.author("run");
    command.arg(guest("chance")).args(words.split_whitespace());
    command
}

#[track_caller]
fn runs(world: &World, words: &str) -> Ran {
    run(&mut command(world, words), b"").well()
}

/// Returns the random number of each chunk, and its time in seconds.
fn readings(ran: &Ran) -> Vec<(u64, u64)> {
    let number = |bytes: &[u8]| u64::from_le_bytes(bytes.try_into().unwrap());
    let reading = |bytes: &[u8]| (number(&bytes[..8]), number(&bytes[8..]) / 1_000_000_000);
    ran.stdout.chunks(16).map(reading).collect()
}

fn reused(ran: &Ran) -> u64 {
    ran.event("done")["reused"].as_u64().unwrap()
}

fn seed_of(ran: &Ran) -> String {
    ran.event("submitted")["seed"].as_str().unwrap().to_owned()
}

#[test]
fn each_chunk_of_each_job_has_its_own_numbers_and_all_machines_agree() {
    let world = World::new("drawn");
    let worker = Worker::start(world.alone("join"));
    let words = format!("--peer {} --copies 2 ::: r r r", worker.address);
    let all = [readings(&runs(&world, &words)), readings(&runs(&world, &words))].concat();
    assert_eq!(BTreeSet::from_iter(all.iter().map(|(number, _)| number)).len(), 6);
    assert!(all.iter().all(|(_, time)| *time > LATER), "{all:?}");
}

#[test]
fn only_chunks_that_have_not_read_their_seed_are_reused() {
    let world = World::new("reused");
    for (letter, count) in [("r", 0), ("u", 0), ("c", 0), ("f", 0), ("m", 1), ("d", 1), ("x", 1)] {
        let [first, second] = [(); 2].map(|()| runs(&world, &format!("::: {letter}")));
        assert_eq!(reused(&second), count, "{letter}");
        assert_eq!(first.stdout == second.stdout, count == 1, "{letter}");
    }
    let mixed = [(); 2].map(|()| reused(&runs(&world, "::: u m u m")));
    assert_eq!(mixed, [0, 2]);
    // The mark in an output is no file of the program.
    let results = world.dir.path().join("results");
    run(command(&world, "--results").arg(&results).args([":::", "r"]), b"").well();
    assert_eq!(std::fs::read_dir(results).unwrap().count(), 1);
}

#[test]
fn a_chosen_seed_repeats_a_run_and_shares_no_results_with_other_seeds() {
    let world = World::new("chosen");
    let first = runs(&world, "--seed 7 0..100000");
    assert!(readings(&first).iter().all(|(_, time)| *time == FIXED));
    assert_eq!(runs(&world, "--seed 7 --no-cache --cpus 1 0..100000").stdout, first.stdout);
    let again = runs(&world, "--seed 7 0..100000");
    assert_eq!((reused(&again) as usize, &again.stdout), (readings(&first).len(), &first.stdout));
    let [seven, eight, drawn] =
        ["--seed 7", "--seed 8", ""].map(|seed| runs(&world, &format!("{seed} ::: r")));
    assert!(seven.stdout != eight.stdout && seven.stdout != drawn.stdout);
    assert_eq!(readings(&runs(&world, "--seed 7@1735689600 ::: c")), [(0, LATER)]);

    let server = Server::new(&world);
    let job = json!({ "values": [["r"]], "options": ["--seed", "7"] });
    let job = server.submit("chance", job);
    assert_eq!(server.ended(&job)["seed"], "7");

    refused(&mut command(&world, "--seed {} ::: r"), 2, &["whole number", "after `--`"]);
}

#[test]
fn the_seed_of_a_job_repeats_it_with_its_time_and_its_chunks() {
    let world = World::new("repeat");
    let first = runs(&world, "--no-cache 0..100000");
    let seed = seed_of(&first);
    let mut explain = world.at(&world.dir.path().join("author"), "explain");
    let explained = String::from_utf8(run(&mut explain, b"").well().stdout).unwrap();
    assert!(explained.contains(&format!("--seed {seed}\n")), "{explained}");
    assert_eq!(runs(&world, &format!("--seed {seed} 0..100000")).stdout, first.stdout);
}

#[test]
#[cfg(unix)]
fn a_continued_job_keeps_its_seed_and_a_chosen_seed_continues_no_other() {
    let world = World::new("continued-seed");
    let interrupted = |words: &str| {
        let command = command(&world, &format!("--cpus 0 --no-cache {words} ::: r r"));
        let (mut child, events) = spawn(&mut with_signals("--default-signal=INT", &command));
        let job = submitted(&events);
        assert!(process::signal(child.id(), "INT"));
        assert!(!child.wait().unwrap().success());
        job
    };
    let drawn = interrupted("");
    let seed = world.jobs(&world.dir.path().join("author"))[0]["seed"].clone();
    let chosen = interrupted("--seed 1");
    assert!(chosen != drawn && chosen != interrupted("--seed 2"));
    let continued = runs(&world, "--no-cache ::: r r");
    assert_eq!(continued.event("submitted")["job"], drawn);
    assert_eq!(seed_of(&continued), seed);
    let repeated = runs(&world, &format!("--seed {} ::: r r", seed_of(&continued)));
    assert_eq!(repeated.stdout, continued.stdout);
    let attached = run(world.author("attach").arg(chosen), b"").well();
    assert_eq!(attached.stdout, runs(&world, "--seed 1 ::: r r").stdout);
}

#[test]
#[cfg(linux)]
fn each_step_has_a_seed_of_its_own() {
    let world = World::private();
    let server = Server::start(&mut world.author("serve"));
    let step = |options: &[&str]| {
        let mut command = world.author("exec");
        readings(&run(command.args(options).arg("--").arg(guest("chance")), b"r").well())[0]
    };
    let [one, other] = [(); 2].map(|()| step(&[]));
    assert!(one.0 != other.0 && one.1 > LATER, "{one:?} {other:?}");
    assert_eq!(step(&["--seed", "7"]), readings(&runs(&world, "--seed 7 ::: r"))[0]);
    drop(server);
}
