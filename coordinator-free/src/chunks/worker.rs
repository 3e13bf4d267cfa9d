//! Chunks handed to this node's worker, and the measured speed of the worker.

use std::time::Duration;

use essaim_jobs::{ChunkIndex, ChunkSet};

use super::Chunks;
use crate::intervals;

/// Number of finished chunks after which a running-time measurement has half its weight.
const HALF_LIFE: f64 = 64.0;

/// Mean running time of a chunk, weighted towards recent chunks.
#[derive(Clone, Debug, Default)]
pub(super) struct Pace {
    micros: f64,
    chunks: f64,
}

impl Pace {
    fn chunk_micros(&self) -> u32 {
        if self.chunks > 0.0 { ((self.micros / self.chunks) as u32).max(1) } else { 0 }
    }

    fn measure(&mut self, chunks: usize, micros: u64) {
        let keep = 0.5_f64.powf(chunks as f64 / HALF_LIFE);
        self.micros = self.micros * keep + micros as f64;
        self.chunks = self.chunks * keep + chunks as f64;
    }
}

/// A chunk that the worker has received but not finished.
#[derive(Clone, Debug)]
pub(super) struct InFlight {
    /// Time at which the worker received the chunk.
    handed: Duration,
    /// True if a thread was free for the chunk at that time.
    had_thread: bool,
    /// Time at which the chunk began to run; `None` if the chunk is still waiting.
    pub(super) started: Option<Duration>,
    /// True if this member holds the chunk; false if it only runs a copy for another member.
    pub(super) owned: bool,
    /// Number of other members asked to run copies of the chunk.
    pub(super) duplicates: u8,
    /// Time of the latest request to run a copy of the chunk.
    pub(super) duplicated_at: Duration,
}

impl InFlight {
    fn new(now: Duration, owned: bool, had_thread: bool) -> InFlight {
        InFlight {
            handed: now,
            had_thread,
            started: None,
            owned,
            duplicates: 0,
            duplicated_at: Duration::ZERO,
        }
    }

    /// True if the chunk has not started and can still be given to another member.
    pub(super) fn waits(&self) -> bool {
        self.owned && self.started.is_none()
    }
}

impl Chunks {
    /// Returns the mean running time of one chunk in microseconds; 0 while unknown.
    pub(crate) fn chunk_micros(&self) -> u32 {
        self.pace.chunk_micros()
    }

    /// Returns the time that it takes to fetch an input, as last measured.
    pub(crate) fn fetch_time(&self) -> Duration {
        self.fetch
    }

    /// Updates the mean running time with newly finished chunks.
    pub(crate) fn measure(&mut self, chunks: usize, wall_micros: u64) {
        self.pace.measure(chunks, wall_micros);
    }

    /// Takes the next chunks for the worker from the queue.
    pub(crate) fn refill(&mut self, now: Duration) -> Vec<ChunkIndex> {
        let window = self.window();
        let free = window.saturating_sub(self.flight.len() as u32);
        let urgent = self.urgent.intersection(&self.queue);
        let least = if urgent.is_empty() { (window / 4).max(1) } else { 1 };
        let waiting = if self.is_seating || self.threads == 0 { &urgent } else { &self.queue };
        if window == 0 || waiting.is_empty() || free < least {
            return Vec::new();
        }
        let chunks = if !urgent.is_empty() {
            let chunks = { urgent }.take_front(u64::from(free));
            self.queue = self.queue.difference(&chunks);
            chunks
        } else if !self.failed.is_empty() {
            let chunks = self.queue.difference(&self.failed).take_front(u64::from(free));
            self.queue = self.queue.difference(&chunks);
            chunks
        } else {
            self.queue.take_front(u64::from(free))
        };
        for chunk in chunks.iter() {
            self.flight.insert(chunk, InFlight::new(now, true, self.has_idle_thread()));
        }
        self.waiting_owned += chunks.len() as u32;
        if self.are_runs_binding {
            chunks.iter().for_each(|chunk| self.started(now, chunk));
        }
        self.blocked_stale = true;
        self.refresh();
        chunks.iter().collect()
    }

