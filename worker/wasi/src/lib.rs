//! World of a WebAssembly program. It offers WASI preview 1 with arguments, environment variables,
//! three streams and files in memory, and nothing else. There are no sockets and nothing of this
//! process or its files; clocks count readings, randomness is seeded, and sleep returns at once.
//! Therefore the output of a chunk depends only on the program and its inputs.
//!
//! Each chunk has its own files (`tree`), which end with it. Those that its job wants become part
//! of the chunk's [`Output`] before.
//!
//! This crate knows no engine. An engine provides the program's [`Memory`], and connects the
//! [`functions!`] to the program's imports: `essaim-worker` does so for wasmtime, and `essaim-tab`
//! for browsers. The crate `wasmtime-wasi` is not used: its functions reveal the machine and sleep
//! for real, and its files are those of a folder on the disk.

#![cfg_attr(not(test), warn(clippy::disallowed_types))]
#![warn(missing_docs)]

mod arguments;
pub mod calls;
mod clock;
mod collector;
mod content;
mod data;
mod descriptors;
#[cfg(feature = "disk")]
mod disk;
mod errno;
mod error;
mod files;
mod given;
mod guest;
mod input;
mod limits;
mod memory;
mod metadata;
mod out_files;
mod paths;
mod poll;
mod progress;
mod spec;
mod spill;
mod stdio;
mod surroundings;
mod tree;

pub use arguments::with_values;
pub use collector::{Collector, Drain, PART_BYTES};
pub use data::Data;
pub use error::{Breach, ChunkError};
pub use given::{DataFile, Given};
pub use guest::Guest;
pub use input::{Handle, Held, Input, Readable, Stretch};
pub use limits::{MemoryLimit, StopFlag};
pub use memory::{Memory, PAGE_BYTES};
pub use out_files::{
    Output, attributes, lost_link, too_long_path, too_many_files, unsaved_files, with_archive,
};
pub use progress::Progress;
pub use spec::{Author, Chunk, ChunkSpec, ProgramSpec, Share};
pub use spill::{Disk, Writable};
pub use stdio::{Sink, Stdin, Stdio, Tail};

/// Name of the WebAssembly module with the functions available to programs.
pub const WASI: &str = "wasi_snapshot_preview1";
