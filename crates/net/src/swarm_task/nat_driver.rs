//! Connects NAT traversal to the task that owns the libp2p swarm.

use std::collections::HashSet;
use std::net::IpAddr;

use futures::channel::oneshot;
use libp2p::core::transport::{ListenerId, PortUse};
use libp2p::swarm::ConnectionId;
use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p::{Multiaddr, PeerId, kad, relay};
use tokio::time::Instant;

use super::nat_state::NatStatus;
use super::peer::Connection;
use super::state::SwarmTask;
use crate::connecting::nat::relay_places::{Relay, circuit};
use crate::connecting::nat::traversal::Reachability;
use crate::connecting::nat::{ProtocolsEvent, dial_back};
use crate::connecting::streams::{Kind, Opening};
use crate::naming::reach::{Reach, is_relayed, is_tcp};
use crate::transferring::event_queue::Event;
use crate::tuning::NAT;

impl SwarmTask {
    /// Does what is due for the connections to other networks. Called several times per second.
    pub fn traverse(&mut self) {
        if self.parts.swarm.behaviour().limits.is_offline {
            return;
        }
        let now = Instant::now();
        if self.nat.has_moved(&self.parts.addresses.borrow()) {
            self.disconnect_far(now);
        }
        if now < self.nat.reconnect_until {
            for peer in self.nat.lost.clone() {
                let _ = self.dial(Some(peer), Vec::new());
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
            self.give_up(*peer);
        }
        self.nat.reconnect(now, far);
    }

    /// Dials a connected peer once more.
    pub fn dial_again(&mut self, peer: PeerId, addresses: Vec<Multiaddr>, port: PortUse) {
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
        let nat = &mut self.nat;
        let swarm = &mut self.parts.swarm;
        nat.traversal.listening.clone_from(&self.parts.addresses.borrow());
        let addresses = nat.traversal.addresses();
        let reachability = nat.traversal.reachability();
        let behaviour = swarm.behaviour_mut();
        let punched = nat.traversal.punched();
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
            behaviour.nat.set_relay(is_public && !self.parts.upload.is_limited);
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
        nat.status.send_replace(NatStatus { addresses, reachability, relayed });
    }

    /// Moves the traffic from relayed connections to direct ones, and closes the relayed ones after
    /// a while. libp2p punches once for each relayed connection, with the public addresses that it
    /// knows at this time. After a change of the addresses, another relayed connection is needed.
    fn replace_relayed(&mut self, now: Instant) {
        let mut ends = Vec::new();
        let mut again = Vec::new();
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
                (Some(_), Some(since)) if now >= since + NAT.relayed_kept => {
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
