//! Upkeep of the connections to members, in the task that owns the libp2p swarm. A node that takes
//! part in no job has few connections (`trimming`), and looks after them seldom. A node that takes
//! part in one closes none, and notices within seconds if one is dead.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use futures::channel::oneshot;
use libp2p::core::transport::PortUse;
use libp2p::swarm::ConnectionId;
use libp2p::{Multiaddr, PeerId, Stream};
use tokio::time::{Instant, timeout};

use super::peer::PeerState;
use super::state::{Query, SwarmTask};
use crate::connecting::probe::{Doubt, Probe, ProbeAction};
use crate::connecting::streams::{Kind, OpenError, Opening};
use crate::connecting::trimming::{Link, missing, surplus};
use crate::connecting::watched::Sender;
use crate::finding::candidates::sample;
use crate::finding::mdns::Audience;
use crate::limits;
use crate::naming::peer_names::span;
use crate::naming::topic::Topic;
use crate::naming::{addr, reach};
use crate::tuning::{CONNECTIONS, DHT, DISCOVERY};

impl SwarmTask {
    /// Does what is due for the connections to members. Called twice per second, and up to four
    /// times less often if this node is idle, only follows an author, or has many peers.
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
        let shortest = if self.has_job_topics() {
            CONNECTIONS.check
        } else if self.has_jobs {
            CONNECTIONS.idle_check / 2
        } else if self.moved.elapsed() < CONNECTIONS.settled {
            CONNECTIONS.check
        } else {
            CONNECTIONS.idle_check
        };
        // A check takes time for each peer.
        let crowded = CONNECTIONS.check * self.peers.len() as u32 / limits::MEMBERS_HIGH as u32;
        crowded.min(CONNECTIONS.idle_check).max(shortest)
    }

    /// True if this node takes part in a job.
    pub fn is_working(&self) -> bool {
        self.has_jobs || self.has_job_topics()
    }

    /// True if this node is the author's node of a job, or talks to the other members of one.
    fn has_job_topics(&self) -> bool {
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
            let mut others = self.parts.swarm.behaviour_mut().dht.known();
            others.retain(|peer| !self.peers.contains_key(peer));
            for peer in sample(others, wanted) {
                self.choose(peer, Vec::new());
            }
        }
    }

    /// Searches the local network if it is due.
    fn seek_neighbours(&mut self, now: Instant) {
        let own: HashSet<_> = self.parts.addresses.borrow().iter().filter_map(addr::ip).collect();
        let is_here = |peer: &PeerState| peer.ip().is_loopback() || own.contains(&peer.ip());
        let is_alone = self.members().all(|(_, peer)| is_here(peer));
        if self.neighbours.seeks(now, is_alone) {
            // Lone nodes may be many, and share one question.
            let audience = if is_alone { Audience::All } else { Audience::Asker };
            self.parts.swarm.behaviour_mut().mdns.ask(audience, DISCOVERY.mdns_seek);
        }
    }

    /// Handles neighbours that have answered, in a random order. A node that needs peers dials a few, even if it has many members.
    pub fn on_neighbours(&mut self, found: HashMap<PeerId, Vec<Multiaddr>>) {
        for (peer, addresses) in found {
            self.parts.swarm.behaviour_mut().streams.hint(peer, addresses.clone());
            let is_known = self.peers.contains_key(&peer) || self.strangers.contains(&peer);
            if !is_known && self.neighbours.take_dial() {
                self.choose(peer, addresses);
            } else {
                self.candidates.add(peer, addresses);
            }
        }
        self.seek_members(Instant::now());
    }

    /// Lets the DHT make its connections if this node has few peers, or is no longer new. Gossip
    /// needs no DHT, so a node that runs one short job among enough peers never pays for it.
    pub fn join_dht_if_due(&mut self) {
        let peers = self.peers.len() + self.pending_dials();
        let is_lonely = self.joining.is_some() && peers < limits::MEMBERS_LOW;
        if is_lonely || self.started.elapsed() >= DHT.delay {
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
            if let Ok(connection) = self.dial(None, vec![address]) {
                self.candidates.tried.insert(connection);
            }
        }
    }

    /// Dials a peer that this node has chosen as a member.
    pub fn choose(&mut self, peer: PeerId, addresses: Vec<Multiaddr>) {
        if let Ok(connection) = self.dial(Some(peer), addresses) {
            // The channel marks the attempt as this node's own choice. Nobody waits for the outcome.
            self.dials.insert(connection, oneshot::channel().0);
        }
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
            is_needed: needed.contains(id)
                || peer.has_streams()
                || peer.tunnel.is_some()
                || peer.is_relayed_by(me),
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

    /// Closes the connections to a peer that seems dead, except for a tunnel.
    pub fn give_up(&mut self, id: PeerId) {
        let Some(peer) = self.peers.get(&id).filter(|peer| peer.tunnel.is_some()) else {
            let _ = self.parts.swarm.disconnect_peer_id(id);
            return;
        };
        for connection in peer.connections.keys().filter(|id| Some(**id) != peer.tunnel) {
            self.parts.swarm.close_connection(*connection);
        }
    }

    /// Declares the connection that ends at `end` a tunnel, and opens a tether on it. If there is no
    /// such connection, `reply` is dropped.
    pub fn tether(&mut self, end: &Multiaddr, reply: oneshot::Sender<Result<Stream, OpenError>>) {
        let found = self.peers.iter_mut().find_map(|(id, peer)| {
            let (tunnel, _) =
                peer.connections.iter().find(|(_, connection)| connection.address == *end)?;
            peer.tunnel = Some(*tunnel);
            Some((*id, *tunnel))
        });
        if let Some((peer, tunnel)) = found {
            let opening = Opening { kind: Kind::Tether, reply };
            self.parts.swarm.behaviour_mut().streams.open_on(peer, tunnel, opening);
            self.bypass_tunnel(peer);
        }
    }

    /// Dials the peer behind a tunnel of this node once, if it has addresses in this node's subnets. Files then travel
    /// without the tunnel, which encrypts and copies them once more.
    pub fn bypass_tunnel(&mut self, id: PeerId) {
        let Some(peer) = self.peers.get_mut(&id).filter(|peer| !peer.upgrade.is_near_tried) else {
            return;
        };
        let tunnel = peer.tunnel.and_then(|tunnel| peer.connections.get(&tunnel));
        if tunnel.is_some_and(|tunnel| tunnel.dialled) && !peer.claimed.is_empty() {
            peer.upgrade.is_near_tried = true;
            let near = reach::in_subnets(&peer.claimed, &self.parts.addresses.borrow());
            self.dial_again(id, near, PortUse::New);
        }
    }

    /// Asks the peer for a sign of life on each of its connections by QUIC, except the new `replacement`.
    /// Streams to a process that has ended would wait for long, as the new one answers all other probes.
    pub fn doubt_other_connections(&mut self, peer: PeerId, replacement: ConnectionId) {
        let Some(state) = self.peers.get(&peer) else { return };
        let patience = CONNECTIONS.doubt + 4 * state.rtt.unwrap_or_default();
        for doubted in state.quic_connections().filter(|other| *other != replacement) {
            if self.doubts.len() >= limits::CONNECTIONS {
                return;
            }
            let (reply, answer) = oneshot::channel();
            let opening = Opening { kind: Kind::Hello, reply };
            self.parts.swarm.behaviour_mut().streams.open_on(peer, doubted, opening);
            self.doubts.spawn(async move {
                let is_silent = timeout(patience, answer).await.is_err();
                is_silent.then_some(Doubt { peer, doubted, replacement })
            });
        }
    }

    /// Closes a connection on which the peer has not answered, unless its replacement is gone, too.
    pub fn close_replaced(&mut self, doubt: Doubt) {
        if let Some(peer) = self.peers.get(&doubt.peer)
            && peer.connections.contains_key(&doubt.replacement)
            && self.parts.swarm.close_connection(doubt.doubted)
        {
            tracing::debug!(parent: &span(peer.node), "a connection is closed: the peer has replaced it");
        }
    }

    /// Finds dead connections. It would take long to notice them otherwise. Bytes have just
    /// arrived from the peers in `heard`.
    fn probe_members(&mut self, now: Instant, heard: &HashSet<Sender>) {
        let relays: HashSet<PeerId> = self.nat.relays().copied().collect();
        let mut dead = Vec::new();
        let members = self.peers.iter_mut().filter(|(_, peer)| peer.member);
        for (id, peer) in members.filter(|(_, peer)| peer.can_vanish()) {
            for is_ordered in [true, false] {
                if heard.contains(&Sender { peer: *id, is_ordered }) {
                    peer.on_heard(now, is_ordered);
                }
            }
            let is_used =
                peer.has_streams() || relays.contains(id) || self.parts.outboxes.is_open(peer.node);
            // Only a node that announces jobs needs its other connections, which may have died unnoticed.
            if !is_used && peer.probe.answer.is_none() && self.greetings.is_empty() {
                continue;
            }
            match peer.probe.poll(now, is_used) {
                ProbeAction::Wait => {}
                ProbeAction::Ask => {
                    let (reply, answer) = oneshot::channel();
                    peer.probe = Probe {
                        asked: Some(now),
                        connection: peer.latest_connection(),
                        answer: Some(answer),
                        polled: Some(now),
                    };
                    // A member answers each hello.
                    let opening = Opening { kind: Kind::Hello, reply };
                    self.parts.swarm.behaviour_mut().streams.open(*id, opening);
                }
                ProbeAction::Close => {
                    tracing::debug!(parent: &span(peer.node), "a peer does not answer: disconnecting");
                    dead.extend(peer.silent_connections());
                }
            }
        }
        for connection in dead {
            self.parts.swarm.close_connection(connection);
        }
    }
}
