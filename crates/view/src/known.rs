//! Entries of the author's machine that a chunk has been told of.

use std::collections::HashMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use crate::wire::{FolderEntry, Name, RawPath, Use, mesh};

/// Memory that a fact takes beside its texts, in bytes.
pub(crate) const FACT_BYTES: usize = 160;

#[derive(Debug, Default)]
struct Folder {
    /// Entries by their names. A name with `None` is known to be missing.
    entries: HashMap<OsString, Option<FolderEntry>>,
    /// All names, in the order of the author's machine, once the folder has been listed.
    order: Option<Vec<OsString>>,
    /// Hashes of all names, if only these are known.
    sieve: Option<Vec<u16>>,
}

/// Latest answers about some paths.
#[derive(Debug, Default)]
pub(crate) struct Known {
    /// Folders by their paths. The root folder is an entry without a name, in a folder without a path.
    folders: HashMap<PathBuf, Folder>,
    /// Memory that all this takes, in bytes.
    pub(crate) bytes: usize,
}

fn split(path: &Path) -> (&Path, &std::ffi::OsStr) {
    (path.parent().unwrap_or("".as_ref()), path.file_name().unwrap_or_default())
}

fn join(folder: &Path, name: &std::ffi::OsStr) -> PathBuf {
    if name.is_empty() { "/".into() } else { folder.join(name) }
}

impl Known {
    pub(crate) fn add_entry(&mut self, path: &Path, entry: Option<FolderEntry>) {
        let (folder, name) = split(path);
        let Folder { entries, order, .. } = self.folders.entry(folder.to_owned()).or_default();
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

    pub(crate) fn add_sieve(&mut self, folder: &Path, meshes: Vec<u16>) {
        self.bytes += FACT_BYTES + 2 * meshes.len();
        self.folders.entry(folder.to_owned()).or_default().sieve = Some(meshes);
    }

    /// Returns the entry at a path, if it is known whether there is one.
    pub(crate) fn entry(&self, path: &Path) -> Option<Option<FolderEntry>> {
        let (folder, name) = split(path);
        let folder = self.folders.get(folder)?;
        let is_missing = || {
            folder.order.is_some()
                || folder.sieve.as_ref().is_some_and(|all| !all.contains(&mesh(name)))
        };
        folder.entries.get(name).cloned().or_else(|| is_missing().then_some(None))
    }

    pub(crate) fn listing(&self, folder: &Path) -> Option<Vec<Name>> {
        let Folder { entries, order, .. } = self.folders.get(folder)?;
        let listed = |name: &OsString| Some(entries.get(name)?.as_ref()?.listed(&name.into()));
        Some(order.as_ref()?.iter().filter_map(listed).collect())
    }

    /// Returns all entries, with their paths.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (PathBuf, &Option<FolderEntry>)> {
        self.folders.iter().flat_map(|(folder, known)| {
            known.entries.iter().map(|(name, entry)| (join(folder, name), entry))
        })
    }

    /// Returns the uses whose answers have all that is known.
    pub(crate) fn uses(&self) -> Vec<(RawPath, Use)> {
        let mut all = Vec::new();
        for (folder, known) in &self.folders {
            if known.order.is_some() {
                all.push((folder.into(), Use::List));
            } else {
                all.extend(known.sieve.as_ref().map(|_| (folder.into(), Use::Probe)));
                all.extend(
                    known.entries.keys().map(|name| ((&join(folder, name)).into(), Use::Look)),
                );
            }
        }
        all
    }
}
