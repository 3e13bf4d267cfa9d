//! Connects NAT traversal to the task that owns the libp2p swarm.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use essaim_jobs::NodeId;
use futures::channel::oneshot;
use libp2p::core::transport::{ListenerId, PortUse};
use libp2p::swarm::ConnectionId;
use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p::{Multiaddr, PeerId, kad, relay};
use tokio::sync::watch;
use tokio::time::Instant;

use super::state::{Connection, PeerState, SwarmTask};
use crate::net::connecting::nat::relay_places::{Relay, circuit};
use crate::net::connecting::nat::traversal::Traversal;
use crate::net::connecting::nat::{ProtocolsEvent, Reachability, dial_back};
use crate::net::connecting::streams::{Kind, Opening};
use crate::net::limits;
use crate::net::naming::addr;
use crate::net::naming::reach::{self, Reach, is_relayed, is_tcp};
use crate::net::transferring::event_queue::Event;

/// NAT traversal in the swarm task.
pub struct Nat {
    traversal: Traversal,
    /// Relays that keep a place for this node, or were asked. For libp2p, each place is a listener.
    places: HashMap<ListenerId, PeerId>,
    /// Addresses at which peers dial this node for hole punching.
    punched: Vec<Multiaddr>,
    /// Time of the latest step.
    stepped: (Instant, SystemTime),
    /// Members to which this node connects anew until the given time, at most
    /// [`limits::RECONNECTED`].
    lost: (Vec<PeerId>, Instant),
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

/// Replacement of a peer's relayed connections by direct ones.
#[derive(Debug)]
pub struct Upgrade {
    /// Addresses of this node that the peer has dialled for hole punching.
    punched: Vec<Multiaddr>,
    /// True if this node has dialled the peer's addresses in this local network.
    is_near_tried: bool,
    /// Time since which there is a direct connection beside the relayed ones.
    direct_since: Option<Instant>,
}

impl Nat {
    pub fn new() -> Nat {
        let now = Instant::now();
        Nat {
            traversal: Traversal::default(),
            places: HashMap::new(),
            punched: Vec::new(),
            stepped: (now, SystemTime::now()),
            lost: (Vec::new(), now),
            status: watch::Sender::default(),
        }
    }

    /// Returns the state for a peer that connects now.
    pub fn on_connected(&mut self, peer: &PeerId) -> Upgrade {
        self.traversal.places.on_connected(peer);
        Upgrade { punched: self.punched.clone(), is_near_tried: false, direct_since: None }
    }

    pub fn on_closed(&mut self, connection: &ConnectionId) {
        self.traversal.on_closed(connection);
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
        let network = |at: &Multiaddr| reach::public_network(at).filter(|_| !is_relayed(at));
        let (Some(by), Some(at)) = (network(&connection.address), network(&observed)) else {
            return;
        };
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
    fn reconnect(&mut self, now: Instant, members: impl IntoIterator<Item = PeerId>) {
        let (lost, until) = &mut self.lost;
        if now >= *until {
            lost.clear();
        }
        for member in members {
            if lost.len() < limits::RECONNECTED && !lost.contains(&member) {
                lost.push(member);
            }
        }
        *until = now + limits::RECONNECT;
    }

    /// True if the machine has slept, or has lost the address that it used for connections to the
    /// internet. All connections to other machines are dead then.
    fn has_moved(&mut self, listening: &[Multiaddr]) -> bool {
        let now = (Instant::now(), SystemTime::now());
        let before = std::mem::replace(&mut self.stepped, now);
        // Some clocks stand still while the machine sleeps.
        let passed = now.1.duration_since(before.1).unwrap_or_default().max(now.0 - before.0);
        let is_gone = |ip: &IpAddr| listening.iter().all(|at| addr::ip(at) != Some(*ip));
        let left = reach::outgoing_ip()
            .and_then(|new| self.traversal.outgoing.replace(new).filter(|old| *old != new));
        passed >= limits::SLEPT || left.as_ref().is_some_and(is_gone)
    }
}

impl PeerState {
    /// True if the peer is connected only through relays.
    pub fn is_relayed(&self) -> bool {
        self.direct_ends().next().is_none()
    }

