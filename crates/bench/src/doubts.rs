//! Signs that other programs have disturbed a benchmark. Its figures are doubtful then.

use essaim_jobs::Diagnostic;

use crate::format::{count, factor, percent};
use crate::report::{Report, Spread, WorkloadRun};

/// Maximum distance between the fastest and the slowest round of a calm machine, as a fraction of
/// the median.
const CALM: f64 = 0.5;
/// Maximum possible speed-up per peer, over one peer alone or over a native thread. It cannot be
/// much more than one, but measurements are not exact.
const POSSIBLE: f64 = 1.15;
/// Maximum load of an idle machine, as a fraction of its cores.
const IDLE: f64 = 0.25;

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

    /// True if the figures of a run are impossible, and not just unknown.
    pub(crate) fn leaves_out(&self, run: &WorkloadRun) -> bool {
        match self.lacking_reference() {
            None => run.speedup.is_nan(),
            Some(_) => run.native.is_some() && run.efficiency.is_nan(),
        }
    }

    fn load_before(&self) -> Option<String> {
        let share = self.machine.load? / f64::from(self.machine.cores);
        let share = Some(share.min(1.0)).filter(|share| *share > IDLE)?;
        Some(format!("other programs used {} of the cores just before", percent(share)))
    }

    fn varying_times(&self) -> Option<String> {
        let varying: Vec<_> = self.runs().filter(|(_, run)| varies(run)).collect();
        let (name, most) =
            varying.iter().max_by(|(_, one), (_, two)| range(one).total_cmp(&range(two)))?;
        Some(format!(
            "the times of {} of {} measurements vary widely (the slowest round of {} took {} as \
             long as the fastest)",
            varying.len(),
            self.runs().count(),
            on(name, most),
            factor(range(most))
        ))
    }

    fn impossible_figures(&self) -> Option<String> {
        let mut impossible = self.runs().filter(|(_, run)| self.leaves_out(run));
        let (name, first) = impossible.next()?;
        let more = match impossible.count() as u64 {
            0 => String::new(),
            n => format!(" and {}", count(n, "other measurement")),
        };
        Some(format!("the figures of {}{more} are impossible, and left out", on(name, first)))
    }

    fn impossible_costs(&self) -> Option<String> {
        let impossible =
            self.workloads.iter().filter(|workload| workload.sandbox.is_some_and(f64::is_nan));
        let names: Vec<&str> = impossible.map(|workload| workload.name.as_str()).collect();
        (!names.is_empty()).then(|| {
            format!(
                "the sandbox seemed faster than native code ({}), which is left out",
                names.join(", ")
            )
        })
    }

    /// Returns all runs, each with the name of its workload.
    fn runs(&self) -> impl Iterator<Item = (&str, &WorkloadRun)> {
        self.workloads
            .iter()
            .flat_map(|workload| workload.runs.iter().map(|run| (workload.name.as_str(), run)))
    }
}

/// Names a run, such as `primes on 2 machines`.
fn on(name: &str, run: &WorkloadRun) -> String {
    format!("{name} on {}", count(run.peers.into(), "machine"))
}

/// Returns the times of a run, and those of the same work in native code if it was measured.
fn times(run: &WorkloadRun) -> impl Iterator<Item = Spread> {
    [Some(run.seconds), run.native].into_iter().flatten()
}

/// True if the times of a run's rounds differ so much that something has disturbed them.
fn varies(run: &WorkloadRun) -> bool {
    times(run).any(|time| time.outliers > 0 || time.max - time.min > CALM * time.median)
}

/// Returns the time of the slowest round of a run as a multiple of that of the fastest.
fn range(run: &WorkloadRun) -> f64 {
    times(run).map(|time| time.max / time.min.max(1e-9)).fold(1.0, f64::max)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::html::sample;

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
            "the times of 1 of 33 measurements vary widely (the slowest round of primes on 1 machine",
            "the figures of mandelbrot on 2 machines are impossible",
        ] {
            assert!(doubts.contains(words), "{words:?} is not in {doubts:?}");
        }
    }
}
