//! Reason why no chunk of a job starts. It is only reported, and decides nothing.

use std::time::{Duration, Instant};

use super::{Queue, Service, WorkerState};
use crate::message::Shortage;

/// Time for which chunks must have waited. Shorter waits are part of taking turns.
const NOTABLE: Duration = Duration::from_secs(2);

impl Queue {
    /// Returns the resource for which all chunks of a job have been waiting, if other jobs or programs have it.
    /// An author's jobs with the same program count as one, because a run can have several.
    pub(in crate::process) fn shortage(&self, job: u64, now: Instant) -> Option<Shortage> {
        let (program, spec) = self.jobs.get(&job)?;
        let service = Service::of(spec, *program);
        let lane =
            self.ready.iter().filter(|lane| lane.kind == service).min_by_key(|lane| lane.bytes)?;
        let busy = || self.workers.iter().filter(|worker| !worker.window.is_empty());
        if now.saturating_duration_since(lane.served()) < NOTABLE
            || busy().any(|worker| worker.service == Some(service))
        {
            return None;
        }
        let mut fitting = self.fitting(busy(), 0, now);
        if !fitting.any(|lane| lane.kind == service) {
            Some(Shortage::Memory(lane.bytes))
        } else if self.lacks_gpus(lane.front()?) {
            Some(Shortage::Gpus)
        } else {
            busy().any(WorkerState::may_run).then_some(Shortage::Cores)
        }
    }
}
