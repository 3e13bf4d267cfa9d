//! Owners of this node's peers. Workers prove to the author's node to whom they belong
//! ([`Ownership`](crate::wire::Ownership)), so the author's node learns whose machines work for it.

use std::collections::{HashSet, VecDeque};

use essaim_jobs::{AuthorId, NodeId};

/// Maximum number of peers whose owners are remembered. It is twice the number of connections.
const PEERS: usize = 1_024;

/// Owners of the peers to which this node is connected, or was lately. The latest come last.
#[derive(Debug, Default)]
pub struct Owners(VecDeque<(NodeId, AuthorId)>);

impl Owners {
    /// Records the owner of a peer. If there are too many peers, forgets one that is not in
    /// `connected`: any number of strangers can connect for a moment.
    pub fn add(&mut self, node: NodeId, owner: AuthorId, connected: &HashSet<NodeId>) {
        self.0.retain(|(peer, _)| *peer != node);
        if self.0.len() == PEERS {
            let gone = self.0.iter().position(|(peer, _)| !connected.contains(peer));
            self.0.remove(gone.unwrap_or(0));
        }
        self.0.push_back((node, owner));
    }

    /// Returns the owner of a peer, if the peer has proven it.
    pub fn of(&self, node: &NodeId) -> Option<AuthorId> {
        self.0.iter().find(|(peer, _)| peer == node).map(|(_, owner)| *owner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: AuthorId = AuthorId([1; 32]);
    const OTHER: AuthorId = AuthorId([2; 32]);

    fn node(number: u32) -> NodeId {
        let mut node = NodeId([0; 32]);
        node.0[..4].copy_from_slice(&number.to_be_bytes());
        node
    }

    #[test]
    fn a_peer_has_one_owner_and_passers_by_are_forgotten_before_connected_peers() {
        let mut owners = Owners::default();
        let connected = HashSet::from([node(0)]);
        for number in 0..2 * PEERS as u32 {
            owners.add(node(number), ONE, &connected);
            owners.add(node(number), OTHER, &connected);
        }
        let last = node(2 * PEERS as u32 - 1);
        assert_eq!((owners.0.len(), owners.of(&last)), (PEERS, Some(OTHER)));
        assert_eq!((owners.of(&node(0)), owners.of(&node(1))), (Some(OTHER), None));
    }
}
