//! Upkeep of the connections to members, in the task that owns the libp2p swarm. A node that takes
//! part in no job has few connections (`trimming`), and looks after them seldom. A node that takes
//! part in one closes none, and notices within seconds if one is dead.

use std::collections::{HashSet, VecDeque};
use std::time::Duration;

use futures::channel::oneshot;
use libp2p::multiaddr::Protocol;
use libp2p::swarm::ConnectionId;
use libp2p::swarm::dial_opts::DialOpts;
use libp2p::{Multiaddr, PeerId, Stream};
use tokio::time::Instant;

use super::behaviour::Topic;
use super::state::{PeerState, Query, SwarmTask};
use crate::net::connecting::streams::{Kind, OpenError, Opening};
use crate::net::connecting::trimming::{Link, missing, surplus};
use crate::net::limits;
use crate::net::naming::addr;
use crate::net::naming::reach::{self, Reach};

/// Peers to which this node can connect if it has few members.
#[derive(Debug)]
pub struct Candidates {
    /// Peers found on the local network, each with its addresses. Some of them belong to other
    /// swarms. There are at most [`limits::STRANGERS`].
    near: VecDeque<(PeerId, Vec<Multiaddr>)>,
    /// Time of the next search in the DHT's routing table, and the pause after that search.
    next: (Instant, Duration),
    /// Number of members that this node lacked at the latest check.
    missing: usize,
    /// Unfinished dials of addresses that may be out of date.
    pub tried: HashSet<ConnectionId>,
}

impl Candidates {
    pub fn new(now: Instant) -> Candidates {
        let (shortest, _) = limits::SEEK_PAUSE;
        Candidates {
            near: VecDeque::new(),
            next: (now + shortest, shortest),
            missing: 0,
            tried: HashSet::new(),
        }
    }

    /// Adds a peer of the local network. If there are too many, forgets the one found first.
    pub fn add(&mut self, peer: PeerId, addresses: Vec<Multiaddr>) {
        self.near.retain(|(other, _)| *other != peer);
        if self.near.len() >= limits::STRANGERS {
            self.near.pop_front();
        }
        self.near.push_back((peer, addresses));
    }

    /// True if it is time to search the DHT's routing table. This node lacks `missing` members.
    fn is_due(&mut self, now: Instant, missing: usize) -> bool {
        let (shortest, longest) = limits::SEEK_PAUSE;
        let has_lost = missing > std::mem::replace(&mut self.missing, missing);
        let (at, pause) = match self.next {
            _ if missing == 0 => (now + shortest, shortest),
            (at, _) if has_lost => (at.min(now + shortest), shortest),
            next => next,
        };
        let is_due = missing > 0 && now >= at;
        self.next = if is_due { (now + pause, longest.min(2 * pause)) } else { (at, pause) };
        is_due
    }
}

/// Question to a peer if it is still there. Only peers that take part in a job ask it.
#[derive(Debug, Default)]
pub struct Probe {
    asked: Option<Instant>,
    /// Connection on which the peer was asked.
    connection: Option<ConnectionId>,
    answer: Option<oneshot::Receiver<Result<Stream, OpenError>>>,
    /// Time of the latest step.
    stepped: Option<Instant>,
}

/// Next step of a [`Probe`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Wait,
    Ask,
    /// The peer has not answered in time.
    Close,
}

impl Probe {
    /// Returns the next step. A peer is asked once, and again and again if `is_used` is true.
    fn step(&mut self, now: Instant, is_used: bool) -> Step {
        let before = self.stepped.replace(now);
        if before.is_some_and(|before| now >= before + limits::PROBE) {
            // This node has stood still itself, and has perhaps not read the answer yet.
            (self.asked, self.answer) = (None, None);
        }
        let Some(answer) = &mut self.answer else {
            let is_due = self.asked.is_none_or(|at| is_used && now >= at + limits::PROBE);
            return if is_due { Step::Ask } else { Step::Wait };
        };
        let is_late = self.asked.is_none_or(|at| now >= at + limits::PROBE_ANSWER);
        let step = match answer.try_recv() {
            Ok(None) if !is_late => return Step::Wait,
            Ok(None) => Step::Close,
            Ok(Some(Err(OpenError::TimedOut))) => Step::Close,
            // Even a refusal is a sign of life.
            _ => Step::Wait,
        };
        self.answer = None;
        step
    }
}

