//! Checks that the author's files are still as a chunk needs them. They are made under the turn of its home.

use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use essaim_os::file::{Attributes, Form, Lock, take_lock};

use super::layout::Layout;
use super::{Cause, at, present};
use crate::changes::{Changes, Premise};
use crate::scope::{Access, Judge, Scope};
use crate::seen::names_in;

/// Name of the file that marks a folder as a cache (<https://bford.info/cachedir/>).
const TAG: &str = "CACHEDIR.TAG";

/// Finder of the caches among a run's own files. There, the last writer wins.
pub(super) struct Caches<'a> {
    judge: Judge<'a>,
    layout: &'a Layout<'a>,
    folders: HashMap<PathBuf, bool>,
}

impl<'a> Caches<'a> {
    pub(super) fn new(scope: &'a Scope, layout: &'a Layout<'a>) -> Caches<'a> {
        Caches { judge: Judge::new(scope), layout, folders: HashMap::new() }
    }

    /// True if a path is in a cache. A project that lies in one is none.
    pub(super) fn contain(&mut self, path: &Path) -> bool {
        let Some(folder) = path.parent() else { return false };
        if let Some(known) = self.folders.get(folder) {
            return *known;
        }
        let is_inside = self.judge.supposed(folder, Form::Folder) == Access::Own
            && self.judge.scope.project() != Some(folder);
        let tag = folder.join(TAG);
        let is_cache = is_inside
            && (folder.ends_with("__pycache__")
                || tag.is_file()
                || self.layout.arrival(&tag).is_some()
                || self.contain(folder));
        self.folders.insert(folder.to_owned(), is_cache);
        is_cache
    }
}

/// True if an entry is the version that a chunk has `found`. All versions of a folder are alike.
pub(super) fn is_version(found: Option<Attributes>, now: Option<Attributes>) -> bool {
    found == now
        || found
            .zip(now)
            .is_some_and(|(found, now)| found.form == Form::Folder && now.form == Form::Folder)
}

/// Takes the locks that a chunk has taken. They last as long as the returned files.
pub(super) fn take_locks(scope: &Scope, changes: &Changes) -> Result<Vec<File>, Cause> {
    let mut judge = Judge::new(scope);
    let mut strongest = BTreeMap::<(&Path, bool), bool>::new();
    for (path, lock) in &changes.locks {
        if judge
            .entry(path)
            .is_some_and(|(found, access)| found.form != Form::Link && access.can_read())
        {
            *strongest.entry((path, lock.is_of_range)).or_default() |= lock.is_exclusive;
        }
    }
    let take = |((path, is_of_range), is_exclusive): ((&Path, bool), bool)| {
        take_lock(path, Lock { is_of_range, is_exclusive }).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => Cause::Locked(path.to_owned()),
            _ => at(path)(error),
        })
    };
    strongest.into_iter().map(take).collect()
}

/// Returns the paths at which the premises of a chunk do not hold any more. A lock guards caches, too.
pub(super) fn outdated(scope: &Scope, changes: &Changes, caches: &mut Caches<'_>) -> Vec<PathBuf> {
    let mut judge = Judge::new(scope);
    let mut holds = |path: &Path, premise: &Premise| match premise {
        _ if changes.locks.is_empty() && caches.contain(path) => true,
        // The chunk has been told nothing of a path that is not served.
        Premise::Entry(None) => {
            judge.entry(path).is_none_or(|(_, access)| access == Access::Hidden)
        }
        Premise::Entry(found) => is_version(*found, present(path)),
        Premise::Names(hash) => {
            judge.folder(path).is_some_and(|access| !access.can_list() || names_in(path) == *hash)
        }
    };
    changes
        .premises
        .iter()
        .filter(|(path, premise)| !holds(path, premise))
        .map(|(path, _)| path.to_path_buf())
        .collect()
}

/// True if a folder will be empty after some departures.
pub(super) fn will_be_empty(layout: &Layout<'_>, folder: &Path) -> bool {
    let departs = |entry: fs::DirEntry| layout.departure(&entry.path()).is_some();
    fs::read_dir(folder).is_ok_and(|entries| entries.flatten().all(departs))
}
