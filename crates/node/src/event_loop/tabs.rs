//! Connects the tabs of a node to its jobs ([`crate::tabs`]). While no link is valid, the chunks
//! of a job go straight to the worker pool, and cost nothing here.

mod actions;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coordinator_free::helpers::{Part, Situation};
use essaim_jobs::{ChunkIndex, Diagnostic, Leaf};
use essaim_worker::{Chunk, ProgramSpec};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::context::Context;
use super::programs::Programs;
use super::status::printable;
use crate::job::JobState;
use crate::observing::diagnosis::Cause;
use crate::observing::diagnosis::standby::StandbyNotice;
use crate::observing::snapshot::MemberSnapshot;
use crate::running::prefetch::of_ticket;
use crate::running::reports::Reporter;
use crate::segment::Segment;
use crate::tabs::desk::Desk;
use crate::tabs::messages::{Farewell, INPUT_BYTES, JOBS};
use crate::tabs::offer::{self, BROWSERS, Offer, Prepared};
use crate::tabs::port::{TabEvent, TabStatus};
use crate::tabs::roster::Roster;

/// Time for which the files of a job stay open after its end, so that pages get its picture.
const SHOWN: Duration = Duration::from_secs(10);

/// Job that tabs may see, with the files that they need.
struct Candidate {
    program: essaim_worker::Input,
    spec: ProgramSpec,
    /// Reason why tabs cannot run the job.
    obstacle: Option<Diagnostic>,
}

/// Tabs of this node, and the jobs that they work on. The keys are the jobs' numbers.
pub(super) struct Tabs {
    /// Number of the valid link.
    link: Option<u64>,
    roster: Roster,
    candidates: BTreeMap<u32, Candidate>,
    /// Jobs that have been chosen for tabs. A job has no desk while its program is converted.
    chosen: BTreeMap<u32, Option<Desk>>,
    /// Latest converted program. The next job often has the same.
    recent: Option<Prepared>,
    /// User's latest job that was open to the link, with the time of its end.
    latest: Option<(Segment, Option<Instant>)>,
    events: mpsc::Sender<TabEvent>,
    status: watch::Sender<TabStatus>,
    reporter: Arc<Reporter>,
}

impl Tabs {
    pub(super) fn new(
        events: mpsc::Sender<TabEvent>,
        status: watch::Sender<TabStatus>,
        reporter: Arc<Reporter>,
    ) -> Tabs {
        Tabs {
            link: None,
            roster: Roster::default(),
            candidates: BTreeMap::new(),
            chosen: BTreeMap::new(),
            recent: None,
            latest: None,
            events,
            status,
            reporter,
        }
    }

    /// True if the user trusts the holders of the valid link.
    pub(super) fn are_trusted(&self) -> bool {
        self.roster.is_trusted
    }

    /// Notes a job that this node has opened, if its author lets tabs see it.
    pub(super) fn on_open(
        &mut self,
        ctx: &Context,
        state: &JobState,
        program: essaim_worker::Input,
        spec: ProgramSpec,
    ) {
        let manifest = &state.manifest;
        let is_own = state.author.is_some() || manifest.author == ctx.node.owner();
        let is_allowed = is_own
            || ctx.node.net.swarm().is_private() && state.manifest.description.allows_browsers;
        if is_allowed && !state.is_open() {
            let obstacle = offer::obstacle(&state.manifest.description);
            // The job may end before its program is converted, also if all its results are cached.
            if self.link.is_some()
                && obstacle.is_none()
                && let Some(segment) = state.segment().filter(|_| state.is_of_user())
            {
                self.roster.note_job(state.location.job, manifest, false);
                self.latest = Some((segment, None));
            }
            let spec = offer::for_volunteers(spec);
            self.candidates.insert(state.number, Candidate { program, spec, obstacle });
        }
    }

