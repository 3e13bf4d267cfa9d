//! A run is a list of lanes. A lane is a source of chunks, with the jobs that are open for them.
//!
//! [`Lanes`] decides when a source may open a job, and which jobs are cancelled, left or deleted. It
//! also adds up their results. Like the core, it does no input or output: [`Jobs`] connects it to the
//! node, and a source reaches it through a [`Lane`], from any thread or task.

mod jobs;
mod lane;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use coordinator_free::message::Reason;
use essaim_jobs::{JobId, NodeId};
use essaim_node::{Bound, End, Progress, Traffic};

pub use self::jobs::{Job, Jobs, News};
pub use self::lane::{Held, JobEnd, Lane};

/// Kind of a lane, by the source of its chunks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LaneKind {
    /// The input of the run: a complete one, or the segments of a stream. If one of these jobs is
    /// incomplete, the run stops.
    Input,
    /// The parts of a chunk that has exceeded a limit.
    Parts,
    /// Groups of outputs that are combined.
    Combine,
    /// Inputs that programs push while the run goes on. Each job ends by itself.
    Pushed,
}

impl LaneKind {
    /// Returns the maximum number of the lane's jobs on the disk. Programs limit their own jobs.
    pub const fn room(self) -> usize {
        if matches!(self, LaneKind::Pushed) { usize::MAX } else { 3 }
    }
}

/// Interest of a job's reader in the job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hold {
    /// The job stays on the disk.
    Held,
    /// The job is deleted after its end.
    Released,
    /// The reader has gone. The job is left to its peers, and stays on the disk.
    Dropped,
}

/// Order that the node has got for a job. A later one overrules an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd)]
enum Order {
    Run,
    Leave,
    Cancel,
}

/// Job of a lane that is running, or still on the disk. `job` is all that only the caller knows of it.
#[derive(Debug)]
pub struct LaneJob<J> {
    pub id: JobId,
    pub kind: LaneKind,
    /// True if the job is of no use without this run. It is cancelled instead of left, and never kept.
    pub is_transient: bool,
    pub end: Option<End>,
    pub job: J,
    hold: Hold,
    order: Order,
    /// Peers that this job has caught with a wrong result. It runs their other results again.
    caught: Vec<NodeId>,
    /// Peers that another job has caught while this one ran.
    doubted: Vec<NodeId>,
}

impl<J> LaneJob<J> {
    /// True if the job has ended, and is needed no longer. An incomplete part of the input still is.
    pub fn is_spent(&self) -> bool {
        let is_needed =
            |end: &End| self.kind == LaneKind::Input && end.reason != Some(Reason::Done);
        self.hold != Hold::Held && self.end.as_ref().is_some_and(|end| !is_needed(end))
    }
}

/// Peer with a wrong result, and the number of its results in other jobs, which cannot run again.
pub type Doubt = (NodeId, u32);

/// Action that [`Lanes`] asks for.
#[derive(Debug)]
pub enum Action<J> {
    /// The first source of this kind that has asked may open a job, or may not (`false`).
    Answer(LaneKind, bool),
    Cancel(JobId),
    /// A job is to be left. For the given time, it can still be cancelled.
    Leave(JobId, Duration),
    /// A job is to be deleted. [`Lanes::on_settled`] follows.
    Delete(Box<LaneJob<J>>),
}

/// State of one lane, beside its jobs.
#[derive(Debug)]
struct State {
    /// Number of requests to open a job that have no answer.
    asking: usize,
    /// Number of jobs that are being opened or deleted.
    unsettled: usize,
    /// Total counts and traffic of the jobs that are gone.
    gone: End,
}

/// Lanes of one run.
#[derive(Debug)]
pub struct Lanes<J> {
    /// State of each lane, by its kind.
    lanes: [State; 4],
    jobs: Vec<LaneJob<J>>,
    /// Order for the transient jobs.
    transient_order: Order,
    /// Order for the other jobs.
    order: Order,
    /// Time for which a job that is left can still be cancelled; `None` unless the run is left.
    grace: Option<Duration>,
    /// Evidence about the ended jobs' results from strangers.
    pub bound: Bound,
    /// Number of each peer's results in ended jobs that no warning covers.
    results: BTreeMap<NodeId, u32>,
}

