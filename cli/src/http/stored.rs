//! Jobs on which the node does not work at the moment, as its home folder knows them.

use std::collections::HashMap;

use essaim_jobs::JobId;
use essaim_node::{Detail, JobOutcome, JobQuery, JobScope, JobSnapshot, jobs_of_home};
use essaim_service::control::JobSummary;
use essaim_store::{Home, StoreError};

use super::state::{JobInfo, JobState};
use crate::jobs::result;

/// Jobs of a home, as they were last read.
#[derive(Debug, Default)]
pub struct Stored(HashMap<JobId, JobSnapshot>);

impl Stored {
    /// Returns the jobs in no particular order, except those that were running.
    pub fn jobs(&self) -> impl Iterator<Item = JobInfo> {
        self.0.values().filter(|job| !job.is_followed() || job.end().is_some()).map(info)
    }

    /// Returns the outcome of a job, if the home remembers it.
    pub fn outcome(&self, job: JobId) -> Option<&JobOutcome> {
        self.0.get(&job)?.outcome.as_ref()
    }

    /// Reads the jobs of `home` again. The outputs of those that are `running` are not counted. Blocks.
    ///
    /// # Errors
    /// Returns an error if the database cannot be read.
    pub fn read(&mut self, home: &Home, running: Vec<JobSnapshot>) -> Result<(), StoreError> {
        // An ended job gets no more outputs, so they are counted once. The home remembers only the
        // latest outcomes, but a stored job still needs its own.
        let is_final = |job: &&JobSnapshot| {
            job.is_stored() && !job.is_followed() && info(job).state != JobState::Detached
        };
        let known = self.0.values().filter(is_final).cloned().chain(running).collect();
        let query = JobQuery::all(JobScope::Own, Detail::Counts);
        let jobs = jobs_of_home(home, &query, known, |_| false)?;
        self.0 = jobs.into_iter().map(|job| (job.job, job)).collect();
        Ok(())
    }
}

/// Describes a job that does not run, as the API does.
fn info(job: &JobSnapshot) -> JobInfo {
    let mut summary = JobSummary { followed: false, ..job.into() };
    if let Some(end) = job.end() {
        summary.sealed = end.sealed;
        summary.failed = end.failed;
    }
    let state = match job.end().map(result) {
        Some("done") => JobState::Done,
        Some("cancelled") => JobState::Cancelled,
        Some(_) => JobState::Failed,
        None if summary.sealed == summary.chunks => JobState::Done,
        None => JobState::Detached,
    };
    JobInfo {
        ended_ms: job.end().map(|end| end.ended_ms),
        ..JobInfo::new(summary, state, job.is_stored())
    }
}