    /// Forgets a job that this node has closed.
    pub(super) fn on_close(&mut self, ctx: &mut Context, number: u32) {
        self.candidates.remove(&number);
        if let Some(Some(desk)) = self.chosen.get_mut(&number) {
            desk.dispatch.credit_time();
            self.carry_out(ctx, number);
        }
        if let Some(desk) = self.chosen.remove(&number).flatten() {
            desk.end(&mut self.roster);
            self.publish(ctx);
        }
    }

    /// Forgets chunks that need no result any more, or that the worker will get again.
    pub(super) fn on_stopped(&mut self, ctx: &mut Context, number: u32, chunks: &[ChunkIndex]) {
        if let Some(Some(desk)) = self.chosen.get_mut(&number) {
            chunks.iter().for_each(|chunk| desk.dispatch.remove(*chunk, &self.roster));
            self.carry_out(ctx, number);
        }
    }

    /// Compares the results of this node's own cores with those of tabs.
    pub(super) fn on_finished(
        &mut self,
        ctx: &mut Context,
        number: u32,
        results: &[(ChunkIndex, Leaf)],
        micros: u64,
    ) {
        let cpu = Duration::from_micros(micros / results.len().max(1) as u64);
        for (chunk, leaf) in results {
            // The job must hear of a tab's result before it hears of this node's.
            self.carry_out(ctx, number);
            let Some(Some(desk)) = self.chosen.get_mut(&number) else { return };
            desk.dispatch.on_finished(*chunk, leaf, cpu, &self.roster);
            self.carry_out(ctx, number);
        }
    }

    pub(super) fn on_event(&mut self, ctx: &mut Context, event: TabEvent) {
        // The receivers of the answers may be gone.
        match event {
            TabEvent::Link(link, done) => {
                self.roster.tabs.values_mut().for_each(|tab| tab.dismiss(Farewell::Ended));
                self.link = link.as_ref().map(|(link, _)| *link);
                self.recent = None;
                self.latest = None;
                self.roster.is_trusted = false;
                if let Some((link, givers)) = link {
                    self.roster.begin(link, givers);
                }
                self.publish(ctx);
                let _ = done.send(());
            }
            TabEvent::Hello(link, hello, address, seat, admitted) if self.link == Some(link) => {
                let _ = self.roster.admit(hello, address, seat).map(|tab| admitted.send(tab));
            }
            TabEvent::Hello(..) => {}
            TabEvent::Trust => self.roster.is_trusted = true,
            TabEvent::Named(tab, is_named, done) => {
                self.roster.set_named(tab, is_named);
                let _ = done.send(());
            }
            TabEvent::Givers(to) => _ = to.send(self.roster.givers()),
            TabEvent::LatestJob(to) => _ = self.latest.clone().map(|(segment, _)| to.send(segment)),
            TabEvent::Store(blob, to) => {
                let jobs = self.chosen.keys().filter_map(|number| ctx.jobs.numbered(*number));
                let mut files = jobs.flat_map(|job| {
                    job.manifest
                        .description
                        .data
                        .iter()
                        .map(|file| file.blob)
                        .chain([job.manifest.code])
                });
                if self.link.is_some() && files.any(|file| file.id == blob) {
                    let _ = to.send(Arc::clone(&ctx.node.blobs));
                }
            }
            TabEvent::Reply(connection, reply, payload) => {
                let Some(tab) = self.roster.of_connection(connection) else { return };
                let number = reply.job();
                let job = number.and_then(|number| {
                    Some((ctx.jobs.numbered(number)?, self.chosen.get_mut(&number)?.as_mut()?))
                });
                let is_expected = job.is_some_and(|(state, desk)| {
                    // Other members cannot take a withheld chunk from a node that stands still.
                    let may_check = may_check(ctx, state);
                    let job = (&state.member, &*state.manifest);
                    desk.on_reply(job, tab, (reply, &payload), may_check, &self.roster)
                });
                match number.filter(|_| is_expected) {
                    // The tab's next message may be about a chunk that is withdrawn now.
                    Some(number) => self.carry_out(ctx, number),
                    None => _ = self.roster.tabs.entry(tab).and_modify(|tab| tab.on_stray()),
                }
            }
            TabEvent::Gone(connection) => {
                if let Some(tab) = self.roster.of_connection(connection) {
                    self.roster.tabs.entry(tab).and_modify(|tab| tab.dismiss(Farewell::Lost));
                }
            }
            TabEvent::File(name, to) => {
                let mut offers = self.chosen.values().flatten();
                if self.link.is_some()
                    && let Some(file) = offers.find_map(|desk| desk.offer.file(name))
                {
                    let _ = to.send(file);
                }
            }
            TabEvent::Fetched(number, chunks) => self.on_fetched(ctx, number, chunks),
            TabEvent::Prepared(number, prepared) => self.on_prepared(ctx, number, prepared),
        }
    }

