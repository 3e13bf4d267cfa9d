//! Requests and responses exchanged by a command and a running node over the control socket.
//! Commands print several of these types as JSON with `--json`, so a field's name is part of what
//! scripts rely on.

use std::path::Path;

use essaim_jobs::{Diagnostic, JobId, Manifest};
use essaim_node::{
    Finding, JobOutcome, JobStatus, LendingLimit, Node, Progress, Reachability, Snapshot, Status,
};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use utoipa::ToSchema;

use super::RESPONSE_BYTES;

/// Maximum size of a list in a node's response to a command, in bytes.
const LIST_BYTES: usize = RESPONSE_BYTES as usize - (48 << 10);

/// Request from a command to a running node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Request {
    /// Queries or controls the lending of this machine's cores. Only a node that lends answers.
    Lending(LendingRequest),
    /// Returns a snapshot of the node and its jobs. The snapshot includes the members and chunks of
    /// each job.
    Snapshot,
    /// Lists the unfinished jobs submitted by the node's user, also those that nobody waits for.
    Jobs,
    /// Cancels an unfinished job submitted by the node's user.
    Cancel {
        /// Identifier of the job to cancel.
        #[serde(with = "hex")]
        job: JobId,
    },
    /// Explains why a job or one of its chunks makes no progress.
    Explain {
        /// Identifier of the job to explain.
        #[serde(with = "hex")]
        job: JobId,
        /// Index of the chunk to explain, or `None` for the whole job.
        chunk: Option<u32>,
    },
    /// Lists the outcomes of the user's most recent jobs.
    Outcomes,
}

/// Request to query or control the lending of a node's cores. Its response is a [`NodeStatus`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LendingRequest {
    /// Reports the node's status and changes nothing.
    Status,
    /// Stops lending cores until the next `Resume`. Running chunks are suspended.
    Pause,
    /// Lends cores again after a pause.
    Resume,
    /// Leaves the swarm once the running chunks have finished. The waiting chunks are returned to
    /// the swarm.
    Finish,
}

/// A node's response to a request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Response {
    /// Status of a node that lends cores.
    Status(Box<NodeStatus>),
    /// Snapshot of the node and its jobs.
    Snapshot(Box<Snapshot>),
    /// Unfinished jobs submitted by the node's user.
    Jobs(Vec<JobSummary>),
    /// Confirms that a job was cancelled.
    Cancelled,
    /// Reasons why a job makes no progress, the most immediate first.
    Findings(Vec<Finding>),
    /// Outcomes of finished jobs, newest first.
    Outcomes(Vec<JobOutcome>),
    /// The request does not apply to this node, for example because the job is unknown.
    NotApplicable,
    /// The request could not be decoded.
    Malformed {
        /// Error message from the JSON decoder.
        message: String,
    },
}

impl Response {
    /// Creates the response to [`Request::Explain`]. Findings (reasons) beyond the maximum size of
    /// a response are left out.
    #[must_use]
    pub fn findings(findings: Vec<Finding>) -> Response {
        Response::Findings(fitting(findings))
    }

    /// Creates the response to [`Request::Outcomes`]. Outcomes beyond the maximum size of a
    /// response are left out.
    #[must_use]
    pub fn outcomes(outcomes: Vec<JobOutcome>) -> Response {
        Response::Outcomes(fitting(outcomes))
    }
}

/// Truncates `items` so that their JSON has at most [`LIST_BYTES`] bytes.
fn fitting<T: Serialize>(mut items: Vec<T>) -> Vec<T> {
    let mut left = LIST_BYTES;
    let length = |item: &T| serde_json::to_string(item).map_or(usize::MAX, |json| json.len());
    let mut fits = |item: &T| left.checked_sub(length(item)).map(|rest| left = rest).is_some();
    let count = items.iter().map_while(|item| fits(item).then_some(())).count();
    items.truncate(count);
    items
}

/// Status of a node that lends cores, as printed by `essaim status --json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeStatus {
    /// Identifier of the node, in hexadecimal.
    pub peer: String,
    /// Name that the node has given itself, or an empty text.
    #[serde(default)]
    pub name: String,
    /// Name of the swarm, or an empty text if the node is offline.
    pub swarm: String,
    /// Path of the node's home folder.
    pub home: String,
    /// True if the owner has paused the node.
    pub paused: bool,
    /// True if the node is leaving the swarm.
    pub leaving: bool,
    /// Way in which peers in other networks can connect to the node.
    #[serde(default)]
    #[schema(value_type = Value)]
    pub reachability: Reachability,
    /// Address for peers in other networks, if there is one.
    #[serde(default)]
    pub address: Option<String>,
    /// Cores lent by the node, and the work done on them.
    #[serde(flatten)]
    pub lending: Lending,
}

