//! Entries of the author's machine that a worker knows, and the uses that it has made of them.

use std::collections::{BTreeSet, HashMap};
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use crate::wire::{AHEAD, FolderEntry, RawPath, Use};

/// Memory that a fact takes beside its texts, in bytes.
pub(crate) const FACT_BYTES: usize = 160;

#[derive(Debug, Default)]
struct Folder {
    /// Entries by their names. A name with `None` is known to be missing.
    entries: HashMap<OsString, Option<FolderEntry>>,
    /// All names, in the order of the author's machine, once the folder has been listed.
    order: Option<Vec<OsString>>,
}

/// Latest answers about some paths.
#[derive(Debug, Default)]
pub(crate) struct Known {
    /// Folders by their paths. The root folder is an entry without a name, in a folder without a path.
    folders: HashMap<PathBuf, Folder>,
    /// Memory that all this takes, in bytes.
    pub(crate) bytes: usize,
    pub(crate) used: BTreeSet<(RawPath, Use)>,
}

fn split(path: &Path) -> (&Path, &std::ffi::OsStr) {
    (path.parent().unwrap_or("".as_ref()), path.file_name().unwrap_or_default())
}

impl Known {
    pub(crate) fn add_entry(&mut self, path: &Path, entry: Option<FolderEntry>) {
        let (folder, name) = split(path);
        let Folder { entries, order } = self.folders.entry(folder.to_owned()).or_default();
        if entries.insert(name.to_owned(), entry).is_none() {
            self.bytes += FACT_BYTES + path.as_os_str().len();
            order.iter_mut().for_each(|order| order.push(name.to_owned()));
        }
    }

    pub(crate) fn add_listing(&mut self, folder: &Path, mut entries: Vec<(RawPath, FolderEntry)>) {
        entries.retain(|(name, _)| name.file_name() == Some(&name.0));
        let folder = self.folders.entry(folder.to_owned()).or_default();
        let is_new = |name: &&RawPath| !folder.entries.contains_key(&name.0);
        self.bytes += entries
            .iter()
            .map(|(name, _)| name)
            .filter(is_new)
            .map(|name| 2 * name.0.len() + FACT_BYTES)
            .sum::<usize>();
        folder.order = Some(entries.iter().map(|(name, _)| name.0.clone()).collect());
        folder.entries = entries.into_iter().map(|(name, entry)| (name.0, Some(entry))).collect();
    }

    /// Returns the entry at a path, if it is known whether there is one.
    pub(crate) fn entry(&self, path: &Path) -> Option<Option<FolderEntry>> {
        let (folder, name) = split(path);
        let folder = self.folders.get(folder)?;
        folder.entries.get(name).cloned().or(folder.order.as_ref().map(|_| None))
    }

    pub(crate) fn listing(&self, folder: &Path) -> Option<Vec<(RawPath, FolderEntry)>> {
        let Folder { entries, order } = self.folders.get(folder)?;
        let with_entry = |name: &OsString| Some((name.into(), entries.get(name)?.clone()?));
        Some(order.as_ref()?.iter().filter_map(with_entry).collect())
    }

    /// Returns some of the entries, with their paths.
    pub(crate) fn some(&self) -> impl Iterator<Item = (PathBuf, &Option<FolderEntry>)> {
        let folders = self.folders.iter().filter(|(folder, _)| folder.is_absolute());
        folders
            .flat_map(|(folder, known)| {
                known.entries.iter().map(|(name, entry)| (folder.join(name), entry))
            })
            .take(AHEAD)
    }

    pub(crate) fn note(&mut self, path: &Path, how: Use) {
        if self.used.len() < AHEAD {
            self.used.insert((path.into(), how));
        }
    }
}
