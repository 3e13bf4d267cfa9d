//! Thread pool that runs chunks from a queue. Requests go in, and reports come out.
//!
//! Chunks run in order of arrival over all jobs; chunks of a program that is still compiling wait
//! separately. Reports are collected for about a millisecond, so that a chunk of some microseconds
//! costs no wake-up. A long chunk is reported as started at the second tick of the epoch, together
//! with the reports that wait.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use essaim_jobs::Role;
use essaim_wasi::{Chunk, Disk, Input, ProgramSpec, StopFlag, with_values};

use crate::admission::Lanes;
use crate::engine::{Engine, Mode};
use crate::error::{EngineError, Failure, ProgramError, bounded};
use crate::limits::OnTurn;
use crate::message::{Compilation, ProgramId, Report, Request};
use crate::meter::Meter;
use crate::module::PROGRAM_BYTES;
use crate::outbox::Outbox;
use crate::program::{Hooks, Program};
use crate::stack::THREAD_STACK_BYTES;

/// Maximum number of programs loaded or being compiled in a worker.
pub(crate) const PROGRAMS: usize = 256;
/// Maximum number of jobs stored by a worker at the same time.
pub(crate) const JOBS: usize = 65_536;
/// Maximum number of chunks waiting in a worker's queue.
pub(crate) const QUEUED: usize = 1 << 20;
/// Maximum number of reports in a batch, and maximum delay until a batch is sent. The delay applies
/// while chunks finish.
const REPORTS: usize = 256;
const REPORT_EVERY: Duration = Duration::from_millis(1);

/// Pool of threads that run chunks. Dropping the pool forgets waiting chunks and stops running
/// ones.
pub struct Pool {
    shared: Arc<Shared>,
    /// Queue of programs for the compiler thread. `None` if the only program is compiled already.
    compiler: Option<SyncSender<(ProgramId, Input)>>,
}

struct Shared {
    /// WebAssembly engines, one for each requested compilation mode.
    engines: Mutex<Vec<Engine>>,
    threads: rayon::ThreadPool,
    queue: Mutex<Queue>,
    /// Flags that interrupt running chunks, one flag per thread. Changed with the queue locked.
    stops: Vec<StopFlag>,
    report: Box<dyn Fn(Vec<Report>) + Send + Sync>,
    /// Disk for the files of chunks whose jobs have one.
    disk: Disk,
}

#[derive(Default)]
struct Queue {
    /// Chunks that are ready to run, grouped by memory limit.
    ready: Lanes<(), Item>,
    /// Number of chunks waiting for the compilation of their program.
    held: usize,
    programs: HashMap<ProgramId, Loading>,
    jobs: HashMap<u64, (ProgramId, Arc<ProgramSpec>)>,
    /// Ticket number and memory limit of each thread's running chunk.
    running: Vec<Option<(u64, u64)>>,
    /// Number of threads that run chunks or are about to start one.
    active: usize,
}

impl Queue {
    /// Returns the memory limit of the first waiting chunk that fits into the free memory.
    fn first_open(&self, now: Instant) -> Option<u64> {
        let running = self.running.iter().flatten().map(|(_, bytes)| *bytes);
        let open = self.ready.open(running, 0, now, |()| true);
        open.min_by_key(|lane| lane.first()).map(|lane| lane.bytes)
    }

    /// Removes and returns the first waiting chunk that fits into the free memory. Thread number
    /// `thread` will run it.
    fn take(&mut self, thread: usize) -> Option<Item> {
        let now = Instant::now();
        let bytes = self.first_open(now)?;
        let item = self.ready.pop((), bytes, now)?;
        self.running[thread] = Some((item.chunk.ticket, bytes));
        Some(item)
    }

    /// Removes a program, and returns the ticket numbers of the chunks waiting for its compilation.
    fn remove(&mut self, program: ProgramId) -> Vec<u64> {
        let held = self.programs.remove(&program).map(|loading| loading.held).unwrap_or_default();
        self.held -= count(&held);
        held.iter().flat_map(|held| &held.chunks).map(|chunk| chunk.ticket).collect()
    }
}

/// Program that is already compiled, or still being compiled.
#[derive(Default)]
struct Loading {
    program: Option<Program>,
    /// True if the program was reported as loaded, so that its chunks may run.
    open: bool,
    /// Chunks that arrived before their program was ready.
    held: Vec<Held>,
}

/// Chunks waiting for the compilation of their program.
struct Held {
    spec: Arc<ProgramSpec>,
    role: Role,
    chunks: Vec<Chunk>,
}

/// Chunk that is ready to run, with the data shared by all chunks of its job.
struct Item {
    work: Arc<Work>,
    chunk: Chunk,
}

struct Work {
    program: Program,
    spec: Arc<ProgramSpec>,
    role: Role,
}

