//! Hostile nodes that waste the connections of others.

use std::collections::VecDeque;
use std::net::Ipv4Addr;
use std::sync::atomic::Ordering;
use std::time::Duration;

use essaim_jobs::{BlobId, BlobRef, Keypair, NodeId, encode};
use essaim_net::{Multiaddr, Topic};
use essaim_node::wire::{ADDRESSES, Announcement};
use futures::StreamExt;
use libp2p::multiaddr::Protocol;
use libp2p::swarm::dummy;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::drip::plain_client;
use super::{Count, Field, Victim, every, ignore};
use crate::stranger;

/// Time between two announcements with false addresses. Each makes every node search for the files
/// of the job for a minute, on the processor that all nodes share.
const LURE_GAP: Duration = Duration::from_secs(10);
/// Length of the program and of the data file that a false announcement names, in bytes.
const NAMED_BYTES: u64 = 1 << 20;
/// Time between two silent connections. At this rate, each node has about eight of them.
const SILENT_GAP: Duration = Duration::from_millis(50);
/// Maximum number of silent connections that are kept open, in each direction.
const HELD: usize = 200;
/// Time between two clients that connect to all nodes, and do not prove that they belong to the
/// swarm.
const CLIENT_GAP: Duration = Duration::from_secs(5);
/// Time after which a client without the proof disconnects.
const CLIENT_LIFE: Duration = Duration::from_secs(15);

/// Creates the announcement of a job that does not exist, by a new author at `addresses`.
pub fn announcement(swarm: &str, addresses: Vec<String>) -> Announcement {
    let [author, node] = [(); 2].map(|()| Keypair::from_seed(&rand::random()));
    let blob = || BlobRef { id: BlobId(rand::random()), len: NAMED_BYTES };
    let node = (NodeId(node.public()), addresses);
    stranger::announcement(swarm, &author, node, blob(), Some(blob()))
}

/// Announces jobs whose authors are at addresses where nobody answers. All are on this machine.
pub async fn lure(field: &Field, count: Count) {
    let (net, events) = field.join().await;
    let silent = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let port = silent.local_addr().unwrap().port();
    let announce = async {
        let mut ticks = every(LURE_GAP);
        loop {
            ticks.tick().await;
            let addresses = (1..=ADDRESSES).map(|last| format!("/ip4/127.0.0.{last}/tcp/{port}"));
            let announcement = encode(&announcement(&field.swarm, addresses.collect()));
            if net.publish(Topic::Jobs, announcement.into()).await.is_ok() {
                count.fetch_add(1, Ordering::Relaxed);
            }
        }
    };
    tokio::join!(accept(silent), announce, ignore(events));
}

/// Accepts connections, and sends nothing on them.
async fn accept(silent: TcpListener) {
    let mut held = VecDeque::new();
    loop {
        let (stream, _) = silent.accept().await.unwrap();
        held.push_front(stream);
        held.truncate(HELD);
    }
}

/// Opens connections that are of no use to anybody.
pub async fn crowd(field: &Field, count: Count) {
    tokio::join!(silent(field, &count), clients(field));
}

/// Opens TCP connections, and sends nothing on them.
async fn silent(field: &Field, count: &Count) {
    let mut held = VecDeque::new();
    let mut ticks = every(SILENT_GAP);
    for number in 0..usize::MAX {
        ticks.tick().await;
        let address: Multiaddr = field.victim(number).address.parse().unwrap();
        let port = address.iter().find_map(|part| match part {
            Protocol::Tcp(port) => Some(port),
            _ => None,
        });
        let Ok(stream) = TcpStream::connect((Ipv4Addr::LOCALHOST, port.unwrap())).await else {
            continue;
        };
        held.push_front(stream);
        held.truncate(HELD);
        count.fetch_add(1, Ordering::Relaxed);
    }
}

/// Connects to all nodes again and again, each time with a new key.
async fn clients(field: &Field) {
    let mut ticks = every(CLIENT_GAP);
    loop {
        ticks.tick().await;
        let mut client = plain_client(dummy::Behaviour);
        for Victim { address, .. } in &field.victims {
            client.dial(address.parse::<Multiaddr>().unwrap()).unwrap();
        }
        tokio::spawn(timeout(CLIENT_LIFE, async move { while client.next().await.is_some() {} }));
    }
}
