//! Evidence that the author's node uses to explain the delays and failures of a job. The evidence
//! consists of standby notices, failures, and disagreements between peers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use coordinator_free::message::Reason;
use essaim_jobs::{FailureNote, IntervalSet, NodeId};
use tokio::time::Instant;

use super::standby::StandbyNotice;
use super::{Cause, FINDINGS, Finding};
use crate::observing::bottleneck::Bottleneck;

/// Maximum number of remembered standby notices (peers' reasons for not working on a job). The
/// oldest notice is dropped first.
pub(super) const PEERS: usize = 64;
/// Maximum number of remembered chunk failures. The oldest failure is dropped first.
pub(super) const FAILURES: usize = 64;

/// Failure of a chunk run by a peer.
#[derive(Debug)]
pub(super) struct ChunkFailure {
    pub(super) chunk: u32,
    peer: NodeId,
    note: FailureNote,
    at: Instant,
}

/// Evidence that explains the delays and failures of one job.
#[derive(Debug, Default)]
pub struct Evidence {
    /// Peers that do not work on the job, each with the reason. The time is the arrival of the
    /// peer's first notice with this reason.
    pub(super) standby: BTreeMap<NodeId, (StandbyNotice, Instant)>,
    /// Nodes that work slowly, because other programs use their machines. There are at most
    /// [`PEERS`].
    pub(super) slowed: BTreeSet<NodeId>,
    pub(super) failures: VecDeque<ChunkFailure>,
    /// Time at which the latest output from each peer became final (sealed). There is one entry per
    /// peer that has run a chunk.
    pub(super) last_seals: BTreeMap<NodeId, Instant>,
    disagreement: Option<(u32, Vec<NodeId>)>,
    /// Reason why this node cannot run the job's program. It outlasts other reasons, such as a pause.
    pub refusal: Option<StandbyNotice>,
    /// Error message if this node's disk is full.
    pub disk: Option<String>,
    /// Bottleneck of the job when it ended.
    pub bottleneck: Option<Bottleneck>,
}

impl Evidence {
    /// Records the reason why a peer does not work on the job, or works slowly. Without a notice,
    /// the peer works on the job.
    pub fn on_standby(&mut self, peer: NodeId, notice: Option<StandbyNotice>, now: Instant) {
        self.slowed.remove(&peer);
        let Some(notice) = notice else { return drop(self.standby.remove(&peer)) };
        if notice.cause == Cause::Slowed {
            self.standby.remove(&peer);
            if self.slowed.len() < PEERS {
                self.slowed.insert(peer);
            }
            return;
        }
        // The text of a reason may change, such as the progress of a compilation.
        let before = self.standby.get(&peer).filter(|(before, _)| before.cause == notice.cause);
        let since = before.map_or(now, |(_, since)| *since);
        self.standby.insert(peer, (notice, since));
        let first = self.standby.iter().min_by_key(|(_, (_, at))| *at).map(|(peer, _)| *peer);
        if let Some(first) = first
            && self.standby.len() > PEERS
        {
            self.standby.remove(&first);
        }
    }

    /// Returns the nodes that do not work on the job, each with the reason.
    pub fn notices(&self) -> Vec<(NodeId, StandbyNotice)> {
        self.standby.iter().map(|(peer, (notice, _))| (*peer, notice.clone())).collect()
    }

    /// Returns the reason why a node does not work on the job, or works slowly.
    pub fn notice_of(&self, node: &NodeId) -> Option<StandbyNotice> {
        let slowed = || self.slowed.contains(node).then(StandbyNotice::slowed);
        self.standby.get(node).map(|(notice, _)| notice.clone()).or_else(slowed)
    }

    /// Returns the nodes that work slowly, because other programs use their machines.
    pub fn slowed(&self) -> &BTreeSet<NodeId> {
        &self.slowed
    }

    /// Records that the output of a chunk is final (sealed). `peer` has run the chunk.
    pub fn on_sealed(&mut self, peer: NodeId, at: Instant) {
        self.last_seals.insert(peer, at);
    }

    /// Records the failure of a chunk.
    pub fn on_failed(&mut self, chunk: u32, peer: NodeId, note: FailureNote, at: Instant) {
        if self.failures.len() == FAILURES {
            self.failures.pop_front();
        }
        self.failures.push_back(ChunkFailure { chunk, peer, note, at });
    }

    /// Records that no two peers agree on the output of a chunk.
    pub fn on_disagreement(&mut self, chunk: u32, peers: Vec<NodeId>) {
        self.disagreement = Some((chunk, peers));
    }

    /// Returns the reasons why a job has ended. Without a `reason`, only this node has left the
    /// job. `given_up` are the chunks that failed for good while the job went on.
    pub fn of_end(
        &self,
        reason: Option<Reason>,
        given_up: &IntervalSet,
        me: NodeId,
        now: Instant,
    ) -> Vec<Finding> {
        let found = match (reason, &self.disk) {
            (None, Some(text)) => {
                Finding { words: Some(text.clone()), ..Finding::of(Cause::DiskFull) }
            }
            (None, None) => Finding::of(Cause::Detached),
            (Some(Reason::Done), _) => return self.of_success(given_up, me, now),
            (Some(Reason::Cancelled), _) => Finding::of(Cause::Cancelled),
            (Some(Reason::Failed), _) => match (&self.disagreement, self.failures.back()) {
                (Some((chunk, peers)), _) => Finding {
                    chunk: Some(*chunk),
                    peers: peers.iter().map(ToString::to_string).collect(),
                    ..Finding::of(Cause::Disagreement)
                },
                (None, Some(last)) => Finding { seconds: None, ..self.of_failed(last, me, now) },
                (None, None) => Finding::of(Cause::ChunkFails),
            },
        };
        vec![found]
    }

    /// Returns the findings for a finished job. They include the chunks that failed at one peer
    /// before another peer ran them successfully, but not those that were given up.
    fn of_success(&self, given_up: &IntervalSet, me: NodeId, now: Instant) -> Vec<Finding> {
        let bottleneck = if given_up.is_empty() { self.bottleneck } else { None };
        let end = Finding::of_success(given_up.len()).limited_by(bottleneck);
        let passed = self
            .latest_failures()
            .into_iter()
            .filter(|failed| !given_up.contains(failed.chunk))
            .map(|failed| Finding { passed: true, ..self.of_failed(failed, me, now) });
        std::iter::once(end).chain(passed).take(FINDINGS).collect()
    }

    /// Returns the latest failure of each failed chunk, newest first.
    pub(super) fn latest_failures(&self) -> Vec<&ChunkFailure> {
        let mut seen = BTreeSet::new();
        self.failures.iter().rev().filter(|failed| seen.insert(failed.chunk)).collect()
    }

    /// Describes the latest failure of a chunk, and names all peers on which the chunk failed.
    pub(super) fn of_failed(&self, last: &ChunkFailure, me: NodeId, now: Instant) -> Finding {
        let mut found = Finding::of_failure(&last.note).at(last.peer, me);
        for other in self.failures.iter().rev().filter(|failed| failed.chunk == last.chunk) {
            let name = other.peer.to_string();
            if !found.peers.contains(&name) {
                found.peers.push(name);
            }
        }
        Finding {
            chunk: Some(last.chunk),
            seconds: Some(now.saturating_duration_since(last.at).as_secs()),
            ..found
        }
    }
}
