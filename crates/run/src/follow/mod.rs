//! Follows a run to its end, whichever door has started it: counts its progress, reports its
//! events, lets a thread read its outputs, and deletes its jobs.

mod course;
mod ended;
mod notices;
mod outcome;
mod saved;
mod sizing;
mod stream;
mod summary;
mod time_limit;

use std::time::{Duration, Instant};

use coordinator_free::io::Notice;
use coordinator_free::message::Reason;
use essaim_jobs::Diagnostic;
use essaim_jobs::{FailureKind, FailureNote, JobId};
use essaim_node::{Progress, Segment, earlier_bound};
use essaim_service::report::labels::peer_label;
use essaim_service::report::{Error, Reporter};
use essaim_service::{Opened, Service};
use essaim_worker::StopFlag;
use futures::FutureExt;
use serde_json::json;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinHandle, unconstrained};
use tracing::{Instrument, debug_span};

use self::course::{Course, Event};
use self::notices::NoticeLog;
use self::summary::Summary;
use super::combine;
use super::divide::Divider;
use super::failures::Failures;
use super::lanes::{Job, Jobs, LaneKind, News};
use super::output::{OutputError, note_of};
use super::view::JobView;

pub use self::ended::Ended;
pub use self::stream::Stream;
pub use self::time_limit::{Sequel, TimeLimit};
pub use super::output::Reader;

/// Interval between two looks at the progress of a run.
const TICK: Duration = Duration::from_millis(100);
/// Maximum time for which a job that is to be detached waits for a peer, unless one prepares.
const PEER_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of orders that wait for the follower.
const ORDERS: usize = 8;

/// Submitted job, with all that its follower needs.
pub struct Followed {
    /// The job. If the input is a stream, it is the first of several jobs.
    pub job: Opened,
    /// Jobs of the run. The first one is not among them yet.
    pub jobs: Jobs,
    /// Reader of the outputs; `None` if they only stay on the disk.
    pub reader: Option<Reader>,
    pub reporter: Reporter,
    /// Time from which the summary counts: the start of the command, or the end of a build.
    pub began: Instant,
    /// True if the reader folds the outputs into one result.
    pub folds: bool,
    /// Limit on the time of the run, if any.
    pub time_limit: Option<TimeLimit>,
    /// Rest of standard input that has not been read yet, if any.
    pub stream: Option<Stream>,
    /// True if the swarm may combine the outputs.
    pub combines: bool,
    /// Divider that the reader uses for chunks that exceed a limit.
    pub divider: Divider,
    /// List for the failed chunks.
    pub failures: Failures,
    /// True if the job stays on the disk after its end.
    pub keeps: bool,
    /// True if the job is handed over to its peers as soon as one works on it.
    pub detaches: bool,
}

impl Followed {
    /// Describes a single job without a time limit, which is deleted after its end.
    pub fn new(job: Opened, jobs: Jobs, reader: Option<Reader>, reporter: Reporter) -> Followed {
        Followed {
            job,
            jobs,
            reader,
            reporter,
            began: Instant::now(),
            folds: false,
            time_limit: None,
            stream: None,
            combines: false,
            divider: Divider::default(),
            failures: Failures::default(),
            keeps: false,
            detaches: false,
        }
    }
}

/// Order of a door to the follower. The method of [`Orders`] describes it.
#[derive(Clone, Copy, Debug)]
enum Order {
    Cancel,
    Abandon,
    Leave(Duration),
    Abort,
}

/// Channel for orders to the follower of a run. After the end of the run, they have no effect.
#[derive(Clone, Debug)]
pub struct Orders(mpsc::Sender<Order>);

impl Orders {
    /// Cancels the jobs on all machines.
    pub fn cancel(&self) {
        let _ = self.0.try_send(Order::Cancel);
    }

    /// Cancels the jobs, and does not wait for the reader of their outputs.
    pub fn abandon(&self) {
        let _ = self.0.try_send(Order::Abandon);
    }

    /// Leaves the jobs, as [`Service::leave`] does.
    pub fn leave(&self, grace: Duration) {
        let _ = self.0.try_send(Order::Leave(grace));
    }

