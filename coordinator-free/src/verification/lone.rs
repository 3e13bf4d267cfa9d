//! Jobs in which nothing can be checked: the author's node runs no chunks, and only one member
//! does. After a wait for others, that member's results are believed as they arrive.

use std::time::Duration;

use essaim_jobs::{ChunkIndex, NodeId};

use super::checks::ALONE;
use super::{Rule, Verification};
use crate::context::Context;

/// Wait for other members under `audit` if no other node is connected. An announcement reaches the
/// whole swarm within this time.
const ANNOUNCED: Duration = Duration::from_secs(2);

impl Verification {
    /// Returns the only member that runs chunks, if the job needs no further one.
    fn uncheckable(&self, ctx: &Context) -> Option<NodeId> {
        if self.is_judge || self.is_copies() {
            return None;
        }
        let mut members = ctx.peers.iter().filter(|(_, peer)| peer.runs_chunks());
        let (first, _) = members.next()?;
        members.next().is_none().then_some(*first)
    }

    /// Notes since when one member has been alone, and accepts its results if that is long enough.
    pub(super) fn find_lone(&mut self, ctx: &Context) {
        let since = |node| (node, self.alone_since(ctx, node));
        self.lone = self.uncheckable(ctx).map(since);
        self.believe_lone(ctx);
    }

    /// Returns the member that needs no checks to get chunks. If nobody else is expected, it works
    /// at full speed during the wait for others.
    pub(super) fn unlimited_lone(&self, ctx: &Context) -> Option<NodeId> {
        self.lone_after(ctx, Duration::ZERO)
    }

    /// Returns the member that has been alone for long enough, still is, and is not known to lie or
    /// to err. If nobody else is expected, the time `short` is long enough.
    fn lone_after(&self, ctx: &Context, short: Duration) -> Option<NodeId> {
        let wait = if self.rule == Rule::Audit && ctx.knows_only_one() { short } else { ALONE };
        let node = self.uncheckable(ctx)?;
        let is_suspected = self.auditor.standing(&node).is_suspected();
        (ctx.now >= self.alone_since(ctx, node) + wait && !is_suspected).then_some(node)
    }

    /// Returns the time since which the only member has been alone.
    fn alone_since(&self, ctx: &Context, node: NodeId) -> Duration {
        self.lone.filter(|(known, _)| *known == node).map_or(ctx.now, |(_, since)| since)
    }

    /// Accepts the results of a lone member that nobody contradicts.
    fn believe_lone(&mut self, ctx: &Context) {
        let Some(node) = self.lone_after(ctx, ANNOUNCED) else { return };
        let is_plain = |chunk: &ChunkIndex| {
            let ballot = self.ballots.get(chunk);
            !self.doubted.contains(*chunk)
                && ballot.is_some_and(|ballot| ballot.is_single() && ballot.own_runs() == 1)
        };
        let chunks: Vec<ChunkIndex> = self.auditor.undecided(&node).filter(is_plain).collect();
        self.checks.unchecked += chunks.len() as u64;
        chunks.into_iter().for_each(|chunk| self.believe_first(ctx, chunk));
    }
}
