//! Handles the messages of work stealing: requests for work, grants of chunks, and
//! acknowledgements.

use std::time::Duration;

use essaim_jobs::{ChunkSet, NodeId};

use super::Member;
use super::assigning::MOST;
use crate::chunks::Grant;
use crate::intervals;
use crate::io::Output;
use crate::ledger::Rejection;
use crate::load::clamp;
use crate::message::{Load, Message};
use crate::mode::Mode;
use crate::work_stealing;

impl Member {
    /// Answers a request for work with a grant of chunks, with copies of running chunks, or with a
    /// refusal.
    pub(super) fn on_split(
        &mut self,
        from: NodeId,
        ask: u64,
        taken: Option<u64>,
        load: Load,
    ) -> Result<(), Rejection> {
        if !self.ctx.learn(from) {
            return Err(Rejection::Full);
        }
        let now = self.ctx.now;
        let load = clamp(load);
        if let Some(grant) = self.chunks.grants().get(&from) {
            if grant.ask == ask {
                let chunks = grant.chunks.clone();
                self.ctx.send(from, Message::Grant { ask, chunks });
                return Ok(());
            }
            if taken == Some(grant.ask) {
                self.grant_taken(from);
            } else if grant.ask < ask && self.is_balancing() {
                // The request may have crossed the grant, whose chunks must not run twice.
                let chunks = grant.chunks.clone();
                self.reserve(from, ask, chunks.clone());
                self.ctx.send(from, Message::Grant { ask, chunks });
                return Ok(());
            } else if grant.ask < ask {
                // A new request: the thief has given up waiting for the grant.
                self.grant_failed(from);
            }
        }
        let gives = !self.chunks.is_leaving() && !self.is_halting();
        let Some(peer) = self.ctx.peers.get_mut(&from) else { return Ok(()) };
        if !peer.requests.is_new(ask) {
            return Ok(());
        }
        let is_from_author = from == self.ctx.config.author_node;
        // The author of an unchecked job requests chunks back, and names the load of their next holder.
        let is_recall = is_from_author && !self.ctx.config.are_results_checked();
        let is_following = self.ctx.mode == Mode::Dispatched && self.author.is_none();
        if !(is_recall && is_following) {
            peer.set_load(now, load);
        }
        let welcome = peer.holds() && load.threads > 0 && gives;
        let has_room = self.upload_room() > 0;
        if let Some(author) = self.author.as_mut()
            && welcome
            && !has_room
        {
            author.upload.probe(&mut self.ctx, from);
        }
        let given = welcome
            && match self.ctx.is_supervised() && !is_recall {
                true => self.assign(from, ask, &load),
                false => self.give(from, ask, &load, has_room),
            };
        if given {
            return Ok(());
        }
        if welcome && self.ctx.is_supervised() && self.ctx.is_author() {
            self.waiting.insert(from, ask);
        }
        let load = self.chunks.load();
        self.ctx.send(from, Message::Nothing { ask, load });
        if !self.ctx.is_fellow(&from) && !self.ctx.is_supervised() {
            // A thief of another group learns which members here have something.
            self.groups.answer_look(&mut self.ctx, &self.chunks, from);
        }
        Ok(())
    }

    /// Answers a request for work with a share of the queue, or with copies of chunks that run too
    /// long. The copies are given if the queue is empty. Returns false if there is nothing to give.
    /// Copies are given only if the upload `has_room`.
    fn give(&mut self, to: NodeId, ask: u64, load: &Load, has_room: bool) -> bool {
        // A member has one grant at a time. That of a request with a higher number may still be pending.
        self.grant_failed(to);
        let (chunks, barred) = self.take_spare(to, load);
        if !chunks.is_empty() {
            self.reserve(to, ask, chunks.clone());
            self.ctx.send(to, Message::Grant { ask, chunks });
            return true;
        }
        // An author that hands out all work chooses the copies itself.
        if !has_room || self.ctx.is_dispatched() {
            return false;
        }
        let chunks = work_stealing::duplicates(&self.ctx, &mut self.chunks, load, &barred);
        if !chunks.is_empty() {
            self.ctx.send(to, Message::Duplicate { ask, chunks });
            return true;
        }
        false
    }

