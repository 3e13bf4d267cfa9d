//! Published status of a node: counters, jobs and current problems.

use std::collections::HashSet;

use coordinator_free::View;
use essaim_jobs::{ChunkIndex, Diagnostic, JobId, Leaf, Manifest, NodeId, printable_line};
use tokio::sync::watch;
use tokio::time::Instant;

use super::context::{Context, JobTable, LocalNode};
use crate::job::JobState;
use crate::lending::governor::Lent;
use crate::lending::power::SleepInhibitor;
use crate::observing::snapshot::{JobActivity, JobSnapshot};
use crate::observing::status::{Status, outdated_key};
use crate::running::reports::ProgressGauges;
use crate::running::source::Holders;

/// Error message if this node's announcements on the DHT fail.
const UNANNOUNCED: &str = "cannot announce this machine to the swarm: new machines may not find it";
/// Advice for the owner of a node that cannot announce itself.
const HINT: &str = "check the network with `essaim doctor`; essaim tries again by itself";

/// Data for a node's status, such as counters and current problems.
pub(super) struct StatusBoard {
    watchers: watch::Sender<Status>,
    chunks_run: u64,
    chunks_failed: u64,
    /// Error from the latest failed attempt to join a job.
    join_problem: Option<Diagnostic>,
    /// Error from the latest failed attempt to store an input. The next successful chunk clears the
    /// error.
    input_problem: Option<Diagnostic>,
    /// True if peers can find this node on the DHT.
    is_announced: bool,
    /// True if the node has missed the latest key of its private swarm.
    is_outdated: bool,
    /// Current error message if outputs cannot be written to disk.
    output_problem: watch::Receiver<Option<Diagnostic>>,
    /// Progress of the chunks running on this node.
    gauges: ProgressGauges,
    sleep_inhibitor: SleepInhibitor,
    /// Jobs from the gate of a link, which are in no table.
    pub(super) visited: Vec<JobSnapshot>,
}

impl StatusBoard {
    pub(super) fn new(
        watchers: watch::Sender<Status>,
        output_problem: watch::Receiver<Option<Diagnostic>>,
        gauges: ProgressGauges,
    ) -> StatusBoard {
        StatusBoard {
            watchers,
            chunks_run: 0,
            chunks_failed: 0,
            join_problem: None,
            input_problem: None,
            is_announced: true,
            is_outdated: false,
            output_problem,
            gauges,
            sleep_inhibitor: SleepInhibitor::default(),
            visited: Vec::new(),
        }
    }

    /// Returns the most recently published status.
    pub(super) fn current(&self) -> Status {
        self.watchers.borrow().clone()
    }

    /// Returns the number of the `lent` cores on which no chunk ran at the latest status.
    pub(super) fn idle_of(&self, lent: u16) -> u16 {
        let running: u64 = self.watchers.borrow().jobs.iter().map(|job| job.activity.running).sum();
        u64::from(lent).saturating_sub(running) as u16
    }

    /// Adds newly finished chunks to the counters in the node's status.
    pub(super) fn on_finished(&mut self, results: &[(ChunkIndex, Leaf)]) {
        let failed = results.iter().filter(|(_, leaf)| matches!(leaf, Leaf::Failed(_))).count();
        self.chunks_run += results.len() as u64;
        self.chunks_failed += failed as u64;
        if failed < results.len() {
            self.input_problem = None;
        }
    }

    /// Records that this node has joined a job.
    pub(super) fn on_joined(&mut self) {
        self.join_problem = None;
    }

    /// Records that this node could not join a job.
    pub(super) fn on_join_failed(&mut self, problem: Diagnostic) {
        self.join_problem = Some(problem);
    }

    /// Records that an input could not be written to disk.
    pub(super) fn on_input_not_stored(&mut self, problem: Diagnostic) {
        self.input_problem = Some(problem);
    }

    /// Updates the progress of all jobs, and publishes the status of the node.
    pub(super) fn refresh(&mut self, ctx: &mut Context, lent: Lent) {
        let mut running = Vec::new();
        for state in ctx.jobs.states_mut() {
            let view = state.member.view();
            refresh(state, &view, &ctx.node, ctx.peers.connected());
            running.push(self.of_job(state, &view));
        }
        self.sleep_inhibitor.set(ctx.jobs.states().any(|state| state.author.is_some()));
        self.is_announced = ctx.node.net.is_announced();
        self.is_outdated = *ctx.node.net.outdated().borrow();
        self.report(&ctx.jobs, running, ctx.node.cpus, lent, ctx.peers.count());
    }

