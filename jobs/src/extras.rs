//! What the chunks of a job need beyond the options of the releases. The manifest of such a job needs the ability
//! [`crate::ability::EXTRAS`], and has them among its environment variables.

use serde::{Deserialize, Serialize};

use crate::bounds;
use crate::logs::LOG_FILES;
use crate::native::to_digits;

/// Name of the environment variable of a manifest that has its extras.
pub const VARIABLE: &str = "ESSAIM_EXTRAS";
/// Placeholder for the slot of a native chunk.
pub const SLOT: &str = "{%}";
/// Value of [`Extras::gpus`] for one whole device.
pub const WHOLE_GPU: u16 = 100;

/// Further needs of a job's chunks. Most jobs have the default. The encoding cannot grow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extras {
    /// Folders with commands in the [software](crate::software) of a native job, in the order of the search.
    #[serde(deserialize_with = "bounds::seq::<_, _, { bounds::ENV }>")]
    pub software: Vec<String>,
    /// Number of GPUs for each chunk, in hundredths. Above one, it is a whole number.
    pub gpus: u16,
    /// Text with placeholders that stands for the memory limit of each chunk. The job's limit is the highest one.
    pub memory: Option<String>,
    /// True if each plain [`SLOT`] in the arguments stands for the slot.
    pub has_slot: bool,
    /// Paths of the files whose ends belong to the [logs](crate::logs) of a failed chunk, with placeholders.
    #[serde(deserialize_with = "bounds::seq::<_, _, LOG_FILES>")]
    pub logs: Vec<String>,
}

impl Extras {
    /// Returns the name and the value of the environment variable, unless the extras are the default.
    #[must_use]
    pub fn variable(&self) -> Option<(String, String)> {
        (*self != Extras::default()).then(|| (VARIABLE.to_owned(), to_digits(self)))
    }
}
