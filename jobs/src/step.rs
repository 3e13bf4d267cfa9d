//! Steps: chunks with a command line and files of their own, which an author pushes into an open job.
//!
//! The manifest of an open job has all that its steps share: the program, its software and its resources. Its table is
//! empty. Each step is a further chunk, whose [`StepEntry`] the author sends with the order to run it.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::archive::ArchivePath;
use crate::bounds::{self, TooLong};
use crate::placeholder::escape;
use crate::tree::TreeRef;
use crate::{BlobRef, ChunkInput, OutFile, Seed};

/// Maximum number of the steps of an open job.
pub const STEPS_PER_JOB: u32 = 1 << 20;
/// Age from which a chunk is worth that it outlives a lost login, or the crash of its command.
pub const LONG: Duration = Duration::from_secs(10);
/// Time for which the result of such a step waits for its author.
pub const STEP_KEPT: Duration = Duration::from_secs(24 * 3_600);
/// Maximum length of an encoded [`StepEntry`], in bytes.
pub const ENTRY_BYTES: usize = 1 << 20;
/// Maximum number of a step's arguments, of its outputs, and of its logs.
pub const WORDS: usize = 16_384;
/// Minimum length of a step's file that workers keep, and fetch from one another, in bytes.
pub const NEAR_BYTES: u64 = 256 << 10;
/// Path of an entry in the output of a native step: its exit status in one byte, and then its standard error.
pub const ENDING: &str = "/dev/ending";
/// Number of the first bytes of standard error that this entry has. Of the rest, it has only the end.
pub const ERRORS_BYTES: usize = 16 << 20;
/// Path of the entry with a [`ProcessEnd`] in the output of a step.
pub const PROCESS_END: &str = "/dev/process";

/// Command line of a step, and the files that it returns. Nothing in it is a placeholder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// Arguments of the program.
    #[serde(deserialize_with = "bounds::seq::<_, _, WORDS>")]
    pub argv: Vec<String>,
    /// Paths of the files and folders that are returned. After a success, a missing one is an error.
    #[serde(deserialize_with = "bounds::seq::<_, _, WORDS>")]
    pub outputs: Vec<String>,
    /// Paths of those that may be missing.
    #[serde(deserialize_with = "bounds::seq::<_, _, WORDS>")]
    pub logs: Vec<String>,
    /// Path of the folder in which a native program starts. Like the others, it begins at the root of the step's tree.
    pub folder: String,
    /// True if the other files that a native program writes in this folder are returned, even if its job discards them.
    pub returns_rest: bool,
    /// Seed that takes the place of the job's, if the program is WebAssembly.
    pub seed: Option<Seed>,
    /// Process on the author's machine for which the step stands, if its program is native.
    pub process: Option<Box<Process>>,
}

/// Process of a build that runs as a step. Its arguments are those of the step, and its variables those of its run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Process {
    /// Path of its executable, which takes the place of the job's program.
    #[serde(deserialize_with = "bounds::text::<_, { bounds::PATH_BYTES }>")]
    pub file: String,
    /// First word of its command line.
    #[serde(deserialize_with = "bounds::text::<_, { bounds::PATH_BYTES }>")]
    pub name: String,
    /// Path without links of the file that is its standard input, and the offset in it.
    pub input: Option<(ArchivePath, u64)>,
    /// Kind of its standard output.
    pub output: Outlet,
    /// Kind of its standard error, unless that is the same file. It is then a part of standard output.
    pub errors: Option<Outlet>,
    /// Limit of its stack, in bytes.
    pub stack_bytes: Option<u64>,
}

/// Kind of the file into which a [`Process`] prints. A program may print other bytes into each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outlet {
    /// The file is a pipe, whose reader may want only the beginning of an endless stream.
    Pipe,
    /// The file is a regular one, in which a program can go back.
    File,
    /// The file is a terminal, for which programs use colours.
    Terminal,
}

impl Outlet {
    /// Maximum number of the bytes that a process prints into a pipe or a terminal. With more, it fails by its limit.
    pub const STREAM_BYTES: u64 = 64 << 20;
}

/// Facts about the end of a [`Process`], beside its [`ENDING`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessEnd {
    /// Signal that has ended it.
    pub signal: Option<u8>,
    /// Offset at which it has left its standard input, if that is a file.
    pub offset: Option<u64>,
    /// Processor time, with that of its children.
    pub cpu: Duration,
}

impl Step {
    /// True if the step is short enough to be the [one of a job](crate::native::Native::step).
    #[must_use]
    pub fn fits_manifest(&self) -> bool {
        crate::wire::encode(self).len() <= bounds::ARG_BYTES
    }

    /// Returns the outputs as those of a job that consists of this step alone.
    ///
    /// # Errors
    /// Returns an error if a path is too long.
    pub fn out_files(&self) -> Result<Vec<OutFile>, TooLong> {
        let file =
            |path: &String| Ok(OutFile { path: escape(path).try_into()?, destination: None });
        self.outputs.iter().map(file).collect()
    }
}

/// All that a member gets to run a step. It takes the place of a row in the chunk table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepEntry {
    /// Command line and outputs.
    pub step: Step,
    /// Standard input.
    pub input: ChunkInput,
    /// Files that the step finds.
    pub tree: TreeRef,
}

/// Name and ends of a long output that is only what a step has printed. They reach the author before the output does, and a step
/// that needs the output can then start where it was made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preview {
    /// Name of the output.
    pub output: BlobRef,
    /// First bytes of the output.
    pub head: Bytes,
    /// Last bytes of the output.
    pub tail: Bytes,
}

impl Preview {
    /// Length of each end, in bytes.
    pub const END_BYTES: usize = 8 << 10;
    /// Minimum length of an output that has a preview, in bytes.
    pub const LEAST_BYTES: u64 = 1 << 20;
}
