//! The port from which a node dials. A router between this node and the internet gives each port of
//! the node a port of its own, and lets answers in there. If a node dials by QUIC from the port on
//! which it also listens, then the peers that see this connection know an address at which others
//! can reach the node, too.
//!
//! TCP connections begin at new ports. Two peers that dial each other from their listening ports at
//! once would connect without either being the listener.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use libp2p::core::transport::{
    Boxed, DialOpts, ListenerId, PortUse, TransportError, TransportEvent,
};
use libp2p::{Multiaddr, Transport};

use crate::naming::reach::{self, Reach};

/// Transport that dials from the port on which the node listens where that is of use.
pub struct OwnPort<T> {
    transport: Boxed<T>,
    /// True if a socket of the node is bound to a loopback address. It reaches no other machine.
    is_local: bool,
}

impl<T> OwnPort<T> {
    pub fn new(transport: Boxed<T>) -> OwnPort<T> {
        OwnPort { transport, is_local: false }
    }

    fn port_to(&self, addr: &Multiaddr, wanted: PortUse) -> PortUse {
        let is_reached = !self.is_local || Reach::of(addr) == Reach::Machine;
        if is_reached && !reach::is_tcp(addr) { wanted } else { PortUse::New }
    }
}

impl<T: 'static> Transport for OwnPort<T> {
    type Output = T;
    type Error = io::Error;
    type ListenerUpgrade = <Boxed<T> as Transport>::ListenerUpgrade;
    type Dial = <Boxed<T> as Transport>::Dial;

    fn listen_on(
        &mut self,
        id: ListenerId,
        addr: Multiaddr,
    ) -> Result<(), TransportError<io::Error>> {
        self.is_local |= Reach::of(&addr) == Reach::Machine;
        self.transport.listen_on(id, addr)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.transport.remove_listener(id)
    }

    fn dial(
        &mut self,
        addr: Multiaddr,
        options: DialOpts,
    ) -> Result<Self::Dial, TransportError<io::Error>> {
        let port_use = self.port_to(&addr, options.port_use);
        self.transport.dial(addr, DialOpts { port_use, ..options })
    }

    fn poll(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        Pin::new(&mut self.transport).poll(cx)
    }
}

#[cfg(test)]
mod tests {
    use libp2p::core::transport::dummy::DummyTransport;

    use super::*;
    use crate::naming::addr::tests::addrs;

    #[test]
    fn a_node_dials_by_quic_from_the_port_on_which_it_listens() {
        let [all, local, far, near, tcp] = [
            "/ip4/0.0.0.0/udp/0/quic-v1",
            "/ip4/127.0.0.1/udp/0/quic-v1",
            "/ip4/203.0.113.9/udp/1/quic-v1",
            "/ip4/127.0.0.1/udp/1/quic-v1",
            "/ip4/203.0.113.9/tcp/1",
        ]
        .map(|text| addrs(&[text]).remove(0));
        let mut transport = OwnPort::new(DummyTransport::<()>::new().boxed());
        let reuses = |transport: &OwnPort<_>| {
            [&far, &near, &tcp].map(|to| transport.port_to(to, PortUse::Reuse) == PortUse::Reuse)
        };
        let _ = transport.listen_on(ListenerId::next(), all);
        assert_eq!(reuses(&transport), [true, true, false]);
        assert_eq!(transport.port_to(&far, PortUse::New), PortUse::New);
        let _ = transport.listen_on(ListenerId::next(), local);
        assert_eq!(reuses(&transport), [false, true, false]);
    }
}
