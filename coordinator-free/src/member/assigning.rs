//! Assignment of chunks to members by the author's node. If results are checked, only the author
//! then knows which members may answer for a chunk, and the limit of each member's share.
//!
//! Shares shrink with the queue, so that all members end together (guided self-scheduling:
//! Polychronopoulos and Kuck, 1987).

use std::time::Duration;

use essaim_jobs::{ChunkSet, NodeId};

use super::Member;
use crate::intervals;
use crate::load::{UNKNOWN_MICROS, rate};
use crate::message::{Load, Message};
use crate::peer::Peer;
use crate::work_stealing;

/// Fraction of the author's queue handed out per round, written as a divisor (2 means one half).
const ROUNDS: f64 = 2.0;
/// Maximum number of chunks given to a member per request for work.
pub(super) const MOST: u64 = 4_096;
/// Minimum amount of work given to a member at once, measured as running time. It keeps the member
/// busy until its next request is answered.
const AHEAD: Duration = Duration::from_millis(100);
/// Maximum amount of work given to a member at once, measured as running time. In a job that has not
/// lasted that long, it is less: other members may still come.
const LONGEST: Duration = Duration::from_millis(500);
/// Number of chunks per thread that a member may get at once, however long they take.
const SHORTEST: f64 = 4.0;

/// Maximum number of chunks given to a member at once while their running time is unknown.
const FIRST: u16 = 8;
/// Minimum interval between searches for chunks that the author's idle threads can take over.
const HELP_GAP: Duration = Duration::from_millis(20);

/// Orders from the author to one member: chunks to run first, and chunks to cancel. The former are
/// checks, or copies of late chunks.
#[derive(Debug, Default)]
pub(super) struct Orders {
    pub(super) run: ChunkSet,
    pub(super) stop: ChunkSet,
}

impl Member {
    /// Sends each member its collected orders: chunks to run first, and chunks to cancel.
    pub(super) fn send_orders(&mut self) {
        for (node, Orders { run, stop }) in std::mem::take(&mut self.orders) {
            if !stop.is_empty() {
                self.ctx.send(node, Message::Refused { chunks: stop });
            }
            if !run.is_empty() {
                self.ctx.send(node, Message::Assign { ask: 0, chunks: run });
            }
        }
    }

    /// Gives a member its share of the author's queue, in answer to a request for work. If the
    /// queue is empty, the member gets chunks that others may take long for. Returns false if there
    /// is nothing to give.
    pub(super) fn assign(&mut self, to: NodeId, ask: u64, load: &Load) -> bool {
        let awaited = self.author.as_ref().map(|author| author.verification.awaited_checks(&to));
        if let Some(chunks) =
            awaited.filter(|chunks| !chunks.is_empty() && load.queued + load.running == 0)
        {
            // A member with nothing to do has not received its checks, or its results are on their
            // way.
            self.ctx.send(to, Message::Assign { ask: 0, chunks });
            return false;
        }
        let chunks = self.take_share(to, load);
        if !chunks.is_empty() {
            self.grant(to, ask, chunks.clone());
            self.ctx.send(to, Message::Grant { ask, chunks });
            return true;
        }
        // A member whose results are not checked first gets the waiting chunks of others.
        let chunks = if self.is_balancing() { ChunkSet::new() } else { self.take_copies(to, load) };
        if chunks.is_empty() {
            return false;
        }
        self.ctx.send(to, Message::Duplicate { ask, chunks });
        true
    }

    /// Leases late chunks of others to the idle threads of a member, if the author's queue is empty.
    pub(super) fn take_copies(&mut self, to: NodeId, load: &Load) -> ChunkSet {
        let idle = u32::from(load.threads).saturating_sub(load.queued + load.running);
        let idle = u64::from(idle).min(self.upload_room());
        let Some(author) = &mut self.author else { return ChunkSet::new() };
        if idle == 0 || self.chunks.queued() > 0 {
            return ChunkSet::new();
        }
        let mut chunks = author.verification.stragglers(&self.ctx, to, idle);
        if chunks.is_empty() {
            // Chunks that have run for long on the author's own node.
            let barred = work_stealing::barred(&self.ctx, to, &ChunkSet::new());
            chunks = work_stealing::duplicates(&self.ctx, &mut self.chunks, load, &barred);
        }
        if !chunks.is_empty() {
            author.verification.lease(self.ctx.now, to, &chunks);
        }
        chunks
    }

