//! Author's side of an open job, whose chunks are appended while it runs. They are leased, checked, retried and sealed
//! like any others.

use std::collections::BTreeMap;

use essaim_jobs::{ChunkIndex, ChunkSet, FailureNote, NodeId};

use super::Member;
use crate::io::Notice;
use crate::message::Message;
use crate::placement::{Seat, Seating};
use crate::seals;

/// Maximum number of the chunks that a member is granted at once. Their entries must fit into the queue of its connection.
pub(super) const PER_ORDER: u64 = 8;

impl Member {
    /// Returns the number of the job's chunks so far. Of an open job, only the author's member knows it.
    #[must_use]
    pub fn chunk_count(&self) -> u32 {
        self.ctx.config.chunks
    }

    /// True if the author appends chunks while the job runs.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.ctx.config.is_open()
    }

    /// True if a [`Placer`](crate::placement::Placer) chooses the member for each chunk.
    #[must_use]
    pub fn is_placed(&self) -> bool {
        self.ctx.config.is_placed()
    }

    /// Returns the members that have threads for the job, with their chunks. Only the author's member knows any.
    #[must_use]
    pub fn seating(&self) -> Seating {
        let Some(author) = &self.author else { return Seating::default() };
        let barred = |node| self.ctx.exclusions.of(node).cloned().unwrap_or_default();
        let mut seats = BTreeMap::new();
        for (node, peer) in self.ctx.peers.iter().filter(|(_, peer)| peer.alive()) {
            let Some(record) = self.ctx.record_of(node) else { continue };
            let seat = Seat {
                threads: peer.load.threads,
                is_leaving: record.leaving.is_some() || peer.liveness.is_awaited(),
                runs: author.verification.leased_to(node).cloned().unwrap_or_default(),
                barred: barred(node),
            };
            seats.insert(*node, seat);
        }
        let me = &self.ctx.config.me;
        let own = Seat {
            threads: self.own_threads(),
            is_leaving: false,
            runs: self.chunks.taken_up(),
            barred: barred(me),
        };
        seats.insert(*me, own);
        seats.retain(|_, seat| seat.threads > 0);
        let mut answered = author.verification.answered_chunks();
        author.collecting.iter().for_each(|chunk| answered.add(*chunk));
        Seating { seats, answered, alone: author.failures.alone.clone() }
    }

    /// Tells the author's member if a further member is on its way. Otherwise a placed chunk that has failed at all
    /// members is given up at once.
    pub fn expect_member(&mut self, is_expected: bool) {
        if let Some(author) = &mut self.author {
            author.failures.expects_member = is_expected;
        }
    }

    pub(super) fn on_append(&mut self, last: ChunkIndex) {
        let known = self.ctx.config.chunks;
        if last.0 >= known && self.author.as_ref().is_some_and(|author| author.may_grow) {
            self.ctx.config.chunks = last.0 + 1;
            self.chunks.adopt(&(known..last.0 + 1).into(), false);
        }
    }

    /// Leases a chunk to `node`, and to no other member.
    pub(super) fn on_placed(&mut self, chunk: ChunkIndex, node: NodeId) {
        if chunk.0 >= self.ctx.config.chunks
            || self.is_final(chunk)
            || self.chunks.is_bound_to(chunk)
        {
            return;
        }
        let Some(author) = &mut self.author else { return };
        let chunks = ChunkSet::of(chunk);
        for other in author.verification.others_running(node, chunk) {
            author.verification.end_lease(other, &chunks);
            self.orders.entry(other).or_default().stop.add(chunk);
            self.chunks.mark_fresh(self.ctx.now + self.ctx.config.tuning.fresh, chunk);
        }
        if node == self.ctx.config.me {
            return self.chunks.run_first(chunk);
        }
        let (_, stop) = self.chunks.give_up(&chunks);
        self.ctx.stop(stop);
        author.verification.lease(self.ctx.now, node, &chunks);
        self.orders.entry(node).or_default().run.add(chunk);
    }

    /// Lets a chunk that has lacked room beside others wait for a machine of its own, which may be the same.
    pub(super) fn try_alone(&mut self, worker: NodeId, chunk: ChunkIndex, note: &FailureNote) {
        self.ctx.notify(Notice::Failed { chunk, worker, note: note.clone(), retried: true });
        if worker == self.ctx.config.me {
            self.outbox.forget(&ChunkSet::of(chunk));
        } else {
            self.orders.entry(worker).or_default().stop.add(chunk);
        }
        self.reopen(chunk);
    }

    /// Seals a chunk without an output. Its members are told at once, so that they stop it.
    pub(super) fn on_withdraw(&mut self, chunk: ChunkIndex) {
        if chunk.0 >= self.ctx.config.chunks || self.ctx.ledger.sealed().contains(chunk) {
            return;
        }
        let Some(author) = &mut self.author else { return };
        let chunks = ChunkSet::of(chunk);
        let members = author.verification.given_to(chunk);
        author.verification.forget(chunk);
        author.failures.sealed(chunk);
        author.held_back.remove(&chunk);
        author.collecting.remove(&chunk);
        author.seals.add(&chunks);
        for seal in seals::sign(&self.ctx, &chunks) {
            members.iter().for_each(|node| self.ctx.send(*node, Message::Seal(seal.clone())));
        }
        self.ctx.run_reports.sealed(chunk);
        self.ctx.ledger.seal(&chunks);
        self.drop_sealed(&chunks);
        self.close_if_done();
    }
}
