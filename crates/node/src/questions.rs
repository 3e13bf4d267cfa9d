//! Questions between the nodes of a private swarm that concern long work. They share their streams with the questions about
//! the files of a run.

use std::sync::Arc;
use std::time::Duration;

use coordinator_free::message::Close;
use essaim_jobs::{JobId, NodeId, Signed, bounds, decode, encode};
use essaim_net as net;
use essaim_view::wire::{ANSWER_BYTES, INQUIRY_BYTES};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use crate::event_loop::Command;
use crate::log_book::{Excerpt, LogReader, RUNS};
use crate::running::checkpoints::{Ask, Shelf};
use crate::views::Views;
use crate::wire::{FELLOWS, Fellow};

/// First byte of a [`Question`]. No question about files begins with it.
const MARK: u8 = 0x7f;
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

/// Answers all questions of peers from now on.
pub fn answer(
    net: &net::Handle,
    views: Arc<Views>,
    shelf: Arc<Shelf>,
    commands: mpsc::WeakSender<Command>,
) {
    let of_host = move |question| {
        let (reply, answer) = oneshot::channel();
        commands.upgrade()?.blocking_send(Command::Asked(question, reply)).ok()?;
        answer.blocking_recv().ok()
    };
    net.answer_questions(Arc::new(move |bytes| {
        let Some(question) = bytes.strip_prefix(&[MARK]) else { return views.answer_peer(bytes) };
        match decode(question, INQUIRY_BYTES) {
            Ok(Question::Checkpoint(job, chunk, question)) => shelf.answer(job, chunk, question),
            Ok(Question::Hello) => encode(&true),
            Ok(Question::Host(question)) => of_host(question).unwrap_or_default(),
            Err(_) => Vec::new(),
        }
    }));
}
