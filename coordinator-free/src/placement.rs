//! Placement of an author's steps on the members of its open jobs.
//!
//! A step goes to a member only when a thread is free there, so no step waits behind a long one. All open jobs count
//! together: a step takes the part of a machine that one thread of its job stands for. Steps go in the order of their
//! arrival, but one whose inputs are elsewhere counts as younger. A step also waits for a busy holder, for as long as
//! sending the inputs would take (the rule of ski rental: Karlin, Manasse, Rudolph and Sleator, 1988).
//!
//! While a step runs, its member fetches the inputs of the one that is likely to follow. Any other may still get that.
//!
//! A step whose member has gone is placed again. Its first run stays valid, because the member may only have been silent.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use essaim_jobs::{FailureKind, FailureNote, JobId, NodeId};

use crate::failures::Blame;

/// Number of the oldest waiting steps among which one is chosen for a member.
const LOOKAHEAD: usize = 128;
/// Number of bytes that a line is assumed to carry per second, until that was measured.
const LINE: f64 = 100e6;
/// Time by which a step counts as younger at a member, per time that its inputs would take there from their best holder.
const DETOUR: f64 = 16.0;
/// Usual time between two calls of [`Placer::place`]. No step is kept for less.
const LOOK: Duration = Duration::from_millis(100);
/// Maximum number of the runs of a step that may fail or be lost.
const TRIES: usize = 5;
/// Load of a machine that is full, with room for errors of rounding.
const FULL: f64 = 1.0 + 1e-9;

/// Members that take steps, by their job, each with the number of steps that it runs at once.
pub type Seats = BTreeMap<JobId, BTreeMap<NodeId, u16>>;

/// Unfinished steps of an author, by numbers that rise with their arrival.
#[derive(Debug, Default)]
pub struct Placer {
    steps: BTreeMap<u64, Step>,
    /// Bytes and seconds of the latest transfers.
    line: (f64, f64),
}

/// Input files of a step.
#[derive(Debug, Default)]
pub struct Inputs {
    /// Length of all of them, in bytes.
    pub bytes: u64,
    /// Bytes of them that each node holds.
    pub held: BTreeMap<NodeId, u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Fetching,
    Running,
    Over,
}

/// Part of each machine that is taken.
type Loads = BTreeMap<NodeId, f64>;

#[derive(Debug)]
struct Step {
    job: JobId,
    since: Duration,
    inputs: Inputs,
    /// Nodes that have the step.
    runs: BTreeMap<NodeId, Stage>,
    /// Node that was told to fetch the inputs ahead.
    next_at: Option<NodeId>,
    /// Nodes at which the step has failed.
    barred: Vec<NodeId>,
    tries: usize,
    /// True if the step needs a machine for itself, because it has lacked room beside others.
    is_alone: bool,
}

impl Step {
    fn held(&self, node: &NodeId) -> u64 {
        let held = self.inputs.held.get(node).copied().unwrap_or(0);
        if self.next_at == Some(*node) { self.inputs.bytes } else { held }
    }

    /// Returns the part of a machine that the step takes.
    fn share(&self, threads: u16) -> f64 {
        if self.is_alone { 1.0 } else { 1.0 / f64::from(threads) }
    }

    /// Returns the members that may get the step, with their threads.
    fn seats<'a>(&'a self, seats: &'a Seats) -> impl Iterator<Item = (NodeId, u16)> + 'a {
        let all =
            seats.get(&self.job).into_iter().flatten().map(|(node, threads)| (*node, *threads));
        all.filter(|(node, _)| !self.barred.contains(node))
    }

    fn waits(&self, seats: &Seats) -> bool {
        self.runs.is_empty() || self.seats(seats).all(|(node, _)| !self.runs.contains_key(&node))
    }
}

impl Placer {
    /// Adds a step of a job.
    pub fn add(&mut self, number: u64, job: JobId, inputs: Inputs, since: Duration) {
        let (runs, next_at, barred, tries, is_alone) = Default::default();
        self.steps
            .insert(number, Step { job, since, inputs, runs, next_at, barred, tries, is_alone });
    }

    /// Forgets a step that has ended.
    pub fn remove(&mut self, number: u64) {
        self.steps.remove(&number);
    }

