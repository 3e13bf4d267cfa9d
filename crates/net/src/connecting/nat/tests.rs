//! Tests of NAT traversal with real swarms on loopback. No router blocks anything there. A node
//! becomes a relay when it learns that a router forwards its port.

#![allow(clippy::unwrap_used, reason = "a test may fail")]

use bytes::Bytes;
use essaim_base::blob::Blob;
use essaim_jobs::BlobRef;

use crate::connecting::commands::{Command, Dialled};
use crate::naming::addr;
use crate::naming::reach::is_relayed;
use crate::tests::{Node, config, eventually, serving};
use crate::{Config, Multiaddr, PeerAddr, Reachability, SwarmName};

/// Starts a relay, and a node with a place at it. Returns also the address of the node there.
async fn relayed(config: impl Fn(Vec<PeerAddr>) -> Config) -> (Node, Node, PeerAddr) {
    let relay = Node::new(config(Vec::new())).await;
    let (own, _) = addr::split_peer(relay.multiaddr());
    relay.net.client.tell(Command::Forwarded(vec![own])).await;
    let mut hidden = Node::new(config(vec![relay.addr()])).await;
    hidden.up(relay.id()).await;
    let through = || hidden.net.contact_addresses().into_iter().find(is_relayed);
    eventually("the relay has a place", || async { through().is_some() }).await;
    let through = through().unwrap().to_string().parse().unwrap();
    (relay, hidden, through)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_meet_through_a_relay_and_then_connect_directly() {
    let public = SwarmName::default();
    let listen = ["/ip4/127.0.0.1/tcp/0", "/ip4/127.0.0.1/udp/0/quic-v1"];
    let listen: [Multiaddr; 2] = listen.map(|address| address.parse().unwrap());
    for swarm in [public.clone(), public.with_new_key()] {
        let config = |peers| {
            let listen = listen.to_vec();
            let swarm = swarm.clone();
            Config { peers, listen, swarm, ..config() }
        };
        let (relay, mut hidden, through) = relayed(config).await;
        assert!(matches!(relay.net.reachability(), Reachability::Direct { .. }));
        // The new node knows nothing but the address at the relay.
        let mut other = Node::new(config(vec![through])).await;
        other.up(hidden.id()).await;
        hidden.up(other.id()).await;
        eventually("the connection is direct", || async {
            let peers = other.net.peers().await;
            let direct = peers.iter().any(|peer| peer.node == hidden.id() && !peer.is_relayed);
            direct && !other.net.is_relayed(&hidden.id())
        })
        .await;
        other.net.send(hidden.id(), Bytes::from_static(b"hello")).await.unwrap();
        assert_eq!(hidden.direct().await, (other.id(), Bytes::from_static(b"hello")));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_blob_passes_through_a_relay() {
    let bytes = Bytes::from(vec![7; 4 << 20]);
    let blob = BlobRef::of(&bytes);
    let serve = serving(vec![(blob.id, Blob::Memory(bytes.clone()))]);
    let config = |peers| Config { peers, serve: serve.clone(), ..config() };
    let (_relay, hidden, through) = relayed(config).await;
    let mut other = Node::new(config(vec![through])).await;
    other.up(hidden.id()).await;
    assert!(other.net.fetch(hidden.id(), blob).await.unwrap() == bytes);
    // Nodes that do not listen on QUIC cannot punch.
    let peers = other.net.peers().await;
    assert!(peers.iter().any(|peer| peer.node == hidden.id() && peer.is_relayed), "{peers:?}");
}

#[tokio::test]
async fn a_node_that_announces_new_addresses_does_not_take_them_for_those_of_its_peers() {
    let (one, other) = Node::pair().await;
    let of_other = || async { one.net.peers().await[0].addresses.clone() };
    let (own, _) = addr::split_peer(other.multiaddr());
    eventually("the peer has announced itself", || async { of_other().await == [own.clone()] })
        .await;
    let forwarded: Multiaddr = "/ip4/127.0.0.1/tcp/9".parse().unwrap();
    one.net.client.tell(Command::Forwarded(vec![forwarded.clone()])).await;
    eventually("the peer knows the new address", || async {
        other.net.peers().await[0].addresses.contains(&forwarded)
    })
    .await;
    let known = of_other().await;
    assert!(known.contains(&own) && !known.contains(&forwarded), "{known:?}");
}

#[tokio::test]
async fn messages_stay_in_order_when_they_move_to_another_connection() {
    let (mut one, other) = Node::pair().await;
    for number in 0..100_u8 {
        if number % 10 == 5 {
            other.net.outboxes.reopen(one.id());
        }
        other.net.send(one.id(), Bytes::from(vec![number])).await.unwrap();
    }
    for number in 0..100_u8 {
        assert_eq!(one.direct().await, (other.id(), Bytes::from(vec![number])));
    }
}

#[tokio::test]
async fn a_peer_is_found_although_another_node_has_its_private_address() {
    let (relay, hidden, _) = relayed(|peers| Config { peers, ..config() }).await;
    // The relay answers there, long before the connection through it is ready.
    let (wrong, _) = addr::split_peer(relay.multiaddr());
    let through = hidden.net.contact_addresses().into_iter().find(is_relayed).unwrap();
    let other = Node::new(config()).await;
    let peer = addr::peer_id(hidden.id());
    let dial = |reply| Command::Dial(Some(peer), vec![wrong, through], reply);
    assert_eq!(other.net.client.ask(dial).await, Some(Dialled::Connected(peer)));
}

#[tokio::test]
async fn a_node_with_neighbours_returns_to_its_relay() {
    let relay_seed = config().seed;
    let config = |peers: Vec<PeerAddr>| {
        let new = config();
        Config { seed: if peers.is_empty() { relay_seed } else { new.seed }, peers, ..new }
    };
    let (relay, mut hidden, _) = relayed(config).await;
    let neighbour = Node::knowing(&hidden).await;
    hidden.up(neighbour.id()).await;
    let (own, _) = addr::split_peer(relay.multiaddr());
    relay.net.shutdown().await;
    let mut relay = Node::new(Config { listen: vec![own], ..config(Vec::new()) }).await;
    relay.up(hidden.id()).await;
}
