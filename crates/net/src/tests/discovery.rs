//! Tests of peer discovery, and of the search for spare CPU.

use std::collections::HashSet;
use std::net::{TcpListener, UdpSocket};

use libp2p::kad;

use super::*;
use crate::connecting::commands::Command;
use crate::finding::blob_providers;
use crate::{Advert, NetError, Unreached, limits};

fn advert(cores: u16) -> Advert {
    Advert {
        cores_spare: cores,
        cores,
        engine: "test".to_owned(),
        lends: true,
        ..Advert::default()
    }
}

/// Connects twenty nodes, each of which knew only the previous one; a further node knows the last
/// and searches for the others.
async fn chain_of_twenty() {
    let mut chain: Vec<Node> = Vec::new();
    for n in 0..20 {
        let peers = chain.last().map(Node::addr).into_iter().collect();
        let mut node = Node::new(Config { peers, ..config() }).await;
        node.net.advertise(advert(n + 1)).await;
        if let Some(before) = chain.last() {
            node.up(before.id()).await;
        }
        chain.push(node);
    }
    let everyone: HashMap<NodeId, u16> =
        chain.iter().zip(1..).map(|(node, cores)| (node.id(), cores)).collect();
    let seeker = Node::knowing(chain.last().unwrap()).await;
    // The chain is a second old: on a busy machine, not all members may have met yet.
    eventually("all lending nodes are found", || async {
        let found = seeker.net.find_spare().await;
        for found in &found {
            assert_eq!(found.advert, advert(everyone[&found.node]));
            assert!(!found.addresses.is_empty());
        }
        found.len() == 20
    })
    .await;
    // The search also asks known peers; the DHT alone must be complete once all have announced
    // themselves.
    eventually("the DHT names everyone", || async {
        let providers = seeker.net.spare_providers().await;
        everyone.keys().all(|node| providers.contains(node))
    })
    .await;
    // A node that stops lending is no longer found.
    chain[7].net.advertise(Advert { lends: false, ..advert(8) }).await;
    eventually("all lending nodes except one are found", || async {
        let found = seeker.net.find_spare().await;
        assert!(found.iter().all(|found| found.node != chain[7].id()));
        found.len() == 19
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spare_cpu_is_found_through_one_address() {
    chain_of_twenty().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes a minute: the test above, ten times"]
async fn spare_cpu_is_found_every_time() {
    for _ in 0..10 {
        chain_of_twenty().await;
    }
}

/// Waits until a node cannot reach one of the peers that the user has named.
async fn unreached(node: &Node) -> Unreached {
    let mut missing = node.net.unreached();
    let missing = timeout(DEADLINE, missing.wait_for(|all| !all.is_empty())).await.unwrap();
    missing.unwrap()[0].clone()
}

#[tokio::test]
async fn a_named_peer_that_starts_later_is_connected() {
    let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let peers = vec![format!("127.0.0.1:{port}").parse().unwrap()];
    let mut early = Node::new(Config { peers, ..config() }).await;
    let found = unreached(&early).await;
    assert!(found.peer.to_string().ends_with(&port.to_string()), "{found:?}");
    assert!(found.reason.contains("refused"), "{found:?}");
    let listen = vec![format!("/ip4/127.0.0.1/tcp/{port}").parse().unwrap()];
    let mut late = Node::new(Config { listen: listen.clone(), ..config() }).await;
    early.up(late.id()).await;
    late.up(early.id()).await;
    let mut missing = early.net.unreached();
    timeout(DEADLINE, missing.wait_for(|all| all.is_empty())).await.unwrap().unwrap();
    // The peer is connected again after it was down.
    let gone = late.id();
    let seed = [9; 32];
    late.net.shutdown().await;
    early.down(gone).await;
    let again = Node::new(Config { listen, seed, ..config() }).await;
    early.up(again.id()).await;
}

#[tokio::test]
async fn nodes_of_different_swarms_never_meet() {
    let mut one = Node::new(config()).await;
    let peers = vec![one.addr()];
    let mut other =
        Node::new(Config { swarm: "elsewhere".parse().unwrap(), peers, ..config() }).await;
    let mut third = Node::knowing(&one).await;
    let note = other.until("Note", |event| match event {
        Event::Up(_) => panic!("nodes of different swarms have met"),
        Event::Note(note) => Some(note),
        _ => None,
    });
    let note = note.await;
    assert!(note.contains("is not in the swarm elsewhere"), "{note}");
    // The user has named the other node, and hears that this was no use.
    let found = unreached(&other).await;
    assert_eq!((&found.peer, &*found.reason), (&one.addr(), "it is not in the swarm elsewhere"));
    // Nodes of one swarm meet nevertheless, and only they.
    third.up(one.id()).await;
    let met = || async { one.net.peers().await.iter().map(|peer| peer.node).collect::<Vec<_>>() };
    eventually("the nodes have met", || async { met().await == [third.id()] }).await;
    assert_eq!(other.net.peers().await, []);
    while let Some(event) = one.events.try_recv() {
        assert_ne!(event, Event::Up(other.id()));
    }
}

#[tokio::test]
async fn a_port_that_is_taken_is_reported() {
    let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
    let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
    let node = Node::new(config()).await;
    let (own, _) = crate::naming::addr::split_peer(node.multiaddr());
    let taken = [
        format!("/ip4/127.0.0.1/tcp/{}", tcp.local_addr().unwrap().port()),
        format!("/ip4/127.0.0.1/udp/{}/quic-v1", udp.local_addr().unwrap().port()),
        own.to_string(),
    ];
    for text in taken {
        let addr: Multiaddr = text.parse().unwrap();
        let refused = start(Config { listen: vec![addr.clone()], ..config() }).await.map(|_| ());
        assert_eq!(refused, Err(NetError::PortTaken { addr }));
    }
    for text in ["/ip4/192.0.2.1/tcp/0", "/dns4/localhost/tcp/0", "/ip4/127.0.0.1/udp/0"] {
        let addr: Multiaddr = text.parse().unwrap();
        let refused = start(Config { listen: vec![addr.clone()], ..config() }).await.map(|_| ());
        assert!(
            matches!(&refused, Err(NetError::CannotListen { addr: at, .. }) if *at == addr),
            "{text}: {refused:?}"
        );
    }
}

#[tokio::test]
async fn nodes_of_one_machine_meet_through_a_folder() {
    let folder = tempfile::tempdir().unwrap();
    let local_dir = Some(folder.path().join("deep").join("er"));
    let in_folder = || Config { local_dir: local_dir.clone(), ..config() };
    let mut one = Node::new(in_folder()).await;
    let mut other = Node::new(in_folder()).await;
    one.up(other.id()).await;
    other.up(one.id()).await;

    let swarm = local_dir.clone().unwrap().join("test");
    let files = || {
        std::fs::read_dir(&swarm).unwrap().map(|entry| entry.unwrap().path()).collect::<Vec<_>>()
    };
    assert_eq!(files().len(), 2);
    // A killed node leaves its file; a node that cannot dial it deletes the file. Unrelated files
    // are left alone.
    let dead = crate::naming::addr::peer_id(NodeId([1; 32]));
    let stale = swarm.join(format!("{dead}.addrs"));
    let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    std::fs::write(&stale, format!("/ip4/127.0.0.1/tcp/{port}\n")).unwrap();
    let odd = [swarm.join("odd.addrs"), swarm.join(format!("{dead}.txt"))];
    for odd in &odd {
        std::fs::write(odd, "x").unwrap();
    }
    let mut third = Node::new(in_folder()).await;
    let mut missing = vec![one.id(), other.id()];
    third
        .until("both", |event| {
            missing.retain(|node| event != Event::Up(*node));
            missing.is_empty().then_some(())
        })
        .await;
    eventually("the stale file is gone", || async { !stale.exists() }).await;
    assert!(odd.iter().all(|odd| odd.exists()));
    assert_eq!(third.net.nodes_on_machine().await, 3);

    one.net.shutdown().await;
    eventually("the node's own file is gone", || async { files().len() == 2 + odd.len() }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_enough_peers_joins_the_dht_without_being_asked_to() {
    let folder = tempfile::tempdir().unwrap();
    let in_folder = || Config { local_dir: Some(folder.path().to_owned()), ..config() };
    let mut nodes = Vec::new();
    for _ in 0..limits::MEMBERS_LOW + 4 {
        nodes.push(Node::new(in_folder()).await);
    }
    let all = nodes.len();
    eventually("all are in the folder", || async { nodes[0].net.nodes_on_machine().await == all })
        .await;
    // The folder leads it to only some of them, and they have enough peers without it.
    let late = Node::new(in_folder()).await;
    eventually("it knows all nodes", || async { late.net.swarm_size().await == all + 1 }).await;
}

#[tokio::test]
async fn nodes_of_one_machine_with_the_same_key_learn_of_each_other() {
    let folder = tempfile::tempdir().unwrap();
    let copied = || Config { seed: [8; 32], local_dir: Some(folder.path().to_owned()), ..config() };
    let one = Node::new(copied()).await;
    let other = Node::new(copied()).await;
    for (node, namesake) in [(&one, &other), (&other, &one)] {
        let found = timeout(DEADLINE, node.net.namesake()).await.unwrap();
        assert_eq!(found, crate::naming::addr::split_peer(namesake.multiaddr()).0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_provider_is_found_on_the_dht_until_it_stops_announcing() {
    let blob = BlobId::of(b"one");
    let other = BlobId::of(b"another");
    let middle = Node::new(config()).await;
    let mut holder = Node::knowing(&middle).await;
    holder.up(middle.id()).await;
    holder.net.provide([blob, other]).await;
    let taker = Node::knowing(&middle).await;
    eventually("the provider is found", || async {
        taker.net.providers(blob).await == HashSet::from([holder.id()])
    })
    .await;
    assert_eq!(taker.net.providers(BlobId::of(b"a third")).await, HashSet::new());
    assert_eq!(holder.net.providers(blob).await, HashSet::new(), "a node does not find itself");
    // Nothing is found under the hash itself: the key does not reveal the hash.
    let by_name = taker
        .net
        .client
        .ask(|reply| Command::Providers(kad::RecordKey::new(&blob.0), 8, reply))
        .await;
    assert_eq!(by_name, Some(HashSet::new()));

    holder.net.provide([other]).await;
    // The nodes that stored the record are gone; a new node receives the current announcements.
    middle.net.shutdown().await;
    taker.net.shutdown().await;
    let late = Node::knowing(&holder).await;
    eventually("the other is found", || async { !late.net.providers(other).await.is_empty() })
        .await;
    assert_eq!(late.net.providers(blob).await, HashSet::new());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn few_of_many_providers_are_returned_and_announcements_are_bounded() {
    let blob = BlobId::of(b"everybody's");
    let first = Node::new(config()).await;
    let mut holders = Vec::new();
    for _ in 0..12 {
        let mut holder = Node::knowing(&first).await;
        holder.up(first.id()).await;
        holder.net.provide([blob]).await;
        holders.push(holder);
    }
    let taker = Node::knowing(&first).await;
    let asked = |most| {
        taker
            .net
            .client
            .ask(move |reply| Command::Providers(blob_providers::key(&blob), most, reply))
    };
    eventually("all providers are on the DHT", || async {
        asked(20).await.is_some_and(|found| found.len() == 12)
    })
    .await;
    for most in 1..limits::BLOB_PROVIDERS {
        assert_eq!(asked(most).await.map(|found| found.len()), Some(most));
    }
    assert_eq!(taker.net.providers(blob).await.len(), limits::BLOB_PROVIDERS);
    let all: Vec<BlobId> =
        (0..2 * limits::BLOBS_PROVIDED as u64).map(|n| BlobId::of(&n.to_be_bytes())).collect();
    first.net.provide(all.iter().copied()).await;
    let within = all[limits::BLOBS_PROVIDED - 1];
    let beyond = all[limits::BLOBS_PROVIDED];
    eventually("the last blob within the limit is found", || async {
        !taker.net.providers(within).await.is_empty()
    })
    .await;
    assert_eq!(taker.net.providers(beyond).await, HashSet::new());
}
