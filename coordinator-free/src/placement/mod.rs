//! Placement of the chunks of an author's open jobs (steps) on trusted members.
//!
//! The placer only chooses. Each job's [`Member`](crate::Member) keeps the leases, retries what has failed or was lost,
//! and shows the present state as a [`Seating`].
//!
//! All open jobs count together: a step takes the part of a machine that one thread of its job stands for. Steps go in the
//! order of their arrival, but one whose inputs are elsewhere counts as younger. A step also waits for a busy holder, for
//! as long as sending the inputs would take (the rule of ski rental: Karlin, Manasse, Rudolph and Sleator, 1988).
//!
//! Behind each running step, one more is queued, whose inputs travel meanwhile. A member with a free thread takes it
//! over if no other step waits, so no step stays behind a long one.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use essaim_jobs::{ChunkIndex, ChunkSet, JobId, NodeId};

use crate::io::Input;

/// Number of the oldest waiting steps among which one is chosen for a member.
const LOOKAHEAD: usize = 128;
/// Number of bytes that a line is assumed to carry per second, until that was measured.
const LINE: f64 = 100e6;
/// Time by which a step counts as younger at a member, per time that its inputs would take there from their best holder.
const DETOUR: f64 = 16.0;
/// Longest time between two calls of [`Placer::place`] while steps wait. No step is kept for less.
pub const LOOK: Duration = Duration::from_millis(100);
/// Time for which a step stays where it was queued. Behind a short one, it may have begun without the author knowing.
const QUEUED: Duration = Duration::from_millis(200);
/// Load of a machine that is full, with room for errors of rounding.
const FULL: f64 = 1.0 + 1e-9;

/// Chunk of an open job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StepId {
    /// Job to which the chunk was appended.
    pub job: JobId,
    /// Number of the chunk in its job.
    pub chunk: ChunkIndex,
}

/// Member of an open job that has threads for it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seat {
    /// Number of the chunks that the member runs at once.
    pub threads: u16,
    /// True if the member takes no further chunks.
    pub is_leaving: bool,
    /// Chunks for which the member owes a result.
    pub runs: ChunkSet,
    /// Chunks that the member must not get, because they have failed there.
    pub barred: ChunkSet,
}

/// State of an open job at its author's node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seating {
    /// Members that have threads for the job.
    pub seats: BTreeMap<NodeId, Seat>,
    /// Chunks that have a result, and are not sealed yet.
    pub answered: ChunkSet,
    /// Chunks that need a machine for themselves.
    pub alone: ChunkSet,
}

impl Seating {
    /// Returns the members that take further chunks.
    pub fn takers(&self) -> impl Iterator<Item = (&NodeId, &Seat)> {
        self.seats.iter().filter(|(_, seat)| !seat.is_leaving)
    }
}

/// States of all open jobs of an author.
pub type Seatings = BTreeMap<JobId, Seating>;

/// Unfinished steps of an author.
#[derive(Debug, Default)]
pub struct Placer {
    /// Steps by numbers that rise with their arrival.
    steps: BTreeMap<u64, Step>,
    numbers: BTreeMap<StepId, u64>,
    /// Number of all steps so far.
    added: u64,
    /// Size of the latest transfers.
    line_bytes: f64,
    /// Duration of the latest transfers.
    line_seconds: f64,
}

/// Input files of a step.
#[derive(Debug, Default)]
pub struct Inputs {
    /// Length of all of them, in bytes.
    pub bytes: u64,
    /// Bytes of them that each node holds.
    pub held: BTreeMap<NodeId, u64>,
    /// The only nodes that can run the step, if one of them has made an input that has not reached the author yet.
    pub only: Option<Vec<NodeId>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Queued,
    Fetching,
    Running,
}

#[derive(Clone, Copy, Debug)]
struct Run {
    stage: Stage,
    /// Number of the member's threads for the step's job.
    threads: u16,
}

/// Part of each machine that is taken.
type Loads = BTreeMap<NodeId, f64>;

#[derive(Debug)]
struct Step {
    id: StepId,
    since: Duration,
    /// Time at which the step was last sent to a node.
    sent: Duration,
    inputs: Inputs,
    runs: BTreeMap<NodeId, Run>,
    is_answered: bool,
    /// True if the step needs a machine for itself.
    is_alone: bool,
    /// True if its job was told that the step shares a machine.
    is_crowded: bool,
}

impl Step {
    fn held(&self, node: &NodeId) -> u64 {
        let held = self.inputs.held.get(node).copied().unwrap_or(0);
        if self.runs.contains_key(node) { self.inputs.bytes } else { held }
    }

    /// Returns the part of a machine that the step takes.
    fn share(&self, threads: u16) -> f64 {
        if self.is_alone { 1.0 } else { 1.0 / f64::from(threads) }
    }

