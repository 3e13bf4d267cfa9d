//! Properties shared by all jobs of one `essaim run` command. A run has one job or, for a stream,
//! one job per segment. Further jobs may combine outputs.

use std::io;
use std::sync::Mutex;

use bytes::Bytes;
use essaim_jobs::{Description, Halt, JobId, JobOptions, Purpose};
use essaim_node::NewJob;
use essaim_service::Storage;
use essaim_store::Draft;

use super::cutting::Cutting;
use super::data::Data;
use crate::named_paths::ServedRun;
use crate::options::RunOptions;
use essaim_base::locking::Locking;

/// Properties shared by all jobs of one `essaim run` command.
#[derive(Debug)]
pub struct JobTemplate {
    /// Description of the jobs that run the chunks of the input.
    pub description: Description,
    /// WebAssembly code of the program.
    pub program: Bytes,
    /// Options of the command `essaim run`.
    pub options: RunOptions,
    /// Data files of the program.
    pub data: Data,
    /// True if the program folds its outputs into one result.
    pub folds: bool,
    /// True if results of earlier jobs may be reused (result cache).
    pub reuse: bool,
    /// True if the input is divided into several jobs while it is read.
    pub is_streamed: bool,
    /// Encoded notes for each job, if the jobs belong to a command.
    pub notes: Option<Vec<u8>>,
    /// Rule for dividing a chunk that exceeds a limit; `None` if such a chunk fails.
    pub cutting: Option<Cutting>,
    /// Run of a native command whose chunks ask for their files.
    pub view: Option<Mutex<ServedRun>>,
}

impl JobTemplate {
    /// True if `--resume` applies. The jobs of a stream with a view must all belong to one run.
    pub(crate) fn resumes(&self) -> bool {
        self.options.resume && !(self.is_streamed && self.description.program.run().is_some())
    }

    /// Creates a job that is ready to be submitted. `draft` contains the chunks. `first_chunk` is
    /// the number of the first chunk for the program.
    pub fn submission(&self, mut draft: Draft, first_chunk: u32) -> NewJob {
        if let Some(cutting) = &self.cutting {
            draft.set_cutting(serde_json::to_vec(cutting).unwrap_or_default());
        }
        if let Some(run) = &self.view {
            // After an error, the user is told of each path that a chunk does not get.
            let _ = run.locked().add_chunks(&mut draft, &self.description, first_chunk);
        }
        self.describe(draft, first_chunk)
    }

    fn describe(&self, mut draft: Draft, first_chunk: u32) -> NewJob {
        if let Some(notes) = &self.notes {
            draft.set_notes(notes.clone());
        }
        if !self.options.command.is_empty() {
            draft.set_command(&self.options.command);
        }
        let description = Description { first_chunk, ..self.description.clone() };
        let work = self.options.job(description, self.program.clone().into(), draft);
        NewJob { reuse: self.reuse, ..work }
    }

    /// Creates a job that combines the outputs of the run. `draft` contains the chunks, which are
    /// numbered from `first_chunk` on. The job is of use only to the run of the job that it `serves`.
    pub fn combine_submission(&self, draft: Draft, first_chunk: u32, serves: JobId) -> NewJob {
        let work = self.describe(draft, first_chunk);
        let job = work.description.for_purpose(Purpose::Combine(serves));
        let options = JobOptions { halt: Halt::default(), reduces: false, ..job.options };
        let description = Description { out_files: Vec::new(), options, ..job };
        NewJob { description, reuse: false, ..work }
    }

    /// Prepares a job with the data files of the run, but without chunks. Blocks.
    ///
    /// # Errors
    /// Returns an error if the disk is full.
    pub fn draft(&self, home: &Storage) -> io::Result<Draft> {
        let mut draft = home.draft()?;
        self.data.add_to(&mut draft)?;
        Ok(draft)
    }
}
