//! Actions of a job's dispatch, for the tabs, the worker pool and the job's member.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coordinator_free::helpers::Action;
use essaim_jobs::ChunkIndex;
use essaim_worker::{Chunk, Report, Request};
use tracing::debug;

use super::Tabs;
use crate::event_loop::context::Context;
use crate::running::prefetch::ticket;
use crate::spans;
use crate::tabs::messages::{Farewell, Order};
use crate::tabs::roster::Answer;

impl Tabs {
    /// Carries out the actions of the job with the given number. Of a job that has closed, only those for the tabs are left.
    pub(super) fn carry_out(&mut self, ctx: &mut Context, number: u32) {
        let Some(Some(desk)) = self.chosen.get_mut(&number) else { return };
        let job = ctx.jobs.by_number(number);
        let mut chunks = Vec::new();
        let mut fetched = Vec::new();
        let mut accepted = Vec::new();
        let mut credited = BTreeMap::<u32, u64>::new();
        let mut liars = Vec::new();
        let roster = &mut self.roster;
        for action in std::mem::take(&mut desk.dispatch.actions) {
            let _job = job.map(|job| spans::job(job).entered());
            match action {
                Action::Run(_, input) => chunks.push(Chunk::clone(&input)),
                Action::Copy(chunk, input) => {
                    debug!(parent: &spans::chunk(None, chunk), "a chunk also runs here: a volunteer is late, or a core is idle");
                    chunks.push(Chunk::clone(&input));
                }
                Action::Fetch(chunk) => fetched.push(chunk),
                Action::Tell(input) => _ = job.map(|job| ctx.input(job, *input)),
                Action::Offer(tab) => roster.send(tab, desk.offer.order.clone()),
                Action::Give(tab, chunk, input) => {
                    let id = roster.tabs.get(&tab).map(|tab| tab.id);
                    debug!(parent: &spans::chunk(id, chunk), "a chunk moves to the volunteer: it has room");
                    desk.give(tab, chunk, &input, roster);
                }
                Action::Withdraw(tab, chunk) => {
                    let order = Order::Drop { job: number, chunk: chunk.0 };
                    roster.tabs.entry(tab).and_modify(|tab| tab.withdraw(order, 1));
                }
                Action::Judge(tab, is_right) => {
                    liars.extend((!is_right).then_some(tab));
                    let Some(tab) = roster.tabs.get_mut(&tab) else { continue };
                    tab.standing.count(is_right);
                    if tab.standing.is_banned() {
                        tab.dismiss(Farewell::Banned);
                    }
                }
                Action::Credit(tab, chunk) => {
                    *credited.entry(tab).or_default() += 1;
                    let author = job.and_then(|job| ctx.jobs.author_mut(&job));
                    if let Some((author, tab)) = author.zip(roster.tabs.get(&tab)) {
                        author.outputs.runs().add_tab(chunk.0, tab.id, || tab.report().label());
                    }
                }
                Action::CreditTime(tab, time) => {
                    roster.tabs.entry(tab).and_modify(|tab| tab.cpu += time);
                }
                Action::Accept(chunk, answer) => accepted.push((chunk, answer)),
            }
        }
        desk.tidy();
        for (tab, count) in &credited {
            roster.tabs.entry(*tab).and_modify(|tab| tab.accept(*count));
        }
        if let Some(state) = ctx.jobs.numbered(number) {
            if !credited.is_empty() {
                roster.note_job(state.location.job, &state.manifest, true);
            }
            if !chunks.is_empty() {
                let role = state.manifest.description.purpose.role();
                ctx.node.pool.submit(Request::Run { job: number.into(), role, chunks });
            }
            if !fetched.is_empty() && !state.prefetch.push(fetched.clone()) {
                desk.dispatch.actions.extend(fetched.into_iter().map(Action::Fetch));
            }
            // The time that a tab claims would buy it influence.
            let time = desk.dispatch.chunk_time().unwrap_or_default();
            self.report(ctx, number, accepted, time);
        }
        for liar in liars {
            let desks = self.chosen.values_mut().flatten();
            desks.for_each(|desk| desk.dispatch.distrust(liar, &self.roster));
        }
    }

    /// Reports accepted outputs as those of this node's worker, with the given time for each.
    fn report(
        &self,
        ctx: &mut Context,
        job: u32,
        outputs: Vec<(ChunkIndex, Answer)>,
        time: Duration,
    ) {
        if outputs.is_empty() {
            return;
        }
        let micros = time.as_micros() as u64;
        let reporter = Arc::clone(&self.reporter);
        ctx.tasks.spawn_event(async move {
            let finished = |(chunk, answer): &(ChunkIndex, Answer)| Report::Finished {
                ticket: ticket(job, *chunk),
                at: 0,
                output: Bytes::copy_from_slice(answer.output()),
                cpu_micros: micros,
                wall_micros: micros,
                fuel: None,
                // Only the tab knows, so later jobs take the output only if they have the same limits.
                met_limit: true,
            };
            reporter.take_later(outputs.iter().map(finished).collect()).await;
            None
        });
    }
}
