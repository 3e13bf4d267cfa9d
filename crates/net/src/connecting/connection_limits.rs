//! Limits on the connections of a node: in total, per direction, per peer, and per IP address. Also
//! denies dials to addresses that no peer may name, as libp2p's protocols for NAT traversal dial
//! whatever a peer names.
//!
//! `libp2p-connection-limits` is not used because it keeps an entry for every past peer, and has no
//! limits per IP address.

use std::collections::HashMap;
use std::net::IpAddr;
use std::slice;
use std::task::{Context, Poll};

use libp2p::core::Endpoint;
use libp2p::core::transport::PortUse;
use libp2p::swarm::{
    ConnectionDenied, ConnectionId, FromSwarm, ListenAddresses, NetworkBehaviour, THandler,
    THandlerInEvent, THandlerOutEvent, ToSwarm, dummy,
};
use libp2p::{Multiaddr, PeerId};

use crate::limits;
use crate::naming::reach;

/// Reason why a connection was denied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum Denial {
    #[error("all places for connections are taken")]
    Connections,
    #[error("the peer has its share of the connections already")]
    ToPeer,
    #[error("places for connections are short, and {0} has its share already")]
    FromAddress(IpAddr),
    #[error("the peer names an address that it cannot know, or too many")]
    Address,
    #[error("this node is offline")]
    Offline,
}

/// The libp2p behaviour that denies connections beyond the limits.
pub struct Behaviour {
    /// True if the node dials nobody, whatever addresses its saved jobs name.
    pub is_offline: bool,
    /// Incoming connections that are being established by QUIC, and by TCP. QUIC has places of its
    /// own, because the first packets of its connections can have forged sender addresses.
    arriving: [Incoming; 2],
    /// Outgoing connections that are being established, at most [`limits::CONNECTIONS_PENDING`].
    /// Those to peers that are already connected have the identity of the peer, which may have
    /// asked for them.
    dialled: HashMap<ConnectionId, Option<PeerId>>,
    /// Established incoming connections, and those that a connected peer may have asked for.
    inbound: Incoming,
    /// Established connections, each with its peer and the address at the other end. There are at
    /// most [`limits::CONNECTIONS`].
    established: HashMap<ConnectionId, (PeerId, Multiaddr)>,
    /// Addresses on which this node listens.
    own: ListenAddresses,
}

/// Incoming connections in the same state.
struct Incoming {
    /// Network from which each connection comes, or `None` if it is exempt from the limit.
    networks: HashMap<ConnectionId, Option<IpAddr>>,
    most: usize,
    /// Maximum number of connections from one network while places are short.
    most_per_network: usize,
}

impl Incoming {
    fn new(most: usize, most_per_network: usize) -> Incoming {
        Incoming { networks: HashMap::new(), most, most_per_network }
    }

    /// Checks that a further connection from `network` leaves places to other networks. As long as
    /// half of the places are free, any number of connections may come from one network.
    fn check(&self, network: Option<IpAddr>) -> Result<(), Denial> {
        if self.networks.len() >= self.most {
            return Err(Denial::Connections);
        }
        let Some(network) = network else { return Ok(()) };
        let from_there = self.networks.values().filter(|other| **other == Some(network)).count();
        if self.networks.len() >= self.most / 2 && from_there >= self.most_per_network {
            return Err(Denial::FromAddress(network));
        }
        Ok(())
    }
}

impl Behaviour {
    pub fn new() -> Behaviour {
        let arriving =
            || Incoming::new(limits::CONNECTIONS_PENDING, limits::CONNECTIONS_PENDING_PER_ADDRESS);
        Behaviour {
            is_offline: false,
            arriving: [arriving(), arriving()],
            dialled: HashMap::new(),
            inbound: Incoming::new(limits::INBOUND, limits::INBOUND_PER_ADDRESS),
            established: HashMap::new(),
            own: ListenAddresses::default(),
        }
    }