    /// Accepts copies of chunks that another member is already running (speculative execution).
    /// Returns the chunks to hand to the worker.
    pub(crate) fn run_duplicates(&mut self, now: Duration, chunks: &ChunkSet) -> Vec<ChunkIndex> {
        self.run_unheld(now, chunks, self.window())
    }

    /// Accepts copies of the first of `chunks` for the idle threads. Returns the chunks to hand to
    /// the worker. No long copy waits there, because it would delay chunks that this member gets.
    /// The `helpers` among the threads get none.
    pub(crate) fn run_copies(
        &mut self,
        now: Duration,
        chunks: &ChunkSet,
        helpers: u16,
    ) -> Vec<ChunkIndex> {
        let threads = u32::from(self.threads - helpers);
        let room = self.window_of(threads).saturating_sub(threads + self.flight.len() as u32);
        self.run_unheld(now, chunks, room)
    }

    /// Accepts a chunk whose result is accepted already, to compare the two. Returns false if the
    /// worker has the chunk.
    pub(crate) fn run_again(&mut self, now: Duration, chunk: ChunkIndex) -> bool {
        let is_new = !self.flight.contains_key(&chunk);
        let has_thread = self.has_idle_thread();
        self.flight.entry(chunk).or_insert_with(|| InFlight::new(now, false, has_thread));
        is_new
    }

    /// True if this member holds a chunk that waits to be started.
    pub(crate) fn has_own_work(&self) -> bool {
        self.queued() > self.blocked || self.has_deferred()
    }

    /// Returns the number of waiting chunks for which a thread is free. Their inputs are on the
    /// way.
    pub(crate) fn arriving(&self) -> u32 {
        u32::from(self.threads).saturating_sub(self.running).min(self.waiting_owned)
    }

    fn run_unheld(&mut self, now: Duration, chunks: &ChunkSet, most: u32) -> Vec<ChunkIndex> {
        let known = intervals::union([&self.failed, &self.held, &self.done, &self.withheld]);
        let wanted = chunks.difference(&known);
        let new = wanted.iter().filter(|chunk| !self.flight.contains_key(chunk));
        let taken: Vec<ChunkIndex> = new.take(most as usize).collect();
        for chunk in &taken {
            self.flight.insert(*chunk, InFlight::new(now, false, self.has_idle_thread()));
        }
        taken
    }

    /// Returns the estimated time at which the next thread becomes free; `None` if a thread is free
    /// now. Linear in the chunks in flight.
    pub(crate) fn free_at(&self, now: Duration) -> Option<Duration> {
        if self.running < u32::from(self.threads) {
            return None;
        }
        let micros = self.chunk_micros();
        let first = self.flight.values().filter_map(|flight| flight.started).min()?;
        Some((first + Duration::from_micros(micros.into())).max(now))
    }

    /// Returns the number of running chunks that are expected to end about `now`, give or take `margin`.
    pub(crate) fn ending(&self, now: Duration, margin: Duration) -> u32 {
        let time = Duration::from_micros(self.chunk_micros().into());
        let ends = self.flight.values().filter_map(|flight| Some(flight.started? + time));
        ends.filter(|end| !time.is_zero() && end.abs_diff(now) < margin).count() as u32
    }

    /// Returns the time since the worker received its oldest unfinished chunk.
    pub(crate) fn longest_flight(&self, now: Duration) -> Duration {
        let first = self.flight.values().map(|flight| flight.handed).min();
        first.map_or(Duration::ZERO, |first| now.saturating_sub(first))
    }

    /// Returns the time for which the oldest running chunk has run.
    pub(crate) fn longest_run(&self, now: Duration) -> Duration {
        let first = self.flight.values().filter_map(|flight| flight.started).min();
        first.map_or(Duration::ZERO, |first| now.saturating_sub(first))
    }

