//! Balancing by the author's node while it hands out chunks whose results are not checked.
//!
//! Members take no chunks from one another then. So once its queue is empty, the author's node requests waiting chunks
//! back from busy members, for those that are idle. If none are waiting, idle members run copies of late ones.

use std::cmp::Reverse;
use std::time::Duration;

use essaim_jobs::{ChunkSet, NodeId};

use super::Member;
use crate::message::Load;
use crate::takeover;
use crate::work_stealing;

/// Minimum interval between searches for work for idle members.
const GAP: Duration = Duration::from_millis(20);
/// Number of idle members that find no late chunk, after which slower ones would find none either.
const MISSES: usize = 3;

/// Timer of the searches for work for idle members.
#[derive(Debug, Default)]
pub(super) struct Balancing {
    earliest: Duration,
    /// True if something has happened since the latest search.
    is_pending: bool,
}

impl Balancing {
    pub(super) fn deadline(&self) -> Option<Duration> {
        self.is_pending.then_some(self.earliest)
    }
}

impl Member {
    /// True if this is the author's member, and it moves chunks between the others.
    pub(super) fn is_balancing(&self) -> bool {
        let config = &self.ctx.config;
        self.ctx.is_author() && self.ctx.is_supervised() && !config.are_results_checked()
    }

    /// Finds work for this node's idle threads and for idle members.
    pub(super) fn balance(&mut self) {
        let has_idle = !self.waiting.is_empty() || self.chunks.has_idle_thread();
        let is_needed = self.is_balancing() && has_idle && !self.ctx.peers.is_empty();
        self.balancing.is_pending = is_needed && self.ctx.now < self.balancing.earliest;
        if !is_needed || self.balancing.is_pending {
            return;
        }
        self.balancing.earliest = self.ctx.now + GAP;
        // The free threads of an open job have got all chunks that they can run.
        if self.chunks.queued() == 0 || self.ctx.config.is_open() {
            self.take_from_members();
        }
        if self.chunks.queued() > 0 && (self.upload_room() > 0 || self.has_holders()) {
            // The reason for a refusal may be gone.
            self.serve(|_| true);
        }
    }

    /// Requests waiting chunks back for the idle members, or gives them copies of late ones.
    fn take_from_members(&mut self) {
        let mut idle = self.idle_members();
        // Each open request is for one of them.
        let is_asked = |node: &&NodeId| self.stealing.is_recalling(&self.ctx, node);
        let served = self.ctx.peers.keys().filter(is_asked).count();
        idle.drain(..served.min(idle.len()));
        let mut misses = 0;
        for (node, load) in idle {
            let is_here = node == self.ctx.config.me;
            if let Some(victim) = self.busiest_member(is_here) {
                self.stealing.recall(&mut self.ctx, victim, load, is_here);
            } else if !is_here && !self.copy_for(node, &load) {
                misses += 1;
            }
            if misses == MISSES {
                return;
            }
        }
    }

    /// Returns the members that wait for work and have an idle thread: this one, and then the fastest first.
    fn idle_members(&self) -> Vec<(NodeId, Load)> {
        let waiting = self.waiting.keys().filter(|node| self.ctx.holds(node));
        let mut idle: Vec<(NodeId, Load)> = waiting
            .map(|node| (*node, self.seated_load(node)))
            .filter(|(_, load)| load.running < u32::from(load.threads))
            .collect();
        idle.sort_by_key(|(_, load)| (load.chunk_micros == 0, load.chunk_micros));
        let me = self.ctx.config.me;
        if self.chunks.in_flight() < self.threads_left(&me, self.chunks.threads()).into() {
            idle.insert(0, (me, self.chunks.load()));
        }
        idle
    }

    /// Returns the load of a member by its leases, on the threads that other jobs leave.
    fn seated_load(&self, node: &NodeId) -> Load {
        let load = self.leased_load(node);
        let threads = self.threads_left(node, load.threads);
        let running = load.running.min(threads.into());
        Load { threads, running, queued: load.queued + load.running - running, ..load }
    }

