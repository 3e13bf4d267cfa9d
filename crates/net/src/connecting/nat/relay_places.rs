//! Decides at which relays this node has a place. A relay passes connections on to the nodes that
//! have a place there.

use std::collections::{BTreeMap, HashSet};
use std::net::IpAddr;
use std::time::Duration;

use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, PeerId};
use tokio::time::Instant;

use crate::limits;
use crate::naming::reach::is_tcp;
use crate::tuning::NAT;

/// A connected member that passes on connections to its peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Relay {
    pub peer: PeerId,
    /// Addresses at which others can dial the relay, the best first. There is at least one.
    pub addresses: Vec<Multiaddr>,
    /// Public network of the relay. `None` if the relay is in this local network.
    pub network: Option<IpAddr>,
    pub rtt: Duration,
}

/// Places of this node at relays, and requests for them.
#[derive(Debug, Default)]
pub struct Places(BTreeMap<PeerId, RelayPlace>);

#[derive(Debug)]
struct RelayPlace {
    relay: Relay,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The relay was asked for the place at the given time.
    Asked(Instant),
    Held,
    /// The relay is not asked again before the given time.
    Refused(Instant),
}

impl Places {
    /// Chooses the nearest relays at which this node should now ask for a place, so that it has
    /// `wanted` places. The results go to [`Places::on_held`] and [`Places::on_lost`].
    pub fn choose(&mut self, now: Instant, mut relays: Vec<Relay>, wanted: usize) -> Vec<Relay> {
        for place in self.0.values_mut() {
            if matches!(place.state, State::Asked(since) if now >= since + NAT.relay_answer) {
                place.state = State::Refused(now + NAT.relay_again);
            }
        }
        self.0.retain(|_, place| !matches!(place.state, State::Refused(until) if now >= until));
        let is_kept = |place: &&RelayPlace| !matches!(place.state, State::Refused(_));
        let kept = self.0.values().filter(is_kept).count();
        relays.retain(|relay| !self.0.contains_key(&relay.peer));
        relays.sort_by_key(|relay| relay.rtt);
        // An attacker near to this node could otherwise be all of its relays.
        let mut networks: HashSet<IpAddr> =
            self.0.values().filter_map(|place| place.relay.network).collect();
        relays.retain(|relay| relay.network.is_none_or(|network| networks.insert(network)));
        relays.truncate(wanted.saturating_sub(kept));
        for relay in &relays {
            self.0
                .insert(relay.peer, RelayPlace { relay: relay.clone(), state: State::Asked(now) });
        }
        relays
    }

    /// Records that a relay keeps a place for this node.
    pub fn on_held(&mut self, relay: &PeerId) {
        if let Some(place) = self.0.get_mut(relay) {
            place.state = State::Held;
        }
    }

    /// Records that a relay has refused a place, or that a place has ended with the connection to
    /// the relay.
    pub fn on_lost(&mut self, now: Instant, relay: &PeerId, is_refused: bool) {
        let Some(place) = self.0.get_mut(relay) else { return };
        if is_refused || place.state != State::Held {
            place.state = State::Refused(now + NAT.relay_again);
        } else {
            self.0.remove(relay);
        }
    }

    /// Records that a peer connects that was not connected. If it has refused a place, it can be
    /// asked again: the request may have failed with the previous connection.
    pub fn on_connected(&mut self, peer: &PeerId) {
        if self.0.get(peer).is_some_and(|place| matches!(place.state, State::Refused(_))) {
            self.0.remove(peer);
        }
    }

    /// Returns the relays that keep a place for this node.
    pub fn held(&self) -> impl Iterator<Item = &Relay> {
        self.0.values().filter(|place| place.state == State::Held).map(|place| &place.relay)
    }