    fn on_fetched(&mut self, ctx: &Context, number: u32, chunks: Vec<Chunk>) {
        if let Some(state) = ctx.jobs.numbered(number)
            && let Some(Some(desk)) = self.chosen.get_mut(&number)
        {
            for chunk in chunks {
                let index = of_ticket(chunk.ticket).1;
                let is_large = chunk.input.len() > INPUT_BYTES;
                desk.dispatch.add(&state.member, index, Arc::new(chunk), is_large);
            }
        }
    }

    fn on_prepared(&mut self, ctx: &Context, number: u32, prepared: Result<Prepared, Diagnostic>) {
        let Some(state) = ctx.jobs.numbered(number) else { return };
        let Some(candidate) = self.candidates.get_mut(&number) else { return };
        match prepared {
            Ok(program) => {
                self.recent = Some(program.clone());
                let offer = Offer::new(number, &state.manifest, &candidate.spec, program);
                self.chosen.insert(number, Some(Desk::new(number, offer)));
                state.prefetch.divert(self.events.clone());
            }
            Err(obstacle) => {
                candidate.obstacle = Some(obstacle);
                self.chosen.remove(&number);
            }
        }
    }

    /// Chooses jobs for the tabs, and moves the chunks of the chosen ones. Returns false if there is
    /// nothing to do. Unless the node `has_all_events`, chunks may be among those that wait.
    pub(super) fn advance(
        &mut self,
        ctx: &mut Context,
        programs: &mut Programs,
        has_all_events: bool,
    ) -> bool {
        if self.link.is_some() {
            self.choose(ctx, programs);
        }
        for number in Vec::from_iter(self.chosen.keys().copied()) {
            // The job's sample may draw a new result before it is believed.
            self.carry_out(ctx, number);
            let Some(Some(desk)) = self.chosen.get_mut(&number) else { continue };
            let Some(state) = ctx.jobs.numbered(number) else { continue };
            let situation = Situation {
                now: ctx.node.now(),
                may_check: may_check(ctx, state),
                has_all_inputs: has_all_events && state.prefetch.is_idle(),
            };
            self.roster.note_job(state.location.job, &state.manifest, false);
            desk.dispatch.advance(&state.member, situation, &self.roster);
            self.carry_out(ctx, number);
        }
        !self.chosen.is_empty()
    }

    /// Converts the programs of further jobs for browsers, once this node has compiled them.
    fn choose(&mut self, ctx: &Context, programs: &mut Programs) {
        let mut known = Vec::new();
        for (number, candidate) in &self.candidates {
            if self.chosen.len() >= JOBS {
                break;
            }
            let is_new = candidate.obstacle.is_none() && !self.chosen.contains_key(number);
            if !is_new {
                continue;
            }
            let Some(state) = ctx.jobs.numbered(*number) else { continue };
            // A node without cores compiles a program only for the checks.
            programs.load(ctx, state, &candidate.program);
            if !state.ready {
                continue;
            }
            self.chosen.insert(*number, None);
            let name = Prepared::name_of(&state.manifest);
            let number = *number;
            if let Some(recent) = self.recent.clone().filter(|recent| recent.name == name) {
                known.push((number, recent));
                continue;
            }
            let manifest = Arc::clone(&state.manifest);
            let program = candidate.program.clone();
            let events = self.events.clone();
            tokio::task::spawn_blocking(move || {
                // The node may have ended.
                let _ = events
                    .blocking_send(TabEvent::Prepared(number, Prepared::new(&manifest, &program)));
            });
        }
        known
            .into_iter()
            .for_each(|(number, prepared)| self.on_prepared(ctx, number, Ok(prepared)));
    }

