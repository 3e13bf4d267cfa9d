//! Chunks of a job whose runs at the author's node are [binding](crate::Tuning::are_runs_binding). A run at a peer changes nothing until
//! its output is accepted, so after any doubt, the author's node runs the chunk itself.

use essaim_jobs::{ChunkIndex, ChunkSet, FailureKind, FailureNote, NodeId};

use super::Member;
use crate::author::Author;
use crate::io::Notice;
use crate::message::{Message, Record};

impl Member {
    /// True if a peer has got a chunk of the job that is not sealed: this one, if that is given.
    #[must_use]
    pub fn has_chunk_at(&self, node: &NodeId, chunk: Option<ChunkIndex>) -> bool {
        let Some(Author { verification, .. }) = &self.author else { return false };
        let has = |held: &ChunkSet| {
            let open = held.difference(self.ctx.ledger.sealed());
            chunk.map_or(!open.is_empty(), |chunk| open.contains(chunk))
        };
        let is_claimed = |record: &Record| match self.ctx.is_supervised() {
            false => has(&record.held),
            // A supervised member's own word counts only for chunks that it has got before the author's node restarted.
            true if self.ctx.config.is_open() => false,
            true => {
                has(&record.held.difference(self.chunks.held()).difference(&verification.given()))
            }
        };
        verification.leased_to(node).is_some_and(has)
            || self.ctx.record_of(node).is_some_and(is_claimed)
    }

    /// Treats an accepted output as a failure.
    pub(super) fn on_rejected(&mut self, chunk: ChunkIndex, worker: NodeId, note: &FailureNote) {
        let Some(author) = &mut self.author else { return };
        if !author.verification.reject(chunk, worker) {
            return;
        }
        author.collecting.remove(&chunk);
        if worker != self.ctx.config.me {
            self.ctx.send(worker, Message::Refused { chunks: ChunkSet::of(chunk) });
        }
        if note.kind == FailureKind::Dropped && note.deterministic {
            author.failures.add(chunk, worker, note);
            self.fail(chunk);
        } else {
            self.on_failure(worker, chunk, note);
        }
    }

    /// True if a failure stays with its worker until the author returns, because this node is about to leave the job. That holds
    /// for a dropped chunk, and for a command whose failure would end the job before it is handed over.
    pub(super) fn leaves_for_later(&self, note: &FailureNote) -> bool {
        let config = &self.ctx.config;
        let is_borne = |author: &Author| author.failures.bears_one_more(&self.ctx);
        let is_fatal =
            note.kind == FailureKind::Exit && !self.author.as_ref().is_some_and(is_borne);
        let is_submitting = config.tuning.is_last_resort && !config.resume.again;
        is_submitting && (note.kind == FailureKind::Dropped || is_fatal)
    }

    /// Lets this node run a chunk that has failed at a peer, unless it would fail here, too. Returns true if it does.
    pub(super) fn take_home(
        &mut self,
        worker: NodeId,
        chunk: ChunkIndex,
        note: &FailureNote,
    ) -> bool {
        use FailureKind::{DiskFull, Dropped, InputMissing, PeerMemory, Worker};
        let me = self.ctx.config.me;
        let is_of_peer = worker != me
            && matches!(note.kind, Dropped | DiskFull | PeerMemory | Worker | InputMissing);
        let Some(author) = &mut self.author else { return false };
        if !is_of_peer || !self.chunks.are_runs_binding || author.failures.is_at(chunk, &me) {
            return false;
        } else if self.ctx.exclusions.contains(&worker, chunk) {
            return true;
        }
        author.verification.failed(&mut self.ctx, chunk, worker, false);
        for peer in Vec::from_iter(self.ctx.peers.keys().copied().chain([worker])) {
            self.ctx.exclusions.add(peer, chunk);
        }
        self.ctx.notify(Notice::Dropped { chunk, worker, note: note.clone() });
        self.reopen(chunk);
        self.chunks.run_first(chunk);
        self.follow_votes();
        true
    }
}
