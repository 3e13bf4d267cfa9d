//! Event loop of a node. Messages, reports of the worker pool, results of background tasks,
//! commands and timers arrive here and become inputs of the jobs' members; the members' outputs are
//! carried out. The loop never waits for a peer or the disk for long: such work runs in background
//! tasks.
//!
//! [`EventLoop`] only connects its parts, in this file and in [`command`], [`incoming`], [`joining`],
//! [`opening`], [`closing`], [`hosting`] and [`snapshots`]. The parts take the shared [`context`] as an argument,
//! and know nothing of the loop. Those with state keep it private:
//!
//! | component | state |
//! | --- | --- |
//! | [`Announcer`] | the jobs and blobs that this node announces |
//! | [`Search`] | searches for workers, and for a job that the user names |
//! | [`Ends`] | ended jobs, and their authors' statements |
//! | [`DormantJobs`] | jobs of absent authors that are on the disk, but not open |
//! | [`Programs`] | programs of earlier jobs |
//! | [`Accounts`] | the work that other people's machines have done for the user |
//! | [`WorkLog`] | the work that this node has done, by day, author and program |
//! | [`Cores`] | the lent and the claimed cores, and the authors' weights |
//! | [`Standby`] | the reasons that keep this node from working, and who knows them |
//! | [`Logs`] | the logs of chunks, and who reads them |
//! | [`Steps`] | the user's steps, their runs, and their timeline |
//! | [`Tabs`] | the browsers that work for this node, and their chunks |
//! | [`Helping`] | the link by which this node has joined, and its work as a tab |
//! | [`StatusBoard`], [`Diagnoses`] | counters, problems and bottlenecks |

mod absent_author;
mod accounts;
mod announcer;
mod answering;
mod closing;
mod command;
mod committing;
mod context;
mod cores;
mod diagnoses;
mod ends;
mod fellows;
mod fetching;
mod files;
mod helping;
mod history;
mod hosting;
mod incoming;
mod joining;
mod kept;
mod logs;
mod opening;
mod outputs;
mod parting;
mod programs;
mod restoring;
mod saving;
mod search;
mod snapshots;
mod standby;
mod status;
mod stepping;
mod steps;
mod tabs;
mod tallying;
mod visit;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use accounts::Accounts;
use announcer::Announcer;
use context::{BackgroundTasks, Context, JobTable, LocalNode, MAX_JOBS, Peers};
use coordinator_free::io::Output;
use coordinator_free::message::{Close, Reason};
use cores::Cores;
use diagnoses::Diagnoses;
use ends::Ends;
use essaim_jobs::{AuthorId, JobId, Keypair, Manifest, Signed, encode};
use essaim_net::{self as net, Events, Topic};
use essaim_store::{Blobs, StoreError};
use essaim_worker::{EngineError, Sandbox, Workers};
use helping::Helping;
use history::WorkLog;
use logs::Logs;
use programs::Programs;
use restoring::DormantJobs;
use search::Search;
use standby::Standby;
use status::StatusBoard;
use steps::{StepId, Steps};
use tabs::Tabs;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval, sleep_until};
use tracing::Instrument;

use crate::authoring::own_nodes::OwnNodes;
use crate::config::{Config, StartError, Volunteering};
use crate::failure::{Alarm, NodeFailure};
use crate::job::JobState;
use crate::lending::claims::Claims;
use crate::lending::governor::{Governor, Lent, OwnerRequest, watch_machine};
use crate::lending::power::Power;
use crate::observing::status::{Engagement, Status};
use crate::running::checkpoints::Shelf;
use crate::running::reports::{PoolEvent, ProgressGauges, QuotaOwners, Reporter};
use crate::running::table::InputBudgets;
use crate::since_1970;
use crate::tabs::port::{TabEvent, TabPort};
use crate::tuning::TUNING;
use crate::views::Views;
use crate::wire::Ownership;
use crate::{explanations, spans};

pub use command::Command;

/// Maximum number of worker report batches per iteration of the event loop.
const REPORTS: usize = 256;

