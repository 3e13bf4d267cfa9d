//! Work that is lost if a peer is given up, as far as its records show it.

use std::time::Duration;

use essaim_jobs::ChunkSet;

use crate::message::Record;

/// Maximum number of the chunks per thread whose age is followed. Of more, most are only waiting.
const PER_THREAD: u64 = 2;

/// Age of the chunks that a peer runs.
#[derive(Clone, Debug)]
pub(crate) struct Stake {
    /// Time since which the peer has held chunks, and has lost or finished none.
    unchanged_since: Duration,
    /// Chunks that the peer has held since `lasting_since`. Beside short chunks, these are the long ones.
    lasting: ChunkSet,
    lasting_since: Duration,
}

impl Stake {
    pub(crate) fn new(now: Duration) -> Stake {
        Stake { unchanged_since: now, lasting: ChunkSet::new(), lasting_since: now }
    }

    /// Takes the peer's `new` record, which follows the `old` one.
    pub(crate) fn follow(&mut self, now: Duration, old: &Record, new: &Record) {
        let [before, open] = [old, new].map(|record| record.held.difference(&record.done));
        if before.is_empty() || !before.difference(&open).is_empty() {
            self.unchanged_since = now;
        }
        self.lasting = self.lasting.intersection(&open);
        if self.lasting.is_empty() {
            let are_few = open.len() <= PER_THREAD * u64::from(new.load.threads);
            self.lasting = if are_few { open } else { ChunkSet::new() };
            self.lasting_since = now;
        }
    }

    /// Returns the time for which the peer's oldest chunk has run until `then`.
    pub(crate) fn at(&self, then: Duration) -> Duration {
        then.saturating_sub(self.unchanged_since.min(self.lasting_since))
    }
}
