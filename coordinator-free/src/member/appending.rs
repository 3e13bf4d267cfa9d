//! Author's side of an open job, whose chunks are appended while it runs. They are leased, checked, retried and sealed
//! like any others.

use essaim_jobs::{ChunkIndex, ChunkSet};

use super::Member;
use crate::io::Whereabouts;
use crate::message::Message;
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

    /// Tells the author's member if a further member is on its way. Otherwise a chunk that has failed at all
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

    pub(super) fn on_located(&mut self, chunk: ChunkIndex, inputs: Whereabouts) {
        if let Some(author) = &mut self.author
            && !self.ctx.ledger.sealed().contains(chunk)
        {
            author.holders.locate(self.ctx.now, chunk, inputs);
        }
    }

    /// Seals a chunk without an output. Its members are told at once, so that they stop it.
    pub(super) fn on_withdraw(&mut self, chunk: ChunkIndex) {
        if chunk.0 >= self.ctx.config.chunks || self.ctx.ledger.sealed().contains(chunk) {
            return;
        }
        let Some(author) = &mut self.author else { return };
        let chunks = ChunkSet::of(chunk);
        let members = author.verification.given_to(chunk);
        author.forget_step(chunk);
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
