//! Chooses members to run a chunk again and check its first result.

use std::time::Duration;

use essaim_jobs::{ChunkIndex, NodeId};

use super::ballot::{Ballot, Check};
use super::conduct::Conduct;
use super::{Action, DISPUTES, FEW, Rule, Verification, members_here};
use crate::config::Tuning;
use crate::context::Context;
use crate::peer::Peer;

/// Maximum number of result checks queued at the author's node, per thread.
const OWN_CHECKS: usize = 2;
/// Probability that new members are considered for a check, once enough members are proven
/// reliable.
const NEWCOMERS: f64 = 0.02;
/// Constant part of the time limit for checking a result.
const PATIENCE: Duration = Duration::from_secs(2);
/// Variable part of the time limit for checking a result, as a number of chunks run in sequence.
/// More is added for the chunks that the checking member still has to run.
const LEAST_CHUNKS: f64 = 4.0;
/// Maximum number of check requests per chunk when all remaining members have been asked before.
const TRIES: u32 = 6;
/// Maximum number of check requests per chunk when all remaining members have stopped answering.
const SILENT_TRIES: u32 = 2;
/// Time for which a result waits for a further member before the members at hand decide. This applies
/// only if the author's node cannot run the chunk.
const ALONE: Duration = Duration::from_secs(10);

impl Verification {
    /// Requests another run of a chunk to check its result. The author's own node runs it if it has
    /// time, else a member that is drawn now.
    pub(super) fn check(&mut self, ctx: &mut Context, chunk: ChunkIndex) {
        let Some(ballot) = self.ballots.get(&chunk).filter(|ballot| ballot.decided.is_none())
        else {
            return;
        };
        if ballot.is_passed && !self.auditor.is_checking(chunk) {
            // A late answer has ended the wait for a checker.
            self.alone.remove(&chunk);
            return;
        }
        self.auditor.on_check(chunk, false);
        // Nobody has vouched for a new member, and among few members the author's node can do so soon.
        let is_first = ballot.owner.is_some_and(|owner| self.auditor.answers(&owner) == 1);
        let most = if is_first && members_here(ctx) <= FEW {
            FEW + self.urgent_limit()
        } else {
            OWN_CHECKS
        };
        if self.ask_author(chunk, self.queue_limit(most)) {
            return;
        }
        let Some(checker) = self.draw(ctx, chunk) else {
            // The author's node checks it, or the next member that comes or has time.
            let is_left = self.is_anyone_left(ctx, chunk);
            let most = if is_left { self.queue_limit(DISPUTES) } else { usize::MAX };
            if !self.ask_author(chunk, most) {
                self.alone.entry(chunk).or_insert(ctx.now);
            }
            return;
        };
        self.alone.remove(&chunk);
        // The member runs what it has first.
        let queue = self.members.get(&checker).map_or(0, Conduct::awaited);
        let threads = ctx.peers.get(&checker).map_or(1, |peer| peer.load.threads.clamp(1, 8));
        let chunks = LEAST_CHUNKS + 2.0 * queue as f64 / f64::from(threads);
        let Some(ballot) = self.ballots.get_mut(&chunk) else { return };
        ballot.drawn.push(checker);
        ballot.asked += 1;
        let retries = ballot.overdue;
        ballot.checks.push(Check { checker, since: ctx.now, chunks, retries });
        if !ballot.given.contains(&checker) {
            ballot.given.push(checker);
        }
        let member = self.member(checker);
        if member.awaited() == 0 {
            member.pace.begin(ctx.now);
        }
        member.checking.add(chunk);
        self.actions.push_back(Action::Check(checker, chunk));
    }

    /// Accepts the majority result, because no member is left to check the chunk. Returns false if
    /// there is no majority.
    fn settle_by_majority(&mut self, ctx: &mut Context, chunk: ChunkIndex) -> bool {
        let Some(ballot) = self.ballots.get(&chunk) else { return false };
        let votes = ballot.weigh(|_| 1.0);
        let [(first, most), (_, next), ..] = &votes[..] else { return false };
        let is_enough = !self.is_copies() || self.are_copies(*most);
        let digest = *first;
        let is_clear = *most > *next && is_enough;
        if is_clear {
            self.settle(ctx, chunk, digest);
        }
        is_clear
    }

