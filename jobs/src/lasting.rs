//! Needs of a native job that is to outlast its author's command, and the machines that run it. The manifest of such a job needs
//! the ability [`crate::ability::LASTING`], and has its [`Lasting`] among its environment variables.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::bounds;
use crate::native::to_digits;
use crate::step::Step;

/// Name of the environment variable of a manifest that has its [`Lasting`].
pub const VARIABLE: &str = "ESSAIM_LASTING";
/// Age from which a chunk is worth that it outlives a lost login, or the crash of its command.
pub const LONG: Duration = Duration::from_secs(10);
/// Time for which the result of such a step waits for its author.
pub const STEP_KEPT: Duration = Duration::from_secs(24 * 3_600);
/// Maximum number of the paths of a checkpoint.
pub const CHECKPOINT_PATHS: usize = 16;
/// Length of the pieces in which a checkpoint travels, in bytes. A piece that has not changed is not sent again.
pub const PIECE_BYTES: u64 = 960 << 10;
/// Maximum number of the pieces of a checkpoint. Their hashes fit into one message.
pub const PIECES: usize = 32_000;
/// Beginning of the names of the data files that make up a pack. Their numbers follow, from 0 on.
pub const PACK: &str = "essaim-pack/";

/// Needs of a job's chunks that concern long work. Most jobs have the default. The encoding cannot grow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lasting {
    /// Paths of the files and folders in which the program saves its progress. They have placeholders, except for a step.
    #[serde(deserialize_with = "bounds::seq::<_, _, CHECKPOINT_PATHS>")]
    pub checkpoint: Vec<String>,
    /// Step as which each chunk runs, although the job is not open. Its arguments are those of the job.
    pub step: Option<Step>,
    /// True if the files that the chunks get [as here](crate::as_here) are among the job's data, as a *pack*.
    pub has_pack: bool,
}

impl Lasting {
    /// Returns the name and the value of the environment variable, unless the needs are the default.
    #[must_use]
    pub fn variable(&self) -> Option<(String, String)> {
        (*self != Lasting::default()).then(|| (VARIABLE.to_owned(), to_digits(self)))
    }
}
