//! Catalogue of this user's jobs in several homes. The snapshots are read from the home folders on
//! the disk, or requested from the nodes that run in these folders.

use std::path::PathBuf;

use essaim_jobs::Diagnostic;
use essaim_node::{Detail, JobQuery, JobScope, JobSnapshot, JobStage, jobs_of_home};
use essaim_service::control;
use essaim_store::Home;

use crate::fail::Fail;
use crate::homes::{Reached, reach};

/// Returns the name of a job's stage, as the commands print it.
pub fn state_name(stage: JobStage) -> &'static str {
    match stage {
        JobStage::Running | JobStage::Awaited => "followed",
        JobStage::Detached => "detached",
        JobStage::Uncollected => "uncollected",
        JobStage::Interrupted => "interrupted",
        JobStage::Ended => "ended",
    }
}

/// Jobs of some homes, at one moment.
#[derive(Debug, Default)]
pub struct Catalog {
    /// Jobs, each with the home from which it was submitted.
    pub jobs: Vec<(JobSnapshot, PathBuf)>,
    /// Warnings that jobs are unknown, because the process that has their home does not answer.
    pub silences: Vec<Diagnostic>,
}

impl Catalog {
    /// Returns the jobs of some homes whose identifiers begin with `prefix`. The stored jobs come first,
    /// the oldest first, and then the ended ones, the latest first.
    ///
    /// # Errors
    /// Returns an error if a home cannot be read, or the answer of its node is broken.
    pub async fn read(homes: &[PathBuf], prefix: &str, detail: Detail) -> Result<Catalog, Fail> {
        let query = JobQuery { scope: JobScope::Own, prefix: prefix.to_owned(), detail };
        let mut all = Catalog::default();
        for dir in homes {
            let ask = async || control::snapshot(dir, query.clone()).await;
            let jobs = match reach(dir, Home::visit, ask).await? {
                Reached::Free(home) => jobs_of_home(&home, &query, Vec::new(), |_| false)?,
                Reached::Node(snapshot) => snapshot.jobs,
                Reached::Busy => {
                    let message = format!(
                        "the jobs in {} are unknown: the process that uses this home does not answer",
                        dir.display()
                    );
                    all.silences.push(Diagnostic::new(
                        message,
                        "if it is stopped (Ctrl-Z), let it go on with `fg`",
                    ));
                    continue;
                }
            };
            all.jobs.extend(jobs.into_iter().map(|job| (job, dir.clone())));
        }
        let place = |job: &JobSnapshot| match &job.outcome {
            Some(outcome) if !job.is_stored() => !outcome.ended_ms,
            _ => job.created_ms,
        };
        all.jobs.sort_by_key(|(job, _)| (!job.is_stored(), place(job)));
        Ok(all)
    }
}
