//! Log of a simulation, with an entry for every run of a chunk.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use essaim_jobs::ChunkIndex;

/// Outcome of a chunk run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The run finished and returned a result.
    Finished,
    /// The run was stopped because its output was no longer needed.
    Stopped,
    /// The node crashed during the run.
    Crashed,
}

/// One run of one chunk on one node.
#[derive(Clone, Copy, Debug)]
pub struct SimulatedRun {
    /// Index of the node that ran the chunk.
    pub node: usize,
    /// Index of the chunk that was run.
    pub chunk: ChunkIndex,
    /// Time at which the run of the chunk began.
    pub began: Duration,
    /// Time at which the run of the chunk ended.
    pub ended: Duration,
    /// Outcome of the chunk run.
    pub end: End,
}

/// Log of a simulation, with all runs of chunks and the origin of each accepted output.
#[derive(Clone, Default)]
pub struct Diary {
    /// All chunk runs, ordered by end time.
    pub runs: Vec<SimulatedRun>,
    /// Index of the node whose output the author accepted, for each finished chunk.
    pub sealed: BTreeMap<ChunkIndex, usize>,
    /// Chunks sealed by the author in its current term, each with the time.
    pub sealed_at: Vec<(Duration, ChunkIndex)>,
}

impl Diary {
    /// Returns the time at which the outputs of the first `chunks` chunks could be printed.
    #[must_use]
    pub fn printed(&self, chunks: u32) -> Duration {
        let first = self.sealed_at.iter().filter(|(_, chunk)| chunk.0 < chunks);
        first.map(|(at, _)| *at).max().unwrap_or_default()
    }
}

impl fmt::Debug for Diary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} runs, {} chunks sealed", self.runs.len(), self.sealed.len())
    }
}
