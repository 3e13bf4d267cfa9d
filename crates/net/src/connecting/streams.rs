//! Opens and accepts streams between nodes. This libp2p behaviour also distinguishes members of
//! this swarm from strangers.
//!
//! `libp2p-stream` is not used because it silently drops incoming streams while one waits, keeps an
//! entry for every past connection, and can leave an opener waiting for ever. Every connection
//! begins with a *hello*: a stream that is named after the swarm and the protocol number, opened and
//! closed. A peer that negotiates the hello is a member. One that refuses it is asked for
//! [`Kind::Swarm`], and is a stranger if it refuses that, too. The swarm task disconnects peers that
//! do not become members.

use std::collections::{HashMap, VecDeque};
use std::future::{Ready, ready};
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::channel::oneshot;
use libp2p::core::Endpoint;
use libp2p::core::transport::{PortUse, TransportError};
use libp2p::core::upgrade::{InboundUpgrade, ReadyUpgrade, UpgradeInfo};
use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p::swarm::handler::{
    ConnectionEvent, DialUpgradeError, FullyNegotiatedInbound, FullyNegotiatedOutbound,
};
use libp2p::swarm::{
    ConnectionDenied, ConnectionHandler, ConnectionHandlerEvent, ConnectionId, DialError,
    FromSwarm, NetworkBehaviour, NotifyHandler, StreamUpgradeError, SubstreamProtocol, THandler,
    THandlerInEvent, ToSwarm,
};
use libp2p::{Multiaddr, PeerId, Stream, StreamProtocol};

use super::hints::Hints;
use crate::limits;
use crate::naming::swarm_key::SwarmName;
use crate::naming::{addr, reach, versions};
use crate::tuning::CONNECTIONS;

/// Purpose of a stream between two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Proof that a node belongs to the swarm, and has this protocol number. The stream carries no bytes.
    Hello,
    /// Proof that a node belongs to the swarm, whatever its protocol number. The stream carries no bytes.
    Swarm,
    /// Direct messages from one node to another.
    Direct,
    /// Requests for small blobs, and the answers.
    Blob,
    /// A question about a node's spare CPU, and the answer.
    Advert,
    /// Exchange of the pieces of one blob, in both directions.
    Pieces,
    /// Request to dial the sender, which wants to know if others can.
    DialBack,
    /// A question about a blob's place in a shared folder, and the answer.
    Place,
    /// A step in the removal of a machine from a private swarm.
    Removal,
    /// Signs of life that keep a connection open.
    Tether,
    /// A question about the holders of a blob, and the answer.
    Holders,
    /// Questions about the files of a run, and the answers.
    Files,
}

/// Number in the name of [`Kind::Swarm`], in the place of the protocol number.
const ANY_PROTOCOL: u16 = 1;

/// Each kind of stream, in the order of [`Kind`], with the word in the name of its protocol.
pub(super) const KINDS: [(Kind, &str); 12] = [
    (Kind::Hello, "hello"),
    (Kind::Swarm, "hello"),
    (Kind::Direct, "direct"),
    (Kind::Blob, "blob"),
    (Kind::Advert, "advert"),
    (Kind::Pieces, "pieces"),
    (Kind::DialBack, "dial-back"),
    (Kind::Place, "place"),
    (Kind::Removal, "removal"),
    (Kind::Tether, "tether"),
    (Kind::Holders, "holders"),
    (Kind::Files, "files"),
];

/// Names of all of essaim's protocols in one swarm, by [`Kind`]. Accepts incoming streams for them.
#[derive(Clone)]
pub struct Protocols(Arc<[StreamProtocol; KINDS.len()]>);

/// Negotiates one of essaim's protocols on an outgoing stream.
type Outbound = ReadyUpgrade<StreamProtocol>;

/// Reason why a stream could not be opened.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OpenError {
    #[error("the machine cannot be reached: {0}")]
    Unreachable(String),
    #[error("the machine cannot be reached: no address of it is known")]
    NoAddress,
    #[error("the machine does not support this protocol")]
    NotSpoken,
    #[error("the connection was lost")]
    Lost,
    #[error("the machine did not answer in time")]
    TimedOut,
    #[error("too many streams wait for the machine")]
    TooMany,
    #[error("the network is shut down")]
    Closed,
}

