//! Benchmark of a public swarm under attack. Twenty honest nodes run jobs one after another, first
//! in peace, and then among ten hostile nodes (`hostile/`). The nodes are processes on loopback,
//! and strangers to one another. Every output is compared with the right one.
//!
//! `cargo bench --bench soak -- --minutes 20 --svg docs/pictures/soak.svg`
//!
//! Fails if an output is wrong, if jobs take more than 1.5 times as long under attack, or if an
//! honest node uses more memory or disk space than it may. Needs Linux, a machine that does nothing
//! else, and 6 GiB of disk space in the folder for temporary files.
#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a benchmark panics where it fails")]

mod chart;
mod hostile;
mod job;
mod nodes;
mod report;

#[path = "../../tests/inside/bare_net.rs"]
#[allow(dead_code, reason = "the benchmark uses the configuration only")]
mod bare_net;
#[path = "../../tests/inside/stranger.rs"]
mod stranger;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Parser;
use essaim_test_support::{World, root};
use sysinfo::System;
use tokio::signal::unix::{SignalKind, signal};

use hostile::{Field, Hostile};
use job::{AUTHORS, Authors};
use nodes::{Meter, Nodes};
use report::{Phase, Report};

/// Minimum duration of the part without hostile nodes.
const LEAST_QUIET: Duration = Duration::from_secs(30);
/// Duration of the part with hostile nodes, divided by that of the part without them.
const ATTACKED_TO_QUIET: u32 = 5;
/// Number of honest nodes whose addresses the authors and the hostile nodes know.
const KNOWN: usize = 3;
/// Number of jobs that run before the measurement. They have each node compile the program, and let
/// the authors get to know the nodes.
const FIRST_JOBS: usize = AUTHORS.len();
/// Time between the start of the hostile nodes and the first job under attack.
const BEGIN: Duration = Duration::from_secs(5);
/// Share of the processor that other programs use, in percent, above which the benchmark warns.
const BUSY_PERCENT: f32 = 10.0;

/// Runs jobs in a swarm under attack, and checks the limits of the honest nodes.
#[derive(Debug, Parser)]
struct Options {
    /// Duration of the attack in minutes; before it, there is a fifth of this time without attack
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    minutes: u64,
    /// Make only the attacks whose names contain TEXT, to find out what they cost
    #[arg(long, value_name = "TEXT", default_value = "")]
    only: String,
    /// Draw the measurements to FILE, relative to the root of the repository
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
    /// Run the hostile nodes in this process, which the benchmark starts itself
    #[arg(long, hide = true)]
    hostile: bool,
    /// Ignored: cargo always gives this option
    #[arg(long = "bench", hide = true)]
    _bench: bool,
}

/// Error of a benchmark that was interrupted by the user or the system.
#[derive(Debug)]
pub struct Interrupted;

static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

fn main() -> ExitCode {
    let options = Options::parse();
    if options.hostile {
        hostile::run();
        return ExitCode::SUCCESS;
    }
    watch_signals();
    warn_if_busy();
    match soak(&options) {
        Ok(report) => {
            if let Some(file) = &options.svg {
                std::fs::write(root().join(file), chart::draw(&report)).unwrap();
                println!("drawn: {}", file.display());
            }
            if report.print() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Err(Interrupted) => {
            println!("interrupted");
            ExitCode::from(130)
        }
    }
}

/// Runs all jobs. All processes have ended when the function returns, even if it panics.
fn soak(options: &Options) -> Result<Report, Interrupted> {
    let attacked = Duration::from_secs(60 * options.minutes);
    let quiet = (attacked / ATTACKED_TO_QUIET).max(LEAST_QUIET);
    let world = World::new("soak");
    let began = Instant::now();
    let nodes = Nodes::start(&world);
    println!("the honest nodes have started after {:.0?}", began.elapsed());
    let meter = Meter::start(&nodes, began);
    let victims = nodes.victims();
    let known = victims.iter().take(KNOWN).map(|victim| victim.address.clone()).collect();
    let mut authors = Authors::new(&world, known, began);
    for _ in 0..FIRST_JOBS {
        let first = authors.run()?;
        assert!(first.wrong.is_none(), "the swarm does not work even without attack");
    }
    println!("{} s without attack", quiet.as_secs());
    let quiet = Phase::measure(&nodes, || authors.work(quiet))?;

    println!("{} min under attack", options.minutes);
    let swarm = world.swarm().to_owned();
    let only = options.only.clone();
    let hostile = Hostile::start(&Field { swarm, victims, only });
    pause(BEGIN)?;
    let attack_at = began.elapsed();
    let attacked = Phase::measure(&nodes, || authors.work(attacked))?;
    let deeds = hostile.end();
    Ok(Report {
        quiet,
        attacked,
        attack_at,
        deeds,
        are_alive: nodes.are_alive(),
        peak_bytes: nodes.peak_bytes(),
        samples: meter.end(),
    })
}

/// Makes [`check_interruption`] return an error after Ctrl-C and SIGTERM. By default, these signals
/// would leave the benchmark's processes behind.
fn watch_signals() {
    std::thread::spawn(|| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let mut terminate = signal(SignalKind::terminate()).unwrap();
            tokio::select! {
                _ = tokio::signal::ctrl_c() => {}
                _ = terminate.recv() => {}
            }
        });
        IS_INTERRUPTED.store(true, Ordering::Relaxed);
    });
}

/// Returns an error after Ctrl-C and SIGTERM.
pub fn check_interruption() -> Result<(), Interrupted> {
    if IS_INTERRUPTED.load(Ordering::Relaxed) { Err(Interrupted) } else { Ok(()) }
}

fn pause(length: Duration) -> Result<(), Interrupted> {
    let until = Instant::now() + length;
    while Instant::now() < until {
        check_interruption()?;
        sleep(Duration::from_millis(100));
    }
    Ok(())
}

/// Warns if other programs use the processor. Programs of strangers have the lowest priority, so
/// any other program delays them.
fn warn_if_busy() {
    let mut system = System::new().unwrap();
    system.refresh_cpu_usage();
    sleep(Duration::from_secs(1));
    system.refresh_cpu_usage();
    let busy = system.global_cpu_usage();
    if busy > BUSY_PERCENT {
        println!("warning: other programs use {busy:.0} % of the processor, and delay the jobs");
    }
}
