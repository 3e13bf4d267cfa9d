//! State of a connected peer, and of the connections to it.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use essaim_jobs::NodeId;
use libp2p::multiaddr::Protocol;
use libp2p::swarm::ConnectionId;
use libp2p::{Multiaddr, PeerId};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::connecting::commands::PeerInfo;
use crate::connecting::nat::relay_places::Relay;
use crate::connecting::probe::Probe;
use crate::limits;
use crate::naming::addr;
use crate::naming::reach::{self, Reach, is_relayed};
use crate::tuning::CONNECTIONS;

/// State of a connected peer.
pub struct PeerState {
    pub node: NodeId,
    pub member: bool,
    /// True if this node has dialled the peer to find members, and not because of a message.
    pub is_chosen: bool,
    /// Time at which the peer first connected.
    pub since: Instant,
    pub connections: HashMap<ConnectionId, Connection>,
    /// True if one of its connections has ended while another one stayed.
    pub has_lost_connection: bool,
    /// Connection that could not be made again. Only its tether decides if it is dead.
    pub tunnel: Option<ConnectionId>,
    /// Addresses announced by the peer.
    pub claimed: Vec<Multiaddr>,
    /// True if the peer has offered to relay connections between its peers.
    pub is_relay: bool,
    /// True once the peer has described itself, with its addresses.
    pub is_identified: bool,
    pub rtt: Option<Duration>,
    /// Permits that limit the number of streams opened by the peer.
    pub streams: Arc<Semaphore>,
    pub reader: Option<Reader>,
    pub upgrade: Upgrade,
    pub probe: Probe,
}

/// A connection to a peer.
pub struct Connection {
    /// Address of the peer at the other end of the connection.
    pub address: Multiaddr,
    /// True if this node opened the connection.
    pub dialled: bool,
    /// True if this node has dialled from the port on which it listens. For TCP, only libp2p
    /// believes so.
    pub is_own_port: bool,
}

/// The task that reads a peer's direct messages from a stream. The task is aborted on drop.
pub struct Reader(pub JoinHandle<()>);

impl Drop for Reader {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Replacement of a peer's relayed connections by direct ones.
#[derive(Debug)]
pub struct Upgrade {
    /// Addresses of this node that the peer has dialled for hole punching.
    pub punched: Vec<Multiaddr>,
    /// True if this node has dialled the peer's addresses in this local network.
    pub is_near_tried: bool,
    /// Time since which there is a direct connection beside the relayed ones.
    pub direct_since: Option<Instant>,
}

/// True unless a connection is one by TCP on this machine, whose end the system reports.
fn can_vanish(end: &Multiaddr) -> bool {
    Reach::of(end) > Reach::Machine || !reach::is_tcp(end)
}

impl PeerState {
    pub fn info(&self) -> PeerInfo {
        let ends = self.connections.values().map(|connection| &connection.address);
        let addresses =
            if self.claimed.is_empty() { ends.cloned().collect() } else { self.claimed.clone() };
        PeerInfo {
            node: self.node,
            addresses,
            rtt: self.rtt,
            is_relayed: self.is_relayed(),
            network: self.public_network(),
            is_identified: self.is_identified,
        }
    }

    /// True if the peer is connected only through relays.
    pub fn is_relayed(&self) -> bool {
        self.direct_ends().next().is_none()
    }

    /// Returns the addresses at the other ends of the direct connections to the peer.
    pub fn direct_ends(&self) -> impl Iterator<Item = &Multiaddr> {
        self.connections.values().map(|end| &end.address).filter(|address| !is_relayed(address))
    }

    pub fn direct_ip(&self) -> Option<IpAddr> {
        self.direct_ends().find_map(addr::ip)
    }

    /// Returns the IP address of the peer, as seen by this node.
    pub fn ip(&self) -> IpAddr {
        self.direct_ip().unwrap_or(reach::BEHIND_RELAYS)
    }

    /// Returns the peer's network for the limits per IP address. See [`reach::public_network`].
    pub fn public_network(&self) -> Option<IpAddr> {
        if self.is_relayed() {
            return Some(reach::BEHIND_RELAYS);
        }
        self.direct_ends().find_map(reach::public_network)
    }

    /// Removes a connection that has ended. Returns those that have probably died with it: if it was
    /// the last direct one, these are the earlier relayed ones. Otherwise, they would have been the
    /// first to end, as a direct connection replaces them.
    pub fn on_closed(&mut self, connection: ConnectionId) -> Vec<ConnectionId> {
        let ended = self.connections.remove(&connection);
        self.has_lost_connection = true;
        self.tunnel.take_if(|tunnel| *tunnel == connection);
        let was_direct = ended.is_some_and(|end| !is_relayed(&end.address));
        let is_lost = was_direct && self.is_relayed();
        let earlier = self.connections.keys().filter(|other| is_lost && **other < connection);
        earlier.copied().collect()
    }

