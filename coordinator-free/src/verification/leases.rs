//! Leases of chunks granted to members by the author's node, and limits on their number.

use std::time::Duration;

use essaim_jobs::{ChunkIndex, ChunkSet, NodeId};

use super::{Rule, Verification};
use crate::context::Context;
use crate::intervals;
use crate::stragglers::Run;

/// Maximum ratio between the speed claimed by a member and its measured speed. A member that
/// answers within 0.8 s gets more chunks each time, until it is busy.
const GROWTH: f64 = 8.0;
/// Allowance of undecided chunks that keeps a member busy while its results are checked. Per
/// thread, it is a number of chunks, and a time in seconds for which further chunks must suffice.
const BUSY: (f64, f64) = (2.0, 2.0);
/// Maximum number of threads that a member may claim without proof.
const THREADS: u16 = 64;
/// Period without new chunks for a member that did not acknowledge the previous ones. It doubles
/// each time.
const UNACKNOWLEDGED: Duration = Duration::from_millis(500);
/// Assumed maximum time for a grant to reach a member, and for its next record to come back.
const ON_ITS_WAY: Duration = Duration::from_secs(1);
/// Time by which the author's node may hear of a result after its chunk has ended.
const REPORTING: Duration = Duration::from_millis(300);

impl Verification {
    /// True if `worker` is entitled to return a result for the chunk. The worker was given the
    /// chunk, or may have been while the author was away. Only then may it have kept the result for
    /// another member (`is_own_run` is false).
    pub(crate) fn may_answer(
        &self,
        ctx: &Context,
        worker: &NodeId,
        chunk: ChunkIndex,
        is_own_run: bool,
    ) -> bool {
        self.rule == Rule::Own
            || *worker == ctx.config.me
            || self.lost.contains(chunk)
            || (is_own_run && self.was_given(worker, chunk))
    }

    fn was_given(&self, worker: &NodeId, chunk: ChunkIndex) -> bool {
        self.ballots.get(&chunk).is_some_and(|ballot| ballot.given.contains(worker))
    }

    /// Returns the number of additional chunks that a member may receive. Chunks that it only
    /// checks do not count.
    pub(crate) fn room(&mut self, ctx: &mut Context, node: NodeId, threads: u16) -> u64 {
        if self.rule == Rule::Own || ctx.is_own(&node) {
            return u64::MAX;
        }
        let most = self.auditor.window(&node, threads).min(self.most_undecided(threads));
        let open = self.auditor.undecided(&node).len() as u64;
        let member = self.member(node);
        if member.is_silent && ctx.now < member.rests_until {
            return 0;
        }
        let used = open + member.leased.len() + member.only_here.len();
        if most <= used && member.leased.is_empty() && !self.auditor.is_busy_with(&node) {
            // No further results would come for whose checks the others could wait.
            self.auditor.close(node);
            self.is_blocked |= open > self.auditor.until_believed();
        }
        most.saturating_sub(used)
    }

    /// Returns the number of additional chunks that a member may receive among those that have
    /// failed elsewhere, and these chunks. A member passes no check on chunks that fail everywhere,
    /// so this limit has a slow start of its own: it grows with each answered retry.
    pub(crate) fn retries(&self, node: &NodeId) -> (u64, &ChunkSet) {
        let member = self.members.get(node).filter(|member| !member.is_silent);
        let room = member.map_or(0, |member| member.retried.saturating_sub(member.leased.len()));
        (room, &self.doubted)
    }

    /// Returns the maximum number of undecided chunks for even the most trusted member. They
    /// suffice for the member to be believed, and to be busy until then. If it turns out to lie,
    /// only these are run again.
    fn most_undecided(&self, threads: u16) -> u64 {
        let (chunks, seconds) = BUSY;
        let each = chunks + seconds / self.pace.max(1e-6);
        self.auditor.until_believed() + (f64::from(threads.min(THREADS)) * each) as u64
    }

    /// True if the member has missed a deadline and has not answered since.
    pub(crate) fn is_silent(&self, node: &NodeId) -> bool {
        self.rule != Rule::Own && self.members.get(node).is_some_and(|member| member.is_silent)
    }

    /// True if a result of the member has passed a check, or needs none. A repeated failure counts,
    /// too.
    pub(crate) fn has_passed(&self, ctx: &Context, node: &NodeId) -> bool {
        ctx.is_own(node)
            || self.auditor.standing(node).streak > 0
            || self.members.get(node).is_some_and(|member| member.retried > 0)
    }

