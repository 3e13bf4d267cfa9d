//! Finds the stored job that a command names.

use std::path::{Path, PathBuf};

use essaim_base::saved::whole::{self, SHORT_BYTES};
use essaim_jobs::JobId;
use essaim_node::{Detail, JobSnapshot, JobStage};
use essaim_service::vacating::vacate;
use essaim_service::{Service, Storage};
use essaim_store::{Home, JobFiles, SavedJob};
use serde_json::json;

use super::catalog::Catalog;
use super::ended::{EndedJob, is_over};
use crate::console::Console;
use crate::fail::{Fail, cannot};
use crate::homes::{Reached, reach};
use crate::node::NodeOptions;

/// Minimum and maximum number of digits in a job identifier on the command line.
const PREFIX_DIGITS: std::ops::RangeInclusive<usize> = 4..=64;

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

/// Returns the error for a prefix that the identifiers of several jobs have.
pub fn ambiguous(prefix: &str) -> Fail {
    Fail::new(format!("several jobs begin with {prefix}"), "give more digits")
}

/// Way to work on the jobs of a home.
pub enum Access {
    /// The command can start a node in the home.
    Free(Home),
    /// A node runs there.
    Node(Service),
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
    let (job, home) = unfinished(options, prefix).await?;
    let id = job.job;
    let followed = job.is_followed();
    // A node for steps has neither the swarm nor the hosts of the job.
    if !followed {
        vacate(&home).await;
    }
    let connect = async || Ok(Service::connect(&home).await);
    let access = match reach(&home, Home::open, connect).await? {
        Reached::Free(home) => Access::Free(home),
        Reached::Node(service) => Access::Node(service),
        Reached::Busy if followed => return Err(Unavailable::Followed { home, id }),
        Reached::Busy => {
            let job = id.short();
            let home = home.display();
            let message = format!("job {job} is saved in {home}, which another process uses");
            let hint = "end that process first: `essaim stop`, or Ctrl-C where it runs";
            return Err(Unavailable::HomeInUse(Fail::new(message, hint)));
        }
    };
    let files = match &access {
        Access::Free(home) => {
            SavedJob::find(home, id).map_err(Fail::from)?.map(|saved| saved.files())
        }
        Access::Node(service) => service.home().job(id)?,
    };
    Ok((access, files.ok_or_else(|| finished(id))?))
}

/// Returns the stored job whose identifier begins with `prefix`, and its home. Nothing is locked.
///
/// # Errors
/// Returns an error if there is no such job, if the job is over, if several jobs match, or if a home
/// cannot be read.
pub async fn read(options: &NodeOptions, prefix: &str) -> Result<(Storage, JobFiles), Unavailable> {
    let (JobSnapshot { job: id, .. }, home) = unfinished(options, prefix).await?;
    let home = Storage::InUse(home);
    let files = home.job(id)?.ok_or_else(|| finished(id))?;
    Ok((home, files))
}

/// Returns the error for a job that has ended since it was found.
pub fn finished(job: JobId) -> Fail {
    let message = format!("job {} has just finished", job.short());
    Fail::new(message, "`essaim jobs` lists the remaining jobs")
}

/// Finds the unfinished job whose identifier begins with `prefix`, and its home.
async fn unfinished(
    options: &NodeOptions,
    prefix: &str,
) -> Result<(JobSnapshot, PathBuf), Unavailable> {
    let prefix = job_prefix(prefix)?;
    let Catalog { jobs, silences } =
        Catalog::read(&options.homes()?, &prefix, Detail::Counts).await?;
    if jobs.get(1).is_some_and(|(job, _)| job.is_stored()) {
        return Err(ambiguous(&prefix).into());
    }
    match (jobs.into_iter().next(), silences.into_iter().next()) {
        (Some((JobSnapshot { stage: JobStage::Ended, outcome: Some(outcome), .. }, home)), _) => {
            Err(Unavailable::Ended(Box::new(EndedJob { home, outcome })))
        }
        (Some(job), _) => Ok(job),
        (None, Some(silence)) => Err(Unavailable::HomeInUse(silence.into())),
        (None, None) => {
            let hint = "`essaim jobs` lists the jobs of this user; with --home DIR, the jobs in \
                        that folder";
            Err(Unavailable::Unknown(Fail::new(format!("there is no job {prefix}"), hint)))
        }
    }
}

/// Tells the user that the peers are asked for a job that is not stored on this machine.
pub fn report_asking(console: Console, job: &str) {
    let message = format!("essaim: asking the swarm for job {job}");
    console.report(message, "asking", json!({ "job": job }));
}

/// Reads an author's secret key from a file.
///
/// # Errors
/// Returns an error if the file cannot be read or is not 32 bytes long.
pub fn author_key(path: &Path) -> Result<[u8; 32], Fail> {
    let hint = "give a copy of the file author.key from the machine that submitted the job, \
                usually ~/.local/share/essaim/1/author.key";
    let bytes = whole::read(path, SHORT_BYTES).map_err(|e| cannot("read", path, e, hint))?;
    let not_a_key = |_| Fail::new(format!("{} is not an author's key", path.display()), hint);
    bytes.try_into().map_err(not_a_key)
}
