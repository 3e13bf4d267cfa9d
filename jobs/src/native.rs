//! Native programs: commands of the operating system that run chunks instead of WebAssembly. Only
//! private swarms have them.

use serde::{Deserialize, Serialize};

use crate::as_here::AsHere;
use crate::bounds;
use crate::checkpoint::CHECKPOINT_PATHS;
use crate::logs::LOG_FILES;
use crate::names::check_names;
use crate::step::Step;

/// Placeholder for the slot of a native chunk.
pub const SLOT: &str = "{%}";
/// Value of [`Native::gpus`] for one whole device.
pub const WHOLE_GPU: u16 = 100;
/// Text that stands for the folder of the environment, in the arguments and the variables of a
/// program from there, and in the variables of a job with [software](crate::software).
pub const ENVIRONMENT_FOLDER: &str = "{environment}";

/// Place from which a worker gets a native program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Origin {
    /// Each worker looks the command up among its own programs.
    Worker,
    /// The job's program is the executable or the script.
    Job,
    /// The command is an interpreter. One process serves many chunks: it reads each input and writes each output behind
    /// its length, in eight bytes (little-endian). If it runs as here, the chunk's variables precede each input in the same
    /// form, each as `NAME=VALUE` before a zero byte. Otherwise it is a file in a list of archives (layers).
    Environment,
}

/// Description of the native program of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Native {
    /// Place from which a worker gets the program.
    pub origin: Origin,
    /// Name of the program's file, or its path in the environment.
    #[serde(deserialize_with = "bounds::text::<_, { bounds::ARG_BYTES }>")]
    pub command: String,
    /// Commands that a worker must have, such as the interpreter of a script.
    #[serde(deserialize_with = "bounds::words::<_, { bounds::TAGS }>")]
    pub requires: Vec<String>,
    /// System and processor that a worker must have, as [`platform`] names them. `None` allows all.
    #[serde(deserialize_with = "bounds::optional_text::<_, { bounds::ARG_BYTES }>")]
    pub platform: Option<String>,
    /// Tags that a worker must have.
    #[serde(deserialize_with = "bounds::words::<_, { bounds::TAGS }>")]
    pub tags: Vec<String>,
    /// Number of cores for each chunk; at least 1.
    pub cores: u16,
    /// True if a copy of a slow chunk may run at the same time (speculative execution).
    pub speculates: bool,
    /// Number of GPUs for each chunk, in hundredths. Above one, it is a whole number.
    pub gpus: u16,
    /// Folders with commands in the job's [software](crate::software), in the order of the search.
    #[serde(deserialize_with = "bounds::words::<_, { bounds::ENV }>")]
    pub software: Vec<String>,
    /// True if each plain [`SLOT`] in the arguments stands for the slot.
    pub has_slot: bool,
    /// Paths of the files whose ends belong to the [logs](crate::logs) of a failed chunk, with placeholders.
    #[serde(deserialize_with = "bounds::words::<_, LOG_FILES>")]
    pub logs: Vec<String>,
    /// Paths of the files and folders in which the program saves its progress. They have placeholders, except for a step.
    #[serde(deserialize_with = "bounds::words::<_, CHECKPOINT_PATHS>")]
    pub checkpoint: Vec<String>,
    /// Step as which each chunk runs, although the job is not open. Its arguments are those of the job.
    pub step: Option<Step>,
    /// Facts about a program that gets its author's files on demand.
    pub as_here: Option<AsHere>,
}

impl Native {
    /// Describes a program with one core per chunk. Unless workers have the program themselves,
    /// they must be of this machine's kind.
    #[must_use]
    pub fn new(origin: Origin, command: String) -> Native {
        let platform = (origin != Origin::Worker).then(platform);
        let requires = (origin == Origin::Worker).then(|| command.clone()).into_iter().collect();
        Native {
            origin,
            command,
            requires,
            platform,
            tags: Vec::new(),
            cores: 1,
            speculates: false,
            gpus: 0,
            software: Vec::new(),
            has_slot: false,
            logs: Vec::new(),
            checkpoint: Vec::new(),
            step: None,
            as_here: None,
        }
    }

    /// True if one process serves many chunks.
    #[must_use]
    pub fn serves(&self) -> bool {
        self.origin == Origin::Environment
    }

    /// Returns the fields that decide what a worker prepares for the program. Jobs that agree in
    /// them, and in their blobs, can share processes.
    #[must_use]
    pub fn preparation(&self) -> impl Serialize + PartialEq {
        let view = self.as_here.as_ref().map(|as_here| (&as_here.platform, as_here.files));
        let worker = (&self.requires, &self.platform, &self.tags, self.cores, self.gpus > 0);
        (self.origin, &self.command, &self.software, worker, view)
    }

    /// True if all fields are within their bounds, and no path leaves its folder.
    pub(crate) fn is_valid(&self) -> bool {
        let is_plain = |path: &String| check_names([path.as_str()].into_iter()).is_ok();
        is_plain(&self.command)
            && self.software.iter().all(is_plain)
            && self.cores > 0
            && bounds::are_words(std::slice::from_ref(&self.command), 1)
            && bounds::are_words(self.platform.as_slice(), 1)
            && bounds::are_words(&self.requires, bounds::TAGS)
            && bounds::are_words(&self.tags, bounds::TAGS)
            && bounds::are_words(&self.software, bounds::ENV)
            && bounds::are_words(&self.logs, LOG_FILES)
            && bounds::are_words(&self.checkpoint, CHECKPOINT_PATHS)
            && self.step.as_ref().is_none_or(Step::fits_manifest)
            && self.as_here.as_ref().is_none_or(AsHere::is_valid)
    }
}

/// Returns the name of this machine's system and processor, such as `linux-x86_64`.
#[must_use]
pub fn platform() -> String {
    format!("{}-{}", std::env::consts::OS, std::env::consts::ARCH)
}
