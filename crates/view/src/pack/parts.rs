//! Division of the files of a pack among its parts.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;

use essaim_jobs::{BlobId, bounds, encode};
use essaim_os::file::{Attributes, open_without_links};

use super::contents::{Contents, Freight};
use super::{Index, Outline, Place, hash_of_name};

/// Maximum number of the user's files that are parts of their own.
const LONG_FILES: usize = bounds::MOUNTS - 2;
/// Least mean length of a group of software in bytes, and the greatest mean number of the groups.
const GROUP_BYTES: u64 = 32 << 20;
const GROUPS: u64 = bounds::DATA_PARTS as u64 / 2;

/// Part of a pack: some bytes, and the contents of some files behind them.
#[derive(Debug)]
pub struct Part<'a> {
    start: Vec<u8>,
    files: Vec<(&'a Path, Attributes)>,
    is_software: bool,
}

/// Returns an error with the path that it concerns.
fn at(path: &Path, error: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("{}: {error}", path.display()))
}

impl<'a> Part<'a> {
    fn of(files: Vec<(&'a Path, Attributes)>, is_software: bool) -> Part<'a> {
        // No data file may be empty.
        let is_empty = files.iter().all(|(_, found)| found.len == 0);
        Part { start: if is_empty { vec![0] } else { Vec::new() }, files, is_software }
    }

    /// Returns a key that changes with the content, if the part is software.
    pub fn key(&self) -> Option<BlobId> {
        let versions = self.files.iter().map(|(path, found)| (path.as_os_str(), found));
        self.is_software.then(|| BlobId::of(&encode(&Vec::from_iter(versions))))
    }

    /// Returns its length in bytes.
    pub fn bytes(&self) -> u64 {
        self.start.len() as u64 + self.files.iter().map(|(_, found)| found.len).sum::<u64>()
    }

    /// Writes the part into an empty file.
    pub fn write(&self, mut to: &File) -> io::Result<()> {
        to.write_all(&self.start)?;
        self.files.iter().try_for_each(|(path, attributes)| copy(path, *attributes, to))
    }
}

/// Appends a file to a part, as it was with some attributes. It may have grown since, as a log does.
fn copy(path: &Path, attributes: Attributes, mut to: &File) -> io::Result<()> {
    let file = open_without_links(path).map_err(|error| at(path, error))?;
    let copied = io::copy(&mut (&file).take(attributes.len), &mut to)?;
    let now = Attributes::of(&file.metadata()?);
    // A further name changes only the time of the last change.
    let is_same = |now| Attributes { changed: attributes.changed, ..now } == attributes;
    let is_whole = now.is_some_and(|now| is_same(now) || now.len > attributes.len);
    if copied == attributes.len && is_whole { Ok(()) } else { Err(at(path, "it is being changed")) }
}

impl Contents {
    /// Returns the parts of the pack, in their order.
    pub fn parts(&self) -> Vec<Part<'_>> {
        let mut short = Vec::from_iter(self.sent(Freight::Data));
        let mut long = short.clone();
        long.retain(|(_, found)| found.len >= bounds::HEAVY_BYTES);
        long.sort_by_key(|(_, found)| std::cmp::Reverse(found.len));
        long.truncate(LONG_FILES);
        short.retain(|file| !long.contains(file));
        let mut parts = vec![Part::of(short, false)];
        parts.extend(long.into_iter().map(|file| Part::of(vec![file], false)));
        parts.extend(self.groups().into_iter().map(|files| Part::of(files, true)));
        let first = Part { start: self.index(&parts), files: Vec::new(), is_software: false };
        parts.insert(0, first);
        parts
    }

    /// Divides the software into groups. The path and the length of a file decide if a group ends with it (content-defined
    /// chunking), so a further package changes only the groups around it.
    fn groups(&self) -> Vec<Vec<(&Path, Attributes)>> {
        let mean = GROUP_BYTES.max((self.software_bytes() / GROUPS).next_power_of_two());
        let mut groups = vec![Vec::new()];
        for (path, found) in self.sent(Freight::Software) {
            let last = groups.len() - 1;
            groups[last].push((path, found));
            let is_end = hash_of_name(path.as_os_str()) % mean < found.len;
            if is_end && groups.len() < bounds::DATA_PARTS {
                groups.push(Vec::new());
            }
        }
        groups.retain(|group| !group.is_empty());
        groups
    }

    /// Returns the first part of a pack with some further ones.
    fn index(&self, further: &[Part<'_>]) -> Vec<u8> {
        let mut places = HashMap::new();
        for (part, Part { start, files, .. }) in (1..).zip(further) {
            let mut at = start.len() as u64;
            for (path, found) in files {
                places.insert(*path, Place { part, at });
                at += found.len;
            }
        }
        let entries = self.entries.iter().map(|(path, (entry, _))| {
            (path.into(), entry.clone(), places.get(path.as_path()).copied())
        });
        let gaps = self.gaps.iter().map(|(folder, gap)| (folder.into(), gap.clone()));
        let index = Index { setting: self.setting.clone(), entries: entries.collect() };
        encode(&(index, Outline { terms: self.terms.clone(), gaps: gaps.collect() }))
    }
}
