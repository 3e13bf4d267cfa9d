//! Runs of the user's steps, for their timeline. They follow the leases of the open jobs.

use std::collections::BTreeMap;
use std::time::Duration;

use essaim_jobs::{JobId, NodeId};

use super::{Seatings, StepId};
use crate::observing::timeline::{Delay, StepRun, Timeline, TimelineRecorder};

/// Runs that go on, and the record of those that have ended.
#[derive(Default)]
pub(super) struct Runs {
    going: BTreeMap<(StepId, NodeId), GoingRun>,
    recorder: TimelineRecorder,
}

pub(super) struct GoingRun {
    /// Number of the step's earlier runs.
    pub(super) number: u32,
    /// True while the run waits at its worker for a thread. No timeline has it then.
    pub(super) is_queued: bool,
    pub(super) shown: StepRun,
}

impl GoingRun {
    pub(super) fn take_turn(&mut self, now: Duration) {
        if std::mem::take(&mut self.is_queued) {
            self.shown.placed = now.as_secs_f64();
        }
    }

    /// Notes that the command has ended.
    pub(super) fn finish(&mut self, now: Duration) {
        self.take_turn(now);
        self.shown.ran.get_or_insert(now.as_secs_f64());
    }
}

impl Runs {
    pub(super) fn begin(&mut self, id: StepId, worker: NodeId, run: GoingRun) {
        self.going.insert((id, worker), run);
    }

    pub(super) fn get_mut(&mut self, id: StepId, worker: NodeId) -> Option<&mut GoingRun> {
        self.going.get_mut(&(id, worker))
    }

    /// Returns the leases that have no run yet, each with true if it waits for a thread.
    pub(super) fn unknown(&self, seatings: &Seatings) -> Vec<(StepId, NodeId, bool)> {
        let mut unknown = Vec::new();
        for (job, seating) in seatings {
            for (node, seat) in &seating.seats {
                let ids = seat.runs.iter().map(|chunk| StepId { job: *job, chunk });
                let new = ids.filter(|id| !self.going.contains_key(&(*id, *node)));
                unknown.extend(new.map(|id| (id, *node, seat.queued.contains(id.chunk))));
            }
        }
        unknown
    }

    /// Ends the runs that have lost their leases without a result. Returns those that are lost, each with its machine's label.
    pub(super) fn follow(
        &mut self,
        seatings: &Seatings,
        now: Duration,
    ) -> Vec<(StepId, NodeId, String)> {
        let mut gone = Vec::new();
        for (&(id, node), run) in self.going.iter_mut().filter(|(_, run)| run.shown.ran.is_none()) {
            let Some(seating) = seatings.get(&id.job) else { continue };
            let seat = seating.seats.get(&node);
            if let Some(seat) = seat.filter(|seat| seat.runs.contains(id.chunk)) {
                if !seat.queued.contains(id.chunk) {
                    run.take_turn(now);
                }
            } else if seating.answered.contains(id.chunk) && !run.is_queued {
                run.finish(now);
            } else {
                // The member may have given the step back.
                run.is_queued |= seat.is_some() && run.shown.started.is_none();
                gone.push((id, node));
            }
        }
        let end = |(id, node)| Some((id, node, self.end(id, node, now, true)?));
        gone.into_iter().filter_map(end).collect()
    }

    /// Ends a run. Returns the label of its machine, unless it was still queued.
    pub(super) fn end(
        &mut self,
        id: StepId,
        worker: NodeId,
        now: Duration,
        has_failed: bool,
    ) -> Option<String> {
        let GoingRun { shown, .. } =
            self.going.remove(&(id, worker)).filter(|run| !run.is_queued)?;
        let machine = shown.machine.clone();
        self.recorder.add(StepRun { ended: Some(now.as_secs_f64()), has_failed, ..shown });
        Some(machine)
    }

    /// Ends all runs of a step.
    pub(super) fn end_all(&mut self, id: StepId, now: Duration, has_failed: bool) {
        let all = self.going.range((id, NodeId([0; 32]))..=(id, NodeId([u8::MAX; 32])));
        for worker in all.map(|((_, worker), _)| *worker).collect::<Vec<_>>() {
            self.end(id, worker, now, has_failed);
        }
    }

    /// Returns the number of the steps that have a thread, or a result.
    pub(super) fn count_begun(&self) -> usize {
        let mut begun: Vec<_> = self.begun().map(|(id, _)| id).collect();
        begun.dedup();
        begun.len()
    }

    /// Notes how the cores were used for a time. Each step of a job takes `cores`.
    pub(super) fn sample(
        &mut self,
        seatings: &Seatings,
        time: Duration,
        delay: Delay,
        cores: impl Fn(&JobId) -> u16,
    ) {
        let mut machines = BTreeMap::<NodeId, u32>::new();
        for (job, seating) in seatings {
            for (node, seat) in seating.takers() {
                let most = machines.entry(*node).or_default();
                *most = (*most).max(u32::from(seat.threads) * u32::from(cores(job)));
            }
        }
        let runs = self.going.iter().filter(|(_, run)| !run.is_queued);
        let runs = runs.map(|((id, _), run)| (&run.shown, cores(&id.job)));
        self.recorder.sample(time, machines.values().sum(), runs, delay);
    }

    pub(super) fn timeline(&self) -> Timeline {
        let mut going: Vec<_> = self.begun().map(|(_, shown)| shown.clone()).collect();
        going.sort_by(|one, other| one.placed.total_cmp(&other.placed));
        self.recorder.timeline(going.into_iter())
    }

    fn begun(&self) -> impl Iterator<Item = (StepId, &StepRun)> {
        self.going.iter().filter(|(_, run)| !run.is_queued).map(|((id, _), run)| (*id, &run.shown))
    }
}
