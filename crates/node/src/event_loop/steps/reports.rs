//! Reports on the steps of this node's user: their progress, the reasons why they wait, and their ends.

use std::time::Duration;

use essaim_jobs::{ChunkIndex, JobId};

use super::{Seatings, StepId, Steps};
use crate::authoring::step::StepNews;
use crate::event_loop::context::Context;
use crate::observing::diagnosis::{Cause, Finding};
use crate::observing::outcome::{JobOutcome, StepsTally};
use crate::observing::timeline::{Delay, Timeline};

impl Steps {
    /// Explains the end of a step, or of all steps of an open job. Returns `None` if that has not come.
    pub(in crate::event_loop) fn explain_end(
        &self,
        ctx: &Context,
        job: JobId,
        chunk: Option<u32>,
    ) -> Option<Vec<Finding>> {
        let (open, state) = self.jobs.get(&job).zip(ctx.jobs.get(&job))?;
        let outcome = JobOutcome::of_steps(&state.manifest, &open.tally, ctx.node.net.names());
        match chunk {
            None => (open.steps == 0).then_some(outcome.findings),
            Some(chunk) => {
                state.member.sealed().contains(ChunkIndex(chunk)).then(|| outcome.of_chunk(chunk))
            }
        }
    }

    /// Adds the names of the unfinished steps to findings about their job.
    pub(in crate::event_loop) fn name(&self, job: JobId, findings: &mut [Finding]) {
        for found in findings {
            let step = |chunk| self.steps.get(&StepId { job, chunk: ChunkIndex(chunk) });
            found.input = found.chunk.and_then(step).map(|step| step.order.name.clone());
            if found.cause == Cause::LongRunning {
                found.hint = Some("wait, or limit the time of a step with --timeout".to_owned());
            }
        }
    }

    /// Returns what has become of a job's steps so far. Returns `None` if the job has had no step.
    pub(in crate::event_loop) fn tally(&self, job: JobId) -> Option<&StepsTally> {
        Some(&self.jobs.get(&job)?.tally).filter(|tally| tally.count > 0)
    }

    pub(super) fn tell_waiting(&mut self, ctx: &Context, seatings: &Seatings) {
        for (id, seating) in seatings {
            let Some((job, state)) = self.jobs.get_mut(id).zip(ctx.jobs.get(id)) else { continue };
            let Some(mut news) = job.waiting(ctx, state, seating, self.latecomers.are_hosts_lost())
            else {
                continue;
            };
            for (_, step) in self.of(*id).filter(|(_, step)| !step.is_dropped) {
                let _ = step.order.news.try_send(news.clone());
                if let StepNews::Waiting { is_first, .. } = &mut news {
                    *is_first = false;
                }
            }
        }
    }

    /// Notes how the cores were used for a time.
    pub(super) fn sample(&mut self, ctx: &Context, seatings: &Seatings, time: Duration) {
        let delay = if seatings.keys().all(|job| !self.latecomers.of(ctx, job).is_empty()) {
            Delay::Joining
        } else if self.waiting() > 0 {
            Delay::Waiting
        } else {
            Delay::None
        };
        let native = |job: &JobId| ctx.jobs.get(job)?.manifest.description.program.native();
        self.runs.sample(seatings, time, delay, |job| native(job).map_or(1, |native| native.cores));
    }

    /// Returns the number of the steps that wait for a thread.
    fn waiting(&self) -> usize {
        self.steps.len() - self.runs.count_begun()
    }

    pub(in crate::event_loop) fn timeline(&self, ctx: &Context) -> Timeline {
        Timeline {
            now: ctx.node.now().as_secs_f64(),
            is_open: !self.jobs.is_empty(),
            waiting: self.waiting() as u64,
            ended: self.pushed - self.steps.len() as u64,
            ..self.runs.timeline()
        }
    }
}
