//! Entrance of a lane, through which its source adds jobs to a run.

use coordinator_free::io::Notice;
use essaim_jobs::JobId;
use essaim_node::{Bound, End, NewJob, Progress, Segment};
use essaim_service::report::Error;
use essaim_service::{Continuing, Opened, Service};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch};

use super::LaneKind;

/// Channel for the result of a job's deletion.
pub(super) type Deleted = oneshot::Sender<Result<(), Error>>;

/// Message of a source to its run.
pub(super) enum Request {
    /// The source wants to open a job. The answer is the place for it.
    Ask(LaneKind, oneshot::Sender<oneshot::Sender<Added>>),
    /// The source cannot go on.
    Failed(Error),
}

/// Job that a source has opened, with the run's ends of the channels of its [`Held`].
pub(super) struct Added {
    pub job: Opened,
    pub is_transient: bool,
    pub ended: oneshot::Sender<JobEnd>,
    pub released: oneshot::Receiver<Deleted>,
}

/// End of one job of a run.
#[derive(Debug)]
pub struct JobEnd {
    pub end: End,
    /// Notice of the failure that has ended the job.
    pub fatal: Option<Notice>,
    /// Evidence about the results from strangers, in this job and in all of the run so far.
    pub bounds: (Bound, Bound),
}

/// Job that a source has added. A pushed job is left to its peers if this value is dropped, or cancelled
/// if it is transient.
#[derive(Debug)]
pub struct Held {
    pub id: JobId,
    pub segment: Segment,
    pub progress: watch::Receiver<Progress>,
    release: oneshot::Sender<Deleted>,
}

/// Entrance of a lane. Any number of sources can share it.
#[derive(Clone, Debug)]
pub struct Lane {
    pub service: Service,
    pub(super) kind: LaneKind,
    pub(super) requests: mpsc::Sender<Request>,
    pub(super) runtime: Handle,
}

impl Lane {
    /// Waits until the lane has room, and adds the job that `open` opens. Returns none if the run has
    /// stopped. The channel tells the end of the job, unless the node ends first.
    ///
    /// # Errors
    /// Returns the error of `open`.
    pub async fn add<E>(
        &self,
        is_transient: bool,
        open: impl Future<Output = Result<Opened, E>>,
    ) -> Result<Option<(Held, oneshot::Receiver<JobEnd>)>, E> {
        let (to, answer) = oneshot::channel();
        // A run that has ended drops the request.
        let _ = self.requests.send(Request::Ask(self.kind, to)).await;
        let Ok(place) = answer.await else { return Ok(None) };
        let job = open.await?;
        let (ended, end) = oneshot::channel();
        let (release, released) = oneshot::channel();
        let held = Held {
            id: job.id,
            segment: Segment::of(&job),
            progress: job.progress.clone(),
            release,
        };
        Ok(place.send(Added { job, is_transient, ended, released }).ok().map(|()| (held, end)))
    }

    /// Deletes a pushed job after its end. It is cancelled first, unless it is about to end by itself.
    /// The channel tells the result; an error that nobody waits for is logged.
    pub async fn release(&self, job: Held) -> oneshot::Receiver<Result<(), Error>> {
        let Segment { manifest, outputs, .. } = &job.segment;
        if !outputs.is_closed() && !outputs.has_nth(manifest.chunks as usize - 1) {
            self.service.cancel(job.id).await;
        }
        let (deleted, result) = oneshot::channel();
        // Without a run, the channel is closed.
        let _ = job.release.send(deleted);
        result
    }

    /// Submits a transient job, for a thread. Otherwise works as [`Lane::add`] does.
    pub(crate) fn submit(
        &self,
        work: NewJob,
    ) -> Result<Option<(Held, oneshot::Receiver<JobEnd>)>, Error> {
        let lane = self.clone();
        let add =
            async move { lane.add(true, lane.service.open(work, Continuing::Transient)).await };
        // A task is dropped when the runtime ends, while a blocked thread would panic.
        futures::executor::block_on(self.runtime.spawn(add)).unwrap_or(Ok(None))
    }

    /// Tells the run that the source cannot go on, for a thread.
    pub(crate) fn fail(&self, error: Error) {
        // The run may have ended.
        let _ = self.requests.blocking_send(Request::Failed(error));
    }

    /// Returns the entrance of another lane of the same run.
    pub(crate) fn of(&self, kind: LaneKind) -> Lane {
        Lane { kind, ..self.clone() }
    }
}
