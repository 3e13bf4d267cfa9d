//! Announcement and discovery of spare CPU on the DHT (distributed hash table). Lending nodes
//! announce themselves under many keys, so that no single peer carries the load. A searching node
//! samples the keys and asks each node found for its advert.
//!
//! A key consists of a level and a prefix of that many bits; a lending node provides the prefixes
//! of its hashed identity. The level is the smallest at which the swarm has about 16 nodes per
//! prefix, because a key stores at most 20 providers. The two neighbouring levels are provided too,
//! so that nodes with different estimates of the swarm's size still meet.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::time::{Duration, Instant};

use bytes::Bytes;
use essaim_jobs::{BlobId, NodeId, decode, encode};
use futures::io::{AsyncReadExt, AsyncWriteExt};
use futures::{StreamExt, stream};
use libp2p::{Multiaddr, PeerId, Stream, kad};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::connecting::commands::{Advert, Client, Command, PeerInfo};
use crate::connecting::framing::{read_body, read_head, send, with_stall_timeout};
use crate::connecting::streams::Kind;
use crate::limits;
use crate::naming::addr;
use crate::tuning::DHT;

/// A node that lends its CPU, found by a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// Identity of the node.
    pub node: NodeId,
    /// Addresses of the node.
    pub addresses: Vec<Multiaddr>,
    /// Spare CPU reported by the node.
    pub advert: Advert,
    /// Round-trip time of a request to the node.
    pub rtt: Duration,
    /// True if the node is connected only through a relay.
    pub is_relayed: bool,
}

/// Returns the prefix length of the DHT keys for spare CPU, in bits. The swarm has `size` nodes.
/// With the returned length, the smallest possible, at most 16 nodes share a prefix on average.
pub fn level(size: usize) -> u8 {
    (0..limits::LEVELS).find(|level| 16 << level >= size).unwrap_or(limits::LEVELS)
}

/// Returns the prefix length `level` and its two neighbours, within the limits. Spare CPU is
/// announced and searched under DHT keys of all three lengths.
fn about(level: u8) -> impl Iterator<Item = u8> {
    level.saturating_sub(1)..=(level + 1).min(limits::LEVELS)
}

fn key(level: u8, prefix: u64) -> kad::RecordKey {
    kad::RecordKey::new(&BlobId::of(format!("spare/{level}/{prefix}").as_bytes()).0)
}

/// Returns the DHT keys under which `node` announces its spare CPU.
pub fn keys_of(node: NodeId, about_level: u8) -> HashSet<kad::RecordKey> {
    let hash = BlobId::of(&node.0).0;
    let head = u64::from(u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]));
    about(about_level).map(|level| key(level, head >> (32 - level))).collect()
}

/// Returns the DHT keys to look up in a search for spare CPU. All keys of a low level are looked
/// up, and a random sample of a high one.
fn keys_to_try(about_level: u8) -> Vec<kad::RecordKey> {
    let random = RandomState::new();
    let keys = about(about_level).flat_map(|level| {
        let prefixes = 1_u64 << level;
        let random = random.clone();
        (0..prefixes.min(limits::LOOKUPS_PER_LEVEL)).map(move |nth| {
            let all = prefixes <= limits::LOOKUPS_PER_LEVEL;
            key(level, if all { nth } else { random.hash_one((level, nth)) % prefixes })
        })
    });
    keys.collect()
}

/// Searches the DHT for nodes that lend CPU. Returns at most [`limits::ASKED`] nodes. The swarm has
/// about `size` nodes.
pub async fn providers(client: &Client, size: usize) -> HashSet<PeerId> {
    let lookup = |key| client.ask(|reply| Command::Providers(key, limits::ASKED, reply));
    let lookups = keys_to_try(level(size)).into_iter().map(lookup);
    let mut found = HashSet::new();
    let mut lookups = stream::iter(lookups).buffer_unordered(limits::LOOKUPS_AT_ONCE);
    while let Some(providers) = lookups.next().await {
        let room = limits::ASKED.saturating_sub(found.len());
        found.extend(providers.unwrap_or_default().into_iter().take(room));
    }
    found
}

