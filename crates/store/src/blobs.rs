//! Blob store of a node, indexed by the hashes of the blobs.
//!
//! Small blobs are kept in memory. Larger blobs are appended to scratch files of about 64 MiB, with
//! files of its own for each author, whose share of `--disk` they use. A scratch file is deleted
//! once its last blob is forgotten, and never outlives the process. The inputs of an author's own
//! job are served from their original files ([`Inputs`]), and blobs that are kept for absent authors
//! from the files of their jobs.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use essaim_base::blob::{Blob, PIECE, Pieces};
use essaim_base::locking::Locking;
use essaim_jobs::{AuthorId, BlobId, BlobRef, JobId};
use essaim_os::file::AtOffset;

use super::disk_budget::{SEGMENT_BYTES, segment_bytes};
use super::{BlobCache, CachedBlob, CompleteBlob, Hashes, Inputs, KeptJob};

/// Maximum size of a blob kept in memory, in bytes. For a small blob, two system calls would cost
/// more than memory does.
const IN_MEMORY_BYTES: usize = 4 << 10;
/// Maximum total size of the blobs kept in memory, in bytes. Many blobs accumulate, since an author
/// may be away for days.
const ALL_IN_MEMORY_BYTES: usize = 32 << 20;

/// The blob store of one node, shared by reference among threads.
#[derive(Debug)]
pub struct Blobs {
    dir: PathBuf,
    cache: Arc<BlobCache>,
    state: Mutex<State>,
    /// Temporary file for new blobs, and the offset of the next one, for each author whose share of
    /// the disk the blobs use. The blobs of this node's user have no such limit, and no author.
    segments: Mutex<Segments>,
}

type Segments = HashMap<Option<AuthorId>, (Weak<File>, u64)>;

#[derive(Debug, Default)]
struct State {
    known: HashMap<BlobId, StoredBlob>,
    /// Inputs of the jobs submitted by this node's author.
    jobs: HashMap<JobId, Arc<Inputs>>,
    /// Files of other people's jobs.
    kept: Vec<Weak<KeptJob>>,
    /// Total size of the blobs in memory, in bytes.
    in_memory: usize,
}

/// A stored blob with its reference count. `put` adds a use, and `forget` removes one.
#[derive(Debug)]
struct StoredBlob {
    content: Content,
    uses: u32,
}

/// Bytes of a stored blob.
#[derive(Debug)]
pub(super) enum Content {
    Open(Blob),
    /// Complete blob in the cache, whose file is opened when it is needed.
    Cached(Arc<CachedBlob>),
}

/// Writer for one blob that arrives in parts. It holds reserved space in a temporary file, and the
/// hash so far. Without `finish`, the reserved space stays a gap, which costs disk space only as
/// far as it was written.
#[derive(Debug)]
pub struct BlobWriter {
    file: Arc<File>,
    offset: u64,
    len: u64,
    hasher: blake3::Hasher,
}

impl BlobWriter {
    /// Appends the next part of the blob. After an error, the same part may be written again.
    ///
    /// # Errors
    /// Returns the system's error if the file cannot be written, and `InvalidInput` if the blob
    /// would exceed its reserved length.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let at = self.hasher.count();
        if at + bytes.len() as u64 > self.len {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        self.file.write_all_at(bytes, self.offset + at)?;
        self.hasher.update(bytes);
        Ok(())
    }
}

impl Blobs {
    /// Creates an empty store for blobs. Its temporary files are created in `dir`, and `cache`
    /// holds the large blobs.
    #[must_use]
    pub fn new(dir: PathBuf, cache: BlobCache) -> Blobs {
        let cache = Arc::new(cache);
        Blobs { dir, cache, state: Mutex::default(), segments: Mutex::default() }
    }

    /// Returns the cache of other nodes' large blobs.
    #[must_use]
    pub fn cache(&self) -> &Arc<BlobCache> {
        &self.cache
    }

    /// Returns the stored pieces of the blob `name`, for exchange with other nodes. Returns none if
    /// the blob is unknown, or not for any peer that asks. May read the blob once.
    #[must_use]
    pub fn pieces(&self, name: BlobRef) -> Option<Arc<dyn Pieces>> {
        if let Some(partial) = self.cache.served(name) {
            return Some(partial);
        }
        let blob = self.find(&name.id);
        if blob.as_ref().is_some_and(|blob| blob.len() != name.len) {
            return None;
        }
        let jobs = self.jobs();
        let Some(mut complete) =
            blob.and_then(|blob| CompleteBlob::with(&self.hashes(), name, blob))
        else {
            jobs.iter().for_each(|inputs| inputs.note_change(&name.id));
            return None;
        };
        complete.jobs = jobs.iter().map(Arc::downgrade).collect();
        Some(Arc::new(complete))
    }

