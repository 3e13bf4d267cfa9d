//! Finds the jobs of this user. They are read from the home folders on the disk, or requested from
//! the nodes that run in these folders.

use std::path::{Path, PathBuf};

use essaim_base::saved::whole::{self, SHORT_BYTES};
use essaim_jobs::{ChunkSet, Diagnostic, JobId, printable_line};
use essaim_node::{JobOutcome, saved_progress};
use essaim_service::Storage;
use essaim_service::control::{self, JobSummary};
use essaim_store::{Home, HomeExt, JobFiles, SavedJob, StoreError};

use super::ended::{EndedJob, is_over};
use crate::fail::Fail;
use crate::homes::{Access, Reached, access, in_use, reach};
use crate::node::NodeOptions;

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
    /// These chunks. The set is empty if only their number is known.
    pub here: ChunkSet,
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

/// Jobs that were submitted from one home, at one moment.
#[derive(Default)]
pub struct HomeJobs {
    pub unfinished: Vec<KnownJob>,
    /// Outcomes of the latest jobs, the latest first. Some may have been continued since.
    pub outcomes: Vec<JobOutcome>,
    /// Warning that the jobs are unknown, because the process that has the home does not answer.
    pub silence: Option<Diagnostic>,
}

impl HomeJobs {
    /// Reads the jobs in a home, or requests them from its node.
    ///
    /// # Errors
    /// Returns an error if the home cannot be read, or the answer of its node is broken.
    pub async fn read(dir: &Path) -> Result<HomeJobs, Fail> {
        let ask = async || Ok(control::jobs(dir).await?.zip(control::outcomes(dir).await?));
        let (unfinished, outcomes) = match reach(dir, Home::visit, ask).await? {
            Reached::Free(home) => {
                let read = || {
                    let saved = SavedJob::all(&home)?;
                    let jobs = saved.iter().map(|saved| detached(saved, dir));
                    Ok((jobs.collect::<Result<_, _>>()?, essaim_node::outcomes(&home)?))
                };
                read().map_err(|error: StoreError| Fail::of(&error, error.hint()))?
            }
            Reached::Node((jobs, outcomes)) => {
                (jobs.into_iter().map(|job| known(job, dir)).collect(), outcomes)
            }
            Reached::Busy => {
                let message = format!(
                    "the jobs in {} are unknown: the process that uses this home does not answer",
                    dir.display()
                );
                let silence = Diagnostic::new(message, "try again when that process has ended");
                return Ok(HomeJobs { silence: Some(silence), ..HomeJobs::default() });
            }
        };
        Ok(HomeJobs { unfinished, outcomes, silence: None })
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
fn detached(saved: &SavedJob, home: &Path) -> Result<KnownJob, StoreError> {
    let progress = saved_progress(saved)?;
    let summary = JobSummary::new(saved.id(), &saved.row().manifest.body, &progress, false);
    Ok(KnownJob { here: saved.sealed()?, ..known(summary, home) })
}

fn known(job: JobSummary, home: &Path) -> KnownJob {
    KnownJob {
        id: job.job,
        name: printable_line(&job.name),
        chunks: job.chunks.into(),
        first_chunk: job.first_chunk,
        sealed: job.sealed.into(),
        here: ChunkSet::new(),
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

/// Opens the stored job whose identifier begins with `prefix`, to work on it. Also opens the home
/// folder that contains the job, or connects to its node.
///
/// # Errors
/// Returns the errors of [`read`], and an error if a process that accepts no clients uses the home.
pub async fn open(options: &NodeOptions, prefix: &str) -> Result<(Access, JobFiles), Unavailable> {
    let job = unfinished(options, prefix).await?;
    let Some(access) = access(&job.home).await? else {
        return Err(match job.followed {
            true => Unavailable::Followed { home: job.home, id: job.id },
            false => Unavailable::HomeInUse(in_use(&job.id.short(), &job.home)),
        });
    };
    let files = match &access {
        Access::Free(home) => {
            let saved = SavedJob::find(home, job.id).map_err(|e| Fail::of(&e, e.hint()))?;
            saved.map(|saved| saved.files())
        }
        Access::Node(service) => service.home().job(job.id)?,
    };
    Ok((access, files.ok_or_else(|| finished(job.id))?))
}

/// Returns the stored job whose identifier begins with `prefix`, and its home. Nothing is locked.
///
/// # Errors
/// Returns an error if there is no such job, if the job is over, if several jobs match, or if a home
/// cannot be read.
pub async fn read(options: &NodeOptions, prefix: &str) -> Result<(Storage, JobFiles), Unavailable> {
    let KnownJob { id, home, .. } = unfinished(options, prefix).await?;
    let home = Storage::InUse(home);
    let files = home.job(id)?.ok_or_else(|| finished(id))?;
    Ok((home, files))
}

/// Returns the error for a job that has ended since it was found.
pub fn finished(job: JobId) -> Fail {
    let message = format!("job {} has just finished", job.short());
    Fail::new(message, "`essaim jobs` lists the remaining jobs")
}

/// Finds the unfinished job whose identifier begins with `prefix`.
async fn unfinished(options: &NodeOptions, prefix: &str) -> Result<KnownJob, Unavailable> {
    let prefix = job_prefix(prefix)?;
    let (mut matching, mut ended, mut silence) = (Vec::new(), Vec::new(), None);
    for home in options.homes()? {
        let jobs = HomeJobs::read(&home).await?;
        matching.extend(
            jobs.unfinished.into_iter().filter(|it| it.id.to_string().starts_with(&prefix)),
        );
        let over =
            jobs.outcomes.into_iter().filter(|end| end.is_over() && end.job.starts_with(&prefix));
        ended.extend(over.map(|outcome| EndedJob { home: home.clone(), outcome }));
        silence = silence.or(jobs.silence);
    }
    if matching.len() > 1 {
        return Err(
            Fail::new(format!("several jobs begin with {prefix}"), "give more digits").into()
        );
    }
    let latest = ended.into_iter().max_by_key(|ended| ended.outcome.ended_ms);
    matching.pop().ok_or_else(|| match (latest, silence) {
        (Some(ended), _) => Unavailable::Ended(Box::new(ended)),
        (None, Some(silence)) => Unavailable::HomeInUse(silence.into()),
        (None, None) => {
            let hint = "`essaim jobs` lists the jobs of this user; with --home DIR, the jobs in \
                        that folder";
            Unavailable::Unknown(Fail::new(format!("there is no job {prefix}"), hint))
        }
    })
}

/// Reads an author's secret key from a file.
///
/// # Errors
/// Returns an error if the file cannot be read or is not 32 bytes long.
pub fn author_key(path: &Path) -> Result<[u8; 32], Fail> {
    let hint = "give a copy of the file author.key from the machine that submitted the job, \
                usually ~/.local/share/essaim/1/author.key";
    let bytes = whole::read(path, SHORT_BYTES)
        .map_err(|e| Fail::new(format!("cannot read {}: {e}", path.display()), hint))?;
    let not_a_key = |_| Fail::new(format!("{} is not an author's key", path.display()), hint);
    bytes.try_into().map_err(not_a_key)
}
