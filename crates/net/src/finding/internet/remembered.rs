//! Peers that a node has met in earlier starts. They are dialled first, without any DHT. A file in
//! the node's home contains their addresses, each with the identity of the peer.

use std::collections::HashSet;
use std::path::PathBuf;

use essaim_base::private_files;
use futures::future::join_all;
use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, PeerId};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::connecting::commands::{Client, Command, PeerInfo};
use crate::finding::rendezvous;
use crate::limits;
use crate::naming::{addr, reach};
use crate::tuning::DISCOVERY;

#[derive(Debug)]
pub(super) struct RememberedPeers {
    /// File with the addresses. `None` if the node remembers no peers.
    file: Option<PathBuf>,
    /// Peers with their addresses, at most [`limits::REMEMBERED_PEERS`]. The latest come first.
    peers: Vec<(PeerId, Vec<Multiaddr>)>,
}

impl RememberedPeers {
    /// Reads the peers from `file`.
    pub(super) fn read(file: Option<PathBuf>) -> RememberedPeers {
        let read = |path: &PathBuf| rendezvous::read(path, limits::REMEMBERED_BYTES).ok();
        let text = file.as_ref().and_then(read).unwrap_or_default();
        let mut peers: Vec<(PeerId, Vec<Multiaddr>)> = Vec::new();
        for address in text.lines().filter_map(|line| line.parse::<Multiaddr>().ok()) {
            let (address, Some(peer)) = addr::split_peer(address) else { continue };
            match peers.last_mut() {
                Some((last, addresses)) if *last == peer => addresses.push(address),
                _ => peers.push((peer, vec![address])),
            }
        }
        RememberedPeers { file, peers }
    }

    /// Dials all remembered peers, and returns after a short time.
    pub(super) async fn dial(&self, client: &Client) {
        let dials = self.peers.iter().map(|(peer, addresses)| {
            client.ask(move |reply| Command::Dial(Some(*peer), addresses.clone(), reply))
        });
        // The attempts go on after this time.
        let _ = timeout(DISCOVERY.remembered_first, join_all(dials)).await;
    }

    /// Remembers the connected peers and their addresses, and writes the file if there is news.
    pub(super) async fn update(&mut self, connected: Vec<PeerInfo>) {
        if !self.learn(connected) {
            return;
        }
        let Some(file) = self.file.clone() else { return };
        let text = self.text();
        let write = move || {
            file.parent().map_or(Ok(()), private_files::new_folder)?;
            private_files::replace(&file, text.as_bytes())
        };
        if let Ok(Err(error)) = spawn_blocking(write).await {
            tracing::warn!(%error, "the peers are not remembered for the next start");
        }
    }

    /// Adds the connected peers with the public IP addresses from which they are connected, one per
    /// address. An attacker with many identities could otherwise be all peers that this node meets
    /// at its next start. Returns true if there is news. Peers in the local network are found there,
    /// and their addresses mean other machines elsewhere.
    fn learn(&mut self, connected: Vec<PeerInfo>) -> bool {
        let of = |PeerInfo { node, mut addresses, network, .. }| {
            let network = Some(network?);
            addresses.retain(|at| reach::is_endpoint(at) && reach::public_network(at) == network);
            (!addresses.is_empty()).then(|| (addr::peer_id(node), addresses))
        };
        let mut peers: Vec<_> = connected.into_iter().filter_map(of).collect();
        peers.sort_unstable_by_key(|(peer, _)| *peer);
        for earlier in &self.peers {
            if peers.iter().all(|(peer, _)| *peer != earlier.0) {
                peers.push(earlier.clone());
            }
        }
        let mut networks = HashSet::new();
        peers.retain(|(_, addresses)| networks.insert(reach::public_network(&addresses[0])));
        peers.truncate(limits::REMEMBERED_PEERS);
        let has_news = peers != self.peers;
        self.peers = peers;
        has_news
    }

    /// Returns the content of the file.
    fn text(&self) -> String {
        let line = |peer: &PeerId, address: &Multiaddr| {
            format!("{}\n", address.clone().with(Protocol::P2p(*peer)))
        };
        let lines = |(peer, addresses): &(PeerId, Vec<Multiaddr>)| -> String {
            addresses.iter().map(|address| line(peer, address)).collect()
        };
        self.peers.iter().map(lines).collect()
    }
}

#[cfg(test)]
mod tests {
    use essaim_jobs::NodeId;

    use super::*;
    use crate::naming::addr::tests::addrs;

    /// Creates a peer that claims the given addresses, and is connected from the last one.
    fn peer(number: u8, addresses: &[&str]) -> PeerInfo {
        let addresses = addrs(addresses);
        PeerInfo {
            node: NodeId([number; 32]),
            network: addresses.last().and_then(reach::public_network),
            addresses,
            rtt: None,
            is_relayed: false,
            is_identified: false,
        }
    }

    #[tokio::test]
    async fn public_peers_are_remembered_and_the_latest_come_first() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = || Some(folder.path().join("peers/swarm"));
        let near = ["/ip4/127.0.0.1/tcp/1", "/ip4/192.168.0.7/udp/1/quic-v1"];
        let far = ["/ip4/203.0.113.7/udp/1/quic-v1", "/ip4/203.0.113.7/tcp/1"];
        let mut peers = RememberedPeers::read(file());
        assert_eq!(peers.peers, []);
        let latest = "/ip4/203.0.113.8/udp/1/quic-v1";
        peers.update(vec![peer(1, &far), peer(2, &near)]).await;
        peers.update(vec![peer(3, &[near[0], latest])]).await;
        // A node that has lost all peers forgets none of them.
        peers.update(Vec::new()).await;
        let node = |number| addr::peer_id(NodeId([number; 32]));
        let expected = [(node(3), addrs(&[latest])), (node(1), addrs(&far))];
        assert_eq!(RememberedPeers::read(file()).peers, expected);
    }

    #[test]
    fn many_peers_at_one_address_do_not_replace_the_others() {
        let mut peers = RememberedPeers::read(None);
        let honest = peer(255, &["/ip4/203.0.113.7/udp/1/quic-v1"]);
        let invented = |key: u8| format!("/ip4/198.51.100.{key}/udp/1/quic-v1");
        let liars = (0..100).map(|key| peer(key, &[&invented(key), "/ip4/203.0.113.8/tcp/1"]));
        peers.learn(liars.chain([honest.clone()]).collect());
        assert_eq!(peers.peers.len(), 2);
        assert!(peers.peers.iter().any(|(peer, _)| *peer == addr::peer_id(honest.node)));
    }

    #[test]
    fn the_file_fits_its_limit() {
        let address = |number: u8| {
            format!("/ip6/2001:db8:11{number:02x}:2222:3333:4444:5555:6666/udp/65535/quic-v1")
        };
        let mut peers = RememberedPeers::read(None);
        let all = (0..=255)
            .map(|number| peer(number, &[address(number).as_str(); limits::HINTS_PER_PEER]));
        assert!(peers.learn(all.collect()));
        assert_eq!(peers.peers.len(), limits::REMEMBERED_PEERS);
        assert!(peers.text().len() as u64 <= limits::REMEMBERED_BYTES);
    }
}