impl<J> Default for Lanes<J> {
    fn default() -> Lanes<J> {
        let lanes = std::array::from_fn(|_| State { asking: 0, unsettled: 0, gone: sum([]) });
        Lanes {
            lanes,
            jobs: Vec::new(),
            transient_order: Order::Run,
            order: Order::Run,
            grace: None,
            bound: Bound::default(),
            results: BTreeMap::new(),
        }
    }
}

impl<J> Lanes<J> {
    /// Notes that a source wants to open a job. [`Lanes::on_settled`] follows a permission.
    pub fn on_ask(&mut self, kind: LaneKind) {
        self.lanes[kind as usize].asking += 1;
    }

    /// Notes that the attempt to open or to delete a job is over.
    pub fn on_settled(&mut self, kind: LaneKind) {
        self.lanes[kind as usize].unsettled -= 1;
    }

    /// Adds a job that the node has opened.
    pub fn on_open(&mut self, id: JobId, kind: LaneKind, is_transient: bool, job: J) {
        // The outputs of a deleted job can still be read.
        let is_held = matches!(kind, LaneKind::Input | LaneKind::Pushed);
        let hold = if is_held { Hold::Held } else { Hold::Released };
        self.jobs.push(LaneJob {
            id,
            kind,
            is_transient,
            end: None,
            job,
            hold,
            order: Order::Run,
            caught: Vec::new(),
            doubted: Vec::new(),
        });
    }

    /// Notes that the reader of a job needs it no longer.
    pub fn on_let_go(&mut self, id: JobId, hold: Hold) {
        self.entry(id).into_iter().for_each(|entry| entry.hold = hold);
    }

    /// Notes that the job `id` has caught a peer with a wrong result.
    pub fn on_caught(&mut self, id: JobId, peer: NodeId) -> Option<Doubt> {
        for entry in self.jobs.iter_mut().filter(|entry| entry.end.is_none()) {
            let peers = if entry.id == id { &mut entry.caught } else { &mut entry.doubted };
            peers.extend((!peers.contains(&peer)).then_some(peer));
        }
        self.results.remove_entry(&peer).filter(|(_, count)| *count > 0)
    }

    /// Records the end of a job, with the evidence that it has earned.
    pub fn on_end(&mut self, id: JobId, end: End, bound: &Bound) -> Vec<Doubt> {
        let mut doubts = Vec::new();
        let Some(entry) = self.jobs.iter_mut().find(|entry| entry.id == id) else { return doubts };
        self.bound.add(bound);
        for (peer, count) in end.progress.by.iter().filter(|(peer, _)| !entry.caught.contains(peer))
        {
            match entry.doubted.contains(peer) {
                true => doubts.push((*peer, *count)),
                false => *self.results.entry(*peer).or_default() += count,
            }
        }
        match (entry.kind, entry.end.insert(end).reason) {
            (LaneKind::Input, None) => self.leave(Duration::ZERO),
            (LaneKind::Input, Some(Reason::Failed | Reason::Cancelled)) => self.cancel(),
            _ => {}
        }
        doubts
    }

    /// Cancels the transient jobs, and permits no new ones.
    pub fn cancel_transient(&mut self) {
        self.transient_order = Order::Cancel;
    }

    /// Cancels all jobs.
    pub fn cancel(&mut self) {
        self.transient_order = Order::Cancel;
        self.order = Order::Cancel;
    }

    /// Leaves all jobs to their peers. For the time `grace`, they can still be cancelled.
    pub fn leave(&mut self, grace: Duration) {
        self.grace.get_or_insert(grace);
        self.transient_order = Order::Cancel;
        if !self.is_stopped() {
            self.order = Order::Leave;
        }
    }

