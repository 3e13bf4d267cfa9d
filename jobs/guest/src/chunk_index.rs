//! Index of the chunk that the program is processing.

use std::cell::Cell;
use std::env;

thread_local! {
    /// Index of the chunk being processed by the map function. Set only if the program runs without
    /// a node.
    pub(crate) static CHUNK: Cell<Option<u32>> = const { Cell::new(None) };
}

/// Returns the index of the chunk being processed by the map function, counted from 0. Outside of a
/// map it is also 0.
#[must_use]
pub fn chunk() -> u32 {
    let given = || env::var("ESSAIM_CHUNK").ok().and_then(|number| number.parse().ok());
    CHUNK.get().or_else(given).unwrap_or(0)
}
