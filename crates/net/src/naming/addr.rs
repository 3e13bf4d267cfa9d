//! Parses peer addresses and listen addresses entered by the user.

use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;
use std::{fmt, io};

use essaim_jobs::NodeId;
use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, PeerId};

use crate::tuning::CONNECTIONS;

/// Error for text that is not a valid swarm name or address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddrError {
    /// Invalid swarm name.
    #[error("{0:?} is not a valid swarm name")]
    SwarmName(String),
    /// Invalid key of a private swarm. The error does not contain the text, which may be secret.
    #[error("the key of the private swarm has a wrong or missing character")]
    SwarmKey,
    /// A file that should contain the key of a private swarm cannot be used.
    #[error("cannot read the key of a private swarm from {path}: {reason}")]
    SwarmFile {
        /// Path of the file, as entered by the user.
        path: String,
        /// Reason why the file cannot be used.
        reason: String,
    },
    /// Invalid name of a machine.
    #[error("{0:?} is not a valid name for a machine")]
    MachineName(String),
    /// Invalid peer address.
    #[error("{0:?} is not the address of a machine")]
    Peer(String),
    /// The host name of a peer has no address.
    #[error("the machine {peer} has no address: {reason}")]
    Unresolved {
        /// Address of the peer, as entered by the user.
        peer: String,
        /// Error message of the resolver.
        reason: String,
    },
    /// Invalid listen address.
    #[error("{0:?} is not an address to listen on")]
    Listen(String),
}

impl AddrError {
    /// Returns advice on how to resolve the error.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            AddrError::SwarmName(_) => "use 1 to 64 of the characters a-z 0-9 - _ .",
            AddrError::SwarmKey => "copy the whole text again, from `essaim1-` to its end",
            AddrError::SwarmFile { .. } => {
                "name a file written by `essaim swarm new`; the name of a public swarm contains no \
                 `/`, does not end with `.swarm`, and is not the name of a file in this folder"
            }
            AddrError::MachineName(_) => "use 1 to 32 of the characters A-Z a-z 0-9 - _ .",
            AddrError::Peer(_) => {
                "write HOST:PORT, [IPV6]:PORT, or a multiaddr such as /ip4/192.0.2.7/tcp/4001"
            }
            AddrError::Unresolved { .. } => {
                "check the spelling of its host name, or give its IP address"
            }
            AddrError::Listen(_) => {
                "write IP:PORT, a PORT alone, or a multiaddr such as /ip4/0.0.0.0/tcp/4001"
            }
        }
    }
}

/// The address of a peer, as entered by the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerAddr {
    /// A libp2p multiaddress, optionally with the peer's identity.
    Multi(Multiaddr, Option<PeerId>),
    /// A host name or IP address, and a TCP port.
    Host(String, u16),
}

impl FromStr for PeerAddr {
    type Err = AddrError;

    fn from_str(text: &str) -> Result<PeerAddr, AddrError> {
        let wrong = || AddrError::Peer(text.to_owned());
        if text.starts_with('/') {
            let (addr, peer) = split_peer(text.parse().map_err(|_| wrong())?);
            let dialled =
                addr.iter().any(|part| matches!(part, Protocol::Tcp(_) | Protocol::QuicV1));
            return if dialled { Ok(PeerAddr::Multi(addr, peer)) } else { Err(wrong()) };
        }
        let (host, port) = text.rsplit_once(':').ok_or_else(wrong)?;
        let port = port.parse().ok().filter(|port| *port > 0).ok_or_else(wrong)?;
        let host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
            Some(inner) => inner.parse::<IpAddr>().map_err(|_| wrong())?.to_string(),
            None => host.to_owned(),
        };
        // In an IPv6 address without brackets, the last group would be taken for a port.
        let bare_v6 = host.contains(':') && !text.starts_with('[');
        let spelled = host.bytes().all(|c| c.is_ascii_alphanumeric() || b".-_:%".contains(&c));
        if host.is_empty() || host.len() > 253 || bare_v6 || !spelled {
            return Err(wrong());
        }
        Ok(PeerAddr::Host(host, port))
    }
}

