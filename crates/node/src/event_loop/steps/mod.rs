//! Author's side of the open jobs. Each step is appended to its job as a chunk, and its client hears what becomes of it.

mod latecomers;
mod open_job;
mod reports;
mod runs;

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coordinator_free::io::{Input, Notice, RunReport, Whereabouts};
use coordinator_free::seats::{Seating, Turn, take_turns};
use essaim_jobs::logs::Pieces;
use essaim_jobs::step::{NEAR_BYTES, Preview, STEPS_PER_JOB};
use essaim_jobs::{
    BlobId, ChunkIndex, Diagnostic, FailureKind, FailureNote, JobId, Leaf, NodeId, encode,
};
use essaim_store::SealedOutput;
use tracing::debug;

use self::latecomers::Latecomers;
use self::open_job::OpenJob;
use self::runs::{GoingRun, Runs};
use super::committing::Commit;
use super::context::Context;
use super::fetching::{Arrival, Destination, fetch};
use crate::authoring::step::{NewStep, OutputFile, StartingHosts, StepEnd, StepNews};
use crate::observing::diagnosis::Finding;
use crate::observing::outcome::StepsTally;
use crate::observing::timeline::StepRun;
use crate::running::input_watch;
use crate::spans;
use crate::views::Served;

/// Time for which a job stays open without steps.
const IDLE: Duration = Duration::from_secs(30);
/// Number of open jobs above which an idle one closes soon. A peer takes 16 jobs of an author.
const OPEN_JOBS: usize = 10;
/// Time for which a job stays open without steps then.
const CROWDED_IDLE: Duration = Duration::from_millis(200);
/// Longest time that one sample of the cores' use stands for.
const SAMPLED: Duration = Duration::from_secs(2);

/// Chunk of an open job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct StepId {
    pub(super) job: JobId,
    pub(super) chunk: ChunkIndex,
}

/// States of the open jobs that have steps.
type Seatings = BTreeMap<JobId, Seating>;

/// Unfinished steps of this node's user.
#[derive(Default)]
pub(super) struct Steps {
    steps: BTreeMap<StepId, Step>,
    jobs: BTreeMap<JobId, OpenJob>,
    runs: Runs,
    /// Number of all steps so far.
    pushed: u64,
    /// States of the jobs after their latest turns.
    seatings: Seatings,
    /// True if a step may have become ready to be handed out.
    is_changed: bool,
    /// Time of the latest call of [`Steps::tend`].
    tended: Duration,
    latecomers: Latecomers,
}

struct Step {
    order: NewStep,
    /// Number of its runs so far.
    runs: u32,
    /// Reason why its latest run has ended without an output.
    setback: Option<Diagnostic>,
    /// Processor time of the run whose output is collected.
    cpu: Duration,
    /// Output that has come ahead of its receipt.
    brought: Option<Bytes>,
    /// File with the output, which is final once the chunk is sealed.
    output: Option<OutputFile>,
    /// True once the store serves its inputs.
    has_served_inputs: bool,
    /// Input that was awaited, and that this node serves since it has arrived.
    lent: Option<BlobId>,
    /// Right of workers to ask about the step's files.
    served: Option<Served>,
    /// True once a run on another machine has been dropped.
    is_dropped: bool,
}

impl Steps {
    /// Names hosts that will take steps.
    pub(super) fn expect_hosts(&mut self, hosts: StartingHosts) {
        self.latecomers.hosts.push(hosts);
    }

