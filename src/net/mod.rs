//! The network layer of a node, based on libp2p. Finds the peers of one swarm, transfers bytes
//! between them, and enforces the limits.
//!
//! Knows nothing of jobs except their identifiers, and nothing of the store, the user, or the core,
//! except the blob exchange, which this module drives. [`start()`] returns a [`Handle`] for
//! commands, and [`Events`]. One task owns the libp2p swarm (`swarm_task`, `swarm_events`), and
//! looks after its connections (`upkeep`). Slow work runs in tasks of its own: a writer and a
//! reader of direct messages per peer (`direct_messages`), answers to requests (`blob_fetch`,
//! `cpu_adverts`), one task per blob that is exchanged in pieces (`pieces`), and peer discovery
//! (`rendezvous`, `neighbours`, `internet`). Nodes of one user on one machine copy blobs from each
//! other's files (`local_files`), and so do machines with a common folder (`shared_files`). The DHT
//! (distributed hash table) names the nodes that lend CPU (`cpu_adverts`) and those that have a
//! large blob (`blob_providers`). Nodes behind home routers connect by means of `nat`. All limits
//! are in `limits`.

mod connecting;
#[doc(hidden)]
pub mod decoders;
mod finding;
mod limits;
mod naming;
pub mod pairing;
mod start;
mod swarm_task;
#[cfg(test)]
mod tests;
mod transferring;

use std::collections::HashSet;
use std::fmt;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use essaim_jobs::{BlobId, BlobRef, NodeId};
use libp2p::multiaddr::Protocol;
use tokio::sync::{Semaphore, mpsc, watch};

pub use connecting::commands::PeerInfo;
pub use connecting::nat::Reachability;
pub use finding::cpu_adverts::{Advert, Found};
pub use finding::internet::Internet;
pub use finding::rendezvous::Unreached;
pub use libp2p::Multiaddr;
pub use libp2p::multiaddr::Protocol as AddrPart;
pub(crate) use limits::PORTABLE_TOPICS;
pub use limits::{
    BLOBS_PROVIDED, DIRECT_BYTES, GOSSIP_BYTES, GREETING_BYTES, GREETINGS, MEMBERS_HIGH,
    MEMBERS_LOW, SLOWEST, TOPICS,
};
pub use naming::addr::{AddrError, PeerAddr, SwarmName, parse_listen};
pub use naming::peer_names::{MachineName, PeerNames};
pub use naming::reach::{is_public, shared_address};
pub use naming::versions::{OtherVersions, agent};
pub use start::{NetError, start};
pub use swarm_task::behaviour::Topic;
pub use transferring::blob_fetch::FetchError;
pub use transferring::direct_messages::SendError;
pub use transferring::event_queue::{Event, Events};
pub use transferring::shared_files::{Locate, SharedFiles};

pub(crate) use naming::versions;

use crate::blob::{Blob, Pieces};
use connecting::commands::{Client, Command};
use finding::{blob_providers, cpu_adverts, rendezvous};
use naming::{addr, reach};
use swarm_task::nat_driver::NatStatus;
use transferring::{blob_fetch, direct_messages, pieces, upload_limit};

/// Function that finds a blob requested by a peer. Called where blocking is allowed, from several
/// threads at once.
pub type Serve = Arc<dyn Fn(BlobId) -> Option<Blob> + Send + Sync>;

/// Function that finds a complete or partial blob for an exchange with peers. Called where blocking
/// is allowed. Blobs in [`Handle::download`] are served without it.
pub type ServePieces = Arc<dyn Fn(BlobRef) -> Option<Arc<dyn Pieces>> + Send + Sync>;

/// Function that validates gossip messages before they are forwarded. Called in the swarm task, so
/// it must be fast.
pub type Validate = Arc<dyn Fn(&Topic, &[u8]) -> Verdict + Send + Sync>;

/// Result of validating a gossip message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The gossip message is passed to the application, and forwarded to other peers.
    Accept,
    /// The message is dropped, and counts against the peer that forwarded it. No honest peer would
    /// have forwarded it.
    Reject,
    /// The message is dropped, without a penalty for the peer that forwarded it.
    Ignore,
}