    /// Returns the unfinished chunks at the worker, and those whose results it withholds.
    pub(crate) fn at_worker(&self) -> impl Iterator<Item = ChunkIndex> {
        self.flight.keys().copied().chain(self.withheld.iter())
    }

    /// Records that the worker withholds the result of `chunk`, and has room for another one.
    pub(crate) fn withhold(&mut self, chunk: ChunkIndex) {
        if self.flight.contains_key(&chunk) {
            self.drop_flight(chunk);
            self.withheld.add(chunk);
        }
    }

    /// Puts the chunks whose results the worker withholds back into the queue, and returns them.
    pub(crate) fn recall_withheld(&mut self) -> Vec<ChunkIndex> {
        let chunks = self.withheld.clone();
        chunks.iter().for_each(|chunk| self.drop_flight(chunk));
        self.take_back(&chunks.intersection(&self.held));
        chunks.iter().collect()
    }

    /// Returns the number of chunks whose results the worker withholds.
    pub(crate) fn withheld(&self) -> u64 {
        self.withheld.len()
    }

    /// True if chunks wait to be handed to the worker.
    pub(crate) fn has_more_for_worker(&self) -> bool {
        self.queue.len() > u64::from(self.blocked)
    }

    /// Returns the number of unfinished chunks at the worker.
    pub(crate) fn in_flight(&self) -> usize {
        self.flight.len()
    }

    /// True if a thread of this member has no chunk to run.
    pub(crate) fn has_idle_thread(&self) -> bool {
        self.flight.len() < usize::from(self.threads)
    }

    /// Returns the chunks that the worker is running.
    pub(crate) fn running(&self) -> impl Iterator<Item = ChunkIndex> {
        self.flight.iter().filter(|(_, flight)| flight.started.is_some()).map(|(chunk, _)| *chunk)
    }

    /// True if the worker has begun a run of `chunk` that no other one may replace.
    pub(crate) fn is_bound_to(&self, chunk: ChunkIndex) -> bool {
        self.are_runs_binding && self.flight.contains_key(&chunk)
    }

    pub(crate) fn started(&mut self, now: Duration, chunk: ChunkIndex) {
        let Some(flight) = self.flight.get_mut(&chunk) else { return };
        if flight.started.is_none() {
            flight.started = Some(now);
            if flight.had_thread {
                self.fetch = now.saturating_sub(flight.handed);
            }
            self.running += 1;
            self.waiting_owned -= u32::from(flight.owned);
        }
    }

    /// Records that the worker has run `chunk`. Returns false if the chunk was run before.
    pub(crate) fn finished(&mut self, chunk: ChunkIndex, failed: bool) -> bool {
        self.drop_flight(chunk);
        if self.done.contains(chunk) {
            return false;
        }
        // The chunk may have been granted away or deferred meanwhile: it need not be run here once
        // more.
        for set in [&mut self.queue, &mut self.deferred, &mut self.urgent] {
            set.discard(chunk);
        }
        self.done.add(chunk);
        if failed {
            self.exclude(chunk);
        }
        true
    }

    /// Records that the worker no longer runs `chunk`.
    pub(crate) fn drop_flight(&mut self, chunk: ChunkIndex) {
        self.withheld.discard(chunk);
        if let Some(flight) = self.flight.remove(&chunk) {
            match flight.started {
                Some(_) => self.running -= 1,
                None => self.waiting_owned -= u32::from(flight.owned),
            }
        }
    }

    /// Returns the maximum number of unfinished chunks at the worker.
    fn window(&self) -> u32 {
        let threads = u32::from(self.threads) + u32::from(self.spare_threads);
        if self.are_runs_binding { threads } else { self.window_of(threads) }
    }

    fn window_of(&self, threads: u32) -> u32 {
        let ahead = match self.chunk_micros() {
            0 => 0,
            micros => self.window_time.as_micros() as u64 * u64::from(threads) / u64::from(micros),
        };
        let limit = self.window_chunks;
        (threads * 2 + ahead.min(u64::from(limit)) as u32).min(limit.max(threads))
    }
}
