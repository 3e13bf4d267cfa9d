//! Placement of an author's steps on the members of its open jobs.
//!
//! A step goes to a member only when a thread is free there, so no step waits behind a long one. All open jobs count
//! together: a step takes the part of a machine that one thread of its job stands for. Among the free members, the one
//! that holds most bytes of a step's inputs gets it. A step also waits for a busy holder, for as long as sending the
//! inputs would take (the rule of ski rental: Karlin, Manasse, Rudolph and Sleator, 1988).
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

#[derive(Debug)]
struct Step {
    job: JobId,
    since: Duration,
    /// Bytes of the inputs that each node holds.
    held: BTreeMap<NodeId, u64>,
    /// Nodes that have the step, each with true until its result has arrived.
    runs: BTreeMap<NodeId, bool>,
    /// Nodes at which the step has failed.
    barred: Vec<NodeId>,
    tries: usize,
    /// True if the step needs a machine for itself, because it has lacked room beside others.
    is_alone: bool,
}

impl Step {
    fn held(&self, node: &NodeId) -> u64 {
        self.held.get(node).copied().unwrap_or(0)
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
    /// Adds a step of a job. `held` has the bytes of its inputs that each node holds.
    pub fn add(&mut self, number: u64, job: JobId, held: BTreeMap<NodeId, u64>, now: Duration) {
        let (runs, barred) = Default::default();
        self.steps.insert(
            number,
            Step { job, since: now, held, runs, barred, tries: 0, is_alone: false },
        );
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

    /// Returns the steps that begin now, each with its node and the bytes of its inputs that are there.
    pub fn place(&mut self, seats: &Seats, now: Duration) -> Vec<(u64, NodeId, u64)> {
        let (mut loads, mut placed) = (BTreeMap::<NodeId, f64>::new(), Vec::new());
        for step in self.steps.values().filter(|step| !step.runs.is_empty()) {
            for (node, threads) in
                step.seats(seats).filter(|(node, _)| step.runs.get(node) == Some(&true))
            {
                *loads.entry(node).or_default() += step.share(threads);
            }
        }
        while let Some((number, node, share)) = self.choose(seats, &loads, now)
            && let Some(step) = self.steps.get_mut(&number)
        {
            step.runs.insert(node, true);
            *loads.entry(node).or_default() += share;
            placed.push((number, node, step.held(&node)));
        }
        placed
    }

    /// Returns the best pair of a waiting step and a member with room for it, and the step's share of that.
    fn choose(
        &self,
        seats: &Seats,
        loads: &BTreeMap<NodeId, f64>,
        now: Duration,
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
            let is_kept = *queue < most && now.saturating_sub(step.since).as_secs_f64() < sending;
            *queue += u16::from(is_kept);
            (!is_kept).then(|| ((step.held(&node), Reverse(*number)), node, step.share(threads)))
        };
        let waiting = self.steps.iter().filter(|(_, step)| step.waits(seats));
        let ((_, Reverse(number)), node, share) =
            waiting.filter_map(best).take(LOOKAHEAD).max_by_key(|it| it.0)?;
        Some((number, node, share))
    }

    /// Notes that the result of a step has arrived from a node, whose thread is free now.
    pub fn on_result(&mut self, number: u64, node: NodeId) {
        self.steps.entry(number).and_modify(|step| _ = step.runs.insert(node, false));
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
            placer.add(at, JOBS[at as usize % 2], held.iter().copied().collect(), NOW);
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
        assert_eq!(nodes(with(&[&[(B, 5)], &[(A, 9)]]).place(&seats, NOW)), [(1, A), (0, B)]);
        let mut placer = with(&[heavy, heavy]);
        assert_eq!(nodes(placer.place(&seats, NOW)), [(0, A)]);
        assert_eq!(nodes(placer.place(&seats, Duration::from_millis(1_999))), []);
        assert_eq!(nodes(placer.place(&seats, Duration::from_secs(2))), [(1, B)]);
        assert_eq!(
            nodes(with(&[heavy; 3]).place(&seats, NOW)),
            [(0, A), (2, B)],
            "only one waits per thread"
        );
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
