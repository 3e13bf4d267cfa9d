//! Test that runs the simulator with many random seeds and many kinds of faults. Each seed is one
//! world with slow links, lost, late, repeated and reordered messages, crashes, restarts, late
//! joiners, slow peers, partitions, wrong clocks, forgeries and more (see `menu`).
//!
//! The members are the real ones, and every message has its real wire form.
//!
//! `cargo sim --help` lists the commands.

#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test program prints its results and stops at errors"
)]

mod attacks;
mod bench;
mod draw;
mod menu;
mod runner;

use std::hash::{BuildHasher, RandomState};
use std::process::ExitCode;

use menu::Menu;
use runner::{Runner, SEEDS, cores};

/// Description of the command line.
const USAGE: &str = "\
cargo sim [--seeds N] [--from N|random] [--with|--without|--only FAULT,..] [--first] [--threads N]
    simulates many random worlds; `--from random` draws the first seed, and prints it
cargo sim --seed N [--trace]
    simulates one world
cargo sim --seeds N --hashes
    prints the trace hash of each world, and in the last line one hash over all: equal before and
    after a change that leaves the behaviour as it was
cargo sim attacks [WORDS]
    prints what each of some attacks achieves, or of those with the words in their names
cargo sim bench [scale|faults|quiet|trust|joining] [--peers 2,8,64] [--seeds N] [--lifetime SECONDS]
    [--account] [--hostile 10,20] [--rule NAME] [--attack NAME] [--chunks N] [--author-threads N]
    [--wide] [--churn]
    compares the core with other schedulers; without a name, prints all tables except `trust`
    and `joining`";

/// Number of seeds of the short test.
const FEW: &str = "100";
/// Number of seeds of the long test that are simulated once more, each with chunks that fail at every
/// member. Few other worlds have such chunks.
const FAILING: &str = "100";
/// Seeds of rare worlds that belong to the long test.
const RARE: [&str; 32] = [
    // All members are lost after a step has failed at one of them.
    "511170744005",
    // The first chunk of a member is a hundred times shorter than most.
    "511170743424",
    // The author restarts between a question for the fellows and its answer.
    "64879181660",
    // A member drops the record of a fellow that returns before the author misses it.
    "660011227280",
    // A partition outlasts the job.
    "46462869126",
    // A credible liar's failure stands against three equal results while all members are paused.
    "46462876161",
    // A liar takes a new key while its outputs are being fetched.
    "46462880354",
    // Only a very slow member is left to repeat many failures.
    "46462883782",
    // A member with the seals of an earlier term asks for work.
    "46462885250",
    // Thousands of outputs arrive in random order while members join.
    "120313660881",
    // Checks keep all members from retrying a failed chunk for over a minute.
    "120313671322",
    // The last chunk is long, and the author orders a copy of it.
    "120313674804",
    // A member without chunks receives hundreds of results to keep, one by one.
    "525721572676",
    // A slow member of another group takes many chunks just after its report.
    "525721582180",
    // Two results differ, and the only other member pauses.
    "525721596705",
    // The author grants chunks to a member whose results for them it has refused.
    "525721600141",
    // A checker answers from behind a partition while its chunks wait for another one.
    "605608288316",
    // The only worker has deleted outputs that it has just offered.
    "169288159946",
    // A liar is the only member for more than ten seconds.
    "543257646037",
    // A leaving member and a silent one have checks, while the author's clock stands still.
    "543257662447",
    // A member that has kept a result for another one is asked for a third result.
    "73565582235",
    // The author crashes before twelve members have met, and five of them each run the whole job.
    "297211253094",
    // The author takes chunks back of which it runs copies.
    "18833499734",
    // The author adopts chunks that move between groups while these report.
    "744299932749",
    // The author has few short chunks left, and a member asks for them again and again.
    "119501637608",
    // Two keys confirm each other while the few honest members are busy.
    "119501641107",
    "234273897375",
    // A tab makes up the output of a chunk whose failure an honest member has reported.
    "552823037502",
    // The author's node has run one copy of each chunk, so it has vouched for nobody.
    "552823037720",
    // A member answers its check with the result that it has kept for another one, and crashes.
    "998409376347",
    // Steps are far shorter than the round trip to their only member.
    "507553977",
    // The author's answer to a member is lost, and a late one to an earlier question lacks a fellow.
    "507554974",
];

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let flag = |name: &str| args.iter().any(|arg| arg == name);
    if flag("--list") {
        // Test runners first ask for a list of tests: the simulator has a short and a long one.
        if !flag("--ignored") {
            println!("few_worlds: test\nmany_worlds: test");
        }
        return ExitCode::SUCCESS;
    }
    if flag("--help") || flag("-h") {
        println!("{USAGE}");
        return ExitCode::SUCCESS;
    }
    if flag("bench") {
        return bench::run(&args);
    }
    if flag("attacks") {
        return attacks::run(args.get(1));
    }
    if flag("few_worlds") {
        return simulate(&["--seeds", FEW].map(str::to_owned));
    }
    // A run without arguments is the long test. nextest names it.
    if args.is_empty() || flag("--exact") {
        let failing = ["--seeds", FAILING, "--with", "doomed"].map(str::to_owned);
        let rare = RARE.map(|seed| simulate(&["--from", seed, "--seeds", "1"].map(str::to_owned)));
        // A suspect with many passed checks has made up results for chunks that fail everywhere.
        let made_up = ["--from", "376", "--seeds", "1", "--with", "doomed,attack"];
        let made_up = simulate(&made_up.map(str::to_owned));
        let parts = [made_up, attacks::run(None), simulate(&failing), simulate(&args)];
        let is_ok = rare.iter().chain(&parts).all(|part| *part == ExitCode::SUCCESS);
        return if is_ok { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    simulate(&args)
}

/// Runs the simulations that the arguments select.
fn simulate(args: &[String]) -> ExitCode {
    match runner(args) {
        Ok(runner) => runner.run(),
        Err(error) => {
            println!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Returns a seed that differs from run to run. It has at most twelve digits.
fn random_seed() -> u64 {
    RandomState::new().hash_one(()) % 1_000_000_000_000
}

/// Parses the command line of the simulator.
fn runner(args: &[String]) -> Result<Runner, String> {
    let text = |name: &str| {
        let at = args.iter().position(|arg| arg == name);
        at.map(|at| args.get(at + 1).ok_or_else(|| format!("{name} needs a value"))).transpose()
    };
    let number = |name: &str| {
        let parse =
            |text: &String| text.parse::<u64>().map_err(|error| format!("{name} {text}: {error}"));
        text(name)?.map(parse).transpose()
    };
    let list = |name: &str| {
        Ok::<_, String>(text(name)?.map(|text| text.split(',').map(str::to_owned).collect()))
    };
    let menu = Menu {
        with: list("--with")?.unwrap_or_default(),
        without: list("--without")?.unwrap_or_default(),
        only: list("--only")?,
    };
    menu.check()?;
    let seeds = match number("--seed")? {
        Some(seed) => seed..seed + 1,
        None => {
            let is_random = text("--from")?.is_some_and(|from| from == "random");
            let from = if is_random { random_seed() } else { number("--from")?.unwrap_or(0) };
            from..from + number("--seeds")?.unwrap_or(SEEDS)
        }
    };
    let flag = |name: &str| args.iter().any(|arg| arg == name);
    Ok(Runner {
        seeds,
        menu,
        threads: number("--threads")?.map_or_else(cores, |threads| threads.max(1) as usize),
        trace: flag("--trace"),
        first: flag("--first"),
        hashes: flag("--hashes"),
    })
}
