//! Machines that will take the user's steps, but are not ready yet.

use essaim_jobs::{Diagnostic, JobId};

use crate::authoring::step::{NewStep, StartingHosts, StepNews};
use crate::event_loop::context::Context;
use crate::observing::diagnosis::Cause;

/// Maximum number of the machines that a message names.
const NAMED: usize = 3;

/// Hosts whose workers are starting, and peers that fetch or unpack the software of a job.
#[derive(Default)]
pub(super) struct Latecomers {
    pub(super) hosts: Vec<StartingHosts>,
    /// True if a step has told the user about them. Each step of a pipeline would repeat it.
    is_told: bool,
}

impl Latecomers {
    /// True if the user has named hosts, and all are given up.
    pub(super) fn are_hosts_lost(&self) -> bool {
        !self.hosts.is_empty() && self.hosts.iter().all(|starting| starting().is_none())
    }

    /// Describes each machine that is still joining a job. Returns none once any peer takes its steps.
    pub(super) fn of(&self, ctx: &Context, job: &JobId) -> Vec<String> {
        let Some(state) = ctx.jobs.get(job) else { return Vec::new() };
        if state.member.seating().takers().any(|(node, _)| *node != ctx.node.me) {
            return Vec::new();
        }
        let hosts = self.hosts.iter().filter_map(|starting| starting()).flatten();
        let mut all: Vec<_> = hosts.map(|host| format!("{host}: starting essaim")).collect();
        for (peer, notice) in state.author.iter().flat_map(|author| author.evidence.notices()) {
            if peer != ctx.node.me && notice.cause == Cause::Preparing {
                all.push(format!("{}: {}", ctx.node.net.names().label(&peer), notice.text.message));
            }
        }
        all
    }

    /// Tells the user, once, that a step has run on this machine because no other was ready.
    pub(super) fn on_run_here(&mut self, ctx: &Context, step: &NewStep) {
        if self.is_told {
            return;
        }
        let mut lines = self.of(ctx, &step.job);
        if lines.is_empty() {
            return;
        }
        if lines.len() > NAMED {
            let others = lines.split_off(NAMED).len();
            lines.push(format!("and {others} more"));
        }
        let message = format!(
            "steps run only on this machine so far, as the others are still joining\n  {}",
            lines.join("\n  ")
        );
        let hint = "they take steps once they are ready; with --cpus 0, all steps wait for them";
        self.is_told =
            step.news.try_send(StepNews::Joining(Diagnostic::new(message, hint))).is_ok();
    }
}