    /// Records that the author has given `chunks` to a member. Its results for them count from now
    /// on.
    pub(crate) fn lease(&mut self, now: Duration, node: NodeId, chunks: &ChunkSet) {
        for chunk in chunks.iter() {
            let given = &mut self.ballots.entry(chunk).or_default().given;
            if !given.contains(&node) {
                given.push(node);
            }
        }
        let member = self.member(node);
        if member.awaited() == 0 {
            member.pace.begin(now);
        }
        if member.leased.is_empty() {
            member.progress = now;
        }
        member.leased = intervals::union([&member.leased, chunks]);
        member.recent = intervals::union([&member.recent, chunks]);
    }

    /// Records that a member should no longer run `chunks`. If it answers all the same, the answer
    /// counts.
    pub(crate) fn end_lease(&mut self, node: NodeId, chunks: &ChunkSet) {
        if let Some(member) = self.members.get_mut(&node) {
            member.leased = member.leased.difference(chunks);
        }
        self.close(node);
    }

    /// Records that a member has not acknowledged its new chunks. It gets none for a while: a
    /// member that only requests chunks would keep them from all others.
    pub(crate) fn ignored(&mut self, now: Duration, node: NodeId) {
        self.member(node).lapse(now, UNACKNOWLEDGED);
    }

    /// Returns a member's estimated speed, in chunks per second. The member may claim more than it
    /// has answered, because short chunks wait for the network most of the time. The limit is
    /// `unproven` before its first answer.
    pub(crate) fn rate_of(&self, ctx: &Context, node: &NodeId, claimed: f64, unproven: f64) -> f64 {
        if ctx.is_own(node) {
            return claimed;
        }
        claimed.min(self.measured_rate(node).map_or(unproven, |rate| GROWTH * rate))
    }

    /// Returns a member's estimated number of threads.
    pub(crate) fn threads_of(&self, ctx: &Context, node: &NodeId, claimed: u16) -> u16 {
        if ctx.is_own(node) {
            return claimed;
        }
        let seen = self.measured_rate(node).map_or(0.0, |rate| 4.0 * rate * self.pace);
        claimed.min(THREADS.max(seen as u16))
    }

    fn measured_rate(&self, node: &NodeId) -> Option<f64> {
        self.members.get(node).and_then(|member| member.pace.rate())
    }

    /// Returns the number of chunks assigned to a member but not completed yet. It is 0 for an own
    /// node, which says itself how much it has left.
    pub(crate) fn count_leased(&self, ctx: &Context, node: &NodeId) -> u64 {
        if ctx.is_own(node) {
            return 0;
        }
        self.members.get(node).map_or(0, |member| member.leased.len())
    }

    /// Records that a member has returned results for `chunks`. This comes before the results are
    /// counted. `threads` is the number of threads that the member claims.
    pub(crate) fn answered(
        &mut self,
        now: Duration,
        node: NodeId,
        chunks: &ChunkSet,
        threads: u16,
    ) {
        let Some(member) = self.members.get_mut(&node) else { return };
        let leased = member.leased.intersection(chunks).len();
        let answered = leased + member.checking.intersection(chunks).len();
        // Repetitions are no sign that it works.
        if answered > 0 {
            member.is_silent = false;
            member.lapses = 0;
            member.pace.add(now, answered, member.awaited(), threads);
        }
        member.leased = member.leased.difference(chunks);
        // Repetitions are no progress.
        if leased > 0 {
            member.answered_at = now;
            member.progress = now;
            // The member may have requested more chunks than it was given: the request is answered
            // now.
            self.grown.insert(node);
        }
    }

    /// Returns the chunks for which each member still owes a result.
    pub(crate) fn leased(&self) -> impl Iterator<Item = (&NodeId, &ChunkSet)> {
        self.members.iter().map(|(node, member)| (node, &member.leased))
    }

    /// Returns the chunks that are leased to a member, or have a result.
    pub(crate) fn given(&self) -> ChunkSet {
        let answered = self.answered_chunks();
        intervals::union(self.leased().map(|(_, chunks)| chunks).chain([&answered]))
    }

    /// Returns the chunks for which `node` still owes a result, if it has ever had any.
    pub(crate) fn leased_to(&self, node: &NodeId) -> Option<&ChunkSet> {
        self.members.get(node).map(|member| &member.leased)
    }

