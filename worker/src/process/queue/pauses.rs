//! Pauses in the starts of a job's chunks. A process reports a start only after some milliseconds, in which a native chunk can
//! do all its work. During a pause, the node knows which chunks have begun, and can give the others away.

use std::collections::{HashSet, VecDeque};

use super::Item;

/// Maximum number of the starts that are remembered.
const REMEMBERED: usize = 1_024;

/// Jobs that are paused, and the starts that the node may not know of.
#[derive(Default)]
pub(in crate::process) struct Pauses {
    jobs: HashSet<u64>,
    /// Job and ticket number of the latest chunks that processes have got.
    handed: VecDeque<(u64, u64)>,
}

impl Pauses {
    /// Lets no further chunk of a job start. Returns the ticket numbers of those that have started since its last pause.
    pub(in crate::process) fn begin(&mut self, job: u64) -> Vec<u64> {
        self.jobs.insert(job);
        let own = self.handed.iter().filter(|(other, _)| *other == job);
        let tickets = own.map(|(_, ticket)| *ticket).collect();
        self.handed.retain(|(other, _)| *other != job);
        tickets
    }

    pub(in crate::process) fn end(&mut self, job: u64) {
        self.jobs.remove(&job);
    }

    pub(super) fn hold(&self, item: &Item) -> bool {
        self.jobs.contains(&item.job)
    }

    /// Notes that a process gets a chunk.
    pub(super) fn note_start(&mut self, item: &Item) {
        if self.handed.len() == REMEMBERED {
            self.handed.pop_front();
        }
        self.handed.push_back((item.job, item.chunk.ticket));
    }
}
