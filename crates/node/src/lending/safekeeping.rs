//! Safekeeping of another person's job on this node's disk, while the job's author is absent.
//!
//! While the author is present, nothing is written: the node only remembers which results the author
//! has not collected. Otherwise, one background task at a time saves whatever is new ([`Save`]).

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use coordinator_free::Ledger;
use coordinator_free::message::{Ban, MESSAGE_BYTES, Seal};
use essaim_base::blob::Blob;
use essaim_jobs::{
    BlobRef, ChunkIndex, ChunkSet, Diagnostic, JobId, Leaf, NodeId, Signed, decode, encode,
};
use essaim_net::SwarmName;
use essaim_store::{Blobs, CachedBlob, HeaderKey, KeptJob, KeptResult};
use essaim_view::secrets::is_secret_variable;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::since_1970;
use crate::tuning::TUNING;
use crate::wire::{Announcement, AuthorLocation, Direct, FELLOWS, VerifiedAnnouncement};

/// Maximum number of answers per job that wait for the disk. Further requests get no answer.
const WAITING: usize = 512;

/// Description of a job on the disk. Its form belongs to the format of a [`KeptJob`].
#[derive(Debug, Serialize, Deserialize)]
pub struct Header {
    /// Latest announcement of the job.
    pub announcement: Announcement,
    /// Time of the latest contact with the author, in milliseconds since 1970 by this node's clock.
    pub heard_ms: u64,
    /// Statements of the author about the outputs that are final.
    pub seals: Vec<Signed<Seal>>,
    /// Statements of the author about the members that are banned.
    pub bans: Vec<Signed<Ban>>,
    /// Other members of the job, at most [`FELLOWS`].
    pub fellows: BTreeSet<NodeId>,
}

impl Header {
    /// Stores the header in the files of its job. If the job has secret variables, it is encrypted with the key of its `swarm`.
    fn store(&self, files: &KeptJob, swarm: &SwarmName) -> io::Result<()> {
        let job = &self.announcement.manifest.body.description;
        let mut variables = job.env.iter().chain(&job.chunk_env);
        let has_secret =
            variables.any(|(name, value)| is_secret_variable(name.as_str(), value.as_str()));
        files.put_header(&encode(self), header_key(swarm).filter(|_| has_secret).as_ref())
    }

    /// Decodes a header. Returns `None` if it is malformed.
    pub fn decode(bytes: &[u8]) -> Option<Header> {
        decode(bytes, 4 * MESSAGE_BYTES).ok()
    }
}

/// Returns the key for the headers of a swarm's jobs, if the swarm is private.
pub fn header_key(swarm: &SwarmName) -> Option<HeaderKey> {
    Some(HeaderKey { swarm: swarm.id(), secret: swarm.storage_key()? })
}

/// Numbers that change whenever the [`Header`] of a job has to be written again.
type HeaderVersion = [u64; 5];

/// Answer to a request to keep blobs. It is sent once the job is safe on the disk.
#[derive(Debug)]
pub struct Promise {
    /// Peer that has sent the request.
    pub to: NodeId,
    /// Identifier of the request.
    pub number: u32,
    /// Number of blobs in the request.
    pub blobs: u16,
    /// Indices of the blobs that were not stored.
    pub without: Vec<u16>,
}

impl Promise {
    /// Returns the message to the peer. It promises no blob unless the job `is_safe` on the disk.
    pub fn answer(self, job: JobId, is_safe: bool) -> Direct {
        let without = if is_safe { self.without } else { (0..self.blobs).collect() };
        Direct::Kept { job, number: self.number, without }
    }
}

/// Part of a job's state that concerns its copy on this node's disk.
pub struct Safekeeping {
    /// Files of the job.
    pub files: Arc<KeptJob>,
    /// Other members of the job, including those of earlier runs of this node.
    pub fellows: BTreeSet<NodeId>,
    /// True if the job was restored from the disk, and its author has not returned since.
    pub is_restored: bool,
    /// Reason why the latest save was incomplete.
    pub problem: Option<Diagnostic>,
    /// Chunks that have met a limit of the job when this node ran them.
    pub limited: ChunkSet,
    /// Program of the job. `None` for a large one, which is in a file.
    program: Option<Bytes>,
    /// Results that are neither collected nor on the disk.
    unsaved: BTreeMap<ChunkIndex, KeptResult>,
    /// Version of the header on the disk.
    saved: Option<HeaderVersion>,
    promises: Vec<Promise>,
    is_saving: bool,
    failed_at: Option<Instant>,
}

