//! Measurement of the sandbox's overhead. One thread computes a workload as a guest, and is
//! compared with one native thread.

use bytes::Bytes;
use essaim_worker::{
    ChunkSpec, Engine, EngineConfig, Interrupt, Program, ProgramSpec, StopFlag, thread_cpu,
};

use crate::Error;
use crate::doubts::possible;
use crate::input::Input;
use crate::native::{compute, pieces};
use crate::workloads::Workload;

/// Fraction of the workload used to measure the sandbox's overhead.
pub const SHARE: f64 = 0.1;
/// Number of comparisons between a native and a sandboxed run. The median of their ratios counts.
const TRIES: usize = 5;
/// Maximum time of one sandboxed run, in milliseconds.
const LIMIT_MS: u64 = 600_000;

/// The benchmark program, compiled the same way as in a sandbox process.
pub struct Guest(Program);

impl Guest {
    /// Compiles the benchmark program.
    ///
    /// # Errors
    /// Returns an error if the engine does not start or refuses the program, which would be a bug.
    pub fn new() -> Result<Guest, Error> {
        let config =
            EngineConfig { threads: 1, interrupt: Interrupt::Process, ..EngineConfig::default() };
        Ok(Guest(Engine::new(config)?.load(essaim_embedded::BENCH)?))
    }

    /// Returns the factor by which the sandbox slows a workload down. It is the processor time of
    /// the guest, divided by that of a native thread, or NaN if the figure is impossible.
    ///
    /// # Errors
    /// Returns an error if a run fails, which would be a bug.
    pub fn slowdown(&self, workload: &Workload, input: &Input) -> Result<f64, Error> {
        let piece = pieces(input, 1).swap_remove(0);
        let mut spec =
            ProgramSpec { argv: vec![workload.kernel.to_owned()], ..ProgramSpec::default() };
        spec.limits.millis = Some(LIMIT_MS);
        let mut ratios = Vec::new();
        for _ in 0..TRIES {
            let began = thread_cpu();
            compute(workload, &piece)?;
            let native = thread_cpu() - began;
            let input = Bytes::copy_from_slice(&piece);
            let ran = self.0.run(&spec, ChunkSpec::map(0), input, &StopFlag::default());
            let ran = ran.map_err(|(failure, _)| Error::Guest(failure))?;
            ratios.push(ran.cpu_micros as f64 / 1e6 / native.as_secs_f64().max(1e-9));
        }
        ratios.sort_by(f64::total_cmp);
        Ok(1.0 / possible(1.0 / ratios[ratios.len() / 2], 1))
    }
}
