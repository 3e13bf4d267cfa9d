//! Submits and manages the jobs that combine a run's outputs. The task that controls the run
//! submits these jobs when a combining thread requests them, and deletes them when they are
//! finished.

use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use coordinator_free::io::Notice;
use coordinator_free::message::Reason;
use essaim_jobs::{FailureNote, NodeId};
use essaim_node::{Bound, End, OutputsBound, Progress, Traffic};
use essaim_service::report::labels::place;
use essaim_service::report::{Error, format};
use essaim_service::{Continuing, Opened, Service, ServiceExt, Storage, blocking};
use tokio::sync::mpsc;

use super::{CombinePolicy, Combiner, Request};
use crate::files::not_stored;
use crate::template::JobTemplate;

/// Maximum number of jobs that combine outputs at the same time. The outputs that they combine take
/// up the disk a second time.
const MAX_OPEN: usize = 3;

/// Event from the jobs that combine outputs, such as the end of a job.
pub enum CombineEvent {
    /// Message from the node about a job that combines outputs.
    Notice(Notice),
    /// End of a job that combines outputs, with the job's index. The end is `None` if the node has
    /// stopped.
    Ended(usize, Option<Box<End>>),
    /// Request from a thread that combines outputs, for example to submit a job.
    Requested(Request),
}

/// All jobs that combine the outputs of one run.
pub struct CombineJobs {
    template: Arc<JobTemplate>,
    requests: mpsc::Receiver<Request>,
    open: Vec<Opened>,
    /// Total chunk counts of the finished jobs that combine outputs.
    finished: Progress,
    /// Total network traffic of the finished jobs that combine outputs.
    traffic: Traffic,
    /// Evidence about these jobs' results from strangers.
    pub bound: Bound,
    is_stopped: bool,
}

impl CombineJobs {
    /// Creates the combiner for a run's outputs, and the manager of its jobs. `chunks` is the
    /// number of chunks in the run, if known.
    pub fn new(
        template: Arc<JobTemplate>,
        policy: CombinePolicy,
        chunks: Option<u32>,
        home: &Path,
    ) -> (CombineJobs, Combiner) {
        let (sender, requests) = mpsc::channel(1);
        let max_bytes = template.options.limits.output_bytes;
        let combiner = Combiner::new(chunks, policy, max_bytes, home.to_owned(), sender);
        let jobs = CombineJobs {
            template,
            requests,
            open: Vec::new(),
            finished: Progress::default(),
            traffic: Traffic::default(),
            bound: Bound::default(),
            is_stopped: false,
        };
        (jobs, combiner)
    }

    /// Polls for the next event of the jobs that combine outputs.
    pub fn poll(&mut self, context: &mut Context<'_>) -> Poll<CombineEvent> {
        for (at, job) in self.open.iter_mut().enumerate() {
            if let Poll::Ready(Some(notice)) = job.notices.poll_recv(context) {
                return Poll::Ready(CombineEvent::Notice(notice));
            }
            if let Poll::Ready(end) = Pin::new(&mut job.ended).poll(context) {
                return Poll::Ready(CombineEvent::Ended(at, end.ok().map(Box::new)));
            }
        }
        if self.open.len() < MAX_OPEN
            && !self.is_stopped
            && let Poll::Ready(Some(request)) = self.requests.poll_recv(context)
        {
            return Poll::Ready(CombineEvent::Requested(request));
        }
        Poll::Pending
    }

    /// Carries out a request from a thread that combines outputs.
    ///
    /// # Errors
    /// Returns an error if the disk is full, or if the job cannot be submitted.
    pub async fn fulfil(&mut self, service: &Service, request: Request) -> Result<(), Error> {
        match request {
            Request::Draft(reply) => {
                let home = service.home();
                let draft = blocking(|| self.template.draft(&home));
                let draft = draft.map_err(|error| failed(&not_stored(home.dir(), &error)))?;
                // The level may have stopped.
                let _ = reply.try_send(draft);
            }
            Request::Run(draft, first_chunk, reply) => {
                let work = self.template.combine_submission(*draft, first_chunk);
                let job = service.open(work, Continuing::Transient).await;
                let job = job.map_err(|error| failed(&error))?;
                let _ = reply.try_send(Arc::clone(&job.outputs));
                self.open.push(job);
            }
            Request::Failed(fail) => return Err(failed(&fail)),
        }
        Ok(())
    }

