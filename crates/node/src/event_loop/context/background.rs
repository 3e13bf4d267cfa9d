//! Background tasks for work that would block the event loop. The result of a task comes back as a
//! [`TaskEvent`].

use std::sync::Arc;

use essaim_jobs::{AuthorId, BlobRef, ChunkIndex, JobId, Leaf, NodeId};
use essaim_store::WriteResult as Stored;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tracing::Instrument;

use crate::authoring::handover::HandoverEnd;
use crate::authoring::step::OutputFile;
use crate::failure::{Alarm, NodeFailure};
use crate::lending::safekeeping::{Promise, Saved};
use crate::running::assets::Assets;
use crate::running::prefetch::LostInput;
use crate::running::source::BlobError;
use crate::running::table::InputBudgets;
use crate::wire::VerifiedAnnouncement;

/// Maximum number of queued results of background tasks. Tasks wait while the queue is full.
const QUEUE: usize = 1_024;
/// Maximum number of outputs copied from other members at the same time.
const COPYING: usize = 8;
/// Maximum number of outputs that are copied or wait to be copied. A peer can offer any number of
/// outputs; those beyond the limit stay at their workers, and are offered again.
const QUEUED_COPIES: usize = 4_096;

/// Result of a background task.
pub enum TaskEvent {
    /// The program and data of an announced job were fetched, or the fetch failed.
    Fetched { announcement: Box<VerifiedAnnouncement>, assets: Result<Assets, BlobError> },
    /// The program and data of an announced job may still be on their way. They have `bytes` bytes
    /// in total.
    StillFetching { job: JobId, author: NodeId, payer: AuthorId, bytes: u64 },
    /// The output of a chunk could not be fetched from the worker that ran it.
    Uncollected { job: JobId, chunk: ChunkIndex, worker: NodeId, reason: String },
    /// The output of a chunk stands for a failure.
    Rejected { job: JobId, chunk: ChunkIndex, worker: NodeId, note: essaim_jobs::FailureNote },
    /// Outputs were written to this node's disk, or the write failed.
    Stored { job: JobId, stored: Stored },
    /// A stored output was compared with a later run of this node.
    Compared { job: JobId, chunk: ChunkIndex, is_equal: bool },
    /// This node has copied an output from another member of the job.
    Copied { job: JobId, chunk: ChunkIndex, leaf: Leaf },
    /// This node has finished storing blobs for an author.
    InCustody { job: JobId, kept: Vec<BlobRef>, promise: Promise },
    /// This node has counted its results for a survey.
    Tallied { job: JobId, tally: crate::wire::Tally, promise: Promise },
    /// A job of an absent author was saved on the disk, or the attempt has failed. `number`
    /// identifies the job in the worker pool.
    Saved { job: JobId, number: u32, saved: Saved },
    /// A job was handed over to peers, or the handover failed.
    HandedOver { job: JobId, outcome: Result<HandoverEnd, String> },
    /// All peers have acknowledged the author's departure, or the time limit has passed.
    Parted { job: JobId },
    /// The checkpoint of a chunk that this node gives up has been passed on.
    Interrupted { job: JobId, chunk: ChunkIndex },
    /// The checkpoints of the failed ones among some chunks have been passed on.
    Finished { number: u32, finished: crate::running::reports::Finished },
    /// The output of a step is in a file, or this node has no room for it.
    StepOutput { job: JobId, chunk: ChunkIndex, worker: NodeId, saved: std::io::Result<OutputFile> },
    /// The program and data of a job from a link's gate were fetched, or the fetch failed.
    Offered { number: u32, assets: Result<Assets, BlobError> },
    /// The input of a chunk could not be fetched.
    InputLost(LostInput),
}

impl TaskEvent {
    /// Returns the job that the task has worked for, if the event names it.
    pub fn job(&self) -> Option<JobId> {
        match self {
            TaskEvent::Fetched { announcement, .. } => Some(announcement.location().job),
            TaskEvent::StillFetching { job, .. }
            | TaskEvent::Uncollected { job, .. }
            | TaskEvent::Rejected { job, .. }
            | TaskEvent::Stored { job, .. }
            | TaskEvent::Compared { job, .. }
            | TaskEvent::Copied { job, .. }
            | TaskEvent::InCustody { job, .. }
            | TaskEvent::Tallied { job, .. }
            | TaskEvent::StepOutput { job, .. }
            | TaskEvent::Saved { job, .. }
            | TaskEvent::HandedOver { job, .. }
            | TaskEvent::Parted { job }
            | TaskEvent::Interrupted { job, .. } => Some(*job),
            TaskEvent::InputLost(_) | TaskEvent::Offered { .. } | TaskEvent::Finished { .. } => {
                None
            }
        }
    }
}

/// Background tasks of a node, with the queue of their results.
pub struct BackgroundTasks {
    alarm: Alarm,
    events: mpsc::Receiver<TaskEvent>,
    /// Channel through which threads send results to the event loop.
    pub sender: mpsc::Sender<TaskEvent>,
    lost_inputs: mpsc::Receiver<LostInput>,
    /// Channel for reporting inputs that could not be fetched.
    pub lost_sender: mpsc::Sender<LostInput>,
    /// Limits on the memory and disk space of prefetched inputs.
    pub input_budgets: InputBudgets,
    /// Semaphore that limits how many outputs are copied at the same time.
    pub copying: Arc<Semaphore>,
    queued_copies: Arc<Semaphore>,
}

impl BackgroundTasks {
    pub fn new(alarm: Alarm, input_budgets: InputBudgets) -> BackgroundTasks {
        let (sender, events) = mpsc::channel(QUEUE);
        let (lost_sender, lost_inputs) = mpsc::channel(QUEUE);
        let copying = Arc::new(Semaphore::new(COPYING));
        BackgroundTasks {
            alarm,
            events,
            sender,
            lost_inputs,
            lost_sender,
            input_budgets,
            copying,
            queued_copies: Arc::new(Semaphore::new(QUEUED_COPIES)),
        }
    }

    /// Waits for the next result of a background task.
    pub async fn next(&mut self) -> TaskEvent {
        // Both senders are in `self`, so the channels stay open.
        tokio::select! {
            Some(event) = self.events.recv() => event,
            Some(lost) = self.lost_inputs.recv() => TaskEvent::InputLost(lost),
        }
    }

    /// Returns the next result of a background task, if one is waiting.
    pub fn try_next(&mut self) -> Option<TaskEvent> {
        self.events.try_recv().ok()
    }

    /// Starts a background task in the current span. A panic in the task is a failure of the node.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let guard = self.alarm.watch(NodeFailure::Background);
        let task = task.in_current_span();
        tokio::spawn(async move {
            let _guard = guard;
            task.await;
        });
    }

    /// Starts a background task that may send a result to the event loop.
    pub fn spawn_event(&self, task: impl Future<Output = Option<TaskEvent>> + Send + 'static) {
        let sender = self.sender.clone();
        self.spawn(async move {
            if let Some(event) = task.await {
                // The event loop may have ended.
                let _ = sender.send(event).await;
            }
        });
    }

    /// Reserves a place in the queue of outputs to copy. Returns `None` if the queue is full.
    pub fn queue_copy(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.queued_copies).try_acquire_owned().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_that_offers_outputs_without_end_starts_a_bounded_number_of_copies() {
        let tasks = BackgroundTasks::new(Alarm::default(), InputBudgets::new(0));
        let queued: Vec<_> = std::iter::from_fn(|| tasks.queue_copy()).collect();
        assert_eq!(queued.len(), QUEUED_COPIES);
        drop(queued);
        assert!(tasks.queue_copy().is_some());
    }
}