    /// Returns the member with the most chunks that it has not begun, among those that may be asked now. Only this node
    /// (`is_for_here`) takes a chunk whose input is arriving for a free thread, because it has all inputs.
    fn busiest_member(&self, is_for_here: bool) -> Option<NodeId> {
        let verification = &self.author.as_ref()?.verification;
        // A step that was sent to a free thread stays there.
        let is_for_here = is_for_here && !self.ctx.config.is_open();
        let may_ask = self.ctx.peers.iter().filter(|(node, peer)| {
            peer.holds()
                && peer.requests.skip_until <= self.ctx.now
                && self.chunks.grants().get(node).is_none()
                && !verification.is_retrying(node)
        });
        let waiting = may_ask.map(|(node, peer)| {
            let Load { queued, running, .. } = self.seated_load(node);
            let arriving = if is_for_here { running.saturating_sub(peer.load.running) } else { 0 };
            // A member that ignores heartbeats keeps the chunks that it has taken in the author's absence.
            let may_have_more = running == 0 && !self.ctx.config.is_open();
            let unleased = if may_have_more { peer.queued(self.ctx.now) } else { 0 };
            (queued + arriving + unleased, Reverse(*node))
        });
        waiting.filter(|(chunks, _)| *chunks > 0).max().map(|(_, Reverse(node))| node)
    }

    /// Has an idle member run copies of late chunks. Returns false if there are none.
    fn copy_for(&mut self, node: NodeId, load: &Load) -> bool {
        let chunks = self.take_copies(node, load);
        if chunks.is_empty() {
            return false;
        }
        self.ctx.decisions.of_chunks(
            Some(node),
            &chunks,
            "chunks also run at the peer: it is idle, and they are late",
        );
        self.orders.entry(node).or_default().run.union(&chunks);
        true
    }

    /// Compares the latest record of a member with its leases. The member may still hold chunks that were taken back
    /// when it seemed dead. If it has stopped running chunks, it is asked for them.
    pub(super) fn follow_record(&mut self, node: NodeId) {
        if !self.is_balancing() {
            return;
        }
        let Some(record) = self.ctx.record_of(&node) else { return };
        let is_paused = record.load.threads == 0 && record.load.queued > 0;
        let open = takeover::valid_leases(&self.ctx, &node, record).difference(&record.done);
        // The record may be older than the return of these chunks.
        let open = open.difference(&self.chunks.fresh(self.ctx.now));
        let open = open.difference(self.ctx.ledger.sealed());
        let open = open.difference(&self.end_doubles(node, &open));
        let Some(author) = &mut self.author else { return };
        let kept = author.verification.ended_leases(&node, &open);
        if !kept.is_empty() {
            author.verification.lease(self.ctx.now, node, &kept);
            self.yield_chunks(&kept);
        }
        if is_paused && !self.stealing.is_recalling(&self.ctx, &node) {
            let load = Load { threads: 1, ..Load::default() };
            self.stealing.recall(&mut self.ctx, node, load, false);
        }
    }

    /// Returns the longest time that a chunk usually takes at a member. Before the first result, that is the time for
    /// which the members have run their chunks.
    pub(super) fn chunk_time_elsewhere(&self) -> Duration {
        let longest = self.ctx.peers.values().map(|peer| peer.load.chunk_micros).max();
        match &self.author {
            Some(author) if self.is_balancing() => match longest {
                Some(micros @ 1..) => Duration::from_micros(micros.into()),
                _ => author.verification.time_of(1.0),
            },
            _ => Duration::ZERO,
        }
    }

    /// Ends the leases of the chunks that a member has returned to the author's node.
    pub(super) fn on_recalled(&mut self, from: NodeId, chunks: &ChunkSet) {
        let Some(author) = &mut self.author else { return };
        author.verification.end_lease(from, chunks);
        if work_stealing::is_for_here(&self.ctx, &from) {
            author.taken_home.union(chunks);
        }
    }
}
