//! Seats of a job, and the sharing of their machines among the open jobs of one author.
//!
//! A chunk takes the part of a machine that one thread of its job stands for. Each job's [`Member`](crate::Member) hands
//! out its own chunks, and knows only how much of each machine the others have taken. While several jobs have chunks, they
//! hand them out in turns, and the job with the smallest part of all machines goes first.

use std::collections::BTreeMap;

use essaim_jobs::{ChunkSet, NodeId};

/// Load of a machine whose threads all have a chunk.
pub const FULL: u64 = 1 << 32;

/// Loads of machines, in units of [`FULL`].
pub type Loads = BTreeMap<NodeId, u64>;

/// Member that has threads for a job.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seat {
    /// Number of the chunks that the member runs at once.
    pub threads: u16,
    /// True if the member takes no further chunks.
    pub is_leaving: bool,
    /// Chunks for which the member owes a result.
    pub runs: ChunkSet,
    /// Those of them that wait for a thread.
    pub queued: ChunkSet,
    /// Part of the machine that these chunks take, in units of [`FULL`].
    pub load: u64,
}

/// State of a job at its author's node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seating {
    /// Members that have threads for the job.
    pub seats: BTreeMap<NodeId, Seat>,
    /// Chunks that have a result, and are not sealed yet.
    pub answered: ChunkSet,
}

impl Seating {
    /// Returns the members that take further chunks.
    pub fn takers(&self) -> impl Iterator<Item = (&NodeId, &Seat)> {
        self.seats.iter().filter(|(_, seat)| !seat.is_leaving)
    }

    fn load(&self) -> u64 {
        self.seats.values().map(|seat| seat.load).sum()
    }
}

/// Turn of an open job to hand out chunks.
#[derive(Clone, Debug, Default)]
pub struct Turn {
    /// Loads from the author's other open jobs.
    pub taken: Loads,
    /// True if no other job has chunks. The turn then lasts until the next one. Otherwise it is for one chunk, at once.
    pub is_alone: bool,
}

/// Lets the jobs take turns until none hands out a chunk. `play` gives a turn to a job, and returns its state after that.
pub fn take_turns<Job: Copy + Ord>(
    seatings: &mut BTreeMap<Job, Seating>,
    mut play: impl FnMut(Job, Turn) -> Seating,
) {
    let is_alone = seatings.len() == 1;
    loop {
        let mut jobs: Vec<_> = seatings.iter().map(|(job, its)| (its.load(), *job)).collect();
        jobs.sort_unstable();
        let has_moved = jobs.into_iter().any(|(before, job)| {
            let mut taken = Loads::new();
            for (_, other) in seatings.iter().filter(|(other, _)| **other != job) {
                for (node, seat) in other.seats.iter().filter(|(_, seat)| seat.load > 0) {
                    *taken.entry(*node).or_default() += seat.load;
                }
            }
            let after = play(job, Turn { taken, is_alone });
            let has_moved = after.load() > before;
            seatings.insert(job, after);
            has_moved
        });
        if is_alone || !has_moved {
            return;
        }
    }
}

/// Chunks that a job may hand out before its next turn.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) enum Right {
    /// Any number, as no other job has chunks.
    #[default]
    Any,
    /// One, as the job has its turn.
    One,
    /// None, as the turn is over.
    None,
}

/// Share of a job in the machines of its members.
#[derive(Debug, Default)]
pub(crate) struct Sharing {
    /// Loads from the author's other open jobs.
    pub(crate) taken: Loads,
    pub(crate) right: Right,
}

impl Sharing {
    /// True if no other job has chunks.
    pub(crate) fn is_alone(&self) -> bool {
        self.right == Right::Any
    }

    /// Returns the number of the chunks that the job may hand out before its next turn.
    pub(crate) fn allowance(&self) -> u64 {
        match self.right {
            Right::Any => u64::MAX,
            Right::One => 1,
            Right::None => 0,
        }
    }

    /// Notes that the job has handed out some chunks.
    pub(crate) fn hand_out(&mut self, chunks: u64) {
        if chunks > 0 && self.right == Right::One {
            self.right = Right::None;
        }
    }

    /// Returns the load of a machine from other jobs.
    pub(crate) fn taken_at(&self, node: &NodeId) -> u64 {
        self.taken.get(node).copied().unwrap_or(0)
    }

    /// Returns the number of the job's chunks with which a machine reaches the given load.
    pub(crate) fn fitting(&self, node: &NodeId, threads: u16, load: u64) -> u64 {
        let left = load.saturating_sub(self.taken_at(node));
        FULL.checked_div(threads.into()).map_or(0, |each| left / each)
    }
}
