//! Count of the jobs that have ended, and the exit status that follows from it and from the rule of `--halt`.

use essaim_jobs::halt::{Amount, Counted, Halt, Threshold};

/// Highest exit status that counts failed jobs. It stands for more than 100.
const MOST_FAILURES: u64 = 101;

/// True if a rule needs the number of all jobs.
pub fn needs_total(halt: Halt) -> bool {
    matches!(halt.threshold(), Some(Threshold { amount: Amount::Share(_), .. }))
}

/// Jobs that have ended.
#[derive(Debug, Default)]
pub struct Tally {
    halt: Option<Halt>,
    /// Number of all jobs, if the halt needs it.
    total: u64,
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
        let Threshold { counted, amount } = self.halt?.threshold()?;
        let count = match counted {
            Counted::Failed if status != 0 => self.failed,
            Counted::Succeeded if status == 0 => self.ended - self.failed,
            Counted::Ended => self.ended,
            _ => return None,
        };
        if amount.is_reached(count, self.total) {
            let decided = match (counted, amount) {
                (Counted::Succeeded, _) => 0,
                (_, Amount::Share(_)) => (100 * self.failed).div_ceil(self.total.max(1)) as u8,
                (_, Amount::Count(..=1)) => status,
                (_, Amount::Count(_)) => self.failed.min(MOST_FAILURES) as u8,
            };
            self.halted.get_or_insert(decided);
        }
        Some(counted)
    }

    /// True if no further job may start.
    pub fn has_halted(&self) -> bool {
        self.halted.is_some()
    }

    /// True if the jobs that are running have to end, too.
    pub fn ends_running_jobs(&self) -> bool {
        self.has_halted() && matches!(self.halt, Some(Halt::Now(_)))
    }

    /// Returns the exit status of the command.
    pub fn status(&self) -> u8 {
        self.halted.unwrap_or(self.failed.min(MOST_FAILURES) as u8)
    }
}
