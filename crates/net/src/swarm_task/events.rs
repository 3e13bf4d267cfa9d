//! Handling of libp2p events in the task that owns the libp2p swarm.

use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use libp2p::core::ConnectedPoint;
use libp2p::core::transport::PortUse;
use libp2p::gossipsub::{self, MessageAcceptance};
use libp2p::kad::{
    self, AddProviderResult, GetClosestPeersError, GetClosestPeersOk, GetProvidersOk,
    InboundRequest, QueryResult, QueryStats,
};
use libp2p::swarm::{ConnectionId, SwarmEvent};
use libp2p::{Multiaddr, PeerId, Stream, identify, ping, relay};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};
use tracing::Instrument;

use super::behaviour::BehaviourEvent;
use super::peer::{Connection, PeerState, Reader};
use super::state::{Deferred, Query, SwarmTask};
use crate::callbacks::Verdict;
use crate::connecting::commands::Dialled;
use crate::connecting::nat::dial_back;
use crate::connecting::probe::Probe;
use crate::connecting::streams::{self, Kind, dial_error_text};
use crate::connecting::tether;
use crate::finding::{cpu_adverts, local_network};
use crate::naming::addr;
use crate::naming::peer_names::span;
use crate::naming::reach::{self, Reach};
use crate::naming::versions::{self, RefusedPeer};
use crate::transferring::event_queue::Event;
use crate::transferring::{blob_fetch, direct_messages, holders};
use crate::tuning::TRANSFERS;
use crate::{limits, removal};

impl SwarmTask {
    pub fn on_swarm_event(&mut self, event: SwarmEvent<BehaviourEvent>) {
        match event {
            SwarmEvent::Behaviour(event) => self.on_behaviour_event(event),
            SwarmEvent::ConnectionEstablished { peer_id, connection_id, endpoint, .. } => {
                self.on_connected(peer_id, connection_id, &endpoint);
            }
            SwarmEvent::ConnectionClosed {
                peer_id, connection_id, num_established, cause, ..
            } => {
                if let Some(error) = cause
                    && let Some(peer) = self.peers.get(&peer_id)
                {
                    tracing::debug!(parent: &span(peer.node), "a connection has ended: {error}");
                }
                self.on_disconnected(peer_id, connection_id, num_established);
            }
            SwarmEvent::OutgoingConnectionError { connection_id, error, peer_id } => {
                let peer = || {
                    peer_id.as_ref().and_then(addr::node_id).map_or_else(tracing::Span::none, span)
                };
                tracing::debug!(parent: &peer(), "a dial failed: {}", dial_error_text(&error));
                if self.on_dialled(connection_id, Dialled::Failed(dial_error_text(&error))) {
                    self.seek_members(Instant::now());
                }
            }
            SwarmEvent::NewListenAddr { address, .. } if !reach::is_relayed(&address) => {
                self.on_listen_addr(address);
            }
            SwarmEvent::ExpiredListenAddr { address, .. } => {
                self.parts.addresses.send_modify(|all| all.retain(|other| *other != address));
                self.publish_reachability();
            }
            SwarmEvent::ListenerClosed { listener_id, addresses, reason } => {
                let is_place = self.on_place_lost(&listener_id, reason.is_err());
                if let Err(error) = reason
                    && !is_place
                {
                    let each: Vec<String> = addresses.iter().map(ToString::to_string).collect();
                    self.emit(Event::Note(format!(
                        "no longer listening on {}: {error}",
                        each.join(", ")
                    )));
                }
            }
            SwarmEvent::IncomingConnectionError { error, send_back_addr, .. } => {
                tracing::debug!(%send_back_addr, %error, "an incoming connection failed");
            }
            _ => {}
        }
    }

    fn on_behaviour_event(&mut self, event: BehaviourEvent) {
        match event {
            BehaviourEvent::Streams(streams::Event::Member(peer)) => self.on_member(peer),
            // The connection stays until its probation ends, so that both sides hear the other's version.
            BehaviourEvent::Streams(streams::Event::OtherProtocol(_)) => {}
            BehaviourEvent::Streams(streams::Event::Stranger(peer)) => {
                self.on_stranger(peer);
                self.seek_members(Instant::now());
            }
            BehaviourEvent::Streams(streams::Event::Inbound(peer, kind, stream)) => {
                // The protocol's name contains the swarm's name and the protocol number, so the stream
                // proves membership as a hello does.
                self.on_member(peer);
                self.accept_stream(peer, kind, stream);
            }
            BehaviourEvent::Nat(event) => self.on_nat_event(event),
            BehaviourEvent::Identify(identify::Event::Received {
                connection_id,
                peer_id,
                info,
            }) => self.on_identify(peer_id, connection_id, &info),
            BehaviourEvent::Ping(event) => self.on_ping(event),
            BehaviourEvent::Dht(event) => self.on_dht(event),
            BehaviourEvent::Gossip(gossipsub::Event::Message {
                propagation_source,
                message_id,
                message,
            }) => {
                self.on_gossip(&propagation_source, &message_id, message);
            }
            BehaviourEvent::Mdns(local_network::Event::Found(found)) => self.on_neighbours(found),
            BehaviourEvent::Mdns(local_network::Event::Namesake(address)) => {
                self.parts.namesake.send_replace(Some(address));
            }
            _ => {}
        }
    }

