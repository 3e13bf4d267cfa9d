//! Standby notices, which tell a job's author why this node does not work on the job. The module
//! also diagnoses the jobs of this node's user.

use std::sync::atomic::Ordering;
use std::time::Duration;

use essaim_jobs::{ChunkIndex, Diagnostic, JobId, JobOptions, ManifestError, NodeId, Trust};
use tokio::time::Instant;
use tracing::info;

use super::EventLoop;
use crate::net::PeerInfo;
use crate::node::job::JobState;
use crate::node::lending::governor::Lent;
use crate::node::observing::bottleneck::Bottleneck;
use crate::node::observing::diagnosis::{Cause, Diagnosis, Finding};
use crate::node::observing::standby::{self, StandbyNotice};
use crate::node::observing::status::LendingLimit;
use crate::node::running::assets::program_of;
use crate::node::running::source::Lack;
use crate::node::segment::Segment;

/// Time after which a node tells an author that it is still preparing its work on a job. Most
/// programs are compiled sooner.
pub(super) const PREPARING_AFTER: Duration = Duration::from_secs(1);
/// Maximum number of chunks examined per member in a diagnosis. The same limit applies to the
/// chunks that lack votes.
const MAX_CHUNKS: usize = 1_024;

impl EventLoop {
    /// Tells authors why this node currently runs no chunks of their jobs, or runs them slowly. An
    /// author that knows the reason already gets no notice.
    pub(super) fn send_standby_notices(&mut self) {
        self.note_own_delays();
        let here = self.standby_notice();
        let others =
            self.jobs.states().filter(|state| state.author.is_none() && !state.location.left);
        let told = others.filter_map(|state| {
            let notice = here.clone().or_else(|| self.delay(state));
            Some((state.location.job, state.author_node?, notice))
        });
        for (job, author, notice) in told.collect::<Vec<_>>() {
            self.send_standby_notice(author, Some(job), notice.as_ref());
        }
    }

    /// Records why this node runs no chunks of its user's jobs yet, or runs them slowly.
    fn note_own_delays(&mut self) {
        let own = self.jobs.states().filter(|state| state.author.is_some());
        let delays = own.filter_map(|state| {
            let delay = self.delay(state);
            // If this node has refused the program, that remains the reason.
            (state.ready || delay.is_some()).then_some((state.location.job, delay))
        });
        for (job, delay) in delays.collect::<Vec<_>>() {
            if let Some(author) = self.jobs.author_mut(&job) {
                author.evidence.on_standby(self.node.me, delay, Instant::now());
            }
        }
    }

    /// Returns the reason why this node runs no chunks of one job at the moment, or runs them
    /// slowly.
    pub(super) fn delay(&self, state: &JobState) -> Option<StandbyNotice> {
        let is_crowded = self.is_crowded.load(Ordering::Relaxed);
        let program = program_of(&state.manifest);
        if !state.ready
            && state.opened.elapsed() >= PREPARING_AFTER
            && let Some(compilation) = self.node.pool.compilation(program)
        {
            let bytes = state.manifest.program.len;
            return Some(StandbyNotice::compiling(bytes, compilation, is_crowded));
        }
        if state.is_full {
            let text = Diagnostic::new(
                "it keeps as many of the author's results as it can",
                "it continues once the author has collected some of them",
            );
            return Some(StandbyNotice::new(Cause::DiskFull, text));
        }
        (state.ready && is_crowded).then(StandbyNotice::slowed)
    }

    /// Tells an author why this node does not work on the author's job. An author that knows the
    /// reason already gets no notice.
    pub(super) fn send_standby_notice(
        &mut self,
        author: NodeId,
        job: Option<JobId>,
        notice: Option<&StandbyNotice>,
    ) {
        // An author whose last node was this one is absent.
        if author != self.node.me && self.status.is_news(author, job, notice) {
            if let Some(StandbyNotice { cause, text }) = notice {
                let job = job.map(|job| job.short()).unwrap_or_default();
                let (cause, reason) = (cause.name(), text.inline());
                info!(job, cause, reason, "the author of a job is told about a delay");
            }
            self.node.post(author, &standby::message(job, notice));
        }
    }

    /// Returns the reason why this node currently runs no chunks, if there is one.
    fn standby_notice(&self) -> Option<StandbyNotice> {
        let Lent { cores, why } = *self.lent.borrow();
        if let (0, Some(limit)) = (cores, why) {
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
            return Some(StandbyNotice::new(cause, Diagnostic::new(message, hint)));
        }
        self.status.output_problem().map(|problem| StandbyNotice::new(Cause::DiskFull, problem))
    }