    /// Checks that a further connection to `peer` in the public `network` can be established. The
    /// direction does not matter, as peers have many ways to make this node dial them.
    fn check(&self, peer: &PeerId, network: Option<IpAddr>) -> Result<(), Denial> {
        if self.established.len() >= limits::CONNECTIONS {
            return Err(Denial::Connections);
        }
        let is_short = self.established.len() >= limits::CONNECTIONS / 2;
        if let Some(network) = network
            && is_short
        {
            let networks = self.established.values().map(|(_, end)| reach::public_network(end));
            if networks.filter(|other| *other == Some(network)).count()
                >= limits::INBOUND_PER_ADDRESS
            {
                return Err(Denial::FromAddress(network));
            }
        }
        let to_peer = self.established.values().filter(|(other, _)| other == peer).count();
        if to_peer >= limits::CONNECTIONS_PER_PEER { Err(Denial::ToPeer) } else { Ok(()) }
    }

    /// Checks that a connected peer may be dialled again at `addresses`. Such dials leave half of
    /// the places to others.
    fn check_again(&self, peer: &PeerId, addresses: &[Multiaddr]) -> Result<(), Denial> {
        let again = self.dialled.values().flatten();
        let to_peer = again.clone().filter(|other| *other == peer).count();
        if to_peer >= limits::CONNECTIONS_PER_PEER {
            return Err(Denial::ToPeer);
        }
        if again.count() >= limits::CONNECTIONS_PENDING / 2 {
            return Err(Denial::Connections);
        }
        let ends = self.established.values().filter(|(other, _)| other == peer);
        let is_known = |address: &Multiaddr| {
            let mut ends = ends.clone();
            let address = slice::from_ref(address);
            ends.any(|(_, end)| !reach::worth_trying(address, end, self.own.iter()).is_empty())
        };
        let is_honest = addresses.len() <= limits::DIALLED_AGAIN && addresses.iter().all(is_known);
        if is_honest { Ok(()) } else { Err(Denial::Address) }
    }

    /// Frees the place of a connection that is no longer being established.
    fn settle(&mut self, connection: &ConnectionId) {
        self.dialled.remove(connection);
        for arriving in &mut self.arriving {
            arriving.networks.remove(connection);
        }
    }
}

impl NetworkBehaviour for Behaviour {
    type ConnectionHandler = dummy::ConnectionHandler;
    type ToSwarm = !;

    fn handle_pending_inbound_connection(
        &mut self,
        connection: ConnectionId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<(), ConnectionDenied> {
        let remote = reach::origin(local, remote);
        // Private addresses count, too: an honest peer needs its place only for a moment.
        let network = reach::network(remote);
        let arriving = &mut self.arriving[usize::from(reach::is_tcp(remote))];
        arriving.check(network).map_err(ConnectionDenied::new)?;
        arriving.networks.insert(connection, network);
        Ok(())
    }

    fn handle_established_inbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.settle(&connection);
        let network = reach::public_network(reach::origin(local, remote));
        self.inbound.check(network).map_err(ConnectionDenied::new)?;
        self.check(&peer, network).map_err(ConnectionDenied::new)?;
        Ok(dummy::ConnectionHandler)
    }

