//! Supervisor of the sandbox processes that run the chunks. Each process has a worker, which is a
//! thread of the node ([`worker`]); all workers take chunks from one queue ([`super::queue`]).

use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fmt, io, thread};

use essaim_jobs::{AuthorId, Role};

use super::ProcessConfig;
use super::cache::{self, Cache, is_compiled};
use super::compile::{self, Cancel, Terms};
use super::queue::{
    Batch, Item, Loading, Next, Queue, SPARE, Service, Uncompiled, Work, WorkerState,
};
use super::worker;
use crate::admission::Lanes;
use crate::error::{EngineError, Failure, ProgramError, bounded};
use crate::input::Input;
use crate::message::{Chunk, Compilation, ProgramId, Report, Request};
use crate::pool::{JOBS, PROGRAMS, QUEUED};
use crate::sandbox::Author;

/// Maximum number of programs compiled at the same time. One compiler is for this node's user, who
/// never waits for others, and two are for everybody else.
const COMPILERS: usize = 3;
/// Interval between checks if a program may be compiled that has to wait for other authors.
const COMPILE_AGAIN: Duration = Duration::from_secs(1);

/// Runs each chunk in a sandbox process. Dropping the value ends the processes.
pub struct Processes {
    shared: Arc<Shared>,
}

pub(super) struct Shared {
    pub(super) config: ProcessConfig,
    pub(super) cache: Cache,
    queue: Mutex<Queue>,
    /// Signals new chunks and free memory to the workers with a core.
    changed: Condvar,
    /// Signals to all threads that cores were given to other workers, or that a program was
    /// forgotten.
    cores: Condvar,
    report: Box<dyn Fn(Vec<Report>) + Send + Sync>,
}

impl Processes {
    /// Starts the threads that manage the sandbox processes. A process starts when there is a chunk
    /// for it. `report` receives batches from several threads at a time, and blocks the calling
    /// thread while it runs.
    ///
    /// # Errors
    /// Returns an error if a thread cannot be started, or if the folder for compiled programs
    /// cannot be used.
    pub fn new(
        mut config: ProcessConfig,
        report: impl Fn(Vec<Report>) + Send + Sync + 'static,
    ) -> Result<Processes, EngineError> {
        config.cpus = config.cpus.max(1);
        config.memory_bytes = config.memory_bytes.min(config.total_bytes);
        let cache = Cache::open(&config.cache, config.cache_bytes).map_err(|e| {
            EngineError::Cache { message: bounded(format!("{}: {e}", config.cache.display())) }
        })?;
        let queue = Queue {
            ready: Lanes::new(config.total_bytes),
            memory_bytes: config.memory_bytes,
            ..Queue::default()
        };
        let shared = Arc::new(Shared {
            config,
            cache,
            queue: Mutex::new(queue),
            changed: Condvar::new(),
            cores: Condvar::new(),
            report: Box::new(report),
        });
        // The threads end when this value is dropped, so it is created before them.
        let processes = Processes { shared };
        let (shared, refused) =
            (&processes.shared, |e| EngineError::Thread { message: bounded(e) });
        for _ in 0..shared.config.cpus {
            shared.add_worker(&mut shared.queue(), true).map_err(refused)?;
        }
        for number in 0..COMPILERS {
            let shared = Arc::clone(shared);
            let thread = thread::Builder::new().name(format!("essaim-compile-{number}"));
            thread.spawn(move || shared.compile_all()).map_err(refused)?;
        }
        Ok(processes)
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
                // An idle process may have the data files of the job.
                self.shared.wake_all();
            }
            Request::ForgetProgram { program } => self.shared.forget(program),
        }
    }

    /// Lets `cpus` sandbox processes run, and suspends the others within milliseconds. Processes
    /// with chunks have precedence, first those of this node's user. With 0, the compilers are
    /// suspended, too.
    pub fn lend(&self, cpus: usize) {
        let cpus = cpus.min(self.shared.config.cpus);
        let mut queue = self.shared.queue();
        queue.programs.values().for_each(|loading| loading.cancel.suspend(cpus == 0));
        let mut order: Vec<usize> = (0..queue.workers.len()).collect();
        order.sort_by_key(|&worker| {
            let worker = &queue.workers[worker];
            (worker.author() != Some(Author::Own), worker.window.is_empty(), !worker.lent)
        });
        for (rank, worker) in order.into_iter().enumerate() {
            let worker = &mut queue.workers[worker];
            if worker.lent != (rank < cpus) {
                worker.lent = rank < cpus;
                worker.signal();
            }
        }
        drop(queue);
        self.shared.wake_all();
    }

    /// Sets the weights by which other authors share the cores. An author without a weight has the
    /// highest one.
    pub fn set_weights(&self, weights: BTreeMap<AuthorId, u32>) {
        self.shared.queue().shares.set_weights(weights);
    }

    /// Returns the process IDs of all sandbox processes. They run chunks or compile programs.
    #[must_use]
    pub fn processes(&self) -> Vec<u32> {
        let queue = self.shared.queue();
        let compilers = queue.programs.values().filter_map(|loading| loading.cancel.process());
        let running = queue.workers.iter().filter_map(|worker| Some(worker.child.as_ref()?.id()));
        running.chain(compilers).collect()
    }

    /// Returns the progress of compiling a program. Returns `None` if the program is unknown or
    /// compiled already.
    #[must_use]
    pub fn compilation(&self, program: ProgramId) -> Option<Compilation> {
        let queue = self.shared.queue();
        let loading = queue.programs.get(&program).filter(|loading| loading.compiled.is_none())?;
        Some(Compilation { percent: Some(loading.cancel.percent()) })
    }

    /// True if the compiled program is in the cache on the disk.
    #[must_use]
    pub fn is_compiled(&self, program: ProgramId) -> bool {
        is_compiled(&self.shared.config.cache, program)
    }

    fn load(&self, program: ProgramId, bytes: Input) {
        let mut queue = self.shared.queue();
        let answer = match queue.programs.get(&program) {
            Some(Loading { compiled: None, .. }) => return,
            Some(Loading { compiled: Some(_), .. }) => Report::Loaded { program },
            None if queue.programs.len() < PROGRAMS => {
                let (cancel, source) = (Cancel::default(), Some(bytes.clone()));
                let loading = Loading {
                    bytes: source,
                    compiled: None,
                    cancel: cancel.clone(),
                    held: Vec::new(),
                };
                queue.programs.insert(program, loading);
                queue.uncompiled.push(Uncompiled { program, bytes, cancel });
                drop(queue);
                return self.shared.cores.notify_all();
            }
            None => {
                Report::Refused { program, error: ProgramError::TooMany { most: PROGRAMS as u64 } }
            }
        };
        drop(queue);
        self.shared.report(vec![answer]);
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        let mut queue = self.shared.queue();
        queue.quit = true;
        queue.ready.clear();
        queue.programs.drain().for_each(|(_, loading)| loading.cancel.cancel());
        for worker in &mut queue.workers {
            if let Some(child) = &mut worker.child {
                // A process that has ended by itself needs no signal.
                let _ = child.kill();
            }
        }
        drop(queue);
        self.shared.wake_all();
    }
}