    fn on_connected(&mut self, id: PeerId, connection: ConnectionId, endpoint: &ConnectedPoint) {
        let is_chosen = self.on_dialled(connection, Dialled::Connected(id));
        let Some(node) = addr::node_id(&id) else {
            let _ = self.parts.swarm.disconnect_peer_id(id);
            return;
        };
        let peer = self.peers.entry(id).or_insert_with(|| PeerState {
            node,
            member: false,
            is_chosen: false,
            since: Instant::now(),
            connections: HashMap::new(),
            has_lost_connection: false,
            tunnel: None,
            claimed: Vec::new(),
            is_relay: false,
            is_identified: false,
            rtt: None,
            streams: Arc::new(Semaphore::new(limits::STREAMS_PER_PEER)),
            reader: None,
            upgrade: self.nat.on_connected(&id),
            probe: Probe::default(),
        });
        peer.is_chosen |= is_chosen;
        let is_own_port =
            matches!(endpoint, ConnectedPoint::Dialer { port_use: PortUse::Reuse, .. });
        let address = reach::far_end(endpoint).clone();
        let dialled = endpoint.is_dialer();
        tracing::debug!(parent: &span(node), %address, dialled, "connected");
        let may_have_restarted = peer.may_have_restarted() && !reach::is_relayed(&address);
        let state = Connection { address, dialled, is_own_port };
        peer.connections.insert(connection, state);
        if !peer.member && !self.greetings.is_empty() {
            self.parts.outboxes.prepare(node);
        }
        if may_have_restarted {
            self.parts.outboxes.reopen(node);
            self.doubt_other_connections(id, connection);
        }
    }

    /// Reports the outcome of a connection attempt. Returns true if it was made to find members.
    fn on_dialled(&mut self, connection: ConnectionId, outcome: Dialled) -> bool {
        self.candidates.tried.remove(&connection);
        let Some(reply) = self.dials.remove(&connection) else { return false };
        let _ = reply.send(outcome);
        true
    }

    fn on_disconnected(&mut self, id: PeerId, connection: ConnectionId, left: u32) {
        self.nat.traversal.on_closed(&connection);
        if left > 0 {
            let peer = self.peers.get_mut(&id);
            for dead in peer.map(|peer| peer.on_closed(connection)).unwrap_or_default() {
                self.parts.swarm.close_connection(dead);
            }
            return;
        }
        let Some(peer) = self.peers.remove(&id) else { return };
        tracing::debug!(parent: &span(peer.node), "disconnected");
        if peer.member {
            self.update_members();
            self.emit(Event::Down(peer.node));
        }
    }

    fn update_members(&self) {
        self.parts.members.send_replace(self.members().count());
    }

    /// Marks a peer as a member of this swarm.
    fn on_member(&mut self, id: PeerId) {
        let Some(peer) = self.peers.get_mut(&id).filter(|peer| !peer.member) else { return };
        peer.member = true;
        let node = peer.node;
        let claimed = peer.claimed.clone();
        let ip = peer.ip();
        self.strangers.retain(|stranger| *stranger != id);
        self.parts.refused.forget(node);
        self.update_members();
        self.add_addresses(id, claimed);
        self.emit(Event::Address(node, ip));
        self.emit(Event::Up(node));
        self.greet(node);
    }

    /// Remembers a peer of another swarm, and notifies the user. The user may have mistyped the
    /// swarm's name. The dialling side closes the connection: if the other side did, this side
    /// might never receive the refusal.
    fn on_stranger(&mut self, id: PeerId) {
        let Some(peer) = self.peers.get(&id).filter(|peer| !peer.member) else { return };
        let dialled = peer.connections.values().find(|connection| connection.dialled);
        let note = dialled.map(|connection| {
            let address = &connection.address;
            let name = &self.parts.name;
            format!("{id} at {address} is not in the swarm {name}; it is ignored")
        });
        if note.is_some() {
            let _ = self.parts.swarm.disconnect_peer_id(id);
        }
        if self.strangers.contains(&id) {
            return;
        }
        if self.strangers.len() >= limits::STRANGERS {
            self.strangers.pop_front();
        }
        self.strangers.push_back(id);
        if let Some(note) = note {
            self.emit(Event::Note(note));
        }
    }

