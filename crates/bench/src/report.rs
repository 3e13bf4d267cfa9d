//! Data model of a benchmark report, as printed and written to files.

use std::time::{SystemTime, UNIX_EPOCH};

use essaim_os::machine::{load_per_core, processor};
use serde::Serialize;

use crate::format::count;
use crate::outliers::outliers;

/// Report on one benchmark, as produced by the command `essaim bench`. Its JSON form is printed by
/// `--json`.
#[derive(Debug, Serialize)]
pub struct Report {
    /// Machine on which the benchmark ran.
    pub machine: Machine,
    /// Number of measurements per benchmark case.
    pub rounds: usize,
    /// Amount of work, as a multiple of the workloads' usual amount. It is 1 for a user's program.
    pub scale: f64,
    /// Results of the measured workloads, in the order of the benchmark suite.
    pub workloads: Vec<Workload>,
}

/// The machine on which a benchmark ran.
#[derive(Debug, Serialize)]
pub struct Machine {
    /// Model name of the processor, or its architecture if the model is unknown.
    pub processor: String,
    /// Number of cores available to the benchmark.
    pub cores: u16,
    /// Name of the operating system.
    pub system: String,
    /// Measured version of essaim.
    pub version: &'static str,
    /// Start of the benchmark as a Unix time, in seconds.
    pub began: u64,
    /// Mean number of busy threads in the minute before the benchmark. If the benchmark has only
    /// some of the machine's cores, their share of the threads counts. `None` if the number is
    /// unknown.
    pub load: Option<f64>,
}

/// Results of one workload for each measured number of peers.
#[derive(Debug, Serialize)]
pub struct Workload {
    /// Name of the workload, or of the user's program.
    pub name: String,
    /// Human-readable description of the workload.
    pub about: String,
    /// Number of input items at the workload's base size. Weak scaling multiplies it. `None` for a
    /// user's program.
    pub items: Option<u64>,
    /// Factor by which the sandbox slows the workload down. It is the processor time of one
    /// sandboxed thread, divided by that of one native thread. `None` without a native form, and
    /// NaN if the measured figure is impossible.
    pub sandbox: Option<f64>,
    /// Measured runs of the workload. Those of strong scaling come first, then those of weak
    /// scaling.
    pub runs: Vec<WorkloadRun>,
    /// Forecasts of the workload's speed on more peers.
    pub forecasts: Vec<Forecast>,
}

/// Forecast of a workload's speed on more peers than were measured.
#[derive(Clone, Debug, Serialize)]
pub struct Forecast {
    /// Number of peers assumed in the forecast. Each has one core, as fast as a core of this
    /// machine.
    pub peers: u16,
    /// Latency of a message between two peers, in seconds.
    pub latency: f64,
    /// Number of chunks in the simulated job.
    pub chunks: u32,
    /// Simulated time from the submission of the job to the last result, in seconds.
    pub seconds: f64,
    /// Shortest possible running time on the simulated peers, in seconds. All work is spread evenly
    /// over the peers, without any overhead.
    pub ideal: f64,
    /// Speed-up of the simulated swarm over a single peer. The single peer runs all chunks without
    /// any overhead.
    pub speedup: f64,
    /// Fraction of the simulated peers' time spent on useful work. Useful are the runs of chunks
    /// whose results are used.
    pub busy: f64,
    /// Number of simulated chunk runs whose results were not used. Another peer's result came
    /// first, or the peer vanished.
    pub run_twice: u32,
}

/// Measurements of one workload on a given number of peers. They cover several rounds.
#[derive(Debug, Serialize)]
pub struct WorkloadRun {
    /// Number of peers in the run, with one core each.
    pub peers: u16,
    /// Multiplier for the size of the workload. It is 1 in strong scaling, and the number of peers
    /// in weak scaling.
    pub times: u16,
    /// Running time of the job, from splitting its input to the last result, in seconds. The peers
    /// are started and the program is compiled before.
    pub seconds: Spread,
    /// Running time of the same workload as native code, with one thread per peer. `None` without a
    /// native form.
    pub native: Option<Spread>,
    /// Speed-up of the run over a single peer, for the same amount of work. The reference is one
    /// peer at `times` 1. NaN without it, or if a figure of the run is impossible.
    pub speedup: f64,
    /// Efficiency of the peers: the time of native code, divided by the time of the swarm. Without
    /// a native form, the speed-up divided by the number of peers. NaN if a figure of the run is
    /// impossible.
    pub efficiency: f64,
    /// Number of chunks in the round with the median running time.
    pub chunks: u32,
    /// Time spent in each phase of the median round, such as splitting.
    #[serde(rename = "went")]
    pub phases: Phases,
    /// Chunk runs of the median round, ordered by the arrival of their results.
    pub spans: Vec<Span>,
}

