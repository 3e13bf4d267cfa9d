//! Changes that a chunk has made to its view, and the facts on which they rest.
//!
//! An *old* path names an entry as the chunk has found it, and a *new* one as it has left it. The two differ below a folder that
//! has been renamed.

pub mod earlier;

use std::ops::Range;
use std::path::Path;

use essaim_jobs::bounds;
use essaim_jobs::{BlobId, FailureNote};
use essaim_os::file::{Attributes, Lock, Moment};
use serde::{Deserialize, Serialize};

use crate::reason::Reason;
use crate::wire::RawPath;

/// Maximum number of the paths that a chunk changes on another machine. One that reaches it is dropped at once.
pub const CHANGES: usize = bounds::CHANGED_FILES;
/// Maximum length of an encoded [`Transaction`], in bytes.
pub const TRANSACTION_BYTES: usize = 512 << 20;
/// Maximum number of the parts of a file between its holes.
pub const EXTENTS: usize = 1 << 16;

/// Length of the smallest hole, and of the smallest part of a file that is compared, in bytes.
pub const BLOCK_BYTES: u64 = 4_096;

/// End of a chunk on another machine. Until it is committed, it has changed nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction {
    pub changes: Changes,
    /// Reason why the worker cannot vouch for the chunk.
    pub doubt: Option<Reason>,
    /// Failure of a chunk that is no step. Its changes count as those of any other.
    pub failure: Option<FailureNote>,
    /// True if the chunk has run for minutes.
    pub is_long: bool,
}

/// Changes of a chunk. The bytes of its files come with them, in the order of [`Changes::contents`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changes {
    #[serde(deserialize_with = "bounds::seq::<_, _, CHANGES>")]
    pub edits: Vec<Edit>,
    /// Old paths that have lost their entries, each with the entry that the chunk has found.
    #[serde(deserialize_with = "bounds::seq::<_, _, CHANGES>")]
    pub departures: Vec<(RawPath, Attributes)>,
    #[serde(deserialize_with = "bounds::seq::<_, _, CHANGES>")]
    pub arrivals: Vec<Arrival>,
    /// Old paths, each with what must still be there.
    #[serde(deserialize_with = "bounds::seq::<_, _, CHANGES>")]
    pub premises: Vec<(RawPath, Premise)>,
    /// Paths that the chunk has locked.
    #[serde(deserialize_with = "bounds::seq::<_, _, CHANGES>")]
    pub locks: Vec<(RawPath, Lock)>,
}

/// Change of a file or folder that stays the same one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edit {
    /// Old path of the entry.
    pub path: RawPath,
    pub is_folder: bool,
    pub content: Option<Extents>,
    pub base: Base,
    pub mode: Option<u16>,
    pub time: Option<Time>,
}

/// Part of its earlier content that an edited file keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Base {
    Nothing,
    /// The new content follows whatever the file has.
    All,
    /// The file must be this version. It keeps this many bytes, except in the ranges of the new content.
    Version(Attributes, u64),
}

/// Name that a chunk has given to an entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arrival {
    /// New path of the entry.
    pub path: RawPath,
    pub entry: New,
    pub manner: Manner,
}

/// Entry that arrives.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum New {
    File {
        content: Extents,
        mode: u16,
        time: Time,
    },
    Folder {
        mode: u16,
        time: Time,
    },
    Link {
        target: RawPath,
        time: Time,
    },
    /// File or folder that has departed from this old path.
    Moved(RawPath),
    /// File that has this new path, too.
    Twin(RawPath),
}

/// Way in which an arrival meets a file that has come to its place meanwhile. The program's call would have done the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Manner {
    /// The arrival conflicts with the file, as the program has relied on its absence.
    Exclusive,
    /// The same, unless both have equal bytes.
    Agrees,
    /// The arrival takes the file's name.
    Replaces,
    /// The file gets the arrival's content.
    Overwrites,
    /// The file gets the arrival's content at its end.
    Appends,
}

/// Fact on which a chunk has relied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Premise {
    /// The path has this version of an entry, or none. All versions of a folder are alike.
    Entry(Option<Attributes>),
    /// The names in the folder have this hash.
    Names(BlobId),
}

/// Shape of the content of a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extents {
    /// Length in bytes.
    pub len: u64,
    /// Ranges whose bytes travel, in their order. The rest is holes.
    #[serde(deserialize_with = "bounds::seq::<_, _, EXTENTS>")]
    pub data: Vec<Range<u64>>,
}

/// Time of the last write to an entry. The clocks of two machines may differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Time {
    /// The entry was written this many nanoseconds before the end of the chunk.
    Ago(u64),
    /// The program has chosen the time, or has kept it.
    Set(Moment),
}

impl Extents {
    /// Returns the shape of a content without holes.
    pub fn whole(len: u64) -> Extents {
        Extents { len, data: Vec::from_iter((len > 0).then_some(0..len)) }
    }

    /// Returns the number of the bytes that travel, unless the ranges make no sense.
    pub fn bytes(&self) -> Option<u64> {
        let add = |(end, sum): (u64, u64), range: &Range<u64>| {
            (end <= range.start && range.start < range.end && range.end <= self.len)
                .then(|| (range.end, sum + (range.end - range.start)))
        };
        self.data.iter().try_fold((0, 0), add).map(|(_, sum)| sum)
    }
}

impl Arrival {
    pub(crate) fn content(&self) -> Option<&Extents> {
        if let New::File { content, .. } = &self.entry { Some(content) } else { None }
    }
}

impl Changes {
    /// Returns the shapes of the contents of which bytes travel.
    pub fn contents(&self) -> impl Iterator<Item = &Extents> {
        let edited = self.edits.iter().filter_map(|edit| edit.content.as_ref());
        edited
            .chain(self.arrivals.iter().filter_map(Arrival::content))
            .filter(|content| !content.data.is_empty())
    }

    /// Returns the paths of the files of which all bytes travel, each with its length.
    pub(crate) fn whole_files(&self) -> impl Iterator<Item = (&Path, u64)> {
        let edited =
            self.edits.iter().filter_map(|edit| Some((&*edit.path, edit.content.as_ref()?)));
        let new = self.arrivals.iter().filter_map(|one| Some((&*one.path, one.content()?)));
        let whole = edited.chain(new).filter(|(_, content)| content.bytes() == Some(content.len));
        whole.map(|(path, content)| (path, content.len))
    }

    /// Returns the old and the new paths at which something changes.
    pub fn paths(&self) -> impl Iterator<Item = &Path> {
        let edited = self.edits.iter().map(|edit| &*edit.path);
        edited
            .chain(self.departures.iter().map(|(path, _)| &**path))
            .chain(self.arrivals.iter().map(|arrival| &*arrival.path))
    }
}
