//! Handle by which the application commands a node's network layer.

use std::collections::HashSet;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use essaim_base::blob::Pieces;
use essaim_base::holdings::Holdings;
use essaim_jobs::{BlobId, BlobRef, Keypair, NodeId};
use futures::future::join_all;
use libp2p::Multiaddr;
use libp2p::multiaddr::Protocol;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::{sleep, timeout};

use super::callbacks::Answerer;
use super::connecting::commands::{Advert, Client, Command, Dialled, PeerInfo, PublishError};
use super::connecting::membership::Membership;
use super::connecting::nat::traversal::Reachability;
use super::connecting::streams::Kind;
use super::connecting::tether;
use super::counters::Counters;
use super::finding::blob_providers;
use super::finding::cpu_adverts::{self, Found};
use super::finding::rendezvous::{self, Unreached};
use super::limits::{self, BLOBS_PROVIDED, GOSSIP_BYTES, GREETING_BYTES, GREETINGS};
use super::naming::addr::{self, PeerAddr};
use super::naming::own_address;
use super::naming::peer_names::PeerNames;
use super::naming::swarm_key::SwarmName;
use super::naming::topic::Topic;
use super::naming::versions::RefusedPeer;
use super::removal::{self, Roll};
use super::swarm_task::nat_state::NatStatus;
use super::transferring::blob_fetch::{self, FetchError};
use super::transferring::direct_messages::{self, SendError};
use super::transferring::questions::Questions;
use super::transferring::{holders, pieces, upload_limit};
use super::tuning::{CONNECTIONS, DHT, TRANSFERS};

/// Error for greetings (messages to newly connected peers) that are too many or too long.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("at most {GREETINGS} greetings of {GREETING_BYTES} bytes in total can be set")]
pub struct TooManyGreetings;

/// Handle to a node's network layer. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Handle {
    pub(super) node: NodeId,
    pub(super) is_offline: bool,
    /// Addresses to which the node's user has limited it. An empty list allows all.
    pub(super) listen: Arc<[Multiaddr]>,
    pub(super) membership: Membership,
    pub(super) names: PeerNames,
    pub(super) refused: watch::Receiver<Vec<RefusedPeer>>,
    pub(super) client: Client,
    pub(super) counters: Counters,
    pub(super) outboxes: direct_messages::Outboxes,
    pub(super) fetcher: blob_fetch::Fetcher,
    pub(super) holdings: Holdings,
    pub(super) questions: Questions,
    pub(super) exchanges: pieces::Exchanges,
    pub(super) upload: upload_limit::UploadLimit,
    /// Folder in which the swarm's nodes on this machine publish their addresses.
    pub(super) rendezvous: Option<Arc<Path>>,
    pub(super) addresses: watch::Receiver<Vec<Multiaddr>>,
    pub(super) nat: watch::Receiver<NatStatus>,
    pub(super) members: watch::Receiver<usize>,
    pub(super) joined: watch::Receiver<bool>,
    pub(super) announced: watch::Receiver<bool>,
    pub(super) namesake: watch::Receiver<Option<Multiaddr>>,
    pub(super) unreached: watch::Receiver<Vec<Unreached>>,
    pub(super) searchable: watch::Receiver<bool>,
    pub(super) lacks: watch::Sender<Option<bool>>,
    /// Channel that is closed unless the router may forward ports to this node.
    pub(super) forwarding: watch::Receiver<()>,
}

impl Handle {
    /// Returns the identity of this node.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// True if the node opens no port, and sends no packet.
    #[must_use]
    pub fn is_offline(&self) -> bool {
        self.is_offline
    }

    /// Returns the IP address by which other machines can most likely reach this one, also if the
    /// node is offline.
    #[must_use]
    pub fn shared_ip(&self) -> Option<std::net::IpAddr> {
        crate::naming::own_address::shared_ip(&self.listen)
    }

    /// Returns the counters of this node's traffic. Whoever knows the kind of a message counts it.
    #[must_use]
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Returns the node's swarm, with its latest pass.
    #[must_use]
    pub fn swarm(&self) -> SwarmName {
        self.membership.swarm()
    }

    /// Returns a channel that contains true if the private swarm has a later pass. This machine was
    /// removed then, or was offline when another one was. The node accepts no peer any more.
    #[must_use]
    pub fn outdated(&self) -> watch::Receiver<bool> {
        self.membership.outdated.subscribe()
    }

    /// Finds all members of a private swarm that are online, and connects to them. Takes seconds.
    pub async fn call_roll(&self) -> Roll {
        removal::call_roll(&self.client, self.node, &self.membership).await
    }

