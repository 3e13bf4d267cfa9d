//! Chunks held by this member, grouped by state: waiting, running, being handed over, or finished.
//!
//! Plain bookkeeping; `work_stealing` decides which member gets chunks.

mod pending_grants;
mod split;
mod worker;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use essaim_jobs::{ChunkIndex, ChunkSet, NodeId};

pub(crate) use pending_grants::{Grant, PendingGrants};

use crate::config::Config;
use crate::intervals;
use crate::message::Load;
use worker::{InFlight, Pace};

/// Chunks held or run by this member, grouped by state.
#[derive(Clone, Debug)]
pub(crate) struct Chunks {
    threads: u16,
    /// Number of further threads, which only run urgent chunks. Other members do not hear of them.
    pub(crate) spare_threads: u16,
    /// All chunks assigned to this member whose outputs are not final yet. They are waiting,
    /// granted, at the worker, or run.
    held: ChunkSet,
    /// Chunks waiting to be run by this member or given to another one. This member runs them from
    /// the front, and gives them away from the tail.
    queue: ChunkSet,
    /// Chunks that this member runs only when its queue is empty.
    deferred: ChunkSet,
    /// High-priority chunks, which this member runs first and never gives away.
    urgent: ChunkSet,
    grants: PendingGrants,
    /// Unfinished chunks that were handed to the worker.
    flight: BTreeMap<ChunkIndex, InFlight>,
    /// Chunks that a helper of this node has run, and whose results the node does not believe yet.
    /// They may be in the queue or at the worker again.
    withheld: ChunkSet,
    /// Chunks already run by this member whose outputs are not final yet. Some of them were run for
    /// another holder.
    done: ChunkSet,
    /// Chunks that this member must leave to others after a failed run.
    failed: ChunkSet,
    /// Chunks recently taken over from other members. Each entry has the time until which old
    /// records of their former holders are ignored.
    fresh: VecDeque<(Duration, ChunkSet)>,
    /// Chunks handed back by this member on leaving the job; `None` if the member stays.
    handed_back: Option<ChunkSet>,
    running: u32,
    waiting_owned: u32,
    blocked: u32,
    /// True if the number of queued chunks that only other members can run is out of date.
    blocked_stale: bool,
    pace: Pace,
    /// Time for which a free thread has last waited for an input.
    fetch: Duration,
    /// Amount of work sent to the worker in advance, measured as running time.
    window_time: Duration,
    /// True if two members may run the same chunk at the same time.
    may_copy: bool,
    /// True if a chunk counts as started once the worker has it, because that may begin it at any moment.
    pub(crate) are_runs_binding: bool,
    /// True if this member runs only urgent chunks. The others in its queue wait for a seat, which may be its own.
    is_seating: bool,
    /// True if the chunks are steps, whose mean time says nothing about the next one.
    are_unlike: bool,
    window_chunks: u32,
}

impl Chunks {
    pub(crate) fn new(config: &Config) -> Chunks {
        Chunks {
            threads: config.threads,
            spare_threads: 0,
            held: ChunkSet::new(),
            queue: ChunkSet::new(),
            deferred: ChunkSet::new(),
            urgent: ChunkSet::new(),
            grants: PendingGrants::default(),
            flight: BTreeMap::new(),
            withheld: ChunkSet::new(),
            done: ChunkSet::new(),
            failed: ChunkSet::new(),
            fresh: VecDeque::new(),
            handed_back: None,
            running: 0,
            waiting_owned: 0,
            blocked: 0,
            blocked_stale: false,
            pace: Pace::default(),
            fetch: Duration::ZERO,
            window_time: config.tuning.window_time,
            may_copy: config.tuning.has_copies(),
            are_runs_binding: config.tuning.are_runs_binding,
            is_seating: config.has_unchecked_steps() && config.author_key.is_some(),
            are_unlike: config.is_open(),
            window_chunks: config.tuning.window_chunks,
        }
    }

    pub(crate) fn held(&self) -> &ChunkSet {
        &self.held
    }

    pub(crate) fn done(&self) -> &ChunkSet {
        &self.done
    }

    pub(crate) fn failed(&self) -> &ChunkSet {
        &self.failed
    }

    pub(crate) fn grants(&self) -> &PendingGrants {
        &self.grants
    }

    pub(crate) fn threads(&self) -> u16 {
        self.threads
    }

