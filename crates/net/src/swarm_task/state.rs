//! State and main loop of the task that owns the libp2p swarm, and the commands that it executes.

use std::collections::{HashMap, HashSet, VecDeque};

use bytes::Bytes;
use essaim_base::holdings::Holdings;
use essaim_jobs::NodeId;
use futures::StreamExt;
use futures::channel::oneshot;
use libp2p::gossipsub::{PublishError as GossipError, TopicHash};
use libp2p::swarm::ConnectionId;
use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p::{Multiaddr, PeerId, Stream, Swarm, kad};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use super::behaviour::{self, Behaviour};
use super::nat_state::Nat;
use super::peer::PeerState;
use crate::callbacks::{Serve, Validate};
use crate::connecting::commands::{Client, Command, Dialled, PublishError, View};
use crate::connecting::membership::Membership;
use crate::connecting::probe::Doubt;
use crate::connecting::streams::dial_error_text;
use crate::connecting::watched::Heard;
use crate::counters::{Counters, Direction};
use crate::finding::candidates::Candidates;
use crate::finding::cpu_adverts;
use crate::finding::failed_announcements::FailedAnnouncements;
use crate::finding::neighbours::Neighbours;
use crate::limits;
use crate::naming::peer_names::{PeerNames, span};
use crate::naming::swarm_key::SwarmName;
use crate::naming::topic::Topic;
use crate::naming::versions::RefusedPeers;
use crate::transferring::blob_fetch::Fetcher;
use crate::transferring::direct_messages::Outboxes;
use crate::transferring::event_queue::{Event, EventQueue};
use crate::transferring::packing::Packer;
use crate::transferring::pieces::Exchanges;
use crate::transferring::questions::Questions;
use crate::transferring::quotas::ServingPlaces;
use crate::transferring::shared_files::SharedFiles;
use crate::transferring::upload_limit::UploadLimit;
use crate::tuning::{CONNECTIONS, DHT, Interval};

/// Components needed to create the task that owns the libp2p swarm.
pub struct Parts {
    pub swarm: Swarm<Behaviour>,
    pub heard: Heard,
    pub counters: Counters,
    pub node: NodeId,
    pub names: PeerNames,
    pub refused: RefusedPeers,
    pub name: SwarmName,
    pub membership: Membership,
    pub serve: Serve,
    pub shared_files: Option<SharedFiles>,
    pub fetcher: Fetcher,
    pub holdings: Holdings,
    pub questions: Questions,
    pub exchanges: Exchanges,
    pub upload: UploadLimit,
    pub packer: Packer,
    pub validate: Validate,
    pub client: Client,
    pub commands: mpsc::Receiver<Command>,
    pub outboxes: Outboxes,
    pub events: EventQueue,
    pub addresses: watch::Sender<Vec<Multiaddr>>,
    pub members: watch::Sender<usize>,
    pub joined: watch::Sender<bool>,
    /// False while this node's announcements on the DHT fail.
    pub announced: watch::Sender<bool>,
    /// Address of another node with this node's identity.
    pub namesake: watch::Sender<Option<Multiaddr>>,
}

/// State of the task that owns the libp2p swarm.
pub struct SwarmTask {
    pub parts: Parts,
    /// Peers connected to this node. Their number is bounded by the connection limits.
    pub peers: HashMap<PeerId, PeerState>,
    /// Peers that were most recently found to belong to other swarms, at most
    /// [`limits::STRANGERS`].
    pub strangers: VecDeque<PeerId>,
    /// Connection attempts to find members, with callers waiting for the outcome. Their number is
    /// bounded by the pending connections.
    pub dials: HashMap<ConnectionId, oneshot::Sender<Dialled>>,
    /// DHT queries with callers waiting for the result, at most [`limits::QUERIES`].
    pub queries: HashMap<kad::QueryId, Query>,
    /// Query for joining the DHT.
    pub joining: Option<kad::QueryId>,
    /// Number of peers added to this node's DHT routing table so far. Its growth is the reason for
    /// new announcements.
    pub routed: usize,
    /// Gossip topics to which this node subscribes, at most [`limits::TOPICS`].
    pub topics: HashMap<TopicHash, Topic>,
    /// True if this node takes part in jobs of others.
    pub has_jobs: bool,
    pub advert: Option<Bytes>,
    lends: bool,
    /// DHT keys under which this node announces its blobs, at most [`limits::BLOBS_PROVIDED`].
    blobs: HashSet<kad::RecordKey>,
    provided: HashSet<kad::RecordKey>,
    /// Latest announcement of all keys.
    announced: Option<Announced>,
    pub failed_announcements: FailedAnnouncements,
    pub greetings: Vec<Bytes>,
    pub nat: Nat,
    pub candidates: Candidates,
    pub neighbours: Neighbours,
    pub started: Instant,
    /// Time at which this node has started, or has got its latest address.
    pub moved: Instant,
    /// Events and streams waiting for space in the event queue, in order.
    pub deferred: VecDeque<Deferred>,
    pub serving: ServingPlaces,
    /// Tasks that answer requests from peers. Their number is bounded by the streams per peer.
    pub tasks: JoinSet<()>,
    /// Questions on connections that may be dead. Each returns its connection if there is no answer.
    pub doubts: JoinSet<Option<Doubt>>,
}

