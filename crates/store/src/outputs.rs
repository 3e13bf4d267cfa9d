//! Outputs of a job, collected by the job's author. They are appended to one file in order of
//! arrival, and counted once they would survive a crash. Each output costs a few bytes of memory.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use essaim_base::blob::{Blob, HEAVY_BYTES};
use essaim_base::locking::Locking;
use essaim_base::private_files;
use essaim_jobs::{BlobRef, IntervalSet, JobId, NodeId};
use essaim_os::file::{AtOffset, allow_holes};

use super::arriving::Arriving;
use super::layout::OUTPUTS;
use super::output_index::{IndexPart, Output, OutputEntry, OutputIndex, OutputState, Workers};
use super::rows::{Batch, BatchDigest, Placed};
use super::sealed_output::is_seeded;
use super::{PartialBlob, Runs, SealedOutput, Store, StoreError, result_cache};

/// Description of a chunk whose output is final.
#[derive(Clone, Copy, Debug)]
pub struct SealedChunk<'a> {
    /// Index of the chunk.
    pub chunk: u32,
    /// Worker that ran the chunk. `None` if the output came from an earlier job.
    pub worker: Option<&'a NodeId>,
    /// True if the chunk failed and will not run again.
    pub failed: bool,
    /// Approximate processor time of the chunk in microseconds; 0 if unknown.
    pub cpu_micros: u32,
}

/// Result of storing a group of outputs. Contains the chunk and worker of each output, and an error
/// unless all are durable.
pub type WriteResult = (Vec<(u32, NodeId)>, Result<(), StoreError>);

/// A file to which outputs are written. Tests replace it to simulate loss of power.
pub(super) trait Disk: std::fmt::Debug + Send + Sync {
    fn write(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Waits until everything written to the file is safely on disk.
    fn sync(&self) -> io::Result<()>;
}

impl Disk for Arc<File> {
    fn write(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.write_all_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }
}

/// Collected outputs of one job, indexed by chunk number.
#[derive(Debug)]
pub struct Outputs {
    /// Parent folder of all job folders. Error messages name it if the disk is full.
    dir: PathBuf,
    /// Output file of the job, for reading.
    file: Arc<File>,
    /// Output file of the job, for writing.
    disk: Box<dyn Disk>,
    /// Database of the home; `None` if another process holds it, and stores the outputs.
    store: Option<Arc<Store>>,
    job: JobId,
    /// True if later jobs may reuse the outputs.
    cacheable: bool,
    runs: Runs,
    /// Heavy outputs that are on their way. Whoever locks both takes this before the index.
    arriving: Mutex<Arriving>,
    index: Mutex<OutputIndex>,
    changed: Condvar,
}

impl Outputs {
    /// Opens the stored outputs of `job`. The job has `chunks` chunks. Durable outputs count as
    /// sealed.
    ///
    /// # Errors
    /// Returns an error if the database or the file cannot be used.
    pub(super) fn open(
        dir: &Path,
        store: Arc<Store>,
        job: JobId,
        chunks: u32,
    ) -> Result<Outputs, StoreError> {
        let file = private_files::options().create(true).truncate(false).open(dir.join(OUTPUTS))?;
        allow_holes(&file);
        let file = Arc::new(file);
        let outputs = Outputs::on(dir, Box::new(Arc::clone(&file)), file, store, job, chunks)?;
        Ok(Outputs { runs: Runs::open(dir), ..outputs })
    }

    /// Works as [`Outputs::open`] does, with an open file, and without the facts about runs. New outputs
    /// are written to `disk`.
    pub(super) fn on(
        dir: &Path,
        disk: Box<dyn Disk>,
        file: Arc<File>,
        store: Arc<Store>,
        job: JobId,
        chunks: u32,
    ) -> Result<Outputs, StoreError> {
        let mut arriving = Arriving::read(dir)?;
        let outputs = Outputs::indexed(file, store, job, chunks, |stored| arriving.avoid(stored))?;
        let mut index = outputs.index.locked();
        index.end = index.end.max(arriving.end());
        // Bytes beyond the end are the remains of an unfinished write.
        outputs.file.set_len(index.end.min(outputs.file.metadata()?.len()))?;
        drop(index);
        Ok(Outputs {
            disk,
            arriving: Mutex::new(arriving),
            dir: dir.parent().unwrap_or(dir).to_owned(),
            ..outputs
        })
    }

