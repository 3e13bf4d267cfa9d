//! JSON forms of a node's status and of a job's snapshot, as commands and the HTTP API print them. A
//! field's name is part of what scripts rely on.

use std::path::Path;

use essaim_jobs::{Diagnostic, JobId};
use essaim_node::{JobSnapshot, LendingLimit, Node, Reachability, Status};
use serde::{Deserialize, Serialize, Serializer};
use utoipa::ToSchema;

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

impl From<&JobSnapshot> for JobLending {
    fn from(JobSnapshot { name, activity, .. }: &JobSnapshot) -> JobLending {
        JobLending {
            name: name.clone(),
            held: activity.held,
            running: activity.running,
            percents: activity.percents.clone(),
            forgotten_in_seconds: activity.forgotten_in.map(|left| left.as_secs()),
        }
    }
}

/// Summary of a submitted job: its name, size and progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct JobSummary {
    /// Identifier of the job.
    #[serde(serialize_with = "hex")]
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
    /// Value of `--seed` that repeats the job. A native program has none.
    pub seed: Option<String>,
    /// True if a running process waits for the results of the job.
    pub followed: bool,
}

impl From<&JobSnapshot> for JobSummary {
    fn from(job: &JobSnapshot) -> JobSummary {
        JobSummary {
            job: job.job,
            name: job.name.clone(),
            chunks: job.chunks,
            first_chunk: job.first_chunk,
            sealed: job.sealed,
            failed: job.failed,
            created_ms: job.created_ms,
            seed: job.seed.clone(),
            followed: job.is_followed(),
        }
    }
}

/// Serializes a job's identifier as 64 hexadecimal digits.
fn hex<S: Serializer>(job: &JobId, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(job)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_job_is_named_by_its_hexadecimal_identifier() {
        let job = JobSnapshot {
            job: JobId([0xab; 32]),
            name: "primes".into(),
            chunks: 3,
            sealed: 2,
            failed: 1,
            created_ms: 7,
            ..JobSnapshot::default()
        };
        let json = json!({
            "job": "ab".repeat(32), "name": "primes", "chunks": 3, "first_chunk": 0, "sealed": 2,
            "failed": 1, "created_ms": 7, "seed": null, "followed": true,
        });
        assert_eq!(serde_json::to_value(JobSummary::from(&job)).unwrap(), json);
    }
}