    /// Returns the addresses at the other ends of the direct connections to the peer.
    fn direct_ends(&self) -> impl Iterator<Item = &Multiaddr> {
        self.connections.values().map(|end| &end.address).filter(|address| !is_relayed(address))
    }

    fn direct_ip(&self) -> Option<IpAddr> {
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
        let was_direct = ended.is_some_and(|end| !is_relayed(&end.address));
        let is_lost = was_direct && self.is_relayed();
        let earlier = self.connections.keys().filter(|other| is_lost && **other < connection);
        earlier.copied().collect()
    }

    fn as_relay(&self, peer: PeerId) -> Option<Relay> {
        let direct = self.claimed.iter().filter(|at| self.is_relay && !is_relayed(at));
        let mut addresses = reach::widest(direct.cloned());
        // Most machines have an IPv4 address.
        addresses.sort_by_key(|at| addr::ip(at).is_none_or(|ip| ip.is_ipv6()));
        let (network, rtt) = (self.public_network(), self.rtt.unwrap_or(Duration::MAX));
        (!addresses.is_empty()).then_some(Relay { peer, addresses, network, rtt })
    }
}

impl SwarmTask {
    /// Does what is due for the connections to other networks. Called several times per second.
    pub fn traverse(&mut self) {
        let now = Instant::now();
        if self.nat.has_moved(&self.parts.addresses.borrow()) {
            self.disconnect_far(now);
        }
        if now < self.nat.lost.1 {
            for peer in self.nat.lost.0.clone() {
                self.dial(Some(peer), Vec::new(), None);
            }
        }
        let relays = self.members().filter_map(|(id, peer)| peer.as_relay(*id)).collect();
        for relay in self.nat.traversal.choose_relays(now, relays) {
            self.reserve(&relay);
        }
        self.ask_for_dials(now);
        self.publish_reachability();
        self.replace_relayed(now);
    }

    /// Asks peers in other networks to dial this node, so that it knows if others can.
    fn ask_for_dials(&mut self, now: Instant) {
        let direct = self.members().filter(|(_, peer)| !peer.is_relayed());
        let helpers: Vec<(PeerId, IpAddr)> =
            direct.filter_map(|(id, peer)| Some((*id, peer.public_network()?))).collect();
        for (peer, address) in self.nat.traversal.next_checks(now, &helpers) {
            let (reply, opened) = oneshot::channel();
            let opening = Opening { kind: Kind::DialBack, reply };
            self.parts.swarm.behaviour_mut().streams.open(peer, opening);
            self.tasks.spawn(async move {
                if let Ok(Ok(stream)) = opened.await
                    && let Err(error) = dial_back::ask(stream, address).await
                {
                    tracing::debug!(%peer, %error, "a peer was not asked to dial this node");
                }
            });
        }
    }

    /// Dials a peer at its request, so that it knows if others can.
    pub fn dial_back(&mut self, peer: PeerId, address: Multiaddr) {
        let state = self.peers.get(&peer);
        if state.is_some_and(|state| dial_back::is_own(&address, state.direct_ends())) {
            // The peer's router may let in what comes from a port that it knows.
            self.dial_again(peer, vec![address], PortUse::New);
        }
    }

    /// Closes all connections to other machines, so that this node connects anew. It would take
    /// long to notice that they are dead.
    fn disconnect_far(&mut self, now: Instant) {
        let is_far = |end: &Connection| Reach::of(&end.address) > Reach::Machine;
        let far = self.members().filter(|(_, peer)| peer.connections.values().any(is_far));
        let far: Vec<PeerId> = far.map(|(id, _)| *id).collect();
        tracing::debug!(peers = far.len(), "the network has changed: connecting anew");
        for peer in &far {
            let _ = self.parts.swarm.disconnect_peer_id(*peer);
        }
        self.nat.reconnect(now, far);
    }

