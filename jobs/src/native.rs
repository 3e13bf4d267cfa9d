//! Native programs: commands of the operating system that run chunks instead of WebAssembly, as on their author's machine. Only
//! private swarms have them.

use serde::{Deserialize, Serialize};

use crate::checkpoint::CHECKPOINT_PATHS;
use crate::logs::LOG_FILES;
use crate::step::Step;
use crate::{BlobId, bounds};

/// Placeholder for the slot of a native chunk.
pub const SLOT: &str = "{%}";
/// Value of [`Native::gpus`] for one whole device.
pub const WHOLE_GPU: u16 = 100;

/// Way in which the chunks on other machines get their author's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Files {
    /// The chunks ask their author's node.
    Live,
    /// A [pack](crate::MountKind::Pack) has the files. With the author's software, it is a *snapshot*.
    Packed,
    /// The author shows no files, as one with Windows cannot. The chunks have only those in their own folders.
    Nothing,
}

/// Owner of the programs that the chunks run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Software {
    /// The author's software runs, so only machines of its kind take part.
    Authors,
    /// The author's software runs, except on a machine of another kind, which uses its own.
    Preferred,
    /// Each machine uses its own software.
    Workers,
}

/// Description of the native program of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Native {
    /// Name or path of the program.
    #[serde(deserialize_with = "bounds::text::<_, { bounds::ARG_BYTES }>")]
    pub program: String,
    /// System and processor of the author's machine, as [`platform`] names them.
    #[serde(deserialize_with = "bounds::text::<_, { bounds::ARG_BYTES }>")]
    pub platform: String,
    /// Way in which the chunks get their author's files.
    pub files: Files,
    /// Owner of the programs.
    pub software: Software,
    /// Commands that a worker must have if it uses its own software, such as the interpreter of a script.
    #[serde(deserialize_with = "bounds::words::<_, { bounds::TAGS }>")]
    pub requires: Vec<String>,
    /// Identifier of the run in the author's home. Each step of an open job has one of its own instead.
    pub run: Option<BlobId>,
    /// True if each chunk begins in a new folder. As in WebAssembly, that has the job's data and the chunk's
    /// [tree](crate::tree), and its output files become a part of the output.
    pub has_own_folder: bool,
    /// True if the job's code is the program, which each chunk finds in that folder.
    pub is_sent: bool,
    /// True if one process serves many chunks. It reads each input and writes each output behind its length, in eight bytes
    /// (little-endian). The chunk's variables precede each input in the same form, each as `NAME=VALUE` before a zero byte.
    pub serves: bool,
    /// Tags that a worker must have.
    #[serde(deserialize_with = "bounds::words::<_, { bounds::TAGS }>")]
    pub tags: Vec<String>,
    /// Number of cores for each chunk; at least 1.
    pub cores: u16,
    /// True if a copy of a slow chunk may run at the same time (speculative execution).
    pub speculates: bool,
    /// Number of GPUs for each chunk, in hundredths. Above one, it is a whole number.
    pub gpus: u16,
    /// True if each plain [`SLOT`] in the arguments stands for the slot.
    pub has_slot: bool,
    /// Paths of the files in a chunk's own folder whose ends belong to its [logs](crate::logs) if it fails, with placeholders.
    #[serde(deserialize_with = "bounds::words::<_, LOG_FILES>")]
    pub logs: Vec<String>,
    /// Paths of the files and folders in which the program saves its progress. They have placeholders, except for a step.
    #[serde(deserialize_with = "bounds::words::<_, CHECKPOINT_PATHS>")]
    pub checkpoint: Vec<String>,
    /// Step as which each chunk runs, although the job is not open. Its arguments are those of the job.
    pub step: Option<Step>,
}

impl Native {
    /// Describes a program of this machine with one core per chunk, whose chunks get its files on demand.
    #[must_use]
    pub fn new(program: String) -> Native {
        Native {
            program,
            platform: platform(),
            files: Files::Live,
            software: Software::Preferred,
            requires: Vec::new(),
            run: None,
            has_own_folder: false,
            is_sent: false,
            serves: false,
            tags: Vec::new(),
            cores: 1,
            speculates: false,
            gpus: 0,
            has_slot: false,
            logs: Vec::new(),
            checkpoint: Vec::new(),
            step: None,
        }
    }

    /// Returns the name of the program without its folders.
    #[must_use]
    pub fn name(&self) -> &str {
        self.program.rsplit('/').next().unwrap_or_default()
    }

    /// True if the chunks ask their author for its files.
    #[must_use]
    pub fn is_live(&self) -> bool {
        self.files == Files::Live
    }

    /// True if a pack has the author's files and software. A chunk that needs more runs on its author's machine.
    #[must_use]
    pub fn has_snapshot(&self) -> bool {
        self.files == Files::Packed && self.software != Software::Workers
    }

    /// True if the chunks use the real files on their author's machine. Otherwise they have a view there, too.
    #[must_use]
    pub fn is_real_at_home(&self) -> bool {
        self.is_live() || self.has_snapshot()
    }

    /// True if a view on this machine has the author's software. Otherwise it has that of this machine.
    #[must_use]
    pub fn has_authors_software(&self) -> bool {
        self.software != Software::Workers && self.platform == platform()
    }

    /// Returns the fields that decide what a worker prepares for the program. Jobs that agree in
    /// them, and in their code, can share processes.
    #[must_use]
    pub fn preparation(&self) -> impl Serialize + PartialEq {
        let view = (&self.platform, self.files, self.software);
        let worker = (&self.requires, &self.tags, self.cores, self.gpus > 0);
        (&self.program, self.serves, view, worker)
    }

    /// True if all fields are within their bounds.
    pub(crate) fn is_valid(&self) -> bool {
        self.cores > 0
            && !self.program.is_empty()
            && self.program.len() <= bounds::ARG_BYTES
            && self.platform.len() <= bounds::ARG_BYTES
            && bounds::are_words(&self.requires, bounds::TAGS)
            && bounds::are_words(&self.tags, bounds::TAGS)
            && bounds::are_words(&self.logs, LOG_FILES)
            && bounds::are_words(&self.checkpoint, CHECKPOINT_PATHS)
            && self.step.as_ref().is_none_or(Step::fits_manifest)
    }
}

/// Returns the name of this machine's system and processor, such as `linux-x86_64`.
#[must_use]
pub fn platform() -> String {
    format!("{}-{}", std::env::consts::OS, std::env::consts::ARCH)
}
