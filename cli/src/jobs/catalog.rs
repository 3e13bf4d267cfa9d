//! Catalogue of this user's jobs, for the commands and the page. The jobs are read from the home folders
//! on the disk, or requested from the nodes that run in these folders.

use std::path::{Path, PathBuf};

use essaim_jobs::{ChunkSet, Diagnostic, JobId};
use essaim_node::{JobOutcome, saved_progress};
use essaim_service::control::{self, JobSummary};
use essaim_store::{Home, SavedJob, StoreError};

use crate::fail::Fail;
use crate::homes::{Reached, reach};

/// State of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// A command waits for the job's results.
    Followed,
    /// Peers continue the job.
    Detached,
    /// The job has ended, but is still stored.
    Uncollected,
    Interrupted,
    /// The job has ended, and only its outcome is left, perhaps with outputs in the result cache.
    Ended,
}

impl State {
    /// Returns the name of the state, as the commands print it.
    pub fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

/// Job that was submitted from a home of this user.
#[derive(Clone, Debug)]
pub struct JobRecord {
    /// Counts of the job. If it is not stored, the time of its end stands for that of its submission.
    pub summary: JobSummary,
    pub home: PathBuf,
    pub is_stored: bool,
    /// Chunks whose outputs are stored. The set is empty if only their number is known.
    pub here: ChunkSet,
    /// Latest outcome, if the home remembers one. The node may only have left the job.
    pub outcome: Option<JobOutcome>,
}

impl JobRecord {
    /// Describes a stored job that no command follows. Blocks.
    pub fn of_saved(saved: &SavedJob, home: &Path) -> Result<JobRecord, StoreError> {
        let summary =
            JobSummary::new(saved.id(), &saved.row().manifest.body, &saved_progress(saved)?, false);
        Ok(JobRecord { here: saved.sealed()?, ..JobRecord::stored(summary, home) })
    }

    pub fn stored(summary: JobSummary, home: &Path) -> JobRecord {
        JobRecord {
            summary,
            home: home.to_owned(),
            is_stored: true,
            here: ChunkSet::new(),
            outcome: None,
        }
    }

    /// Returns the outcome of the job if it is over.
    pub fn end(&self) -> Option<&JobOutcome> {
        self.outcome.as_ref().filter(|outcome| outcome.is_over())
    }

    pub fn state(&self) -> State {
        match &self.summary {
            _ if !self.is_stored => State::Ended,
            job if job.followed => State::Followed,
            _ if self.outcome.as_ref().is_some_and(|outcome| outcome.is_handed_over) => {
                State::Detached
            }
            job if job.sealed == job.chunks || self.end().is_some() => State::Uncollected,
            _ => State::Interrupted,
        }
    }
}

/// Jobs of some homes, at one moment.
#[derive(Debug, Default)]
pub struct Catalog {
    pub jobs: Vec<JobRecord>,
    /// Warnings that jobs are unknown, because the process that has their home does not answer.
    pub silences: Vec<Diagnostic>,
}

impl Catalog {
    /// Returns the jobs of some homes whose identifiers begin with `prefix`. The stored jobs come first,
    /// the oldest first, and then the ended ones, the latest first.
    ///
    /// # Errors
    /// Returns an error if a home cannot be read, or the answer of its node is broken.
    pub async fn read(homes: &[PathBuf], prefix: &str) -> Result<Catalog, Fail> {
        let mut all = Catalog::default();
        for dir in homes {
            let ask = async || Ok(control::jobs(dir).await?.zip(control::outcomes(dir).await?));
            match reach(dir, Home::visit, ask).await? {
                Reached::Free(home) => {
                    all.jobs.extend(of_home(&home, |saved| JobRecord::of_saved(saved, dir))?);
                }
                Reached::Node((jobs, outcomes)) => {
                    let stored = jobs.into_iter().map(|job| JobRecord::stored(job, dir));
                    all.jobs.extend(with_outcomes(stored.collect(), outcomes, dir));
                }
                Reached::Busy => {
                    let message = format!(
                        "the jobs in {} are unknown: the process that uses this home does not answer",
                        dir.display()
                    );
                    all.silences
                        .push(Diagnostic::new(message, "try again when that process has ended"));
                }
            }
        }
        all.jobs.retain(|job| job.summary.job.to_string().starts_with(prefix));
        let place = |job: &JobRecord| {
            if job.is_stored { job.summary.created_ms } else { !job.summary.created_ms }
        };
        all.jobs.sort_by_key(|job| (!job.is_stored, place(job)));
        Ok(all)
    }
}

/// Returns the jobs of a home that this process has opened. `describe` counts a stored job. Blocks.
pub fn of_home(
    home: &Home,
    describe: impl FnMut(&SavedJob) -> Result<JobRecord, StoreError>,
) -> Result<Vec<JobRecord>, StoreError> {
    let saved = SavedJob::all(home)?;
    let stored = saved.iter().filter(|saved| !saved.is_auxiliary()).map(describe);
    Ok(with_outcomes(stored.collect::<Result<_, _>>()?, essaim_node::outcomes(home)?, home.dir()))
}

/// Gives the stored jobs of a home their outcomes, and adds the jobs that have ended.
fn with_outcomes(
    mut jobs: Vec<JobRecord>,
    outcomes: Vec<JobOutcome>,
    home: &Path,
) -> Vec<JobRecord> {
    for outcome in outcomes {
        let Some(job) = JobId::parse(&outcome.job) else { continue };
        if let Some(stored) = jobs.iter_mut().find(|record| record.summary.job == job) {
            stored.outcome = Some(outcome);
        } else if outcome.is_over() {
            let JobOutcome { chunks, first_chunk, sealed, failed, ended_ms: created_ms, .. } =
                outcome;
            let name = outcome.name.clone();
            let seed = outcome.seed.clone();
            let outcome = Some(outcome);
            let summary = JobSummary {
                job,
                name,
                chunks,
                first_chunk,
                sealed,
                failed,
                created_ms,
                seed,
                followed: false,
            };
            jobs.push(JobRecord { is_stored: false, outcome, ..JobRecord::stored(summary, home) });
        }
    }
    jobs
}
