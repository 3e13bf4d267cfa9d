//! Loop that starts each job when a slot is free, and takes its end.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::io::Write;
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use essaim_base::locking::Locking;
use essaim_jobs::Diagnostic;
use essaim_jobs::halt::Counted;
use essaim_run::log_file::Line;
use futures::StreamExt;
use futures::future::LocalBoxFuture;
use futures::stream::FuturesUnordered;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::attempt::{Attempt, Ending, Outcome, Times};
use super::failures::Failures;
use super::job_log::{self, JobLog};
use super::jobs::Job;
use super::local::Local;
use super::plan::{Plan, shown};
use super::printer::{Inlet, Printer, unprinted};
use super::progress::Progress;
use super::receipts::Receipts;
use super::remote::Remote;
use super::tally::Tally;
use crate::console::Console;
use crate::fail::Fail;
use crate::stdio::StdWriter;

/// Job that waits for a slot.
struct Waiting {
    job: Job,
    position: u64,
    failures: u64,
}

/// Attempt that is over. The inner error says why no other machine has run it.
struct Over {
    attempt: Attempt,
    is_local: bool,
    outcome: Result<Result<Outcome, Fail>, Fail>,
}

/// Receivers of what the jobs print, and of how they end.
pub struct Reports {
    pub console: Console,
    pub printer: Arc<Mutex<Printer>>,
    pub log: Option<JobLog>,
    pub receipts: Option<Receipts>,
    pub progress: Option<Progress>,
    pub tally: Tally,
}

/// State of a run.
pub struct Schedule<'a> {
    plan: &'a Plan,
    local: &'a Local<'a>,
    remote: &'a Remote<'a>,
    reports: Reports,
    waiting: VecDeque<Waiting>,
    running: FuturesUnordered<LocalBoxFuture<'a, Over>>,
    /// Number of the running jobs that are on this machine.
    running_here: usize,
    /// False once other machines have failed to run a job.
    uses_others: bool,
    /// True once this process has got SIGHUP.
    has_hung_up: bool,
    /// Numbers of the slots that have been used, and are free.
    free_slots: BTreeSet<usize>,
    next_start: Instant,
    /// Failed jobs that no message has named yet.
    failures: Failures,
    /// Numbers of the jobs that have ended and are not printed, by their positions, each with its line for the log.
    unprinted: HashMap<u64, (u64, Option<Line>)>,
}

