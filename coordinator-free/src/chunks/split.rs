//! Chooses chunks to give to other members: waiting ones from this member's queue, or copies of
//! running ones.

use std::time::Duration;

use essaim_jobs::{ChunkIndex, ChunkSet};

use super::Chunks;
use crate::intervals;

/// Running time below which a chunk that must not be copied stays at its worker, in microseconds.
const SHORT_MICROS: u32 = 100_000;

/// Maximum number of chunk ranges given to another member at once.
const GRANT_SPANS: usize = 4_096;

impl Chunks {
    /// True if the chunks are too short to be worth a pause of the worker.
    fn are_short(&self) -> bool {
        !self.are_unlike && (1..SHORT_MICROS).contains(&self.chunk_micros())
    }

    /// True if the worker has chunks that must not be copied, and that go to other members unless they have started.
    pub(crate) fn must_know_starts(&self) -> bool {
        !self.may_copy && !self.are_short() && !self.flight.is_empty()
    }

    /// Takes up to `wanted` waiting chunks from the tail of the queue, except those in `forbidden`.
    /// Also returns those of them that the worker has to give back. The chunks stay held.
    pub(crate) fn split(
        &mut self,
        wanted: u64,
        forbidden: &ChunkSet,
    ) -> (ChunkSet, Vec<ChunkIndex>) {
        let mut given = ChunkSet::new();
        if wanted == 0 {
            return (given, Vec::new());
        }
        self.refresh();
        let forbidden = &intervals::union([forbidden, &self.urgent]);
        if self.blocked > 0 {
            // First the chunks that only others can run.
            let blocked = self.queue.intersection(&self.failed);
            given = blocked.difference(forbidden).take_back(wanted);
        }
        if given.len() < wanted {
            let taken = intervals::union([forbidden, &given]);
            let mut free = self.queue.difference(&taken);
            let rest = free.take_back(wanted - given.len());
            given = intervals::union([&given, &rest]);
        }
        let mut given = intervals::last_spans(&given, GRANT_SPANS);
        self.queue = self.queue.difference(&given);
        let mut stop = Vec::new();
        let may_recall = self.may_copy || !self.are_short();
        if given.len() < wanted && self.waiting_owned > 0 && may_recall {
            for (chunk, flight) in self.flight.iter().rev() {
                if given.len() == wanted || given.spans().len() == GRANT_SPANS {
                    break;
                }
                if flight.waits() && !forbidden.contains(*chunk) {
                    given.add(*chunk);
                    stop.push(*chunk);
                }
            }
            stop.iter().for_each(|chunk| self.drop_flight(*chunk));
        }
        self.blocked_stale = true;
        (given, stop)
    }

    /// Takes up to `wanted` waiting chunks from the front of the queue, except those in
    /// `forbidden`. The chunks stay held.
    pub(crate) fn take_next(&mut self, wanted: u64, forbidden: &ChunkSet) -> ChunkSet {
        let forbidden = intervals::union([forbidden, &self.urgent]);
        let mut free = self.queue.difference(&forbidden);
        let given = intervals::first_spans(&free.take_front(wanted), GRANT_SPANS);
        self.queue = self.queue.difference(&given);
        self.blocked_stale = true;
        given
    }

    /// Chooses up to `wanted` running chunks for another member to run as well, if by the time of its start each
    /// `is_late`, and has fewer than `duplicators` copies. Chunks that have run for longest come first. An invitation
    /// that is long past counts no more. Urgent chunks are copies or checks themselves, and are not copied again.
    pub(crate) fn duplicate(
        &mut self,
        now: Duration,
        wanted: u64,
        forbidden: &ChunkSet,
        duplicators: u8,
        is_late: impl Fn(Duration) -> bool,
    ) -> ChunkSet {
        let stale =
            Duration::from_secs(5) + 4 * Duration::from_micros(u64::from(self.chunk_micros()));
        let mut running: Vec<(Duration, ChunkIndex)> = Vec::new();
        for (chunk, flight) in &mut self.flight {
            if !flight.owned {
                continue;
            }
            let Some(started) = flight.started else { continue };
            if flight.duplicated_at + stale < now {
                flight.duplicates = 0;
            }
            let slow = is_late(started);
            let invited = flight.duplicates >= duplicators;
            if slow && !invited && !forbidden.contains(*chunk) && !self.urgent.contains(*chunk) {
                running.push((started, *chunk));
            }
        }
        running.sort_unstable();
        let mut out = ChunkSet::new();
        for (_, chunk) in running.into_iter().take(usize::try_from(wanted).unwrap_or(usize::MAX)) {
            if let Some(flight) = self.flight.get_mut(&chunk) {
                flight.duplicates += 1;
                flight.duplicated_at = now;
            }
            out.add(chunk);
        }
        out
    }
}
