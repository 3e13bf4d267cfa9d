//! One attempt at a job, on any machine, and its end.

use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use super::jobs::Job;
use super::options::Word;
use crate::fail::Fail;
use crate::terminal::print_prose;

/// Job with its command.
#[derive(Debug)]
pub struct Attempt {
    pub job: Job,
    /// Position of the job's output among those of this run.
    pub position: u64,
    /// Number of the earlier attempts that have failed.
    pub failures: u64,
    pub slot: usize,
    /// Command as the user sees it.
    pub command: Word,
    /// Command that the shell gets. It may change the folder first.
    pub script: Word,
    pub began: SystemTime,
}

impl Attempt {
    /// Returns the variables by which a job knows its place.
    pub fn variables(&self) -> [(&'static str, String); 3] {
        [
            ("PARALLEL_SEQ", self.job.number.to_string()),
            ("PARALLEL_JOBSLOT", self.slot.to_string()),
            ("PARALLEL_PID", std::process::id().to_string()),
        ]
    }

    /// Prints the reason why essaim has failed the job.
    pub fn report(&self, error: Fail) {
        print_prose(&format!("essaim: {}", error.in_context(format!("job {}", self.job.number))));
    }
}

/// Way in which a job has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ending {
    Status(u8),
    Signal(u8),
    TimedOut,
}

impl Ending {
    /// End of a job that essaim could not run, or whose changes it could not make.
    pub const OWN_FAILURE: Ending = Ending::Status(255);

    /// Returns the exit status as a shell shows it.
    pub fn status(self) -> u8 {
        match self {
            Ending::Status(status) => status,
            Ending::Signal(signal) => signal.saturating_add(128),
            Ending::TimedOut => 255,
        }
    }
}

/// End of an attempt, and the name of its machine.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Outcome {
    pub ending: Ending,
    pub host: String,
}

/// Beginning and duration of an attempt.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Times {
    pub began: SystemTime,
    pub took: Duration,
}