    /// Returns the blob with the hash `id`, if it is stored completely.
    #[must_use]
    pub fn find(&self, id: &BlobId) -> Option<Blob> {
        let state = self.state.locked();
        if let Some(stored) = state.known.get(id) {
            return match &stored.content {
                Content::Open(blob) => Some(blob.clone()),
                Content::Cached(cached) => cached.blob(),
            };
        }
        let jobs: Vec<Arc<Inputs>> = state.jobs.values().cloned().collect();
        let kept: Vec<Arc<KeptJob>> = state.kept.iter().filter_map(Weak::upgrade).collect();
        // The lookup may read the disk, so the lock is released first.
        drop(state);
        let kept = kept.iter().find_map(|files| files.find(id));
        kept.or_else(|| jobs.iter().find_map(|inputs| inputs.find(id)))
    }

    /// Returns the path of the file that contains an input of this node's user, and the input's
    /// offset in it. Returns `None` if the blob with the hash `id` is no such input.
    #[must_use]
    pub fn place(&self, id: &BlobId) -> Option<(PathBuf, u64)> {
        self.jobs().iter().find_map(|inputs| inputs.place(id))
    }

    /// Describes why an input of this node's user can no longer be read from its file. Returns
    /// `None` if the blob with the hash `id` is no such input. Reads the blob once.
    #[must_use]
    pub fn fault(&self, id: &BlobId) -> Option<String> {
        self.jobs().iter().find_map(|inputs| inputs.fault(id))
    }

    /// Stores a blob of this node's user. Otherwise works as [`Blobs::put_for`] does.
    ///
    /// # Errors
    /// Returns the system's error if a file cannot be written, usually since the disk is full.
    pub fn put(&self, bytes: &Bytes) -> io::Result<BlobRef> {
        self.put_for(None, bytes)
    }

    /// Stores a blob, and adds one to its reference count. The blob is kept until `forget` has been
    /// called as often as `put_for`. Its disk space counts against the share of the author `payer`.
    ///
    /// # Errors
    /// Returns the system's error if a file cannot be written, and [`io::ErrorKind::StorageFull`]
    /// if the author's share is used up.
    pub fn put_for(&self, payer: Option<AuthorId>, bytes: &Bytes) -> io::Result<BlobRef> {
        let name = BlobRef::of(bytes);
        if let Some(stored) = self.state.locked().known.get_mut(&name.id) {
            stored.uses += 1;
            return Ok(name);
        }
        let in_memory = bytes.len() <= IN_MEMORY_BYTES
            && self.state.locked().in_memory + bytes.len() <= ALL_IN_MEMORY_BYTES;
        let blob = if in_memory {
            Blob::Memory(bytes.clone())
        } else {
            let (file, offset) = self.reserve(payer, name.len)?;
            let written = file.write_all_at(bytes, offset);
            written.inspect_err(|_| self.release(&file, offset, name.len))?;
            Blob::File { file, offset, len: name.len }
        };
        self.add_use(name.id, Content::Open(blob));
        Ok(name)
    }

    /// Copies a blob into the store, and adds one to the blob's reference count. One piece at a
    /// time is in memory. The disk space counts against the share of the author `payer`.
    ///
    /// # Errors
    /// Returns the system's error if the blob cannot be read or written, and
    /// [`io::ErrorKind::StorageFull`] if the author's share is used up.
    pub fn put_copy(&self, payer: Option<AuthorId>, blob: &Blob) -> io::Result<BlobRef> {
        let mut writer = self.begin_write(payer, blob.len())?;
        let mut offsets = (0..blob.len()).step_by(PIECE);
        let written = offsets.try_for_each(|at| writer.write(&blob.read(at, PIECE)?));
        written.inspect_err(|_| self.abandon(&writer))?;
        Ok(self.finish(writer))
    }

    /// Reserves space for a blob of `len` bytes that arrives in parts. The space counts against the
    /// share of the author `payer`.
    ///
    /// # Errors
    /// Returns the system's error if no scratch file can be created, and
    /// [`io::ErrorKind::StorageFull`] if the author's share is used up.
    pub fn begin_write(&self, payer: Option<AuthorId>, len: u64) -> io::Result<BlobWriter> {
        let (file, offset) = self.reserve(payer, len)?;
        Ok(BlobWriter { file, offset, len, hasher: blake3::Hasher::new() })
    }

    /// Completes a blob that arrived in parts, and adds one to its reference count.
    pub fn finish(&self, writer: BlobWriter) -> BlobRef {
        let BlobWriter { file, offset, hasher, .. } = writer;
        let name = BlobRef { id: BlobId(*hasher.finalize().as_bytes()), len: hasher.count() };
        // The use is counted first. Otherwise, an equal blob could be forgotten in between.
        let blob = Blob::File { file: Arc::clone(&file), offset, len: name.len };
        if self.add_use(name.id, Content::Open(blob)) > 1 {
            self.release(&file, offset, name.len);
        }
        name
    }

    /// Releases the space reserved for a blob that will not be completed.
    pub fn abandon(&self, writer: &BlobWriter) {
        self.release(&writer.file, writer.offset, writer.len);
    }

