//! Author's side of the open jobs: sends each step to the member that the [`Placer`] has chosen, and fetches its output.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use coordinator_free::Tuning;
use coordinator_free::io::Input;
use coordinator_free::placement::{Inputs, Move, Placer, Seats};
use essaim_jobs::logs::Pieces;
use essaim_jobs::step::{NEAR_BYTES, RUNS};
use essaim_jobs::{ChunkIndex, Diagnostic, FailureKind, FailureNote, JobId, Leaf, NodeId, encode};
use essaim_store::SealedOutput;
use futures::future::{AbortHandle, abortable};
use tracing::debug;

use super::context::{Context, TaskEvent};
use super::latecomers::Latecomers;
use super::stepping;
use crate::authoring::step::{NewStep, StepEnd, StepNews, fetch_output};
use crate::job::JobState;
use crate::observing::diagnosis::Cause;
use crate::observing::diagnosis::standby::StandbyNotice;
use crate::observing::timeline::{Delay, StepRun, Timeline, TimelineRecorder};
use crate::running::input_watch;
use crate::running::source::{BlobError, BlobSource};
use crate::spans;
use crate::wire::Added;

/// Time for which a job stays open without steps.
const IDLE: Duration = Duration::from_secs(30);
/// Number of open jobs above which an idle one closes at once. A peer takes 16 jobs of an author.
const OPEN_JOBS: usize = 10;
/// Interval between two orders for a run without a result, and between two messages to a step that no machine takes.
const REPEAT: Duration = Duration::from_secs(2);
/// Time in which a peer joins a job, or says why it does not.
const ANSWERED: Duration = Duration::from_secs(15);

/// Job and chunk of a run.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct RunId {
    pub(super) job: JobId,
    pub(super) chunk: ChunkIndex,
}

/// Unfinished steps of this node's user.
#[derive(Default)]
pub(super) struct Steps {
    placer: Placer,
    steps: BTreeMap<u64, NewStep>,
    runs: HashMap<RunId, Run>,
    jobs: BTreeMap<JobId, OpenJob>,
    /// Number of all steps so far.
    pushed: u64,
    /// Seats at the latest placement.
    seats: Seats,
    /// True if a step may have become ready to be placed.
    is_changed: bool,
    /// Time of the latest call of [`Steps::tend`].
    tended: Duration,
    recorder: TimelineRecorder,
    pub(super) latecomers: Latecomers,
}

struct OpenJob {
    /// Number of the chunks that runs have taken, and of the unfinished steps.
    runs: u32,
    steps: u32,
    /// Time at which the job got its first step, at which it last had one, and at which it last had a member that takes steps.
    opened: Duration,
    used: Duration,
    seated: Duration,
    /// Time at which its steps were last told that there is no such member.
    told: Duration,
}

impl OpenJob {
    fn new(now: Duration) -> OpenJob {
        OpenJob { runs: 0, steps: 0, opened: now, used: now, seated: now, told: now }
    }
}

struct Run {
    step: u64,
    worker: NodeId,
    /// Time of the latest order.
    ordered: Duration,
    /// True while the run waits at its worker for a thread. No timeline has it then.
    is_queued: bool,
    /// Handle that stops the transfer of the output, once the result has arrived.
    fetch: Option<AbortHandle>,
    /// Failure with its time, while the step waits for a further member.
    failure: Option<(FailureNote, Duration)>,
    shown: StepRun,
}

impl Run {
    fn take_turn(&mut self, ctx: &Context) {
        if std::mem::take(&mut self.is_queued) {
            self.shown.placed = ctx.node.now().as_secs_f64();
        }
    }
}

impl Steps {
    /// Takes a step, unless its job has closed, or must keep its chunks for further runs of earlier steps.
    pub(super) fn push(&mut self, ctx: &Context, step: NewStep) {
        if ctx.jobs.author(&step.job).is_none() {
            return;
        }
        let now = ctx.node.now();
        let job = self.jobs.entry(step.job).or_insert(OpenJob::new(now));
        if job.runs + job.steps >= RUNS / 2 {
            return;
        }
        job.steps += 1;
        job.used = now;
        self.is_changed = true;
        let mut held = BTreeMap::new();
        for blob in step.blobs.iter().filter(|blob| blob.len >= NEAR_BYTES) {
            for node in ctx.node.net.holdings().of(&blob.id) {
                *held.entry(node).or_default() += blob.len;
            }
        }
        let bytes = step.blobs.iter().map(|blob| blob.len).sum();
        held.insert(ctx.node.me, bytes);
        self.placer.add(self.pushed, step.job, Inputs { bytes, held }, now);
        step.retries.inspect(|retries| self.placer.set_retries(self.pushed, *retries));
        self.steps.insert(self.pushed, step);
        self.pushed += 1;
    }

