//! Thread that combines a run's outputs in groups. Each level of combining has one such thread.

use std::fs::File;
use std::io;
use std::sync::{Arc, mpsc as threads};

use essaim_base::blob::Blob;
use essaim_jobs::bounds;
use essaim_node::{FRAME_BYTES, Frames, Lost};
use essaim_os::file::AtOffset;
use essaim_store::{Draft, FileNumber, Outputs};

use super::{Estimate, Part, Swarm};

/// Maximum number of outputs combined into one by a single chunk.
pub const GROUP: usize = 32;
/// Maximum number of chunks in a job that combines outputs.
pub const MAX_CHUNKS: u64 = 64;
/// Maximum total length of waiting outputs, in bytes, before a job is submitted to combine them.
const MAX_BYTES: u64 = 256 << 20;
/// Maximum number of outputs in a queue. An entry is only a handle: the bytes are on the disk.
pub const QUEUED_ITEMS: usize = 2 * MAX_CHUNKS as usize;

/// Item in a queue of combined outputs.
pub enum Item {
    /// Complete output.
    Part(Part),
    /// Future output of a running chunk. The number is that of the chunk in its job.
    Pending(Arc<Outputs>, u32),
    /// Marks the end of the queue, after the last output. Without this item, outputs are missing.
    End,
}

/// Reason for stopping before all outputs are combined.
enum Stop {
    /// An output is missing, or the run has already stopped.
    Lost,
    /// A write to the disk failed.
    Disk(io::Error),
}

impl From<Lost> for Stop {
    fn from(_: Lost) -> Stop {
        Stop::Lost
    }
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Stop {
        Stop::Disk(error)
    }
}

/// Unsubmitted job for combining outputs.
struct Preparation {
    draft: Draft,
    number: FileNumber,
    file: Arc<File>,
    end: u64,
}

/// State of a thread that combines outputs.
pub struct Level {
    rank: u8,
    estimate: Option<Estimate>,
    max_bytes: u64,
    swarm: Arc<dyn Swarm>,
    sender: threads::SyncSender<Item>,
    /// Outputs to combine in the next chunk.
    group: Vec<Part>,
    group_bytes: u64,
    job: Option<Preparation>,
    /// Outputs to pass on, in order, once the next job is submitted. An entry is `None` for each
    /// chunk of `job`, and otherwise an output that is passed on unchanged.
    queued: Vec<Option<Part>>,
    /// Index of the next chunk, counted across all jobs of this thread.
    next_chunk: u32,
    /// Outputs of the most recently submitted job, and the number of chunks in that job.
    last: Option<(Arc<Outputs>, usize)>,
}

impl Level {
    /// Creates the state of a thread that combines outputs. `rank` is the number of times that
    /// these outputs were combined before.
    pub fn new(
        rank: u8,
        estimate: Option<Estimate>,
        max_bytes: u64,
        swarm: Arc<dyn Swarm>,
        sender: threads::SyncSender<Item>,
    ) -> Level {
        Level {
            rank,
            estimate,
            max_bytes,
            swarm,
            sender,
            group: Vec::with_capacity(GROUP),
            group_bytes: 0,
            job: None,
            queued: Vec::new(),
            next_chunk: 0,
            last: None,
        }
    }

    /// Combines all outputs in `parts`. Blocks.
    pub fn run(mut self, parts: impl Iterator<Item = Result<Part, Lost>>) {
        // After a failure no `Item::End` is sent, so that the reader does not take the parts for
        // complete.
        if let Err(Stop::Disk(error)) = self.combine(parts) {
            self.swarm.fail(&error);
        }
    }

    fn combine(&mut self, parts: impl Iterator<Item = Result<Part, Lost>>) -> Result<(), Stop> {
        for part in parts {
            let part = part?;
            if part.rank < self.rank
                || self.estimate.as_mut().is_some_and(|estimate| !estimate.add(&part.blob))
            {
                self.close_group()?;
                self.pass_on(part)?;
                continue;
            }
            let bytes = FRAME_BYTES + part.blob.len();
            if self.group_bytes + bytes > self.max_bytes {
                self.close_group()?;
            }
            self.group.push(part);
            self.group_bytes += bytes;
            if self.group.len() == GROUP {
                self.close_group()?;
            }
        }
        self.close_group()?;
        self.submit()?;
        self.send(Item::End)
    }

    /// Creates a chunk that combines the current group of outputs. A group of one output is passed
    /// on unchanged.
    fn close_group(&mut self) -> Result<(), Stop> {
        self.group_bytes = 0;
        if self.group.len() < 2 {
            return self.group.pop().map_or(Ok(()), |part| self.pass_on(part));
        }
        let Preparation { draft, number, file, end } = match &mut self.job {
            Some(job) => job,
            none => none.insert(prepare(self.swarm.draft()?)?),
        };
        let offset = *end;
        for piece in Frames::new(self.group.drain(..).map(|part| Ok(part.blob))) {
            let piece = piece?;
            file.write_all_at(&piece, *end)?;
            *end += piece.len() as u64;
        }
        let input = Blob::File { file: Arc::clone(file), offset, len: *end - offset };
        if input.len() <= bounds::INLINE_INPUT as u64 {
            draft.push_inline(&input.read(0, bounds::INLINE_INPUT)?)?;
        } else {
            draft.push_blob(input.name()?, *number, offset)?;
        }
        self.queued.push(None);
        // While no combine job runs, waiting for more chunks would leave the swarm idle.
        let is_idle =
            self.last.as_ref().is_none_or(|(outputs, chunks)| outputs.has_nth(chunks - 1));
        if is_idle || draft.chunks() >= MAX_CHUNKS || draft.bytes() >= MAX_BYTES {
            self.submit()
        } else {
            Ok(())
        }
    }

    /// Forwards an output without combining it with others.
    fn pass_on(&mut self, part: Part) -> Result<(), Stop> {
        if self.job.is_none() {
            return self.send(Item::Part(part));
        }
        self.queued.push(Some(part));
        if self.queued.len() >= QUEUED_ITEMS { self.submit() } else { Ok(()) }
    }

    /// Submits the prepared job for combining outputs, if there is one.
    fn submit(&mut self) -> Result<(), Stop> {
        let Some(Preparation { draft, file, .. }) = self.job.take() else { return Ok(()) };
        // The node then need not wait for the disk.
        file.sync_data()?;
        let chunks = draft.chunks() as u32;
        let first = self.next_chunk;
        self.next_chunk = first + chunks;
        let outputs = self.swarm.submit(draft, first)?;
        self.last = Some((Arc::clone(&outputs), chunks as usize));
        let mut next = 0..chunks;
        for part in std::mem::take(&mut self.queued) {
            let item = match part {
                Some(part) => Item::Part(part),
                None => Item::Pending(Arc::clone(&outputs), next.next().ok_or(Stop::Lost)?),
            };
            self.send(item)?;
        }
        Ok(())
    }

    fn send(&self, item: Item) -> Result<(), Stop> {
        self.sender.send(item).map_err(|_| Stop::Lost)
    }
}

/// Prepares a new job for combining outputs.
fn prepare(mut draft: Draft) -> io::Result<Preparation> {
    let (number, file) = draft.scratch()?;
    Ok(Preparation { draft, number, file, end: 0 })
}
