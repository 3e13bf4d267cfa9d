//! Placement of an author's steps on the members of its open jobs.
//!
//! All open jobs count together: a step takes the part of a machine that one thread of its job stands for. Steps go in the
//! order of their arrival, but one whose inputs are elsewhere counts as younger. A step also waits for a busy holder, for
//! as long as sending the inputs would take (the rule of ski rental: Karlin, Manasse, Rudolph and Sleator, 1988).
//!
//! Behind each running step, one more is queued, whose inputs travel meanwhile. A member with a free thread takes it
//! over if no other step waits, so no step stays behind a long one.
//!
//! A step whose member has gone is placed again. Its first run stays valid, because the member may only have been silent.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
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
/// Time for which a step stays where it was queued. Behind a short one, it may have begun without the author knowing.
const QUEUED: Duration = Duration::from_millis(200);
/// Maximum number of the runs of a step that may fail or be lost. Those on a machine that is too small do not count.
const TRIES: usize = 5;
/// Load of a machine that is full, with room for errors of rounding.
const FULL: f64 = 1.0 + 1e-9;

/// Members that take steps, by their job, each with the number of steps that it runs at once.
pub type Seats = BTreeMap<JobId, BTreeMap<NodeId, u16>>;

/// Unfinished steps of an author, by numbers that rise with their arrival.
#[derive(Debug, Default)]
pub struct Placer {
    steps: BTreeMap<u64, Step>,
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
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Queued,
    Fetching,
    Running,
    Over,
}

/// Change that the placer has decided. It ends any other queued run of its step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Move {
    /// A step goes to a node, which lacks some bytes of its inputs. If it `is_queued`, it waits there for a thread.
    Send {
        /// Number of the step.
        step: u64,
        /// Node that gets it.
        node: NodeId,
        /// Bytes that the node must fetch.
        lacking: u64,
        /// True if the threads of the node are taken.
        is_queued: bool,
    },
    /// A thread has become free for the queued step with this number.
    Turn(u64),
}

/// Part of each machine that is taken.
type Loads = BTreeMap<NodeId, f64>;

#[derive(Debug)]
struct Step {
    job: JobId,
    since: Duration,
    /// Time at which the step was last sent to a node.
    sent: Duration,
    inputs: Inputs,
    /// Nodes that have the step.
    runs: BTreeMap<NodeId, Stage>,
    /// Nodes at which the step has failed.
    barred: Vec<NodeId>,
    tries: usize,
    /// Number of the further runs after failures that may be the step's own fault, if its user has chosen one.
    retries: Option<u32>,
    /// True if the step needs a machine for itself, because it has lacked room beside others.
    is_alone: bool,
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
    fn seats<'a>(&'a self, seats: &'a Seats) -> impl Iterator<Item = (NodeId, u16)> + 'a {
        let all =
            seats.get(&self.job).into_iter().flatten().map(|(node, threads)| (*node, *threads));
        all.filter(|(node, _)| !self.barred.contains(node))
    }

    /// Returns the stages of the runs at members that are still there.
    fn stages<'a>(&'a self, seats: &'a Seats) -> impl Iterator<Item = (NodeId, u16, Stage)> + 'a {
        let threads = |node| seats.get(&self.job)?.get(node).copied();
        self.runs.iter().filter_map(move |(node, stage)| Some((*node, threads(node)?, *stage)))
    }

    fn has_seat(&self, seats: &Seats) -> bool {
        self.stages(seats).next().is_some()
    }

    fn waits(&self, seats: &Seats) -> bool {
        self.stages(seats).all(|(.., stage)| stage == Stage::Queued)
    }

    /// True if all inputs must come from the author.
    fn is_new(&self) -> bool {
        self.inputs.bytes > 0 && self.inputs.held.len() <= 1
    }

    fn is_last_try(&self) -> bool {
        self.tries + 1 >= TRIES
    }

    /// Returns the step's `tries` and `retries` after a failure, if another run may follow it.
    fn after(&self, note: &FailureNote) -> Option<(usize, Option<u32>)> {
        match (Blame::of(note, true), self.retries) {
            (Blame::Machine, left) => Some((self.tries, left)),
            (_, Some(left)) => Some((self.tries, Some(left.checked_sub(1)?))),
            (Blame::Either, None) if !self.is_last_try() => Some((self.tries + 1, None)),
            (_, None) => None,
        }
    }