/// Request to open a stream to a peer, with the channel for the result.
#[derive(Debug)]
pub struct Opening {
    pub kind: Kind,
    pub reply: oneshot::Sender<Result<Stream, OpenError>>,
}

/// Event on a connection to a peer, such as a new stream. The task that owns the libp2p swarm
/// handles the event.
#[derive(Debug)]
pub enum Event {
    /// A peer has proved that it belongs to this swarm.
    Member(PeerId),
    /// A peer belongs to this swarm, but has another protocol number.
    OtherProtocol(PeerId),
    /// A peer belongs to another swarm.
    Stranger(PeerId),
    /// A stream opened by a peer.
    Inbound(PeerId, Kind, Stream),
}

/// A connection to a peer.
struct Link {
    id: ConnectionId,
    is_relayed: bool,
}

/// The libp2p behaviour that opens and accepts streams between nodes.
pub struct Behaviour {
    protocols: Protocols,
    /// Open connections per peer, the latest last. Their number is bounded by the connection
    /// limits.
    connections: HashMap<PeerId, Vec<Link>>,
    /// Requested streams waiting for a connection to their peer. Their number is bounded by the
    /// pending connections, and by [`limits::OPENS_WAITING`] per peer.
    waiting: HashMap<PeerId, Vec<Opening>>,
    hints: Hints,
    /// Addresses of relays, as the peers behind them have named them. They are apart from `hints`,
    /// so that no peer can displace the real addresses of another one.
    relays: Hints,
    actions: VecDeque<ToSwarm<Event, Opening>>,
}

impl Behaviour {
    pub fn new(swarm: &SwarmName, protocol: u16) -> Behaviour {
        let name = |(kind, word)| {
            let number = if kind == Kind::Swarm { ANY_PROTOCOL } else { protocol };
            versions::stream_name(swarm, word, number)
        };
        Behaviour {
            protocols: Protocols(Arc::new(KINDS.map(name))),
            connections: HashMap::new(),
            waiting: HashMap::new(),
            hints: Hints::default(),
            relays: Hints::default(),
            actions: VecDeque::new(),
        }
    }

    /// Opens a stream to `peer`, after connecting to the peer if necessary.
    pub fn open(&mut self, peer: PeerId, opening: Opening) {
        if let Some(connection) = self.connection_to(&peer) {
            return self.open_on(peer, connection, opening);
        }
        let waiting = self.waiting.entry(peer).or_default();
        waiting.retain(|opening| !opening.reply.is_canceled());
        if waiting.len() >= limits::OPENS_WAITING {
            let _ = opening.reply.send(Err(OpenError::TooMany));
            return;
        }
        waiting.push(opening);
        self.dial(peer);
    }

    /// Opens a stream on a certain connection to `peer`.
    pub fn open_on(&mut self, peer_id: PeerId, connection: ConnectionId, event: Opening) {
        let handler = NotifyHandler::One(connection);
        self.actions.push_back(ToSwarm::NotifyHandler { peer_id, handler, event });
    }

    fn dial(&mut self, peer: PeerId) {
        let opts = DialOpts::peer_id(peer).condition(PeerCondition::DisconnectedAndNotDialing);
        self.actions.push_back(ToSwarm::Dial { opts: opts.build() });
    }

    /// Dials the peers to which streams wait to be opened once more. Intended for a node that has
    /// found a relay: an attempt without it may take seconds to fail.
    pub fn dial_waiting(&mut self) {
        let dials = self.waiting.keys().map(|peer| ToSwarm::Dial {
            opts: DialOpts::peer_id(*peer).condition(PeerCondition::Disconnected).build(),
        });
        self.actions.extend(dials);
    }

    /// Returns the connection to `peer` that is best for a new stream. The latest direct one is the
    /// most likely to be alive. A relayed one is slower.
    fn connection_to(&self, peer: &PeerId) -> Option<ConnectionId> {
        let all = self.connections.get(peer)?;
        let direct = all.iter().rev().find(|link| !link.is_relayed);
        direct.or(all.last()).map(|link| link.id)
    }

    /// True if there is a relayed connection to any peer.
    pub fn has_relayed(&self) -> bool {
        self.connections.values().flatten().any(|link| link.is_relayed)
    }

    /// Remembers addresses of `peer` for later dials.
    pub fn hint(&mut self, peer: PeerId, addresses: impl IntoIterator<Item = Multiaddr>) {
        self.hints.add(peer, addresses);
    }

