//! Chunks that run twice, because a member was given up and has returned. In a job without copies, one run ends.

use essaim_jobs::{ChunkSet, NodeId};

use super::Member;
use crate::message::Message;

impl Member {
    /// Ends one run of each chunk in `open` that `node` has without a lease while another member has it, too. That of `node`
    /// goes on only if it is surely further: the node may have slept, or taken the chunk while it was cut off. Returns the
    /// chunks that `node` is to drop.
    pub(super) fn end_doubles(&mut self, node: NodeId, open: &ChunkSet) -> ChunkSet {
        let mut behind = ChunkSet::new();
        if self.ctx.config.tuning.has_copies() {
            return behind;
        }
        let Some(author) = &mut self.author else { return behind };
        let verification = &mut author.verification;
        let unleased = open.difference(verification.leased_to(&node).unwrap_or(&ChunkSet::new()));
        let is_ahead = verification.is_ahead(self.ctx.now, &node);
        let ahead =
            if is_ahead { verification.ended_leases(&node, &unleased) } else { ChunkSet::new() };
        let ahead: ChunkSet =
            ahead.iter().filter(|chunk| !self.chunks.is_bound_to(*chunk)).collect();
        let here: ChunkSet =
            self.chunks.running().filter(|chunk| unleased.contains(*chunk)).collect();
        for chunk in unleased.iter() {
            let others = verification.others_running(node, chunk);
            if ahead.contains(chunk) {
                let chunks = ChunkSet::of(chunk);
                for other in others {
                    verification.end_lease(other, &chunks);
                    self.ctx.send(other, Message::Abandon { chunks: chunks.clone() });
                }
            } else if !others.is_empty() || here.contains(chunk) {
                behind.add(chunk);
            }
        }
        self.abandon(&here.intersection(&ahead));
        if !behind.is_empty() {
            self.ctx.send(node, Message::Abandon { chunks: behind.clone() });
        }
        behind
    }

    /// Drops those of `chunks` that this member has not finished, even if they are running.
    pub(super) fn abandon(&mut self, chunks: &ChunkSet) {
        let open = chunks.intersection(self.chunks.held()).difference(self.chunks.done());
        if !open.is_empty() {
            self.ctx.decisions.of_chunks(
                None,
                &open,
                "chunks are dropped: another member is further on with them",
            );
            self.drop_chunks(&open);
            self.gossip.lease_moved();
        }
    }
}