impl fmt::Display for PeerAddr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PeerAddr::Multi(addr, None) => write!(f, "{addr}"),
            PeerAddr::Multi(addr, Some(peer)) => write!(f, "{addr}/p2p/{peer}"),
            PeerAddr::Host(host, port) if host.contains(':') => write!(f, "[{host}]:{port}"),
            PeerAddr::Host(host, port) => write!(f, "{host}:{port}"),
        }
    }
}

impl PeerAddr {
    /// Checks that the peer's host name has an address. A resolver that does not answer in time
    /// proves nothing, and is no error.
    ///
    /// # Errors
    /// Returns [`AddrError::Unresolved`] if the resolver finds no address.
    pub async fn check(&self) -> Result<(), AddrError> {
        match tokio::time::timeout(CONNECTIONS.resolve, self.resolve()).await {
            Ok(Err(error)) => {
                Err(AddrError::Unresolved { peer: self.to_string(), reason: error.to_string() })
            }
            Ok(Ok(_)) | Err(_) => Ok(()),
        }
    }

    /// Resolves the peer's host name, and returns the peer's network addresses. Also returns the
    /// peer's identity if the user gave one.
    ///
    /// # Errors
    /// Returns the resolver's error, and an error for a name without an address.
    pub(crate) async fn resolve(&self) -> io::Result<(Vec<Multiaddr>, Option<PeerId>)> {
        let (name, rest, peer): (String, Multiaddr, _) = match self {
            PeerAddr::Host(host, port) => (host.clone(), Protocol::Tcp(*port).into(), None),
            PeerAddr::Multi(addr, peer) => match addr.iter().next() {
                Some(Protocol::Dns(name) | Protocol::Dns4(name) | Protocol::Dns6(name)) => {
                    (name.into_owned(), addr.iter().skip(1).collect(), *peer)
                }
                _ => return Ok((vec![addr.clone()], *peer)),
            },
        };
        let whole = |at: SocketAddr| rest.iter().fold(Multiaddr::from(at.ip()), Multiaddr::with);
        let addresses: Vec<_> = tokio::net::lookup_host((name, 0)).await?.map(whole).collect();
        if addresses.is_empty() {
            return Err(io::Error::new(io::ErrorKind::NotFound, "the name has no address"));
        }
        Ok((addresses, peer))
    }
}

/// Parses a listen address: a multiaddr, `IP:PORT` or `PORT`. The latter two mean both TCP and QUIC
/// on that port.
///
/// # Errors
/// Returns [`AddrError::Listen`] for any other text.
pub fn parse_listen(text: &str) -> Result<Vec<Multiaddr>, AddrError> {
    let wrong = || AddrError::Listen(text.to_owned());
    if text.starts_with('/') {
        return Ok(vec![text.parse().map_err(|_| wrong())?]);
    }
    let at: SocketAddr = match text.parse::<u16>() {
        Ok(port) => SocketAddr::from(([0, 0, 0, 0], port)),
        Err(_) => text.parse().map_err(|_| wrong())?,
    };
    Ok(both(at.ip(), at.port()).to_vec())
}

/// Returns the TCP and QUIC addresses for an IP address and port.
pub fn both(ip: IpAddr, port: u16) -> [Multiaddr; 2] {
    let ip = Multiaddr::from(ip);
    [ip.clone().with(Protocol::Tcp(port)), ip.with(Protocol::Udp(port)).with(Protocol::QuicV1)]
}

/// Splits an address into the network address and the identity of the peer. The identity is `None`
/// if `addr` does not contain it.
pub fn split_peer(mut addr: Multiaddr) -> (Multiaddr, Option<PeerId>) {
    match addr.iter().last() {
        Some(Protocol::P2p(peer)) => {
            addr.pop();
            (addr, Some(peer))
        }
        _ => (addr, None),
    }
}

