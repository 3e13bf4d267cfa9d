//! libp2p's protocols for NAT traversal, with their limits.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::{Context, Poll};

use libp2p::core::Endpoint;
use libp2p::core::transport::PortUse;
use libp2p::swarm::handler::ConnectionEvent;
use libp2p::swarm::{
    ConnectionDenied, ConnectionHandler, ConnectionHandlerEvent, ConnectionId, FromSwarm,
    NetworkBehaviour, NewExternalAddrCandidate, SubstreamProtocol, THandler, THandlerInEvent,
    THandlerOutEvent, ToSwarm,
};
use libp2p::{Multiaddr, PeerId, dcutr, relay};

use crate::limits;
use crate::tuning::NAT;

/// The libp2p behaviours for NAT traversal.
#[derive(NetworkBehaviour)]
pub struct Protocols {
    relay: relay::Behaviour,
    circuits: Screened<relay::client::Behaviour>,
    upgrades: Screened<dcutr::Behaviour>,
}

impl Protocols {
    /// Creates the behaviours, and the transport for connections through relays.
    pub fn new(me: PeerId) -> (Protocols, relay::client::Transport) {
        let (transport, circuits) = relay::client::new(me);
        let config = relay::Config {
            // A place costs nothing but its connection, so the limits on connections suffice.
            max_reservations: limits::INBOUND,
            // A place ends with its connection. libp2p panics if the time of a place is over while
            // a peer that does not read is renewing it, so that time is never over.
            reservation_duration: NAT.place,
            max_circuits: limits::CIRCUITS,
            max_circuits_per_peer: limits::CIRCUITS_PER_PEER,
            max_circuit_duration: NAT.circuit,
            max_circuit_bytes: limits::CIRCUIT_BYTES,
            circuit_src_rate_limiters: Vec::new(),
            // The default would leave out all but 60 of the nodes behind one router.
            reservation_rate_limiters: Vec::new(),
            ..relay::Config::default()
        };
        let (burst, pause) = NAT.circuit_rate;
        let config = config.reservation_rate_per_peer(burst, pause);
        let mut protocols = Protocols {
            relay: relay::Behaviour::new(me, config.circuit_src_per_peer(burst, pause)),
            circuits: Screened { behaviour: circuits, streams: usize::MAX },
            upgrades: Screened { behaviour: dcutr::Behaviour::new(me), streams: limits::PUNCHES },
        };
        protocols.set_relay(false);
        (protocols, transport)
    }

    /// Makes this node a relay, or an ordinary node again. Must not be called while there is a
    /// relayed connection: libp2p 0.57 would panic.
    pub fn set_relay(&mut self, is_relay: bool) {
        let status = if is_relay { relay::Status::Enable } else { relay::Status::Disable };
        self.relay.set_status(Some(status));
    }

    /// Adds an address at which peers dial this node for hole punching.
    pub fn punch_at(&mut self, addr: &Multiaddr) {
        let candidate = NewExternalAddrCandidate { addr };
        self.upgrades.behaviour.on_swarm_event(FromSwarm::NewExternalAddrCandidate(candidate));
    }
}

/// A libp2p behaviour that learns only from this module at which addresses others may reach this
/// node. The protocol identify also reports such addresses, but replaces their ports by ports that
/// the router does not know, and believes every peer.
pub struct Screened<B> {
    behaviour: B,
    /// Maximum number of streams that a peer can open for the protocol on one connection.
    streams: usize,
}

impl<B> Screened<B> {
    fn guard<H>(&self, handler: H) -> Guarded<H> {
        Guarded { handler, streams: self.streams, has_panicked: false }
    }
}

impl<B: NetworkBehaviour> NetworkBehaviour for Screened<B> {
    type ConnectionHandler = Guarded<THandler<B>>;
    type ToSwarm = B::ToSwarm;

