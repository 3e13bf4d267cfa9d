//! Memory that finds its size. A chunk of a job without a limit of its user begins with a guess, and asks for more
//! while it runs. If the machine has too little beside the other chunks, the youngest one runs again later.

use super::{Eviction, Item, Queue, WorkerState};

impl Queue {
    /// Returns the memory that is to be booked for a chunk, in bytes.
    pub(super) fn booking(&self, item: &Item) -> u64 {
        let most =
            if item.spec.program.is_native() { self.ready.total() } else { self.memory_bytes };
        let learned = || self.learned.get(&item.job).copied().unwrap_or(0);
        let guess = item
            .spec
            .limits
            .first_memory_bytes
            .map_or(u64::MAX, |first| first.max(item.needed).max(learned()));
        guess.min(item.spec.memory_of(&item.chunk)).min(most)
    }

    /// Books the memory that the chunks of a sandbox process have asked for.
    pub(in crate::process) fn book(&mut self, worker: usize) {
        let grown = self.workers[worker]
            .window
            .iter()
            .filter(|item| item.spec.limits.first_memory_bytes.is_some());
        let Some((job, needed, bytes)) = grown
            .max_by_key(|item| item.needed)
            .map(|item| (item.job, item.needed, self.booking(item)))
        else {
            return;
        };
        let state = &mut self.workers[worker];
        state.bytes = state.bytes.max(needed.min(bytes));
        let author = state.author();
        // Where this node's user and other authors do not fit together, the others are suspended.
        let is_own = state.is_own();
        let counts = |other: &WorkerState| other.evicted.is_none() && other.is_own() == is_own;
        let may_end = |other: &&mut WorkerState| {
            let can_grow = other.window.front().is_some_and(|item| {
                item.spec.limits.first_memory_bytes.is_some() && !item.spec.has_real_files()
            });
            can_grow && counts(other) && other.child.is_some() && other.author() == author
        };
        while self.booked_by(counts) > self.ready.total()
            && let Some(youngest) =
                self.workers.iter_mut().filter(may_end).max_by_key(|other| other.since)
        {
            // A chunk that is still growing would soon meet the same fate.
            youngest.window.iter_mut().for_each(|item| item.needed = item.needed.saturating_mul(2));
            youngest.evict(Eviction::Growth);
        }
        self.set_learned(job, needed.min(bytes).max(self.learned.get(&job).copied().unwrap_or(0)));
    }

    /// Notes that a chunk of a job has ended, and has needed `bytes`. One large chunk is forgotten after some small ones.
    pub(in crate::process) fn learn(&mut self, job: u64, bytes: u64) {
        if let Some(learned) = self.learned.get(&job) {
            self.set_learned(job, bytes.min(*learned).max(learned / 4 * 3));
        }
    }

    /// Changes the guess for the chunks of a job, also for those that wait.
    fn set_learned(&mut self, job: u64, bytes: u64) {
        let Some((program, spec)) = self.jobs.get(&job) else { return };
        let program = *program;
        let is_more = spec.limits.first_memory_bytes.is_some_and(|first| bytes > first);
        let before =
            if is_more { self.learned.insert(job, bytes) } else { self.learned.remove(&job) };
        if before != Some(bytes) {
            let items = self.ready.remove(|service| service.program == program);
            self.waiting -= items.len();
            self.push(program, items);
        }
    }
}