    fn seats(&self, ctx: &Context) -> Seats {
        self.jobs.keys().filter_map(|job| Some((*job, ctx.jobs.get(job)?.member.seats()))).collect()
    }

    /// Starts the steps for which members have room. Returns true if the jobs may have new actions.
    pub(super) fn advance(&mut self, ctx: &mut Context) -> bool {
        let seats = if self.steps.is_empty() { Seats::new() } else { self.seats(ctx) };
        if !std::mem::take(&mut self.is_changed) && seats == self.seats {
            return false;
        }
        for next in self.placer.place(&seats, ctx.node.now()) {
            match next {
                Move::Send { step, node, lacking, is_queued } => {
                    self.begin(ctx, step, node, is_queued, lacking);
                }
                Move::Turn(step) => self
                    .runs
                    .values_mut()
                    .filter(|run| run.step == step)
                    .for_each(|run| run.take_turn(ctx)),
            }
        }
        self.seats = seats;
        true
    }

    /// Begins a run of a step at a node that must fetch `bytes_in` bytes of its inputs.
    fn begin(
        &mut self,
        ctx: &mut Context,
        number: u64,
        worker: NodeId,
        is_queued: bool,
        bytes_in: u64,
    ) {
        if let Some((id, _)) = self.runs.iter().find(|(_, run)| run.step == number && run.is_queued)
        {
            self.settle(ctx, *id, false);
        }
        let Some(step) = self.steps.get(&number) else { return };
        let now = ctx.node.now();
        let job = self.jobs.entry(step.job).or_insert(OpenJob::new(now));
        // The job would end with its last chunk.
        if job.runs + 1 == RUNS {
            let note = FailureNote::new(
                FailureKind::Worker,
                "too many runs of steps were lost",
                "check the network",
            );
            return self.end(ctx, number, Some(StepEnd::Failed(None, note)));
        }
        let id = RunId { job: step.job, chunk: ChunkIndex(job.runs) };
        job.runs += 1;
        let _job = spans::job(id.job).entered();
        let _chunk = spans::chunk(Some(worker), id.chunk).entered();
        let reason = if is_queued { "it is next there" } else { "cores are free there" };
        debug!(step = step.name, lacking_bytes = bytes_in, "a step goes to the peer: {reason}");
        if let Some(silent) = self.runs.values().find(|run| run.step == number) {
            let reason = Diagnostic::new(format!("{} does not go on", silent.shown.machine), "");
            debug!("a step runs again: {}", reason.message);
            let _ = step.news.try_send(StepNews::Again(reason));
            ctx.node.net.holdings().forget(silent.worker);
        }
        ctx.node.blobs.serve(served_as(number), Arc::clone(&step.inputs));
        let shown = StepRun {
            name: step.name.clone(),
            machine: ctx.node.net.names().label(&worker),
            placed: now.as_secs_f64(),
            bytes_in,
            ..StepRun::default()
        };
        self.runs.insert(
            id,
            Run {
                step: number,
                worker,
                ordered: now,
                is_queued,
                fetch: None,
                failure: None,
                shown,
            },
        );
        order(ctx, id, worker, step);
    }

    /// Takes the news that a run goes on at the node `from`.
    pub(super) fn on_running(&mut self, ctx: &Context, from: NodeId, id: RunId, pieces: Pieces) {
        let Some(run) = self.runs.get_mut(&id).filter(|run| run.worker == from) else { return };
        if run.shown.started.is_none() && run.shown.ran.is_none() {
            run.take_turn(ctx);
            run.shown.started = Some(ctx.node.now().as_secs_f64());
            self.is_changed = true;
            self.placer.on_start(run.step, from);
        }
        if let Some(step) = self.steps.get(&run.step)
            && !pieces.0.is_empty()
        {
            let _ = step.news.try_send(StepNews::Printed(id.chunk.0, pieces));
        }
    }