    /// Appends a step to its job, unless that has closed, or is full.
    pub(super) fn push(&mut self, ctx: &mut Context, order: NewStep) {
        let now = ctx.node.now();
        let Some(state) = ctx.jobs.get_mut(&order.job).filter(|state| state.author.is_some())
        else {
            return;
        };
        let id = StepId { job: order.job, chunk: ChunkIndex(state.member.chunk_count()) };
        if id.chunk.0 == STEPS_PER_JOB {
            return;
        }
        let job = self.jobs.entry(id.job).or_insert(OpenJob::new(now));
        job.steps += 1;
        job.used = now;
        job.is_for_others = order.is_for_others;
        let is_first = job.steps == 1;
        job.tally.count += 1;
        state.prefetch.entries.add_own(id.chunk, order.entry.clone());
        if order.is_for_others {
            state.member.leave_to_others();
        }
        if !state.has_trusted_steps {
            state.member.set_input_bytes(order.blobs.iter().map(|blob| blob.len).sum());
        }
        let _ = order.news.try_send(StepNews::Appended(id.job, id.chunk.0));
        let served =
            order.run.map(|run| ctx.node.views.serve(run, id.job, Some(id.chunk), state.recourse));
        if is_first {
            // The job does not know yet what the others have taken.
            ctx.input(id.job, Input::Turn(Turn::default()));
        }
        locate(ctx, id, &order);
        let step = Step {
            order,
            runs: 0,
            setback: None,
            cpu: Duration::ZERO,
            brought: None,
            output: None,
            has_served_inputs: false,
            lent: None,
            served,
            is_dropped: false,
        };
        self.steps.insert(id, step);
        self.pushed += 1;
        self.is_changed = true;
        if id.chunk.0 == 0 {
            self.expect_members(ctx, &self.seatings(ctx));
        }
        ctx.input(id.job, Input::Append(id.chunk));
    }

    fn seatings(&self, ctx: &Context) -> Seatings {
        let used = self.jobs.iter().filter(|(_, job)| job.steps > 0);
        used.filter_map(|(id, _)| Some((*id, ctx.jobs.get(id)?.member.seating()))).collect()
    }

    /// Gives the jobs their turns to hand out steps, and follows the runs. Returns true if the jobs may have new actions.
    pub(super) fn advance(&mut self, ctx: &mut Context) -> bool {
        let mut seatings = self.seatings(ctx);
        if !std::mem::take(&mut self.is_changed) && seatings == self.seatings {
            return false;
        }
        take_turns(&mut seatings, |job, turn| {
            ctx.input(job, Input::Turn(turn));
            ctx.jobs.get(&job).map(|state| state.member.seating()).unwrap_or_default()
        });
        for (id, node, machine) in self.runs.follow(&seatings, ctx.node.now()) {
            ctx.node.net.holdings().forget(node);
            if let Some(step) = self.steps.get_mut(&id) {
                step.setback = Some(Diagnostic::new(format!("{machine} does not go on"), ""));
            }
        }
        for (id, node, is_queued) in self.runs.unknown(&seatings) {
            self.begin(ctx, id, node, is_queued);
        }
        self.seatings = seatings;
        true
    }

    /// Serves the inputs of steps that a node is ordered to run. Before, a long queue would slow each lookup.
    pub(super) fn serve_inputs(
        &mut self,
        ctx: &Context,
        job: JobId,
        chunks: impl Iterator<Item = ChunkIndex>,
    ) {
        if !self.jobs.contains_key(&job) {
            return;
        }
        for id in chunks.map(|chunk| StepId { job, chunk }) {
            if let Some(step) = self.steps.get_mut(&id)
                && !std::mem::replace(&mut step.has_served_inputs, true)
            {
                ctx.node.blobs.serve(served_as(id), Arc::clone(&step.order.inputs));
            }
        }
    }

    /// Notes that a node has got a step.
    fn begin(&mut self, ctx: &Context, id: StepId, worker: NodeId, is_queued: bool) {
        let Some(step) = self.steps.get_mut(&id) else { return };
        let NewStep { name, blobs, news, .. } = &step.order;
        let holdings = ctx.node.net.holdings();
        let lacking = blobs.iter().filter(|blob| {
            worker != ctx.node.me
                && (blob.len < NEAR_BYTES || !holdings.of(&blob.id).contains(&worker))
        });
        let bytes_in = lacking.map(|blob| blob.len).sum();
        let _job = spans::job(id.job).entered();
        let _chunk = spans::chunk(Some(worker), id.chunk).entered();
        let reason = if is_queued { "it is next there" } else { "cores are free there" };
        debug!(step = name, lacking_bytes = bytes_in, "a step goes to the peer: {reason}");
        if let Some(reason) = step.setback.take() {
            debug!("a step runs again: {}", reason.message);
            // The user has seen nothing of a run that was to be checked.
            if has_trusted_steps(ctx, &id.job) {
                let _ = news.try_send(StepNews::Again(reason));
            }
        }
        let shown = StepRun {
            name: name.clone(),
            machine: ctx.node.net.names().label(&worker),
            placed: ctx.node.now().as_secs_f64(),
            bytes_in,
            ..StepRun::default()
        };
        self.runs.begin(id, worker, GoingRun { number: step.runs, is_queued, shown });
        step.runs += 1;
    }