    /// Takes the share of a member whose results are not checked out of the queue. Also returns the
    /// chunks that the member must not get. Unless the upload has room, it gets only chunks whose
    /// inputs it holds.
    pub(super) fn take_spare(&mut self, to: NodeId, load: &Load) -> (ChunkSet, ChunkSet) {
        let fresh = self.chunks.fresh(self.ctx.now);
        let (room, mut barred) = self.room_in_advance(&to);
        barred.union(&work_stealing::barred(&self.ctx, to, &fresh));
        if room == 0 || self.upload_room() == 0 && !self.has_holders() {
            return (ChunkSet::new(), barred);
        }
        if let Some(author) = &self.author
            && self.chunks.threads() > 0
            && load.chunk_micros == 0
        {
            // The author's node has taken these chunks because their inputs travel too slowly.
            barred.union(&author.taken_home.difference(self.chunks.failed()));
        }
        if let Some(author) = &self.author
            && self.chunks.arriving() > 0
        {
            // A chunk that was just taken for an idle thread is about to start. If it left, it would be taken again.
            barred.union(&author.taken_home.intersection(&fresh).difference(self.chunks.failed()));
        }
        let (most, is_front) = work_stealing::from_front(&self.ctx, &self.chunks, to, load);
        let most = if self.is_balancing() { most.min(MOST) } else { most };
        let wanted = self.stealing.share(&self.ctx, &self.chunks, to, load).min(most).min(room);
        let mut chunks = ChunkSet::new();
        if let Some(author) = &mut self.author {
            chunks = author.holders.take(&self.ctx, &mut self.chunks, to, wanted, &barred);
            barred.union(&author.holders.kept(&self.ctx, &self.chunks, Some(to)));
        }
        let wanted = wanted.min(self.upload_room());
        if chunks.is_empty() {
            chunks = self.chunks.take_next(if is_front { wanted } else { 0 }, &barred);
        }
        if chunks.is_empty() {
            let (tail, stop) = self.chunks.split(wanted, &barred);
            self.ctx.stop(stop);
            chunks = tail;
        }
        if let Some(peer) = self.ctx.peers.get_mut(&to) {
            peer.requests.granted += chunks.len();
        }
        if let Some(author) = &mut self.author {
            author.sharing.hand_out(chunks.len());
        }
        (chunks, barred)
    }

    /// Reserves granted chunks for a member until it acknowledges them.
    pub(super) fn reserve(&mut self, to: NodeId, ask: u64, chunks: ChunkSet) {
        // A trusted member that is merely slow must not lose chunks that it has begun.
        let is_trusted = self.ctx.is_dispatched() && !self.ctx.config.are_results_checked();
        let more = if is_trusted { self.ctx.config.tuning.silence.end } else { Duration::ZERO };
        let until = self.ctx.now + self.stealing.patience(&self.ctx) + more;
        self.chunks.grant(to, Grant { ask, chunks, until });
        self.gossip.load_changed();
        if let Some(author) = &mut self.author {
            author.upload.on_grant(self.ctx.now);
        }
    }

    /// Accepts chunks granted by another member, and acknowledges the grant.
    pub(super) fn on_grant(
        &mut self,
        from: NodeId,
        ask: u64,
        chunks: &ChunkSet,
    ) -> Result<(), Rejection> {
        if self.ctx.peers.get(&from).is_some_and(|peer| peer.requests.has_taken(ask)) {
            // The acknowledgement was lost, or this is a repetition.
            self.ctx.send(from, Message::Taken { ask });
            return Ok(());
        }
        self.stealing.on_answer(&mut self.ctx, from, ask)?;
        self.stealing.note_grant(&mut self.ctx, from, ask, chunks.len());
        self.ctx.send(from, Message::Taken { ask });
        self.grant_used(from, chunks);
        let chunks = chunks.difference(self.ctx.ledger.sealed());
        self.on_recalled(from, &chunks);
        if self.ctx.is_supervised() && !self.ctx.is_author() {
            // The author may have lost the results of chunks that this member has run.
            self.outbox.resend(self.ctx.now, &chunks.intersection(self.chunks.done()));
            // The author knows which chunks this member must not run, and nobody else takes any.
            self.chunks.forgive(&chunks);
        } else {
            // Nobody else knows the new holder yet.
            self.gossip.lease_taken();
            if chunks.is_empty() {
                // The seals known here may belong to an earlier term. Further requests would then
                // empty the granter's queue, and nobody would hold its chunks.
                self.stealing.skip(&mut self.ctx, from);
            }
        }
        self.take_over(&chunks, false);
        Ok(())
    }

