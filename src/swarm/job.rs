//! Execution of one job for a host program, from submission to cleanup. The job is cancelled if the
//! program stops reading the results.

use std::sync::Arc;

use coordinator_free::message::Reason;
use essaim_jobs::{FailureKind, FailureNote};
use essaim_worker::{EngineError, StopFlag};
use tokio::sync::{mpsc, oneshot, watch};

use super::read::{Read, Reading};
use super::{Error, Program, SwarmRef};
use crate::node::{End, Job, Progress, Segment, StartError, Submission, record_fold};
use crate::store::Outputs;

/// Submits `work` as a job, and waits until the job has ended. `read` converts the outputs and
/// sends them to `results`; the job's progress is sent to `progress`. The job is cancelled if the
/// receiver of `results` is dropped, or if the node leaves the swarm.
///
/// # Errors
/// Returns an error if not all results have been sent.
pub async fn run<T: Send + 'static>(
    mut swarm: SwarmRef,
    (program, work): (Program, Submission),
    read: Read<T>,
    results: mpsc::Sender<T>,
    progress: watch::Sender<Progress>,
) -> Result<(), Error> {
    let job = swarm.shared.node.submit(work).await?;
    let (spec, id) = (job.spec(), job.id);
    let outputs = Closing(Arc::clone(&job.outputs));
    let stop = StopFlag::default();
    let reading = Reading { program, spec, segment: Segment::of(&job), stop: stop.clone() };
    let reading = start(reading, read, results.clone())?;
    let followed = follow(&mut swarm, job, reading, &results, &progress).await;
    stop.stop();
    drop(outputs);
    let Followed { end, read, failure, given_up } = followed?;
    match (end.reason, end.trouble) {
        (None, Some(message)) => return Err(Error::Full { job: id, message }),
        (None, None) => return Err(Error::Elsewhere(id)),
        (Some(_), _) => swarm.shared.node.forget(id)?,
    }
    if let Some(Err(Error::Reduce { message, hint })) = &read {
        let note = FailureNote::new(FailureKind::Worker, message, hint);
        record_fold(swarm.shared.node.home(), id, Some(&note));
    }
    match (read, end.reason) {
        (None, _) => Err(Error::Gone),
        (Some(Err(error)), _) => Err(error),
        (Some(Ok(())), Some(Reason::Done)) => Ok(()),
        (Some(Ok(())), Some(Reason::Cancelled)) if given_up => Err(Error::Gone),
        (Some(Ok(())), Some(Reason::Cancelled)) => Err(Error::Cancelled),
        (Some(Ok(())), _) => Err(failure.unwrap_or(Error::Failed)),
    }
}

/// Guard that stops the reading of a job's outputs when it is dropped. The thread that reads them
/// then stops waiting. This also works while the runtime ends.
struct Closing(Arc<Outputs>);

impl Drop for Closing {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// Starts a thread that reads the job's outputs, and returns a channel for the thread's result.
fn start<T: Send + 'static>(
    job: Reading,
    read: Read<T>,
    results: mpsc::Sender<T>,
) -> Result<oneshot::Receiver<Result<(), Error>>, Error> {
    let (done, reading) = oneshot::channel();
    let thread = std::thread::Builder::new().name("results".into());
    thread
        .spawn(move || {
            // The receiver is dropped if the job's result no longer matters.
            let _ = done.send(read(job, &results));
        })
        .map_err(|error| StartError::from(EngineError::Thread { message: error.to_string() }))?;
    Ok(reading)
}

/// Outcome of a job, and of reading its outputs.
struct Followed {
    end: End,
    /// Result of the thread that reads the outputs. `None` if the job was cancelled before the
    /// thread finished.
    read: Option<Result<(), Error>>,
    /// Failure that ended the job, if one was reported.
    failure: Option<Error>,
    /// True if this process cancelled the job. The reason is that the results are not read, or that
    /// the node leaves the swarm.
    given_up: bool,
}

/// Waits until the job has ended and its outputs have been read. Does not wait for outputs that are
/// no longer wanted.
async fn follow<T>(
    swarm: &mut SwarmRef,
    mut job: Job,
    mut reading: oneshot::Receiver<Result<(), Error>>,
    results: &mpsc::Sender<T>,
    progress: &watch::Sender<Progress>,
) -> Result<Followed, Error> {
    let shared = Arc::clone(&swarm.shared);
    let (mut end, mut read, mut failure, mut given_up) = (None, None, None, false);
    while end.is_none() || (read.is_none() && !given_up) {
        tokio::select! {
            Some(notice) = job.notices.recv() => failure = failure.or(Error::of_notice(notice)),
            Ok(()) = job.progress.changed() => {
                progress.send_replace(job.progress.borrow_and_update().clone());
            }
            ended = &mut job.ended, if end.is_none() => end = Some(ended.map_err(|_| Error::Gone)?),
            done = &mut reading, if read.is_none() => {
                let done = done.unwrap_or(Err(Error::Gone));
                if done.is_err() {
                    shared.node.cancel(job.id).await;
                }
                read = Some(done);
            }
            () = results.closed(), if !given_up => {
                given_up = true;
                shared.node.cancel(job.id).await;
            }
            () = swarm.leaving(), if !given_up => {
                given_up = true;
                shared.node.cancel(job.id).await;
            }
        }
    }
    while let Ok(notice) = job.notices.try_recv() {
        failure = failure.or(Error::of_notice(notice));
    }
    progress.send_replace(job.progress.borrow().clone());
    let end = end.ok_or(Error::Gone)?;
    Ok(Followed { end, read, failure, given_up })
}
