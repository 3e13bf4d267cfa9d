//! State that all requests share, and the life of the jobs that belong to the API.
//!
//! An ended job stays on the disk until a client removes it, so that nobody loses an output. Only a
//! job that its user has cancelled is forgotten at once, as by `essaim cancel`.

use std::collections::HashSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use coordinator_free::message::Reason;
use essaim::node::{Job, Segment, SubmitError};
use essaim::store::HttpFiles;
use essaim_jobs::JobId;
use tokio::sync::{Mutex, Notify, Semaphore, watch};

use super::guard::Guard;
use super::monitor::Monitor;
use super::problem::Problem;
use super::state::JobInfo;
use crate::fail::Fail;
use crate::peers::PeerReport;

/// Maximum number of jobs that are planned at once, and of folds. Both run a program in this
/// process.
const PROGRAMS: usize = 4;

/// State that all requests share.
pub struct Api {
    pub monitor: Monitor,
    pub guard: Arc<Guard>,
    pub files: HttpFiles,
    /// Folder given with `--home`, which has installed programs of its own.
    pub named_home: Option<PathBuf>,
    /// Signal that a client wants the node to leave.
    pub finish: Notify,
    /// Permits for planning a job.
    pub plans: Arc<Semaphore>,
    /// Permits for folding the outputs of a job.
    pub folds: Arc<Semaphore>,
    /// Latest list of peers, and the time of its search.
    pub peers: Mutex<Option<(Instant, Vec<PeerReport>)>>,
    /// Lock that is held while a job is opened or removed.
    pub opening: Mutex<()>,
    /// Jobs of the API that the node works on.
    followed: watch::Sender<HashSet<JobId>>,
}

impl Api {
    pub fn new(monitor: Monitor, guard: Arc<Guard>, named_home: Option<PathBuf>) -> Api {
        Api {
            files: HttpFiles::of(monitor.node.home().dir()),
            monitor,
            guard,
            named_home,
            finish: Notify::new(),
            plans: Arc::new(Semaphore::new(PROGRAMS)),
            folds: Arc::new(Semaphore::new(PROGRAMS)),
            peers: Mutex::default(),
            opening: Mutex::default(),
            followed: watch::Sender::default(),
        }
    }

    /// Checks that clients may submit, continue and remove jobs.
    ///
    /// # Errors
    /// Returns an error if the node belongs to another command, or is leaving.
    pub fn check_open(&self) -> Result<(), Problem> {
        let hint = "`essaim serve` starts a node that accepts jobs";
        if !self.monitor.accepts_jobs {
            Err(Problem::conflict("this node belongs to a command with jobs of its own", hint))
        } else if self.monitor.is_leaving.load(Ordering::Relaxed) {
            Err(Problem::conflict("this node is leaving", hint))
        } else {
            Ok(())
        }
    }

    /// Follows a job that has just been opened to its end, in the background. The job is cancelled
    /// after the time `limit`. The caller holds [`Api::opening`].
    ///
    /// # Errors
    /// Returns an error if the job could not be opened.
    pub async fn follow(
        self: &Arc<Api>,
        opened: Result<Job, SubmitError>,
        limit: Option<Duration>,
    ) -> Result<JobInfo, Problem> {
        let job = opened.map_err(|error| match &error {
            SubmitError::Store(_) | SubmitError::Home(_) => Problem::of_disk(&error),
            _ => Problem::invalid(Fail::of(&error, "").parts().0, error.hint()),
        })?;
        let id = job.id;
        self.followed.send_if_modified(|jobs| jobs.insert(id));
        self.monitor.add(Segment::of(&job), job.progress.clone()).await;
        tokio::spawn(Arc::clone(self).wait_for_end(job, limit));
        self.monitor.find(&id.to_string()).await
    }

    async fn wait_for_end(self: Arc<Api>, mut job: Job, limit: Option<Duration>) {
        let node = &self.monitor.node;
        let is_cancelled =
            match tokio::time::timeout(limit.unwrap_or(Duration::MAX), &mut job.ended).await {
                Ok(end) => end.is_ok_and(|end| end.reason == Some(Reason::Cancelled)),
                Err(_) => {
                    node.cancel(job.id).await;
                    // The outputs that have arrived in time are still wanted.
                    let _ = (&mut job.ended).await;
                    false
                }
            };
        if is_cancelled && let Err(error) = tokio::task::block_in_place(|| node.forget(job.id)) {
            tracing::warn!(%error, "a job remains on the disk");
        }
        self.monitor.refresh().await;
        self.followed.send_if_modified(|jobs| jobs.remove(&job.id));
    }

    /// Waits until the node has left a job of the API. Returns at once for any other job.
    pub async fn left(&self, job: JobId) {
        // The sender lives as long as `self`.
        let _ = self.followed.subscribe().wait_for(|jobs| !jobs.contains(&job)).await;
    }

    /// Accepts no more jobs, and hands the unfinished ones over to their peers.
    pub async fn leave(&self) {
        self.monitor.is_leaving.store(true, Ordering::Relaxed);
        let _opening = self.opening.lock().await;
        let jobs = self.followed.borrow().clone();
        for job in &jobs {
            self.monitor.node.detach(*job, Duration::ZERO).await;
        }
        for job in jobs {
            self.left(job).await;
        }
    }
}

/// Completes a change even if its client closes the connection meanwhile.
///
/// # Errors
/// Returns the error of the change.
pub async fn to_the_end<T: Send + 'static>(
    change: impl Future<Output = Result<T, Problem>> + Send + 'static,
) -> Result<T, Problem> {
    tokio::spawn(change).await?
}