impl fmt::Debug for Processes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let queue = self.shared.queue();
        f.debug_struct("Processes")
            .field("cores", &queue.cores())
            .field("waiting", &queue.waiting)
            .field(
                "running",
                &queue.workers.iter().filter(|worker| !worker.window.is_empty()).count(),
            )
            .finish()
    }
}

impl Shared {
    pub(super) fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Wakes all threads that wait for the queue.
    fn wake_all(&self) {
        self.changed.notify_all();
        self.cores.notify_all();
    }

    pub(super) fn report(&self, reports: Vec<Report>) {
        if !reports.is_empty() {
            (self.report)(reports);
        }
    }

    /// Starts the thread of a further worker, which has a core if `lent` is true.
    fn add_worker(self: &Arc<Self>, queue: &mut Queue, lent: bool) -> io::Result<()> {
        let (shared, number) = (Arc::clone(self), queue.workers.len());
        let thread = thread::Builder::new().name(format!("essaim-worker-{number}"));
        // The thread finds its state, because the queue is locked until then.
        thread.spawn(move || worker::serve(&shared, number))?;
        queue.workers.push(WorkerState { lent, ..WorkerState::default() });
        Ok(())
    }

    fn run(&self, job: u64, role: Role, chunks: Vec<Chunk>) {
        let mut queue = self.queue();
        let failure = if queue.waiting + chunks.len() > QUEUED {
            Failure::QueueFull { most: QUEUED as u64 }
        } else if let Some((program, spec)) = queue
            .jobs
            .get(&job)
            .cloned()
            .filter(|(program, _)| queue.programs.contains_key(program))
        {
            let items = chunks.into_iter().map(|chunk| Item {
                job,
                spec: Arc::clone(&spec),
                role,
                chunk,
                alone: false,
                evictions: 0,
            });
            queue.push(program, items);
            drop(queue);
            return self.changed.notify_all();
        } else {
            Failure::NotLoaded
        };
        drop(queue);
        self.report(
            chunks.into_iter().map(|chunk| failed(chunk.ticket, failure.clone())).collect(),
        );
    }

