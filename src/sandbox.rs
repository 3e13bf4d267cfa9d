//! Sandbox processes, which isolate other people's programs from the machine. Each sandbox process
//! is this executable, started again.
//!
//! The command `essaim` always contains programs in this way. A host program does so after it has
//! called [`init`] in the first line of its `main`.

pub use essaim_node::sandbox::{
    Kind, Protection, allow_unconfined, check, check_public, gaps, init, is_compiled, launch, load,
    of, run_if_started_as_sandbox, with_native,
};
