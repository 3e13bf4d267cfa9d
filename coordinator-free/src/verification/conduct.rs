//! Conduct of one member as the author's node sees it: what it owes, how fast it answers, and how far
//! its word counts.

use std::collections::BTreeSet;
use std::time::Duration;

use essaim_jobs::{ChunkIndex, ChunkSet};

use super::pace::Pace;

/// Maximum number of simultaneous result checks by a member, per thread.
const CHECKS: u64 = 1_024;
/// Maximum number of threads for which a member gets checks.
const THREADS: u64 = 8;

/// State of one member at the author's node.
#[derive(Debug, Default)]
pub(super) struct Conduct {
    /// Number of further confirmations by the member that count. Only runs on the author's own
    /// machines raise it.
    pub(super) credit: u32,
    /// True if the member has passed a vouched check since its last wrong result.
    pub(super) is_sampled: bool,
    /// Number of wrong results that no difference between engines explains. Only these are held
    /// against the member outside this job.
    pub(super) faults: u32,
    pub(super) is_banned: bool,
    /// True if the member has missed a deadline and has not answered since.
    pub(super) is_silent: bool,
    /// Number of consecutive deadlines missed by the member. For that reason it gets no chunks
    /// until `rests_until`.
    pub(super) lapses: u32,
    pub(super) rests_until: Duration,
    /// Undecided chunks for which the member has confirmed another member's result.
    pub(super) confirmed: BTreeSet<ChunkIndex>,
    /// Chunks assigned to the member but not completed yet.
    pub(super) leased: ChunkSet,
    /// Time at which the member last returned a result, or received chunks while idle.
    pub(super) progress: Duration,
    /// Time until which no copy can have caught up with the chunks that the member had when it was last given up.
    pub(super) ahead_until: Duration,
    /// Measured running time of the member's chunks.
    pub(super) pace: Pace,
    /// Chunks leased to the member in the current period. The member's record need not show them yet.
    pub(super) recent: ChunkSet,
    /// Start of the period of `recent`.
    pub(super) recent_since: Duration,
    /// Chunks that the member still has to check.
    pub(super) checking: ChunkSet,
    /// Time at which the member last returned a requested result.
    pub(super) answered_at: Duration,
    /// Undecided chunks that the member has reported as failed.
    pub(super) failed: ChunkSet,
    /// Failed chunks that have failed at no other credible member.
    pub(super) only_here: ChunkSet,
    /// Number of chunks that have failed at the member after they had failed elsewhere.
    pub(super) retried: u64,
}

impl Conduct {
    /// True if the member may be asked to check one more result. The limit is high: if it chose the
    /// member that answers soonest, two keys of one liar would check each other.
    pub(super) fn may_check(&self, threads: u16) -> bool {
        self.checking.len() < CHECKS * u64::from(threads).min(THREADS)
    }

    /// Returns the number of chunks that the member still has to run, checks included.
    pub(super) fn awaited(&self) -> u64 {
        self.leased.len() + self.checking.len()
    }

    /// Returns the number of other members' results that the member is checking.
    pub(super) fn checks(&self) -> u64 {
        self.checking.len()
    }

    /// Records that the member has missed a deadline. It gets no chunks for a while, which doubles
    /// each time.
    pub(super) fn lapse(&mut self, now: Duration, patience: Duration) {
        self.is_silent = true;
        self.rests_until = now + patience * (1 << self.lapses.min(6));
        self.lapses += 1;
    }
}