    /// True if members report that the chunk fails on every machine, and these members are more
    /// credible than those with a result. Credibility does not outweigh a greater number of
    /// unsuspected members that agree on a result: a liar can earn it before its first lie.
    fn is_refuted(&self, chunk: ChunkIndex) -> bool {
        let Some(ballot) = self.ballots.get(&chunk) else { return false };
        let weight = |node: &NodeId| 1 + u64::from(self.auditor.standing(node).streak);
        let is_member =
            |node: &&NodeId| self.members.get(node).is_some_and(|member| !member.is_banned);
        let failed = ballot.refuted_by.iter().filter(is_member);
        let is_suspected = |node: &NodeId| self.auditor.standing(node).is_suspected();
        let agreeing = ballot.weigh(|node| if is_suspected(node) { 0.0 } else { 1.0 });
        let majority = self.voices().max(failed.clone().count() + 1);
        if agreeing.first().is_some_and(|(_, members)| *members >= majority as f64) {
            return false;
        }
        let votes = ballot.votes.iter().filter(|vote| vote.is_own_run);
        // A suspect's result is never believed alone, so its credibility must not keep it standing.
        let voters =
            votes.map(|vote| if is_suspected(&vote.worker) { 1 } else { weight(&vote.worker) });
        failed.map(weight).sum::<u64>() > voters.sum()
    }

    /// Drops all results of a chunk. Members that returned one are not given the chunk again.
    fn reject_votes(&mut self, ctx: &mut Context, chunk: ChunkIndex) {
        self.alone.remove(&chunk);
        for node in self.voters(chunk) {
            ctx.exclusions.add(node, chunk);
            self.remove_vote(ctx, chunk, node);
        }
    }

    /// True if a member is left that can still check the chunk. Members that ignore all requests do
    /// not count, but only once somebody was asked for this chunk: while many results arrive at
    /// once, everybody is busy.
    fn is_anyone_left(&self, ctx: &Context, chunk: ChunkIndex) -> bool {
        let Some(ballot) = self.ballots.get(&chunk) else { return false };
        ctx.peers.iter().any(|(node, peer)| {
            let answers = self
                .members
                .get(node)
                .is_none_or(|member| !member.is_silent || ctx.now < member.answered_at + ALONE);
            self.is_checker(ctx, ballot, chunk, node, peer) && (answers || ballot.asked == 0)
        })
    }

    /// True if the given member is allowed to check the chunk. It is not banned, stays in the job,
    /// and has not run the chunk.
    fn is_checker(
        &self,
        ctx: &Context,
        ballot: &Ballot,
        chunk: ChunkIndex,
        node: &NodeId,
        peer: &Peer,
    ) -> bool {
        peer.runs_chunks()
            && ballot.vote_of(node).is_none_or(|vote| !vote.is_own_run)
            && !ctx.exclusions.contains(node, chunk)
            && !self.is_banned(node)
            && ctx.record_of(node).is_none_or(|record| record.leaving.is_none())
    }

    /// Requests checks of up to two results that no member could check before. A member has just
    /// answered, and may have time for more.
    pub(super) fn check_waiting(&mut self, ctx: &mut Context) {
        let waiting: Vec<ChunkIndex> = self.alone.keys().copied().take(2).collect();
        waiting.into_iter().for_each(|chunk| self.check(ctx, chunk));
    }

    /// Asks the author's node to run up to `most` chunks whose checks are pending at other members.
    pub(crate) fn take_over_checks(&mut self, most: usize) {
        let checking = self.members.values().flat_map(|member| member.checking.iter());
        let is_open = |chunk: &ChunkIndex| {
            self.ballots.get(chunk).is_some_and(|b| b.decided.is_none() && !b.is_for_author)
        };
        let chunks: Vec<ChunkIndex> = checking.filter(is_open).take(most).collect();
        for chunk in chunks {
            self.ask_author(chunk, usize::MAX);
        }
    }