    /// Returns the load of a member by its leases, which are more recent than its record.
    pub(super) fn leased_load(&self, node: &NodeId) -> Load {
        let load = self.ctx.peers.get(node).map(|peer| peer.load).unwrap_or_default();
        let leased = self.author.as_ref().and_then(|author| author.verification.leased_to(node));
        let leased = leased.map_or(0, ChunkSet::len) as u32;
        let running = leased.min(load.threads.into());
        Load { queued: leased - running, running, blocked: 0, ..load }
    }

    /// Gives chunks to members whose earlier requests for work could not be met.
    pub(super) fn serve_waiting(&mut self) {
        let Some(author) = &mut self.author else { return };
        let grown = author.verification.take_grown();
        if self.chunks.queued() == 0 {
            self.had_chunks = false;
            return;
        }
        // If the queue was empty, everybody may be served now; otherwise only members that may have
        // more than before.
        let had_chunks = std::mem::replace(&mut self.had_chunks, true);
        if !had_chunks || !grown.is_empty() {
            self.serve(|node| !had_chunks || grown.contains(node));
        }
    }

    /// Gives their shares of the author's queue to the waiting members that meet the condition.
    pub(super) fn serve(&mut self, condition: impl Fn(&NodeId) -> bool) {
        if self.is_halting() {
            return;
        }
        let may = |(node, _): &(&NodeId, &u64)| condition(node);
        let mut waiting: Vec<(NodeId, u64, Load)> = (self.waiting.iter().filter(may))
            .map(|(node, ask)| (*node, *ask, self.leased_load(node)))
            .collect();
        // Members with an idle thread come first.
        waiting.sort_by_key(|(.., load)| load.running >= load.threads.into());
        for (node, ask, load) in waiting {
            if !self.ctx.peers.get(&node).is_some_and(Peer::runs_chunks) {
                self.waiting.remove(&node);
                continue;
            }
            if self.chunks.grants().get(&node).is_some() {
                continue;
            }
            let chunks = self.take_share(node, &load);
            if !chunks.is_empty() {
                self.grant(node, ask, chunks.clone());
                self.ctx.send(node, Message::Assign { ask, chunks });
            }
            if self.chunks.queued() == 0 {
                return;
            }
        }
    }

    /// Lets the author's idle threads run chunks that are taking too long at other members.
    pub(super) fn help_others(&mut self) {
        let idle = usize::from(self.chunks.threads()).saturating_sub(self.chunks.in_flight());
        let idle = idle.min(self.own_threads().into());
        if idle == 0 || self.chunks.queued() > 0 || self.ctx.now < self.helped + HELP_GAP {
            return;
        }
        self.helped = self.ctx.now;
        let Some(author) = &mut self.author else { return };
        if author.verification.leased().all(|(_, chunks)| chunks.is_empty()) {
            // The final checks would otherwise wait for the next request for work.
            author.verification.begin_closing(&mut self.ctx);
        }
        let chunks = author.verification.stragglers(&self.ctx, self.ctx.config.me, idle as u64);
        if chunks.is_empty() {
            author.verification.take_over_checks(idle);
        }
        self.ctx.decisions.of_chunks(
            None,
            &chunks,
            "chunks also run here: a core is idle, and they are late",
        );
        chunks.iter().for_each(|chunk| self.chunks.reopen(chunk));
        self.follow_votes();
    }