    /// Dials a connected peer once more.
    fn dial_again(&mut self, peer: PeerId, addresses: Vec<Multiaddr>, port: PortUse) {
        let opts = DialOpts::peer_id(peer).condition(PeerCondition::Always).addresses(addresses);
        let opts = if port == PortUse::New { opts.allocate_new_port() } else { opts };
        if let Err(error) = self.parts.swarm.dial(opts.build()) {
            tracing::debug!(%peer, %error, "a peer cannot be dialled again");
        }
    }

    /// Asks a relay for a place.
    fn reserve(&mut self, relay: &Relay) {
        let quic: Vec<_> = relay.addresses.iter().filter(|at| !is_tcp(at)).cloned().collect();
        let is_quic = |end: &Connection| end.is_own_port && !is_tcp(&end.address);
        let peer = self.peers.get(&relay.peer);
        if !quic.is_empty() && !peer.is_some_and(|peer| peer.connections.values().any(is_quic)) {
            // The relay then sees the address that the router gives to this node's QUIC port.
            self.dial_again(relay.peer, quic, PortUse::Reuse);
        }
        match self.parts.swarm.listen_on(circuit(&relay.addresses[0], relay.peer)) {
            Ok(place) => {
                self.nat.places.insert(place, relay.peer);
            }
            Err(error) => {
                tracing::debug!(%error, "a relay cannot be asked for a place");
                self.nat.traversal.places.on_lost(Instant::now(), &relay.peer, true);
            }
        }
    }

    /// Handles the end of a listener. Returns false if the listener is not a place at a relay.
    pub fn on_place_lost(&mut self, place: &ListenerId, is_refused: bool) -> bool {
        let Some(relay) = self.nat.places.remove(place) else { return false };
        let now = Instant::now();
        self.nat.traversal.places.on_lost(now, &relay, is_refused);
        // The connection to the relay may have ended. Others cannot reach this node until it is
        // back there.
        self.nat.reconnect(now, [relay]);
        true
    }

    pub fn on_forwarded(&mut self, addresses: Vec<Multiaddr>) {
        self.nat.traversal.on_forwarded(addresses);
    }

    pub fn on_nat_event(&mut self, event: ProtocolsEvent) {
        use relay::client::Event::ReservationReqAccepted;
        tracing::debug!(?event, "NAT traversal");
        let ProtocolsEvent::Circuits(ReservationReqAccepted { relay_peer_id, renewal, .. }) = event
        else {
            return;
        };
        if renewal {
            // A place lasts as long as its connection. A relay that grants it for no time at all
            // would have this node renew it without a pause.
            let _ = self.parts.swarm.disconnect_peer_id(relay_peer_id);
        } else {
            self.nat.traversal.places.on_held(&relay_peer_id);
            self.publish_reachability();
        }
    }

    /// Tells peers how others can connect to this node, and offers the services for which it is
    /// reachable enough.
    pub fn publish_reachability(&mut self) {
        let (nat, swarm) = (&mut self.nat, &mut self.parts.swarm);
        nat.traversal.listening.clone_from(&self.parts.addresses.borrow());
        let (addresses, reachability) = (nat.traversal.addresses(), nat.traversal.reachability());
        let (behaviour, punched) = (swarm.behaviour_mut(), nat.traversal.punched());
        if punched != nat.punched {
            punched.iter().for_each(|address| behaviour.nat.punch_at(address));
            nat.punched = punched;
        }
        let mode = match reachability {
            // The relay is a server of the DHT.
            Reachability::HolePunching { .. } | Reachability::Relayed { .. } => kad::Mode::Client,
            _ => kad::Mode::Server,
        };
        if behaviour.dht.mode() != mode {
            behaviour.dht.set_mode(Some(mode));
        }
        if !behaviour.streams.has_relayed() {
            let is_direct = matches!(reachability, Reachability::Direct { .. });
            let is_public = is_direct && !nat.traversal.needs_relays();
            behaviour.nat.set_relay(is_public && !self.parts.upload.is_limited());
        }
        // libp2p adds all addresses that it has confirmed.
        let told: HashSet<Multiaddr> = swarm.external_addresses().cloned().collect();
        let wanted: HashSet<Multiaddr> = addresses.iter().cloned().collect();
        told.difference(&wanted).for_each(|address| swarm.remove_external_address(address));
        wanted.difference(&told).for_each(|address| swarm.add_external_address(address.clone()));
        if told != wanted {
            let peers: Vec<PeerId> = swarm.connected_peers().copied().collect();
            swarm.behaviour_mut().identify.push(peers);
        }
        let relayed = self.peers.values().filter(|peer| peer.member && peer.is_relayed());
        let relayed = relayed.map(|peer| peer.node).collect();
        let status = NatStatus { addresses, reachability, relayed };
        nat.status.send_if_modified(|known| {
            let is_news = *known != status;
            *known = status;
            is_news
        });
    }

