//! Converts reports of the worker pool into events for the event loop. Outputs are hashed and
//! stored on the pool's own threads, so that the event loop handles only their names.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use essaim_jobs::{AuthorId, ChunkIndex, Diagnostic, FailureKind, FailureNote, Leaf, bounds};
use essaim_store::{BlobWriter, Blobs, NoRoom, is_full};
use essaim_worker::{Failure, ProgramError, ProgramId, Report};
use tokio::sync::{mpsc, watch};
use tracing::{debug, warn};

use super::prefetch::{of_ticket, ticket};
use crate::tuning::TUNING;

/// Maximum number of queued report batches from the worker pool. When the queue is full, the pool's
/// threads wait for the event loop.
const WAITING: usize = 4_096;

/// Maximum number of attempts to store an output while the disk is full.
const ROOM_TRIES: u32 = 60;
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
    /// The worker pool has finished chunks of one job.
    Finished { number: u32, finished: Finished },
    /// A program has printed nothing on a chunk, but wrote files, which are lost.
    LostFiles { number: u32 },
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
/// use its author's share of the disk. The jobs of this node's user have no entry.
#[derive(Clone, Default)]
pub struct Payers(Arc<Mutex<BTreeMap<u32, AuthorId>>>);

impl Payers {
    /// Adds a job, or removes it if `payer` is `None`.
    pub fn set(&self, number: u32, payer: Option<AuthorId>) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match payer {
            Some(payer) => all.insert(number, payer),
            None => all.remove(&number),
        };
    }

    fn of(&self, ticket: u64) -> Option<AuthorId> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(&of_ticket(ticket).0).copied()
    }
}

