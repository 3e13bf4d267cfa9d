//! Monitor that observes a node twice per second, for all clients together. Requests read what it
//! has seen, so that no number of pages slows the node's event loop down.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use essaim_jobs::{JobId, Manifest, printable_line};
use essaim_net::SwarmName;
use essaim_node::{
    Bound, Cause, JobOutcome, JobSnapshot, Node, OpenJob, Progress, Segment, Traffic, own_bound,
};
use essaim_service::Service;
use essaim_service::control::{JobSummary, NodeStatus};
use essaim_store::SavedJob;
use tokio::sync::{MappedMutexGuard, Mutex, MutexGuard, watch};

use super::elsewhere::Elsewhere;
use super::problem::Problem;
use super::state::{JobInfo, JobState, NodeInfo, State};
use super::stored::Stored;
use super::tally::{CELLS, Tally, working};
use crate::jobs::{ambiguous, job_prefix};
use crate::reachability;

/// Interval between two observations.
pub const TICK: Duration = Duration::from_millis(500);
/// Interval at which the disk is searched for jobs that have begun and ended between observations.
const DISK_EVERY: Duration = Duration::from_secs(5);
/// Maximum number of jobs that do not run, and whose totals are kept.
const RECORDS: usize = 64;
/// Maximum number of jobs that do not run, and whose files are kept open. The index of a million
/// outputs takes 36 MB.
const OPEN_RECORDS: usize = 8;

/// All that the monitor knows about one job.
#[derive(Debug)]
pub struct Record {
    pub tally: Tally,
    /// State of the job, with its members and open chunks. `None` unless the job runs.
    pub snapshot: Option<JobSnapshot>,
    /// Latest progress of the job, if it has run while the monitor was there.
    pub progress: Option<watch::Receiver<Progress>>,
    pub traffic: Traffic,
    /// Evidence about the results from strangers, once all outputs are final.
    pub bound: Bound,
    pub manifest: Arc<Manifest>,
    /// Files of the job, if they are open.
    segment: Option<Segment>,
    used: Instant,
}

impl Record {
    fn new(segment: Segment) -> Record {
        let manifest = segment.manifest.clone();
        let mut tally = Tally::new(segment.manifest.chunks);
        tally.count(&segment.outputs);
        let bound = own_bound(&segment.outputs);
        let segment = Some(segment);
        let used = Instant::now();
        Record {
            tally,
            snapshot: None,
            progress: None,
            traffic: Traffic::default(),
            bound,
            manifest,
            segment,
            used,
        }
    }

    /// True if the record counts the same outputs as `segment`. A job that is continued has others.
    fn is_of(&self, segment: &Segment) -> bool {
        self.segment.as_ref().is_some_and(|own| Arc::ptr_eq(&own.outputs, &segment.outputs))
    }

    fn observe(&mut self, snapshot: Option<JobSnapshot>) {
        self.used = Instant::now();
        self.segment.iter().for_each(|segment| self.tally.count(&segment.outputs));
        if self.tally.given_up > 0
            && let Some(segment) = &self.segment
        {
            segment.outputs.look_for_parts();
        }
        let is_new = self.tally.sealed == self.manifest.chunks && self.bound.results() == 0;
        if let Some(segment) = self.segment.as_ref()
            && is_new
        {
            self.bound = own_bound(&segment.outputs);
        }
        self.tally.observe(self.used, snapshot.as_ref());
        self.traffic = snapshot.as_ref().map_or(self.traffic, |job| job.activity.traffic);
        self.snapshot = snapshot;
    }

    /// Describes the job while it runs.
    fn info(&self) -> Option<JobInfo> {
        let snapshot = self.snapshot.as_ref()?;
        let Tally { sealed, given_up, .. } = self.tally;
        let rate = &self.tally.rate;
        let left = self.manifest.chunks - sealed;
        let machines = working(snapshot).count() as u32;
        let divided = match &self.segment {
            Some(segment) if given_up > 0 => segment.outputs.divided().len(),
            _ => 0,
        };
        let failed = given_up.saturating_sub(divided as u32);
        // The tally is what the map of the chunks shows.
        let summary = JobSummary { sealed, failed, ..snapshot.into() };
        Some(JobInfo {
            rate: rate.per_second().unwrap_or(0.0),
            eta_seconds: rate.seconds_for(left.into()),
            machines,
            ..JobInfo::new(summary, JobState::Running, true)
        })
    }
}

#[derive(Debug, Default)]
struct Jobs {
    records: HashMap<JobId, Record>,
    stored: Stored,
    elsewhere: Elsewhere,
    /// Time at which `stored` was read. `None` if it has to be read again.
    read: Option<Instant>,
}

/// Observer of a node and its jobs.
pub struct Monitor {
    pub node: Node,
    pub service: Service,
    pub swarm: SwarmName,
    /// True if the jobs belong to the API, and not to a command such as `essaim run`.
    pub accepts_jobs: bool,
    jobs: Mutex<Jobs>,
    state: watch::Sender<State>,
}

