//! Count of the jobs that have ended, the rule of `--halt`, and the exit status that follows from both.

use super::amounts::number;

/// Highest exit status that counts failed jobs. It stands for more than 100.
const MOST_FAILURES: u64 = 101;

/// Jobs that count for a halt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counted {
    Failed,
    Succeeded,
    Ended,
}

/// Condition on which no further job starts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Halt {
    /// True if the running jobs are ended, too.
    pub is_at_once: bool,
    pub counted: Counted,
    amount: f64,
    /// True if the amount is a percentage of all jobs.
    pub is_share: bool,
}

impl Halt {
    /// Parses the value of `--halt`. The inner value is `None` for `never`.
    pub fn parse(text: &str) -> Option<Option<Halt>> {
        let (when, why) = match text {
            "never" | "0" => return Some(None),
            "1" => ("soon", "fail=1"),
            "2" => ("now", "fail=1"),
            "-1" => ("soon", "success=1"),
            "-2" => ("now", "success=1"),
            _ if !text.contains(',') && text.ends_with('%') => {
                return Halt::parse(&format!("soon,fail={text}"));
            }
            _ => text.split_once(',')?,
        };
        let is_at_once = ["soon", "now"].iter().position(|known| *known == when)? == 1;
        let (counted, amount) = match why.split_once('=')? {
            ("fail", amount) => (Counted::Failed, amount),
            ("success", amount) => (Counted::Succeeded, amount),
            ("done", amount) => (Counted::Ended, amount),
            _ => return None,
        };
        let is_share = amount.ends_with('%');
        let amount = number(amount.trim_end_matches('%'))?;
        Some(Some(Halt { is_at_once, counted, amount, is_share }))
    }
}

/// Jobs that have ended.
#[derive(Debug, Default)]
pub struct Tally {
    pub halt: Option<Halt>,
    /// Number of all jobs, if the halt needs it.
    pub total: u64,
    failed: u64,
    ended: u64,
    /// Exit status that a halt has decided.
    halted: Option<u8>,
}

impl Tally {
    pub fn new(halt: Option<Halt>, total: u64) -> Tally {
        Tally { halt, total, ..Tally::default() }
    }

    /// Counts a job with an exit status. Returns its kind if it counts for the halt.
    pub fn add(&mut self, status: u8) -> Option<Counted> {
        self.ended += 1;
        self.failed += u64::from(status != 0);
        let Halt { counted, amount, is_share, .. } = self.halt?;
        let count = match counted {
            Counted::Failed if status != 0 => self.failed,
            Counted::Succeeded if status == 0 => self.ended - self.failed,
            Counted::Ended => self.ended,
            _ => return None,
        };
        let percent = |count: u64| 100.0 * count as f64 / self.total.max(1) as f64;
        if if is_share { percent(count) } else { count as f64 } >= amount {
            let decided = match counted {
                Counted::Succeeded => 0,
                _ if is_share => percent(self.failed).ceil() as u8,
                _ if amount <= 1.0 => status,
                _ => self.failed.min(MOST_FAILURES) as u8,
            };
            self.halted.get_or_insert(decided);
        }
        Some(counted)
    }

    /// True if no further job may start.
    pub fn has_halted(&self) -> bool {
        self.halted.is_some()
    }

    /// Returns the exit status of the command.
    pub fn status(&self) -> u8 {
        self.halted.unwrap_or(self.failed.min(MOST_FAILURES) as u8)
    }
}
