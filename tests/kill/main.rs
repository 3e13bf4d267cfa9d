//! Test that kills the author of a job, its workers, or both with `kill -9` at random instants. The
//! processes are real. No safe output is lost, none is computed again except for the author's
//! sample, and every home opens.
//!
//! `cargo kill 1000` runs 1,000 rounds. `ESSAIM_KILL_SEED=N` sets the first seed,
//! `ESSAIM_KILL_ROUNDS` the number of rounds in `cargo test`. A seed determines what is killed and
//! when, but not what the processes do at that instant: repeat a failed round several times.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::print_stdout,
    reason = "a test program: it talks to its reader and stops where something is off"
)]

mod process;
mod round;
mod work;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use round::{Round, Tally};

/// Number of jobs with random kills (rounds) that `cargo test` runs.
const ROUNDS: u64 = 4;
/// Minimum number of rounds in which every kind of kill must have occurred.
const ENOUGH: u64 = 100;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    if args.iter().any(|arg| arg == "--list") {
        // Test runners list tests first; all rounds are one test.
        if !args.iter().any(|arg| arg == "--ignored") {
            println!("kill: test");
        }
        return ExitCode::SUCCESS;
    }
    let set = |name: &str| {
        std::env::var(name).ok().map(|text| text.parse().unwrap_or_else(|e| panic!("{name}: {e}")))
    };
    let asked = args.iter().position(|arg| arg == "--rounds").and_then(|at| args.get(at + 1));
    let asked = asked.map(|text| text.parse().unwrap_or_else(|e| panic!("--rounds {text}: {e}")));
    let rounds: u64 = asked.or_else(|| set("ESSAIM_KILL_ROUNDS")).unwrap_or(ROUNDS);
    let first: u64 = set("ESSAIM_KILL_SEED").unwrap_or_else(|| u64::from(std::process::id()) << 20);
    let began = Instant::now();
    let mut tally = Tally::default();
    let mut failed = Vec::new();
    for seed in first..first + rounds {
        let mut round = Round::new(seed);
        if catch_unwind(AssertUnwindSafe(|| round.play(&mut tally))).is_err() {
            println!("round failed: ESSAIM_KILL_SEED={seed} cargo kill 1\n{}", round.report());
            failed.push(seed);
        }
    }
    let took = Duration::from_secs(began.elapsed().as_secs());
    println!("{rounds} rounds from seed {first} in {}: {tally}", humantime::format_duration(took));
    if rounds >= ENOUGH {
        assert!(tally.is_varied(), "a kind of kill never occurred");
    }
    if failed.is_empty() {
        return ExitCode::SUCCESS;
    }
    println!("failed: {failed:?}");
    ExitCode::FAILURE
}