    fn send(&mut self, step: u64, node: NodeId, is_queued: bool) -> Move {
        self.runs.retain(|_, stage| *stage != Stage::Queued);
        let lacking = self.inputs.bytes.saturating_sub(self.held(&node));
        let stage = if lacking > 0 { Stage::Fetching } else { Stage::Running };
        self.runs.insert(node, if is_queued { Stage::Queued } else { stage });
        Move::Send { step, node, lacking, is_queued }
    }
}

impl Placer {
    /// Adds a step of a job.
    pub fn add(&mut self, number: u64, job: JobId, inputs: Inputs, since: Duration) {
        let step = Step {
            job,
            since,
            sent: since,
            inputs,
            runs: BTreeMap::new(),
            barred: Vec::new(),
            tries: 0,
            retries: None,
            is_alone: false,
        };
        self.steps.insert(number, step);
    }

    /// Sets the number of the further runs of a step after failures that may be its own fault.
    pub fn set_retries(&mut self, number: u64, retries: u32) {
        self.steps.entry(number).and_modify(|step| step.retries = Some(retries));
    }

    /// Forgets a step that has ended.
    pub fn remove(&mut self, number: u64) {
        self.steps.remove(&number);
    }

    /// Notes the time that some bytes have taken from one machine to another.
    pub fn measure(&mut self, bytes: u64, time: Duration) {
        self.line_bytes = self.line_bytes / 2.0 + bytes as f64;
        self.line_seconds = self.line_seconds / 2.0 + time.as_secs_f64();
    }

    /// Returns the number of the steps that wait for a member.
    #[must_use]
    pub fn waiting(&self, seats: &Seats) -> usize {
        self.steps.values().filter(|step| step.waits(seats)).count()
    }

    /// Gives steps to the free threads, and queues others behind those that run.
    pub fn place(&mut self, seats: &Seats, now: Duration) -> Vec<Move> {
        let mut loads =
            self.loads(seats, |_, stage| matches!(stage, Stage::Fetching | Stage::Running));
        let mut moves = Vec::new();
        for (number, step) in &mut self.steps {
            // If the other members have gone, one more failure tells the user why the step cannot run.
            if !step.barred.is_empty() && step.seats(seats).next().is_none() {
                step.barred.clear();
            }
            let queued = step.stages(seats).find(|(.., stage)| *stage == Stage::Queued);
            let Some((node, threads, _)) = queued else { continue };
            let load = loads.entry(node).or_default();
            if *load + step.share(threads) <= FULL {
                *load += step.share(threads);
                step.runs.insert(
                    node,
                    if step.inputs.bytes > 0 { Stage::Fetching } else { Stage::Running },
                );
                moves.push(Move::Turn(*number));
            }
        }
        let may_move =
            |step: &Step| !step.has_seat(seats) || step.waits(seats) && now >= step.sent + QUEUED;
        self.fill(seats, loads, false, now, may_move, &mut moves);

        let running = self.loads(seats, |step, stage| stage == Stage::Running && !step.is_alone);
        let mut loads = self.loads(seats, |_, stage| stage == Stage::Queued);
        for node in seats.values().flat_map(BTreeMap::keys).collect::<BTreeSet<_>>() {
            *loads.entry(*node).or_default() += 1.0 - running.get(node).copied().unwrap_or(0.0);
        }
        // The author's line first serves the threads that are idle.
        let new = self.steps.values().filter(|step| step.is_new());
        let is_busy =
            new.flat_map(|step| step.stages(seats)).any(|(.., stage)| stage == Stage::Fetching);
        let may_queue =
            |step: &Step| !(step.has_seat(seats) || step.is_alone || is_busy && step.is_new());
        self.fill(seats, loads, true, now, may_queue, &mut moves);
        moves
    }

    /// Sends steps that are `wanted` to the members, until their `loads` are full.
    fn fill(
        &mut self,
        seats: &Seats,
        mut loads: Loads,
        is_queued: bool,
        now: Duration,
        wanted: impl Fn(&Step) -> bool,
        moves: &mut Vec<Move>,
    ) {
        while let Some((number, node, share)) = self.choose(seats, &loads, now, &wanted)
            && let Some(step) = self.steps.get_mut(&number)
        {
            *loads.entry(node).or_default() += share;
            step.sent = now;
            moves.push(step.send(number, node, is_queued));
        }
    }

    /// Returns the loads from the runs that `count`.
    fn loads(&self, seats: &Seats, count: impl Fn(&Step, Stage) -> bool) -> Loads {
        let mut loads = Loads::new();
        for step in self.steps.values() {
            for (node, threads, _) in step.stages(seats).filter(|(.., stage)| count(step, *stage)) {
                *loads.entry(node).or_default() += step.share(threads);
            }
        }
        loads
    }

