//! Forms that the releases have exported, and their conversion. No door of essaim uses them.

use essaim_base::description::{Description, Purpose};
use essaim_jobs::native::{Native, VARIABLE};
use essaim_jobs::{JobOptions, ManifestError, Mount, OutFile, Role};
use essaim_store::{Code, Draft, SavedJob};

use crate::{Job, NewJob, Node, SubmitError};

/// Job to be submitted.
#[derive(Debug)]
pub struct Submission {
    /// Name of the job for people, and of the program for itself (`argv[0]`).
    pub name: String,
    /// WebAssembly program that runs the chunks.
    pub program: Code,
    /// Role of the program in the job: map or combine.
    pub role: Role,
    /// Number of the job's first chunk, as seen by the program. It is not 0 if the job continues
    /// the input of another job.
    pub first_chunk: u32,
    /// Command-line arguments of the program.
    pub argv: Vec<String>,
    /// Maximum number of values per chunk for placeholders in the arguments. Zero if the arguments
    /// have no placeholders.
    pub values: u8,
    /// Exported function of the program that runs a chunk. `None` means the function `_start`.
    pub invoke: Option<String>,
    /// Environment variables of the program.
    pub env: Vec<(String, String)>,
    /// Draft of the job, with the inputs of its chunks and the content of the data files. There is
    /// at least one chunk.
    pub draft: Draft,
    /// Data files that the program may read.
    pub data: Vec<Mount>,
    /// Files written by the program that are part of each chunk's output.
    pub out_files: Vec<OutFile>,
    /// Options of the job.
    pub options: JobOptions,
    /// True if an earlier job with the same work should be continued. Such a job has the same
    /// chunks, inputs and copies. Without one, a new job starts.
    pub resume: bool,
    /// True if the job may reuse outputs of earlier jobs. Its own outputs are then kept for later
    /// jobs.
    pub reuse: bool,
}

impl TryFrom<Submission> for NewJob {
    type Error = SubmitError;

    fn try_from(work: Submission) -> Result<NewJob, SubmitError> {
        let Submission { name, first_chunk, argv, values, invoke, mut env, .. } = work;
        let Submission { program, draft, data, out_files, options, reuse, .. } = work;
        let purpose = match work.role {
            Role::Map => Purpose::User,
            Role::Combine => Purpose::Combine,
            _ => return Err(ManifestError::OutOfBounds("role").into()),
        };
        let parse = |(_, text): (_, String)| {
            Native::parse(&text).ok_or(ManifestError::OutOfBounds("native program"))
        };
        let native =
            env.extract_if(.., |(name, _)| name == VARIABLE).next().map(parse).transpose()?;
        let description = Description {
            name,
            native,
            purpose,
            first_chunk,
            as_here: None,
            has_trees: false,
            keeps_rest: false,
            extras: essaim_jobs::extras::Extras::default(),
            lasting: Default::default(),
            argv,
            values,
            invoke,
            env,
            chunk_env: Vec::new(),
            data,
            out_files,
            options,
        };
        Ok(NewJob { description, program, draft, reuse })
    }
}

impl Node {
    /// Submits a job.
    ///
    /// # Errors
    /// Returns an error if the job breaks a bound or cannot be stored, or if the node is shutting
    /// down.
    pub async fn submit(&self, work: Submission) -> Result<Job, SubmitError> {
        self.submit_or_continue(work, |_| true).await
    }

    /// Submits a job. With [`Submission::resume`], only a saved job for which `is_wanted` returns
    /// true is continued instead.
    ///
    /// # Errors
    /// Returns the errors of [`Node::submit`].
    pub async fn submit_or_continue(
        &self,
        work: Submission,
        is_wanted: impl Fn(&SavedJob) -> bool,
    ) -> Result<Job, SubmitError> {
        let resumes = work.resume;
        self.submit_or_attach(work.try_into()?, resumes.then_some(is_wanted)).await
    }
}
