//! Jobs in which nothing can be checked: the author's node runs no chunks, and only one member
//! does. After a wait for others, that member's results are believed as they arrive.

use essaim_jobs::{ChunkIndex, NodeId};

use super::Verification;
use super::checks::ALONE;
use crate::context::Context;

/// Returns the only member that runs chunks, if there is exactly one.
fn only_member(ctx: &Context) -> Option<NodeId> {
    let mut members = ctx.peers.iter().filter(|(_, peer)| peer.runs_chunks());
    let (first, _) = members.next()?;
    members.next().is_none().then_some(*first)
}

impl Verification {
    /// Notes since when one member has been alone, and accepts its results if that is long enough.
    pub(super) fn find_lone(&mut self, ctx: &Context) {
        let since = |node| self.lone.filter(|(known, _)| *known == node).unwrap_or((node, ctx.now));
        self.lone = only_member(ctx).filter(|_| !self.is_judge && !self.is_copies()).map(since);
        self.believe_lone(ctx);
    }

    /// Returns the member whose results are believed unchecked. It has been alone for long enough,
    /// still is, and is not known to lie or to err.
    pub(super) fn believed_lone(&self, ctx: &Context) -> Option<NodeId> {
        let (node, _) =
            self.lone.filter(|(_, since)| ctx.now >= *since + ALONE && !self.is_judge)?;
        let is_suspected = self.members.get(&node).is_some_and(|member| member.is_quarantined);
        only_member(ctx).filter(|only| *only == node && !is_suspected)
    }

    /// Accepts the results of a lone member that nobody contradicts.
    pub(super) fn believe_lone(&mut self, ctx: &Context) {
        let Some(member) = self.believed_lone(ctx).and_then(|node| self.members.get(&node)) else {
            return;
        };
        let is_plain = |chunk: &ChunkIndex| {
            let ballot = self.ballots.get(chunk).filter(|_| !self.doubted.contains(*chunk));
            ballot.is_some_and(|ballot| ballot.is_single() && ballot.own_runs() == 1)
        };
        let chunks: Vec<ChunkIndex> = member.open.values().copied().filter(is_plain).collect();
        self.checks.unchecked += chunks.len() as u64;
        self.believe_first(chunks);
    }
}