    /// Returns the members that may get the step, with their threads.
    fn seats<'a>(&'a self, seatings: &'a Seatings) -> impl Iterator<Item = (NodeId, u16)> + 'a {
        let takers = seatings.get(&self.id.job).into_iter().flat_map(Seating::takers);
        let can_read = |node| self.inputs.only.as_ref().is_none_or(|only| only.contains(node));
        let allowed = takers
            .filter(move |(node, seat)| !seat.barred.contains(self.id.chunk) && can_read(*node));
        allowed.map(|(node, seat)| (*node, seat.threads))
    }

    fn is_unplaced(&self) -> bool {
        !self.is_answered && self.runs.is_empty()
    }

    fn waits(&self) -> bool {
        !self.is_answered && self.runs.values().all(|run| run.stage == Stage::Queued)
    }

    /// True if all inputs must come from the author.
    fn is_new(&self) -> bool {
        self.inputs.bytes > 0 && self.inputs.held.len() <= 1
    }

    /// Takes over what the step's job knows about it. Runs that the placer has not begun are added later.
    fn follow(&mut self, seating: &Seating) {
        let chunk = self.id.chunk;
        self.is_answered = seating.answered.contains(chunk);
        self.is_alone = seating.alone.contains(chunk);
        self.runs.retain(|node, _| {
            seating.seats.get(node).is_some_and(|seat| seat.runs.contains(chunk))
        });
    }
}

impl Placer {
    /// Adds a step.
    pub fn add(&mut self, id: StepId, inputs: Inputs, since: Duration) {
        let step = Step {
            id,
            since,
            sent: since,
            inputs,
            runs: BTreeMap::new(),
            is_answered: false,
            is_alone: false,
            is_crowded: false,
        };
        self.numbers.insert(id, self.added);
        self.steps.insert(self.added, step);
        self.added += 1;
    }

    /// Replaces what is known about the inputs of a step.
    pub fn set_inputs(&mut self, id: StepId, inputs: Inputs) {
        if let Some(step) = self.step_mut(id) {
            step.inputs = inputs;
        }
    }

    /// Forgets a step that has ended.
    pub fn remove(&mut self, id: StepId) {
        self.numbers.remove(&id).and_then(|number| self.steps.remove(&number));
    }

    /// Notes the time that some bytes have taken from one machine to another.
    pub fn measure(&mut self, bytes: u64, time: Duration) {
        self.line_bytes = self.line_bytes / 2.0 + bytes as f64;
        self.line_seconds = self.line_seconds / 2.0 + time.as_secs_f64();
    }

    /// Notes that a step has all its inputs at a node, and runs there.
    pub fn on_start(&mut self, id: StepId, node: NodeId) {
        if let Some(run) = self.step_mut(id).and_then(|step| step.runs.get_mut(&node)) {
            run.stage = Stage::Running;
        }
    }

    /// True if a step was placed at a node, and does not wait there for a thread.
    #[must_use]
    pub fn has_thread(&self, id: StepId, node: &NodeId) -> bool {
        let run = self.numbers.get(&id).and_then(|number| self.steps.get(number)?.runs.get(node));
        run.is_some_and(|run| run.stage != Stage::Queued)
    }

    /// Gives steps to the free threads, and queues others behind those that run. Returns the inputs for the jobs' members,
    /// which must have got them before the next call.
    pub fn place(&mut self, seatings: &Seatings, now: Duration) -> Vec<(JobId, Input)> {
        self.follow(seatings);
        let mut inputs = Vec::new();
        let loads = self.take_turns();
        let may_move =
            |step: &Step| step.is_unplaced() || step.waits() && now >= step.sent + QUEUED;
        self.fill(seatings, loads, false, now, may_move, &mut inputs);

        let running = self.loads(|step, stage| stage == Stage::Running && !step.is_alone);
        let mut loads = self.loads(|_, stage| stage == Stage::Queued);
        let nodes: BTreeSet<_> = seatings.values().flat_map(|job| job.seats.keys()).collect();
        for node in nodes {
            *loads.entry(*node).or_default() += 1.0 - running.get(node).copied().unwrap_or(0.0);
        }
        // The author's line first serves the threads that are idle.
        let new = self.steps.values().filter(|step| step.is_new());
        let is_busy =
            new.flat_map(|step| step.runs.values()).any(|run| run.stage == Stage::Fetching);
        let may_queue =
            |step: &Step| step.is_unplaced() && !(step.is_alone || is_busy && step.is_new());
        self.fill(seatings, loads, true, now, may_queue, &mut inputs);
        self.report_crowded(&mut inputs);
        inputs
    }

    fn step_mut(&mut self, id: StepId) -> Option<&mut Step> {
        self.steps.get_mut(self.numbers.get(&id)?)
    }

    /// Takes over what the jobs know about their chunks. A member that has seemed dead may be back with one.
    fn follow(&mut self, seatings: &Seatings) {
        let closed = Seating::default();
        for step in self.steps.values_mut() {
            step.follow(seatings.get(&step.id.job).unwrap_or(&closed));
        }
        for (job, seating) in seatings {
            for (node, Seat { threads, runs, .. }) in &seating.seats {
                for chunk in runs.iter() {
                    let Some(step) = self.step_mut(StepId { job: *job, chunk }) else { continue };
                    let returned = Run { stage: Stage::Running, threads: *threads };
                    step.runs.entry(*node).or_insert(returned).threads = *threads;
                }
            }
        }
    }