    /// Creates an unnamed temporary file for `len` bytes. The space counts against the share of the
    /// author `payer`, until the file is dropped.
    ///
    /// # Errors
    /// Returns the system's error if the file cannot be created, and
    /// [`io::ErrorKind::StorageFull`] if the author's share is used up.
    pub fn scratch(&self, payer: Option<AuthorId>, len: u64) -> io::Result<Arc<File>> {
        let file = Arc::new(tempfile::tempfile_in(&self.dir)?);
        if payer.is_some() {
            self.cache.reserve(payer, len, &file)?;
        }
        Ok(file)
    }

    /// Serves the inputs of `job` to other nodes, until [`Blobs::stop_serving`] is called.
    pub fn serve(&self, job: JobId, inputs: Arc<Inputs>) {
        self.state.locked().jobs.insert(job, inputs);
    }

    /// Serves a file that has the blob `name`, until [`Blobs::forget`] is called for it.
    pub fn put_file(&self, name: BlobRef, file: File) {
        let blob = Blob::File { file: Arc::new(file), offset: 0, len: name.len };
        self.add_use(name.id, Content::Open(blob));
    }

    /// Stops serving the inputs of `job`.
    pub fn stop_serving(&self, job: &JobId) {
        self.state.locked().jobs.remove(job);
    }

    /// Subtracts one from a blob's reference count, and deletes the blob at zero. Each call undoes
    /// one call of [`Blobs::put`].
    pub fn forget(&self, id: &BlobId) {
        let mut state = self.state.locked();
        if let Some(stored) = state.known.get_mut(id) {
            stored.uses -= 1;
            if stored.uses == 0
                && let Some(StoredBlob { content: Content::Open(Blob::Memory(bytes)), .. }) =
                    state.known.remove(id)
            {
                state.in_memory -= bytes.len();
            }
        }
    }

    /// Returns the inputs of all jobs that are served.
    fn jobs(&self) -> Vec<Arc<Inputs>> {
        self.state.locked().jobs.values().cloned().collect()
    }

    /// Reserves `len` bytes for a blob in a temporary file. Returns the file and the blob's offset.
    fn reserve(&self, payer: Option<AuthorId>, len: u64) -> io::Result<(Arc<File>, u64)> {
        let mut segments = self.segments.locked();
        // A file is deleted once no blob in it is left.
        segments.retain(|_, (file, _)| file.strong_count() > 0);
        let full = payer.map_or(SEGMENT_BYTES, |_| segment_bytes(self.cache.max_bytes()));
        let current = segments.get(&payer).filter(|(_, end)| *end < full);
        let (file, offset) = match current.and_then(|(file, end)| Some((file.upgrade()?, *end))) {
            Some((file, end)) => {
                if payer.is_some() {
                    self.cache.reserve(payer, len, &file)?;
                }
                (file, end)
            }
            None => (self.scratch(payer, len)?, 0),
        };
        segments.insert(payer, (Arc::downgrade(&file), offset + len));
        Ok((file, offset))
    }

    /// Releases the space reserved for a blob in a temporary file. The next blob takes the space,
    /// unless another blob was reserved behind it.
    fn release(&self, file: &Arc<File>, offset: u64, len: u64) {
        let mut segments = self.segments.locked();
        let is_last = |(segment, end): &&mut (Weak<File>, u64)| {
            segment.as_ptr() == Arc::as_ptr(file) && *end == offset + len
        };
        if let Some((_, end)) = segments.values_mut().find(is_last) {
            *end = offset;
            // Truncation frees the disk space of the bytes already written.
            let _ = file.set_len(offset);
            self.cache.budget.give_back(len, file);
        }
    }

    /// Adds one to a blob's reference count, and returns the count. Keeps only a new `content`.
    pub(super) fn add_use(&self, id: BlobId, content: Content) -> u32 {
        let mut state = self.state.locked();
        let in_memory =
            if let Content::Open(Blob::Memory(bytes)) = &content { bytes.len() } else { 0 };
        let stored = state.known.entry(id).or_insert(StoredBlob { content, uses: 0 });
        stored.uses += 1;
        let uses = stored.uses;
        if uses == 1 {
            state.in_memory += in_memory;
        }
        uses
    }
}

impl Blobs {
    /// Returns the hashes of the user's files.
    pub fn hashes(&self) -> Hashes {
        Hashes::of(&self.dir)
    }

    /// True if this process has stored the blob itself, so that nobody else can have changed it.
    pub fn has_put(&self, id: &BlobId) -> bool {
        self.state.locked().known.contains_key(id)
    }

    /// Serves the blobs in the files of another person's job to other nodes, as long as `files`
    /// exists.
    pub fn serve_kept(&self, files: &Arc<KeptJob>) {
        let kept = &mut self.state.locked().kept;
        kept.retain(|other| other.strong_count() > 0);
        kept.push(Arc::downgrade(files));
    }
}
