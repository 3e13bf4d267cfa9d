//! Jobs on which the node does not work at the moment, as its home folder knows them.

use std::collections::{HashMap, HashSet};

use essaim_jobs::JobId;
use essaim_node::{Cause, JobOutcome, outcomes, saved_progress};
use essaim_service::control::JobSummary;
use essaim_store::{Home, SavedJob, StoreError};

use super::state::{JobInfo, JobState};

/// Detached and ended jobs of a home.
#[derive(Debug, Default)]
pub struct Stored {
    jobs: HashMap<JobId, JobInfo>,
    outcomes: HashMap<JobId, JobOutcome>,
    /// Time of submission of the listed jobs. An outcome does not contain it.
    created_ms: HashMap<JobId, u64>,
}

impl Stored {
    /// Returns the jobs in no particular order.
    pub fn jobs(&self) -> impl Iterator<Item = &JobInfo> {
        self.jobs.values()
    }

    /// Returns the outcome of a job, if the home remembers it.
    pub fn outcome(&self, job: JobId) -> Option<&JobOutcome> {
        self.outcomes.get(&job)
    }

    /// Reads the jobs of `home` again, except those that are `running`. Blocks.
    ///
    /// # Errors
    /// Returns an error if the database cannot be read.
    pub fn read(&mut self, home: &Home, running: &[JobId]) -> Result<(), StoreError> {
        let saved = SavedJob::all(home)?;
        let by_job = |outcome: JobOutcome| Some((JobId::parse(&outcome.job)?, outcome));
        let latest = outcomes(home)?;
        // The home remembers only the latest outcomes, but a stored job still needs its own.
        let stored: HashSet<JobId> = saved.iter().map(SavedJob::id).collect();
        self.outcomes.retain(|job, outcome| outcome.is_over() && stored.contains(job));
        self.outcomes.extend(latest.into_iter().filter_map(by_job));
        let mut jobs = HashMap::new();
        for (job, outcome) in self.outcomes.iter().filter(|(_, outcome)| outcome.is_over()) {
            let cached = || Some(SavedJob::ended(home, *job)?.row().manifest.body.created_ms);
            let created_ms = *self
                .created_ms
                .entry(*job)
                .or_insert_with(|| cached().unwrap_or(outcome.ended_ms));
            jobs.insert(*job, ended(*job, outcome, created_ms));
        }
        for saved in saved.iter().filter(|saved| !saved.row().manifest.body.is_auxiliary()) {
            let (job, created_ms) = (saved.id(), saved.row().manifest.body.created_ms);
            self.created_ms.insert(job, created_ms);
            if let Some(ended) = jobs.get_mut(&job) {
                (ended.stored, ended.summary.created_ms) = (true, created_ms);
            } else if !running.contains(&job) {
                jobs.insert(job, self.without_end(saved)?);
            }
        }
        self.created_ms.retain(|job, _| jobs.contains_key(job) || running.contains(job));
        self.jobs = jobs;
        Ok(())
    }

    /// Describes a job on the disk that has not ended, or whose end the home has forgotten.
    fn without_end(&self, saved: &SavedJob) -> Result<JobInfo, StoreError> {
        // Counting the outputs of a large job takes long, and a complete job gets no more.
        if let Some(known) = self.jobs.get(&saved.id()).filter(|job| job.state == JobState::Done) {
            return Ok(known.clone());
        }
        let (manifest, progress) = (&saved.row().manifest.body, saved_progress(saved)?);
        let state =
            if progress.sealed == manifest.chunks { JobState::Done } else { JobState::Detached };
        let summary = JobSummary::new(saved.id(), manifest, &progress, false);
        Ok(JobInfo::new(summary, state, true))
    }
}

fn ended(job: JobId, outcome: &JobOutcome, created_ms: u64) -> JobInfo {
    let state = match outcome.cause() {
        Cause::Done | Cause::SomeFailed => JobState::Done,
        Cause::Cancelled => JobState::Cancelled,
        _ => JobState::Failed,
    };
    let JobOutcome { chunks, first_chunk, sealed, failed, ended_ms, .. } = *outcome;
    let name = outcome.name.clone();
    let summary =
        JobSummary { job, name, chunks, first_chunk, sealed, failed, created_ms, followed: false };
    JobInfo { ended_ms: Some(ended_ms), ..JobInfo::new(summary, state, false) }
}