    fn handle_pending_outbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: Option<PeerId>,
        addresses: &[Multiaddr],
        _: Endpoint,
    ) -> Result<Vec<Multiaddr>, ConnectionDenied> {
        if self.is_offline {
            return Err(ConnectionDenied::new(Denial::Offline));
        } else if self.dialled.len() >= limits::CONNECTIONS_PENDING {
            return Err(ConnectionDenied::new(Denial::Connections));
        }
        let is_connected =
            |peer: &PeerId| self.established.values().any(|(other, _)| other == peer);
        let again = peer.filter(is_connected);
        if let Some(peer) = &again {
            self.check_again(peer, addresses).map_err(ConnectionDenied::new)?;
        }
        self.dialled.insert(connection, again);
        Ok(Vec::new())
    }

    fn handle_established_outbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        address: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        let is_asked_for = self.dialled.get(&connection).is_some_and(Option::is_some);
        self.settle(&connection);
        let network = reach::public_network(address);
        self.check(&peer, network).map_err(ConnectionDenied::new)?;
        if is_asked_for {
            self.inbound.check(network).map_err(ConnectionDenied::new)?;
            self.inbound.networks.insert(connection, network);
        }
        Ok(dummy::ConnectionHandler)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        self.own.on_swarm_event(&event);
        match event {
            FromSwarm::ConnectionEstablished(up) => {
                let end = reach::far_end(up.endpoint);
                self.established.insert(up.connection_id, (up.peer_id, end.clone()));
                if up.endpoint.is_listener() {
                    self.inbound.networks.insert(up.connection_id, reach::public_network(end));
                }
            }
            FromSwarm::ConnectionClosed(down) => {
                self.established.remove(&down.connection_id);
                self.inbound.networks.remove(&down.connection_id);
            }
            FromSwarm::DialFailure(failure) => {
                self.settle(&failure.connection_id);
                // A later behaviour may have denied the connection.
                self.inbound.networks.remove(&failure.connection_id);
            }
            FromSwarm::ListenFailure(failure) => self.settle(&failure.connection_id),
            _ => {}
        }
    }

    fn on_connection_handler_event(
        &mut self,
        _: PeerId,
        _: ConnectionId,
        event: THandlerOutEvent<Self>,
    ) {
        match event {}
    }

    fn poll(&mut self, _: &mut Context<'_>) -> Poll<ToSwarm<!, THandlerInEvent<Self>>> {
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use libp2p::core::ConnectedPoint;
    use libp2p::core::transport::ListenerId;
    use libp2p::swarm::behaviour::{ConnectionClosed, ConnectionEstablished};
    use libp2p::swarm::{ListenError, ListenFailure, NewListenAddr};

    use super::*;

    fn at(text: &str) -> Multiaddr {
        text.parse().expect("a multiaddr")
    }

    /// The limits of a node, and the number of connections that others have begun so far.
    struct Node {
        limits: Behaviour,
        connections: usize,
    }

    impl Node {
        fn new() -> Node {
            Node { limits: Behaviour::new(), connections: 0 }
        }

        /// Begins a connection from `remote`. Returns none if it is denied.
        fn begin(&mut self, remote: &Multiaddr) -> Option<ConnectionId> {
            self.connections += 1;
            let id = ConnectionId::new_unchecked(self.connections);
            let begun = self.limits.handle_pending_inbound_connection(id, remote, remote);
            begun.is_ok().then_some(id)
        }

        /// Establishes a connection of `peer` from `remote`. Returns none if it is denied.
        fn connect(&mut self, peer: PeerId, remote: &Multiaddr) -> Option<ConnectionId> {
            let id = self.begin(remote)?;
            self.limits.handle_established_inbound_connection(id, peer, remote, remote).ok()?;
            self.limits.on_swarm_event(FromSwarm::ConnectionEstablished(ConnectionEstablished {
                peer_id: peer,
                connection_id: id,
                endpoint: &ConnectedPoint::Listener {
                    local_addr: remote.clone(),
                    send_back_addr: remote.clone(),
                },
                failed_addresses: &[],
                other_established: 0,
            }));
            Some(id)
        }

        /// Establishes a connection to `peer` at `address`. Returns false if it is denied.
        fn dial(&mut self, peer: PeerId, address: &Multiaddr) -> bool {
            let role_override = Endpoint::Dialer;
            let port_use = PortUse::New;
            let is_begun = dials(self, peer, slice::from_ref(address));
            let id = ConnectionId::new_unchecked(self.connections);
            let limits = &mut self.limits;
            let is_up = is_begun
                && limits
                    .handle_established_outbound_connection(
                        id,
                        peer,
                        address,
                        role_override,
                        port_use,
                    )
                    .is_ok();
            if is_up {
                let address = address.clone();
                limits.on_swarm_event(FromSwarm::ConnectionEstablished(ConnectionEstablished {
                    peer_id: peer,
                    connection_id: id,
                    endpoint: &ConnectedPoint::Dialer { address, role_override, port_use },
                    failed_addresses: &[],
                    other_established: 0,
                }));
            }
            is_up
        }

        /// Returns the number of different peers at `remote` that can connect.
        fn crowd(&mut self, remote: &str) -> usize {
            let remote = at(remote);
            let peers = std::iter::repeat_with(PeerId::random).take(2 * limits::CONNECTIONS);
            peers.map_while(|peer| self.connect(peer, &remote)).count()
        }

        /// Returns the number of silent connections that `remote` can begin.
        fn silent(&mut self, remote: &str) -> usize {
            let remote = at(remote);
            (0..2 * limits::CONNECTIONS).map_while(|_| self.begin(&remote)).count()
        }
    }

    #[test]
    fn silent_connections_from_one_address_leave_places_to_others() {
        let half = limits::CONNECTIONS_PENDING / 2;
        let share = limits::CONNECTIONS_PENDING_PER_ADDRESS;
        for [attacker, other] in [["203.0.113.1", "203.0.113.2"], ["10.0.0.1", "10.0.0.2"]] {
            let mut node = Node::new();
            assert_eq!(node.silent(&format!("/ip4/{attacker}/tcp/9")), half);
            assert_eq!(node.silent(&format!("/ip4/{other}/tcp/9")), share);
            assert!(node.connect(PeerId::random(), &at("/ip4/203.0.113.3/tcp/9")).is_some());
        }
        // Sender addresses of QUIC packets can be forged.
        let mut node = Node::new();
        for last in 0..=u8::MAX {
            node.silent(&format!("/ip4/203.0.113.{last}/udp/9/quic-v1"));
        }
        assert_eq!(node.silent("/ip4/203.0.113.1/udp/9/quic-v1"), 0);
        assert!(node.connect(PeerId::random(), &at("/ip4/203.0.113.1/tcp/9")).is_some());
    }

    #[test]
    fn one_address_cannot_take_all_places_for_connections() {
        let mut attacked = Node::new();
        assert_eq!(attacked.crowd("/ip4/203.0.113.1/tcp/9"), limits::INBOUND / 2);
        assert_eq!(attacked.crowd("/ip4/203.0.113.2/tcp/9"), limits::INBOUND_PER_ADDRESS);
        // Many nodes of one machine or of a private network may share an address.
        let left = limits::INBOUND / 2 - limits::INBOUND_PER_ADDRESS;
        assert_eq!(attacked.crowd("/ip4/192.168.0.1/tcp/9"), left);
        assert_eq!(Node::new().crowd("/ip4/127.0.0.1/tcp/9"), limits::INBOUND);
    }

    #[test]
    fn a_peer_has_few_connections_and_leaves_nothing_behind() {
        let mut node = Node::new();
        let remote = at("/ip4/203.0.113.1/tcp/9");
        let peer = PeerId::random();
        let open: Vec<_> = std::iter::from_fn(|| node.connect(peer, &remote)).collect();
        assert_eq!(open.len(), limits::CONNECTIONS_PER_PEER);
        for connection_id in open {
            node.limits.on_swarm_event(FromSwarm::ConnectionClosed(ConnectionClosed {
                peer_id: peer,
                connection_id,
                endpoint: &ConnectedPoint::Listener {
                    local_addr: remote.clone(),
                    send_back_addr: remote.clone(),
                },
                cause: None,
                remaining_established: 0,
            }));
        }
        let silent = node.begin(&remote).expect("a place");
        node.limits.on_swarm_event(FromSwarm::ListenFailure(ListenFailure {
            local_addr: &remote,
            send_back_addr: &remote,
            error: &ListenError::Aborted,
            connection_id: silent,
            peer_id: None,
        }));
        let Behaviour { arriving, dialled, inbound, established, .. } = &node.limits;
        assert!(arriving.iter().chain([inbound]).all(|incoming| incoming.networks.is_empty()));
        assert!(dialled.is_empty() && established.is_empty());
    }

    /// Has the node dial a peer, as libp2p does when the peer asks for it. True if it does.
    fn dials(node: &mut Node, peer: PeerId, addresses: &[Multiaddr]) -> bool {
        node.connections += 1;
        let id = ConnectionId::new_unchecked(node.connections);
        let role = Endpoint::Dialer;
        node.limits.handle_pending_outbound_connection(id, Some(peer), addresses, role).is_ok()
    }

    #[test]
    fn a_connected_peer_is_dialled_only_at_addresses_that_it_can_know() {
        let mut node = Node::new();
        let public = "/ip4/203.0.113.7/udp/1/quic-v1";
        let listener_id = ListenerId::next();
        let own = at("/ip4/10.0.0.2/tcp/1");
        let listens = FromSwarm::NewListenAddr(NewListenAddr { listener_id, addr: &own });
        node.limits.on_swarm_event(listens);
        let [far, near, here] =
            [public, "/ip4/10.0.0.7/tcp/9", "/ip4/127.0.0.1/tcp/9"].map(|end| {
                let peer = PeerId::random();
                node.connect(peer, &at(end)).expect("a place");
                peer
            });
        for (address, is_dialled) in [
            (public, [true, true, true]),
            ("/ip4/10.0.0.1/udp/1/quic-v1", [true, true, true]),
            ("/ip4/192.168.0.1/udp/1/quic-v1", [false, true, true]),
            ("/ip4/10.0.0.1/tcp/80", [false, true, true]),
            ("/ip4/127.0.0.1/tcp/631", [false, false, true]),
            ("/ip4/0.0.0.0/tcp/631", [false; 3]),
            ("/dns4/localhost/tcp/631", [false; 3]),
        ] {
            let dialled = [far, near, here].map(|peer| dials(&mut node, peer, &[at(address)]));
            assert_eq!(dialled, is_dialled, "{address}");
        }
        // One of these addresses suffices for a refusal.
        assert!(!dials(&mut node, far, &[at(public), at("/ip4/127.0.0.1/tcp/631")]));
        // Each address costs a packet of a kilobyte or more, and the peer only a few bytes.
        let many: Vec<Multiaddr> =
            (1..=300).map(|port| at(&format!("/ip4/203.0.113.7/udp/{port}/quic-v1"))).collect();
        assert!(dials(&mut node, far, &many[..limits::DIALLED_AGAIN]));
        assert!(!dials(&mut node, far, &many[..=limits::DIALLED_AGAIN]));
        // A relay in this network answers for peers anywhere.
        let relay = "p2p/12D3KooW9xk7Zp1gejwfwNpfm6L9zH5NL4Bx5rm94LRYJJHJuARZ/p2p-circuit";
        let behind = PeerId::random();
        node.connect(behind, &at(&format!("/ip4/10.0.0.7/tcp/1/{relay}"))).expect("a place");
        assert!(!dials(&mut node, behind, &[at("/ip4/10.0.0.1/tcp/80")]));
        assert!(dials(&mut node, behind, &[at(public)]));
        // The user may name any address of a peer that is not connected yet.
        assert!(dials(&mut node, PeerId::random(), &[at("/ip4/127.0.0.1/tcp/631")]));
    }

    #[test]
    fn peers_that_ask_for_many_dials_leave_places_to_others() {
        let mut node = Node::new();
        let remote = at("/ip4/127.0.0.1/tcp/9");
        let mut dialled = 0;
        for _ in 0..limits::CONNECTIONS_PENDING {
            let peer = PeerId::random();
            node.connect(peer, &remote).expect("a place");
            let many = std::iter::repeat_with(|| dials(&mut node, peer, slice::from_ref(&remote)));
            let many = many.take_while(|is_dialled| *is_dialled).count();
            assert!(many <= limits::CONNECTIONS_PER_PEER);
            dialled += many;
        }
        assert_eq!(dialled, limits::CONNECTIONS_PENDING / 2);
        assert!(dials(&mut node, PeerId::random(), &[remote]));
    }

    #[test]
    fn attackers_cannot_take_all_places_by_being_dialled() {
        // One attacker names its many identities in the DHT.
        let mut node = Node::new();
        let attacker = at("/ip4/203.0.113.1/tcp/9");
        while node.dial(PeerId::random(), &attacker) {}
        assert!(node.connect(PeerId::random(), &at("/ip4/198.51.100.1/tcp/9")).is_some());
        // Attackers at many addresses ask to be dialled back.
        let mut node = Node::new();
        for last in 0..=u8::MAX {
            let peer = PeerId::random();
            let address = at(&format!("/ip4/203.0.113.{last}/tcp/9"));
            if node.connect(peer, &address).is_some() {
                while node.dial(peer, &address) {}
            }
        }
        assert_eq!(node.limits.established.len(), limits::INBOUND);
        assert!(node.dial(PeerId::random(), &at("/ip4/198.51.100.1/tcp/9")));
    }
}
