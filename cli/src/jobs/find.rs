//! Finds the jobs of this user. They are read from the home folders on the disk, or requested from
//! the nodes that run in these folders.

use std::path::{Path, PathBuf};

use essaim_jobs::{JobId, printable_line};

use super::ended::{EndedJob, is_over};
use crate::fail::Fail;
use crate::homes::{in_use, no_answer, storage};
use crate::node::NodeOptions;
use essaim::control::{self, JobSummary};
use essaim::node::{JobOutcome, saved_progress};
use essaim::service::Storage;
use essaim::store::{Home, HomeError, JobFiles, SavedJob};

/// Minimum and maximum number of digits in a job identifier on the command line.
const PREFIX_DIGITS: std::ops::RangeInclusive<usize> = 4..=64;

/// Unfinished job of this user.
pub struct KnownJob {
    /// Identifier of the job.
    pub id: JobId,
    /// Name of the job, with special characters escaped for a terminal.
    pub name: String,
    /// Number of chunks in the job.
    pub chunks: u64,
    /// Number of the job's first chunk in the whole run, which may consist of several jobs.
    pub first_chunk: u32,
    /// Number of chunks whose outputs are stored on this machine.
    pub sealed: u64,
    /// Number of failed chunks that will not run again. They are included in `sealed`.
    pub failed: u64,
    /// Time at which the job was submitted, in milliseconds since the Unix epoch.
    pub created_ms: u64,
    /// True if a running process is waiting for the job's results.
    pub followed: bool,
    /// Home folder of the node that stores the job.
    pub home: PathBuf,
}

impl KnownJob {
    /// True if `outcome` is an earlier outcome of this job.
    pub fn is(&self, outcome: &JobOutcome) -> bool {
        self.id.to_string() == outcome.job
    }

    /// Returns the state of the job: `followed` if a command waits for its results, `detached` if
    /// peers continue it, `uncollected` if it has ended but is still stored, and otherwise
    /// `interrupted`. `outcomes` are those in the job's home.
    pub fn state(&self, outcomes: &[JobOutcome]) -> &'static str {
        let is_handed_over = |outcome: &JobOutcome| outcome.is_handed_over && self.is(outcome);
        if self.followed {
            "followed"
        } else if outcomes.iter().any(is_handed_over) {
            "detached"
        } else if self.sealed == self.chunks
            || outcomes.iter().any(|end| self.is(end) && end.is_over())
        {
            "uncollected"
        } else {
            "interrupted"
        }
    }
}

/// Source of the jobs that were submitted from one home.
pub enum JobSource<'a> {
    /// Open home, whose jobs are read from the disk.
    Disk(Home),
    /// Path of a home in which a node runs. The jobs are requested from the node.
    Node(&'a Path),
}

impl<'a> JobSource<'a> {
    /// Opens a home, unless a node runs in it.
    ///
    /// # Errors
    /// Returns an error if the home cannot be read.
    pub fn open(home: &'a Path) -> Result<JobSource<'a>, Fail> {
        match Home::open(home) {
            Ok(open) => Ok(JobSource::Disk(open)),
            Err(HomeError::InUse(_)) => Ok(JobSource::Node(home)),
            Err(error) => Err(Fail::of(&error, error.hint())),
        }
    }

    /// Returns the unfinished jobs.
    ///
    /// # Errors
    /// Returns an error if the home cannot be read, or its node does not answer.
    pub async fn unfinished(&self) -> Result<Vec<KnownJob>, Fail> {
        match self {
            JobSource::Disk(home) => {
                let saved = SavedJob::all(home).map_err(|e| Fail::of(&e, e.hint()))?;
                saved.iter().map(|saved| detached(saved, home.dir())).collect()
            }
            JobSource::Node(home) => {
                let jobs = control::jobs(home).await.map_err(|error| no_answer(home, &error))?;
                Ok(jobs.unwrap_or_default().into_iter().map(|job| known(job, home)).collect())
            }
        }
    }

    /// Returns the outcomes of the latest jobs, the latest first. Some of the jobs may have been
    /// continued since.
    ///
    /// # Errors
    /// Returns an error if the home cannot be read, or its node does not answer.
    pub async fn outcomes(&self) -> Result<Vec<JobOutcome>, Fail> {
        match self {
            JobSource::Disk(home) => {
                essaim::node::outcomes(home).map_err(|e| Fail::of(&e, e.hint()))
            }
            JobSource::Node(home) => {
                let outcomes = control::outcomes(home).await;
                Ok(outcomes.map_err(|error| no_answer(home, &error))?.unwrap_or_default())
            }
        }
    }
}

/// Returns the outcomes of the jobs that are over, and have not been continued since. `unfinished`
/// are the unfinished jobs in the same home.
pub fn over<'a>(
    outcomes: &'a [JobOutcome],
    unfinished: &'a [KnownJob],
) -> impl Iterator<Item = &'a JobOutcome> {
    let is_unfinished = move |outcome: &JobOutcome| unfinished.iter().any(|job| job.is(outcome));
    outcomes.iter().filter(move |outcome| outcome.is_over() && !is_unfinished(outcome))
}

/// Describes an unfinished job that was read from the disk.
fn detached(saved: &SavedJob, home: &Path) -> Result<KnownJob, Fail> {
    let progress = saved_progress(saved).map_err(|e| Fail::of(&e, e.hint()))?;
    let summary = JobSummary::new(saved.id(), &saved.row().manifest.body, &progress, false);
    Ok(known(summary, home))
}

