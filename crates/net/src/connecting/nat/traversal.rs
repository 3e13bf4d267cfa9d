//! Decides which addresses the peers of this node learn, and which of the peers dial this node to
//! find out if others can. Does no input or output: `driver` reports what happens in the network,
//! and carries out the decisions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::Hash;
use std::net::IpAddr;

use libp2p::swarm::ConnectionId;
use libp2p::{Multiaddr, PeerId};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::relay_places::{Places, Relay};
use crate::limits;
use crate::naming::addr::{ip, node_id};
use crate::naming::reach::{Reach, is_relayed, is_tcp, widest};
use crate::tuning::NAT;

/// Way in which peers in other networks can connect to a node. Relays are named by their
/// identifiers, in hexadecimal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reachability {
    /// No peer in another network has tried to connect yet.
    #[default]
    Unknown,
    /// Peers can dial the node on these transports.
    Direct {
        /// True if peers can dial the node by QUIC.
        quic: bool,
        /// True if peers can dial the node by TCP.
        tcp: bool,
    },
    /// The router blocks unexpected connections, but a direct connection to most peers is possible
    /// after a first contact through a relay.
    HolePunching {
        /// Relays at which the node has a place.
        relays: Vec<String>,
    },
    /// The router blocks unexpected connections, and most peers stay connected through a relay.
    Relayed {
        /// Relays at which the node has a place.
        relays: Vec<String>,
    },
    /// Peers cannot dial the node, and no connected peer is a relay.
    Unreachable,
}

/// What a node knows of its place in the network.
#[derive(Debug, Default)]
pub struct Traversal {
    /// Addresses on which this node listens.
    pub listening: Vec<Multiaddr>,
    /// IP address that the machine uses for connections to the internet.
    pub outgoing: Option<IpAddr>,
    /// Addresses at which peers in other networks see this node, by connection, each with the
    /// network of the peer. The connections are those that this node has dialled.
    seen: BTreeMap<ConnectionId, (IpAddr, Multiaddr)>,
    /// The same for connections that the peers have dialled. They count only while there are no
    /// others, as anybody can open them and invent an address.
    reached: BTreeMap<ConnectionId, (IpAddr, Multiaddr)>,
    /// Addresses that the router forwards to this node on request.
    forwarded: Vec<Multiaddr>,
    /// Addresses at which peers in other networks may reach this node, with their attempts.
    checks: HashMap<Multiaddr, Check>,
    pub places: Places,
}

/// Attempts of peers to dial this node at one address.
#[derive(Debug, Default)]
struct Check {
    /// Peers that were asked to, each in another network. There are at most [`limits::DIAL_BACKS`].
    asked: Vec<(PeerId, IpAddr)>,
    /// Time until which the latest of them should have succeeded.
    until: Option<Instant>,
    /// True if a peer has succeeded. `None` until there is a result.
    is_open: Option<bool>,
}

impl Traversal {
    /// Records the address at which a peer in another network sees this node, on a connection that
    /// this node has dialled. Only the first address for each connection counts.
    pub fn on_seen(&mut self, connection: ConnectionId, by: IpAddr, at: Multiaddr) {
        self.seen.entry(connection).or_insert((by, at));
    }

    /// Records the address at which a peer in another network has dialled this node.
    pub fn on_reached(&mut self, connection: ConnectionId, by: IpAddr, at: Multiaddr) {
        self.reached.entry(connection).or_insert((by, at));
    }

    pub fn on_closed(&mut self, connection: &ConnectionId) {
        self.seen.remove(connection);
        self.reached.remove(connection);
    }

    /// Sets the addresses that the router forwards to this node. They count as open until peers
    /// fail to dial them.
    pub fn on_forwarded(&mut self, addresses: Vec<Multiaddr>) {
        if addresses != self.forwarded {
            self.forwarded = addresses;
            self.checks.clear();
        }
    }