    fn handle_established_inbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        let behaviour = &mut self.behaviour;
        let handler =
            behaviour.handle_established_inbound_connection(connection, peer, local, remote)?;
        Ok(self.guard(handler))
    }

    fn handle_established_outbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        address: &Multiaddr,
        role: Endpoint,
        port: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        let behaviour = &mut self.behaviour;
        let handler = behaviour
            .handle_established_outbound_connection(connection, peer, address, role, port)?;
        Ok(self.guard(handler))
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        if !matches!(event, FromSwarm::NewExternalAddrCandidate(_)) {
            self.behaviour.on_swarm_event(event);
        }
    }

    fn on_connection_handler_event(
        &mut self,
        peer: PeerId,
        connection: ConnectionId,
        event: THandlerOutEvent<Self>,
    ) {
        self.behaviour.on_connection_handler_event(peer, connection, event);
    }

    fn poll(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
        self.behaviour.poll(context)
    }
}

/// Handler of a libp2p protocol on one connection. After a panic, the connection works on without
/// it.
///
/// libp2p-relay 0.22 panics if a relay grants a place for more than 2^63 seconds. Without this
/// handler, the connection would then never end, and any relay could use up the places for
/// connections.
pub struct Guarded<H> {
    handler: H,
    /// Number of streams that the peer can still open.
    streams: usize,
    has_panicked: bool,
}

impl<H> Guarded<H> {
    /// Lets the handler do something. Returns `None` if the handler panics, or has panicked before.
    fn run<T>(&mut self, work: impl FnOnce(&mut H) -> T) -> Option<T> {
        if self.has_panicked {
            return None;
        }
        let done = catch_unwind(AssertUnwindSafe(|| work(&mut self.handler)));
        self.has_panicked = done.is_err();
        done.ok()
    }

    /// True if the peer may open one more stream.
    fn admit(&mut self) -> bool {
        let is_admitted = self.streams > 0;
        self.streams = self.streams.saturating_sub(1);
        is_admitted
    }
}

impl<H: ConnectionHandler> ConnectionHandler for Guarded<H> {
    type FromBehaviour = H::FromBehaviour;
    type ToBehaviour = H::ToBehaviour;
    type InboundProtocol = H::InboundProtocol;
    type OutboundProtocol = H::OutboundProtocol;
    type InboundOpenInfo = H::InboundOpenInfo;
    type OutboundOpenInfo = H::OutboundOpenInfo;

    fn listen_protocol(&self) -> SubstreamProtocol<H::InboundProtocol, H::InboundOpenInfo> {
        self.handler.listen_protocol()
    }

    fn connection_keep_alive(&self) -> bool {
        !self.has_panicked && self.handler.connection_keep_alive()
    }

    fn poll(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<ConnectionHandlerEvent<H::OutboundProtocol, H::OutboundOpenInfo, H::ToBehaviour>>
    {
        self.run(|handler| handler.poll(context)).unwrap_or(Poll::Pending)
    }

    fn on_behaviour_event(&mut self, event: H::FromBehaviour) {
        self.run(|handler| handler.on_behaviour_event(event));
    }

    fn on_connection_event(
        &mut self,
        event: ConnectionEvent<
            '_,
            H::InboundProtocol,
            H::OutboundProtocol,
            H::InboundOpenInfo,
            H::OutboundOpenInfo,
        >,
    ) {
        let is_stream = matches!(event, ConnectionEvent::FullyNegotiatedInbound(_));
        if !is_stream || self.admit() {
            self.run(|handler| handler.on_connection_event(event));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use libp2p::swarm::dummy;

    use super::*;

    #[test]
    fn a_connection_works_on_without_a_handler_that_has_panicked() {
        let mut guarded =
            Guarded { handler: dummy::ConnectionHandler, streams: 1, has_panicked: false };
        assert_eq!([guarded.admit(), guarded.admit()], [true, false]);
        assert_eq!(guarded.run(|_| 1), Some(1));
        assert_eq!(guarded.run(|_| -> i32 { panic!("a place until the end of time") }), None);
        assert_eq!(guarded.run(|_| 1), None);
        assert!(guarded.poll(&mut Context::from_waker(Waker::noop())).is_pending());
        assert!(!guarded.connection_keep_alive());
    }
}
