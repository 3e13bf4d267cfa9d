//! Compares the results for a chunk (votes), accepts one of them, and has its output stored.

use essaim_jobs::{BlobId, ChunkIndex, Leaf, NodeId};

use super::ballot::{Ballot, Vote};
use super::credibility::{Credibility, PROVEN};
use super::{DISPUTES, Sealed, Step, Verification, members_here};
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

    /// Records the first result for a chunk, and may request a check of it. The probability of a
    /// check depends on the member's credibility.
    pub(super) fn first_vote(
        &mut self,
        ctx: &mut Context,
        chunk: ChunkIndex,
        worker: NodeId,
        is_own_run: bool,
    ) {
        let member = self.member(worker);
        member.results += 1;
        member.index += 1;
        member.open.insert(member.index, chunk);
        let Credibility { index, results, passed, is_quarantined, .. } = *member;
        if let Some(ballot) = self.ballots.get_mut(&chunk) {
            (ballot.owner, ballot.index, ballot.is_passed) = (Some(worker), index, false);
        }
        let is_doubted = self.doubted.contains(chunk);
        if is_doubted {
            self.dispute(chunk);
        }
        let always = self.checks_all() || is_quarantined || !is_own_run || is_doubted;
        // Each member's first result in a job is checked, so that the output begins soon.
        let newcomer = if index == 1 { 1.0 } else { f64::from(PROVEN) / f64::from(results) };
        if always || ctx.chance() < self.level.share_for(passed, index).max(newcomer) {
            (1..self.voices()).for_each(|_| self.check(ctx, chunk));
        }
    }

    /// Compares the results for a chunk, and accepts one of them or requests further runs.
    pub(super) fn count(&mut self, ctx: &mut Context, chunk: ChunkIndex) {
        let voices = self.voices();
        let Some(ballot) = self.ballots.get_mut(&chunk).filter(|b| b.decided.is_none()) else {
            return;
        };
        let (votes, owner) = (ballot.votes.len(), ballot.owner);
        if ballot.is_unanimous() {
            ballot.is_disputed = false;
            let is_confirmed = ballot.own_runs() >= voices;
            let Some(owner) = owner.filter(|_| votes > 1) else { return };
            if is_confirmed && ctx.is_own(&owner) {
                let digest = ballot.votes[0].digest;
                self.end_checks(chunk);
                self.settle(ctx, chunk, digest);
            } else if !is_confirmed {
                if !ballot.is_pending() {
                    self.check(ctx, chunk);
                }
            } else if !ballot.is_passed {
                ballot.is_passed = true;
                self.end_checks(chunk);
                self.pass(ctx, owner, chunk);
                self.release(ctx, owner);
            } else if self.is_closing {
                self.close(ctx, owner);
            }
            // The answer to a request for a third result may only have replaced a kept copy.
            let lacks = |b: &Ballot| b.has_third && b.votes.len() < 3 && b.decided.is_none();
            if self.ballots.get(&chunk).is_some_and(|b| lacks(b) && !b.is_pending()) {
                self.check(ctx, chunk);
            }
            return;
        }
        ballot.is_disputed = true;
        self.level.is_calm = false;
        ballot.disputed_at.get_or_insert(ctx.now);
        if let Some(own) = ballot.vote_of(&self.me) {
            let digest = own.digest;
            return self.settle(ctx, chunk, digest);
        }
        if ballot.is_for_author || self.ask_author(chunk, DISPUTES) {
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
            let is_proven = self.members.get(node).is_some_and(|member| member.passed >= PROVEN);
            if early || is_proven { 1.0 } else { NEWCOMER }
        });
        let next = sums.get(1).map_or(0.0, |(_, sum)| *sum);
        let (first, most) = sums[0];
        let agrees = |vote: &&Vote| vote.digest == first && vote.is_own_run;
        if votes >= LAST_VOTE && ballot.votes.iter().filter(agrees).count() < 2 {
            let voters = self.voters(chunk);
            self.steps.push_back(Step::Disagree(chunk, voters));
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
        let passes = owner.filter(|owner| !ballot.is_passed && !wrong.contains(owner));
        if let Some(owner) = passes {
            ballot.is_passed = true;
            self.pass(ctx, owner, chunk);
        }
        self.believe(chunk, digest);
        self.checks.again += u64::from(owner.is_some_and(|owner| wrong.contains(&owner)));
        if !at_fault.is_empty() {
            self.steps.push_back(Step::Outvoted(chunk, at_fault.clone()));
        }
        let me = self.me;
        for node in blamed.into_iter().filter(|node| *node != me) {
            self.strike(ctx, node, Some(node) == owner, at_fault.contains(&node));
        }
        if let Some(owner) = owner {
            self.release(ctx, owner);
        }
    }

    /// Accepts a result as correct, and requests its output for storage.
    pub(super) fn believe(&mut self, chunk: ChunkIndex, digest: BlobId) {
        let Some(ballot) = self.ballots.get_mut(&chunk).filter(|b| b.decided.is_none()) else {
            return;
        };
        ballot.decided = Some(digest);
        self.checks.held -= u64::from(!ballot.votes.is_empty());
        let (owner, index) = (ballot.owner, ballot.index);
        if let Some(member) = owner.and_then(|owner| self.members.get_mut(&owner)) {
            member.open.remove(&index);
        }
        self.grown.extend(owner);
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
        self.steps.push_back(Step::Collect(worker, chunk, leaf));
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
            let provers = ballot
                .runners(|vote| Some(vote.digest) == ballot.decided && ctx.is_own(&vote.worker));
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
        self.steps.push_back(Step::Reopen(chunk));
        Some(Err(gone))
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
            if ballot.owner == Some(node) {
                member.open.remove(&ballot.index);
            }
        }
        Some(ballot)
    }
}