    fn handler(&self, peer: PeerId) -> Handler {
        Handler {
            peer,
            protocols: self.protocols.clone(),
            openings: VecDeque::from([Purpose::Proof(Kind::Hello)]),
            events: VecDeque::new(),
        }
    }
}

impl NetworkBehaviour for Behaviour {
    type ConnectionHandler = Handler;
    type ToSwarm = Event;

    fn handle_established_inbound_connection(
        &mut self,
        _: ConnectionId,
        peer: PeerId,
        _: &Multiaddr,
        _: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        Ok(self.handler(peer))
    }

    fn handle_pending_outbound_connection(
        &mut self,
        _: ConnectionId,
        peer: Option<PeerId>,
        addresses: &[Multiaddr],
        _: Endpoint,
    ) -> Result<Vec<Multiaddr>, ConnectionDenied> {
        let Some(peer) = peer else { return Ok(Vec::new()) };
        self.hints.take_untried(&peer);
        let mut known = self.hints.of(&peer);
        // libp2p dials a relay only once, at the first of its addresses. That one uses UDP, which
        // this network may block.
        let circuits = addresses.iter().chain(&known).map(|at| addr::split_peer(at.clone()).0);
        for (address, relay) in circuits.filter_map(|at| reach::relay_of(&at)) {
            self.relays.add(relay, [address]);
        }
        known.extend(self.relays.of(&peer));
        Ok(known)
    }

    fn handle_established_outbound_connection(
        &mut self,
        _: ConnectionId,
        peer: PeerId,
        _: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        Ok(self.handler(peer))
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match event {
            FromSwarm::ConnectionEstablished(up) => {
                let link = Link { id: up.connection_id, is_relayed: up.endpoint.is_relayed() };
                self.connections.entry(up.peer_id).or_default().push(link);
                for opening in self.waiting.remove(&up.peer_id).unwrap_or_default() {
                    self.open_on(up.peer_id, up.connection_id, opening);
                }
            }
            FromSwarm::ConnectionClosed(down) => {
                if let Some(all) = self.connections.get_mut(&down.peer_id) {
                    all.retain(|link| link.id != down.connection_id);
                    if all.is_empty() {
                        self.connections.remove(&down.peer_id);
                    }
                }
            }
            FromSwarm::DialFailure(failure) => {
                // This error means that another dial is running or has succeeded.
                if matches!(failure.error, DialError::DialPeerConditionFalse(_)) {
                    return;
                }
                let Some(peer) = failure.peer_id else { return };
                if self.waiting.contains_key(&peer) && self.hints.take_untried(&peer) {
                    return self.dial(peer);
                }
                let error = match failure.error {
                    DialError::NoAddresses => OpenError::NoAddress,
                    error => OpenError::Unreachable(dial_error_text(error)),
                };
                for opening in self.waiting.remove(&peer).unwrap_or_default() {
                    let _ = opening.reply.send(Err(error.clone()));
                }
            }
            _ => {}
        }
    }

    fn on_connection_handler_event(&mut self, _: PeerId, _: ConnectionId, event: Event) {
        self.actions.push_back(ToSwarm::GenerateEvent(event));
    }

    fn poll(&mut self, _: &mut Context<'_>) -> Poll<ToSwarm<Event, THandlerInEvent<Self>>> {
        self.actions.pop_front().map_or(Poll::Pending, Poll::Ready)
    }
}

/// Returns a short explanation of a failed dial, for the user.
pub fn dial_error_text(error: &DialError) -> String {
    match error {
        DialError::NoAddresses => "no address of the machine is known".to_owned(),
        DialError::LocalPeerId { .. } => {
            "essaim there has the same key: it is this process, or one home is a copy of the \
             other"
                .to_owned()
        }
        DialError::Transport(tried) => {
            // libp2p prints nothing for the operating system's errors.
            let reason = |error: &TransportError<io::Error>| match error {
                TransportError::Other(error) => error.to_string(),
                unsupported => unsupported.to_string(),
            };
            let each: Vec<String> = tried
                .iter()
                .take(3)
                .map(|(addr, error)| format!("{addr}: {}", reason(error)))
                .collect();
            each.join("; ")
        }
        other => other.to_string(),
    }
}