    /// Notes the time that some bytes have taken from one machine to another.
    pub fn measure(&mut self, bytes: u64, time: Duration) {
        self.line = (self.line.0 / 2.0 + bytes as f64, self.line.1 / 2.0 + time.as_secs_f64());
    }

    /// Returns the number of the steps that wait for a member.
    #[must_use]
    pub fn waiting(&self, seats: &Seats) -> usize {
        self.steps.values().filter(|step| step.waits(seats)).count()
    }

    /// Returns the steps that begin now, each with its node and the bytes of its inputs that were there from the start.
    pub fn place(&mut self, seats: &Seats, now: Duration) -> Vec<(u64, NodeId, u64)> {
        let (mut loads, mut placed) = (self.loads(seats, |stage| stage != Stage::Over), Vec::new());
        while let Some((number, node, share)) = self.choose(seats, &loads, now, |_| true)
            && let Some(step) = self.steps.get_mut(&number)
        {
            step.runs.insert(node, Stage::Fetching);
            step.next_at = None;
            *loads.entry(node).or_default() += share;
            placed.push((number, node, step.held(&node)));
        }
        placed
    }

    /// Returns the steps whose inputs a node is to fetch ahead, each with that. They get the threads of running steps.
    pub fn foresee(&mut self, seats: &Seats, now: Duration) -> Vec<(u64, NodeId)> {
        let running = self.loads(seats, |stage| stage == Stage::Running);
        let taken = |node: &NodeId| (*node, 1.0 - running.get(node).copied().unwrap_or(0.0));
        let mut loads: Loads = seats.values().flat_map(BTreeMap::keys).map(taken).collect();
        for step in self.steps.values_mut().filter(|step| step.next_at.is_some()) {
            let seat = step.seats(seats).find(|(node, _)| step.next_at == Some(*node));
            step.next_at = seat.map(|(node, _)| node);
            if let Some((node, threads)) = seat {
                *loads.entry(node).or_default() += step.share(threads);
            }
        }
        let (mut foreseen, is_open) =
            (Vec::new(), |step: &Step| step.next_at.is_none() && step.inputs.bytes > 0);
        while let Some((number, node, share)) = self.choose(seats, &loads, now, is_open)
            && let Some(step) = self.steps.get_mut(&number)
        {
            foreseen.extend((step.held(&node) < step.inputs.bytes).then_some((number, node)));
            step.next_at = Some(node);
            *loads.entry(node).or_default() += share;
        }
        foreseen
    }

    /// Returns the loads from the runs whose stage `counts`.
    fn loads(&self, seats: &Seats, counts: impl Fn(Stage) -> bool) -> Loads {
        let mut loads = Loads::new();
        for step in self.steps.values().filter(|step| !step.runs.is_empty()) {
            let has_run =
                |(node, _): &(NodeId, u16)| step.runs.get(node).is_some_and(|it| counts(*it));
            for (node, threads) in step.seats(seats).filter(has_run) {
                *loads.entry(node).or_default() += step.share(threads);
            }
        }
        loads
    }

    /// Returns the best pair of a waiting step that `is_wanted` and a member with room for it, and the step's share of that.
    fn choose(
        &self,
        seats: &Seats,
        loads: &Loads,
        now: Duration,
        is_wanted: impl Fn(&Step) -> bool,
    ) -> Option<(u64, NodeId, f64)> {
        let load = |node: &NodeId| loads.get(node).copied().unwrap_or(0.0);
        seats
            .values()
            .flatten()
            .find(|(node, threads)| load(node) + 1.0 / f64::from(**threads) <= FULL)?;
        let fits = |step: &Step, (node, threads): &(NodeId, u16)| {
            load(node) + step.share(*threads) <= FULL
        };
        let rate = if self.line.1 > 0.0 { self.line.0 / self.line.1 } else { LINE };
        let mut queues = BTreeMap::<NodeId, u16>::new();
        let best = |(number, step): (&u64, &Step)| {
            let rank = |(node, threads): &(NodeId, u16)| {
                (step.held(node), Reverse((load(node) * 1e6) as u64), *threads)
            };
            let (node, threads) =
                step.seats(seats).filter(|seat| fits(step, seat)).max_by_key(rank)?;
            let (holder, most) = step.seats(seats).max_by_key(rank)?;
            let sending = (step.held(&holder) - step.held(&node)) as f64 / rate;
            let queue = queues.entry(holder).or_default();
            let is_kept =
                *queue < most && (now + LOOK).saturating_sub(step.since).as_secs_f64() < sending;
            *queue += u16::from(is_kept);
            let arrival = step.since.as_secs_f64() + DETOUR * sending;
            (!is_kept).then(|| {
                (step.next_at != Some(node), arrival, (*number, node, step.share(threads)))
            })
        };
        let waiting = self.steps.iter().filter(|(_, step)| is_wanted(step) && step.waits(seats));
        let pairs = waiting.filter_map(best).take(LOOKAHEAD);
        pairs
            .min_by(|one, other| one.0.cmp(&other.0).then(one.1.total_cmp(&other.1)))
            .map(|it| it.2)
    }

