//! Member of an open job. Each of its chunks is one run of a step, at the node that the author has chosen.

use std::collections::BTreeMap;

use essaim_jobs::{ChunkIndex, ChunkSet, NodeId};

use super::Member;
use crate::message::Message;
use crate::seals;

impl Member {
    /// Returns the members that take further chunks, each with the number that it runs at once.
    #[must_use]
    pub fn seats(&self) -> BTreeMap<NodeId, u16> {
        let stays = |node| self.ctx.record_of(node).is_some_and(|record| record.leaving.is_none());
        let peers = self.ctx.peers.iter().filter(|(node, peer)| peer.alive() && stays(node));
        let all = peers.map(|(node, peer)| (*node, peer.load.threads));
        all.chain([(self.ctx.config.me, self.own_threads())])
            .filter(|(_, threads)| *threads > 0)
            .collect()
    }

    /// True if [`Input::Step`](crate::Input::Step) would let this member run a chunk.
    #[must_use]
    pub fn takes_step(&self, chunk: ChunkIndex) -> bool {
        let config = &self.ctx.config;
        let chunks = &self.chunks;
        let is_known = [chunks.held(), chunks.done(), self.ctx.ledger.sealed()]
            .iter()
            .any(|set| set.contains(chunk));
        // Chunks that the author has stopped may still be here.
        let has_room = chunks.queued() <= 2 * u32::from(chunks.threads());
        config.tuning.is_open
            && chunk.0 < config.chunks
            && !is_known
            && has_room
            && !chunks.is_leaving()
    }

    pub(super) fn on_step(&mut self, chunk: ChunkIndex) {
        if self.takes_step(chunk) {
            self.chunks.run_first(chunk);
            self.gossip.load_changed();
        }
    }

    /// Seals the run of a step, so that its worker stops it, or drops its result.
    pub(super) fn on_settled(&mut self, chunk: ChunkIndex, worker: NodeId, is_running: bool) {
        let Some(author) = &mut self.author else { return };
        let chunks = ChunkSet::of(chunk);
        author.seals.add(&chunks);
        let is_peer = worker != self.ctx.config.me;
        if is_peer && is_running {
            for seal in seals::sign(&self.ctx, &chunks) {
                self.ctx.send(worker, Message::Seal(seal));
            }
        } else if is_peer && !self.ctx.is_in_multicast(&worker) {
            author.seals.owe(worker, &chunks);
        }
        self.ctx.run_reports.sealed(chunk);
        self.ctx.ledger.seal(&chunks);
        self.drop_sealed(&chunks);
    }
}