    /// Takes a member's share of chunks out of the author's queue.
    fn take_share(&mut self, to: NodeId, load: &Load) -> ChunkSet {
        if self.is_balancing() {
            return self.take_spare(to, load).0;
        }
        let upload_room = self.upload_room();
        let Some(author) = &mut self.author else { return ChunkSet::new() };
        let queued = self.chunks.queued();
        if queued == 0 {
            author.verification.begin_closing(&mut self.ctx);
            return ChunkSet::new();
        }
        let room = author.verification.room(&mut self.ctx, to, load.threads);
        let mine = self.chunks.load();
        let known = [mine.chunk_micros, load.chunk_micros, UNKNOWN_MICROS];
        let assumed = known.into_iter().find(|micros| *micros > 0).unwrap_or(UNKNOWN_MICROS);
        let unproven = rate(&Load { threads: FIRST, ..Load::default() }, assumed);
        let ctx = &self.ctx;
        let verification = &author.verification;
        let rate_of = |node, load| verification.rate_of(ctx, node, rate(load, assumed), unproven);
        let peers = self.ctx.peers.iter().filter(|(node, peer)| **node != to && peer.holds());
        let others: f64 = peers.map(|(node, peer)| rate_of(node, &peer.load)).sum();
        let there = rate_of(&to, load);
        let threads = verification.threads_of(ctx, &to, load.threads);
        let part = f64::from(queued) * there / (ROUNDS * (others + there + rate(&mine, assumed)));
        // Outputs are printed in order, so a long share would hold up those of all other members.
        let lasted = author.invitations.open(ctx.now).min(LONGEST).as_secs_f64();
        let part = part.min((there * lasted).max(SHORTEST * f64::from(threads)));
        let least = f64::from(threads).max(there * AHEAD.as_secs_f64());
        // Peers arrive one after the other. The first ones must not take all chunks if these run
        // long. The running time that a member claims is no proof.
        let is_believed = !ctx.config.are_results_checked() || verification.has_passed(ctx, &to);
        let is_known = mine.chunk_micros > 0 || is_believed;
        let first = load.threads.min(FIRST).into();
        let wanted = if is_known { part.max(least).ceil() as u64 } else { first };
        author.verification.stop_closing();
        let leased = author.verification.count_leased(&self.ctx, &to);
        let queued = leased.saturating_sub(threads.into()).max(load.queued.into());
        let wanted = wanted.saturating_sub(queued).min(room).min(MOST);
        let wanted = wanted.min(upload_room);
        // A member's own claims of what it has run are ignored: it could avoid chunks by them.
        let barred = self.ctx.exclusions.of(&to).cloned().unwrap_or_default();
        // Outputs are printed in order, so the first chunks are given away first.
        let mut share = self.chunks.take_next(wanted, &barred);
        let (retries, failed) = author.verification.retries(&to);
        // Where the author's node runs chunks, a failure need not be repeated by every member.
        if retries > share.len() && !author.verification.is_judge() {
            let others = ChunkSet::from(0..self.ctx.config.chunks).difference(failed);
            let more = retries.min(MOST).saturating_sub(share.len());
            share.union(&self.chunks.take_next(more, &intervals::union([&barred, &others])));
        }
        share
    }

    /// Leases chunks to a member, and reserves them until the member acknowledges them.
    fn grant(&mut self, to: NodeId, ask: u64, chunks: ChunkSet) {
        self.grant_failed(to);
        self.waiting.remove(&to);
        if let Some(author) = &mut self.author {
            author.verification.lease(self.ctx.now, to, &chunks);
        }
        self.reserve(to, ask, chunks);
    }