    /// Creates a notice that a job's program or data could not be fetched.
    pub(super) fn standby_for_lack(lack: &Lack) -> StandbyNotice {
        let cause = match lack {
            Lack::Missing(_) | Lack::InputFile(_) => Cause::DataMissing,
            Lack::Disk(_) => Cause::DiskFull,
        };
        StandbyNotice::new(cause, Diagnostic::new(lack, ""))
    }

    /// Tells an author that this node does not support the author's version of essaim.
    pub(super) fn refuse_version(&mut self, author: NodeId, job: Option<JobId>, version: u16) {
        if self.node.cpus > 0 {
            let notice = StandbyNotice::other_version(ManifestError::Version(version));
            self.send_standby_notice(author, job, Some(&notice));
        }
    }

    /// Tells an author that one of two clocks is wrong. The author has just sent an announcement
    /// that has ended by this node's clock.
    pub(super) fn refuse_clock(&mut self, author: NodeId, job: JobId) {
        let message = "its clock and the clock of your machine differ by more than a day";
        let text = Diagnostic::new(message, "set the clock that is wrong");
        let notice = StandbyNotice::new(Cause::Refuses, text);
        self.send_standby_notice(author, Some(job), Some(&notice));
    }

    /// Handles a standby notice: a peer's reason for not working on a job. Without a job, the
    /// notice concerns all jobs of this node's author.
    pub(super) fn on_standby_notice(
        &mut self,
        from: NodeId,
        job: Option<JobId>,
        reason: &str,
        text: Diagnostic,
    ) {
        let notice = (!reason.is_empty()).then(|| StandbyNotice::new(Cause::of_peer(reason), text));
        for job in job.map_or_else(|| self.jobs.own(), |job| vec![job]) {
            if let Some(author) = self.jobs.author_mut(&job) {
                author.evidence.on_standby(from, notice.clone(), Instant::now());
            }
        }
    }

    /// Returns the bottleneck of an open or recently ended job of this node's user.
    pub(super) fn bottleneck(&self, job: JobId) -> Option<Bottleneck> {
        match self.jobs.get(&job) {
            Some(state) => state.author.as_ref()?.bottleneck(&state.member, self.node.cpus),
            None => self.bottlenecks.iter().rfind(|(ended, _)| *ended == job).map(|(_, it)| *it),
        }
    }

    /// Explains why a job or one of its chunks is not finished. Also returns the job's inputs and
    /// outputs, which contain the details. Returns none if there is no such job or chunk. `chunk`
    /// is the number of the chunk in the whole run.
    pub(super) fn diagnose(
        &self,
        job: JobId,
        chunk: Option<u32>,
        connected: &[PeerInfo],
    ) -> Option<(Vec<Finding>, Segment)> {
        let state = self.jobs.get(&job)?;
        let author = state.author.as_ref()?;
        let view = state.member.view();
        let half_heard: Vec<_> = state.member.half_heard(MAX_CHUNKS);
        let half_heard: Vec<_> =
            half_heard.into_iter().map(|(chunk, voters)| (chunk.0, voters)).collect();
        let open =
            |node| state.member.open_of(node, MAX_CHUNKS).into_iter().map(u32::from).collect();
        let (sealed, given_up) = (author.outputs.sealed(), author.outputs.given_up());
        let diagnosis = Diagnosis {
            me: self.node.me,
            lends: self.node.cpus > 0,
            ready: state.ready,
            copies: match state.manifest.options {
                JobOptions { trust: Trust::Quorum, copies: 1, .. } => 2,
                JobOptions { copies, .. } => copies,
            },
            members: &view.members,
            half_heard: &half_heard,
            open: &open,
            sealed: &|chunk| sealed.contains(chunk),
            given_up: &|chunk| given_up.contains(chunk),
            needs: &state.manifest.needs(),
            connected,
            evidence: &author.evidence,
            now: Instant::now(),
        };
        let findings = match chunk {
            None => {
                let limited = |found: Finding| match found.cause {
                    Cause::GoesOn => found.limited_by(self.bottleneck(job)),
                    _ => found,
                };
                diagnosis.of_job().into_iter().map(limited).collect()
            }
            Some(number) => {
                let chunk = number.checked_sub(state.manifest.first_chunk)?;
                diagnosis.of_chunk(chunk, &state.member.chunk(ChunkIndex(chunk)).ok()?)
            }
        };
        Some((findings, state.segment()?))
    }
}
