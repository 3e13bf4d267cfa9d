//! Discovery of neighbours, the nodes in the local network, by multicast DNS.
//!
//! A new node tells all others its addresses, and asks for theirs. They answer to it alone (RFC 6762, section 5.4), so a newcomer
//! costs each of them three packets, however many they are. With libp2p's own behaviour, each would read the answers of all.
//! A firewall may drop such answers, so a node that gets none asks for answers to all.
//!
//! The answers also reveal a namesake, another node with this one's identity. A copied home folder contains the node's key.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use essaim_os::socket::shared_udp;
use libp2p::core::Endpoint;
use libp2p::core::transport::PortUse;
use libp2p::swarm::{
    ConnectionDenied, ConnectionId, FromSwarm, ListenAddresses, NetworkBehaviour, ToSwarm, dummy,
};
use libp2p::{Multiaddr, PeerId};
use tokio::io::ReadBuf;
use tokio::net::UdpSocket;
use tokio::time::{Instant, Sleep, sleep_until};

use super::mdns::{Audience, Packet};
use crate::limits;
use crate::naming::own_address::{source_ip, unspecified};
use crate::naming::reach::Reach;
use crate::naming::{addr, reach};
use crate::tuning::DISCOVERY;

/// Port of multicast DNS. The next two constants are its addresses.
const PORT: u16 = 5353;
const GROUP_V4: Ipv4Addr = Ipv4Addr::new(224, 0, 0, 251);
const GROUP_V6: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 0xfb);
/// Maximum length of a packet, in bytes. Windows takes a shorter buffer for an error.
const PACKET_BYTES: usize = 9_000;

/// Result of the discovery.
#[derive(Debug)]
pub enum Event {
    /// Nodes of any swarm that have just answered, each with the addresses that are worth dialling.
    Found(HashMap<PeerId, Vec<Multiaddr>>),
    /// Address of another node with this node's identity.
    Namesake(Multiaddr),
}

/// Action that is planned for a later time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Plan {
    /// Tells all neighbours this node's addresses, once it has all of them.
    Announce,
    /// Asks for answers to all, unless a neighbour has answered meanwhile.
    AskAll,
    /// Lets a suspected namesake answer a second time, and hear of this node.
    Confirm,
    /// Reports the neighbours that have answered. The first answers alone would be those of the same few.
    Report,
}

/// Local network of this machine.
struct Network {
    /// Socket for the answers to this node alone.
    receiver: UdpSocket,
    /// The same socket, for sending without a wait.
    sender: std::net::UdpSocket,
    /// Time of this node's latest repeated question, or of anybody's for answers to all.
    asked: Option<Instant>,
    /// Time of this node's latest answer to all.
    answered: Option<Instant>,
}

/// The libp2p behaviour that finds neighbours.
pub struct LocalNetwork {
    me: PeerId,
    is_wanted: bool,
    own: ListenAddresses,
    /// Sockets for the packets to all, by the unspecified address of their family.
    shared: HashMap<IpAddr, UdpSocket>,
    /// Networks by the address from which this node asks there; see [`network_at`].
    networks: HashMap<IpAddr, Network>,
    plans: HashMap<Plan, Instant>,
    timer: Option<Pin<Box<Sleep>>>,
    /// Neighbours that have not been reported yet, at most [`limits::STRANGERS`].
    found: HashMap<PeerId, Vec<Multiaddr>>,
    /// Neighbours that have ever answered, at most [`limits::STRANGERS`].
    known: HashSet<PeerId>,
    /// Beginning of the current second of answers, and the number of the questions in it.
    answers: (Instant, usize),
    /// Foreign address with this node's identity, and the time when it was first heard. It must be heard again, because this
    /// node's own address may have just changed.
    suspect: Option<(Multiaddr, Instant)>,
    packet: Vec<u8>,
}

impl LocalNetwork {
    /// Creates the discovery. Unless it `is_wanted`, it opens no socket.
    pub fn new(me: PeerId, is_wanted: bool) -> LocalNetwork {
        LocalNetwork {
            me,
            is_wanted,
            own: ListenAddresses::default(),
            shared: HashMap::new(),
            networks: HashMap::new(),
            plans: HashMap::new(),
            timer: None,
            found: HashMap::new(),
            known: HashSet::new(),
            answers: (Instant::now(), 0),
            suspect: None,
            packet: vec![0; PACKET_BYTES],
        }
    }