    /// Notes that a step has all its inputs at a node, and runs there.
    pub fn on_start(&mut self, number: u64, node: NodeId) {
        let stage = self.steps.get_mut(&number).and_then(|step| step.runs.get_mut(&node));
        stage
            .filter(|stage| **stage == Stage::Fetching)
            .into_iter()
            .for_each(|it| *it = Stage::Running);
    }

    /// Notes that the result of a step has arrived from a node, whose thread is free now.
    pub fn on_result(&mut self, number: u64, node: NodeId) {
        self.steps.entry(number).and_modify(|step| _ = step.runs.insert(node, Stage::Over));
    }

    /// Notes that the output of a step cannot be fetched from a node. Returns true if the step is tried again.
    pub fn on_loss(&mut self, number: u64, node: NodeId) -> bool {
        let Some(step) = self.steps.get_mut(&number) else { return false };
        step.runs.remove(&node);
        step.tries += 1;
        step.tries < TRIES
    }

    /// Notes that a step has failed at a node. Returns true if it is tried again, because the machine may be at fault.
    pub fn on_failure(
        &mut self,
        number: u64,
        node: NodeId,
        note: &FailureNote,
        seats: &Seats,
    ) -> bool {
        let may_go_on = self.on_loss(number, node) && Blame::of(note, true) != Blame::Chunk;
        let is_crowded = self.steps.values().any(|other| other.runs.contains_key(&node));
        let Some(step) = self.steps.get_mut(&number).filter(|_| may_go_on) else { return false };
        if is_crowded
            && !step.is_alone
            && matches!(note.kind, FailureKind::DiskFull | FailureKind::PeerMemory)
        {
            step.is_alone = true;
        } else {
            step.barred.push(node);
        }
        step.seats(seats).next().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOBS: [JobId; 2] = [JobId([1; 32]), JobId([2; 32])];
    const A: NodeId = NodeId([1; 32]);
    const B: NodeId = NodeId([2; 32]);
    const NOW: Duration = Duration::ZERO;

    fn seats(members: &[(NodeId, u16)]) -> Seats {
        JOBS.map(|job| (job, members.iter().copied().collect())).into()
    }

    fn with(steps: &[&[(NodeId, u64)]]) -> Placer {
        let mut placer = Placer::default();
        (0..).zip(steps).for_each(|(at, held)| {
            let inputs = Inputs {
                bytes: held.iter().map(|it| it.1).sum(),
                held: held.iter().copied().collect(),
            };
            placer.add(at, JOBS[at as usize % 2], inputs, NOW);
        });
        placer
    }

    fn nodes(placed: Vec<(u64, NodeId, u64)>) -> Vec<(u64, NodeId)> {
        placed.into_iter().map(|(step, node, _)| (step, node)).collect()
    }

    #[test]
    fn the_steps_of_all_jobs_together_fill_each_machine_once() {
        let (mut placer, seats) = (with(&[&[][..]; 5]), seats(&[(A, 1), (B, 2)]));
        assert_eq!(nodes(placer.place(&seats, NOW)), [(0, B), (1, A), (2, B)]);
        assert_eq!((placer.place(&seats, NOW).len(), placer.waiting(&seats)), (0, 2));
        placer.on_result(1, A);
        assert_eq!(nodes(placer.place(&seats, NOW)), [(3, A)]);
    }

    #[test]
    fn a_step_with_all_cores_of_a_machine_runs_there_alone() {
        let mut seats = seats(&[(A, 4)]);
        seats.insert(JOBS[0], [(A, 1)].into());
        assert_eq!(nodes(with(&[&[], &[]]).place(&seats, NOW)), [(0, A)]);
    }

    #[test]
    fn a_step_goes_to_its_inputs_and_waits_for_them_as_long_as_sending_would_take() {
        let (heavy, seats) = (&[(A, 200_000_000)][..], seats(&[(A, 1), (B, 1)]));
        assert_eq!(nodes(with(&[&[(B, 5)], &[(A, 9)]]).place(&seats, NOW)), [(0, B), (1, A)]);
        let mut placer = with(&[heavy, heavy]);
        assert_eq!(nodes(placer.place(&seats, NOW)), [(0, A)]);
        assert_eq!(nodes(placer.place(&seats, Duration::from_millis(1_899))), []);
        assert_eq!(nodes(placer.place(&seats, Duration::from_secs(2))), [(1, B)]);
        assert_eq!(
            nodes(with(&[heavy; 3]).place(&seats, NOW)),
            [(0, A), (2, B)],
            "only one waits per thread"
        );
    }

    #[test]
    fn an_old_step_is_not_passed_over_for_ever_by_those_whose_inputs_are_here() {
        let (seats, later) = (seats(&[(A, 1), (B, 1)]), Duration::from_secs(60));
        let at = |node| Inputs { bytes: 1_000_000, held: [(node, 1_000_000)].into() };
        for (arrival, first) in [(Duration::from_millis(100), 2), (Duration::from_secs(1), 1)] {
            let mut placer = with(&[&[(B, 1)]]);
            placer.place(&seats, NOW);
            placer.add(1, JOBS[0], at(B), NOW);
            placer.add(2, JOBS[0], at(A), arrival);
            assert_eq!(nodes(placer.place(&seats, later)), [(first, A)]);
        }
    }

    #[test]
    fn the_inputs_of_one_more_step_travel_while_a_step_runs_and_a_free_member_may_still_take_it() {
        let far = &[(NodeId([9; 32]), 1_000)][..];
        let (mut placer, seats) = (with(&[far; 4]), seats(&[(A, 1), (B, 1)]));
        assert_eq!(nodes(placer.place(&seats, NOW)), [(0, B), (1, A)]);
        assert_eq!(placer.foresee(&seats, NOW), [], "the first inputs have the line");
        placer.on_start(0, B);
        assert_eq!(placer.foresee(&seats, NOW), [(2, B)]);
        assert_eq!(placer.foresee(&seats, NOW), []);
        for (ended, next) in [(1, 3), (3, 2)] {
            placer.on_result(ended, A);
            assert_eq!(nodes(placer.place(&seats, NOW)), [(next, A)]);
        }
    }

    #[test]
    fn the_step_of_a_silent_member_runs_again_unless_that_returns_first() {
        let mut placer = with(&[&[], &[]]);
        let (both, one) = (seats(&[(A, 1), (B, 1)]), seats(&[(A, 1)]));
        assert_eq!(nodes(placer.place(&both, NOW)), [(0, B), (1, A)]);
        assert_eq!((placer.waiting(&one), placer.waiting(&both)), (1, 0));
        placer.remove(1);
        assert_eq!(nodes(placer.place(&both, NOW)), []);
        assert_eq!(nodes(placer.place(&one, NOW)), [(0, A)]);
    }

    #[test]
    fn a_step_runs_again_only_if_the_machine_may_be_at_fault() {
        let note = |kind| FailureNote::new(kind, "", "");
        let (mut placer, seats) = (with(&[&[], &[]]), seats(&[(A, 2)]));
        placer.place(&seats, NOW);
        assert!(placer.on_failure(0, A, &note(FailureKind::DiskFull), &seats));
        assert_eq!(nodes(placer.place(&seats, NOW)), [], "it waits for the whole machine");
        assert!(!placer.on_failure(1, A, &note(FailureKind::Limit), &seats));
        placer.remove(1);
        assert_eq!(nodes(placer.place(&seats, NOW)), [(0, A)]);
        assert!(
            !placer.on_failure(0, A, &note(FailureKind::DiskFull), &seats),
            "no other machine is left"
        );
    }
}
