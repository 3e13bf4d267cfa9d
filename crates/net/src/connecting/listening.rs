//! Listening sockets of a node.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener, UdpSocket};

use libp2p::core::transport::{ListenerId, TransportError};
use libp2p::futures::StreamExt;
use libp2p::multiaddr::Protocol;
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
use libp2p::{Multiaddr, Swarm};
use tokio::time::timeout;

use crate::limits;
use crate::naming::{addr, own_address, reach};
use crate::tuning::CONNECTIONS;

/// Reason why a node's networking could not be started.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NetError {
    /// Another process already listens on the port.
    #[error("cannot listen on {addr}: the port is taken")]
    PortTaken {
        /// Address on which the node tried to listen.
        addr: Multiaddr,
    },
    /// The node cannot listen on the address. The system denies listening, or the address is not
    /// one of this machine's.
    #[error("cannot listen on {addr}: {reason}")]
    CannotListen {
        /// Address on which the node tried to listen.
        addr: Multiaddr,
        /// Error message from the operating system.
        reason: String,
    },
    /// The network transports or protocols could not be set up.
    #[error("cannot set up the network: {reason}")]
    Transport {
        /// Human-readable reason why the network transports or protocols could not be set up.
        reason: String,
    },
}

impl NetError {
    /// Returns advice on how to resolve the error.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            NetError::PortTaken { .. } => {
                "end the program that uses the port, choose another, or give port 0 for any that is free"
            }
            NetError::CannotListen { .. } => {
                "give an address of this machine, or leave it out to listen on all"
            }
            NetError::Transport { .. } => {
                "this is likely a fault in essaim: please report it with the message above"
            }
        }
    }
}

/// Starts to listen on the `wanted` addresses, and waits until the system has confirmed them.
/// Without wanted addresses, listens on all interfaces: on `quic_port` for QUIC over IPv4, and on
/// free ports otherwise. There may be no interface yet: the swarm reports each address that the
/// machine gets later.
///
/// Returns all events of the swarm until then, in order. The addresses in use are among them, and
/// peers that were found or have connected in the meantime. No event is repeated later.
pub async fn listen<B: NetworkBehaviour>(
    swarm: &mut Swarm<B>,
    wanted: &[Multiaddr],
    quic_port: u16,
) -> Result<Vec<SwarmEvent<B::ToSwarm>>, NetError> {
    let mut waiting = Vec::new();
    if wanted.is_empty() {
        let families: [(IpAddr, IpAddr, u16); 2] = [
            (Ipv4Addr::UNSPECIFIED.into(), Ipv4Addr::LOCALHOST.into(), quic_port),
            (Ipv6Addr::UNSPECIFIED.into(), Ipv6Addr::LOCALHOST.into(), 0),
        ];
        for (all, loopback, quic_port) in families {
            // The system confirms no listener if the machine has no address of this kind. The
            // second kind is optional.
            let is_needed = waiting.is_empty() && own_address::source_ip(loopback).is_some();
            let [tcp, _] = addr::both(all, 0);
            let [_, quic] = addr::both(all, quic_port);
            for address in [tcp, quic] {
                match begin(swarm, &address) {
                    Err(error) if is_spare(&error, &address, true) => {}
                    Ok(listener) if is_needed => waiting.push((listener, address)),
                    Err(error) if is_needed => return Err(error),
                    Ok(_) => {}
                    Err(error) => tracing::debug!(%error, "not listening on all interfaces"),
                }
            }
        }
    }
    for address in wanted {
        match begin(swarm, address) {
            Err(error) if is_spare(&error, address, wanted.iter().any(reach::is_tcp)) => {}
            begun => waiting.push((begun?, address.clone())),
        }
    }
    let mut early = Vec::new();
    while let Some((_, pending)) = waiting.first()
        && early.len() < limits::EARLY_EVENTS
    {
        let failed = |reason: String| NetError::CannotListen { addr: pending.clone(), reason };
        let Ok(event) = timeout(CONNECTIONS.listen, swarm.select_next_some()).await else {
            return Err(failed("the system did not confirm in time".to_owned()));
        };
        match &event {
            SwarmEvent::NewListenAddr { listener_id, .. } => {
                waiting.retain(|(id, _)| id != listener_id);
            }
            SwarmEvent::ListenerError { listener_id, error }
                if waiting.iter().any(|(id, _)| id == listener_id) =>
            {
                return Err(failed(error.to_string()));
            }
            SwarmEvent::ListenerClosed { listener_id, reason, .. }
                if waiting.iter().any(|(id, _)| id == listener_id) =>
            {
                return Err(failed(match reason {
                    Ok(()) => "the listener was closed".to_owned(),
                    Err(error) => error.to_string(),
                }));
            }
            _ => {}
        }
        early.push(event);
    }
    Ok(early)
}

/// True if a node can do without an address, because this system does not let QUIC use a free port,
/// and TCP serves instead. `essaim doctor` reports that.
fn is_spare(error: &NetError, address: &Multiaddr, has_tcp: bool) -> bool {
    let is_own = addr::ip(address).is_some_and(|ip| UdpSocket::bind((ip, 0)).is_ok());
    let is_refused = matches!(error, NetError::CannotListen { .. }) && probe(address).is_ok();
    let is_spare = has_tcp && !reach::is_tcp(address) && is_own && is_refused;
    if is_spare {
        tracing::debug!(%error, "QUIC does not start");
    }
    is_spare
}

fn begin<B: NetworkBehaviour>(
    swarm: &mut Swarm<B>,
    address: &Multiaddr,
) -> Result<ListenerId, NetError> {
    let failed = |error: io::Error| match error.kind() {
        io::ErrorKind::AddrInUse => NetError::PortTaken { addr: address.clone() },
        _ => NetError::CannotListen { addr: address.clone(), reason: error.to_string() },
    };
    probe(address).map_err(failed)?;
    swarm.listen_on(address.clone()).map_err(|error| match error {
        TransportError::Other(error) => failed(error),
        TransportError::MultiaddrNotSupported(_) => NetError::CannotListen {
            addr: address.clone(),
            reason: "the address is neither TCP nor QUIC on an IP address".to_owned(),
        },
    })
}

/// Checks that no other process listens on the port of `address`. Otherwise libp2p would share a
/// port on which another process of the same user listens, and each would then receive some of the
/// other's connections.
fn probe(address: &Multiaddr) -> io::Result<()> {
    let Some(ip) = addr::ip(address) else { return Ok(()) };
    match address.iter().nth(1) {
        Some(Protocol::Tcp(port @ 1..)) => TcpListener::bind((ip, port)).map(drop),
        Some(Protocol::Udp(port @ 1..)) => UdpSocket::bind((ip, port)).map(drop),
        _ => Ok(()),
    }
}
