//! Functions by which the network layer asks its application for blobs and verdicts.

use std::sync::Arc;

use essaim_base::blob::{Blob, Pieces};
use essaim_jobs::{BlobId, BlobRef, NodeId};

use super::naming::topic::Topic;

/// Function that finds a blob requested by a peer. Called where blocking is allowed, from several
/// threads at once.
pub type Serve = Arc<dyn Fn(BlobId) -> Option<Blob> + Send + Sync>;

/// Function that finds a complete or partial blob for an exchange with peers. Called where blocking
/// is allowed. Blobs that are being downloaded are served without it.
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

/// Function that answers a peer's encoded question about the files of a run. Called where blocking is allowed, from several
/// threads at once.
pub type Answerer = Arc<dyn Fn(NodeId, &[u8]) -> Vec<u8> + Send + Sync>;
