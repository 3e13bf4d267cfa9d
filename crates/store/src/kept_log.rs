//! Append-only file with blobs and results that a node keeps for an absent author.
//!
//! A log is a sequence of entries. Each has a length (`u16`, little-endian), a checksum, and an
//! encoded [`LogEntry`]. The checksum is keyed by the job, so old blocks of the disk do not pass for
//! entries after a power cut. A reader stops at the first damaged entry, and leaves out blobs that
//! do not match their hashes. Only the process that has created a log appends to it.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use essaim_base::blob::Blob;
use essaim_base::locking::Locking;
use essaim_base::private_files;
use essaim_jobs::{AuthorId, BlobId, BlobRef, ChunkIndex, ChunkSet, JobId, Leaf, decode, encode};
use essaim_os::file::AtOffset;
use serde::{Deserialize, Serialize};

use super::BlobCache;
use super::checked_file::{checksum, verified};

/// Length of an entry's checksum, in bytes.
const SUM_BYTES: usize = 16;

/// Result of a chunk that a node keeps for the author.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptResult {
    pub chunk: ChunkIndex,
    /// Output of the chunk, or the name of the blob that holds the output.
    pub leaf: Leaf,
    /// Cost of this node's run. `None` for a copy of another node's result, whose engine is unknown.
    pub run: Option<KeptRun>,
}

/// CPU time and wall-clock time of one run of a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptRun {
    pub cpu_micros: u64,
    pub wall_micros: u64,
}

/// Entry of a log.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum LogEntry {
    /// First entry of a log with results: the tag of the engine of all runs in the log.
    Engine(String),
    /// Blob whose bytes follow the entry.
    Blob(BlobRef),
    /// Result of a chunk. The blob that it names is earlier in the same log.
    Result(KeptResult),
}

/// Open log. One thread at a time may append, while others read.
#[derive(Debug)]
pub(super) struct Log {
    pub(super) path: PathBuf,
    /// Open file, whose lifetime is that of its space in the disk budget.
    pub(super) file: Arc<File>,
    job: JobId,
    pub(super) index: Mutex<Index>,
}

/// Index of the entries in a log.
#[derive(Debug, Default)]
pub(super) struct Index {
    /// Length of the file, in bytes.
    pub(super) end: u64,
    /// Offset and length of each blob.
    pub(super) blobs: HashMap<BlobId, (u64, u64)>,
    /// Tag of the engine. `None` in a log without results.
    pub(super) engine: Option<String>,
    /// Chunks whose results are in the log.
    pub(super) chunks: ChunkSet,
}

impl Index {
    /// Adds an entry that ends at the offset `end`, with the bytes of its blob.
    fn add(&mut self, entry: &LogEntry, end: u64) {
        match entry {
            LogEntry::Engine(engine) => self.engine = Some(engine.clone()),
            LogEntry::Blob(name) => drop(self.blobs.insert(name.id, (end - name.len, name.len))),
            LogEntry::Result(result) => self.chunks.add(result.chunk),
        }
        self.end = end;
    }
}

impl Log {
    /// Creates an empty log.
    pub(super) fn create(path: PathBuf, job: JobId) -> io::Result<Log> {
        let file = Arc::new(private_files::options().create_new(true).open(&path)?);
        Ok(Log { path, file, job, index: Mutex::default() })
    }

    /// Reads and verifies a log. Also returns its intact results, the oldest first.
    pub(super) fn read(path: &Path, job: JobId) -> io::Result<(Log, Vec<KeptResult>)> {
        let file = Arc::new(File::open(path)?);
        let mut index = Index::default();
        let mut results = Vec::new();
        let mut reader = BufReader::new(&*file);
        let mut at = 0;
        let mut is_damaged = false;
        while let Some((entry, len)) = next_entry(&mut reader, job) {
            at += len;
            let is_intact = match &entry {
                LogEntry::Blob(name) => {
                    let mut hasher = blake3::Hasher::new();
                    let read = hasher.update_reader((&mut reader).take(name.len)).is_ok();
                    at += hasher.count();
                    read && hasher.count() == name.len && hasher.finalize() == name.id.0
                }
                LogEntry::Result(KeptResult { leaf: Leaf::Blob(name), .. }) => {
                    index.blobs.contains_key(&name.id)
                }
                LogEntry::Engine(_) | LogEntry::Result(_) => true,
            };
            if is_intact {
                index.add(&entry, at);
                if let LogEntry::Result(result) = entry {
                    results.push(result);
                }
            } else {
                is_damaged = true;
            }
        }
        // A damaged end occupies the disk, too.
        index.end = file.metadata()?.len();
        if is_damaged || at < index.end {
            tracing::warn!(path = %path.display(), "a damaged part of a kept job is left out");
        }
        Ok((Log { path: path.to_owned(), file, job, index: Mutex::new(index) }, results))
    }

    /// Appends an entry, and the bytes of the blob that an [`LogEntry::Blob`] names. The space counts
    /// against the share of the author `payer`. After an error, the log is as before.
    pub(super) fn append(
        &self,
        cache: &BlobCache,
        payer: AuthorId,
        entry: &LogEntry,
        blob: Option<&Blob>,
    ) -> io::Result<()> {
        let body = encode(entry);
        let len = u16::try_from(body.len()).map_err(io::Error::other)?;
        let sum = checksum::<SUM_BYTES>(Some(&self.job.0), &body);
        let head = [&len.to_le_bytes()[..], &sum, &body].concat();
        let start = self.index.locked().end;
        let bytes = head.len() as u64 + blob.map_or(0, Blob::len);
        cache.reserve(Some(payer), bytes, &self.file)?;
        let write = || {
            self.file.write_all_at(&head, start)?;
            let Some(blob) = blob else { return Ok(()) };
            let LogEntry::Blob(name) = entry else { return Ok(()) };
            let offset = start + head.len() as u64;
            let written = blob.copy(|piece, at| self.file.write_all_at(piece, offset + at))?;
            if written == *name { Ok(()) } else { Err(io::ErrorKind::InvalidData.into()) }
        };
        let written: io::Result<()> = write();
        match written {
            Ok(()) => self.index.locked().add(entry, start + bytes),
            Err(_) => {
                // If this fails, the next entry overwrites the rest.
                let _ = self.file.set_len(start);
                cache.budget.give_back(bytes, &self.file);
            }
        }
        written
    }

    /// Returns the blob with the hash `id`, if it is in the log.
    pub(super) fn find(&self, id: &BlobId) -> Option<Blob> {
        let (offset, len) = *self.index.locked().blobs.get(id)?;
        Some(Blob::File { file: Arc::clone(&self.file), offset, len })
    }
}

/// Reads the next entry of a log, and returns it with its length in bytes. Returns `None` at the
/// end of the log, and at a damaged entry.
fn next_entry(reader: &mut impl Read, job: JobId) -> Option<(LogEntry, u64)> {
    let mut len = [0; 2];
    reader.read_exact(&mut len).ok()?;
    let mut rest = vec![0; SUM_BYTES + usize::from(u16::from_le_bytes(len))];
    reader.read_exact(&mut rest).ok()?;
    let body = verified::<SUM_BYTES>(Some(&job.0), &rest)?;
    Some((decode(body, body.len()).ok()?, (len.len() + rest.len()) as u64))
}
