//! Credibility of one member, raised by the author's node with each passed check. It limits the
//! number of chunks that the member may have.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use essaim_jobs::{ChunkIndex, ChunkSet};

use super::level::Level;
use super::pace::Pace;

/// Number of passed checks after which a member counts as proven (reliable).
pub(super) const PROVEN: u32 = 2;
/// Maximum number of passed checks remembered individually for each member. The rule never needs
/// more.
const REMEMBERED: usize = 64;
/// Maximum number of undecided chunks per thread for a new member. Each passed check doubles it.
const WINDOW: u64 = 4;
/// Maximum number of undecided chunks per thread for a new member, after many bans in the job. It
/// applies once [`MANY_BANS`] members were banned.
const CAREFUL_WINDOW: u64 = 1;
const MANY_BANS: u32 = 3;
/// Maximum number of threads credited to a new member. Each passed check doubles it.
const THREADS: u64 = 8;
/// Maximum number of simultaneous result checks by a member, per thread.
const CHECKS: u64 = 1_024;

/// Credibility of one member, based on the author's checks of its results.
#[derive(Debug, Default)]
pub(super) struct Credibility {
    /// Number of checks that the member has passed since its last wrong result.
    pub(super) passed: u32,
    /// Number of passed checks that raise the member's limits. A passed check counts once no
    /// earlier result of the member is being checked any more. Two keys of one liar confirm each
    /// other at once, while honest members still run the other chunks: their confirmations alone
    /// widen no limit.
    pub(super) settled: u32,
    /// Total number of checks that have raised the member's limits. It does not begin anew after a
    /// wrong result.
    pub(super) good: u32,
    /// Number of wrong results returned by the member.
    pub(super) strikes: u32,
    /// Number of wrong results that no difference between engines explains. Only these are held
    /// against the member outside this job.
    pub(super) faults: u32,
    /// Number of chunks whose first result came from this member, since its last wrong result.
    pub(super) results: u32,
    /// Total number of chunks whose first result came from this member. It is also the serial
    /// number of the latest of these chunks.
    pub(super) index: u32,
    /// True after the member has returned a wrong result, until all its results are checked again.
    pub(super) is_quarantined: bool,
    pub(super) is_banned: bool,
    /// True if the member has passed checks in earlier jobs.
    pub(super) has_past: bool,
    /// True if the member has missed a deadline and has not answered since.
    pub(super) is_silent: bool,
    /// Number of consecutive deadlines missed by the member. For that reason it gets no chunks
    /// until `rests_until`.
    pub(super) lapses: u32,
    pub(super) rests_until: Duration,
    /// Serial number of the member's newest result at the start of the job's final checks.
    pub(super) closed_at: Option<u32>,
    /// Number of final checks (at the end of the job) that the member has passed.
    pub(super) closing_passes: u32,
    /// True while the member counts as proven (reliable).
    pub(super) is_proven: bool,
    /// True if the member returned a wrong result after being proven reliable. Only results that
    /// came first for their chunk count.
    pub(super) was_reliable: bool,
    /// Undecided chunks whose first result came from this member, by serial number.
    pub(super) open: BTreeMap<u32, ChunkIndex>,
    /// Chunks for which the member's result has passed a check. The keys are serial numbers.
    pub(super) passes: BTreeMap<u32, ChunkIndex>,
    /// Undecided chunks for which the member has confirmed another member's result.
    pub(super) confirmed: BTreeSet<ChunkIndex>,
    /// Chunks assigned to the member but not completed yet.
    pub(super) leased: ChunkSet,
    /// Time at which the member last returned a result, or received chunks while idle.
    pub(super) progress: Duration,
    /// Measured running time of the member's chunks.
    pub(super) pace: Pace,
    /// Chunks leased to the member in the current period, and the start of that period. The
    /// member's record need not show them yet.
    pub(super) recent: (Duration, ChunkSet),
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

impl Credibility {
    /// Creates the credibility of a member that passed `past` checks in earlier jobs.
    pub(super) fn with_past(past: u32) -> Credibility {
        let passed = past.min(32);
        Credibility {
            passed,
            settled: passed,
            good: passed,
            results: 12 * passed,
            has_past: true,
            ..Credibility::default()
        }
    }

    /// Returns the maximum number of undecided chunks allowed for the member. It doubles with each
    /// passed check, as a TCP sender's window does with each acknowledgement (slow start). The
    /// number of threads is the member's own claim, so it is limited likewise.
    pub(super) fn window(&self, threads: u16, bans: u32) -> u64 {
        if self.is_quarantined && self.settled == 0 {
            return 1;
        }
        let window = if bans >= MANY_BANS { CAREFUL_WINDOW } else { WINDOW };
        let doubled = self.settled.min(20);
        (window << doubled) * u64::from(threads).min(THREADS << doubled)
    }

    /// True if a member once proven reliable has returned two wrong results. A reliable machine may
    /// err once. A second error is a sign of a liar, and others like it may be here.
    pub(super) fn is_liar(&self) -> bool {
        self.strikes >= 2 && self.was_reliable
    }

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

    /// Returns the number of additional chunks that the member may receive. It may have at most
    /// `most` undecided ones.
    pub(super) fn room(&self, most: u64) -> u64 {
        let used = self.leased.len() + self.open.len() as u64 + self.only_here.len();
        most.saturating_sub(used)
    }

    /// Records that the member has missed a deadline. It gets no chunks for a while, which doubles
    /// each time.
    pub(super) fn lapse(&mut self, now: Duration, patience: Duration) {
        self.is_silent = true;
        self.rests_until = now + patience * (1 << self.lapses.min(6));
        self.lapses += 1;
    }

    /// Records that the member's result with the serial number `index` has passed a check.
    pub(super) fn pass(&mut self, index: u32, chunk: ChunkIndex) {
        self.passed += 1;
        self.passes.insert(index, chunk);
        if self.passes.len() > REMEMBERED {
            self.passes.pop_first();
        }
    }

    /// Records that all checks of the member's results with serial numbers below `index` have
    /// ended.
    pub(super) fn settle(&mut self, index: u32) {
        let later = self.passes.range(index..).count() as u32;
        let settled = self.settled.max(self.passed - later.min(self.passed));
        self.good += settled - self.settled;
        self.settled = settled;
    }

    /// Revokes a passed check, because the confirming member is not reliable.
    pub(super) fn withdraw_pass(&mut self, index: u32) {
        self.passed = self.passed.saturating_sub(1);
        self.passes.remove(&index);
        let settled = self.settled.min(self.passed);
        self.good -= self.settled - settled;
        self.settled = settled;
    }

    /// Returns the serial number up to which the member's results are accepted. It must have passed
    /// the needed checks, and the recent ones among them at that number or later.
    pub(super) fn believed_until(&self, level: &Level) -> Option<u32> {
        let enough = self.passed >= level.needed.max(PROVEN);
        let last = self.passes.keys().rev().nth(level.recent().saturating_sub(1) as usize);
        last.copied().filter(|_| enough)
    }
}