/// Maximum number of further events and commands that one iteration handles if they are waiting.
const WAITING: usize = 1_024;

/// Time in which the peers of a leaving node hear that its running chunks have ended.
const HAND_BACK: Duration = Duration::from_millis(500);

/// Components needed to create an event loop.
pub struct Parts<'a> {
    pub config: &'a Config,
    pub alarm: Alarm,
    pub net: net::Handle,
    /// Description of the ways in which the node finds peers.
    pub search: String,
    pub keypair: Keypair,
    /// Key pair of the node's user.
    pub author: &'a Keypair,
    pub own_nodes: OwnNodes,
    pub blobs: Arc<Blobs>,
    pub sandbox: Sandbox,
    pub requests: watch::Receiver<OwnerRequest>,
    pub claims: watch::Receiver<Claims>,
    pub status: watch::Sender<Status>,
    pub engagement: watch::Sender<Engagement>,
    pub volunteering: Option<Volunteering>,
    /// Queue of the event loop's own commands.
    pub commands: mpsc::WeakSender<Command>,
}

/// Event loop of a node.
pub struct EventLoop {
    ctx: Context,
    announcer: Announcer,
    search: Search,
    ends: Ends,
    dormant: DormantJobs,
    programs: Programs,
    accounts: Accounts,
    work: WorkLog,
    cores: Cores,
    standby: Standby,
    status: StatusBoard,
    diagnoses: Diagnoses,
    logs: Logs,
    steps: Steps,
    tabs: Tabs,
    helping: Option<Helping>,
    engagement: watch::Sender<Engagement>,
    /// Queue of events that concern tabs.
    tab_events: mpsc::Receiver<TabEvent>,
    /// Authors whose shares of the disk the outputs of the worker pool use.
    quota_owners: QuotaOwners,
    /// Queue of events from the worker pool.
    reports: mpsc::Receiver<Vec<PoolEvent>>,
    /// True if the node is leaving the swarm.
    leaving: bool,
    /// True if the node leaves only when its work is done, however long that takes.
    is_patient: bool,
    /// True if the node is the worker on a host, which a login by ssh has started.
    is_hosted: bool,
}

/// Creates a timer that does not make up for missed ticks.
fn timer(period: Duration) -> Interval {
    let mut timer = interval(period);
    timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    timer
}

