//! Files on demand (`--as-here`). A native chunk has a *view*: it sees its author's files at their usual paths, each is
//! fetched when the chunk first reads it, and the chunk's changes come home.
//!
//! | place | module | job |
//! | --- | --- | --- |
//! | the author's command | [`survey`] | finds out what a run may see, and begins its [`journal`] |
//! | the author's node | [`source`] | answers the [questions](wire) of workers, as far as the [`scope`] allows |
//! | the author's command | [`pack`] | packs all that a detached job may need; at a worker, the pack answers in the place of the source |
//! | a worker's node | [`sight`] | asks, and remembers the answers for all chunks of the run |
//! | a sandbox process | [`mirror`], [`changes`] | fills a folder for the tracer; lists what a chunk has changed |
//! | the author's command | [`homecoming`] | checks these changes, and makes them |
//!
//! The crate knows nothing of the network, of the cache of blobs, or of mounts. All functions block.

#![cfg_attr(not(test), warn(clippy::disallowed_types))]

mod ahead;
pub mod changes;
pub mod homecoming;
pub mod journal;
pub mod mirror;
pub mod pack;
pub mod places;
pub mod relay;
pub mod scope;
pub mod secrets;
mod seen;
pub mod sight;
pub mod source;
pub mod survey;
#[cfg(all(test, unix))]
mod tests;
pub mod wire;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex. No thread leaves the values in this crate half changed.
fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
