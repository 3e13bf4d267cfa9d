//! The limits of essaim hold although the libraries beneath it have limits of their own. Each test
//! goes to a limit of essaim.

use std::collections::HashSet;

use essaim_jobs::{BlobRef, JobId};
use futures::future::join_all;
use futures::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::connecting::commands::Command;
use crate::connecting::framing::encode_blob_ref;
use crate::connecting::streams::Kind;
use crate::naming::addr;
use crate::naming::reach::is_relayed;
use crate::{SwarmName, Topic, limits};

/// Returns a swarm whose topics and protocols have the longest names.
fn longest_swarm() -> SwarmName {
    SwarmName::default().with_new_key()
}

fn topic(number: usize) -> Topic {
    Topic::Job(JobId(BlobId::of(&number.to_be_bytes()).0))
}

/// Publishes a message as soon as a peer subscribes to the topic.
async fn publish(node: &Node, topic: Topic, message: &Bytes) {
    let published = || async { node.net.publish(topic, message.clone()).await.is_ok() };
    eventually("a peer subscribes", published).await;
}

async fn next_gossip(node: &mut Node) -> Bytes {
    let gossip = |event| match event {
        Event::Gossip { message, .. } => Some(message),
        _ => None,
    };
    node.until("gossip", gossip).await
}

#[tokio::test]
async fn a_new_peer_hears_a_node_with_the_most_topics() {
    let swarm = longest_swarm();
    let mut busy = Node::new(Config { swarm: swarm.clone(), ..config() }).await;
    for number in 0..limits::TOPICS {
        busy.net.subscribe(topic(number)).await;
    }
    let mut new = Node::new(Config { swarm, peers: vec![busy.addr()], ..config() }).await;
    let last = topic(limits::TOPICS - 1);
    let message = Bytes::from_static(b"hello");
    new.net.subscribe(last).await;
    publish(&busy, last, &message).await;
    assert_eq!(next_gossip(&mut new).await, message);
    publish(&new, last, &message).await;
    assert_eq!(next_gossip(&mut busy).await, message);
}

#[tokio::test]
async fn the_longest_gossip_messages_can_follow_each_other() {
    let (one, mut other) = Node::pair().await;
    other.net.subscribe(Topic::Jobs).await;
    let longest = Bytes::from(vec![b'x'; limits::GOSSIP_BYTES]);
    for _ in 0..8 {
        publish(&one, Topic::Jobs, &longest).await;
    }
    for _ in 0..8 {
        assert!(next_gossip(&mut other).await == longest);
    }
}

#[tokio::test]
async fn a_peer_can_use_the_most_streams_over_tcp_and_over_quic() {
    let bytes = noise(128 << 10);
    let blob = BlobRef::of(&bytes);
    for listen in ["/ip4/127.0.0.1/tcp/0", "/ip4/127.0.0.1/udp/0/quic-v1"] {
        let serve = serving(vec![(blob.id, Blob::Memory(bytes.clone()))]);
        let listen = vec![listen.parse().unwrap()];
        let one = Node::new(Config { serve, listen: listen.clone(), ..config() }).await;
        let mut other = Node::new(Config { listen, peers: vec![one.addr()], ..config() }).await;
        other.up(one.id()).await;
        let mut streams = Vec::new();
        // The node itself needs a few streams.
        for _ in 8..limits::STREAMS_PER_PEER {
            streams.push(other.net.client.open(addr::peer_id(one.id()), Kind::Blob).await.unwrap());
        }
        let fetches = streams.iter_mut().map(|stream| async {
            stream.write_all(&encode_blob_ref(blob)).await.unwrap();
            stream.flush().await.unwrap();
            stream.read_exact(&mut vec![0; bytes.len()]).await.unwrap();
        });
        timeout(DEADLINE, join_all(fetches)).await.unwrap();
        let longest = Bytes::from(vec![3; limits::DIRECT_BYTES]);
        one.net.send(other.id(), longest.clone()).await.unwrap();
        assert!(other.direct().await.1 == longest);
    }
}

#[tokio::test]
async fn the_most_blobs_that_a_node_provides_reach_the_dht() {
    let (holder, keeper) = Node::pair().await;
    let blobs: Vec<_> =
        (0..limits::BLOBS_PROVIDED).map(|number| BlobId::of(&number.to_be_bytes())).collect();
    holder.net.provide(blobs.clone()).await;
    for blob in blobs {
        let is_found =
            || async { keeper.net.providers(blob).await == HashSet::from([holder.id()]) };
        eventually("the holder is found", is_found).await;
    }
}

#[tokio::test]
async fn a_node_with_more_addresses_than_it_tells_is_identified() {
    let swarm = longest_swarm();
    let listen = vec!["/ip4/127.0.0.1/tcp/0".parse().unwrap(); limits::CLAIMED];
    let name = Some("x".repeat(limits::NAME_BYTES).parse().unwrap());
    let one = Node::new(Config { swarm: swarm.clone(), listen, name, ..config() }).await;
    let other = Node::new(Config { swarm, peers: vec![one.addr()], ..config() }).await;
    eventually("the peer has told its addresses", || async {
        let peers = other.net.peers().await;
        peers.iter().any(|peer| peer.addresses.len() == limits::HINTS_PER_PEER)
    })
    .await;
    assert_eq!(other.net.names().of(&one.id()), one.net.names().of(&one.id()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_relay_has_places_for_more_nodes_at_one_address_than_libp2p_allows() {
    let relay = Node::new(config()).await;
    let (own, _) = addr::split_peer(relay.multiaddr());
    relay.net.client.tell(Command::Forwarded(vec![own])).await;
    // By default, libp2p grants 60 places to one IP address, and then one per minute.
    for _ in 0..64 {
        let node = Node::knowing(&relay).await;
        let has_place = || async { node.net.contact_addresses().iter().any(is_relayed) };
        eventually("the relay has a place", has_place).await;
        node.net.shutdown().await;
    }
}