/// Configuration of a node's network.
#[derive(Clone)]
pub struct Config {
    /// Ed25519 secret key that determines the node's identity.
    pub seed: [u8; 32],
    /// Name of this machine, which every peer learns. `None` if the machine has no name.
    pub name: Option<MachineName>,
    /// Name of the swarm that the node joins.
    pub swarm: SwarmName,
    /// Addresses on which the node listens. An empty list means TCP and QUIC on all interfaces, on
    /// free ports.
    pub listen: Vec<Multiaddr>,
    /// Peers to dial at startup, and again whenever no peer is connected.
    pub peers: Vec<PeerAddr>,
    /// True if the node looks for peers on the local network by multicast DNS.
    pub mdns: bool,
    /// Search for peers all over the internet. `None` if the node does not search there.
    pub internet: Option<Internet>,
    /// Folder in which this user's nodes on the same machine publish their addresses, and pass each
    /// other the files that contain blobs. Each swarm has a subfolder for the addresses.
    pub local_dir: Option<PathBuf>,
    /// Folder whose files the peers see, too. It is ignored in a public swarm.
    pub shared_files: Option<SharedFiles>,
    /// Function that finds blobs requested by peers.
    pub serve: Serve,
    /// Function that finds blobs to exchange with peers in pieces.
    pub serve_pieces: ServePieces,
    /// Maximum total rate of blob uploads to peers, in bytes per second. None means unlimited.
    pub upload: Option<u64>,
    /// Function that validates gossip messages.
    pub validate: Validate,
}

impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("name", &self.name)
            .field("swarm", &self.swarm)
            .field("listen", &self.listen)
            .field("peers", &self.peers)
            .field("mdns", &self.mdns)
            .field("internet", &self.internet)
            .field("local_dir", &self.local_dir)
            .field("shared_files", &self.shared_files)
            .field("upload", &self.upload)
            .finish_non_exhaustive()
    }
}

/// Reason why a gossip message was not published.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PublishError {
    /// The message is longer than [`GOSSIP_BYTES`].
    #[error("the message exceeds the limit of {GOSSIP_BYTES} bytes")]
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

/// Error for greetings (messages to newly connected peers) that are too many or too long.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("at most {GREETINGS} greetings of {GREETING_BYTES} bytes in total can be set")]
pub struct TooManyGreetings;

/// Handle to a node's network layer. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Handle {
    node: NodeId,
    names: PeerNames,
    other_versions: watch::Receiver<OtherVersions>,
    client: Client,
    outboxes: direct_messages::Outboxes,
    fetcher: blob_fetch::Fetcher,
    exchanges: pieces::Exchanges,
    upload: upload_limit::UploadLimit,
    /// Folder in which the swarm's nodes on this machine publish their addresses.
    rendezvous: Option<Arc<Path>>,
    addresses: watch::Receiver<Vec<Multiaddr>>,
    nat: watch::Receiver<NatStatus>,
    members: watch::Receiver<usize>,
    joined: watch::Receiver<bool>,
    announced: watch::Receiver<bool>,
    namesake: watch::Receiver<Option<Multiaddr>>,
    unreached: watch::Receiver<Vec<Unreached>>,
    searchable: watch::Receiver<bool>,
    /// Channel that is closed unless the router may forward ports to this node.
    forwarding: watch::Receiver<()>,
}

impl Handle {
    /// Returns the identity of this node.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Returns the names of this node and of the peers that it has met.
    #[must_use]
    pub fn names(&self) -> &PeerNames {
        &self.names
    }

    /// Returns the peers of this swarm with whose version of essaim this node cannot work. The list
    /// only grows.
    #[must_use]
    pub fn other_versions(&self) -> watch::Receiver<OtherVersions> {
        self.other_versions.clone()
    }

    /// Returns the addresses on which this node listens, each with the node's identity.
    #[must_use]
    pub fn addresses(&self) -> Vec<Multiaddr> {
        self.with_identity(&self.addresses.borrow())
    }

    /// Returns the addresses at which other nodes can connect to this node, the best first, each
    /// with the node's identity. Some lead through the router of this network or through a relay.
    #[must_use]
    pub fn contact_addresses(&self) -> Vec<Multiaddr> {
        self.with_identity(&self.nat.borrow().addresses)
    }