    /// Takes the news that a step runs at the node `from`.
    pub(super) fn on_running(&mut self, ctx: &Context, from: NodeId, id: StepId, pieces: Pieces) {
        let Some(run) = self.runs.get_mut(id, from) else { return };
        if run.shown.started.is_none() && run.shown.ran.is_none() {
            run.take_turn(ctx.node.now());
            run.shown.started = Some(ctx.node.now().as_secs_f64());
            self.steps.get(&id).inspect(|step| _ = step.order.news.try_send(StepNews::Begun));
        }
        if let Some(step) = self.steps.get(&id)
            && !pieces.0.is_empty()
            && has_trusted_steps(ctx, &id.job)
        {
            let can_run_here =
                ctx.jobs.get(&id.job).is_some_and(|state| state.recourse.can_run_here);
            let may_be_dropped = step.served.is_some() && from != ctx.node.me && can_run_here;
            let news = if may_be_dropped { StepNews::Tentative } else { StepNews::Printed };
            let _ = step.order.news.try_send(news(run.number, pieces));
        }
    }

    /// Passes on the preview of the output that a step has at the node `from`.
    pub(super) fn on_made(&mut self, ctx: &Context, from: NodeId, id: StepId, preview: Preview) {
        if let Some(step) = self.steps.get(&id)
            && self.runs.get_mut(id, from).is_some()
            && has_trusted_steps(ctx, &id.job)
        {
            ctx.node.net.holdings().add(preview.output.id, from);
            let _ = step.order.news.try_send(StepNews::Made(preview));
        }
    }

    /// Takes the output that a step has at the node `from`.
    pub(super) fn on_brought(&mut self, from: NodeId, id: StepId, output: Bytes) {
        if let Some(step) = self.steps.get_mut(&id)
            && self.runs.get_mut(id, from).is_some()
        {
            step.brought = Some(output);
        }
    }

    /// Lets any member have a step whose awaited input has arrived.
    fn look_for_awaited(&mut self, ctx: &mut Context) {
        for (id, step) in &mut self.steps {
            let Some((name, path)) = &step.order.awaited else { continue };
            let Ok(file) = File::open(path) else { continue };
            ctx.node.blobs.put_file(*name, file);
            step.lent = Some(name.id);
            step.order.awaited = None;
            locate(ctx, *id, &step.order);
        }
    }

    /// Fetches the accepted output of a step. A failure needs no storing.
    pub(super) fn collect(
        &mut self,
        ctx: &mut Context,
        id: StepId,
        worker: NodeId,
        leaf: Leaf,
        report: &RunReport,
    ) {
        let StepId { job, chunk } = id;
        if matches!(leaf, Leaf::Failed(_)) {
            return ctx.input(job, Input::Collected { chunk, worker, safe: true });
        }
        let Some(step) = self.steps.get_mut(&id) else { return };
        step.cpu = Duration::from_micros(report.cpu_micros.into());
        if let Some(run) = self.runs.get_mut(id, worker) {
            run.finish(ctx.node.now());
            if let Leaf::Blob(name) = leaf
                && worker != ctx.node.me
            {
                run.shown.bytes_out = name.len;
            }
        }
        if worker == ctx.node.me && !step.is_dropped {
            self.latecomers.on_run_here(ctx, &step.order);
        }
        let destination = Destination::Folder(step.order.folder.clone());
        let commit = step.served.as_ref().map(|Served(audience)| {
            Commit::of_step(audience, chunk, (worker != ctx.node.me).then_some(worker), &step.order)
        });
        let brought = step.brought.take();
        fetch(
            ctx,
            leaf,
            brought,
            Arrival { job, chunk, worker, cpu_micros: report.cpu_micros, destination, commit },
        );
    }

