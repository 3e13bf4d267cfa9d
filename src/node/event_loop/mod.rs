//! Event loop of a node. Messages, reports of the worker pool, results of background tasks,
//! commands and timers arrive here and become inputs of the jobs' members; the members' outputs are
//! carried out.
//!
//! The loop never waits for a peer or the disk for long: such work runs in background tasks
//! ([`background`]). Its parts keep their state to themselves: the table of jobs ([`job_table`]),
//! the announcements ([`announcer`]), and the status ([`status`]).

mod absent_author;
mod account;
mod announcer;
mod background;
mod closing;
mod command;
mod diagnosis;
mod effects;
mod fellows;
mod idle_programs;
mod incoming;
mod job_table;
mod kept;
mod local;
mod opening;
mod recent_programs;
mod restoring;
mod room;
mod saving;
mod sharing;
mod snapshots;
mod status;

pub use command::Command;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use coordinator_free::io::Input;
use essaim_jobs::{AuthorId, JobId, Keypair, NodeId, Signed};
use essaim_worker::{EngineError, Sandbox, Workers};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval, sleep_until};

use super::authoring::own_nodes::OwnNodes;
use super::authoring::owners::Owners;
use super::failure::{Alarm, NodeFailure};
use super::lending::governor::{Governor, Lent, OwnerRequest, Terms, watch_machine};
use super::lending::power::Power;
use super::observing::bottleneck::Bottleneck;
use super::observing::status::Status;
use super::running::prefetch::InputBudgets;
use super::running::reports::{Payers, PoolEvent, ProgressGauges, Reporter};
use super::wire::{Ownership, VerifiedAnnouncement};
use crate::net::{self, Events, Topic};
use crate::store::{Account, Blobs, ClosedJob, Given, Store};
use announcer::Announcer;
use background::BackgroundTasks;
use closing::{Revoked, UnknownCloses};
use idle_programs::IdlePrograms;
use job_table::{JobTable, MAX_JOBS};
use local::LocalNode;
use recent_programs::RecentPrograms;
use restoring::DormantJobs;
use status::StatusBoard;

/// Interval between announcements of a node's unfinished jobs and large blobs.
const ANNOUNCE_EVERY: Duration = Duration::from_secs(2);
/// Interval between searches for workers on the DHT.
const FIND_WORKERS_EVERY: Duration = Duration::from_secs(15);
/// Interval between updates of the node's published status.
const REPORT_EVERY: Duration = Duration::from_millis(100);
/// Interval between writes of the workers' reputation and work to the disk. They are also written
/// at the end of each job.
const RECORD_EVERY: Duration = Duration::from_secs(30);
/// Time after which a leaving node stops, even if some of its chunks are still running.
const LEAVE_WITHIN: Duration = Duration::from_secs(10);
/// Maximum number of worker report batches per iteration of the event loop.
const REPORTS: usize = 256;

/// Maximum number of further events and commands that one iteration handles if they are waiting.
const WAITING: usize = 1_024;

/// Components needed to create an event loop.
pub struct Parts {
    pub alarm: Alarm,
    pub net: net::Handle,
    /// Identifier of the swarm.
    pub swarm: [u8; 32],
    /// Description of the ways in which the node finds peers.
    pub search: String,
    /// Number that increases with each restart of the node.
    pub incarnation: u64,
    /// Jobs that their authors have closed while the node ran earlier.
    pub closed: Vec<ClosedJob>,
    pub keypair: Keypair,
    /// Path of the node's home folder.
    pub home: PathBuf,
    pub blobs: Arc<Blobs>,
    pub sandbox: Sandbox,
    pub terms: Terms,
    pub requests: watch::Receiver<OwnerRequest>,
    pub status: watch::Sender<Status>,
    pub store: Arc<Store>,
    pub account: Account,
    pub ownership: Signed<Ownership>,
    pub own_nodes: OwnNodes,
}