/// Times of the median, the fastest and the slowest round, in seconds.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Spread {
    /// Median time of all rounds, in seconds.
    pub median: f64,
    /// Time of the fastest round, in seconds.
    #[serde(rename = "least")]
    pub min: f64,
    /// Time of the slowest round, in seconds.
    #[serde(rename = "most")]
    pub max: f64,
    /// Number of rounds whose times are far from the median. Something has disturbed them.
    pub outliers: usize,
}

/// Time spent in each phase of a round, in seconds. The times are averaged over the peers. Their
/// sum is the time of the round.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Phases {
    /// Time spent on splitting the input, including trial runs of the program.
    #[serde(rename = "cut")]
    pub split: f64,
    /// Time from the submission of the job to the start of the first chunk. In it, the job is
    /// announced, and the program is sent and compiled.
    pub start: f64,
    /// Processor time of all chunks, divided by the number of peers.
    pub run: f64,
    /// Mean idle time of a peer at the end of a job, while other peers still run the last chunks.
    pub tail: f64,
    /// Remaining time of a round, such as the time spent waiting for input. It includes waiting for
    /// the processor and sending results.
    #[serde(rename = "between")]
    pub other: f64,
}

/// One run of a chunk, as observed by the job's author.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Span {
    /// Index of the chunk that was run.
    pub chunk: u32,
    /// Index of the peer that ran the chunk, counted from 0.
    pub peer: u16,
    /// Start time of the chunk, in seconds since the submission of the job. It is `to` minus the
    /// processor time of the chunk.
    pub from: f64,
    /// Arrival time of the result at the author, in seconds since the submission of the job.
    pub to: f64,
}

impl Report {
    /// Returns the reason why there are no speed-ups, if no run had one peer alone.
    pub(crate) fn lacking_reference(&self) -> Option<&'static str> {
        let runs = self.workloads.iter().flat_map(|workload| &workload.runs);
        let is_lacking = runs.map(|run| run.peers).min()? > 1;
        is_lacking
            .then_some("one machine was not measured, so there are no speed-ups: add 1 to --on")
    }

    /// Describes how often and with how much work the workloads were measured.
    pub(crate) fn conditions(&self) -> String {
        let rounds = match self.rounds {
            1 => "each run made once".to_owned(),
            rounds => format!("medians of {}", count(rounds as u64, "round")),
        };
        if (self.scale - 1.0).abs() < 1e-9 {
            return rounds;
        }
        format!("{rounds}, with {} times the usual work (--scale)", self.scale)
    }
}

impl Machine {
    /// Returns a description of this machine, which has `cores` cores. Must be called before the
    /// measurement, which is a load itself.
    #[must_use]
    pub fn current(cores: u16) -> Machine {
        Machine {
            processor: processor().unwrap_or_else(|| std::env::consts::ARCH.to_owned()),
            cores,
            system: std::env::consts::OS.to_owned(),
            version: env!("CARGO_PKG_VERSION"),
            began: SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs(),
            load: load_per_core().map(|load| load * f64::from(cores)),
        }
    }
}

impl Spread {
    /// Returns the median, minimum and maximum of the given times, in seconds. Returns `None` if
    /// there are none.
    #[must_use]
    pub fn of(mut seconds: Vec<f64>) -> Option<Spread> {
        seconds.sort_by(f64::total_cmp);
        let min = *seconds.first()?;
        let max = *seconds.last()?;
        let outliers = outliers(&seconds);
        Some(Spread { median: seconds[seconds.len() / 2], min, max, outliers })
    }
}

impl Phases {
    /// Returns the duration of each phase, together with its name in the JSON report.
    pub(crate) fn named(&self) -> [(&'static str, f64); 5] {
        [
            ("cut", self.split),
            ("start", self.start),
            ("run", self.run),
            ("tail", self.tail),
            ("between", self.other),
        ]
    }
}