    /// Takes the result of a run. A worker repeats it until the run is settled.
    pub(super) fn on_result(&mut self, ctx: &mut Context, id: RunId, worker: NodeId, leaf: Leaf) {
        let Some(run) =
            self.runs.get_mut(&id).filter(|run| run.worker == worker && run.shown.ran.is_none())
        else {
            return;
        };
        let Some(step) = self.steps.get(&run.step) else { return };
        run.take_turn(ctx);
        run.shown.ran = Some(ctx.node.now().as_secs_f64());
        self.is_changed = true;
        let most = ctx.jobs.get(&id.job).map_or(0, |state| state.spec.limits.output_bytes);
        self.placer.on_result(run.step, worker);
        if worker == ctx.node.me {
            self.latecomers.on_run_here(ctx, step);
        }
        match leaf {
            Leaf::Failed(note) => {
                run.failure = Some((note, ctx.node.now()));
                return self.judge(ctx, id);
            }
            Leaf::Blob(name) if name.len > most => {
                return self.on_output(
                    ctx,
                    id,
                    Err(BlobError::Missing("it is longer than the job allows".to_owned())),
                );
            }
            Leaf::Blob(name) if worker != ctx.node.me => run.shown.bytes_out = name.len,
            Leaf::Blob(_) | Leaf::Inline(_) => {}
        }
        let source = BlobSource::only(&ctx.node.blobs, &ctx.node.net, worker, None);
        let (fetch, stop) = abortable(fetch_output(source, worker, leaf, step.folder.clone()));
        run.fetch = Some(stop);
        ctx.tasks.spawn_event(async move {
            Some(TaskEvent::StepOutput { job: id.job, chunk: id.chunk, saved: fetch.await.ok()? })
        });
    }

    /// Decides if the step of a failed run goes on, unless that depends on a peer that is still joining.
    fn judge(&mut self, ctx: &mut Context, id: RunId) {
        let Some(&Run { step, worker, failure: Some((ref note, at)), .. }) = self.runs.get(&id)
        else {
            return;
        };
        let note = note.clone();
        let seats = self.seats(ctx);
        let now = ctx.node.now();
        let is_new = self.jobs.get(&id.job).is_some_and(|job| now < job.opened + ANSWERED);
        let is_joining = |peer: &NodeId| {
            let notice =
                ctx.jobs.author(&id.job).and_then(|author| author.evidence.notice_of(peer));
            let is_seated = seats.get(&id.job).is_some_and(|members| members.contains_key(peer));
            !is_seated && notice.map_or(is_new, |notice| notice.cause == Cause::Preparing)
        };
        let waits = now < at + Tuning::default().lone_failure
            && self.placer.lacks_member(step, worker, &note, &seats)
            && ctx.peers.connected().iter().any(is_joining);
        if !waits {
            let goes_on = self.placer.on_failure(step, worker, &note, &seats);
            self.fail(ctx, id, note, goes_on);
        }
    }

    /// Takes the output of a run, or the reason why it has not arrived.
    pub(super) fn on_output(
        &mut self,
        ctx: &mut Context,
        id: RunId,
        saved: Result<PathBuf, BlobError>,
    ) {
        let Some(Run { step, worker, shown, .. }) = self.runs.get(&id) else { return };
        let number = *step;
        let worker = *worker;
        match saved {
            Ok(path) => {
                if shown.bytes_out >= NEAR_BYTES {
                    let seconds = ctx.node.now().as_secs_f64() - shown.ran.unwrap_or_default();
                    self.placer.measure(shown.bytes_out, Duration::from_secs_f64(seconds.max(0.0)));
                }
                self.settle(ctx, id, status(&path) != Some(0));
                self.end(
                    ctx,
                    number,
                    Some(StepEnd::Output(ctx.node.net.names().label(&worker), path.into())),
                );
            }
            Err(BlobError::Disk(error)) => {
                let hint = "make room on the disk of essaim's home, or name another folder with --home DIR";
                let note = FailureNote::new(
                    FailureKind::DiskFull,
                    format!("cannot keep its output: {error}"),
                    hint,
                );
                self.end(ctx, number, Some(StepEnd::Failed(None, note)));
            }
            Err(error) => {
                let note = FailureNote::new(
                    FailureKind::Worker,
                    format!("its output has not arrived: {error}"),
                    "",
                );
                let goes_on = self.placer.on_loss(number, worker);
                self.fail(ctx, id, note, goes_on);
            }
        }
    }

    /// Ends a run that has failed, and its step unless that `goes_on`.
    fn fail(&mut self, ctx: &mut Context, id: RunId, note: FailureNote, goes_on: bool) {
        let Some((number, machine)) =
            self.runs.get(&id).map(|run| (run.step, run.shown.machine.clone()))
        else {
            return;
        };
        let _job = spans::job(id.job).entered();
        let decision = if goes_on { "a step is to run again" } else { "a step is given up" };
        debug!(parent: &spans::chunk(None, id.chunk), machine, "{decision}: {}", note.diagnostic().inline());
        self.settle(ctx, id, true);
        if let Some(step) = self.steps.get(&number)
            && goes_on
        {
            let _ = step.news.try_send(StepNews::Again(note.diagnostic()));
        } else {
            self.end(ctx, number, Some(StepEnd::Failed(Some(machine), note)));
        }
    }

