//! Connects the votes and the author's own runs to the [`Sample`](super::sample::Sample).

use std::time::Duration;

use essaim_jobs::{BlobId, ChunkIndex, NodeId};

use super::belief::CREDIT;
use super::{Bound, Stranger, Verification};
use crate::context::Context;

/// Running time of the drawn chunks that each of the author's threads gets at once. The author's
/// results count in batches, and its threads must not run out of draws in between.
const AHEAD: Duration = Duration::from_millis(400);
/// Minimum number of these chunks.
const MIN_AHEAD_CHUNKS: u128 = 1;
/// Maximum number of these chunks.
const MAX_AHEAD_CHUNKS: u128 = 64;
/// Time after which a job no longer waits for an author's node that was to run chunks, but runs none.
const PREPARING: Duration = Duration::from_secs(10);

impl Verification {
    /// Records that a stranger's result stands for a chunk. The results of a member get their tickets
    /// once it has passed a vouched check: a clumsy liar must not end the sample's round.
    pub(crate) fn add_to_sample(&mut self, chunk: ChunkIndex, stranger: Stranger, digest: BlobId) {
        self.sample.put(chunk, stranger, digest);
        let is_new = |node| self.members.get(&node).is_none_or(|member| !member.is_sampled);
        if !matches!(stranger, Stranger::Member(node) if is_new(node)) {
            self.sample.give_ticket(chunk);
        }
    }

    pub(crate) fn trust_helpers(&mut self) {
        self.sample.trusts_helpers = true;
    }

    /// Records that this node takes a helper's result for its own. The vote that follows proves
    /// nothing.
    pub(crate) fn accept(&mut self, chunk: ChunkIndex, helper: u32) {
        self.accepted.insert(chunk, helper);
    }

    /// True if the next vote of the author's node for a chunk is a helper's result.
    pub(crate) fn is_accepted(&self, chunk: ChunkIndex) -> bool {
        self.accepted.contains_key(&chunk)
    }

    /// Drops a helper's result that has come too late for a vote. Returns false if there is none.
    pub(crate) fn take_accepted(&mut self, chunk: ChunkIndex) -> bool {
        self.accepted.remove(&chunk).is_some()
    }

    /// Compares a run on one of the author's machines with the results of strangers. Those that agree
    /// are vouched for.
    pub(super) fn on_own_run(&mut self, chunk: ChunkIndex, digest: BlobId) {
        let agreeing =
            self.ballots.get(&chunk).map(|ballot| ballot.runners(|vote| vote.digest == digest));
        for node in agreeing.unwrap_or_default() {
            self.members
                .entry(node)
                .and_modify(|member| member.credit = member.credit.saturating_add(CREDIT));
        }
        if let Some(Stranger::Helper(helper)) = self.sample.on_own_run(chunk, digest) {
            self.suspect(Stranger::Helper(helper));
        }
    }

    /// Drops a stranger's result for a chunk that fails everywhere, as the author's node has found.
    pub(crate) fn on_own_failure(&mut self, chunk: ChunkIndex) {
        self.sample.remove(chunk);
    }

    /// Takes the results of an earlier run out of the sample if they are from the author's `node`.
    pub(crate) fn exempt(&mut self, node: NodeId) {
        self.sample.exempt(node);
    }

    /// Returns the number of chunks that the author's node still has to run for the sample.
    pub(crate) fn backlog(&self) -> usize {
        self.sample.backlog()
    }

    /// Has the accepted results of a stranger that was caught run again.
    pub(crate) fn suspect(&mut self, stranger: Stranger) {
        let is_decided =
            |chunk| self.ballots.get(&chunk).is_some_and(|ballot| ballot.decided.is_some());
        self.sample.suspect(stranger, is_decided);
    }

    /// Notes if the author's node runs chunks, or is still expected to.
    pub(super) fn look_after_sample(&mut self, ctx: &Context) {
        self.can_prove = self.threads > 0 || (self.is_judge && ctx.now < self.began + PREPARING);
    }