    pub(crate) fn set_threads(&mut self, threads: u16) {
        self.threads = threads;
        // No other member runs a chunk that has been dropped.
        if threads == 0 && !self.are_runs_binding {
            self.urgent = ChunkSet::new();
        }
    }

    /// Returns the current load of this member.
    pub(crate) fn load(&self) -> Load {
        Load {
            threads: self.threads,
            chunk_micros: self.chunk_micros(),
            queued: self.queued(),
            running: self.running,
            // Counted a while ago, so more may be blocked than are queued now.
            blocked: self.blocked.min(self.queued()),
        }
    }

    /// Returns the number of chunks waiting to be run by this member or given to another one.
    pub(crate) fn queued(&self) -> u32 {
        self.queue.len() as u32 + self.waiting_owned
    }

    /// Returns the number of waiting chunks that this member can run itself.
    pub(crate) fn startable(&self) -> u32 {
        let waiting = self.flight.len() as u32 - self.running;
        (self.queue.len() as u32).saturating_sub(self.blocked) + waiting
    }

    /// Returns the estimated time until this member runs out of chunks; `Duration::MAX` if unknown.
    pub(crate) fn own_time(&self) -> Duration {
        match (self.startable(), self.chunk_micros()) {
            (0, _) => Duration::ZERO,
            (_, 0) => Duration::MAX,
            (chunks, micros) => {
                let micros = u64::from(chunks) * u64::from(micros);
                Duration::from_micros(micros / u64::from(self.threads.max(1)))
            }
        }
    }

    /// Assigns `chunks` to this member. Chunks that are held, at the worker or run already stay as
    /// they are. Returns the chunks that were not held before.
    pub(crate) fn adopt(&mut self, chunks: &ChunkSet, deferred: bool) -> ChunkSet {
        let new = chunks.difference(&self.held);
        self.held = intervals::union([&self.held, &new]);
        let mut idle = new.difference(&self.done);
        for (chunk, flight) in self.flight.iter_mut().filter(|(_, flight)| !flight.owned) {
            if new.contains(*chunk) {
                idle.discard(*chunk);
                flight.owned = true;
                self.waiting_owned += u32::from(flight.started.is_none());
            }
        }
        let place = if deferred { &mut self.deferred } else { &mut self.queue };
        *place = intervals::union([&*place, &idle]);
        self.blocked_stale = true;
        new
    }

    /// Takes over `chunks` from another member. Returns true if any of them is new to this member.
    /// Until `fresh_until`, records that still show another holder are ignored.
    pub(crate) fn take_over(
        &mut self,
        fresh_until: Duration,
        chunks: &ChunkSet,
        deferred: bool,
    ) -> bool {
        let new = self.adopt(chunks, deferred);
        let any = !new.is_empty();
        if any {
            self.fresh.push_back((fresh_until, new));
        }
        any
    }

    /// Returns the chunks recently taken over by this member.
    pub(crate) fn fresh(&self, now: Duration) -> ChunkSet {
        let fresh = self.fresh.iter().filter(|(until, _)| *until > now);
        intervals::union(fresh.map(|(_, chunks)| chunks))
    }

    pub(crate) fn mark_fresh(&mut self, until: Duration, chunk: ChunkIndex) {
        self.fresh.push_back((until, ChunkSet::of(chunk)));
    }

    pub(crate) fn expire_fresh(&mut self, now: Duration) {
        while self.fresh.front().is_some_and(|(until, _)| *until <= now) {
            self.fresh.pop_front();
        }
    }

    /// Schedules a chunk to run before all other chunks, even if this member has already run it.
    pub(crate) fn run_first(&mut self, chunk: ChunkIndex) {
        self.grants.withdraw(&ChunkSet::of(chunk));
        self.reopen(chunk);
        self.urgent.add(chunk);
    }

    /// True if this member can accept another high-priority chunk. Others must not decide what this
    /// node does.
    pub(crate) fn has_room_for_urgent(&self) -> bool {
        self.urgent.len() < 4 * u64::from(self.threads.max(1))
    }

    /// True if the chunk has priority over this member's other chunks. The chunk may be running
    /// already.
    pub(crate) fn is_urgent(&self, chunk: ChunkIndex) -> bool {
        self.urgent.contains(chunk)
    }

