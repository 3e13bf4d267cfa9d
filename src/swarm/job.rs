//! One job of a host program, with its typed results and errors. The job is cancelled if the
//! program stops reading the results.

use coordinator_free::message::Reason;
use essaim_jobs::{FailureKind, FailureNote};
use essaim_node::{NewJob, Progress, doubt, record_fold};
use essaim_run::JobEnd;
use essaim_service::check_cores;
use essaim_service::report::Error as RunError;
use essaim_store::SavedJob;
use essaim_worker::{ProgramSpec, StopFlag};
use tokio::sync::{mpsc, oneshot, watch};

use super::read::{Read, Reading};
use super::{Error, Program, SwarmRef};

/// Submits `work` as a job, and waits until the job has ended. `read` converts the outputs and
/// sends them to `results`; the job's progress is sent to `progress`. The job is cancelled if the
/// receiver of `results` is dropped, or if the node leaves the swarm.
///
/// # Errors
/// Returns an error if not all results have been sent.
pub async fn run<T: Send + 'static>(
    mut swarm: SwarmRef,
    program: Program,
    work: NewJob,
    read: Read<T>,
    results: mpsc::Sender<T>,
    progress: watch::Sender<Progress>,
) -> Result<(), Error> {
    let lane = swarm.shared.lane.clone();
    let mut spec = ProgramSpec::default();
    check_cores(work.draft.wrong_below(), lane.service.cores())?;
    let open = async {
        let job = swarm.shared.node.submit_or_attach(work, None::<fn(&SavedJob) -> bool>).await?;
        spec = job.spec();
        lane.service.adopt(job).ok_or(Error::Gone)
    };
    let (job, ending) = lane.add(false, open).await?.ok_or(Error::Gone)?;
    let id = job.id;
    let mut changes = job.progress.clone();
    let stop = StopFlag::default();
    let outputs = Reading { program, spec, segment: job.segment.clone(), stop: stop.clone() };
    let to = results.clone();
    let (done, reading) = oneshot::channel();
    // The receiver is dropped if the job's result no longer matters.
    let reader = move || drop(done.send(read(outputs, &to)));
    let thread = std::thread::Builder::new().name("results".into()).spawn(reader);
    let read = async {
        thread.map_err(RunError::no_thread)?;
        reading.await.unwrap_or(Err(Error::Gone))
    };
    // The channel closes when the job ends.
    let report = async {
        while changes.changed().await.is_ok() {
            progress.send_replace(changes.borrow_and_update().clone());
        }
        Ok(())
    };
    let read = tokio::select! {
        biased;
        read = async { tokio::try_join!(read, report) } => read.map(drop),
        () = results.closed() => Err(Error::Gone),
        () = swarm.leaving() => Err(Error::Gone),
    };
    if read.is_err() {
        stop.stop();
        lane.service.cancel(id).await;
    }
    let JobEnd { end, fatal, bounds } = ending.await.map_err(|_| Error::Gone)?;
    progress.send_replace(end.progress);
    if let Some(warning) = doubt(&bounds.0) {
        tracing::warn!("{warning}");
    }
    let Some(reason) = end.reason else {
        return Err(end
            .trouble
            .map_or(Error::Elsewhere(id), |message| Error::Full { job: id, message }));
    };
    lane.release(job).await.await.map_err(|_| Error::Gone)??;
    if let Err(Error::Reduce { message, hint }) = &read {
        let note = FailureNote::new(FailureKind::Worker, message, hint);
        record_fold(swarm.shared.node.home(), id, Some(&note));
    }
    read.and_then(|()| match reason {
        Reason::Done => Ok(()),
        Reason::Cancelled => Err(Error::Cancelled),
        Reason::Failed => Err(fatal.and_then(Error::of_notice).unwrap_or(Error::Failed)),
    })
}