    /// Closes the files of the latest job a while after its end. An open file keeps its disk space.
    pub(super) fn close_latest(&mut self) {
        self.latest.take_if(|(segment, ended)| {
            segment.outputs.is_closed() && ended.get_or_insert_with(Instant::now).elapsed() >= SHOWN
        });
    }

    /// Publishes the state of the tabs, and tells the user's jobs why tabs do not run them.
    pub(super) fn publish(&self, ctx: &mut Context) {
        let is_invited = self.link.is_some();
        if !is_invited && self.roster.tabs.is_empty() && !self.status.borrow().is_invited {
            return;
        }
        let is_deserted =
            ctx.node.cpus == 0 && self.roster.tabs.values().all(|tab| tab.cores() == 0);
        let hint = "open the link in a browser and press Start, or run `essaim join LINK`; `essaim invite` shows it again";
        let deserted = is_deserted.then(|| Diagnostic::new("none lends cores at the moment", hint));
        let mut jobs = Vec::new();
        for (number, candidate) in &self.candidates {
            let obstacle = candidate.obstacle.clone().or_else(|| self.obstacle_of_tab(*number));
            let notice = if is_invited { obstacle.or_else(|| deserted.clone()) } else { None };
            let notice = notice.map(|text| StandbyNotice::new(Cause::Refuses, text));
            let Some(state) = ctx.jobs.numbered_mut(*number) else {
                continue;
            };
            if candidate.obstacle.is_none() && state.is_of_user() && jobs.len() < JOBS {
                jobs.push(printable(&state.manifest.description.name));
            }
            if let Some(author) = &mut state.author {
                author.evidence.on_standby(BROWSERS, notice, Instant::now());
            }
        }
        let tabs = self.roster.tabs.values().map(|tab| tab.report()).collect();
        self.status.send_replace(TabStatus { is_invited, tabs, jobs });
    }

    /// Returns the reason why a connected tab cannot run a job, if there is such a tab.
    fn obstacle_of_tab(&self, number: u32) -> Option<Diagnostic> {
        let desk = self.chosen.get(&number)?.as_ref()?;
        desk.dispatch.parts().iter().find_map(|(tab, part)| {
            let obstacle = part.obstacle.as_ref()?;
            let tab = self.roster.tabs.get(tab)?.report();
            let hint = "a newer browser, or a device with more memory, may be able to";
            Some(Diagnostic::new(format!("{} cannot run it: {obstacle}", tab.label()), hint))
        })
    }

    /// Describes the tabs that work on a job, or have worked, as if they were its members.
    pub(super) fn members(&self, number: u32) -> Vec<MemberSnapshot> {
        let Some(Some(Desk { dispatch, .. })) = self.chosen.get(&number) else { return Vec::new() };
        let member = |(tab, part): (&u32, &Part)| {
            let report = self.roster.tabs.get(tab)?.report();
            let cores = if part.is_able() { report.cores } else { 0 };
            let loading = (report.cores > 0 && cores == 0).then(|| "loading the program".into());
            Some(MemberSnapshot {
                name: report.label(),
                alive: report.cores > 0,
                peer: report.tab,
                cores,
                running: part.queue.len().min(cores.into()) as u32,
                held: (part.queue.len() + dispatch.undecided(*tab)) as u64,
                sealed: Some(part.accepted),
                rate: 0.0,
                delay: part.obstacle.clone().or(loading),
            })
        };
        dispatch.parts().iter().filter_map(member).collect()
    }
}

/// True if this node can run chunks of a job now. A node without cores always has one for checks.
fn may_check(ctx: &Context, state: &JobState) -> bool {
    state.may_run() && (state.member.own_threads() > 0 || ctx.node.cpus == 0)
}