    /// Cancels the unfinished checks of a chunk.
    pub(super) fn end_checks(&mut self, chunk: ChunkIndex) {
        let Some(ballot) = self.ballots.get_mut(&chunk) else { return };
        for check in std::mem::take(&mut ballot.checks) {
            if let Some(member) = self.members.get_mut(&check.checker) {
                member.checking.discard(chunk);
            }
            self.actions.push_back(Action::Stop(check.checker, chunk));
        }
    }

    pub(super) fn is_copies(&self) -> bool {
        matches!(self.rule, Rule::Copies(_))
    }

    /// Picks two random members that may check a chunk, and returns the less busy one (power of two
    /// choices). What members say of themselves has no influence.
    fn draw(&self, ctx: &mut Context, chunk: ChunkIndex) -> Option<NodeId> {
        let ballot = self.ballots.get(&chunk)?;
        let places: Vec<u64> =
            ballot.votes.iter().filter_map(|vote| ctx.place_of(&vote.worker)).collect();
        let is_decisive = ballot.is_passed || self.auditor.is_decisive(chunk);
        // The first members that are vouched for must not get all these checks.
        let has_time = |node: &NodeId| {
            let checks = self.members.get(node).map_or(0, Conduct::checks);
            !self.can_prove || self.time_of(checks as f64) <= PATIENCE
        };
        let may = |(node, peer): &(&NodeId, &Peer)| {
            self.is_checker(ctx, ballot, chunk, node, peer)
                && (!is_decisive || self.is_vouched(ctx, node, chunk) && has_time(node))
                && !ballot.checks.iter().any(|check| check.checker == **node)
                && self.members.get(*node).is_none_or(|member| member.may_check(peer.load.threads))
        };
        let elsewhere = |(node, _): &(&NodeId, &Peer)| {
            ctx.place_of(node).is_none_or(|place| !places.contains(&place))
        };
        let others = ctx.peers.iter().filter(may);
        let mut all: Vec<NodeId> = others.filter(elsewhere).map(|(node, _)| *node).collect();
        if all.is_empty() && !self.is_judge {
            // One address group is better than no check.
            all = ctx.peers.iter().filter(may).map(|(node, _)| *node).collect();
        }
        // Members that did not answer for this chunk, or that have answered nothing since they let
        // time run out, are asked last, and not for ever.
        let rank = |node: &NodeId| {
            let is_silent = self.members.get(node).is_some_and(|member| member.is_silent);
            (is_silent, ballot.given.contains(node))
        };
        let best = all.iter().map(rank).min()?;
        let tries = match best {
            (false, false) => u32::MAX,
            (false, true) => TRIES,
            (true, _) => SILENT_TRIES,
        };
        if ballot.asked >= tries && !self.is_copies() {
            return None;
        }
        all.retain(|node| rank(node) == best);
        let is_proven = |node: &NodeId| ctx.is_own(node) || self.auditor.standing(node).is_proven();
        let proven: Vec<NodeId> = all.iter().copied().filter(is_proven).collect();
        let newcomers = self.is_early(ctx) || proven.is_empty() || ctx.chance() < NEWCOMERS;
        let from = if newcomers { all } else { proven };
        if from.is_empty() {
            return None;
        }
        // A checking member runs the chunk at once, before those it was given. Liars are always
        // idle, so members that only run their share must not count as busy, unless a chunk takes
        // long.
        let busy = |node: &NodeId| {
            let member = self.members.get(node);
            let awaited = if self.is_long() { Conduct::awaited } else { Conduct::checks };
            member.map_or(0, awaited)
        };
        let mut any = || from[(ctx.chance() * from.len() as f64) as usize];
        let one = any();
        let other = any();
        Some(if busy(&other) < busy(&one) { other } else { one })
    }

    /// Returns the chunks whose checks are still pending at a member.
    pub(crate) fn awaited_checks(&self, node: &NodeId) -> essaim_jobs::ChunkSet {
        self.members.get(node).map(|member| member.checking.clone()).unwrap_or_default()
    }

    /// Withdraws all checks from a member that leaves, is gone or is banned, and asks other members
    /// instead.
    pub(super) fn withdraw_checks(&mut self, ctx: &mut Context, node: NodeId) {
        let Some(member) = self.members.get_mut(&node) else { return };
        for chunk in std::mem::take(&mut member.checking).iter() {
            self.replace_check(ctx, chunk, node);
        }
    }

