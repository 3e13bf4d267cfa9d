//! End of a job at a failed chunk. The members delete their results when the job ends, so the author's node first stores the
//! outputs that are finished. Meanwhile it starts no chunk, and gives none away.

use std::time::Duration;

use essaim_jobs::{ChunkSet, Leaf};

use super::Member;
use crate::author::Halting;
use crate::io::Notice;
use crate::message::Reason;

/// Maximum wait for finished results of which none arrives. It exceeds the longest interval at which a member sends them again.
const PATIENCE: Duration = Duration::from_secs(12);

impl Member {
    /// Begins to end the job because of a failure. The first one is reported.
    pub(super) fn halt(&mut self, failure: Notice) {
        // A result that still needs checks is not finished, and a stranger could claim any.
        if self.ctx.config.are_results_checked() {
            self.ctx.notify(failure);
            return self.close(Reason::Failed);
        }
        let Some(author) = &mut self.author else { return };
        let until = self.ctx.now + PATIENCE;
        author.halting.get_or_insert(Halting { failure, awaited: None, until });
    }

    /// True if this is the author's member, and the job is about to end because of a failure.
    pub(super) fn is_halting(&self) -> bool {
        self.author.as_ref().is_some_and(|author| author.halting.is_some())
    }

    /// Ends a halting job, unless a result that was finished before is still on its way.
    pub(super) fn close_if_halted(&mut self) {
        if !self.is_halting() {
            return;
        }
        let finished = self.finished_chunks();
        let has_all_reports = self.has_all_reports();
        let Some(author) = &mut self.author else { return };
        let Some(halting) = &mut author.halting else { return };
        if has_all_reports {
            halting.awaited.get_or_insert_with(|| finished.clone());
        }
        let left = halting.awaited.as_ref().map(|awaited| awaited.intersection(&finished));
        let is_left = |chunk| left.as_ref().is_none_or(|left| left.contains(chunk));
        if author.collecting.iter().copied().any(is_left) {
            halting.until = self.ctx.now + PATIENCE;
        }
        if left.is_some_and(|left| left.is_empty()) || self.ctx.now >= halting.until {
            self.ctx.notify(halting.failure.clone());
            self.close(Reason::Failed);
        }
    }

    /// Returns the chunks that have run here or at a live member, and whose results this node has yet to receive or to store.
    fn finished_chunks(&self) -> ChunkSet {
        let Some(author) = &self.author else { return ChunkSet::new() };
        let own = self.outbox.results().filter(|(_, leaf)| !matches!(leaf, Leaf::Failed(_)));
        let mut finished: ChunkSet = own.map(|(chunk, _)| chunk).collect();
        for (node, _) in self.ctx.peers.iter().filter(|(_, peer)| peer.alive()) {
            let Some(record) = self.ctx.record_of(node) else { continue };
            match self.ctx.exclusions.of(node) {
                Some(failed) => finished.union(&record.done.difference(failed)),
                None => finished.union(&record.done),
            }
        }
        let mut finished = finished.difference(&author.failures.chunks().collect());
        let arriving = author.collecting.iter().filter(|chunk| !author.failures.gives_up(**chunk));
        finished.union(&arriving.copied().collect());
        finished.difference(self.ctx.ledger.sealed())
    }

    /// True unless the author has just returned, and a live member has yet to report what it has run meanwhile.
    fn has_all_reports(&self) -> bool {
        let mut live = self.ctx.peers.iter().filter(|(_, peer)| peer.alive());
        !self.ctx.config.resume.again || live.all(|(node, _)| self.ctx.record_of(node).is_some())
    }
}
