//! Simulated swarm: runs nodes and their workers, event by event, until the job has ended.

mod bounds;
pub(crate) mod converge;
pub mod newcomers;
pub(crate) mod schemer;
mod steps;
pub(crate) mod tabs;
pub mod transfers;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::time::Duration;

use coordinator_free::message::{Close, MESSAGE_BYTES};
use coordinator_free::{Bound, Member, Message, Reason, Tuning};
use essaim_jobs::{
    ChunkIndex, JobId, Keypair, Leaf, NodeId, SignatureCache, Signed, decode, encode,
};
use rustc_hash::FxHashMap;

use self::bounds::{Downloads, Excuses};
use self::converge::{Orphans, Said};
use self::newcomers::Idle;
use self::schemer::Schemers;
use self::tabs::Tabs;
use self::transfers::Transfers;
use crate::checks::Checks;
use crate::clock::Clock;
use crate::diary::{Diary, End, SimulatedRun};
use crate::event::{Event, Fault, Queue};
use crate::net::{Links, Rng};
use crate::scenario::{Nature, Scenario};
use crate::traffic::{Meter, Volume};

/// Number of simulated events between two checks of a member's state.
const CHECK_EVERY: u64 = 64;

/// Maximum time until the last member knows that the job has ended. Every member that knows it
/// informs members that still send messages about the job.
const STRAGGLE: Duration = Duration::from_secs(20);

/// Reason why a simulation stopped before its job was finished.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Halt {
    /// An invariant of the swarm is broken.
    #[error("{0}")]
    Wrong(String),
    /// The job was not finished by its deadline.
    #[error("the job is not done at {limit:?}: {state}")]
    Late {
        /// Deadline of the job.
        limit: Duration,
        /// Description of each node's progress.
        state: String,
    },
    /// The simulation needs more events than allowed.
    #[error("the world needs more than {0} events")]
    Long(u64),
}

impl From<String> for Halt {
    fn from(what: String) -> Halt {
        Halt::Wrong(what)
    }
}

/// One simulated machine.
pub(crate) struct Node {
    pub key: Keypair,
    pub id: NodeId,
    pub member: Option<Member>,
    pub ended: Option<Reason>,
    /// Author's signed statement that the job has ended, if the node has received it.
    pub word: Option<Signed<Close>>,
    /// True if the author has banned the node for wrong results.
    pub banned: bool,
    pub nature: Nature,
    pub threads: u16,
    pub slowness: f64,
    pub clock: Clock,
    /// True if the node was told to leave the job.
    pub leaving: bool,
    /// True if the node's outputs are stored on disk and survive a crash.
    pub disk: bool,
    pub meter: Meter,
    pub said: Said,
    pub starts: u64,
    /// Number of results returned by a hostile node under its current identity.
    pub answers: u32,
    /// Chunks whose results a hostile node was asked to check.
    pub checking: BTreeSet<ChunkIndex>,
    pub waiting: VecDeque<ChunkIndex>,
    /// Running chunks, each with the number of its run and its start time.
    pub running: BTreeMap<ChunkIndex, (u64, Duration)>,
    pub runs: u64,
    /// Outputs kept by the node until the author has stored them.
    pub kept: BTreeMap<ChunkIndex, Leaf>,
    pub wake: Option<Duration>,
    /// Other nodes that have exchanged messages with this node. Recorded only in large swarms.
    pub spoken: BTreeSet<usize>,
}