    /// Chooses the peers that should now dial this node, each with the address. `helpers` are
    /// connected peers in other networks, each with its network. Several peers try each address in
    /// turn until one succeeds, as a peer may be wrong or dishonest.
    pub fn next_checks(
        &mut self,
        now: Instant,
        helpers: &[(PeerId, IpAddr)],
    ) -> Vec<(PeerId, Multiaddr)> {
        let outside = self.outside();
        if self.checks.len() > limits::CHECKED {
            self.checks.retain(|address, _| outside.contains(address));
        }
        let mut next = Vec::new();
        for address in outside {
            let check = self.checks.entry(address.clone()).or_default();
            if check.is_open == Some(true) || check.until.is_some_and(|until| now < until) {
                continue;
            }
            check.is_open = check.until.map(|_| false);
            if check.until.is_some_and(|until| now >= until + NAT.dial_back_again) {
                // The network may have been down, or all of the peers dishonest.
                check.asked.clear();
            }
            let can_try = |(_, network): &&(PeerId, IpAddr)| {
                let is_new = check.asked.iter().all(|(_, earlier)| earlier != network);
                network.is_ipv4() == is_v4(&address) && is_new
            };
            let helper = helpers.iter().filter(can_try).min_by_key(|_| rand::random::<u32>());
            if let Some((peer, network)) = helper
                && check.asked.len() < limits::DIAL_BACKS
            {
                check.asked.push((*peer, *network));
                check.until = Some(now + NAT.dial_back);
                next.push((*peer, address));
            }
        }
        next
    }

    /// Finds out if a peer that has dialled this node at an address proves that others can. It does
    /// so unless the router has expected it: if it was asked to come from a new port, or if it is
    /// `unexpected` and this node has not dialled anybody yet.
    pub fn on_dialled(&mut self, peer: &PeerId, address: &Multiaddr, unexpected: bool) {
        let mut asked = self.checks.get(address).into_iter().flat_map(|check| &check.asked);
        let was_asked = asked.any(|(other, _)| other == peer);
        let has_dialled = || self.seen.values().any(|(_, at)| is_v4(at) == is_v4(address));
        if (was_asked || unexpected && !has_dialled()) && self.outside().contains(address) {
            self.checks.entry(address.clone()).or_default().is_open = Some(true);
        }
    }

    /// Chooses the relays at which this node should now ask for a place. The results go to
    /// [`Traversal::places`].
    pub fn choose_relays(&mut self, now: Instant, mut relays: Vec<Relay>) -> Vec<Relay> {
        // A node that listens on loopback alone is not meant for other machines.
        let is_local = |at: &Multiaddr| Reach::of(at) == Reach::Machine;
        let is_alone = self.listening.iter().all(is_local);
        relays.retain(|relay| !is_alone || is_local(&relay.addresses[0]));
        let wanted = if self.needs_relays() { limits::RELAYS } else { 0 };
        self.places.choose(now, relays, wanted)
    }

    /// True if some peers can connect to this node only through relays. Many peers have no IPv6, so
    /// an open address of IPv6 suffices only for a node without IPv4.
    pub fn needs_relays(&self) -> bool {
        let is_public = |at: &Multiaddr| Reach::of(at) == Reach::World && is_v4(at);
        let mut outside = self.outside();
        if self.listening.iter().any(|at| is_v4(at) && is_shared(at, self.outgoing)) {
            outside.retain(is_v4);
        }
        match self.reachability_at(&outside) {
            Reachability::Direct { .. } => false,
            // Only the addresses are known.
            Reachability::Unknown => !self.listening.iter().any(is_public),
            _ => true,
        }
    }

    pub fn reachability(&self) -> Reachability {
        self.reachability_at(&self.outside())
    }

    /// Returns the way in which peers can connect to this node if they use only these addresses.
    fn reachability_at(&self, outside: &[Multiaddr]) -> Reachability {
        let is_open = |at: &&Multiaddr| self.is_open(at) == Some(true);
        let tcp = outside.iter().filter(is_open).any(is_tcp);
        // By QUIC, some routers let in every peer to which the node has sent something (RFC 4787:
        // address-dependent filtering). So only an address that needs no router is a proof, or one
        // that the router forwards.
        let is_proof = |at: &Multiaddr| {
            !is_tcp(at) && (tcp || self.listening.contains(at) || self.forwarded.contains(at))
        };
        let quic = outside.iter().filter(is_open).any(is_proof);
        if quic || tcp {
            return Reachability::Direct { quic, tcp };
        }
        if outside.iter().all(|at| self.is_open(at).is_none()) {
            return Reachability::Unknown;
        }
        let held = self.places.held().filter_map(|relay| node_id(&relay.peer));
        let relays: Vec<String> = held.map(|relay| relay.to_string()).collect();
        if relays.is_empty() {
            Reachability::Unreachable
        } else if self.has_steady_port() {
            Reachability::HolePunching { relays }
        } else {
            Reachability::Relayed { relays }
        }
    }