    /// Begins to ask in all networks of this machine, for a swarm that does not listen.
    pub fn enter_all(&mut self) {
        let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
        let ips = interfaces.iter().map(if_addrs::Interface::ip);
        self.be_in(ips.filter(|ip| is_usable(&(*ip).into())).map(network_at).collect());
    }

    /// Asks in each network in which nobody has asked for answers to all for a while (duplicate question suppression, RFC 6762,
    /// section 7.3), nor this node for any. Among few neighbours, that is `pause`.
    pub fn ask(&mut self, audience: Audience, pause: Duration) {
        let pause = crowded(pause, self.known.len());
        let mut has_asked = false;
        for (own, network) in &mut self.networks {
            if network.asked.is_none_or(|at| at.elapsed() >= pause) {
                network.asked = Some(Instant::now());
                network.send(&Packet::Question(audience), group_of(*own));
                has_asked = true;
            }
        }
        if has_asked && audience == Audience::Asker {
            self.plan(Plan::AskAll, DISCOVERY.neighbour_answer);
        }
    }

    /// Returns this node's addresses that are valid in a local network, each with the name of that.
    fn addresses(&self) -> impl Iterator<Item = (IpAddr, &Multiaddr)> {
        let usable = self.own.iter().filter(|address| is_usable(address));
        usable.filter_map(|address| Some((network_at(addr::ip(address)?), address)))
    }

    /// Returns this node's answer in a network, unless it does not listen there.
    fn answer_in(&self, network: IpAddr) -> Option<Packet> {
        let there = self.addresses().filter(|(its, _)| *its == network);
        let addresses =
            Vec::from_iter(there.take(limits::HINTS_PER_PEER).map(|(_, address)| address.clone()));
        (!addresses.is_empty()).then_some(Packet::Answer(self.me, addresses))
    }

    /// Enters the networks with the `present` addresses, and leaves the others.
    fn be_in(&mut self, present: HashSet<IpAddr>) {
        self.networks.retain(|own, _| present.contains(own));
        for own in present {
            if !self.networks.contains_key(&own)
                && let Err(error) = self.enter(own)
            {
                tracing::debug!(%error, %own, "no discovery on a local network");
            }
        }
    }

