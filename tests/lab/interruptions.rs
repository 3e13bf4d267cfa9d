//! Jobs during which a machine moves to another network, or sleeps.

use std::thread;
use std::time::{Duration, Instant};

use essaim_test_support::{PATIENCE, Streamed, guest, process};
use serde_json::json;

use crate::internet::Internet;
use crate::nat::Nat;
use crate::swarm::Swarm;
use crate::{begin, seconds};

/// Number of chunks of a job. A chunk takes tens of milliseconds.
const CHUNKS: usize = 40;
/// Number of outputs before the interruption.
const BEFORE: usize = 3;
/// Default time for which a machine sleeps, in seconds. `ESSAIM_LAB_SLEEP` sets another one.
///
/// It is long enough for the peers to notice that the machine is gone, and for its router to forget
/// its connections, which takes minutes on real routers. What happens only after a longer time is
/// tested with `ESSAIM_LAB_SLEEP=600`. One difference remains: the clock of the stopped processes
/// goes on, while that of a machine that sleeps stands still.
const SLEEP: u64 = 30;
/// Time after which the routers forget connections without a packet, in seconds. Nodes send packets
/// more often.
const FORGOTTEN: u32 = 15;

/// Event in the middle of a job.
#[derive(Clone, Copy, Debug)]
enum Interruption {
    WorkerMoves,
    WorkerIsRenumbered,
    WorkerSleeps,
    AuthorMoves,
    AuthorIsRenumbered,
    AuthorSleeps,
}

impl Interruption {
    const ALL: [(Interruption, &str); 6] = [
        (Interruption::WorkerMoves, "the worker's machine moves to another home"),
        (Interruption::WorkerIsRenumbered, "the worker's home gets another public address"),
        (Interruption::WorkerSleeps, "the worker's machine sleeps"),
        (Interruption::AuthorMoves, "the author's machine moves to another home"),
        (Interruption::AuthorIsRenumbered, "the author's home gets another public address"),
        (Interruption::AuthorSleeps, "the author's machine sleeps"),
    ];
}

#[test]
fn interrupted_jobs_go_on() {
    let Some(_turn) = begin() else { return };
    let internet = &Internet::new();
    let pauses = thread::scope(|scope| {
        let running =
            Interruption::ALL.map(|(what, _)| scope.spawn(move || interrupt(internet, what)));
        // A thread that panics prints the reason.
        running.map(|running| running.join().ok())
    });
    eprintln!("\n| interruption | longest pause between two outputs afterwards |\n| --- | --- |");
    for ((_, what), pause) in Interruption::ALL.iter().zip(pauses) {
        eprintln!("| {what} | {} |", pause.map_or_else(|| "**no end**".to_owned(), seconds));
    }
    assert!(pauses.iter().all(Option::is_some), "a job did not go on");
}

/// Interrupts a job. Returns the longest time without an output after the end of the interruption.
fn interrupt(internet: &Internet, what: Interruption) -> Duration {
    let swarm = Swarm::with_server(internet);
    let [mut author, mut worker] = [(), ()].map(|()| internet.home(Nat::PortRestricted));
    let sleep = std::env::var("ESSAIM_LAB_SLEEP").map_or(SLEEP, |text| text.parse().unwrap());
    let sleep = Duration::from_secs(sleep);
    let node = swarm.worker(&worker);
    let inputs: Vec<_> = (1_000..1_000 + CHUNKS).map(|n| n.to_string()).collect();
    let mut run = swarm.author(&author);
    run.arg("--unordered").arg(guest("slow")).arg(":::").args(&inputs);
    let mut run = Streamed::start_for(&mut run, PATIENCE + sleep);
    let count = |out: &[u8]| out.iter().filter(|byte| **byte == b'\n').count();
    run.prints(|out| count(out) >= BEFORE);
    assert!(count(&run.out) < CHUNKS, "the job has ended too early");

    match what {
        Interruption::WorkerMoves => internet.moves(&mut worker),
        Interruption::WorkerIsRenumbered => internet.renumber(&mut worker),
        Interruption::AuthorMoves => internet.moves(&mut author),
        Interruption::AuthorIsRenumbered => internet.renumber(&mut author),
        Interruption::WorkerSleeps => {
            worker.forgets_after(FORGOTTEN);
            suspend(node.process(), sleep);
        }
        Interruption::AuthorSleeps => {
            author.forgets_after(FORGOTTEN);
            suspend(run.child.id(), sleep);
        }
    }
    let mut pause = Duration::ZERO;
    while count(&run.out) < CHUNKS {
        let before = run.out.len();
        let since = Instant::now();
        run.prints(|out| out.len() > before);
        pause = pause.max(since.elapsed());
    }

    let (status, done) = run.is_done();
    assert_eq!((status, &done["by"]), (0, &json!({ &node.peer: CHUNKS })));
    // Each output is there once.
    let out = String::from_utf8(run.out.clone()).unwrap();
    let mut outputs: Vec<_> = out.lines().collect();
    outputs.sort_unstable();
    assert_eq!(outputs, inputs);
    pause
}

/// Stops a node and its sandbox processes for a while, like a machine that sleeps.
fn suspend(node: u32, time: Duration) {
    assert!(process::signal(node, "STOP"));
    // A child, such as the compiler, may just have ended.
    let children = process::children(node).into_iter().map(|(child, _)| child);
    let stopped: Vec<_> = children.filter(|child| process::signal(*child, "STOP")).collect();
    thread::sleep(time);
    // The node comes last, as it may end a sandbox process at once.
    for id in stopped.into_iter().chain([node]) {
        assert!(process::signal(id, "CONT"));
    }
}
