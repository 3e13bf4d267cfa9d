//! Standby notices that this node sends: they tell a job's author why the node does not work on the
//! job, or works slowly.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use essaim_jobs::{Diagnostic, JobId, NodeId};
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{debug, info};

use super::context::Context;
use crate::job::JobState;
use crate::lending::governor::Lent;
use crate::observing::diagnosis::Cause;
use crate::observing::diagnosis::standby::{self, SentNotices, StandbyNotice};
use crate::observing::status::LendingLimit;
use crate::spans;
use crate::tuning::TUNING;
use crate::wire::{AuthorLocation, VerifiedAnnouncement};

/// Reasons that keep this node from working, and the notices about them that it has sent.
pub(super) struct Standby {
    lent: watch::Receiver<Lent>,
    /// True while other programs leave too few of the lent cores to this node.
    is_crowded: Arc<AtomicBool>,
    /// Current error message if outputs cannot be written to disk.
    output_problem: watch::Receiver<Option<Diagnostic>>,
    sent: SentNotices,
}

impl Standby {
    pub(super) fn new(
        lent: watch::Receiver<Lent>,
        is_crowded: Arc<AtomicBool>,
        output_problem: watch::Receiver<Option<Diagnostic>>,
    ) -> Standby {
        Standby { lent, is_crowded, output_problem, sent: SentNotices::default() }
    }

    /// Makes the notices sent to an author's node due again, because the node has just connected.
    pub(super) fn repeat(&mut self, author: NodeId) {
        self.sent.repeat(author);
    }

    /// Tells authors why this node currently runs no chunks of their jobs, or runs them slowly. An
    /// author that knows the reason already gets no notice.
    pub(super) fn send_all(&mut self, ctx: &mut Context) {
        self.note_own_delays(ctx);
        let here = self.notice();
        let others =
            ctx.jobs.states().filter(|state| state.author.is_none() && !state.location.left);
        let told = others.filter_map(|state| {
            let notice = here.clone().or_else(|| self.delay(ctx, state));
            Some((state.location.job, state.author_node?, notice))
        });
        for (job, author, notice) in told.collect::<Vec<_>>() {
            self.send(ctx, author, job, notice.as_ref());
        }
    }

    /// Records why this node runs no chunks of its user's jobs yet, or runs them slowly.
    fn note_own_delays(&self, ctx: &mut Context) {
        let own = ctx.jobs.states().filter(|state| state.author.is_some());
        let delays = own.filter_map(|state| {
            let delay = self.delay(ctx, state);
            // If this node has refused the program, that remains the reason.
            (state.ready || ctx.node.cpus == 0 || delay.is_some())
                .then_some((state.location.job, delay))
        });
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
    pub(super) fn delay(&self, ctx: &Context, state: &JobState) -> Option<StandbyNotice> {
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

    /// Returns the reason why this node currently runs no chunks, if there is one.
    fn notice(&self) -> Option<StandbyNotice> {
        let Lent { cores, why } = *self.lent.borrow();
        if cores == 0
            && let Some(limit) = why
        {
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
                LendingLimit::Others => (
                    Cause::OthersUseIt,
                    "others use the machine",
                    "wait, or join with --when always",
                ),
            };
            return Some(StandbyNotice::of(cause, message, hint));
        }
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
