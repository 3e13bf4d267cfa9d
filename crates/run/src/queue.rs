//! Queue of jobs for the thread that writes their outputs. Each job processes one segment of the
//! input. The queue also counts the jobs whose outputs have been written.

use std::collections::VecDeque;
use std::sync::mpsc as threads;

use essaim_jobs::JobId;
use essaim_node::Segment;
use tokio::sync::watch;

/// Sending end of the queue of jobs for the thread that writes their outputs.
pub struct SegmentSender {
    /// Channel to the thread that writes the outputs; `None` after the last job.
    sender: Option<threads::SyncSender<Segment>>,
    written: watch::Receiver<u64>,
    /// Jobs that were sent and are not known to be written.
    sent: VecDeque<JobId>,
    /// Number of the jobs before those in `sent`.
    removed: u64,
}

/// Receiving end of the queue of jobs for the thread that writes their outputs.
#[derive(Debug)]
pub struct SegmentQueue {
    segments: threads::Receiver<Segment>,
    taken: u64,
    written: watch::Sender<u64>,
}

/// Creates a queue with room for `capacity` jobs.
pub fn channel(capacity: usize) -> (SegmentSender, SegmentQueue) {
    let (sender, segments) = threads::sync_channel(capacity);
    let (written, receiver) = watch::channel(0);
    let sender = SegmentSender {
        sender: Some(sender),
        written: receiver,
        sent: VecDeque::new(),
        removed: 0,
    };
    (sender, SegmentQueue { segments, taken: 0, written })
}

impl SegmentSender {
    /// Sends a job to the thread that writes its outputs.
    pub fn send(&mut self, job: JobId, segment: Segment) {
        self.sent.push_back(job);
        // The queue has room for all open segments, and a writer that has stopped needs none.
        let _ = self.sender.as_ref().map(|sender| sender.try_send(segment));
    }

    /// Closes the queue, which then accepts no more jobs.
    pub fn close(&mut self) {
        self.sender = None;
    }

    /// Returns the next job whose outputs have been written.
    pub fn next_written(&mut self) -> Option<JobId> {
        let job = self.sent.pop_front_if(|_| self.removed < *self.written.borrow())?;
        self.removed += 1;
        Some(job)
    }
}

impl Iterator for SegmentQueue {
    type Item = Segment;

    /// Returns the next job with outputs to write. The outputs of all earlier jobs must have been
    /// written.
    fn next(&mut self) -> Option<Segment> {
        self.written.send_replace(self.taken);
        let segment = self.segments.recv().ok()?;
        self.taken += 1;
        Some(segment)
    }
}
