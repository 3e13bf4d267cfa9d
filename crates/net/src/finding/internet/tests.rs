//! Tests of the search for peers, with a real DHT on loopback. It is entered through a loopback
//! address, so it can name such addresses. All other limits apply as on the internet.

#![allow(clippy::unwrap_used, reason = "a test may fail")]

use mainline::Testnet;
use tokio::time::timeout;

use super::*;
use crate::tests::{Node, config};
use crate::{Config, Event, parse_listen};

/// Maximum time for a test that depends on chance.
const PATIENCE: Duration = Duration::from_secs(240);

/// Returns the configuration of a node on loopback that knows nothing but the DHT.
fn searching(dht: &Testnet) -> Config {
    let internet = Internet { bootstrap: dht.bootstrap.clone(), peers_dir: None };
    let listen = parse_listen("127.0.0.1:0").unwrap();
    Config { listen, internet: Some(internet), ..config() }
}

#[tokio::test]
async fn nodes_without_any_address_meet_if_they_are_of_one_swarm() {
    let dht = Testnet::builder(10).build().unwrap();
    let elsewhere = Config { swarm: "elsewhere".parse().unwrap(), ..searching(&dht) };
    let mut stranger = Node::new(elsewhere).await;
    let mut one = Node::new(searching(&dht)).await;
    let mut other = Node::new(searching(&dht)).await;
    one.up(other.id()).await;
    other.up(one.id()).await;
    assert!(*one.net.searchable().borrow());
    while let Some(event) = stranger.events.try_recv() {
        assert!(!matches!(event, Event::Up(_)), "{event:?}");
    }
}

/// Announces 1,000 ports at which no node listens, as if each were another machine.
async fn pollute(dht: &Testnet, key: Id) {
    let count = dht.nodes.len();
    let announcers = (1..).zip(&dht.nodes).map(|(first, node)| async move {
        let node = node.clone().as_async();
        for port in (first..=1_000).step_by(count) {
            node.announce_peer(key, Some(port)).await.unwrap();
        }
    });
    join_all(announcers).await;
}

#[tokio::test]
async fn a_thousand_false_announcements_do_not_hide_a_node() {
    let dht = Testnet::builder(16).build().unwrap();
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    for day in days(since_1970) {
        let key = meeting_key(&config().swarm, day);
        timeout(PATIENCE, pollute(&dht, key)).await.unwrap();
    }
    // Each node of the DHT names ten of 500 announcements, so several searches are necessary.
    let mut one = Node::new(searching(&dht)).await;
    let _other = Node::new(searching(&dht)).await;
    let meets = async { while !matches!(one.events.recv().await.unwrap(), Event::Up(_)) {} };
    timeout(PATIENCE, meets).await.unwrap();
}

#[test]
fn the_key_depends_on_the_swarm_and_on_the_day() {
    let public = SwarmName::default();
    let [one, other] = [public.with_new_key(), public.with_new_key()];
    let keys = [&public, &one, &other, &"lab".parse().unwrap()].map(|name| meeting_key(name, 7));
    for (at, key) in keys.iter().enumerate() {
        assert!(!keys[..at].contains(key));
    }
    assert_eq!(meeting_key(&public, 7), keys[0]);
    assert_ne!(meeting_key(&public, 8), keys[0]);
}

#[test]
fn near_midnight_the_neighbouring_day_counts_as_well() {
    let at = |hours: u64, minutes: u64| {
        let time = Duration::from_mins((20_000 * 24 + hours) * 60 + minutes);
        days(time).collect::<Vec<_>>()
    };
    assert_eq!(at(0, 30), [20_000, 19_999]);
    assert_eq!(at(12, 0), [20_000]);
    assert_eq!(at(23, 30), [20_000, 20_001]);
}

#[test]
fn the_port_of_quic_is_announced() {
    let port = |addresses: &[&str]| announced_port(&crate::naming::addr::tests::addrs(addresses));
    let near = ["/ip4/127.0.0.1/udp/9/quic-v1", "/ip4/10.0.0.7/tcp/8", "/ip6/2001:db8::7/tcp/7"];
    assert_eq!(port(&near), Some(9));
    assert_eq!(port(&near[1..]), None);
    assert_eq!(port(&[&near[..], &["/ip4/10.0.0.7/udp/6/quic-v1"]].concat()), Some(6));
}
