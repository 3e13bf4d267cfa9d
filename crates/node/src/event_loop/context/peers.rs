//! Peers that are connected to this node, and their places on the network.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::net::IpAddr;

use coordinator_free::io::Input;
use essaim_jobs::NodeId;

use crate::authoring::own_nodes::{OwnNodes, network_of, public_network_of};
use crate::job::JobState;
use crate::lending::weights::AuthorPlace;

/// Peers that are connected to this node.
pub struct Peers {
    /// Workers that this node has started on hosts, and has just ended.
    pub ending: HashSet<NodeId>,
    connected: HashSet<NodeId>,
    /// IP address of each connected peer.
    addresses: HashMap<NodeId, IpAddr>,
    /// Nodes that belong to this node's user.
    pub own: OwnNodes,
}

impl Peers {
    pub fn new(own: OwnNodes) -> Peers {
        Peers { ending: HashSet::new(), connected: HashSet::new(), addresses: HashMap::new(), own }
    }

    pub fn on_up(&mut self, peer: NodeId) {
        self.connected.insert(peer);
    }

    pub fn on_down(&mut self, peer: NodeId) {
        self.connected.remove(&peer);
        self.addresses.remove(&peer);
    }

    /// Records the address of a peer. Returns true if it is a new address of a connected peer.
    pub fn on_address(&mut self, peer: NodeId, ip: IpAddr) -> bool {
        self.addresses.insert(peer, ip) != Some(ip) && self.is_connected(&peer)
    }

    pub fn connected(&self) -> &HashSet<NodeId> {
        &self.connected
    }

    pub fn is_connected(&self, peer: &NodeId) -> bool {
        self.connected.contains(peer)
    }

    pub fn count(&self) -> usize {
        self.connected.len()
    }

    /// Returns the living members of a job that are connected to this node.
    pub fn connected_members(&self, state: &JobState) -> BTreeSet<NodeId> {
        let members = state.member.view().members.into_iter().filter(|member| member.alive);
        members
            .map(|member| member.node)
            .filter(|node| self.is_connected(node) && !self.ending.contains(node))
            .collect()
    }

    /// Returns a peer's network prefix, and whether the peer belongs to this node's user. Both are
    /// packed into an event for the jobs' state machines.
    pub fn origin(&self, peer: NodeId) -> Input {
        let place = self.addresses.get(&peer).copied().and_then(public_network_of);
        Input::Origin { peer, place, is_own: self.own.contains(&peer) }
    }

    /// Returns the place of an author's node that has announced a job itself.
    pub fn place_of(&self, node: Option<NodeId>) -> AuthorPlace {
        let Some(node) = node.filter(|node| self.is_connected(node)) else {
            return AuthorPlace::NOWHERE;
        };
        let network = self.addresses.get(&node).copied().map_or(0, network_of);
        AuthorPlace { network, node }
    }
}