impl PeerState {
    /// True if the peer has open streams to this node, for messages or files.
    fn has_streams(&self) -> bool {
        self.streams.available_permits() < limits::STREAMS_PER_PEER
    }

    /// Returns the connection on which this node opens streams to the peer: the latest direct one.
    fn latest_connection(&self) -> Option<ConnectionId> {
        let all = self.connections.iter();
        let latest = all.map(|(id, end)| (!reach::is_relayed(&end.address), *id)).max();
        latest.map(|(_, id)| id)
    }

    /// Returns the connections that are dead if the peer has not answered. Later ones may be alive,
    /// as the peer connects anew after it has got another address.
    fn silent_connections(&self) -> impl Iterator<Item = ConnectionId> {
        self.connections.keys().copied().filter(|id| Some(*id) <= self.probe.connection)
    }

    /// True if a connection to the peer can be dead without the system noticing it.
    fn can_vanish(&self) -> bool {
        let mut ends = self.connections.values().map(|connection| &connection.address);
        ends.any(|end| Reach::of(end) > Reach::Machine || !reach::is_tcp(end))
    }

    /// Takes bytes that have arrived on an ordered connection for the answer to the question, which
    /// may wait behind a file. They say nothing about a connection by QUIC, nor about one that the peer
    /// has replaced by a later one.
    fn on_heard(&mut self, now: Instant) {
        let asked_on = self.probe.connection.or_else(|| self.latest_connection());
        let end = asked_on.and_then(|id| self.connections.get(&id)).map(|end| &end.address);
        let is_ordered = |end: &Multiaddr| reach::is_tcp(end) || reach::is_relayed(end);
        let mut later = self.connections.iter().filter(|(id, _)| Some(**id) > asked_on);
        if end.is_some_and(is_ordered) && !later.any(|(_, end)| is_ordered(&end.address)) {
            self.probe = Probe { asked: Some(now), ..Probe::default() };
        }
    }

    /// True if others connect to the peer through this node, `me`.
    fn is_relayed_by(&self, me: PeerId) -> bool {
        let is_here = |at: &Multiaddr| at.iter().any(|part| part == Protocol::P2p(me));
        self.claimed.iter().any(|at| reach::is_relayed(at) && is_here(at))
    }
}

impl SwarmTask {
    /// Does what is due for the connections to members. Called several times per second, or every
    /// two seconds if this node is idle.
    pub fn tend(&mut self) {
        let now = Instant::now();
        let heard = self.parts.heard.take();
        self.seek_members(now);
        self.seek_neighbours(now);
        self.join_dht_if_due();
        if self.is_working() {
            self.probe_members(now, &heard);
        } else {
            self.peers.values_mut().for_each(|peer| peer.probe = Probe::default());
            self.trim();
        }
    }

    /// Returns the time until the next call of [`SwarmTask::tend`].
    pub fn check_interval(&self) -> Duration {
        let is_quiet = !self.is_working() && self.moved.elapsed() >= limits::SETTLED;
        if is_quiet { limits::IDLE_CHECK } else { limits::CHECK }
    }

    /// True if this node takes part in a job.
    fn is_working(&self) -> bool {
        self.topics.values().any(|topic| matches!(topic, Topic::Job(_)))
    }

