//! Submission of jobs, and the errors that can occur.

use essaim_jobs::bounds;
use essaim_jobs::{Description, ManifestError};
use essaim_store::{Code, Draft, HomeError, StoreError};

/// Job to be submitted.
#[derive(Debug)]
pub struct NewJob {
    pub description: Description,
    /// Code of the program, or the name of a command that each worker has.
    pub program: Code,
    /// Inputs of the chunks, of which only an open job has none, and the content of the data files.
    pub draft: Draft,
    /// True if the job may reuse outputs of earlier jobs. Its own outputs are then kept for later
    /// jobs.
    pub reuse: bool,
    /// True if the job takes no outputs of earlier jobs, except to continue a stopped one.
    pub is_fresh: bool,
}

/// Error that can occur when a job is submitted, continued or ended.
#[derive(Debug, thiserror::Error)]
pub enum SubmitError {
    /// The manifest of the job is not valid.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    /// The program's arguments and environment variables are too long in total.
    #[error("the job's description is {0} bytes, at most {max} are allowed", max = bounds::NEW_MANIFEST_BYTES)]
    TooLarge(usize),
    /// The job's files cannot be written or read.
    #[error("cannot keep the job")]
    Store(#[from] StoreError),
    /// The job belongs to another author.
    #[error("the job is another author's")]
    NotTheAuthor,
    /// The job was submitted to another swarm than the node's. The peers of this swarm would refuse
    /// the job.
    #[error("the job was submitted to another swarm")]
    OtherSwarm,
    /// No peer of the swarm announces a job with the given identifier.
    #[error("nobody here knows of a job {0}")]
    Unknown(String),
    /// Several jobs of the author have identifiers with the given beginning.
    #[error("several jobs begin with {0}")]
    Ambiguous(String),
    /// No peer sends the program or the data of the job.
    #[error("cannot get the job from other machines: {0}")]
    Unreachable(String),
    /// A data file has changed since the job was submitted.
    #[error("{0} has changed since the job was submitted")]
    Changed(String),
    /// The author's key cannot be read from the home folder.
    #[error(transparent)]
    Home(#[from] HomeError),
    /// The node is shutting down.
    #[error("essaim is shutting down")]
    Gone,
}

impl SubmitError {
    /// Returns advice on how to solve the problem.
    #[must_use]
    pub fn hint(&self) -> String {
        match self {
            SubmitError::Manifest(_) | SubmitError::TooLarge(_) => {
                "shorten the arguments or put them into the input; limits are listed by `essaim help run`".into()
            }
            SubmitError::Store(e) => e.hint().into(),
            SubmitError::NotTheAuthor => {
                "if the job is yours, copy the author's key from the machine that submitted it, \
                 usually ~/.local/share/essaim/1/author.key, and name the copy with --key FILE"
                    .into()
            },
            SubmitError::OtherSwarm => "add the option --swarm or --public with which the job was submitted".into(),
            SubmitError::Unknown(_) => {
                "`essaim jobs` lists the jobs of this machine; for a job from another one, name a \
                 machine that works on it with --peer ADDR"
                    .into()
            }
            SubmitError::Ambiguous(_) => "give more digits".into(),
            SubmitError::Unreachable(_) => "are its machines there? `essaim peers` lists who is".into(),
            SubmitError::Changed(_) => "put it back as it was, or cancel the job and run it again".into(),
            SubmitError::Home(e) => e.hint(),
            SubmitError::Gone => "start it again".into(),
        }
    }
}
