//! Network of a test's own node, which speaks essaim's protocol without the command `essaim`.

use std::sync::Arc;

use essaim_jobs::{NodeId, PROTOCOL, decode};
use essaim_net::{self as net, Config, Event, Events, Handle, KeyFolder, Verdict};
use essaim_node::wire::Direct;
use tokio::runtime::Runtime;
use tokio::time::timeout;

use essaim_test_support::{PATIENCE, World};

/// Returns the configuration of a network that listens on loopback, serves no data and accepts
/// every gossip message. `known` are addresses of peers.
pub fn bare_net(swarm: &str, seed: u8, known: &[&str]) -> Config {
    Config {
        seed: [seed; 32],
        name: None,
        swarm: swarm.parse().unwrap(),
        is_offline: false,
        listen: vec!["/ip4/127.0.0.1/tcp/0".parse().unwrap()],
        peers: known.iter().map(|known| known.parse().unwrap()).collect(),
        mdns: false,
        internet: None,
        local_dir: None,
        shared_files: None,
        serve: Arc::new(|_| None),
        serve_pieces: Arc::new(|_| None),
        upload: None,
        validate: Arc::new(|_, _| Verdict::Accept),
    }
}

/// Node that speaks essaim's protocol directly, without the command `essaim`.
pub struct BareNode {
    pub runtime: Runtime,
    pub net: Handle,
    events: Events,
}

impl BareNode {
    /// Starts a node in the test's swarm. `known` are addresses of peers.
    pub fn start(world: &World, known: &[&str]) -> BareNode {
        BareNode::with(bare_net(world.swarm(), 7, known))
    }

    /// Starts a node with the given network.
    pub fn with(config: Config) -> BareNode {
        BareNode::as_version(PROTOCOL, config)
    }

    /// Starts a node with the given protocol number and network.
    pub fn as_version(protocol: u16, config: Config) -> BareNode {
        let runtime = Runtime::new().unwrap();
        let started = net::start_as(protocol, config, KeyFolder::default());
        let (net, events) = runtime.block_on(started).unwrap();
        BareNode { runtime, net, events }
    }

    /// Returns the result for the first event that `wanted` accepts.
    #[track_caller]
    pub fn until<T>(&mut self, mut wanted: impl FnMut(Event) -> Option<T>) -> T {
        let seen = async {
            loop {
                if let Some(found) = wanted(self.events.recv().await.unwrap()) {
                    return found;
                }
            }
        };
        self.runtime.block_on(async { timeout(PATIENCE, seen).await }).unwrap()
    }

    /// Waits for the next connection to a peer, and returns the peer.
    #[track_caller]
    pub fn meets(&mut self) -> NodeId {
        self.until(|event| if let Event::Up(node) = event { Some(node) } else { None })
    }

    /// Returns the result for the first received message that `wanted` accepts.
    #[track_caller]
    pub fn hears<T>(&mut self, mut wanted: impl FnMut(NodeId, Direct) -> Option<T>) -> T {
        self.until(|event| match event {
            Event::Direct { from, message } => wanted(from, decode(&message, message.len()).ok()?),
            _ => None,
        })
    }

    pub fn says(&self, to: NodeId, message: Vec<u8>) {
        self.runtime.block_on(self.net.send(to, message.into())).unwrap();
    }
}
