//! Native programs: commands of the operating system that run chunks instead of WebAssembly. Only
//! private swarms have them.
//!
//! The manifest of such a job needs the ability [`crate::ability::NATIVE`], and has the description
//! of the program among its environment variables.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::bounds;
use crate::wire::{decode, encode};

/// Name of the environment variable of a manifest that describes its native program.
pub const VARIABLE: &str = "ESSAIM_NATIVE";
/// Folder of the data files that are no files of a chunk, but the parts of the layers of an
/// environment. Their names go on with the number of the layer, a slash, and that of the part.
pub const ENVIRONMENT: &str = "essaim/environment/";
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
    /// The command is a file in the job's environment, which is a list of archives (layers). One
    /// process serves many chunks: it reads each input and writes each output behind its length, in
    /// eight bytes (little-endian).
    Environment,
}

/// Description of the native program of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Native {
    /// Place from which a worker gets the program.
    pub origin: Origin,
    /// Name of the program's file, or its path in the environment.
    pub command: String,
    /// Commands that a worker must have, such as the interpreter of a script.
    #[serde(deserialize_with = "bounds::seq::<_, _, { bounds::TAGS }>")]
    pub requires: Vec<String>,
    /// System and processor that a worker must have, as [`platform`] names them. `None` allows all.
    pub platform: Option<String>,
    /// Tags that a worker must have.
    #[serde(deserialize_with = "bounds::seq::<_, _, { bounds::TAGS }>")]
    pub tags: Vec<String>,
    /// Number of cores for each chunk; at least 1.
    pub cores: u16,
    /// True if a copy of a slow chunk may run at the same time (speculative execution).
    pub speculates: bool,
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
        }
    }

    /// Returns the name and the value of the environment variable that makes a job native.
    #[must_use]
    pub fn variable(&self) -> (String, String) {
        (VARIABLE.to_owned(), to_digits(self))
    }

    /// Reads the value of [`VARIABLE`]. Returns `None` if it is malformed, or if the command would
    /// lie outside its folder.
    #[must_use]
    pub fn parse(digits: &str) -> Option<Native> {
        let native: Native = from_digits(digits)?;
        let is_plain = crate::names::check_names([native.command.as_str()].into_iter()).is_ok();
        (is_plain && native.cores > 0).then_some(native)
    }
}

/// Encodes a value as hexadecimal digits.
pub(crate) fn to_digits(value: &impl Serialize) -> String {
    encode(value).iter().map(|byte| format!("{byte:02x}")).collect()
}

pub(crate) fn from_digits<T: DeserializeOwned>(digits: &str) -> Option<T> {
    let byte = |at: usize| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
    let bytes: Vec<u8> = (0..digits.len()).step_by(2).map(byte).collect::<Option<_>>()?;
    decode(&bytes, bounds::ARG_BYTES).ok()
}

/// Returns the name of this machine's system and processor, such as `linux-x86_64`.
#[must_use]
pub fn platform() -> String {
    format!("{}-{}", std::env::consts::OS, std::env::consts::ARCH)
}

/// Returns the name of the layer to which a data file of a native job belongs, if there is one.
#[must_use]
pub fn layer_of(name: &str) -> Option<&str> {
    Some(name.strip_prefix(ENVIRONMENT)?.split_once('/')?.0)
}