    /// Deletes a finished job whose purpose was to combine outputs. Readers that have the job's
    /// outputs open can still read them.
    ///
    /// # Errors
    /// Returns an error if the job failed, or cannot be forgotten.
    pub fn finish(&mut self, home: &Storage, at: usize, end: &End) -> Result<(), Error> {
        let job = self.open.remove(at);
        self.finished.sealed += end.progress.sealed;
        self.finished.chunks += end.progress.chunks;
        self.traffic.add(&end.traffic);
        self.bound.add(&job.outputs.bound());
        home.forget(job.id).map_err(|error| failed(&error))?;
        match (end.reason, &end.trouble) {
            (Some(Reason::Failed), _) => {
                let message = "a combine job failed";
                Err(failed(&Error::new(message, "run it again with --verbose")))
            }
            (None, Some(trouble)) if !self.is_stopped => {
                Err(failed(&Error::new(trouble, "make room")))
            }
            _ => Ok(()),
        }
    }

    /// Returns the next unread message about a finished job. `at` is the index of the job.
    pub fn remaining_notice(&mut self, at: usize) -> Option<Notice> {
        self.open[at].notices.try_recv().ok()
    }

    /// Cancels all jobs that combine outputs, and prevents new ones.
    pub async fn stop(&mut self, service: &Service) {
        if std::mem::replace(&mut self.is_stopped, true) {
            return;
        }
        // A level that waits for a response is released.
        self.requests.close();
        while self.requests.try_recv().is_ok() {}
        for job in &self.open {
            service.cancel(job.id).await;
        }
    }

    /// Deletes all jobs that combine outputs. The jobs must be finished, or their node must have
    /// stopped.
    pub fn forget_all(&mut self, home: &Storage) {
        for job in self.open.drain(..) {
            if let Err(error) = home.forget(job.id) {
                tracing::warn!(%error, "a combine job stays until the home is opened again");
            }
        }
    }

    /// True if all jobs that combine outputs are finished.
    pub fn are_finished(&self) -> bool {
        self.open.is_empty()
    }

    /// Returns the unfinished jobs that combine outputs.
    pub fn open(&self) -> impl Iterator<Item = &Opened> {
        self.open.iter()
    }

    /// Returns the number of finished chunks and the total number of chunks that combine outputs.
    pub fn progress(&self) -> (u32, u32) {
        let open = self.open.iter().map(|job| {
            let progress = job.progress.borrow();
            (progress.sealed, progress.chunks)
        });
        let finished = (self.finished.sealed, self.finished.chunks);
        open.fold(finished, |(sealed, chunks), (more, of)| (sealed + more, chunks + of))
    }

    /// Returns the total network traffic of the finished jobs that combine outputs.
    pub fn traffic(&self) -> &Traffic {
        &self.traffic
    }
}

/// Returns the error to report if a peer failed to combine outputs. Also returns the error's
/// message alone. `me` is this machine's node.
pub fn failed_at(worker: NodeId, me: NodeId, note: &FailureNote) -> (Error, String) {
    let fail = Error::from(note.diagnostic()).in_context(place(worker, me));
    let fail = failed(&fail);
    let message = fail.parts().0.to_owned();
    (fail, message)
}

/// Returns the error to report if outputs could not be combined.
fn failed(reason: &Error) -> Error {
    let (message, hint) = reason.parts();
    let rest = "--reduce=here folds all outputs on this machine, and combines none";
    Error::new(format!("combining the outputs failed: {message}"), format::hint([hint, rest]))
}