    /// Returns the offset of `len` bytes of the file that nothing else uses. Heavy ones begin at a round offset:
    /// there, writes cost less than half as much, and some disks can share the bytes with a copy.
    fn reserve(&self, len: u64) -> u64 {
        let mut index = self.index.locked();
        let unit = if len < HEAVY_BYTES { 1 } else { essaim_base::blob::PIECE as u64 };
        index.end = index.end.next_multiple_of(unit) + len;
        index.end - len
    }

    /// Opens the outputs that `job` has at this moment, only for reading. The file is not changed,
    /// so the node may be adding outputs to it.
    ///
    /// # Errors
    /// Returns an error if the database or the file cannot be read.
    pub(super) fn read(
        dir: &Path,
        store: Arc<Store>,
        job: JobId,
        chunks: u32,
    ) -> Result<Outputs, StoreError> {
        let file = Arc::new(File::open(dir.join(OUTPUTS))?);
        let outputs = Outputs::indexed(file, store, job, chunks, |_| Ok(()))?;
        outputs.close();
        Ok(Outputs { runs: Runs::open(dir), ..outputs })
    }

    /// Reads the index of a job's outputs from the database. `on_batch` gets the range of each batch in the file.
    fn indexed(
        file: Arc<File>,
        store: Arc<Store>,
        job: JobId,
        chunks: u32,
        mut on_batch: impl FnMut(Range<u64>) -> io::Result<()>,
    ) -> Result<Outputs, StoreError> {
        let mut entries = vec![OutputEntry::default(); chunks as usize];
        let mut end = 0;
        let mut failed = None;
        let mut workers = Workers::default();
        let next = store.outputs(job, |batch, sum| {
            let from_cache = sum.is_some_and(|sum| sum.from_cache);
            for (at, Placed { chunk, offset, len, worker }) in (0..).zip(batch.placed()) {
                let Some(entry) = entries.get_mut(chunk as usize) else { continue };
                let Some(worker) = batch.workers.get(worker as usize) else { continue };
                let worker = workers.number(*worker);
                let failed = batch.failed.binary_search(&at).is_ok();
                *entry = OutputEntry {
                    offset,
                    len,
                    worker,
                    cpu_micros: 0,
                    state: OutputState::Sealed,
                    from_cache,
                    failed,
                };
            }
            end = end.max(batch.end());
            failed = on_batch(batch.offset..batch.end()).err().or(failed.take());
        })?;
        failed.map_or(Ok(()), Err)?;
        if file.metadata()?.len() < end {
            let reason = format!("the file with the outputs of job {} is too short", job.short());
            return Err(redb::StorageError::Corrupted(reason).into());
        }
        let mut index = OutputIndex { entries, workers, end, next, ..OutputIndex::default() };
        index.order = index.all_sealed().map(|(chunk, _)| chunk).collect();
        let cacheable = store.cache_key(job)?.is_some();
        Ok(Outputs { store: Some(store), cacheable, ..Outputs::of(file, job, index) })
    }

    fn of(file: Arc<File>, job: JobId, index: OutputIndex) -> Outputs {
        Outputs {
            dir: PathBuf::new(),
            disk: Box::new(Arc::clone(&file)),
            file,
            store: None,
            job,
            cacheable: false,
            runs: Runs::default(),
            arriving: Mutex::default(),
            index: Mutex::new(index),
            changed: Condvar::new(),
        }
    }

    /// Returns the facts about the runs that gave the outputs.
    #[must_use]
    pub fn runs(&self) -> &Runs {
        &self.runs
    }

    /// Returns the chunks whose outputs are final (sealed).
    #[must_use]
    pub fn sealed(&self) -> IntervalSet {
        self.index.locked().all_sealed().map(|(chunk, _)| chunk).collect()
    }

    /// Returns the indices of the chunks that failed and will not run again.
    #[must_use]
    pub fn given_up(&self) -> IntervalSet {
        let index = self.index.locked();
        index.all_sealed().filter(|(_, entry)| entry.failed).map(|(chunk, _)| chunk).collect()
    }

    /// Returns the number of final (sealed) outputs per worker. Outputs from the result cache and
    /// failures do not count.
    #[must_use]
    pub fn counts_by_worker(&self) -> BTreeMap<NodeId, u32> {
        let index = self.index.locked();
        let mut by = BTreeMap::new();
        for (_, entry) in index.all_sealed().filter(|(_, entry)| !entry.from_cache && !entry.failed)
        {
            *by.entry(index.workers.all[entry.worker as usize]).or_default() += 1;
        }
        by
    }

