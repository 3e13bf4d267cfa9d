//! Workers that run the chunks of a job in a WebAssembly sandbox. The crate contains the engine,
//! the limits of a chunk, and the threads or processes that work through a queue of chunks. What a
//! program sees is in the crate `essaim-wasi`.
//!
//! The workers exchange plain messages with the node, a [`Request`] in and [`Report`]s out,
//! addressed by numbers, so that they can run in another process. This crate knows nothing of
//! peers, of the network or of the ledger.

#![cfg_attr(not(test), warn(clippy::disallowed_types))]
#![warn(missing_docs)]

mod admission;
mod browser;
mod engine;
mod error;
mod feature;
mod image;
mod imports;
mod inspect;
mod limits;
mod linker;
mod message;
mod meter;
mod module;
mod outbox;
mod pool;
pub mod process;
mod program;
mod rust_panic;
mod stack;
mod workers;

pub use browser::{BrowserError, for_browsers};
pub use engine::{Engine, EngineConfig, Interrupt, Mode, TURN, kind, tag};
pub use error::{EngineError, Failure, ProgramError, STDERR_BYTES, TEXT_BYTES};
pub use essaim_jobs::Role;
pub use essaim_wasi::ProgramSpec as JobSpec;
pub use essaim_wasi::{
    Author, Chunk, ChunkSpec, Data, DataFile, Handle, Held, Input, ProgramSpec, StopFlag, Stretch,
};
pub use feature::Feature;
pub use inspect::{ProgramInfo, opens_files};
pub use message::{Compilation, ProgramId, Report, Request, Shortage};
pub use meter::thread_cpu;
pub use module::PROGRAM_BYTES;
pub use pool::Pool;
pub use process::native;
pub use program::{Outcome, Program};
pub use stack::on_large_stack;
pub use workers::{Sandbox, Workers};
