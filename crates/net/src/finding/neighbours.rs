//! Search for neighbours, the nodes in the local network, while this node is alone or needs peers.
//!
//! libp2p asks by multicast DNS when a node starts, and seldom afterwards. So nodes would not
//! notice that their networks have been joined. This module asks more often, and libp2p reads the
//! answers. All neighbours answer each question, so the questions are rationed: a node does not ask
//! if another one has just done so (duplicate question suppression, RFC 6762, section 7.3), and it
//! asks less often if it has many neighbours.
#![allow(unreachable_code, reason = "`NetworkBehaviour` derives it for parts without events")]

use std::collections::{HashMap, HashSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use essaim_os::socket::shared_udp;
use libp2p::swarm::NetworkBehaviour;
use libp2p::swarm::behaviour::toggle::Toggle;
use libp2p::{PeerId, mdns};
use tokio::time::Instant;

use crate::limits;
use crate::naming::own_address::{source_ip, unspecified};
use crate::tuning::DISCOVERY;

/// Port of multicast DNS. The next two constants are its addresses.
const PORT: u16 = 5353;
pub const GROUP_V4: Ipv4Addr = Ipv4Addr::new(224, 0, 0, 251);
const GROUP_V6: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 0xfb);
/// DNS question for the nodes of libp2p. Its first two bytes may be any number.
const QUESTION: &[u8] = b"\0\0\0\0\0\x01\0\0\0\0\0\0\x04_p2p\x04_udp\x05local\0\0\x0c\0\x01";

/// Discovery of peers on the local network by multicast DNS. libp2p uses either IPv4 or IPv6.
#[derive(NetworkBehaviour)]
#[behaviour(to_swarm = "mdns::Event")]
pub struct LocalDiscovery {
    pub v4: Toggle<mdns::tokio::Behaviour>,
    pub v6: Toggle<mdns::tokio::Behaviour>,
}

impl LocalDiscovery {
    /// Creates the discovery on the local network, if it is wanted. A network without multicast has
    /// none, and the node works without it.
    pub fn new(me: PeerId, is_wanted: bool) -> LocalDiscovery {
        let of = |enable_ipv6| {
            let query_interval = DISCOVERY.mdns_query;
            let config = mdns::Config { enable_ipv6, query_interval, ..mdns::Config::default() };
            let created = is_wanted.then(|| mdns::tokio::Behaviour::new(config, me)).transpose();
            let created = created.unwrap_or_else(|error| {
                tracing::warn!(%error, "no discovery on the local network");
                None
            });
            Toggle::from(created)
        };
        LocalDiscovery { v4: of(false), v6: of(true) }
    }
}

/// State of the search for neighbours.
#[derive(Debug)]
pub struct Neighbours {
    started: Instant,
    /// Time until which this node needs peers, even if it has some.
    needed_until: Instant,
    /// Time at which this node may dial neighbours again.
    next_dials: Instant,
    /// Number of new neighbours that this node may dial until then.
    dials_left: usize,
    /// `None` while this node does not search.
    questions: Option<Questions>,
}

/// Questions of all nodes in the networks of this machine. A network is named by the address from
/// which this node asks there, see [`network_of`].
#[derive(Debug)]
struct Questions {
    /// Sockets that receive the questions.
    sockets: Vec<UdpSocket>,
    /// Time of the latest question in each network.
    latest: HashMap<IpAddr, Instant>,
}

impl Neighbours {
    pub fn new(now: Instant) -> Neighbours {
        let next_dials = now + DISCOVERY.mdns_seek;
        Neighbours { started: now, needed_until: now, next_dials, dials_left: 0, questions: None }
    }

    /// Records that this node searches for spare CPU.
    pub fn on_needed(&mut self, now: Instant) {
        self.needed_until = now + DISCOVERY.needs_peers;
    }

