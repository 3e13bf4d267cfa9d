//! Acceptance of unchecked results from members that have passed enough checks.

use essaim_jobs::{ChunkIndex, NodeId};

use super::ballot::Ballot;
use super::credibility::PROVEN;
use super::{FEW, Rule, Verification, members_here};
use crate::context::Context;

impl Verification {
    /// Records that a result of the member `node` has passed a check.
    pub(super) fn pass(&mut self, ctx: &mut Context, node: NodeId, chunk: ChunkIndex) {
        let Some(ballot) = self.ballots.get(&chunk) else { return };
        let (index, drawn_at) = (ballot.index, ballot.drawn_at);
        let is_pending =
            |chunk: &ChunkIndex| self.ballots.get(chunk).is_some_and(Ballot::is_pending);
        let open = self.members.get(&node).map(|member| &member.open);
        let unsettled = open.into_iter().flatten().find(|(_, chunk)| is_pending(chunk));
        let unsettled = unsettled.map_or(u32::MAX, |(index, _)| *index);
        self.grown.insert(node);
        let member = self.member(node);
        member.pass(index, chunk);
        member.settle(unsettled);
        let is_closing = member.closed_at.is_some_and(|closed_at| drawn_at >= closed_at);
        member.closing_passes += u32::from(is_closing);
        if member.passed >= PROVEN && !member.is_proven {
            member.is_proven = true;
            self.level.proven += 1;
            self.adjust_level(ctx);
            if !self.postponed.is_empty() && !self.is_early(ctx) {
                for chunk in std::mem::take(&mut self.postponed) {
                    self.count(ctx, chunk);
                }
            }
        }
    }

    /// Accepts the results of a member that has passed enough checks.
    pub(super) fn release(&mut self, ctx: &mut Context, node: NodeId) {
        if self.is_closing {
            self.close(ctx, node);
        }
        let Some(member) = self.members.get(&node).filter(|member| !member.is_banned) else {
            return;
        };
        if member.is_quarantined {
            return self.release_checked(node);
        }
        let until = member.believed_until(&self.level);
        // A confirmed result is wrong only if both members are, so fewer checks suffice.
        let is_enough =
            self.level.is_calm && member.settled >= self.level.recent().div_ceil(2).max(PROVEN);
        let Some(last) = is_enough.then_some(u32::MAX).or(until) else { return };
        // A confirmation counts at once, a contradiction only after further votes: as long as one
        // waits for these, the member is not believed.
        let is_disputed =
            |chunk: &ChunkIndex| self.ballots.get(chunk).is_some_and(|b| b.is_disputed);
        if member.open.values().any(is_disputed) {
            return;
        }
        // Two keys of one liar confirm each other at once, while honest checkers still run the
        // other chunks: nothing is believed before the checks of earlier results have ended.
        let is_pending =
            |chunk: &ChunkIndex| self.ballots.get(chunk).is_some_and(Ballot::is_pending);
        let open = member.open.range(..=last).take_while(|(_, chunk)| !is_pending(chunk));
        let open: Vec<(u32, ChunkIndex)> = open.map(|(index, chunk)| (*index, *chunk)).collect();
        for (index, chunk) in open {
            let may_skip_check = Some(index) <= until && !self.checks_all();
            let Some(ballot) = self.ballots.get(&chunk) else { continue };
            if let Some(vote) = ballot.votes.first()
                && (ballot.is_passed
                    || (vote.is_own_run && may_skip_check && !self.doubted.contains(chunk)))
                && !ballot.is_pending()
                && !ballot.is_disputed
            {
                let digest = vote.digest;
                self.believe(chunk, digest);
            }
        }
    }

    /// Accepts the results of a suspected member once all of them are confirmed.
    pub(super) fn release_checked(&mut self, node: NodeId) {
        let needed = self.level.needed.max(PROVEN);
        let Some(member) = self.members.get_mut(&node) else { return };
        let is_confirmed = |chunk: &ChunkIndex| {
            self.ballots.get(chunk).is_some_and(|b| b.is_confirmed() && !b.is_for_author)
        };
        let is_trusted = member.passed >= needed;
        if !(self.is_closing || is_trusted) || !member.open.values().all(is_confirmed) {
            return;
        }
        member.is_quarantined = !is_trusted;
        let open: Vec<ChunkIndex> = member.open.values().copied().collect();
        self.believe_first(open);
    }

    /// Accepts the first result returned for each of the chunks.
    pub(super) fn believe_first(&mut self, chunks: Vec<ChunkIndex>) {
        for chunk in chunks {
            let first = self.ballots.get(&chunk).and_then(|ballot| ballot.votes.first());
            if let Some(digest) = first.map(|vote| vote.digest) {
                self.believe(chunk, digest);
            }
        }
    }

    /// Adjusts the level of suspicion, which determines the share of results to check. If it has
    /// grown, further open results are checked.
    pub(super) fn adjust_level(&mut self, ctx: &mut Context) {
        if self.rule != Rule::Audit {
            return;
        }
        let more = self.level.update(f64::from(self.chunks) / members_here(ctx) as f64);
        if more == 0.0 {
            return;
        }
        let open: Vec<ChunkIndex> =
            self.members.values().flat_map(|m| m.open.values().copied()).collect();
        for chunk in open {
            let is_single = self.ballots.get(&chunk).is_some_and(Ballot::is_single);
            if is_single && ctx.chance() < more {
                self.check(ctx, chunk);
            }
        }
    }

    /// True if the results of all members have equal weight, because too few are proven reliable.
    /// These are [`FEW`], but at most half of the members and at least a quarter of them.
    pub(super) fn is_early(&self, ctx: &Context) -> bool {
        // A liar that answers at once is proven first, and must not be alone among the proven.
        let members = members_here(ctx);
        self.level.proven as usize <= (members / 4).max(FEW.min(members / 2))
    }
}