impl<'a> Schedule<'a> {
    pub fn new(
        plan: &'a Plan,
        local: &'a Local<'a>,
        remote: &'a Remote<'a>,
        reports: Reports,
    ) -> Schedule<'a> {
        Schedule {
            plan,
            local,
            remote,
            reports,
            waiting: VecDeque::new(),
            running: FuturesUnordered::new(),
            running_here: 0,
            uses_others: true,
            has_hung_up: false,
            free_slots: BTreeSet::new(),
            next_start: Instant::now(),
            failures: Failures::default(),
            unprinted: HashMap::new(),
        }
    }

    /// Runs all jobs but those that `is_done` knows, and returns the exit status. After a halt or an error, some may still
    /// be running.
    ///
    /// # Errors
    /// Returns an error if the input cannot be read, an output cannot be written, or no machine runs the jobs.
    pub async fn run(
        mut self,
        mut jobs: mpsc::Receiver<Result<Job, Fail>>,
        is_done: impl Fn(&Job) -> bool,
    ) -> Result<u8, Fail> {
        let mut attending = std::pin::pin!(self.remote.attend());
        let mut is_attending = true;
        let mut slots = self.remote.others.slots.subscribe();
        let mut positions = 0..;
        // End of the input. The jobs before an error in it still run.
        let mut input_end = None;
        loop {
            self.start_jobs()?;
            let Reports { tally, console, .. } = &self.reports;
            let is_at_once = tally.ends_running_jobs();
            let has_more = self.starts_jobs() && (input_end.is_none() || !self.waiting.is_empty());
            if is_at_once || !has_more && self.running.is_empty() {
                self.remote.others.report_drops();
                self.failures.report(*console);
                return input_end.unwrap_or(Ok(())).map(|()| self.reports.tally.status());
            }
            let wants_job =
                has_more && self.waiting.is_empty() && self.reports.printer.locked().has_room();
            tokio::select! {
                job = jobs.recv(), if wants_job => match job {
                    Some(Ok(job)) if is_done(&job) => self.skip(&job),
                    Some(Ok(job)) => self.accept(job, positions.next().unwrap_or_default())?,
                    end => input_end = Some(end.transpose().map(drop)),
                },
                Some(over) = self.running.next() => self.take(over)?,
                Err(error) = &mut attending, if is_attending => {
                    is_attending = false;
                    self.do_without_others(error)?;
                }
                () = self.local.groups.hang_up.notified() => {
                    self.has_hung_up = true;
                    let hint = "the running jobs finish; SIGTERM ends them";
                    console.warn(&Diagnostic::new("after SIGHUP, no further job starts", hint), "hang-up");
                }
                _ = slots.changed() => {}
                () = sleep_until(self.next_start), if self.next_start > Instant::now() => {}
            }
        }
    }

    /// Passes over a job that an earlier run has logged.
    fn skip(&mut self, job: &Job) {
        self.reports.receipts.iter_mut().for_each(|receipts| receipts.remove(job.number));
        self.reports.progress.iter_mut().for_each(|progress| progress.add(false));
    }

    /// Lets a job wait for a slot. If an earlier run has made its changes, prints and logs it instead.
    fn accept(&mut self, job: Job, position: u64) -> Result<(), Fail> {
        let receipts = self.reports.receipts.as_ref();
        let receipt = receipts.map(|receipts| receipts.of(job.number)).transpose()?.flatten();
        let counts =
            |outcome: &Outcome| outcome.ending.status() == 0 || !self.plan.options.repeats_failed;
        let Some(receipt) = receipt.filter(|receipt| counts(&receipt.heading.outcome)) else {
            self.waiting.push_back(Waiting { job, position, failures: 0 });
            return Ok(());
        };
        let slot = 1;
        let _printing = self.local.groups.printing.locked();
        self.reports.printer.locked().begin(position, self.plan.tag(&job, slot));
        receipt.copy_to(Inlet::both(&self.reports.printer, position))?;
        let (command, script) = self.plan.commands(&job, slot);
        let times = receipt.heading.times;
        let attempt =
            Attempt { job, position, failures: 0, slot, command, script, began: times.began };
        self.conclude(&attempt, &receipt.heading.outcome, times)
    }

    /// Lets this machine run all further jobs, because others do not, for some reason.
    fn do_without_others(&mut self, reason: Fail) -> Result<(), Fail> {
        if self.plan.places.here == 0 {
            return Err(reason);
        } else if std::mem::take(&mut self.uses_others) && self.remote.is_named() {
            let (message, hint) = reason.parts();
            let text = Diagnostic::new(format!("the remaining jobs run here: {message}"), hint);
            self.reports.console.warn(&text, "alone");
        }
        Ok(())
    }

    fn starts_jobs(&self) -> bool {
        !self.has_hung_up && !self.reports.tally.has_halted()
    }

    fn start_jobs(&mut self) -> Result<(), Fail> {
        while self.starts_jobs() && self.next_start <= Instant::now() {
            let is_local =
                self.running_here < self.plan.places.here || self.plan.options.is_dry_run;
            let elsewhere = self.running.len() - self.running_here;
            let has_slot =
                is_local || self.uses_others && elsewhere < *self.remote.others.slots.borrow();
            let Some(waiting) = self.waiting.pop_front_if(|_| has_slot) else { break };
            self.start(waiting, is_local)?;
        }
        Ok(())
    }

    fn start(
        &mut self,
        Waiting { job, position, failures }: Waiting,
        is_local: bool,
    ) -> Result<(), Fail> {
        let Schedule { plan, local, remote, .. } = *self;
        let options = &plan.options;
        let slot = match options.is_dry_run {
            true => position as usize % plan.places.expected + 1,
            false => self.free_slots.pop_first().unwrap_or(self.running.len() + 1),
        };
        let (command, script) = plan.commands(&job, slot);
        let line = [&command[..], b"\n"].concat();
        if options.traces_commands {
            // As a message, it is lost if its reader is gone.
            let _ = StdWriter::stderr().write_all(&line);
        }
        let printer = Arc::clone(&self.reports.printer);
        let tag = plan.tag(&job, slot);
        let shows_command =
            options.is_dry_run || options.prints_commands && options.results.is_none();
        let begin = move || {
            let mut inlets = Inlet::both(&printer, position);
            printer.locked().begin(position, tag.clone());
            inlets[0]
                .write_all(if shows_command { &line } else { &[] })
                .map(|()| inlets)
                .map_err(unprinted)
        };
        if options.is_dry_run {
            return begin().and_then(|_| self.end_output(position));
        }
        let attempt =
            Attempt { job, position, failures, slot, command, script, began: SystemTime::now() };
        let receipts = self.reports.receipts.as_mut();
        // The receipt of an earlier attempt does not count.
        let receipt = receipts.and_then(|receipts| {
            receipts.remove(attempt.job.number);
            (!is_local).then(|| receipts.for_step(attempt.job.number))
        });
        let receipt = receipt.transpose()?;
        self.running_here += usize::from(is_local);
        self.next_start = Instant::now() + options.delay;
        self.running.push(Box::pin(async move {
            let run = async {
                if is_local {
                    local.run(&attempt, begin()?).await.map(Ok)
                } else {
                    remote.run(&attempt, begin()?, receipt).await
                }
            };
            let outcome = run.await;
            Over { attempt, is_local, outcome }
        }));
        Ok(())
    }

    /// Ends an output, and logs the jobs whose outputs are printed.
    fn end_output(&mut self, position: u64) -> Result<(), Fail> {
        let Reports { printer, log, receipts, .. } = &mut self.reports;
        let mut printer = printer.locked();
        printer.end(position);
        while let Some((printed, len)) = printer.print_next(position).map_err(unprinted)? {
            let Some((job, line)) = self.unprinted.remove(&printed) else { continue };
            if let Some((log, line)) = log.as_mut().zip(line) {
                log.add(line, len)?;
            }
            receipts.iter_mut().for_each(|receipts| receipts.remove(job));
        }
        Ok(())
    }

    fn take(&mut self, Over { attempt, is_local, outcome }: Over) -> Result<(), Fail> {
        let Attempt { position, failures, slot, began, .. } = attempt;
        self.running_here -= usize::from(is_local);
        self.free_slots.insert(slot);
        let outcome = match outcome? {
            Ok(ended) => ended,
            Err(reason) => {
                self.waiting.push_front(Waiting { job: attempt.job, position, failures });
                return self.do_without_others(reason);
            }
        };
        let times = Times { began, took: began.elapsed().unwrap_or_default() };
        let _printing = self.local.groups.printing.locked();
        if outcome.ending == Ending::TimedOut {
            self.tell(&attempt, "has exceeded --timeout");
        }
        if self.is_retried(&attempt, &outcome) {
            self.waiting.push_front(Waiting { job: attempt.job, position, failures: failures + 1 });
            return Ok(());
        }
        let Reports { receipts, printer, .. } = &mut self.reports;
        if let Some(receipts) = receipts
            && !printer.locked().is_due(position)
        {
            receipts.issue(attempt.job.number, &outcome, times, &mut printer.locked(), position)?;
        }
        self.conclude(&attempt, &outcome, times)
    }

    /// True if a further attempt follows one that has ended.
    fn is_retried(&self, attempt: &Attempt, outcome: &Outcome) -> bool {
        let has_more = |most| most == 0 || attempt.failures + 1 < most;
        outcome.ending.status() != 0
            && self.plan.options.attempts.is_some_and(has_more)
            && self.starts_jobs()
    }

    fn tell(&self, attempt: &Attempt, what: &str) {
        let message = format!("this job {what}: {}", shown(&attempt.command));
        self.reports.console.warn(&Diagnostic::new(message, ""), "job");
    }

    /// Prints, logs and counts the last attempt at a job.
    fn conclude(&mut self, attempt: &Attempt, outcome: &Outcome, times: Times) -> Result<(), Fail> {
        let Attempt { job, position, slot, .. } = attempt;
        if let Some(results) = &self.plan.results {
            let facts = self.plan.facts(job, *slot);
            results.save(job, facts, &mut self.reports.printer.locked(), *position)?;
        }
        let line = self.reports.log.as_ref().map(|_| job_log::line(attempt, outcome, times));
        self.unprinted.insert(*position, (job.number, line));
        self.end_output(*position)?;
        let status = outcome.ending.status();
        self.reports.progress.iter_mut().for_each(|progress| progress.add(status != 0));
        match self.reports.tally.add(status) {
            Some(Counted::Failed) => self.tell(attempt, "has failed"),
            Some(Counted::Succeeded) => self.tell(attempt, "has succeeded"),
            Some(Counted::Ended) => self.tell(attempt, "has ended"),
            None if status != 0 => self.failures.add(job, outcome.ending),
            None => {}
        }
        Ok(())
    }
}
