//! Startup of a node's networking: identity, listening sockets and tasks.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};

use essaim_jobs::NodeId;
use libp2p::core::transport::{ListenerId, TransportError};
use libp2p::futures::StreamExt;
use libp2p::identity::Keypair;
use libp2p::multiaddr::Protocol;
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
use libp2p::{Multiaddr, Swarm};
use tokio::sync::watch;
use tokio::time::timeout;

use super::connecting::commands;
use super::connecting::nat::keep_forwarded;
use super::connecting::ordered::Heard;
use super::finding::{internet, namesake, rendezvous};
use super::naming::addr;
use super::naming::peer_names::PeerNames;
use super::naming::reach::{self, Reach};
use super::swarm_task::behaviour;
use super::swarm_task::state::{Parts, SwarmTask};
use super::transferring::blob_fetch::Fetcher;
use super::transferring::direct_messages::Outboxes;
use super::transferring::event_queue::{self, Events};
use super::transferring::local_files::{self, LocalNodes};
use super::transferring::packing::Packer;
use super::transferring::pieces::Exchanges;
use super::transferring::upload_limit::UploadLimit;
use super::{Config, Handle, Serve, limits};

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

/// Starts a node's networking, and returns once the node is listening.
///
/// # Errors
/// Returns [`NetError`] if the node cannot listen on a requested address.
pub async fn start(config: Config) -> Result<(Handle, Events), NetError> {
    let (key, node) = identity(config.seed)?;
    let me = addr::peer_id(node);
    let (heard, mdns) = (Heard::default(), uses_local_network(&config));
    let mut swarm =
        behaviour::swarm(key, config.name.as_ref(), &config.swarm, mdns, heard.clone())?;
    let port = config.internet.as_ref().map_or(0, |_| lasting_port(node));
    let early = listen(&mut swarm, &config.listen, port).await?;

    let (client, commands) = commands::channel();
    let (event_queue, events) = event_queue::channel();
    let (addresses, addresses_now) = watch::channel(Vec::new());
    let (members, members_now) = watch::channel(0);
    let (joined, joined_now) = watch::channel(false);
    let (announced, announced_now) = watch::channel(true);
    let (same_key, same_key_now) = watch::channel(None);
    let (unreached, unreached_now) = watch::channel(Vec::new());
    let names = PeerNames::new(node, config.name);
    let (other_versions, other_versions_now) = watch::channel(Vec::new());
    let outboxes = Outboxes::new(client.clone(), event_queue.clone());
    let upload = UploadLimit::new(config.upload);
    let packer = Packer::default();
    let exchanges =
        Exchanges::new(node, client.clone(), upload.clone(), packer.clone(), config.serve_pieces);
    let shared_files = config.shared_files.filter(|_| config.swarm.is_private());
    let mut task = SwarmTask::new(Parts {
        swarm,
        heard,
        node,
        names: names.clone(),
        other_versions,
        name: config.swarm.clone(),
        serve: Serve::clone(&config.serve),
        shared_files: shared_files.clone(),
        exchanges: exchanges.clone(),
        upload: upload.clone(),
        packer,
        validate: config.validate,
        client: client.clone(),
        commands,
        outboxes: outboxes.clone(),
        events: event_queue,
        addresses,
        members,
        joined,
        announced,
    });
    let nat = task.nat.status.subscribe();
    early.into_iter().for_each(|event| task.on_swarm_event(event));
    let local = LocalNodes::new(node, &config.swarm, config.local_dir.clone());
    let meeting = config.local_dir.as_ref().map(|folder| folder.join(&*config.swarm.scope()));
    if let Some((folder, meeting)) = config.local_dir.as_ref().zip(meeting.as_ref()) {
        task.tasks.spawn(local_files::answer(folder, &config.swarm, node, config.serve));
        let own = rendezvous::RendezvousFile::new(meeting, me);
        let (client, addresses) = (client.clone(), addresses_now.clone());
        let members = members_now.clone();
        task.tasks.spawn(rendezvous::keep(own, me, client, addresses, members, same_key.clone()));
    }
    let (forwarding, forwarding_now) = watch::channel(());
    if mdns {
        task.tasks.spawn(namesake::listen(me, addresses_now.clone(), same_key));
        tokio::spawn(keep_forwarded(client.clone(), addresses_now.clone(), forwarding));
    }
    let searchable =
        internet::search(config.internet, &config.swarm, &client, &addresses_now, &members_now);
    if !config.peers.is_empty() {
        let members = members_now.clone();
        let seek = rendezvous::seek(config.peers, config.swarm, client.clone(), members, unreached);
        task.tasks.spawn(seek);
    }
    tokio::spawn(task.run());
    let fetcher = Fetcher::new(client.clone(), local.with_shared(shared_files, client.clone()));
    Ok((
        Handle {
            node,
            names,
            other_versions: other_versions_now,
            client,
            outboxes,
            fetcher,
            exchanges,
            upload,
            rendezvous: meeting.map(Into::into),
            addresses: addresses_now,
            nat,
            members: members_now,
            joined: joined_now,
            announced: announced_now,
            namesake: same_key_now,
            unreached: unreached_now,
            searchable,
            forwarding: forwarding_now,
        },
        events,
    ))
}