    fn on_identify(&mut self, id: PeerId, connection_id: ConnectionId, info: &identify::Info) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        if let Some(name) = versions::name_in(&info.agent_version) {
            self.parts.names.insert(peer.node, name);
        }
        if !peer.member
            && let Some(version) = versions::other_version(&self.parts.name, info)
        {
            let label = self.parts.names.label(&peer.node);
            return self.parts.refused.add(RefusedPeer { node: peer.node, label, version });
        }
        let Some(connection) = peer.connections.get(&connection_id) else { return };
        self.nat.on_identify(connection_id, peer, &info.observed_addr);
        let own = self.parts.addresses.borrow().clone();
        let mut worth = if reach::is_relayed(&connection.address) {
            // Both sides may be in one private network.
            reach::worth_trying(&info.listen_addrs, &connection.address, own.iter())
        } else {
            reach::worth_dialling(&info.listen_addrs, &connection.address)
        };
        worth.retain(|address| !reach::is_near_service(address, &connection.address, own.iter()));
        worth.retain(|address| address.len() <= limits::ADDRESS_BYTES);
        worth.truncate(limits::HINTS_PER_PEER);
        peer.claimed = worth.clone();
        // Only the first offer counts, or a peer could cause any number of dials.
        if !peer.is_relay && info.protocols.contains(&relay::HOP_PROTOCOL_NAME) {
            peer.is_relay = true;
            self.parts.swarm.behaviour_mut().streams.dial_waiting();
        }
        peer.is_identified = true;
        if peer.member {
            self.add_addresses(id, worth);
        }
        self.bypass_tunnel(id);
    }

    /// Adds a peer's addresses to the DHT's routing table, and remembers them for later dials.
    fn add_addresses(&mut self, id: PeerId, addresses: Vec<Multiaddr>) {
        let behaviour = self.parts.swarm.behaviour_mut();
        for address in &addresses {
            behaviour.dht.add_address(&id, address.clone());
        }
        if !addresses.is_empty() {
            behaviour.streams.hint(id, addresses);
        }
    }

    /// Remembers addresses of `id` that `witness` has named, perhaps in a signed statement that others
    /// have passed on. The place of the witness decides what it can know. While it is not connected,
    /// it may be as far away as the furthest member.
    pub fn hint(&mut self, witness: PeerId, id: PeerId, claimed: &[Multiaddr]) {
        let nearest = |peer: &PeerState| {
            let ends = peer.connections.values().map(|connection| &connection.address);
            ends.min_by_key(|end| Reach::of_end(end)).cloned()
        };
        let seen = match self.peers.get(&witness) {
            Some(peer) => nearest(peer),
            None => self.members().filter_map(|(_, peer)| nearest(peer)).max_by_key(Reach::of_end),
        };
        // A node on loopback alone reaches nothing else anyway.
        let here = || Multiaddr::from(Ipv4Addr::LOCALHOST);
        let seen = seen.or_else(|| self.has_only_loopback().then(here));
        let seen = seen.unwrap_or_else(Multiaddr::empty);
        let addresses = reach::worth_trying(claimed, &seen, self.parts.addresses.borrow().iter());
        self.parts.swarm.behaviour_mut().streams.hint(id, addresses);
    }

    fn on_listen_addr(&mut self, address: Multiaddr) {
        self.moved = Instant::now();
        self.parts.addresses.send_modify(|all| {
            if !all.contains(&address) {
                all.push(address);
            }
        });
        self.publish_reachability();
    }

    /// True if this node currently listens on loopback addresses only.
    fn has_only_loopback(&self) -> bool {
        let addresses = self.parts.addresses.borrow();
        !addresses.is_empty() && addresses.iter().all(|at| Reach::of(at) == Reach::Machine)
    }

    fn on_ping(&mut self, event: ping::Event) {
        let Some(peer) = self.peers.get_mut(&event.peer) else { return };
        match event.result {
            Ok(rtt) => peer.rtt = Some(rtt),
            Err(ping::Failure::Unsupported) => {}
            Err(_) if peer.tunnel == Some(event.connection) => {}
            // libp2p does not report the first failure after a success.
            Err(error) => {
                tracing::debug!(parent: &span(peer.node), %error, "a connection is closed after missed pings");
                self.parts.swarm.close_connection(event.connection);
            }
        }
    }

    fn on_gossip(
        &mut self,
        passed_on_by: &PeerId,
        id: &gossipsub::MessageId,
        message: gossipsub::Message,
    ) {
        let topic = self.topics.get(&message.topic).copied();
        let from = message.source.as_ref().and_then(addr::node_id);
        let verdict = match (topic, from) {
            (Some(topic), Some(_)) if message.data.len() <= limits::GOSSIP_BYTES => {
                (self.parts.validate)(&topic, &message.data)
            }
            (None, _) => Verdict::Ignore,
            _ => Verdict::Reject,
        };
        let acceptance = match verdict {
            Verdict::Accept => MessageAcceptance::Accept,
            Verdict::Reject => MessageAcceptance::Reject,
            Verdict::Ignore => MessageAcceptance::Ignore,
        };
        let gossip = &mut self.parts.swarm.behaviour_mut().gossip;
        gossip.report_message_validation_result(id, passed_on_by, acceptance);
        if verdict == Verdict::Accept
            && let Some(topic) = topic
            && let Some(from) = from
        {
            // Gossip is repeated, so it is dropped before events that must not be lost.
            if self.deferred.len() < limits::EVENTS_HELD {
                self.emit(Event::Gossip { topic, from, message: Bytes::from(message.data) });
            }
        }
    }

    fn on_dht(&mut self, event: kad::Event) {
        match event {
            kad::Event::RoutingUpdated { is_new_peer: true, .. } => {
                self.routed += 1;
                if self.joining.is_none() {
                    self.joining = self.parts.swarm.behaviour_mut().dht.bootstrap().ok();
                }
                self.join_dht_if_due();
            }
            // All keys are hashes. The kad behaviour ensures that a peer announces only itself.
            kad::Event::InboundRequest {
                request: InboundRequest::AddProvider { record: Some(record) },
            } if record.key.as_ref().len() == 32 => {
                // The sender is connected, or has just left.
                let Some(peer) = self.peers.get(&record.provider) else { return };
                let network = peer.public_network();
                let store = self.parts.swarm.behaviour_mut().dht.store_mut();
                if let Err(error) = store.add(record, network) {
                    tracing::debug!(parent: &span(peer.node), %error, "an announcement was not stored");
                }
            }
            kad::Event::OutboundQueryProgressed { id, result, step, stats } => {
                if let QueryResult::StartProviding(outcome)
                | QueryResult::RepublishProvider(outcome) = &result
                {
                    self.on_announced(outcome, &stats);
                }
                // The first step searches for this node's own identity and finds its neighbours;
                // the later steps explore distant buckets.
                if self.joining == Some(id) {
                    self.parts.joined.send_replace(true);
                }
                self.on_query_progress(id, &result);
                if step.last {
                    match self.queries.remove(&id) {
                        Some(Query::Providers { found, reply, .. }) => {
                            let _ = reply.send(found);
                        }
                        Some(Query::Locate(reply)) => {
                            let _ = reply.send(());
                        }
                        None => {}
                    }
                }
            }
            _ => {}
        }
    }

    /// Records if an announcement of this node has reached a peer.
    fn on_announced(&mut self, outcome: &AddProviderResult, stats: &QueryStats) {
        let (key, is_complete) = match outcome {
            Ok(done) => (&done.key, true),
            Err(error) => (error.key(), false),
        };
        // A node without peers has nobody to tell. It announces itself once it finds some.
        let is_alone = self.members().next().is_none();
        let is_published = is_alone || is_complete && stats.num_successes() > 0;
        if !is_published {
            tracing::debug!(?outcome, "an announcement on the DHT failed");
        }
        self.failed_announcements.on_outcome(key, is_published, Instant::now());
    }

    fn on_query_progress(&mut self, id: kad::QueryId, result: &QueryResult) {
        match (self.queries.get_mut(&id), result) {
            (
                Some(Query::Providers { found, most, .. }),
                QueryResult::GetProviders(Ok(GetProvidersOk::FoundProviders { providers, .. })),
            ) => {
                let room = most.saturating_sub(found.len());
                let new: Vec<PeerId> = providers
                    .iter()
                    .filter(|peer| !found.contains(peer))
                    .take(room)
                    .copied()
                    .collect();
                found.extend(&new);
                let few = *most <= limits::BLOB_PROVIDERS;
                let enough = found.len() >= *most;
                // Their addresses are known only while the query runs, so they are dialled now.
                for peer in new {
                    if few || self.peers.len() < limits::CONNECTIONS / 2 {
                        let _ = self.dial(Some(peer), Vec::new());
                    }
                }
                if enough
                    && let Some(mut query) = self.parts.swarm.behaviour_mut().dht.query_mut(&id)
                {
                    query.finish();
                }
            }
            (
                Some(Query::Locate(_)),
                QueryResult::GetClosestPeers(
                    Ok(GetClosestPeersOk { peers, .. })
                    | Err(GetClosestPeersError::Timeout { peers, .. }),
                ),
            ) => {
                let streams = &mut self.parts.swarm.behaviour_mut().streams;
                for peer in peers {
                    streams.hint(peer.peer_id, peer.addrs.iter().cloned());
                }
            }
            _ => {}
        }
    }

    fn accept_stream(&mut self, id: PeerId, kind: Kind, stream: Stream) {
        if kind == Kind::Direct {
            self.deferred.push_back(Deferred::Stream(id, stream));
            self.flush_deferred();
            return;
        }
        let Some(peer) = self.peers.get(&id) else { return };
        // A stream beyond the peer's limit is dropped, which the peer notices.
        let Ok(share) = peer.streams.clone().try_acquire_owned() else { return };
        if kind == Kind::Pieces {
            let exchanges = self.parts.exchanges.clone();
            let node = peer.node;
            let answer = async move {
                if let Err(error) = exchanges.answer(node, stream, share).await {
                    tracing::debug!(%error, "a session about a blob was not accepted");
                }
            };
            self.tasks.spawn(answer.instrument(span(node)));
            return;
        }
        let parts = &self.parts;
        let client = || self.parts.client.clone();
        let answered = match (kind, &parts.shared_files) {
            (Kind::Blob, _) => {
                let packer = parts.packer.clone();
                let places = self.serving.of(peer.node, peer.public_network());
                let serve = parts.serve.clone();
                let upload = parts.upload.clone();
                blob_fetch::answer(stream, serve, places, upload, packer).boxed()
            }
            (Kind::DialBack, _) => dial_back::answer(stream, id, client()).boxed(),
            (Kind::Removal, _) => {
                let names = parts.names.clone();
                removal::answer(stream, client(), parts.membership.clone(), parts.node, names)
                    .boxed()
            }
            (Kind::Tether, _) => tether::answer(stream).boxed(),
            (Kind::Place, Some(shared)) => shared.clone().answer(stream).boxed(),
            (Kind::Holders, _) if parts.name.is_private() => {
                holders::answer(stream, peer.node, parts.holdings.clone()).boxed()
            }
            (Kind::Files, _) if parts.name.is_private() => {
                let places = self.serving.of(peer.node, peer.public_network());
                parts
                    .questions
                    .clone()
                    .answer(peer.node, stream, places, parts.upload.clone(), parts.packer.clone())
                    .boxed()
            }
            (Kind::Place | Kind::Holders | Kind::Files, _) => return,
            _ => cpu_adverts::answer(stream, self.advert.clone()).boxed(),
        };
        let answer = async move {
            if let Err(error) = answered.await {
                tracing::debug!(?kind, %error, "a request was not answered");
            }
            drop(share);
        };
        self.tasks.spawn(answer.instrument(span(peer.node)));
    }

    /// Starts reading a peer's stream of direct messages. A peer has one such stream: a new one
    /// replaces the previous one.
    pub fn start_reader(&mut self, id: PeerId, stream: Stream) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let Ok(share) = peer.streams.clone().try_acquire_owned() else { return };
        let node = peer.node;
        let events = self.parts.events.clone();
        let before = peer.reader.take();
        // A peer that has left its previous stream has probably changed its network.
        if before.as_ref().is_some_and(|reader| !reader.0.is_finished()) {
            self.parts.outboxes.reopen(node);
        }
        // Most messages get an answer.
        self.parts.outboxes.prepare(node);
        if before.is_none() && !self.has_jobs && self.greetings.is_empty() {
            // The first message to an idle node usually announces a job, whose program and table are needed next.
            self.tasks.spawn(self.parts.fetcher.clone().prepare(node));
        }
        peer.reader = Some(Reader(tokio::spawn(async move {
            if let Some(mut before) = before {
                let _ = timeout(TRANSFERS.take_over, &mut before.0).await;
            }
            direct_messages::read(stream, node, events).instrument(span(node)).await;
            drop(share);
        })));
    }
}