/// Result of a simulation.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// Reason why the job ended.
    pub reason: Option<Reason>,
    /// Time at which the job ended for the author (makespan).
    pub makespan: Duration,
    /// Duration of the job, divided by its ideal duration on the same threads.
    pub ratio: f64,
    /// Amount of unnecessary work, as a fraction of the necessary work.
    pub waste: f64,
    /// Hash of all events in chronological order. Two simulations with the same hash took the same
    /// course. Names of types and fields are not part of the hash.
    pub hash: String,
    /// Total number of simulated events.
    pub events: u64,
    /// Number of occurrences of each kind of fault.
    pub faults: BTreeMap<&'static str, u64>,
    /// Number of messages sent, by kind of message.
    pub kinds: BTreeMap<&'static str, u64>,
    /// Mean number of bytes sent per second by each node.
    pub bytes_a_second: f64,
    /// Number of messages rejected by members as invalid.
    pub rejected: u64,
    /// Largest excess of sent over received messages, and of bytes, by any node in any second.
    pub most_sent: Volume,
    /// Longest time in seconds that a chunk remained unassigned after the last fault.
    pub nobodys: usize,
    /// Names of the kinds of planned faults.
    pub drawn: Vec<&'static str>,
    /// Number of bytes sent, by kind of message.
    pub sizes: BTreeMap<&'static str, u64>,
    /// Log of all runs of chunks.
    pub diary: Diary,
    /// Number of chunks in the job.
    pub chunks: u64,
    /// True if the author's node runs no chunks.
    pub author_is_idle: bool,
    /// Number of finished chunk runs on nodes that are not hostile.
    pub runs: u64,
    /// Number of wrong results accepted by the author.
    pub wrong: u64,
    /// Evidence that the author has about the strangers' results.
    pub bound: Bound,
    /// Number of bans of honest nodes.
    pub honest_banned: u64,
    /// Largest number of results waiting for verification at the author's node at any time.
    pub most_held: u64,
    /// Number of idle nodes that have joined the job, or were about to.
    pub joined: u64,
    /// Number of bytes of inputs that the author's node has sent; 0 if inputs have no size.
    pub uploaded: u64,
}

/// State of a simulated swarm.
pub struct World {
    pub(crate) scenario: Scenario,
    pub(crate) rng: Rng,
    pub(crate) now: Duration,
    pub(crate) nodes: Vec<Node>,
    /// Index of each node, by public key.
    ids: FxHashMap<NodeId, usize>,
    /// Number of running members whose job has not ended yet.
    pub(crate) taking_part: usize,
    pub(crate) job: JobId,
    pub(crate) author: Keypair,
    pub(crate) links: Links,
    /// Number of messages that have arrived or are on their way.
    pub(crate) arrivals: u64,
    pub(crate) queue: Queue,
    pub(crate) checks: Checks,
    pub(crate) trace: bool,
    pub(crate) seed: u64,
    hasher: blake3::Hasher,
    pub(crate) faults: BTreeMap<&'static str, u64>,
    pub(crate) done_work: f64,
    pub(crate) diary: Diary,
    pub(crate) makespan: Option<(Duration, Reason)>,
    pub(crate) excuses: Excuses,
    pub(crate) downloads: Downloads,
    /// Start time of the current period with interrupted links; `None` while all links work.
    pub(crate) cut_at: Option<Duration>,
    /// Time at which a pause of all work ends; `None` if work is not paused.
    pub(crate) thaw: Option<Duration>,
    /// Chunks for which hostile nodes have agreed on an answer; true if the answer is a lie.
    pub(crate) plotted: BTreeMap<ChunkIndex, bool>,
    /// Largest number of results waiting for verification at the author's node at any time.
    pub(crate) most_held: u64,
    pub(crate) orphans: Orphans,
    pub(crate) schemers: Schemers,
    /// Idle nodes that join the job when they are invited; `None` if all starts are planned.
    pub(crate) idle: Option<Idle>,
    /// Inputs and outputs on their way; `None` if they have no size.
    pub(crate) transfers: Option<Transfers>,
    /// Number of checks that each peer has passed in earlier jobs of the author.
    pub(crate) history: u32,
    pub(crate) tabs: Tabs,
    /// Number of the chunks that were appended to an open job.
    pub(crate) appended: u32,
    /// Evidence that the author had at the end of the job.
    pub(crate) bound: Bound,
}

