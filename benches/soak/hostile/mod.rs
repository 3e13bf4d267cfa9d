//! Ten hostile nodes, which all run in one process. They know the protocol, and try everything that
//! it permits.
//!
//! All nodes share the processor, so an attack that only keeps it busy would prove nothing. Each
//! attack therefore has a fixed rate. An attacker who has more keys or messages than the limits of
//! a node allow for is not part of the soak.

mod contacts;
mod drip;
mod flood;
mod hoard;
mod members;
mod replay;

use std::io::{self, BufRead, BufReader, Read, Write};
use std::process::{ChildStdin, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use essaim_jobs::{NodeId, decode};
use essaim_net::{self as net, Events, Handle, Topic, Verdict};
use essaim_node::wire::{ANNOUNCEMENT_BYTES, Announcement};
use essaim_test_support::{Process, process};
use futures::FutureExt;
use futures::future::{LocalBoxFuture, join_all};
use serde::{Deserialize, Serialize};
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio::time::{Interval, MissedTickBehavior, interval};

use crate::KNOWN;
use crate::bare_net::bare_net;
use crate::job::PROGRAM;

/// Time after which a hostile node takes a new key. Peers have found out by then what it does.
const KEY_LIFE: Duration = Duration::from_secs(60);

/// Counter for the attacks of one hostile node.
type Count = Arc<AtomicU64>;

/// An honest node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Victim {
    pub node: NodeId,
    pub address: String,
}

/// Part of the swarm that the hostile nodes know.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Field {
    pub swarm: String,
    pub victims: Vec<Victim>,
    /// Text that the name of an attack must contain. All attacks take place if it is empty.
    pub only: String,
}

/// Record of the attacks of all hostile nodes.
#[derive(Debug)]
pub struct Deeds {
    /// Average number of cores that the hostile nodes have used.
    pub cores: f64,
    /// Names of all kinds of attack, each with the number of attacks.
    pub counts: Vec<(String, u64)>,
}

/// Process with the hostile nodes. It ends with its standard input, at the latest when this process
/// does.
pub struct Hostile {
    child: Process,
    orders: ChildStdin,
    began: Instant,
}

impl Hostile {
    pub fn start(field: &Field) -> Hostile {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.arg("--hostile").stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = Process(command.spawn().unwrap());
        let mut orders = child.stdin.take().unwrap();
        writeln!(orders, "{}", serde_json::to_string(field).unwrap()).unwrap();
        Hostile { child, orders, began: Instant::now() }
    }

    /// Ends the process, and returns the record of its attacks.
    ///
    /// # Errors
    /// Returns the exit status of the process if it has failed.
    pub fn end(mut self) -> Result<Deeds, String> {
        let cpu_seconds = process::family_cpu_seconds(&self.child.id().to_string());
        let cores = cpu_seconds / self.began.elapsed().as_secs_f64();
        drop(self.orders);
        let mut told = String::new();
        let mut stdout = self.child.stdout.take().unwrap();
        stdout.read_to_string(&mut told).map_err(|error| error.to_string())?;
        let status = self.child.wait().map_err(|error| error.to_string())?;
        let counts = serde_json::from_str(&told).map_err(|_| status.to_string())?;
        Ok(Deeds { cores, counts })
    }
}

/// Attacks the swarm named on standard input, until standard input ends. Then prints the number of
/// attacks of each kind.
pub fn run() {
    let mut orders = BufReader::new(io::stdin());
    let mut field = String::new();
    orders.read_line(&mut field).unwrap();
    let field: Field = serde_json::from_str(&field).unwrap();
    let (end, ended) = oneshot::channel();
    std::thread::spawn(move || {
        // The benchmark sends nothing more.
        let _ = orders.read(&mut [0]);
        let _ = end.send(());
    });
    let runtime = Runtime::new().unwrap();
    let counts = runtime.block_on(attack(&field, ended));
    runtime.shutdown_background();
    println!("{}", serde_json::to_string(&counts).unwrap());
}

/// Runs all hostile nodes until `ended`. Returns the number of attacks of each kind.
async fn attack(field: &Field, ended: oneshot::Receiver<()>) -> Vec<(&'static str, u64)> {
    let mut deeds = vec![
        deed("parts of a blob read slowly", |count| drip::run(field, count)),
        deed("unexpected messages", |count| flood::messages(field, count)),
        deed("junk keys on the DHT", |count| flood::keys(field, count)),
        deed("replayed announcements", |count| replay::run(field, count)),
        deed("announcements with false addresses", |count| contacts::lure(field, count)),
        deed("connections without purpose", |count| contacts::crowd(field, count)),
        deed("jobs whose outputs nobody collects", |count| hoard::run(field, count)),
        deed("chunks with wrong results", |count| members::lie(field, count)),
        deed("chunks with outputs that hardly arrive", |count| members::drip(field, count)),
        deed("chunks that are never run", |count| members::hold(field, count)),
    ];
    deeds.retain(|(name, ..)| name.contains(&field.only));
    assert!(!deeds.is_empty(), "no attack has a name with {:?}", field.only);
    let all = join_all(deeds.iter_mut().map(|(.., deed)| deed));
    tokio::select! {
        _ = all => unreachable!("no hostile node gives up"),
        _ = ended => {}
    }
    deeds.iter().map(|(name, count, _)| (*name, count.load(Ordering::Relaxed))).collect()
}

/// Name of a kind of attack, the number of attacks, and the hostile node that makes them.
type Deed<'a> = (&'static str, Count, LocalBoxFuture<'a, ()>);

fn deed<'a, F: Future<Output = ()> + 'a>(
    name: &'static str,
    run: impl FnOnce(Count) -> F,
) -> Deed<'a> {
    let count = Count::default();
    (name, Arc::clone(&count), run(count).boxed_local())
}

impl Field {
    /// Returns the configuration of a hostile node with a new key. Of all announcements, it
    /// receives only those of honest jobs.
    fn config(&self) -> net::Config {
        let known = self.victims.iter().take(KNOWN).map(|victim| victim.address.as_str());
        let known: Vec<&str> = known.collect();
        let validate = |topic: &Topic, message: &[u8]| {
            let is_hostile = *topic == Topic::Jobs && honest_job(message).is_none();
            if is_hostile { Verdict::Ignore } else { Verdict::Accept }
        };
        let seed = rand::random();
        net::Config { seed, validate: Arc::new(validate), ..bare_net(&self.swarm, 0, &known) }
    }

    /// Starts a hostile node with a new key, which can reach all honest nodes.
    async fn join(&self) -> (Handle, Events) {
        let (net, events) = net::start(self.config()).await.unwrap();
        for Victim { node, address } in &self.victims {
            net.add_address(*node, vec![address.parse().unwrap()]).await;
        }
        (net, events)
    }

    /// Returns the honest node with this number. There is one for every number.
    fn victim(&self, number: usize) -> &Victim {
        &self.victims[number % self.victims.len()]
    }
}

/// Decodes the announcement of an honest job. Returns `None` for the jobs of hostile nodes, and for
/// everything else.
fn honest_job(message: &[u8]) -> Option<Announcement> {
    let announcement: Announcement = decode(message, ANNOUNCEMENT_BYTES).ok()?;
    (announcement.manifest.body.description.name.as_str() == PROGRAM).then_some(announcement)
}

/// Receives the events of a node, and ignores them. Returns when its network has ended.
async fn ignore(mut events: Events) {
    while events.recv().await.is_some() {}
}

/// Returns a clock that ticks once per `period`, and less often while the processor is busy.
fn every(period: Duration) -> Interval {
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}