    /// Returns those of `chunks` that were once given to `node`, are not leased to it any more, and have no result.
    pub(crate) fn ended_leases(&self, node: &NodeId, chunks: &ChunkSet) -> ChunkSet {
        let Some(leased) = self.leased_to(node) else { return ChunkSet::new() };
        let others = chunks.difference(leased);
        let ballots = others.ranges().flat_map(|range| self.ballots.range(range));
        let ended =
            ballots.filter(|(_, ballot)| ballot.votes.is_empty() && ballot.given.contains(node));
        ended.map(|(chunk, _)| *chunk).collect()
    }

    /// True if all chunks of a member have failed elsewhere. Another member might only fail again.
    pub(crate) fn is_retrying(&self, node: &NodeId) -> bool {
        let has_only_retries = |leased: &ChunkSet| leased.difference(&self.doubted).is_empty();
        !self.doubted.is_empty() && self.leased_to(node).is_some_and(has_only_retries)
    }

    /// Ends all leases of a member that is gone. Returns the chunks that others are to run.
    pub(crate) fn gone(&mut self, ctx: &mut Context, node: NodeId) -> ChunkSet {
        let Some(member) = self.members.get_mut(&node) else { return ChunkSet::new() };
        let leased = std::mem::take(&mut member.leased);
        let done = ctx.peers.get(&node).map(|peer| peer.stake.at(peer.liveness.heard_at()));
        member.ahead_until = ctx.now + done.unwrap_or_default();
        self.withdraw_checks(ctx, node);
        self.auditor.close(node);
        self.unanswered(&leased)
    }

    /// True if the chunks that a member had when it was given up are further than any copies of them.
    pub(crate) fn is_ahead(&self, now: Duration, node: &NodeId) -> bool {
        self.members.get(node).is_some_and(|member| now < member.ahead_until)
    }

    /// Ends the checks of a leaving member, and the leases of the chunks that it has handed back.
    /// Returns the chunks that others are to run.
    pub(crate) fn handed_back(
        &mut self,
        ctx: &mut Context,
        node: NodeId,
        chunks: &ChunkSet,
    ) -> ChunkSet {
        self.withdraw_checks(ctx, node);
        let Some(member) = self.members.get_mut(&node) else { return ChunkSet::new() };
        let ended = member.leased.intersection(chunks);
        member.leased = member.leased.difference(&ended);
        self.unanswered(&ended)
    }

    /// Returns the chunks in `chunks` without any result.
    pub(crate) fn unanswered(&self, chunks: &ChunkSet) -> ChunkSet {
        let ballots = chunks.ranges().flat_map(|range| self.ballots.range(range));
        let answered = ballots.filter(|(_, ballot)| !ballot.votes.is_empty());
        chunks.difference(&answered.map(|(chunk, _)| *chunk).collect())
    }

    /// Ends the leases of members that have returned no results for a long time. Returns the chunks
    /// that others are to run. The patience grows with each member that did not answer for a chunk,
    /// because the chunk may take longer than is known.
    pub(crate) fn end_overdue_leases(&mut self, ctx: &Context) -> ChunkSet {
        let least = ctx.stall() + self.time_of(2.0);
        let overdue = |(node, member): (&NodeId, &super::Conduct)| {
            let first = member.leased.first()?;
            let expired = self.ballots.get(&first).map_or(0, |ballot| ballot.expired);
            let patience = least * 4_u32.pow(expired.min(8));
            (ctx.now >= member.progress + patience).then_some(*node)
        };
        let overdue: Vec<NodeId> = self.members.iter().filter_map(overdue).collect();
        let mut ended = ChunkSet::new();
        for node in overdue {
            let member = self.member(node);
            member.lapse(ctx.now, least);
            let leased = std::mem::take(&mut member.leased);
            self.auditor.close(node);
            let open = self.unanswered(&leased);
            for chunk in open.iter() {
                self.ballots.entry(chunk).or_default().expired += 1;
            }
            ended = intervals::union([&ended, &open]);
        }
        ended
    }

    /// Ends the leases of members whose records show no progress. Returns the chunks that others are to run.
    pub(crate) fn end_stalled_leases(&mut self, ctx: &mut Context) -> ChunkSet {
        let stalled = self.leased().filter(|(node, leased)| !leased.is_empty() && !ctx.holds(node));
        let stalled: Vec<NodeId> = stalled.map(|(node, _)| *node).collect();
        let ended: Vec<ChunkSet> = stalled.into_iter().map(|node| self.gone(ctx, node)).collect();
        intervals::union(&ended)
    }

