//! Limit on the real time of a whole run (`--wall`).

use std::time::{Duration, Instant};

use essaim_jobs::Diagnostic;
use essaim_node::Progress;
use essaim_service::report::format::{count, exact_duration};
use essaim_service::report::{Error, ErrorKind};

/// Limit on the real time of a whole run (`--wall`).
#[derive(Clone, Copy, Debug)]
pub struct TimeLimit {
    /// Time at which the user started the command.
    pub began: Instant,
    /// Maximum time from the start of the command to the end of the run.
    pub limit: Duration,
    pub sequel: Sequel,
}

/// Way in which a run goes on after its time limit has stopped it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sequel {
    /// The same command begins anew.
    None,
    /// The job is cancelled, and the same command finds its results in the cache.
    Cache,
    /// The job is left as after Ctrl-C, so that no finished command changes its files twice.
    Resume,
}

impl TimeLimit {
    /// True if the time is over.
    pub fn is_over(&self) -> bool {
        self.began.elapsed() >= self.limit
    }

    /// Returns the error for a run that was stopped with the given progress.
    pub fn error(&self, progress: &Progress) -> Error {
        let message = format!(
            "the job was stopped after {}, its time limit (--wall): {} of {} are done",
            exact_duration(self.limit),
            progress.sealed,
            count(progress.chunks.into(), "chunk")
        );
        let hint = match self.sequel {
            Sequel::None => "allow more time with --wall",
            Sequel::Cache => {
                "to continue it, run the same command again, with a longer --wall: finished chunks \
                 are not run again"
            }
            Sequel::Resume => {
                "to continue it, run the same command with --resume: finished chunks are not run again"
            }
        };
        Error::new(message, hint).of_kind(ErrorKind::TimedOut)
    }
}

/// Returns the warning for a stopped run whose results the cache has not taken.
pub fn not_kept() -> Diagnostic {
    let message = "the finished chunks could not be kept, so the same command starts over: they are \
                   too large for the result cache, or a data file has changed";
    Diagnostic::new(
        message,
        "a job that is interrupted, as by `timeout`, keeps results of any size",
    )
}
