//! End of a run: its last events, and its result.

use std::fmt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use essaim_jobs::{Diagnostic, JobId, NodeId};
use essaim_node::{End, doubt};
use essaim_service::Opened;
use essaim_service::report::{Error, Reporter};
use serde_json::json;

use super::summary::Summary;
use super::{Stop, outcome};
use crate::failures::Failures;
use crate::view::JobView;

/// Run that has ended. A job that stays on the disk counts as followed while this value lives.
pub struct Ended {
    /// End of all jobs together.
    pub end: End,
    /// True if somebody has cancelled the run. Its time limit does not count.
    pub is_cancelled: bool,
    pub(super) result: Result<(), Stop>,
    pub(super) summary: Summary,
    /// Reason why a finished job is still on the disk.
    pub(super) remains: Option<Error>,
    /// Job that was detached, with the path of its author's key.
    pub(super) detached: Option<(JobId, PathBuf)>,
    pub(super) view: JobView,
    /// Beginning of the run.
    pub(super) began: Instant,
    /// Time from the submission to the end.
    pub(super) job_took: Duration,
    pub(super) me: NodeId,
    pub(super) reporter: Reporter,
    pub(super) failures: Failures,
    pub(super) _kept: Vec<Opened>,
}

impl fmt::Debug for Ended {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ended").field("end", &self.end).finish_non_exhaustive()
    }
}

impl Ended {
    /// True if the user does not want to wait for anything else.
    #[must_use]
    pub fn is_aborted(&self) -> bool {
        matches!(self.result, Err(Stop::Now(_)))
    }

    /// Sends the last events, such as the summary, and returns the last state of the run.
    ///
    /// # Errors
    /// Returns an error if the job is incomplete, or if its output could not be written.
    pub fn report(self) -> Result<JobView, Error> {
        let Ended { end, result, summary, me, reporter, view, began, job_took, .. } = self;
        if let Some((job, key)) = self.detached {
            outcome::report_detached(&reporter, job, &end, &key);
            return Ok(view);
        }
        let failures = self.failures.error(result.is_ok());
        if matches!(result, Err(Stop::Over(_) | Stop::NotFolded(..)))
            && let Some(failures) = &failures
        {
            let fields = json!({ "message": failures.to_string() });
            reporter.report(format!("essaim: {failures}"), "failures", fields);
        }
        if let Err(Stop::Over(e) | Stop::NotFolded(e, _) | Stop::Left(e) | Stop::Now(e)) = result {
            return Err(e);
        }
        if let Some((error, hint)) = self.remains.as_ref().map(Error::parts) {
            let message = format!("the job is done, but remains on this machine: {error}");
            let remove = "`essaim jobs` lists the job, and `essaim cancel JOB` removes it";
            reporter.warn(&Diagnostic::new(message, format!("{hint}; {remove}")), "remains");
        }
        if let Some(warning) = doubt(&summary.bound) {
            reporter.warn(&warning, "doubted");
        }
        let took = began.elapsed();
        let fields = summary.fields(&end, me, took, job_took);
        reporter.report(summary.text(&end, me, took), "done", fields);
        failures.map_or(Ok(view), Err)
    }
}