impl NodeStatus {
    /// Creates the status report of `node`. Its figures come from the latest `status` that the node
    /// has published.
    #[must_use]
    pub fn new(
        node: &Node,
        swarm: &str,
        home: &Path,
        status: &Status,
        leaving: bool,
    ) -> NodeStatus {
        let peer = node.net().node();
        let name = node.net().names().of(&peer);
        NodeStatus {
            peer: peer.to_string(),
            name: name.map_or_else(String::new, |name| name.to_string()),
            swarm: if node.net().is_offline() { String::new() } else { swarm.to_owned() },
            home: home.to_string_lossy().into_owned(),
            paused: node.is_paused(),
            leaving,
            reachability: node.net().reachability(),
            address: node.net().outside_address().map(|address| address.to_string()),
            lending: Lending::from(status),
        }
    }
}

/// Cores lent by a node, and the work done on them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Lending {
    /// Maximum number of cores that the node lends.
    pub cpus: u16,
    /// Number of cores that the node currently lends.
    pub lent: u16,
    /// Reason why the node lends fewer cores than its maximum.
    pub why: Option<LendingLimit>,
    /// Number of connected peers.
    pub connected: usize,
    /// Number of chunks run by the node since it started.
    pub chunks_run: u64,
    /// Number of chunks that have failed on the node since it started.
    pub chunks_failed: u64,
    /// Latest error while writing to disk or joining a job.
    pub trouble: Option<String>,
    /// Jobs in which the node takes part.
    pub jobs: Vec<JobLending>,
}

impl From<&Status> for Lending {
    fn from(status: &Status) -> Lending {
        Lending {
            cpus: status.cpus,
            lent: status.lent,
            why: status.why,
            connected: status.connected,
            chunks_run: status.chunks_run,
            chunks_failed: status.chunks_failed,
            trouble: status.trouble.as_ref().map(Diagnostic::inline),
            jobs: status.jobs.iter().map(JobLending::from).collect(),
        }
    }
}

/// Work done by a node for one job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JobLending {
    /// Human-readable name of the job, safe to print on a terminal.
    pub name: String,
    /// Number of unfinished chunks assigned to the node. They are queued, running, or run and not
    /// yet collected by the author.
    pub held: u64,
    /// Number of chunks currently running on the node.
    pub running: u64,
    /// Progress reported by the running chunks, in percent.
    pub percents: Vec<u8>,
    /// Number of seconds until the node gives up the job, if the job's author is absent. `None` if
    /// the author is present.
    pub forgotten_in_seconds: Option<u64>,
}

impl From<&JobStatus> for JobLending {
    fn from(job: &JobStatus) -> JobLending {
        JobLending {
            name: job.name.clone(),
            held: job.held,
            running: job.running,
            percents: job.percents.clone(),
            forgotten_in_seconds: job.forgotten_in.map(|left| left.as_secs()),
        }
    }
}

/// Summary of a submitted job: its name, size and progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JobSummary {
    /// Identifier of the job.
    #[serde(with = "hex")]
    #[schema(value_type = String)]
    pub job: JobId,
    /// Human-readable name of the job.
    pub name: String,
    /// Number of chunks in the job.
    pub chunks: u32,
    /// Number of the job's first chunk in the whole run, which may consist of several jobs.
    pub first_chunk: u32,
    /// Number of chunks whose outputs the author has received.
    pub sealed: u32,
    /// Number of failed chunks that will not run again. They are included in `sealed`.
    pub failed: u32,
    /// Time of submission, in milliseconds since 1970.
    pub created_ms: u64,
    /// True if a running process waits for the results of the job.
    pub followed: bool,
}

impl JobSummary {
    /// Creates the summary of a job with the given progress. `followed` is true if this process
    /// waits for the results of the job.
    #[must_use]
    pub fn new(job: JobId, manifest: &Manifest, progress: &Progress, followed: bool) -> JobSummary {
        JobSummary {
            job,
            name: manifest.name.as_str().to_owned(),
            chunks: manifest.chunks,
            first_chunk: manifest.first_chunk,
            sealed: progress.sealed,
            failed: progress.given_up,
            created_ms: manifest.created_ms,
            followed,
        }
    }
}

/// JSON form of a job's identifier: 64 hexadecimal digits.
mod hex {
    use serde::de::Error;

    use super::{Deserialize, Deserializer, JobId, Serializer};

    pub fn serialize<S: Serializer>(job: &JobId, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(job)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<JobId, D::Error> {
        let text = String::deserialize(deserializer)?;
        JobId::parse(&text)
            .ok_or_else(|| D::Error::custom("a job's identifier has 64 hexadecimal digits"))
    }
}