    /// Asks another member to check a chunk's result in place of `node`.
    fn replace_check(&mut self, ctx: &mut Context, chunk: ChunkIndex, node: NodeId) {
        let Some(ballot) = self.ballots.get_mut(&chunk).filter(|b| b.decided.is_none()) else {
            return;
        };
        ballot.take_check(&node);
        if !ballot.votes.is_empty() {
            self.check(ctx, chunk);
        } else if !ballot.is_pending() {
            // The vote that was to be checked has been removed meanwhile.
            self.actions.push_back(Action::Reopen(chunk));
        }
    }

    /// Records that a member could not run an assigned chunk. `is_everywhere` is true if the chunk
    /// fails on every machine, as the member says.
    pub(crate) fn failed(
        &mut self,
        ctx: &mut Context,
        chunk: ChunkIndex,
        node: NodeId,
        is_everywhere: bool,
    ) {
        let is_retry = self.doubted.contains(chunk);
        self.doubted.add(chunk);
        if node == self.me {
            self.failed_here.add(chunk);
        }
        let Some(ballot) = self.ballots.get_mut(&chunk) else { return };
        let mut is_undecided = false;
        if node == ctx.config.me && std::mem::take(&mut ballot.is_for_author) {
            self.deciding -= 1;
            is_undecided = ballot.decided.is_none() && !ballot.votes.is_empty();
        }
        if is_everywhere && !ballot.refuted_by.contains(&node) {
            ballot.refuted_by.push(node);
        }
        if let Some(member) = self.members.get_mut(&node)
            && ballot.given.contains(&node)
        {
            member.retried += u64::from(is_retry);
            member.leased.discard(chunk);
            member.failed.add(chunk);
            member.only_here.add(chunk);
            if member.checking.contains(chunk) {
                member.checking.discard(chunk);
                self.replace_check(ctx, chunk, node);
            }
        }
        self.compare_failures(ctx, chunk);
        if is_undecided {
            // The author's node was to decide, and other members do so instead.
            self.count(ctx, chunk);
        }
    }

    /// Confirms a member's failure to run a chunk if another credible member has failed as well, or
    /// if no node is left to try it. A confirmed failure does not keep its member from getting
    /// further chunks.
    fn compare_failures(&mut self, ctx: &Context, chunk: ChunkIndex) {
        let mut runners = ctx.peers.iter().filter(|(_, peer)| peer.runs_chunks());
        let is_everywhere =
            !self.is_judge && runners.all(|(node, _)| ctx.exclusions.contains(node, chunk));
        let Some(ballot) = self.ballots.get(&chunk) else { return };
        let given = ballot.given.iter().filter_map(|node| Some((node, self.members.get(node)?)));
        let failed = given.filter(|(_, member)| member.failed.contains(chunk));
        let failed: Vec<(NodeId, bool)> =
            failed.map(|(node, _)| (*node, self.auditor.standing(node).streak > 0)).collect();
        for (node, _) in &failed {
            if is_everywhere
                || failed.iter().any(|(other, is_credible)| *is_credible && other != node)
            {
                self.member(*node).only_here.discard(chunk);
            }
        }
    }