    /// True if a peer in another network could dial this node at the address. `None` until there is
    /// a result.
    fn is_open(&self, address: &Multiaddr) -> Option<bool> {
        let result = self.checks.get(address).and_then(|check| check.is_open);
        result.or_else(|| self.forwarded.contains(address).then_some(true))
    }

    /// True if the router uses the same port for all peers. Otherwise nobody can know the next one,
    /// and hole punching fails with most routers.
    fn has_steady_port(&self) -> bool {
        let seen = self.seen.values().map(|(_, at)| at);
        let seen: HashSet<&Multiaddr> = seen.filter(|at| !is_tcp(at)).collect();
        let ips: HashSet<Option<IpAddr>> = seen.iter().map(|at| ip(at)).collect();
        !seen.is_empty() && ips.len() == seen.len()
    }

    /// Returns the addresses at which peers in other networks may reach this node, if its router
    /// lets them in.
    fn outside(&self) -> Vec<Multiaddr> {
        let mut all = self.forwarded.clone();
        all.extend(self.seen_by_quic());
        for own in self.listening.iter().filter(|own| is_shared(own, self.outgoing)) {
            let like_own = |at: &Multiaddr| if is_v4(at) == is_v4(own) { ip(at) } else { None };
            if Reach::of(own) == Reach::World {
                all.push(own.clone());
            } else if let Some(outer) = self.most_seen(like_own) {
                // A router that lets everybody in uses the port of the node.
                all.extend(own.replace(0, |_| Some(outer.into())));
            }
        }
        all
    }

    /// Returns the addresses at which most peers see the QUIC port of this node, at most one for
    /// IPv4 and one for IPv6.
    fn seen_by_quic(&self) -> impl Iterator<Item = Multiaddr> {
        let has_port = self.listening.iter().any(|own| !is_tcp(own));
        let families = [true, false].into_iter().filter(move |_| has_port);
        families.filter_map(move |wants_v4| {
            self.most_seen(|at| (!is_tcp(at) && is_v4(at) == wants_v4).then(|| at.clone()))
        })
    }

    /// Returns the result of `part` on which most networks agree that see this node. An attacker
    /// has many identities, but few networks. The oldest of several equals wins, so that the result
    /// is steady.
    fn most_seen<T: Eq + Hash>(&self, part: impl Fn(&Multiaddr) -> Option<T>) -> Option<T> {
        let seen = if self.seen.is_empty() { &self.reached } else { &self.seen };
        let mut networks = HashMap::<T, HashSet<IpAddr>>::new();
        for (network, at) in seen.values() {
            if let Some(part) = part(at) {
                networks.entry(part).or_default().insert(*network);
            }
        }
        let parts = seen.values().rev().filter_map(|(_, at)| part(at));
        parts.max_by_key(|part| networks.get(part).map_or(0, HashSet::len))
    }

    /// Returns the addresses at which other nodes can connect to this one, the best first. There
    /// are at most [`limits::HINTS_PER_PEER`].
    pub fn addresses(&self) -> Vec<Multiaddr> {
        let is_shared = |at: &&Multiaddr| is_shared(at, self.outgoing);
        let mut own: Vec<Multiaddr> = self.listening.iter().filter(is_shared).cloned().collect();
        own.sort_by_key(|at| (Reverse(Reach::of(at)), ip(at) != self.outgoing));
        if own.is_empty() {
            own.clone_from(&self.listening);
        }
        let mut all = self.outside();
        all.retain(|at| self.is_open(at) == Some(true));
        all.extend(self.seen_by_quic().chain(own));
        let mut known = HashSet::new();
        all.retain(|address| known.insert(address.clone()));
        let circuits = if self.needs_relays() { self.places.circuits() } else { Vec::new() };
        all.truncate(limits::HINTS_PER_PEER - circuits.len());
        all.extend(circuits);
        all
    }