    /// Ends a run, here and at its worker.
    fn settle(&mut self, ctx: &mut Context, id: RunId, has_failed: bool) {
        let Some(Run { worker, fetch, shown, is_queued, .. }) = self.runs.remove(&id) else {
            return;
        };
        fetch.inspect(AbortHandle::abort);
        ctx.input(
            id.job,
            Input::Settled { chunk: id.chunk, worker, is_running: shown.ran.is_none() },
        );
        if !is_queued {
            self.recorder.add(StepRun {
                ended: Some(ctx.node.now().as_secs_f64()),
                has_failed,
                ..shown
            });
        }
        self.is_changed = true;
    }

    /// Ends a step, and all its runs.
    fn end(&mut self, ctx: &mut Context, number: u64, end: Option<StepEnd>) {
        let Some(step) = self.steps.remove(&number) else { return };
        let runs: Vec<RunId> =
            self.runs.iter().filter(|(_, run)| run.step == number).map(|(id, _)| *id).collect();
        runs.into_iter().for_each(|id| self.settle(ctx, id, true));
        self.placer.remove(number);
        ctx.node.blobs.stop_serving(&served_as(number));
        self.jobs
            .entry(step.job)
            .and_modify(|job| (job.steps, job.used) = (job.steps - 1, ctx.node.now()));
        // The receiver may be gone.
        let _ = end.map(|end| step.end.send(end));
    }

    /// Ends the steps of a job that has closed, perhaps because of `trouble`.
    pub(super) fn on_close(&mut self, ctx: &mut Context, job: JobId, trouble: Option<&str>) {
        let message = trouble.unwrap_or("its job was cancelled, or your node has ended");
        let note = FailureNote::new(FailureKind::Worker, message, "run the command again");
        let steps: Vec<u64> = self
            .steps
            .iter()
            .filter(|(_, step)| step.job == job)
            .map(|(number, _)| *number)
            .collect();
        steps
            .into_iter()
            .for_each(|number| self.end(ctx, number, Some(StepEnd::Failed(None, note.clone()))));
        self.jobs.remove(&job);
    }

    /// Ends the steps that nobody waits for or whose inputs have changed, repeats orders, and closes idle jobs.
    pub(super) fn tend(&mut self, ctx: &mut Context) {
        let now = ctx.node.now();
        let seats = self.seats(ctx);
        let passed = now - std::mem::replace(&mut self.tended, now);
        let is_over = |(number, step): (&u64, &NewStep)| {
            let changed = step.inputs.changed_file().map(|(_, message)| {
                FailureNote::new(FailureKind::InputMissing, message, input_watch::HINT)
            });
            (step.end.is_closed() || changed.is_some())
                .then(|| (*number, changed.map(|note| StepEnd::Failed(None, note))))
        };
        let over: Vec<_> = self.steps.iter().filter_map(is_over).collect();
        over.into_iter().for_each(|(number, end)| self.end(ctx, number, end));
        let failed = self.runs.iter().filter(|(_, run)| run.failure.is_some()).map(|(id, _)| *id);
        failed.collect::<Vec<_>>().into_iter().for_each(|id| self.judge(ctx, id));
        let is_due =
            |(_, run): &(_, &mut Run)| run.shown.ran.is_none() && now >= run.ordered + REPEAT;
        for (id, run) in self.runs.iter_mut().filter(is_due) {
            run.ordered = now;
            self.steps.get(&run.step).inspect(|step| order(ctx, *id, run.worker, step));
        }
        // The first step of a job may have been cancelled before it was pushed.
        for state in ctx.jobs.states().filter(|state| state.is_open() && state.author.is_some()) {
            self.jobs.entry(state.location.job).or_insert(OpenJob::new(now));
        }
        let idle = if self.jobs.len() > OPEN_JOBS { REPEAT / 10 } else { IDLE };
        for (id, job) in &mut self.jobs {
            if job.steps == 0 && now >= job.used + idle {
                ctx.input(*id, Input::Cancel);
            } else if seats.get(id).is_some_and(|members| !members.is_empty()) {
                job.seated = now;
            } else if let Some(state) = ctx.jobs.get(id)
                && now >= job.told.max(job.seated) + REPEAT
            {
                job.told = now;
                let notices =
                    state.author.iter().flat_map(|author| author.evidence.notices()).collect();
                let is_refused = is_refused(ctx, state, &notices, now - job.seated);
                let reasons: Vec<_> = notices
                    .into_iter()
                    .map(|(node, notice)| (ctx.node.net.names().label(&node), notice))
                    .collect();
                for (at, step) in self.steps.values().filter(|step| step.job == *id).enumerate() {
                    let _ = step.news.try_send(StepNews::Waiting {
                        reasons: reasons.clone(),
                        is_first: at == 0,
                        is_refused,
                    });
                }
            }
        }
        if !self.steps.is_empty() {
            self.sample(ctx, &seats, passed.min(REPEAT));
            self.is_changed = true;
        }
    }

