//! Final checks of the results still in doubt at the end of a job. Once every chunk was given away,
//! enough results of each member are checked to believe or refute all of them.

use std::time::Duration;

use essaim_jobs::{ChunkIndex, NodeId};

use super::ballot::Ballot;
use super::{DISPUTES, Rule, Verification};
use crate::context::Context;

/// Number of passed checks after which a member's confirmation of a result is sufficient. Otherwise
/// a third result is requested.
const ENOUGH: u32 = 4;
/// Idle time of all members after which the final checks begin early.
const STANDSTILL: Duration = Duration::from_secs(2);

impl Verification {
    /// Begins the final checks of a job's results when no chunks are left to give away.
    pub(crate) fn begin_closing(&mut self, ctx: &mut Context) {
        if !self.is_closing && self.rule != Rule::Own {
            self.is_closing = true;
            for chunk in std::mem::take(&mut self.postponed) {
                self.count(ctx, chunk);
            }
            self.close_all(ctx);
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

    /// Completes the checks of one member's results if the job is near its end.
    pub(crate) fn close_answered(&mut self, ctx: &mut Context, node: NodeId) {
        if self.is_closing {
            self.close(ctx, node);
        }
    }

    /// Completes the checks of all members' results if the job is near its end.
    pub(super) fn close_all(&mut self, ctx: &mut Context) {
        let open = self.members.iter().filter(|(_, m)| self.is_closing && !m.open.is_empty());
        let members: Vec<NodeId> = open.map(|(node, _)| *node).collect();
        members.into_iter().for_each(|node| self.close(ctx, node));
    }

    /// Requests the checks still needed to accept all undecided results of a member. Accepts the
    /// results once these checks were passed.
    pub(super) fn close(&mut self, ctx: &mut Context, node: NodeId) {
        let Some(member) = self.members.get_mut(&node) else { return };
        if member.is_banned || member.open.is_empty() {
            return;
        }
        let closed_at = *member.closed_at.get_or_insert(member.index);
        let member = &*member;
        let open: Vec<ChunkIndex> = member.open.values().copied().collect();
        if member.is_quarantined {
            for chunk in &open {
                if self.ballots.get(chunk).is_some_and(Ballot::is_single) {
                    self.check(ctx, *chunk);
                }
            }
            self.ask_for_thirds(ctx, node, &open);
            return self.release_checked(node);
        }
        let earlier = member.passed.saturating_sub(member.closing_passes);
        let needed = self.level.at_end(earlier) as usize;
        let passed = member.closing_passes as usize;
        let (mut pending, mut is_disputed, mut single) = (0, false, Vec::new());
        // A sample says nothing of results that arrive after it was drawn: each of them is checked.
        let mut late = Vec::new();
        for chunk in &open {
            let Some(ballot) = self.ballots.get(chunk) else { continue };
            is_disputed |= ballot.is_disputed;
            if ballot.is_pending() || self.alone.contains_key(chunk) {
                pending += usize::from(!ballot.is_passed);
            } else if !ballot.is_passed && ballot.votes.len() == 1 {
                let list = if ballot.index > closed_at { &mut late } else { &mut single };
                list.push(*chunk);
            }
        }
        let are_late = !late.is_empty();
        late.into_iter().for_each(|chunk| self.check(ctx, chunk));
        let missing = match self.checks_all() {
            true => single.len(),
            false => needed.saturating_sub(passed + pending).min(single.len()),
        };
        for _ in 0..missing {
            let chosen = (ctx.chance() * single.len() as f64) as usize;
            self.check(ctx, single.swap_remove(chosen));
        }
        if missing > 0 || pending > 0 || is_disputed || are_late {
            return;
        }
        if single.is_empty() && passed < needed {
            self.ask_for_thirds(ctx, node, &open);
        }
        let is_settled = |chunk: &ChunkIndex| {
            // Three equal results suffice, even if the author's node runs the chunk, too.
            self.ballots.get(chunk).is_none_or(|ballot| match ballot.has_third {
                true => ballot.votes.len() > 2,
                false => !ballot.is_pending(),
            })
        };
        if open.iter().all(is_settled) && (passed >= needed || single.is_empty()) {
            self.believe_first(open);
        }
    }

    /// Requests a third result for chunks on which only two new members agree. Two keys of one liar
    /// would agree, too.
    fn ask_for_thirds(&mut self, ctx: &mut Context, node: NodeId, open: &[ChunkIndex]) {
        if self.is_copies() {
            // The job says how many members must agree.
            return;
        }
        for chunk in open {
            let Some(ballot) = self.ballots.get_mut(chunk) else { continue };
            let other = ballot.votes.iter().find(|vote| vote.worker != node);
            let Some(other) = other.map(|vote| vote.worker) else { continue };
            let passed = self.members.get(&other).map_or(0, |member| member.passed);
            if ballot.has_third
                || ballot.is_pending()
                || ballot.votes.len() != 2
                || passed >= ENOUGH
                || ctx.is_own(&other)
            {
                continue;
            }
            ballot.has_third = true;
            if !self.ask_author(*chunk, self.queue_limit(DISPUTES)) {
                self.check(ctx, *chunk);
            }
        }
    }
}
