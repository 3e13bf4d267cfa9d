//! Chunk grants not yet acknowledged by other members. The chunks stay held here, and are neither
//! run nor granted to anyone else.

use std::collections::BTreeMap;
use std::time::Duration;

use essaim_jobs::{ChunkSet, NodeId};

use crate::intervals;

/// Chunks granted to one member but not acknowledged yet.
#[derive(Clone, Debug)]
pub(crate) struct Grant {
    /// Identifier of the request for work answered by this grant.
    pub(crate) ask: u64,
    pub(crate) chunks: ChunkSet,
    /// Time at which the grant expires and its chunks are taken back.
    pub(crate) until: Duration,
}

/// Unacknowledged chunk grants, at most one per member.
#[derive(Clone, Debug, Default)]
pub(crate) struct PendingGrants {
    grants: BTreeMap<NodeId, Grant>,
}

impl PendingGrants {
    pub(super) fn insert(&mut self, to: NodeId, grant: Grant) {
        self.grants.insert(to, grant);
    }

    pub(super) fn remove(&mut self, to: &NodeId) -> Option<Grant> {
        self.grants.remove(to)
    }

    pub(crate) fn get(&self, to: &NodeId) -> Option<&Grant> {
        self.grants.get(to)
    }

    pub(crate) fn len(&self) -> usize {
        self.grants.len()
    }

    /// Returns the members that did not acknowledge their grants in time.
    pub(crate) fn expired(&self, now: Duration) -> Vec<NodeId> {
        self.grants.iter().filter(|(_, grant)| grant.until <= now).map(|(node, _)| *node).collect()
    }

    /// Returns the chunks of all unacknowledged grants.
    pub(crate) fn chunks(&self) -> ChunkSet {
        intervals::union(self.grants.values().map(|grant| &grant.chunks))
    }

    /// Removes `chunks` from all pending grants, and drops grants that become empty.
    pub(super) fn withdraw(&mut self, chunks: &ChunkSet) {
        self.grants.values_mut().for_each(|grant| intervals::subtract(&mut grant.chunks, chunks));
        self.grants.retain(|_, grant| !grant.chunks.is_empty());
    }
}