    /// Draws results, and returns the chunks that the author's threads should be running for the
    /// sample. A chunk takes `chunk_micros` there.
    pub(crate) fn draw_sample(&mut self, chunk_micros: u32) -> Vec<ChunkIndex> {
        if !self.can_prove {
            return Vec::new();
        }
        self.sample.draw();
        if (self.is_closing || self.is_blocked) && self.sample.backlog() == 0 {
            self.is_blocked = false;
            self.sample.draw_rest();
        }
        let ahead = AHEAD.as_micros().checked_div(chunk_micros.into()).unwrap_or_default();
        self.ahead = ahead.clamp(MIN_AHEAD_CHUNKS, MAX_AHEAD_CHUNKS) as usize + 1;
        self.sample.due().take(self.ahead * usize::from(self.threads)).collect()
    }

    /// Asks the author's node to run a drawn chunk whose result is not accepted yet.
    pub(crate) fn check_drawn(&mut self, chunk: ChunkIndex) {
        self.auditor.on_check(chunk, true);
        self.ask_author(chunk, usize::MAX);
    }

    /// True if the author's node has failed to run the chunk.
    pub(crate) fn has_failed_here(&self, chunk: ChunkIndex) -> bool {
        self.failed_here.contains(chunk)
    }

    /// Does the same for a result that has just arrived, if it is drawn and need not wait long.
    pub(super) fn check_if_drawn(&mut self, chunk: ChunkIndex) {
        if self.can_prove {
            self.sample.draw();
        }
        let has_room = self.sample.backlog() <= self.ahead * usize::from(self.threads);
        if has_room && self.sample.is_due(chunk) {
            self.check_drawn(chunk);
        }
    }

    /// True if the sample waits for the author's run of a chunk.
    pub(crate) fn is_drawn(&self, chunk: ChunkIndex) -> bool {
        self.sample.is_due(chunk)
    }

    /// True if a stranger's result stands for a chunk, and no own run has confirmed it.
    pub(crate) fn is_unproven(&self, chunk: ChunkIndex) -> bool {
        self.sample.is_unproven(chunk)
    }

    /// Returns the hash of the accepted result of a chunk that is being stored.
    pub(crate) fn decided(&self, chunk: ChunkIndex) -> Option<BlobId> {
        self.ballots.get(&chunk)?.decided
    }

    /// Counts chunks that the author's node has run.
    pub(crate) fn count_own_runs(&mut self, runs: usize) {
        self.sample.own_runs += runs as u64;
    }

    /// Records that the author's node has confirmed an accepted result.
    pub(crate) fn prove(&mut self, chunk: ChunkIndex) {
        self.checks.checked += 1;
        self.sample.prove(chunk);
    }

    /// Returns the node from which an accepted result has come.
    pub(crate) fn source(&self, chunk: ChunkIndex) -> NodeId {
        match self.sample.source(chunk) {
            Some(Stranger::Member(node)) => node,
            Some(Stranger::Helper(_)) | None => self.me,
        }
    }

    /// Records that the author's node cannot run a chunk. Returns true if the job then cannot earn the
    /// bound that its user has asked for.
    pub(crate) fn skip(&mut self, chunk: ChunkIndex) -> bool {
        let is_needed = self.sample.is_asked() && self.sample.is_due(chunk);
        self.sample.skip(chunk);
        is_needed
    }

    /// Records that the result of a chunk is final, or its failure.
    pub(crate) fn seal_sample(&mut self, chunk: ChunkIndex) {
        self.sample.seal(chunk);
    }

    /// Drops a stranger's result for a chunk that is given up.
    pub(crate) fn give_up(&mut self, chunk: ChunkIndex) {
        self.sample.remove(chunk);
        self.sealed(chunk);
    }

    /// True if the job may end as far as its sample is concerned. Otherwise chunks are drawn for that.
    pub(crate) fn may_end(&mut self) -> bool {
        !(self.can_prove || self.sample.is_asked()) || self.sample.is_complete()
    }

    /// True if the sample does not wait for the author's run of one chunk, whose result has had its draw.
    pub(crate) fn may_end_with(&mut self, chunk: ChunkIndex) -> bool {
        if !self.sample.is_unproven(chunk) || !(self.can_prove || self.sample.is_asked()) {
            return true;
        }
        self.sample.draw_rest();
        !self.sample.is_due(chunk)
    }

    /// Forgets a chunk of an open job, which cannot run again once it is final.
    pub(crate) fn forget(&mut self, chunk: ChunkIndex) {
        self.sample.prove(chunk);
        self.give_up(chunk);
    }

    /// Returns the evidence about the strangers' results. Linear in their number.
    pub(crate) fn bound(&self) -> Bound {
        self.sample.bound()
    }
}
