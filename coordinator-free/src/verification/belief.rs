//! Connects the members' votes to the [`Auditor`](super::Auditor): tells it of passed checks and of
//! the end of a member's work, and carries out its verdicts.

use std::time::Duration;

use essaim_jobs::{ChunkIndex, NodeId};

use super::{FEW, Rule, Verdict, Verification, members_here};
use crate::context::Context;

/// Number of a member's confirmations that count for each of its results that an own run confirms.
pub(super) const CREDIT: u32 = 32;
/// Idle time of all members after which the final checks begin early.
const STANDSTILL: Duration = Duration::from_secs(2);

impl Verification {
    /// True if a confirmation by `node` counts for a chunk. While the author's node can still run the
    /// chunk, only own runs vouch for a stranger: keys of one liar would vouch for one another.
    pub(super) fn is_vouched(&self, ctx: &Context, node: &NodeId, chunk: ChunkIndex) -> bool {
        !self.can_prove
            || self.failed_here.contains(chunk)
            || self.ballots.get(&chunk).is_some_and(|ballot| ballot.vote_of(&self.me).is_some())
            || ctx.is_own(node)
            || self.members.get(node).is_some_and(|member| member.credit > 0)
    }

    /// Records that the first result of a chunk has passed a check.
    pub(super) fn pass(&mut self, ctx: &mut Context, chunk: ChunkIndex, is_vouched: bool) {
        let Some(ballot) = self.ballots.get(&chunk) else { return };
        let Some(owner) = ballot.owner else { return };
        self.auditor.passed(chunk, is_vouched);
        if ballot.is_for_author {
            self.auditor.on_check(chunk, false);
        }
        self.grown.insert(owner);
        if is_vouched && !std::mem::replace(&mut self.member(owner).is_sampled, true) {
            self.auditor.undecided(&owner).for_each(|chunk| self.sample.give_ticket(chunk));
        }
        let is_news = self.auditor.standing(&owner).is_proven() && self.proven.insert(owner);
        if is_news && !self.postponed.is_empty() && !self.is_early(ctx) {
            self.count_postponed(ctx);
        }
    }

    /// Records that enough members agree on the first result of a chunk.
    pub(super) fn confirm(&mut self, ctx: &mut Context, chunk: ChunkIndex) {
        let Some(ballot) = self.ballots.get(&chunk) else { return };
        let checkers = ballot.runners(|vote| Some(vote.worker) != ballot.owner);
        let vouched = checkers.into_iter().find(|node| self.is_vouched(ctx, node, chunk));
        if let Some(member) = vouched.and_then(|node| self.members.get_mut(&node)) {
            member.credit = member.credit.saturating_sub(1);
        }
        self.alone.remove(&chunk);
        self.pass(ctx, chunk, vouched.is_some());
    }

    /// Carries out the auditor's next verdict. Returns false if there is none.
    pub(super) fn follow_verdict(&mut self, ctx: &mut Context) -> bool {
        let (made, ended) = self.sample.draws();
        self.auditor.set_draws(made, if self.can_prove { ended } else { made });
        match self.auditor.poll() {
            Some(Verdict::Check(chunk)) => {
                let is_idle = self.ballots.get(&chunk).is_some_and(|ballot| !ballot.is_pending());
                if is_idle && self.auditor.is_checking(chunk) {
                    self.check(ctx, chunk);
                }
            }
            Some(Verdict::Believe(chunk)) => self.believe_first(ctx, chunk),
            None => return false,
        }
        true
    }

    /// Accepts the first result returned for a chunk.
    pub(super) fn believe_first(&mut self, ctx: &Context, chunk: ChunkIndex) {
        let first = self.ballots.get(&chunk).and_then(|ballot| ballot.vote_of(&ballot.owner?));
        if let Some(digest) = first.map(|vote| vote.digest) {
            self.believe(ctx, chunk, digest);
        }
    }

    /// True if the results of all members have equal weight, because too few are proven reliable.
    /// These are [`FEW`], but at most half of the members and at least a quarter of them.
    pub(super) fn is_early(&self, ctx: &Context) -> bool {
        // A liar that answers at once is proven first, and must not be alone among the proven.
        let members = members_here(ctx);
        self.proven.len() <= (members / 4).max(FEW.min(members / 2))
    }

    fn count_postponed(&mut self, ctx: &mut Context) {
        for chunk in std::mem::take(&mut self.postponed) {
            self.count(ctx, chunk);
        }
    }

    /// Begins the final checks of a job's results when no chunks are left to give away.
    pub(crate) fn begin_closing(&mut self, ctx: &mut Context) {
        if !self.is_closing && self.rule != Rule::Own {
            self.is_closing = true;
            self.count_postponed(ctx);
            self.close_all();
        }
    }

    /// Begins the final checks early if disputed results keep all members from getting more chunks.
    /// Nobody else would ever resolve the disputes.
    pub(super) fn end_standstill(&mut self, ctx: &mut Context) {
        let is_busy = self.members.values().any(|member| !member.is_banned && member.awaited() > 0);
        if is_busy || self.is_judge || self.ballots.is_empty() {
            self.busy_at = ctx.now;
        } else if ctx.now >= self.busy_at + STANDSTILL {
            self.begin_closing(ctx);
        }
    }

    /// Stops the final checks of a job's results when there are chunks to give away again.
    pub(crate) fn stop_closing(&mut self) {
        self.is_closing = false;
    }

    /// Begins the final checks of a member's results if the job is near its end, and the member has
    /// run all its chunks.
    pub(crate) fn close(&mut self, node: NodeId) {
        if self.is_closing && self.members.get(&node).is_none_or(|member| member.leased.is_empty())
        {
            self.auditor.close(node);
        }
    }

    pub(super) fn close_all(&mut self) {
        let members = self.members.keys().copied().take_while(|_| self.is_closing);
        members.collect::<Vec<_>>().into_iter().for_each(|node| self.close(node));
    }
}