/// Reason for which a handler opens a stream.
#[derive(Debug)]
pub enum Purpose {
    /// The handler finds out if the peer is a member.
    Proof(Kind),
    /// A caller waits for the stream.
    Request(Opening),
}

/// Handler of the streams on one connection.
pub struct Handler {
    peer: PeerId,
    protocols: Protocols,
    /// Streams to be opened on the connection.
    openings: VecDeque<Purpose>,
    events: VecDeque<Event>,
}

impl ConnectionHandler for Handler {
    type FromBehaviour = Opening;
    type ToBehaviour = Event;
    type InboundProtocol = Protocols;
    type OutboundProtocol = Outbound;
    type InboundOpenInfo = ();
    type OutboundOpenInfo = Purpose;

    fn listen_protocol(&self) -> SubstreamProtocol<Protocols> {
        SubstreamProtocol::new(self.protocols.clone(), ()).with_timeout(CONNECTIONS.negotiate)
    }

    fn poll(
        &mut self,
        _: &mut Context<'_>,
    ) -> Poll<ConnectionHandlerEvent<Outbound, Purpose, Event>> {
        if let Some(event) = self.events.pop_front() {
            return Poll::Ready(ConnectionHandlerEvent::NotifyBehaviour(event));
        }
        let Some(purpose) = self.openings.pop_front() else { return Poll::Pending };
        let (Purpose::Proof(kind) | Purpose::Request(Opening { kind, .. })) = purpose;
        let name = self.protocols.0[kind as usize].clone();
        let protocol = SubstreamProtocol::new(Outbound::new(name), purpose);
        Poll::Ready(ConnectionHandlerEvent::OutboundSubstreamRequest {
            protocol: protocol.with_timeout(CONNECTIONS.negotiate),
        })
    }

    fn on_behaviour_event(&mut self, opening: Opening) {
        self.openings.push_back(Purpose::Request(opening));
    }

    fn on_connection_event(
        &mut self,
        event: ConnectionEvent<'_, Protocols, Outbound, (), Purpose>,
    ) {
        match event {
            // The negotiation of a hello is all of it.
            ConnectionEvent::FullyNegotiatedInbound(FullyNegotiatedInbound {
                protocol: (Kind::Hello, _),
                ..
            }) => {}
            // A stream beyond the limit is dropped, which its opener notices.
            ConnectionEvent::FullyNegotiatedInbound(FullyNegotiatedInbound {
                protocol: (kind, stream),
                ..
            }) if self.events.len() < limits::INBOUND_WAITING => {
                self.events.push_back(match kind {
                    // The peer may leave before it has answered this side's own question.
                    Kind::Swarm => Event::OtherProtocol(self.peer),
                    _ => Event::Inbound(self.peer, kind, stream),
                });
            }
            ConnectionEvent::FullyNegotiatedOutbound(FullyNegotiatedOutbound {
                protocol,
                info,
            }) => match info {
                Purpose::Request(opening) => {
                    let _ = opening.reply.send(Ok(protocol));
                }
                Purpose::Proof(Kind::Hello) => self.events.push_back(Event::Member(self.peer)),
                Purpose::Proof(_) => self.events.push_back(Event::OtherProtocol(self.peer)),
            },
            ConnectionEvent::DialUpgradeError(DialUpgradeError { info, error }) => {
                let error = match error {
                    StreamUpgradeError::Timeout => OpenError::TimedOut,
                    StreamUpgradeError::NegotiationFailed => OpenError::NotSpoken,
                    StreamUpgradeError::Io(_) => OpenError::Lost,
                };
                match info {
                    Purpose::Request(opening) => {
                        let _ = opening.reply.send(Err(error));
                    }
                    Purpose::Proof(_) if error != OpenError::NotSpoken => {}
                    Purpose::Proof(Kind::Hello) => {
                        self.openings.push_back(Purpose::Proof(Kind::Swarm));
                    }
                    Purpose::Proof(_) => self.events.push_back(Event::Stranger(self.peer)),
                }
            }
            _ => {}
        }
    }
}

impl UpgradeInfo for Protocols {
    type Info = StreamProtocol;
    type InfoIter = std::array::IntoIter<StreamProtocol, { KINDS.len() }>;

    fn protocol_info(&self) -> Self::InfoIter {
        (*self.0).clone().into_iter()
    }
}

