//! Snapshots of a node and of jobs at one moment, for the owner of the node. A [`JobSnapshot`] is the
//! one description of a job that all commands and the page draw, and a [`JobQuery`] asks for it.
//!
//! `JobState::snapshot` describes a job that runs, and [`stored`](super::stored) one that is stored or
//! has ended. Members and chunk maps take at most a few hundred KiB, for any number of members and chunks.

use std::time::Duration;

use essaim_jobs::{JobId, Manifest, printable_line};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::diagnosis::Finding;
use super::outcome::JobOutcome;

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

/// Request for the snapshots of some jobs. The default asks for the counts of the running jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobQuery {
    /// Set of jobs from which the prefix selects.
    pub scope: JobScope,
    /// First hexadecimal digits of the jobs' identifiers, in lower case. An empty text selects all.
    pub prefix: String,
    /// Part of the snapshots that is wanted beyond the counts.
    pub detail: Detail,
}

impl JobQuery {
    /// Creates a query for all jobs in a scope.
    #[must_use]
    pub fn all(scope: JobScope, detail: Detail) -> JobQuery {
        JobQuery { scope, prefix: String::new(), detail }
    }

    /// Creates a query for one job.
    #[must_use]
    pub fn one(job: JobId, scope: JobScope, detail: Detail) -> JobQuery {
        JobQuery { scope, prefix: job.to_string(), detail }
    }

    /// True if the identifier of a job begins with the prefix.
    pub(crate) fn matches(&self, job: JobId) -> bool {
        self.prefix.is_empty() || job.to_string().starts_with(&self.prefix)
    }
}

/// Set of jobs from which a query selects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobScope {
    /// Jobs of anybody in which the node takes part. The timeline shows the user's own steps instead.
    #[default]
    Running,
    /// Jobs of the node's user that run, are stored or have ended, except those that serve others.
    Own,
}

/// Part of a snapshot that is computed only on request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Detail {
    /// Nothing beyond identity, stage and counts.
    #[default]
    Counts,
    /// Members and chunk maps of running jobs. The more jobs there are, the less each one gets.
    Overview,
    /// Members of running jobs, and chunk maps with at most the given number of ranges each.
    Map(u32),
    /// Findings about each job of the user, or about the chunk with the given number in the whole run.
    ///
    /// The run of a job that has ended may wait for a job that serves it. The findings of that job
    /// then explain the wait.
    Findings(Option<u32>),
}

/// Reason why a node lends fewer cores than its owner allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum LendingLimit {
    /// The owner has paused the node.
    Paused,
    /// The machine runs on battery.
    OnBattery,
    /// The current time is outside the lending hours.
    OutsideHours,
    /// Other programs use the machine's cores.
    Others,
}

/// State of a node and some jobs at one moment.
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
    /// Jobs that the query has selected.
    pub jobs: Vec<JobSnapshot>,
}

impl Snapshot {
    /// Returns the findings in the answer to a query for one job. There are none if the node does
    /// not work on that job, or if the job has no such chunk.
    #[must_use]
    pub fn into_findings(self) -> Vec<Finding> {
        self.jobs.into_iter().next().map_or_default(|job| job.findings)
    }
}

/// Stage in the life of a job, as seen from one home.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobStage {
    /// The node works on the job.
    Running,
    /// A command follows the job, which is about to run, or has just ended or been left.
    Awaited,
    /// Peers continue the job.
    Detached,
    /// The job has ended, but is still stored.
    Uncollected,
    /// The job is stored and unfinished, and was not handed over.
    Interrupted,
    /// The job has ended, and only its outcome is left, perhaps with outputs in the result cache.
    Ended,
}

/// State of a job at one moment, whether it runs, is stored or has ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct JobSnapshot {
    /// Identifier of the job.
    pub job: JobId,
    /// Human-readable name of the job, safe to print on a terminal.
    pub name: String,
    /// True if this node belongs to the author of the job. The author's node knows most about the
    /// job.
    pub own: bool,
    /// Job whose outputs this one combines, or of whose chunk it runs the parts.
    pub serves: Option<JobId>,
    /// Time of submission, in milliseconds since 1970. For an ended job, the time of its end.
    pub created_ms: u64,
    /// Value of `--seed` that repeats the job. A native program has none.
    pub seed: Option<String>,
    /// Stage that the job has reached.
    pub stage: JobStage,
    /// Number of chunks in the job. An open job has only the steps so far.
    pub chunks: u32,
    /// Number of the job's first chunk in the whole run, which may consist of several jobs.
    pub first_chunk: u32,
    /// Number of chunks whose results are final (sealed).
    pub sealed: u32,
    /// Number of failed chunks that will not run again. They are included in `sealed`. Only the
    /// author's node knows this number.
    pub failed: u32,
    /// Work on the job. It is empty unless the job runs.
    pub activity: JobActivity,
    /// Latest outcome, if the home remembers one. The node may only have left the job.
    pub outcome: Option<JobOutcome>,
    /// Reasons why the job or a chunk waits, has failed or has ended, the most direct one first. See
    /// [`Detail::Findings`].
    pub findings: Vec<Finding>,
}

impl Default for JobSnapshot {
    fn default() -> JobSnapshot {
        JobSnapshot {
            job: JobId([0; 32]),
            name: String::new(),
            own: false,
            serves: None,
            created_ms: 0,
            seed: None,
            stage: JobStage::Running,
            chunks: 0,
            first_chunk: 0,
            sealed: 0,
            failed: 0,
            activity: JobActivity::default(),
            outcome: None,
            findings: Vec::new(),
        }
    }
}

impl JobSnapshot {
    /// Describes a job that begins to run, of which only the manifest is known.
    #[must_use]
    pub fn new(job: JobId, manifest: &Manifest) -> JobSnapshot {
        let description = &manifest.description;
        JobSnapshot {
            job,
            name: printable_line(&description.name),
            serves: description.purpose.serves(),
            created_ms: manifest.created_ms,
            seed: description.seed_text(),
            chunks: manifest.chunks,
            first_chunk: description.first_chunk,
            ..JobSnapshot::default()
        }
    }

    /// True if a running process waits for the results of the job.
    #[must_use]
    pub fn is_followed(&self) -> bool {
        matches!(self.stage, JobStage::Running | JobStage::Awaited)
    }

    /// True if the home has more of the job than its outcome.
    #[must_use]
    pub fn is_stored(&self) -> bool {
        self.stage != JobStage::Ended
    }

    /// Returns the outcome of the job if it is over.
    #[must_use]
    pub fn end(&self) -> Option<&JobOutcome> {
        self.outcome.as_ref().filter(|outcome| outcome.is_over())
    }
}

/// Work on a running job, as known to one of its members.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct JobActivity {
    /// Number of seconds since this node joined the job.
    pub seconds: u64,
    /// Remaining time until this node gives up the job of an absent author. `None` if the author is
    /// present.
    pub forgotten_in: Option<Duration>,
    /// Number of unfinished chunks assigned to this node. They are queued, running, or run and not
    /// yet collected by the author.
    pub held: u64,
    /// Number of chunks currently running on this node.
    pub running: u64,
    /// Progress reported by these chunks, in percent.
    pub percents: Vec<u8>,
    /// Number and size of the messages sent and received by this node for the job.
    pub traffic: Traffic,
    /// Members of the job, starting with this node, if the query asks for them. Members that hold
    /// many chunks come before the others.
    pub members: Vec<MemberSnapshot>,
    /// Number of members omitted from that list.
    pub more: usize,
    /// State of the job's chunks, summarized in ranges of equal length, if the query asks for it.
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
