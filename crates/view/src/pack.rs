//! Pack: all files that a run may change, as they were at its beginning. With it, the chunks of a detached job need no author.
//!
//! A pack has several parts. The first is its index, the second has the contents of all short files, and each further one is
//! a long file. Workers thus fetch no long file again that an earlier job has had.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use essaim_jobs::{bounds, decode, encode};
use essaim_os::file::{AtOffset, Attributes, Form, Inode, open_without_links};
use serde::{Deserialize, Serialize};

use crate::journal::JournaledRun;
use crate::scope::{Access, Judge};
use crate::secrets::{START_BYTES, has_secret};
use crate::sight::Link;
use crate::wire::{
    Answer, ENTRIES, Fact, Facts, FolderEntry, Question, RawPath, Refusal, Setting, Terms,
};

/// Maximum length of the index, in bytes.
const INDEX_BYTES: u64 = 256 << 20;
/// Maximum number of the files that are parts of their own.
const LONG_FILES: usize = bounds::MOUNTS - 2;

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
    fn at(path: &Path, attributes: Attributes) -> Option<Packed> {
        let target = if attributes.form == Form::Link {
            Some((&fs::read_link(path).ok()?).into())
        } else {
            None
        };
        Some(Packed { attributes, target })
    }

    /// Returns the entry as a view shows it at a path.
    fn shown(&self, path: &Path) -> FolderEntry {
        let inode = Inode::invented(path, self.attributes.len);
        FolderEntry { attributes: self.attributes, inode, target: self.target.clone() }
    }
}

/// First part of a pack.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Index {
    setting: Setting,
    /// Entries by their paths. A folder that only leads to others has the length 0, and a withheld file has no place.
    #[serde(deserialize_with = "bounds::seq::<_, _, ENTRIES>")]
    entries: Vec<(RawPath, Packed, Option<Place>)>,
}

/// Entries that are to be packed.
#[derive(Debug, Default)]
pub struct Contents {
    setting: Setting,
    /// Each entry, with true if it is a file that the run may read.
    entries: BTreeMap<PathBuf, (Packed, bool)>,
    /// Files and folders that are left out, because they look like secrets or cannot be read.
    pub withheld: Vec<PathBuf>,
}

/// Returns an error with the path that it concerns.
fn at(path: &Path, error: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("{}: {error}", path.display()))
}

impl Contents {
    /// Lists all that a run may change, except for the folders `left_out`.
    pub fn of(run: &JournaledRun, left_out: &[PathBuf]) -> io::Result<Contents> {
        let mut contents = Contents { setting: run.setting.clone(), ..Contents::default() };
        let mut judge = Judge::new(&run.scope);
        let mut left: Vec<PathBuf> = run.scope.goals().map(Path::to_owned).collect();
        for folder in run.scope.folders_with_stems() {
            let beside = fs::read_dir(folder).into_iter().flatten().flatten();
            let is_own = |path: &PathBuf| matches!(judge.entry(path), Some((_, Access::Own)));
            left.extend(beside.map(|entry| entry.path()).filter(is_own));
        }
        let mut ways = left.clone();
        ways.retain(|path| judge.supposed(path, Form::Folder) == Access::Own);
        while let Some(path) = left.pop() {
            let Some((mut found, access)) = judge.entry(&path) else { continue };
            if contents.entries.contains_key(&path) || left_out.contains(&path) {
                continue;
            }
            let is_folder = found.form == Form::Folder;
            match access {
                Access::Own if is_folder => {
                    found.len = found.len.max(1);
                    match fs::read_dir(&path) {
                        Ok(names) => left.extend(names.flatten().map(|entry| entry.path())),
                        Err(_) => contents.withheld.push(path.clone()),
                    }
                }
                Access::Own => {}
                Access::Passage if is_folder => found.len = 0,
                Access::Passage => {}
                Access::Closed if run.scope.is_in_project(&path) => {
                    contents.withheld.push(path.clone());
                }
                _ => continue,
            }
            let is_file = access == Access::Own && found.form == Form::File;
            let is_read = is_file && is_harmless(&path, run.scope.is_served(&path));
            if is_file && !is_read {
                contents.withheld.push(path.clone());
            }
            if !run.scope.is_in_project(&path) {
                ways.push(path.clone());
            }
            contents.entries.extend(Packed::at(&path, found).map(|entry| (path, (entry, is_read))));
            if contents.entries.len() > ENTRIES - bounds::DATA_FILES {
                return Err(io::Error::other("there are more than a million files"));
            }
        }
        for folder in ways.iter().flat_map(|path| path.ancestors().skip(1)) {
            if let Some(found) = Attributes::at(folder).filter(|found| found.form == Form::Folder) {
                let entry = Packed { attributes: Attributes { len: 0, ..found }, target: None };
                contents.entries.entry(folder.to_owned()).or_insert((entry, false));
            }
        }
        contents.withheld.sort_unstable();
        Ok(contents)
    }

