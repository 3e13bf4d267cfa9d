//! Buffer in each traced process, into which the tracer writes paths. The stack will not do: those of Go are too small.
//!
//! Threads, and the children of `vfork`, share a buffer. So no two calls of a program have the same range at a time, in
//! whichever processes they are.

use std::collections::BTreeMap;

use rustix::io::{Errno, Result};

/// Length of a buffer, in bytes. Only the pages that have been used take memory.
pub(super) const BYTES: u64 = 16 << 20;

/// Ranges that calls are using: the end of each, by its start.
#[derive(Debug, Default)]
pub(super) struct Ranges(BTreeMap<u64, u64>);

impl Ranges {
    /// Takes the first free range with `len` bytes, and returns its start.
    pub(super) fn take(&mut self, len: usize) -> Result<u64> {
        let len = len.max(1).next_multiple_of(size_of::<u64>()) as u64;
        let mut start = 0;
        for (taken, end) in &self.0 {
            if start + len <= *taken {
                break;
            }
            start = *end;
        }
        if start + len > BYTES {
            return Err(Errno::NOMEM);
        }
        self.0.insert(start, start + len);
        Ok(start)
    }

    pub(super) fn free(&mut self, starts: &[u64]) {
        starts.iter().for_each(|start| _ = self.0.remove(start));
    }
}