    /// Ends the run at once. The jobs stay on the disk.
    pub fn abort(&self) {
        let _ = self.0.try_send(Order::Abort);
    }

    /// Waits until the run has ended.
    pub async fn closed(&self) {
        self.0.closed().await;
    }
}

/// Task that follows a run.
#[derive(Debug)]
pub struct Follower {
    /// First job of the run.
    pub job: JobId,
    /// True if that job was started before.
    pub again: bool,
    /// The job, if it stays on the disk after its end.
    pub kept: Option<(Segment, watch::Receiver<Progress>)>,
    pub orders: Orders,
    pub view: watch::Sender<JobView>,
    task: JoinHandle<Ended>,
}

impl Follower {
    /// Starts the task.
    pub fn spawn(followed: Followed, service: Service) -> Follower {
        let job = followed.job.id;
        let again = followed.job.again;
        notices::report_distrusted(&followed.reporter, &followed.job);
        let kept =
            followed.keeps.then(|| (Segment::of(&followed.job), followed.job.progress.clone()));
        let (orders, mut ordered) = mpsc::channel(ORDERS);
        let chunks = followed.job.manifest.chunks;
        let sealed = followed.job.progress.borrow().sealed;
        let view = watch::Sender::new(JobView { chunks, sealed, ..JobView::default() });
        let shown = view.clone();
        let follow = async move { follow(followed, service, &mut ordered, shown).await };
        let task =
            tokio::spawn(follow.instrument(debug_span!(parent: None, "run", id = %job.short())));
        Follower { job, again, kept, orders: Orders(orders), view, task }
    }

    /// Waits for the end of the run.
    pub async fn ended(&mut self) -> Ended {
        (&mut self.task).await.unwrap_or_else(|error| {
            // The task has panicked, or its runtime is ending.
            std::panic::resume_unwind(error.try_into_panic().unwrap_or_else(|end| Box::new(end)))
        })
    }
}

/// Reason why a run stops before its output is complete.
enum Stop {
    /// The job has ended, or the reader of the job's output has closed the pipe.
    Over(Error),
    /// The outputs could not be folded into one result, so the job has failed.
    NotFolded(Error, Box<FailureNote>),
    /// The job continues without this follower.
    Left(Error),
    /// The user does not want to wait until the job is handed over to its peers.
    Now(Error),
}

