//! Memory for this node's user, whose chunks come first. A booking is only a limit, and most chunks use much less. So the
//! chunks of other authors are suspended to make room, and end only if the machine really runs out of memory.

use essaim_wasi::Author;

use super::{Core, Eviction, Queue, WorkerState};

impl WorkerState {
    /// True if the sandbox process has chunks of this node's user.
    pub(super) fn is_own(&self) -> bool {
        self.author() == Some(Author::Own)
    }

    /// True if the sandbox process has chunks of another author.
    fn is_guest(&self) -> bool {
        self.author().is_some_and(|author| author != Author::Own)
    }
}

impl Queue {
    /// Returns the memory that the user's next chunk waits for, in bytes. Chunks that wait for the user's other chunks, or
    /// for a GPU, do not count.
    pub(super) fn wanted_by_owner(&self) -> u64 {
        let lanes = self.ready.iter().filter(|lane| lane.kind.author == Author::Own);
        let able = lanes.filter(|lane| lane.front().is_some_and(|item| !self.lacks_gpus(item)));
        let fits = |bytes: &u64| {
            self.booked_by(WorkerState::is_own).saturating_add(*bytes) <= self.ready.total()
        };
        able.map(|lane| lane.bytes).min().filter(fits).unwrap_or(0)
    }

    /// Returns the memory that is booked for some sandbox processes, in bytes.
    pub(super) fn booked_by(&self, counts: impl Fn(&WorkerState) -> bool) -> u64 {
        let workers = self.workers.iter().filter(|worker| counts(worker));
        workers.map(WorkerState::taken).fold(0, u64::saturating_add)
    }

    /// True if another author's chunk must be suspended, because it does not fit beside the user's chunks and the running
    /// ones. The chunk of the process `leaving` does not count. Nor do claimed cores, which have memory of their own.
    pub(super) fn must_wait(&self, worker: usize, leaving: usize) -> bool {
        let state = &self.workers[worker];
        if !state.is_guest() {
            return false;
        }
        let own = self.booked_by(|other| other.is_own() && other.core != Some(Core::Claimed));
        let own = own.saturating_add(self.wanted_by_owner());
        let others = self.workers.iter().enumerate().filter(|(number, other)| {
            ![worker, leaving].contains(number) && other.is_guest() && other.may_run()
        });
        let all = others.map(|(_, other)| other.taken()).chain([state.taken()]);
        own > 0 && all.fold(own, u64::saturating_add) > self.ready.total()
    }

    /// True if the chunk of a sandbox process runs, and has to be suspended for this node's user.
    pub(in crate::process) fn crowds_owner(&self, worker: usize) -> bool {
        self.workers[worker].may_run() && self.must_wait(worker, worker)
    }

    /// True if the chunk of a sandbox process is the first to end when the machine runs out of memory. It is the largest of
    /// the suspended chunks whose memory the user's chunks have got, too.
    pub(in crate::process) fn is_at_risk(&self, worker: usize) -> bool {
        let is_suspended = |state: &WorkerState| state.is_guest() && !state.may_run();
        if !is_suspended(&self.workers[worker]) {
            return false;
        }
        let suspended = self.workers.iter().enumerate().filter(|(_, state)| is_suspended(state));
        let largest = suspended.max_by_key(|(_, state)| (state.taken(), state.since));
        largest.is_some_and(|(number, _)| number == worker)
            && self.workers.iter().any(WorkerState::is_own)
            && self.booked_by(|_| true) > self.ready.total()
            && self.workers.iter().all(|state| state.evicted.is_none() || state.window.is_empty())
    }

    /// Ends a sandbox process that [is at risk](Queue::is_at_risk), because the machine is out of memory.
    pub(in crate::process) fn relieve(&mut self, worker: usize) {
        if self.is_at_risk(worker) {
            self.workers[worker].evict(Eviction::Owner);
        }
    }
}
