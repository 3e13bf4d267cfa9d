//! A worker's knowledge of an author's machine that outlasts a chunk: the facts about the software that chunks have used, and the
//! latest contents.

use std::collections::HashMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use essaim_jobs::{BlobRef, ChunkIndex, JobId, NodeId, printable_line};
use essaim_os::native::Act;

use crate::locked;
use crate::stock::Stock;
use crate::wire::{Answer, Kept, Piece, Question, RawPath, Refusal, Use};

/// Way from a chunk to its author's node, to the other hosts, and to this machine's caches. All calls block.
pub trait Link: Send + Sync {
    /// Asks a question with some [room](crate::wire::Inquiry::room), and waits for the answer.
    fn ask(&self, question: Question, room: u32) -> Answer;

    /// Asks a question once. Returns true if the author has agreed.
    fn tell(&self, _: Question) -> bool {
        true
    }

    /// Works as [`Link::tell`] does, and waits for some time if the author cannot answer yet.
    fn confirms(&self, _: Question) -> bool {
        false
    }

    /// Returns the chunk, if the author's node knows it.
    fn chunk(&self) -> Option<(JobId, ChunkIndex)> {
        None
    }

    /// Sends a question whose answer does not matter.
    fn post(&self, _: Question) {}

    /// Tells of a use that the chunk makes of a path on its author's machine.
    fn observe(&self, _: &Path, _: Act) {}

    /// Returns the file with a content that has come with the job, and its position there.
    fn packed(&self, _: &Path) -> Option<(Arc<File>, u64)> {
        None
    }

    /// Opens the file in which a cache of this machine has a piece.
    fn kept(&self, _: BlobRef) -> Option<Arc<File>> {
        None
    }

    /// Adds a piece to a cache, if there is room. One that `may_stay` serves all nodes of this machine.
    fn keep(&self, _: BlobRef, _: &Bytes, _may_stay: bool) {}

    /// Opens the whole files of this machine that may have a piece at its offset, as far as the author may learn what they
    /// contain. If it `is_software`, the file at the same path is among them.
    fn alike(&self, _: &Piece, _is_software: bool) -> Vec<Arc<File>> {
        Vec::new()
    }

    /// True if another host answers within a time.
    fn is_near(&self, _: NodeId, _: Duration) -> bool {
        false
    }

    /// Asks another host for a piece.
    fn borrow(&self, _: NodeId, _: BlobRef) -> Option<Bytes> {
        None
    }
}

/// Reason why a chunk has not got something.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The author's node has refused a path.
    Refused(PathBuf, Refusal),
    /// The content of a file has not arrived, for this reason.
    NotFetched(PathBuf, String),
}

impl std::fmt::Display for Fault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (path, reason) = match self {
            Fault::Refused(path, refusal) => (path, refusal.to_string()),
            Fault::NotFetched(path, reason) => (path, reason.clone()),
        };
        write!(f, "the program cannot read {}: {reason}", printable_line(&path.to_string_lossy()))
    }
}

/// Files of one author, as a worker gets at them.
#[derive(Debug, Default)]
pub struct View {
    /// Knowledge of the latest era.
    sight: Mutex<Option<Arc<Sight>>>,
    pub stock: Stock,
    /// Shortest time in which the author has answered.
    pub(crate) round_trip: Mutex<Option<Duration>>,
}

impl View {
    /// Returns the era of the facts that this worker keeps.
    pub(crate) fn era(&self) -> Option<u64> {
        locked(&self.sight).as_ref().filter(|sight| !sight.is_spoilt()).map(|sight| sight.era)
    }

    /// Returns the knowledge of an era.
    pub(crate) fn sight(&self, era: u64) -> Arc<Sight> {
        let mut latest = locked(&self.sight);
        latest.take_if(|sight| sight.era != era || sight.is_spoilt());
        Arc::clone(latest.get_or_insert_with(|| Arc::new(Sight { era, ..Sight::default() })))
    }
}

/// All that a chunk needs to begin with its view.
pub struct Pass {
    pub view: Arc<View>,
    pub link: Arc<dyn Link>,
}

impl std::fmt::Debug for Pass {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Pass")
    }
}

/// Facts that a worker keeps in one era. The author checks all of them before each chunk, so the kernel may keep them, too.
#[derive(Debug, Default)]
pub(crate) struct Sight {
    pub(crate) era: u64,
    pub(crate) kept: Mutex<HashMap<(RawPath, Use), Kept>>,
    /// True if a sandbox process may have a fact that the author does not check.
    is_spoilt: AtomicBool,
}

impl Sight {
    /// Lets no further chunk use these facts.
    pub(crate) fn spoil(&self) {
        self.is_spoilt.store(true, Ordering::Relaxed);
    }

    fn is_spoilt(&self) -> bool {
        self.is_spoilt.load(Ordering::Relaxed)
    }

    pub(crate) fn get(&self, path: &Path, how: Use) -> Option<Kept> {
        if self.is_spoilt() {
            return None;
        }
        locked(&self.kept).get(&(path.into(), how)).cloned()
    }
}