    /// True if a further connection may come from a new process of the peer. Otherwise, both sides have
    /// just dialled each other.
    pub fn may_have_restarted(&self) -> bool {
        self.has_lost_connection || self.since.elapsed() >= CONNECTIONS.simultaneous
    }

    /// Returns the direct connections by QUIC, whose end the peer's system does not report.
    pub fn quic_connections(&self) -> impl Iterator<Item = ConnectionId> {
        let is_quic = |end: &Multiaddr| !reach::is_tcp(end) && !is_relayed(end);
        self.connections.iter().filter(move |(_, end)| is_quic(&end.address)).map(|(id, _)| *id)
    }

    pub fn as_relay(&self, peer: PeerId) -> Option<Relay> {
        let direct = self.claimed.iter().filter(|at| self.is_relay && !is_relayed(at));
        let mut addresses = reach::widest(direct.cloned());
        // Most machines have an IPv4 address.
        addresses.sort_by_key(|at| addr::ip(at).is_none_or(|ip| ip.is_ipv6()));
        let network = self.public_network();
        let rtt = self.rtt.unwrap_or(Duration::MAX);
        (!addresses.is_empty()).then_some(Relay { peer, addresses, network, rtt })
    }

    /// True if the peer has open streams to this node, for messages or files.
    pub fn has_streams(&self) -> bool {
        self.streams.available_permits() < limits::STREAMS_PER_PEER
    }

    /// Returns the connection on which this node opens streams to the peer: the latest direct one.
    pub fn latest_connection(&self) -> Option<ConnectionId> {
        let all = self.connections.iter();
        let latest = all.map(|(id, end)| (!reach::is_relayed(&end.address), *id)).max();
        latest.map(|(_, id)| id)
    }

    /// Returns the connections that are dead if the peer has not answered. Later ones may be alive,
    /// as the peer connects anew after it has got another address. A tunnel stays, because it could not
    /// be dialled again, and has signs of life of its own.
    pub fn silent_connections(&self) -> impl Iterator<Item = ConnectionId> {
        let fragile = self.connections.iter().filter(|(_, end)| can_vanish(&end.address));
        fragile.map(|(id, _)| *id).filter(|id| Some(*id) <= self.probe.connection)
    }

    /// True if a connection to the peer can be dead without the system noticing it.
    pub fn can_vanish(&self) -> bool {
        self.connections.values().any(|end| can_vanish(&end.address))
    }

    /// Takes bytes that have arrived on an ordered connection (`is_ordered`), or on one by QUIC, for
    /// the answer to the question. They say nothing about a connection of the other kind, nor about
    /// one that the peer has replaced by a later one.
    pub fn on_heard(&mut self, now: Instant, is_ordered: bool) {
        let asked_on = self.probe.connection.or_else(|| self.latest_connection());
        let is_of_kind = |end: &Connection| {
            is_ordered == (reach::is_tcp(&end.address) || reach::is_relayed(&end.address))
        };
        let end = asked_on.and_then(|id| self.connections.get(&id));
        let mut later = self.connections.iter().filter(|(id, _)| Some(**id) > asked_on);
        if end.is_some_and(is_of_kind) && !later.any(|(_, end)| is_of_kind(end)) {
            self.probe = Probe { asked: Some(now), ..Probe::default() };
        }
    }

    /// True if others connect to the peer through this node, `me`.
    pub fn is_relayed_by(&self, me: PeerId) -> bool {
        let is_here = |at: &Multiaddr| at.iter().any(|part| part == Protocol::P2p(me));
        self.claimed.iter().any(|at| reach::is_relayed(at) && is_here(at))
    }
}

#[cfg(test)]
pub mod tests {
    use std::collections::HashSet;

    use futures::channel::oneshot;

    use super::*;
    use crate::connecting::probe::ProbeAction;
    use crate::naming::addr::tests::addrs;

    /// Creates a member that was dialled at the given addresses. The connections have the numbers
    /// 0, 1, and so on.
    pub fn member(ends: &[&str]) -> PeerState {
        let connections = addrs(ends).into_iter().enumerate().map(|(number, address)| {
            let end = Connection { address, dialled: true, is_own_port: true };
            (ConnectionId::new_unchecked(number), end)
        });
        PeerState {
            node: NodeId([1; 32]),
            member: true,
            is_chosen: false,
            since: Instant::now(),
            connections: connections.collect(),
            has_lost_connection: false,
            tunnel: None,
            claimed: Vec::new(),
            is_relay: false,
            is_identified: false,
            rtt: None,
            streams: Arc::new(Semaphore::new(1)),
            reader: None,
            upgrade: Upgrade { punched: Vec::new(), is_near_tried: false, direct_since: None },
            probe: Probe::default(),
        }
    }