impl Safekeeping {
    /// Creates the state of a job that has just been opened.
    pub fn new(files: Arc<KeptJob>, program: Option<Bytes>) -> Safekeeping {
        Safekeeping {
            files,
            fellows: BTreeSet::new(),
            is_restored: false,
            problem: None,
            limited: ChunkSet::new(),
            program,
            unsaved: BTreeMap::new(),
            saved: None,
            promises: Vec::new(),
            is_saving: false,
            failed_at: None,
        }
    }

    /// Remembers a result until it is collected or saved. A chunk that has failed runs again after a
    /// restart. A result that has met a limit then names no engine, so no job with higher limits
    /// reuses it.
    pub fn add(&mut self, mut result: KeptResult) {
        if self.limited.contains(result.chunk) {
            result.run = None;
        }
        if !matches!(result.leaf, Leaf::Failed(_)) {
            self.unsaved.insert(result.chunk, result);
        }
    }

    /// Forgets results that the author has collected or refused.
    pub fn forget(&mut self, chunks: &ChunkSet) {
        self.unsaved.retain(|chunk, _| !chunks.contains(*chunk));
    }

    /// Returns the approximate memory used by the results that are not saved, in bytes.
    pub fn unsaved_bytes(&self) -> usize {
        let bytes = |result: &KeptResult| match &result.leaf {
            Leaf::Inline(bytes) => size_of::<KeptResult>() + bytes.len(),
            _ => size_of::<KeptResult>(),
        };
        self.unsaved.values().map(bytes).sum()
    }

    /// Delays an answer until the end of the next save.
    pub fn promise(&mut self, promise: Promise) {
        // Only the author names blobs, in one request at a time.
        if self.promises.len() < WAITING || promise.blobs > 0 {
            self.promises.push(promise);
        }
    }

    /// True if some answers wait for the next save.
    pub fn has_promises(&self) -> bool {
        !self.promises.is_empty()
    }

    /// Records the end of a save. Returns the results that are now on the disk.
    pub fn on_saved(&mut self, saved: &mut Saved) -> Vec<KeptResult> {
        self.is_saving = false;
        self.failed_at = saved.error.is_some().then(Instant::now);
        if !saved.is_safe {
            return Vec::new();
        }
        self.saved = saved.header.or(self.saved);
        let mut results = std::mem::take(&mut saved.results);
        // A chunk may have got another result meanwhile.
        results.retain(|result| self.unsaved.get(&result.chunk) == Some(result));
        results.iter().for_each(|result| drop(self.unsaved.remove(&result.chunk)));
        results
    }
}

/// Present state of a job, from which a [`Save`] takes what is new.
pub struct Current<'a> {
    pub ledger: &'a Ledger,
    pub location: &'a AuthorLocation,
    pub announcement: Option<&'a VerifiedAnnouncement>,
    pub is_absent: bool,
    pub author_heard: Instant,
    pub program: BlobRef,
    /// Large program and data files in the cache.
    pub held: &'a [Arc<CachedBlob>],
}

/// Changes to the files of a job, which a background task writes.
pub struct Save {
    files: Arc<KeptJob>,
    sealed: ChunkSet,
    header: Option<(HeaderVersion, Header)>,
    /// Small program, if the job is saved for the first time.
    program: Option<(BlobRef, Bytes)>,
    /// Large program and data files in the cache, if the job is saved for the first time.
    cached: Vec<Arc<CachedBlob>>,
    results: Vec<KeptResult>,
    promises: Vec<Promise>,
}