    /// Returns the best pair of a step that `is_wanted` and a member with room for it, and the step's share of that.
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
        let rate = if self.line_seconds > 0.0 { self.line_bytes / self.line_seconds } else { LINE };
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
            (!is_kept)
                .then(|| (step.has_seat(seats), arrival, (*number, node, step.share(threads))))
        };
        let waiting = self.steps.iter().filter(|(_, step)| is_wanted(step));
        let pairs = waiting.filter_map(best).take(LOOKAHEAD);
        pairs
            .min_by(|one, other| one.0.cmp(&other.0).then(one.1.total_cmp(&other.1)))
            .map(|pair| pair.2)
    }

    /// Notes that a step has all its inputs at a node, and runs there.
    pub fn on_start(&mut self, number: u64, node: NodeId) {
        self.steps.entry(number).and_modify(|step| _ = step.runs.insert(node, Stage::Running));
    }

    /// Notes that the result of a step has arrived from a node, whose thread is free now.
    pub fn on_result(&mut self, number: u64, node: NodeId) {
        self.steps.entry(number).and_modify(|step| _ = step.runs.insert(node, Stage::Over));
    }

    /// Notes that the output of a step cannot be fetched from a node. Returns true if the step is tried again.
    pub fn on_loss(&mut self, number: u64, node: NodeId) -> bool {
        let Some(step) = self.steps.get_mut(&number) else { return false };
        step.runs.remove(&node);
        let is_repeated = !step.is_last_try();
        step.tries += 1;
        is_repeated
    }

    /// True if a step that has failed at a node would be tried again at another member, but there is none.
    #[must_use]
    pub fn lacks_member(
        &self,
        number: u64,
        node: NodeId,
        note: &FailureNote,
        seats: &Seats,
    ) -> bool {
        let is_alone = |step: &Step| step.seats(seats).all(|(other, _)| other == node);
        self.steps.get(&number).is_some_and(|step| step.after(note).is_some() && is_alone(step))
    }

    /// Notes that a step has failed at a node. Returns true if it is tried again, because the machine may be at fault.
    pub fn on_failure(
        &mut self,
        number: u64,
        node: NodeId,
        note: &FailureNote,
        seats: &Seats,
    ) -> bool {
        let is_crowded =
            self.steps.iter().any(|(at, other)| *at != number && other.runs.contains_key(&node));
        let Some(step) = self.steps.get_mut(&number) else { return false };
        step.runs.remove(&node);
        let Some(counts) = step.after(note) else { return false };
        (step.tries, step.retries) = counts;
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

    /// Returns the steps that go to free threads.
    fn nodes(moves: Vec<Move>) -> Vec<(u64, NodeId)> {
        let begun = |it| match it {
            Move::Send { step, node, is_queued: false, .. } => Some((step, node)),
            _ => None,
        };
        moves.into_iter().filter_map(begun).collect()
    }

    #[test]
    fn the_steps_of_all_jobs_together_fill_each_machine_once() {
        let mut placer = with(&[&[][..]; 5]);
        let seats = seats(&[(A, 1), (B, 2)]);
        assert_eq!(nodes(placer.place(&seats, NOW)), [(0, B), (1, A), (2, B)]);
        assert_eq!((placer.place(&seats, NOW).len(), placer.waiting(&seats)), (0, 2));
        placer.on_result(0, B);
        assert_eq!(placer.place(&seats, NOW), [Move::Turn(3)]);
    }

    #[test]
    fn a_step_with_all_cores_of_a_machine_runs_there_alone() {
        let mut seats = seats(&[(A, 4)]);
        seats.insert(JOBS[0], [(A, 1)].into());
        assert_eq!(nodes(with(&[&[], &[]]).place(&seats, NOW)), [(0, A)]);
    }

    #[test]
    fn a_step_goes_to_its_inputs_and_waits_for_them_as_long_as_sending_would_take() {
        let heavy = &[(A, 200_000_000)][..];
        let seats = seats(&[(A, 1), (B, 1)]);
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
        let seats = seats(&[(A, 1), (B, 1)]);
        let later = Duration::from_secs(60);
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
    fn one_step_is_queued_behind_a_running_one_and_a_free_member_takes_it_over_last() {
        let far = &[(NodeId([9; 32]), 1_000)][..];
        let mut placer = with(&[far; 4]);
        let seats = seats(&[(A, 1), (B, 1)]);
        let send = |step, node, is_queued| Move::Send { step, node, lacking: 1_000, is_queued };
        assert_eq!(placer.place(&seats, NOW), [send(0, B, false), send(1, A, false)]);
        placer.on_start(0, B);
        assert_eq!(placer.place(&seats, NOW), [], "the inputs for A have the line");
        placer.on_result(1, A);
        assert_eq!(placer.place(&seats, NOW), [send(2, A, false)]);
        placer.on_start(2, A);
        assert_eq!(placer.place(&seats, NOW), [send(3, B, true)]);
        placer.add(4, JOBS[0], Inputs::default(), Duration::from_secs(1));
        placer.on_result(2, A);
        assert_eq!(nodes(placer.place(&seats, QUEUED)), [(4, A)]);
        placer.on_result(4, A);
        assert_eq!(nodes(placer.place(&seats, NOW)), [], "it may just have begun");
        assert_eq!(nodes(placer.place(&seats, QUEUED)), [(3, A)]);
    }

    #[test]
    fn the_step_of_a_silent_member_runs_again_unless_that_returns_first() {
        let mut placer = with(&[&[], &[]]);
        let both = seats(&[(A, 1), (B, 1)]);
        let one = seats(&[(A, 1)]);
        assert_eq!(nodes(placer.place(&both, NOW)), [(0, B), (1, A)]);
        assert_eq!((placer.waiting(&one), placer.waiting(&both)), (1, 0));
        placer.remove(1);
        assert_eq!(nodes(placer.place(&both, NOW)), []);
        assert_eq!(nodes(placer.place(&one, NOW)), [(0, A)]);
    }

    #[test]
    fn the_step_of_a_lost_member_is_queued_before_younger_ones() {
        let mut placer = with(&[&[][..]; 2]);
        let one = seats(&[(A, 1)]);
        placer.place(&seats(&[(A, 1), (B, 1)]), NOW);
        placer.add(2, JOBS[0], Inputs::default(), NOW);
        assert_eq!(
            placer.place(&one, NOW),
            [Move::Send { step: 0, node: A, lacking: 0, is_queued: true }]
        );
    }

    #[test]
    fn a_step_that_lacks_memory_tries_each_machine() {
        let members: Vec<_> = (0..9).map(|it| (NodeId([it; 32]), 1)).collect();
        let mut placer = with(&[&[]]);
        let seats = seats(&members);
        let note = FailureNote::new(FailureKind::PeerMemory, "", "");
        for (left, (node, _)) in members.into_iter().enumerate().rev() {
            assert_eq!(nodes(placer.place(&seats, NOW)), [(0, node)]);
            assert_eq!(placer.on_failure(0, node, &note, &seats), left > 0);
        }
    }

    #[test]
    fn a_step_does_not_wait_for_ever_if_it_has_failed_at_all_members_that_stay() {
        let note = FailureNote::new(FailureKind::DiskFull, "", "");
        let mut placer = with(&[&[]]);
        let both = seats(&[(A, 1), (B, 1)]);
        let one = seats(&[(B, 1)]);
        assert_eq!(nodes(placer.place(&both, NOW)), [(0, B)]);
        assert!(placer.on_failure(0, B, &note, &both));
        assert_eq!(nodes(placer.place(&one, NOW)), [(0, B)]);
        assert!(!placer.on_failure(0, B, &note, &one));
    }

    #[test]
    fn a_step_lacks_a_member_while_it_has_a_retry_and_nobody_else_could_run_it() {
        let note = FailureNote::new(FailureKind::Limit, "", "");
        let mut placer = with(&[&[]]);
        let both = seats(&[(A, 1), (B, 1)]);
        let one = seats(&[(A, 1)]);
        assert!(!placer.lacks_member(0, A, &note, &one));
        placer.set_retries(0, 1);
        assert!(placer.lacks_member(0, A, &note, &one) && !placer.lacks_member(0, A, &note, &both));
        assert!(placer.on_failure(0, A, &note, &both));
        assert!(!placer.lacks_member(0, B, &note, &both) && !placer.on_failure(0, B, &note, &both));
    }

    #[test]
    fn a_step_runs_again_only_if_the_machine_may_be_at_fault() {
        let note = |kind| FailureNote::new(kind, "", "");
        let mut placer = with(&[&[], &[]]);
        let seats = seats(&[(A, 2)]);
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
