//! Chunks that each member may not receive again after failing to run or deliver them.

use std::collections::BTreeMap;
use std::time::Duration;

use essaim_jobs::{ChunkIndex, ChunkSet, NodeId};

/// Chunks that each member may not receive again, because they failed there or their outputs could
/// not be fetched. Empty at every member except the author's.
#[derive(Clone, Debug, Default)]
pub(crate) struct Exclusions {
    chunks: BTreeMap<NodeId, ChunkSet>,
    /// Exclusions that end, each with the time of its end.
    ends: BTreeMap<(NodeId, ChunkIndex), Duration>,
}

impl Exclusions {
    pub(crate) fn of(&self, node: &NodeId) -> Option<&ChunkSet> {
        self.chunks.get(node)
    }

    pub(crate) fn contains(&self, node: &NodeId, chunk: ChunkIndex) -> bool {
        self.of(node).is_some_and(|chunks| chunks.contains(chunk))
    }

    pub(crate) fn add(&mut self, node: NodeId, chunk: ChunkIndex) {
        self.chunks.entry(node).or_default().add(chunk);
        self.ends.remove(&(node, chunk));
    }

    /// Excludes a member from a chunk until the time `end`, unless it is excluded already.
    pub(crate) fn add_until(&mut self, node: NodeId, chunk: ChunkIndex, end: Duration) {
        if !self.contains(&node, chunk) {
            self.add(node, chunk);
            self.ends.insert((node, chunk), end);
        }
    }

    /// Lifts the exclusions that have ended.
    pub(crate) fn expire(&mut self, now: Duration) {
        for ((node, chunk), _) in self.ends.extract_if(.., |_, end| *end <= now) {
            self.chunks.entry(node).or_default().discard(chunk);
        }
    }
}
