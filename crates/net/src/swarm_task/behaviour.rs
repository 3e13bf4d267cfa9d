//! Configuration of a node's libp2p protocols.
#![allow(unreachable_code, reason = "`NetworkBehaviour` derives it for parts without events")]

use libp2p::gossipsub::{self, TopicHash};
use libp2p::identity::Keypair;
use libp2p::swarm::NetworkBehaviour;
use libp2p::{
    PeerId, Swarm, SwarmBuilder, Transport, identify, kad, memory_connection_limits, ping,
};

use crate::connecting::counted::Counted;
use crate::connecting::listening::NetError;
use crate::connecting::membership::Membership;
use crate::connecting::nat::Protocols;
use crate::connecting::watched::Heard;
use crate::connecting::{connection_limits, streams, swarm_proof};
use crate::counters::Counters;
use crate::finding::dht::Dht;
use crate::finding::local_network::LocalNetwork;
use crate::finding::provider_store::ProviderStore;
use crate::limits;
use crate::naming::swarm_key::SwarmName;
use crate::naming::versions::{Introduction, stream_name};
use crate::tuning::{CONNECTIONS, DHT, GOSSIP, Interval};

type TopicFilter = gossipsub::MaxCountSubscriptionFilter<
    gossipsub::CallbackSubscriptionFilter<fn(&TopicHash) -> bool>,
>;
pub type Gossip = gossipsub::Behaviour<gossipsub::IdentityTransform, TopicFilter>;

/// All libp2p behaviours (protocol implementations) of a node.
#[derive(NetworkBehaviour)]
pub struct Behaviour {
    // The limits come first: a connection that they deny never reaches the other behaviours.
    pub limits: connection_limits::Behaviour,
    memory: memory_connection_limits::Behaviour,
    pub streams: streams::Behaviour,
    pub nat: Protocols,
    pub identify: identify::Behaviour,
    pub ping: ping::Behaviour,
    pub dht: Dht,
    pub gossip: Gossip,
    pub mdns: LocalNetwork,
}

/// Creates a node's libp2p swarm, which does not listen for connections yet. Signs
/// of life of peers are added to `heard`, and all streams to `counters`.
pub fn swarm(
    key: Keypair,
    introduction: &Introduction,
    membership: impl Into<Membership>,
    mdns: bool,
    heard: Heard,
    counters: Counters,
) -> Result<Swarm<Behaviour>, NetError> {
    let membership = membership.into();
    let name = &membership.swarm();
    let transport = |reason: String| NetError::Transport { reason };
    let me = key.public().to_peer_id();
    let protocol = introduction.protocol;
    let (nat, circuits) = Protocols::new(me);
    let behaviour = Behaviour {
        limits: connection_limits::Behaviour::new(),
        memory: memory_connection_limits::Behaviour::with_max_percentage(limits::MEMORY_SHARE),
        streams: streams::Behaviour::new(name, protocol),
        nat,
        identify: identify::Behaviour::new(
            introduction.config(name, key.public()).with_interval(CONNECTIONS.identify),
        ),
        ping: ping::Behaviour::new(
            ping::Config::new()
                .with_interval(CONNECTIONS.ping)
                .with_timeout(CONNECTIONS.ping_answer),
        ),
        dht: dht(me, name, protocol),
        gossip: gossip_config(name, protocol)
            .and_then(|config| gossip(&key, config))
            .map_err(|reason| transport(reason.to_owned()))?,
        mdns: LocalNetwork::new(me, mdns),
    };
    let swarm = SwarmBuilder::with_existing_identity(key)
        .with_tokio()
        .with_other_transport(|key| {
            let connections = swarm_proof::transport(key, membership, Some(circuits), heard);
            connections.map(|connections| {
                connections.map(|(peer, muxer), _| (peer, Counted { muxer, counters }))
            })
        })
        .map_err(|error| transport(error.to_string()))?
        .with_behaviour(|_| behaviour)
        .unwrap_or_else(|never| never)
        .with_swarm_config(|config| {
            config
                .with_idle_connection_timeout(CONNECTIONS.idle_connection)
                // On the internet, QUIC has a head start over TCP, and both have one over relays.
                .with_smart_dial()
                // Every stream is read from the beginning, so that no bytes pile up.
                .with_max_negotiating_inbound_streams(limits::STREAMS_PER_CONNECTION)
        })
        .build();
    Ok(swarm)
}

fn dht(me: PeerId, name: &SwarmName, protocol: u16) -> Dht {
    let Interval { shortest, longest } = DHT.provide;
    let mut config = kad::Config::new(stream_name(name, "kad", protocol));
    config
        .set_query_timeout(DHT.query_fails)
        .set_max_packet_size(limits::DHT_MESSAGE_BYTES)
        // Several paths that share no peer (S/Kademlia, Baumgart and Mies, 2007), so that a single
        // liar cannot lead a whole query astray.
        .disjoint_query_paths(true)
        .set_provider_record_ttl(Some(DHT.provided_for))
        .set_provider_publication_interval(Some(rand::random_range(shortest..longest)))
        .set_periodic_bootstrap_interval(Some(DHT.refresh))
        // No record has a value, so the swarm task stores provider records only.
        .set_record_filtering(kad::StoreInserts::FilterBoth)
        .set_replication_interval(None)
        .set_publication_interval(None)
        .set_caching(kad::Caching::Disabled);
    let mut dht = kad::Behaviour::with_config(me, ProviderStore::new(me), config);
    // Every node serves the DHT at first, since LAN and loopback addresses are useful to nodes on
    // the same network. A node behind a relay is a client later.
    dht.set_mode(Some(kad::Mode::Server));
    Dht::new(dht)
}

