//! Jobs on which the node does not work at the moment, as its home folder knows them.

use std::collections::HashMap;

use essaim_jobs::JobId;
use essaim_node::{JobOutcome, Progress};
use essaim_service::control::JobSummary;
use essaim_store::{Home, SavedJob, StoreError};

use super::state::{JobInfo, JobState};
use crate::jobs::catalog::{self, JobRecord};
use crate::jobs::result;

/// Jobs of a home, as they were last read.
#[derive(Debug, Default)]
pub struct Stored(HashMap<JobId, JobRecord>);

impl Stored {
    /// Returns the jobs in no particular order, except those that were running.
    pub fn jobs(&self) -> impl Iterator<Item = JobInfo> {
        self.0.values().filter(|job| !job.summary.followed || job.end().is_some()).map(info)
    }

    /// Returns the outcome of a job, if the home remembers it.
    pub fn outcome(&self, job: JobId) -> Option<&JobOutcome> {
        self.0.get(&job)?.outcome.as_ref()
    }

    /// Reads the jobs of `home` again. The outputs of those that are `running` are not counted. Blocks.
    ///
    /// # Errors
    /// Returns an error if the database cannot be read.
    pub fn read(&mut self, home: &Home, running: &[JobId]) -> Result<(), StoreError> {
        let describe = |saved: &SavedJob| match self.0.get(&saved.id()) {
            _ if running.contains(&saved.id()) => {
                let manifest = &saved.row().manifest.body;
                let summary = JobSummary::new(saved.id(), manifest, &Progress::default(), true);
                Ok(JobRecord::stored(summary, home.dir()))
            }
            // Counting the outputs of a large job takes long, and an ended job gets no more. The home
            // remembers only the latest outcomes, but a stored job still needs its own.
            Some(known)
                if known.is_stored
                    && !known.summary.followed
                    && info(known).state != JobState::Detached =>
            {
                Ok(known.clone())
            }
            _ => JobRecord::of_saved(saved, home.dir()),
        };
        let mut jobs = catalog::of_home(home, describe)?;
        for JobRecord { summary, .. } in jobs.iter_mut().filter(|job| !job.is_stored) {
            let known = self.0.get(&summary.job).map(|known| known.summary.created_ms);
            let cached =
                || Some(SavedJob::ended(home, summary.job)?.row().manifest.body.created_ms);
            summary.created_ms = known.or_else(cached).unwrap_or(summary.created_ms);
        }
        self.0 = jobs.into_iter().map(|job| (job.summary.job, job)).collect();
        Ok(())
    }
}

/// Describes a job that does not run, as the API does.
fn info(job: &JobRecord) -> JobInfo {
    let mut summary = JobSummary { followed: false, ..job.summary.clone() };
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
        ..JobInfo::new(summary, state, job.is_stored)
    }
}