impl InboundUpgrade<Stream> for Protocols {
    type Output = (Kind, Stream);
    type Error = !;
    type Future = Ready<Result<(Kind, Stream), !>>;

    fn upgrade_inbound(self, stream: Stream, info: StreamProtocol) -> Self::Future {
        let kind = KINDS.into_iter().find(|(kind, _)| self.0[*kind as usize] == info);
        ready(Ok((kind.map_or(Kind::Hello, |(kind, _)| kind), stream)))
    }
}

#[cfg(test)]
mod tests {
    use essaim_jobs::PROTOCOL;
    use libp2p::swarm::DialFailure;

    use super::*;
    use crate::connecting::hints::tests::port;

    #[test]
    fn streams_use_the_latest_direct_connection() {
        let mut streams = Behaviour::new(&SwarmName::default(), PROTOCOL);
        let peer = PeerId::random();
        let id = ConnectionId::new_unchecked;
        let mut connect = |number, is_relayed| {
            let link = Link { id: id(number), is_relayed };
            streams.connections.entry(peer).or_default().push(link);
            streams.connection_to(&peer)
        };
        assert_eq!(connect(1, true), Some(id(1)));
        assert_eq!(connect(2, false), Some(id(2)));
        assert_eq!(connect(3, false), Some(id(3)));
        assert_eq!(connect(4, true), Some(id(3)));
    }

    #[test]
    fn a_node_that_has_found_a_relay_dials_once_more() {
        let mut streams = Behaviour::new(&SwarmName::default(), PROTOCOL);
        let peer = PeerId::random();
        let (reply, _opened) = oneshot::channel();
        streams.open(peer, Opening { kind: Kind::Direct, reply });
        streams.actions.clear();
        streams.dial_waiting();
        let is_dial = |action: &ToSwarm<Event, Opening>| match action {
            ToSwarm::Dial { opts } => opts.get_peer_id() == Some(peer),
            _ => false,
        };
        assert!(streams.actions.len() == 1 && streams.actions.iter().all(is_dial));
    }

    #[test]
    fn an_address_that_arrives_during_a_dial_is_tried_before_a_stream_fails() {
        let mut streams = Behaviour::new(&SwarmName::default(), PROTOCOL);
        let peer = PeerId::random();
        let connection_id = ConnectionId::new_unchecked(1);
        let dial = |streams: &mut Behaviour| {
            streams.actions.clear();
            streams
                .handle_pending_outbound_connection(
                    connection_id,
                    Some(peer),
                    &[],
                    Endpoint::Dialer,
                )
                .expect("no denial")
        };
        let error = DialError::Transport(Vec::new());
        let failure = DialFailure { peer_id: Some(peer), error: &error, connection_id };
        streams.hint(peer, [port(1)]);
        let (reply, mut opened) = oneshot::channel();
        streams.open(peer, Opening { kind: Kind::Direct, reply });
        assert_eq!(dial(&mut streams), [port(1)]);

        streams.hint(peer, [port(2)]);
        streams.on_swarm_event(FromSwarm::DialFailure(failure));
        assert!(matches!(opened.try_recv(), Ok(None)), "the stream still waits");
        assert!(matches!(streams.actions.front(), Some(ToSwarm::Dial { .. })));
        assert_eq!(dial(&mut streams), [port(2), port(1)]);

        streams.hint(peer, [port(2)]);
        streams.on_swarm_event(FromSwarm::DialFailure(failure));
        assert!(matches!(opened.try_recv(), Ok(Some(Err(OpenError::Unreachable(_))))));
    }

    #[test]
    fn a_relay_is_dialled_at_all_addresses_that_a_peer_behind_it_has_named() {
        let mut streams = Behaviour::new(&SwarmName::default(), PROTOCOL);
        let peer = PeerId::random();
        let relay = PeerId::random();
        let circuit = format!("{}/p2p/{relay}/p2p-circuit", port(1));
        streams.hint(peer, [circuit.parse().expect("a multiaddr")]);
        let id = ConnectionId::new_unchecked(1);
        let mut dial =
            |to| streams.handle_pending_outbound_connection(id, Some(to), &[], Endpoint::Dialer);
        dial(peer).expect("no denial");
        assert_eq!(dial(relay).expect("no denial"), [port(1)]);
    }
}
