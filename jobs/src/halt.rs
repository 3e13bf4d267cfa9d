//! Rule of `--halt`, which ends a job or the commands of `essaim parallel` early.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Units of an [`Amount::Share`] in one percent.
const PER_PERCENT: u32 = 1_000_000;

/// Rule that ends a job early. It is written as in GNU parallel's `--halt`. A chunk has failed when
/// all its retries have failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Halt {
    /// `now,…`: the job ends at the threshold.
    Now(Threshold),
    /// `soon,…`: nothing starts after the threshold, and the job keeps the outputs that it has.
    Soon(Threshold),
    /// `never`: the job continues, regardless of how many chunks fail.
    Never,
}

/// Condition of a [`Halt`], such as `fail=3` or `success=50%`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Threshold {
    /// Kind of the chunks that count.
    pub counted: Counted,
    /// Amount of these chunks at which the job ends.
    pub amount: Amount,
}

/// Kind of the chunks that count for a [`Threshold`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Counted {
    /// `fail`.
    Failed,
    /// `success`.
    Succeeded,
    /// `done`.
    Ended,
}

impl Counted {
    fn word(self) -> &'static str {
        match self {
            Counted::Failed => "fail",
            Counted::Succeeded => "success",
            Counted::Ended => "done",
        }
    }
}

/// Amount of chunks in a [`Threshold`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Amount {
    /// Number of chunks.
    Count(u32),
    /// Share of all chunks, in millionths of a percent.
    Share(u32),
}

impl Amount {
    /// True if `count` out of `total` chunks are at least this amount.
    #[must_use]
    pub fn is_reached(self, count: u64, total: u64) -> bool {
        match self {
            Amount::Count(least) => count >= least.into(),
            Amount::Share(least) => {
                let whole = 100 * u128::from(PER_PERCENT);
                u128::from(count) * whole >= u128::from(least) * u128::from(total.max(1))
            }
        }
    }

    fn parse(text: &str) -> Option<Amount> {
        let digits = text.strip_suffix('%').unwrap_or(text);
        if !digits.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
            return None;
        }
        let number: f64 = digits.parse().ok()?;
        Some(if digits == text {
            Amount::Count(number.ceil() as u32)
        } else {
            Amount::Share((number * f64::from(PER_PERCENT)).round() as u32)
        })
    }
}

impl Threshold {
    /// Returns the threshold `fail=N`.
    #[must_use]
    pub const fn failures(count: u32) -> Threshold {
        Threshold { counted: Counted::Failed, amount: Amount::Count(count) }
    }

    fn parse(text: &str) -> Option<Threshold> {
        let (word, amount) = text.split_once('=')?;
        let kinds = [Counted::Failed, Counted::Succeeded, Counted::Ended];
        let counted = kinds.into_iter().find(|kind| kind.word() == word)?;
        Some(Threshold { counted, amount: Amount::parse(amount)? })
    }
}

impl Default for Halt {
    fn default() -> Halt {
        Halt::Now(Threshold::failures(1))
    }
}

impl Halt {
    /// Parses a rule for a job. A job counts only its failed chunks, and may not know their total.
    ///
    /// # Errors
    /// Returns an error if the text is no rule, or one that a job cannot obey.
    pub fn for_job(text: &str) -> Result<Halt, HaltError> {
        let halt: Halt = text.parse()?;
        match halt.threshold() {
            None | Some(Threshold { counted: Counted::Failed, amount: Amount::Count(1..) }) => {
                Ok(halt)
            }
            Some(_) => Err(HaltError::NotForJobs(text.to_owned())),
        }
    }

    /// Returns the threshold, unless the rule is `never`.
    #[must_use]
    pub fn threshold(self) -> Option<Threshold> {
        match self {
            Halt::Now(threshold) | Halt::Soon(threshold) => Some(threshold),
            Halt::Never => None,
        }
    }

    /// Returns the number of chunks that may fail without ending a job ([`Halt::for_job`]).
    #[must_use]
    pub fn tolerated_failures(self) -> u32 {
        match self.threshold() {
            Some(Threshold { counted: Counted::Failed, amount: Amount::Count(count) }) => {
                count.saturating_sub(1)
            }
            _ => u32::MAX,
        }
    }
}

/// Error for text that is not a valid rule for ending a job ([`Halt`]).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HaltError {
    /// The text is no rule.
    #[error("{0:?} is not a halt condition")]
    Unknown(String),
    /// The text is a rule that a job cannot obey.
    #[error("a job ends only after a number of failed chunks, so {0:?} needs `essaim parallel`")]
    NotForJobs(String),
}

impl HaltError {
    /// Returns a hint that lists the values of the option `--halt` for a job.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        "write `now,fail=N`, `soon,fail=N` (with N at least 1), or `never`"
    }
}

impl FromStr for Halt {
    type Err = HaltError;

    fn from_str(text: &str) -> Result<Halt, HaltError> {
        // GNU parallel still has the short forms of its early versions.
        let long = match text {
            "never" | "0" => return Ok(Halt::Never),
            "1" => "soon,fail=1",
            "2" => "now,fail=1",
            "-1" => "soon,success=1",
            "-2" => "now,success=1",
            _ if text.ends_with('%') && !text.contains(',') => &format!("soon,fail={text}"),
            _ => text,
        };
        let halt = match long.split_once(',') {
            Some(("now", threshold)) => Threshold::parse(threshold).map(Halt::Now),
            Some(("soon", threshold)) => Threshold::parse(threshold).map(Halt::Soon),
            _ => None,
        };
        halt.ok_or_else(|| HaltError::Unknown(text.to_owned()))
    }
}

impl fmt::Display for Halt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (when, Threshold { counted, amount }) = match *self {
            Halt::Now(threshold) => ("now", threshold),
            Halt::Soon(threshold) => ("soon", threshold),
            Halt::Never => return f.write_str("never"),
        };
        write!(f, "{when},{}=", counted.word())?;
        match amount {
            Amount::Count(count) => write!(f, "{count}"),
            Amount::Share(share) => write!(f, "{}%", f64::from(share) / f64::from(PER_PERCENT)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_takes_the_forms_that_count_failures() {
        for (text, tolerated) in [("now,fail=1", 0), ("soon,fail=3", 2), ("never", u32::MAX)] {
            let halt = Halt::for_job(text).unwrap();
            assert_eq!((halt.to_string().as_str(), halt.tolerated_failures()), (text, tolerated));
        }
        for text in ["", "now", "never,fail=1", "later,fail=1", "3", "now,fail=-1", "now,fail=%"] {
            assert_eq!(Halt::for_job(text), Err(HaltError::Unknown(text.into())));
        }
        for text in ["now,fail=0", "now,fail=10%", "soon,success=1", "now,done=2", "-1"] {
            assert_eq!(Halt::for_job(text), Err(HaltError::NotForJobs(text.into())));
        }
    }

    #[test]
    fn all_forms_of_gnu_parallel_are_parsed() {
        for (text, meant) in [
            ("0", "never"),
            ("1", "soon,fail=1"),
            ("2", "now,fail=1"),
            ("-2", "now,success=1"),
            ("12.5%", "soon,fail=12.5%"),
            ("soon,done=1.5", "soon,done=2"),
        ] {
            assert_eq!(text.parse::<Halt>().unwrap().to_string(), meant);
        }
    }

    #[test]
    fn a_share_is_reached_exactly() {
        let eighth = Amount::parse("12.5%").unwrap();
        assert!(eighth.is_reached(1, 8) && !eighth.is_reached(1, 9));
    }
}
