//! Votes for one chunk (results returned by members), and pending checks.

use std::time::Duration;

use essaim_jobs::{BlobId, Leaf, NodeId};

/// Maximum number of results (votes) counted for one chunk.
pub(super) const VOTES: usize = 16;

/// Result returned by one member for a chunk.
#[derive(Clone, Debug)]
pub(super) struct Vote {
    pub(super) worker: NodeId,
    pub(super) digest: BlobId,
    /// Output of the chunk; `None` after a failed attempt to fetch it from the worker.
    pub(super) leaf: Option<Leaf>,
    /// True if the worker ran the chunk itself; false if it passed on another member's result. A
    /// result that was passed on confirms nothing: several members may have kept one result.
    pub(super) is_own_run: bool,
}

/// Request to a member to check a chunk's result by running the chunk again.
#[derive(Clone, Copy, Debug)]
pub(super) struct Check {
    pub(super) checker: NodeId,
    pub(super) since: Duration,
    /// Time allowed for the check, expressed as a number of chunks run in sequence.
    pub(super) chunks: f64,
    /// Number of earlier checks of the same chunk that were overdue.
    pub(super) retries: u32,
}

impl Check {
    /// Returns the factor by which the check's deadline is extended after overdue checks. It
    /// doubles with each of them, because the chunk may take longer than is known.
    pub(super) fn doubled(&self) -> u32 {
        1 << self.retries.min(12)
    }
}

/// Votes for one chunk without a final output: the results returned by different members.
#[derive(Clone, Debug, Default)]
pub(super) struct Ballot {
    /// Members that were given the chunk to run. Only their results count.
    pub(super) given: Vec<NodeId>,
    pub(super) votes: Vec<Vote>,
    pub(super) checks: Vec<Check>,
    /// Members randomly chosen by the author to check the chunk's result. Those that have answered
    /// are included.
    pub(super) drawn: Vec<NodeId>,
    /// Members that report that the chunk fails on every machine.
    pub(super) refuted_by: Vec<NodeId>,
    /// Number of checks requested for the chunk so far.
    pub(super) asked: u32,
    /// Number of the chunk's checks that were overdue. The timeout of the next check grows with it.
    pub(super) overdue: u32,
    /// Number of members that were given the chunk but did not answer in time.
    pub(super) expired: u32,
    /// Member that returned the chunk's first result. Its credibility decides whether that result
    /// is accepted.
    pub(super) owner: Option<NodeId>,
    /// True if another member has confirmed the chunk's first result.
    pub(super) is_passed: bool,
    /// True if members have returned different results for the chunk.
    pub(super) is_disputed: bool,
    /// Time at which the results were first found to differ.
    pub(super) disputed_at: Option<Duration>,
    /// Time at which the result was first found to have nobody who could check it.
    pub(super) unconfirmed_since: Option<Duration>,
    /// True if the author's node should run the chunk itself to decide which result is correct.
    pub(super) is_for_author: bool,
    /// Hash of the accepted result, whose output is being stored.
    pub(super) decided: Option<BlobId>,
    /// Workers from which the accepted output is being fetched: a peer, the author's node, or both.
    pub(super) collecting: Vec<NodeId>,
}

impl Ballot {
    pub(super) fn vote_of(&self, worker: &NodeId) -> Option<&Vote> {
        self.votes.iter().find(|vote| vote.worker == *worker)
    }

    /// True if a check of the chunk is still pending. The check may come from a member or from the
    /// author's node.
    pub(super) fn is_pending(&self) -> bool {
        !self.checks.is_empty() || self.is_for_author
    }

    pub(super) fn is_unanimous(&self) -> bool {
        self.votes.windows(2).all(|pair| pair[0].digest == pair[1].digest)
    }

    /// Returns the number of results from members that ran the chunk themselves.
    pub(super) fn own_runs(&self) -> usize {
        self.votes.iter().filter(|vote| vote.is_own_run).count()
    }

    /// Returns the members that have run the chunk themselves, with a result that meets the
    /// condition.
    pub(super) fn runners(&self, condition: impl Fn(&Vote) -> bool) -> Vec<NodeId> {
        let runs = self.votes.iter().filter(|vote| vote.is_own_run && condition(vote));
        runs.map(|vote| vote.worker).collect()
    }

    /// True if the member that sent the chunk's first result had not computed it itself.
    pub(super) fn is_owner_keeper(&self) -> bool {
        self.owner.and_then(|owner| self.vote_of(&owner)).is_some_and(|vote| !vote.is_own_run)
    }

    /// Returns each distinct result of the chunk, with the total weight of the members that
    /// returned it. The heaviest result comes first.
    pub(super) fn weigh(&self, weight: impl Fn(&NodeId) -> f64) -> Vec<(BlobId, f64)> {
        let mut sums: Vec<(BlobId, f64)> = Vec::new();
        for vote in &self.votes {
            let weight = if vote.is_own_run { weight(&vote.worker) } else { 0.0 };
            match sums.iter_mut().find(|(digest, _)| *digest == vote.digest) {
                Some((_, sum)) => *sum += weight,
                None => sums.push((vote.digest, weight)),
            }
        }
        sums.sort_by(|(_, one), (_, other)| other.total_cmp(one));
        sums
    }

    /// Removes the check requested from the member `worker`. Returns false if there was none.
    pub(super) fn take_check(&mut self, worker: &NodeId) -> bool {
        let before = self.checks.len();
        self.checks.retain(|check| check.checker != *worker);
        before > self.checks.len()
    }
}
