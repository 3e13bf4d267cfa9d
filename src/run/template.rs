//! Properties shared by all jobs of one `essaim run` command. A run has one job or, for a stream,
//! one job per segment. Further jobs may combine outputs.

use std::io;

use bytes::Bytes;
use essaim_jobs::{Halt, JobOptions, Role};
use essaim_node::Submission;
use essaim_service::Storage;
use essaim_store::{Demands, Draft, DraftExt};

use super::cutting::Cutting;
use super::data::Data;
use crate::options::RunOptions;

/// Properties shared by all jobs of one `essaim run` command.
#[derive(Debug)]
pub struct JobTemplate {
    /// Name of the program.
    pub name: String,
    /// WebAssembly code of the program.
    pub program: Bytes,
    /// Options of the command `essaim run`.
    pub options: RunOptions,
    /// Share of the strangers' results that the wrong ones must be shown to stay below.
    pub wrong_below: Option<f64>,
    /// Arguments of the program.
    pub args: Vec<String>,
    /// Data files of the program.
    pub data: Data,
    /// Number of values per chunk for filling placeholders such as `{1}` in the arguments.
    pub values: u8,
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
}

impl JobTemplate {
    /// Creates a job that is ready to be submitted. `draft` contains the chunks. `first_chunk` is
    /// the number of the first chunk for the program.
    pub fn submission(&self, mut draft: Draft, first_chunk: u32) -> Submission {
        if let Some(cutting) = &self.cutting {
            draft.set_cutting(serde_json::to_vec(cutting).unwrap_or_default());
        }
        self.describe(draft, first_chunk)
    }

    fn describe(&self, mut draft: Draft, first_chunk: u32) -> Submission {
        if let Some(notes) = &self.notes {
            draft.set_notes(notes.clone());
        }
        let options = &self.options;
        draft.set_demands(Demands { is_fresh: options.is_fresh(), wrong_below: self.wrong_below });
        if !options.command.is_empty() {
            draft.set_command(&options.command);
        }
        Submission {
            name: self.name.clone(),
            program: self.program.clone().into(),
            role: Role::Map,
            first_chunk,
            argv: self.args.clone(),
            values: self.values,
            invoke: options.invoke.clone(),
            env: options.env.clone(),
            draft,
            data: self.data.mounts.clone(),
            out_files: options.out_files.clone(),
            options: JobOptions { reduces: self.folds, ..options.of_job() },
            resume: false,
            reuse: self.reuse,
        }
    }

    /// Creates a job that combines the outputs of the run. `draft` contains the chunks, which are
    /// numbered from `first_chunk` on. The job is of use to this run only.
    pub fn combine_submission(&self, draft: Draft, first_chunk: u32) -> Submission {
        let work = self.describe(draft, first_chunk);
        let halt = Halt::default();
        Submission {
            role: Role::Combine,
            out_files: Vec::new(),
            options: JobOptions { halt, reduces: false, keep_seconds: 0, ..work.options },
            reuse: false,
            ..work
        }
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