    /// Gives the free threads to the steps that are queued at their members. Returns the loads after that.
    fn take_turns(&mut self) -> Loads {
        let mut loads = self.loads(|_, stage| stage != Stage::Queued);
        for step in self.steps.values_mut() {
            let queued = step.runs.iter().find(|(_, run)| run.stage == Stage::Queued);
            let Some((&node, &Run { threads, .. })) = queued else { continue };
            let load = loads.entry(node).or_default();
            if *load + step.share(threads) <= FULL {
                *load += step.share(threads);
                let stage = if step.inputs.bytes > 0 { Stage::Fetching } else { Stage::Running };
                step.runs.insert(node, Run { stage, threads });
            }
        }
        loads
    }

    /// Sends steps that are `wanted` to the members, until their `loads` are full.
    fn fill(
        &mut self,
        seatings: &Seatings,
        mut loads: Loads,
        is_queued: bool,
        now: Duration,
        wanted: impl Fn(&Step) -> bool,
        inputs: &mut Vec<(JobId, Input)>,
    ) {
        while let Some((number, node, threads)) = self.choose(seatings, &loads, now, &wanted)
            && let Some(step) = self.steps.get_mut(&number)
        {
            *loads.entry(node).or_default() += step.share(threads);
            let stage = match step.held(&node) < step.inputs.bytes {
                _ if is_queued => Stage::Queued,
                true => Stage::Fetching,
                false => Stage::Running,
            };
            step.sent = now;
            step.runs = [(node, Run { stage, threads })].into();
            inputs.push((step.id.job, Input::Place { chunk: step.id.chunk, node }));
        }
    }

    /// Tells the jobs which of their steps have come to share a machine.
    fn report_crowded(&mut self, inputs: &mut Vec<(JobId, Input)>) {
        let mut counts = BTreeMap::<NodeId, usize>::new();
        for node in self.steps.values().flat_map(|step| step.runs.keys()) {
            *counts.entry(*node).or_default() += 1;
        }
        for step in self.steps.values_mut().filter(|step| !step.is_crowded) {
            step.is_crowded = step.runs.keys().any(|node| counts.get(node) > Some(&1));
            if step.is_crowded {
                inputs.push((step.id.job, Input::Crowded(step.id.chunk)));
            }
        }
    }

    /// Returns the loads from the runs that `count`.
    fn loads(&self, count: impl Fn(&Step, Stage) -> bool) -> Loads {
        let mut loads = Loads::new();
        for step in self.steps.values() {
            for (node, run) in step.runs.iter().filter(|(_, run)| count(step, run.stage)) {
                *loads.entry(*node).or_default() += step.share(run.threads);
            }
        }
        loads
    }

    /// Returns the best pair of a step that `is_wanted` and a member with room for it, and that member's threads.
    fn choose(
        &self,
        seatings: &Seatings,
        loads: &Loads,
        now: Duration,
        is_wanted: impl Fn(&Step) -> bool,
    ) -> Option<(u64, NodeId, u16)> {
        let load = |node: &NodeId| loads.get(node).copied().unwrap_or(0.0);
        seatings
            .values()
            .flat_map(Seating::takers)
            .find(|(node, seat)| load(node) + 1.0 / f64::from(seat.threads) <= FULL)?;
        let fits = |step: &Step, (node, threads): &(NodeId, u16)| {
            load(node) + step.share(*threads) <= FULL
        };
        let rate = if self.line_seconds > 0.0 { self.line_bytes / self.line_seconds } else { LINE };
        let mut queues = BTreeMap::<NodeId, u16>::new();
        let best = |(number, step): (&u64, &Step)| {
            let rank = |(node, threads): &(NodeId, u16)| {
                (step.held(node), Reverse((load(node) * 1e6) as u64), *threads)
            };
            let (node, threads) =
                step.seats(seatings).filter(|seat| fits(step, seat)).max_by_key(rank)?;
            let (holder, most) = step.seats(seatings).max_by_key(rank)?;
            let sending = (step.held(&holder) - step.held(&node)) as f64 / rate;
            let queue = queues.entry(holder).or_default();
            let is_kept =
                *queue < most && (now + LOOK).saturating_sub(step.since).as_secs_f64() < sending;
            *queue += u16::from(is_kept);
            let arrival = step.since.as_secs_f64() + DETOUR * sending;
            (!is_kept).then(|| (!step.is_unplaced(), arrival, (*number, node, threads)))
        };
        let waiting = self.steps.iter().filter(|(_, step)| is_wanted(step));
        let pairs = waiting.filter_map(best).take(LOOKAHEAD);
        pairs
            .min_by(|one, other| one.0.cmp(&other.0).then(one.1.total_cmp(&other.1)))
            .map(|pair| pair.2)
    }
}

#[cfg(test)]
mod tests;
