//! Small programs of other people's latest jobs. The next job often has the same program, and its
//! author would have to send it to every peer again. Large programs are in the cache on the disk.

use std::collections::VecDeque;

use bytes::Bytes;
use essaim_jobs::BlobRef;

/// Maximum number of programs, each of at most 1 MiB.
const PROGRAMS: usize = 4;

/// Programs in memory, the most recently used one last.
#[derive(Default)]
pub(super) struct RecentPrograms(VecDeque<(BlobRef, Bytes)>);

impl RecentPrograms {
    /// Adds a program that has been verified against `name`.
    pub(super) fn add(&mut self, name: BlobRef, program: Bytes) {
        self.0.retain(|(other, _)| *other != name);
        if self.0.len() == PROGRAMS {
            self.0.pop_front();
        }
        self.0.push_back((name, program));
    }

    pub(super) fn get(&self, name: BlobRef) -> Option<Bytes> {
        self.0.iter().find(|(other, _)| *other == name).map(|(_, program)| program.clone())
    }
}
