//! Facts about the user's folders that a run has learnt without reading a file. Its result may depend on them, too.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use essaim_jobs::{BlobId, encode};
use essaim_os::file::{Attributes, Form};

use crate::places::is_draft;

/// Maximum number of the paths that are noted.
const PATHS: usize = 1 << 16;

/// Paths that a run has looked for, and folders that it has listed.
#[derive(Debug, Default)]
pub struct Seen {
    looked: HashMap<PathBuf, Found>,
    /// Hash of the names in each folder.
    listed: HashMap<PathBuf, BlobId>,
    /// First path for which there was no room.
    beyond: Option<PathBuf>,
}

#[derive(Debug, PartialEq)]
enum Found {
    Nothing,
    /// Its times change with each output that is saved in it.
    Folder,
    Other(Attributes),
}

fn found_at(path: &Path) -> Found {
    match Attributes::at(path) {
        None => Found::Nothing,
        Some(found) if found.form == Form::Folder => Found::Folder,
        Some(found) => Found::Other(found),
    }
}

/// Returns a hash of the names in a folder, whatever their order is.
pub(crate) fn hash_of_names(names: impl Iterator<Item = OsString>) -> BlobId {
    let mut names: Vec<_> =
        names.filter(|name| !is_draft(name)).map(OsString::into_encoded_bytes).collect();
    names.sort_unstable();
    BlobId::of(&encode(&names))
}

/// Returns the same hash for a folder of this machine.
pub(crate) fn names_in(folder: &Path) -> BlobId {
    hash_of_names(
        fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.file_name()),
    )
}

impl Seen {
    fn has_room_for(&mut self, path: &Path) -> bool {
        if self.looked.len() + self.listed.len() >= PATHS {
            self.beyond.get_or_insert_with(|| path.to_owned());
        }
        self.beyond.is_none()
    }

    pub fn on_look(&mut self, path: &Path) {
        if self.has_room_for(path) {
            self.looked.entry(path.to_owned()).or_insert_with(|| found_at(path));
        }
    }

    pub fn on_list(&mut self, folder: &Path) {
        if self.has_room_for(folder) {
            self.listed.entry(folder.to_owned()).or_insert_with(|| names_in(folder));
        }
    }

    /// Takes the names that the listed folders have now for those that the run has seen.
    pub fn accept_names(&mut self) {
        self.listed.iter_mut().for_each(|(folder, names)| *names = names_in(folder));
    }

    /// Returns a path that may not be as the run has seen it.
    pub fn first_change(&self) -> Option<&PathBuf> {
        let looked = self.looked.iter().find(|(path, found)| found_at(path) != **found);
        let listed = || self.listed.iter().find(|(folder, names)| names_in(folder) != **names);
        looked.map(|(path, _)| path).or_else(|| Some(listed()?.0)).or(self.beyond.as_ref())
    }
}