    /// Ends leases that are unknown to their holders. A message was lost, or the member has
    /// restarted. Returns the chunks that others are to run.
    pub(crate) fn end_lost_leases(&mut self, ctx: &Context) -> ChunkSet {
        let mut lost = ChunkSet::new();
        for (node, member) in &mut self.members {
            let reported_at = ctx.peers.get(node).map_or(ctx.now, |peer| peer.reported_at);
            let is_due = ctx.now >= member.recent_since + ctx.config.tuning.fresh;
            if !is_due || reported_at < member.recent_since + ON_ITS_WAY {
                continue;
            }
            let recent = std::mem::take(&mut member.recent);
            member.recent_since = ctx.now;
            if member.leased.is_empty() {
                continue;
            }
            let Some(record) = ctx.record_of(node) else { continue };
            let known = intervals::union([&record.held, &record.done, &recent]);
            let unknown = member.leased.difference(&known);
            member.leased = member.leased.difference(&unknown);
            lost = intervals::union([&lost, &unknown]);
        }
        self.unanswered(&lost)
    }

    /// Chooses chunks of a busy member for an idle member to run as well. They are taken from the
    /// tail of the member that will be busy longest, because nothing else is left.
    pub(crate) fn stragglers(&self, ctx: &Context, thief: NodeId, most: u64) -> ChunkSet {
        let at_thief = self.chunk_time_at(ctx, &thief);
        let has_lease = |chunk| self.leased_to(&thief).is_some_and(|leased| leased.contains(chunk));
        let limit = 1 + usize::from(ctx.config.tuning.duplicators);
        let mut best: Option<(f64, ChunkSet)> = None;
        for (node, member) in self.members.iter().filter(|(node, _)| **node != thief) {
            if member.leased.is_empty() {
                continue;
            }
            let Some(peer) = ctx.peers.get(node) else { continue };
            let open = |chunk: &ChunkIndex| {
                self.ballots.get(chunk).is_some_and(|ballot| {
                    // A trusted member may have returned the chunk unstarted.
                    let is_barred = match self.rule {
                        Rule::Own => ctx.exclusions.contains(&thief, *chunk) || has_lease(*chunk),
                        _ => ballot.given.contains(&thief),
                    };
                    ballot.votes.is_empty()
                        && !is_barred
                        && (thief == self.me || self.others_running(thief, *chunk).len() < limit)
                })
            };
            let left = member.leased.len() as f64 / f64::from(peer.load.threads.max(1));
            if best.as_ref().is_some_and(|(most, _)| left <= *most) {
                continue;
            }
            // A member that ends soon is left alone.
            let waited = ctx.now.saturating_sub(member.progress);
            let usual = self.chunk_time_at(ctx, node);
            let run = Run { waited, usual, reporting: REPORTING, may_wait: left > 1.0 };
            // The waiting chunks of a trusted member are requested back instead.
            let is_wanted = run.may_wait && self.rule != Rule::Own;
            if !is_wanted && !run.is_late(ctx, at_thief) {
                continue;
            }
            let chunks: Vec<ChunkIndex> = member.leased.iter().filter(open).collect();
            if !chunks.is_empty() {
                // Of a member that answers nothing, half is run elsewhere.
                let is_stuck = waited.as_secs_f64() > 1.0 + 4.0 * self.pace;
                let part = if is_stuck { chunks.len() / 2 } else { 0 };
                let keep = chunks.len().saturating_sub(part.max(most as usize));
                best = Some((left, chunks[keep..].iter().copied().collect()));
            }
        }
        best.map_or_else(ChunkSet::new, |(_, chunks)| chunks)
    }

    /// Returns the members that were given a chunk.
    pub(crate) fn given_to(&self, chunk: ChunkIndex) -> Vec<NodeId> {
        self.ballots.get(&chunk).map(|ballot| ballot.given.clone()).unwrap_or_default()
    }

    /// Returns the members, except `worker`, that still owe a result for a chunk.
    pub(crate) fn others_running(&self, worker: NodeId, chunk: ChunkIndex) -> Vec<NodeId> {
        let Some(ballot) = self.ballots.get(&chunk) else { return Vec::new() };
        let has = |node: &&NodeId| {
            **node != worker
                && self.members.get(*node).is_some_and(|member| member.leased.contains(chunk))
        };
        ballot.given.iter().filter(has).copied().collect()
    }
}
