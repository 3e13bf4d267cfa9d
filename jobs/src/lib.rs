//! Data model of a job. It consists of the manifest, the chunks, the splitting of an input into
//! chunks, the receipts that workers sign, and the wire forms of all of these.
//!
//! Every field of a wire form is bounded. This crate knows nothing of time, threads, files,
//! sockets, wasmtime or libp2p: `coordinator-free` decides which node runs which chunk, and
//! `essaim-worker` runs it.
//!
//! The kit that a job's author links into a program is the crate `essaim-guest`, in the folder
//! `guest/`.

#![cfg_attr(not(test), warn(clippy::disallowed_types))]
#![warn(missing_docs)]

pub mod archive;
pub mod as_here;
pub mod bounds;
pub mod checkpoint;
pub mod chunk;
pub mod chunk_index;
pub mod description;
pub mod diagnostic;
pub mod failure;
pub mod frame;
pub mod halt;
pub mod id;
pub mod interval;
pub mod logs;
pub mod manifest;
mod manifest_error;
mod names;
pub mod native;
pub mod options;
pub mod output;
pub mod placeholder;
pub mod receipt;
pub mod role;
pub mod seed;
pub mod sign;

pub mod split;
pub mod step;
pub mod tree;
pub mod version;
pub mod wire;

pub use chunk::{ChunkInput, FileName, Page};
pub use chunk_index::{ChunkIndex, ChunkSet};
pub use description::{Description, Mount, MountKind, Program, Purpose, Wasm};
pub use diagnostic::{Diagnostic, printable, printable_line};
pub use failure::{FailureKind, FailureNote, Limit, Resource};
pub use halt::{Halt, HaltError};
pub use id::{AuthorId, BlobId, BlobRef, JobId, NodeId};
pub use interval::IntervalSet;
pub use manifest::Manifest;
pub use manifest_error::ManifestError;
pub use options::{ExitStatuses, JobOptions, Limits, Trust};
pub use output::OutFile;
pub use receipt::{Leaf, Receipt, Results};
pub use role::{Role, Roles};
pub use seed::Seed;
pub use sign::{Keypair, Signable, SignatureCache, SignatureError, Signed, Verified};
pub use version::{PROTOCOL, Version};
pub use wire::{WireError, decode, encode};