impl EventLoop {
    /// Creates an event loop, and the handle through which browsers work for it.
    pub fn new(parts: Parts<'_>) -> Result<(EventLoop, TabPort), StartError> {
        let Parts { config, alarm, net, search, keypair, author, blobs, sandbox, .. } = parts;
        let home = config.home.dir();
        let terms = &config.terms;
        let store = config.home.store();
        let me = net.node();
        let swarm = config.swarm.id();

        let incarnation = store.next_incarnation(since_1970())?;
        let closed = store.closed_jobs(since_1970().as_millis() as u64)?;

        let gauges = ProgressGauges::default();
        let quota_owners = QuotaOwners::default();
        let (reporter, reports, disk) =
            Reporter::new(Arc::clone(&blobs), quota_owners.clone(), gauges.clone());
        let input_watch = reporter.input_watch.clone();
        let native = sandbox.native();
        let reporter = Arc::new(reporter);
        let (port, tab_events, tab_status) = TabPort::new();
        let tabs = Tabs::new(port.events.clone(), tab_status, Arc::clone(&reporter));
        let pool = Arc::new(Workers::new(sandbox, move |reports| reporter.take(reports))?);
        let is_crowded = Arc::new(AtomicBool::new(false));
        let lent = if terms.cpus == 0 {
            watch::channel(Lent::default()).1
        } else {
            let governor = Governor::new(terms.clone(), essaim_base::machine::all_cpus());
            let guard = alarm.watch(NodeFailure::Governor);
            let workers = Arc::clone(&pool);
            let power = Power::new(super::on_battery);
            let crowded = Arc::clone(&is_crowded);
            let lent = watch_machine(governor, workers, parts.requests, power, guard, crowded);
            lent.map_err(|error| EngineError::Thread { message: error.to_string() })?
        };
        // An author's share of the disk is twice as large in a private swarm.
        let shares = if config.swarm.is_private() { 2 } else { 1 };
        let input_budgets = InputBudgets::new(blobs.cache().max_bytes().saturating_mul(shares));

        let work = WorkLog::open(home);
        let mut admission = terms.admission.clone();
        if terms.lends_to_others() {
            admission.never_authors.extend(work.people.blocked().map_err(StoreError::from)?);
        }

        let views = Views::new(home.to_owned());
        essaim_store::checkpoints::sweep_checkpoints(home);
        let shelf = Arc::new(Shelf::new(home.to_owned(), config.disk_bytes));
        answering::begin(
            &net,
            Arc::clone(&views),
            Arc::clone(&shelf),
            Arc::clone(&blobs),
            native.clone(),
            parts.commands,
        );
        let ctx = Context {
            tasks: BackgroundTasks::new(alarm.clone(), input_budgets),
            node: LocalNode {
                me,
                net,
                swarm,
                search,
                keypair,
                home: home.to_owned(),
                blobs,
                views,
                store: Arc::clone(store),
                ownership: Signed::sign(Ownership { swarm, node: me }, author),
                pool,
                input_watch,
                engine_tag: essaim_worker::tag(),
                alarm,
                cpus: terms.cpus,
                memory_bytes: terms.memory_bytes,
                lends: terms.lends_to_others(),
                admission,
                stopped: Default::default(),
                shelf,
                native,
                started: Instant::now(),
                incarnation,
                announcements: AtomicU64::new(incarnation),
            },
            jobs: JobTable::default(),
            peers: Peers::new(parts.own_nodes),
        };
        let event_loop = EventLoop {
            ctx,
            announcer: Announcer::default(),
            search: Search::default(),
            ends: Ends::new(closed),
            dormant: DormantJobs::default(),
            programs: Programs::default(),
            accounts: Accounts::new(AuthorId(author.public()), config.home.account()),
            work,
            cores: Cores::new(lent.clone(), parts.claims.clone()),
            standby: Standby::new(lent, parts.claims, is_crowded, disk.clone()),
            status: StatusBoard::new(parts.status, disk, gauges),
            diagnoses: Diagnoses::default(),
            logs: Logs::default(),
            steps: Steps::default(),
            tabs,
            helping: parts.volunteering.map(|terms| Helping::new(terms, quota_owners.clone())),
            engagement: parts.engagement,
            tab_events,
            quota_owners,
            reports,
            leaving: false,
            is_patient: false,
            is_hosted: false,
        };
        Ok((event_loop, port))
    }