    /// Takes the file with the output of a step, or the reason why this node cannot keep it.
    pub(super) fn on_output(
        &mut self,
        ctx: &mut Context,
        id: StepId,
        worker: NodeId,
        saved: io::Result<OutputFile>,
    ) {
        let Some(step) = self.steps.get_mut(&id) else { return };
        match saved {
            Ok(file) => {
                if let Some(GoingRun { shown, .. }) = self.runs.get_mut(id, worker)
                    && shown.bytes_out >= NEAR_BYTES
                    && let Some(state) = ctx.jobs.get_mut(&id.job)
                {
                    let seconds = ctx.node.now().as_secs_f64() - shown.ran.unwrap_or_default();
                    let time = Duration::from_secs_f64(seconds.max(0.0));
                    state.member.measure_line(shown.bytes_out, time);
                }
                step.output = Some(file);
                ctx.input(id.job, Input::Collected { chunk: id.chunk, worker, safe: true });
            }
            Err(error) => {
                let hint = "make room on the disk of essaim's home, or name another folder with --home DIR";
                let message = format!("cannot keep its output: {error}");
                self.fail(ctx, id, None, FailureNote::new(FailureKind::DiskFull, message, hint));
            }
        }
    }

    /// Follows a notice of an open job.
    pub(super) fn on_notice(&mut self, ctx: &mut Context, job: JobId, notice: &Notice) {
        let id = |chunk: &ChunkIndex| StepId { job, chunk: *chunk };
        match notice {
            Notice::Sealed { chunk, worker } => self.succeed(ctx, id(chunk), *worker),
            Notice::GivenUp { chunk, worker, note } => {
                self.fail(ctx, id(chunk), Some(*worker), note.clone());
            }
            Notice::Failed { chunk, worker, note, .. } => {
                self.on_setback(ctx, id(chunk), *worker, note.diagnostic());
            }
            Notice::Dropped { chunk, worker, note } => {
                self.on_setback(ctx, id(chunk), *worker, note.diagnostic());
                if let Some(step) = self.steps.get_mut(&id(chunk)) {
                    step.is_dropped = true;
                    step.setback = None;
                    let _ = step.order.news.try_send(StepNews::Dropped(note.diagnostic()));
                }
            }
            Notice::Banned { peer } => self.on_banned(ctx, job, peer),
            Notice::Disagreement { .. } | Notice::Outvoted { .. } | Notice::Lost { .. } => {}
        }
    }

    /// Ends a run that has failed, or whose output has not arrived. Its job decides if the step runs again.
    pub(super) fn on_setback(
        &mut self,
        ctx: &Context,
        id: StepId,
        worker: NodeId,
        reason: Diagnostic,
    ) {
        let Some(step) = self.steps.get_mut(&id) else { return };
        step.setback = Some(reason);
        if let Some(run) = self.runs.get_mut(id, worker) {
            run.finish(ctx.node.now());
        }
        self.runs.end(id, worker, ctx.node.now(), true);
    }

    /// Warns the user if a node that has lied has returned outputs before.
    fn on_banned(&self, ctx: &Context, job: JobId, peer: &NodeId) {
        let earlier = ctx.jobs.author(&job).and_then(|author| author.by.get(peer));
        let Some((earlier, (_, step))) = earlier.zip(self.of(job).next()) else { return };
        let machine = ctx.node.net.names().label(peer);
        let message = format!(
            "{machine} has returned a wrong result, and {earlier} of the earlier steps are from it"
        );
        let hint = "run them again; --trust quorum checks each result first";
        let _ = step.order.news.try_send(StepNews::Doubt(Diagnostic::new(message, hint)));
    }