impl Pool {
    /// Starts a pool of threads that run chunks, and a compiler thread. The pool has `threads`
    /// threads, at least one. `report` receives batches from several threads at a time, and blocks
    /// the calling thread while it runs.
    ///
    /// # Errors
    /// Returns an error if a thread cannot be started.
    pub fn new(
        engine: Engine,
        threads: usize,
        report: impl Fn(Vec<Report>) + Send + Sync + 'static,
    ) -> Result<Pool, EngineError> {
        let disk: Disk = Arc::new(|| Ok((Arc::new(tempfile::tempfile()?), u64::MAX)));
        let shared = Shared::new(engine, threads, disk, report)?;
        let (compiler, programs) = sync_channel(PROGRAMS);
        std::thread::Builder::new()
            .name("essaim-compile".to_owned())
            .spawn({
                let shared = shared.clone();
                move || shared.compile_all(&programs)
            })
            .map_err(|e| EngineError::Thread { message: bounded(e) })?;
        Ok(Pool { shared, compiler: Some(compiler) })
    }

    /// Returns a pool that runs the chunks of one compiled program on a single thread. No thread is
    /// started later.
    pub(crate) fn of_one(
        engine: Engine,
        id: ProgramId,
        program: &Program,
        disk: Disk,
        report: impl Fn(Vec<Report>) + Send + Sync + 'static,
    ) -> Result<Pool, EngineError> {
        let shared = Shared::new(engine, 1, disk, report)?;
        let loading = Loading { program: Some(program.clone()), open: true, held: Vec::new() };
        shared.queue().programs.insert(id, loading);
        Ok(Pool { shared, compiler: None })
    }

    /// Accepts a request from the node, for example to run chunks. Blocks for a short lock and for
    /// `report` at most; every answer is a report.
    pub fn submit(&self, request: Request) {
        match request {
            Request::Load { program, bytes } => self.load(program, bytes),
            Request::Job { job, program, spec } => {
                let mut queue = self.shared.queue();
                // A job beyond the limit stays unknown: its chunks fail as not loaded.
                if queue.jobs.len() < JOBS || queue.jobs.contains_key(&job) {
                    queue.jobs.insert(job, (program, Arc::new(spec)));
                }
            }
            Request::Run { job, role, chunks } => self.shared.run(job, role, chunks),
            Request::Stop { tickets } => self.shared.stop(&tickets.into_iter().collect()),
            Request::ForgetJob { job } => {
                self.shared.queue().jobs.remove(&job);
            }
            Request::ForgetProgram { program } => self.shared.forget(program),
        }
    }

    /// Returns the progress of compiling a program, which is not known here. Returns `None` if the
    /// program is unknown or compiled already.
    #[must_use]
    pub fn compilation(&self, program: ProgramId) -> Option<Compilation> {
        let queue = self.shared.queue();
        let is_compiled = queue.programs.get(&program)?.program.is_some();
        (!is_compiled).then_some(Compilation { percent: None })
    }

    /// Returns the number of threads that run chunks.
    pub(crate) fn threads(&self) -> usize {
        self.shared.stops.len()
    }

    fn load(&self, program: ProgramId, bytes: Input) {
        let mut queue = self.shared.queue();
        let answer = match queue.programs.get(&program) {
            Some(Loading { program: None, .. }) => return,
            Some(Loading { program: Some(_), .. }) => Report::Loaded { program },
            None => {
                let send = |compiler: &SyncSender<_>| compiler.try_send((program, bytes)).is_ok();
                if queue.programs.len() < PROGRAMS && self.compiler.as_ref().is_some_and(send) {
                    queue.programs.insert(program, Loading::default());
                    return;
                }
                Report::Refused { program, error: ProgramError::TooMany { most: PROGRAMS as u64 } }
            }
        };
        drop(queue);
        (self.shared.report)(vec![answer]);
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        let mut queue = self.shared.queue();
        queue.ready.clear();
        queue.programs.clear();
        self.shared.stops.iter().for_each(StopFlag::stop);
    }
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let queue = self.shared.queue();
        f.debug_struct("Pool")
            .field("threads", &self.threads())
            .field("waiting", &(queue.ready.len() + queue.held))
            .field("running", &queue.running.iter().flatten().count())
            .finish()
    }
}

