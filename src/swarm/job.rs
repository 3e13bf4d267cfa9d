//! One job of a host program, with its typed results and errors. The job is cancelled if the
//! program stops reading the results.

use std::sync::Arc;

use coordinator_free::message::Reason;
use essaim_jobs::{FailureKind, FailureNote};
use essaim_node::{NewJob, NodeSubmitExt, OutputsBound, Progress, Segment, doubt, record_fold};
use essaim_run::{self as run, EndedExt, OutputError, Reader};
use essaim_service::{ServiceExt, check_cores};
use essaim_store::DraftExt;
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
    (program, work): (Program, NewJob),
    read: Read<T>,
    results: mpsc::Sender<T>,
    progress: watch::Sender<Progress>,
) -> Result<(), Error> {
    check_cores(work.draft.demands().wrong_below, swarm.shared.service.cores())?;
    let job = swarm.shared.node.submit_new(work).await?;
    let outputs = Arc::clone(&job.outputs);
    let (id, spec, segment, mut changes) =
        (job.id, job.spec(), Segment::of(&job), job.progress.clone());
    let (to, (done, mut reading)) = (results.clone(), oneshot::channel());
    let reader: Reader = Box::new(move |_, stop| {
        let read = read(Reading { program, spec, segment, stop: stop.clone() }, &to);
        let failed = read.as_ref().err().map(|error| error.diagnostic().into());
        // The receiver is dropped if the job's result no longer matters.
        let _ = done.send(read);
        failed.map_or(Ok(()), |error| Err(OutputError::Failed(error)))
    });
    let job = swarm.shared.service.adopt(job).ok_or(Error::Gone)?;
    let (mut run, mut given_up) = (run::follow(&swarm.shared.service, job, Some(reader)), false);
    let mut ended = loop {
        tokio::select! {
            ended = run.ended() => break ended,
            Ok(()) = changes.changed() => {
                progress.send_replace(changes.borrow_and_update().clone());
                continue;
            }
            () = results.closed(), if !given_up => {}
            () = swarm.leaving(), if !given_up => {}
        }
        given_up = true;
        run.orders().abandon();
    };
    progress.send_replace(changes.borrow().clone());
    if let Some(warning) = doubt(&outputs.bound()) {
        tracing::warn!("{warning}");
    }
    drop(outputs);
    match (ended.end.reason, ended.end.trouble.clone()) {
        (None, Some(message)) => return Err(Error::Full { job: id, message }),
        (None, None) if ended.has_lost_node() => return Err(Error::Gone),
        (None, None) => return Err(Error::Elsewhere(id)),
        (Some(_), _) => swarm.shared.node.forget(id)?,
    }
    let read = reading.try_recv().unwrap_or(Err(Error::Gone));
    if let Err(Error::Reduce { message, hint }) = &read {
        let note = FailureNote::new(FailureKind::Worker, message, hint);
        record_fold(swarm.shared.node.home(), id, Some(&note));
    }
    read.and_then(|()| match ended.end.reason {
        Some(Reason::Done) => Ok(()),
        Some(Reason::Cancelled) if given_up => Err(Error::Gone),
        Some(Reason::Cancelled) => Err(Error::Cancelled),
        _ => Err(ended.take_fatal().and_then(Error::of_notice).unwrap_or(Error::Failed)),
    })
}