    /// Runs the event loop until the node leaves the swarm or an essential task fails. The loop
    /// also ends when the node is dropped.
    pub async fn run(mut self, mut events: Events, mut commands: mpsc::Receiver<Command>) {
        let alarm = self.ctx.node.alarm.clone();
        let cpus = self.ctx.node.cpus;
        let _guard = alarm.watch(NodeFailure::EventLoop);
        // Each node passes announcements on, as no node is connected to all others.
        self.ctx.node.net.subscribe(Topic::Jobs).await;
        self.cores.advertise(&self.ctx, &self.status).await;
        on_heap(|| self.restore()).await;
        let mut announce = timer(TUNING.announce_every);
        let mut reported: Option<Instant> = None;
        let mut record = timer(TUNING.record_every);
        let mut find_workers = timer(TUNING.find_workers_every);
        // The first tick would come at once, but a new job decides itself if it needs a search.
        find_workers.reset();
        let mut leave_by = None;
        let mut has_interrupted = false;
        let mut reports = Vec::new();
        let mut tab_events = Vec::new();
        // True if nothing has happened since the latest report of the status.
        let mut is_current = false;
        loop {
            let deadline = self.ctx.jobs.next_deadline();
            let wake = deadline.map_or_else(
                || Instant::now() + Duration::from_secs(3_600),
                |at| self.ctx.node.started + at,
            );
            let pause = self.pause_before_report(is_current);
            let report_at = reported.zip(pause).map_or_else(Instant::now, |(at, pause)| at + pause);
            is_current = false;
            tokio::select! {
                event = events.recv() => match event {
                    Some(event) => self.on_event(event).await,
                    None => return alarm.raise(NodeFailure::Network),
                },
                // The queue of events may outlive the task that fills it.
                () = self.ctx.node.net.ended() => return alarm.raise(NodeFailure::Network),
                // The jobs must not wait for another vital task that has failed.
                _ = alarm.raised() => return,
                count = self.reports.recv_many(&mut reports, REPORTS) => {
                    if count == 0 {
                        return alarm.raise(NodeFailure::Reports);
                    }
                    reports.drain(..).flatten().for_each(|event| self.on_pool_event(event));
                }
                _ = self.tab_events.recv_many(&mut tab_events, REPORTS) => {
                    tab_events.drain(..).for_each(|event| self.tabs.on_event(&mut self.ctx, event));
                }
                event = self.ctx.tasks.next() => self.on_task_event(event).await,
                command = commands.recv() => match command {
                    Some(command) => on_heap(|| self.on_command(command)).await,
                    None => return,
                },
                changed = self.cores.changed(&self.ctx.node.pool), if cpus > 0 => match changed {
                    Ok(()) => self.on_lent().await,
                    Err(_) => return alarm.raise(NodeFailure::Governor),
                },
                _ = announce.tick() => self.on_announce_timer().await,
                _ = find_workers.tick() => {
                    self.search.find_workers(&self.ctx, &self.ends);
                    restoring::seek_former_members(&self.ctx);
                }
                () = sleep_until(report_at), if pause.is_some() => {
                    reported = Some(Instant::now());
                    self.on_report_timer().await;
                    is_current = true;
                }
                _ = record.tick() => {
                    self.accounts.record_all(&mut self.ctx).await;
                    self.accounts.read(&self.ctx).await;
                    self.work.save(&self.ctx).await;
                }
                () = sleep_until(wake) => {}
            }
            if self.ctx.jobs.len() > MAX_JOBS {
                on_heap(|| self.catch_up(&mut events, &mut commands)).await;
            }
            self.ctx.tick();
            self.carry_out_all().await;
            while self.steps.advance(&mut self.ctx) {
                self.carry_out_all().await;
            }
            if self.tabs.advance(&mut self.ctx, &mut self.programs, self.tab_events.is_empty()) {
                self.carry_out_all().await;
            }
            if let Some(helping) = &mut self.helping {
                helping.follow(&self.ctx, &mut self.programs, self.cores.lent().cores);
                helping.visit.iter_mut().for_each(|visit| visit.is_leaving = self.leaving);
            }
            if self.leaving {
                leave_by = leave_by.filter(|_| !(self.is_patient && self.has_work()));
                let by = *leave_by.get_or_insert_with(|| Instant::now() + TUNING.leave_within);
                let is_done =
                    self.ctx.jobs.is_empty() && self.visited().all(|(.., chunks)| chunks == 0);
                if !is_done && by > Instant::now() {
                    continue;
                }
                let jobs = self.ctx.jobs.ids().into_iter();
                if has_interrupted
                    || jobs.filter(|job| parting::interrupt(&mut self.ctx, *job)).count() == 0
                {
                    return on_heap(|| self.stop()).await;
                }
                has_interrupted = true;
                self.carry_out_all().await;
                leave_by = Some(Instant::now() + HAND_BACK);
            }
        }
    }

    /// True if a chunk runs, or if its author may still be fetching the output of a native one.
    fn has_work(&self) -> bool {
        let is_busy = |state: &JobState| {
            state.member.load().running > 0
                || state.manifest.description.is_native() && state.member.is_dispatched()
        };
        self.ctx.jobs.states().any(is_busy) || self.visited().any(|(.., chunks)| chunks > 0)
    }

