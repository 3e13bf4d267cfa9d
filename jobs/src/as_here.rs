//! Native jobs whose chunks get the files of their author's machine on demand. The manifest of such a job needs the ability
//! [`crate::ability::VIEW`], and has its [`AsHere`] among its environment variables.

use serde::{Deserialize, Serialize};

use crate::native::to_digits;
use crate::{BlobId, Manifest, ability, bounds};

/// Name of the environment variable of a manifest that has its [`AsHere`].
pub const VARIABLE: &str = "ESSAIM_AS_HERE";
/// Path of the list of a chunk's changes in the archive of its output.
pub const CHANGES: &str = "/dev/changes";
/// Beginning of the paths of the changed files there. Their numbers follow, from 0 on.
pub const CHANGED: &str = "/dev/changed/";

/// Facts by which a worker decides if it can run a job as on the author's machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AsHere {
    /// Name or path of the program, as the user has typed it.
    pub program: String,
    /// System and processor of the author's machine, as [`crate::native::platform`] names them.
    pub platform: String,
    /// Commands that a worker must have if the author's software does not run there.
    #[serde(deserialize_with = "bounds::seq::<_, _, { bounds::TAGS }>")]
    pub requires: Vec<String>,
    /// Environment of the author's that the program needs, and that is not among the job's layers.
    pub unsent: Option<String>,
    /// Identifier of the run in the author's home. Each step of an open job has one of its own instead.
    pub run: Option<BlobId>,
}

impl AsHere {
    /// Returns the facts in a manifest, if it has valid ones.
    #[must_use]
    pub fn of(manifest: &Manifest) -> Option<AsHere> {
        if !manifest.is_native() || !manifest.needs().contains(&ability::VIEW) {
            return None;
        }
        manifest.facts_in(VARIABLE)
    }

    /// Returns the name and the value of the environment variable.
    #[must_use]
    pub fn variable(&self) -> (String, String) {
        (VARIABLE.to_owned(), to_digits(self))
    }
}
