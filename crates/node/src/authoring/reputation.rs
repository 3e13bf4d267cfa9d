//! Reputation of the nodes that run a user's jobs. The reputation is based on checks of the nodes'
//! results and on bans. A node that was banned from one job is banned from new jobs for 30 days.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use essaim_jobs::NodeId;
use essaim_store::{Home, Reputation, StoreError};

use crate::since_1970;
use crate::tuning::TUNING;

/// Number of passed checks needed per wrong result for a good reputation.
const GOOD: u64 = 40;

/// Reputation of one node, as recorded in a home folder.
#[derive(Clone, Copy, Debug, serde::Serialize, serde::Deserialize)]
pub struct PeerReputation {
    /// Identifier of the node.
    pub node: NodeId,
    /// Number of the node's correct and wrong results, and the time of its latest ban.
    pub repute: Reputation,
    /// Remaining time of the node's ban from new jobs. `None` if the node is trusted.
    pub distrusted_for: Option<Duration>,
}

/// Returns the recorded reputation of all nodes that have run the user's jobs. Banned nodes come
/// first, then the nodes with the latest votes.
///
/// # Errors
/// Returns an error if the home's database cannot be read.
pub fn reputations(home: &Home) -> Result<Vec<PeerReputation>, StoreError> {
    Ok(judge(home.store().peers()?, since_1970()))
}

/// Deletes the recorded reputation of a node. Returns false if there was none.
///
/// # Errors
/// Returns an error if the home's database cannot be written.
pub fn forgive(home: &Home, node: NodeId) -> Result<bool, StoreError> {
    home.store().forget_peer(node)
}

/// Returns the nodes on other machines that are marked as the user's own.
///
/// # Errors
/// Returns an error if the home's database cannot be read.
pub fn own_peers(home: &Home) -> Result<std::collections::HashSet<NodeId>, StoreError> {
    home.store().own_peers()
}

/// Marks a node as belonging to the user of this home folder, or removes the mark.
///
/// # Errors
/// Returns an error if the home's database cannot be written.
pub fn set_own(home: &Home, node: NodeId, is_own: bool) -> Result<(), StoreError> {
    home.store().set_own_peer(node, is_own)
}

/// Returns the nodes whose results passed checks in earlier jobs, with the number of passed checks.
/// Nodes that also erred too often are left out.
pub(crate) fn credible(home: &Home) -> Result<Vec<(NodeId, u32)>, StoreError> {
    let known = reputations(home)?;
    let is_good = |peer: &&PeerReputation| {
        peer.distrusted_for.is_none() && peer.repute.agreed > GOOD * peer.repute.outvoted
    };
    let passed = |peer: &PeerReputation| peer.repute.agreed.min(u64::from(u32::MAX)) as u32;
    Ok(known.iter().filter(is_good).map(|peer| (peer.node, passed(peer))).collect())
}

fn judge(peers: Vec<(NodeId, Reputation)>, now: Duration) -> Vec<PeerReputation> {
    let left = |repute: &Reputation| {
        let until = Duration::from_millis(repute.banned_ms?).saturating_add(TUNING.distrusted_for);
        until
            .checked_sub(now)
            .filter(|left| !left.is_zero())
            .map(|left| left.min(TUNING.distrusted_for))
    };
    let judged = peers.into_iter().map(|(node, repute)| PeerReputation {
        node,
        repute,
        distrusted_for: left(&repute),
    });
    let mut judged: Vec<PeerReputation> = judged.collect();
    judged.sort_by_key(|peer| std::cmp::Reverse((peer.distrusted_for, peer.repute.seen_ms)));
    judged
}

/// Returns the nodes that are banned from new jobs. Those banned last come first.
pub(crate) fn distrusted(home: &Home) -> Result<Vec<NodeId>, StoreError> {
    let known = reputations(home)?;
    Ok(known.iter().filter(|peer| peer.distrusted_for.is_some()).map(|peer| peer.node).collect())
}