    fn with_identity(&self, addresses: &[Multiaddr]) -> Vec<Multiaddr> {
        let me = Protocol::P2p(addr::peer_id(self.node));
        addresses.iter().map(|address| address.clone().with(me.clone())).collect()
    }

    /// Returns the address by which peers in other networks can most likely connect to this node.
    /// Returns `None` if only neighbours can.
    #[must_use]
    pub fn outside_address(&self) -> Option<PeerAddr> {
        reach::outside_address(&self.contact_addresses())
    }

    /// Returns the way in which peers in other networks can connect to this node.
    #[must_use]
    pub fn reachability(&self) -> Reachability {
        self.nat.borrow().reachability.clone()
    }

    /// True if a peer is connected only through a relay, which is slower than a direct connection.
    #[must_use]
    pub fn is_relayed(&self, peer: &NodeId) -> bool {
        self.nat.borrow().relayed.contains(peer)
    }

    /// Sends a direct message to one peer, after connecting to the peer if necessary. Returns once
    /// the node is connected and the message is queued, so the caller waits while the node is slow
    /// (back-pressure). Messages to one node arrive in the order in which they were accepted. A
    /// later loss is reported by [`Event::Unreachable`], or by [`Event::Down`] if the connection
    /// broke.
    ///
    /// # Errors
    /// Returns [`SendError`], but not [`SendError::Full`] because of one slow node.
    pub async fn send(&self, to: NodeId, message: Bytes) -> Result<(), SendError> {
        self.outboxes.send(to, message).await
    }

    /// Queues a direct message to one peer without waiting. Intended for a loop that must not
    /// block. The node is dialled in the background; a failure is reported by
    /// [`Event::Unreachable`].
    ///
    /// # Errors
    /// Returns [`SendError`]; [`SendError::Full`] if the queue of this node is full.
    pub fn post(&self, to: NodeId, message: Bytes) -> Result<(), SendError> {
        self.outboxes.post(to, message)
    }

    /// Waits until the task that owns the libp2p swarm has ended.
    pub async fn ended(&self) {
        self.client.ended().await;
    }

    /// Waits until another node with this node's key is found, and returns an address of that node.
    /// One of the two has a copied home folder. Peers take the two for one, and lose messages.
    pub fn namesake(&self) -> impl Future<Output = Multiaddr> + Send + use<> {
        let mut found = self.namesake.clone();
        async move {
            let found = found.wait_for(Option::is_some).await.map(|found| found.clone());
            match found {
                Ok(Some(address)) => address,
                // Nobody searches for such a node.
                _ => std::future::pending().await,
            }
        }
    }

    /// Subscribes this node to a gossip topic. Beyond [`TOPICS`] topics, nothing happens except an
    /// [`Event::Note`].
    pub async fn subscribe(&self, topic: Topic) {
        self.client.tell(Command::Subscribe(topic)).await;
    }

    /// Unsubscribes this node from a gossip topic.
    pub async fn unsubscribe(&self, topic: Topic) {
        self.client.tell(Command::Unsubscribe(topic)).await;
    }

    /// Publishes a message to all subscribers of a gossip topic. The publisher need not be a
    /// subscriber.
    ///
    /// # Errors
    /// Returns [`PublishError`] if the message was not published.
    pub async fn publish(&self, topic: Topic, message: Bytes) -> Result<(), PublishError> {
        if message.len() > GOSSIP_BYTES {
            return Err(PublishError::TooLarge);
        }
        let published = self.client.ask(|reply| Command::Publish(topic, message, reply)).await;
        published.unwrap_or(Err(PublishError::Closed))
    }

    /// Sets the greetings: messages sent to every newly connected peer.
    ///
    /// # Errors
    /// Returns [`TooManyGreetings`] if the greetings exceed their limits.
    pub async fn set_greetings(&self, greetings: Vec<Bytes>) -> Result<(), TooManyGreetings> {
        if greetings.len() > GREETINGS
            || greetings.iter().map(Bytes::len).sum::<usize>() > GREETING_BYTES
        {
            return Err(TooManyGreetings);
        }
        self.client.tell(Command::Greetings(greetings)).await;
        Ok(())
    }

