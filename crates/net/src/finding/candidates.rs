//! Peers to which a node with few members can connect, and the times at which it looks for more.

use std::collections::{HashSet, VecDeque};
use std::time::Duration;

use libp2p::swarm::ConnectionId;
use libp2p::{Multiaddr, PeerId};
use tokio::time::Instant;

use crate::limits;
use crate::tuning::{DHT, Interval};

/// Peers to which this node can connect if it has few members.
#[derive(Debug)]
pub struct Candidates {
    /// Peers found on the local network, each with its addresses. Some of them belong to other
    /// swarms. There are at most [`limits::STRANGERS`].
    pub near: VecDeque<(PeerId, Vec<Multiaddr>)>,
    /// Time of the next search in the DHT's routing table, and the pause after that search.
    next: (Instant, Duration),
    /// Number of members that this node lacked at the latest check.
    missing: usize,
    /// Unfinished dials of addresses that may be out of date.
    pub tried: HashSet<ConnectionId>,
}

impl Candidates {
    pub fn new(now: Instant) -> Candidates {
        let shortest = DHT.seek_pause.shortest;
        Candidates {
            near: VecDeque::new(),
            next: (now + shortest, shortest),
            missing: 0,
            tried: HashSet::new(),
        }
    }

    /// Adds a peer of the local network. If there are too many, forgets the one found first.
    pub fn add(&mut self, peer: PeerId, addresses: Vec<Multiaddr>) {
        self.near.retain(|(other, _)| *other != peer);
        if self.near.len() >= limits::STRANGERS {
            self.near.pop_front();
        }
        self.near.push_back((peer, addresses));
    }

    /// True if it is time to search the DHT's routing table. This node lacks `missing` members.
    pub fn is_due(&mut self, now: Instant, missing: usize) -> bool {
        let Interval { shortest, longest } = DHT.seek_pause;
        let has_lost = missing > std::mem::replace(&mut self.missing, missing);
        let (at, pause) = match self.next {
            _ if missing == 0 => (now + shortest, shortest),
            (at, _) if has_lost => (at.min(now + shortest), shortest),
            next => next,
        };
        let is_due = missing > 0 && now >= at;
        self.next = if is_due { (now + pause, longest.min(2 * pause)) } else { (at, pause) };
        is_due
    }
}

/// Chooses up to `count` of the items at random. The nodes of a swarm thus choose different peers.
pub fn sample<T>(mut items: Vec<T>, count: usize) -> Vec<T> {
    items.sort_by_cached_key(|_| rand::random::<u64>());
    items.truncate(count);
    items
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_with_few_members_searches_ever_less_often_until_it_has_enough() {
        let began = Instant::now();
        let mut candidates = Candidates::new(began);
        let mut searches = |seconds: std::ops::Range<u64>, missing| -> Vec<u64> {
            let at = |second: &u64| began + Duration::from_secs(*second);
            seconds.filter(|second| candidates.is_due(at(second), missing)).collect()
        };
        assert_eq!(searches(0..100, 1), [5, 10, 20, 40, 80]);
        assert_eq!(searches(100..200, 0), [0_u64; 0]);
        assert_eq!(searches(200..220, 1), [204, 209, 219]);
        assert_eq!(searches(220..240, 2), [225, 230], "it has lost another member");
        // A member that comes and goes cannot put the search off.
        let each = (240..260).zip([1, 2].into_iter().cycle());
        let found: Vec<u64> =
            each.flat_map(|(at, missing)| searches(at..at + 1, missing)).collect();
        assert_eq!(found, [240, 246, 251, 256]);
    }

    #[test]
    fn peers_found_on_the_local_network_are_remembered_within_bounds() {
        let mut candidates = Candidates::new(Instant::now());
        let peers: Vec<PeerId> =
            std::iter::repeat_with(PeerId::random).take(limits::STRANGERS + 1).collect();
        for peer in peers.iter().chain(&peers) {
            candidates.add(*peer, Vec::new());
        }
        assert_eq!(candidates.near.len(), limits::STRANGERS);
        assert_eq!(candidates.near.back(), Some(&(peers[limits::STRANGERS], Vec::new())));
    }

    #[test]
    fn a_sample_has_the_wanted_size_and_differs_from_node_to_node() {
        let samples: HashSet<Vec<u32>> = (0..9).map(|_| sample((0..99).collect(), 8)).collect();
        assert!(samples.len() > 1 && samples.iter().all(|sample| sample.len() == 8));
        assert_eq!(sample(vec![1], 8), [1]);
    }
}
