//! Reasons why this node does not work on a job, or works slowly. [`Standby::reason`] alone decides
//! them. They reach the evidence of the job's author as standby notices, and all reports read them there.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use essaim_jobs::{Diagnostic, JobId, NodeId};
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{debug, info};

use super::context::Context;
use crate::job::JobState;
use crate::lending::claims::Claims;
use crate::lending::governor::Lent;
use crate::observing::diagnosis::Cause;
use crate::observing::diagnosis::standby::{self, SentNotices, StandbyNotice};
use crate::observing::snapshot::LendingLimit;
use crate::spans;
use crate::tuning::TUNING;
use crate::wire::{AuthorLocation, VerifiedAnnouncement};

/// Reasons that keep this node from working, and the notices about them that it has sent.
pub(super) struct Standby {
    lent: watch::Receiver<Lent>,
    claims: watch::Receiver<Claims>,
    /// True while other programs leave too few of the lent cores to this node.
    is_crowded: Arc<AtomicBool>,
    /// Current error message if outputs cannot be written to disk.
    output_problem: watch::Receiver<Option<Diagnostic>>,
    sent: SentNotices,
}

impl Standby {
    pub(super) fn new(
        lent: watch::Receiver<Lent>,
        claims: watch::Receiver<Claims>,
        is_crowded: Arc<AtomicBool>,
        output_problem: watch::Receiver<Option<Diagnostic>>,
    ) -> Standby {
        Standby { lent, claims, is_crowded, output_problem, sent: SentNotices::default() }
    }

    /// Makes the notices sent to an author's node due again, because the node has just connected.
    pub(super) fn repeat(&mut self, author: NodeId) {
        self.sent.repeat(author);
    }

    /// Tells authors why this node currently runs no chunks of their jobs, or runs them slowly. An
    /// author that knows the reason already gets no notice.
    pub(super) fn send_all(&mut self, ctx: &mut Context) {
        self.note_own_delays(ctx);
        let others =
            ctx.jobs.states().filter(|state| state.author.is_none() && !state.location.left);
        let told = others.filter_map(|state| {
            Some((state.location.job, state.author_node?, self.reason(ctx, state)))
        });
        for (job, author, notice) in told.collect::<Vec<_>>() {
            self.send(ctx, author, job, notice.as_ref());
        }
    }

    /// Handles a change in the lent or the claimed cores.
    pub(super) fn on_cores(&mut self, ctx: &mut Context) {
        // Claims change with each job and step, but matter to the user's jobs only while no core is lent.
        let concerns_own_jobs = {
            let lent = self.lent.borrow_and_update();
            lent.has_changed() || lent.cores == 0
        };
        if ctx.node.lends || concerns_own_jobs {
            self.send_all(ctx);
        }
    }

    /// Records why this node runs no chunks of its user's jobs yet, or runs them slowly.
    fn note_own_delays(&self, ctx: &mut Context) {
        let own = ctx.jobs.states().filter(|state| state.author.is_some());
        let delays = own.map(|state| (state.location.job, self.reason(ctx, state)));
        for (job, delay) in delays.collect::<Vec<_>>() {
            if let Some(author) = ctx.jobs.author_mut(&job) {
                if let Some(delay) = &delay
                    && author.evidence.notice_of(&ctx.node.me).as_ref() != Some(delay)
                {
                    debug!(parent: &spans::job(job), "chunks wait here: {}", delay.text.inline());
                }
                author.evidence.on_standby(ctx.node.me, delay, Instant::now());
            }
        }
    }

    /// Returns the reason why this node runs no chunks of one job at the moment, or runs them
    /// slowly.
    pub(super) fn reason(&self, ctx: &Context, state: &JobState) -> Option<StandbyNotice> {
        let obstacle = match &state.author {
            None => self.lending_limit().or_else(|| self.disk_problem()),
            Some(_) if ctx.node.cpus == 0 => None,
            Some(author) if !state.ready && author.evidence.refusal.is_some() => {
                author.evidence.refusal.clone()
            }
            // The limits for lending do not apply to claimed cores.
            Some(_) if self.claims.borrow().largest() > 0 => None,
            Some(_) => self.lending_limit(),
        };
        obstacle.or_else(|| self.delay(ctx, state))
    }