    /// Returns a handle for fetches that share `places`. While no place is free, a fetch fails if
    /// its peer sends less than [`SLOWEST`] bytes per second on average.
    #[must_use]
    pub fn sharing(&self, places: Arc<Semaphore>) -> Handle {
        Handle { fetcher: self.fetcher.sharing(places), ..self.clone() }
    }

    /// True if fetches try to copy the files of `peer` before they use the network. The peer
    /// belongs to the same user and runs on the same machine as this node, or has crashed there. With
    /// [`Config::shared_files`], this is true for all peers.
    #[must_use]
    pub fn is_local(&self, peer: &NodeId) -> bool {
        self.fetcher.is_local(peer)
    }

    /// Copies a blob from a file of a local peer ([`Handle::is_local`]) to the beginning of `file`,
    /// and verifies the copy. Returns false if that is not possible. The file may contain anything
    /// then.
    pub async fn copy_to(&self, from: NodeId, blob: BlobRef, file: &Arc<File>) -> bool {
        self.fetcher.copy_to(from, blob, file).await
    }

    /// Fetches a blob from one node, and verifies the received bytes.
    ///
    /// # Errors
    /// Returns [`FetchError`] if the blob was not fetched.
    pub async fn fetch(&self, from: NodeId, blob: BlobRef) -> Result<Bytes, FetchError> {
        self.fetcher.fetch(from, blob).await
    }

    /// Fetches a blob from one peer into `file`, without holding the whole blob in memory. The blob
    /// begins at offset 0. After a failure, the file may contain anything.
    ///
    /// # Errors
    /// Returns the file's error; inside, the error of the fetch.
    pub async fn fetch_to(
        &self,
        from: NodeId,
        blob: BlobRef,
        file: Arc<File>,
    ) -> io::Result<Result<(), FetchError>> {
        self.fetcher.fetch_to(from, blob, file).await
    }

    /// Downloads a blob in pieces from several peers at once. The peers are all `sources`, and
    /// further peers that open sessions about the blob. Meanwhile, and for a while after, uploads
    /// the pieces to all of them. Sources may be named at any time, and again after they were lost;
    /// they need not have the whole blob, or any of it yet. Waits as long as more sources may be
    /// named; dropping the future stops the download.
    ///
    /// # Errors
    /// Returns [`FetchError::NoSource`] once `sources` is closed and no session is left,
    /// [`FetchError::Disk`], [`FetchError::Elsewhere`], [`FetchError::TooLarge`] or
    /// [`FetchError::Busy`].
    pub async fn download(
        &self,
        blob: BlobRef,
        into: Arc<dyn Pieces>,
        sources: mpsc::Receiver<NodeId>,
    ) -> Result<(), FetchError> {
        self.exchanges.download(blob, into, sources).await
    }

    /// Announces on the DHT that this node provides the given blobs. Only the first
    /// [`BLOBS_PROVIDED`] blobs are announced. Earlier announcements are not renewed, so they
    /// expire within 45 minutes.
    pub async fn provide(&self, blobs: impl IntoIterator<Item = BlobId>) {
        let keys =
            blobs.into_iter().take(BLOBS_PROVIDED).map(|blob| blob_providers::key(&blob)).collect();
        self.client.tell(Command::Provide(keys)).await;
    }

    /// Searches the DHT for peers that have a whole blob. Returns a few peers, which are being
    /// dialled.
    pub async fn providers(&self, blob: BlobId) -> HashSet<NodeId> {
        blob_providers::find(&self.client, self.node, &blob).await
    }

    /// Sets the description of this node's spare CPU that peers can request. If the node lends CPU,
    /// it is also announced on the DHT.
    pub async fn advertise(&self, advert: Advert) {
        self.client.tell(Command::Advertise(advert)).await;
    }

    /// True unless this node's latest announcements on the DHT have failed. Without announcements,
    /// only the connected peers know this node and its blobs.
    #[must_use]
    pub fn is_announced(&self) -> bool {
        *self.announced.borrow()
    }

    /// Returns a channel with the peers named by the user that this node cannot reach. Each is tried
    /// again while the node has no peer.
    #[must_use]
    pub fn unreached(&self) -> watch::Receiver<Vec<Unreached>> {
        self.unreached.clone()
    }

