//! Converts reports of the worker pool into events for the event loop. Outputs are hashed and
//! stored on the pool's own threads, so that the event loop handles only their names.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use bytes::Bytes;
use essaim_base::blob::Blob;
use essaim_base::locking::Locking;
use essaim_jobs::logs::Pieces;
use essaim_jobs::{
    AuthorId, BlobRef, ChunkIndex, Diagnostic, FailureKind, FailureNote, Leaf, bounds,
};
use essaim_store::{Blobs, NewOutput, NoRoom, is_full};
use essaim_worker::{Failure, ProgramError, ProgramId, Report};
use tokio::sync::{mpsc, watch};
use tracing::warn;

use super::input_watch::InputWatch;
use super::prefetch::{of_ticket, ticket};
use super::room::Room;
use crate::tuning::TUNING;

/// Maximum number of queued report batches from the worker pool. When the queue is full, the pool's
/// threads wait for the event loop.
const WAITING: usize = 4_096;

/// Advice for the owner of a machine whose disk is full.
const HINT: &str = "make room on its disk, or choose another with --home DIR";

/// Event from the worker pool, such as the start or the end of a chunk. Job numbers and chunks take
/// the place of the pool's tickets.
pub enum PoolEvent {
    /// The worker pool has compiled a program.
    Loaded { program: ProgramId },
    /// The worker pool cannot compile a program.
    Refused { program: ProgramId, error: ProgramError },
    /// The worker pool has started a chunk.
    Started { number: u32, chunk: ChunkIndex },
    /// A running chunk has written to its streams. `is_first` is as in [`Report::Log`].
    Logged { number: u32, chunk: ChunkIndex, pieces: Pieces, is_first: bool },
    /// A native chunk has saved its progress. The first `len` bytes of the file are its packed checkpoint, or
    /// its remains if it `has_failed`.
    Checkpoint {
        number: u32,
        chunk: ChunkIndex,
        has_failed: bool,
        file: Arc<std::fs::File>,
        len: u64,
    },
    /// All processes of a native chunk have slept for long, or one has woken up since.
    Asleep { number: u32, chunk: ChunkIndex, is_asleep: bool },
    /// The worker pool has finished chunks of one job.
    Finished { number: u32, finished: Finished },
    /// The cache has gained an output of a job, and the files in it.
    Gained { number: u32, blobs: Vec<BlobRef> },
    /// A chunk has met a limit of its job, and went on. Its result follows.
    MetLimit { number: u32, chunk: ChunkIndex },
    /// The worker pool has run a chunk, but its author's share of the disk has no space for the
    /// output.
    NoRoom { number: u32, chunk: ChunkIndex, error: NoRoom },
}

/// Reason why an output could not be stored.
enum Unstored {
    /// The author's share of the disk has no space. The chunk can run again later.
    NoRoom(NoRoom),
    /// The machine's disk cannot be written.
    Failed(FailureNote),
}

/// Results of finished chunks of one job, collected from a batch of worker reports.
#[derive(Default)]
pub struct Finished {
    pub results: Vec<(ChunkIndex, Leaf)>,
    pub cpu_micros: u64,
    pub wall_micros: u64,
}

/// Progress of each running chunk in percent, as reported by its program. The key is the chunk's
/// ticket in the worker pool. There is at most one entry per thread of the pool.
#[derive(Clone, Default)]
pub struct ProgressGauges(Arc<Mutex<BTreeMap<u64, u8>>>);

