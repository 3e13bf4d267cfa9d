//! Addresses of peers that a node remembers for later dials.

use std::collections::{HashMap, HashSet, VecDeque};

use libp2p::{Multiaddr, PeerId};

use crate::limits;

/// The newest addresses of the latest peers.
#[derive(Default)]
pub struct Hints {
    known: HashMap<PeerId, VecDeque<Multiaddr>>,
    /// Peers in insertion order, so that the oldest can be forgotten.
    order: VecDeque<PeerId>,
    /// Peers with an address that is newer than their latest dial.
    untried: HashSet<PeerId>,
}

impl Hints {
    pub fn add(&mut self, peer: PeerId, addresses: impl IntoIterator<Item = Multiaddr>) {
        if !self.known.contains_key(&peer) {
            if self.order.len() >= limits::HINTED_PEERS
                && let Some(oldest) = self.order.pop_front()
            {
                self.known.remove(&oldest);
                self.untried.remove(&oldest);
            }
            self.order.push_back(peer);
        }
        let known = self.known.entry(peer).or_default();
        let short = |address: &Multiaddr| address.len() <= limits::ADDRESS_BYTES;
        for address in addresses.into_iter().filter(short).take(limits::HINTS_PER_PEER) {
            if !known.contains(&address) {
                self.untried.insert(peer);
            }
            known.retain(|other| *other != address);
            known.push_front(address);
        }
        known.truncate(limits::HINTS_PER_PEER);
    }

    /// True if an address of the peer has arrived since the last call.
    pub fn take_untried(&mut self, peer: &PeerId) -> bool {
        self.untried.remove(peer)
    }

    pub fn of(&self, peer: &PeerId) -> Vec<Multiaddr> {
        self.known.get(peer).map(|known| known.iter().cloned().collect()).unwrap_or_default()
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    pub(crate) fn port(n: usize) -> Multiaddr {
        format!("/ip4/127.0.0.1/tcp/{n}").parse().expect("a multiaddr")
    }

    #[test]
    fn hints_are_bounded_both_ways_and_newest_come_first() {
        let mut hints = Hints::default();
        let first = PeerId::random();
        for n in 1..=2 * limits::HINTS_PER_PEER {
            hints.add(first, [port(n)]);
        }
        let newest: Vec<_> =
            (limits::HINTS_PER_PEER + 1..=2 * limits::HINTS_PER_PEER).rev().map(port).collect();
        assert_eq!(hints.of(&first), newest);
        for _ in 0..limits::HINTED_PEERS {
            hints.add(PeerId::random(), [port(1)]);
        }
        assert_eq!(hints.of(&first), []);
        assert_eq!(hints.known.len(), limits::HINTED_PEERS);
        assert_eq!(hints.order.len(), limits::HINTED_PEERS);
        let long = format!("/dns4/{}/tcp/1", "x".repeat(limits::ADDRESS_BYTES));
        hints.add(first, [long.parse().expect("a multiaddr"), port(1)]);
        assert_eq!(hints.of(&first), [port(1)]);
    }
}