    /// Runs the chunks that the author has assigned to this member.
    pub(super) fn on_assign(&mut self, from: NodeId, ask: u64, chunks: &ChunkSet) {
        if let Some(peer) = self.ctx.peers.get_mut(&from)
            && ask > 0
        {
            if peer.requests.has_taken(ask) {
                // This is a repetition, and the chunks may have been returned since.
                return self.ctx.send(from, Message::Taken { ask });
            }
            peer.requests.take(ask);
            // The author has chunks again: the next request need not wait.
            peer.requests.allow();
            self.stealing.retry(self.ctx.now);
        } else if self.ctx.config.has_unchecked_steps() {
            // The author has forgotten that this member waits.
            self.ctx.peers.entry(from).and_modify(|author| author.requests.allow());
        }
        // Only a grant and a probe of the line wait for an answer.
        if ask > 0 || chunks.is_empty() {
            self.ctx.send(from, Message::Taken { ask });
        }
        self.grant_used(from, chunks);
        let chunks = chunks.difference(self.ctx.ledger.sealed());
        // A result that this member has only kept for another one checks nothing.
        self.outbox.drop_foreign(&chunks);
        // The author may have lost the results of chunks that this member has run.
        let known = self.outbox.kept(&chunks);
        self.outbox.resend(self.ctx.now, &known);
        let chunks = chunks.difference(&known);
        if ask > 0 && !self.ctx.config.are_results_checked() {
            // The author may request these back.
            self.chunks.forgive(&chunks);
            self.take_over(&chunks, false);
        } else {
            chunks.iter().for_each(|chunk| self.chunks.run_first(chunk));
        }
        self.gossip.lease_moved();
        if self.chunks.is_leaving() {
            self.hand_back();
        }
    }

    /// Takes back the chunks of a member that is gone, so that others can run them. Returns their
    /// number.
    pub(super) fn end_leases(&mut self, node: NodeId) -> u64 {
        let Some(author) = &mut self.author else { return 0 };
        let chunks = author.verification.gone(&mut self.ctx, node);
        self.ctx.decisions.of_chunks(
            Some(node),
            &chunks,
            "chunks wait for another member: the peer is gone",
        );
        self.requeue(&chunks);
        self.follow_votes();
        chunks.len()
    }

    /// Takes back the chunks in `chunks` without a valid result, so that others can run them.
    pub(super) fn end_answers(&mut self, chunks: &ChunkSet) {
        let Some(author) = &self.author else { return };
        let open = author.verification.unanswered(chunks);
        self.ctx.decisions.of_chunks(
            None,
            &open,
            "chunks are to run again: they have no valid result",
        );
        self.requeue(&open);
    }

    /// Takes back the chunks that a leaving member has not started.
    pub(super) fn take_back_from_leaver(&mut self, node: NodeId) {
        let handed_back = self.ctx.record_of(&node).and_then(|record| record.leaving.clone());
        let Some(chunks) = handed_back else { return };
        self.grant_failed(node);
        let Some(author) = &mut self.author else { return };
        let chunks = author.verification.handed_back(&mut self.ctx, node, &chunks);
        self.ctx.decisions.of_chunks(
            Some(node),
            &chunks,
            "chunks wait for another member: the peer leaves",
        );
        self.requeue(&chunks);
        self.follow_votes();
    }

    /// Puts chunks back into the author's queue.
    fn requeue(&mut self, chunks: &ChunkSet) {
        let open = chunks.difference(self.ctx.ledger.sealed());
        if !open.is_empty() {
            self.chunks.take_back(&open);
            self.gossip.lease_moved();
        }
    }

    /// Takes back chunks and result checks that members have not finished in time.
    pub(super) fn look_after_leases(&mut self) {
        let own = self.chunks.chunk_micros();
        let Some(author) = &mut self.author else { return };
        author.verification.measure_pace(&self.ctx, own);
        author.verification.look_after_checks(&mut self.ctx);
        let ended = match self.ctx.config.are_results_checked() {
            true => author.verification.end_overdue_leases(&self.ctx),
            false => author.verification.end_stalled_leases(&mut self.ctx),
        };
        let lost = author.verification.end_lost_leases(&self.ctx);
        self.ctx.decisions.of_chunks(
            None,
            &ended,
            "chunks are taken back: their results are overdue",
        );
        self.ctx.decisions.of_chunks(
            None,
            &lost,
            "chunks are taken back: their member does not hold them any more",
        );
        self.requeue(&intervals::union([&ended, &lost]));
        self.follow_votes();
    }
}
