//! Assignment of cores to sandbox processes. A lent core works for any author. If this node's user
//! claims more cores than the node lends, the further ones work for the user alone.

use essaim_wasi::Author;

use super::{Item, Queue, Service, WorkerState};
use crate::admission::Lane;

/// Right of one sandbox process to run. Processes pass it on to each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::process) enum Core {
    /// Core for the chunks of all authors.
    Lent,
    /// Core for the chunks of this node's user.
    Claimed,
}

impl Core {
    /// True if the core may work for an author. `None` stands for an unknown one.
    pub(super) fn serves(self, author: Option<Author>) -> bool {
        self == Core::Lent || author == Some(Author::Own)
    }
}

impl Queue {
    /// Returns the number of cores that may work for an author, or for any author (`None`).
    pub(in crate::process) fn cores_for(&self, author: Option<Author>) -> usize {
        let cores = self.workers.iter().filter_map(|worker| worker.core);
        cores.filter(|core| core.serves(author)).count()
    }

    /// True if the running chunks of the other processes leave enough cores for a chunk of `lane`.
    /// A chunk with several cores does not wait for those with one, which could follow each other
    /// for ever. It also runs if fewer cores are lent at the moment, but then alone.
    pub(super) fn has_cores_for(&self, worker: usize, lane: &Lane<Service, Item>) -> bool {
        let wanted = lane.front().map_or(1, Item::cores);
        let others = self
            .workers
            .iter()
            .enumerate()
            .filter(|(other, state)| *other != worker && state.may_run());
        let running = others.filter_map(|(_, other)| other.window.front().map(Item::cores));
        let used: usize = running.filter(|cores| wanted == 1 || *cores > 1).sum();
        used == 0 || used + wanted <= self.cores()
    }

    /// Gives the lent and the claimed cores to sandbox processes, and suspends all other processes.
    /// Those with chunks have precedence, first those of this node's user, unless they are suspended
    /// for the user's memory. Returns the number of cores that have found no process.
    pub(in crate::process) fn assign_cores(&mut self) -> usize {
        let claimed = self.claimed.saturating_sub(self.lent);
        let mut free = [(Core::Claimed, claimed), (Core::Lent, self.lent)];
        let waits =
            |worker: usize| !self.workers[worker].may_run() && self.must_wait(worker, worker);
        let waiting: Vec<bool> = (0..self.workers.len()).map(waits).collect();
        let mut order: Vec<(&mut WorkerState, bool)> =
            self.workers.iter_mut().zip(waiting).collect();
        order.sort_by_key(|(worker, waits)| {
            (!worker.is_own(), *waits, worker.window.is_empty(), worker.core.is_none())
        });
        let mut changes = Vec::new();
        for (worker, _) in order {
            let suits = |core: Core| worker.window.is_empty() || core.serves(worker.author());
            let found = free.iter_mut().find(|(core, left)| *left > 0 && suits(*core));
            let core = found.map(|(core, left)| {
                *left -= 1;
                *core
            });
            if worker.core != core {
                changes.push((worker, core));
            }
        }
        // Processes are suspended before others continue.
        changes.sort_by_key(|(_, core)| core.map(|core| core == Core::Lent));
        changes.into_iter().for_each(|(worker, core)| worker.set_core(core));
        self.suspend_compilers();
        free.iter().map(|(_, left)| left).sum()
    }

    /// Lets another sandbox process run instead of one that is suspended.
    pub(super) fn pass_core(&mut self, from: usize, to: usize) {
        let core = self.workers[from].core;
        self.workers[from].set_core(None);
        self.workers[to].set_core(core);
    }
}