/// A DHT query with a caller waiting for the result.
pub enum Query {
    Providers {
        found: HashSet<PeerId>,
        /// Number of peers to find before the DHT query ends.
        most: usize,
        reply: oneshot::Sender<HashSet<PeerId>>,
    },
    Locate(oneshot::Sender<()>),
}

/// State of the swarm when this node last announced all of its keys on the DHT.
#[derive(Clone, Copy)]
struct Announced {
    at: Instant,
    /// Value of [`SwarmTask::routed`].
    routed: usize,
    /// Prefix length of the keys for spare CPU.
    level: u8,
}

/// An event or a stream waiting for space in the event queue.
pub enum Deferred {
    Event(Event),
    /// A stream of direct messages from a peer. It must not be read before the peer has been
    /// reported as connected.
    Stream(PeerId, Stream),
}

impl SwarmTask {
    pub fn new(parts: Parts) -> SwarmTask {
        SwarmTask {
            parts,
            peers: HashMap::new(),
            strangers: VecDeque::new(),
            dials: HashMap::new(),
            queries: HashMap::new(),
            joining: None,
            routed: 0,
            topics: HashMap::new(),
            has_jobs: false,
            advert: None,
            lends: false,
            blobs: HashSet::new(),
            provided: HashSet::new(),
            announced: None,
            failed_announcements: FailedAnnouncements::default(),
            greetings: Vec::new(),
            nat: Nat::new(),
            candidates: Candidates::new(Instant::now()),
            neighbours: Neighbours::new(Instant::now()),
            started: Instant::now(),
            moved: Instant::now(),
            deferred: VecDeque::new(),
            serving: ServingPlaces::new(),
            tasks: JoinSet::new(),
            doubts: JoinSet::new(),
        }
    }

