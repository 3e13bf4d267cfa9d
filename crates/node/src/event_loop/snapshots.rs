//! Snapshots of a node's current state for the node's owner.

use std::cmp::Reverse;
use std::collections::HashMap;

use coordinator_free::{Cell, MemberView, View};
use essaim_jobs::{JobId, NodeId, bounds};
use tokio::sync::watch;

use super::EventLoop;
use super::context::Context;
use super::diagnoses::diagnose;
use crate::authoring::job_handle::Progress;
use crate::job::JobState;
use crate::observing::diagnosis::Finding;
use crate::observing::snapshot::{
    CELLS, CellSnapshot, DELAY_BYTES, Detail, JobActivity, JobQuery, JobScope, JobSnapshot,
    LEAST_CELLS, LEAST_MEMBERS, MEMBERS, MemberSnapshot, Snapshot,
};
use crate::segment::Segment;

/// Answer of the event loop to a query.
#[derive(Default)]
pub struct Observed {
    /// State of the node and of the selected jobs. Their findings lack what only the disk knows.
    pub snapshot: Snapshot,
    /// Files and progress of the user's jobs among them, except those of steps.
    pub handles: HashMap<JobId, (Segment, watch::Receiver<Progress>)>,
}

impl EventLoop {
    /// Describes this node, and those of its running jobs that a query selects.
    pub(super) async fn observe(&mut self, query: &JobQuery) -> Observed {
        let connected = match query.detail {
            // The network layer may know of peers whose events are still waiting.
            Detail::Findings(_) => self.ctx.node.net.peers().await.len(),
            _ => self.ctx.peers.count(),
        };
        let mut jobs = Vec::new();
        let mut handles = HashMap::new();
        for state in self.ctx.jobs.states() {
            let Some(subject) = self.subject(state, query) else { continue };
            let mut job = self.of_job(state, query.detail);
            if let Detail::Findings(chunk) = query.detail {
                job.findings = self.findings(state, subject, chunk, connected);
            }
            if let Some((author, segment)) = state.author.as_ref().zip(state.segment())
                && !state.is_open()
            {
                handles.insert(job.job, (segment, author.progress.subscribe()));
            }
            jobs.push(job);
        }
        let me = self.ctx.node.me;
        let status = self.status.current();
        let snapshot = Snapshot {
            peer: me.to_string(),
            name: name_of(&self.ctx, &me),
            cpus: status.cpus,
            lent: status.lent,
            why: status.why,
            connected: status.connected,
            chunks_run: status.chunks_run,
            chunks_failed: status.chunks_failed,
            trouble: status.trouble.map(|trouble| trouble.inline()),
            jobs,
        };
        Observed { snapshot, handles }
    }

    /// Returns the job for whose sake a query selects a running job, if it does. That is the job
    /// itself, or an ended one whose run waits for it.
    fn subject(&self, state: &JobState, query: &JobQuery) -> Option<JobId> {
        let job = state.location.job;
        let is_own = state.author.is_some();
        let is_in_scope = match query.scope {
            JobScope::Running => !(is_own && state.is_open()),
            JobScope::Own => is_own && (state.is_of_user() || self.steps.tally(job).is_some()),
        };
        if is_in_scope && query.matches(job) {
            return Some(job);
        }
        let served = state.manifest.description.purpose.serves()?;
        let explains = is_own && query.detail == Detail::Findings(None);
        (explains && query.matches(served) && self.ctx.jobs.get(&served).is_none())
            .then_some(served)
    }

    /// Describes a running job, without findings.
    fn of_job(&self, state: &JobState, detail: Detail) -> JobSnapshot {
        let view = state.member.view();
        let mut job = self.status.of_job(state, &view);
        if let Some(tally) = self.steps.tally(job.job) {
            job.failed = tally.failed.len() as u32;
            // The core seals a cancelled step, so that nobody runs it.
            job.sealed = job.sealed.saturating_sub(tally.cancelled.len() as u32);
        }
        let jobs = self.ctx.jobs.len();
        let (members, cells) = match detail {
            Detail::Counts | Detail::Findings(_) => return job,
            Detail::Overview => {
                ((MEMBERS / jobs).max(LEAST_MEMBERS), (CELLS / jobs).max(LEAST_CELLS) as u32)
            }
            Detail::Map(cells) => (MEMBERS, cells.max(1)),
        };
        self.add_members_and_map(&mut job.activity, state, view, members, cells);
        job
    }

