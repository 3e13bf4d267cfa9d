//! Read-only views of a member's state, for display and tests.

use std::time::Duration;

use essaim_jobs::{ChunkIndex, ChunkSet, Leaf, NodeId};

use super::Member;
use crate::author::Author;
use crate::intervals;
use crate::io::{Checks, ChunkView, Holder, MemberView, View};
use crate::ledger::{Ledger, Rejection};
use crate::message::{Load, Record};
use crate::verification::Bound;

impl Member {
    /// Returns a summary of the job from this member's point of view.
    #[must_use]
    pub fn view(&self) -> View {
        let sealed = self.ctx.ledger.sealed();
        let open = self.chunks.held().difference(self.chunks.done()).difference(sealed);
        let mut members = vec![MemberView {
            node: self.ctx.config.me,
            load: self.chunks.load(),
            held: self.chunks.held().len(),
            done: self.chunks.done().len(),
            alive: true,
            silent: Duration::ZERO,
            behind: if open.is_empty() {
                Duration::ZERO
            } else {
                self.chunks.longest_flight(self.ctx.now)
            },
        }];
        for (node, signed) in self.ctx.records() {
            let Some(peer) = self.ctx.peers.get(node) else { continue };
            let open = signed.body.held.difference(&signed.body.done).difference(sealed);
            let since = self.ctx.now.saturating_sub(peer.liveness.progress_at());
            members.push(MemberView {
                node: *node,
                load: peer.load,
                held: signed.body.held.difference(sealed).len(),
                done: signed.body.done.difference(sealed).len(),
                alive: peer.alive(),
                silent: self.ctx.now.saturating_sub(peer.liveness.heard_at()),
                behind: if open.is_empty() { Duration::ZERO } else { since },
            });
        }
        let votes = self.author.as_ref().map_or(0, |author| author.len());
        let checks = self.author.as_ref().map(|author| author.verification.checks());
        let checks = checks.unwrap_or_default();
        // The job's last result waits for the whole sample.
        let waiting = self.author.as_ref().filter(|author| !author.held_back.is_empty());
        let drawn = waiting.map_or(0, |author| author.verification.backlog() as u64);
        let kept = [
            self.chunks.in_flight(),
            self.chunks.grants().len(),
            self.outbox.len(),
            self.ctx.peers.len(),
            votes,
        ];
        View {
            sealed: sealed.len(),
            chunks: u64::from(self.ctx.config.chunks),
            rejected: self.rejected,
            kept: kept.iter().sum::<usize>() as u64,
            members,
            checks: Checks { held: checks.held + self.chunks.withheld() + drawn, ..checks },
        }
    }

    /// Returns the approximate memory used by the results that this member keeps until the author
    /// has stored them, in bytes.
    #[must_use]
    pub fn kept_bytes(&self) -> usize {
        self.outbox.kept_bytes()
    }

    /// True if this member knows a result of every chunk: a final one, or one that a living member
    /// of its group keeps.
    #[must_use]
    pub fn has_all_results(&self) -> bool {
        let living = self.ctx.ledger.records().iter().filter(|(node, _)| self.ctx.is_alive(node));
        let elsewhere = living.map(|(_, signed)| &signed.body.done);
        let here = [self.ctx.ledger.sealed(), self.chunks.done()];
        intervals::union(elsewhere.chain(here)).len() == u64::from(self.ctx.config.chunks)
    }

    /// Returns the state of one chunk, as known at the author's node.
    ///
    /// # Errors
    /// Returns [`Rejection::Chunks`] if the job has no such chunk.
    pub fn chunk(&self, chunk: ChunkIndex) -> Result<ChunkView, Rejection> {
        if chunk.0 >= self.ctx.config.chunks {
            return Err(Rejection::Chunks);
        }
        let sealed = self.ctx.ledger.sealed();
        let has = |record: &Record| record.held.contains(chunk);
        let mut holders = Vec::new();
        if self.chunks.held().contains(chunk) {
            holders.push(Holder {
                node: self.ctx.config.me,
                done: self.chunks.done().contains(chunk),
                running: self.chunks.running().any(|running| running == chunk),
            });
        }
        for (node, signed) in self.ctx.records() {
            let record = &signed.body;
            let Some(peer) = self.ctx.peers.get(node).filter(|peer| peer.alive() && has(record))
            else {
                continue;
            };
            let open = record.held.difference(&record.done).difference(sealed);
            let done = record.done.contains(chunk);
            // Only the number of running chunks is known: if it covers all open chunks, this chunk
            // is among them.
            let running = !done && open.len() <= u64::from(peer.load.running);
            holders.push(Holder { node: *node, done, running });
        }
        let voters = |author: &Author| author.verification.voters(chunk);
        let voices = self.author.as_ref().map_or_else(Vec::new, voters);
        Ok(ChunkView { sealed: sealed.contains(chunk), holders, voices })
    }