fn gossip_config(name: &SwarmName, protocol: u16) -> Result<gossipsub::Config, &'static str> {
    gossipsub::ConfigBuilder::default()
        .protocol_id_prefix(stream_name(name, "gossip", protocol).to_string())
        .validation_mode(gossipsub::ValidationMode::Strict)
        .validate_messages()
        .max_transmit_size(limits::GOSSIP_FRAME_BYTES)
        .max_control_message_size(limits::CONTROL_BYTES)
        .max_control_messages_sent(limits::GOSSIP_IDS)
        .flood_publish(true)
        .heartbeat_initial_delay(GOSSIP.first_heartbeat)
        .heartbeat_interval(GOSSIP.heartbeat)
        // A message is named once, to six peers outside the mesh, however many there are.
        .history_gossip(1)
        .gossip_factor(0.0)
        .mesh_n(6)
        .mesh_n_low(4)
        .mesh_n_high(12)
        .mesh_outbound_min(2)
        .duplicate_cache_time(GOSSIP.duplicates)
        .build()
        .map_err(|_| "the gossip settings contradict each other")
}

fn gossip(key: &Keypair, config: gossipsub::Config) -> Result<Gossip, &'static str> {
    let short: fn(&TopicHash) -> bool = |topic| topic.as_str().len() <= limits::TOPIC_BYTES;
    let filter = gossipsub::MaxCountSubscriptionFilter {
        filter: gossipsub::CallbackSubscriptionFilter(short),
        max_subscribed_topics: limits::TOPICS,
        max_subscriptions_per_request: limits::TOPICS,
    };
    let signed = gossipsub::MessageAuthenticity::Signed(key.clone());
    let mut gossip = Gossip::new_with_subscription_filter(signed, config, filter)?;
    gossip
        .with_peer_score(scores(), gossipsub::PeerScoreThresholds::default())
        .map_err(|_| "the peer scores were set twice")?;
    Ok(gossip)
}

/// Returns gossipsub's parameters for scoring peers. Only invalid messages count against a peer.
/// Every other score (speed, punctuality, peers that share an address) would hit honest peers on
/// busy machines.
fn scores() -> gossipsub::PeerScoreParams {
    gossipsub::PeerScoreParams {
        decay_interval: GOSSIP.score_decay,
        ip_colocation_factor_weight: 0.0,
        behaviour_penalty_weight: 0.0,
        slow_peer_weight: 0.0,
        ..Default::default()
    }
}

/// Returns the gossipsub scoring parameters of one topic. About four invalid messages within a
/// minute exclude a peer.
pub fn topic_scores() -> gossipsub::TopicScoreParams {
    gossipsub::TopicScoreParams {
        topic_weight: 1.0,
        time_in_mesh_weight: 0.0,
        first_message_deliveries_weight: 0.0,
        mesh_message_deliveries_weight: 0.0,
        mesh_failure_penalty_weight: 0.0,
        invalid_message_deliveries_weight: -5.0,
        // Within a minute, 70 % of the score is forgotten.
        invalid_message_deliveries_decay: 0.82,
        ..Default::default()
    }
}

/// Estimates the number of nodes in the swarm from the DHT's routing table. The table contains all
/// nodes near to this one, and one bucket of those at each larger distance. So the near nodes are
/// counted, and the count is scaled up by their share of the identity space. In a small swarm, the
/// result is an exact count. Where the table is not kept complete, the peers that others have named count, too.
pub fn estimate(dht: &mut Dht) -> usize {
    let bucketful = kad::K_VALUE.get();
    let mut held = [0; 256];
    for bucket in dht.kbuckets() {
        if let Some(distance) = bucket.range().0.ilog2() {
            held[distance as usize] = bucket.num_entries();
        }
    }
    estimate_from(&held, bucketful).max(dht.known().len() + 1)
}

fn estimate_from(held: &[usize; 256], bucketful: usize) -> usize {
    let full = (0..256).rev().take_while(|distance| held[*distance] >= bucketful).count();
    let near: usize = held[..256 - full].iter().sum();
    // Estimates beyond 2^40 need no precision.
    (near + 1).saturating_mul(1 << full.min(40))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a sample DHT routing table of a node with `others` peers. The table contains the
    /// number of entries per bucket. Half of the peers belong to the furthest bucket, and so on.
    fn table(mut others: usize) -> [usize; 256] {
        let mut held = [0; 256];
        for bucket in held.iter_mut().rev() {
            let there = others.div_ceil(2);
            *bucket = there.min(20);
            others -= there;
        }
        held
    }

    #[test]
    fn a_small_swarm_is_counted_and_a_large_one_is_estimated() {
        for size in [1, 2, 20, 30] {
            assert_eq!(estimate_from(&table(size - 1), 20), size);
        }
        for size in [100, 1_000, 65_536, 1_000_000] {
            let estimate = estimate_from(&table(size - 1), 20);
            assert!(size / 2 < estimate && estimate < size * 2, "{estimate} for {size}");
        }
    }

    #[test]
    fn a_swarm_can_be_built_and_scores_are_valid() {
        topic_scores().validate().expect("valid");
        scores().validate().expect("valid");
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let _inside = runtime.enter();
        let name: SwarmName = "test".parse().expect("a name");
        assert!(
            swarm(
                Keypair::generate_ed25519(),
                &Introduction { protocol: essaim_jobs::PROTOCOL, name: None },
                &name,
                false,
                Heard::default(),
                Counters::default()
            )
            .is_ok()
        );
    }
}
