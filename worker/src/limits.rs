//! Limits on the memory and the running time of a chunk. The store's limiter enforces those on
//! memory and tables; each tick of the epoch enforces the time limit and stops chunks on request.
//! Violations pass through the engine as errors of one type, [`Breach`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use essaim_os::process::{self, CPU_TIME_STEP, Resource};
use wasmtime::ResourceLimiter;

use crate::meter::thread_cpu;
use crate::progress::Progress;

/// Maximum number of elements in a WebAssembly table. A table holds a program's function pointers.
/// Equal on every machine.
pub(crate) const TABLE_ELEMENTS: usize = 1 << 17;
/// Maximum number of WebAssembly tables per program.
pub(crate) const TABLES: u32 = 4;
/// Maximum memory for the files of a chunk that is free for the next chunk, in bytes. The allocator
/// keeps the memory of many small blocks, even if all of them are free.
const REUSED_BYTES: u64 = 8 << 20;

/// Flag that lets one thread stop a chunk running on another thread. Takes effect within about ten
/// milliseconds, at the next tick of the epoch.
#[derive(Debug, Clone, Default)]
pub struct StopFlag(Arc<AtomicBool>);

impl StopFlag {
    /// Asks the running chunk to stop.
    pub fn stop(&self) {
        self.0.store(true, Ordering::Release);
    }

    /// True if the chunk was asked to stop.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    /// Clears the stop request before the next chunk runs.
    pub(crate) fn clear(&self) {
        self.0.store(false, Ordering::Release);
    }
}

/// Reason for the end of a running program, such as an exceeded limit. The program's own exit is
/// one, too.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Breach {
    #[error("exit status {0}")]
    Exit(i32),
    #[error("out of time")]
    TimedOut,
    #[error("stopped")]
    Stopped,
    #[error("too much output")]
    Output,
    #[error("cannot read the input: {0}")]
    Input(std::io::Error),
    #[error("cannot write: {0}")]
    Sink(std::io::Error),
    #[error("no memory at the host")]
    HostMemory,
}

/// Limits that the operating system sets to a process (`ulimit`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ProcessLimits {
    /// Maximum address space (`ulimit -v`), in bytes.
    pub(crate) space: u64,
    /// Maximum memory (`ulimit -d`), in bytes. It is not greater than the address space.
    pub(crate) memory: u64,
}

impl ProcessLimits {
    /// Returns the limits of this process. A missing limit is `u64::MAX`.
    pub(crate) fn of_this_process() -> ProcessLimits {
        let limit = |resource| process::limit(resource).unwrap_or(u64::MAX);
        let space = limit(Resource::AddressSpace);
        ProcessLimits { space, memory: limit(Resource::Memory).min(space) }
    }
}

/// Limits on the memory and the tables of one running program.
///
/// A program that throws exceptions has a second memory for them. The limits apply to the sum.
/// The program's files count, too.
#[derive(Debug)]
pub(crate) struct MemoryLimit {
    /// Memory limit per chunk set by the job, in bytes.
    job: u64,
    /// Memory limit per chunk on this machine, in bytes.
    host: u64,
    /// Total size of the program's memories, in bytes.
    used: u64,
    /// Memory used by the program's files, in bytes.
    files: u64,
    /// Highest value of `files` so far.
    most_files: u64,
    /// Highest value of `files` since the allocator has returned free memory to the system.
    kept_files: u64,
    refused: bool,
    is_host_short: bool,
}

impl MemoryLimit {
    pub(crate) fn new(job: u64, host: u64) -> MemoryLimit {
        MemoryLimit {
            job,
            host,
            used: 0,
            files: 0,
            most_files: 0,
            kept_files: 0,
            refused: false,
            is_host_short: false,
        }
    }

    /// True if the program's files have used much memory, which this process keeps.
    pub(crate) fn has_worn_process(&self) -> bool {
        self.most_files > REUSED_BYTES
    }

    /// Returns the memory that the job's limit leaves for files, in bytes.
    pub(crate) fn left_for_files(&self) -> u64 {
        self.job.saturating_sub(self.used)
    }

    /// Records the memory used by files, in bytes. `refused` is true if a file needed more than was
    /// left.
    ///
    /// # Errors
    /// Returns an error if files and program together exceed this machine's limit.
    pub(crate) fn count_files(&mut self, files: u64, refused: bool) -> wasmtime::Result<()> {
        self.files = files;
        self.most_files = self.most_files.max(files);
        self.kept_files = self.kept_files.max(files);
        self.refused |= refused;
        if self.used.saturating_add(files) > self.host { Err(self.end()) } else { Ok(()) }
    }

    /// True if the running program's request for more memory was refused. The guest may have coped
    /// with it.
    pub(crate) fn refused(&self) -> bool {
        self.refused
    }

    /// True if this machine could not give the running program more memory. The engine may have
    /// coped with it, if the memory was for exceptions.
    pub(crate) fn is_host_short(&self) -> bool {
        self.is_host_short
    }

    /// Ends the running program, because this machine has too little memory for it.
    fn end(&mut self) -> wasmtime::Error {
        self.is_host_short = true;
        wasmtime::Error::new(Breach::HostMemory)
    }
}