/// Finds nodes that lend CPU, and sorts them by response time, the fastest first.
pub async fn find(
    client: &Client,
    me: NodeId,
    mut members: watch::Receiver<usize>,
    mut joined: watch::Receiver<bool>,
) -> Vec<Found> {
    client.tell(Command::NeedsPeers).await;
    let _ = timeout(DHT.join, members.wait_for(|members| *members > 0)).await;
    let _ = timeout(DHT.join, joined.wait_for(|joined| *joined)).await;
    let Some(view) = client.ask(Command::View).await else { return Vec::new() };
    let mut candidates = providers(client, view.size).await;
    // The lookups have met further peers, whose records may be elsewhere.
    let Some(view) = client.ask(Command::View).await else { return Vec::new() };
    let room = limits::ASKED.saturating_sub(candidates.len());
    candidates.extend(view.known.into_iter().take(room));
    candidates.remove(&addr::peer_id(me));
    let mut found = ask_each(client, candidates).await;
    let connected = client.ask(Command::Peers).await.unwrap_or_default();
    let mut connected: HashMap<NodeId, PeerInfo> =
        connected.into_iter().map(|peer| (peer.node, peer)).collect();
    for found in &mut found {
        if let Some(peer) = connected.remove(&found.node) {
            found.addresses = peer.addresses;
            found.is_relayed = peer.is_relayed;
        }
    }
    found.sort_by_key(|found| found.rtt);
    found
}

/// Estimates the number of cores that all peers lend together. In a large swarm, asks the connected
/// peers only: connections to all others would cost more than a small job. A node with enough peers
/// does not join the DHT for this. Until it has joined, it underestimates the swarm.
pub async fn estimate_cores(
    client: &Client,
    me: NodeId,
    mut members: watch::Receiver<usize>,
    mut joined: watch::Receiver<bool>,
) -> u32 {
    let _ = timeout(DHT.join, members.wait_for(|members| *members > 0)).await;
    let has_enough = tokio::select! {
        biased;
        _ = timeout(DHT.join, joined.wait_for(|joined| *joined)) => false,
        _ = members.wait_for(|members| *members >= limits::MEMBERS_LOW) => true,
    };
    let size = client.ask(Command::View).await.map_or(0, |view| view.size);
    let cores =
        |found: &[Found]| -> u32 { found.iter().map(|found| u32::from(found.advert.cores)).sum() };
    if !has_enough && size <= 2 * limits::MEMBERS_HIGH {
        return cores(&find(client, me, members, joined).await);
    }
    let connected = client.ask(Command::Peers).await.unwrap_or_default();
    let sample: HashSet<PeerId> = connected.iter().map(|peer| addr::peer_id(peer.node)).collect();
    let asked = sample.len();
    scaled(cores(&ask_each(client, sample).await), asked, size.saturating_sub(1).max(asked))
}

/// Returns the number of cores that `all` peers lend if `asked` of them lend `cores`.
fn scaled(cores: u32, asked: usize, all: usize) -> u32 {
    let asked = asked.max(1) as u64;
    let all = all as u64;
    u32::try_from(u64::from(cores).saturating_mul(all) / asked).unwrap_or(u32::MAX)
}

/// Asks peers about their spare CPU. Returns those that lend some.
async fn ask_each(client: &Client, peers: HashSet<PeerId>) -> Vec<Found> {
    let questions = peers.into_iter().map(|peer| async move {
        let answered = timeout(DHT.ask, ask_somewhere(client, peer)).await.ok()?;
        let (advert, rtt) =
            answered.inspect_err(|error| tracing::debug!(%peer, %error, "no advert")).ok()?;
        let node = addr::node_id(&peer)?;
        let addresses = Vec::new();
        advert.lends.then_some(Found { node, addresses, advert, rtt, is_relayed: false })
    });
    let answers = stream::iter(questions).buffer_unordered(limits::ASKED_AT_ONCE);
    answers.filter_map(|answer| async { answer }).collect().await
}

