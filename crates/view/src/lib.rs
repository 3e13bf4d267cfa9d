//! Files on demand. A native chunk has a *view*: it sees its author's files at their usual paths, each is
//! fetched when the chunk first reads it, and the chunk's changes come home.
//!
//! | place | module | job |
//! | --- | --- | --- |
//! | the author's command | [`survey`] | finds out what a run may see, and begins its [`journal`] |
//! | the author's node | [`source`] | answers the [questions](wire) of workers, as far as the [`scope`] allows |
//! | the author's command | [`pack`] | packs the files and the software of a detached job; at a worker, the pack answers in the place of the source |
//! | a worker's node | [`sight`], [`window`] | asks, and remembers the answers: those about software while they hold, and the others for one chunk |
//! | a worker's node | `supply`, [`stock`] | gets the pieces of files from the nearest place, ahead of the chunk |
//! | a sandbox process | [`mirror`] | fills a folder for the mount or the tracer, and lists the [`changes`] of a chunk |
//! | the author's node | [`homecoming`] | checks these changes, and makes them, or else has a [`reason`] to drop the chunk |
//! | the author's node | [`lessons`] | serves what the dropped chunk then uses on this machine |
//! | the author's node | [`footprints`] | notes what each chunk has read and written, so that `--cache` can tell if its result still holds |
//!
//! The crate knows nothing of the network, of the cache of blobs, or of mounts. All functions block.

#![cfg_attr(not(test), warn(clippy::disallowed_types))]

pub mod changes;
pub mod elf;
pub mod footprints;
pub mod homecoming;
pub mod journal;
mod known;
pub mod lessons;
pub mod log;
pub mod mirror;
pub mod pack;
pub mod places;
mod raw;
pub mod reason;
pub mod relay;
pub mod scope;
pub mod secrets;
mod seen;
pub mod sight;
pub mod source;
pub mod spelling;
pub mod stock;
mod supply;
pub mod survey;
#[cfg(all(test, unix))]
mod tests;
pub mod uses;
pub mod window;
pub mod wire;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex. No thread leaves the values in this crate half changed.
fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
