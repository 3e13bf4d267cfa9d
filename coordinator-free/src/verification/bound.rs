//! Bound on the wrong results among those of strangers, as the author's own runs have earned it.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Product of a number of agreeing runs and the least share that is stated for them: ln 100.
pub(super) const PER_RUN: f64 = 4.605_170_186;

/// Evidence about the results that strangers have returned for one or several jobs. Its text is one
/// sentence for a person.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Bound {
    /// Number of the results, and of those among them that no machine of the author has run.
    pub(super) results: u64,
    pub(super) unproven: u64,
    /// Number of the author's runs that were drawn evenly from the results, and have agreed.
    pub(super) runs: u64,
    /// Bound on the number of wrong results in the jobs where no drawn run has disagreed. Their
    /// samples form one, whose rate is the lowest of theirs.
    pub(super) pooled: f64,
    /// Sum of the bounds of the other jobs, and their number. With each of them, a liar has had one
    /// more try at the pooled ones.
    pub(super) added: f64,
    pub(super) voided: u32,
    /// Number of the results that come from a stranger that was caught later, and were not run again.
    pub(super) doubted: u64,
}

impl Bound {
    /// Returns the number of results that strangers have returned.
    #[must_use]
    pub fn results(&self) -> u64 {
        self.results
    }

    /// Returns the number of the author's own runs on which the bound rests.
    #[must_use]
    pub fn runs(&self) -> u64 {
        self.runs
    }

    /// Returns the number of accepted results that rest on the word of a stranger that was caught
    /// later. The author's machine could not run them again.
    #[must_use]
    pub fn doubted(&self) -> u64 {
        self.doubted
    }

    /// Returns a share of the strangers' results below which the wrong ones are, with 99 %
    /// confidence. It is 0 if the author's machines have run them all, and `None` if nothing is known.
    #[must_use]
    pub fn share(&self) -> Option<f64> {
        if self.unproven == 0 {
            return Some(0.0);
        }
        let share = self.drawn().min(self.certain());
        (self.runs > 0 && share < 1.0).then_some(share)
    }

    /// Returns the share that follows from the sample.
    fn drawn(&self) -> f64 {
        let wrong = self.pooled * f64::from(1 + self.voided) + self.added;
        (wrong / self.results as f64).max(PER_RUN / self.runs as f64)
    }

    /// Returns the share that holds even if all unproven results are wrong.
    fn certain(&self) -> f64 {
        (self.unproven + 1) as f64 / self.results as f64
    }

    /// Adds the evidence about another job.
    pub fn add(&mut self, other: &Bound) {
        self.results += other.results;
        self.unproven += other.unproven;
        self.runs += other.runs;
        self.pooled = self.pooled.max(other.pooled);
        self.added += other.added;
        self.voided += other.voided;
        self.doubted += other.doubted;
    }
}

impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Bound { results, unproven, runs, voided, .. } = *self;
        let those = match results {
            0 => return f.write_str("no result is from others"),
            1 => "the 1 result from others".to_owned(),
            _ => format!("the {results} results from others"),
        };
        match self.share() {
            Some(0.0) => write!(f, "your own runs have confirmed {those}"),
            Some(share) if self.drawn() < self.certain() => {
                // The share of wrong results has two digits, rounded up.
                let digits = (-(100.0 * share).log10().floor() + 1.0).max(0.0);
                let scale = 10_f64.powf(digits);
                let right = 100.0 - (100.0 * share * scale - 1e-9).ceil() / scale;
                // The runs of a round that has ended do not count.
                let after = if voided > 0 { "after a wrong or withdrawn result, " } else { "" };
                write!(
                    f,
                    "{after}your machine checked {runs} of {those} at random, and all were right: \
                     with 99 % confidence, more than {right:.0$} % of the {results} are right",
                    digits as usize
                )
            }
            _ if unproven == results => {
                write!(f, "no run of your own has confirmed {those}, so any may be wrong")
            }
            _ => write!(f, "your own runs have confirmed {} of {those}", results - unproven),
        }
    }
}
