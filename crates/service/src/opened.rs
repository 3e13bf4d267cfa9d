//! Job that somebody follows, at a node in this process or in another one.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use essaim_node::{CoreClaim, Job};
use tokio::sync::{oneshot, watch};

/// Job that the holder of this value follows. Nobody else can meanwhile.
#[derive(Debug)]
pub struct Opened {
    pub(super) job: Job,
    /// Changes if another command cancels the job.
    pub(super) cancelled: watch::Receiver<()>,
    /// Channel that leaves the job to the node of another process, after the time sent.
    pub(super) release: Option<oneshot::Sender<Duration>>,
    /// True if the node of another process goes on with the job.
    pub(super) is_released: bool,
    pub(super) _cores: Option<CoreClaim>,
}

impl Opened {
    pub(super) fn release(&mut self, grace: Duration) {
        self.is_released |= self.release.take().is_some_and(|to| to.send(grace).is_ok());
    }
}

impl Opened {
    /// True if another command has cancelled the job.
    pub fn is_cancelled(&self) -> bool {
        self.cancelled.has_changed().unwrap_or(false)
    }

    /// True if the node of another process goes on with the job.
    pub fn is_released(&self) -> bool {
        self.is_released
    }
}

impl Deref for Opened {
    type Target = Job;

    fn deref(&self) -> &Job {
        &self.job
    }
}

impl DerefMut for Opened {
    fn deref_mut(&mut self) -> &mut Job {
        &mut self.job
    }
}