    /// Moves the traffic from relayed connections to direct ones, and closes the relayed ones after
    /// a while. libp2p punches once for each relayed connection, with the public addresses that it
    /// knows at this time. After a change of the addresses, another relayed connection is needed.
    fn replace_relayed(&mut self, now: Instant) {
        let (mut ends, mut again) = (Vec::new(), Vec::new());
        for (id, peer) in self.peers.iter_mut().filter(|(_, peer)| peer.member) {
            let relayed = peer.connections.iter().filter(|(_, end)| is_relayed(&end.address));
            let relayed: Vec<ConnectionId> = relayed.map(|(connection, _)| *connection).collect();
            match (peer.direct_ip(), peer.upgrade.direct_since) {
                _ if relayed.is_empty() => peer.upgrade.direct_since = None,
                (Some(ip), None) => {
                    peer.upgrade.direct_since = Some(now);
                    self.parts.outboxes.reopen(peer.node);
                    ends.push(Event::Address(peer.node, ip));
                }
                (Some(_), Some(since)) if now >= since + limits::RELAYED_KEPT => {
                    for connection in relayed {
                        self.parts.swarm.close_connection(connection);
                    }
                }
                (Some(_), Some(_)) => {}
                (None, _) => {
                    peer.upgrade.direct_since = None;
                    // Both nodes may be in one private network, where a relay has introduced them.
                    let is_near = |at: &&Multiaddr| Reach::of(at) == Reach::Network;
                    let near: Vec<_> = peer.claimed.iter().filter(is_near).cloned().collect();
                    if !peer.upgrade.is_near_tried && !near.is_empty() {
                        peer.upgrade.is_near_tried = true;
                        again.push((*id, near));
                    }
                    if peer.upgrade.punched != self.nat.punched {
                        peer.upgrade.punched.clone_from(&self.nat.punched);
                        let dialled = peer.connections.values().filter(|end| end.dialled);
                        let known = peer.claimed.iter().chain(dialled.map(|end| &end.address));
                        again.push((*id, known.cloned().collect()));
                    }
                }
            }
        }
        ends.into_iter().for_each(|event| self.emit(event));
        for (id, addresses) in again {
            self.dial_again(id, addresses, PortUse::Reuse);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::swarm_task::upkeep::tests::member;

    #[test]
    fn a_relay_that_is_lost_again_and_again_leaves_room_for_other_members() {
        let (mut nat, now) = (Nat::new(), Instant::now());
        let [relay, member] = [(); 2].map(|()| PeerId::random());
        for _ in 0..limits::RECONNECTED {
            nat.reconnect(now, [relay]);
        }
        nat.reconnect(now, [member]);
        assert_eq!(nat.lost.0, [relay, member]);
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

    #[test]
    fn a_peer_on_ipv4_proves_nothing_about_ipv6() {
        let own: Multiaddr = "/ip6/2001:db8::9/udp/1/quic-v1".parse().expect("a multiaddr");
        let reachability = |end| {
            let (mut nat, mut peer) = (Nat::new(), member(&[end]));
            nat.traversal.listening = vec![own.clone()];
            peer.connections.values_mut().for_each(|end| end.dialled = false);
            nat.on_identify(ConnectionId::new_unchecked(0), &peer, &own);
            nat.traversal.reachability()
        };
        assert_eq!(reachability("/ip4/203.0.113.8/udp/1/quic-v1"), Reachability::Unknown);
        assert_ne!(reachability("/ip6/2001:db8:1::8/udp/1/quic-v1"), Reachability::Unknown);
    }
}
