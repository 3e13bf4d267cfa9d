//! Follows a run to its end, whichever door has started it: counts its progress, reports its
//! events, lets a thread read its outputs, and deletes its jobs.

mod ended;
mod notices;
mod outcome;
mod summary;
mod time_limit;

use std::time::{Duration, Instant};

use coordinator_free::io::Notice;
use coordinator_free::message::Reason;
use essaim_jobs::{FailureNote, JobId};
use essaim_node::{OutputsBound, Progress, Segment};
use essaim_service::report::{Error, Reporter};
use essaim_service::{Opened, Service, StorageExt};
use essaim_store::RunsExt;
use essaim_worker::StopFlag;
use serde_json::json;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;

use self::notices::NoticeLog;
use self::summary::Summary;
use super::combine::{CombineEvent, CombineJobs};
use super::divide::Divider;
use super::output::{OutputError, note_of};
use super::segments::{Event, Segments, StreamInput};
use super::view::JobView;

pub use self::ended::{Ended, EndedExt};
pub use self::time_limit::TimeLimit;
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
    pub stream: Option<StreamInput>,
    /// Jobs that combine outputs in the swarm; `None` if outputs are not combined.
    pub combine: Option<CombineJobs>,
    /// Divider that the reader uses for chunks that exceed a limit.
    pub divider: Divider,
    /// True if the job stays on the disk after its end.
    pub keeps: bool,
    /// True if the job is handed over to its peers as soon as one works on it.
    pub detaches: bool,
}