    /// Returns the reason why the chunks of a job wait or run slowly, although this node has cores
    /// for them.
    fn delay(&self, ctx: &Context, state: &JobState) -> Option<StandbyNotice> {
        let is_crowded = self.is_crowded.load(Ordering::Relaxed);
        let program = state.program;
        if !state.ready
            && state.opened.elapsed() >= TUNING.preparing_after
            && let Some(compilation) = ctx.node.pool.compilation(program)
        {
            if state.manifest.description.is_native() {
                let hint = "wait: it is unpacked once per machine";
                return Some(StandbyNotice::of(Cause::Preparing, "unpacking the program", hint));
            }
            let bytes = state.manifest.code.len;
            return Some(StandbyNotice::compiling(bytes, compilation, is_crowded));
        }
        if let Some(shortage) = state.postponed.shortage() {
            return Some(StandbyNotice::no_room("the files of a chunk", shortage));
        } else if state.is_full {
            let message = "it keeps as many of the author's results as it can";
            let hint = "it continues once the author has collected some of them";
            return Some(StandbyNotice::of(Cause::DiskFull, message, hint));
        }
        if let Some(shortage) = ctx.node.pool.shortage(state.number.into()) {
            return Some(StandbyNotice::waiting(shortage));
        }
        let (what, (here, all)) = match &state.author {
            Some(author) => ("outputs", author.outputs.arrived()),
            None => ("inputs", ctx.node.blobs.cache().arriving(state.payer())),
        };
        let fetching = StandbyNotice::transferring(what, here, all);
        if fetching.is_some() && state.member.view().members[0].load.running == 0 {
            return fetching;
        }
        if let Some(chunk) = state.long_runs.asleep.first() {
            let message = format!(
                "chunk {} has only slept for a minute or more",
                state.manifest.description.first_chunk + chunk.0
            );
            let hint = "it may wait for something that is not on that machine: `essaim logs` shows what it has printed, and --timeout ends such chunks";
            return Some(StandbyNotice::of(Cause::LongRunning, message, hint));
        }
        (state.ready && is_crowded).then(StandbyNotice::slowed)
    }

    /// Tells an author why this node does not work on the author's job. An author that knows the
    /// reason already gets no notice.
    pub(super) fn send(
        &mut self,
        ctx: &Context,
        author: NodeId,
        job: JobId,
        notice: Option<&StandbyNotice>,
    ) {
        // An author whose last node was this one is absent.
        if author != ctx.node.me && self.sent.is_news(author, job, notice, Instant::now()) {
            if let Some(StandbyNotice { cause, text }) = notice {
                let span = spans::job(job);
                let cause = cause.name();
                let reason = text.inline();
                info!(parent: &span, cause, reason, "the author of a job is told about a delay");
            }
            ctx.node.post(author, &standby::message(job, notice));
        }
    }

    /// Returns the reason why this node currently lends no core, if its owner's terms are the reason.
    fn lending_limit(&self) -> Option<StandbyNotice> {
        let Lent { cores: 0, why: Some(limit) } = *self.lent.borrow() else { return None };
        let (cause, message, hint) = match limit {
            LendingLimit::Paused => {
                (Cause::Paused, "paused by its owner", "`essaim resume` there goes on")
            }
            LendingLimit::OnBattery => {
                (Cause::OnBattery, "on battery", "plug it in, or join with --on-battery there")
            }
            LendingLimit::OutsideHours => {
                (Cause::OutsideHours, "outside its hours", "see --hours there")
            }
            LendingLimit::Others => {
                (Cause::OthersUseIt, "others use the machine", "wait, or join with --when always")
            }
        };
        Some(StandbyNotice::of(cause, message, hint))
    }

    /// Returns the reason why this node cannot write outputs to its disk, if there is one.
    fn disk_problem(&self) -> Option<StandbyNotice> {
        let problem = self.output_problem.borrow().clone();
        problem.map(|problem| StandbyNotice::new(Cause::DiskFull, problem))
    }

    /// Tells an author that one of two clocks is wrong. The author has just sent an announcement
    /// that has ended by this node's clock.
    pub(super) fn refuse_clock(&mut self, ctx: &Context, author: NodeId, job: JobId) {
        let message = "its clock and the clock of your machine differ by more than a day";
        let notice = StandbyNotice::of(Cause::Refuses, message, "set the clock that is wrong");
        self.send(ctx, author, job, Some(&notice));
    }

    /// Tells the author of a job that this node has no place for it.
    pub(super) fn refuse_busy(&mut self, ctx: &Context, announcement: &VerifiedAnnouncement) {
        let notice =
            StandbyNotice::of(Cause::Busy, "it has too many other jobs", "it tries again later");
        let AuthorLocation { job, node, .. } = *announcement.location();
        self.send(ctx, node, job, Some(&notice));
    }
}
