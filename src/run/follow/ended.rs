//! End of a run: its last events, and its result.

use std::fmt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use coordinator_free::io::Notice;
use easy_ext::ext;
use essaim_jobs::{Diagnostic, JobId, NodeId};
use essaim_node::{End, doubt};
use essaim_service::report::{Error, Reporter};
use serde_json::json;

use super::summary::Summary;
use super::{Stop, outcome};
use crate::segments::Segments;
use crate::view::JobView;

/// Run that has ended. A job that stays on the disk counts as followed while this value lives.
pub struct Ended {
    /// End of all jobs together.
    pub end: End,
    /// True if somebody has cancelled the run. Its time limit does not count.
    pub is_cancelled: bool,
    pub(super) fatal: Option<Notice>,
    pub(super) result: Result<(), Stop>,
    pub(super) summary: Summary,
    /// Reason why a finished job is still on the disk.
    pub(super) remains: Option<Error>,
    /// Job that was to be detached, with the path of its author's key.
    pub(super) detached: Option<(JobId, PathBuf)>,
    pub(super) view: JobView,
    /// Beginning of the run, and the time from the submission to the end.
    pub(super) times: (Instant, Duration),
    pub(super) me: NodeId,
    pub(super) reporter: Reporter,
    pub(super) segments: Segments,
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
        let Ended { end, result, summary, me, reporter, view, times: (began, job_took), .. } = self;
        if let Some((job, key)) = self.detached.filter(|_| self.segments.have_ended()) {
            outcome::report_detached(&reporter, job, &end, &key);
            return Ok(view);
        }
        let failures = self.segments.failures().error(result.is_ok());
        if let (Err(Stop::Over(_) | Stop::NotFolded(..)), Some(failures)) = (&result, &failures) {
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

#[ext(EndedExt)]
pub impl Ended {
    /// Takes the notice of the failure that has ended the run.
    fn take_fatal(&mut self) -> Option<Notice> {
        self.fatal.take()
    }

    /// True if the node has stopped without ending or leaving the jobs.
    fn has_lost_node(&self) -> bool {
        !self.segments.have_ended()
    }
}