    /// Notes how the cores were used for a time.
    fn sample(&mut self, ctx: &Context, seats: &Seats, time: Duration) {
        let cores = |job| {
            ctx.jobs
                .get(job)
                .and_then(|state| state.description.native.as_ref())
                .map_or(1, |native| native.cores)
        };
        let mut machines = BTreeMap::<NodeId, u32>::new();
        for (job, (node, threads)) in
            seats.iter().flat_map(|(job, all)| all.iter().map(move |seat| (job, seat)))
        {
            let most = machines.entry(*node).or_default();
            *most = (*most).max(u32::from(*threads) * u32::from(cores(job)));
        }
        let runs = self.runs.iter().filter(|(_, run)| !run.is_queued);
        let runs = runs.map(|(RunId { job, .. }, run)| (&run.shown, cores(job)));
        let mut used = self.jobs.iter().filter(|(_, job)| job.steps > 0);
        let delay = if used.all(|(id, _)| !self.latecomers.of(ctx, id).is_empty()) {
            Delay::Joining
        } else if self.placer.waiting(seats) > 0 {
            Delay::Waiting
        } else {
            Delay::None
        };
        self.recorder.sample(time, machines.values().sum(), runs, delay);
    }

    pub(super) fn timeline(&self, ctx: &Context) -> Timeline {
        let going = self.runs.values().filter(|run| !run.is_queued);
        let mut going: Vec<_> = going.map(|run| run.shown.clone()).collect();
        going.sort_by(|one, other| one.placed.total_cmp(&other.placed));
        Timeline {
            now: ctx.node.now().as_secs_f64(),
            is_open: !self.jobs.is_empty(),
            waiting: self.placer.waiting(&self.seats(ctx)) as u64,
            ended: self.pushed - self.steps.len() as u64,
            ..self.recorder.timeline(going.into_iter())
        }
    }
}

/// True if no machine will take the steps of a job, which have waited for a time. A peer that lends nothing says nothing.
fn is_refused(
    ctx: &Context,
    state: &JobState,
    notices: &BTreeMap<NodeId, StandbyNotice>,
    waited: Duration,
) -> bool {
    let refuses = |notice: &StandbyNotice| {
        matches!(notice.cause, Cause::Refuses | Cause::ProgramRefused | Cause::OtherVersion)
    };
    let members = state
        .member
        .view()
        .members
        .into_iter()
        .filter(|member| member.alive && (member.node != ctx.node.me || ctx.node.cpus > 0));
    let has_answered = |node: NodeId| notices.contains_key(&node);
    !notices.is_empty()
        && notices.values().all(refuses)
        && members.map(|member| member.node).all(has_answered)
        && (waited >= ANSWERED || ctx.peers.connected().iter().copied().all(has_answered))
}

/// Orders a node to run a step.
fn order(ctx: &mut Context, RunId { job, chunk }: RunId, worker: NodeId, step: &NewStep) {
    if worker == ctx.node.me {
        stepping::on_order(ctx, worker, job, chunk, step.entry.clone());
    } else {
        ctx.node
            .post_added(worker, &Added::Step { job, chunk, entry: Box::new(step.entry.clone()) });
    }
}

/// Returns the name under which the store serves the inputs of a step.
fn served_as(step: u64) -> JobId {
    JobId(blake3::derive_key("essaim 2026 step v1", &encode(&step)))
}

/// Returns the exit status in the output of a step. It has just been written, so the disk is not read.
fn status(output: &Path) -> Option<u8> {
    let ending = SealedOutput::of_step(output).ok()?.ending().ok()?;
    ending.map_or(Some(0), |ending| ending.read(0, 1).ok()?.first().copied())
}