    /// Returns the unfinished steps of a job, the oldest first.
    fn of(&self, job: JobId) -> impl Iterator<Item = (&StepId, &Step)> {
        let id = |chunk| StepId { job, chunk: ChunkIndex(chunk) };
        self.steps.range(id(0)..=id(u32::MAX))
    }

    /// Ends a step whose output is final.
    fn succeed(&mut self, ctx: &mut Context, id: StepId, worker: NodeId) {
        let Some(Step { order, cpu, output: Some(file), .. }) = self.steps.get(&id) else { return };
        let file = file.clone();
        let status = status(file.path.as_ref());
        if let Some(author) = ctx.jobs.author_mut(&id.job) {
            author.count_time(worker, *cpu);
        }
        if let Some(job) = self.jobs.get_mut(&id.job)
            && status != 0
        {
            let message = format!("the command has ended with exit status {status}");
            let note =
                FailureNote::new(FailureKind::Exit, message, "read what the step has printed");
            let finding = Finding::of_failure(&note).at(worker, ctx.node.me);
            job.tally.add_failure(id.chunk, &order.name, finding);
        }
        let end = StepEnd::Output(ctx.node.net.names().label(&worker), file);
        self.end(ctx, id, status != 0, Some(end));
    }

    /// Ends a step without an output. It has failed at `worker`, if that matters.
    fn fail(&mut self, ctx: &mut Context, id: StepId, worker: Option<NodeId>, note: FailureNote) {
        let Some(step) = self.steps.get(&id) else { return };
        let _job = spans::job(id.job).entered();
        debug!(parent: &spans::chunk(worker, id.chunk), "a step is given up: {}", note.diagnostic().inline());
        if let Some(job) = self.jobs.get_mut(&id.job) {
            let finding = Finding::of_failure(&note).at(worker.unwrap_or(ctx.node.me), ctx.node.me);
            job.tally.add_failure(id.chunk, &step.order.name, finding);
        }
        if let Some(run) = worker.and_then(|worker| self.runs.get_mut(id, worker)) {
            run.finish(ctx.node.now());
        }
        let machine = worker.map(|worker| ctx.node.net.names().label(&worker));
        self.end(ctx, id, true, Some(StepEnd::Failed(machine, note)));
    }

    /// Ends a step, and all its runs. Without an `end`, nobody waits for it any more.
    fn end(&mut self, ctx: &mut Context, id: StepId, has_failed: bool, end: Option<StepEnd>) {
        let Some(step) = self.steps.remove(&id) else { return };
        let now = ctx.node.now();
        self.runs.end_all(id, now, has_failed);
        self.is_changed = true;
        ctx.input(id.job, Input::Withdraw(id.chunk));
        ctx.jobs.get(&id.job).inspect(|state| state.prefetch.entries.remove_own(id.chunk));
        ctx.node.blobs.stop_serving(&served_as(id));
        step.lent.inspect(|id| ctx.node.blobs.forget(id));
        if let Some(job) = self.jobs.get_mut(&id.job) {
            job.steps -= 1;
            job.used = now;
            job.tally.cancelled.extend(end.is_none().then_some(id.chunk.0));
        }
        // The receiver may be gone.
        let _ = end.map(|end| step.order.end.send(end));
    }

    /// Ends the steps of a job that has closed, perhaps because of `trouble`. Returns what has become of all its steps.
    pub(super) fn on_close(
        &mut self,
        ctx: &mut Context,
        job: JobId,
        trouble: Option<&str>,
    ) -> Option<StepsTally> {
        let mut tally = self.jobs.remove(&job)?.tally;
        let message = trouble.unwrap_or("its job was cancelled, or your running essaim has ended");
        let note = FailureNote::new(FailureKind::Worker, message, "run the command again");
        for id in self.of(job).map(|(id, _)| *id).collect::<Vec<_>>() {
            tally.cancelled.push(id.chunk.0);
            self.end(ctx, id, true, Some(StepEnd::Failed(None, note.clone())));
        }
        Some(tally)
    }

