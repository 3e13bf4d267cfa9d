//! Snapshot of a node's state at one moment, for the owner of the node. The encoded snapshot has at
//! most a few hundred KiB, for any number of jobs, members and chunks.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::status::LendingLimit;

/// Maximum total number of chunk ranges in a snapshot of a node.
pub(crate) const CELLS: usize = 2_048;
/// Minimum number of chunk ranges available for each job in a snapshot.
pub(crate) const LEAST_CELLS: usize = 32;
/// Maximum total number of job members in a snapshot of a node.
pub(crate) const MEMBERS: usize = 512;
/// Maximum length of the reason why a member does not work, in bytes.
pub(crate) const DELAY_BYTES: usize = 128;
/// Minimum number of members that a snapshot can list for each job.
pub(crate) const LEAST_MEMBERS: usize = 8;

/// State of a node and its jobs at one moment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Snapshot {
    /// Identifier of the node, in hexadecimal.
    pub peer: String,
    /// Name that the node has given itself, or an empty text.
    #[serde(default)]
    pub name: String,
    /// Maximum number of cores that the node lends.
    pub cpus: u16,
    /// Number of cores that the node currently lends.
    pub lent: u16,
    /// Reason why the node lends fewer cores than its maximum.
    pub why: Option<LendingLimit>,
    /// Number of peers connected to the node.
    pub connected: usize,
    /// Number of chunks run by the node since it started.
    pub chunks_run: u64,
    /// Number of chunks that have failed on the node since it started. They are included in
    /// `chunks_run`.
    pub chunks_failed: u64,
    /// Latest problem of the node: a disk error, or a job that the node could not join.
    pub trouble: Option<String>,
    /// Jobs in which the node takes part.
    pub jobs: Vec<JobSnapshot>,
}

/// State of a job, as known to one of its members.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct JobSnapshot {
    /// Identifier of the job, in hexadecimal.
    pub job: String,
    /// Human-readable name of the job, safe to print on a terminal.
    pub name: String,
    /// True if this node belongs to the author of the job. The author's node knows most about the
    /// job.
    pub own: bool,
    /// True if the author of the job is absent.
    pub away: bool,
    /// Number of chunks in the job.
    pub chunks: u32,
    /// Number of chunks whose results are final (sealed).
    pub sealed: u32,
    /// Number of seconds since this node joined the job.
    pub seconds: u64,
    /// Number and size of the messages sent and received by this node for the job.
    pub traffic: Traffic,
    /// Members of the job, starting with this node. Members that hold many chunks come before the
    /// others.
    pub members: Vec<MemberSnapshot>,
    /// Number of job members omitted from the snapshot.
    pub more: usize,
    /// State of the job's chunks, summarized in ranges of equal length.
    pub cells: Vec<CellSnapshot>,
}

/// State of one member of a job.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct MemberSnapshot {
    /// Identifier of the member's node, in hexadecimal.
    pub peer: String,
    /// Name that the member's node has given itself, or an empty text.
    #[serde(default)]
    pub name: String,
    /// True if the failure detector considers the member alive.
    pub alive: bool,
    /// Number of cores that the member lends to the job.
    pub cores: u16,
    /// Number of chunks currently running on the member's node.
    pub running: u32,
    /// Number of unfinished chunks assigned to the member. They are queued, running, or run and not
    /// yet collected by the author.
    pub held: u64,
    /// Number of chunks run by the member that have final (sealed) results. Only the author's node
    /// knows this number.
    pub sealed: Option<u32>,
    /// Number of chunks run per second, as reported by the member. Zero if unknown.
    pub rate: f64,
    /// Reason why the member does not work on the job at the moment, or works slowly. Only the
    /// author's node knows the reasons of other members.
    pub delay: Option<String>,
}

/// State of a range of chunks. Each chunk counts in the first field that applies. Fields of 0 are
/// left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CellSnapshot {
    /// Number of chunks in the range.
    pub chunks: u32,
    /// Number of chunks whose results are final (sealed).
    #[serde(default, skip_serializing_if = "is_none")]
    pub sealed: u32,
    /// Number of chunks that failed and will run again.
    #[serde(default, skip_serializing_if = "is_none")]
    pub failed: u32,
    /// Number of chunks that have run but have no final results yet.
    #[serde(default, skip_serializing_if = "is_none")]
    pub done: u32,
    /// Number of chunks that are running.
    #[serde(default, skip_serializing_if = "is_none")]
    pub running: u32,
    /// Number of chunks waiting in a member's queue.
    #[serde(default, skip_serializing_if = "is_none")]
    pub held: u32,
    /// Index of the member with the most chunks of the range.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holder: Option<usize>,
}

fn is_none(count: &u32) -> bool {
    *count == 0
}

/// Number and size of the messages sent and received by one node for a job. Blobs are not included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    /// Number of messages sent by the node for the job. A gossip message counts once.
    pub messages_out: u64,
    /// Total size of the messages sent by the node for the job, in bytes.
    pub bytes_out: u64,
    /// Number of messages received by the node for the job.
    pub messages_in: u64,
    /// Total size of the messages received by the node for the job, in bytes.
    pub bytes_in: u64,
}

impl Traffic {
    /// Adds the message counts and sizes of another job.
    pub fn add(&mut self, other: &Traffic) {
        self.messages_out += other.messages_out;
        self.bytes_out += other.bytes_out;
        self.messages_in += other.messages_in;
        self.bytes_in += other.bytes_in;
    }
}
