//! Compares the results for a chunk (votes), accepts one of them, and has its output stored.

use essaim_jobs::{BlobId, ChunkIndex, Leaf, NodeId};

use super::ballot::{Ballot, Vote};
use super::{Action, Rule, Sealed, Stranger, Verification, members_here};
use crate::context::Context;

/// Minimum lead of a result over the next best one to be accepted, in weighted votes.
const LEAD: f64 = 2.5;
/// Weight of a new member's vote on a disputed chunk, relative to a reliable member's vote. This
/// weight applies once enough members are proven reliable.
const NEWCOMER: f64 = 0.25;
/// Number of results after which a disputed chunk is not run again. The best supported result is
/// then accepted.
const LAST_VOTE: usize = 12;
/// Maximum number of chunks per member in a small job. In a large job, differing results wait until
/// enough members are proven reliable.
const MANY_CHUNKS: u32 = 20;

impl Verification {
    /// True if another member has been given the chunk, and may return a result for it.
    pub(crate) fn is_given_away(&self, chunk: ChunkIndex) -> bool {
        self.ballots.contains_key(&chunk)
    }

    /// Records the first result for a chunk, and may request a check of it.
    pub(super) fn first_vote(
        &mut self,
        ctx: &mut Context,
        chunk: ChunkIndex,
        worker: NodeId,
        is_own_run: bool,
    ) {
        self.member(worker);
        let Some(ballot) = self.ballots.get_mut(&chunk) else { return };
        let Some(digest) = ballot.vote_of(&worker).map(|vote| vote.digest) else { return };
        ballot.owner = Some(worker);
        ballot.is_passed = false;
        if self.auditor.standing(&worker).is_proven() {
            self.proven.insert(worker);
        }
        self.add_unless_proven(ctx, chunk, digest);
        let is_doubted = self.doubted.contains(chunk);
        let is_checked = self.auditor.on_result(worker, chunk, is_doubted || !is_own_run);
        if is_doubted {
            self.dispute(chunk);
        }
        self.check_if_drawn(chunk);
        let asked = self.ballots.get(&chunk).map_or(0, |ballot| usize::from(ballot.is_for_author));
        if is_checked {
            (1 + asked..self.voices()).for_each(|_| self.check(ctx, chunk));
        }
    }

    /// Adds a result to the sample, unless one of the author's machines has computed it.
    fn add_unless_proven(&mut self, ctx: &Context, chunk: ChunkIndex, digest: BlobId) {
        if self.rule == Rule::Own {
            return;
        }
        let Some(ballot) = self.ballots.get(&chunk) else { return };
        let mut votes = ballot.votes.iter().filter(|vote| vote.digest == digest);
        if !votes.clone().any(|vote| vote.is_own_run && ctx.is_own(&vote.worker))
            && let Some(vote) = votes.next()
        {
            self.add_to_sample(chunk, Stranger::Member(vote.worker), digest);
        }
    }