    /// Handles commands and network events until the application shuts the network down. Also ends
    /// if the application drops the event queue.
    pub async fn run(mut self) {
        let mut check = interval(CONNECTIONS.check);
        check.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            self.flush_deferred();
            let listening = self.deferred.len() < 2 * limits::EVENTS_HELD;
            tokio::select! {
                command = self.parts.commands.recv() => match command {
                    Some(Command::Shutdown(done)) => {
                        let _ = timeout(CONNECTIONS.farewell, self.disconnect_all()).await;
                        drop(self);
                        let _ = done.send(());
                        return;
                    }
                    Some(command) => self.execute(command),
                    None => return,
                },
                event = self.parts.swarm.select_next_some(), if listening => self.on_swarm_event(event),
                () = self.parts.events.room(), if !self.deferred.is_empty() => {}
                () = self.parts.events.deserted() => return,
                Some(_) = self.tasks.join_next() => {}
                Some(ended) = self.doubts.join_next() => {
                    if let Ok(Some(doubt)) = ended {
                        self.close_replaced(doubt);
                    }
                }
                _ = check.tick() => {
                    self.disconnect_unproven();
                    if *self.parts.membership.outdated.borrow() {
                        self.execute(Command::KeepOnly(HashSet::new()));
                    }
                    let dht = &mut self.parts.swarm.behaviour_mut().dht;
                    dht.end_late_queries(DHT.query);
                    dht.store_mut().remove_expired(Instant::now().into_std());
                    self.provide();
                    self.traverse();
                    self.tend();
                    check.reset_after(self.check_interval());
                }
            }
        }
    }

    /// Disconnects peers that have not proved their swarm membership in time.
    fn disconnect_unproven(&mut self) {
        let late = |peer: &PeerState| !peer.member && peer.since.elapsed() > CONNECTIONS.probation;
        let late: Vec<PeerId> =
            self.peers.iter().filter(|(_, peer)| late(peer)).map(|(id, _)| *id).collect();
        for peer in late {
            self.give_up(peer);
        }
    }

    /// Closes all connections cleanly.
    async fn disconnect_all(&mut self) {
        if self.peers.is_empty() {
            return;
        }
        self.execute(Command::KeepOnly(HashSet::new()));
        while self.parts.swarm.connected_peers().next().is_some() {
            self.parts.swarm.select_next_some().await;
        }
        tokio::time::sleep(CONNECTIONS.last_packets).await;
    }

    fn execute(&mut self, command: Command) {
        let behaviour = self.parts.swarm.behaviour_mut();
        match command {
            Command::Open(peer, opening) => behaviour.streams.open(peer, opening),
            Command::Tether(end, reply) => self.tether(&end, reply),
            Command::Dial(peer, addresses, reply) => match self.dial(peer, addresses) {
                Ok(connection) => drop(self.dials.insert(connection, reply)),
                Err(outcome) => drop(reply.send(outcome)),
            },
            Command::Hint { witness, peer, addresses } => self.hint(witness, peer, &addresses),
            Command::Try(addresses) => self.try_addresses(addresses),
            Command::Forwarded(addresses) => self.nat.traversal.on_forwarded(addresses),
            Command::DialBack(peer, address) => self.dial_back(peer, address),
            Command::HasJobs(has_jobs) => self.has_jobs = has_jobs,
            Command::Subscribe(topic) => self.subscribe(topic),
            Command::Unsubscribe(topic) => {
                let name = topic.name(&self.parts.name);
                self.topics.remove(&name.hash());
                behaviour.gossip.unsubscribe(&name);
            }
            Command::Publish(topic, message, reply) => {
                let name = topic.name(&self.parts.name);
                let published = behaviour.gossip.publish(name, message);
                let _ = reply.send(match published {
                    Ok(_) | Err(GossipError::Duplicate) => Ok(()),
                    Err(GossipError::NoPeersSubscribedToTopic) => Err(PublishError::NobodyListens),
                    Err(GossipError::AllQueuesFull(_)) => Err(PublishError::Busy),
                    Err(GossipError::MessageTooLarge) => Err(PublishError::TooLarge),
                    Err(error) => Err(PublishError::Failed(error.to_string())),
                });
            }
            Command::Greetings(greetings) => self.greetings = greetings,
            Command::Advertise(advert) => {
                if advert.lends {
                    // A worker must know the size of the swarm before it judges invitations.
                    behaviour.dht.allow_dials();
                }
                self.lends = advert.lends;
                self.advert = cpu_adverts::encoded(&advert);
                self.provide();
            }
            Command::IsStranger(peer, reply) => {
                let _ = reply.send(self.strangers.contains(&peer));
            }
            Command::NeedsPeers => {
                behaviour.dht.allow_dials();
                self.neighbours.on_needed(Instant::now());
            }
            Command::View(reply) => {
                let _ = reply.send(self.view());
            }
            Command::Provide(keys) => {
                let name = &self.parts.name;
                self.blobs = keys.into_iter().map(|key| name.record_key(key)).collect();
                self.provide();
            }
            Command::Providers(key, most, reply) => {
                if self.queries.len() < limits::QUERIES {
                    behaviour.dht.allow_dials();
                    let id = behaviour.dht.get_providers(self.parts.name.record_key(key));
                    self.queries
                        .insert(id, Query::Providers { found: HashSet::new(), most, reply });
                }
            }
            Command::Locate(peer, reply) => {
                if self.queries.len() < limits::QUERIES {
                    behaviour.dht.allow_dials();
                    let id = behaviour.dht.get_closest_peers(peer);
                    self.queries.insert(id, Query::Locate(reply));
                }
            }
            Command::LocateMember(peer, reply) => self.locate_member(peer, reply),
            Command::KeepOnly(staying) => {
                let connected = self.parts.swarm.connected_peers().copied();
                for peer in connected.filter(|peer| !staying.contains(peer)).collect::<Vec<_>>() {
                    let _ = self.parts.swarm.disconnect_peer_id(peer);
                }
            }
            Command::Peers(reply) => {
                let _ = reply.send(self.members().map(|(_, peer)| peer.info()).collect());
            }
            // `run` handles this command itself.
            Command::Shutdown(_) => {}
        }
    }

    /// Dials a peer at the given addresses and at its other known addresses. Without a peer, dials
    /// the first address. Returns the new connection, or the outcome if no attempt begins.
    pub fn dial(
        &mut self,
        peer: Option<PeerId>,
        addresses: Vec<Multiaddr>,
    ) -> Result<ConnectionId, Dialled> {
        let opts: DialOpts = match peer {
            Some(peer) if self.strangers.contains(&peer) => return Err(Dialled::Needless),
            Some(peer) => DialOpts::peer_id(peer)
                .condition(PeerCondition::DisconnectedAndNotDialing)
                .addresses(addresses)
                .extend_addresses_through_behaviour()
                .build(),
            None => match addresses.into_iter().next() {
                Some(address) => DialOpts::unknown_peer_id().address(address).build(),
                None => return Err(Dialled::Failed("the machine has no address".to_owned())),
            },
        };
        let id = opts.connection_id();
        match self.parts.swarm.dial(opts) {
            Ok(()) => Ok(id),
            Err(libp2p::swarm::DialError::DialPeerConditionFalse(_)) => Err(Dialled::Needless),
            Err(error) => Err(Dialled::Failed(dial_error_text(&error))),
        }
    }

    fn subscribe(&mut self, topic: Topic) {
        if self.topics.len() >= limits::TOPICS {
            self.emit(Event::Note(format!(
                "cannot subscribe to more than {} topics",
                limits::TOPICS
            )));
            return;
        }
        let name = topic.name(&self.parts.name);
        let gossip = &mut self.parts.swarm.behaviour_mut().gossip;
        let scored = gossip.set_topic_params(name.clone(), behaviour::topic_scores());
        let subscribed = gossip.subscribe(&name);
        if scored.is_err() || subscribed.is_err() {
            tracing::warn!(?topic, ?scored, ?subscribed, "a subscription failed in part");
        }
        self.topics.insert(name.hash(), topic);
    }

    pub fn members(&self) -> impl Iterator<Item = (&PeerId, &PeerState)> {
        self.peers.iter().filter(|(_, peer)| peer.member)
    }

    fn view(&mut self) -> View {
        let dht = &mut self.parts.swarm.behaviour_mut().dht;
        let size = behaviour::estimate(dht);
        let mut known = Vec::new();
        // In a small swarm, every peer is asked, since that costs no more than a sample.
        if size <= limits::ASKED / 8 {
            known.extend(dht.peers());
        }
        known.extend(self.members().map(|(peer, _)| *peer));
        View { size, known }
    }

    /// True if this node should announce all of its keys anew: it has just joined the DHT, or so many
    /// more peers are known that others are responsible for the keys. Each announcement costs tens
    /// of requests, and all nodes of a growing swarm make them. So they are rare, and give way to jobs.
    fn has_outgrown_announcements(&self) -> bool {
        let Some(announced) = self.announced else {
            let dht = &self.parts.swarm.behaviour().dht;
            return self.joining.is_some_and(|joining| dht.query(&joining).is_none());
        };
        let Interval { shortest, longest } = DHT.grown_pause;
        let pause = if self.is_working() { longest } else { shortest };
        self.routed > announced.routed + announced.routed / 4
            && announced.at.elapsed() >= pause
            && !self.parts.swarm.behaviour().dht.has_enough_peers()
    }

    /// Announces this node's spare CPU and its blobs on the DHT. Spare CPU is announced under the
    /// keys of the swarm's level. Announces again once the swarm has grown, or once a failed
    /// announcement is due for another attempt.
    fn provide(&mut self) {
        let grown = self.has_outgrown_announcements();
        let dht = &mut self.parts.swarm.behaviour_mut().dht;
        if grown {
            let level = cpu_adverts::level(behaviour::estimate(dht));
            self.announced = Some(Announced { at: Instant::now(), routed: self.routed, level });
        }
        let mut keys = HashSet::new();
        if self.lends {
            let level = self.announced.map_or(0, |announced| announced.level);
            let spare = cpu_adverts::keys_of(self.parts.node, level).into_iter();
            keys.extend(spare.map(|key| self.parts.name.record_key(key)));
        }
        keys.extend(self.blobs.iter().cloned());
        for key in self.provided.difference(&keys) {
            dht.stop_providing(key);
        }
        let due = self.failed_announcements.take_due(&keys, Instant::now());
        let is_needed =
            |key: &&kad::RecordKey| grown || !self.provided.contains(*key) || due.contains(*key);
        for key in keys.iter().filter(is_needed) {
            if let Err(error) = dht.start_providing(key.clone()) {
                tracing::warn!(%error, "this node cannot store its own announcement");
            }
        }
        self.parts.announced.send_replace(!self.failed_announcements.are_serious());
        self.provided = keys;
    }

    /// Sends the greeting messages to a newly connected peer.
    pub fn greet(&mut self, node: NodeId) {
        for greeting in &self.greetings {
            self.parts.counters.add_message(Direction::Sent, "greeting", greeting.len());
            if let Err(error) = self.parts.outboxes.post(node, greeting.clone()) {
                tracing::debug!(parent: &span(node), %error, "a greeting was not sent");
            }
        }
    }

    /// Passes an event to the application, once the event queue has space. The order of events is
    /// kept.
    pub fn emit(&mut self, event: Event) {
        self.deferred.push_back(Deferred::Event(event));
        self.flush_deferred();
    }

    pub fn flush_deferred(&mut self) {
        while let Some(deferred) = self.deferred.pop_front() {
            match deferred {
                Deferred::Event(event) => {
                    if let Err(event) = self.parts.events.offer(event) {
                        self.deferred.push_front(Deferred::Event(event));
                        return;
                    }
                }
                Deferred::Stream(peer, stream) => self.start_reader(peer, stream),
            }
        }
    }
}