    /// Returns the addresses of this node through relays, at most two for each relay: one for QUIC,
    /// and one for networks without UDP.
    pub fn circuits(&self) -> Vec<Multiaddr> {
        let circuits = self.held().take(limits::RELAYS).flat_map(|relay| {
            let best = |tcp: bool| relay.addresses.iter().find(|at| is_tcp(at) == tcp);
            [best(false), best(true)].into_iter().flatten().map(move |at| circuit(at, relay.peer))
        });
        circuits.collect()
    }
}

/// Returns the address of a node that has a place at the given relay.
pub fn circuit(relay_address: &Multiaddr, relay: PeerId) -> Multiaddr {
    relay_address.clone().with(Protocol::P2p(relay)).with(Protocol::P2pCircuit)
}

#[cfg(test)]
pub mod tests {
    use essaim_jobs::NodeId;

    use super::*;
    use crate::naming::addr::peer_id;
    use crate::naming::addr::tests::addrs;

    pub(in crate::connecting::nat) fn peer(number: u8) -> PeerId {
        peer_id(NodeId([number; 32]))
    }

    pub(in crate::connecting::nat) fn network(last: u8) -> IpAddr {
        [198, 51, 100, last].into()
    }

    /// Creates a relay at the public IP address 198.51.100.`last`, which is also its distance.
    pub(in crate::connecting::nat) fn relay(last: u8) -> Relay {
        let at = |rest: &str| format!("/ip4/198.51.100.{last}/{rest}");
        Relay {
            peer: peer(last),
            addresses: addrs(&[&at("tcp/4001"), &at("udp/4001/quic-v1")]),
            network: Some(network(last)),
            rtt: Duration::from_millis(last.into()),
        }
    }

    #[test]
    fn a_node_keeps_places_at_the_nearest_relays() {
        let mut places = Places::default();
        let now = Instant::now();
        let [far, near, middle] = [9, 1, 5].map(relay);
        let all = || vec![far.clone(), near.clone(), middle.clone()];
        assert_eq!(places.choose(now, all(), 2), [near.clone(), middle.clone()]);
        assert_eq!(places.circuits(), [], "no relay has answered");
        places.on_held(&near.peer);
        places.on_lost(now, &middle.peer, true);
        assert_eq!(places.choose(now, all(), 2), std::slice::from_ref(&far), "one has refused");
        let through = addrs(&["/ip4/198.51.100.1/udp/4001/quic-v1", "/ip4/198.51.100.1/tcp/4001"]);
        let through: Vec<_> = through.iter().map(|at| circuit(at, near.peer)).collect();
        assert_eq!(places.circuits(), through);

        // A relay that is connected again is asked at once, and one that has refused is not.
        places.on_held(&far.peer);
        places.on_lost(now, &far.peer, false);
        assert_eq!(places.choose(now, all(), 2), std::slice::from_ref(&far));
        places.on_lost(now, &far.peer, true);
        assert_eq!(places.choose(now, all(), 2), []);
        places.on_connected(&far.peer);
        assert_eq!(
            places.choose(now, all(), 2),
            std::slice::from_ref(&far),
            "the connection is another one"
        );
        places.on_lost(now, &far.peer, true);
        assert_eq!(places.choose(now + NAT.relay_again, all(), 2), std::slice::from_ref(&middle));
    }

    #[test]
    fn neither_silent_relays_nor_those_of_one_attacker_cut_a_node_off() {
        let mut places = Places::default();
        let now = Instant::now();
        let [near, far, further] = [1, 9, 20].map(relay);
        let twin = Relay { peer: peer(2), ..near.clone() };
        let all = || vec![near.clone(), twin.clone(), far.clone()];
        assert_eq!(places.choose(now, all(), 2), [near.clone(), far.clone()]);
        places.on_held(&far.peer);
        let later = now + NAT.relay_answer;
        assert_eq!(places.choose(later, all(), 2), [], "another identity at the same address");
        assert_eq!(places.choose(later, vec![twin.clone(), further.clone()], 2), [further]);
    }
}
