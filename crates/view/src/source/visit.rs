//! State of one chunk on another machine, by which its author's node chooses what to send ahead.

use std::collections::{HashMap, HashSet};
use std::ffi::OsString;
use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use super::ledger::Ledger;
use crate::locked;
use crate::wire::{Ground, Use};

/// Maximum number of the uses that are sent to one chunk unasked.
const OFFERED: usize = 1 << 16;

/// Chunk on another machine, as its author's node knows it.
#[derive(Debug)]
pub(super) struct Visit {
    pub(super) ground: Ground,
    pub(super) ledger: Arc<Mutex<Ledger>>,
    /// Hashes of the uses whose facts the chunk has been sent.
    sent: HashSet<u64>,
    hasher: RandomState,
    /// Paths that its command names. The next one names others.
    pub(super) named: HashSet<PathBuf>,
    /// Kinds of the files that it has asked for.
    pub(super) kinds: HashSet<OsString>,
    /// Files of the packages that it has entered, for which there was no room, the latest package last.
    pub(super) backlog: Vec<PathBuf>,
    /// First name that it has asked for in each of the user's folders.
    pub(super) first_names: HashMap<PathBuf, OsString>,
    /// True if it has asked for anything.
    pub(super) has_asked: bool,
    /// True if its program has started for an earlier chunk. It then shows nothing of what a command needs.
    pub(super) is_resumed: bool,
}

impl Visit {
    pub(super) fn new(ground: Ground, ledger: Arc<Mutex<Ledger>>, is_resumed: bool) -> Visit {
        Visit {
            ground,
            ledger,
            sent: HashSet::new(),
            hasher: RandomState::new(),
            named: HashSet::new(),
            kinds: HashSet::new(),
            backlog: Vec::new(),
            first_names: HashMap::new(),
            has_asked: false,
            is_resumed,
        }
    }

    /// True if the chunk has the facts for a use.
    pub(super) fn has(&self, path: &Path, how: Use) -> bool {
        self.is_full()
            || self.sent.contains(&self.hasher.hash_one((path.as_os_str(), how)))
            || locked(&self.ledger).contains(&(path.into(), how))
    }

    pub(super) fn is_full(&self) -> bool {
        self.sent.len() >= OFFERED
    }

    /// Notes that the chunk gets the facts for a use. Returns false if it has them.
    pub(super) fn on_sending(&mut self, path: &Path, how: Use) -> bool {
        !self.has(path, how) && self.sent.insert(self.hasher.hash_one((path.as_os_str(), how)))
    }
}
