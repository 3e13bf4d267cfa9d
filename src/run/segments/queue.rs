//! Queue of jobs for the thread that writes their outputs. Each job processes one segment of the
//! input. The queue also counts the jobs whose outputs have been written.

use std::sync::mpsc as threads;

use essaim_node::Segment;
use tokio::sync::watch;

/// Sending end of the queue of jobs for the thread that writes their outputs.
pub struct SegmentSender {
    /// Channel to the thread that writes the outputs; `None` after the last job.
    sender: Option<threads::SyncSender<Segment>>,
    written: watch::Receiver<u64>,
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
    let sender = SegmentSender { sender: Some(sender), written: receiver };
    (sender, SegmentQueue { segments, taken: 0, written })
}

impl SegmentSender {
    /// Sends a job to the thread that writes its outputs.
    pub fn send(&self, segment: Segment) {
        // The queue has room for all open segments, and a writer that has stopped needs none.
        let _ = self.sender.as_ref().map(|sender| sender.try_send(segment));
    }

    /// Closes the queue, which then accepts no more jobs.
    pub fn close(&mut self) {
        self.sender = None;
    }

    /// Returns the number of jobs whose outputs have been written.
    pub fn written(&self) -> u64 {
        *self.written.borrow()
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
