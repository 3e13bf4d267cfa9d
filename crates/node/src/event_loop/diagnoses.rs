//! Diagnoses of the jobs of this node's user: why they are not finished, and what limits their speed.

use std::collections::VecDeque;

use essaim_jobs::{ChunkIndex, Diagnostic, JobId, JobOptions, NodeId, Trust};
use tokio::time::Instant;
use tracing::debug;

use super::context::Context;
use crate::job::JobState;
use crate::observing::bottleneck::Bottleneck;
use crate::observing::diagnosis::standby::StandbyNotice;
use crate::observing::diagnosis::{Cause, Diagnosis, Finding};
use crate::spans;

/// Maximum number of ended jobs whose bottlenecks the node remembers.
const BOTTLENECKS: usize = 64;
/// Maximum number of chunks examined per member in a diagnosis. The same limit applies to the
/// chunks that lack votes.
const MAX_CHUNKS: usize = 1_024;

/// Facts about ended jobs that diagnoses need.
#[derive(Default)]
pub(super) struct Diagnoses {
    /// Bottlenecks of the latest ended jobs of this node's user, the newest last.
    bottlenecks: VecDeque<(JobId, Bottleneck)>,
}

impl Diagnoses {
    /// Remembers the bottleneck of an ended job, if it is known.
    pub(super) fn on_end(&mut self, job: JobId, bottleneck: Option<Bottleneck>) {
        self.bottlenecks.extend(bottleneck.map(|found| (job, found)));
        self.bottlenecks.drain(..self.bottlenecks.len().saturating_sub(BOTTLENECKS));
    }

    /// Returns the bottleneck of an open or recently ended job of this node's user. Such jobs can
    /// expect `cores` cores of this machine.
    pub(super) fn bottleneck(&self, ctx: &Context, cores: u16, job: JobId) -> Option<Bottleneck> {
        match ctx.jobs.get(&job) {
            Some(state) => state.author.as_ref()?.bottleneck(&state.member, cores),
            None => self
                .bottlenecks
                .iter()
                .rfind(|(ended, _)| *ended == job)
                .map(|(_, bottleneck)| *bottleneck),
        }
    }
}

/// Explains why a job or one of its chunks is not finished. Returns none if the job is another user's,
/// or has no such chunk. `chunk` is the number of the chunk in the whole run, and `connected` that of
/// the connected peers.
pub(super) fn diagnose(
    ctx: &Context,
    state: &JobState,
    chunk: Option<u32>,
    connected: usize,
    bottleneck: Option<Bottleneck>,
) -> Option<Vec<Finding>> {
    let author = state.author.as_ref()?;
    let view = state.member.view();
    let half_heard = state.member.half_heard(MAX_CHUNKS).into_iter();
    let half_heard: Vec<_> = half_heard.map(|(chunk, voters)| (chunk.0, voters)).collect();
    let open = |node| state.member.open_of(node, MAX_CHUNKS).into_iter().map(u32::from).collect();
    let given_up = author.outputs.given_up();
    let refused = ctx.node.net.refused().borrow().clone();
    let diagnosis = Diagnosis {
        me: ctx.node.me,
        lends: ctx.node.cpus > 0,
        ready: state.ready,
        copies: match state.manifest.description.options {
            JobOptions { trust: Trust::Quorum, copies: 1, .. } => 2,
            JobOptions { copies, .. } => copies,
        },
        members: &view.members,
        half_heard: &half_heard,
        open: &open,
        sealed: &|chunk| state.member.sealed().contains(ChunkIndex(chunk)),
        given_up: &|chunk| given_up.contains(chunk),
        connected,
        refused: &refused,
        evidence: &author.evidence,
        now: Instant::now(),
    };
    let findings = match chunk {
        None => {
            let limited = |found: Finding| match found.cause {
                Cause::GoesOn => found.limited_by(bottleneck),
                _ => found,
            };
            diagnosis.of_job().into_iter().map(limited).collect()
        }
        Some(number) => {
            let chunk = number.checked_sub(state.manifest.description.first_chunk)?;
            diagnosis.of_chunk(chunk, &state.member.chunk(ChunkIndex(chunk)).ok()?)
        }
    };
    Some(findings)
}

/// Handles a standby notice: a peer's reason for not working on a job.
pub(super) fn on_standby_notice(
    ctx: &mut Context,
    from: NodeId,
    job: JobId,
    reason: &str,
    text: Diagnostic,
) {
    let notice = (!reason.is_empty()).then(|| StandbyNotice::new(Cause::of_peer(reason), text));
    let Some(author) = ctx.jobs.author_mut(&job) else { return };
    if crate::explanations::are_wanted() && author.evidence.notice_of(&from) != notice {
        let span = spans::message(from, Some(job));
        match &notice {
            Some(notice) => debug!(parent: &span, "the peer stands by: {}", notice.text.inline()),
            None => debug!(parent: &span, "the peer goes on: nothing holds it up any more"),
        }
    }
    author.evidence.on_standby(from, notice, Instant::now());
}
