//! The limits of essaim hold although the libraries beneath it have limits of their own. Each test
//! goes to a limit of essaim.

use std::collections::HashSet;

use essaim_jobs::{BlobRef, JobId};
use futures::StreamExt;
use futures::future::{join_all, select_all};
use futures::io::{AsyncReadExt, AsyncWriteExt};
use libp2p::identity::Keypair;
use libp2p::swarm::{Config as SwarmConfig, SwarmEvent};
use libp2p::{PeerId, Swarm, gossipsub};

use super::*;
use crate::connecting::commands::Command;
use crate::connecting::framing::encode_blob_ref;
use crate::connecting::streams::Kind;
use crate::connecting::swarm_proof;
use crate::connecting::watched::Heard;
use crate::naming::addr;
use crate::naming::reach::is_relayed;
use crate::swarm_task::behaviour::{self, Gossip};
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

/// Starts a node that only gossips, with the given settings, and subscribes it to [`Topic::Jobs`].
fn gossiper(name: &SwarmName, config: gossipsub::Config) -> Swarm<Gossip> {
    let key = Keypair::generate_ed25519();
    let transport = swarm_proof::transport(&key, name, None, Heard::default()).unwrap();
    let mut gossip = behaviour::gossip(&key, config).unwrap();
    gossip.subscribe(&Topic::Jobs.name(name)).unwrap();
    let config = SwarmConfig::with_tokio_executor().with_idle_connection_timeout(DEADLINE);
    Swarm::new(transport, gossip, PeerId::from(key.public()), config)
}

/// Runs nodes that only gossip, and accept all messages, until `is_done`. It receives the nodes, and
/// the index of the node that has just received a message.
async fn gossip_until(
    what: &str,
    nodes: &mut [Swarm<Gossip>],
    is_done: impl Fn(&[Swarm<Gossip>], Option<usize>) -> bool,
) {
    let run = async {
        let mut receiver = None;
        while !is_done(nodes, receiver.take()) {
            let events = select_all(nodes.iter_mut().map(StreamExt::select_next_some));
            let next = timeout(Duration::from_millis(10), events).await;
            if let Ok((SwarmEvent::Behaviour(event), at)) = next.map(|(event, at, _)| (event, at))
                && let gossipsub::Event::Message { propagation_source, message_id, .. } = event
            {
                let gossip = nodes[at].behaviour_mut();
                let accept = gossipsub::MessageAcceptance::Accept;
                gossip.report_message_validation_result(&message_id, &propagation_source, accept);
                receiver = Some(at);
            }
        }
    };
    timeout(DEADLINE, run).await.unwrap_or_else(|_| panic!("never: {what}"));
}

#[tokio::test]
async fn a_peer_with_the_default_limit_of_gossipsub_hears_a_busy_node() {
    let name = longest_swarm();
    let ours = behaviour::gossip_config(&name).unwrap();
    let mut theirs = gossipsub::ConfigBuilder::from(ours.clone());
    theirs.max_control_message_size(gossipsub::Config::default().max_control_message_size());
    // Outside of the mesh, the peer learns of messages only from lists of their identifiers.
    theirs.mesh_n(0).mesh_n_low(0).mesh_n_high(0).mesh_outbound_min(0);
    let mut nodes = [ours.clone(), ours, theirs.build().unwrap()].map(|it| gossiper(&name, it));
    let author = 0;
    let busy = 1;
    let old = 2;
    for number in 1..limits::PORTABLE_TOPICS {
        nodes[busy].behaviour_mut().subscribe(&topic(number).name(&name)).unwrap();
    }
    nodes[busy].listen_on("/ip4/127.0.0.1/tcp/0".parse().unwrap()).unwrap();
    gossip_until("it listens", &mut nodes, |nodes, _| nodes[busy].listeners().count() > 0).await;
    let address = nodes[busy].listeners().next().unwrap().clone();
    for node in [author, old] {
        nodes[node].dial(address.clone()).unwrap();
    }
    let subscriptions = |node: &Swarm<Gossip>| -> usize {
        node.behaviour().all_peers().map(|(_, topics)| topics.len()).sum()
    };
    gossip_until("all subscriptions are known", &mut nodes, |nodes, _| {
        let is_outside = !nodes[busy]
            .behaviour()
            .all_mesh_peers()
            .any(|peer| peer == nodes[old].local_peer_id());
        let known: Vec<usize> = nodes.iter().map(subscriptions).collect();
        is_outside && known == [limits::PORTABLE_TOPICS, 2, limits::PORTABLE_TOPICS]
    })
    .await;
    for _ in 0..limits::TOPICS {
        nodes[author].behaviour_mut().publish(Topic::Jobs.name(&name), *b"job").unwrap();
    }
    // The first list may be short, so the peer has to outlive later ones.
    for _ in 0..=limits::GOSSIP_IDS {
        gossip_until("it hears", &mut nodes, |_, receiver| receiver == Some(old)).await;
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
