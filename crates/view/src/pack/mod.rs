//! Pack: the files of a detached job, as they were at its beginning. With it, the chunks need no author.
//!
//! A pack has several parts. The first is its index, and the second has the contents of the user's short files. Each long file
//! follows as a part of its own, and then the software in groups. Workers thus fetch no part again that another job has.

mod contents;
mod packages;
mod parts;
mod software;

use std::ffi::OsStr;
use std::fs::File;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use essaim_jobs::{BlobId, bounds, decode};
use essaim_os::file::{AtOffset, Attributes, Form, Inode, bytes_of_name};
use serde::{Deserialize, Serialize};

use crate::places::TEMPORARY;
use crate::sight::Link;
use crate::wire::{
    Answer, ENTRIES, Fact, Facts, FolderEntry, Question, RawPath, Refusal, Setting, Terms,
};

pub use self::contents::Contents;
pub use self::parts::Part;

/// Maximum length of the index, in bytes.
const INDEX_BYTES: u64 = 256 << 20;

/// Place of a file's content in a pack.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Place {
    part: u8,
    at: u64,
}

/// Entry of a pack.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Packed {
    attributes: Attributes,
    /// Target of a link.
    target: Option<RawPath>,
}

impl Packed {
    /// Returns the entry as a view shows it at a path.
    fn shown(&self, path: &Path) -> FolderEntry {
        let inode = Inode::invented(path, self.attributes.len);
        FolderEntry { attributes: self.attributes, inode, target: self.target.clone() }
    }
}

/// Entries of a folder that exist on the author's machine, and that a pack lacks.
#[derive(Clone, Debug, Serialize, Deserialize)]
enum Gap {
    /// The pack does not know the names in the folder.
    Unknown,
    /// The names have these [hashes](hash_of_name), in rising order.
    Names(#[serde(deserialize_with = "bounds::seq::<_, _, ENTRIES>")] Vec<u64>),
}

fn hash_of_name(name: &OsStr) -> u64 {
    let BlobId(hash) = BlobId::of(bytes_of_name(name));
    hash.into_iter().take(8).fold(0, |sum, byte| sum << 8 | u64::from(byte))
}

/// Beginning of the first part of a pack.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Index {
    setting: Setting,
    /// Entries by their paths. A folder that only leads to others has the length 0, and a file that is not sent has no place.
    #[serde(deserialize_with = "bounds::seq::<_, _, ENTRIES>")]
    entries: Vec<(RawPath, Packed, Option<Place>)>,
}

/// Rest of the first part, if there is one.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Outline {
    terms: Terms,
    /// Folders of which the pack lacks something, by their paths. A name that any other folder lacks does not exist.
    #[serde(deserialize_with = "bounds::seq::<_, _, ENTRIES>")]
    gaps: Vec<(RawPath, Gap)>,
}

/// Pack at a worker. It answers in the place of the author's node. One without parts shows no files.
#[derive(Debug)]
pub struct Pack {
    parts: Vec<Arc<File>>,
    /// The first part, once it was needed, unless it is malformed.
    first: OnceLock<Option<(Index, Outline)>>,
}

impl Pack {
    pub fn new(parts: Vec<Arc<File>>) -> Pack {
        Pack { parts, first: OnceLock::new() }
    }

    fn first(&self) -> Result<&(Index, Outline), Refusal> {
        let read = || {
            let Some(file) = self.parts.first() else {
                return Some((Index::empty(), Outline::default()));
            };
            let len = file.metadata().ok()?.len();
            let mut bytes = vec![0; (len <= INDEX_BYTES).then_some(len as usize)?];
            file.read_exact_at(&mut bytes, 0).ok()?;
            match postcard::take_from_bytes(&bytes).ok()? {
                (index, []) => Some((index, Outline::default())),
                (index, rest) => Some((index, decode(rest, rest.len()).ok()?)),
            }
        };
        self.first.get_or_init(read).as_ref().ok_or(Refusal::Unreadable)
    }
}

impl Index {
    /// Returns the index of an author who shows no files. Programs get only a folder for temporary ones, which is also their home.
    fn empty() -> Index {
        let temporary = Path::new(TEMPORARY[0]);
        let time = SystemTime::UNIX_EPOCH.into();
        let attributes =
            Attributes { form: Form::Folder, mode: 0o777, len: 0, modified: time, changed: time };
        let entry = |path: &Path| (path.into(), Packed { attributes, target: None }, None);
        let setting = Setting {
            folder: temporary.into(),
            home: temporary.into(),
            user: "essaim".into(),
            umask: 0o022,
            ..Setting::default()
        };
        Index { setting, entries: vec![entry(Path::new("/")), entry(temporary)] }
    }

    /// Returns the entries from a path on. Those below a folder follow it.
    fn from(&self, path: &Path) -> &[(RawPath, Packed, Option<Place>)] {
        &self.entries[self.entries.partition_point(|(other, ..)| **other < *path)..]
    }

    fn find(&self, path: &Path) -> Option<&(RawPath, Packed, Option<Place>)> {
        self.from(path).first().filter(|(other, ..)| **other == *path)
    }

    fn listing(&self, folder: &RawPath) -> Fact {
        let below = self.from(folder).iter().take_while(|(path, ..)| path.starts_with(&**folder));
        let own = below.filter(|(path, ..)| path.parent() == Some(folder));
        let named =
            own.filter_map(|(path, entry, _)| Some((path.file_name()?.into(), entry.shown(path))));
        Fact::Listing { folder: folder.clone(), entries: named.collect() }
    }

    /// Returns the outermost path on the way to one that the index lacks.
    fn first_lacking<'a>(&self, path: &'a Path) -> Option<&'a Path> {
        path.ancestors().take_while(|above| self.find(above).is_none()).last()
    }
}

impl Outline {
    fn gap(&self, folder: &Path) -> Option<&Gap> {
        let found = self.gaps.binary_search_by(|(other, _)| (**other).cmp(folder));
        found.ok().map(|at| &self.gaps[at].1)
    }

    /// True if an entry that the pack lacks may exist on the author's machine. The pack has its folder.
    fn may_exist(&self, path: &Path) -> bool {
        let Some((folder, name)) = path.parent().zip(path.file_name()) else { return false };
        match self.gap(folder) {
            None => false,
            Some(Gap::Unknown) => true,
            Some(Gap::Names(hashes)) => hashes.binary_search(&hash_of_name(name)).is_ok(),
        }
    }
}

impl Link for Pack {
    fn ask(&self, question: Question, _: u32) -> Answer {
        let (index, outline) = self.first()?;
        Ok(Facts(match question {
            Question::Enter(..) => {
                let terms = Terms { is_late: true, ..outline.terms.clone() };
                vec![Fact::Setting(Box::new(index.setting.clone())), Fact::Terms(Box::new(terms))]
            }
            Question::Look(path) => {
                if index.first_lacking(&path).is_some_and(|lacking| outline.may_exist(lacking)) {
                    return Err(Refusal::Withheld);
                }
                let entry = index.find(&path).map(|(_, entry, _)| entry.shown(&path));
                vec![Fact::Entry(path, entry)]
            }
            Question::List(folder) if outline.gap(&folder).is_none() => {
                vec![index.listing(&folder)]
            }
            Question::List(_) | Question::Read(..) => return Err(Refusal::Withheld),
            _ => Vec::new(),
        }))
    }

    fn packed(&self, path: &Path) -> Option<(Arc<File>, u64)> {
        let (index, _) = self.first().ok()?;
        let Place { part, at } = index.find(path)?.2?;
        Some((Arc::clone(self.parts.get(usize::from(part))?), at))
    }
}
