//! Index of a job's outputs, with the location and state of each output. Also records the order in
//! which the outputs became final. [`Outputs`](super::Outputs) keeps the index in memory, a few
//! bytes per output.

use std::collections::BTreeMap;

use essaim_base::blob::Blob;
use essaim_jobs::NodeId;
use serde::{Deserialize, Serialize};
use tokio::sync::OwnedSemaphorePermit;

/// Output of a chunk, to be stored on disk.
#[derive(Debug)]
pub struct Output {
    /// Index of the chunk that produced the output.
    pub chunk: u32,
    /// Worker that ran the chunk.
    pub worker: NodeId,
    /// Bytes of the output.
    pub bytes: Blob,
    /// True if the chunk failed and will not run again. The bytes are then an encoded
    /// [`FailureNote`](essaim_jobs::FailureNote).
    pub failed: bool,
    /// Approximate processor time of the chunk in microseconds; 0 if unknown.
    pub cpu_micros: u32,
    /// True if later jobs may reuse the output. False for every failure.
    pub cacheable: bool,
    /// Semaphore permit, released once the output is safely on disk. The permits bound the number
    /// of outputs in transit.
    pub permit: Option<OwnedSemaphorePermit>,
}

/// The index of one job's outputs.
#[derive(Debug, Default)]
pub(super) struct OutputIndex {
    pub entries: Vec<OutputEntry>,
    /// Workers that produced the outputs.
    pub workers: Workers,
    /// Indices of the chunks with a final output, in the order in which the outputs became final.
    pub order: Vec<u32>,
    /// Offset of the next output in the output file.
    pub end: u64,
    pub next: u32,
    /// Outputs waiting to be written to disk. The core bounds their number.
    pub waiting: Vec<Output>,
    /// True if no further outputs of the job are expected.
    pub closed: bool,
    /// True if the job may end without some of its outputs.
    pub skip_missing: bool,
}

/// Location and state of one output in the job's output file.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct OutputEntry {
    pub offset: u64,
    pub len: u64,
    /// Index of the worker that produced the output.
    pub worker: u32,
    /// Processor time of the chunk in microseconds; 0 if unknown.
    pub cpu_micros: u32,
    pub state: OutputState,
    /// True if the output came from the result cache.
    pub from_cache: bool,
    /// True if the chunk failed and will not run again. The output then describes the failure.
    pub failed: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum OutputState {
    #[default]
    Missing,
    Safe,
    Sealed,
}

/// Final outputs of a job from some point on, for the index of another process.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct IndexPart {
    entries: Vec<(u32, OutputEntry)>,
    workers: Vec<NodeId>,
    closed: bool,
    skip_missing: bool,
}

impl IndexPart {
    /// Returns the number of outputs in this part.
    pub fn outputs(&self) -> usize {
        self.entries.len()
    }

    /// Returns the workers of all outputs so far.
    pub fn workers(&self) -> &[NodeId] {
        &self.workers
    }

    /// True if no other part follows.
    pub fn is_last(&self) -> bool {
        self.closed
    }
}

impl OutputIndex {
    /// Returns the outputs that became final after the first `skipped` ones.
    pub fn part_after(&self, skipped: usize) -> IndexPart {
        let chunks = self.order.get(skipped..).unwrap_or_default().iter();
        let entries = chunks.map(|chunk| (*chunk, self.entries[*chunk as usize])).collect();
        let closed = self.closed;
        let skip_missing = self.skip_missing;
        IndexPart { entries, workers: self.workers.all.clone(), closed, skip_missing }
    }

    /// Adds the next part of the same job's index in another process.
    pub fn add_part(&mut self, part: IndexPart) {
        for (chunk, entry) in part.entries {
            self.entries[chunk as usize] = entry;
            self.order.push(chunk);
        }
        self.workers.all = part.workers;
        self.closed |= part.closed;
        self.skip_missing = part.skip_missing;
    }

    /// Returns the index entry for the output of `chunk`, if the output is final (sealed).
    pub fn sealed(&self, chunk: u32) -> Option<&OutputEntry> {
        self.entries.get(chunk as usize).filter(|entry| entry.state == OutputState::Sealed)
    }

    /// Returns the index entries of all final (sealed) outputs, with their chunk numbers.
    pub fn all_sealed(&self) -> impl Iterator<Item = (u32, &OutputEntry)> {
        (0..).zip(&self.entries).filter(|(_, entry)| entry.state == OutputState::Sealed)
    }

    /// Marks the output of `chunk` as final (sealed).
    pub fn seal(&mut self, chunk: u32) {
        let entry = &mut self.entries[chunk as usize];
        if entry.state != OutputState::Sealed {
            entry.state = OutputState::Sealed;
            self.order.push(chunk);
        }
    }
}

/// List of workers, each with a number. They are numbered in the order of their first use.
#[derive(Debug, Default)]
pub(super) struct Workers {
    pub all: Vec<NodeId>,
    numbers: BTreeMap<NodeId, u32>,
}

impl Workers {
    pub fn number(&mut self, worker: NodeId) -> u32 {
        *self.numbers.entry(worker).or_insert_with(|| {
            self.all.push(worker);
            self.all.len() as u32 - 1
        })
    }
}