/// Waits until the jobs of a run have ended and their outputs are read. Finished jobs are deleted;
/// those that are left stay on the disk.
async fn follow(
    followed: Followed,
    service: Service,
    orders: &mut mpsc::Receiver<Order>,
    view: watch::Sender<JobView>,
) -> Ended {
    let Followed { job, reader, reporter, jobs, stream, divider, detaches, .. } = followed;
    let id = job.id;
    let opened = Instant::now();
    let me = service.me();
    let earlier = if job.again { view.borrow().sealed } else { 0 };
    let earlier_bound = earlier_bound(&job.outputs);
    let trusts_all = !job.manifest.description.options.are_results_checked();
    if let Some(node) = service.node()
        && detaches
    {
        node.will_detach(id).await;
    }
    let (course, queue) = Course::new(jobs, job, stream);
    let stop = StopFlag::default();
    let (done, reading) = oneshot::channel();
    let stopped = stop.clone();
    let thread = reader.map(|reader| {
        // The follower may have stopped.
        let read = move || drop(done.send(reader(queue, &stopped)));
        std::thread::Builder::new().name("results".into()).spawn(read)
    });
    // An attached process will get the notices of a detached job from the peers.
    let told = if detaches { Reporter::default() } else { reporter.clone() };
    let mut state = State {
        service: &service,
        course,
        divider,
        dividing: 0,
        has_failed_elsewhere: false,
        failures: followed.failures,
        combines: followed.combines,
        notices: NoticeLog::new(told, me),
        stop,
        written: None,
        is_handed_over: false,
        time_limit: followed.time_limit,
        is_out_of_time: false,
        folds: followed.folds,
        has_combining_failed: false,
        peer_deadline: detaches.then(|| opened + PEER_TIMEOUT),
        sleepers: Default::default(),
    };
    match thread {
        None => state.record_written(Ok(())),
        Some(Err(error)) => state.record_written(Err(OutputError::Failed(Error::no_thread(error)))),
        Some(Ok(_)) => {}
    }
    let result = state.run(orders, reading, &view).await;
    let State { course, divider, mut failures, notices, stop, is_out_of_time, .. } = state;
    let job_took = opened.elapsed();
    let home = service.home();
    stop.stop();
    let divided = divider.take_divided();
    let mut end = course.total();
    let latest = course.latest;
    failures.extend(divided.failures);
    for worker in &divided.workers {
        end.progress.given_up = end.progress.given_up.saturating_sub(1);
        *end.progress.by.entry(*worker).or_default() += 1;
    }
    if let Err(Stop::NotFolded(_, note)) = &result {
        let others = course.opened().map(|job| job.id).filter(|job| *job != latest);
        others.chain([latest]).for_each(|job| home.record_fold(job, Some(note)));
    }
    let mut last = course.view(me);
    last.failed = last.failed.saturating_sub(divided.workers.len() as u32);
    view.send_replace(last.clone());
    let combined = last.combined.unwrap_or_default().0;
    let bound = last.bound;
    let bottleneck = service.bottleneck(latest).await;
    let is_handed = detaches && course.has_ended();
    let is_left = followed.keeps || matches!(result, Err(Stop::Left(_) | Stop::Now(_)));
    let (kept, remains) = course.end(&home, is_left);
    let has_promised =
        is_out_of_time && followed.time_limit.is_some_and(|limit| limit.sequel == Sequel::Cache);
    if has_promised && end.progress.sealed > 0 && matches!(home.job(id), Ok(None)) {
        reporter.warn(&time_limit::not_kept(), "not-kept");
    }
    let summary = notices.summary.without(failures.chunks());
    Ended {
        detached: is_handed.then(|| (id, outcome::key_file(&service, id))),
        is_cancelled: end.reason == Some(Reason::Cancelled) && !is_out_of_time,
        end,
        result,
        summary: Summary {
            combined,
            earlier,
            trusts_all,
            bottleneck,
            bound,
            earlier_bound,
            saved: saved::Saved::of(home.dir(), id),
            ..summary
        },
        remains,
        view: last,
        began: followed.began,
        job_took,
        me,
        reporter,
        failures,
        _kept: kept,
    }
}

/// State of a follower that is waiting for its jobs to end.
struct State<'a> {
    service: &'a Service,
    course: Course,
    divider: Divider,
    /// Number of chunks that the jobs count as failed, but that are run in parts.
    dividing: u32,
    /// True once a chunk has failed on another machine.
    has_failed_elsewhere: bool,
    /// Failed chunks of the finished jobs.
    failures: Failures,
    combines: bool,
    notices: NoticeLog,
    /// Flag for stopping the program that folds the outputs.
    stop: StopFlag,
    /// Result of the reader of the outputs, once it has ended or does not matter.
    written: Option<Result<(), OutputError>>,
    /// True if it was reported that peers have taken over the jobs.
    is_handed_over: bool,
    time_limit: Option<TimeLimit>,
    /// True if the run was stopped because its time is over.
    is_out_of_time: bool,
    /// True if the outputs are folded into one result.
    folds: bool,
    /// True if the failure that ends the run is one of the jobs that combine outputs.
    has_combining_failed: bool,
    /// Time until which a job that is to be detached waits for a peer.
    peer_deadline: Option<Instant>,
    /// Messages about sleeping chunks that the user has got.
    sleepers: std::collections::HashSet<String>,
}

