//! Chunks that run again later, because their author's share of the disk had no space for their
//! outputs. They wait here, and not on a thread of the worker pool, which other authors need.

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
    /// Waiting chunks, each with the space that was missing, the end of the wait, and the bytes awaited.
    waiting: BTreeMap<ChunkIndex, (NoRoom, Instant, u64)>,
    /// Chunks that run again, each with the space that its output needs. This space is not given to
    /// further chunks meanwhile.
    running: BTreeMap<ChunkIndex, u64>,
}

impl Postponed {
    /// True if no chunk waits.
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Returns the least space that a waiting chunk lacks.
    pub fn shortage(&self) -> Option<NoRoom> {
        self.waiting.values().map(|(error, ..)| *error).min_by_key(|error| error.bytes)
    }

    /// Adds a chunk whose output has found no space.
    pub fn add(&mut self, chunk: ChunkIndex, error: NoRoom, now: Instant) {
        // If the space was not enough after all, the chunk's own input has taken a part. It would do so for ever.
        let awaited = self.running.remove(&chunk).map_or(error.bytes, |had| had.saturating_mul(2));
        self.waiting.insert(chunk, (error, now + TUNING.disk_patience, awaited));
    }

    /// Removes chunks that have finished, or need not run again.
    pub fn drop_chunks(&mut self, chunks: &[ChunkIndex]) {
        for chunk in chunks {
            self.waiting.remove(chunk);
            self.running.remove(chunk);
        }
    }

    /// Removes and returns the chunks whose outputs fit into `left` bytes of disk space together.
    /// Subtracts their space from `left`.
    pub fn take_fitting(&mut self, left: &mut u64) -> Vec<ChunkIndex> {
        *left = left.saturating_sub(self.running.values().sum());
        let mut fitting = Vec::new();
        self.waiting.retain(|chunk, (.., awaited)| match left.checked_sub(*awaited) {
            Some(rest) => {
                *left = rest;
                fitting.push(*chunk);
                self.running.insert(*chunk, *awaited);
                false
            }
            None => true,
        });
        fitting
    }

    /// Removes the chunks that have waited too long, and returns their failures.
    pub fn take_overdue(&mut self, now: Instant) -> Vec<(ChunkIndex, Leaf)> {
        let overdue = self.waiting.extract_if(.., |_, (_, until, _)| *until <= now);
        let failures = overdue.map(|(chunk, (error, ..))| {
            let message = format!("the worker cannot keep the chunk's input or output: {error}");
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
        let (mut postponed, began) = (Postponed::default(), Instant::now());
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