    /// Compares the results for a chunk, and accepts one of them or requests further runs.
    pub(super) fn count(&mut self, ctx: &mut Context, chunk: ChunkIndex) {
        let voices = self.voices();
        let Some(ballot) = self.ballots.get_mut(&chunk).filter(|b| b.decided.is_none()) else {
            return;
        };
        let votes = ballot.votes.len();
        let owner = ballot.owner;
        if ballot.is_unanimous() {
            ballot.is_disputed = false;
            let is_confirmed = ballot.own_runs() >= voices;
            ballot.is_passed = is_confirmed;
            let Some(owner) = owner else { return };
            let is_waiting = ballot.is_pending() || self.alone.contains_key(&chunk);
            if is_confirmed {
                let digest = ballot.votes[0].digest;
                self.end_checks(chunk);
                match ctx.is_own(&owner) {
                    true => self.settle(ctx, chunk, digest),
                    false => self.confirm(ctx, chunk),
                }
            } else if !is_waiting && (votes > 1 || self.auditor.is_checking(chunk)) {
                self.check(ctx, chunk);
            }
            return;
        }
        ballot.is_disputed = true;
        self.auditor.on_check(chunk, false);
        ballot.disputed_at.get_or_insert(ctx.now);
        if let Some(own) = ballot.vote_of(&self.me) {
            let digest = own.digest;
            return self.settle(ctx, chunk, digest);
        }
        if ballot.is_for_author || self.ask_author(chunk, self.urgent_limit()) {
            return;
        }
        let early = self.is_early(ctx);
        let may_wait = !self.is_closing && self.chunks > MANY_CHUNKS * members_here(ctx) as u32;
        // Votes prove nothing where one liar may have many keys: they count if the author's node
        // runs nothing, and once some members are proven.
        if self.can_decide(chunk) || (early && may_wait) {
            return self.postponed.push(chunk);
        }
        let Some(ballot) = self.ballots.get(&chunk) else { return };
        let sums = ballot.weigh(|node| {
            let is_proven = self.auditor.standing(node).is_proven();
            if early || is_proven { 1.0 } else { NEWCOMER }
        });
        let next = sums.get(1).map_or(0.0, |(_, sum)| *sum);
        let (first, most) = sums[0];
        let agrees = |vote: &&Vote| vote.digest == first && vote.is_own_run;
        if votes >= LAST_VOTE && ballot.votes.iter().filter(agrees).count() < 2 {
            let voters = self.voters(chunk);
            self.actions.push_back(Action::Disagree(chunk, voters));
        } else if most >= next + LEAD || votes >= LAST_VOTE || self.are_copies(most) {
            self.settle(ctx, chunk, first);
        } else if ballot.checks.is_empty() {
            self.check(ctx, chunk);
        }
    }

    /// Accepts one result of a chunk as correct, and counts all differing results as wrong. Members
    /// that voted for it have passed a check, all others have lied or erred.
    pub(super) fn settle(&mut self, ctx: &mut Context, chunk: ChunkIndex, digest: BlobId) {
        let Some(ballot) = self.ballots.get_mut(&chunk).filter(|b| b.decided.is_none()) else {
            return;
        };
        let owner = ballot.owner;
        let wrong = ballot.votes.iter().filter(|vote| vote.digest != digest);
        let wrong: Vec<NodeId> = wrong.map(|vote| vote.worker).collect();
        let blamed = ballot.runners(|vote| vote.digest != digest);
        // If one of the author's nodes decides, the engines that strangers name have no say.
        let mut judges = ballot.runners(|vote| vote.digest == digest);
        if judges.iter().any(|node| ctx.is_own(node)) {
            judges.retain(|node| ctx.is_own(node));
        }
        let mut at_fault = blamed.clone();
        at_fault.retain(|node| ctx.run_reports.is_same_engine(chunk, *node, &judges));
        if owner.is_some_and(|owner| !wrong.contains(&owner)) {
            self.pass(ctx, chunk, true);
        }
        self.believe(ctx, chunk, digest);
        self.checks.again += u64::from(owner.is_some_and(|owner| wrong.contains(&owner)));
        if !at_fault.is_empty() {
            self.actions.push_back(Action::Outvoted(chunk, at_fault.clone()));
        }
        let me = self.me;
        for node in blamed.into_iter().filter(|node| *node != me) {
            self.strike(ctx, node, at_fault.contains(&node));
        }
    }

    /// Accepts a result as correct, and requests its output for storage.
    pub(super) fn believe(&mut self, ctx: &Context, chunk: ChunkIndex, digest: BlobId) {
        let Some(ballot) = self.ballots.get_mut(&chunk).filter(|b| b.decided.is_none()) else {
            return;
        };
        ballot.decided = Some(digest);
        self.checks.held -= u64::from(!ballot.votes.is_empty());
        self.grown.extend(ballot.owner);
        self.auditor.forget(chunk);
        self.add_unless_proven(ctx, chunk, digest);
        self.collect(chunk);
    }