impl Shared {
    fn new(
        engine: Engine,
        threads: usize,
        disk: Disk,
        report: impl Fn(Vec<Report>) + Send + Sync + 'static,
    ) -> Result<Arc<Shared>, EngineError> {
        let threads = threads.max(1);
        let total_bytes = engine.0.config.total_bytes;
        Ok(Arc::new(Shared {
            engines: Mutex::new(vec![engine]),
            threads: rayon_pool("essaim-run", threads)?,
            queue: Mutex::new(Queue {
                ready: Lanes::new(total_bytes),
                running: vec![None; threads],
                ..Queue::default()
            }),
            stops: (0..threads).map(|_| StopFlag::default()).collect(),
            report: Box::new(report),
            disk,
        }))
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run(self: &Arc<Self>, job: u64, role: Role, chunks: Vec<Chunk>) {
        let mut queue = self.queue();
        let failure = 'queued: {
            if queue.ready.len() + queue.held + chunks.len() > QUEUED {
                break 'queued Failure::QueueFull { most: QUEUED as u64 };
            }
            let Some((program, spec)) = queue.jobs.get(&job).cloned() else {
                break 'queued Failure::NotLoaded;
            };
            let count = chunks.len();
            match queue.programs.get_mut(&program) {
                None => break 'queued Failure::NotLoaded,
                Some(Loading { program: Some(ready), open: true, .. }) => {
                    let program = ready.clone();
                    self.enqueue(&mut queue, program, Held { spec, role, chunks });
                }
                Some(loading) => {
                    loading.held.push(Held { spec, role, chunks });
                    queue.held += count;
                }
            }
            return;
        };
        drop(queue);
        self.fail(chunks.into_iter().map(|chunk| chunk.ticket), &failure);
    }

    /// Queues chunks of a loaded program, and wakes idle threads to run them.
    fn enqueue(self: &Arc<Self>, queue: &mut Queue, program: Program, held: Held) {
        let work = Arc::new(Work { program, spec: held.spec, role: held.role });
        for chunk in held.chunks {
            // A chunk gets at most this machine's limit.
            let bytes = work.spec.memory_of(&chunk).min(work.program.host_memory_bytes());
            queue.ready.push((), bytes, Item { work: work.clone(), chunk });
        }
        let wanted = queue.ready.len().min(self.stops.len() - queue.active);
        queue.active += wanted;
        for _ in 0..wanted {
            let shared = self.clone();
            self.threads.spawn(move || shared.drain());
        }
    }

    /// Stops the given chunks: removes waiting ones from the queue, and interrupts running ones.
    fn stop(&self, tickets: &HashSet<u64>) {
        let mut queue = self.queue();
        let mut stopped = Vec::new();
        let mut keep = |chunk: &Chunk| {
            let keep = !tickets.contains(&chunk.ticket);
            if !keep {
                stopped.push(chunk.ticket);
            }
            keep
        };
        queue.ready.retain(|item| keep(&item.chunk));
        let mut held_now = 0;
        for held in queue.programs.values_mut().flat_map(|loading| &mut loading.held) {
            held.chunks.retain(&mut keep);
            held_now += held.chunks.len();
        }
        queue.held = held_now;
        for (running, stop) in queue.running.iter().zip(&self.stops) {
            if running.is_some_and(|(ticket, _)| tickets.contains(&ticket)) {
                stop.stop();
            }
        }
        drop(queue);
        self.fail(stopped, &Failure::Stopped);
    }

    fn forget(&self, program: ProgramId) {
        let mut queue = self.queue();
        let held = queue.remove(program);
        drop(queue);
        self.fail(held, &Failure::NotLoaded);
    }

    /// Reports the failure of chunks that did not run.
    fn fail(&self, tickets: impl IntoIterator<Item = u64>, failure: &Failure) {
        let reports: Vec<Report> = tickets
            .into_iter()
            .map(|ticket| Report::Failed {
                ticket,
                failure: failure.clone(),
                cpu_micros: 0,
                wall_micros: 0,
            })
            .collect();
        if !reports.is_empty() {
            (self.report)(reports);
        }
    }

    /// Compiles the queued programs one after another. Each compilation uses as many threads as run
    /// chunks. The threads are started anew each time: they would mostly be idle, and chunks must
    /// not wait for them.
    fn compile_all(self: &Arc<Self>, programs: &Receiver<(ProgramId, Input)>) {
        while let Ok((program, bytes)) = programs.recv() {
            let compiled = catch_unwind(AssertUnwindSafe(|| {
                match rayon_pool("essaim-compile", self.stops.len()) {
                    Ok(threads) => threads.install(|| self.compile(program.mode, &bytes)),
                    Err(_) => self.compile(program.mode, &bytes),
                }
            }))
            .unwrap_or_else(|_| {
                Err(ProgramError::Compile { message: "the compiler panicked".to_owned() })
            });

            match compiled {
                Ok(ready) => self.open(program, &ready),
                Err(error) => self.refuse(program, error),
            }
        }
    }