    /// Calls `each` for the chunks whose outputs became final after the first `skipped` ones, in
    /// this order. The outputs are locked meanwhile, so `each` must be quick.
    pub fn for_each_after(&self, skipped: usize, mut each: impl FnMut(SealedChunk<'_>)) {
        let index = self.index.locked();
        for &chunk in index.order.get(skipped..).unwrap_or_default() {
            let OutputEntry { worker, cpu_micros, from_cache, failed, .. } =
                index.entries[chunk as usize];
            let worker = if from_cache { None } else { index.workers.all.get(worker as usize) };
            each(SealedChunk { chunk, worker, failed, cpu_micros });
        }
    }

    /// Returns the output of `chunk`, if the output is final (sealed).
    #[must_use]
    pub fn get(&self, chunk: u32) -> Option<SealedOutput> {
        self.found(&self.index.locked(), chunk)
    }

    fn found(&self, index: &OutputIndex, chunk: u32) -> Option<SealedOutput> {
        let entry = index.sealed(chunk)?;
        let micros = Some(entry.cpu_micros).filter(|micros| *micros > 0);
        Some(SealedOutput {
            bytes: Blob::File {
                file: Arc::clone(&self.file),
                offset: entry.offset,
                len: entry.len,
            },
            worker: index.workers.all[entry.worker as usize],
            failed: entry.failed,
            cpu: micros.map(|micros| Duration::from_micros(micros.into())),
        })
    }

    /// Stores final outputs that the author has already collected on another node. They count once
    /// the job is opened again. Blocks.
    ///
    /// # Errors
    /// Returns an error if the disk is full, or if the database cannot be used.
    pub fn take(&self, outputs: &[Output]) -> Result<(), StoreError> {
        let chunks = self.index.locked().entries.len();
        if let Some(Output { chunk, .. }) =
            outputs.iter().find(|output| output.chunk as usize >= chunks)
        {
            return Err(io::Error::other(format!("there is no chunk {chunk}")).into());
        }
        self.write(outputs.iter().collect())
    }

    /// Queues an output to be written to disk. Returns at once; the thread in [`Outputs::keep`]
    /// reports the result.
    pub fn put(&self, output: Output) {
        self.index.locked().waiting.push(output);
        self.changed.notify_all();
    }

    /// Converts an I/O error to a [`StoreError`]. If the disk is full, the result names the folder.
    /// The error concerns a file beside the output file.
    #[must_use]
    pub fn refused(&self, error: io::Error) -> StoreError {
        StoreError::Io(error).at(&self.dir)
    }

    /// Writes queued outputs to disk, many at a time. Ends when the outputs are closed. Calls
    /// `done` with each result. Blocks, so it needs a thread of its own.
    pub fn keep(&self, mut done: impl FnMut(WriteResult)) {
        loop {
            let mut index = self.wait_while(|index| index.waiting.is_empty());
            if index.waiting.is_empty() {
                return;
            }
            let mut outputs = std::mem::take(&mut index.waiting);
            // A sealed output is never replaced.
            outputs
                .retain(|output| index.entries[output.chunk as usize].state != OutputState::Sealed);
            drop(index);
            if outputs.is_empty() {
                continue;
            }
            let mut outcome = self.write(outputs.iter().collect());
            // A sync that has failed may have lost bytes, which only a copy writes again.
            let are_copied = outputs.iter().all(|output| self.place_of(output).is_none());
            if matches!(&outcome, Err(error) if error.is_full())
                && are_copied
                && self.clear_result_cache()
            {
                outcome = self.write(outputs.iter().collect());
            }
            let outcome = outcome.map_err(|error| error.at(&self.dir));
            let names = outputs.into_iter().map(|output| (output.chunk, output.worker)).collect();
            done((names, outcome));
        }
    }

    /// Empties the result cache to free disk space. Returns true if anything was removed.
    fn clear_result_cache(&self) -> bool {
        let stored = self.store.as_ref().zip(self.dir.parent());
        stored.is_some_and(|(store, home)| result_cache::forget_all(store, home).unwrap_or(false))
    }

    /// Returns the offset of an output that has arrived in the file itself.
    fn place_of(&self, output: &Output) -> Option<u64> {
        let Blob::File { file, offset, .. } = &output.bytes else { return None };
        Arc::ptr_eq(file, &self.file).then_some(*offset)
    }

    /// Stores outputs. Each that is in the file already is a batch of its own, and the others are appended.
    fn write(&self, mut outputs: Vec<&Output>) -> Result<(), StoreError> {
        for output in outputs.extract_if(.., |output| self.place_of(output).is_some()) {
            let offset = self.place_of(output).unwrap_or_default();
            let known = self.arriving.locked().at(offset);
            let hash = known.map_or_else(|| output.bytes.name().map(|name| name.id), Ok)?;
            self.record(offset, &[output], hash.0)?;
        }
        if outputs.is_empty() {
            return Ok(());
        }
        let len = outputs.iter().map(|output| output.bytes.len()).sum();
        let offset = self.reserve(len);
        let written = self.copy(offset, &outputs).map_err(StoreError::from);
        written.and_then(|hash| self.record(offset, &outputs, hash)).inspect_err(|_| {
            let mut index = self.index.locked();
            index.end -= if index.end == offset + len { len } else { 0 };
        })
    }

    /// Writes outputs to the file, from the offset `at` on. Returns their hash, if they are cacheable.
    fn copy(&self, mut at: u64, outputs: &[&Output]) -> io::Result<[u8; 32]> {
        let mut hasher = blake3::Hasher::new();
        let mut piece = Vec::new();
        for output in outputs {
            let len = output.bytes.len();
            if piece.len() as u64 + len > PIECE as u64 {
                self.append(&piece, &mut at, &mut hasher)?;
                piece.clear();
            }
            if len > PIECE as u64 {
                for from in (0..len).step_by(PIECE) {
                    self.append(&output.bytes.read(from, PIECE)?, &mut at, &mut hasher)?;
                }
            } else {
                piece.extend_from_slice(&output.bytes.read(0, PIECE)?);
            }
        }
        self.append(&piece, &mut at, &mut hasher)?;
        Ok(*hasher.finalize().as_bytes())
    }

    /// Makes outputs durable that follow each other in the file, from `offset` on, and have this hash.
    fn record(&self, offset: u64, outputs: &[&Output], hash: [u8; 32]) -> Result<(), StoreError> {
        let store = self.store.as_ref().ok_or(io::Error::from(io::ErrorKind::Unsupported))?;
        let mut batch =
            Batch { offset, outputs: Vec::with_capacity(outputs.len()), ..Batch::default() };
        let mut workers = Workers::default();
        let mut excluded = Vec::new();
        for output in outputs {
            if output.failed {
                batch.failed.push(batch.outputs.len() as u32);
            }
            if !self.cacheable || output.failed || !output.cacheable || is_seeded(&output.bytes) {
                excluded.push(batch.outputs.len() as u32);
            }
            let len = output.bytes.len();
            batch.outputs.push((output.chunk, len, workers.number(output.worker)));
        }
        batch.workers = workers.all;
        self.disk.sync()?;
        self.runs.save(outputs)?;
        let is_of_use = excluded.len() < outputs.len();
        let sum = is_of_use.then_some(BatchDigest { hash, excluded, from_cache: false });
        let number = self.index.locked().next;
        store.put_outputs(self.job, number, &batch, sum.as_ref())?;
        let mut index = self.index.locked();
        for (output, Placed { chunk, offset, len, .. }) in outputs.iter().zip(batch.placed()) {
            let worker = index.workers.number(output.worker);
            let entry = &mut index.entries[chunk as usize];
            if entry.state != OutputState::Sealed {
                let Output { failed, cpu_micros, .. } = **output;
                *entry = OutputEntry {
                    offset,
                    len,
                    worker,
                    cpu_micros,
                    state: OutputState::Safe,
                    from_cache: false,
                    failed,
                };
            }
        }
        index.next = number + 1;
        Ok(())
    }

    fn append(&self, bytes: &[u8], at: &mut u64, hasher: &mut blake3::Hasher) -> io::Result<()> {
        self.disk.write(bytes, *at)?;
        *at += bytes.len() as u64;
        if self.cacheable {
            hasher.update(bytes);
        }
        Ok(())
    }

    /// Marks the output of `chunk` as final (sealed). The output then counts as part of the job's
    /// result.
    pub fn seal(&self, chunk: u32) {
        self.index.locked().seal(chunk);
        self.changed.notify_all();
    }

    /// Ends the collection of a job's outputs. No further output is stored or becomes final, and
    /// waiting readers are woken.
    pub fn close(&self) {
        self.index.locked().closed = true;
        self.changed.notify_all();
    }

    /// True if no further output becomes final.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.index.locked().closed
    }

