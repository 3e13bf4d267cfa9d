//! State of NAT traversal in the task that owns the libp2p swarm.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::time::SystemTime;

use essaim_jobs::NodeId;
use libp2p::core::transport::ListenerId;
use libp2p::swarm::ConnectionId;
use libp2p::{Multiaddr, PeerId};
use tokio::sync::watch;
use tokio::time::Instant;

use super::peer::{PeerState, Upgrade};
use crate::connecting::nat::traversal::{Reachability, Traversal};
use crate::limits;
use crate::naming::addr;
use crate::naming::own_address::outgoing_ip;
use crate::naming::reach::{self, is_relayed, is_tcp};
use crate::tuning::NAT;

/// NAT traversal in the swarm task.
pub struct Nat {
    pub traversal: Traversal,
    /// Relays that keep a place for this node, or were asked. For libp2p, each place is a listener.
    pub places: HashMap<ListenerId, PeerId>,
    /// Addresses at which peers dial this node for hole punching.
    pub punched: Vec<Multiaddr>,
    /// Time of the latest call of [`Nat::has_moved`].
    checked: Instant,
    /// The same time by the wall clock.
    checked_wall: SystemTime,
    /// Members to which this node connects anew until `reconnect_until`, at most
    /// [`limits::RECONNECTED`].
    pub lost: Vec<PeerId>,
    pub reconnect_until: Instant,
    pub status: watch::Sender<NatStatus>,
}

/// What a node's handle knows of NAT traversal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NatStatus {
    /// Addresses at which other nodes can connect to this node, the best first.
    pub addresses: Vec<Multiaddr>,
    pub reachability: Reachability,
    /// Peers that are connected only through a relay.
    pub relayed: HashSet<NodeId>,
}

impl Nat {
    pub fn new() -> Nat {
        let now = Instant::now();
        Nat {
            traversal: Traversal::default(),
            places: HashMap::new(),
            punched: Vec::new(),
            checked: now,
            checked_wall: SystemTime::now(),
            lost: Vec::new(),
            reconnect_until: now,
            status: watch::Sender::default(),
        }
    }

    /// Returns the state for a peer that connects now.
    pub fn on_connected(&mut self, peer: &PeerId) -> Upgrade {
        self.traversal.places.on_connected(peer);
        Upgrade { punched: self.punched.clone(), is_near_tried: false, direct_since: None }
    }

    /// Returns the relays that keep a place for this node, or were asked for one.
    pub fn relays(&self) -> impl Iterator<Item = &PeerId> {
        self.places.values()
    }

    /// Learns the address at which a peer sees this node, or at which the peer has dialled it.
    /// Peers in the same network use addresses that others cannot.
    pub fn on_identify(&mut self, id: ConnectionId, peer: &PeerState, observed: &Multiaddr) {
        let Some(connection) = peer.connections.get(&id) else { return };
        let (observed, _) = addr::split_peer(observed.clone());
        let network =
            |at: &Multiaddr| if is_relayed(at) { None } else { reach::public_network(at) };
        let Some(by) = network(&connection.address) else { return };
        let Some(at) = network(&observed) else { return };
        let is_possible =
            is_tcp(&observed) == is_tcp(&connection.address) && by.is_ipv4() == at.is_ipv4();
        if !is_possible || !reach::is_endpoint(&observed) {
            return;
        }
        if !connection.dialled {
            // If this node has dialled the peer, too, the router has expected the connection.
            let mut ends = peer.connections.values();
            let unexpected = !ends.any(|end| end.dialled || is_relayed(&end.address));
            self.traversal.on_reached(id, by, observed.clone());
            self.traversal.on_dialled(&addr::peer_id(peer.node), &observed, unexpected);
        } else if connection.is_own_port {
            self.traversal.on_seen(id, by, observed);
        }
    }

    /// Lets this node connect anew to members that it has lost.
    pub fn reconnect(&mut self, now: Instant, members: impl IntoIterator<Item = PeerId>) {
        let lost = &mut self.lost;
        if now >= self.reconnect_until {
            lost.clear();
        }
        for member in members {
            if lost.len() < limits::RECONNECTED && !lost.contains(&member) {
                lost.push(member);
            }
        }
        self.reconnect_until = now + NAT.reconnect;
    }

    /// True if the machine has slept, or has lost the address that it used for connections to the
    /// internet. All connections to other machines are dead then.
    pub fn has_moved(&mut self, listening: &[Multiaddr]) -> bool {
        let before = std::mem::replace(&mut self.checked, Instant::now());
        let before_wall = std::mem::replace(&mut self.checked_wall, SystemTime::now());
        // Some clocks stand still while the machine sleeps.
        let passed_wall = self.checked_wall.duration_since(before_wall).unwrap_or_default();
        let passed = passed_wall.max(self.checked - before);
        let is_gone = |ip: &IpAddr| listening.iter().all(|at| addr::ip(at) != Some(*ip));
        let left = outgoing_ip()
            .and_then(|new| self.traversal.outgoing.replace(new).filter(|old| *old != new));
        passed >= NAT.slept || left.as_ref().is_some_and(is_gone)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::swarm_task::peer::tests::member;

    #[test]
    fn a_relay_that_is_lost_again_and_again_leaves_room_for_other_members() {
        let mut nat = Nat::new();
        let now = Instant::now();
        let [relay, member] = [(); 2].map(|()| PeerId::random());
        for _ in 0..limits::RECONNECTED {
            nat.reconnect(now, [relay]);
        }
        nat.reconnect(now, [member]);
        assert_eq!(nat.lost, [relay, member]);
    }

    #[test]
    fn a_peer_on_ipv4_proves_nothing_about_ipv6() {
        let own: Multiaddr = "/ip6/2001:db8::9/udp/1/quic-v1".parse().expect("a multiaddr");
        let reachability = |end| {
            let mut nat = Nat::new();
            let mut peer = member(&[end]);
            nat.traversal.listening = vec![own.clone()];
            peer.connections.values_mut().for_each(|end| end.dialled = false);
            nat.on_identify(ConnectionId::new_unchecked(0), &peer, &own);
            nat.traversal.reachability()
        };
        assert_eq!(reachability("/ip4/203.0.113.8/udp/1/quic-v1"), Reachability::Unknown);
        assert_ne!(reachability("/ip6/2001:db8:1::8/udp/1/quic-v1"), Reachability::Unknown);
    }
}