    /// Reassigns overdue checks of results, and checks that no member could run before.
    pub(crate) fn look_after_checks(&mut self, ctx: &mut Context) {
        let mut overdue = Vec::new();
        for (node, member) in &self.members {
            for chunk in member.checking.iter() {
                let Some(ballot) = self.ballots.get(&chunk) else { continue };
                let late = |check: &&Check| {
                    let answered = check.since.max(member.answered_at);
                    let patience = |chunks| (PATIENCE + self.time_of(chunks)) * check.doubled();
                    check.checker == *node
                        && (ctx.now >= check.since + patience(check.chunks)
                            || ctx.now >= answered + patience(LEAST_CHUNKS))
                };
                if ballot.checks.iter().any(|check| late(&check)) {
                    overdue.push((*node, chunk));
                }
            }
        }
        for (node, chunk) in overdue {
            let member = self.member(node);
            member.checking.discard(chunk);
            // A member that is busy with other chunks is late, not silent.
            member.is_silent |= ctx.now >= member.answered_at + PATIENCE;
            self.ballots.entry(chunk).and_modify(|ballot| ballot.overdue += 1);
            self.replace_check(ctx, chunk, node);
        }
        // A checker's answer may have been no vote, such as a result that it had only kept.
        let is_idle = |ballot: &Ballot| !ballot.is_pending() && !ballot.is_disputed;
        for chunk in
            self.auditor.checks().filter(|chunk| self.ballots.get(chunk).is_some_and(is_idle))
        {
            self.alone.entry(chunk).or_insert(ctx.now);
        }
        self.end_standstill(ctx);
        self.close_all();
        self.look_after_sample(ctx);
        self.decide_next(ctx);
        let alone: Vec<(ChunkIndex, Duration)> =
            self.alone.iter().map(|(s, at)| (*s, *at)).collect();
        for (chunk, since) in alone {
            let Some(ballot) = self.ballots.get(&chunk).filter(|b| b.decided.is_none()) else {
                self.alone.remove(&chunk);
                continue;
            };
            // If votes differ, those of members that have passed more checks count.
            let passed = |node: &NodeId| self.auditor.standing(node).streak;
            let sums = ballot.weigh(|node| 1.0 + f64::from(passed(node)));
            // A member that is known to lie or to err is not believed, even if nobody else is here.
            let is_doubtful = |node: &NodeId| self.auditor.standing(node).is_suspected();
            let is_doubted = ballot.votes.iter().all(|vote| is_doubtful(&vote.worker));
            // Nor is a result that members have only kept for another one.
            let first = sums.first().filter(|(_, weight)| *weight > 0.0 && !is_doubted);
            let is_tie = first.zip(sums.get(1)).is_some_and(|(one, other)| one.1 <= other.1);
            let has_result = first.is_some();
            // A result that another one contradicts is wrong half of the time.
            let is_due = !ballot.is_disputed
                || ballot
                    .disputed_at
                    .is_none_or(|at| ctx.now >= at + ctx.config.tuning.lone_failure);
            if ballot.is_pending() {
                self.alone.remove(&chunk);
                continue;
            }
            // Where the author's node runs chunks, its own run decides.
            let is_alone = !self.can_decide(chunk)
                && ctx.now >= since + ALONE
                && !self.is_anyone_left(ctx, chunk);
            if is_alone && self.is_refuted(chunk) {
                self.reject_votes(ctx, chunk);
                continue;
            }
            if is_alone && self.settle_by_majority(ctx, chunk) {
                self.alone.remove(&chunk);
                continue;
            }
            if has_result && is_alone && is_due && !self.is_copies() {
                let voters = self.voters(chunk);
                if is_tie {
                    self.alone.remove(&chunk);
                    self.actions.push_back(Action::Disagree(chunk, voters));
                    continue;
                } else if self.has_waited_in_vain(ctx, chunk, since) {
                    self.alone.remove(&chunk);
                    self.actions.push_back(Action::Unconfirmed(chunk, voters[0]));
                    continue;
                }
            }
            if let Some(ballot) = self.ballots.get_mut(&chunk)
                && ctx.now >= since + ALONE
            {
                // Members that did not answer may do so now.
                ballot.asked = 0;
                ballot.overdue = 0;
                self.alone.insert(chunk, ctx.now);
            }
            self.check(ctx, chunk);
        }
    }

    /// True if the job waits no longer for somebody who checks a result. Nobody could from `since` on.
    fn has_waited_in_vain(&mut self, ctx: &Context, chunk: ChunkIndex, since: Duration) -> bool {
        let Some(ballot) = self.ballots.get_mut(&chunk) else { return false };
        let Tuning { lone_result, lone_failure, .. } = ctx.config.tuning;
        // Another node may still be fetching or compiling the program.
        let wait = if ctx.knows_only_one() { lone_result } else { lone_result.max(lone_failure) };
        ctx.now >= *ballot.unconfirmed_since.get_or_insert(since) + wait
    }
}
