//! Benchmark cases: combinations of an amount of work and a number of peers. Also the statistics
//! over the rounds of each case.

use crate::doubts::possible;
use crate::report::{Run, Spread};
use crate::round::Round;

/// The settings of a benchmark.
#[derive(Clone, Debug)]
pub struct Options {
    /// Names of the workloads to measure. An empty list selects all.
    pub workloads: Vec<String>,
    /// Numbers of peers to measure, ascending and without duplicates.
    pub peers: Vec<u16>,
    /// Number of measurements per benchmark case.
    pub rounds: u8,
    /// Multiplier for the benchmark's usual amount of work.
    pub scale: f64,
    /// True if weak scaling (more work on more peers) is measured in addition to strong scaling.
    pub weak: bool,
}

/// One benchmark case: a certain amount of work on a certain number of peers.
pub struct Case {
    pub peers: u16,
    /// Multiplier for the size of the workload.
    pub times: u16,
}

impl Options {
    /// Returns the powers of two below `cores`, followed by `cores` itself.
    #[must_use]
    pub fn doubling(cores: u16) -> Vec<u16> {
        let mut peers: Vec<u16> = (0..16).map(|n| 1 << n).take_while(|n| *n < cores).collect();
        peers.push(cores);
        peers
    }

    /// Returns the strong-scaling cases: the same work on different numbers of peers.
    pub(crate) fn strong_cases(&self) -> Vec<Case> {
        self.peers.iter().map(|peers| Case { peers: *peers, times: 1 }).collect()
    }

    /// Returns all cases to measure: strong scaling, then weak scaling.
    pub(crate) fn cases(&self) -> Vec<Case> {
        let mut cases = self.strong_cases();
        if self.weak {
            let weak = self.peers.iter().filter(|peers| **peers > 1);
            cases.extend(weak.map(|peers| Case { peers: *peers, times: *peers }));
        }
        cases
    }
}

/// Repeated measurements of one benchmark case.
#[derive(Default)]
pub struct Rounds {
    pub rounds: Vec<Round>,
    /// Running times of the workload as native code, in seconds, one per round. Empty without a
    /// native form.
    pub native: Vec<f64>,
}

impl Rounds {
    /// Returns the median results over all rounds of one benchmark case. Returns `None` if there
    /// are no rounds. `one_peer` is the time of one peer at `times` 1.
    fn median(mut self, case: &Case, one_peer: Option<f64>) -> Option<Run> {
        self.rounds.sort_by_key(|round| round.took);
        let seconds =
            Spread::of(self.rounds.iter().map(|round| round.took.as_secs_f64()).collect())?;
        let native = Spread::of(self.native);
        let Round { chunks, phases, spans, .. } = self.rounds.swap_remove(self.rounds.len() / 2);
        let one_peer = one_peer.unwrap_or(seconds.median * f64::from(case.peers));
        let speedup = one_peer * f64::from(case.times) / seconds.median;
        let speedup = possible(speedup, case.peers);
        let of_native = |native: Spread| possible(native.median / seconds.median, 1);
        let efficiency = native.map_or(speedup / f64::from(case.peers), of_native);
        Some(Run {
            peers: case.peers,
            times: case.times,
            seconds,
            native,
            speedup,
            efficiency,
            chunks,
            phases,
            spans,
        })
    }
}

/// Returns the median results over all rounds, for each case of a workload. The first case is the
/// reference of the speed-up: its time on p peers counts as p times as long on one peer.
pub fn medians(cases: &[Case], rounds: Vec<Rounds>) -> Vec<Run> {
    let mut runs: Vec<Run> = Vec::new();
    for (case, rounds) in cases.iter().zip(rounds) {
        let one_peer = runs.first().map(|first| first.seconds.median * f64::from(first.peers));
        runs.extend(rounds.median(case, one_peer));
    }
    runs
}