impl World {
    /// Creates the simulated swarm described by `scenario`, with random numbers from `seed`. With
    /// `trace`, events are printed on stderr.
    #[must_use]
    pub fn new(seed: u64, scenario: Scenario, trace: bool) -> World {
        let key = |kind: u8, number: usize| {
            let mut bytes = [kind; 32];
            bytes[..8].copy_from_slice(&seed.to_le_bytes());
            bytes[8..16].copy_from_slice(&(number as u64).to_le_bytes());
            Keypair::from_seed(&bytes)
        };
        let node = |(number, peer): (usize, &crate::scenario::Peer)| {
            let key = key(1, number);
            Node {
                id: NodeId(key.public()),
                key,
                member: None,
                ended: None,
                word: None,
                banned: false,
                nature: peer.nature,
                threads: peer.threads,
                slowness: peer.slowness,
                clock: Clock::new(peer.clock_start, peer.clock_speed),
                leaving: false,
                disk: false,
                meter: Meter::default(),
                said: Said::new(),
                starts: 0,
                answers: 0,
                checking: BTreeSet::new(),
                waiting: VecDeque::new(),
                running: BTreeMap::new(),
                runs: 0,
                kept: BTreeMap::new(),
                wake: None,
                spoken: BTreeSet::new(),
            }
        };
        let mut queue = Queue::default();
        scenario.faults.iter().for_each(|(at, fault)| queue.at(*at, Event::Fault(fault.clone())));
        let nodes: Vec<Node> = scenario.peers.iter().enumerate().map(node).collect();
        World {
            ids: nodes.iter().enumerate().map(|(number, node)| (node.id, number)).collect(),
            nodes,
            taking_part: 0,
            checks: Checks::new(scenario.chunks, scenario.copies, scenario.counts_wrong),
            links: Links::new(scenario.weather.clone()),
            arrivals: 0,
            scenario,
            rng: Rng::new(seed ^ 0xfeed),
            now: Duration::ZERO,
            job: JobId([7; 32]),
            author: key(2, 0),
            queue,
            trace,
            seed,
            hasher: blake3::Hasher::new(),
            faults: BTreeMap::new(),
            done_work: 0.0,
            diary: Diary::default(),
            makespan: None,
            excuses: Excuses::default(),
            downloads: Downloads::default(),
            cut_at: None,
            thaw: None,
            plotted: BTreeMap::new(),
            most_held: 0,
            orphans: Orphans::default(),
            schemers: Schemers::default(),
            idle: None,
            transfers: None,
            history: 0,
            tabs: Tabs::new(0, [0; 32]),
            appended: 0,
            bound: Bound::default(),
        }
    }

    /// Lets the author remember that each peer has passed `checks` checks in earlier jobs.
    #[must_use]
    pub fn with_history(self, checks: u32) -> World {
        World { history: checks, ..self }
    }

    /// Runs the simulation until the job has ended for all members.
    ///
    /// # Errors
    /// Returns the reason for which the job was not done; never [`Halt::Long`].
    pub fn run(self) -> Result<Outcome, Halt> {
        self.run_within(u64::MAX)
    }

    /// Runs the simulation until the job has ended for all members, with at most `most` events.
    ///
    /// # Errors
    /// Returns the reason for which the job was not done.
    pub fn run_within(mut self, most: u64) -> Result<Outcome, Halt> {
        let _cache = SignatureCache::new();
        let (total, longest) = self.work();
        let limit = self.limit(total, longest);
        let mut events = 0_u64;
        let mut same_time = 0_u32;
        while let Some((time, event)) = self.queue.pop() {
            same_time = if time == self.now { same_time + 1 } else { 0 };
            if same_time > 2_000_000 {
                return Err(format!("time does not advance at {time:?}: {event:?}").into());
            }
            if events == most {
                return Err(Halt::Long(most));
            }
            self.now = time;
            events += 1;
            self.record(&event);
            self.happen(event);
            if events.is_multiple_of(CHECK_EVERY) {
                // One replica at a time, so that the cost per event does not depend on the number
                // of nodes.
                self.check_replica((events / CHECK_EVERY) as usize % self.nodes.len());
            }
            if let Some(violation) = self.checks.violation.take() {
                return Err(format!("{violation} (at {time:?})").into());
            }
            if self.over() {
                break;
            }
            if self.makespan.is_none() && self.now > limit {
                return Err(Halt::Late { limit, state: self.state() });
            }
            if self
                .makespan
                .is_some_and(|(end, _)| self.now > end.max(self.scenario.heal) + STRAGGLE)
            {
                return Err(format!(
                    "members still take part {STRAGGLE:?} after the end of the job: {}",
                    self.state()
                )
                .into());
            }
        }
        (0..self.nodes.len()).for_each(|node| self.check_replica(node));
        let (makespan, reason) =
            self.makespan.ok_or_else(|| format!("no events are left: {}", self.state()))?;
        self.checks.end(reason);
        match self.scenario.is_open {
            _ if reason != Reason::Done => {}
            false => self.checks.bound(&self.bound, self.scenario.wrong_below),
            true => self.checks.bound_of_steps(self.scenario.wrong_below),
        }
        if let Some(violation) = self.checks.violation.take() {
            return Err(violation.into());
        }
        let power = self.scenario.power();
        let needed = total * f64::from(self.scenario.copies);
        // A cut that outlasts the job has kept nodes apart, too.
        self.excuses.alone += makespan.saturating_sub(self.cut_at.unwrap_or(makespan));
        bounds::judge(&mut self, needed, longest);
        bounds::judge_time(&mut self, makespan, needed, longest);
        if let Some(violation) = self.checks.violation.take() {
            return Err(violation.into());
        }
        let links = &self.links;
        links
            .faults
            .iter()
            .for_each(|(name, count)| *self.faults.entry(name).or_default() += count);
        let most = |of: fn(&Meter) -> u64| {
            self.nodes.iter().map(|node| of(&node.meter)).max().unwrap_or(0)
        };
        let rejected =
            self.nodes.iter().filter_map(|node| Some(node.member.as_ref()?.view().rejected)).sum();
        let is_honest = |run: &&SimulatedRun| {
            run.end == End::Finished && !self.nodes[run.node].nature.is_hostile()
        };
        let runs = self.diary.runs.iter().filter(is_honest).count() as u64;
        Ok(Outcome {
            reason: Some(reason),
            makespan,
            ratio: makespan.as_secs_f64() / (needed / power),
            waste: self.done_work / needed - 1.0,
            hash: self.hasher.finalize().to_hex()[..16].to_owned(),
            events,
            bytes_a_second: links.bytes as f64 / self.nodes.len() as f64 / makespan.as_secs_f64(),
            kinds: links.kinds.clone(),
            sizes: links.sizes.clone(),
            diary: self.diary,
            faults: self.faults,
            rejected,
            most_sent: Volume {
                messages: most(|meter| meter.most.messages),
                bytes: most(|meter| meter.most.bytes),
            },
            nobodys: self.orphans.longest,
            drawn: self.scenario.kinds.clone(),
            chunks: self.scenario.chunks.into(),
            author_is_idle: self.scenario.peers[0].threads == 0,
            runs,
            wrong: self.checks.wrong,
            bound: self.bound,
            honest_banned: self.checks.honest_banned,
            most_held: self.most_held,
            joined: self.idle.map_or(0, |idle| idle.joined),
            uploaded: self.transfers.map_or(0, |transfers| transfers.uploaded.round() as u64),
        })
    }

