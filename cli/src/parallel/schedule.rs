//! Loop that starts each job when a slot is free, and takes its end.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::io::Write;
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use essaim_base::locking::Locking;
use essaim_jobs::Diagnostic;
use futures::StreamExt;
use futures::future::LocalBoxFuture;
use futures::stream::FuturesUnordered;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::attempt::{Attempt, Ending, Outcome};
use super::halt::{Counted, Tally};
use super::job_log::{JobLog, Line};
use super::jobs::Job;
use super::local::Local;
use super::plan::{Plan, shown};
use super::printer::{Inlet, Printer, unprinted};
use super::progress::Progress;
use super::remote::Remote;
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
    /// Lines for the log, by the positions of the outputs that have not been printed. A resumed run must not lack these.
    unlogged: HashMap<u64, Line>,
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
            unlogged: HashMap::new(),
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
        let mut slots = self.remote.slots.subscribe();
        let mut positions = 0..;
        // End of the input. The jobs before an error in it still run.
        let mut input_end = None;
        loop {
            self.start_jobs()?;
            let Reports { tally, console, .. } = &self.reports;
            let is_at_once = tally.has_halted() && tally.halt.is_some_and(|halt| halt.is_at_once);
            let has_more = self.starts_jobs() && (input_end.is_none() || !self.waiting.is_empty());
            if is_at_once || !has_more && self.running.is_empty() {
                return input_end.unwrap_or(Ok(())).map(|()| self.reports.tally.status());
            }
            let wants_job =
                has_more && self.waiting.is_empty() && self.reports.printer.locked().has_room();
            tokio::select! {
                job = jobs.recv(), if wants_job => match job {
                    Some(Ok(job)) if is_done(&job) => self.reports.progress.iter_mut().for_each(|progress| progress.add(false)),
                    Some(Ok(job)) => {
                        self.waiting.push_back(Waiting { job, position: positions.next().unwrap_or_default(), failures: 0 });
                    }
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
            let has_slot = is_local || self.uses_others && elsewhere < *self.remote.slots.borrow();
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
        self.running_here += usize::from(is_local);
        self.next_start = Instant::now() + options.delay;
        self.running.push(Box::pin(async move {
            let run = async {
                if is_local {
                    local.run(&attempt, begin()?).await.map(Ok)
                } else {
                    remote.run(&attempt, begin).await
                }
            };
            let outcome = run.await;
            Over { attempt, is_local, outcome }
        }));
        Ok(())
    }

    /// Ends an output, and logs the jobs whose outputs are printed.
    fn end_output(&mut self, position: u64) -> Result<(), Fail> {
        let printed = self.reports.printer.locked().end(position).map_err(unprinted)?;
        for (position, len) in printed {
            if let Some((log, line)) =
                self.reports.log.as_mut().zip(self.unlogged.remove(&position))
            {
                log.add(&line, len)?;
            }
        }
        Ok(())
    }

    fn take(&mut self, Over { attempt, is_local, outcome }: Over) -> Result<(), Fail> {
        let Plan { options, results, .. } = self.plan;
        let Attempt { position, failures, slot, .. } = attempt;
        self.running_here -= usize::from(is_local);
        self.free_slots.insert(slot);
        let outcome = match outcome? {
            Ok(outcome) => outcome,
            Err(reason) => {
                self.waiting.push_front(Waiting { job: attempt.job, position, failures });
                return self.do_without_others(reason);
            }
        };
        let console = self.reports.console;
        let tell = |what: &str| {
            console.warn(
                &Diagnostic::new(format!("this job {what}: {}", shown(&attempt.command)), ""),
                "job",
            );
        };
        let status = outcome.ending.status();
        if outcome.ending == Ending::TimedOut {
            tell("has exceeded --timeout");
        }
        if status != 0
            && options.attempts.is_some_and(|most| most == 0 || failures + 1 < most)
            && self.starts_jobs()
        {
            self.waiting.push_front(Waiting { job: attempt.job, position, failures: failures + 1 });
            return Ok(());
        }
        if let Some(results) = results {
            let facts = self.plan.facts(&attempt.job, slot);
            results.save(&attempt.job, facts, &mut self.reports.printer.locked(), position)?;
        }
        self.unlogged
            .extend(self.reports.log.as_ref().map(|_| (position, Line::of(&attempt, &outcome))));
        self.end_output(position)?;
        self.reports.progress.iter_mut().for_each(|progress| progress.add(status != 0));
        match self.reports.tally.add(status) {
            Some(Counted::Failed) => tell("has failed"),
            Some(Counted::Succeeded) => tell("has succeeded"),
            Some(Counted::Ended) => tell("has ended"),
            None => {}
        }
        Ok(())
    }
}
