//! Consequences of a wrong result (a strike) for the member that returned it. Everything that only
//! this member has said is checked again.
//!
//! Honest results can differ between engines, and anybody can name any engine. Within the job, a
//! strike therefore has the same consequences whatever the engine. The member is accused, to the
//! user and in later jobs, only for results of the engine that has decided the chunk.

use essaim_jobs::{ChunkIndex, NodeId};

use super::ballot::Ballot;
use super::credibility::PROVEN;
use super::{DISPUTES, Rule, Step, Verification};
use crate::context::Context;

/// Number of passed checks per wrong result that a member needs to avoid a ban. A single wrong
/// result leads to no ban.
pub(super) const GOOD_FOR_STRIKE: u32 = 40;
/// Number of passed checks per wrong result needed to avoid a ban, if every result is checked. Good
/// results are counted sooner then.
const QUORUM_GOOD_FOR_STRIKE: u32 = 20;

impl Verification {
    /// Penalizes a member for a wrong result, and has its other results checked again. This
    /// concerns everything that only it has said; its confirmations are withdrawn. A member that
    /// errs again is banned, unless it was right very often. `is_first` is true if it was a first
    /// vote, not a check. `is_fault` is false if the member's engine may explain the result.
    pub(super) fn strike(
        &mut self,
        ctx: &mut Context,
        node: NodeId,
        is_first: bool,
        is_fault: bool,
    ) {
        let good = if self.rule == Rule::Audit { GOOD_FOR_STRIKE } else { QUORUM_GOOD_FOR_STRIKE };
        let member = self.member(node);
        if member.is_banned {
            return;
        }
        let was_liar = member.is_liar();
        member.strikes += 1;
        member.faults += u32::from(is_fault);
        let was_proven = std::mem::take(&mut member.is_proven);
        member.was_reliable |= is_first && member.settled >= PROVEN;
        let is_caught = member.is_liar() && !was_liar;
        (member.passed, member.settled, member.results) = (0, 0, 0);
        member.is_quarantined = true;
        member.passes.clear();
        (member.closed_at, member.closing_passes) = (None, 0);
        member.is_banned = member.strikes >= 2 && member.good < good * member.strikes;
        let is_banned = member.is_banned;
        let is_accused = member.faults >= 2 && member.good < good * member.faults;
        let open: Vec<ChunkIndex> = member.open.values().copied().collect();
        let confirmed = std::mem::take(&mut member.confirmed);
        self.checks.wrong_peers += u64::from(is_fault && member.faults == 1);
        self.level.is_calm = false;
        self.level.proven -= u32::from(was_proven);
        self.level.caught += u32::from(is_caught);
        if is_banned {
            self.level.banned += 1;
            self.steps.extend(is_accused.then_some(Step::Accuse(node)));
            self.steps.push_back(Step::Ban(node));
            self.withdraw_checks(ctx, node);
        }
        let open = if is_banned { self.voted(node) } else { open };
        for chunk in open {
            if is_banned {
                self.remove_vote(ctx, chunk, node);
            } else if self.ballots.get(&chunk).is_some_and(Ballot::is_single) {
                self.check(ctx, chunk);
            }
        }
        for chunk in confirmed {
            self.withdraw_confirmation(ctx, chunk, node);
        }
        self.adjust_level(ctx);
        if !is_banned {
            self.release(ctx, node);
        }
    }

    /// Penalizes all members that claim a successful run of a chunk that fails at the author's node.
    /// A member that has only kept the result for another one could not know that it is wrong.
    pub(crate) fn refute(&mut self, ctx: &mut Context, chunk: ChunkIndex) {
        let Some(ballot) = self.ballots.get(&chunk) else { return };
        self.strike_all(ctx, chunk, &ballot.runners(|_| true), &[self.me]);
    }

    /// Asks the author's node to run a chunk that has succeeded at one member and failed at
    /// another.
    pub(crate) fn dispute(&mut self, chunk: ChunkIndex) {
        if self.ballots.get(&chunk).is_some_and(|ballot| ballot.decided.is_none()) {
            self.ask_author(chunk, DISPUTES);
        }
    }

    /// Penalizes several members for wrong statements about one chunk, which the runs of `judges`
    /// contradict.
    pub(crate) fn strike_all(
        &mut self,
        ctx: &mut Context,
        chunk: ChunkIndex,
        nodes: &[NodeId],
        judges: &[NodeId],
    ) {
        let me = self.me;
        for node in nodes.iter().filter(|node| **node != me) {
            let is_fault = ctx.run_reports.is_same_engine(chunk, *node, judges);
            self.strike(ctx, *node, true, is_fault);
        }
    }

    /// Returns the undecided chunks for which a member has returned a result.
    pub(super) fn voted(&self, node: NodeId) -> Vec<ChunkIndex> {
        let voted = |(_, ballot): &(&ChunkIndex, &Ballot)| {
            ballot.decided.is_none() && ballot.vote_of(&node).is_some()
        };
        self.ballots.iter().filter(voted).map(|(chunk, _)| *chunk).collect()
    }

    /// Withdraws an unreliable member's confirmation of another member's result.
    pub(super) fn withdraw_confirmation(
        &mut self,
        ctx: &mut Context,
        chunk: ChunkIndex,
        node: NodeId,
    ) {
        let Some(ballot) = self.ballots.get_mut(&chunk).filter(|b| b.decided.is_none()) else {
            return;
        };
        let Some(owner) = ballot.owner.filter(|owner| *owner != node) else { return };
        if ballot.vote_of(&node).is_none() {
            return;
        }
        let (index, was_passed) = (ballot.index, std::mem::take(&mut ballot.is_passed));
        if let Some(member) = self.members.get_mut(&owner).filter(|_| was_passed) {
            member.withdraw_pass(index);
        }
        self.remove_vote(ctx, chunk, node);
        if self.ballots.get(&chunk).is_some_and(Ballot::is_single) {
            self.check(ctx, chunk);
        }
    }

    /// Removes a member's result for a chunk. If it was the first one, the next voter becomes the
    /// owner; if it was the only one, any member may run the chunk.
    pub(super) fn remove_vote(&mut self, ctx: &mut Context, chunk: ChunkIndex, node: NodeId) {
        let Some(ballot) = self.ballots.get_mut(&chunk).filter(|b| b.decided.is_none()) else {
            return;
        };
        ballot.votes.retain(|vote| vote.worker != node);
        (ballot.is_disputed, ballot.has_third) = (false, false);
        let was_owner = ballot.owner == Some(node);
        let index = ballot.index;
        if was_owner {
            ballot.owner = None;
            ballot.is_passed = false;
        }
        let next = ballot.votes.first().map(|vote| (vote.worker, vote.is_own_run));
        if let Some(member) = self.members.get_mut(&node).filter(|_| was_owner) {
            member.open.remove(&index);
        }
        match next {
            Some((owner, is_own_run)) if was_owner => {
                if let Some(member) = self.members.get_mut(&owner) {
                    member.confirmed.remove(&chunk);
                }
                self.first_vote(ctx, chunk, owner, is_own_run);
                self.count(ctx, chunk);
            }
            Some(_) => self.count(ctx, chunk),
            None => {
                // The author's node was to compare a result that is gone: any member may run the
                // chunk.
                self.deciding -= usize::from(std::mem::take(&mut ballot.is_for_author));
                self.checks.held -= 1;
                self.checks.again += 1;
                self.steps.push_back(Step::Reopen(chunk));
            }
        }
    }
}