fn known(job: JobSummary, home: &Path) -> KnownJob {
    KnownJob {
        id: job.job,
        name: printable_line(&job.name),
        chunks: job.chunks.into(),
        first_chunk: job.first_chunk,
        sealed: job.sealed.into(),
        failed: job.failed.into(),
        created_ms: job.created_ms,
        followed: job.followed,
        home: home.to_owned(),
    }
}

/// Checks that `text` is a valid prefix of a job identifier, and converts it to lower case.
///
/// # Errors
/// Returns an error if `text` has fewer than 4 or more than 64 characters, or other characters than
/// hexadecimal digits.
pub fn job_prefix(text: &str) -> Result<String, Fail> {
    let prefix = text.to_ascii_lowercase();
    let is_hexadecimal = prefix.bytes().all(|byte| byte.is_ascii_hexdigit());
    if !PREFIX_DIGITS.contains(&prefix.len()) || !is_hexadecimal {
        let hint = "give the identifier that `essaim jobs` prints in the first column, or at least \
                    its first four digits";
        let message = format!("{prefix:?} is not the identifier of a job");
        return Err(Fail::new(message, hint).wrong_use());
    }
    Ok(prefix)
}

/// Reason why a stored job cannot be opened.
#[derive(Debug)]
pub enum Unavailable {
    /// Another process is already waiting for the job's results.
    Followed {
        /// Home folder of the process that is waiting for the job's results.
        home: PathBuf,
        /// Identifier of the job.
        id: JobId,
    },
    /// The job is not stored on this machine.
    Unknown(Fail),
    /// The job was submitted from this machine, and is over.
    Ended(Box<EndedJob>),
    /// Another process uses the job's home, but does not wait for the job's results.
    HomeInUse(Fail),
    /// The search for the job failed.
    Failed(Fail),
}

impl From<Fail> for Unavailable {
    fn from(fail: Fail) -> Unavailable {
        Unavailable::Failed(fail)
    }
}

impl From<Unavailable> for Fail {
    fn from(unavailable: Unavailable) -> Fail {
        match unavailable {
            Unavailable::Followed { home, id } => {
                let message = format!(
                    "job {} is followed by a process that runs in {}",
                    id.short(),
                    home.display()
                );
                Fail::new(message, "end that process with Ctrl-C first: the job goes on")
            }
            Unavailable::Ended(ended) => is_over(&ended.outcome),
            Unavailable::Unknown(fail)
            | Unavailable::HomeInUse(fail)
            | Unavailable::Failed(fail) => fail,
        }
    }
}

/// Opens the stored job whose identifier begins with `prefix`. Also opens the home folder that
/// contains the job.
///
/// # Errors
/// Returns an error if there is no such job, if the job is over, if several jobs match, if a
/// process that accepts no clients uses its home, or if a home cannot be read.
pub async fn open(options: &NodeOptions, prefix: &str) -> Result<(Storage, JobFiles), Unavailable> {
    let prefix = job_prefix(prefix)?;
    let mut matching = Vec::new();
    let homes = options.homes()?;
    for home in &homes {
        let jobs = JobSource::open(home)?.unfinished().await?.into_iter();
        matching.extend(jobs.filter(|job| job.id.to_string().starts_with(&prefix)));
    }
    let job = match matching.as_slice() {
        [] => {
            if let Some(ended) = latest_ended(homes, &prefix).await? {
                return Err(Unavailable::Ended(Box::new(ended)));
            }
            let hint = "`essaim jobs` lists the jobs of this user; with --home DIR, the jobs in \
                        that folder";
            let fail = Fail::new(format!("there is no job {prefix}"), hint);
            return Err(Unavailable::Unknown(fail));
        }
        [job] => job,
        _ => {
            let message = format!("several jobs begin with {prefix}");
            return Err(Fail::new(message, "give more digits").into());
        }
    };
    let Some(home) = storage(&job.home).await? else {
        return Err(match job.followed {
            true => Unavailable::Followed { home: job.home.clone(), id: job.id },
            false => Unavailable::HomeInUse(in_use(&job.id.short(), &job.home)),
        });
    };
    let files = home.job(job.id)?.ok_or_else(|| {
        let message = format!("job {prefix} has just finished");
        Fail::new(message, "`essaim jobs` lists the remaining jobs")
    })?;
    Ok((home, files))
}

/// Returns the job that ended last among those whose identifiers begin with `prefix`.
async fn latest_ended(homes: Vec<PathBuf>, prefix: &str) -> Result<Option<EndedJob>, Fail> {
    let mut found = Vec::new();
    for home in homes {
        let outcomes = JobSource::open(&home)?.outcomes().await?.into_iter();
        let ended = outcomes.filter(|end| end.is_over() && end.job.starts_with(prefix));
        found.extend(ended.map(|outcome| EndedJob { home: home.clone(), outcome }));
    }
    Ok(found.into_iter().max_by_key(|ended| ended.outcome.ended_ms))
}

/// Reads an author's secret key from a file.
///
/// # Errors
/// Returns an error if the file cannot be read or is not 32 bytes long.
pub fn author_key(path: &Path) -> Result<[u8; 32], Fail> {
    let hint = "give a copy of the file author.key from the machine that submitted the job, \
                usually ~/.local/share/essaim/1/author.key";
    let bytes = std::fs::read(path)
        .map_err(|e| Fail::new(format!("cannot read {}: {e}", path.display()), hint))?;
    let not_a_key = |_| Fail::new(format!("{} is not an author's key", path.display()), hint);
    bytes.try_into().map_err(not_a_key)
}
