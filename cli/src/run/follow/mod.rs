//! Follows a run to its end: shows the progress, writes the outputs, and prints a summary.

mod control;
mod detach;
mod notices;
mod outcome;
mod summary;
mod time_limit;

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use coordinator_free::io::Notice;
use coordinator_free::message::Reason;
use essaim_jobs::{Diagnostic, FailureNote};
use essaim_worker::{Program, StopFlag};
use serde_json::json;
use tokio::sync::oneshot;

use self::notices::NoticeLog;
use self::summary::Summary;
use super::combine::{CombineEvent, CombineJobs, CombineSetup};
use super::output::{Destination, Folding, OutputError, note_of, write_outputs};
use super::progress::ProgressView;
use super::segments::{Event, Segments, StreamInput};
use crate::console::Console;
use crate::fail::Fail;
use crate::interrupts::{Interrupt, Interrupts};
use essaim::control::{Call, Request, Requests};
use essaim::node::{Fold, Job, Node, record_fold};

pub use self::control::respond;
pub use self::detach::detach;
pub use self::time_limit::TimeLimit;

/// Interval between two updates of the progress display.
const TICK: Duration = Duration::from_millis(100);
/// Time after a handover to peers in which a second Ctrl-C still cancels the jobs.
const CANCEL_WITHIN: Duration = Duration::from_secs(3);

/// Function that compiles the program for folding the outputs into one result. Blocks. The swarm is
/// at work meanwhile.
pub type CompileFold = Box<dyn FnOnce() -> Result<Program, Fail> + Send>;

/// Submitted job, with the settings for showing its progress and writing its outputs.
pub struct Followed {
    /// Submitted job whose progress is shown until it ends. If the input is a stream, it is the
    /// first of several jobs.
    pub job: Job,
    /// Destination of the job's outputs.
    pub to: Destination,
    /// Function that compiles the program; `None` if the outputs are not folded into one result.
    pub fold: Option<CompileFold>,
    /// True if this machine works on the job.
    pub lends: bool,
    /// Time from which the summary counts: the start of the command, or the end of a build.
    pub began: Instant,
    /// Limit on the time of the run, if any.
    pub time_limit: Option<TimeLimit>,
    /// Rest of standard input that has not been read yet, if any.
    pub stream: Option<StreamInput>,
    /// Settings for combining outputs in the swarm; `None` if outputs are not combined.
    pub combine: Option<CombineSetup>,
}

/// Reason why a run stops before its output is complete.
enum Stop {
    /// The job has ended, or the reader of the job's output has closed the pipe.
    Over(Fail),
    /// The outputs could not be folded into one result, so the job has failed.
    NotFolded(Fail, Box<FailureNote>),
    /// The job continues without this node.
    Left(Fail),
    /// The user does not want to wait until the job is handed over to its peers.
    Now(Fail),
}

impl Stop {
    fn into_fail(self) -> Fail {
        let (Stop::Over(fail) | Stop::NotFolded(fail, _) | Stop::Left(fail) | Stop::Now(fail)) =
            self;
        fail
    }
}

