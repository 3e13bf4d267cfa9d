//! Workers that run chunks: threads of this process, or sandbox processes.

use std::collections::BTreeMap;
use std::sync::Arc;

use essaim_jobs::AuthorId;

use crate::engine::Engine;
use crate::error::EngineError;
use crate::message::{Compilation, ProgramId, Report, Request, Shortage};
use crate::pool::Pool;
use crate::process::native::Host;
use crate::process::{ProcessConfig, Processes};

/// Execution environment for chunks: threads or sandbox processes.
#[derive(Debug, Clone)]
pub enum Sandbox {
    /// Chunks run in threads of this process. Only the WebAssembly sandbox contains them.
    Threads(Engine, usize),
    /// Chunks run in separate sandbox processes.
    Processes(ProcessConfig),
}

impl Sandbox {
    /// Returns the consent to native programs, if there is one.
    #[must_use]
    pub fn native(&self) -> Option<Arc<Host>> {
        match self {
            Sandbox::Threads(..) => None,
            Sandbox::Processes(config) => config.native.clone(),
        }
    }
}

/// Workers that run chunks on request and report the results.
#[derive(Debug)]
pub enum Workers {
    /// Workers that are threads of this process.
    Threads(Pool),
    /// Workers that are separate sandbox processes.
    Processes(Processes),
}

impl Workers {
    /// Starts the workers that run chunks. `report` receives batches from several threads at a
    /// time, and blocks the calling thread while it runs.
    ///
    /// # Errors
    /// Returns an error if a thread cannot be started, or if the folder for compiled programs
    /// cannot be used.
    pub fn new(
        sandbox: Sandbox,
        report: impl Fn(Vec<Report>) + Send + Sync + 'static,
    ) -> Result<Workers, EngineError> {
        match sandbox {
            Sandbox::Threads(engine, threads) => {
                Pool::new(engine, threads, report).map(Workers::Threads)
            }
            Sandbox::Processes(config) => Processes::new(config, report).map(Workers::Processes),
        }
    }

    /// Limits the number of chunks that run at the same time to `cpus`. Further sandbox processes
    /// are suspended. Threads of this process cannot be stopped.
    pub fn lend(&self, cpus: usize) {
        match self {
            Workers::Threads(_) => {}
            Workers::Processes(processes) => processes.lend(cpus),
        }
    }

    /// Lets the programs of this node's user run on `cores` cores, even if fewer are lent. Replaces
    /// the previous claim. Returns the number of cores granted, which is lower only if this process
    /// has fewer threads for chunks.
    #[must_use]
    pub fn claim(&self, cores: usize) -> usize {
        match self {
            Workers::Threads(pool) => cores.min(pool.threads()),
            Workers::Processes(processes) => {
                processes.claim(cores);
                cores
            }
        }
    }

    /// Sets the weights by which other authors share the cores. An author without a weight has the
    /// highest one. Threads of this process run only chunks of this node's user.
    pub fn set_weights(&self, weights: BTreeMap<AuthorId, u32>) {
        match self {
            Workers::Threads(_) => {}
            Workers::Processes(processes) => processes.set_weights(weights),
        }
    }

    /// Returns the process IDs of all sandbox processes. They run chunks or compile programs.
    #[must_use]
    pub fn processes(&self) -> Vec<u32> {
        match self {
            Workers::Threads(_) => Vec::new(),
            Workers::Processes(processes) => processes.processes(),
        }
    }

    /// Returns the process ID of each sandbox process for native programs, with the CPU time of all
    /// processes that it has started.
    #[must_use]
    pub fn native_cpu(&self) -> Vec<(u32, std::time::Duration)> {
        match self {
            Workers::Threads(_) => Vec::new(),
            Workers::Processes(processes) => processes.native_cpu(),
        }
    }

    /// Returns the progress of compiling a program. Returns `None` if the program is unknown or
    /// compiled already.
    #[must_use]
    pub fn compilation(&self, program: ProgramId) -> Option<Compilation> {
        match self {
            Workers::Threads(pool) => pool.compilation(program),
            Workers::Processes(processes) => processes.compilation(program),
        }
    }

    /// Works as [`Processes::pause`] does. Threads run no native chunks.
    #[must_use]
    pub fn pause(&self, job: u64) -> Vec<u64> {
        match self {
            Workers::Threads(_) => Vec::new(),
            Workers::Processes(processes) => processes.pause(job),
        }
    }

    /// Lets the chunks of a paused job start again.
    pub fn resume(&self, job: u64) {
        if let Workers::Processes(processes) = self {
            processes.resume(job);
        }
    }

    /// Returns the resource for which all chunks of a job have been waiting, if other jobs have it.
    #[must_use]
    pub fn shortage(&self, job: u64) -> Option<Shortage> {
        match self {
            Workers::Threads(_) => None,
            Workers::Processes(processes) => processes.shortage(job),
        }
    }

    /// True if the compiled program is loaded, or in the cache on this machine's disk. Always false
    /// for threads of this process, which have no such cache.
    #[must_use]
    pub fn is_compiled(&self, program: ProgramId) -> bool {
        match self {
            Workers::Threads(_) => false,
            Workers::Processes(processes) => processes.is_compiled(program),
        }
    }

    /// Accepts a request from the node, for example to run chunks. Blocks for a short lock and for
    /// `report` at most; every answer is a report.
    pub fn submit(&self, request: Request) {
        match self {
            Workers::Threads(pool) => pool.submit(request),
            Workers::Processes(processes) => processes.submit(request),
        }
    }
}