    /// Connects to more peers if this node has few members.
    pub fn seek_members(&mut self, now: Instant) {
        let chosen = self.members().filter(|(_, peer)| peer.is_chosen);
        let chosen = reach::independent(chosen.map(|(_, peer)| peer.public_network()));
        let missing = missing(self.members().count(), chosen);
        let mut wanted = missing.saturating_sub(self.pending_dials());
        while wanted > 0
            && let Some((peer, addresses)) = self.candidates.near.pop_front()
        {
            if !self.peers.contains_key(&peer) && !self.strangers.contains(&peer) {
                self.choose(peer, addresses);
                wanted -= 1;
            }
        }
        if self.candidates.is_due(now, missing) {
            let mut others = self.parts.swarm.behaviour_mut().dht.peers();
            others.retain(|peer| !self.peers.contains_key(peer));
            for peer in sample(others, wanted) {
                self.choose(peer, Vec::new());
            }
        }
    }

    /// Lets the DHT make its connections if this node has few peers, or is no longer new. Gossip
    /// needs no DHT, so a node that runs one short job among enough peers never pays for it.
    pub fn join_dht_if_due(&mut self) {
        let peers = self.peers.len() + self.pending_dials();
        let is_lonely = self.joining.is_some() && peers < limits::MEMBERS_LOW;
        if is_lonely || self.started.elapsed() >= limits::DHT_DELAY {
            self.parts.swarm.behaviour_mut().dht.allow_dials();
        }
    }

    /// Returns the number of connections that this node is establishing, and expects to get.
    fn pending_dials(&self) -> usize {
        let all = self.parts.swarm.network_info().connection_counters().num_pending_outgoing();
        (all as usize).saturating_sub(self.candidates.tried.len())
    }

    /// Dials addresses at which members have been. No peer is named, because a dial of an old
    /// address would hold up those of the peer's new ones.
    pub fn try_addresses(&mut self, addresses: Vec<Multiaddr>) {
        for address in addresses {
            let opts = DialOpts::unknown_peer_id().address(address).build();
            let connection = opts.connection_id();
            if self.parts.swarm.dial(opts).is_ok() {
                self.candidates.tried.insert(connection);
            }
        }
    }

    /// Dials a peer that this node has chosen as a member.
    pub fn choose(&mut self, peer: PeerId, addresses: Vec<Multiaddr>) {
        // The channel marks the attempt as this node's own choice. Nobody waits for the outcome.
        self.dial(Some(peer), addresses, Some(oneshot::channel().0));
    }

    /// Searches the DHT for a member of a job. Anybody can invent members, so the number of
    /// searches is limited, and an idle node makes none.
    pub fn locate_member(&mut self, peer: PeerId, reply: oneshot::Sender<()>) {
        let is_search = |query: &&Query| matches!(query, Query::Locate(_));
        let searches = self.queries.values().filter(is_search).count();
        if self.is_working() && searches < limits::LOCATED_AT_ONCE {
            let dht = &mut self.parts.swarm.behaviour_mut().dht;
            dht.allow_dials();
            let id = dht.get_n_closest_peers(peer, limits::NEAREST);
            self.queries.insert(id, Query::Locate(reply));
        }
    }

    /// Closes the connections that an idle node does not need. Peers that take part in a job keep
    /// theirs.
    fn trim(&mut self) {
        if self.members().count() <= limits::MEMBERS_HIGH {
            return;
        }
        let announcements = Topic::Jobs.name(&self.parts.name).hash();
        let gossip = &self.parts.swarm.behaviour().gossip;
        let working = gossip
            .all_peers()
            .filter(|(_, topics)| topics.iter().any(|topic| **topic != announcements));
        let mut needed: HashSet<PeerId> = working.map(|(peer, _)| *peer).collect();
        needed.extend(gossip.all_mesh_peers().chain(self.nat.relays()));
        let me = addr::peer_id(self.parts.node);
        let link = |(id, peer): (&PeerId, &PeerState)| Link {
            peer: *id,
            is_needed: needed.contains(id) || peer.has_streams() || peer.is_relayed_by(me),
            is_chosen: peer.is_chosen,
            network: peer.public_network(),
            age: peer.since.elapsed(),
        };
        let links: Vec<Link<PeerId>> = self.members().map(link).collect();
        for peer in surplus(&links) {
            tracing::debug!(%peer, "this node has nothing to do, and enough other members");
            let _ = self.parts.swarm.disconnect_peer_id(peer);
        }
    }