impl ResourceLimiter for MemoryLimit {
    /// Decides whether a running program may allocate more memory. Beyond the job's limit growth
    /// fails as WebAssembly defines it, alike everywhere. Beyond the machine's limit the chunk
    /// ends: a guest that coped with a failed growth would give another output than elsewhere.
    fn memory_growing(
        &mut self,
        current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        let used = (self.used + desired as u64).saturating_sub(current as u64);
        let all = used.saturating_add(self.files);
        // A growth beyond the declared maximum fails later, and must not count.
        if all > self.job || maximum.is_some_and(|maximum| desired > maximum) {
            self.refused = true;
            return Ok(false);
        }
        if all > self.host {
            return Err(self.end());
        }
        self.used = used;
        // The memory of removed files is free, but the process still has it.
        if used.saturating_add(self.kept_files) > self.job.min(self.host) {
            essaim_os::memory::return_free();
            self.kept_files = self.files;
        }
        Ok(true)
    }

    fn memory_grow_failed(&mut self, error: wasmtime::Error) -> wasmtime::Result<()> {
        if is_of_the_system(&error) {
            return Err(self.end());
        }
        self.refused = true;
        Ok(())
    }

    fn table_growing(
        &mut self,
        _current: usize,
        desired: usize,
        _maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        Ok(desired <= TABLE_ELEMENTS)
    }
}

/// True if the error comes from the operating system rather than from a WebAssembly rule.
pub(crate) fn is_of_the_system(error: &wasmtime::Error) -> bool {
    essaim_os::error::is_of_the_system(error.root_cause())
}

/// Function called at regular intervals by the engine's timer while a chunk runs.
pub(crate) type OnTurn = Arc<dyn Fn() + Send + Sync>;

/// Conditions that end a running chunk, checked at each tick of the engine's timer.
pub(crate) struct Watch {
    pub(crate) stop: StopFlag,
    /// CPU time of the running thread at which the chunk's time limit is reached. `None` for a
    /// streaming run, whose time is not limited.
    pub(crate) deadline: Option<Duration>,
    pub(crate) on_turn: Option<OnTurn>,
    pub(crate) progress: Progress,
}

impl Watch {
    /// Checks the conditions. Must be called on the thread that runs the chunk.
    pub(crate) fn look(&self) -> Result<(), Breach> {
        if let Some(on_turn) = &self.on_turn {
            on_turn();
        }
        if self.stop.is_stopped() {
            return Err(Breach::Stopped);
        }
        match self.deadline {
            Some(deadline) if thread_cpu() >= deadline.saturating_add(CPU_TIME_STEP) => {
                Err(Breach::TimedOut)
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_jobs_limit_refuses_and_the_machines_ends() {
        let mut limit = MemoryLimit::new(100, 50);
        assert!(limit.memory_growing(0, 50, None).is_ok_and(|granted| granted));
        assert!(!limit.refused());
        assert!(limit.memory_growing(50, 51, None).is_err());
        assert!(!limit.refused());
        assert!(limit.memory_growing(50, 101, None).is_ok_and(|granted| !granted));
        assert!(limit.refused());
    }

    #[test]
    fn files_count_like_the_programs_memory() {
        let mut limit = MemoryLimit::new(100, 90);
        assert!(limit.memory_growing(0, 40, None).is_ok_and(|granted| granted));
        assert_eq!(limit.left_for_files(), 60);
        assert!(limit.count_files(50, false).is_ok());
        assert!(limit.memory_growing(40, 51, None).is_ok_and(|granted| !granted));
        assert!(!limit.is_host_short());
        assert!(limit.memory_growing(40, 41, None).is_err(), "more than this machine has");
        assert!(limit.count_files(51, false).is_err() && limit.is_host_short());
        let mut limit = MemoryLimit::new(100, 100);
        assert!(limit.count_files(100, true).is_ok());
        assert!(limit.refused(), "a file found no memory");
        assert!(!limit.has_worn_process());
        let mut limit = MemoryLimit::new(u64::MAX, u64::MAX);
        assert!(limit.count_files(REUSED_BYTES + 1, false).is_ok());
        assert!(limit.count_files(0, false).is_ok());
        assert!(limit.has_worn_process(), "the files were removed, but had used the memory");
    }

    #[test]
    fn the_limits_apply_to_the_sum_of_all_memories() {
        let mut limit = MemoryLimit::new(100, 100);
        let mut grows = |from, to, most| limit.memory_growing(from, to, most).unwrap();
        assert!(grows(0, 60, None) && grows(0, 30, None));
        assert!(!grows(30, 41, None), "60 and 41 are more than 100");
        assert!(!grows(30, 35, Some(32)), "a memory does not exceed its declared maximum");
        assert!(grows(30, 40, None), "what was refused does not count");
    }

    #[test]
    fn only_cpu_time_counts_for_the_time_limit() {
        let limit = Duration::from_millis(50);
        let watch = Watch {
            stop: StopFlag::default(),
            deadline: Some(thread_cpu() + limit),
            on_turn: Some(Arc::new(move || std::thread::sleep(2 * limit))),
            progress: Progress::default(),
        };
        assert!(watch.look().is_ok(), "a sleeping thread uses no CPU time");
        while thread_cpu() < watch.deadline.unwrap_or_default() + CPU_TIME_STEP {
            std::hint::spin_loop();
        }
        assert!(matches!(watch.look(), Err(Breach::TimedOut)));
    }

    #[test]
    fn a_rule_of_webassembly_is_no_fault_of_the_system() {
        let mut limit = MemoryLimit::new(100, 100);
        assert!(
            limit.memory_grow_failed(wasmtime::Error::msg("beyond the declared maximum")).is_ok()
        );
        assert!(limit.refused());
        let enomem = wasmtime::Error::new(std::io::Error::from(std::io::ErrorKind::OutOfMemory));
        assert!(limit.memory_grow_failed(enomem).is_err());
    }
}