/// Waits for a submitted job to finish, and writes its outputs as they arrive. Also shows the
/// progress, and prints a summary. A finished job is forgotten; a job that this node leaves stays
/// on the disk. The node has stopped when the function returns.
///
/// # Errors
/// Returns an error if the job is incomplete, or if its output could not be written.
pub async fn follow_to_end(
    console: Console,
    node: Node,
    mut requests: Requests,
    followed: Followed,
) -> Result<(), Fail> {
    let Followed { job, to, fold, lends, began, time_limit, stream, combine } = followed;
    let (opened, mut interrupts) = (Instant::now(), Interrupts::listen());
    let chunks = stream.is_none().then_some(job.manifest.chunks);
    let (combine, combiner) =
        combine.map(|setup| CombineJobs::new(setup, chunks, node.home().dir())).unzip();
    let spec = job.spec();
    let trusts_all = !job.manifest.options.are_results_checked();
    let copies = job.manifest.options.copies;
    let stop = StopFlag::default();
    let (written, writing) = oneshot::channel();
    let me = node.net().node();
    let (mut segments, queue) = Segments::new(job, stream, combine, me);
    let view = ProgressView::new(console, lends, copies);
    let (writer_stop, folds) = (stop.clone(), fold.is_some());
    std::thread::spawn(move || {
        let program = fold.map(|compile| compile()).transpose();
        let program = program.map_err(|fail| OutputError::NotFolded(note_of(&fail)));
        let done = program.and_then(|program| {
            let fold = program.map(|program| Folding { fold: Fold { program, spec }, combiner });
            write_outputs(queue, to, fold, &writer_stop)
        });
        // The follower may have stopped.
        let _ = written.send(done);
    });
    let follower = Follower {
        node: &node,
        segments: &mut segments,
        notices: NoticeLog::new(view, me),
        stop: &stop,
        is_interrupted: false,
        is_handed_over: false,
        time_limit,
        is_out_of_time: false,
        folds,
        has_combining_failed: false,
    };
    let outcome = follower.run(&mut requests, &mut interrupts, writing).await;
    let job_took = opened.elapsed();
    stop.stop();
    requests.close().await;
    if let Err(Stop::NotFolded(_, note)) = &outcome {
        let record = |job| record_fold(node.home(), job, Some(&**note));
        tokio::task::block_in_place(|| segments.latest_jobs().into_iter().for_each(record));
    }
    let (total, combined) = (segments.total(), segments.combined());
    let bottleneck = node.bottleneck(segments.latest()).await;
    let forgotten = segments.forget(&node, matches!(outcome, Err(Stop::Left(_) | Stop::Now(_))));
    match outcome {
        // A dropped node stops at once.
        Err(Stop::Now(_)) => drop(node),
        _ => interrupts.shut_down(node).await,
    }
    let failures = segments.failures().error(outcome.is_ok());
    if let (Err(Stop::Over(_) | Stop::NotFolded(..)), Some(failures)) = (&outcome, &failures) {
        let fields = json!({ "message": failures.to_string() });
        console.report(format!("essaim: {failures}"), "failures", fields);
    }
    let summary = outcome.map_err(Stop::into_fail)?;
    if let Err(error) = forgotten {
        let message = format!("the job is done, but remains on this machine: {error}");
        let remove = "`essaim jobs` lists the job, and `essaim cancel JOB` removes it";
        let hint = format!("{}; {remove}", error.hint());
        console.warn(&Diagnostic::new(message, hint), "remains");
    }
    let summary = Summary {
        combined,
        trusts_all,
        bottleneck,
        ..summary.without(segments.failures().chunks())
    };
    let took = began.elapsed();
    let fields = summary.fields(&total, me, took, job_took);
    console.report(summary.text(&total, me, took), "done", fields);
    failures.map_or(Ok(()), Err)
}

/// State of a command that is waiting for its job to end.
struct Follower<'a> {
    node: &'a Node,
    segments: &'a mut Segments,
    notices: NoticeLog,
    /// Flag for stopping the program that folds the outputs.
    stop: &'a StopFlag,
    /// True if a signal has already asked the command to end.
    is_interrupted: bool,
    /// True if it was reported that peers have taken over the jobs.
    is_handed_over: bool,
    time_limit: Option<TimeLimit>,
    /// True if the run was stopped because its time is over.
    is_out_of_time: bool,
    /// True if the outputs are folded into one result.
    folds: bool,
    /// True if the failure that ends the run is one of the jobs that combine outputs.
    has_combining_failed: bool,
}