    /// Allows the job to end without the outputs of some chunks. Chunks missing at the close will
    /// never have outputs, and the others count without them.
    pub fn skip_missing(&self) {
        self.index.locked().skip_missing = true;
    }

    /// True if the job may end without the outputs of some chunks. See [`Outputs::skip_missing`].
    #[must_use]
    pub fn skips_missing(&self) -> bool {
        self.index.locked().skip_missing
    }

    /// Waits until the output of `chunk` is final (sealed), and returns the output. Returns none if
    /// the output will never be sealed. Blocks.
    #[must_use]
    pub fn wait(&self, chunk: u32) -> Option<SealedOutput> {
        let is_awaited = |entry: &OutputEntry| entry.state != OutputState::Sealed;
        let index =
            self.wait_while(|index| index.entries.get(chunk as usize).is_some_and(is_awaited));
        self.found(&index, chunk)
    }

    /// Waits for the `nth` output to become final, counted from 0. Returns none if there will be no
    /// such output. Outputs sealed before a restart come first, by chunk. Blocks.
    #[must_use]
    pub fn wait_nth(&self, nth: usize) -> Option<(u32, SealedOutput)> {
        let index = self.wait_while(|index| index.order.len() <= nth);
        let chunk = *index.order.get(nth)?;
        Some((chunk, self.found(&index, chunk)?))
    }

