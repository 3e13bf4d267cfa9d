//! Descriptions of a job and of a chunk, as far as their program needs them.

use essaim_jobs::{AuthorId, Description, ExitStatuses, Limits, MountKind, Program, Role};
use serde::{Deserialize, Serialize};

use crate::data::Data;
use crate::given::DataFile;
use crate::input::{Held, Input};

/// Author of a job. This node's user comes first; other authors share the cores by their weights.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Author {
    /// The user of this node. The user's programs have the same priority as the node.
    #[default]
    Own,
    /// Another author, whose programs have the lowest priority by default.
    Other(AuthorId),
}

/// Job as one machine runs it: the part of its [`Description`] that the program depends on, with
/// open files in place of blobs. [`crate::with_values`] makes the copy for one chunk.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramSpec {
    /// Name of the program, which precedes its arguments (`argv[0]`).
    pub name: String,
    /// Kind of the program, with all that only this kind has.
    pub program: Program,
    /// Command-line arguments of the program.
    pub argv: Vec<String>,
    /// Maximum number of values per chunk for the placeholders in the program's arguments. They
    /// replace the placeholders in `argv` ([`essaim_jobs::placeholder`]); 0 without placeholders.
    pub values: u8,
    /// Exit statuses of the program that count as success.
    pub ok: ExitStatuses,
    /// Environment variables of the program. `ESSAIM_CHUNK` and `ESSAIM_ROLE` are reserved and
    /// override these.
    pub env: Vec<(String, String)>,
    /// Variables with placeholders in their values. [`crate::with_values`] adds them to `env`.
    pub chunk_env: Vec<(String, String)>,
    /// Data files that the programs may read.
    pub data: Data,
    /// Paths of the files written by the program that are part of each chunk's output, or of
    /// folders with such files ([`essaim_jobs::OutFile::path`]).
    pub out_files: Vec<String>,
    /// True if the output keeps empty folders, inner links, and the attributes of files.
    pub has_trees: bool,
    /// True if the other files that a program writes are not thrown away. A native one returns them, and WebAssembly fails.
    pub keeps_rest: bool,
    /// Resource limits of each chunk.
    pub limits: Limits,
    /// True if the files that a WebAssembly program writes go to a disk, and take little memory.
    pub has_disk: bool,
    /// Author of the job.
    pub author: Author,
}

impl ProgramSpec {
    /// Prepares a job of this node's user. `files` has the content of the job's data, in its order.
    #[must_use]
    pub fn of(job: &Description, files: &[DataFile]) -> ProgramSpec {
        let is_given = |file: &&DataFile| file.kind != MountKind::Pack;
        let given: Vec<DataFile> = files.iter().filter(is_given).cloned().collect();
        ProgramSpec {
            name: job.argv0().to_owned(),
            program: job.program.clone(),
            argv: job.argv.clone(),
            values: job.values,
            ok: job.options.ok,
            env: job.env.clone(),
            chunk_env: job.chunk_env.clone(),
            data: given.into(),
            out_files: job.out_files.iter().map(|file| file.path.as_str().to_owned()).collect(),
            has_trees: job.has_trees,
            keeps_rest: job.keeps_rest,
            limits: job.options.limits,
            has_disk: false,
            author: Author::Own,
        }
    }

    /// True if the chunks use the real files of their author, whose machine this is. They cannot be undone.
    #[must_use]
    pub fn has_real_files(&self) -> bool {
        self.author == Author::Own && self.program.native().is_some_and(|job| job.is_real_at_home())
    }

    /// Returns the memory limit of a chunk of the job, in bytes.
    #[must_use]
    pub fn memory_of(&self, chunk: &Chunk) -> u64 {
        chunk.share.memory_bytes.unwrap_or(u64::MAX).min(self.limits.memory_bytes)
    }
}

/// Number and role (such as map or reduce) of a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ChunkSpec {
    /// Role of the program, such as map or reduce.
    pub role: Role,
    /// Number of the chunk, passed to the program as `ESSAIM_CHUNK`.
    pub chunk: u32,
}

impl ChunkSpec {
    /// Returns the specification of chunk number `chunk` in the role `map`.
    #[must_use]
    pub fn map(chunk: u32) -> ChunkSpec {
        ChunkSpec { role: Role::Map, chunk }
    }

    /// Returns the specification of a step that runs once per job, such as reduce. Such a step is
    /// the reduce of all outputs, or the split of the input.
    #[must_use]
    pub fn once(role: Role) -> ChunkSpec {
        ChunkSpec { role, chunk: 0 }
    }

    /// Returns the number of the chunk's random-number stream.
    pub(crate) fn stream(self) -> u64 {
        let role = match self.role {
            Role::Map => 0,
            Role::Reduce => 1,
            Role::Split => 2,
            Role::Combine => 3,
        };
        role << 32 | u64::from(self.chunk)
    }
}

/// Chunk to be run by a worker, with its input.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chunk {
    /// Unique number (ticket) that identifies the chunk in reports. Chosen by the sender of the
    /// request, and unique among submitted chunks.
    pub ticket: u64,
    /// Number of the chunk, passed to the program as `ESSAIM_CHUNK`.
    pub chunk: u32,
    /// Name of the input file, if the program gets it as an argument. It replaces the placeholders
    /// in the job's arguments, and the program finds its input in a file with this name. Without a
    /// name, the input replaces the placeholders.
    pub file: Option<String>,
    /// Data that the program reads from standard input.
    pub input: Input,
    /// Blob of the chunk's tree of files, and then the tree's other blobs. Empty if it has none.
    pub tree: Vec<Input>,
    /// What the chunk has for itself.
    pub share: Share,
    /// Arguments and output files that take the place of the job's, if the chunk is a step.
    pub step: Option<Box<essaim_jobs::step::Step>>,
    /// Latest checkpoint of an earlier run of the chunk, as its sandbox process has packed it.
    pub checkpoint: Option<Input>,
    /// Way to the files of the chunk's author, if it gets them on demand. Only the node needs it.
    #[serde(skip)]
    pub view: Held,
}

/// Resources of one chunk that differ from those of others in its job.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    /// Limit on memory that takes the place of the job's, in bytes.
    pub memory_bytes: Option<u64>,
    /// Number from 1 on that no other running native chunk of this worker has. The worker chooses it.
    pub slot: u16,
    /// Indices of the worker's GPUs that the chunk may use. The worker chooses them.
    pub gpus: Vec<u8>,
}

impl Chunk {
    /// Creates a chunk whose input is not a file with a name.
    #[must_use]
    pub fn new(ticket: u64, chunk: u32, input: impl Into<Input>) -> Chunk {
        Chunk {
            ticket,
            chunk,
            file: None,
            input: input.into(),
            tree: Vec::new(),
            share: Share::default(),
            step: None,
            checkpoint: None,
            view: Held::default(),
        }
    }

    /// Returns all inputs of the chunk.
    pub fn inputs(&self) -> impl Iterator<Item = &Input> {
        std::iter::once(&self.input).chain(&self.tree).chain(&self.checkpoint)
    }

    /// Returns all inputs of the chunk, in the same order.
    pub fn inputs_mut(&mut self) -> impl Iterator<Item = &mut Input> {
        std::iter::once(&mut self.input).chain(&mut self.tree).chain(&mut self.checkpoint)
    }
}
