//! State that all requests share, and the life of the jobs that belong to the API.
//!
//! An ended job stays on the disk until a client removes it, so that nobody loses an output. Only a
//! job that its user has cancelled is forgotten at once, as by `essaim cancel`.

use std::collections::HashSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use axum::http::StatusCode;
use essaim_base::blob::Blob;
use essaim_base::locking::Locking;
use essaim_jobs::JobId;
use essaim_node::Segment;
use essaim_run::{DoorRun, ErrorKind, Run};
use essaim_store::HttpFiles;
use tokio::sync::{Mutex, Semaphore, watch};

use super::guard::Guard;
use super::monitor::Monitor;
use super::problem::Problem;
use super::state::JobInfo;
use crate::fail::Fail;
use crate::peers::PeerReport;
use crate::web::preview::Preview;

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
    /// Permits for planning a job.
    pub plans: Arc<Semaphore>,
    /// Permits for folding the outputs of a job.
    pub folds: Arc<Semaphore>,
    /// Latest list of peers, and the time of its search.
    pub peers: Mutex<Option<(Instant, Vec<PeerReport>)>>,
    /// Previews of the jobs that were asked for last, the latest first.
    pub previews: Mutex<Vec<Preview>>,
    /// Lock that is held while a job is opened or removed.
    pub opening: Mutex<()>,
    /// Result of the fold of the job that has ended last, until a request takes it.
    folded: std::sync::Mutex<Option<(JobId, Blob)>>,
    /// True once the server ends.
    is_closing: watch::Sender<bool>,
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
            plans: Arc::new(Semaphore::new(PROGRAMS)),
            folds: Arc::new(Semaphore::new(PROGRAMS)),
            peers: Mutex::default(),
            previews: Mutex::default(),
            opening: Mutex::default(),
            folded: std::sync::Mutex::default(),
            is_closing: watch::Sender::default(),
            followed: watch::Sender::default(),
        }
    }

    /// Checks that clients may submit, continue and remove jobs.
    ///
    /// # Errors
    /// Returns an error if the node belongs to another command, or is leaving.
    pub fn check_open(&self) -> Result<(), Problem> {
        let hint = "start `essaim serve`, which accepts jobs";
        if !self.monitor.accepts_jobs {
            Err(Problem::conflict("this page belongs to a command with jobs of its own", hint))
        } else if self.monitor.service.is_leaving() {
            Err(Problem::conflict("essaim is ending", hint))
        } else {
            Ok(())
        }
    }

    /// Waits in the background for the end of a job that has just been opened, and then runs `complete`. The caller holds
    /// [`Api::opening`].
    ///
    /// # Errors
    /// Returns an error if the job could not be opened.
    pub async fn keep<F: Future<Output = ()> + Send + 'static>(
        self: &Arc<Api>,
        opened: Result<Run, Fail>,
        complete: fn(Arc<Api>, Segment) -> F,
    ) -> Result<JobInfo, Problem> {
        let mut run = opened.map_err(|fail| match fail.kind() {
            ErrorKind::NotStored => Problem::of(StatusCode::INSUFFICIENT_STORAGE, &fail),
            _ => Problem::of(StatusCode::UNPROCESSABLE_ENTITY, &fail),
        })?;
        let job = run.job();
        let api = Arc::clone(self);
        self.followed.send_if_modified(|jobs| jobs.insert(job));
        if let Some((segment, progress)) = run.take_files() {
            self.monitor.add(segment, progress).await;
        }
        tokio::spawn(async move {
            if run.ended().await.is_cancelled {
                if let Err(error) = api.monitor.service.home().forget(job) {
                    tracing::warn!(%error, "a job remains on the disk");
                }
            } else if let Ok(segment) = api.monitor.segment(job).await {
                let mut is_closing = api.is_closing.subscribe();
                tokio::select! {
                    () = complete(Arc::clone(&api), segment) => {}
                    _ = is_closing.wait_for(|is_closing| *is_closing) => {}
                }
            }
            api.monitor.refresh().await;
            api.followed.send_if_modified(|jobs| jobs.remove(&job));
        });
        self.monitor.find(&job.to_string()).await
    }

    /// Keeps the result of a job's fold, in place of the last one.
    pub fn keep_folded(&self, job: JobId, folded: Blob) {
        *self.folded.locked() = Some((job, folded));
    }

    /// Takes the result of a job's fold, if it is kept.
    pub fn take_folded(&self, job: JobId) -> Option<Blob> {
        self.folded.locked().take_if(|(its, _)| *its == job).map(|(_, folded)| folded)
    }

    /// Waits until the node has left a job of the API. Returns at once for any other job.
    pub async fn left(&self, job: JobId) {
        // The sender lives as long as `self`.
        let _ = self.followed.subscribe().wait_for(|jobs| !jobs.contains(&job)).await;
    }

    /// Waits until the node has left all jobs of the API.
    pub async fn left_all(&self) {
        self.is_closing.send_replace(true);
        let _opening = self.opening.lock().await;
        // The sender lives as long as `self`.
        let _ = self.followed.subscribe().wait_for(HashSet::is_empty).await;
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