    /// Returns the total running time of all chunks, and the running time of the longest one, in
    /// seconds. Both are for a node of normal speed.
    fn work(&self) -> (f64, f64) {
        let costs = (0..self.scenario.chunks).map(|chunk| self.cost(ChunkIndex(chunk)));
        costs.fold((0.0, 0.0), |(sum, most): (f64, f64), cost| (sum + cost, most.max(cost)))
    }

    /// Returns the deadline of the job. It lies well after the last fault, at the speed of the
    /// nodes that certainly stay.
    fn limit(&self, total: f64, longest: f64) -> Duration {
        if self.scenario.costs.is_some() {
            // In a benchmark, a job that takes much longer than the ideal has failed, whatever the
            // faults.
            return self.scenario.heal;
        }
        let scenario = &self.scenario;
        let copies = f64::from(scenario.copies.max(if scenario.is_checked() { 3 } else { 1 }));
        let staying = &scenario.peers[1..scenario.staying().min(scenario.peers.len())];
        // Clocks may run at half speed, and timers stand still after a jump back.
        let mut back = 0.0;
        let mut slowest = scenario.peers.iter().map(|peer| peer.slowness).fold(1.0, f64::max);
        for (_, fault) in &scenario.faults {
            match fault {
                Fault::Jump(_, millis) if *millis < 0 => back += *millis as f64 / -1e3,
                Fault::Slowness(_, slowness) => slowest = slowest.max(*slowness),
                _ => {}
            }
        }
        let power: f64 = staying.iter().map(|peer| f64::from(peer.threads) / peer.slowness).sum();
        // A chunk that failed on the only remaining node waits for another node, by the author's
        // clock.
        let fails = scenario.doomed > 0.0
            || scenario.peers.iter().any(|peer| matches!(peer.nature, Nature::Flaky(_)));
        let lone = if fails { 2.0 * Tuning::default().lone_failure.as_secs_f64() } else { 0.0 };
        // A chunk that fails everywhere must be tried by a second member, however slow that is.
        let retries = scenario.doomed * total * slowest;
        let seconds = 60.0
            + lone
            + retries
            + 2.0 * back
            + 3.0 * total * copies * copies / power
            + 10.0 * longest * slowest;
        // At worst, the author's node runs every chunk again.
        let author = &scenario.peers[0];
        let is_sampled = author.threads > 0 && (scenario.is_checked() || !scenario.tabs.is_empty());
        let sample = if is_sampled { total / f64::from(author.threads) } else { 0.0 };
        scenario.heal + scenario.rest + Duration::from_secs_f64(seconds + sample)
    }