/// Event loop of a node.
pub struct EventLoop {
    node: LocalNode,
    jobs: JobTable,
    dormant: DormantJobs,
    announcer: Announcer,
    status: StatusBoard,
    tasks: BackgroundTasks,
    idle_programs: IdlePrograms,
    recent_programs: RecentPrograms,
    /// Bottlenecks of the latest ended jobs of this node's user, the newest last.
    bottlenecks: VecDeque<(JobId, Bottleneck)>,
    /// Number of cores that the node currently lends. The reason is included if the node lends
    /// fewer cores than its owner allows.
    lent: watch::Receiver<Lent>,
    /// Number of idle cores in this node's advert.
    advertised: Option<u16>,
    /// True while other programs leave too few of the lent cores to this node.
    is_crowded: Arc<AtomicBool>,
    /// Authors whose shares of the disk the outputs of the worker pool use.
    payers: Payers,
    /// Queue of events from the worker pool.
    reports: mpsc::Receiver<Vec<PoolEvent>>,
    connected: HashSet<NodeId>,
    own_nodes: OwnNodes,
    owners: Owners,
    /// Work that other people's machines have done for this node's user.
    given: Given,
    /// Weights by which the authors of this node's jobs share the cores.
    weights: BTreeMap<AuthorId, u32>,
    /// IP address of each connected peer.
    addresses: HashMap<NodeId, IpAddr>,
    /// Latest search for a job by a prefix of its identifier. The channel receives announcements,
    /// and is closed when the search has ended.
    wanted: Option<(String, mpsc::Sender<VerifiedAnnouncement>)>,
    /// Time of the next search for workers for a new job, if one is planned.
    search_at: Option<Instant>,
    /// Ongoing cancellation of a job submitted by this node's user from another node.
    revoked: Option<Revoked>,
    unknown_closes: UnknownCloses,
    /// Closed jobs that a peer has announced as if they went on. This node publishes their ends
    /// again.
    contradicted: BTreeSet<JobId>,
    /// True if the node is leaving the swarm.
    leaving: bool,
}

/// Timers of the event loop.
struct Timers {
    announce: Interval,
    find_workers: Interval,
    report: Interval,
    record: Interval,
}

impl Timers {
    fn new() -> Timers {
        let timer = |period| {
            let mut timer = interval(period);
            timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
            timer
        };
        let mut find_workers = timer(FIND_WORKERS_EVERY);
        // The first tick would come at once, but a new job decides itself if it needs a search.
        find_workers.reset();
        Timers {
            announce: timer(ANNOUNCE_EVERY),
            find_workers,
            report: timer(REPORT_EVERY),
            record: timer(RECORD_EVERY),
        }
    }
}