impl ProgressGauges {
    /// Returns the progress of each running chunk of one job, in percent.
    pub fn of(&self, number: u32) -> Vec<u8> {
        let tickets = ticket(number, ChunkIndex(0))..=ticket(number, ChunkIndex(u32::MAX));
        self.lock().range(tickets).map(|(_, percent)| *percent).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, u8>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Authors of the jobs in the worker pool, indexed by the job's number there. The outputs of a job
/// use its author's share of the disk. The jobs of this node's user have no such author.
#[derive(Clone, Default)]
pub struct QuotaOwners(Arc<Mutex<BTreeMap<u32, QuotaOwner>>>);

/// Author of a job, and the length from which the cache keeps an output of it, in bytes.
type QuotaOwner = (Option<AuthorId>, u64);

impl QuotaOwners {
    pub fn add(&self, number: u32, payer: Option<AuthorId>, near_bytes: u64) {
        self.0.locked().insert(number, (payer, near_bytes));
    }

    pub fn remove(&self, number: u32) {
        self.0.locked().remove(&number);
    }

    fn of(&self, ticket: u64) -> QuotaOwner {
        self.0.locked().get(&of_ticket(ticket).0).copied().unwrap_or((None, bounds::HEAVY_BYTES))
    }
}

/// Receiver of the worker pool's reports.
pub struct Reporter {
    blobs: Arc<Blobs>,
    room: Option<Room>,
    quota_owners: QuotaOwners,
    /// Files of this node's user that running chunks read.
    pub input_watch: InputWatch,
    /// Outputs that have been received only in part so far. If an output could not be stored, its
    /// entry is the error. The key is the chunk's ticket in the worker pool. There is at most one
    /// entry per process.
    ///
    /// All threads of the pool need the lock, so no thread may write to the disk while holding it.
    coming: Mutex<BTreeMap<u64, Result<NewOutput, Unstored>>>,
    gauges: ProgressGauges,
    /// Current error message if outputs cannot be written to disk.
    trouble: watch::Sender<Option<Diagnostic>>,
    sender: mpsc::Sender<Vec<PoolEvent>>,
}

impl Reporter {
    /// Creates a receiver for the worker pool's reports. Also returns the channels for its events
    /// and for disk errors. The reporter keeps `gauges` up to date, and stores the outputs of a job
    /// at the expense of its author in `payers`.
    pub fn new(
        blobs: Arc<Blobs>,
        quota_owners: QuotaOwners,
        gauges: ProgressGauges,
    ) -> (Reporter, mpsc::Receiver<Vec<PoolEvent>>, watch::Receiver<Option<Diagnostic>>) {
        let (sender, receiver) = mpsc::channel(WAITING);
        let (trouble, watching) = watch::channel(None);
        let coming = Mutex::default();
        let input_watch = InputWatch::default();
        let room = Room::of(blobs.cache());
        (
            Reporter { blobs, room, quota_owners, input_watch, coming, gauges, trouble, sender },
            receiver,
            watching,
        )
    }

    /// Handles a batch of reports from the worker pool. Blocks the pool's thread while the queue of
    /// events is full.
    pub fn take(&self, reports: Vec<Report>) {
        let done = self.convert(reports);
        // The pool answers some requests on the event loop's own thread, which must not block.
        if tokio::runtime::Handle::try_current().is_ok() {
            let _ = self.sender.try_send(done);
        } else {
            let _ = self.sender.blocking_send(done);
        }
    }

    /// Handles a batch of reports as [`Reporter::take`] does, but blocks no thread of the runtime.
    pub async fn take_later(self: Arc<Reporter>, reports: Vec<Report>) {
        let sender = self.sender.clone();
        if let Ok(done) = tokio::task::spawn_blocking(move || self.convert(reports)).await {
            // The event loop may have ended.
            let _ = sender.send(done).await;
        }
    }

    /// Stores the outputs in a batch of reports, and returns the events for the event loop.
    fn convert(&self, reports: Vec<Report>) -> Vec<PoolEvent> {
        let mut done = Vec::new();
        let mut finished = BTreeMap::<u32, Finished>::new();
        let mut finish = |ticket, mut leaf, cpu, wall| {
            let (number, chunk) = of_ticket(ticket);
            let finished = finished.entry(number).or_default();
            if let Some(note) = self.input_watch.failure((number, Some(chunk)), &self.blobs) {
                self.void(&mut leaf, note);
            }
            self.input_watch.end_chunk(number, chunk);
            finished.results.push((chunk, leaf));
            finished.cpu_micros += cpu;
            finished.wall_micros += wall;
        };
        for report in reports {
            match report {
                Report::Loaded { program } => done.push(PoolEvent::Loaded { program }),
                Report::Refused { program, error } => {
                    done.push(PoolEvent::Refused { program, error });
                }
                Report::Started { ticket } => {
                    self.room.iter().for_each(Room::make);
                    let (number, chunk) = of_ticket(ticket);
                    done.push(PoolEvent::Started { number, chunk });
                }
                Report::Progress { ticket, percent } => {
                    self.gauges.lock().insert(ticket, percent.min(100));
                }
                Report::Log { ticket, pieces, is_first } => {
                    let (number, chunk) = of_ticket(ticket);
                    done.push(PoolEvent::Logged { number, chunk, pieces, is_first });
                }
                Report::Checkpoint { ticket, has_failed, len, file } => {
                    let (number, chunk) = of_ticket(ticket);
                    done.extend(file.into_file().map(|file| PoolEvent::Checkpoint {
                        number,
                        chunk,
                        has_failed,
                        file,
                        len,
                    }));
                }
                Report::Asleep { ticket, is_asleep } => {
                    let (number, chunk) = of_ticket(ticket);
                    done.push(PoolEvent::Asleep { number, chunk, is_asleep });
                }
                // Only sandbox processes ask, and their supervisor answers.
                Report::Needs { .. } => {}
                Report::Part { ticket, at, bytes } => {
                    let coming = self.add(ticket, at, &Blob::Memory(bytes));
                    self.coming().insert(ticket, coming);
                }
                Report::File { ticket, at, len, file } => {
                    let file =
                        file.into_file().ok_or_else(|| unstored(&io::ErrorKind::NotFound.into()));
                    let coming = file.and_then(|file| {
                        self.add(ticket, at, &Blob::File { file, offset: 0, len })
                    });
                    self.coming().insert(ticket, coming);
                }
                Report::Finished {
                    ticket, at, output, cpu_micros, wall_micros, met_limit, ..
                } => {
                    self.gauges.lock().remove(&ticket);
                    let (number, chunk) = of_ticket(ticket);
                    if met_limit {
                        done.push(PoolEvent::MetLimit { number, chunk });
                    }
                    let leaf = match self.keep(ticket, at, &output) {
                        Ok((leaf, blobs)) => {
                            done.extend(
                                (!blobs.is_empty()).then_some(PoolEvent::Gained { number, blobs }),
                            );
                            leaf
                        }
                        Err(Unstored::Failed(note)) => Leaf::Failed(note),
                        Err(Unstored::NoRoom(error)) => {
                            let error = NoRoom { bytes: at + output.len() as u64, ..error };
                            done.push(PoolEvent::NoRoom { number, chunk, error });
                            continue;
                        }
                    };
                    finish(ticket, leaf, cpu_micros, wall_micros);
                }
                Report::Failed { ticket, failure, cpu_micros, wall_micros } => {
                    self.gauges.lock().remove(&ticket);
                    let _void = self.coming().remove(&ticket);
                    // A stopped chunk needs no result.
                    if let Failure::Stopped = failure {
                        let (number, chunk) = of_ticket(ticket);
                        self.input_watch.end_chunk(number, chunk);
                        continue;
                    }
                    finish(ticket, Leaf::Failed(failure.note()), cpu_micros, wall_micros);
                }
            }
        }
        for (number, mut finished) in finished {
            if let Some(note) = self.input_watch.failure((number, None), &self.blobs) {
                finished.results.iter_mut().for_each(|(_, leaf)| self.void(leaf, note.clone()));
            }
            done.push(PoolEvent::Finished { number, finished });
        }
        done
    }

    /// Replaces a result by a failure.
    fn void(&self, leaf: &mut Leaf, note: FailureNote) {
        if let Leaf::Blob(name) = std::mem::replace(leaf, Leaf::Failed(note)) {
            self.blobs.forget(&name.id);
        }
    }

    /// Converts the output of a chunk into a result that can be sent to peers. `last` is the part of it
    /// from offset `at` on. A large output is stored, and the result only names the blob. Also returns
    /// the blobs that the cache has gained.
    fn keep(&self, ticket: u64, at: u64, last: &Bytes) -> Result<(Leaf, Vec<BlobRef>), Unstored> {
        let (payer, near_bytes) = self.quota_owners.of(ticket);
        if at > 0 || last.len() as u64 >= near_bytes {
            let stored = self.add(ticket, at, &Blob::Memory(last.clone()))?.finish();
            return stored
                .map(|(name, gained)| (Leaf::Blob(name), gained))
                .map_err(|error| unstored(&error));
        }
        let _void = self.coming().remove(&ticket);
        if last.len() <= bounds::INLINE_OUTPUT {
            return Ok((Leaf::Inline(last.clone()), Vec::new()));
        }
        let name = self.write_with_retries(|| self.blobs.put_for(payer, last))?;
        Ok((Leaf::Blob(name), Vec::new()))
    }

    /// Returns the output of a chunk so far, with one more part that begins at offset `at`.
    fn add(&self, ticket: u64, at: u64, part: &Blob) -> Result<NewOutput, Unstored> {
        let before = self.coming().remove(&ticket);
        let mut output = match before {
            _ if at == 0 => {
                let (payer, near_bytes) = self.quota_owners.of(ticket);
                NewOutput::new(Arc::clone(&self.blobs), payer, near_bytes)
            }
            Some(before) => before?,
            None => return Err(unstored(&io::Error::other("its beginning is missing"))),
        };
        self.write_with_retries(|| output.add(part)).map(|()| output)
    }

    /// Writes to disk, and retries for a few seconds while the disk is full. Without the pause, a node
    /// with a full disk would fail one chunk after the other; with it, other members take over the
    /// chunks that the node holds. If only the author's share is used up, returns at once, because
    /// other authors need the thread.
    fn write_with_retries<T>(
        &self,
        mut write: impl FnMut() -> io::Result<T>,
    ) -> Result<T, Unstored> {
        let began = Instant::now();
        loop {
            let error = match write() {
                Ok(done) => {
                    self.trouble.send_if_modified(|trouble| trouble.take().is_some());
                    return Ok(done);
                }
                Err(error) => error,
            };
            if NoRoom::of(&error).is_some() {
                return Err(unstored(&error));
            }
            let trouble = Diagnostic::new(format!("cannot keep an output: {error}"), HINT);
            self.trouble.send_replace(Some(trouble));
            let is_overdue = began.elapsed() >= TUNING.disk_patience;
            if !is_full(&error) || is_overdue || self.sender.is_closed() {
                return Err(unstored(&error));
            }
            warn!(%error, "no disk space for an output");
            std::thread::sleep(TUNING.disk_pause);
        }
    }

    fn coming(&self) -> MutexGuard<'_, BTreeMap<u64, Result<NewOutput, Unstored>>> {
        self.coming.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the reason why an output was not stored after an error.
fn unstored(error: &io::Error) -> Unstored {
    let message = format!("the machine cannot keep the output: {error}");
    let kind = if is_full(error) { FailureKind::DiskFull } else { FailureKind::Worker };
    let failed = || Unstored::Failed(FailureNote::new(kind, message, HINT));
    NoRoom::of(error).map_or_else(failed, Unstored::NoRoom)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use essaim_store::BlobCache;

    use super::*;
    use crate::running::prefetch::ticket;

    #[test]
    fn a_full_share_of_the_disk_holds_up_no_thread_of_the_pool() {
        let dir = tempfile::tempdir().unwrap();
        let cache = BlobCache::new(&dir.path().join("blobs"), 1 << 20).unwrap();
        let blobs = Arc::new(Blobs::new(dir.path().to_owned(), cache));
        let quota_owners = QuotaOwners::default();
        quota_owners.add(1, Some(AuthorId([1; 32])), bounds::HEAVY_BYTES);
        quota_owners.add(2, Some(AuthorId([2; 32])), bounds::HEAVY_BYTES);
        let (reporter, mut events, trouble) =
            Reporter::new(blobs, quota_owners, ProgressGauges::default());
        let finished = |number, chunk, at, bytes| Report::Finished {
            ticket: ticket(number, ChunkIndex(chunk)),
            at,
            output: vec![1_u8; bytes].into(),
            cpu_micros: 1,
            wall_micros: 1,
            fuel: None,
            met_limit: false,
        };
        let ticket = ticket(1, ChunkIndex(1));
        let len = 2 << 20;
        let part = Report::Part { ticket, at: 0, bytes: vec![1_u8; 1 << 20].into() };
        // Waiting for space would make the other author wait, too.
        reporter.take(vec![
            finished(1, 0, 0, 2 << 20),
            part,
            finished(1, 1, 1 << 20, 1 << 20),
            finished(2, 0, 0, 64 << 10),
        ]);
        let mut unstored = Vec::new();
        let mut stored = Vec::new();
        for event in events.try_recv().unwrap() {
            match event {
                PoolEvent::NoRoom { number, chunk, error } => {
                    unstored.push((number, chunk.0, error.bytes));
                }
                PoolEvent::Finished { number, finished } => stored.push((number, finished.results)),
                _ => panic!("another event"),
            }
        }
        assert_eq!(unstored, [(1, 0, len), (1, 1, len)]);
        assert!(
            matches!(&stored[..], [(2, results)] if matches!(results[..], [(_, Leaf::Blob(_))]))
        );
        assert_eq!(*trouble.borrow(), None, "the machine's disk has space");
    }
}