/// Asks `peer` about its spare CPU. If the peer cannot be reached, looks up its addresses on the
/// DHT and tries once more.
async fn ask_somewhere(client: &Client, peer: PeerId) -> io::Result<(Advert, Duration)> {
    match ask(client, peer).await {
        Err(error) if error.kind() == io::ErrorKind::NotConnected => {
            client.ask(|reply| Command::Locate(peer, reply)).await;
            ask(client, peer).await
        }
        answer => answer,
    }
}

async fn ask(client: &Client, peer: PeerId) -> io::Result<(Advert, Duration)> {
    let opened = client.open(peer, Kind::Advert).await;
    let mut stream = opened.map_err(|error| io::Error::new(io::ErrorKind::NotConnected, error))?;
    let asked = Instant::now();
    send(&mut stream, &[1]).await?;
    let head = read_head(&mut stream).await?.ok_or(io::ErrorKind::UnexpectedEof)?;
    let rtt = asked.elapsed();
    let len = u16::from_be_bytes(head);
    if len == 0 {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let bytes = read_body(&mut stream, len.into(), limits::ADVERT_BYTES).await?;
    let advert = decode(&bytes, limits::ADVERT_BYTES).map_err(io::Error::other)?;
    Ok((advert, rtt))
}

/// Encodes the description of a node's spare CPU. Returns none if a text in the advert exceeds its
/// limit.
pub fn encoded(advert: &Advert) -> Option<Bytes> {
    let bytes = encode(advert);
    decode::<Advert>(&bytes, limits::ADVERT_BYTES).ok().map(|_| bytes.into())
}

/// Answers a peer's question about this node's spare CPU. Without an advert, the answer is empty.
pub async fn answer(mut stream: Stream, advert: Option<Bytes>) -> io::Result<()> {
    let advert = advert.unwrap_or_default();
    with_stall_timeout(async {
        stream.read_exact(&mut [0]).await?;
        // The advert has at most ADVERT_BYTES.
        stream.write_all(&(advert.len() as u16).to_be_bytes()).await?;
        stream.write_all(&advert).await?;
        stream.close().await
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_leave_about_sixteen_nodes_per_prefix() {
        let levels = [
            (0, 0),
            (1, 0),
            (16, 0),
            (17, 1),
            (32, 1),
            (33, 2),
            (4_096, 8),
            (usize::MAX, limits::LEVELS),
        ];
        for (size, expected) in levels {
            assert_eq!(level(size), expected, "{size}");
        }
    }

    #[test]
    fn a_search_whose_estimate_is_off_by_two_levels_finds_every_provider() {
        let nodes: Vec<NodeId> = (0..=255).map(|n| NodeId([n; 32])).collect();
        for (theirs, ours) in [(0, 0), (1, 3), (3, 1), (4, 4), (2, 4)] {
            let tried: HashSet<_> = keys_to_try(ours).into_iter().collect();
            for node in &nodes {
                assert!(
                    keys_of(*node, theirs).iter().any(|key| tried.contains(key)),
                    "{theirs} {ours}"
                );
            }
        }
    }

    #[test]
    fn a_search_in_a_large_swarm_samples_different_keys_each_time() {
        let one: HashSet<_> = keys_to_try(12).into_iter().collect();
        let other: HashSet<_> = keys_to_try(12).into_iter().collect();
        assert!(one.len() > 80 && one != other, "{}", one.len());
    }

    #[test]
    fn the_cores_of_a_large_swarm_are_estimated_from_a_sample() {
        assert_eq!([scaled(30, 10, 100), scaled(0, 0, 100)], [300, 0]);
        assert_eq!(scaled(u32::MAX, 1, usize::MAX), u32::MAX);
    }

    #[test]
    fn adverts_that_exceed_their_limits_are_not_sent() {
        let advert = Advert {
            engine: "x".repeat(96),
            version: "y".repeat(32),
            memory_bytes: u64::MAX,
            ..Advert::default()
        };
        assert!(encoded(&advert).is_some());
        assert!(encoded(&Advert { engine: "x".repeat(97), ..advert }).is_none());
    }
}
