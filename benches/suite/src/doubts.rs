//! Signs that other programs have disturbed a benchmark. Its figures are doubtful then.

use essaim_jobs::Diagnostic;

use crate::format::{count, factor, percent};
use crate::report::{Report, Run, Spread};

/// Distance from the median above which a round is an outlier, as a multiple of the median absolute
/// deviation. As in hyperfine, this is ten standard deviations of a normal distribution.
const OUTLIER: f64 = 14.826;
/// Minimum distance of an outlier from the median, as a fraction of the median. It matters if all
/// other rounds took nearly the same time.
const FAR: f64 = 0.1;
/// Maximum distance between the fastest and the slowest round of a calm machine, as a fraction of
/// the median.
const CALM: f64 = 0.5;
/// Maximum possible speed-up per peer, over one peer alone or over a native thread. It cannot be
/// much more than one, but measurements are not exact.
const POSSIBLE: f64 = 1.15;
/// Maximum load of an idle machine, as a fraction of its cores.
const IDLE: f64 = 0.25;

/// Counts the outliers among `seconds`, which is sorted.
pub(crate) fn outliers(seconds: &[f64]) -> usize {
    let median = |sorted: &[f64]| sorted.get(sorted.len() / 2).copied().unwrap_or(0.0);
    let middle = median(seconds);
    let mut distances: Vec<f64> = seconds.iter().map(|time| (time - middle).abs()).collect();
    distances.sort_by(f64::total_cmp);
    let limit = (OUTLIER * median(&distances)).max(FAR * middle);
    distances.iter().filter(|distance| **distance > limit).count()
}

/// Returns a measured speed-up, or NaN if it is impossible. The work of one peer alone, or of as
/// many native threads, was then slowed down by other programs, or by a debug build.
pub(crate) fn possible(speedup: f64, peers: u16) -> f64 {
    if speedup <= POSSIBLE * f64::from(peers) { speedup } else { f64::NAN }
}

impl Report {
    /// Returns the reasons why the figures of the report are doubtful, with advice. Returns `None`
    /// if there are none.
    #[must_use]
    pub fn doubts(&self) -> Option<Diagnostic> {
        let reasons = [
            self.load_before(),
            self.varying_times(),
            self.impossible_figures(),
            self.impossible_costs(),
        ];
        let reasons: Vec<String> = reasons.into_iter().flatten().collect();
        let hint = "close other programs, and measure again; more --rounds and a larger --scale \
                    help, too";
        (!reasons.is_empty()).then(|| {
            Diagnostic::new(format!("the figures are doubtful: {}", reasons.join("; ")), hint)
        })
    }

    fn load_before(&self) -> Option<String> {
        let share = self.machine.load? / f64::from(self.machine.cores);
        let share = Some(share.min(1.0)).filter(|share| *share > IDLE)?;
        Some(format!("other programs used {} of the cores just before", percent(share)))
    }

    fn varying_times(&self) -> Option<String> {
        let varying: Vec<_> = self.runs().filter(|(_, run)| varies(run)).collect();
        let most = varying.iter().max_by(|one, two| range(one.1).total_cmp(&range(two.1)))?;
        Some(format!(
            "the times of {} of {} measurements vary widely (the slowest round of {} took {} as \
             long as the fastest)",
            varying.len(),
            self.runs().count(),
            on(most),
            factor(range(most.1))
        ))
    }

    fn impossible_figures(&self) -> Option<String> {
        let is_possible = |run: &Run| run.speedup.is_finite() && run.efficiency.is_finite();
        let mut impossible = self.runs().filter(|(_, run)| !is_possible(run));
        let first = impossible.next()?;
        let more = match impossible.count() as u64 {
            0 => String::new(),
            n => format!(" and {}", count(n, "other measurement")),
        };
        Some(format!("the figures of {}{more} are impossible, and left out", on(&first)))
    }

    fn impossible_costs(&self) -> Option<String> {
        let impossible = self.workloads.iter().filter(|it| it.sandbox.is_some_and(f64::is_nan));
        let names: Vec<&str> = impossible.map(|workload| workload.name.as_str()).collect();
        (!names.is_empty()).then(|| {
            format!(
                "the sandbox seemed faster than native code ({}), which is left out",
                names.join(", ")
            )
        })
    }

    /// Returns all runs, each with the name of its workload.
    fn runs(&self) -> impl Iterator<Item = (&str, &Run)> {
        self.workloads
            .iter()
            .flat_map(|workload| workload.runs.iter().map(|run| (workload.name.as_str(), run)))
    }
}

/// Names a run, such as `primes on 2 peers`.
fn on((name, run): &(&str, &Run)) -> String {
    format!("{name} on {}", count(run.peers.into(), "peer"))
}

/// Returns the times of a run, and those of the same work in native code if it was measured.
fn times(run: &Run) -> impl Iterator<Item = Spread> {
    [Some(run.seconds), run.native].into_iter().flatten()
}

/// True if the times of a run's rounds differ so much that something has disturbed them.
fn varies(run: &Run) -> bool {
    times(run).any(|time| time.outliers > 0 || time.max - time.min > CALM * time.median)
}

/// Returns the time of the slowest round of a run as a multiple of that of the fastest.
fn range(run: &Run) -> f64 {
    times(run).map(|time| time.max / time.min.max(1e-9)).fold(1.0, f64::max)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::html::sample;

    #[test]
    fn a_round_far_from_the_others_is_an_outlier() {
        assert_eq!(outliers(&[1.0, 1.01, 1.01, 1.02, 1.6]), 1);
        assert_eq!(outliers(&[1.0, 1.0, 1.0, 1.0, 1.01]), 0, "the difference is small");
        assert_eq!(outliers(&[0.5, 1.0, 1.5, 2.0, 2.5]), 0, "no round differs from the others");
        assert_eq!((outliers(&[1.0]), outliers(&[])), (0, 0));
    }

    #[test]
    fn two_peers_cannot_do_the_work_of_six() {
        assert!(possible(6.41, 2).is_nan() && possible(f64::NAN, 2).is_nan());
        assert_eq!([possible(2.05, 2), possible(0.9, 1)], [2.05, 0.9]);
    }

    #[test]
    fn a_report_says_why_its_figures_are_doubtful() {
        let mut report = sample::report(2);
        assert_eq!(report.doubts(), None, "a calm machine");
        report.machine.load = Some(1.5);
        report.workloads[4].runs[0].seconds.max *= 3.0;
        report.workloads[5].runs[1].speedup = f64::NAN;
        let doubts = report.doubts().unwrap().message;
        for words in [
            "used 75 % of the cores",
            "the times of 1 of 33 measurements vary widely (the slowest round of primes on 1 peer",
            "the figures of mandelbrot on 2 peers are impossible",
        ] {
            assert!(doubts.contains(words), "{words:?} is not in {doubts:?}");
        }
    }
}
