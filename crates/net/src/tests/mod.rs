//! Tests with real swarms on loopback. No test listens on another address, and none waits for a
//! fixed time: each waits for an event, with a generous deadline.

#![allow(clippy::unwrap_used, reason = "a test may fail")]

mod bounds;
mod discovery;
mod figures;
mod library_limits;
mod pairing;
mod pieces;
mod private;
mod private_figures;
mod transfers;
mod tunnels;

use std::collections::HashMap;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use essaim_base::blob::Blob;
use essaim_jobs::{BlobId, NodeId};
use tokio::time::{sleep, timeout};

use super::{Config, Event, Events, Handle, Multiaddr, PeerAddr, Verdict, start};

const DEADLINE: Duration = Duration::from_secs(60);

pub(super) struct Node {
    pub(super) net: Handle,
    pub(super) events: Events,
}

/// Returns the configuration of a lone node on loopback, with a new identity.
pub(super) fn config() -> Config {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    let seed = BlobId::of(&NEXT.fetch_add(1, Ordering::Relaxed).to_be_bytes()).0;
    Config {
        seed,
        name: None,
        swarm: "test".parse().unwrap(),
        is_offline: false,
        listen: vec!["/ip4/127.0.0.1/tcp/0".parse().unwrap()],
        peers: Vec::new(),
        mdns: false,
        internet: None,
        local_dir: None,
        shared_files: None,
        serve: Arc::new(|_| None),
        serve_pieces: Arc::new(|_| None),
        upload: None,
        validate: Arc::new(|_, message| match message.first() {
            Some(b'!') => Verdict::Reject,
            Some(b'?') => Verdict::Ignore,
            _ => Verdict::Accept,
        }),
    }
}

pub(super) fn serving(blobs: Vec<(BlobId, Blob)>) -> super::Serve {
    let blobs: HashMap<_, _> = blobs.into_iter().collect();
    Arc::new(move |id| blobs.get(&id).cloned())
}

/// Returns bytes that compression does not shorten.
pub(super) fn noise(len: usize) -> Bytes {
    essaim_test_support::noise(len).into()
}

impl Node {
    pub(super) async fn new(config: Config) -> Node {
        let (net, events) = start(config).await.unwrap();
        Node { net, events }
    }

    /// Starts a node that knows `other`.
    pub(super) async fn knowing(other: &Node) -> Node {
        Node::new(Config { peers: vec![other.addr()], ..config() }).await
    }

    /// Starts two nodes, and waits until both have reported the connection.
    pub(super) async fn pair() -> (Node, Node) {
        let mut one = Node::new(config()).await;
        let mut other = Node::knowing(&one).await;
        one.up(other.id()).await;
        other.up(one.id()).await;
        (one, other)
    }

    pub(super) fn id(&self) -> NodeId {
        self.net.node()
    }

    pub(super) fn multiaddr(&self) -> Multiaddr {
        self.net.addresses().first().unwrap().clone()
    }

    pub(super) fn addr(&self) -> PeerAddr {
        self.multiaddr().to_string().parse().unwrap()
    }

    /// Returns the result for the first event that `wanted` accepts; earlier events are dropped.
    pub(super) async fn until<T>(
        &mut self,
        what: &str,
        wanted: impl FnMut(Event) -> Option<T>,
    ) -> T {
        let mut wanted = wanted;
        let seen = async {
            loop {
                let event = self.events.recv().await.expect("the network runs");
                if let Some(found) = wanted(event) {
                    return found;
                }
            }
        };
        timeout(DEADLINE, seen).await.unwrap_or_else(|_| panic!("no {what}"))
    }

    pub(super) async fn up(&mut self, node: NodeId) {
        self.until("Up", |event| (event == Event::Up(node)).then_some(())).await;
    }

    pub(super) async fn down(&mut self, node: NodeId) {
        self.until("Down", |event| (event == Event::Down(node)).then_some(())).await;
    }

    /// Returns the next direct message; other events before it are dropped.
    pub(super) async fn direct(&mut self) -> (NodeId, Bytes) {
        self.until("message", |event| match event {
            Event::Direct { from, message } => Some((from, message)),
            _ => None,
        })
        .await
    }
}

/// Repeats a check until it succeeds.
pub(super) async fn eventually<F: Future<Output = bool>>(what: &str, mut asked: impl FnMut() -> F) {
    let happens = async {
        while !asked().await {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(DEADLINE, happens).await.unwrap_or_else(|_| panic!("never: {what}"));
}