/// Outcome of a [`Save`].
pub struct Saved {
    /// True if the job, its blobs in custody, and `results` are safe on the disk.
    pub is_safe: bool,
    /// Reason why something was not saved.
    pub error: Option<io::Error>,
    /// Answers that have waited for the save.
    pub promises: Vec<Promise>,
    header: Option<HeaderVersion>,
    results: Vec<KeptResult>,
}

impl Save {
    /// Returns the changes that are to be written for a job now, if there are any. If `is_last`, the
    /// node is about to stop, and waits neither for an earlier save nor after an error.
    pub fn due(keeping: &mut Safekeeping, state: &Current, is_last: bool) -> Option<Save> {
        let Current { ledger, is_absent, .. } = *state;
        let has_promises = keeping.has_promises();
        let rests = keeping.failed_at.is_some_and(|at| at.elapsed() < TUNING.save_again_after)
            && !has_promises;
        if (keeping.is_saving || rests) && !is_last {
            return None;
        }
        let sealed = ledger.sealed();
        keeping.forget(sealed);
        let mut header = None;
        let mut results = Vec::new();
        if is_absent || has_promises {
            let fellows = ledger.records().keys().filter(|node| **node != state.location.node);
            for node in fellows {
                if keeping.fellows.len() < FELLOWS {
                    keeping.fellows.insert(*node);
                }
            }
            let bans = ledger.bans().len() as u64;
            let fellows = keeping.fellows.len() as u64;
            let version = [state.location.term, state.location.seq, sealed.len(), bans, fellows];
            if keeping.saved != Some(version) {
                let heard = since_1970().saturating_sub(state.author_heard.elapsed());
                let described = Header {
                    announcement: state.announcement?.clone().into(),
                    heard_ms: heard.as_millis() as u64,
                    seals: ledger.seals().to_vec(),
                    bans: ledger.bans().values().cloned().collect(),
                    fellows: keeping.fellows.clone(),
                };
                header = Some((version, described));
            }
            results.extend(keeping.unsaved.values().cloned());
        }
        let has_news = header.is_some() || !results.is_empty() || has_promises;
        if !has_news && !keeping.files.can_release(sealed) {
            return None;
        }
        keeping.is_saving = true;
        let is_first = header.is_some() && keeping.saved.is_none();
        let program = if is_first { keeping.program.as_ref() } else { None };
        Some(Save {
            files: Arc::clone(&keeping.files),
            sealed: sealed.clone(),
            header,
            program: program.map(|bytes| (state.program, bytes.clone())),
            cached: if is_first { state.held.to_vec() } else { Vec::new() },
            results,
            promises: std::mem::take(&mut keeping.promises),
        })
    }

    /// Writes the changes, and waits until they are safe on the disk. `blobs` has the outputs, and
    /// `engine` is the tag of this node's engine. Blocks the thread.
    pub fn write(self, blobs: &Blobs, engine: &str, swarm: &SwarmName) -> Saved {
        let Save { files, sealed, header, program, cached, results, promises } = self;
        files.release(&sealed);
        let describe = || {
            cached.iter().try_for_each(|blob| blob.sync())?;
            if let Some((name, bytes)) = program {
                files.put_blob(name, &Blob::Memory(bytes))?;
            }
            header.as_ref().map_or(Ok(()), |(_, header)| header.store(&files, swarm))
        };
        let described: io::Result<()> = describe();
        let mut written = Vec::new();
        let mut error = None;
        if described.is_ok() {
            for result in results {
                let output = match &result.leaf {
                    Leaf::Blob(name) => blobs.find(&name.id),
                    _ => None,
                };
                match files.put_result(engine, &result, output.as_ref()) {
                    Ok(()) => written.push(result),
                    // The author has collected the output meanwhile.
                    Err(_) if output.is_none() && matches!(result.leaf, Leaf::Blob(_)) => {}
                    Err(failure) => {
                        error = Some(failure);
                        break;
                    }
                }
            }
        }
        let synced = described.and_then(|()| files.sync());
        Saved {
            is_safe: synced.is_ok(),
            error: synced.err().or(error),
            promises,
            header: header.map(|(version, _)| version),
            results: written,
        }
    }
}
