//! Status of a node that lends its cores.

use std::collections::{BTreeMap, BTreeSet};

use essaim_jobs::Diagnostic;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::snapshot::{JobSnapshot, LendingLimit};

/// Describes the problem of a machine that has missed the latest key of its private swarm.
#[must_use]
pub fn outdated_key() -> Diagnostic {
    let message = "the swarm has a new key, so this machine works alone: it was removed, or was \
                   offline when another one was";
    let hint = "pair it again: run `essaim pair` on a machine of the swarm, and its command here; \
                then start essaim again";
    Diagnostic::new(message, hint)
}

/// Status of a node: its lent cores, peers, jobs and problems.
#[derive(Clone, Debug, Default)]
pub struct Status {
    /// Maximum number of cores that the node lends.
    pub cpus: u16,
    /// Number of cores that the node currently lends.
    pub lent: u16,
    /// Reason why the node lends fewer cores than its maximum.
    pub why: Option<LendingLimit>,
    /// Number of peers connected to the node.
    pub connected: usize,
    /// Jobs in which the node takes part, with their counts alone.
    pub jobs: Vec<JobSnapshot>,
    /// Number of chunks run by the node since it started.
    pub chunks_run: u64,
    /// Number of chunks that have failed on the node since it started. `chunks_run` includes them.
    pub chunks_failed: u64,
    /// Current problem of the node, such as a full disk or a failure to join a job.
    pub trouble: Option<Diagnostic>,
}

/// People for whom a node works now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Engagement {
    /// Names of the jobs in which the node takes part, by the labels of their authors.
    pub jobs: BTreeMap<String, BTreeSet<String>>,
    /// Request for help that the node follows, if it has joined by a link.
    pub plea: Option<Plea>,
}

/// Request for help behind a link.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Plea {
    /// Label of the link's author. It is empty until a holder of the link has answered.
    pub person: String,
    /// Description of the work, by its author.
    pub about: String,
    /// Time at which the link ends, in seconds since 1970.
    pub until: u64,
    pub state: PleaState,
}

/// Relation between the node of a volunteer and the author of its link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum PleaState {
    /// The author's node does not answer.
    #[default]
    Searching,
    /// The author's node answers.
    Connected,
    /// The author's node has no place for a further volunteer.
    Full,
    /// The author's node has found wrong results.
    Banned,
    /// The author's node answers, but this node's owner has blocked the author.
    Blocked,
    /// The link has ended.
    Ended,
}
