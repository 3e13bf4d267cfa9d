//! Chunks that this member has taken over from one peer.

use std::time::Duration;

use essaim_jobs::ChunkSet;

/// Chunks taken over from one dead or stalled peer. They may be anywhere by now.
#[derive(Clone, Debug, Default)]
pub(crate) struct Inherited {
    chunks: ChunkSet,
    at: Duration,
}

impl Inherited {
    pub(crate) fn clear(&mut self) {
        self.chunks = ChunkSet::new();
    }

    pub(crate) fn add(&mut self, now: Duration, chunks: &ChunkSet) {
        self.chunks.union(chunks);
        self.at = now;
    }

    /// Adds `chunks` unless all of them are known already.
    pub(crate) fn add_new(&mut self, now: Duration, chunks: &ChunkSet) {
        if !chunks.difference(&self.chunks).is_empty() {
            self.add(now, chunks);
        }
    }

    /// Returns the chunks taken over from the peer if that was less than `age` ago.
    pub(crate) fn within(&self, now: Duration, age: Duration) -> Option<&ChunkSet> {
        (now < self.at + age).then_some(&self.chunks)
    }
}