/// Receiver of the worker pool's reports.
pub struct Reporter {
    blobs: Arc<Blobs>,
    payers: Payers,
    /// Outputs that have been received only in part so far. If an output could not be stored, its
    /// entry is the error. The key is the chunk's ticket in the worker pool. There is at most one
    /// entry per process.
    ///
    /// All threads of the pool need the lock, so no thread may write to the disk while holding it.
    coming: Mutex<BTreeMap<u64, Result<BlobWriter, Unstored>>>,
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
        payers: Payers,
        gauges: ProgressGauges,
    ) -> (Reporter, mpsc::Receiver<Vec<PoolEvent>>, watch::Receiver<Option<Diagnostic>>) {
        let (sender, receiver) = mpsc::channel(WAITING);
        let (trouble, watching) = watch::channel(None);
        let coming = Mutex::default();
        (Reporter { blobs, payers, coming, gauges, trouble, sender }, receiver, watching)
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
        let mut finish = |ticket, leaf, cpu, wall| {
            let (number, chunk) = of_ticket(ticket);
            let finished = finished.entry(number).or_default();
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
                    let (number, chunk) = of_ticket(ticket);
                    done.push(PoolEvent::Started { number, chunk });
                }
                Report::Progress { ticket, percent } => {
                    self.gauges.lock().insert(ticket, percent.min(100));
                }
                Report::Part { ticket, at, len, bytes } => self.take_part(ticket, at, len, &bytes),
                Report::Finished {
                    ticket,
                    output,
                    cpu_micros,
                    wall_micros,
                    lost_files,
                    met_limit,
                    ..
                } => {
                    self.gauges.lock().remove(&ticket);
                    let (number, chunk) = of_ticket(ticket);
                    if lost_files {
                        done.push(PoolEvent::LostFiles { number });
                    }
                    if met_limit {
                        done.push(PoolEvent::MetLimit { number, chunk });
                    }
                    let coming = self.coming().remove(&ticket);
                    let stored = match coming {
                        Some(coming) => self.keep_last(coming, &output),
                        None => self.keep(ticket, &output),
                    };
                    let leaf = match stored {
                        Ok(leaf) => leaf,
                        Err(Unstored::Failed(note)) => Leaf::Failed(note),
                        Err(Unstored::NoRoom(error)) => {
                            done.push(PoolEvent::NoRoom { number, chunk, error });
                            continue;
                        }
                    };
                    finish(ticket, leaf, cpu_micros, wall_micros);
                }
                Report::Failed { ticket, failure, cpu_micros, wall_micros } => {
                    self.gauges.lock().remove(&ticket);
                    self.drop_parts(ticket);
                    // A stopped chunk needs no result.
                    if let Failure::Stopped = failure {
                        continue;
                    }
                    finish(ticket, Leaf::Failed(failure.note()), cpu_micros, wall_micros);
                }
            }
        }
        for (number, finished) in finished {
            let chunks = finished.results.iter().map(|(chunk, _)| chunk.0);
            debug!(number, chunks = ?chunks.collect::<Vec<_>>(), "ran");
            done.push(PoolEvent::Finished { number, finished });
        }
        done
    }

    /// Converts the output of a chunk into a result that can be sent to peers. A large output is
    /// stored, and the result only names the blob.
    fn keep(&self, ticket: u64, output: &Bytes) -> Result<Leaf, Unstored> {
        if output.len() <= bounds::INLINE_OUTPUT {
            return Ok(Leaf::Inline(output.clone()));
        }
        let payer = self.payers.of(ticket);
        self.write_with_retries(|| self.blobs.put_for(payer, output)).map(Leaf::Blob)
    }

    /// Stores one part of a large output that arrives in several parts.
    fn take_part(&self, ticket: u64, at: u64, len: u64, bytes: &Bytes) {
        if at == 0 {
            self.drop_parts(ticket);
        }
        let (before, payer) = (self.coming().remove(&ticket), self.payers.of(ticket));
        let begin = || self.write_with_retries(|| self.blobs.begin_write(payer, len));
        let coming = before.unwrap_or_else(begin);
        let coming = coming.and_then(|coming| self.add(coming, bytes));
        self.coming().insert(ticket, coming);
    }

    fn add(&self, mut coming: BlobWriter, bytes: &Bytes) -> Result<BlobWriter, Unstored> {
        let added = self.write_with_retries(|| coming.write(bytes));
        added.inspect_err(|_| self.blobs.abandon(&coming))?;
        Ok(coming)
    }

    /// Stores the last part of a large output, and returns a reference to the complete output.
    fn keep_last(
        &self,
        coming: Result<BlobWriter, Unstored>,
        last: &Bytes,
    ) -> Result<Leaf, Unstored> {
        let complete = self.add(coming?, last)?;
        Ok(Leaf::Blob(self.blobs.finish(complete)))
    }

    fn drop_parts(&self, ticket: u64) {
        let coming = self.coming().remove(&ticket);
        if let Some(Ok(coming)) = coming {
            self.blobs.abandon(&coming);
        }
    }

    /// Writes to disk, and retries for up to 30 s while the disk is full. Without the pause, a node
    /// with a full disk would fail one chunk after the other; with it, other members take over the
    /// chunks that the node holds. If only the author's share is used up, returns at once, because
    /// other authors need the thread.
    fn write_with_retries<T>(
        &self,
        mut write: impl FnMut() -> io::Result<T>,
    ) -> Result<T, Unstored> {
        let mut tries = 0;
        loop {
            let error = match write() {
                Ok(done) => {
                    self.trouble.send_if_modified(|trouble| trouble.take().is_some());
                    return Ok(done);
                }
                Err(error) => error,
            };
            if let Some(error) = NoRoom::of(&error) {
                return Err(Unstored::NoRoom(error));
            }
            tries += 1;
            let trouble = Diagnostic::new(format!("cannot keep an output: {error}"), HINT);
            self.trouble.send_replace(Some(trouble));
            let is_full = is_full(&error);
            if !is_full || tries == ROOM_TRIES || self.sender.is_closed() {
                let message = format!("the worker cannot keep the output: {error}");
                let kind = if is_full { FailureKind::DiskFull } else { FailureKind::Worker };
                return Err(Unstored::Failed(FailureNote::new(kind, message, HINT)));
            }
            warn!(%error, tries, "no disk space for an output");
            std::thread::sleep(TUNING.disk_pause);
        }
    }

    fn coming(&self) -> MutexGuard<'_, BTreeMap<u64, Result<BlobWriter, Unstored>>> {
        self.coming.lock().unwrap_or_else(PoisonError::into_inner)
    }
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
        let payers = Payers::default();
        payers.set(1, Some(AuthorId([1; 32])));
        payers.set(2, Some(AuthorId([2; 32])));
        let (reporter, mut events, trouble) =
            Reporter::new(blobs, payers, ProgressGauges::default());
        let finished = |number, chunk, bytes| Report::Finished {
            ticket: ticket(number, ChunkIndex(chunk)),
            output: vec![1_u8; bytes].into(),
            cpu_micros: 1,
            wall_micros: 1,
            fuel: None,
            lost_files: false,
            met_limit: false,
        };
        let (ticket, len) = (ticket(1, ChunkIndex(1)), 2 << 20);
        let part = Report::Part { ticket, at: 0, len, bytes: vec![1_u8; 1 << 20].into() };
        // Waiting for space would make the other author wait, too.
        reporter.take(vec![
            finished(1, 0, 2 << 20),
            part,
            finished(1, 1, 1 << 20),
            finished(2, 0, 64 << 10),
        ]);
        let (mut unstored, mut stored) = (Vec::new(), Vec::new());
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