    /// Returns the addresses at which peers dial this node for hole punching. Peers in other
    /// networks refuse to dial private ones.
    pub fn punched(&self) -> Vec<Multiaddr> {
        let is_usable =
            |at: &Multiaddr| !is_relayed(at) && !is_tcp(at) && Reach::of(at) != Reach::Network;
        widest(self.addresses().into_iter().filter(is_usable))
    }
}

fn is_v4(addr: &Multiaddr) -> bool {
    ip(addr).is_some_and(|ip| ip.is_ipv4())
}

/// True if other machines can use an address of this one. Link-local addresses need the name of a
/// network interface. The first address of a private network belongs to a bridge for containers or
/// virtual machines, unless the machine uses it for connections to the internet.
fn is_shared(addr: &Multiaddr, outgoing: Option<IpAddr>) -> bool {
    match ip(addr) {
        Some(IpAddr::V4(ip)) => {
            let is_bridge = ip.is_private() && ip.octets()[3] == 1 && outgoing != Some(ip.into());
            !ip.is_loopback() && !ip.is_link_local() && !is_bridge
        }
        Some(IpAddr::V6(ip)) => !ip.is_loopback() && !ip.is_unicast_link_local(),
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connecting::nat::relay_places::tests::{network, peer, relay};
    use crate::naming::addr::tests::addrs;

    fn address(text: &str) -> Multiaddr {
        addrs(&[text]).remove(0)
    }

    fn listening(addresses: &[&str]) -> Traversal {
        Traversal { listening: addrs(addresses), ..Traversal::default() }
    }

    /// Creates the state of a node behind a home router.
    fn at_home() -> Traversal {
        listening(&["/ip4/127.0.0.1/tcp/1", "/ip4/192.168.1.7/udp/1/quic-v1"])
    }

    /// Records that a peer in the network `by` sees the node. There is one connection per network.
    fn see(node: &mut Traversal, by: u8, at: &str) {
        node.on_seen(ConnectionId::new_unchecked(by.into()), network(by), address(at));
    }

    /// Lets a peer try all addresses that may be open, in vain.
    fn close(node: &mut Traversal, now: Instant) {
        assert!(!node.next_checks(now, &[(peer(99), network(99))]).is_empty());
        node.next_checks(now + NAT.dial_back, &[]);
    }

    #[test]
    fn a_node_on_loopback_alone_has_no_place_at_relays_elsewhere() {
        let mut node = listening(&["/ip4/127.0.0.1/tcp/1"]);
        let near = Relay { addresses: addrs(&["/ip4/127.0.0.1/tcp/2"]), network: None, ..relay(2) };
        assert_eq!(node.choose_relays(Instant::now(), vec![relay(1), near.clone()]), [near]);
    }

    #[test]
    fn a_node_with_a_public_address_needs_no_relay_until_a_check_fails() {
        let now = Instant::now();
        let relay = relay(1);
        let mut node = listening(&["/ip4/203.0.113.9/tcp/1"]);
        assert_eq!(node.choose_relays(now, vec![relay.clone()]), []);
        close(&mut node, now);
        assert_eq!(node.reachability(), Reachability::Unreachable);
        assert_eq!(node.choose_relays(now, vec![relay.clone()]), [relay]);
    }

    #[test]
    fn a_peer_that_has_dialled_a_node_proves_that_others_can() {
        let own = ["/ip4/203.0.113.9/tcp/1", "/ip4/203.0.113.9/udp/1/quic-v1"];
        let mut node = listening(&own);
        let [tcp, quic] = own.map(address);
        node.on_dialled(&peer(1), &address("/ip4/203.0.113.1/tcp/1"), true);
        assert_eq!(node.reachability(), Reachability::Unknown, "the address is invented");
        node.on_dialled(&peer(1), &tcp, false);
        assert_eq!(node.reachability(), Reachability::Unknown, "the router has expected the peer");
        node.on_dialled(&peer(1), &tcp, true);
        assert_eq!(node.reachability(), Reachability::Direct { quic: false, tcp: true });

        let mut node = listening(&own);
        see(&mut node, 1, own[1]);
        node.on_dialled(&peer(2), &quic, true);
        assert_eq!(node.reachability(), Reachability::Unknown, "the node may have dialled, too");
    }

    #[test]
    fn a_server_that_does_not_know_its_public_address_learns_it_from_those_who_dial_it() {
        let mut node = listening(&["/ip4/10.0.0.2/tcp/1", "/ip4/10.0.0.2/udp/1/quic-v1"]);
        let [tcp, quic] = ["/ip4/203.0.113.9/tcp/1", "/ip4/203.0.113.9/udp/1/quic-v1"].map(address);
        node.on_reached(ConnectionId::new_unchecked(1), network(1), tcp.clone());
        node.on_dialled(&peer(1), &tcp, true);
        assert_eq!(node.reachability(), Reachability::Direct { quic: false, tcp: true });
        let asked = node.next_checks(Instant::now(), &[(peer(1), network(1))]);
        assert_eq!(asked, [(peer(1), quic.clone())]);
        node.on_dialled(&peer(1), &quic, false);
        assert_eq!(node.reachability(), Reachability::Direct { quic: true, tcp: true });
        assert_eq!(node.addresses()[..2], [tcp, quic]);
    }

    #[test]
    fn several_peers_try_to_dial_a_node_before_it_counts_as_closed() {
        let mut now = Instant::now();
        let mut node = listening(&["/ip4/203.0.113.9/tcp/1"]);
        let tcp = node.listening[0].clone();
        assert_eq!(node.next_checks(now, &[]), [], "there is nobody to ask");
        let v6 = "2001:db8::1".parse().expect("an IP address");
        assert_eq!(node.next_checks(now, &[(peer(1), v6)]), [], "the peer may have no IPv4");
        let helpers = [1, 2, 3, 4].map(|number| (peer(number), network(number)));
        let mut asked = HashSet::new();
        for _ in 0..limits::DIAL_BACKS {
            let next = node.next_checks(now, &helpers);
            assert!(next.len() == 1 && next[0].1 == tcp && asked.insert(next[0].0));
            assert_eq!(node.next_checks(now, &helpers), [], "one peer at a time");
            now += NAT.dial_back;
        }
        assert_eq!(node.next_checks(now, &helpers), []);
        assert_eq!(node.reachability(), Reachability::Unreachable);
        // The last one has needed a little longer.
        let last = *asked.iter().next().expect("a peer");
        node.on_dialled(&last, &tcp, false);
        assert_eq!(node.reachability(), Reachability::Direct { quic: false, tcp: true });
    }

    #[test]
    fn liars_cannot_close_a_node_for_ever() {
        let mut node = listening(&["/ip4/203.0.113.9/tcp/1"]);
        let mut now = Instant::now();
        let mut asks = |helpers: &[(PeerId, IpAddr)], after| {
            now += after;
            node.next_checks(now, helpers).len()
        };
        let one_liar = [1, 2, 3].map(|number| (peer(number), network(1)));
        assert_eq!([(); 3].map(|()| asks(&one_liar, NAT.dial_back)), [1, 0, 0]);
        let others = [4, 5, 6].map(|number| (peer(number), network(number)));
        assert_eq!([(); 3].map(|()| asks(&others, NAT.dial_back)), [1, 1, 0]);
        assert_eq!(asks(&others, NAT.dial_back_again), 1);
    }

    #[test]
    fn an_open_address_of_ipv6_replaces_no_relay_for_ipv4() {
        let v6 = "/ip6/2001:db8::9/udp/1/quic-v1";
        let needs_relays = |v4| {
            let mut node = listening(&[v4, v6]);
            node.on_dialled(&peer(1), &address(v6), true);
            node.needs_relays()
        };
        assert!(needs_relays("/ip4/192.168.1.7/udp/1/quic-v1"));
        assert!(!needs_relays("/ip4/203.0.113.9/udp/1/quic-v1"));
        assert!(!needs_relays("/ip4/127.0.0.1/udp/1/quic-v1"));
    }

    #[test]
    fn quic_alone_does_not_prove_that_a_router_lets_everybody_in() {
        let mut node = at_home();
        let [quic, tcp] = ["/ip4/203.0.113.9/udp/1/quic-v1", "/ip4/203.0.113.9/tcp/1"];
        see(&mut node, 1, quic);
        let asked = node.next_checks(Instant::now(), &[(peer(1), network(1))]);
        assert_eq!(asked[0], (peer(1), address(quic)));
        node.on_dialled(&peer(1), &address(quic), false);
        assert_eq!(node.reachability(), Reachability::Unreachable);
        node.on_forwarded(addrs(&[tcp]));
        assert_eq!(node.reachability(), Reachability::Direct { quic: false, tcp: true });
        // The router may have promised too much.
        let now = Instant::now();
        close(&mut node, now);
        assert_eq!(node.reachability(), Reachability::Unreachable);
    }

    #[test]
    fn others_learn_few_addresses_and_none_that_they_cannot_use() {
        let own = [
            "/ip6/2001:db8::9/tcp/1",
            "/ip4/192.168.1.7/tcp/1",
            "/ip4/192.168.1.7/udp/1/quic-v1",
            "/ip4/10.9.0.4/tcp/1",
        ];
        let useless = [
            "/ip4/127.0.0.1/tcp/1",
            "/ip4/172.17.0.1/tcp/1",
            "/ip4/169.254.3.4/tcp/1",
            "/ip6/fe80::9/tcp/1",
        ];
        let mut node = listening(&[&useless[..], &own[3..], &own[..3]].concat());
        node.outgoing = Some([192, 168, 1, 7].into());
        assert_eq!(node.addresses(), addrs(&own));
        assert_eq!(node.punched(), [], "peers elsewhere refuse private addresses");
        // Peers see the node at an address of its router.
        let seen = "/ip4/203.0.113.9/udp/7/quic-v1";
        see(&mut node, 1, seen);
        assert_eq!(node.addresses(), addrs(&[&[seen][..], &own].concat()));
        assert_eq!(node.punched(), addrs(&[seen]));
        // The router lets everybody in at the port on which the node listens.
        let open = "/ip4/203.0.113.9/tcp/1";
        let asked = node.next_checks(Instant::now(), &[(peer(1), network(1))]);
        assert!(asked.contains(&(peer(1), address(open))));
        node.on_dialled(&peer(1), &address(open), false);
        assert_eq!(node.addresses()[..2], addrs(&[open, seen]));
        node.on_closed(&ConnectionId::new_unchecked(1));
        assert_eq!(node.addresses(), addrs(&own));

        let now = Instant::now();
        let relays = [1, 2].map(relay);
        let many: Vec<String> = (2..20).map(|n| format!("/ip4/10.9.0.{n}/tcp/1")).collect();
        let many: Vec<&str> = many.iter().map(String::as_str).collect();
        let mut node = listening(&many);
        node.choose_relays(now, relays.to_vec());
        relays.iter().for_each(|relay| node.places.on_held(&relay.peer));
        let told = node.addresses();
        assert_eq!(told.len(), limits::HINTS_PER_PEER);
        assert!(node.places.circuits().len() == 4 && told.ends_with(&node.places.circuits()));

        let alone = ["/ip4/127.0.0.1/tcp/1"];
        assert_eq!(listening(&alone).addresses(), addrs(&alone));
    }

    #[test]
    fn a_router_that_uses_a_port_for_each_peer_cannot_be_passed() {
        let mut node = at_home();
        let relay = relay(1);
        let now = Instant::now();
        let at = |port: u16| format!("/ip4/203.0.113.9/udp/{port}/quic-v1");
        assert_eq!(node.reachability(), Reachability::Unknown);
        see(&mut node, 1, &at(7));
        close(&mut node, now);
        assert_eq!(node.reachability(), Reachability::Unreachable);
        node.choose_relays(now, vec![relay.clone()]);
        node.places.on_held(&relay.peer);
        see(&mut node, 2, &at(7));
        assert!(matches!(node.reachability(), Reachability::HolePunching { .. }));
        see(&mut node, 3, &at(8));
        assert!(matches!(node.reachability(), Reachability::Relayed { .. }));
        // Most peers see this port, and a peer cannot change its mind.
        see(&mut node, 1, &at(9));
        assert_eq!(node.punched(), [address(&at(7))]);
    }

    #[test]
    fn the_connections_of_one_liar_count_as_one() {
        let mut node = at_home();
        let [real, invented] = ["/ip4/203.0.113.9/udp/7/quic-v1", "/ip4/8.8.8.8/udp/53/quic-v1"];
        for connection in 1..=8 {
            let id = ConnectionId::new_unchecked(connection);
            node.on_seen(id, network(1), address(invented));
        }
        see(&mut node, 9, real);
        see(&mut node, 10, real);
        assert_eq!(node.punched(), addrs(&[real]));
        assert!(!node.addresses().contains(&address(invented)));
    }
}