    /// Returns the chunks that are urgent, or at the worker.
    pub(crate) fn taken_up(&self) -> ChunkSet {
        intervals::union([&self.urgent, &self.flight.keys().copied().collect()])
    }

    /// Returns the waiting chunks that this member may give to another one.
    pub(crate) fn unassigned(&self) -> ChunkSet {
        self.unstarted().difference(&self.urgent)
    }

    /// Puts a chunk back into the queue, so that this member or another one runs it again.
    pub(crate) fn reopen(&mut self, chunk: ChunkIndex) {
        self.grants.withdraw(&ChunkSet::of(chunk));
        self.done.discard(chunk);
        self.urgent.discard(chunk);
        let busy = self.flight.contains_key(&chunk) || self.deferred.contains(chunk);
        if !self.held.contains(chunk) {
            self.adopt(&ChunkSet::of(chunk), false);
        } else if !busy {
            self.queue.add(chunk);
        }
        self.blocked_stale = true;
    }

    /// Takes chunks back from other members, and returns them to the queue. Linear in the number of
    /// intervals. Pending grants of them end: a late acknowledgement must not remove them again.
    pub(crate) fn take_back(&mut self, chunks: &ChunkSet) {
        self.grants.withdraw(chunks);
        let flight: ChunkSet = self.flight.keys().copied().collect();
        let busy = intervals::union([&flight, &self.deferred]);
        self.done = self.done.difference(chunks);
        // Copies at the worker become this member's own chunks.
        self.adopt(chunks, false);
        self.queue = intervals::union([&self.queue, &chunks.difference(&busy)]);
    }

    pub(crate) fn has_deferred(&self) -> bool {
        !self.deferred.is_empty()
    }

    /// Moves the deferred chunks to the queue of waiting chunks.
    pub(crate) fn queue_deferred(&mut self) {
        let deferred = std::mem::take(&mut self.deferred);
        self.queue = intervals::union([&self.queue, &deferred]);
        self.blocked_stale = true;
    }

    /// Prevents this member from running a chunk again after a failure or a refused result.
    pub(crate) fn exclude(&mut self, chunk: ChunkIndex) {
        self.failed.add(chunk);
        self.blocked_stale = true;
    }

    /// Allows this member to try its failed chunks again. Those whose failure the author has not
    /// received yet are excepted.
    pub(crate) fn forgive_failures(&mut self) {
        self.forgive(&self.failed.clone());
    }

    /// Does the same as [`Chunks::forgive_failures`], for the failed chunks among `chunks`.
    pub(crate) fn forgive(&mut self, chunks: &ChunkSet) {
        self.failed = self.failed.difference(&chunks.difference(&self.done));
        self.blocked_stale = true;
    }

    /// Recounts the queued chunks that only other members can run, if the count is out of date.
    /// Linear in the number of intervals.
    pub(crate) fn refresh(&mut self) {
        if std::mem::take(&mut self.blocked_stale) {
            self.blocked = self.queue.intersection(&self.failed).len() as u32;
        }
    }

    /// Drops chunks whose outputs are final. Returns the chunks that the worker has to stop.
    pub(crate) fn drop_sealed(&mut self, chunks: &ChunkSet) -> Vec<ChunkIndex> {
        for set in [
            &mut self.held,
            &mut self.queue,
            &mut self.deferred,
            &mut self.urgent,
            &mut self.done,
            &mut self.failed,
        ] {
            intervals::subtract(set, chunks);
        }
        self.grants.withdraw(chunks);
        let mut stop = Vec::new();
        for range in chunks.ranges() {
            stop.extend(self.flight.range(range).map(|(chunk, _)| *chunk));
        }
        stop.iter().for_each(|chunk| self.drop_flight(*chunk));
        if !self.withheld.is_empty() {
            stop.extend(self.withheld.intersection(chunks).iter());
            intervals::subtract(&mut self.withheld, chunks);
        }
        self.blocked_stale = true;
        stop
    }

    /// Drops and returns the finished chunks whose results were refused by the author. They do not
    /// count as run any more, because they may come back.
    pub(crate) fn drop_refused(&mut self, chunks: &ChunkSet) -> ChunkSet {
        let refused = chunks.intersection(&self.done);
        self.held = self.held.difference(&refused);
        self.done = self.done.difference(&refused);
        refused
    }