    pub(crate) fn cost(&self, chunk: ChunkIndex) -> f64 {
        if let Some(costs) = &self.scenario.costs {
            return costs[chunk.index()];
        }
        let mut rng = Rng::new(self.seed.wrapping_mul(31).wrapping_add(u64::from(chunk.0)));
        self.scenario.mean
            * if self.scenario.exponential { rng.exponential().max(0.01) } else { 1.0 }
    }

    fn over(&self) -> bool {
        self.makespan.is_some() && self.taking_part == 0
    }

    fn record(&mut self, event: &Event) {
        self.hasher.update(&self.now.as_nanos().to_le_bytes());
        match event {
            Event::Deliver { from, to, bytes } => {
                let ends = [*from as u32, *to as u32].map(u32::to_le_bytes);
                self.hasher.update(ends.as_flattened()).update(bytes);
            }
            other => {
                self.hasher.update(&encode(other));
            }
        }
        if self.trace {
            match event {
                Event::Deliver { from, to, bytes } => {
                    let message =
                        decode::<Message>(bytes, MESSAGE_BYTES).map(|message| brief(&message));
                    eprintln!(
                        "{:>12.6} {from} -> {to}: {}",
                        self.now.as_secs_f64(),
                        message.unwrap_or_default()
                    );
                }
                Event::Wake { .. } => {}
                other => eprintln!("{:>12.6} {other:?}", self.now.as_secs_f64()),
            }
        }
    }

    fn state(&self) -> String {
        let describe = |(number, node): (usize, &Node)| {
            let view = node.member.as_ref().map(Member::view)?;
            let me = &view.members[0];
            let alive = view.members.iter().filter(|member| member.alive).count();
            Some(format!(
                "\n  node {number}: ended {:?}, sealed {}/{}, held {}, done {}, {:?}, sees {alive} alive",
                node.ended, view.sealed, view.chunks, me.held, me.done, me.load
            ))
        };
        self.nodes.iter().enumerate().filter_map(describe).collect()
    }

    fn check_replica(&mut self, number: usize) {
        if let Some(member) = &self.nodes[number].member {
            self.checks.replica(number, member);
        }
    }

    /// Logs the end of a chunk run, and its duration.
    pub(crate) fn ran(&mut self, node: usize, chunk: ChunkIndex, began: Duration, end: End) {
        // Work after the end of the job does not count as waste.
        let until = self.makespan.map_or(self.now, |(end, _)| end);
        self.done_work += until.saturating_sub(began).as_secs_f64() / self.nodes[node].slowness;
        self.diary.runs.push(SimulatedRun { node, chunk, began, ended: self.now, end });
    }

    /// Gives a node a new key, and thereby a new identity.
    pub(crate) fn rename(&mut self, number: usize, key: Keypair) {
        let node = &mut self.nodes[number];
        self.ids.remove(&node.id);
        node.id = NodeId(key.public());
        node.key = key;
        self.ids.insert(node.id, number);
    }

    /// Returns the index of the node with the public key `id`.
    pub(crate) fn number(&self, id: &NodeId) -> Option<usize> {
        self.ids.get(id).copied()
    }

    /// Returns a random number below `most`.
    pub(crate) fn below(&mut self, most: usize) -> usize {
        self.rng.below(most as u64) as usize
    }

    pub(crate) fn count(&mut self, what: &'static str) {
        *self.faults.entry(what).or_default() += 1;
    }
}

impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} nodes of seed {} at {:?}", self.nodes.len(), self.seed, self.now)
    }
}

fn brief(message: &Message) -> String {
    match message {
        Message::Record(signed) | Message::Report(signed) => {
            let record = &signed.body;
            let held = record.held.len();
            let done = record.done.len();
            format!(
                "record #{} of {} held {held} done {done} {:?}",
                record.seq,
                NodeId(signed.signer).short(),
                record.load
            )
        }
        Message::Results(results) => format!("results {:?}", results.receipt.body.chunks),
        Message::Ledger { seals, records, .. } => {
            format!("ledger: {} seals, {} records", seals.len(), records.len())
        }
        other => format!("{other:?}"),
    }
}