    /// Requests the accepted output of a chunk from a worker that still has it. Returns false if
    /// there is none.
    pub(super) fn collect(&mut self, chunk: ChunkIndex) -> bool {
        let Some(ballot) = self.ballots.get_mut(&chunk) else { return false };
        let believed = ballot.votes.iter().filter(|vote| Some(vote.digest) == ballot.decided);
        let shown = believed.filter_map(|vote| Some((vote.worker, vote.leaf.clone()?)));
        // Outputs at hand come before blobs: a liar may offer a large blob in place of a short
        // output.
        let cost =
            |(worker, leaf): &(NodeId, Leaf)| matches!(leaf, Leaf::Blob(_)) && *worker != self.me;
        let Some((worker, leaf)) = shown.min_by_key(cost) else {
            return false;
        };
        ballot.collecting.push(worker);
        self.actions.push_back(Action::Collect(worker, chunk, leaf));
        true
    }

    /// Handles the outcome of an attempt to fetch an accepted output from `worker`. Returns the end
    /// of the ballot, or the members whose votes do not count any more.
    pub(crate) fn collected(
        &mut self,
        ctx: &Context,
        chunk: ChunkIndex,
        worker: NodeId,
        safe: bool,
    ) -> Option<Result<Sealed, Vec<NodeId>>> {
        let ballot = self.ballots.get_mut(&chunk)?;
        ballot.collecting.extract_if(.., |asked| *asked == worker).next()?;
        if safe {
            let ballot = self.remove(chunk)?;
            // The vote of the author's node may be a helper's result.
            let is_proven = !self.sample.is_unproven(chunk);
            let provers = ballot.runners(|vote| {
                is_proven && Some(vote.digest) == ballot.decided && ctx.is_own(&vote.worker)
            });
            let mut holders = ballot.given;
            if !holders.contains(&worker) {
                holders.push(worker);
            }
            return Some(Ok(Sealed { worker, holders, provers }));
        }
        let votes = ballot.votes.iter_mut().filter(|vote| vote.worker == worker);
        votes.for_each(|vote| vote.leaf = None);
        if !ballot.collecting.is_empty() || self.collect(chunk) {
            return Some(Err(Vec::new()));
        }
        // None of the members that voted for this output can show it.
        let ballot = self.remove(chunk)?;
        let gone = ballot.votes.iter().filter(|vote| Some(vote.digest) == ballot.decided);
        let gone = gone.map(|vote| vote.worker).collect();
        self.checks.again += 1;
        self.actions.push_back(Action::Reopen(chunk));
        Some(Err(gone))
    }

    /// Removes all results for a chunk whose output from `worker` is no result. Returns false unless that was being collected.
    pub(crate) fn reject(&mut self, chunk: ChunkIndex, worker: NodeId) -> bool {
        self.ballots.get(&chunk).is_some_and(|ballot| ballot.collecting.contains(&worker))
            && self.remove(chunk).is_some()
    }

    /// Removes all results for a chunk, and removes the chunk from each member's lists.
    pub(super) fn remove(&mut self, chunk: ChunkIndex) -> Option<Ballot> {
        let ballot = self.ballots.remove(&chunk)?;
        self.checks.held -= u64::from(ballot.decided.is_none() && !ballot.votes.is_empty());
        self.deciding -= usize::from(ballot.is_for_author);
        let voters = ballot.votes.iter().map(|vote| vote.worker);
        for node in voters.chain(ballot.given.iter().copied()) {
            let Some(member) = self.members.get_mut(&node) else { continue };
            member.leased.discard(chunk);
            member.checking.discard(chunk);
            member.failed.discard(chunk);
            member.only_here.discard(chunk);
            member.confirmed.remove(&chunk);
        }
        self.auditor.forget(chunk);
        Some(ballot)
    }
}