    /// Finds dead connections. It would take long to notice them otherwise. Bytes have just
    /// arrived from the peers in `heard`.
    fn probe_members(&mut self, now: Instant, heard: &HashSet<PeerId>) {
        let relays: HashSet<PeerId> = self.nat.relays().copied().collect();
        let mut dead = Vec::new();
        let members = self.peers.iter_mut().filter(|(_, peer)| peer.member);
        for (id, peer) in members.filter(|(_, peer)| peer.can_vanish()) {
            if heard.contains(id) {
                peer.on_heard(now);
            }
            let is_used = peer.has_streams() || relays.contains(id);
            match peer.probe.step(now, is_used) {
                Step::Wait => {}
                Step::Ask => {
                    let (reply, answer) = oneshot::channel();
                    peer.probe = Probe {
                        asked: Some(now),
                        connection: peer.latest_connection(),
                        answer: Some(answer),
                        stepped: Some(now),
                    };
                    // A member answers each hello.
                    let opening = Opening { kind: Kind::Hello, reply };
                    self.parts.swarm.behaviour_mut().streams.open(*id, opening);
                }
                Step::Close => {
                    tracing::debug!(peer = %id, "a peer does not answer: disconnecting");
                    dead.extend(peer.silent_connections());
                }
            }
        }
        for connection in dead {
            self.parts.swarm.close_connection(connection);
        }
    }
}

/// Chooses up to `count` of the items at random. The nodes of a swarm thus choose different peers.
pub fn sample<T>(mut items: Vec<T>, count: usize) -> Vec<T> {
    items.sort_by_cached_key(|_| rand::random::<u64>());
    items.truncate(count);
    items
}

#[cfg(test)]
pub mod tests {
    use std::sync::Arc;

    use essaim_jobs::NodeId;
    use tokio::sync::Semaphore;

    use super::*;
    use crate::net::naming::addr::tests::addrs;
    use crate::net::swarm_task::nat_driver::Nat;
    use crate::net::swarm_task::state::Connection;

