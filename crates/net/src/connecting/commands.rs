//! Commands for the task that owns the libp2p swarm, and their queue.

use std::collections::HashSet;
use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use essaim_jobs::{NodeId, bounds};
use futures::channel::oneshot;
use libp2p::{Multiaddr, PeerId, Stream, kad};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::streams::{Kind, OpenError, Opening};
use crate::limits;
use crate::naming::topic::Topic;
use crate::tuning::CONNECTIONS;

/// A peer connected to this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerInfo {
    /// Identity of the peer.
    pub node: NodeId,
    /// Addresses announced by the peer. Before the announcement, the addresses of its connections.
    pub addresses: Vec<Multiaddr>,
    /// Round-trip time of the latest ping to the peer. None before the first ping.
    pub rtt: Option<Duration>,
    /// True if the peer is connected only through a relay.
    pub is_relayed: bool,
    /// Public IP address of the peer, or its first 48 bits in IPv6. All peers behind relays have
    /// the same one, which no machine has. `None` for a peer in this local network.
    pub network: Option<IpAddr>,
    /// True once the peer has announced its addresses.
    pub is_identified: bool,
}

/// Description of a node's spare CPU, sent to peers on request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Advert {
    /// Number of idle threads that the node lends.
    pub cores_spare: u16,
    /// Maximum number of threads that the node lends.
    pub cores: u16,
    /// Memory that the node lends for chunks, in bytes.
    pub memory_bytes: u64,
    /// Version tag of the node's WebAssembly engine, at most 96 bytes.
    #[serde(deserialize_with = "bounds::text::<_, 96>")]
    pub engine: String,
    /// Number of chunks recently run per second, or 0 if not measured.
    pub rate_hint: u32,
    /// Version of essaim on the node, at most 32 bytes.
    #[serde(deserialize_with = "bounds::text::<_, 32>")]
    pub version: String,
    /// True if the node lends its CPU to other nodes' jobs.
    pub lends: bool,
}

/// Reason why a gossip message was not published.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PublishError {
    /// The message is longer than [`limits::GOSSIP_BYTES`].
    #[error("the message exceeds the limit of {} bytes", limits::GOSSIP_BYTES)]
    TooLarge,
    /// No connected peer subscribes to the topic. The message was sent to no peer.
    #[error("no peer subscribes to the topic")]
    NobodyListens,
    /// The message queues to all peers are full. The message was sent to no peer.
    #[error("the queues of published messages are full")]
    Busy,
    /// The message could not be signed or sent.
    #[error("the message could not be published: {0}")]
    Failed(String),
    /// The node's network layer has been shut down.
    #[error("the network is shut down")]
    Closed,
}

/// Outcome of an attempt to connect to a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Dialled {
    /// A connection to the given peer was established.
    Connected(PeerId),
    /// No connection attempt was made. The peer is already connected or being dialled, or belongs
    /// to another swarm.
    Needless,
    /// The connection attempt failed, for the given reason.
    Failed(String),
}

/// Known peers and estimated size of the swarm. A search for spare CPU starts from them.
#[derive(Debug)]
pub struct View {
    /// Estimated number of nodes in the swarm.
    pub size: usize,
    /// Peers known to this node. They are the connected peers and, in a small swarm, all peers in
    /// the DHT's routing table.
    pub known: Vec<PeerId>,
}

