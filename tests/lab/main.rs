//! Tests on simulated networks, in which each machine is a network namespace. They need Linux and
//! root. `tests/run --group lab` runs the short ones. `cargo lab` runs all, which takes many minutes; part of a
//! test's name after it selects that test.
//!
//! In the simulated internet (`internet`), machines are behind routers of all kinds:
//!
//! - `nat` checks the routers themselves.
//! - `pairs` lets all pairs of machines work together, and prints how they are connected.
//! - `interruptions` moves machines to other networks during a job, and suspends them.
//! - `strangers` lets machines find each other through BitTorrent's distributed hash table.
//! - `volunteers` lets a machine follow the link of an author.
//! - `costs` measures what a relay and idle nodes cost.
//!
//! In networks of a few machines, `silence` counts packets, `routers` asks mocks of routers to forward
//! ports, and `neighbours` joins local networks. `idle` runs a node on one processor of a simulated host.
//!
//! In the other network (`links`), each peer has a limited rate in both directions. `pairing` pairs
//! two machines by a short code, while an eavesdropper records all packets. The other tests measure
//! the distribution of a large blob (file) to many peers. They print the time, and the bytes that
//! the author sends. For comparison, the same links carry the blob by BitTorrent, and by plain
//! downloads of all peers from one.
//! `ESSAIM_LAB_MBIT` (100), `ESSAIM_LAB_MIB` (64) and `ESSAIM_LAB_PEERS` (1,4,16) set the rate, the
//! size and the numbers of peers; `ESSAIM_LAB_LOGS` names a folder for the logs of nodes. No test
//! fails for being slow: the times are printed, with the load of the processor, which may limit 17
//! peers on one machine.

#![cfg(linux)]
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod costs;
mod dht;
mod idle;
mod internet;
mod interruptions;
mod links;
mod namespace;
mod nat;
mod neighbours;
mod nodes;
mod pairing;
mod pairs;
mod plain;
mod routers;
mod silence;
mod strangers;
mod swarm;
mod torrent;
mod volunteers;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use essaim_test_support::process::cpu_seconds;
use essaim_test_support::{Process, cannot_run, noise};
use links::Links;
use tempfile::TempDir;

/// Lock that runs one test at a time, as all tests share the processor.
static TURN: Mutex<()> = Mutex::new(());

/// Maximum time for one transfer of large files.
pub const PATIENCE: Duration = Duration::from_secs(1_200);

/// Outcome of one distribution of the blob.
#[derive(Debug)]
pub struct Run {
    /// Time that each peer needed to receive the whole blob.
    pub had: Vec<Duration>,
    /// Processes whose processor time is measured, in addition to the test's own.
    pub processes: Vec<Process>,
}

/// The settings of a test.
struct Plan {
    mbit: u64,
    bytes: usize,
    takers: Vec<usize>,
    dir: TempDir,
    file: PathBuf,
}

#[test]
#[ignore = "takes minutes; `cargo lab` runs it"]
fn essaim() {
    measure("essaim", links::missing, nodes::run);
}

#[test]
#[ignore = "takes minutes; `cargo lab` runs it"]
fn bittorrent() {
    measure("aria2", || torrent::missing().or_else(links::missing), torrent::run);
}

#[test]
#[ignore = "takes minutes; `cargo lab` runs it"]
fn plain_download_by_all_from_one() {
    measure("plain", links::missing, plain::run);
}

fn measure(what: &str, missing: fn() -> Option<String>, run: impl Fn(&Links, &Path, &Path) -> Run) {
    let Some(_turn) = begin_with(missing) else { return };
    let plan = plan();
    let ideal = plan.bytes as f64 * 8.0 / (plan.mbit as f64 * 1e6);
    for &takers in &plan.takers {
        let links = Links::new(takers + 1, plan.mbit);
        let folder = plan.dir.path().join(takers.to_string());
        fs::create_dir(&folder).unwrap();
        let before = Spent::now(&[]);
        let Run { mut had, processes } = run(&links, &plan.file, &folder);
        let after = Spent::now(&processes);
        let sent = |peer| links.sent(peer) as f64 / plan.bytes as f64;
        let author = sent(0);
        let all = (0..=takers).map(sent).sum::<f64>() / takers as f64;
        drop(processes);
        had.sort();
        assert_eq!(had.len(), takers);
        let first = had[0].as_secs_f64();
        let last = had[takers - 1].as_secs_f64();
        eprintln!(
            "{what:<6} {takers:>2} peers, {:>3} Mbit/s, {} MiB: time / ideal {:.2} (first {first:.2} s, last {last:.2} s, \
             ideal {ideal:.2} s); author sent {author:.2} copies, all {all:.2} a taker; processor {:.0} % busy, {:.1} s of it ours; load {}",
            plan.mbit,
            plan.bytes >> 20,
            last / ideal,
            after.busy_since(&before) * 100.0,
            after.ours - before.ours,
            fs::read_to_string("/proc/loadavg").unwrap().split(' ').next().unwrap_or_default(),
        );
    }
}

/// True if the ignored tests run, too. The other tests then try all of their cases.
fn is_whole() -> bool {
    std::env::args().any(|word| word == "--include-ignored")
}

/// Waits until no other test of this process runs. Returns `None` if `missing` names something that
/// this machine lacks.
fn begin_with(missing: impl FnOnce() -> Option<String>) -> Option<MutexGuard<'static, ()>> {
    let turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    let Some(reason) = missing() else { return Some(turn) };
    cannot_run(reason);
    None
}

/// Begins a test in the simulated internet.
fn begin() -> Option<MutexGuard<'static, ()>> {
    begin_with(internet::missing)
}

/// Formats a measured time.
fn seconds(time: Duration) -> String {
    format!("{:.1} s", time.as_secs_f64())
}

fn plan() -> Plan {
    let number = |name: &str, default: u64| match std::env::var(name) {
        Ok(text) => text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a number")),
        Err(_) => default,
    };
    let takers = std::env::var("ESSAIM_LAB_PEERS").unwrap_or_else(|_| "1,4,16".into());
    let content = noise((number("ESSAIM_LAB_MIB", 64) as usize) << 20);
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("blob");
    fs::write(&file, &content).unwrap();
    Plan {
        mbit: number("ESSAIM_LAB_MBIT", 100),
        bytes: content.len(),
        takers: takers.split(',').map(|number| number.parse().unwrap()).collect(),
        dir,
        file,
    }
}

/// Processor time that the whole machine and the measured processes have used.
struct Spent {
    busy: u64,
    all: u64,
    /// Processor time of the test and of the measured processes, in seconds.
    ours: f64,
}

impl Spent {
    fn now(processes: &[Process]) -> Spent {
        let stat = fs::read_to_string("/proc/stat").unwrap();
        // user, nice, system, idle, iowait, ...
        let ticks: Vec<u64> = stat
            .lines()
            .next()
            .unwrap()
            .split_whitespace()
            .skip(1)
            .take(8)
            .map(|n| n.parse().unwrap())
            .collect();
        let all = ticks.iter().sum();
        let ours = std::iter::once("self".to_owned())
            .chain(processes.iter().map(|process| process.id().to_string()))
            .map(|process| cpu_seconds(&process))
            .sum();
        Spent { busy: all - ticks[3] - ticks[4], all, ours }
    }

    /// Returns the share of the time in which the processor was busy with any process.
    fn busy_since(&self, earlier: &Spent) -> f64 {
        (self.busy - earlier.busy) as f64 / (self.all - earlier.all).max(1) as f64
    }
}
