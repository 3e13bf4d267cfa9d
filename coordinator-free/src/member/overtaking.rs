//! Overtaking: the author's idle threads run chunks that are late at other members.
//!
//! The author's node has all inputs, and needs no line for its outputs, so it need not wait for any
//! peer. If a peer has begun to run chunks, it does wait once per job for as long as a chunk takes,
//! because a result or a grant may be about to arrive (the rule of ski rental: Karlin, Manasse,
//! Rudolph and Sleator, 1988).

use std::time::Duration;

use essaim_jobs::ChunkSet;

use super::Member;
use crate::io::Output;
use crate::peer::Peer;

impl Member {
    /// Returns the time from which on this member overtakes others, if it is waiting for that.
    pub(super) fn overtake_at(&self) -> Option<Duration> {
        let chunk = Duration::from_micros(self.chunks.chunk_micros().into());
        if chunk.is_zero() {
            return None;
        }
        let since = self.idle_since?;
        let has_begun = |peer: &Peer| peer.load.running > 0 || peer.load.chunk_micros > 0;
        Some(if self.ctx.peers.values().any(has_begun) { since + chunk } else { since })
    }

    /// Has the author's idle threads run copies of the first chunks without a final output.
    pub(super) fn overtake(&mut self) {
        let may_copy = self.ctx.is_author() && self.ctx.config.tuning.has_copies();
        let is_idle = may_copy && self.chunks.has_idle_thread();
        if is_idle && !self.chunks.has_own_work() {
            self.idle_since.get_or_insert(self.ctx.now);
        }
        let has_waited = self.overtake_at().is_some_and(|at| at <= self.ctx.now);
        if self.chunks.has_own_work() {
            if !has_waited {
                self.idle_since = None;
            }
        } else if is_idle && has_waited {
            let open =
                ChunkSet::from(0..self.ctx.config.chunks).difference(self.ctx.ledger.sealed());
            let run = self.chunks.run_copies(self.ctx.now, &open, self.helpers);
            if !run.is_empty() {
                self.ctx.emit(Output::Run(run));
            }
        }
    }
}