    /// Stops the given chunks: removes waiting ones from the queue, and ends running ones.
    fn stop(&self, tickets: &HashSet<u64>) {
        let mut queue = self.queue();
        let mut stopped = Vec::new();
        let mut keep = |item: &Item| {
            let keep = !tickets.contains(&item.chunk.ticket);
            if !keep {
                stopped.push(failed(item.chunk.ticket, Failure::Stopped));
            }
            keep
        };
        queue.ready.retain(&mut keep);
        queue.programs.values_mut().for_each(|loading| loading.held.retain(&mut keep));
        queue.waiting -= stopped.len();
        for worker in &mut queue.workers {
            let given: Vec<u64> = worker
                .window
                .iter()
                .map(|item| item.chunk.ticket)
                .filter(|ticket| tickets.contains(ticket))
                .collect();
            for ticket in given {
                // If the process has just died, the chunk must not run again.
                worker.abandoned.insert(ticket);
                if worker.started == Some(ticket) {
                    worker.kill(ticket, Failure::Stopped);
                }
            }
        }
        drop(queue);
        // Memory may have been reserved for one of the dropped chunks.
        self.changed.notify_all();
        self.report(stopped);
    }

    fn forget(&self, program: ProgramId) {
        let mut queue = self.queue();
        let Some(loading) = queue.programs.remove(&program) else { return };
        loading.cancel.cancel();
        queue.waiting -= loading.held.len();
        // Runnable chunks lose their compiled program.
        let lost = queue.ready.remove(|service| service.program == program);
        queue.waiting -= lost.len();
        drop(queue);
        self.wake_all();
        let lost = loading.held.into_iter().chain(lost);
        self.report(lost.map(|item| failed(item.chunk.ticket, Failure::NotLoaded)).collect());
    }

    /// Compiles the waiting programs until the supervisor is dropped.
    fn compile_all(&self) {
        let mut queue = self.queue();
        while !queue.quit {
            if let Some((next, terms)) = queue.next_program() {
                drop(queue);
                self.compile(&next, terms);
                queue = self.queue();
            } else if queue.uncompiled.is_empty() {
                queue = self.cores.wait(queue).unwrap_or_else(PoisonError::into_inner);
            } else {
                let waited = self.cores.wait_timeout(queue, COMPILE_AGAIN);
                queue = waited.unwrap_or_else(PoisonError::into_inner).0;
            }
        }
    }

    fn compile(&self, next: &Uncompiled, terms: Terms) {
        let Uncompiled { program, bytes, cancel } = next;
        let (program, stops) = (*program, cancel.stops());
        let compiled = compile::compile(&self.config, &self.cache, terms, program, bytes, cancel);
        let mut queue = self.queue();
        queue.end_compiling(cancel);
        let most = self.config.cache_bytes;
        let compiled = compiled.and_then(|file| queue.check_space(program, file, most));
        // The program may have been forgotten in the meantime, and even be loaded again.
        let is_same =
            |loading: &&mut Loading| loading.compiled.is_none() && loading.cancel.is_same(cancel);
        let Some(loading) = queue.programs.get_mut(&program).filter(is_same) else { return };
        match compiled {
            Ok(file) => {
                loading.compiled = Some(Arc::new(file));
                let held = std::mem::take(&mut loading.held);
                queue.waiting -= held.len();
                queue.push(program, held);
                drop(queue);
                self.report(vec![Report::Loaded { program }]);
                self.changed.notify_all();
            }
            // Another author has needed the compiler.
            Err(_) if cancel.stops() > stops => queue.uncompiled.push(next.clone()),
            Err(error) => {
                let held = queue.programs.remove(&program).map(|loading| loading.held);
                let held = held.unwrap_or_default();
                queue.waiting -= held.len();
                drop(queue);
                self.report(vec![Report::Refused { program, error }]);
                let failed = |item: &Item| failed(item.chunk.ticket, Failure::NotLoaded);
                self.report(held.iter().map(failed).collect());
            }
        }
    }