    /// Creates a member that was dialled at the given addresses. The connections have the numbers
    /// 0, 1, and so on.
    pub(in crate::net) fn member(ends: &[&str]) -> PeerState {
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
            claimed: Vec::new(),
            is_relay: false,
            agent: String::new(),
            rtt: None,
            streams: Arc::new(Semaphore::new(1)),
            reader: None,
            upgrade: Nat::new().on_connected(&PeerId::random()),
            probe: Probe::default(),
        }
    }

    #[test]
    fn a_node_with_few_members_searches_ever_less_often_until_it_has_enough() {
        let began = Instant::now();
        let mut candidates = Candidates::new(began);
        let mut searches = |seconds: std::ops::Range<u64>, missing| -> Vec<u64> {
            let at = |second: &u64| began + Duration::from_secs(*second);
            seconds.filter(|second| candidates.is_due(at(second), missing)).collect()
        };
        assert_eq!(searches(0..100, 1), [5, 10, 20, 40, 80]);
        assert_eq!(searches(100..200, 0), [0_u64; 0]);
        assert_eq!(searches(200..220, 1), [204, 209, 219]);
        assert_eq!(searches(220..240, 2), [225, 230], "it has lost another member");
        // A member that comes and goes cannot put the search off.
        let each = (240..260).zip([1, 2].into_iter().cycle());
        let found: Vec<u64> =
            each.flat_map(|(at, missing)| searches(at..at + 1, missing)).collect();
        assert_eq!(found, [240, 246, 251, 256]);
    }

    #[test]
    fn peers_found_on_the_local_network_are_remembered_within_bounds() {
        let mut candidates = Candidates::new(Instant::now());
        let peers: Vec<PeerId> =
            std::iter::repeat_with(PeerId::random).take(limits::STRANGERS + 1).collect();
        for peer in peers.iter().chain(&peers) {
            candidates.add(*peer, Vec::new());
        }
        assert_eq!(candidates.near.len(), limits::STRANGERS);
        assert_eq!(candidates.near.back(), Some(&(peers[limits::STRANGERS], Vec::new())));
    }

    #[test]
    fn only_a_peer_that_does_not_answer_is_disconnected() {
        let began = Instant::now();
        let later = began + limits::PROBE;
        for (answer, next) in [
            (Some(OpenError::TimedOut), Step::Close),
            (Some(OpenError::NotSpoken), Step::Wait),
            (None, Step::Wait),
        ] {
            let mut probe = Probe::default();
            assert_eq!(probe.step(began, false), Step::Ask, "a new connection may be dead");
            let (reply, answered) = oneshot::channel();
            probe = Probe { asked: Some(began), answer: Some(answered), ..Probe::default() };
            assert_eq!(probe.step(later, true), Step::Wait, "the peer has time to answer");
            match answer {
                Some(error) => drop(reply.send(Err(error))),
                None => drop(reply),
            }
            assert_eq!(probe.step(later, true), next);
            assert_eq!(probe.step(later, false), Step::Wait, "the connection is not used");
            assert_eq!(probe.step(later, true), Step::Ask);
        }
        let (_reply, answered) = oneshot::channel();
        let late = began + limits::PROBE_ANSWER;
        let mut probe = Probe { asked: Some(began), answer: Some(answered), ..Probe::default() };
        assert_eq!(probe.step(late - limits::PROBE / 2, true), Step::Wait);
        assert_eq!(probe.step(late, true), Step::Close);
    }

    #[test]
    fn a_peer_whose_answer_waits_behind_a_file_is_not_disconnected() {
        let relay = "p2p/12D3KooW9xk7Zp1gejwfwNpfm6L9zH5NL4Bx5rm94LRYJJHJuARZ/p2p-circuit";
        let relayed = format!("/ip4/203.0.113.9/udp/1/quic-v1/{relay}");
        let (quic, tcp) = ("/ip4/203.0.113.8/udp/1/quic-v1", "/ip4/203.0.113.8/tcp/1");
        for (ends, next) in [
            (&[&*relayed][..], Step::Wait),
            (&[tcp], Step::Wait),
            (&[quic], Step::Close),
            (&[tcp, &relayed], Step::Close),
        ] {
            let (mut peer, began) = (member(ends), Instant::now());
            let (_reply, answered) = oneshot::channel();
            peer.probe = Probe { asked: Some(began), answer: Some(answered), ..Probe::default() };
            peer.on_heard(began + limits::PROBE_ANSWER);
            assert_eq!(peer.probe.step(began + limits::PROBE_ANSWER, true), next, "{ends:?}");
        }
    }

    #[test]
    fn a_node_that_has_stood_still_asks_again() {
        let began = Instant::now();
        let (reply, answered) = oneshot::channel();
        let mut probe = Probe { asked: Some(began), answer: Some(answered), ..Probe::default() };
        assert_eq!(probe.step(began, true), Step::Wait);
        drop(reply.send(Err(OpenError::TimedOut)));
        assert_eq!(probe.step(began + limits::PROBE_ANSWER, true), Step::Ask);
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
    fn a_peer_with_a_place_at_this_node_is_known_by_its_address() {
        let (me, end) = (PeerId::random(), "/ip4/198.51.100.7/tcp/1");
        let told = addrs(&[end, &format!("/ip4/203.0.113.9/tcp/1/p2p/{me}/p2p-circuit")]);
        let mut peer = member(&[end]);
        peer.claimed = reach::worth_dialling(&told, &told[0]);
        assert!(peer.is_relayed_by(me) && !peer.is_relayed_by(PeerId::random()));
    }

    #[test]
    fn a_sample_has_the_wanted_size_and_differs_from_node_to_node() {
        let samples: HashSet<Vec<u32>> = (0..9).map(|_| sample((0..99).collect(), 8)).collect();
        assert!(samples.len() > 1 && samples.iter().all(|sample| sample.len() == 8));
        assert_eq!(sample(vec![1], 8), [1]);
    }
}
