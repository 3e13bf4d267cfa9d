//! Watch over the user's files that chunks of this node read in place. A result counts only if they still
//! have the bytes that the job names. Other nodes work with verified copies.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use essaim_base::blob::Blob;
use essaim_base::locking::Locking;
use essaim_jobs::{BlobRef, ChunkIndex, FailureKind, FailureNote};
use essaim_os::file::{Stamp, stamp};
use essaim_store::Blobs;

/// Advice for a user whose input has changed.
pub const HINT: &str = "run the command again; input files must not change until it has ended";

/// Blob in one of the user's files.
#[derive(Debug)]
pub struct WatchedBlob {
    name: BlobRef,
    blob: Blob,
    /// State of the file before its bytes were last verified, if they were.
    verified: Mutex<Option<Stamp>>,
}

impl WatchedBlob {
    /// Watches a blob that is about to be verified.
    pub fn new(name: BlobRef, blob: Blob) -> WatchedBlob {
        WatchedBlob { name, verified: Mutex::new(stamp_of(&blob)), blob }
    }

    /// Watches a blob that may have changed already.
    pub fn unverified(name: BlobRef, blob: Blob) -> WatchedBlob {
        WatchedBlob { name, blob, verified: Mutex::default() }
    }

    /// True if the blob has its bytes. Reads them if the file has been written.
    fn is_intact(&self, blobs: &Blobs) -> bool {
        let mut verified = self.verified.locked();
        let now = stamp_of(&self.blob);
        if *verified == now || blobs.hashes().name(&self.blob).is_ok_and(|name| name == self.name) {
            *verified = now;
        }
        *verified == now
    }
}

fn stamp_of(blob: &Blob) -> Option<Stamp> {
    let Blob::File { file, .. } = blob else { return None };
    Some(stamp(&file.metadata().ok()?))
}

/// Number of a job in the worker pool, and one of its chunks, or `None` for its data files.
type Key = (u32, Option<ChunkIndex>);

/// Watched blobs of all jobs. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct InputWatch(Arc<Mutex<BTreeMap<Key, Arc<[WatchedBlob]>>>>);

impl InputWatch {
    pub fn watch(&self, key: Key, blobs: Vec<WatchedBlob>) {
        if !blobs.is_empty() {
            self.0.locked().insert(key, blobs.into());
        }
    }

    /// Ends the watch for one chunk.
    pub fn end_chunk(&self, job: u32, chunk: ChunkIndex) {
        self.0.locked().remove(&(job, Some(chunk)));
    }

    pub fn end_job(&self, job: u32) {
        self.0.locked().retain(|(other, _), _| *other != job);
    }

    /// Returns the failure for a result if one of the blobs has changed. Blocks.
    pub fn failure(&self, key: Key, blobs: &Blobs) -> Option<FailureNote> {
        let watched = Arc::clone(self.0.locked().get(&key)?);
        let changed = watched.iter().find(|blob| !blob.is_intact(blobs))?;
        let unknown = || "an input file has changed since the job was submitted".to_owned();
        let message = blobs.fault(&changed.name.id).unwrap_or_else(unknown);
        Some(FailureNote::new(FailureKind::InputMissing, message, HINT))
    }
}