    /// Publishes the current status of the node. `running` describes the jobs in the table.
    fn report(
        &self,
        jobs: &JobTable,
        running: Vec<JobSnapshot>,
        cpus: u16,
        lent: Lent,
        connected: usize,
    ) {
        let unsaved = jobs.states().find_map(|state| state.safekeeping.as_ref()?.problem.clone());
        let jobs = running.into_iter().chain(self.visited.clone()).collect();
        let trouble = (self.is_outdated.then(outdated_key))
            .or_else(|| self.output_problem.borrow().clone())
            .or_else(|| self.input_problem.clone())
            .or(unsaved)
            .or_else(|| self.join_problem.clone())
            .or_else(|| (!self.is_announced).then(|| Diagnostic::new(UNANNOUNCED, HINT)));
        self.watchers.send_replace(Status {
            cpus,
            lent: lent.cores,
            why: lent.why,
            connected,
            jobs,
            chunks_run: self.chunks_run,
            chunks_failed: self.chunks_failed,
            trouble,
        });
    }

    /// Describes the jobs from the gate of a link, whose chunks run on `cores` cores.
    pub(super) fn of_visited<'a>(
        &self,
        jobs: impl Iterator<Item = (&'a Manifest, JobId, u32, usize)>,
        cores: u16,
    ) -> Vec<JobSnapshot> {
        let mut free = u64::from(cores);
        let described = |(manifest, job, number, held): (&Manifest, JobId, u32, usize)| {
            let held = held as u64;
            let running = free.min(held);
            free -= running;
            let percents = self.gauges.of(number);
            let activity = JobActivity { held, running, percents, ..JobActivity::default() };
            JobSnapshot { activity, ..JobSnapshot::new(job, manifest) }
        };
        jobs.map(described).collect()
    }

    /// Returns the identity and the counts of a job. `view` is that of its state machine.
    pub(super) fn of_job(&self, state: &JobState, view: &View) -> JobSnapshot {
        state.snapshot(view, self.gauges.of(state.number))
    }
}

/// Updates a job's progress report, and the list of nodes that may have the job's blobs.
fn refresh(state: &mut JobState, view: &View, node: &LocalNode, connected: &HashSet<NodeId>) {
    let author = state.author_node;
    let is_connected = author.is_some_and(|node| connected.contains(&node));
    if state.author.is_some() || !state.location.left && is_connected {
        state.author_heard = Instant::now();
    }
    let is_absent = state.is_author_absent();
    let others = view.members.iter().map(|member| member.node);
    let others = others.filter(|node| Some(*node) != author && connected.contains(node)).collect();
    let author = if is_absent { None } else { author };
    let holders = Holders { author, others, is_patient: is_absent };
    state.holders.send_if_modified(|known| {
        let differ = *known != holders;
        *known = holders;
        differ
    });
    if let Some(author) = &mut state.author {
        author.usage.sample(
            node.now(),
            &view.members,
            node.net.uploaded(),
            author.collecting.is_congested(),
            state.member.upload_room() == 0 && !state.member.has_holders(),
        );
        author.progress.send_replace(author.progress(&state.member, connected.len()));
    }
}

/// Returns a job's name, made safe for printing on a terminal.
pub(super) fn printable(name: &str) -> String {
    printable_line(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_cannot_announce_itself_says_so_until_it_can() {
        let output_problem = watch::channel(None).1;
        let watchers = watch::channel(Status::default()).0;
        let mut board = StatusBoard::new(watchers, output_problem, ProgressGauges::default());
        let mut trouble = |is_announced| {
            board.is_announced = is_announced;
            board.report(&JobTable::default(), Vec::new(), 1, Lent::default(), 1);
            board.current().trouble.map(|trouble| trouble.inline())
        };
        assert_eq!(trouble(true), None);
        let words = trouble(false).expect("a problem");
        assert!(words.starts_with("cannot announce this machine") && words.contains("; hint: "));
        assert_eq!(trouble(true), None);
    }
}