impl Followed {
    /// Describes a single job without a time limit, which is deleted after its end.
    pub fn new(job: Opened, reader: Option<Reader>, reporter: Reporter) -> Followed {
        Followed {
            job,
            reader,
            reporter,
            began: Instant::now(),
            folds: false,
            time_limit: None,
            stream: None,
            combine: None,
            divider: Divider::default(),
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
        let (job, again) = (followed.job.id, followed.job.again);
        notices::report_distrusted(&followed.reporter, &followed.job);
        let kept =
            followed.keeps.then(|| (Segment::of(&followed.job), followed.job.progress.clone()));
        let (orders, mut ordered) = mpsc::channel(ORDERS);
        let (chunks, sealed) =
            (followed.job.manifest.chunks, followed.job.progress.borrow().sealed);
        let view = watch::Sender::new(JobView { chunks, sealed, ..JobView::default() });
        let shown = view.clone();
        let task =
            tokio::spawn(async move { follow(followed, service, &mut ordered, shown).await });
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
    let Followed { job, reader, reporter, stream, combine, divider, detaches, .. } = followed;
    let (id, opened, me) = (job.id, Instant::now(), service.me());
    let earlier = if job.again { view.borrow().sealed } else { 0 };
    let (is_native, earlier_bound) = (job.manifest.is_native(), job.outputs.earlier_bound());
    let trusts_all = !job.manifest.options.are_results_checked();
    if let Some(node) = service.node().filter(|_| detaches) {
        node.will_detach(id).await;
    }
    let (segments, queue) = Segments::new(job, stream, combine, divider, me);
    let (stop, (done, reading)) = (StopFlag::default(), oneshot::channel());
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
        segments,
        notices: NoticeLog::new(told, me),
        stop,
        written: None,
        is_handed_over: false,
        time_limit: followed.time_limit,
        is_out_of_time: false,
        folds: followed.folds,
        has_combining_failed: false,
        peer_deadline: detaches.then(|| opened + PEER_TIMEOUT),
    };
    match thread {
        None => state.record_written(Ok(())).await,
        Some(Err(error)) => {
            state.record_written(Err(OutputError::Failed(Error::no_thread(error)))).await;
        }
        Some(Ok(_)) => {}
    }
    let result = state.run(orders, reading, &view).await;
    let State { mut segments, notices, stop, is_out_of_time, .. } = state;
    let (job_took, home) = (opened.elapsed(), service.home());
    stop.stop();
    segments.end_dividing();
    if let Err(Stop::NotFolded(_, note)) = &result {
        segments.latest_jobs().into_iter().for_each(|job| home.record_fold(job, Some(note)));
    }
    view.send_replace(segments.view(me));
    let (end, combined, bound) = (segments.total(), segments.combined(), segments.bound());
    let bottleneck = service.bottleneck(segments.latest()).await;
    let is_left = followed.keeps || matches!(result, Err(Stop::Left(_) | Stop::Now(_)));
    let remains = segments.forget(&home, is_left).err();
    let has_promised = is_out_of_time && followed.time_limit.is_some_and(|it| it.keeps_results);
    if has_promised && end.progress.sealed > 0 && matches!(home.job(id), Ok(None)) {
        reporter.warn(&time_limit::not_kept(), "not-kept");
    }
    let summary = notices.summary.without(segments.failures().chunks());
    Ended {
        detached: detaches.then(|| (id, outcome::key_file(&service, id))),
        is_cancelled: end.reason == Some(Reason::Cancelled) && !is_out_of_time,
        fatal: notices.fatal,
        end,
        result,
        summary: Summary {
            combined,
            earlier,
            trusts_all,
            is_native,
            bottleneck,
            bound,
            earlier_bound,
            ..summary
        },
        remains,
        view: view.borrow().clone(),
        times: (followed.began, job_took),
        me,
        reporter,
        segments,
    }
}

/// State of a follower that is waiting for its jobs to end.
struct State<'a> {
    service: &'a Service,
    segments: Segments,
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
            if let Some(written) = self.written.take_if(|_| self.segments.are_over()) {
                self.notices.report_hidden();
                return self.result(written);
            }
            tokio::select! {
                _ = tick.tick() => {
                    self.tick().await?;
                    if !view.is_closed() {
                        view.send_replace(self.segments.view(self.service.me()));
                    }
                }
                event = self.segments.next() => self.handle(event).await?,
                done = &mut reading, if self.written.is_none() => {
                    let hint = "please report it";
                    let lost = |_| Stop::Left(Error::new("the reader of the outputs stopped", hint));
                    self.record_written(done.map_err(lost)?).await;
                }
                Some(order) = orders.recv() => self.obey(order).await?,
            }
        }
    }

    /// Returns the result of a run whose jobs have ended.
    fn result(&mut self, written: Result<(), OutputError>) -> Result<(), Stop> {
        let failure = self.notices.failure.take();
        let done = outcome::check(&mut self.segments, written, failure, self.service);
        let limit = self.time_limit.filter(|_| self.is_out_of_time);
        let progress = self.segments.total().progress;
        let is_fold_cut = limit.is_some() && self.folds && progress.sealed == progress.chunks;
        done.map_err(|stop| match limit.map_or(stop, |limit| Stop::Over(limit.error(&progress))) {
            Stop::Over(error) if is_fold_cut || self.has_combining_failed => {
                let note = Box::new(note_of(&error));
                Stop::NotFolded(error, note)
            }
            stop => stop,
        })
    }

    async fn record_written(&mut self, written: Result<(), OutputError>) {
        match written {
            Ok(()) | Err(OutputError::JobEnded | OutputError::AllFailed) => {}
            Err(OutputError::Failed(_) | OutputError::NotFolded(_)) => {
                self.segments.cancel(self.service).await;
            }
            // The outputs can be written later.
            Err(_) => self.segments.leave(self.service, Duration::ZERO).await,
        }
        self.written = Some(written);
    }

    async fn tick(&mut self) -> Result<(), Stop> {
        let service = self.service;
        // Jobs that were left, for example after Ctrl-C, continue without a time limit.
        let is_over = self.time_limit.is_some_and(|limit| limit.is_over());
        if is_over && !self.is_out_of_time && !self.segments.are_left() {
            self.is_out_of_time = true;
            self.segments.jobs().for_each(|job| job.outputs.runs().set_stopped());
            // A running fold cannot be cancelled otherwise.
            self.stop.stop();
            self.segments.cancel(service).await;
        }
        if self.segments.is_cancelled() && self.segments.stop_combining(service).await {
            self.notices.failure.get_or_insert_with(|| outcome::ended_early(Reason::Cancelled));
        }
        self.segments.tick(&service.home());
        // A person knows from the message `leaving`.
        if !self.is_handed_over && self.segments.are_handed_over() {
            self.is_handed_over = true;
            let jobs: Vec<_> = self.segments.jobs().map(|job| job.id.to_string()).collect();
            self.notices.reporter.record("handed-over", json!({ "jobs": jobs }));
        }
        let Some(deadline) = self.peer_deadline.as_mut() else { return Ok(()) };
        if self.segments.have_peers(service.me()) {
            self.peer_deadline = None;
            self.segments.leave(service, Duration::ZERO).await;
        } else if *deadline < Instant::now() {
            let delays = self.segments.view(service.me()).delays;
            if delays.preparing() == 0 {
                return Err(Stop::Left(outcome::no_worker(self.segments.latest(), &delays)));
            }
            // A large program or data file takes its time.
            *deadline += PEER_TIMEOUT;
        }
        Ok(())
    }

    async fn obey(&mut self, order: Order) -> Result<(), Stop> {
        match order {
            Order::Cancel => self.segments.cancel(self.service).await,
            Order::Abandon => {
                self.stop.stop();
                self.written.get_or_insert(Err(OutputError::JobEnded));
                // The user who has left a job still wants it.
                if !self.segments.are_left() {
                    self.segments.cancel(self.service).await;
                }
            }
            Order::Abort => return Err(Stop::Now(outcome::cut_short(&self.segments))),
            Order::Leave(grace) => {
                if self.segments.is_partial() {
                    // A fold must not take the input read so far for complete.
                    self.stop.stop();
                }
                let (text, fields) = outcome::leaving(&self.segments, self.service);
                match text {
                    Some(text) => self.notices.reporter.report(text, "leaving", fields),
                    None => self.notices.reporter.record("leaving", fields),
                }
                self.segments.leave(self.service, grace).await;
            }
        }
        Ok(())
    }

    async fn handle(&mut self, event: Event) -> Result<(), Stop> {
        match event {
            Event::Notice(at, notice) => self.record(at, notice),
            Event::Ended(at, end) => {
                while let Some(notice) = self.segments.remaining_notice(at) {
                    self.record(at, notice);
                }
                let end = end.ok_or_else(|| Stop::Left(outcome::node_ended(&self.segments)))?;
                self.segments.record_end(self.service, at, end).await;
            }
            Event::Combine(CombineEvent::Ended(_, None)) => {
                return Err(Stop::Left(outcome::node_ended(&self.segments)));
            }
            Event::Combine(event) => {
                if let Some(error) = self.handle_combine(event).await {
                    self.has_combining_failed |= self.notices.failure.is_none();
                    self.notices.failure.get_or_insert(error);
                    self.segments.cancel(self.service).await;
                }
            }
            Event::Read(filled) => {
                // The bar shows new segments to a person.
                if let Some(fields) = self.segments.open(self.service, filled).await {
                    self.notices.reporter.record("submitted", fields);
                }
            }
        }
        Ok(())
    }

    /// Records a notice about a job. `at` is the index of the job.
    fn record(&mut self, at: usize, notice: Notice) {
        if let Notice::Outvoted { workers, .. } = &notice {
            workers.iter().for_each(|it| self.notices.doubt(*it, self.segments.done_by(it)));
        }
        if !matches!(&notice, Notice::GivenUp { note, .. } if self.segments.divides(at, note)) {
            self.notices.record(Some(self.segments.labels(at)), notice);
        }
    }

    /// Handles an event from the jobs that combine outputs. Returns an error if combining failed.
    async fn handle_combine(&mut self, event: CombineEvent) -> Option<Error> {
        let have_ended = self.segments.have_ended();
        let combine = self.segments.combine()?;
        let notices = &mut self.notices;
        let mut failure = None;
        let mut record = |notice| match notice {
            // While other jobs run, their notices report a lost peer.
            Notice::Lost { .. } if !have_ended => {}
            notice => {
                let failed = notices.record_combine(notice);
                failure = failure.take().or(failed);
            }
        };
        let done = match event {
            CombineEvent::Notice(notice) => {
                record(notice);
                Ok(())
            }
            CombineEvent::Requested(request) => combine.fulfil(self.service, request).await,
            CombineEvent::Ended(at, end) => {
                while let Some(notice) = combine.remaining_notice(at) {
                    record(notice);
                }
                combine.finish(&self.service.home(), at, &*end?)
            }
        };
        failure.or(done.err())
    }
}
