//! Reliance of a chunk on the author's files, as far as only its calls show that.

use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};

use essaim_os::file::Lock;
use essaim_os::native::{Need, Source};

use crate::changes::Manner;

/// Way in which an entry has got its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Naming {
    By(Manner),
    /// A call has opened the file, and would have left the content of an existing one.
    Opened,
}

/// Entry that a call meets at its path.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Met {
    Nothing,
    Copy,
    /// The chunk has made the entry.
    New,
}

#[derive(Debug, Default)]
pub(super) struct Intents {
    /// Number of the looks at each path that is not steady, up to two. The call that makes an entry has one of its own.
    looks: HashMap<PathBuf, u8>,
    namings: HashMap<PathBuf, Naming>,
    /// First version that the chunk has read of each file, by the number of its inode.
    pub(super) read: HashMap<u64, Source>,
    pub(super) locks: BTreeSet<(PathBuf, Lock)>,
}

impl Intents {
    /// Returns the number of the paths at which the chunk has made entries.
    pub(super) fn made(&self) -> usize {
        self.namings.len()
    }

    pub(super) fn on_look(&mut self, path: &Path) {
        match self.looks.get_mut(path) {
            Some(count) => *count = 2,
            None => _ = self.looks.insert(path.to_owned(), 1),
        }
    }

    pub(super) fn on_call(&mut self, path: &Path, need: Need, met: Met) {
        let is_unseen = self.looks.get(path).is_none_or(|count| *count == 1);
        let naming = match (need, met, self.namings.get(path).copied()) {
            (Need::Remove | Need::Move, ..) => {
                self.namings.remove(path);
                return;
            }
            (Need::Append, Met::Nothing, _) if is_unseen => Naming::By(Manner::Appends),
            (Need::Overwrite, Met::Nothing, _) if is_unseen => Naming::By(Manner::Overwrites),
            (Need::Replace, Met::Nothing, _) if is_unseen => Naming::By(Manner::Replaces),
            (Need::Write | Need::Change, Met::Nothing, _) if is_unseen => Naming::Opened,
            (_, Met::Nothing, _) => Naming::By(Manner::Exclusive),
            (_, _, Some(Naming::By(Manner::Exclusive))) => return,
            (Need::Replace, Met::Copy, None) | (Need::Replace, _, Some(_)) => {
                Naming::By(Manner::Replaces)
            }
            (Need::Overwrite, _, Some(Naming::By(Manner::Appends) | Naming::Opened)) => {
                Naming::By(Manner::Overwrites)
            }
            // The chunk sees that the file has nothing else.
            (Need::Read | Need::Write | Need::Change, _, Some(Naming::By(Manner::Appends))) => {
                Naming::By(Manner::Exclusive)
            }
            _ => return,
        };
        self.namings.insert(path.to_owned(), naming);
    }

    /// Returns the manner of the arrival at a path, which may be an empty file.
    pub(super) fn manner(&self, path: &Path, is_empty: bool) -> Manner {
        match self.namings.get(path) {
            Some(Naming::By(manner)) => *manner,
            Some(Naming::Opened) if is_empty => Manner::Appends,
            _ => Manner::Exclusive,
        }
    }
}