impl Monitor {
    /// Creates a monitor that has seen no job yet.
    pub fn new(node: Node, service: Service, swarm: SwarmName, accepts_jobs: bool) -> Monitor {
        let state = watch::Sender::new(State::new(describe(&node, &swarm, accepts_jobs, false)));
        let jobs = Mutex::default();
        Monitor { node, service, swarm, accepts_jobs, jobs, state }
    }

    /// Returns the channel with the state of the node and its jobs.
    pub fn state(&self) -> watch::Receiver<State> {
        self.state.subscribe()
    }

    /// Observes the node until the future is dropped.
    pub async fn run(&self) {
        loop {
            tokio::time::sleep(TICK).await;
            self.observe(&mut *self.jobs.lock().await).await;
        }
    }

    /// Observes the node and its disk at once.
    pub async fn refresh(&self) {
        let mut jobs = self.jobs.lock().await;
        jobs.read = None;
        self.observe(&mut jobs).await;
    }

    /// Adds a job that has just been opened. It may end before the next observation.
    pub async fn add(&self, segment: Segment, progress: watch::Receiver<Progress>) {
        let snapshot = JobSnapshot::new(segment.manifest.id(), &segment.manifest);
        let open = OpenJob { segment, progress, snapshot };
        self.jobs.lock().await.observe_open(open);
        self.refresh().await;
    }

    /// Closes the files of a job that was removed, and forgets its totals.
    pub async fn remove(&self, job: JobId) {
        self.jobs.lock().await.records.remove(&job);
        self.refresh().await;
    }

    async fn observe(&self, jobs: &mut Jobs) {
        let open = self.node.open_jobs(Some(CELLS)).await;
        let running: Vec<JobId> = open.into_iter().map(|open| jobs.observe_open(open)).collect();
        for (job, record) in &mut jobs.records {
            if record.snapshot.is_some() && !running.contains(job) {
                record.observe(None);
                // An open file would keep the disk space that the command wants to free.
                record.segment.take_if(|_| !self.accepts_jobs);
                jobs.read = None;
            }
        }
        jobs.trim();
        jobs.elsewhere.update(self.node.home()).await;
        if jobs.read.is_none_or(|read| read.elapsed() >= DISK_EVERY) {
            let running =
                jobs.records.values().filter_map(|record| record.snapshot.clone()).collect();
            let read = tokio::task::block_in_place(|| jobs.stored.read(self.node.home(), running));
            // The list stays as it was.
            read.unwrap_or_else(|error| tracing::warn!(%error, "the stored jobs cannot be read"));
            jobs.read = Some(Instant::now());
        }
        let is_leaving = self.service.is_leaving();
        let node = describe(&self.node, &self.swarm, self.accepts_jobs, is_leaving);
        let all = jobs.list();
        self.state.send_if_modified(|state| state.update(node, all));
    }

    /// Returns the job whose identifier begins with `prefix`.
    ///
    /// # Errors
    /// Returns an error unless there is exactly one such job.
    pub async fn find(&self, prefix: &str) -> Result<JobInfo, Problem> {
        let hint = "GET /api/v1/jobs lists the jobs, with their identifiers";
        let unknown =
            || Problem::not_found(format!("there is no job {}", printable_line(prefix)), hint);
        let prefix = job_prefix(prefix).map_err(|_| unknown())?;
        let matching = || -> Vec<JobInfo> {
            let is_it = |job: &&JobInfo| job.summary.job.to_string().starts_with(&prefix);
            self.state.borrow().jobs.iter().filter(is_it).cloned().collect()
        };
        if matching().is_empty() {
            // The job may be new.
            self.refresh().await;
        }
        match &matching()[..] {
            [] => Err(unknown()),
            [job] => Ok(job.clone()),
            _ => Err(Problem::of(StatusCode::CONFLICT, &ambiguous(&prefix))),
        }
    }

    /// Returns the home of a job that another process follows.
    pub async fn other_home(&self, job: JobId) -> Option<PathBuf> {
        self.jobs.lock().await.elsewhere.home(job)
    }

    /// Checks that a job is one of this node.
    ///
    /// # Errors
    /// Returns an error if another process follows the job.
    pub async fn check_own(&self, job: JobId) -> Result<(), Problem> {
        let Some(home) = self.other_home(job).await else { return Ok(()) };
        let message = format!("job {} runs in another process, in {}", job.short(), home.display());
        let hint = "`essaim top` and `essaim explain` show its details";
        Err(Problem::conflict(message, hint))
    }

    /// Returns the outcome of a job that does not run, if the home remembers it.
    pub async fn outcome(&self, job: JobId) -> Option<JobOutcome> {
        self.jobs.lock().await.stored.outcome(job).cloned()
    }