/// Number of passed checks and wrong results, for each node that works on a job. Bans are recorded,
/// too. Votes that are recorded already are not reported again.
#[derive(Debug, Default)]
pub struct Observations {
    written: BTreeMap<NodeId, (u32, u32)>,
    banned: BTreeSet<NodeId>,
}

impl Observations {
    /// Records that a node was banned.
    pub fn banned(&mut self, node: NodeId) {
        self.banned.insert(node);
    }

    /// Returns the changes in the nodes' reputations since the previous call. Each of `votes`
    /// names the node, the votes with the majority, and the votes against it.
    pub fn news(
        &mut self,
        votes: impl Iterator<Item = (NodeId, u32, u32)>,
    ) -> Vec<(NodeId, Reputation)> {
        let now = since_1970().as_millis() as u64;
        let mut news = Vec::new();
        for (node, agreed, outvoted) in votes {
            let (agreed_before, outvoted_before) =
                self.written.insert(node, (agreed, outvoted)).unwrap_or_default();
            let banned = self.banned.remove(&node);
            if agreed != agreed_before || outvoted != outvoted_before || banned {
                let agreed = agreed.saturating_sub(agreed_before);
                let outvoted = outvoted.saturating_sub(outvoted_before);
                let banned_ms = banned.then_some(now);
                let repute = Reputation {
                    agreed: agreed.into(),
                    outvoted: outvoted.into(),
                    banned_ms,
                    seen_ms: now,
                };
                news.push((node, repute));
            }
        }
        news
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use super::*;

    const DAY: u64 = 24 * 3_600 * 1_000;

    fn peer(n: u8, banned_ms: Option<u64>) -> (NodeId, Reputation) {
        (NodeId([n; 32]), Reputation { banned_ms, seen_ms: 100 * DAY, ..Reputation::default() })
    }

    #[test]
    fn a_banned_node_is_distrusted_for_thirty_days() {
        let now = Duration::from_millis(100 * DAY);
        let peers = vec![
            peer(1, None),
            peer(2, Some(70 * DAY)),
            peer(3, Some(70 * DAY + 1)),
            peer(4, Some(99 * DAY)),
            // A ban recorded by a wrong clock.
            peer(5, Some(u64::MAX)),
        ];
        let judged = judge(peers, now);
        let left: Vec<_> =
            judged.iter().map(|known| (known.node.0[0], known.distrusted_for)).collect();
        let ms = Duration::from_millis;
        assert_eq!(left[..3], [(5, Some(ms(30 * DAY))), (4, Some(ms(29 * DAY))), (3, Some(ms(1)))]);
        assert!(left[3..].iter().all(|(_, left)| left.is_none()));
    }

    #[test]
    fn every_banned_node_of_a_home_is_distrusted() {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::open(dir.path()).unwrap();
        let now = since_1970().as_millis() as u64;
        let banned: Vec<_> = (0..200).map(|n| peer(n, Some(now))).collect();
        home.store().record_peers(&banned).unwrap();
        home.store().record_peers(&[peer(200, None)]).unwrap();
        assert_eq!(distrusted(&home).unwrap().len(), 200);
    }

    #[test]
    fn each_observation_is_recorded_once() {
        let mut observed = Observations::default();
        let one = NodeId([1; 32]);
        let other = NodeId([2; 32]);
        let counts = |news: &[(NodeId, Reputation)]| -> Vec<_> {
            news.iter()
                .map(|(node, new)| (node.0[0], new.agreed, new.outvoted, new.banned_ms.is_some()))
                .collect()
        };
        assert_eq!(
            counts(&observed.news([(one, 3, 0), (other, 1, 2)].into_iter())),
            [(1, 3, 0, false), (2, 1, 2, false)]
        );
        assert_eq!(counts(&observed.news([(one, 3, 0), (other, 1, 2)].into_iter())), []);
        observed.banned(other);
        assert_eq!(
            counts(&observed.news([(one, 5, 0), (other, 1, 3)].into_iter())),
            [(1, 2, 0, false), (2, 0, 1, true)]
        );
        assert_eq!(counts(&observed.news([(one, 5, 0), (other, 1, 3)].into_iter())), []);
    }
}
