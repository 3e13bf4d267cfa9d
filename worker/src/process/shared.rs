//! State that the supervisor shares with its threads, and the operations that lock its queue: adding,
//! stopping and taking chunks, and compiling the programs for which they wait.

use std::collections::HashSet;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use essaim_jobs::Role;
use essaim_wasi::Chunk;

use super::ProcessConfig;
use super::cache::{self, Cache};
use super::child::cannot_compile;
use super::compile::{self, Terms};
use super::queue::{Batch, Item, Loading, Next, Queue, Service, Uncompiled, Work};
use crate::error::Failure;
use crate::message::{ProgramId, Report};
use crate::pool::QUEUED;

/// Interval between checks if a program may be compiled that has to wait for other authors.
const COMPILE_AGAIN: Duration = Duration::from_secs(1);
/// Interval between questions to the driver of the GPUs while a chunk waits for one.
const SURVEY_AGAIN: Duration = Duration::from_secs(1);

pub(super) struct Shared {
    pub(super) config: ProcessConfig,
    pub(super) cache: Cache,
    pub(super) queue: Mutex<Queue>,
    /// Signals new chunks and free memory to the workers with a core.
    pub(super) changed: Condvar,
    /// Signals to all threads that cores were given to other workers, or that a program was
    /// forgotten.
    pub(super) cores: Condvar,
    pub(super) report: Box<dyn Fn(Vec<Report>) + Send + Sync>,
}

impl Shared {
    pub(super) fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Wakes all threads that wait for the queue.
    pub(super) fn wake_all(&self) {
        self.changed.notify_all();
        self.cores.notify_all();
    }

    pub(super) fn report(&self, reports: Vec<Report>) {
        if !reports.is_empty() {
            (self.report)(reports);
        }
    }

    pub(super) fn run(&self, job: u64, role: Role, chunks: Vec<Chunk>) {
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
                needed: 0,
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
    pub(super) fn stop(&self, tickets: &HashSet<u64>) {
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
                // A native chunk may act on the world, so it ends at once.
                let is_native = worker.child.as_ref().is_some_and(|child| child.is_native);
                if is_native || worker.started == Some(ticket) {
                    worker.kill(ticket, Failure::Stopped);
                }
            }
        }
        drop(queue);
        // Memory may have been reserved for one of the dropped chunks.
        self.changed.notify_all();
        self.report(stopped);
    }

    pub(super) fn forget(&self, program: ProgramId) {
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

    /// Asks the driver which GPUs other programs use whenever chunks wait for one, until the supervisor is dropped.
    pub(super) fn survey_gpus(&self) {
        let Some(host) = &self.config.native else { return };
        let mut due = Instant::now();
        let mut queue = self.queue();
        while !queue.quit {
            let now = Instant::now();
            if !queue.wants_gpus() {
                queue = self.changed.wait(queue).unwrap_or_else(PoisonError::into_inner);
            } else if now < due && !queue.has_unknown_gpu(now) {
                let waited = self.changed.wait_timeout(queue, due - now);
                queue = waited.unwrap_or_else(PoisonError::into_inner).0;
            } else {
                if queue.begin_survey() {
                    drop(queue);
                    let are_busy = host.busy_gpus();
                    queue = self.queue();
                    queue.end_survey(&are_busy, Instant::now());
                }
                due = Instant::now() + SURVEY_AGAIN;
                // A process without a core may keep a GPU that is needed.
                self.wake_all();
            }
        }
    }

    /// Compiles the waiting programs until the supervisor is dropped.
    pub(super) fn compile_all(&self) {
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
        let Uncompiled { program, bytes, cancel, native } = next;
        let program = *program;
        let stops = cancel.stops();

        let compiled = match (native, &self.config.native) {
            (Some(job), Some(host)) => host.prepare(job, bytes),
            (Some(_), None) => Err(cannot_compile("native programs are not allowed")),
            (None, _) => compile::compile(&self.config, &self.cache, terms, program, bytes, cancel),
        };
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
        self.report(stopped(&abandoned));
        if let Some((bytes, cancel)) = source {
            self.cache.remove(&cache::name(program));
            let native = damaged.spec.program.is_native().then(|| Arc::clone(&damaged.spec));
            self.queue().uncompiled.push(Uncompiled { program, bytes, cancel, native });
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
        if !queue.ready.is_empty() || queue.suspended().next().is_some() {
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
            let had_core = queue.workers[worker].core.is_some();
            if let Some(batch) = queue.next(worker, current, since, micros, Instant::now()) {
                return Next::Run(batch);
            }
            let has_core = queue.workers[worker].core.is_some();
            if had_core && !has_core {
                self.cores.notify_all();
            }
            if queue.must_release_gpus(worker) {
                return Next::End;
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
        // A chunk that gets other GPUs needs a new process.
        if queue.workers[worker].kept.is_some() {
            return None;
        }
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

/// Creates failure reports for chunks whose output is no longer needed.
pub(super) fn stopped(items: &[Item]) -> Vec<Report> {
    items.iter().map(|item| failed(item.chunk.ticket, Failure::Stopped)).collect()
}