impl Follower<'_> {
    /// Handles events until all jobs have ended and the output is written. Returns the summary.
    async fn run(
        mut self,
        requests: &mut Requests,
        interrupts: &mut Interrupts,
        mut writing: oneshot::Receiver<Result<(), OutputError>>,
    ) -> Result<Summary, Stop> {
        let me = self.node.net().node();
        let mut written: Option<Result<(), OutputError>> = None;
        let mut tick = tokio::time::interval(TICK);
        loop {
            if let Some(written) = written.take_if(|_| self.segments.are_over()) {
                self.notices.view.finish();
                self.notices.report_hidden();
                let NoticeLog { summary, failure, .. } = self.notices;
                let home = self.node.home();
                let done = outcome::check(self.segments, written, failure, home).map(|()| summary);
                let limit = self.time_limit.filter(|_| self.is_out_of_time);
                let progress = self.segments.total().progress;
                let is_fold_cut =
                    limit.is_some() && self.folds && progress.sealed == progress.chunks;
                return done.map_err(|stop| {
                    match limit.map_or(stop, |limit| Stop::Over(limit.error(&progress))) {
                        Stop::Over(fail) if is_fold_cut || self.has_combining_failed => {
                            let note = Box::new(note_of(&fail));
                            Stop::NotFolded(fail, note)
                        }
                        stop => stop,
                    }
                });
            }
            tokio::select! {
                _ = tick.tick() => {
                    self.enforce_time_limit().await;
                    self.segments.tick(self.node);
                    self.notices.view.update(&self.segments.state(me));
                    self.report_handover();
                }
                event = self.segments.next() => self.handle(event).await?,
                Some(call) = requests.next() => self.respond(call).await,
                done = &mut writing, if written.is_none() => {
                    let done = done.map_err(|_| node_stopped())?;
                    match done {
                        Ok(()) | Err(OutputError::JobEnded | OutputError::AllFailed) => {}
                        Err(OutputError::Failed(_) | OutputError::NotFolded(_)) => self.segments.cancel(self.node).await,
                        // The outputs can be written later.
                        Err(_) => self.segments.leave(self.node, Duration::ZERO).await,
                    }
                    written = Some(done);
                }
                interrupt = interrupts.next() => self.interrupt(interrupt).await?,
            }
        }
    }

    /// Cancels the run if its time is over. If the jobs were left to their peers, for example after
    /// Ctrl-C, they continue without a time limit.
    async fn enforce_time_limit(&mut self) {
        let is_over = self.time_limit.is_some_and(|limit| limit.is_over());
        if is_over && !self.is_out_of_time && !self.segments.are_left() {
            self.is_out_of_time = true;
            // A running fold cannot be cancelled otherwise.
            self.stop.stop();
            self.segments.cancel(self.node).await;
        }
    }

    async fn handle(&mut self, event: Event) -> Result<(), Stop> {
        match event {
            Event::Notice(at, notice) => {
                self.notices.record(Some(self.segments.labels(at)), notice);
            }
            Event::Ended(at, end) => {
                while let Some(notice) = self.segments.remaining_notice(at) {
                    self.notices.record(Some(self.segments.labels(at)), notice);
                }
                let end = end.ok_or_else(node_stopped)?;
                self.segments.record_end(self.node, at, end).await;
            }
            Event::Combine(event) => {
                if let Some(fail) = self.handle_combine(event).await {
                    self.has_combining_failed |= self.notices.failure.is_none();
                    self.notices.failure.get_or_insert(fail);
                    self.segments.cancel(self.node).await;
                }
            }
            Event::Read(filled) => {
                // The bar shows new segments to a person.
                if let Some(fields) = self.segments.open(self.node, filled).await {
                    self.notices.view.report_json("submitted", || fields);
                }
            }
        }
        Ok(())
    }

    /// Handles an event from the jobs that combine outputs. Returns an error if combining failed.
    async fn handle_combine(&mut self, event: CombineEvent) -> Option<Fail> {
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
            CombineEvent::Requested(request) => combine.fulfil(self.node, request).await,
            CombineEvent::Ended(at, end) => {
                while let Some(notice) = combine.remaining_notice(at) {
                    record(notice);
                }
                combine.finish(self.node, at, end.as_deref())
            }
        };
        failure.or(done.err())
    }

    /// Responds to a request sent by another command through the control socket.
    async fn respond(&mut self, call: Call) {
        let Call { request, reply } = call;
        let cancels = matches!(
            request,
            Request::Cancel { job: id } if self.segments.jobs().any(|job| job.id == id)
        );
        if cancels && self.segments.stop_combining(self.node).await {
            self.notices.failure.get_or_insert_with(|| outcome::ended_early(Reason::Cancelled));
        }
        let jobs: Vec<_> = self.segments.jobs().collect();
        // The client may have gone.
        let _ = reply.send(control::respond(request, self.node, &jobs).await);
    }

    /// Hands the jobs over to their peers on the first signal. Later, Ctrl-C cancels the jobs, and
    /// SIGTERM ends the command without further delay. On a terminal, the command waits a moment
    /// for a second Ctrl-C.
    async fn interrupt(&mut self, interrupt: Interrupt) -> Result<(), Stop> {
        if std::mem::replace(&mut self.is_interrupted, true) {
            match interrupt {
                Interrupt::CtrlC => self.segments.cancel(self.node).await,
                Interrupt::Terminate => {
                    return Err(Stop::Now(outcome::cut_short(self.segments.jobs())));
                }
                // The shell and the system may both report the end of the same terminal.
                Interrupt::HangUp => {}
            }
            return Ok(());
        }
        if self.segments.is_partial() {
            // A fold must not take the input read so far for complete.
            self.stop.stop();
        }
        let (message, fields) = outcome::leaving(self.segments, self.node.net().node());
        match message {
            Some(message) => self.notices.view.report(message, "leaving", fields),
            None => self.notices.view.report_json("leaving", || fields),
        }
        // Without a terminal, nobody presses Ctrl-C again.
        let is_typed = interrupt == Interrupt::CtrlC && io::stderr().is_terminal();
        let grace = if is_typed { CANCEL_WITHIN } else { Duration::ZERO };
        self.segments.leave(self.node, grace).await;
        Ok(())
    }

    /// Tells a program once that peers have taken over the jobs, if this command still waits for a
    /// second Ctrl-C. A person knows from the first message.
    fn report_handover(&mut self) {
        if !self.is_handed_over && self.segments.are_handed_over() {
            self.is_handed_over = true;
            let jobs: Vec<_> = self.segments.jobs().map(|job| job.id.to_string()).collect();
            self.notices.view.report_json("handed-over", || json!({ "jobs": jobs }));
        }
    }
}

fn node_stopped() -> Stop {
    Stop::Left(Fail::new("the node stopped by itself", "please report it"))
}
