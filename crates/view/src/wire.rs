//! Questions of a worker about the files of a run, and the answers of its author's node.

use std::path::Path;

use bytes::Bytes;
use essaim_jobs::step::NEAR_BYTES;
use essaim_jobs::{BlobId, BlobRef, ChunkIndex, JobId, bounds};
use essaim_os::file::{Attributes, Inode, bytes_of_name};
use serde::{Deserialize, Serialize};

pub use crate::raw::{Raw, RawPath};
use crate::reason::Reason;

/// Maximum length of an encoded [`Inquiry`], in bytes.
pub const INQUIRY_BYTES: usize = 1 << 20;
/// Maximum length of an encoded [`Answer`], in bytes. The listing of a folder with a million files fits.
pub const ANSWER_BYTES: usize = 64 << 20;
/// Maximum number of the entries of a folder.
pub const ENTRIES: usize = 1 << 20;
/// Maximum length of a file that travels in an answer, in bytes. A longer one is a blob.
pub const INLINE_BYTES: usize = NEAR_BYTES as usize;
/// Maximum number of the paths that are sent ahead.
pub const AHEAD: usize = 8_192;
/// Maximum number of a run's environment variables.
pub const VARIABLES: usize = 4_096;
/// Maximum length of an environment variable, in bytes, as in Linux.
pub const VARIABLE_BYTES: usize = 128 << 10;

/// Name and value of an environment variable.
pub type Variable = (Raw<VARIABLE_BYTES>, Raw<VARIABLE_BYTES>);

/// Question of the machine that holds a chunk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inquiry {
    /// The question stands first, so that the first byte tells an inquiry from the other questions between nodes.
    pub question: Question,
    pub job: JobId,
    pub chunk: ChunkIndex,
}

/// Paths, each with the use that a chunk has made of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uses(#[serde(deserialize_with = "bounds::seq::<_, _, AHEAD>")] pub Vec<(RawPath, Use)>);

impl Uses {
    /// Takes as many of some uses as fit into a question.
    pub(crate) fn fitting<'a>(all: impl Iterator<Item = &'a (RawPath, Use)>) -> Uses {
        let mut room = INQUIRY_BYTES - 1_024;
        let fits = |(path, _): &&(RawPath, Use)| {
            room.checked_sub(path.0.len() + 4).map(|left| room = left).is_some()
        };
        Uses(all.take(AHEAD).take_while(fits).cloned().collect())
    }
}

/// Question of a worker. Each path is absolute, and leads through no link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Question {
    /// Says that the chunk begins, and asks as [`Question::Again`] does. Unless the worker has the present [era](Terms::era), it
    /// also gets the [`Setting`], the [`Terms`], and the software that similar runs have needed.
    Enter(Option<u64>, Uses),
    /// Asks for the present facts about some paths, as far as they are served.
    Again(Uses),
    /// Says that the chunk is about to connect to another machine.
    Connect,
    /// Asks for the entry at a path.
    Look(RawPath),
    /// Asks for all entries of a folder.
    List(RawPath),
    /// Asks for the content of a file, as it was when it had these attributes.
    Read(RawPath, Attributes),
    /// Tells which software a chunk has needed, so that later runs get it at their beginning.
    Used(Uses),
    /// Asks for the identifier of the run.
    Run,
}

/// Use that a chunk has made of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Use {
    Look,
    List,
    Read,
}

/// Answer to a question: what was asked for, and what may be asked next.
pub type Answer = Result<Facts, Refusal>;

/// List of facts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Facts(
    #[serde(deserialize_with = "bounds::seq::<_, _, { 2 * AHEAD + 3 }>")] pub Vec<Fact>,
);

/// Fact about the files of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fact {
    Setting(Box<Setting>),
    Terms(Box<Terms>),
    /// The chunk runs on its author's machine, which wants to hear of the paths that it uses.
    Observed,
    /// Entry at a path, if there is one.
    Entry(RawPath, Option<FolderEntry>),
    /// All entries of a folder, by their names.
    Listing {
        folder: RawPath,
        #[serde(deserialize_with = "bounds::seq::<_, _, ENTRIES>")]
        entries: Vec<(RawPath, FolderEntry)>,
    },
    /// Content of a file with these attributes.
    Content(RawPath, Attributes, Content),
    /// The file is none of the user's data, so a worker may keep its content after its own end.
    Software(RawPath),
    /// Identifier of the run.
    Run(BlobId),
}

/// Entry of a folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FolderEntry {
    pub attributes: Attributes,
    pub inode: Inode,
    /// Target of a link.
    pub target: Option<RawPath>,
}

/// Content of a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Content {
    Inline(#[serde(deserialize_with = "bounds::blob::<_, INLINE_BYTES>")] Bytes),
    Blob(BlobRef),
}

/// Reason why a question gets no facts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    #[error("its run has ended, or its author cannot be reached")]
    NoRun,
    /// The worker is to ask again soon.
    #[error("its author cannot tell yet")]
    Later,
    /// The entry exists, and the run does not get it, or not all that is in it.
    #[error("it is not served")]
    Withheld,
    #[error("its author may not read it either")]
    Denied,
    #[error("it has changed on your machine during the run")]
    Changed,
    #[error("it cannot be read on your machine")]
    Unreadable,
    #[error("the run has asked for too many files")]
    TooMany,
    /// The chunk must not run on this machine.
    #[error("its author has dropped it")]
    Dropped(Reason),
}

/// Facts about a run that its author's node adds to the [`Setting`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    /// Number that changes when a chunk has changed the run's software.
    pub era: u64,
    /// Folders with software. Facts about them hold throughout an era, and all others for one chunk.
    #[serde(deserialize_with = "bounds::seq::<_, _, VARIABLES>")]
    pub steady: Vec<RawPath>,
    /// Numbers of the user and of the group, unless the user is root.
    pub account: Option<(u32, u32)>,
    /// Name of that group, if it is known.
    pub group: Raw<{ bounds::NAME_BYTES }>,
    /// True if the author's machine can run the chunks that are dropped, so that it needs nothing of their files.
    pub can_run_here: bool,
    /// True if the changes come home long after the chunk's end. Then only an append may meet a change of the author's.
    pub is_late: bool,
}

/// Setting of a run, with its terms.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ground {
    pub setting: Setting,
    pub terms: Terms,
}

impl Ground {
    /// True if the facts about a path hold throughout the era. The nearest of the own and the steady folders decides.
    pub fn is_steady(&self, path: &Path) -> bool {
        let depth = |folders: &[RawPath]| {
            let path = bytes_of_name(path.as_os_str());
            let is_above = |folder: &&[u8]| {
                path.strip_prefix(*folder).is_some_and(|rest| matches!(rest, [] | [b'/', ..]))
            };
            folders
                .iter()
                .map(|folder| bytes_of_name(&folder.0))
                .filter(is_above)
                .map(<[u8]>::len)
                .max()
        };
        depth(&self.terms.steady) > depth(&self.setting.own)
    }
}

/// Surroundings in which the commands of a run start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setting {
    /// Working folder.
    pub folder: RawPath,
    /// Home folder of the user.
    pub home: RawPath,
    /// Name of the user.
    pub user: Raw<{ bounds::NAME_BYTES }>,
    /// Permissions that new files do not get.
    pub umask: u16,
    #[serde(deserialize_with = "bounds::seq::<_, _, VARIABLES>")]
    pub variables: Vec<Variable>,
    /// Folders from which all changes come home.
    #[serde(deserialize_with = "bounds::seq::<_, _, VARIABLES>")]
    pub own: Vec<RawPath>,
}