    /// Returns the time from one report of the status to the next, or `None` if only an event can
    /// change the status. `is_current` is true if nothing has happened since the latest report.
    fn pause_before_report(&self, is_current: bool) -> Option<Duration> {
        let is_routine = |state: &JobState| {
            state.author.is_none() && state.member.is_dispatched() && state.member.own_threads() > 0
        };
        let jobs = &self.ctx.jobs;
        if jobs.len() == 1 && jobs.states().all(is_routine) && !self.logs.is_watched() {
            return Some(TUNING.calm_report_every);
        }
        (!is_current || !jobs.is_empty()).then_some(TUNING.report_every)
    }

    /// Returns the jobs that this node has from the gate of a link, as [`visit::Visit::jobs`] does.
    fn visited(&self) -> impl Iterator<Item = (&Manifest, JobId, u32, usize)> {
        self.helping.iter().flat_map(|helping| &helping.visit).flat_map(|visit| visit.jobs())
    }

    /// Publishes for whom this node works.
    fn publish_engagement(&self) {
        let mut now = Engagement {
            plea: self.helping.as_ref().map(|helping| helping.plea(&self.ctx, &self.work)),
            ..Engagement::default()
        };
        let others = self
            .ctx
            .jobs
            .states()
            .filter(|state| state.author.is_none())
            .map(|state| &*state.manifest);
        for job in others.chain(self.visited().map(|(manifest, ..)| manifest)) {
            now.jobs
                .entry(self.work.people.label(job.author))
                .or_default()
                .insert(status::printable(&job.description.name));
        }
        self.engagement.send_if_modified(|before| std::mem::replace(before, now) != *before);
    }

    /// Repeats what peers must know, and drops or records what is due.
    async fn on_announce_timer(&mut self) {
        if let Some(helping) = &mut self.helping {
            helping.search(&self.ctx, &mut self.programs).await;
        }
        self.announcer.announce_all(&mut self.ctx).await;
        self.announcer.listen_to_fellows(&self.ctx).await;
        fellows::introduce_newcomers(&mut self.ctx).await;
        self.ends.repeat(&self.ctx).await;
        self.tabs.close_latest();
        self.standby.send_all(&mut self.ctx);
        self.programs.forget_idle(&self.ctx, self.cores.lent().cores);
        self.end_overdue_jobs().await;
        self.ends.record(&self.ctx).await;
        saving::tend_checkpoints(&self.ctx);
        saving::record_all_keepers(&mut self.ctx).await;
    }

    /// Shares the cores anew, and publishes the status.
    async fn on_report_timer(&mut self) {
        // New jobs of this node's user reach the swarm while the node's connections come up.
        self.search.begin_planned(&self.ctx);
        self.announcer.release(&self.ctx).await;
        if self.ctx.peers.count() > 0 {
            self.announcer.repeat_unheard(&self.ctx).await;
        }
        fellows::welcome_newcomers(&mut self.ctx).await;
        files::fail_changed(&mut self.ctx);
        self.steps.tend(&mut self.ctx);
        for state in self.ctx.jobs.states() {
            state.author.iter().for_each(|author| author.collecting.follow(&state.member));
        }
        kept::limit(&mut self.ctx);
        self.logs.send_watched(&self.ctx);
        self.cores.share_threads(&mut self.ctx, &self.accounts);
        self.tabs.publish(&mut self.ctx);
        self.status.visited = self.status.of_visited(self.visited(), self.cores.lent().cores);
        self.status.refresh(&mut self.ctx, self.cores.lent());
        self.publish_engagement();
        self.cores.advertise(&self.ctx, &self.status).await;
        // The report has just found out which authors are present.
        saving::save_all(&mut self.ctx);
    }

    /// Handles a change in the number of cores that this node lends.
    async fn on_lent(&mut self) {
        self.cores.share_threads(&mut self.ctx, &self.accounts);
        self.standby.on_cores(&mut self.ctx);
        if self.ctx.node.lends {
            self.cores.advertise(&self.ctx, &self.status).await;
        }
    }