    /// Searches the local network if it is due, while this node is alone or needs peers. `own` are
    /// the addresses of this machine. Returns all known neighbours if some may be dialled again.
    pub fn seek(
        &mut self,
        now: Instant,
        discovery: &LocalDiscovery,
        own: &HashSet<IpAddr>,
        is_alone: bool,
    ) -> Option<HashSet<PeerId>> {
        let discovery = [&discovery.v4, &discovery.v6].map(|discovery| discovery.as_ref());
        // libp2p asks for a new node.
        let is_new = now < self.started + DISCOVERY.mdns_seek;
        let is_wanted = is_alone || now < self.needed_until;
        if !is_wanted || is_new || discovery.iter().all(Option::is_none) {
            self.questions = None;
            self.dials_left = 0;
            return None;
        }
        let known = discovery.into_iter().flatten().flat_map(|found| found.discovered_nodes());
        let known: HashSet<PeerId> = known.copied().collect();
        let networks = own.iter().filter(|ip| !ip.is_loopback());
        let networks =
            networks.map(|ip| if ip.is_ipv4() { *ip } else { unspecified(*ip) }).collect();
        let questions = self.questions.get_or_insert_with(Questions::new);
        questions.ask(now, &networks, pause(known.len()));
        (now >= self.next_dials).then(|| {
            self.next_dials = now + DISCOVERY.mdns_seek;
            self.dials_left = limits::MDNS_DIALS;
            known
        })
    }

    /// True if a new neighbour may be dialled now. The dial is counted.
    pub fn take_dial(&mut self) -> bool {
        self.dials_left.checked_sub(1).map(|left| self.dials_left = left).is_some()
    }
}

impl Questions {
    fn new() -> Questions {
        // Without a socket, this node asks regardless of others.
        let sockets = [GROUP_V4.into(), GROUP_V6.into()].into_iter().flat_map(open).collect();
        Questions { sockets, latest: HashMap::new() }
    }

    /// Asks in each of the `networks` in which nobody has asked for the time `pause`.
    fn ask(&mut self, now: Instant, networks: &HashSet<IpAddr>, pause: Duration) {
        // The longest packet of multicast DNS. Windows takes a shorter buffer for an error.
        let mut packet = [0; 9_000];
        for socket in &self.sockets {
            for _ in 0..limits::MDNS_PACKETS {
                let Ok((len, from)) = socket.recv_from(&mut packet) else { break };
                if packet[..len].get(2..) == QUESTION.get(2..) {
                    self.latest.extend(network_of(from.ip()).map(|network| (network, now)));
                }
            }
        }
        self.latest.retain(|network, at| networks.contains(network) && now < *at + pause);
        for network in networks {
            self.latest.entry(*network).or_insert_with(|| {
                let group = if network.is_ipv4() { IpAddr::V4(GROUP_V4) } else { GROUP_V6.into() };
                let socket = UdpSocket::bind((*network, 0)).and_then(|socket| {
                    socket.set_nonblocking(true)?;
                    socket.send_to(QUESTION, (group, PORT))
                });
                tracing::trace!(%network, ?socket, "asked the local network for nodes");
                now
            });
        }
    }
}

/// Returns the pause between two questions to which the given number of `neighbours` answer.
fn pause(neighbours: usize) -> Duration {
    DISCOVERY.mdns_seek.mul_f64((neighbours as f64 / limits::MDNS_CROWD as f64).max(1.0))
}

/// Returns the address from which this node asks in the network of the machine `other`. With IPv6,
/// libp2p uses only the interface that the system chooses.
fn network_of(other: IpAddr) -> Option<IpAddr> {
    if other.is_ipv4() { source_ip(other) } else { Some(unspecified(other)) }
}

/// Opens a socket that receives multicast DNS at the address `group`, and does not block. Other
/// programs on this machine may have one, too.
pub fn open(group: IpAddr) -> io::Result<UdpSocket> {
    let socket = shared_udp(SocketAddr::new(unspecified(group), PORT))?;
    socket.set_nonblocking(true)?;
    // Without a route there is no such interface, but Linux also delivers what other sockets of
    // this machine have joined.
    let _ = match group {
        IpAddr::V4(group) => socket.join_multicast_v4(&group, &Ipv4Addr::UNSPECIFIED),
        IpAddr::V6(group) => socket.join_multicast_v6(&group, 0),
    };
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tuning::CONNECTIONS;

    #[test]
    fn a_network_of_any_size_sends_at_most_four_answers_per_second() {
        for neighbours in [0, 1, 32, 33, 1_000, 100_000] {
            assert!(neighbours as f64 / pause(neighbours).as_secs_f64() < 4.001, "{neighbours}");
        }
        // A question of another node is noticed at the next check, and so is the end of the pause.
        assert!(pause(32) + 2 * CONNECTIONS.idle_check < Duration::from_secs(15));
    }
}