    /// Runs copies of chunks that are also running at another member (speculative execution).
    pub(super) fn on_duplicate(
        &mut self,
        from: NodeId,
        ask: u64,
        chunks: &ChunkSet,
    ) -> Result<(), Rejection> {
        self.stealing.on_answer(&mut self.ctx, from, ask)?;
        self.stealing.skip(&mut self.ctx, from);
        if !self.chunks.is_leaving() {
            let open = chunks.difference(self.ctx.ledger.sealed());
            let run = self.chunks.run_duplicates(self.ctx.now, &open);
            if !run.is_empty() {
                self.ctx.emit(Output::Run(run));
                self.gossip.load_changed();
            }
        }
        Ok(())
    }

    pub(super) fn on_nothing(
        &mut self,
        from: NodeId,
        ask: u64,
        load: Load,
    ) -> Result<(), Rejection> {
        self.stealing.on_answer(&mut self.ctx, from, ask)?;
        let now = self.ctx.now;
        if let Some(peer) = self.ctx.peers.get_mut(&from) {
            peer.set_load(now, load);
            if peer.requests.has_taken(ask) {
                // The author has served the request since, and its chunks have arrived first.
                return Ok(());
            }
        }
        self.groups.contacts_mut().note_left(now, from, 0);
        self.stealing.note_nothing(&mut self.ctx, &self.chunks, from);
        Ok(())
    }

    pub(super) fn on_taken(&mut self, from: NodeId, ask: u64) {
        if let Some(author) = self.author.as_mut()
            && ask == 0
        {
            author.upload.on_taken(self.ctx.now, from);
        }
        if self.chunks.grants().get(&from).is_some_and(|grant| grant.ask == ask) {
            self.grant_taken(from);
        }
    }

    /// Hands over granted chunks for good after the receiver has acknowledged the grant.
    pub(super) fn grant_taken(&mut self, by: NodeId) {
        if self.chunks.grant_taken(&by) {
            self.gossip.lease_moved();
        }
    }

    /// Counts a grant as acknowledged if its receiver has run or passed on some of its `chunks`. A late
    /// acknowledgement would otherwise take away those that have come back.
    pub(super) fn grant_used(&mut self, by: NodeId, chunks: &ChunkSet) {
        if self.chunks.grants().get(&by).is_some_and(|grant| intervals::meet(&grant.chunks, chunks))
        {
            self.grant_taken(by);
        }
    }

    /// Takes back the chunks of an unacknowledged grant.
    pub(super) fn grant_failed(&mut self, to: NodeId) {
        let Some(chunks) = self.chunks.grant_failed(&to) else { return };
        self.ctx.decisions.of_chunks(
            Some(to),
            &chunks,
            "chunks are taken back: the peer has not confirmed them",
        );
        if let Some(author) = &mut self.author {
            author.verification.end_lease(to, &chunks);
            author.verification.ignored(self.ctx.now, to);
        }
        if self.chunks.is_leaving() {
            self.hand_back();
        }
    }

    /// Takes back granted chunks that were not acknowledged in time.
    pub(super) fn expire_grants(&mut self) {
        let late = self.chunks.grants().expired(self.ctx.now);
        late.into_iter().for_each(|node| self.grant_failed(node));
        self.chunks.expire_fresh(self.ctx.now);
    }

    /// Makes this member responsible for `chunks`. If `deferred` is true, they are not run yet. A
    /// leaving member hands them back.
    pub(super) fn take_over(&mut self, chunks: &ChunkSet, deferred: bool) {
        let fresh_until = self.ctx.now + self.ctx.config.tuning.fresh;
        if self.chunks.take_over(fresh_until, chunks, deferred) {
            self.gossip.lease_moved();
        }
        if self.chunks.is_leaving() {
            self.hand_back();
        }
    }
}
