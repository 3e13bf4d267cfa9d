//! Consequences of a wrong result (a strike) for the member that returned it. Everything that only
//! this member has said is checked again.
//!
//! Honest results can differ between engines, and anybody can name any engine. Within the job, a
//! strike therefore has the same consequences whatever the engine. The member is accused, to the
//! user and in later jobs, only for results of the engine that has decided the chunk.

use essaim_jobs::{ChunkIndex, NodeId};

use super::ballot::Ballot;
use super::{Action, Standing, Stranger, Verification};
use crate::context::Context;

impl Verification {
    /// Penalizes a member for a wrong result, and has its other results checked again. This
    /// concerns everything that only it has said; its confirmations are withdrawn. A member that
    /// errs again is banned, unless it was right very often. `is_fault` is false if the member's
    /// engine may explain the result.
    pub(super) fn strike(&mut self, ctx: &mut Context, node: NodeId, is_fault: bool) {
        let mut standing = self.auditor.standing(&node);
        let member = self.member(node);
        if member.is_banned {
            return;
        }
        standing.count(false);
        member.faults += u32::from(is_fault);
        member.credit = 0;
        member.is_sampled = false;
        member.is_banned = standing.is_banned();
        let is_accused = Standing { wrong: member.faults, ..standing }.is_banned();
        let confirmed = std::mem::take(&mut member.confirmed);
        self.checks.wrong_peers += u64::from(is_fault && member.faults == 1);
        self.proven.remove(&node);
        self.auditor.distrust(node, standing);
        self.suspect(Stranger::Member(node));
        if standing.is_banned() {
            self.actions.extend(is_accused.then_some(Action::Accuse(node)));
            self.actions.push_back(Action::Ban(node));
            self.withdraw_checks(ctx, node);
            self.voted(node).into_iter().for_each(|chunk| self.remove_vote(ctx, chunk, node));
        }
        for chunk in confirmed {
            self.withdraw_confirmation(ctx, chunk, node);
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
            self.ask_author(chunk, self.urgent_limit());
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
            self.strike(ctx, *node, is_fault);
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
    fn withdraw_confirmation(&mut self, ctx: &mut Context, chunk: ChunkIndex, node: NodeId) {
        let is_confirmer =
            |ballot: &Ballot| ballot.owner != Some(node) && ballot.vote_of(&node).is_some();
        if self.ballots.get(&chunk).is_some_and(is_confirmer) {
            self.remove_vote(ctx, chunk, node);
        }
    }

    /// Removes a member's result for a chunk. If it was the first one, the next voter becomes the
    /// owner; if it was the only one, any member may run the chunk.
    pub(super) fn remove_vote(&mut self, ctx: &mut Context, chunk: ChunkIndex, node: NodeId) {
        let Some(ballot) = self.ballots.get_mut(&chunk).filter(|b| b.decided.is_none()) else {
            return;
        };
        ballot.votes.retain(|vote| vote.worker != node);
        ballot.is_disputed = false;
        ballot.is_passed = false;
        let was_owner = ballot.owner.take_if(|owner| *owner == node).is_some();
        let next = ballot.votes.first().map(|vote| (vote.worker, vote.is_own_run));
        match was_owner {
            true => self.auditor.forget(chunk),
            false => self.auditor.on_check(chunk, false),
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
                self.actions.push_back(Action::Reopen(chunk));
            }
        }
    }
}