    fn compile(&self, mode: Mode, bytes: &Input) -> Result<Program, ProgramError> {
        if bytes.len() > PROGRAM_BYTES {
            return Err(ProgramError::TooLarge { bytes: bytes.len(), most: PROGRAM_BYTES });
        }
        let bytes = bytes.bytes().map_err(|e| ProgramError::Host { message: bounded(e) })?;
        let mut engines = self.engines.lock().unwrap_or_else(PoisonError::into_inner);
        let engine = match engines.iter().find(|engine| engine.mode() == mode) {
            Some(engine) => engine.clone(),
            None => {
                let engine = engines[0]
                    .in_mode(mode)
                    .map_err(|e| ProgramError::Host { message: e.to_string() })?;
                engines.push(engine.clone());
                engine
            }
        };
        drop(engines);
        engine.load(&bytes)
    }

    /// Removes a program that cannot run, and reports its rejection to the node. Also reports the
    /// failure of the chunks that waited for it.
    fn refuse(&self, program: ProgramId, error: ProgramError) {
        let mut queue = self.queue();
        if queue.programs.get(&program).is_none_or(|loading| loading.program.is_some()) {
            return;
        }
        let held = queue.remove(program);
        drop(queue);
        (self.report)(vec![Report::Refused { program, error }]);
        self.fail(held, &Failure::NotLoaded);
    }

    /// Reports a program as loaded, and queues the chunks waiting for it. The chunks keep their
    /// order.
    fn open(self: &Arc<Self>, program: ProgramId, ready: &Program) {
        match self.queue().programs.get_mut(&program) {
            Some(loading) if loading.program.is_none() => loading.program = Some(ready.clone()),
            // The program was forgotten, or forgotten and loaded again.
            _ => return,
        }
        (self.report)(vec![Report::Loaded { program }]);
        let mut queue = self.queue();
        let Some(loading) =
            queue.programs.get_mut(&program).filter(|loading| loading.program.is_some())
        else {
            return;
        };
        loading.open = true;
        let held = std::mem::take(&mut loading.held);
        queue.held -= count(&held);
        for held in held {
            self.enqueue(&mut queue, ready.clone(), held);
        }
    }

    /// Runs chunks on the calling thread until no further chunk can start.
    fn drain(self: Arc<Self>) {
        let Some(me) = rayon::current_thread_index() else {
            return;
        };
        let shared = Arc::clone(&self);
        let outbox = Arc::new(Outbox::new(move |reports| (shared.report)(reports)));
        let on_turn: OnTurn = {
            let outbox = outbox.clone();
            Arc::new(move || outbox.turn())
        };
        let mut meter = Meter::start();
        let mut sent = meter.read_at();
        while let Some(Item { work, chunk }) = self.next(me) {
            let ticket = chunk.ticket;
            let stop = &self.stops[me];
            outbox.begin(ticket, work.spec.limits.first_memory_bytes);
            let parts = Arc::clone(&outbox);
            let hooks = Hooks {
                on_turn: Some(on_turn.clone()),
                progress: outbox.progress.clone(),
                drain: Some(Box::new(move |at, bytes| {
                    parts.pass(Report::Part { ticket, at, bytes });
                })),
                disk: Some(Arc::clone(&self.disk)),
            };
            let result = with_values(&work.spec, work.role, &chunk).map_err(Failure::from);
            let result =
                result.and_then(|job| work.program.execute(&job, work.role, chunk, stop, hooks));
            let report =
                Report::last(ticket, result.map(|done| (done.output, done.fuel)), meter.lap());
            let due = meter.read_at() - sent >= REPORT_EVERY;
            if outbox.end(report) >= REPORTS || due {
                outbox.send();
                sent = Instant::now();
            }
        }
        outbox.send();
    }

    /// Returns the next chunk for a thread to run. `None` if no chunk is runnable or fits into
    /// memory.
    fn next(self: &Arc<Self>, me: usize) -> Option<Item> {
        let mut queue = self.queue();
        queue.running[me] = None;
        let item = queue.take(me);
        match item {
            Some(_) => self.stops[me].clear(),
            None => queue.active -= 1,
        }
        // A thread that ended for lack of memory may find some now; each thread wakes the next.
        let coming = queue.active - queue.running.iter().flatten().count();
        if queue.active < self.stops.len()
            && queue.ready.len() > coming
            && queue.first_open(Instant::now()).is_some()
        {
            queue.active += 1;
            let shared = Arc::clone(self);
            self.threads.spawn(move || shared.drain());
        }
        item
    }
}

/// Returns the total number of chunks waiting for the compilation of their program.
fn count(held: &[Held]) -> usize {
    held.iter().map(|held| held.chunks.len()).sum()
}

fn rayon_pool(name: &'static str, threads: usize) -> Result<rayon::ThreadPool, EngineError> {
    rayon::ThreadPoolBuilder::new()
        .num_threads(threads)
        .stack_size(THREAD_STACK_BYTES)
        .thread_name(move |i| format!("{name}-{i}"))
        .build()
        .map_err(|e| EngineError::Thread { message: bounded(e) })
}
