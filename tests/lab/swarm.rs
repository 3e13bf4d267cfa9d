//! Nodes of one swarm in the simulated internet.

use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use essaim_test_support::Worker;
use tempfile::TempDir;

use crate::internet::{Internet, Machine};
use crate::nodes::other_hours;

static NUMBER: AtomicU32 = AtomicU32::new(0);

/// Public machine with a node that lends no core, but helps others to connect. Its address is the
/// only one that the other nodes of the swarm know.
#[derive(Debug)]
pub struct Server {
    /// The node.
    pub node: Worker,
    /// The machine.
    pub machine: Machine,
}

/// Swarm whose nodes run on machines of the simulated internet. It is removed when dropped.
#[derive(Debug)]
pub struct Swarm {
    /// The swarm's public machine; `None` if all of its machines are in homes.
    pub server: Option<Server>,
    name: String,
    /// Number of nodes that were started so far.
    nodes: AtomicU32,
    dir: TempDir,
}

impl Swarm {
    /// Creates a swarm without a public machine.
    pub fn new() -> Swarm {
        let name = format!("lab-{}", NUMBER.fetch_add(1, Ordering::Relaxed));
        let dir = tempfile::tempdir().unwrap();
        Swarm { server: None, name, nodes: AtomicU32::new(0), dir }
    }

    /// Creates a swarm with a public machine, and starts its node.
    pub fn with_server(internet: &Internet) -> Swarm {
        let mut swarm = Swarm::new();
        let machine = internet.server();
        let mut join = swarm.node(&machine, "join");
        join.args(["--hours", &other_hours()]);
        swarm.server = Some(Server { node: Worker::start(join), machine });
        swarm
    }

    /// Returns the command `essaim VERB` for a new node on a machine. The node knows the address of
    /// the swarm's public machine, if there is one.
    pub fn node(&self, machine: &Machine, verb: &str) -> Command {
        let number = self.nodes.fetch_add(1, Ordering::Relaxed);
        let mut node = machine.namespace.essaim(&self.folder().join(format!("node{number}")), verb);
        node.args(["--public", "--swarm", &self.name]);
        for address in machine.listens() {
            node.args(["--listen", &address]);
        }
        if verb == "join" {
            node.args(["--nice", "0"]);
        }
        if let Some(server) = &self.server {
            knows(&mut node, machine, &server.machine);
        }
        node
    }

    /// Starts a worker node with one core.
    pub fn worker(&self, machine: &Machine) -> Worker {
        Worker::start(self.node(machine, "join"))
    }

    /// Returns the command `essaim run` for a new node whose machine runs no chunks itself.
    pub fn author(&self, machine: &Machine) -> Command {
        let mut run = self.node(machine, "run");
        run.args(["--json", "--cpus", "0", "--trust", "own"]);
        run
    }

    /// Returns the folder for the files of the test and of the nodes.
    pub fn folder(&self) -> &Path {
        self.dir.path()
    }
}

/// Lets a node on the machine `from` know the address of a node on the machine `to`.
pub fn knows(node: &mut Command, from: &Machine, to: &Machine) {
    for address in to.names(from) {
        node.args(["--peer", &address]);
    }
}