    /// Recompiles a program whose compiled form is unreadable, for example after a disk error. The
    /// chunks of the idle process of `worker` wait until then, like all others of the program.
    /// Returns false if that has already happened once.
    pub(super) fn compile_again(&self, worker: usize, damaged: &Batch) -> bool {
        let program = damaged.service.program;
        let mut queue = self.queue();
        let is_damaged = |loading: &&mut Loading| {
            loading.compiled.as_ref().is_some_and(|file| Arc::ptr_eq(file, &damaged.compiled))
        };
        // Otherwise another process has noticed it first, or the program is forgotten.
        let mut source = None;
        if let Some(loading) = queue.programs.get_mut(&program).filter(is_damaged) {
            let Some(bytes) = loading.bytes.take() else { return false };
            source = Some((bytes, loading.cancel.clone()));
            loading.compiled = None;
            let ready = queue.ready.remove(|service| service.program == program);
            queue.waiting -= ready.len();
            queue.push(program, ready);
        }
        let (window, abandoned) = queue.workers[worker].clear();
        self.give_back(queue, program, window);
        self.report(worker::stopped(&abandoned));
        if let Some((bytes, cancel)) = source {
            self.cache.remove(&cache::name(program));
            self.queue().uncompiled.push(Uncompiled { program, bytes, cancel });
            self.cores.notify_all();
        }
        true
    }

    /// Waits until a sandbox process has something to do, and returns the next action. The process
    /// has the data files of `data_job`.
    pub(super) fn take(
        &self,
        worker: usize,
        current: Option<Service>,
        data_job: Option<u64>,
        since: Instant,
        micros: u64,
    ) -> Next {
        let mut queue = self.queue();
        if !queue.ready.is_empty() {
            // Chunks that did not fit beside this worker's chunk may fit now beside those of
            // others.
            self.changed.notify_all();
        }
        let mut ends_at = None;
        loop {
            if queue.quit {
                return Next::Go;
            }
            if current.is_some_and(|current| !queue.programs.contains_key(&current.program)) {
                return Next::End;
            }
            let had_core = queue.workers[worker].lent;
            if let Some(batch) = queue.next(worker, current, since, micros, Instant::now()) {
                return Next::Run(batch);
            }
            let has_core = queue.workers[worker].lent;
            if had_core && !has_core {
                self.cores.notify_all();
            }
            if data_job.is_some_and(|job| !queue.jobs.contains_key(&job)) {
                ends_at.get_or_insert_with(|| Instant::now() + self.config.linger);
            }
            // New chunks do not wake the many workers without a core.
            let signal = if has_core { &self.changed } else { &self.cores };
            queue = match ends_at.map(|at| at.saturating_duration_since(Instant::now())) {
                None => signal.wait(queue).unwrap_or_else(PoisonError::into_inner),
                Some(Duration::ZERO) => return Next::End,
                Some(left) => {
                    signal.wait_timeout(queue, left).unwrap_or_else(PoisonError::into_inner).0
                }
            };
        }
    }

    /// Lets another author use the core of a sandbox process in the middle of a chunk, if it is the
    /// other author's turn. The chunk has used the CPU time `ran`.
    pub(super) fn preempt(self: &Arc<Self>, queue: &mut Queue, worker: usize, ran: Duration) {
        let has_spare = queue.workers.iter().any(WorkerState::is_spare);
        let own = queue.workers[worker].author();
        let has_rival = queue.ready.iter().any(|lane| Some(lane.kind.author) != own);
        if has_rival && !has_spare && queue.workers.len() < 2 * self.config.cpus + SPARE {
            // If the system refuses a thread, authors take turns as if all workers were in use.
            let _ = self.add_worker(queue, false);
        }
        if queue.preempt(worker, ran, Instant::now()) {
            self.cores.notify_all();
        }
    }

    /// Returns further chunks for a running sandbox process, if some can start now. They belong to
    /// the author and the program that the process serves.
    pub(super) fn take_more(
        &self,
        worker: usize,
        current: Service,
        since: Instant,
        micros: u64,
    ) -> Option<Batch> {
        let mut queue = self.queue();
        let now = Instant::now();
        match queue.choose(worker, Some(current), since, now)? {
            Work::Start(service, bytes) if service == current && !queue.quit => {
                queue.cut(worker, service, bytes, micros, now)
            }
            // Other work needs another process.
            _ => None,
        }
    }

    /// Requeues chunks that a sandbox process did not run. `queue` must have been locked since they
    /// were removed from the process: otherwise a request to stop them could miss them.
    pub(super) fn give_back(
        &self,
        mut queue: MutexGuard<'_, Queue>,
        program: ProgramId,
        items: Vec<Item>,
    ) {
        if queue.programs.contains_key(&program) {
            queue.push_front(program, items);
            drop(queue);
            return self.changed.notify_all();
        }
        drop(queue);
        self.report(
            items.iter().map(|item| failed(item.chunk.ticket, Failure::NotLoaded)).collect(),
        );
    }
}

/// Creates a report about a failed chunk. Its run times are 0.
pub(super) fn failed(ticket: u64, failure: Failure) -> Report {
    Report::Failed { ticket, failure, cpu_micros: 0, wall_micros: 0 }
}