    /// Removes all nodes from a private swarm except this one and `staying`, which are from a recent
    /// [`Handle::call_roll`]. Returns those among them that have not confirmed the new pass.
    ///
    /// # Errors
    /// Returns an error if `manager` is another key, or if this machine cannot save the pass. No
    /// other node has changed then.
    pub async fn keep_only(
        &self,
        manager: &Keypair,
        staying: &[NodeId],
    ) -> io::Result<Vec<NodeId>> {
        removal::renew(&self.client, self.node, &self.membership, manager, staying).await
    }

    /// Returns the names of this node and of the peers that it has met.
    #[must_use]
    pub fn names(&self) -> &PeerNames {
        &self.names
    }

    /// Returns the latest peers of this swarm that have another protocol number, the newest last.
    #[must_use]
    pub fn refused(&self) -> watch::Receiver<Vec<RefusedPeer>> {
        self.refused.clone()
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
        own_address::outside_address(&self.contact_addresses())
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
    /// later loss is reported by [`Event::Unreachable`](super::Event::Unreachable), or by [`Event::Down`](super::Event::Down) if the connection
    /// broke.
    ///
    /// # Errors
    /// Returns [`SendError`], but not [`SendError::Full`] because of one slow node.
    pub async fn send(&self, to: NodeId, message: Bytes) -> Result<(), SendError> {
        self.outboxes.send(to, message).await
    }

    /// Queues a direct message to one peer without waiting. Intended for a loop that must not
    /// block. The node is dialled in the background; a failure is reported by
    /// [`Event::Unreachable`](super::Event::Unreachable).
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

    /// Subscribes this node to a gossip topic. Beyond [`TOPICS`](limits::TOPICS) topics, nothing happens except an
    /// [`Event::Note`](super::Event::Note).
    pub async fn subscribe(&self, topic: Topic) {
        self.client.tell(Command::Subscribe(topic)).await;
    }

    /// Unsubscribes this node from a gossip topic.
    pub async fn unsubscribe(&self, topic: Topic) {
        self.client.tell(Command::Unsubscribe(topic)).await;
    }

    /// Says whether this node takes part in jobs of others. It then looks after its connections as a
    /// subscriber of a job's topic does.
    pub async fn set_has_jobs(&self, has_jobs: bool) {
        self.client.tell(Command::HasJobs(has_jobs)).await;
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
    /// its peer sends less than [`SLOWEST`](limits::SLOWEST) bytes per second on average.
    #[must_use]
    pub fn sharing(&self, places: Arc<Semaphore>) -> Handle {
        Handle { fetcher: self.fetcher.sharing(places), ..self.clone() }
    }

    /// True if fetches try to copy the files of `peer` before they use the network. The peer
    /// belongs to the same user and runs on the same machine as this node, or has crashed there. With
    /// a shared folder, this is true for all peers.
    #[must_use]
    pub fn is_local(&self, peer: &NodeId) -> bool {
        self.fetcher.is_local(peer)
    }

    /// Copies a blob from a file of a local peer ([`Handle::is_local`]) to the beginning of `file`,
    /// and verifies the copy. Returns false if that is not possible. The file may contain anything
    /// then.
    pub async fn copy_to(&self, from: NodeId, blob: BlobRef, file: &Arc<File>) -> bool {
        let is_copied = self.fetcher.copy_to(from, blob, file).await;
        if is_copied {
            log_fetch(from, blob, None);
        }
        is_copied
    }

    /// Fetches a blob from one node, and verifies the received bytes.
    ///
    /// # Errors
    /// Returns [`FetchError`] if the blob was not fetched.
    pub async fn fetch(&self, from: NodeId, blob: BlobRef) -> Result<Bytes, FetchError> {
        let fetched = self.fetcher.fetch(from, blob).await;
        log_fetch(from, blob, fetched.as_ref().err());
        fetched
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
        let fetched = self.fetcher.fetch_to(from, blob, file).await?;
        log_fetch(from, blob, fetched.as_ref().err());
        Ok(fetched)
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
        let most = DHT.delay + DHT.join;
        let _ = timeout(most, joined.wait_for(|joined| *joined)).await;
        *self.members.borrow() < limits::MEMBERS_LOW
    }

    /// Estimates the number of cores that all peers lend together. Takes no longer than
    /// [`Handle::find_spare`], and makes few connections.
    pub async fn estimate_cores(&self) -> u32 {
        let members = self.members.clone();
        let joined = self.joined.clone();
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

    /// Returns the connected peers that belong to this swarm.
    pub async fn peers(&self) -> Vec<PeerInfo> {
        self.client.ask(Command::Peers).await.unwrap_or_default()
    }

    /// Shuts the network layer down, and closes all connections. Sent messages have half a second
    /// to arrive, and the router has two seconds to close the ports that it forwards. All other
    /// handles become unusable.
    pub async fn shutdown(mut self) {
        self.exchanges.close();
        self.outboxes.close(TRANSFERS.flush).await;
        self.client.ask(Command::Shutdown).await;
        let _ = self.forwarding.changed().await;
    }

    /// Remembers addresses that the peer `witness` names for a peer. Those that the witness could
    /// not know are ignored.
    pub async fn add_address_from(&self, witness: NodeId, node: NodeId, addresses: Vec<Multiaddr>) {
        let [witness, peer] = [witness, node].map(addr::peer_id);
        self.client.tell(Command::Hint { witness, peer, addresses }).await;
    }

    /// Returns what the members of a private swarm have told this node about their blobs.
    pub fn holdings(&self) -> &Holdings {
        &self.holdings
    }

    /// Asks an author's node for the other holders of a blob, and tells it if this node `holds` the blob.
    /// A public swarm and a silent node name none.
    pub async fn holders(&self, author: NodeId, blob: BlobId, holds: bool) -> Vec<NodeId> {
        if !self.swarm().is_private() || author == self.node {
            return Vec::new();
        }
        let asked = timeout(TRANSFERS.grace, holders::ask(&self.client, author, blob, holds)).await;
        asked.ok().and_then(Result::ok).unwrap_or_default()
    }

    /// Sets the function that answers questions about the files of runs. Only a private swarm has such questions.
    pub fn answer_questions(&self, answerer: Answerer) {
        self.questions.answerer.get_or_init(|| answerer);
    }

    /// Sends such a question to an author's node, and returns its answer.
    pub async fn ask_question(&self, author: NodeId, question: &[u8]) -> io::Result<Vec<u8>> {
        self.questions.ask(&self.client, author, question).await
    }

    /// Waits until a peer answers in less than `round_trip`, or until the network has ended.
    pub async fn near_peer(&self, round_trip: Duration) {
        while let Some(peers) = self.client.ask(Command::Peers).await {
            let hello = |peer: &PeerInfo| self.client.open(addr::peer_id(peer.node), Kind::Hello);
            let answers = peers.iter().map(|peer| timeout(round_trip, hello(peer)));
            if join_all(answers).await.iter().any(|answer| matches!(answer, Ok(Ok(_)))) {
                return;
            }
            sleep(CONNECTIONS.probe).await;
        }
    }

    /// Dials addresses at which members have been. The search for members does not wait for them.
    pub async fn try_addresses(&self, addresses: Vec<Multiaddr>) {
        self.client.tell(Command::Try(addresses)).await;
    }

    /// Searches the internet as a node without members does, or as one with enough, however many are connected.
    pub fn seek_member(&self, lacks: bool) {
        self.lacks.send_if_modified(|known| known.replace(lacks) != Some(lacks));
    }

    /// Returns the number of bytes of blobs that this node has sent.
    pub fn uploaded(&self) -> u64 {
        self.upload.passed()
    }

    /// Connects to the node behind a tunnel that begins at `address`.
    pub async fn dial_tunnel(&self, address: Multiaddr) -> Result<NodeId, String> {
        match self.client.ask(|reply| Command::Dial(None, vec![address], reply)).await {
            Some(Dialled::Connected(peer)) => addr::node_id(&peer).ok_or_else(String::new),
            Some(Dialled::Failed(reason)) => Err(reason),
            _ => Err("essaim is leaving".to_owned()),
        }
    }

    /// Keeps the tunnel open whose other end has the address `end`. Returns some time after it is
    /// closed or dead.
    pub async fn hold(&self, end: &Multiaddr) {
        tether::hold(&self.client, end).await;
    }
}

/// Logs the end of a fetch, within the spans of the job and the chunk that need the blob.
fn log_fetch(from: NodeId, blob: BlobRef, error: Option<&FetchError>) {
    let _peer = tracing::debug_span!("peer", id = %from.short()).entered();
    match error {
        None => tracing::debug!(blob = %blob.id, bytes = blob.len, "a blob is fetched"),
        Some(error) => tracing::debug!(blob = %blob.id, "a blob is not fetched: {error}"),
    }
}