    /// Handles events and commands that are waiting already. With many jobs, timers are always due,
    /// and would otherwise take a turn after each event.
    async fn catch_up(&mut self, events: &mut Events, commands: &mut mpsc::Receiver<Command>) {
        for _ in 0..WAITING {
            on_heap(|| self.carry_out_all()).await;
            if let Some(event) = self.ctx.tasks.try_next() {
                on_heap(|| self.on_task_event(event)).await;
            } else if let Ok(command) = commands.try_recv() {
                on_heap(|| self.on_command(command)).await;
            } else if let Some(event) = events.try_recv() {
                on_heap(|| self.on_event(event)).await;
            } else {
                return;
            }
        }
    }

    /// Saves what the next run of this node needs.
    async fn stop(mut self) {
        explanations::of_traffic(self.ctx.node.net.counters());
        self.helping
            .iter_mut()
            .for_each(|helping| helping.leave(&self.ctx, &mut self.programs, Default::default()));
        self.tabs.publish(&mut self.ctx);
        for job in self.ctx.jobs.ids() {
            if let Some(mut state) = self.ctx.jobs.remove(&job) {
                self.close_steps(&state).await;
                saving::save_finally(&self.ctx, &mut state).await;
            }
        }
        self.ends.record(&self.ctx).await;
        self.work.save(&self.ctx).await;
    }

    /// Carries out all actions requested by the state machines of this node's jobs.
    async fn carry_out_all(&mut self) {
        let mut ended = Vec::new();
        for job in self.ctx.jobs.take_touched() {
            ended.extend(
                self.carry_out(job).instrument(spans::job(job)).await.map(|end| (job, end)),
            );
            self.ctx.resume(job);
        }
        for (job, (reason, statement)) in ended {
            self.end(job, Some(reason), statement).await;
        }
    }

    /// Carries out the actions of one job. Returns the job's end, if it has ended.
    async fn carry_out(&mut self, job: JobId) -> Option<(Reason, Option<Signed<Close>>)> {
        let next = |state: &mut JobState| {
            state.member.take_decisions().iter().for_each(explanations::of_decision);
            state.member.poll().inspect(explanations::of_output)
        };
        while let Some(output) = self.ctx.jobs.get_mut(&job).and_then(next) {
            match output {
                Output::Send { to, message } => {
                    let ordered = message.ordered().into_iter().flat_map(|chunks| chunks.iter());
                    self.steps.serve_inputs(&self.ctx, job, ordered);
                    stepping::send_entries(&self.ctx, job, to, &message);
                    self.ctx.send(job, to, message);
                }
                Output::Gossip(message) => {
                    let bytes = encode(&message);
                    self.ctx.count_sent(job, bytes.len());
                    self.ctx.node.publish(Topic::Job(job), message.kind(), bytes).await;
                }
                Output::Invite => {
                    self.announcer.announce(&self.ctx, job).await;
                    self.announcer.greet(&self.ctx).await;
                }
                Output::Ended { reason, word } => return Some((reason, word)),
                Output::Collect { chunk, worker, leaf, run }
                    if self.ctx.jobs.get(&job).is_some_and(JobState::is_open) =>
                {
                    self.steps.collect(&mut self.ctx, StepId { job, chunk }, worker, leaf, &run);
                }
                other => {
                    if let Output::Stop(chunks) = &other
                        && let Some(state) = self.ctx.jobs.get(&job)
                    {
                        let number = state.number;
                        self.tabs.on_stopped(&mut self.ctx, number, chunks);
                        self.logs.on_ended(
                            &self.ctx,
                            job,
                            chunks.iter().map(|chunk| (*chunk, false)),
                        );
                    }
                    if let Output::Run(chunks) = &other {
                        self.steps.serve_inputs(&self.ctx, job, chunks.iter().copied());
                    }
                    if let Output::Notice(notice) = &other {
                        self.steps.on_notice(&mut self.ctx, job, notice);
                    }
                    outputs::carry_out(&mut self.ctx, job, other);
                }
            }
        }
        None
    }
}

/// Makes a large future in a frame of its own. Without optimisation, each one would take its size of its caller's stack.
fn on_heap<F: Future>(make: impl FnOnce() -> F) -> std::pin::Pin<Box<F>> {
    Box::pin(make())
}