    /// Returns a channel that contains false while no node of BitTorrent's DHT answers this node.
    /// Then this node finds no peers on the internet. It continues to search.
    #[must_use]
    pub fn searchable(&self) -> watch::Receiver<bool> {
        self.searchable.clone()
    }

    /// Finds peers that lend CPU, and sorts them by response time, the fastest first. All peers of
    /// a small swarm are asked, and a random sample of a large one. Takes milliseconds, or seconds
    /// if some of them have vanished.
    pub async fn find_spare(&self) -> Vec<Found> {
        cpu_adverts::find(&self.client, self.node, self.members.clone(), self.joined.clone()).await
    }

    /// Waits until this node has joined the DHT, for a few seconds at most. Returns true if it then
    /// has fewer members than a node of a large swarm.
    pub async fn has_few_peers(&self) -> bool {
        let mut joined = self.joined.clone();
        let most = limits::DHT_DELAY + limits::JOIN;
        let _ = tokio::time::timeout(most, joined.wait_for(|joined| *joined)).await;
        *self.members.borrow() < limits::MEMBERS_LOW
    }

    /// Estimates the number of cores that all peers lend together. Takes no longer than
    /// [`Handle::find_spare`], and makes few connections.
    pub async fn estimate_cores(&self) -> u32 {
        let (members, joined) = (self.members.clone(), self.joined.clone());
        cpu_adverts::estimate_cores(&self.client, self.node, members, joined).await
    }

    /// Searches the DHT for peers that lend CPU. The peers themselves are not asked.
    pub async fn spare_providers(&self) -> HashSet<NodeId> {
        let Some(view) = self.client.ask(Command::View).await else { return HashSet::new() };
        let found = cpu_adverts::providers(&self.client, view.size).await;
        found.iter().filter_map(addr::node_id).collect()
    }

    /// Returns the estimated number of nodes in the swarm, including this one.
    pub async fn swarm_size(&self) -> usize {
        self.client.ask(Command::View).await.map_or(1, |view| view.size)
    }

    /// Returns the number of this user's nodes of the swarm on this machine, including this one. A
    /// crashed node counts until another one fails to dial it.
    pub async fn nodes_on_machine(&self) -> usize {
        let Some(folder) = self.rendezvous.clone() else { return 1 };
        let count = tokio::task::spawn_blocking(move || rendezvous::published(&folder).count());
        count.await.unwrap_or(1).max(1)
    }

    /// Remembers a peer's addresses for later dials. The peer has announced the addresses, perhaps
    /// through other peers. Those that it could not know are ignored.
    pub async fn add_address(&self, node: NodeId, addresses: Vec<Multiaddr>) {
        self.add_address_from(node, node, addresses).await;
    }

    /// Remembers addresses that the peer `witness` names for a peer. Those that the witness could
    /// not know are ignored.
    pub(crate) async fn add_address_from(
        &self,
        witness: NodeId,
        node: NodeId,
        addresses: Vec<Multiaddr>,
    ) {
        let [witness, peer] = [witness, node].map(addr::peer_id);
        self.client.tell(Command::Hint { witness, peer, addresses }).await;
    }

    /// Dials addresses at which members have been. The search for members does not wait for them.
    pub(crate) async fn try_addresses(&self, addresses: Vec<Multiaddr>) {
        self.client.tell(Command::Try(addresses)).await;
    }

    /// Returns the number of bytes of blobs that this node has sent.
    pub(crate) fn uploaded(&self) -> u64 {
        self.upload.passed()
    }

    /// Returns the connected peers that belong to this swarm.
    pub async fn peers(&self) -> Vec<PeerInfo> {
        self.client.ask(Command::Peers).await.unwrap_or_default()
    }

    /// Shuts the network layer down, and closes all connections. Sent messages have half a second
    /// to arrive, and the router has two seconds to close the ports that it forwards. All other
    /// handles become unusable.
    pub async fn shutdown(mut self) {
        self.exchanges.close();
        self.outboxes.close(limits::FLUSH).await;
        self.client.ask(Command::Shutdown).await;
        let _ = self.forwarding.changed().await;
    }
}