    /// Locks the index once `lacks` is false of it, or once the outputs are closed.
    fn wait_while(&self, lacks: impl Fn(&OutputIndex) -> bool) -> MutexGuard<'_, OutputIndex> {
        let mut index = self.index.locked();
        while lacks(&index) && !index.closed {
            index = self.changed.wait(index).unwrap_or_else(PoisonError::into_inner);
        }
        index
    }

    /// True if at least `nth + 1` outputs are final (sealed). [`Outputs::wait_nth`] then returns at
    /// once.
    #[must_use]
    pub fn has_nth(&self, nth: usize) -> bool {
        self.index.locked().order.len() > nth
    }
}

impl Outputs {
    /// Returns the outputs in the folder `dir`, of which none is known before
    /// [`Outputs::add_part`].
    pub fn mirror(dir: &Path, file: File, job: JobId, chunks: u32) -> Outputs {
        let entries = vec![OutputEntry::default(); chunks as usize];
        let index = OutputIndex { entries, ..OutputIndex::default() };
        Outputs { runs: Runs::open(dir), ..Outputs::of(Arc::new(file), job, index) }
    }

    /// Returns the pieces of a heavy output that have arrived, also in an earlier process, and its bytes once
    /// all have. Blocks. Fails with [`io::ErrorKind::FileTooLarge`] if too many outputs have never arrived.
    pub fn arriving(&self, name: BlobRef) -> io::Result<(Arc<PartialBlob>, Blob)> {
        let (pieces, offset) = self.arriving.locked().open(name, || self.reserve(name.len))?;
        pieces.verify();
        Ok((pieces, Blob::File { file: Arc::clone(&self.file), offset, len: name.len }))
    }

    /// Forgets the pieces of a heavy output that is stored or needless. Blocks.
    pub fn discard(&self, name: BlobRef) {
        self.arriving.locked().discard(name);
    }

    /// Returns the bytes that have arrived of the heavy outputs on their way, and their total length.
    pub fn arrived(&self) -> (u64, u64) {
        self.arriving.locked().arrived()
    }

    /// Returns the outputs that became final after the first `skipped` ones.
    pub fn part_after(&self, skipped: usize) -> IndexPart {
        self.index.locked().part_after(skipped)
    }

    /// Adds outputs that another process has stored and sealed.
    pub fn add_part(&self, part: IndexPart) {
        self.index.locked().add_part(part);
        self.changed.notify_all();
    }
}

/// Maximum number of bytes per write to the output file. Short outputs are written together, long
/// outputs in parts.
pub(super) const PIECE: usize = 1 << 20;