    /// Returns the next action.
    pub fn poll(&mut self) -> Option<Action<J>> {
        while let Some(entry) = self.jobs.extract_if(.., |entry| entry.is_spent()).next() {
            let lane = &mut self.lanes[entry.kind as usize];
            lane.gone = sum(entry.end.iter().chain([&lane.gone]));
            if entry.hold == Hold::Released || entry.is_transient {
                lane.unsettled += 1;
                return Some(Action::Delete(Box::new(entry)));
            }
        }
        for entry in self.jobs.iter_mut().filter(|entry| entry.end.is_none()) {
            let order = match (entry.hold, entry.is_transient) {
                (Hold::Dropped, true) => Order::Cancel,
                (Hold::Dropped, false) => Order::Leave,
                (_, true) => self.transient_order,
                (_, false) => self.order,
            };
            if order > entry.order {
                entry.order = order;
                let leave = Action::Leave(entry.id, self.grace.unwrap_or_default());
                return Some(if order == Order::Cancel { Action::Cancel(entry.id) } else { leave });
            }
        }
        let is_open = self.transient_order == Order::Run;
        let is_due = |kind: &LaneKind| {
            self.lanes[*kind as usize].asking > 0 && (!is_open || self.has_room(*kind))
        };
        let kind =
            [LaneKind::Parts, LaneKind::Combine, LaneKind::Pushed].into_iter().find(is_due)?;
        self.lanes[kind as usize].asking -= 1;
        self.lanes[kind as usize].unsettled += usize::from(is_open);
        Some(Action::Answer(kind, is_open))
    }

    /// Removes all jobs, at the end of the run.
    pub fn take_all(&mut self) -> Vec<LaneJob<J>> {
        std::mem::take(&mut self.jobs)
    }

    /// Returns a job that is running, or still on the disk.
    pub fn entry(&mut self, id: JobId) -> Option<&mut LaneJob<J>> {
        self.jobs.iter_mut().find(|entry| entry.id == id)
    }

    /// Returns the jobs of a lane that are running or still on the disk, the oldest first.
    pub fn of(&self, kind: LaneKind) -> impl Iterator<Item = &LaneJob<J>> {
        self.jobs.iter().filter(move |entry| entry.kind == kind)
    }

    /// Returns the running jobs of a lane.
    pub fn running(&self, kind: LaneKind) -> impl Iterator<Item = &J> {
        self.of(kind).filter(|entry| entry.end.is_none()).map(|entry| &entry.job)
    }

    /// Returns the number of a lane's jobs on the disk.
    pub fn count(&self, kind: LaneKind) -> usize {
        self.of(kind).count() + self.lanes[kind as usize].unsettled
    }

    /// True if a lane may have another job.
    pub fn has_room(&self, kind: LaneKind) -> bool {
        self.count(kind) < kind.room()
    }

    /// Returns the total counts and traffic of a lane's jobs that are gone.
    pub fn gone(&self, kind: LaneKind) -> &End {
        &self.lanes[kind as usize].gone
    }

    /// True if the run was cancelled or left.
    pub fn is_stopped(&self) -> bool {
        self.order != Order::Run
    }

    /// True if the run was left.
    pub fn is_left(&self) -> bool {
        self.grace.is_some()
    }

    /// True if no job is running, or being opened or deleted.
    pub fn is_idle(&self) -> bool {
        self.jobs.iter().all(|entry| entry.end.is_some())
            && self.lanes.iter().all(|lane| lane.unsettled == 0)
    }
}

/// Adds up the chunk counts and the network traffic of ended jobs.
pub fn sum<'a>(ends: impl IntoIterator<Item = &'a End>) -> End {
    let mut all = Progress::default();
    let mut traffic = Traffic::default();
    for End { progress: one, traffic: more, .. } in ends {
        all.sealed = all.sealed.saturating_add(one.sealed);
        all.chunks = all.chunks.saturating_add(one.chunks);
        all.given_up += one.given_up;
        for (node, chunks) in &one.by {
            *all.by.entry(*node).or_default() += chunks;
        }
        all.checks.add(&one.checks);
        traffic.add(more);
    }
    End { reason: Some(Reason::Done), trouble: None, handed: None, progress: all, traffic }
}