    /// Grants chunks to another member. They leave this member when the grant is acknowledged.
    pub(crate) fn grant(&mut self, to: NodeId, grant: Grant) {
        self.grants.insert(to, grant);
    }

    /// Gives up granted chunks after their receiver has acknowledged them. Returns false if no
    /// grant is pending.
    pub(crate) fn grant_taken(&mut self, by: &NodeId) -> bool {
        let Some(grant) = self.grants.remove(by) else { return false };
        self.release(&grant.chunks);
        true
    }

    /// Gives up chunks that were taken out of the queue for another member.
    pub(crate) fn release(&mut self, chunks: &ChunkSet) {
        self.held = self.held.difference(chunks);
    }

    /// Puts the chunks of an unacknowledged grant back into the queue, and returns them.
    pub(crate) fn grant_failed(&mut self, to: &NodeId) -> Option<ChunkSet> {
        let grant = self.grants.remove(to)?;
        self.requeue(&grant.chunks);
        Some(grant.chunks)
    }

    fn requeue(&mut self, chunks: &ChunkSet) {
        let back = chunks.intersection(&self.held).difference(&self.done);
        self.queue = intervals::union([&self.queue, &back]);
        self.blocked_stale = true;
    }

    /// Gives up all unstarted chunks in `chunks`. Returns them, and the chunks that the worker has
    /// to stop.
    pub(crate) fn give_up(&mut self, chunks: &ChunkSet) -> (ChunkSet, Vec<ChunkIndex>) {
        let mut gone = intervals::union([&self.queue, &self.deferred]).intersection(chunks);
        let mut stop = Vec::new();
        for range in chunks.ranges() {
            let waiting = self.flight.range(range).filter(|(_, flight)| flight.started.is_none());
            stop.extend(waiting.map(|(chunk, _)| *chunk));
        }
        for chunk in &stop {
            gone.add(*chunk);
            self.drop_flight(*chunk);
        }
        for set in [&mut self.held, &mut self.queue, &mut self.deferred, &mut self.urgent] {
            *set = set.difference(&gone);
        }
        self.blocked_stale = true;
        (gone, stop)
    }

    /// Returns the chunks held by this member but not started yet.
    pub(crate) fn unstarted(&self) -> ChunkSet {
        let waiting = self.flight.iter().filter(|(_, flight)| flight.waits());
        let waiting = waiting.map(|(chunk, _)| *chunk).collect();
        intervals::union([&self.queue, &self.deferred, &waiting])
    }

    /// Records that this member is leaving the job.
    pub(crate) fn leave(&mut self) {
        self.handed_back.get_or_insert_default();
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.handed_back.is_some()
    }

    /// Returns the chunks that this member has handed back on leaving, or `None` if it stays.
    pub(crate) fn handed_back(&self) -> Option<&ChunkSet> {
        self.handed_back.as_ref()
    }

    /// Hands back all chunks that this member has not started. Returns the chunks that the worker
    /// has to stop.
    pub(crate) fn hand_back(&mut self) -> Vec<ChunkIndex> {
        let (gone, stop) = self.give_up(&self.unstarted());
        if let Some(handed_back) = &mut self.handed_back {
            handed_back.union(&gone);
        }
        stop
    }

    /// True if this member is leaving and has no running or granted chunks left.
    pub(crate) fn has_left(&self) -> bool {
        let is_idle = self.flight.is_empty() && self.withheld.is_empty();
        self.is_leaving() && is_idle && self.grants.len() == 0
    }

    /// Checks that the chunk sets and counters are consistent.
    pub(crate) fn check(&self) {
        let waiting = self.flight.values().filter(|flight| flight.waits()).count();
        let running = self.running().count();
        assert_eq!(
            (waiting, running),
            (self.waiting_owned as usize, self.running as usize),
            "flight counts"
        );
        let owned = self.flight.iter().filter(|(_, f)| f.owned).map(|(chunk, _)| *chunk).collect();
        let granted = self.grants.chunks();
        let kept = intervals::union([&self.queue, &self.deferred, &granted, &owned]);
        let lost = self.held.difference(&intervals::union([&kept, &self.done, &self.withheld]));
        assert!(lost.is_empty(), "held and nowhere: {lost:?}");
        let strange = kept.difference(&self.held);
        assert!(strange.is_empty(), "kept and not held: {strange:?}");
        assert!(!intervals::meet(&self.queue, &granted), "granted and in the queue");
    }
}
