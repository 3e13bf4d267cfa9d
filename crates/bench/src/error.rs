//! Errors that end a benchmark.

use std::path::PathBuf;

use essaim_worker::{EngineError, Failure, ProgramError};

/// An error that ends a benchmark.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The swarm and the native program computed different answers for a workload.
    #[error("the answer of `{0}` is wrong")]
    WrongAnswer(&'static str),
    /// A benchmark computation (kernel) rejects its generated input.
    #[error("the suite's input is refused: {0}")]
    Kernel(String),
    /// The threads of the native benchmark cannot be started.
    #[error("cannot start threads: {0}")]
    Threads(#[from] rayon::ThreadPoolBuildError),
    /// The WebAssembly engine cannot be started.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The WebAssembly engine rejects the benchmark program.
    #[error(transparent)]
    Program(#[from] ProgramError),
    /// The benchmark program failed in the sandbox on one thread.
    #[error("the suite's program failed: {0}")]
    Guest(Failure),
    /// The simulator rejects the measured running times of the chunks.
    #[error("cannot simulate {peers} machines: {error}")]
    Forecast {
        /// Number of simulated peers.
        peers: u16,
        /// Error reported by the simulator.
        error: essaim_sim::Error,
        /// Advice from the simulator on how to resolve the error.
        hint: String,
    },
    /// A file cannot be written.
    #[error("cannot write {}: {error}", path.display())]
    Write {
        /// Path of the file that cannot be written.
        path: PathBuf,
        /// Error reported by the operating system.
        error: std::io::Error,
    },
}

impl Error {
    /// Returns advice on how to resolve the error.
    #[must_use]
    pub fn hint(&self) -> &str {
        match self {
            Error::WrongAnswer(_) => {
                "the native process computes another answer: please report the error, with your processor"
            }
            Error::Kernel(_) | Error::Guest(_) => "please report the error",
            Error::Threads(_) => "raise `ulimit -u`",
            Error::Engine(error) => error.hint(),
            Error::Program(error) => error.hint(),
            Error::Forecast { hint, .. } => hint,
            Error::Write { .. } => "name a folder that exists and has free space",
        }
    }
}

impl From<Error> for essaim_jobs::Diagnostic {
    fn from(error: Error) -> essaim_jobs::Diagnostic {
        essaim_jobs::Diagnostic::of(&error, error.hint())
    }
}