    fn enter(&mut self, own: IpAddr) -> io::Result<()> {
        let sender = std::net::UdpSocket::bind((own, 0))?;
        sender.set_nonblocking(true)?;
        let receiver = UdpSocket::from_std(sender.try_clone()?)?;
        let network = Network { receiver, sender, asked: None, answered: None };
        network.send(&Packet::Question(Audience::Asker), group_of(own));
        self.networks.insert(own, network);
        self.plan(Plan::AskAll, DISCOVERY.neighbour_answer);
        let family = unspecified(own);
        let shared = match self.shared.entry(family) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                // Other programs on this machine may have such a socket, too.
                let socket = shared_udp(SocketAddr::new(family, PORT))?;
                socket.set_nonblocking(true)?;
                entry.insert(UdpSocket::from_std(socket)?)
            }
        };
        match own {
            IpAddr::V4(own) => shared.join_multicast_v4(GROUP_V4, own),
            IpAddr::V6(_) => shared.join_multicast_v6(&GROUP_V6, 0),
        }
    }

    fn plan(&mut self, plan: Plan, after: Duration) {
        self.plans.entry(plan).or_insert_with(|| Instant::now() + after);
    }

    fn carry_out(&mut self, plan: Plan) -> Option<Event> {
        match plan {
            Plan::Report => return Some(Event::Found(std::mem::take(&mut self.found))),
            Plan::AskAll => self.ask(Audience::All, Duration::ZERO),
            Plan::Announce | Plan::Confirm => {
                for (own, network) in &self.networks {
                    self.answer_in(*own).inspect(|answer| network.send(answer, group_of(*own)));
                    if plan == Plan::Confirm {
                        network.send(&Packet::Question(Audience::Asker), group_of(*own));
                    }
                }
            }
        }
        None
    }

    fn on_question(&mut self, from: SocketAddr, audience: Audience) {
        let now = Instant::now();
        if now >= self.answers.0 + Duration::from_secs(1) {
            self.answers = (now, 0);
        }
        self.answers.1 += 1;
        if self.answers.1 > limits::MDNS_ANSWERS {
            return;
        }
        let Some(own) = network_of(from.ip()) else { return };
        let Some(answer) = self.answer_in(own) else { return };
        let Some(network) = self.networks.get_mut(&own) else { return };
        // The port may be open to the internet, whose questions can have forged senders.
        if audience == Audience::Asker && reach::is_neighbour(from.ip(), own) {
            return network.send(&answer, from);
        }
        network.asked = Some(now);
        if network.answered.is_none_or(|at| now >= at + DISCOVERY.neighbour_answer) {
            network.answered = Some(now);
            network.send(&answer, group_of(own));
        }
    }

    fn on_answer(
        &mut self,
        from: IpAddr,
        peer: PeerId,
        mut named: Vec<Multiaddr>,
    ) -> Option<Event> {
        // Nobody may make this node dial a third machine. With IPv6, packets come from an address that is valid only on the link.
        let is_of_link = matches!(from, IpAddr::V6(ip) if ip.is_unicast_link_local());
        named.retain(|address| {
            is_usable(address) && (is_of_link || addr::ip(address) == Some(from))
        });
        if peer == self.me {
            let foreign =
                named.into_iter().find(|address| self.own.iter().all(|own| own != address));
            return self.on_namesake(foreign?);
        }
        let mut addresses = reach::worth_dialling(&named, named.first()?);
        addresses.truncate(limits::HINTS_PER_PEER);
        if !self.networks.contains_key(&from) {
            self.plans.remove(&Plan::AskAll);
        }
        if self.known.len() < limits::STRANGERS {
            self.known.insert(peer);
        }
        if self.found.len() < limits::STRANGERS {
            self.found.entry(peer).or_insert(addresses);
            self.plan(Plan::Report, DISCOVERY.gathering);
        }
        None
    }

    fn on_namesake(&mut self, address: Multiaddr) -> Option<Event> {
        let Some((first, since)) = &self.suspect else {
            self.suspect = Some((address, Instant::now()));
            self.plan(Plan::Confirm, DISCOVERY.rendezvous);
            return None;
        };
        if since.elapsed() < DISCOVERY.rendezvous {
            return None;
        } else if *first != address {
            self.suspect = Some((address, Instant::now()));
            return None;
        }
        Some(Event::Namesake(address))
    }

    /// Returns the sender and the content of a packet that has arrived at any socket.
    fn receive(&mut self, context: &mut Context<'_>) -> Option<(SocketAddr, Packet)> {
        let own = self.networks.values().map(|network| &network.receiver);
        for socket in self.shared.values().chain(own) {
            let mut buffer = ReadBuf::new(&mut self.packet);
            // An error concerns an earlier packet of this node.
            while let Poll::Ready(from) = socket.poll_recv_from(context, &mut buffer) {
                if let Some(received) = from.ok().zip(Packet::read(buffer.filled())) {
                    return Some(received);
                }
                buffer.clear();
            }
        }
        None
    }

    /// Returns a plan whose time has come.
    fn due(&mut self, context: &mut Context<'_>) -> Option<Plan> {
        let (&plan, &at) = self.plans.iter().min_by_key(|(_, at)| **at)?;
        self.timer.take_if(|timer| timer.deadline() != at);
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(at)));
        if timer.as_mut().poll(context).is_pending() {
            return None;
        }
        self.plans.remove(&plan);
        Some(plan)
    }
}

impl Network {
    fn send(&self, packet: &Packet, to: SocketAddr) {
        let sent = self.sender.send_to(&packet.encode(), to);
        tracing::trace!(?packet, %to, ?sent, "a packet for the local network");
    }
}

impl NetworkBehaviour for LocalNetwork {
    type ConnectionHandler = dummy::ConnectionHandler;
    type ToSwarm = Event;