/// True if a node searches the local network, and answers there. A node that listens on loopback
/// alone has no address to answer with, and nodes without answers keep asking.
fn uses_local_network(config: &Config) -> bool {
    let is_here = |address: &Multiaddr| Reach::of(address) == Reach::Machine;
    config.mdns && (config.listen.is_empty() || !config.listen.iter().all(is_here))
}

/// Returns the key pair and the identity of a node with the given secret key.
fn identity(mut seed: [u8; 32]) -> Result<(Keypair, NodeId), NetError> {
    let key = Keypair::ed25519_from_bytes(&mut seed)
        .map_err(|error| NetError::Transport { reason: error.to_string() })?;
    let node = addr::node_id(&key.public().to_peer_id())
        .ok_or(NetError::Transport { reason: "the key is not ed25519".to_owned() })?;
    Ok((key, node))
}

/// Returns the port on which a node listens for QUIC after each start, so that peers find it again.
/// The port is 0, which means any free port, if another program uses it.
fn lasting_port(node: NodeId) -> u16 {
    let [first, second, ..] = node.0;
    // Systems give higher ports to programs that want any port.
    let port = 20_000 + u16::from_be_bytes([first, second]) % 10_000;
    UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)).map_or(0, |_| port)
}

/// Starts to listen on the `wanted` addresses, and waits until the system has confirmed them.
/// Without wanted addresses, listens on all interfaces: on `quic_port` for QUIC over IPv4, and on
/// free ports otherwise. There may be no interface yet: the swarm reports each address that the
/// machine gets later.
///
/// Returns all events of the swarm until then, in order. The addresses in use are among them, and
/// peers that were found or have connected in the meantime. No event is repeated later: multicast
/// DNS, for example, reports each peer only once.
pub(super) async fn listen<B: NetworkBehaviour>(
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
            let is_needed = waiting.is_empty() && reach::source_ip(loopback).is_some();
            let ([tcp, _], [_, quic]) = (addr::both(all, 0), addr::both(all, quic_port));
            for address in [tcp, quic] {
                match begin(swarm, &address) {
                    Ok(listener) if is_needed => waiting.push((listener, address)),
                    Err(error) if is_needed => return Err(error),
                    Ok(_) => {}
                    Err(error) => tracing::debug!(%error, "not listening on all interfaces"),
                }
            }
        }
    }
    for address in wanted {
        waiting.push((begin(swarm, address)?, address.clone()));
    }
    let mut early = Vec::new();
    while let Some((_, pending)) = waiting.first()
        && early.len() < limits::EARLY_EVENTS
    {
        let failed = |reason: String| NetError::CannotListen { addr: pending.clone(), reason };
        let Ok(event) = timeout(limits::LISTEN, swarm.select_next_some()).await else {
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
        Some(Protocol::Tcp(port)) if port != 0 => {
            TcpListener::bind(SocketAddr::new(ip, port)).map(drop)
        }
        Some(Protocol::Udp(port)) if port != 0 => {
            UdpSocket::bind(SocketAddr::new(ip, port)).map(drop)
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use libp2p::PeerId;

    use super::*;
    use crate::net::naming::addr::tests::addrs;
    use crate::net::tests;

    #[test]
    fn a_node_on_loopback_alone_is_silent_on_the_local_network() {
        let uses = |mdns, listen: &[&str]| {
            uses_local_network(&Config { mdns, listen: addrs(listen), ..tests::config() })
        };
        let (here, everywhere) = ("/ip4/127.0.0.1/tcp/0", "/ip4/0.0.0.0/tcp/0");
        assert!(uses(true, &[]) && uses(true, &[here, everywhere]));
        assert!(!uses(true, &[here]) && !uses(false, &[]));
    }

    #[test]
    fn a_node_keeps_its_port_unless_another_program_uses_it() {
        let node = NodeId([7; 32]);
        let port = lasting_port(node);
        assert_eq!(lasting_port(node), port);
        let _other = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)).expect("a free port");
        assert_eq!(lasting_port(node), 0);
    }

    #[tokio::test]
    async fn a_peer_found_before_the_node_listens_is_not_forgotten() {
        let name = "test".parse().expect("a name");
        let swarm =
            behaviour::swarm(Keypair::generate_ed25519(), None, &name, false, Heard::default());
        let mut swarm = swarm.expect("a swarm");
        // The DHT reports the new peer at once, as multicast DNS does with a fast answer.
        let found = addrs(&["/ip4/127.0.0.1/tcp/1"]).remove(0);
        swarm.behaviour_mut().dht.add_address(&PeerId::random(), found);
        let early = listen(&mut swarm, &addrs(&["/ip4/127.0.0.1/tcp/0"]), 0).await;
        let early = early.expect("an address on loopback");
        let is_kept = matches!(early[0], SwarmEvent::Behaviour(_));
        assert!(is_kept, "the first of {} events is another", early.len());
    }
}
