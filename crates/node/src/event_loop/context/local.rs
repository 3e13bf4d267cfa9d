//! Resources shared by all parts of a node's event loop. They stay the same while the node runs.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use essaim_base::machine::Memory;
use essaim_jobs::{AuthorId, Keypair, NodeId, Signed};
use essaim_net::{self as net, Advert, Direction, Topic};
use essaim_store::{Blobs, Store};
use essaim_worker::Workers;
use essaim_worker::native::Host;
use tokio::time::Instant;
use tracing::debug;

use crate::failure::Alarm;
use crate::lending::admission::Admission;
use crate::running::input_watch::InputWatch;
use crate::views::Views;
use crate::wire::{Direct, Ownership};

/// Network, storage, worker pool and settings of this node.
pub struct LocalNode {
    /// Handle to this node's network layer.
    pub net: net::Handle,
    /// Identifier of this node.
    pub me: NodeId,
    /// Identifier of the swarm.
    pub swarm: [u8; 32],
    /// Description of the ways in which this node finds peers.
    pub search: String,
    /// Key pair for signing this node's messages.
    pub keypair: Keypair,
    /// Path of the node's home folder.
    pub home: PathBuf,
    /// This node's blob store.
    pub blobs: Arc<Blobs>,
    /// Native runs of this node's user, about whose files workers may ask.
    pub views: Arc<Views>,
    /// Database in the node's home folder.
    pub store: Arc<Store>,
    /// Proof that this node belongs to its user.
    pub ownership: Signed<Ownership>,
    /// Worker pool that runs the chunks.
    pub pool: Arc<Workers>,
    /// Files of this node's user that the worker pool reads in place.
    pub input_watch: InputWatch,
    /// Version and architecture of this node's WebAssembly engine.
    pub engine_tag: String,
    /// Alarm that reports the failure of an essential task of the node.
    pub alarm: Alarm,
    /// Maximum number of cores that this node lends.
    pub cpus: u16,
    /// Memory that this node lends, in bytes.
    pub memory_bytes: u64,
    /// True if this node lends its cores to all users of the swarm.
    pub lends: bool,
    /// Limits for the jobs that this node accepts from other people.
    pub admission: Admission,
    /// Jobs that the owner has stopped at this node.
    pub stopped: std::collections::HashSet<essaim_jobs::JobId>,
    /// Checkpoints in the home folder.
    pub shelf: Arc<crate::running::checkpoints::Shelf>,
    /// Consent of the owner to native programs.
    pub native: Option<Arc<Host>>,
    /// Start time of the event loop. All jobs of this node count their time from this moment.
    pub started: Instant,
    /// Number that increases with each restart of the node.
    pub incarnation: u64,
    /// Sequence number of the latest announcement. All jobs share the numbers, which begin at
    /// `incarnation`, so that they also increase when a job is continued.
    pub announcements: AtomicU64,
}

impl LocalNode {
    /// Returns the author to whom this node belongs.
    pub fn owner(&self) -> AuthorId {
        AuthorId(self.ownership.signer)
    }

    /// Returns the time since the start of the event loop.
    pub fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// Returns the sequence number of a new announcement.
    pub fn next_announcement(&self) -> u64 {
        self.announcements.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Counts on from the sequence number of an announcement that peers repeat to its author. The
    /// number is greater than this node's if the home was restored from a backup.
    pub fn on_own_announcement(&self, seq: u64) {
        self.announcements.fetch_max(seq, Ordering::Relaxed);
    }

    /// Queues a message for another node. An error is only logged, because all messages are
    /// repeated or may be lost.
    pub fn post(&self, to: NodeId, message: &Direct) {
        self.post_bytes(to, message.counted(&self.net));
    }

    /// Adds a message of `bytes` bytes to the counts of its kind.
    pub fn count(&self, direction: Direction, kind: &'static str, bytes: usize) {
        self.net.counters().add_message(direction, kind, bytes);
    }

    /// Queues an encoded message for another node.
    pub fn post_bytes(&self, to: NodeId, message: Vec<u8>) {
        if let Err(error) = self.net.post(to, message.into()) {
            debug!(to = %to.short(), %error, "message not sent");
        }
    }

    /// Publishes a message to all subscribers of a gossip topic.
    pub async fn publish(&self, topic: Topic, kind: &'static str, bytes: Vec<u8>) {
        self.count(Direction::Sent, kind, bytes.len());
        match self.net.publish(topic, bytes.into()).await {
            // Nodes that connect later are greeted, and compare ledgers.
            Ok(()) | Err(net::PublishError::NobodyListens) => {}
            Err(error) => debug!(?topic, %error, "not published"),
        }
    }

    /// Describes this node's spare cores for peers that search for them.
    pub fn advert(&self, cores_spare: u16) -> Advert {
        Advert {
            cores_spare,
            cores: self.cpus,
            memory_bytes: Memory::now().available.min(self.memory_bytes),
            engine: self.engine_tag.clone(),
            rate_hint: 0,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            lends: self.lends,
        }
    }
}
