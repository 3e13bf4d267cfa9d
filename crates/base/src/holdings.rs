//! Record of which nodes hold which heavy blobs. It is a hint: a node may have dropped a blob since,
//! which only costs time.

use std::collections::HashMap;
use std::mem;
use std::sync::{Arc, Mutex};

use essaim_jobs::{BlobId, NodeId, decode, encode};

use crate::locking::Locking;

/// Maximum number of the nodes that are remembered for one blob.
pub const HOLDERS: usize = 8;
/// Number of the latest blobs that are remembered at least. At most twice as many are.
const BLOBS: usize = 16_384;

/// Nodes that have said that they hold blobs. Clones share the record.
#[derive(Clone, Debug, Default)]
pub struct Holdings(Arc<Mutex<Table>>);

#[derive(Debug, Default)]
struct Table {
    /// Holders by blob, the latest last. The first map is full, and is dropped when the second is.
    generations: [HashMap<BlobId, Vec<NodeId>>; 2],
    is_changed: bool,
}

impl Holdings {
    /// Records that a node holds a blob.
    pub fn add(&self, blob: BlobId, node: NodeId) {
        let Table { generations: [old, young], is_changed } = &mut *self.0.locked();
        let mut nodes = young.remove(&blob).or_else(|| old.remove(&blob)).unwrap_or_default();
        nodes.retain(|other| *other != node);
        nodes.drain(..nodes.len().saturating_sub(HOLDERS - 1));
        nodes.push(node);
        if young.len() >= BLOBS {
            *old = mem::take(young);
        }
        young.insert(blob, nodes);
        *is_changed = true;
    }

    /// Forgets all that a node holds. Others would wait for one that has gone.
    pub fn forget(&self, node: NodeId) {
        let mut table = self.0.locked();
        let all = table.generations.iter_mut().flat_map(HashMap::values_mut);
        all.for_each(|nodes| nodes.retain(|other| *other != node));
    }

    /// Returns the nodes that hold a blob.
    #[must_use]
    pub fn of(&self, blob: &BlobId) -> Vec<NodeId> {
        self.0
            .locked()
            .generations
            .iter()
            .find_map(|all| all.get(blob))
            .cloned()
            .unwrap_or_default()
    }

    /// True if no node is known to hold any blob.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.locked().generations.iter().all(HashMap::is_empty)
    }

    /// Encodes the record, unless it is as at the last call.
    #[must_use]
    pub fn changed(&self) -> Option<Vec<u8>> {
        let mut table = self.0.locked();
        mem::take(&mut table.is_changed).then(|| encode(&table.generations))
    }

    /// Replaces the record by an encoded one. A damaged one is empty.
    pub fn restore(&self, encoded: &[u8]) {
        self.0.locked().generations = decode(encoded, encoded.len()).unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_holders_of_the_latest_blobs_are_remembered_and_restored() {
        let holdings = Holdings::default();
        let blob = |n: usize| BlobId::of(&n.to_le_bytes());
        (0..=2 * BLOBS).for_each(|n| holdings.add(blob(n), NodeId([0; 32])));
        (1..=9).chain([4]).for_each(|n| holdings.add(blob(BLOBS), NodeId([n; 32])));
        let restored = Holdings::default();
        restored.restore(&holdings.changed().unwrap_or_default());
        assert_eq!(holdings.changed(), None);
        assert_eq!(restored.of(&blob(BLOBS)), [2, 3, 5, 6, 7, 8, 9, 4].map(|n| NodeId([n; 32])));
        assert_eq!(restored.of(&blob(BLOBS + 1)), [NodeId([0; 32])]);
        assert_eq!(restored.of(&blob(BLOBS - 1)), []);
        restored.forget(NodeId([0; 32]));
        assert_eq!(
            (restored.of(&blob(BLOBS + 1)).len(), restored.of(&blob(BLOBS)).len()),
            (0, HOLDERS)
        );
    }
}
