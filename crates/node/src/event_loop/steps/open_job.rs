//! State of an open job at its author's node, beside its member: if machines take its steps, and which have failed.

use std::collections::BTreeMap;
use std::time::Duration;

use coordinator_free::seats::Seating;
use essaim_jobs::NodeId;

use crate::authoring::step::StepNews;
use crate::event_loop::context::Context;
use crate::job::JobState;
use crate::observing::diagnosis::Cause;
use crate::observing::diagnosis::standby::StandbyNotice;
use crate::observing::outcome::StepsTally;

/// Interval between two messages to a step that no machine takes.
const REPEAT: Duration = Duration::from_secs(2);
/// Time in which a peer joins a job, or says why it does not.
const ANSWERED: Duration = Duration::from_secs(15);

pub(super) struct OpenJob {
    /// Number of the unfinished steps.
    pub(super) steps: u32,
    pub(super) tally: StepsTally,
    /// True if this machine runs only the steps that are dropped.
    pub(super) is_for_others: bool,
    /// Time at which the job last had a step.
    pub(super) used: Duration,
    opened: Duration,
    /// Time at which the job last had a member that takes steps.
    seated: Duration,
    /// Time at which its steps were last told that there is no such member.
    told: Duration,
}

impl OpenJob {
    pub(super) fn new(now: Duration) -> OpenJob {
        let tally = StepsTally::default();
        OpenJob {
            steps: 0,
            tally,
            is_for_others: false,
            opened: now,
            used: now,
            seated: now,
            told: now,
        }
    }

    /// True if a connected peer may still become a member that takes steps.
    pub(super) fn expects_member(
        &self,
        ctx: &Context,
        state: &JobState,
        seating: &Seating,
    ) -> bool {
        let is_new = ctx.node.now() < self.opened + ANSWERED;
        // A member that is ready withdraws its notice before it reports its threads.
        let is_joining = |peer: &NodeId| {
            let notice = state.author.as_ref().and_then(|author| author.evidence.notice_of(peer));
            !seating.seats.contains_key(peer)
                && match notice.map(|notice| notice.cause) {
                    None => is_new || state.member.is_alive(peer),
                    Some(cause) => matches!(cause, Cause::Preparing | Cause::Slowed),
                }
        };
        ctx.peers.connected().iter().any(is_joining)
    }

    /// Returns the news for the step that has waited longest, if no machine has taken steps for a while.
    pub(super) fn waiting(
        &mut self,
        ctx: &Context,
        state: &JobState,
        seating: &Seating,
        are_hosts_lost: bool,
    ) -> Option<StepNews> {
        let now = ctx.node.now();
        if seating.takers().next().is_some() {
            self.seated = now;
        }
        if now < self.told.max(self.seated) + REPEAT {
            return None;
        }
        self.told = now;
        let notices = state.author.iter().flat_map(|author| author.evidence.notices()).collect();
        let may_run_here = ctx.node.cpus > 0 && !self.is_for_others;
        let is_refused = is_refused(ctx, state, &notices, now - self.seated, may_run_here)
            || !may_run_here && are_hosts_lost && ctx.peers.connected().is_empty();
        let labelled = |(node, notice)| (ctx.node.net.names().label(&node), notice);
        let reasons = notices.into_iter().map(labelled).collect();
        Some(StepNews::Waiting { reasons, is_first: true, is_refused })
    }
}

/// True if no machine will take the steps of a job, which have waited for a time. A peer that lends nothing says nothing.
fn is_refused(
    ctx: &Context,
    state: &JobState,
    notices: &BTreeMap<NodeId, StandbyNotice>,
    waited: Duration,
    may_run_here: bool,
) -> bool {
    let refuses =
        |notice: &StandbyNotice| matches!(notice.cause, Cause::Refuses | Cause::ProgramRefused);
    let members = state
        .member
        .view()
        .members
        .into_iter()
        .filter(|member| member.alive && (member.node != ctx.node.me || may_run_here));
    let has_answered = |node: NodeId| notices.contains_key(&node);
    // The end of a pause of this node does not help steps that may not run here.
    let matters = |(node, notice): &(&NodeId, &StandbyNotice)| {
        **node != ctx.node.me || may_run_here || refuses(notice)
    };
    let mut reasons = notices.iter().filter(matters).map(|(_, notice)| notice).peekable();
    reasons.peek().is_some()
        && reasons.all(refuses)
        && members.map(|member| member.node).all(has_answered)
        && (waited >= ANSWERED || ctx.peers.connected().iter().copied().all(has_answered))
}