#[derive(Debug)]
pub enum Command {
    Open(PeerId, Opening),
    /// Declares the connection with this address at its other end a tunnel, and opens a tether on it.
    Tether(Multiaddr, oneshot::Sender<Result<Stream, OpenError>>),
    Dial(Option<PeerId>, Vec<Multiaddr>, oneshot::Sender<Dialled>),
    /// Asks if a peer has shown that it belongs to another swarm.
    IsStranger(PeerId, oneshot::Sender<bool>),
    /// Remembers addresses of a peer that a witness has named.
    Hint {
        witness: PeerId,
        peer: PeerId,
        addresses: Vec<Multiaddr>,
    },
    /// Dials addresses that may be out of date.
    Try(Vec<Multiaddr>),
    /// Reports the addresses that the router forwards to this node.
    Forwarded(Vec<Multiaddr>),
    /// Dials a peer at an address that it has named, so that it knows if others can.
    DialBack(PeerId, Multiaddr),
    Subscribe(Topic),
    Unsubscribe(Topic),
    /// Says whether this node takes part in jobs of others, to whose topics it need not subscribe.
    HasJobs(bool),
    Publish(Topic, Bytes, oneshot::Sender<Result<(), PublishError>>),
    Greetings(Vec<Bytes>),
    Advertise(Advert),
    /// Ends the delay with which a new node joins the DHT, and has the node search the local
    /// network for a while.
    NeedsPeers,
    View(oneshot::Sender<View>),
    /// Sets the DHT keys under which this node announces its large blobs.
    Provide(HashSet<kad::RecordKey>),
    /// Looks up the peers announced under a DHT key. The number is the maximum number of peers.
    Providers(kad::RecordKey, usize, oneshot::Sender<HashSet<PeerId>>),
    Locate(PeerId, oneshot::Sender<()>),
    /// Searches the DHT for a member of a job. Only a node that takes part in one does so.
    LocateMember(PeerId, oneshot::Sender<()>),
    /// Closes the connections to all other peers than these.
    KeepOnly(HashSet<PeerId>),
    Peers(oneshot::Sender<Vec<PeerInfo>>),
    Shutdown(oneshot::Sender<()>),
}

/// Client that sends commands to the task that owns the libp2p swarm.
#[derive(Clone, Debug)]
pub struct Client(mpsc::Sender<Command>);

pub fn channel() -> (Client, mpsc::Receiver<Command>) {
    let (commands, queue) = mpsc::channel(limits::COMMANDS);
    (Client(commands), queue)
}

impl Client {
    /// Waits until the task that owns the libp2p swarm has ended.
    pub async fn ended(&self) {
        self.0.closed().await;
    }

    /// Sends a command to the task that owns the libp2p swarm, without waiting for a reply. Returns
    /// false if the network layer has been shut down.
    pub async fn tell(&self, command: Command) -> bool {
        self.0.send(command).await.is_ok()
    }

    /// Sends a command to the task that owns the libp2p swarm, and waits for the reply. Returns
    /// none if the network layer has been shut down, or if the command failed.
    pub async fn ask<T>(&self, command: impl FnOnce(oneshot::Sender<T>) -> Command) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        self.0.send(command(reply)).await.ok()?;
        // A command sent during the shutdown may stay in the queue unread, so the wait also ends
        // with the queue.
        tokio::select! {
            biased;
            answer = answer => answer.ok(),
            () = self.0.closed() => None,
        }
    }

    /// Opens a stream to `peer`, after connecting to the peer if necessary. During a job, searches
    /// the DHT for a peer without a known address, as members need not have met before.
    pub async fn open(&self, peer: PeerId, kind: Kind) -> Result<Stream, OpenError> {
        let opened = async {
            match self.open_to_known(peer, kind).await {
                Err(OpenError::NoAddress) => {
                    self.ask(|reply| Command::LocateMember(peer, reply)).await;
                    self.open_to_known(peer, kind).await
                }
                opened => opened,
            }
        };
        timeout(CONNECTIONS.open, opened).await.unwrap_or(Err(OpenError::TimedOut))
    }

    async fn open_to_known(&self, peer: PeerId, kind: Kind) -> Result<Stream, OpenError> {
        let (reply, answer) = oneshot::channel();
        let command = Command::Open(peer, Opening { kind, reply });
        self.0.send(command).await.map_err(|_| OpenError::Closed)?;
        answer.await.unwrap_or(Err(OpenError::Lost))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_peer_without_a_known_address_is_searched_once() {
        let (client, mut commands) = channel();
        let peer = PeerId::random();
        let opened = tokio::spawn(async move { client.open(peer, Kind::Direct).await });
        let mut asked = Vec::new();
        while let Some(command) = commands.recv().await {
            match command {
                Command::Open(to, opening) => {
                    asked.push(("open", to));
                    drop(opening.reply.send(Err(OpenError::NoAddress)));
                }
                Command::LocateMember(member, reply) => {
                    asked.push(("locate", member));
                    let _ = reply.send(());
                }
                other => panic!("{other:?}"),
            }
        }
        assert_eq!(asked, [("open", peer), ("locate", peer), ("open", peer)]);
        assert!(matches!(opened.await, Ok(Err(OpenError::NoAddress))));
    }
}
