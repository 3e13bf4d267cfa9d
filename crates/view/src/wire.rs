//! Questions of a worker about the files of a run, and the answers of its author's node.

use std::ffi::{OsStr, OsString};
use std::ops::Deref;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use essaim_jobs::step::NEAR_BYTES;
use essaim_jobs::{BlobId, BlobRef, ChunkIndex, JobId, bounds};
use essaim_os::file::{Attributes, bytes_of_name, name_of_bytes};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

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

/// Text of the system with at most `N` bytes, which need not be UTF-8.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Raw<const N: usize>(pub OsString);

/// Name and value of an environment variable.
pub type Variable = (Raw<VARIABLE_BYTES>, Raw<VARIABLE_BYTES>);

/// Path on the author's machine, or a name in a folder.
pub type RawPath = Raw<{ bounds::PATH_BYTES }>;

impl<const N: usize> Serialize for Raw<N> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(bytes_of_name(&self.0))
    }
}

impl<'de, const N: usize> Deserialize<'de> for Raw<N> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Raw<N>, D::Error> {
        Ok(Raw(name_of_bytes(&bounds::blob::<D, N>(deserializer)?)))
    }
}

impl<const N: usize, T: AsRef<OsStr> + ?Sized> From<&T> for Raw<N> {
    fn from(text: &T) -> Raw<N> {
        Raw(text.as_ref().to_owned())
    }
}

impl Deref for RawPath {
    type Target = Path;

    fn deref(&self) -> &Path {
        Path::new(&self.0)
    }
}

impl From<RawPath> for PathBuf {
    fn from(path: RawPath) -> PathBuf {
        path.0.into()
    }
}

/// Run whose files a question concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Subject {
    /// The run with this identifier.
    Run(BlobId),
    /// The run of a step. Several steps can have the same.
    Step(JobId, ChunkIndex),
}

/// Question with its subject.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inquiry {
    pub subject: Subject,
    pub question: Question,
}

/// Question of a worker. Each path is absolute, and leads through no link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Question {
    /// Asks for the [`Setting`], and for what similar runs have needed.
    Begin,
    /// Asks for the entry at a path.
    Look(RawPath),
    /// Asks for all entries of a folder.
    List(RawPath),
    /// Asks for the content of a file, as it was when it had these attributes.
    Read(RawPath, Attributes),
    /// Tells what a chunk has needed, so that later ones get it at their beginning.
    Used(#[serde(deserialize_with = "bounds::seq::<_, _, AHEAD>")] Vec<(RawPath, Use)>),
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
    #[serde(deserialize_with = "bounds::seq::<_, _, { 2 * AHEAD + 1 }>")] pub Vec<Fact>,
);

/// Fact about the files of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fact {
    Setting(Box<Setting>),
    /// Entry at a path. It is `None` if there is none, or if the run may not see it.
    Entry(RawPath, Option<FolderEntry>),
    /// Entries of a folder, by their names.
    Listing {
        folder: RawPath,
        #[serde(deserialize_with = "bounds::seq::<_, _, ENTRIES>")]
        entries: Vec<(RawPath, FolderEntry)>,
        /// True if the folder has no others. Otherwise the author wants to be asked for each missing name.
        is_whole: bool,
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
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    #[error("its run has ended, or its author cannot be reached")]
    NoRun,
    /// The run may not read the file or folder, or the user cannot.
    #[error("it is not served")]
    Withheld,
    #[error("it has changed on your machine during the run")]
    Changed,
    #[error("it cannot be read on your machine")]
    Unreadable,
    #[error("the run has asked for too many files")]
    TooMany,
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