impl EventLoop {
    pub fn new(parts: Parts) -> Result<EventLoop, EngineError> {
        let Parts {
            alarm,
            net,
            swarm,
            search,
            incarnation,
            closed,
            keypair,
            home,
            blobs,
            sandbox,
            terms,
            requests,
            status,
            store,
            account,
            ownership,
            own_nodes,
        } = parts;
        let (cpus, memory_bytes) = (terms.cpus, terms.memory_bytes);
        let lends = terms.lends_to_others();
        let admission = terms.admission.clone();
        let gauges = ProgressGauges::default();
        let payers = Payers::default();
        let (reporter, reports, disk) =
            Reporter::new(Arc::clone(&blobs), payers.clone(), gauges.clone());
        let pool = Arc::new(Workers::new(sandbox, move |reports| reporter.take(reports))?);
        let is_crowded = Arc::new(AtomicBool::new(false));
        let lent = if cpus == 0 {
            watch::channel(Lent::default()).1
        } else {
            let governor = Governor::new(terms, crate::machine::all_cpus());
            let guard = alarm.watch(NodeFailure::Governor);
            let (workers, power) = (Arc::clone(&pool), Power::new());
            let crowded = Arc::clone(&is_crowded);
            let lent = watch_machine(governor, workers, requests, power, guard, crowded);
            lent.map_err(|error| EngineError::Thread { message: error.to_string() })?
        };
        let input_budgets = InputBudgets::new(blobs.cache().max_bytes());
        Ok(EventLoop {
            tasks: BackgroundTasks::new(alarm.clone(), input_budgets),
            node: LocalNode {
                me: net.node(),
                net,
                swarm,
                search,
                keypair,
                home,
                blobs,
                store,
                account,
                ownership,
                pool,
                engine_tag: essaim_worker::tag(),
                alarm,
                cpus,
                memory_bytes,
                lends,
                admission,
                started: Instant::now(),
                incarnation,
                announcements: AtomicU64::new(incarnation),
            },
            jobs: JobTable::new(closed),
            dormant: DormantJobs::new(),
            announcer: Announcer::default(),
            status: StatusBoard::new(status, disk, gauges),
            idle_programs: IdlePrograms::default(),
            recent_programs: RecentPrograms::default(),
            bottlenecks: VecDeque::new(),
            lent,
            advertised: None,
            is_crowded,
            payers,
            reports,
            connected: HashSet::new(),
            own_nodes,
            owners: Owners::default(),
            given: Given::new(),
            weights: BTreeMap::new(),
            addresses: HashMap::new(),
            wanted: None,
            search_at: None,
            revoked: None,
            unknown_closes: UnknownCloses::default(),
            contradicted: BTreeSet::new(),
            leaving: false,
        })
    }

    /// Runs the event loop until the node leaves the swarm or an essential task fails. The loop
    /// also ends when the node is dropped.
    pub async fn run(mut self, mut events: Events, mut commands: mpsc::Receiver<Command>) {
        let alarm = self.node.alarm.clone();
        let _guard = alarm.watch(NodeFailure::EventLoop);
        // Each node passes announcements on, as no node is connected to all others.
        self.node.net.subscribe(Topic::Jobs).await;
        self.advertise().await;
        self.restore().await;
        let mut timers = Timers::new();
        let mut leave_by = None;
        let mut reports = Vec::new();
        // True if nothing has happened since the latest report of the status.
        let mut is_current = false;
        loop {
            let deadline = self.jobs.next_deadline();
            let wake = deadline.map_or_else(
                || Instant::now() + Duration::from_secs(3_600),
                |at| self.node.started + at,
            );
            // The status of a node without jobs changes only with an event.
            let needs_report = !self.jobs.is_empty() || !is_current;
            is_current = false;
            tokio::select! {
                event = events.recv() => match event {
                    Some(event) => self.on_event(event).await,
                    None => return alarm.raise(NodeFailure::Network),
                },
                // The queue of events may outlive the task that fills it.
                () = self.node.net.ended() => return alarm.raise(NodeFailure::Network),
                // The jobs must not wait for another vital task that has failed.
                _ = alarm.raised() => return,
                count = self.reports.recv_many(&mut reports, REPORTS) => {
                    if count == 0 {
                        return alarm.raise(NodeFailure::Reports);
                    }
                    reports.drain(..).flatten().for_each(|event| self.on_pool_event(event));
                }
                event = self.tasks.next() => self.on_task_event(event).await,
                command = commands.recv() => match command {
                    Some(command) => self.on_command(command).await,
                    None => return,
                },
                changed = self.lent.changed(), if self.node.cpus > 0 => match changed {
                    Ok(()) => self.on_lent().await,
                    Err(_) => return alarm.raise(NodeFailure::Governor),
                },
                _ = timers.announce.tick() => {
                    self.announcer.announce_all(&self.node, &mut self.jobs).await;
                    self.repeat_ends().await;
                    self.send_standby_notices();
                    self.forget_idle_programs();
                    self.end_overdue_jobs().await;
                    self.record_closed_jobs().await;
                    self.record_all_keepers().await;
                }
                _ = timers.find_workers.tick() => {
                    self.find_workers();
                    self.seek_former_members();
                }
                _ = timers.report.tick(), if needs_report => {
                    self.spread_jobs().await;
                    self.limit_kept();
                    self.share_threads();
                    self.report_status();
                    self.advertise().await;
                    // The report has just found out which authors are present.
                    self.save_all();
                    is_current = true;
                }
                _ = timers.record.tick() => {
                    self.record_reputation().await;
                    self.read_account().await;
                }
                () = sleep_until(wake) => {}
            }
            if self.jobs.len() > MAX_JOBS {
                self.catch_up(&mut events, &mut commands).await;
            }
            self.jobs.tick(self.node.now());
            self.carry_out_all().await;
            if self.leaving {
                let by = *leave_by.get_or_insert_with(|| Instant::now() + LEAVE_WITHIN);
                if self.jobs.is_empty() || by <= Instant::now() {
                    return self.stop().await;
                }
            }
        }
    }

