//! Supervisor of the sandbox processes that run the chunks. Each process has a worker, which is a
//! thread of the node ([`worker`]); all workers take chunks from one queue ([`super::queue`]).

use std::collections::BTreeMap;
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};
use std::{fmt, thread};

use essaim_jobs::AuthorId;
use essaim_wasi::{Input, ProgramSpec};

use super::cache::{Cache, is_compiled};
use super::compile::Cancel;
use super::handle::Handle;
use super::queue::{Core, GpuState, Loading, Queue, Uncompiled};
use super::shared::Shared;
use super::{ProcessConfig, worker};
use crate::admission::Lanes;
use crate::error::{EngineError, ProgramError, bounded};
use crate::message::{Compilation, ProgramId, Report, Request, Shortage};
use crate::pool::{JOBS, PROGRAMS};

/// Maximum number of programs compiled at the same time. One compiler is for this node's user, who
/// never waits for others, and two are for everybody else.
const COMPILERS: usize = 3;

/// Runs each chunk in a sandbox process. Dropping the value ends the processes.
pub struct Processes {
    shared: Arc<Shared>,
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
        let gpus = config.native.as_ref().map_or(0, |host| host.gpus().len());
        let queue = Queue {
            ready: Lanes::new(config.total_bytes),
            memory_bytes: config.memory_bytes,
            gpus: vec![GpuState::default(); gpus],
            lent: config.cpus,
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
        let shared = &processes.shared;
        let refused = |e| EngineError::Thread { message: bounded(e) };
        for _ in 0..shared.config.cpus {
            worker::add(shared, &mut shared.queue(), Some(Core::Lent)).map_err(refused)?;
        }
        for number in 0..COMPILERS {
            let shared = Arc::clone(shared);
            let thread = thread::Builder::new().name(format!("essaim-compile-{number}"));
            thread.spawn(move || shared.compile_all()).map_err(refused)?;
        }
        if gpus > 0 {
            let shared = Arc::clone(shared);
            let thread = thread::Builder::new().name("essaim-gpus".to_owned());
            thread.spawn(move || shared.survey_gpus()).map_err(refused)?;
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
                queue.suspend_compilers();
            }
            Request::Run { job, role, chunks } => self.shared.run(job, role, chunks),
            Request::Stop { tickets } => self.shared.stop(&tickets.into_iter().collect()),
            Request::ForgetJob { job } => {
                let mut queue = self.shared.queue();
                queue.jobs.remove(&job);
                queue.learned.remove(&job);
                queue.pauses.end(job);
                queue.suspend_compilers();
                drop(queue);
                // An idle process may have the data files of the job.
                self.shared.wake_all();
            }
            Request::ForgetProgram { program } => self.shared.forget(program),
        }
    }

    /// Lets `cpus` sandbox processes run, and suspends the others within milliseconds. Processes
    /// with chunks have precedence, first those of this node's user. With 0, the compilers are
    /// suspended, too. Cores that the user has claimed ([`Processes::claim`]) keep working.
    pub fn lend(&self, cpus: usize) {
        let mut queue = self.shared.queue();
        queue.lent = cpus.min(self.shared.config.cpus);
        worker::assign_cores(&self.shared, queue);
    }

    /// Lets the programs of this node's user run on `cores` cores, even if fewer are lent or
    /// configured. Other authors keep to the lent cores. Replaces the previous claim.
    pub fn claim(&self, cores: usize) {
        let mut queue = self.shared.queue();
        queue.claimed = cores;
        worker::assign_cores(&self.shared, queue);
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
        let running =
            queue.workers.iter().filter_map(|worker| Some(worker.child.as_ref()?.child.id()));
        running.chain(compilers).collect()
    }

    /// Returns the process ID of each sandbox process for native programs, with the CPU time of all
    /// processes that it has started.
    #[must_use]
    pub fn native_cpu(&self) -> Vec<(u32, Duration)> {
        let queue = self.shared.queue();
        let native = queue
            .workers
            .iter()
            .filter_map(|state| state.child.as_ref().filter(|handle| handle.is_native));
        let clocks: Vec<_> = native.map(|handle| (handle.child.id(), handle.clock())).collect();
        drop(queue);
        clocks.into_iter().map(|(pid, clock)| (pid, clock.read())).collect()
    }

    /// Returns the progress of compiling a program. Returns `None` if the program is unknown or
    /// compiled already.
    #[must_use]
    pub fn compilation(&self, program: ProgramId) -> Option<Compilation> {
        let queue = self.shared.queue();
        let loading = queue.programs.get(&program).filter(|loading| loading.compiled.is_none())?;
        Some(Compilation { percent: Some(loading.cancel.percent()) })
    }

    /// Lets no further chunk of a job start until [`Processes::resume`]. Returns the ticket numbers of its native chunks
    /// that have started since the last call.
    #[must_use]
    pub fn pause(&self, job: u64) -> Vec<u64> {
        self.shared.queue().pauses.begin(job)
    }

    /// Lets the chunks of a job start again.
    pub fn resume(&self, job: u64) {
        let mut queue = self.shared.queue();
        queue.pauses.end(job);
        if !queue.ready.is_empty() {
            self.shared.changed.notify_all();
        }
    }

    /// Returns the resource for which all chunks of a job have been waiting, if other jobs have it.
    #[must_use]
    pub fn shortage(&self, job: u64) -> Option<Shortage> {
        self.shared.queue().shortage(job, Instant::now())
    }

    /// True if the compiled program is loaded, or in the cache on the disk.
    #[must_use]
    pub fn is_compiled(&self, program: ProgramId) -> bool {
        let is_loaded = self
            .shared
            .queue()
            .programs
            .get(&program)
            .is_some_and(|program| program.compiled.is_some());
        is_loaded || is_compiled(&self.shared.config.cache, program)
    }

    fn load(&self, program: ProgramId, bytes: Input) {
        let mut queue = self.shared.queue();
        let answer = match queue.programs.get(&program) {
            Some(Loading { compiled: None, .. }) => return,
            Some(Loading { compiled: Some(_), .. }) => Report::Loaded { program },
            None if queue.programs.len() < PROGRAMS => {
                let cancel = Cancel::default();
                let source = Some(bytes.clone());
                let loading = Loading {
                    bytes: source,
                    compiled: None,

                    cancel: cancel.clone(),
                    held: Vec::new(),
                };
                queue.programs.insert(program, loading);
                let is_native =
                    |(of, job): &&(_, Arc<ProgramSpec>)| *of == program && job.program.is_native();
                let native = queue.jobs.values().find(is_native).map(|(_, job)| Arc::clone(job));
                queue.uncompiled.push(Uncompiled { program, bytes, cancel, native });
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
        queue.workers.iter_mut().filter_map(|worker| worker.child.as_mut()).for_each(Handle::kill);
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
