//! Facts about software that one host keeps from one chunk to the next. The author checks them before a program starts.

use std::collections::{HashMap, HashSet};
use std::ffi::OsStr;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use essaim_jobs::BlobId;
use essaim_os::file::{Attributes, Form};

use crate::wire::{RawPath, Use};

/// Maximum number of the uses in a ledger, and of the short pieces that it remembers.
const KEPT: usize = 1 << 16;
/// Age from which any further change of an entry gives it another time, on every disk.
const SETTLED: Duration = Duration::from_secs(2);
/// Longest time for which a running program goes without a check of the files of packages.
const UNCHECKED: Duration = Duration::from_secs(1);

/// True if an entry belongs to a package. Its installer changes a folder when it adds or replaces a file.
fn is_of_package(path: &Path, found: Option<Attributes>) -> bool {
    let is_installed = |name: &OsStr| name == "site-packages" || name == "dist-packages";
    found.is_none_or(|found| found.form != Form::Folder)
        && (path.starts_with("/usr") || path.iter().any(is_installed))
}

/// True if an entry that had some attributes at a time cannot change without them.
pub(crate) fn is_settled(attributes: Attributes, at: SystemTime) -> bool {
    at.duration_since(attributes.changed.into()).is_ok_and(|age| age >= SETTLED)
}

#[derive(Debug)]
pub(super) struct Ledger {
    pub(super) era: u64,
    /// Attributes of the entry at each path. Those of a folder change with its names.
    entries: HashMap<RawPath, Option<Attributes>>,
    /// Those among them that every check looks at.
    watched: Vec<RawPath>,
    uses: HashSet<(RawPath, Use)>,
    /// Files among the entries whose contents the host keeps, in the order in which they have come.
    pub(super) read: Vec<(RawPath, Attributes)>,
    /// Short pieces that the host has been sent.
    sent: HashSet<BlobId>,
    /// Beginning of the latest check of all entries.
    checked: Instant,
}

impl Ledger {
    pub(super) fn new() -> Ledger {
        Ledger {
            era: RandomState::new().hash_one(0),
            entries: HashMap::new(),
            watched: Vec::new(),
            uses: HashSet::new(),
            read: Vec::new(),
            sent: HashSet::new(),
            checked: Instant::now(),
        }
    }

    /// True if a host with the facts of an `era` may go on with this ledger, for a chunk that has begun when it has `asked`.
    /// A program that `is_resumed` has its packages in memory.
    pub(super) fn holds_for(&mut self, era: Option<u64>, asked: Instant, is_resumed: bool) -> bool {
        if era != Some(self.era) {
            // The first chunks on a host begin at once.
            return self.uses.is_empty();
        } else if is_resumed && self.checked + UNCHECKED > asked {
            let is_same = |path: &RawPath| self.entries.get(path) == Some(&Attributes::at(path));
            return self.watched.iter().all(is_same);
        } else if self.checked <= asked {
            let began = Instant::now();
            if self.first_change().is_some() {
                return false;
            }
            self.checked = began;
        }
        true
    }

    /// Returns a path whose entry has changed.
    pub(super) fn first_change(&self) -> Option<&Path> {
        let mut all = self.entries.iter();
        all.find(|(path, then)| Attributes::at(path) != **then).map(|(path, _)| &**path)
    }

    pub(super) fn contains(&self, one: &(RawPath, Use)) -> bool {
        self.uses.contains(one)
    }

    /// Adds some uses, each with the attributes that its entry has had. Returns false if a change could go unnoticed.
    pub(super) fn admit(&mut self, all: Vec<((RawPath, Use), Option<Attributes>)>) -> bool {
        for ((path, how), found) in all {
            if !self.entries.contains_key(&path) && !is_of_package(&path, found) {
                self.watched.push(path.clone());
            }
            if self.uses.len() >= KEPT
                || *self.entries.entry(path.clone()).or_insert(found) != found
            {
                return false;
            }
            if self.uses.insert((path.clone(), how)) && how == Use::Read(0) {
                self.read.extend(found.map(|found| (path, found)));
            }
        }
        true
    }

    pub(super) fn has_sent(&self, name: BlobId) -> bool {
        self.sent.contains(&name)
    }

    pub(super) fn on_sending(&mut self, name: BlobId) {
        if self.sent.len() >= KEPT {
            self.sent.clear();
        }
        self.sent.insert(name);
    }
}
