//! Questions between the nodes of a private swarm that concern long work. They share their streams with the questions about
//! the files of a run.

use std::time::Duration;

use bytes::Bytes;
use coordinator_free::message::Close;
use essaim_jobs::checkpoint::PIECE_BYTES;
use essaim_jobs::{AuthorId, BlobId, BlobRef, JobId, NodeId, Signed, bounds, decode, encode};
use essaim_net as net;
use essaim_store::checkpoints::Generation;
use essaim_view::wire::ANSWER_BYTES;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::log_book::{Excerpt, LogReader, RUNS};
use crate::wire::{FELLOWS, Fellow};

/// First byte of a [`Question`]. No question about files begins with it.
pub const MARK: u8 = 0x7f;
/// Maximum number of the ends of jobs in a dismissal.
pub const ENDS: usize = 64;
/// Time in which a host must send its logs.
const LOGS: Duration = Duration::from_secs(10);

/// Question to a peer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Question {
    /// Concerns the checkpoints of a chunk of a job.
    Checkpoint(JobId, u32, Ask),
    /// Asks for nothing but an answer.
    Hello,
    /// Concerns a worker that has been started by ssh. Other nodes give no answer.
    Host(OfHost),
    /// Asks for a piece of an author's files. The answer has its bytes, if the peer has them.
    Piece(AuthorId, BlobRef),
}

/// Question about the checkpoints of a chunk.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Ask {
    /// Asks for its generations.
    List,
    /// Asks for a piece.
    Get(BlobId),
    /// Offers a generation. The answer lists the pieces that the peer lacks, unless it refuses.
    Offer(Generation),
    /// Brings a piece of the offered generation. The answer is true if it is stored.
    Put(#[serde(deserialize_with = "bounds::blob::<_, { PIECE_BYTES as usize }>")] Bytes),
    /// Completes the offered generation. The answer is true if it is stored.
    Commit,
}

/// Question to the worker on a host.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum OfHost {
    /// Asks for what a reader has not seen of the logs of a job. The answer is a [`HostLogs`].
    Logs(LogReader),
    /// Asks which of some peers the worker cannot reach.
    Unreached(#[serde(deserialize_with = "bounds::seq::<_, _, FELLOWS>")] Vec<Fellow>),
    /// Says that a node ends its login on purpose. The worker drops the jobs that this node has not left to it.
    Dismiss {
        author: NodeId,
        /// Ends of the node's latest jobs, which may not have arrived yet.
        #[serde(deserialize_with = "bounds::seq::<_, _, ENDS>")]
        ends: Vec<Signed<Close>>,
    },
}

/// Logs of a job at one host.
#[derive(Debug, Serialize, Deserialize)]
pub struct HostLogs {
    #[serde(deserialize_with = "bounds::seq::<_, _, RUNS>")]
    pub excerpts: Vec<Excerpt>,
    /// The reader, which has seen them.
    pub reader: LogReader,
    /// True if the host has the job, and some of its chunks have no result yet.
    pub goes_on: bool,
}

/// Asks a peer. Returns `None` unless a valid answer comes `within` a time.
pub async fn ask<T: DeserializeOwned>(
    net: &net::Handle,
    peer: NodeId,
    question: &Question,
    within: Duration,
) -> Option<T> {
    let question = encode(&(MARK, question));
    let answer = tokio::time::timeout(within, net.ask_question(peer, &question)).await;
    decode(&answer.ok()?.ok()?, ANSWER_BYTES).ok()
}

/// Asks the worker on a host for the logs of a job whose author is absent.
pub async fn logs_at(net: &net::Handle, host: NodeId, reader: LogReader) -> Option<HostLogs> {
    ask(net, host, &Question::Host(OfHost::Logs(reader)), LOGS).await
}