/// Returns the IP address at the beginning of `addr`.
pub fn ip(addr: &Multiaddr) -> Option<IpAddr> {
    match addr.iter().next()? {
        Protocol::Ip4(ip) => Some(ip.into()),
        Protocol::Ip6(ip) => Some(ip.into()),
        _ => None,
    }
}

/// Prefix of every libp2p peer id derived from an ed25519 key. A peer id is an identity multihash
/// of a protobuf that contains the key.
const PEER_ID_PREFIX: [u8; 6] = [0x00, 0x24, 0x08, 0x01, 0x12, 0x20];

/// Converts a node's identity to a libp2p peer id.
pub fn peer_id(node: NodeId) -> PeerId {
    let mut bytes = [0; 38];
    bytes[..6].copy_from_slice(&PEER_ID_PREFIX);
    bytes[6..].copy_from_slice(&node.0);
    PeerId::from_bytes(&bytes).expect("an identity multihash of 36 bytes is a peer id")
}

/// Converts a libp2p peer id to a node's identity. Returns none for keys other than ed25519.
pub fn node_id(peer: &PeerId) -> Option<NodeId> {
    let bytes = peer.to_bytes();
    let key = bytes.strip_prefix(&PEER_ID_PREFIX)?;
    Some(NodeId(key.try_into().ok()?))
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// Parses multiaddresses.
    pub fn addrs(texts: &[&str]) -> Vec<Multiaddr> {
        texts.iter().map(|text| text.parse().expect("a multiaddr")).collect()
    }

    #[test]
    fn addresses_in_the_forms_that_users_write() {
        let id = libp2p::identity::Keypair::generate_ed25519().public().to_peer_id();
        for text in [
            "host.example:4001",
            "127.0.0.1:1",
            "[::1]:65535",
            "/ip4/1.2.3.4/tcp/9",
            "/dns4/a.example/tcp/9",
            "/ip6/::1/udp/9/quic-v1",
            &format!("/ip4/1.2.3.4/tcp/9/p2p/{id}"),
        ] {
            assert_eq!(text.parse::<PeerAddr>().map(|addr| addr.to_string()), Ok(text.to_owned()));
        }
        for text in [
            "",
            "host",
            ":1",
            "host:",
            "host:0",
            "host:65536",
            "::1:4001",
            "[host]:1",
            "a b:1",
            "/ip4/1.2.3.4",
            "/x",
        ] {
            assert_eq!(text.parse::<PeerAddr>(), Err(AddrError::Peer(text.to_owned())));
        }
    }

    #[test]
    fn a_port_alone_means_all_interfaces_and_both_transports() {
        assert_eq!(
            parse_listen("4001"),
            Ok(addrs(&["/ip4/0.0.0.0/tcp/4001", "/ip4/0.0.0.0/udp/4001/quic-v1"]))
        );
        assert_eq!(
            parse_listen("[::1]:7"),
            Ok(addrs(&["/ip6/::1/tcp/7", "/ip6/::1/udp/7/quic-v1"]))
        );
        assert_eq!(parse_listen("/ip4/127.0.0.1/tcp/0"), Ok(addrs(&["/ip4/127.0.0.1/tcp/0"])));
        assert!(parse_listen("localhost:1").is_err());
    }

    #[test]
    fn node_ids_and_peer_ids_convert_into_each_other() {
        let key = libp2p::identity::Keypair::generate_ed25519();
        let peer = key.public().to_peer_id();
        let node = node_id(&peer).expect("an ed25519 peer");
        assert_eq!(node.0, key.public().try_into_ed25519().expect("an ed25519 key").to_bytes());
        assert_eq!(peer_id(node), peer);
        assert_eq!(node_id(&PeerId::random()), None);
    }
}
