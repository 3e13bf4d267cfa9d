//! Runs of the author's node for its sample of the strangers' results. A job does not end before
//! they have agreed, and fails if one of them contradicts an output that is final.

use essaim_jobs::{BlobId, ChunkIndex, ChunkSet, FailureKind, FailureNote, Leaf, NodeId};

use super::Member;
use crate::io::Output;
use crate::verification::Stranger;

impl Member {
    /// Has the author's threads run the drawn chunks, and stores the job's last output once they have.
    pub(super) fn run_sample(&mut self) {
        let Some(author) = &mut self.author else { return };
        for (chunk, (worker, leaf)) in std::mem::take(&mut author.held_back) {
            self.collect(chunk, worker, leaf);
        }
        let Some(author) = &mut self.author else { return };
        let mut again = Vec::new();
        let mut failed = Vec::new();
        for chunk in author.verification.draw_sample(self.chunks.chunk_micros()) {
            if self.ctx.ledger.sealed().contains(chunk) || author.held_back.contains_key(&chunk) {
                let is_new = !author.comparing.contains(chunk);
                again.extend(
                    (is_new && self.chunks.run_again(self.ctx.now, chunk)).then_some(chunk),
                );
            } else if author.verification.is_decided(chunk) || self.chunks.done().contains(chunk) {
                // Its output or its vote is on the way.
            } else if author.verification.has_failed_here(chunk) {
                failed.push(chunk);
            } else if author.verification.has_vote(chunk) {
                author.verification.check_drawn(chunk);
            } else if !self.chunks.is_urgent(chunk) && !author.verification.is_accepted(chunk) {
                self.chunks.run_first(chunk);
            }
        }
        if !again.is_empty() {
            self.ctx.emit(Output::Run(again));
        }
        for chunk in failed {
            let note = FailureNote::new(FailureKind::Worker, "only other machines can run it", "");
            self.cannot_check(chunk, &note);
        }
        self.follow_votes();
    }

    /// Requests the storage of a chunk's accepted output, or of its failure. The last one of a job
    /// waits for the sample, so that no job looks complete before it has earned its bound. In an open
    /// job, any may be the last.
    pub(super) fn collect(&mut self, chunk: ChunkIndex, worker: NodeId, leaf: Leaf) {
        let Some(author) = &mut self.author else { return };
        let others = self.ctx.ledger.sealed().len() + author.collecting.len() as u64;
        let waits = match self.ctx.config.is_open() {
            _ if author.collecting.contains(&chunk) => false,
            true => !author.verification.may_end_with(chunk),
            false => {
                others + 1 == u64::from(self.ctx.config.chunks) && !author.verification.may_end()
            }
        };
        if waits {
            author.held_back.insert(chunk, (worker, leaf));
            return;
        }
        author.collecting.insert(chunk);
        let run = self.ctx.run_reports.of(chunk, worker);
        self.ctx.emit(Output::Collect { chunk, worker, leaf, run });
    }

    /// Adds a helper's result to the sample, unless a member's result stands for the chunk.
    pub(super) fn on_helped(&mut self, helper: u32, chunk: ChunkIndex, digest: BlobId) {
        let is_open = chunk.0 < self.ctx.config.chunks && !self.is_final(chunk);
        if let Some(author) = &mut self.author
            && is_open
            && !author.verification.has_vote(chunk)
        {
            author.verification.add_to_sample(chunk, Stranger::Helper(helper), digest);
        }
    }

    /// Compares this node's run of a chunk with a stranger's result that was accepted before. Returns
    /// the result if it is still to be a vote.
    pub(super) fn on_run_again(&mut self, chunk: ChunkIndex, leaf: Leaf) -> Option<Leaf> {
        let is_sealed = self.ctx.ledger.sealed().contains(chunk);
        let Some(author) = &mut self.author else { return Some(leaf) };
        let verification = &mut author.verification;
        let decided = verification.decided(chunk);
        if !verification.is_unproven(chunk) || !(is_sealed || decided.is_some()) {
            return Some(leaf);
        }
        if decided == Some(leaf.digest()) && !verification.is_drawn(chunk) {
            // The vote spares the transfer of the output.
            return Some(leaf);
        }
        self.chunks.drop_flight(chunk);
        match (leaf, decided) {
            _ if verification.take_accepted(chunk) => {}
            (Leaf::Failed(note), _) if !note.deterministic => self.cannot_check(chunk, &note),
            (leaf, Some(digest)) => self.on_compared(chunk, leaf.digest() == digest),
            (leaf, None) => {
                author.comparing.add(chunk);
                self.ctx.emit(Output::Compare { chunk, digest: leaf.digest() });
                self.ctx.emit(Output::Release(ChunkSet::of(chunk)));
            }
        }
        None
    }

    /// Handles the comparison of an accepted output with this node's own.
    pub(super) fn on_compared(&mut self, chunk: ChunkIndex, is_equal: bool) {
        let Some(author) = &mut self.author else { return };
        author.comparing.discard(chunk);
        if is_equal {
            return author.verification.prove(chunk);
        }
        let message = "its output was accepted, but this machine computes another one";
        let hint = "discard what this job has put out, and run it again; --trust quorum checks each \
                    result first. If processors differ, the program may need --strict";
        let note = FailureNote::new(FailureKind::Disagreement, message, hint);
        let worker = author.verification.source(chunk);
        self.fail_job(chunk, worker, note);
    }

    /// Handles a failure of this machine to run a chunk. The job fails if it needs the run for the
    /// bound that its user has asked for.
    pub(super) fn cannot_check(&mut self, chunk: ChunkIndex, note: &FailureNote) {
        if self.author.as_mut().is_some_and(|author| author.verification.skip(chunk)) && !self.ended
        {
            let hint = format!("--wrong-below needs this machine's own run of it\n{}", note.hint);
            let hint = hint.trim_end();
            let note = FailureNote::new(note.kind, note.message.as_str(), hint);
            self.fail_job(chunk, self.ctx.config.me, note);
        }
    }
}
