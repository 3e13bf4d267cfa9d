//! Native jobs whose chunks get the files of their author's machine on demand.

use serde::{Deserialize, Serialize};

use crate::{BlobId, bounds};

/// Path of a chunk's changes in the archive of its output.
pub const TRANSACTION: &str = "/dev/transaction";
/// Path of the list that stored outputs of the release d315d5d0 have instead.
pub const EARLIER_CHANGES: &str = "/dev/changes";
/// Beginning of the paths of the changed files there. Their numbers follow, from 0 on.
pub const CHANGED: &str = "/dev/changed/";
/// Length of the pieces in which a view names, sends and keeps a file, in bytes. The last one may be shorter.
pub const PIECE_BYTES: u32 = 1 << 20;

/// Way in which the chunks on other machines get their author's files. Stored jobs contain its number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Files {
    /// The chunks ask their author's node.
    #[default]
    Live,
    /// A [pack](crate::MountKind::Pack) has the user's files, and the chunks run the software of their machines.
    Project,
    /// A pack has the user's files and software. A chunk that needs more runs on its author's machine.
    Snapshot,
}

/// Facts by which a worker decides if it can run a job as on the author's machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AsHere {
    /// Name or path of the program, as the user has typed it.
    #[serde(deserialize_with = "bounds::text::<_, { bounds::ARG_BYTES }>")]
    pub program: String,
    /// System and processor of the author's machine, as [`crate::native::platform`] names them.
    #[serde(deserialize_with = "bounds::text::<_, { bounds::ARG_BYTES }>")]
    pub platform: String,
    /// Commands that a worker must have if the author's software does not run there.
    #[serde(deserialize_with = "bounds::words::<_, { bounds::TAGS }>")]
    pub requires: Vec<String>,
    /// Environment of the author's that the program needs. Only a worker that runs the author's software has it.
    #[serde(deserialize_with = "bounds::optional_text::<_, { bounds::ARG_BYTES }>")]
    pub unsent: Option<String>,
    /// True if only the author's software may run, so that a worker must show all of the author's files.
    pub needs_view: bool,
    /// Way in which the chunks get the files.
    pub files: Files,
    /// Identifier of the run in the author's home. Each step of an open job has one of its own instead.
    pub run: Option<BlobId>,
}

impl AsHere {
    /// True if the chunks ask their author for its files.
    #[must_use]
    pub fn is_live(&self) -> bool {
        self.files == Files::Live
    }

    /// True if the chunks run their author's software where they can, and have the real files on its machine.
    #[must_use]
    pub fn shows_software(&self) -> bool {
        self.files != Files::Project
    }

    /// True if all fields are within their bounds.
    pub(crate) fn is_valid(&self) -> bool {
        let mut texts = [&self.program, &self.platform].into_iter().chain(&self.unsent);
        texts.all(|text| text.len() <= bounds::ARG_BYTES)
            && bounds::are_words(&self.requires, bounds::TAGS)
    }
}