    /// Handles events and commands that are waiting already. With many jobs, timers are always due,
    /// and would otherwise take a turn after each event.
    async fn catch_up(&mut self, events: &mut Events, commands: &mut mpsc::Receiver<Command>) {
        for _ in 0..WAITING {
            self.carry_out_all().await;
            if let Some(event) = self.tasks.try_next() {
                self.on_task_event(event).await;
            } else if let Ok(command) = commands.try_recv() {
                self.on_command(command).await;
            } else if let Some(event) = events.try_recv() {
                self.on_event(event).await;
            } else {
                return;
            }
        }
    }

    /// Saves what the next run of this node needs.
    async fn stop(mut self) {
        for job in self.jobs.ids() {
            if let Some(mut state) = self.jobs.remove(&job) {
                self.save_finally(&mut state).await;
            }
        }
        self.record_closed_jobs().await;
    }

    /// Passes an event to the state machine of one job.
    fn input(&mut self, job: JobId, input: Input) {
        self.jobs.input(self.node.now(), job, input);
    }

    /// Helps new jobs of this node's user to reach the swarm, while the node's connections come up.
    async fn spread_jobs(&mut self) {
        let is_due = self.search_at.take_if(|at| *at <= Instant::now()).is_some();
        if is_due && !self.jobs.own().is_empty() {
            let net = self.node.net.clone();
            self.tasks.spawn(async move {
                // Enough peers pass an announcement on to all others, which costs less.
                if net.has_few_peers().await {
                    net.find_spare().await;
                }
            });
        }
        self.announcer.release(&self.node, &self.jobs).await;
        if !self.connected.is_empty() {
            self.announcer.repeat_unheard(&self.node, &self.jobs).await;
        }
    }

    /// Searches the DHT for peers that lend cores. A query connects this node to them, and a peer
    /// that connects is greeted.
    fn find_workers(&self) {
        let is_searching = self.wanted.as_ref().is_some_and(|(_, found)| !found.is_closed());
        if !self.jobs.own().is_empty() || is_searching || self.revoked.is_some() {
            let net = self.node.net.clone();
            self.tasks.spawn(async move { drop(net.find_spare().await) });
        }
    }

    /// Updates the advert of a node that lends cores, if its number of idle cores has changed.
    async fn advertise(&mut self) {
        let idle = self.status.idle_of(self.lent.borrow().cores);
        if self.node.lends && self.advertised.replace(idle) != Some(idle) {
            self.node.net.advertise(self.node.advert(idle)).await;
        }
    }

    fn report_status(&mut self) {
        self.jobs
            .states_mut()
            .for_each(|state| status::refresh(state, &self.node, &self.connected));
        let lent = *self.lent.borrow();
        self.status.set_announced(self.node.net.is_announced());
        self.status.report(&self.jobs, self.node.cpus, lent, self.connected.len());
    }
}