impl State<'_> {
    /// Handles events until all jobs have ended and the output is written.
    async fn run(
        &mut self,
        orders: &mut mpsc::Receiver<Order>,
        mut reading: oneshot::Receiver<Result<(), OutputError>>,
        view: &watch::Sender<JobView>,
    ) -> Result<(), Stop> {
        let mut tick = tokio::time::interval(TICK);
        loop {
            self.course.act().await;
            let is_over = self.course.has_ended() && self.course.lanes().is_idle();
            if let Some(written) = self.written.take_if(|_| is_over) {
                self.notices.report_hidden();
                return self.result(written);
            }
            tokio::select! {
                _ = tick.tick() => {
                    self.tick()?;
                    if !view.is_closed() {
                        let now = self.course.view(self.service.me());
                        view.send_replace(JobView { failed: now.failed.saturating_sub(self.dividing), ..now });
                    }
                }
                event = self.course.next() => match event {
                    Event::Job(news) => self.handle(news)?,
                    Event::Read(filled) => {
                        // The bar shows new segments to a person.
                        if let Some(fields) = self.course.open(self.service, filled).await {
                            self.notices.reporter.record("submitted", fields);
                        }
                    }
                },
                done = &mut reading, if self.written.is_none() => {
                    let hint = "please report it";
                    let lost = |_| Stop::Left(Error::new("the reader of the outputs stopped", hint));
                    // A source has told why the reader has failed.
                    while let Some(news) = unconstrained(self.course.jobs.next()).now_or_never() {
                        self.handle(news)?;
                    }
                    self.record_written(done.map_err(lost)?);
                }
                Some(order) = orders.recv() => self.obey(order)?,
            }
        }
    }

    /// Returns the result of a run whose jobs have ended.
    fn result(&mut self, written: Result<(), OutputError>) -> Result<(), Stop> {
        let failure = self.notices.failure.take();
        let done = outcome::check(&mut self.course, written, failure, self.service);
        let limit = if self.is_out_of_time { self.time_limit } else { None };
        let progress = self.course.total().progress;
        let is_fold_cut = limit.is_some() && self.folds && progress.sealed == progress.chunks;
        let at_limit = |limit: TimeLimit| match limit.sequel {
            Sequel::Resume => Stop::Left(limit.error(&progress)),
            Sequel::None | Sequel::Cache => Stop::Over(limit.error(&progress)),
        };
        done.map_err(|stop| match limit.map_or(stop, at_limit) {
            Stop::Over(error) if is_fold_cut || self.has_combining_failed => {
                let note = Box::new(note_of(&error));
                Stop::NotFolded(error, note)
            }
            stop => stop,
        })
    }

    fn record_written(&mut self, written: Result<(), OutputError>) {
        match written {
            Ok(()) | Err(OutputError::JobEnded | OutputError::AllFailed) => {}
            Err(OutputError::Failed(_) | OutputError::NotFolded(_)) => {
                self.course.jobs.lanes.cancel();
            }
            // The outputs can be written later.
            Err(_) => self.course.jobs.lanes.leave(Duration::ZERO),
        }
        self.written = Some(written);
    }

    fn tick(&mut self) -> Result<(), Stop> {
        let service = self.service;
        // Jobs that were left, for example after Ctrl-C, continue without a time limit.
        if let Some(limit) = self.time_limit.filter(TimeLimit::is_over)
            && !self.is_out_of_time
            && !self.course.lanes().is_left()
        {
            self.is_out_of_time = true;
            // A running fold cannot be cancelled otherwise.
            self.stop.stop();
            if limit.sequel == Sequel::Resume {
                self.course.jobs.lanes.leave(Duration::ZERO);
            } else {
                self.course.opened().for_each(|job| job.outputs.runs().set_stopped());
                self.course.jobs.lanes.cancel();
            }
        }
        if self.course.opened().any(Opened::is_cancelled) {
            self.course.jobs.lanes.cancel_transient();
            if self.combines {
                self.notices.failure.get_or_insert_with(|| outcome::ended_early(Reason::Cancelled));
            }
        }
        self.course.tick(&service.home());
        for (node, text) in self.course.sleepers() {
            if self.sleepers.insert(text.message.clone()) {
                let place = if node == service.me() {
                    "this machine".to_owned()
                } else {
                    peer_label(&node)
                };
                let message = format!("on {place}, {}", text.message);
                self.notices.reporter.warn(&Diagnostic::new(message, text.hint), "asleep");
            }
        }
        // A person knows from the message `leaving`.
        let is_handed = |job: &Opened| job.progress.borrow().is_handed_over;
        if !self.is_handed_over && self.course.running().map(is_handed).min() == Some(true) {
            self.is_handed_over = true;
            let jobs: Vec<_> = self.course.opened().map(|job| job.id.to_string()).collect();
            self.notices.reporter.record("handed-over", json!({ "jobs": jobs }));
        }
        let Some(deadline) = self.peer_deadline.as_mut() else { return Ok(()) };
        let delays = self.course.view(service.me()).delays;
        // A large program or data file takes its time.
        if delays.preparing() > 0 {
            *deadline = Instant::now() + PEER_TIMEOUT;
        }
        let is_late = *deadline < Instant::now();
        let has_answered =
            |host: &essaim_jobs::NodeId| self.course.has_member(host) || delays.refuses(host);
        let have_all_answered = service.lasting_workers().iter().all(has_answered);
        if self.course.has_peers(service.me()) && (have_all_answered || is_late) {
            self.peer_deadline = None;
            self.course.jobs.lanes.leave(Duration::ZERO);
        } else if is_late {
            return Err(Stop::Left(outcome::no_worker(self.course.latest, &delays)));
        }
        Ok(())
    }

    fn obey(&mut self, order: Order) -> Result<(), Stop> {
        match order {
            Order::Cancel => self.course.jobs.lanes.cancel(),
            Order::Abandon => {
                self.stop.stop();
                self.written.get_or_insert(Err(OutputError::JobEnded));
                // The user who has left a job still wants it.
                if !self.course.lanes().is_left() {
                    self.course.jobs.lanes.cancel();
                }
            }
            Order::Abort => return Err(Stop::Now(outcome::cut_short(&self.course))),
            Order::Leave(grace) => {
                if self.course.is_partial() {
                    // A fold must not take the input read so far for complete.
                    self.stop.stop();
                }
                let (text, fields) = outcome::leaving(&self.course, self.service);
                match text {
                    Some(text) => self.notices.reporter.report(text, "leaving", fields),
                    None => self.notices.reporter.record("leaving", fields),
                }
                self.course.jobs.lanes.leave(grace);
            }
        }
        Ok(())
    }

    fn handle(&mut self, news: News) -> Result<(), Stop> {
        let me = self.service.me();
        let has_ended = self.course.has_ended();
        let failure = match news {
            News::NodeEnded => return Err(Stop::Left(outcome::node_ended(&self.course))),
            News::Notice(id, notice) => self.course.jobs.lanes.entry(id).and_then(|entry| {
                let Job { opened, labels, .. } = &mut entry.job;
                let divides = |note: &FailureNote| {
                    note.kind == FailureKind::Limit && self.divider.divides(&Segment::of(opened))
                };
                if let Notice::Failed { worker, .. } | Notice::GivenUp { worker, .. } = &notice
                    && *worker != me
                    && !std::mem::replace(&mut self.has_failed_elsewhere, true)
                {
                    crate::command::secrets::report_of_job(
                        opened,
                        self.service,
                        &self.notices.reporter,
                    );
                }
                match (entry.kind, notice) {
                    (LaneKind::Input, Notice::GivenUp { note, .. }) if divides(&note) => {
                        self.dividing += 1;
                    }
                    (LaneKind::Input, notice) => self.notices.record(Some(labels), notice),
                    // While other jobs run, their notices report a lost peer.
                    (_, Notice::Lost { .. }) if !has_ended => {}
                    (LaneKind::Combine, notice) => return self.notices.record_combine(notice),
                    _ => {}
                }
                None
            }),
            News::Ended(id) => self.course.jobs.lanes.entry(id).and_then(|entry| {
                if entry.kind == LaneKind::Input {
                    let segment = Segment::of(&entry.job.opened);
                    self.failures.add(&segment, me, self.divider.divides(&segment));
                }
                match &entry.end {
                    Some(end) if entry.kind == LaneKind::Combine => combine::failure(end),
                    _ => None,
                }
            }),
            News::Failed(LaneKind::Combine, error) => Some(combine::failed(&error)),
            News::Failed(_, error) => {
                self.course.on_remaining(error);
                None
            }
            News::Nothing => None,
        };
        // A run that has stopped has another reason.
        if let Some(error) = failure
            && !self.course.lanes().is_stopped()
        {
            self.has_combining_failed |= self.notices.failure.is_none();
            self.notices.failure.get_or_insert(error);
            self.course.jobs.lanes.cancel();
        }
        Ok(())
    }
}