    /// Returns the first chunks that a member still has to run, at most `most` of them. For this
    /// member, returns the chunks that are running.
    #[must_use]
    pub fn open_of(&self, node: NodeId, most: usize) -> Vec<ChunkIndex> {
        if node == self.ctx.config.me {
            return self.chunks.running().take(most).collect();
        }
        let Some(record) = self.ctx.record_of(&node) else { return Vec::new() };
        let open = record.held.difference(&record.done).difference(self.ctx.ledger.sealed());
        open.iter().take(most).collect()
    }

    /// True if the author's node hands out all work, and members talk to it alone.
    #[must_use]
    pub fn is_dispatched(&self) -> bool {
        self.ctx.is_dispatched()
    }

    /// True if a chunk could run twice unless this member knows of each start. The worker should then start no chunk from
    /// before the member's next input until its outputs are carried out.
    #[must_use]
    pub fn must_know_starts(&self) -> bool {
        self.chunks.must_know_starts()
    }

    /// Returns the current workload of this member.
    #[must_use]
    pub fn load(&self) -> Load {
        self.chunks.load()
    }

    /// Returns the number of this node's own threads, without those of helpers.
    #[must_use]
    pub fn own_threads(&self) -> u16 {
        self.chunks.threads() - self.helpers
    }

    /// Returns the number of the latest [`Input::Threads`](crate::Input::Threads).
    #[must_use]
    pub fn given_threads(&self) -> u16 {
        self.own_threads() + self.chunks.spare_threads
    }

    /// Returns the results that this member keeps for the author.
    pub fn kept_results(&self) -> impl Iterator<Item = (ChunkIndex, &Leaf)> {
        self.outbox.results()
    }

    /// True if this node's run of a chunk decides about the results of others. No helper may run
    /// such a chunk.
    #[must_use]
    pub fn is_deciding(&self, chunk: ChunkIndex) -> bool {
        let is_shared = |author: &Author| {
            !self.chunks.held().contains(chunk)
                || author.verification.is_given_away(chunk)
                || author.verification.is_drawn(chunk)
        };
        self.chunks.is_urgent(chunk) || self.author.as_ref().is_some_and(is_shared)
    }

    /// Returns the number of helpers' cores that cannot delay the job: this node alone would finish
    /// all of their chunks before the other members finish the rest.
    #[must_use]
    pub fn room_for_helpers(&self) -> u64 {
        let peers = self.ctx.peers.values().filter(|peer| peer.holds());
        let others: u64 = peers.map(|peer| u64::from(peer.load.threads)).sum();
        let open = u64::from(self.ctx.config.chunks) - self.ctx.ledger.sealed().len();
        let own = u64::from(self.own_threads().max(1));
        // Each core has two chunks.
        (open.saturating_sub(self.chunks.withheld()) * own)
            .checked_div(2 * others)
            .unwrap_or(u64::MAX)
    }

    /// True if this member holds chunks that it has not handed to the worker yet.
    #[must_use]
    pub fn has_more_for_worker(&self) -> bool {
        self.chunks.has_more_for_worker()
    }

    /// Returns the chunks that this node's worker has received and not finished.
    pub fn at_worker(&self) -> impl Iterator<Item = ChunkIndex> {
        self.chunks.at_worker()
    }

    /// Returns up to `most` chunks without an accepted result, with the members that sent results.
    pub fn half_heard(&self, most: usize) -> Vec<(ChunkIndex, Vec<NodeId>)> {
        let undecided = self.author.iter().flat_map(|author| author.verification.undecided());
        undecided.take(most).collect()
    }

    /// Returns the number of passed checks and the number of wrong results for each node. Only the
    /// author's member counts them, from its creation on.
    pub fn votes(&self) -> impl Iterator<Item = (NodeId, u32, u32)> {
        self.author.iter().flat_map(|author| author.verification.standing())
    }

    /// Returns the evidence about the strangers' results. It holds only for a job that is done, and
    /// is empty except at the author's member. Linear in the number of results.
    #[must_use]
    pub fn bound(&self) -> Bound {
        self.author.as_ref().map(|author| author.verification.bound()).unwrap_or_default()
    }

    /// Returns the chunks whose outputs are known to be final, for tests.
    #[must_use]
    pub fn sealed(&self) -> &ChunkSet {
        self.ctx.ledger.sealed()
    }

    /// Returns this member's replica of the shared ledger, for tests.
    #[must_use]
    pub fn ledger(&self) -> &Ledger {
        &self.ctx.ledger
    }

    /// Returns the identifier of this member's group, for tests.
    #[must_use]
    pub fn group(&self) -> u64 {
        self.ctx.group
    }

    /// Returns the chunks that this member holds, for tests.
    #[must_use]
    pub fn held(&self) -> &ChunkSet {
        self.chunks.held()
    }

    /// True if `node` is a member that is thought to be alive.
    #[must_use]
    pub fn is_alive(&self, node: &NodeId) -> bool {
        self.ctx.record_of(node).is_some()
            && self.ctx.peers.get(node).is_some_and(|peer| peer.alive())
    }
}
