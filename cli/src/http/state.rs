//! State of a node and its jobs, as the API shows it. Each part carries the version in which it
//! changed last, so that a client can ask for everything that it has missed.

use std::time::{SystemTime, UNIX_EPOCH};

use essaim_node::{Terms, When, Whose};
use essaim_service::control::{JobSummary, NodeStatus};
use serde::Serialize;
use utoipa::ToSchema;

/// State of this node.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
#[schema(as = Node)]
pub struct NodeInfo {
    #[serde(flatten)]
    pub status: NodeStatus,
    /// Version of essaim.
    pub version: String,
    /// True if the swarm is private.
    pub private: bool,
    /// Sentence on how peers in other networks can connect to the node.
    pub reachable: String,
    /// True if the API accepts jobs. Otherwise the node belongs to a command such as `essaim run`.
    pub accepts_jobs: bool,
    pub terms: TermsInfo,
}

/// Conditions under which the node lends its cores. They are options of `essaim join`.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
#[schema(as = Terms)]
pub struct TermsInfo {
    /// True if the cores also work on other people's jobs.
    lends: bool,
    /// Memory that all running chunks may use, in bytes.
    memory_bytes: u64,
    /// True if only cores are lent that no other program needs.
    only_when_idle: bool,
    /// Hours at which cores are lent, such as `mon,tue 19:00-07:00`. An empty list means always.
    hours: Vec<String>,
    /// True if cores are lent on battery power, too.
    on_battery: bool,
    /// Nice value of other people's programs, from 0 to 19.
    nice: u8,
    /// Highest limit of CPU time per chunk that the node accepts from other people, in seconds.
    max_chunk_seconds: Option<f64>,
    /// Maximum number of jobs of one person on which the node works at once.
    max_jobs_per_author: u16,
}

impl From<&Terms> for TermsInfo {
    fn from(terms: &Terms) -> TermsInfo {
        TermsInfo {
            lends: terms.whose == Whose::Anyones && terms.cpus > 0,
            memory_bytes: terms.memory_bytes,
            only_when_idle: terms.when == When::Idle,
            hours: terms.hours.0.iter().map(ToString::to_string).collect(),
            on_battery: terms.on_battery,
            nice: terms.nice,
            max_chunk_seconds: terms.admission.max_chunk_time.map(|time| time.as_secs_f64()),
            max_jobs_per_author: terms.admission.max_jobs_per_author,
        }
    }
}

/// State of a job. A job that is `done` can have failed chunks if it has the option `--halt never`.
/// This node does not work on a `detached` job, but peers may.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum JobState {
    Running,
    Detached,
    Done,
    Failed,
    Cancelled,
}

impl JobState {
    /// Returns the name of the state, as in JSON.
    pub fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

/// Job that was submitted from this node's home folder, or that another process of the user follows.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
#[schema(as = Job)]
pub struct JobInfo {
    #[serde(flatten)]
    pub summary: JobSummary,
    pub state: JobState,
    /// Time at which the job ended, in milliseconds since 1970.
    pub ended_ms: Option<u64>,
    /// Number of chunks that have lately ended per second.
    pub rate: f64,
    /// Estimated number of seconds until the job ends.
    pub eta_seconds: Option<u64>,
    /// Number of machines that lend cores to the job.
    pub machines: u32,
    /// True if the job stays on the disk until it is removed.
    pub stored: bool,
    /// Reasons why the input may not be read as the client expects, each with a hint. Only the
    /// response to the submission has them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub warnings: Vec<String>,
}

impl JobInfo {
    /// Describes a job whose speed and end are not known.
    pub fn new(summary: JobSummary, state: JobState, stored: bool) -> JobInfo {
        JobInfo {
            summary,
            state,
            ended_ms: None,
            rate: 0.0,
            eta_seconds: None,
            machines: 0,
            stored,
            warnings: Vec::new(),
        }
    }
}

/// Change of the state, with the version that the client has after it.
#[derive(Debug, PartialEq)]
pub enum Change<'a> {
    /// The client has to replace all that it knows.
    All,
    Node,
    Job(&'a JobInfo),
}

/// State of a node and its jobs.
#[derive(Debug)]
pub struct State {
    pub node: NodeInfo,
    /// Jobs, the newest first.
    pub jobs: Vec<JobInfo>,
    /// Version in which the node has changed last.
    node_version: u64,
    /// Version in which each of `jobs` has changed last.
    job_versions: Vec<u64>,
    /// Version in which the server has started, or a job has left the list.
    oldest: u64,
    version: u64,
}

impl State {
    /// Creates a state without jobs. Its version is higher than those of earlier servers.
    pub fn new(node: NodeInfo) -> State {
        let version =
            SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros() as u64;
        State {
            node,
            jobs: Vec::new(),
            node_version: version,
            job_versions: Vec::new(),
            oldest: version,
            version,
        }
    }

    /// Replaces the state. Returns true if anything has changed.
    pub fn update(&mut self, node: NodeInfo, jobs: Vec<JobInfo>) -> bool {
        let before = self.version;
        let mut next = || {
            self.version += 1;
            self.version
        };
        if node != self.node {
            self.node = node;
            self.node_version = next();
        }
        let old = self.jobs.iter().zip(&self.job_versions);
        let mut old: std::collections::HashMap<_, _> =
            old.map(|entry| (entry.0.summary.job, entry)).collect();
        let version = |job: &JobInfo| match old.remove(&job.summary.job) {
            Some((same, version)) if same == job => *version,
            _ => next(),
        };
        let versions = jobs.iter().map(version).collect();
        if !old.is_empty() {
            self.oldest = next();
        }
        self.jobs = jobs;
        self.job_versions = versions;
        self.version > before
    }

    /// Returns the changes for a client that has the version `seen`, in the order of their
    /// versions. Of several changes to one job, only the last one is included.
    pub fn changes(&self, seen: u64) -> Vec<(u64, Change<'_>)> {
        if !(self.oldest..=self.version).contains(&seen) {
            return vec![(self.version, Change::All)];
        }
        let jobs = self.job_versions.iter().copied().zip(self.jobs.iter().map(Change::Job));
        let all = jobs.chain([(self.node_version, Change::Node)]);
        let mut changes: Vec<_> = all.filter(|(version, _)| *version > seen).collect();
        changes.sort_by_key(|(version, _)| *version);
        changes
    }
}
