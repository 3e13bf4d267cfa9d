//! Chunks that run again later, because their author's share of the disk had no space for their
//! files. They wait here, and not on a thread of the worker pool, which other authors need.

use std::collections::BTreeMap;

use essaim_jobs::{ChunkIndex, FailureKind, FailureNote, Leaf};
use essaim_store::NoRoom;
use tokio::time::Instant;

use crate::tuning::TUNING;

/// Advice for the owner of a machine on which an author has used up the author's share of the disk.
const HINT: &str = "wait until its results are collected, or allow more with --disk SIZE";

/// Chunks of one job that wait for disk space.
#[derive(Debug, Default)]
pub struct Postponed {
    waiting: BTreeMap<ChunkIndex, Waiting>,
    /// Chunks that run again, each with the space that its files need. This space is not given to
    /// further chunks meanwhile.
    running: BTreeMap<ChunkIndex, u64>,
}

#[derive(Debug)]
struct Waiting {
    /// Space that the chunk's files need together, and the space that they would have had.
    shortage: NoRoom,
    until: Instant,
}

impl Postponed {
    /// True if no chunk waits.
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Returns the least space that a waiting chunk needs.
    pub fn shortage(&self) -> Option<NoRoom> {
        self.waiting.values().map(|waiting| waiting.shortage).min_by_key(|shortage| shortage.bytes)
    }

    /// Adds a chunk whose files have found no space. `shortage` counts its inputs, too.
    pub fn add(&mut self, chunk: ChunkIndex, shortage: NoRoom, now: Instant) {
        tracing::debug!(parent: &crate::spans::chunk(None, chunk), "a chunk waits for disk space: {shortage}");
        self.running.remove(&chunk);
        self.waiting.insert(chunk, Waiting { shortage, until: now + TUNING.disk_patience });
    }

    /// Removes chunks that have finished, or need not run again.
    pub fn drop_chunks(&mut self, chunks: &[ChunkIndex]) {
        for chunk in chunks {
            self.waiting.remove(chunk);
            self.running.remove(chunk);
        }
    }

    /// Removes and returns the chunks whose files fit into `left` bytes of disk space together.
    /// Subtracts their space from `left`.
    pub fn take_fitting(&mut self, left: &mut u64) -> Vec<ChunkIndex> {
        *left = left.saturating_sub(self.running.values().sum());
        let mut fitting = Vec::new();
        self.waiting.retain(|chunk, waiting| match left.checked_sub(waiting.shortage.bytes) {
            Some(rest) => {
                *left = rest;
                fitting.push(*chunk);
                self.running.insert(*chunk, waiting.shortage.bytes);
                false
            }
            None => true,
        });
        fitting
    }

    /// Removes the chunks that have waited too long, and returns their failures.
    pub fn take_overdue(&mut self, now: Instant) -> Vec<(ChunkIndex, Leaf)> {
        let overdue = self.waiting.extract_if(.., |_, waiting| waiting.until <= now);
        let failures = overdue.map(|(chunk, Waiting { shortage, .. })| {
            let message =
                format!("the machine cannot keep the chunk's input or output: {shortage}");
            (chunk, Leaf::Failed(FailureNote::new(FailureKind::DiskFull, message, HINT)))
        });
        failures.collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_chunk_runs_again_once_its_output_fits_and_fails_if_that_takes_too_long() {
        let [one, two, three, four] = [1, 2, 3, 4].map(ChunkIndex);
        let mut postponed = Postponed::default();
        let began = Instant::now();
        for chunk in [one, two, three, four] {
            postponed.add(chunk, NoRoom { bytes: 100, left: 0 }, began);
        }
        assert!(postponed.take_fitting(&mut 99).is_empty());
        let mut left = 250;
        assert_eq!(postponed.take_fitting(&mut left), [one, two]);
        assert_eq!(left, 50);
        // The space of these chunks is in use until they have finished.
        assert!(postponed.take_fitting(&mut 250).is_empty());
        postponed.drop_chunks(&[one, two]);
        postponed.drop_chunks(&[three]);
        assert!(
            postponed
                .take_overdue(began + TUNING.disk_patience - Duration::from_millis(1))
                .is_empty()
        );
        let failed = postponed.take_overdue(began + TUNING.disk_patience);
        assert!(matches!(
            &failed[..],
            [(chunk, Leaf::Failed(note))] if *chunk == four && note.kind == FailureKind::DiskFull
        ));
        assert!(postponed.is_empty());
    }
}