    /// Returns the totals of a job. The monitor waits while the caller holds them.
    ///
    /// # Errors
    /// Returns an error if the job has ended, and its files are gone.
    pub async fn record(&self, job: JobId) -> Result<MappedMutexGuard<'_, Record>, Problem> {
        self.check_own(job).await?;
        let mut jobs = self.jobs.lock().await;
        if let Entry::Vacant(place) = jobs.records.entry(job) {
            place.insert(Record::new(self.read(job)?));
        }
        let mut record =
            MutexGuard::try_map(jobs, |jobs| jobs.records.get_mut(&job)).map_err(|_| gone(job))?;
        record.used = Instant::now();
        Ok(record)
    }

    /// Returns the inputs and outputs of a job.
    ///
    /// # Errors
    /// Returns an error if the job has ended, and its files are gone.
    pub async fn segment(&self, job: JobId) -> Result<Segment, Problem> {
        let mut record = self.record(job).await?;
        // The parts of a divided chunk move with the job's folder.
        let has_moved = record.snapshot.is_none() && record.tally.given_up > 0;
        let segment = record
            .segment
            .take()
            .filter(|segment| !has_moved || segment.inputs.cutting().is_none());
        let segment = segment.map_or_else(|| self.read(job), Ok)?;
        Ok(record.segment.insert(segment).clone())
    }

    /// Returns a job on the disk, be it unfinished or in the result cache. Blocks.
    ///
    /// # Errors
    /// Returns an error if the job has ended, and its files are gone.
    pub fn saved(&self, job: JobId) -> Result<SavedJob, Problem> {
        let home = self.node.home();
        let saved = SavedJob::find(home, job).map_err(|error| Problem::of_disk(&error))?;
        saved.or_else(|| SavedJob::ended(home, job)).ok_or_else(|| gone(job))
    }

    fn read(&self, job: JobId) -> Result<Segment, Problem> {
        let read = || self.saved(job)?.read().map_err(|error| Problem::of_disk(&error));
        let (row, inputs, outputs) = tokio::task::block_in_place(read)?;
        let manifest = row.manifest.body.into();
        Ok(Segment { manifest, inputs: inputs.into(), outputs: outputs.into() })
    }
}

impl Jobs {
    /// Updates the record of a job that runs, and returns its identifier.
    fn observe_open(&mut self, OpenJob { segment, progress, snapshot }: OpenJob) -> JobId {
        let job = snapshot.job;
        let known = self.records.remove(&job).filter(|record| record.is_of(&segment));
        let mut record = known.unwrap_or_else(|| {
            self.read = None;
            Record::new(segment)
        });
        record.progress = Some(progress);
        record.observe(Some(snapshot));
        self.records.insert(job, record);
        job
    }

    /// Closes and forgets the jobs that nobody has asked for lately.
    fn trim(&mut self) {
        let idle = self.records.iter_mut().filter(|(_, record)| record.snapshot.is_none());
        let mut idle: Vec<_> = idle.collect();
        idle.sort_by_key(|(_, record)| Reverse(record.used));
        idle.iter_mut().skip(OPEN_RECORDS).for_each(|(_, record)| record.segment = None);
        let oldest: Vec<JobId> = idle.into_iter().skip(RECORDS).map(|(job, _)| *job).collect();
        self.records.retain(|job, _| !oldest.contains(job));
    }

    /// Describes all jobs, the newest first.
    fn list(&self) -> Vec<JobInfo> {
        let mut all: HashMap<JobId, JobInfo> =
            self.stored.jobs().map(|job| (job.summary.job, job)).collect();
        all.extend(self.elsewhere.jobs().map(|job| (job.summary.job, job)));
        for (job, record) in &self.records {
            all.extend(record.info().map(|info| (*job, info)));
        }
        let mut all: Vec<JobInfo> = all.into_values().collect();
        all.sort_by_key(|job| Reverse((job.summary.created_ms, job.summary.job)));
        all
    }
}

/// Returns the chunks whose failure has ended a job. They have no final result.
pub fn fatal_chunks(outcome: Option<&JobOutcome>) -> Vec<u32> {
    let findings = outcome.into_iter().flat_map(|outcome| &outcome.findings);
    let causes = [Cause::ChunkFails, Cause::LimitReached, Cause::PeerMemory];
    let fatal =
        findings.filter(|found| causes.contains(&found.cause) && !found.passed && !found.given_up);
    let mut chunks: Vec<u32> = fatal.filter_map(|found| found.chunk).collect();
    chunks.sort_unstable();
    chunks.dedup();
    chunks
}

/// Returns the error for an ended job whose files were deleted.
pub fn gone(job: JobId) -> Problem {
    let message = format!("the files of job {} are not on this machine any more", job.short());
    Problem::new(StatusCode::GONE, message, "submit the job again")
}

fn describe(node: &Node, swarm: &SwarmName, accepts_jobs: bool, is_leaving: bool) -> NodeInfo {
    let home = node.home().dir();
    let status = NodeStatus::new(node, swarm.as_str(), home, &node.status().borrow(), is_leaving);
    NodeInfo {
        reachable: reachability::describe(&status.reachability, status.address.as_deref()),
        status,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        private: swarm.is_private(),
        accepts_jobs,
        terms: node.terms().into(),
    }
}