    fn files(&self) -> impl Iterator<Item = (&PathBuf, u64)> {
        let read = self.entries.iter().filter(|(_, (_, is_read))| *is_read);
        read.map(|(path, (entry, _))| (path, entry.attributes.len))
    }

    /// Returns the number of the files, and the sum of their lengths.
    pub fn size(&self) -> (u64, u64) {
        self.files().fold((0, 0), |(count, bytes), (_, len)| (count + 1, bytes + len))
    }

    /// Writes the pack. `create` returns an empty file for the next part.
    pub fn write(self, mut create: impl FnMut() -> io::Result<Arc<File>>) -> io::Result<()> {
        let mut long: Vec<_> =
            self.files().filter(|(_, len)| *len >= bounds::HEAVY_BYTES).collect();
        long.sort_by_key(|(_, len)| std::cmp::Reverse(*len));
        long.truncate(LONG_FILES);
        let parts: Vec<_> = (0..2 + long.len()).map(|_| create()).collect::<io::Result<_>>()?;
        // No data file may be empty.
        let mut short_bytes = (&*parts[1]).write(&[0])? as u64;
        let mut index = Index { setting: self.setting.clone(), entries: Vec::new() };
        for (path, (entry, is_read)) in &self.entries {
            let len = entry.attributes.len;
            let place = match long.iter().position(|(other, _)| *other == path) {
                _ if !is_read => None,
                Some(number) => Some(Place { part: 2 + number as u8, at: 0 }),
                None => {
                    short_bytes += len;
                    Some(Place { part: 1, at: short_bytes - len })
                }
            };
            if let Some(Place { part, .. }) = place {
                copy(path, entry.attributes, &parts[usize::from(part)])?;
            }
            index.entries.push((path.into(), entry.clone(), place));
        }
        (&*parts[0]).write_all(&encode(&index))
    }
}

/// True if a file can be read, and has no secret, unless it `is_served` in any case.
fn is_harmless(path: &Path, is_served: bool) -> bool {
    let mut start = Vec::new();
    let read = open_without_links(path)
        .and_then(|file| file.take(START_BYTES as u64).read_to_end(&mut start));
    read.is_ok() && (is_served || !has_secret(path, &start))
}

/// Appends a file to a part, as it was with some attributes. It may have grown since, as a log does.
fn copy(path: &Path, attributes: Attributes, mut to: &File) -> io::Result<()> {
    let file = open_without_links(path).map_err(|error| at(path, error))?;
    let copied = io::copy(&mut (&file).take(attributes.len), &mut to)?;
    let now = Attributes::of(&file.metadata()?);
    let is_whole = now.is_some_and(|now| now == attributes || now.len > attributes.len);
    if copied == attributes.len && is_whole { Ok(()) } else { Err(at(path, "it is being changed")) }
}

/// Pack at a worker. It answers in the place of the author's node.
#[derive(Debug)]
pub struct Pack {
    parts: Vec<Arc<File>>,
    /// The index, once it was needed, unless it is malformed.
    index: OnceLock<Option<Index>>,
}

impl Pack {
    pub fn new(parts: Vec<Arc<File>>) -> Pack {
        Pack { parts, index: OnceLock::new() }
    }

    fn index(&self) -> Result<&Index, Refusal> {
        let read = || {
            let file = self.parts.first()?;
            let len = file.metadata().ok()?.len();
            let mut bytes = vec![0; (len <= INDEX_BYTES).then_some(len as usize)?];
            file.read_exact_at(&mut bytes, 0).ok()?;
            decode(&bytes, bytes.len()).ok()
        };
        self.index.get_or_init(read).as_ref().ok_or(Refusal::Unreadable)
    }
}

impl Index {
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
}

impl Link for Pack {
    fn ask(&self, question: Question, _: u32) -> Answer {
        let index = self.index()?;
        Ok(Facts(match question {
            Question::Enter(..) => {
                vec![
                    Fact::Setting(Box::new(index.setting.clone())),
                    Fact::Terms(Box::new(Terms { is_late: true, ..Terms::default() })),
                ]
            }
            Question::Look(path) => {
                let entry = index.find(&path).map(|(_, entry, _)| entry.shown(&path));
                vec![Fact::Entry(path, entry)]
            }
            Question::List(folder) => vec![index.listing(&folder)],
            Question::Read(..) => return Err(Refusal::Withheld),
            _ => Vec::new(),
        }))
    }

    fn packed(&self, path: &Path) -> Option<(Arc<File>, u64)> {
        let Place { part, at } = self.index().ok()?.find(path)?.2?;
        Some((Arc::clone(self.parts.get(usize::from(part))?), at))
    }
}
