//! Footprint of one running chunk: the entries that it has found, the folders that it has listed, and the paths that it has written.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use essaim_jobs::BlobId;
use essaim_os::file::{Attributes, Form};
use essaim_os::native::Act;
use serde::{Deserialize, Serialize};

use crate::source::is_settled;

/// Maximum memory for the paths of one chunk, in bytes. About 100,000 fit. A chunk with more runs again.
const FOOTPRINT_BYTES: usize = 16 << 20;
/// Memory that a path takes beside its text, in bytes.
const PATH_BYTES: usize = 80;

/// State of a path on which the result of a chunk rests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) enum State {
    Missing,
    /// The times of a folder do not count, as they change with each output that is saved in it.
    Folder,
    /// The path has this version of a file or a link.
    Version(Attributes),
    /// The names in the folder have this hash.
    Names(BlobId),
}

impl State {
    pub(super) fn of(entry: Option<Attributes>) -> State {
        match entry {
            None => State::Missing,
            Some(found) if found.form == Form::Folder => State::Folder,
            Some(found) => State::Version(found),
        }
    }

    /// Returns the state of an entry of this machine. A pipe or a socket has none, as nobody knows what comes out of it.
    pub(super) fn at(path: &Path) -> Option<State> {
        let entry = Attributes::at(path);
        (entry.is_some() || path.symlink_metadata().is_err()).then(|| State::of(entry))
    }

    /// True if a file can still change without its attributes, because its disk counts whole seconds.
    fn is_ambiguous(self) -> bool {
        let State::Version(found) = self else { return false };
        found.changed.0 % 1_000_000_000 == 0 && !is_settled(found, SystemTime::now())
    }
}

/// Footprint of one run of a chunk. Its paths lead through no links.
#[derive(Debug, Default)]
pub(super) struct Footprint {
    /// State in which the chunk has first found each path.
    found: BTreeMap<PathBuf, State>,
    /// Hash of the names that the chunk has first found in each folder.
    listed: BTreeMap<PathBuf, BlobId>,
    written: BTreeSet<PathBuf>,
    /// Written paths at which a folder may have arrived with all that is in it.
    replaced: BTreeSet<PathBuf>,
    /// Memory that the paths take, in bytes.
    pub(super) bytes: usize,
    /// True if the chunk may have read something else.
    pub(super) has_gap: bool,
    /// True while a host has not sent all of the footprint.
    pub(super) is_awaited: bool,
}

impl Footprint {
    pub(super) fn awaited() -> Footprint {
        Footprint { is_awaited: true, ..Footprint::default() }
    }

    /// Takes the room for a path. Returns false if the footprint is of no further use.
    fn reserve(&mut self, path: &Path) -> bool {
        if !self.has_gap {
            self.bytes += PATH_BYTES + path.as_os_str().len();
            self.has_gap = self.bytes > FOOTPRINT_BYTES;
        }
        !self.has_gap
    }

    /// Notes the `state` of a path, unless the chunk has come across the path before.
    pub(super) fn on_finding(&mut self, path: &Path, state: impl FnOnce() -> Option<State>) {
        if self.found.contains_key(path) || !self.reserve(path) {
            return;
        }
        match state().filter(|state| !state.is_ambiguous()) {
            Some(state) => _ = self.found.insert(path.to_owned(), state),
            None => self.has_gap = true,
        }
    }

    pub(super) fn on_listing(&mut self, folder: &Path, names: BlobId) {
        if self.reserve(folder) {
            self.listed.entry(folder.to_owned()).or_insert(names);
        }
    }

    /// Notes an act that may change a path. Returns true if the chunk has found nothing there.
    pub(super) fn on_writing(&mut self, path: &Path, act: Act) -> bool {
        let is_new = self.found.get(path) == Some(&State::Missing);
        // Programs open a database for writing even if they only read it, so such a file counts as an input.
        if (is_new || act == Act::Write) && self.reserve(path) {
            self.written.insert(path.to_owned());
            self.replaced.extend((act == Act::Write).then(|| path.to_owned()));
        }
        is_new
    }

    /// Counts all that is in the replaced folders as written.
    fn enter_replaced_folders(&mut self) {
        let mut waiting = Vec::from_iter(std::mem::take(&mut self.replaced));
        while let Some(path) = waiting.pop()
            && self.reserve(&path)
        {
            if State::at(&path) == Some(State::Folder) {
                let entries = fs::read_dir(&path).into_iter().flatten().flatten();
                waiting.extend(entries.map(|entry| entry.path()));
            }
            self.written.insert(path);
        }
    }

    /// Returns the premises of a chunk whose changes have been made: all that it has read, and all that it has left. Returns
    /// `None` if some are unknown, or have changed while it ran. `names_in` hashes the present names in a folder.
    pub(super) fn premises(
        mut self,
        names_in: impl Fn(&Path) -> BlobId,
    ) -> Option<Vec<(PathBuf, State)>> {
        self.enter_replaced_folders();
        // Each program has been read from somewhere.
        if self.has_gap || self.is_awaited || self.found.is_empty() {
            return None;
        }
        let Footprint { found, listed, written, .. } = self;
        let mut premises = Vec::new();
        for (path, then) in found.into_iter().filter(|(path, _)| !written.contains(path)) {
            if State::at(&path) != Some(then) {
                return None;
            }
            premises.push((path, then));
        }
        for (folder, then) in listed {
            let now = names_in(&folder);
            if now != then && !written.contains(&folder) {
                return None;
            }
            premises.push((folder, State::Names(now)));
        }
        for path in written {
            let left = State::at(&path)?;
            premises.push((path, left));
        }
        Some(premises)
    }
}
