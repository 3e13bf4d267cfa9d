//! Snapshots of a node's current state for the node's owner.

use std::cmp::Reverse;

use coordinator_free::{Cell, MemberView};
use essaim_jobs::{NodeId, bounds};

use super::EventLoop;
use super::context::Context;
use super::status::printable;
use crate::authoring::job_handle::OpenJob;
use crate::job::JobState;
use crate::observing::snapshot::{
    CELLS, CellSnapshot, DELAY_BYTES, JobSnapshot, LEAST_CELLS, LEAST_MEMBERS, MEMBERS,
    MemberSnapshot, Snapshot,
};

impl EventLoop {
    /// Takes a snapshot of this node and its jobs.
    pub(super) fn snapshot(&self) -> Snapshot {
        let ctx = &self.ctx;
        let status = self.status.current();
        let jobs = ctx.jobs.len().max(1);
        let members = (MEMBERS / jobs).max(LEAST_MEMBERS);
        let cells = (CELLS / jobs).max(LEAST_CELLS);
        Snapshot {
            peer: ctx.node.me.to_string(),
            name: name_of(ctx, &ctx.node.me),
            cpus: status.cpus,
            lent: status.lent,
            why: status.why,
            connected: status.connected,
            chunks_run: status.chunks_run,
            chunks_failed: status.chunks_failed,
            trouble: status.trouble.map(|trouble| trouble.inline()),
            jobs: ctx
                .jobs
                .states()
                // The timeline shows the user's own steps.
                .filter(|state| !state.is_open() || state.author.is_none())
                .map(|state| self.of_job(state, members, cells as u32))
                .collect(),
        }
    }

    /// Returns the jobs of this node's user, each with at most `cells` chunk ranges.
    pub(super) fn open_jobs(&self, cells: u32) -> Vec<OpenJob> {
        let open = |state: &JobState| {
            let segment = state.segment()?;
            let progress = state.author.as_ref()?.progress.subscribe();
            Some(OpenJob { segment, progress, snapshot: self.of_job(state, MEMBERS, cells) })
        };
        self.ctx.jobs.states().filter(|state| state.is_of_user()).filter_map(open).collect()
    }

    /// Describes a job, with a limited number of members and of chunk ranges.
    fn of_job(&self, state: &JobState, max_members: usize, max_cells: u32) -> JobSnapshot {
        let mut view = state.member.view();
        // This node stays first in the list.
        view.members[1..].sort_by_key(|member| Reverse((member.alive, member.held)));
        let mut tabs = self.tabs.members(state.number);
        let more = (view.members.len() + tabs.len()).saturating_sub(max_members);
        view.members.truncate(max_members);
        let mut members: Vec<_> =
            view.members.iter().map(|member| self.of_member(state, member)).collect();
        tabs.iter().for_each(|tab| without(&mut members[0], tab));
        tabs.sort_by_key(|tab| !tab.alive);
        members.extend(tabs.into_iter().take(max_members - members.len()));
        let mut cells = state.member.map(max_cells);
        let mut chunks = state.manifest.chunks;
        let sealed = cells.iter().map(|cell| cell.sealed).sum();
        if state.is_open() {
            // Nobody knows how many steps will come.
            chunks = sealed + members.iter().map(|member| member.held as u32).sum::<u32>();
            cells = Vec::new();
        }
        JobSnapshot {
            job: state.manifest.id().to_string(),
            name: printable(&state.manifest.description.name),
            own: state.author.is_some(),
            away: state.is_author_absent(),
            chunks,
            sealed,
            seconds: state.opened.elapsed().as_secs(),
            traffic: state.traffic,
            members,
            more,
            cells: cells.into_iter().map(|cell| cell_of(cell, &view.members)).collect(),
        }
    }

    /// Describes a member of a job.
    fn of_member(&self, state: &JobState, member: &MemberView) -> MemberSnapshot {
        let ctx = &self.ctx;
        let load = &member.load;
        let node = &member.node;
        let author = state.author.as_ref();
        let rate = |micros| f64::from(load.threads) * 1e6 / f64::from(micros);
        let delay = if *node == ctx.node.me {
            self.standby.delay(ctx, state)
        } else {
            author.and_then(|author| author.evidence.notice_of(node))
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
