//! The honest nodes of the soak, and measurements of their CPU time, memory and disk space.

use std::collections::HashSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use essaim_jobs::NodeId;
use essaim_test_support::{Worker, World, process};

use crate::hostile::Victim;

/// Number of honest nodes.
const NODES: usize = 20;
/// Disk space that each node lends, in bytes.
pub const DISK_BYTES: u64 = 256 << 20;
/// Memory that each node lends.
const MEMORY: &str = "512MiB";
/// Interval between two measurements.
const MEASURED_EVERY: Duration = Duration::from_secs(5);
/// File in a home that does not count for `--disk`: the database.
const NOT_LENT: &str = "store.redb";

/// Returns the command `essaim VERB` for a node with a home of its own, `name`. Nodes in the same
/// runtime folder belong to one user, who does not check their results. So this node has another.
pub fn apart(world: &World, name: &str, verb: &str) -> Command {
    let dir = world.dir.path().join(name);
    fs::create_dir_all(&dir).unwrap();
    let mut command = world.at(&dir.join("home"), verb);
    command.env("XDG_CACHE_HOME", dir.join("cache")).env("XDG_RUNTIME_DIR", dir);
    command
}

/// An honest node.
struct Node {
    worker: Worker,
    place: SoakedNode,
}

/// Process and home of a node.
#[derive(Clone)]
struct SoakedNode {
    process: String,
    home: PathBuf,
}

/// The honest nodes. They are killed when dropped.
pub struct Nodes(Vec<Node>);

impl Nodes {
    /// Starts the nodes. The first one introduces all others to one another.
    pub fn start(world: &World) -> Nodes {
        let mut nodes: Vec<Node> = Vec::new();
        for number in 0..NODES {
            let name = format!("node{number}");
            let mut join = apart(world, &name, "join");
            join.args(["--disk", &DISK_BYTES.to_string(), "--memory", MEMORY]);
            if let Some(first) = nodes.first() {
                join.args(["--peer", &first.worker.address]);
            }
            let worker = Worker::start(join);
            let process = worker.process().to_string();
            let home = world.dir.path().join(name).join("home");
            nodes.push(Node { worker, place: SoakedNode { process, home } });
        }
        Nodes(nodes)
    }

    /// Returns the identities and addresses of the nodes.
    pub fn victims(&self) -> Vec<Victim> {
        let victim = |Node { worker, .. }: &Node| {
            let node = NodeId::parse(&worker.peer).unwrap();
            Victim { node, address: worker.address.clone() }
        };
        self.0.iter().map(victim).collect()
    }

    /// Returns the CPU time that the nodes have used, in seconds. Their sandbox processes do not
    /// count.
    pub fn cpu_seconds(&self) -> f64 {
        self.0.iter().map(|node| process::cpu_seconds(&node.place.process)).sum()
    }

    /// Returns the highest resident memory that each node has had, in bytes. Nodes that have ended
    /// are missing.
    pub fn peak_bytes(&self) -> Vec<u64> {
        self.0.iter().filter_map(|node| process::peak_bytes(&node.place.process)).collect()
    }

    /// True if no node has ended.
    pub fn are_alive(&self) -> bool {
        self.peak_bytes().len() == NODES
    }
}

/// Memory and disk space that the nodes use at one time, in bytes. Each list has one entry per
/// node.
#[derive(Debug)]
pub struct Sample {
    /// Time since the start of the soak.
    pub at: Duration,
    pub resident: Vec<u64>,
    /// Proportional memory: what several nodes share, such as the code of essaim, is divided among
    /// them.
    pub proportional: Vec<u64>,
    pub disk: Vec<u64>,
}

/// Thread that measures the memory and disk space of the nodes, until it is told to stop.
pub struct Meter {
    stop: SyncSender<()>,
    thread: JoinHandle<Vec<Sample>>,
}

impl Meter {
    pub fn start(nodes: &Nodes, began: Instant) -> Meter {
        let (stop, stopped) = sync_channel(1);
        let places: Vec<SoakedNode> = nodes.0.iter().map(|node| node.place.clone()).collect();
        let thread = std::thread::spawn(move || {
            let mut samples = Vec::new();
            while stopped.recv_timeout(MEASURED_EVERY) == Err(RecvTimeoutError::Timeout) {
                samples.push(measure(&places, began.elapsed()));
            }
            samples
        });
        Meter { stop, thread }
    }

    /// Stops the thread, and returns its measurements.
    pub fn end(self) -> Vec<Sample> {
        drop(self.stop);
        self.thread.join().unwrap()
    }
}

fn measure(places: &[SoakedNode], at: Duration) -> Sample {
    let memory = |of: fn(&str) -> Option<u64>| {
        places.iter().filter_map(|place| of(&place.process)).collect()
    };
    Sample {
        at,
        resident: memory(process::resident_bytes),
        proportional: memory(process::proportional_bytes),
        disk: places.iter().map(disk_bytes).collect(),
    }
}

/// Returns the disk space that a node uses for other people, in bytes. It includes files that the
/// node has opened and removed from their folder.
fn disk_bytes(SoakedNode { process, home }: &SoakedNode) -> u64 {
    let Ok(about) = fs::metadata(home) else { return 0 };
    let open = fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
    let mut seen = HashSet::new();
    let unnamed = open.filter_map(|entry| {
        let file = fs::metadata(entry.path()).ok()?;
        let counts = file.is_file() && file.nlink() == 0 && file.dev() == about.dev();
        (counts && seen.insert(file.ino())).then(|| size(&file))
    });
    unnamed.sum::<u64>() + folder_bytes(home)
}

/// Returns the disk space of a folder of lent data, in bytes. Files may disappear meanwhile.
fn folder_bytes(folder: &Path) -> u64 {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let lent = entries.filter(|entry| entry.file_name() != *NOT_LENT);
    let sizes = lent.map(|entry| match entry.metadata() {
        Ok(about) if about.is_dir() => folder_bytes(&entry.path()),
        Ok(about) if about.is_file() => size(&about),
        _ => 0,
    });
    sizes.sum()
}

/// Returns the disk space of a file in bytes, without holes and without the rest of its last block.
fn size(file: &fs::Metadata) -> u64 {
    file.len().min(512 * file.blocks())
}
