//! Questions of a worker about the files of a run, and the answers of its author's node.

use std::ffi::OsStr;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
pub use essaim_jobs::as_here::PIECE_BYTES;
use essaim_jobs::{BlobId, ChunkIndex, JobId, NodeId, bounds};
use essaim_os::file::{Attributes, Form, Inode, bytes_of_name};
use essaim_os::native::Act;
use serde::{Deserialize, Serialize};

pub use crate::raw::{Raw, RawPath};
use crate::reason::Reason;

/// Maximum length of an encoded [`Inquiry`], in bytes.
pub const INQUIRY_BYTES: usize = 1 << 20;
/// Maximum length of an encoded [`Answer`], in bytes. The listing of a folder with a million files fits.
pub const ANSWER_BYTES: usize = 64 << 20;
/// Maximum number of the entries of a folder.
pub const ENTRIES: usize = 1 << 20;
/// Maximum number of the pieces in a question.
pub const PIECES: usize = 200;
/// Maximum [room](Inquiry::room) of a question, in bytes.
pub const ROOM_BYTES: u32 = 8 << 20;
/// Maximum number of the names in a [`Fact::Sieve`].
pub const MESHES: usize = 4_096;
/// Maximum number of the uses in a question.
pub const USES: usize = 8_192;
/// Maximum number of the facts in an answer.
pub const FACTS: usize = 4 * USES;
/// Maximum length of the words of a command that its author hears of, in bytes.
pub const WORDS_BYTES: usize = 64 << 10;
/// Maximum number of the hosts that a worker does not want to get pieces from.
pub const SHUNNED: usize = 8;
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
    /// Length of the contents that the author may add because the chunk might need them, in bytes.
    pub room: u32,
}

/// Part of a version of a file. Contents are named, sent and kept in such parts.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Piece {
    pub path: RawPath,
    pub attributes: Attributes,
    pub index: u32,
}

impl Piece {
    /// Returns the piece of a file that has the byte at an offset.
    pub fn at(path: &Path, attributes: Attributes, offset: u64) -> Piece {
        let index = (offset / u64::from(PIECE_BYTES)).try_into().unwrap_or(u32::MAX);
        Piece { path: path.into(), attributes, index }
    }

    /// Returns all pieces of a file.
    pub fn all(path: &Path, attributes: Attributes) -> impl Iterator<Item = Piece> {
        let offsets = (0..attributes.len).step_by(PIECE_BYTES as usize);
        offsets.map(move |offset| Piece::at(path, attributes, offset))
    }

    /// Returns the offsets of its bytes in the file.
    pub fn range(&self) -> Range<u64> {
        let offset = |index: u64| (index * u64::from(PIECE_BYTES)).min(self.attributes.len);
        offset(self.index.into())..offset(u64::from(self.index) + 1)
    }

    /// Returns its length in bytes, which is 0 beyond the end of the file.
    pub fn bytes(&self) -> u64 {
        let Range { start, end } = self.range();
        end - start
    }

    /// True if the file has no other piece.
    pub fn is_whole(&self) -> bool {
        self.attributes.len <= PIECE_BYTES.into()
    }
}

/// Paths, each with the use that a chunk has made of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uses(#[serde(deserialize_with = "bounds::seq::<_, _, USES>")] pub Vec<(RawPath, Use)>);

impl Uses {
    /// Takes as many of some uses as fit into a question.
    pub(crate) fn fitting<'a>(all: impl Iterator<Item = &'a (RawPath, Use)>) -> Uses {
        let mut room = INQUIRY_BYTES - 1_024;
        let fits = |(path, _): &&(RawPath, Use)| {
            room.checked_sub(path.0.len() + 8).map(|left| room = left).is_some()
        };
        Uses(all.take(USES).take_while(fits).cloned().collect())
    }
}

/// Question of a worker. Each path is absolute, and leads through no link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Question {
    /// Says that the chunk begins, with the [era](Terms::era) of what the worker knows, and with the words of its command, each
    /// before a zero byte. The answer has the [`Setting`], the [`Terms`], and what the chunk is likely to need.
    Enter(Option<u64>, Raw<WORDS_BYTES>),
    /// Asks for the present facts about some paths, as far as they are served.
    Again(Uses),
    /// Says that the chunk is about to connect to another machine.
    Connect,
    /// Asks for the entry at a path.
    Look(RawPath),
    /// Asks for all entries of a folder.
    List(RawPath),
    /// Asks for a piece that the chunk reads now. A long one comes by its name.
    Read(Piece),
    /// Asks for the names of pieces that the chunk is likely to read.
    Name(#[serde(deserialize_with = "bounds::seq::<_, _, PIECES>")] Vec<Piece>),
    /// Asks for the bytes of named pieces, or for hosts that have them. Only a refusal of the first one is told.
    Fetch {
        #[serde(deserialize_with = "bounds::seq::<_, _, PIECES>")]
        pieces: Vec<(Piece, BlobId)>,
        /// Hosts that are of no use. If there are [`SHUNNED`] of them, none is.
        #[serde(deserialize_with = "bounds::seq::<_, _, SHUNNED>")]
        shunned: Vec<NodeId>,
    },
    /// Asks to keep the facts about some software for the rest of an era. They have this [hash](Kept::hash).
    Keep(u64, Uses, BlobId),
    /// Tells which other paths an ended chunk has used.
    Used(Uses),
    /// Asks if the changes of an earlier chunk have been made. Its program is to serve this one, too.
    Committed(JobId, ChunkIndex),
    /// Works as [`Question::Enter`] does, for a chunk whose program runs already, and so needs nothing ahead.
    Resume(Option<u64>),
    /// Tells a part of the [footprint](crate::footprints) of an ended chunk that is [observed](Fact::Observed).
    Footprint { imprints: Imprints, is_last: bool },
}