    fn handle_established_inbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: &Multiaddr,
    ) -> Result<dummy::ConnectionHandler, ConnectionDenied> {
        Ok(dummy::ConnectionHandler)
    }

    fn handle_established_outbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<dummy::ConnectionHandler, ConnectionDenied> {
        Ok(dummy::ConnectionHandler)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        if self.is_wanted && self.own.on_swarm_event(&event) {
            self.be_in(self.addresses().map(|(network, _)| network).collect());
            self.plan(Plan::Announce, DISCOVERY.gathering);
        }
    }

    fn on_connection_handler_event(&mut self, _: PeerId, _: ConnectionId, never: Infallible) {
        match never {}
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<ToSwarm<Event, Infallible>> {
        loop {
            let event = match self.receive(context) {
                Some((from, Packet::Question(audience))) => {
                    self.on_question(from, audience);
                    None
                }
                Some((from, Packet::Answer(peer, named))) => self.on_answer(from.ip(), peer, named),
                None => match self.due(context) {
                    Some(plan) => self.carry_out(plan),
                    None => return Poll::Pending,
                },
            };
            if let Some(event) = event {
                return Poll::Ready(ToSwarm::GenerateEvent(event));
            }
        }
    }
}

/// True if a neighbour can dial the address.
fn is_usable(address: &Multiaddr) -> bool {
    Reach::of(address) > Reach::Machine
        && !reach::is_partial(address)
        && !reach::is_relayed(address)
}

/// Returns the destination of the packets to all machines in the network of this node's address `own`.
fn group_of(own: IpAddr) -> SocketAddr {
    SocketAddr::new(if own.is_ipv4() { GROUP_V4.into() } else { GROUP_V6.into() }, PORT)
}

/// Returns the address from which this node asks in the network in which it has the address `own`. With IPv6, it uses only the
/// interface that the system chooses.
fn network_at(own: IpAddr) -> IpAddr {
    if own.is_ipv4() { own } else { unspecified(own) }
}

/// Returns the address from which this node asks in the network of the machine `other`.
fn network_of(other: IpAddr) -> Option<IpAddr> {
    if other.is_ipv4() { source_ip(other) } else { Some(network_at(other)) }
}

/// Lengthens the `pause` between two questions to which many `neighbours` answer.
fn crowded(pause: Duration, neighbours: usize) -> Duration {
    pause.mul_f64((neighbours as f64 / limits::MDNS_CROWD as f64).max(1.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::naming::addr::tests::addrs;
    use crate::tuning::CONNECTIONS;

    #[test]
    fn a_network_of_any_size_sends_at_most_four_answers_per_second() {
        let pause = |neighbours| crowded(DISCOVERY.mdns_seek, neighbours);
        for neighbours in [0, 1, 32, 33, 1_000, 100_000] {
            assert!(neighbours as f64 / pause(neighbours).as_secs_f64() < 4.001, "{neighbours}");
        }
        // The end of the pause is noticed at the next check.
        assert!(pause(32) + 2 * CONNECTIONS.idle_check < Duration::from_secs(15));
    }

    #[test]
    fn an_answer_counts_only_for_the_machine_that_sends_it() {
        let mut network = LocalNetwork::new(PeerId::random(), true);
        let peer = PeerId::random();
        let named = addrs(&["/ip4/10.0.0.1/tcp/22", "/ip4/10.0.0.2/tcp/1"]);
        network.on_answer(IpAddr::from([203, 0, 113, 9]), peer, named.clone());
        assert!(network.found.is_empty());
        network.on_answer(IpAddr::from([10, 0, 0, 2]), peer, named.clone());
        assert_eq!(network.found[&peer], named[1..]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_foreign_address_with_the_own_identity_is_reported_once_it_is_heard_again() {
        let me = PeerId::random();
        let mut network = LocalNetwork::new(me, true);
        let named = addrs(&["/ip4/10.0.0.2/tcp/1"]);
        let mut hear = || network.on_answer(IpAddr::from([10, 0, 0, 2]), me, named.clone());
        assert!(hear().is_none() && hear().is_none());
        tokio::time::advance(DISCOVERY.rendezvous).await;
        assert!(matches!(hear(), Some(Event::Namesake(address)) if address == named[0]));
    }
}
