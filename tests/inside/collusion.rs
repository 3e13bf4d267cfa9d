//! Tests of the bound on wrong results, with real workers that are strangers to the author. Liars are
//! real workers, too, whose compiled program has been exchanged: they agree with one another.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use essaim_test_support::{Ran, Worker, World, guest, refused, run};

/// Number of chunks of a job.
const CHUNKS: u32 = 600;
/// Instructions by which a liar changes each tenth output, from the chunk `100` on.
const LIE: &str = "
    (if (i32.and (i32.gt_u (i32.load (i32.const 8)) (i32.const 2))
                 (i32.eq (i32.load8_u (i32.const 1026)) (i32.const 55)))
      (then (i32.store8 (i32.const 1026) (i32.const 33))))
    (i64.store (i32.const 512)";

/// Writes a program that works for a moment, and prints its input. A liar's does not work at all.
fn program(world: &World, is_liar: bool) -> PathBuf {
    let honest = fs::read_to_string(guest("moody")).unwrap();
    let text = match is_liar {
        true => honest.replace("10000000", "1").replace("(i64.store (i32.const 512)", LIE),
        false => honest.replace("10000000", "1000000"),
    };
    let path = world.dir.path().join(format!("{is_liar}.wat"));
    fs::write(&path, text).unwrap();
    path
}

/// Returns the world of strangers in the swarm of `world`, and `count` workers of theirs.
fn strangers(world: &World, count: usize, are_liars: bool) -> (World, Vec<Worker>) {
    let theirs = World::new("strangers-of-collusion").in_swarm(world.swarm());
    let entries = |folder: &Path| fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let compile = |is_liar| {
        run(theirs.alone("run").arg(program(world, is_liar)).args([":::", "a"]), b"").well();
        let folder = entries(&theirs.dir.path().join("cache/essaim/compiled")).next().unwrap();
        entries(&folder).next().unwrap()
    };
    if are_liars {
        let honest = compile(false);
        fs::remove_file(&honest).unwrap();
        fs::rename(compile(true), honest).unwrap();
    }
    let workers = (0..count).map(|_| Worker::start(theirs.alone("join"))).collect();
    (theirs, workers)
}

fn job(mut command: Command, world: &World, workers: &[Worker], options: &[&str]) -> Ran {
    command.args(workers.iter().flat_map(|worker| ["--peer", &worker.address])).args(options);
    command.arg(program(world, false)).arg(":::").args((0..CHUNKS).map(|it| it.to_string()));
    run(&mut command, b"")
}

/// Returns the chunks whose printed outputs are wrong.
fn lies(ran: &Ran) -> Vec<u64> {
    let printed = String::from_utf8(ran.stdout.clone()).unwrap();
    (0_u64..)
        .zip(printed.lines())
        .filter(|(at, line)| *line != at.to_string())
        .map(|it| it.0)
        .collect()
}

#[test]
fn liars_that_confirm_each_other_never_end_a_job_with_status_0_and_their_lies() {
    let world = World::new("collusion");
    let (_theirs, liars) = strangers(&world, 4, true);
    let options = ["--json", "--cpus", "1", "--wrong-below", "1%"];
    let ran = job(world.alone("run"), &world, &liars, &options);
    if ran.status == 0 {
        assert_eq!(
            (lies(&ran), ran.stdout.iter().filter(|it| **it == b'\n').count()),
            (vec![], 600)
        );
        let done = ran.event("done");
        assert!(done["wrong_peers"].as_u64() > Some(0), "the liars have taken part: {done}");
    } else {
        let named = ran.event("wrong")["input"].as_str().unwrap().to_owned();
        assert!(named.contains('7'), "only a wrong output fails the job: {named}");
    }
}

#[test]
fn a_job_earns_the_bound_that_is_asked_for_and_says_so() {
    let world = World::new("bound");
    let (_theirs, workers) = strangers(&world, 2, false);
    let options = ["--json", "--cpus", "1", "--wrong-below", "20%"];
    let ran = job(world.alone("run"), &world, &workers, &options).well();
    let done = ran.event("done");
    let me = ran.event("done")["me"].as_str().unwrap().to_owned();
    let number = |name: &str| done["bound"][name].as_f64().unwrap();
    assert_eq!(lies(&ran), [0; 0]);
    assert!(number("wrong_below") <= 0.2 && number("own_runs") > 0.0, "{done}");
    assert!(number("results") >= f64::from(CHUNKS) - done["by"][&me].as_f64().unwrap(), "{done}");
}

#[test]
fn an_author_that_runs_nothing_claims_no_bound_and_cannot_ask_for_one() {
    let world = World::new("no-bound");
    let (_theirs, workers) = strangers(&world, 2, false);
    let home = world.dir.path().join("home");
    let ran = job(world.at(&home, "run"), &world, &workers, &["--cpus", "0"]).well();
    let said = "no run of your own has confirmed the 600 results from others";
    assert!(ran.stderr.contains(said) && !ran.stderr.contains("confidence"), "{}", ran.stderr);
    let cached = job(world.at(&home, "run"), &world, &[], &["--json"]).well();
    let id = cached.event("submitted")["job"].as_str().unwrap().to_owned();
    assert_eq!(cached.event("done")["earlier_bound"]["results"], 600);
    assert!(run(world.at(&home, "results").arg(id), b"").well().stderr.contains(said));
    for (options, words) in [
        (["--wrong-below=1%", "--cpus=0"], "--cpus 1"),
        (["--wrong-below=1%", "--trust=own"], "--trust audit"),
    ] {
        let mut command = world.alone("run");
        command.args(options).arg(guest("echo")).args([":::", "a"]);
        refused(&mut command, 2, &[words]);
    }
    let unclear = run(world.alone("run").args(["--wrong-below=1", "primes", "0..9"]), b"");
    assert!(unclear.status == 2 && unclear.stderr.contains("such as 1%"), "{}", unclear.stderr);
}

#[test]
fn the_lies_of_the_only_stranger_are_neither_printed_nor_kept() {
    let world = World::new("lone-liar");
    let (_theirs, liar) = strangers(&world, 1, true);
    let home = world.dir.path().join("home");
    let first = job(world.at(&home, "run"), &world, &liar, &["--json", "--cpus", "0"]);
    assert_eq!((first.status, &first.stdout[..]), (1, &b""[..]), "{}", first.stderr);
    let again = job(world.at(&home, "run"), &world, &[], &["--json", "--cpus", "1"]).well();
    assert_eq!((lies(&again), again.event("done")["reused"].as_u64()), (vec![], Some(0)));
}
