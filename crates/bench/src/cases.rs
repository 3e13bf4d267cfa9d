//! Benchmark cases: combinations of an amount of work and a number of peers. Also the statistics
//! over the rounds of each case.

use crate::doubts::possible;
use crate::report::{Spread, WorkloadRun};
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
    /// are no rounds. `one_peer` is the time of one peer at `times` 1, if it is known.
    fn median(mut self, case: &Case, one_peer: Option<f64>) -> Option<WorkloadRun> {
        self.rounds.sort_by_key(|round| round.took);
        let seconds =
            Spread::of(self.rounds.iter().map(|round| round.took.as_secs_f64()).collect())?;
        let native = Spread::of(self.native);
        let Round { chunks, phases, spans, .. } = self.rounds.swap_remove(self.rounds.len() / 2);
        let one_peer = one_peer.or((case.peers == 1).then_some(seconds.median));
        let speedup =
            one_peer.map(|one| possible(one * f64::from(case.times) / seconds.median, case.peers));
        let of_native = native.map(|native| possible(native.median / seconds.median, 1));
        let efficiency = of_native.or(speedup.map(|speedup| speedup / f64::from(case.peers)));
        // If one figure is impossible, nobody knows which of the times was disturbed.
        let is_possible = speedup.into_iter().chain(efficiency).all(f64::is_finite);
        let shown = |figure| match figure {
            Some(figure) if is_possible => figure,
            _ => f64::NAN,
        };
        let speedup = shown(speedup);
        let efficiency = shown(efficiency);
        Some(WorkloadRun {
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
/// reference of the speed-up, if it has one peer.
pub fn medians(cases: &[Case], rounds: Vec<Rounds>) -> Vec<WorkloadRun> {
    let mut runs: Vec<WorkloadRun> = Vec::new();
    for (case, rounds) in cases.iter().zip(rounds) {
        let one_peer =
            runs.first().filter(|first| first.peers == 1).map(|first| first.seconds.median);
        runs.extend(rounds.median(case, one_peer));
    }
    runs
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::html::{page, sample};
    use crate::report::{Phases, Report};

    /// Returns the report on runs with a number of peers, their time, and that of native threads.
    fn report(runs: &[(u16, f64, f64)]) -> Report {
        let rounds = |&(_, seconds, native): &(u16, f64, f64)| {
            let took = Duration::from_secs_f64(seconds);
            let answer = blake3::hash(b"");
            let phases = Phases { run: seconds, ..Phases::default() };
            let round = Round { took, chunks: 1, phases, spans: Vec::new(), answer };
            Rounds { rounds: vec![round], native: vec![native] }
        };
        let cases: Vec<_> = runs.iter().map(|run| Case { peers: run.0, times: 1 }).collect();
        let mut report = sample::empty();
        report.workloads[0].runs = medians(&cases, runs.iter().map(rounds).collect());
        report
    }

    #[test]
    fn a_run_that_is_left_out_is_no_headline() {
        let headlines = |report| page(report).matches("</b><span>").count();
        let calm = report(&[(1, 2.0, 1.0), (2, 1.0, 0.5)]);
        let disturbed = report(&[(1, 9.0, 1.0), (2, 1.0, 0.5)]);
        assert_eq!((headlines(&calm), headlines(&disturbed)), (3, 0));
        assert!(
            disturbed
                .doubts()
                .unwrap()
                .message
                .contains("on 2 machines are impossible, and left out")
        );
        assert!(disturbed.workloads[0].runs[1].efficiency.is_nan());
    }

    #[test]
    fn a_speedup_needs_a_run_on_one_peer() {
        let report = report(&[(2, 1.0, 0.5), (4, 0.5, 0.25)]);
        assert!(
            report.workloads[0]
                .runs
                .iter()
                .all(|run| run.speedup.is_nan() && run.efficiency == 0.5)
        );
        assert_eq!(report.doubts(), None);
    }
}