    /// Adds a limited number of a job's members, and of its chunk ranges.
    fn add_members_and_map(
        &self,
        activity: &mut JobActivity,
        state: &JobState,
        mut view: View,
        max_members: usize,
        max_cells: u32,
    ) {
        // This node stays first in the list.
        view.members[1..].sort_by_key(|member| Reverse((member.alive, member.held)));
        let mut tabs = self.tabs.members(state.number);
        activity.more = (view.members.len() + tabs.len()).saturating_sub(max_members);
        view.members.truncate(max_members);
        let mut members: Vec<_> =
            view.members.iter().map(|member| self.of_member(state, member)).collect();
        tabs.iter().for_each(|tab| without(&mut members[0], tab));
        tabs.sort_by_key(|tab| !tab.alive);
        members.extend(tabs.into_iter().take(max_members - members.len()));
        activity.members = members;
        // Nobody knows how many steps an open job will have.
        if !state.is_open() {
            let cells = state.member.map(max_cells).into_iter();
            activity.cells = cells.map(|cell| cell_of(cell, &view.members)).collect();
        }
    }

    /// Explains why a job of this node's user or one of its chunks is not finished. The job runs for
    /// the sake of `subject`, and `connected` is the number of connected peers.
    fn findings(
        &self,
        state: &JobState,
        subject: JobId,
        chunk: Option<u32>,
        connected: usize,
    ) -> Vec<Finding> {
        let ctx = &self.ctx;
        let job = state.location.job;
        if let Some(findings) = self.steps.explain_end(ctx, job, chunk) {
            return findings;
        }
        let bottleneck = self.diagnoses.bottleneck(ctx, self.cores.own(ctx), subject);
        let mut findings = diagnose(ctx, state, chunk, connected, bottleneck).unwrap_or_default();
        if state.is_open() {
            self.steps.name(job, &mut findings);
        }
        findings
    }

    /// Describes a member of a job.
    fn of_member(&self, state: &JobState, member: &MemberView) -> MemberSnapshot {
        let ctx = &self.ctx;
        let load = &member.load;
        let node = &member.node;
        let author = state.author.as_ref();
        let rate = |micros| f64::from(load.threads) * 1e6 / f64::from(micros);
        let delay = match author {
            Some(author) => author.evidence.notice_of(node),
            None if *node == ctx.node.me => self.standby.reason(ctx, state),
            None => None,
        };
        MemberSnapshot {
            peer: node.to_string(),
            name: name_of(ctx, node),
            alive: member.alive,
            cores: load.threads,
            running: load.running,
            held: member.held,
            sealed: author.map(|author| author.by.get(node).copied().unwrap_or(0)),
            rate: if load.chunk_micros == 0 { 0.0 } else { rate(load.chunk_micros) },
            delay: delay.map(|notice| bounds::cut(notice.text.message, DELAY_BYTES)),
        }
    }
}

/// Subtracts the part of a tab from the figures of this node, which include it.
fn without(me: &mut MemberSnapshot, tab: &MemberSnapshot) {
    me.cores = me.cores.saturating_sub(tab.cores);
    me.running = me.running.saturating_sub(tab.running);
    me.held = me.held.saturating_sub(tab.held);
    me.sealed = me.sealed.map(|all| all.saturating_sub(tab.sealed.unwrap_or(0)));
}

fn name_of(ctx: &Context, node: &NodeId) -> String {
    let name = ctx.node.net.names().of(node);
    name.map_or_else(String::new, |name| name.to_string())
}

fn cell_of(cell: Cell, members: &[MemberView]) -> CellSnapshot {
    let Cell { chunks, sealed, failed, done, running, held, holder } = cell;
    let holder = holder.and_then(|holder| members.iter().position(|member| member.node == holder));
    CellSnapshot { chunks: chunks.end - chunks.start, sealed, failed, done, running, held, holder }
}