/// Paths, each with the imprint that a chunk has left on it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Imprints(
    #[serde(deserialize_with = "bounds::seq::<_, _, USES>")] pub Vec<(RawPath, Imprint)>,
);

/// Fact about a path that a chunk has used.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Imprint {
    /// The chunk has found this entry, or none.
    Found(Option<Attributes>),
    /// The chunk has listed the folder, whose names had these hashes.
    Listed(#[serde(deserialize_with = "bounds::seq::<_, _, ENTRIES>")] Vec<u64>),
    Changed(Act),
}

impl std::fmt::Display for Question {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Question::Enter(..) => write!(f, "enter"),
            Question::Resume(_) => write!(f, "resume"),
            Question::Again(Uses(all)) => write!(f, "{} uses again", all.len()),
            Question::Committed(_, chunk) => write!(f, "was chunk {} committed", chunk.0),
            Question::Connect => write!(f, "connect"),
            Question::Look(path) => write!(f, "look at {:?}", path.0),
            Question::List(folder) => write!(f, "list {:?}", folder.0),
            Question::Read(piece) => write!(f, "read piece {} of {:?}", piece.index, piece.path.0),
            Question::Name(pieces) => write!(f, "name {} pieces", pieces.len()),
            Question::Fetch { pieces, .. } => write!(f, "fetch {} pieces", pieces.len()),
            Question::Keep(_, Uses(all), _) => write!(f, "keep {} uses", all.len()),
            Question::Footprint { imprints, .. } => write!(f, "note {} imprints", imprints.0.len()),
            Question::Used(Uses(all)) => write!(f, "note {} uses", all.len()),
        }
    }
}

/// Fact about a use of software, in the form in which a worker keeps it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum Kept {
    Entry(Option<FolderEntry>),
    Listing(Vec<Name>),
    Piece(Attributes, BlobId),
}

impl Kept {
    /// Returns the hash of a list of such facts.
    pub fn hash(all: &[Kept]) -> BlobId {
        BlobId::of(&essaim_jobs::encode(&all))
    }
}

/// Entry in the listing of a folder: its name, its type, and the number of its inode.
pub type Name = (RawPath, Form, u64);

/// Use that a chunk has made of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Use {
    Look,
    List,
    /// The chunk has read the piece with this index.
    Read(u32),
    /// The chunk has looked for names that the folder lacks.
    Probe,
}

/// Answer to a question: what was asked for, and what may be asked next.
pub type Answer = Result<Facts, Refusal>;

/// List of facts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Facts(#[serde(deserialize_with = "bounds::seq::<_, _, FACTS>")] pub Vec<Fact>);

/// Fact about the files of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fact {
    Setting(Box<Setting>),
    Terms(Box<Terms>),
    /// The author wants to hear of the paths that the chunk uses.
    Observed,
    /// Entry at a path, if there is one.
    Entry(RawPath, Option<FolderEntry>),
    /// All entries of a folder, by their names.
    Listing {
        folder: RawPath,
        #[serde(deserialize_with = "bounds::seq::<_, _, ENTRIES>")]
        entries: Vec<(RawPath, FolderEntry)>,
    },
    /// Short hashes of all names in a folder. A name with another [one](mesh) is missing.
    Sieve(RawPath, #[serde(deserialize_with = "bounds::seq::<_, _, MESHES>")] Vec<u16>),
    Piece(Offer),
}

/// Returns the hash of a name for a [`Fact::Sieve`]. It is too short to give the name away, and some disks ignore the case.
pub fn mesh(name: &OsStr) -> u16 {
    let BlobId([first, second, ..]) = BlobId::of(&bytes_of_name(name).to_ascii_lowercase());
    u16::from_le_bytes([first, second])
}

/// Piece that a chunk may have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    pub piece: Piece,
    pub content: Content,
    /// True if the file is none of the user's data, so that a worker may keep the piece after its own end.
    pub may_stay: bool,
    /// True if the piece takes some of the [room](Inquiry::room) of its question.
    pub is_guess: bool,
    /// True if the author's node must hear of a reading of the file before it gets the chunk's result.
    pub is_unnoted: bool,
}

impl Offer {
    /// Returns an offer that says nothing beside the content.
    pub fn plain(piece: Piece, content: Content) -> Offer {
        Offer { piece, content, may_stay: false, is_guess: false, is_unnoted: false }
    }
}

/// Entry of a folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FolderEntry {
    pub attributes: Attributes,
    pub inode: Inode,
    /// Target of a link.
    pub target: Option<RawPath>,
}

impl FolderEntry {
    /// Returns the entry as a listing has it under a name.
    pub fn listed(&self, name: &RawPath) -> Name {
        (name.clone(), self.attributes.form, self.inode.number)
    }
}

/// Content of a piece.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Content {
    Bytes(#[serde(deserialize_with = "bounds::blob::<_, { PIECE_BYTES as usize }>")] Bytes),
    /// The bytes have this hash.
    Named(BlobId),
    /// The author has not read the bytes yet.
    Unnamed,
    /// This host has the bytes, or is fetching them.
    At(NodeId),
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
    /// Number that changes if any fact that the worker keeps does not hold any more.
    pub era: u64,
    /// Folders with software. A worker may keep facts about them throughout an era. All others hold for one chunk.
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
    /// Returns a hash of all on which the facts depend that a sandbox process keeps from one chunk to the next.
    pub(crate) fn shape(&self) -> BlobId {
        let Setting { home, user, own, .. } = &self.setting;
        let Terms { steady, account, group, .. } = &self.terms;
        BlobId::of(&essaim_jobs::encode(&(home, user, own, steady, account, group)))
    }

    /// True if a worker may keep the facts about a path. The nearest of the own and the steady folders decides.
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
