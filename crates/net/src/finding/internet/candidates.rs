//! Choice of the addresses to dial, out of those that BitTorrent's DHT has named. Anybody can
//! announce any number of them. So few are dialled at once, very few of them at one IP address, and
//! each gets its turn.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::net::SocketAddrV4;

use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, PeerId};

use crate::connecting::commands::Dialled;
use crate::limits;
use crate::naming::reach;

/// Addresses of peers, each with the number of DHT nodes that have named it.
pub type Named = HashMap<SocketAddrV4, usize>;

/// Returns the address of a peer that listens on QUIC.
pub fn quic(address: SocketAddrV4) -> Multiaddr {
    Multiaddr::from(*address.ip()).with(Protocol::Udp(address.port())).with(Protocol::QuicV1)
}

/// Attempts to connect to the addresses that the DHT has named.
#[derive(Debug, Default)]
pub(super) struct Candidates(HashMap<SocketAddrV4, Tried>);

#[derive(Debug, Default)]
struct Tried {
    times: u32,
    /// Peer that was found at the address. It is dialled again only if it is not connected.
    peer: Option<PeerId>,
}

impl Candidates {
    /// True if an address at a new [`place`] is among the named ones.
    pub(super) fn has_news(&self, named: &Named) -> bool {
        let known: HashSet<_> = self.0.keys().map(|address| place(*address)).collect();
        named.keys().any(|address| !known.contains(&place(*address)))
    }

    /// Chooses addresses to dial, each with the peer that was found there. The addresses that were
    /// tried least often come first, and among them those named by most nodes of the DHT.
    pub(super) fn choose(&mut self, named: &Named) -> Vec<(SocketAddrV4, Option<PeerId>)> {
        if self.0.len() >= limits::ADDRESSES_TRIED {
            self.0.clear();
        }
        let times = |at: &SocketAddrV4| self.0.get(at).map_or(0, |tried| tried.times);
        let mut order: Vec<_> = named
            .iter()
            .map(|(address, by)| (times(address), Reverse(*by), rand::random::<u32>(), *address))
            .collect();
        order.sort_unstable();
        let mut chosen_at = HashMap::<SocketAddrV4, usize>::new();
        let is_allowed = |address: &SocketAddrV4| {
            let chosen_here = chosen_at.entry(place(*address)).or_default();
            *chosen_here += 1;
            *chosen_here <= limits::DIALS_PER_ADDRESS
        };
        let allowed = order.into_iter().map(|(.., address)| address).filter(is_allowed);
        let chosen = allowed.take(limits::DIALS_AT_ONCE).map(|address| {
            let tried = self.0.entry(address).or_default();
            tried.times += 1;
            (address, tried.peer)
        });
        chosen.collect()
    }

    /// Records the outcome of an attempt to connect.
    pub(super) fn on_dialled(&mut self, address: SocketAddrV4, outcome: &Dialled) {
        let Some(tried) = self.0.get_mut(&address) else { return };
        match outcome {
            Dialled::Connected(peer) => tried.peer = Some(*peer),
            Dialled::Failed(_) => tried.peer = None,
            Dialled::Needless => {}
        }
    }
}

/// Returns the place for which limits count. All ports of a public IP address are one place. In a
/// private network, many honest nodes may share an address, so each port is a place of its own.
fn place(address: SocketAddrV4) -> SocketAddrV4 {
    let is_public = reach::public_network(&quic(address)).is_some();
    SocketAddrV4::new(*address.ip(), if is_public { 0 } else { address.port() })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns addresses at `machines` IP addresses, with `ports` at each.
    fn named(machines: u16, ports: u16) -> Named {
        let address = |machine: u16, port| {
            let [high, low] = machine.to_be_bytes();
            SocketAddrV4::new([5, 5, high, low].into(), port)
        };
        let at = |machine| (1..=ports).map(move |port| (address(machine, port), 1));
        (1..=machines).flat_map(at).collect()
    }

    #[test]
    fn each_of_a_thousand_addresses_gets_its_turn() {
        let rounds = 32;
        let named = named(rounds * limits::DIALS_AT_ONCE as u16, 1);
        let mut candidates = Candidates::default();
        let mut dialled = HashSet::new();
        for _ in 0..rounds {
            assert!(candidates.has_news(&named));
            let chosen = candidates.choose(&named);
            assert_eq!(chosen.len(), limits::DIALS_AT_ONCE);
            dialled.extend(chosen.into_iter().map(|(address, _)| address));
        }
        assert_eq!(dialled.len(), named.len(), "an address was dialled again before all others");
        assert!(!candidates.has_news(&named));
    }

    #[test]
    fn a_thousand_ports_of_one_machine_hide_no_other_machine() {
        let mut candidates = Candidates::default();
        let mut named = named(1, 1_000);
        let real = SocketAddrV4::new([198, 51, 100, 7].into(), 4_001);
        named.insert(real, 1);
        let chosen = candidates.choose(&named);
        assert_eq!(chosen.len(), limits::DIALS_PER_ADDRESS + 1);
        assert!(chosen.contains(&(real, None)));
        // Further ports of the same machine are no reason to search more often.
        assert!(!candidates.has_news(&named));
    }

    #[test]
    fn a_peer_is_dialled_by_its_identity_once_it_is_known() {
        let mut candidates = Candidates::default();
        let named = named(1, 1);
        let (address, _) = candidates.choose(&named)[0];
        let peer = PeerId::random();
        candidates.on_dialled(address, &Dialled::Connected(peer));
        assert_eq!(candidates.choose(&named), [(address, Some(peer))]);
        // Another node may use the address by now.
        candidates.on_dialled(address, &Dialled::Failed("the identity is another".to_owned()));
        assert_eq!(candidates.choose(&named), [(address, None)]);
    }
}
