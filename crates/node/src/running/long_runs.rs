//! Age and sleep of the native chunks of one job that run at this node.

use std::collections::{BTreeSet, HashMap};

use essaim_jobs::ChunkIndex;
use essaim_jobs::step::LONG;
use tokio::time::Instant;

/// Runs of a job's native chunks at this node.
#[derive(Debug, Default)]
pub struct LongRuns {
    began: HashMap<ChunkIndex, Instant>,
    /// True if a long run has ended.
    has_lasted: bool,
    /// Running chunks whose processes have all slept for long.
    pub asleep: BTreeSet<ChunkIndex>,
}

impl LongRuns {
    pub fn on_started(&mut self, chunk: ChunkIndex) {
        self.began.entry(chunk).or_insert_with(Instant::now);
    }

    pub fn on_ended(&mut self, chunks: impl IntoIterator<Item = ChunkIndex>) {
        for chunk in chunks {
            self.asleep.remove(&chunk);
            self.has_lasted |= self.began.remove(&chunk).is_some_and(|at| at.elapsed() >= LONG);
        }
    }

    /// True if a chunk has run for long, or still does.
    pub fn has_any(&self) -> bool {
        self.has_lasted || self.began.values().any(|at| at.elapsed() >= LONG)
    }
}
