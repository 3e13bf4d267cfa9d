//! Limits on the memory and the running time of a chunk. The store's limiter enforces those on
//! memory and tables; each tick of the epoch enforces the time limit and stops chunks on request.
//! Violations pass through the engine as errors of one type, [`Breach`].

use std::sync::Arc;
use std::time::Duration;

use essaim_os::process::{self, CPU_TIME_STEP, Resource};
use essaim_wasi::{Breach, Guest, StopFlag};
use wasmtime::ResourceLimiter;

use crate::meter::thread_cpu;

/// Maximum number of elements in a WebAssembly table. A table holds a program's function pointers.
/// Equal on every machine.
pub(crate) const TABLE_ELEMENTS: usize = 1 << 17;
/// Maximum number of WebAssembly tables per program.
pub(crate) const TABLES: u32 = 4;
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

/// State of a program that runs in wasmtime.
pub(crate) struct Hosted(pub(crate) Guest);

impl ResourceLimiter for Hosted {
    fn memory_growing(
        &mut self,
        current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        let limit = &mut self.0.memory;
        let maximum = maximum.map(|bytes| bytes as u64);
        let is_granted = limit.grow(current as u64, desired as u64, maximum)?;
        if is_granted {
            limit.trim(essaim_os::memory::return_free);
            self.0.show_memory();
        }
        Ok(is_granted)
    }

    fn memory_grow_failed(&mut self, error: wasmtime::Error) -> wasmtime::Result<()> {
        if is_of_the_system(&error) {
            return Err(self.0.memory.end().into());
        }
        self.0.memory.refuse();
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
}

impl Watch {
    /// Checks the conditions. Must be called on the thread that runs the chunk.
    pub(crate) fn check(&self) -> Result<(), Breach> {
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

    use essaim_wasi::{ChunkSpec, Input, ProgramSpec, Progress, Sink, Stdio};

    use super::*;

    #[test]
    fn only_cpu_time_counts_for_the_time_limit() {
        let limit = Duration::from_millis(50);
        let watch = Watch {
            stop: StopFlag::default(),
            deadline: Some(thread_cpu() + limit),
            on_turn: Some(Arc::new(move || std::thread::sleep(2 * limit))),
        };
        assert!(watch.check().is_ok(), "a sleeping thread uses no CPU time");
        while thread_cpu() < watch.deadline.unwrap_or_default() + CPU_TIME_STEP {
            std::hint::spin_loop();
        }
        assert!(matches!(watch.check(), Err(Breach::TimedOut)));
    }

    #[test]
    fn a_rule_of_webassembly_is_no_fault_of_the_system() {
        let stdio =
            Stdio::new(Input::from("").into(), Sink::Output(essaim_wasi::Collector::new(0, None)));
        let job = ProgramSpec::default();
        let chunk = ChunkSpec::map(0);
        let mut limit = Hosted(Guest::new(&job, chunk, stdio, 100, Progress::default()));
        assert!(
            limit.memory_grow_failed(wasmtime::Error::msg("beyond the declared maximum")).is_ok()
        );
        assert!(limit.0.memory.refused());
        let enomem = wasmtime::Error::new(std::io::Error::from(std::io::ErrorKind::OutOfMemory));
        assert!(limit.memory_grow_failed(enomem).is_err());
    }
}