    #[test]
    fn a_peer_whose_answer_waits_behind_a_file_is_not_disconnected() {
        let relay = "p2p/12D3KooW9xk7Zp1gejwfwNpfm6L9zH5NL4Bx5rm94LRYJJHJuARZ/p2p-circuit";
        let relayed = format!("/ip4/203.0.113.9/udp/1/quic-v1/{relay}");
        let quic = "/ip4/203.0.113.8/udp/1/quic-v1";
        let tcp = "/ip4/203.0.113.8/tcp/1";
        for (ends, is_ordered, next) in [
            (&[&*relayed][..], true, ProbeAction::Wait),
            (&[tcp], true, ProbeAction::Wait),
            (&[quic], true, ProbeAction::Close),
            (&[tcp, &relayed], true, ProbeAction::Close),
            (&[quic], false, ProbeAction::Wait),
            (&[quic, tcp], false, ProbeAction::Close),
        ] {
            let mut peer = member(ends);
            let began = Instant::now();
            let (_reply, answered) = oneshot::channel();
            peer.probe = Probe { asked: Some(began), answer: Some(answered), ..Probe::default() };
            peer.on_heard(began + CONNECTIONS.probe_answer, is_ordered);
            assert_eq!(peer.probe.poll(began + CONNECTIONS.probe_answer, true), next, "{ends:?}");
        }
    }

    #[test]
    fn a_peer_that_has_connected_anew_since_the_question_keeps_that_connection() {
        let id = ConnectionId::new_unchecked;
        let relay = "p2p/12D3KooW9xk7Zp1gejwfwNpfm6L9zH5NL4Bx5rm94LRYJJHJuARZ/p2p-circuit";
        let relayed = format!("/ip4/203.0.113.9/udp/1/quic-v1/{relay}");
        let direct = "/ip4/203.0.113.8/udp/1/quic-v1";
        let mut peer = member(&[direct, direct, &relayed, direct]);
        let new = peer.connections.remove(&id(3)).unwrap();
        peer.probe.connection = peer.latest_connection();
        assert_eq!(peer.probe.connection, Some(id(1)), "the latest direct one");
        peer.connections.insert(id(3), new);
        let silent: HashSet<ConnectionId> = peer.silent_connections().collect();
        assert_eq!(silent, HashSet::from([id(0), id(1)]));
    }

    #[test]
    fn a_silent_peer_keeps_its_tunnel() {
        let mut peer = member(&["/ip4/127.0.0.1/tcp/1", "/ip4/10.0.0.1/tcp/1"]);
        peer.probe.connection = peer.latest_connection();
        assert!(peer.silent_connections().eq([ConnectionId::new_unchecked(1)]));
    }

    #[test]
    fn a_peer_with_a_place_at_this_node_is_known_by_its_address() {
        let me = PeerId::random();
        let end = "/ip4/198.51.100.7/tcp/1";
        let told = addrs(&[end, &format!("/ip4/203.0.113.9/tcp/1/p2p/{me}/p2p-circuit")]);
        let mut peer = member(&[end]);
        peer.claimed = reach::worth_dialling(&told, &told[0]);
        assert!(peer.is_relayed_by(me) && !peer.is_relayed_by(PeerId::random()));
    }

    #[test]
    fn relayed_connections_die_with_the_direct_one_that_has_replaced_them() {
        let id = ConnectionId::new_unchecked;
        let relay = "p2p/12D3KooW9xk7Zp1gejwfwNpfm6L9zH5NL4Bx5rm94LRYJJHJuARZ/p2p-circuit";
        let relayed = format!("/ip4/203.0.113.9/udp/1/quic-v1/{relay}");
        let direct = "/ip4/203.0.113.8/udp/1/quic-v1";
        let mut peer = member(&[&relayed, &relayed, direct, direct, &relayed]);
        assert_eq!(peer.public_network(), Some([203, 0, 113, 8].into()));
        assert_eq!(peer.on_closed(id(0)), []);
        assert_eq!(peer.on_closed(id(2)), [], "a direct connection is left");
        assert_eq!(peer.on_closed(id(3)), [id(1)], "the peer has connected anew since");
        // The address of the relay says nothing about the peer.
        assert_eq!(peer.public_network(), Some(peer.ip()));
        assert_eq!(peer.ip(), reach::BEHIND_RELAYS);
        assert_eq!(peer.on_closed(id(4)), [], "the peer was connected through relays only");
    }
}