    /// Ends the steps that nobody waits for or whose inputs have changed, tells the others why they wait, and closes idle jobs.
    pub(super) fn tend(&mut self, ctx: &mut Context) {
        let now = ctx.node.now();
        let passed = now - std::mem::replace(&mut self.tended, now);
        for id in self.steps.keys().copied().collect::<Vec<_>>() {
            let Some(Step { order, .. }) = self.steps.get(&id) else { continue };
            if order.end.is_closed() {
                self.end(ctx, id, true, None);
            } else if let Some((_, message)) = order.inputs.changed_file() {
                let note = FailureNote::new(FailureKind::InputMissing, message, input_watch::HINT);
                self.fail(ctx, id, None, note);
            }
        }
        self.close_idle(ctx);
        if self.steps.is_empty() {
            return;
        }
        let seatings = self.seatings(ctx);
        self.look_for_awaited(ctx);
        self.expect_members(ctx, &seatings);
        self.tell_waiting(ctx, &seatings);
        self.sample(ctx, &seatings, passed.min(SAMPLED));
        self.is_changed = true;
    }

    fn close_idle(&mut self, ctx: &mut Context) {
        let now = ctx.node.now();
        // The first step of a job may have been cancelled before it was pushed.
        for state in ctx.jobs.states().filter(|state| state.is_open() && state.author.is_some()) {
            self.jobs.entry(state.location.job).or_insert(OpenJob::new(now));
        }
        let idle = if self.jobs.len() > OPEN_JOBS { CROWDED_IDLE } else { IDLE };
        for (id, job) in &self.jobs {
            if job.steps == 0 && now >= job.used + idle {
                ctx.input(*id, Input::Complete);
            }
        }
    }

    /// Tells each job if a step that has failed at all its members can wait for another one.
    fn expect_members(&self, ctx: &mut Context, seatings: &Seatings) {
        for (id, seating) in seatings {
            let Some((job, state)) = self.jobs.get(id).zip(ctx.jobs.get(id)) else { continue };
            let is_expected = job.expects_member(ctx, state, seating);
            if let Some(state) = ctx.jobs.get_mut(id) {
                state.member.expect_member(is_expected);
            }
        }
    }
}

/// Tells the job of a trusted step which nodes hold its inputs: this one, and those of the others that hold most.
fn locate(ctx: &mut Context, id: StepId, order: &NewStep) {
    let Some(state) = ctx.jobs.get(&id.job).filter(|state| state.has_trusted_steps) else { return };
    let holdings = ctx.node.net.holdings();
    let bytes = order.blobs.iter().map(|blob| blob.len).sum();
    let mut held = BTreeMap::<NodeId, u64>::new();
    let is_confined = order.awaited.is_some() || order.stays_here && state.recourse.can_run_here;
    if let Some((name, _)) = &order.awaited {
        held.extend(holdings.of(&name.id).into_iter().map(|node| (node, bytes)));
    } else if is_confined {
        held.insert(ctx.node.me, bytes);
    } else {
        for blob in order.blobs.iter().filter(|blob| blob.len >= NEAR_BYTES) {
            for node in holdings.of(&blob.id) {
                *held.entry(node).or_default() += blob.len;
            }
        }
        let most = held.values().copied().max();
        held.retain(|_, bytes| Some(*bytes) == most);
        held.extend((bytes > 0).then_some((ctx.node.me, bytes)));
    }
    ctx.input(id.job, Input::Located(id.chunk, Whereabouts { held, is_confined }));
}

fn has_trusted_steps(ctx: &Context, job: &JobId) -> bool {
    ctx.jobs.get(job).is_some_and(|state| state.has_trusted_steps)
}

/// Returns the name under which the store serves the inputs of a step.
fn served_as(StepId { job, chunk }: StepId) -> JobId {
    JobId(blake3::derive_key("essaim 2026 step v1", &encode(&(job, chunk))))
}

/// Returns the exit status in the output of a step. It has just been written, so the disk is not read.
fn status(output: &Path) -> u8 {
    let ending = SealedOutput::of_step(output).ok().and_then(|output| output.ending().ok()?);
    ending.map_or(0, |(status, _)| status)
}
