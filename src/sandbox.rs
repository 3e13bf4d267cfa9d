//! Sandbox processes, which isolate other people's programs from the machine. Each sandbox process
//! is this executable, started again.
//!
//! The command `essaim` always contains programs in this way. A host program does so after it has
//! called [`init`] in the first line of its `main`.

pub use essaim_node::sandbox::{allow_unconfined, init};
