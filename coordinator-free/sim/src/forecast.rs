//! Simulation-based forecast of a job's duration on given peers.
//!
//! The simulation includes the real members, all their messages with their latency, and chunks that
//! take as long as they were measured to take. It does not include the transfer and compilation of
//! the program, the transfer of inputs and outputs, and processors that slow down with heat. A real
//! swarm is therefore never faster than the forecast.

use std::time::Duration;

use coordinator_free::Tuning;
use essaim_jobs::{ChunkIndex, Trust};

use crate::diary::{End, SimulatedRun};
use crate::event::Fault;
use crate::net::{Rng, Weather};
use crate::scenario::{Peer, Scenario};
use crate::world::{Halt, World};

/// Maximum number of peers in one forecast.
pub const MOST_PEERS: usize = 4_096;
/// Maximum number of chunks in one forecast.
pub const MOST_CHUNKS: usize = 1_000_000;
/// Maximum latency between two peers in a forecast. With a longer one, every answer comes too late.
pub const MOST_LATENCY: Duration = Duration::from_secs(2);
/// Range of peer speeds accepted by a forecast. A speed is relative to the machine on which the
/// chunks were measured.
pub const SPEEDS: (f64, f64) = (1e-3, 1e3);
/// Minimum node bandwidth accepted by a forecast, in bytes per second.
pub const LEAST_BANDWIDTH: u64 = 1_000;
/// Maximum number of simulated events in one forecast. They are messages, chunks and timers; one
/// core simulates about 50,000 per second.
pub const MOST_EVENTS: u64 = 20_000_000;
/// Maximum number of crashed peers replaced in one forecast.
const MOST_REPLACED: usize = 16 * MOST_PEERS;

/// Variation of simulated latency between links (log-normal).
const LINK_SPREAD: f64 = 0.4;
/// Variation of simulated latency between messages on the same link (log-normal).
const MESSAGE_SPREAD: f64 = 0.1;
/// Factors for computing a job's deadline. The deadline is a multiple of the ideal duration, plus a
/// multiple of the longest chunk, plus a number of seconds. A job that takes longer will never be
/// done.
const DEADLINE_PER_IDEAL: f64 = 10.0;
const DEADLINE_PER_LONGEST: f64 = 20.0;
const DEADLINE_SECONDS: f64 = 60.0;

/// Description of a job and its peers, used as input for a forecast.
#[derive(Clone, Debug)]
pub struct Profile {
    /// Measured running time of each chunk on this machine, in microseconds.
    pub costs_micros: Vec<u32>,
    /// Peers that run the chunks. The author's node is added to them, and runs none.
    pub peers: Vec<SimPeer>,
    /// Median one-way latency between two peers.
    pub latency: Duration,
    /// Maximum number of bytes sent per second by each node; `None` for no limit.
    pub bandwidth: Option<u64>,
    /// Mean time until a peer crashes and another one replaces it; `None` if no peer crashes.
    pub lifetimes: Option<Duration>,
    /// Seed of the random number generator.
    pub seed: u64,
}

/// One peer in the [`Profile`] of a job.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct SimPeer {
    /// Number of chunks that the peer runs at the same time.
    pub threads: u16,
    /// Speed of each thread, relative to the machine on which the chunks were measured.
    pub speed: f64,
}

/// Predicted course of a job: its duration, its messages, and each run of a chunk.
#[derive(Clone, Debug, PartialEq)]
pub struct Forecast {
    /// Total duration of the job, until the author has all results (makespan).
    pub makespan: Duration,
    /// Lower bound of the job's duration. The work is divided perfectly among all threads, but the
    /// longest chunk must still run on one thread.
    pub ideal: Duration,
    /// Fraction of the peers' available thread time spent on accepted results.
    pub busy: f64,
    /// Number of chunk runs whose output was not used, such as second runs and runs on crashed
    /// peers.
    pub run_twice: u32,
    /// Total number of messages sent by all nodes.
    pub messages: u64,
    /// Total size of the messages sent by all nodes, in bytes.
    pub bytes: u64,
    /// All chunk runs, ordered by end time.
    pub spans: Vec<Span>,
}

/// One run of one chunk on one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// Index of the peer in [`Profile::peers`]. A replacement has the index of the peer that
    /// crashed.
    pub peer: u32,
    /// Index of the chunk that was run.
    pub chunk: ChunkIndex,
    /// Time at which the run of the chunk began.
    pub start: Duration,
    /// Time at which the run of the chunk ended.
    pub end: Duration,
    /// True if the author accepted the output of this run.
    pub counted: bool,
}

/// Reason why a job's duration cannot be forecast.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The number of chunks is zero or too large.
    #[error("{0} chunks cannot be simulated")]
    Chunks(usize),
    /// The number of peers is zero or too large.
    #[error("{0} peers cannot be simulated")]
    Peers(usize),
    /// No peer has a thread to run chunks.
    #[error("no peer has a thread")]
    Threads,
    /// The speed of a peer is too low or too high.
    #[error("peer {peer} has a speed that cannot be simulated")]
    Speed {
        /// Index of the peer whose speed is too low or too high.
        peer: usize,
    },
    /// The latency between peers is too long.
    #[error("a latency of {0:?} cannot be simulated")]
    Latency(Duration),
    /// The bandwidth of the nodes is too low.
    #[error("a link of {0} bytes per second cannot be simulated")]
    Bandwidth(u64),
    /// Too many peers would crash and be replaced.
    #[error("with peers that live for {0:?}, too many would be replaced")]
    Lifetimes(Duration),
    /// The simulation would take too long.
    #[error("the job needs more than {0} events, which is too many to simulate")]
    Long(u64),
    /// The job would never end, because peers crash before they finish a chunk.
    #[error("the job would not be done in {0:?}: peers crash before they finish a chunk")]
    Never(Duration),
    /// The simulator has found a bug: an invariant of the swarm is broken.
    #[error("an invariant of the simulated swarm is broken: {0}")]
    Wrong(String),
}

impl Error {
    /// Returns advice on how to resolve the error.
    #[must_use]
    pub fn hint(&self) -> String {
        match self {
            Error::Chunks(_) => format!(
                "use 1 to {MOST_CHUNKS} chunks; join several into one, or take a part of them"
            ),
            Error::Peers(_) => format!("use 1 to {MOST_PEERS} peers"),
            Error::Threads => "give at least one peer a thread".to_owned(),
            Error::Speed { .. } => {
                let (slowest, fastest) = SPEEDS;
                format!("use {slowest} to {fastest}, where 1 is the speed of this machine")
            }
            Error::Latency(_) => format!("use at most {MOST_LATENCY:?}"),
            Error::Bandwidth(_) => format!("use at least {LEAST_BANDWIDTH}"),
            Error::Lifetimes(_) => {
                "use a longer lifetime, fewer peers, or a part of the chunks".to_owned()
            }
            Error::Long(_) => "use fewer peers, or a part of the chunks".to_owned(),
            Error::Never(_) => "use smaller chunks".to_owned(),
            Error::Wrong(_) => "this is a bug; please report it with the seed".to_owned(),
        }
    }
}

/// Period in which one peer takes part in the job.
struct Life {
    /// Index of the peer in the job's profile.
    place: usize,
    from: f64,
    /// Time at which the peer crashes, in seconds; infinite if the peer stays.
    until: f64,
}

/// Simulates the job described by `profile`, and returns the forecast. The same profile gives the
/// same forecast, to the byte.
///
/// # Errors
/// Returns an error if the profile is out of bounds, or if the job would never be done.
pub fn simulate(profile: &Profile) -> Result<Forecast, Error> {
    profile.check()?;
    let ideal = profile.ideal();
    let limit =
        DEADLINE_PER_IDEAL * ideal + DEADLINE_PER_LONGEST * profile.longest() + DEADLINE_SECONDS;
    let lives = profile.lives(limit)?;
    let world = World::new(profile.seed, profile.scenario(&lives, limit), false);
    let outcome = world.run_within(MOST_EVENTS).map_err(|halt| match halt {
        Halt::Wrong(what) => Error::Wrong(what),
        Halt::Late { limit, .. } => Error::Never(limit),
        Halt::Long(events) => Error::Long(events),
    })?;
    let makespan = outcome.makespan;
    let mut counted = vec![false; profile.costs_micros.len()];
    let span = |run: &SimulatedRun| {
        // The node may have run the chunk before and lost the output.
        let chunk = run.chunk;
        let first = run.end == End::Finished && outcome.diary.sealed.get(&chunk) == Some(&run.node);
        Span {
            peer: lives[run.node - 1].place as u32,
            chunk,
            start: run.began.min(makespan),
            end: run.ended.min(makespan),
            counted: first && !std::mem::replace(&mut counted[chunk.index()], true),
        }
    };
    let spans: Vec<Span> = outcome.diary.runs.iter().map(span).collect();
    let useful: f64 = spans
        .iter()
        .filter(|span| span.counted)
        .map(|span| (span.end - span.start).as_secs_f64())
        .sum();
    let there = |life: &Life| {
        let seconds = (life.until.min(makespan.as_secs_f64()) - life.from).max(0.0);
        f64::from(profile.peers[life.place].threads) * seconds
    };
    Ok(Forecast {
        makespan,
        ideal: Duration::from_secs_f64(ideal),
        busy: useful / lives.iter().map(there).sum::<f64>(),
        run_twice: spans.iter().filter(|span| !span.counted).count() as u32,
        messages: outcome.kinds.values().sum(),
        bytes: outcome.sizes.values().sum(),
        spans,
    })
}

impl Profile {
    fn check(&self) -> Result<(), Error> {
        let (slowest, fastest) = SPEEDS;
        let speed = |peer: &SimPeer| (slowest..=fastest).contains(&peer.speed);
        match self {
            _ if self.costs_micros.is_empty() || self.costs_micros.len() > MOST_CHUNKS => {
                Err(Error::Chunks(self.costs_micros.len()))
            }
            _ if self.peers.is_empty() || self.peers.len() > MOST_PEERS => {
                Err(Error::Peers(self.peers.len()))
            }
            _ if self.peers.iter().all(|peer| peer.threads == 0) => Err(Error::Threads),
            _ if self.latency > MOST_LATENCY => Err(Error::Latency(self.latency)),
            Profile { bandwidth: Some(slow), .. } if *slow < LEAST_BANDWIDTH => {
                Err(Error::Bandwidth(*slow))
            }
            _ => match self.peers.iter().position(|peer| !speed(peer)) {
                Some(peer) => Err(Error::Speed { peer }),
                None => Ok(()),
            },
        }
    }

    /// Returns the peers that have threads for running chunks.
    fn working(&self) -> impl Iterator<Item = &SimPeer> {
        self.peers.iter().filter(|peer| peer.threads > 0)
    }

    /// Returns the running time of the longest chunk on the slowest peer, in seconds.
    fn longest(&self) -> f64 {
        let longest = self.costs_micros.iter().max().copied().unwrap_or_default();
        f64::from(longest)
            / 1e6
            / self.working().map(|peer| peer.speed).fold(f64::INFINITY, f64::min)
    }

    /// Returns the lower bound of the job's duration in seconds; see [`Forecast::ideal`].
    fn ideal(&self) -> f64 {
        let work: f64 = self.costs_micros.iter().map(|cost| f64::from(*cost) / 1e6).sum();
        let power: f64 = self.working().map(|peer| f64::from(peer.threads) * peer.speed).sum();
        let longest = self.costs_micros.iter().max().copied().unwrap_or_default();
        let fastest = self.working().map(|peer| peer.speed).fold(0.0, f64::max);
        (work / power).max(f64::from(longest) / 1e6 / fastest)
    }

    /// Returns the periods in which peers take part in the job, sorted by start time. At each time
    /// until `limit` (seconds), every peer or a replacement takes part.
    fn lives(&self, limit: f64) -> Result<Vec<Life>, Error> {
        let mut rng = Rng::of(self.seed, "lifetimes");
        let mut lives = Vec::new();
        for place in 0..self.peers.len() {
            let mut from = 0.0;
            while from < limit {
                let until = match self.lifetimes {
                    Some(mean) => from + mean.as_secs_f64() * rng.exponential(),
                    None => f64::INFINITY,
                };
                lives.push(Life { place, from, until });
                if lives.len() > self.peers.len() + MOST_REPLACED {
                    return Err(Error::Lifetimes(self.lifetimes.unwrap_or_default()));
                }
                from = until;
            }
        }
        lives.sort_by(|one, other| one.from.total_cmp(&other.from));
        Ok(lives)
    }

    /// Creates a simulation scenario in which peers take part in the job for the given periods.
    /// Period `n` belongs to node `n + 1`. The job must be done by `limit`, in seconds.
    fn scenario(&self, lives: &[Life], limit: f64) -> Scenario {
        let chunks = self.costs_micros.len() as u32;
        let mut peers = vec![Peer::new(0, 1.0)];
        let mut faults = vec![(Duration::ZERO, Fault::Join(0))];
        for (number, life) in lives.iter().enumerate() {
            let SimPeer { threads, speed } = self.peers[life.place];
            peers.push(Peer::new(threads, 1.0 / speed));
            faults.push((Duration::from_secs_f64(life.from), Fault::Join(number + 1)));
            if life.until.is_finite() {
                faults.push((
                    Duration::from_secs_f64(life.until),
                    Fault::Crash { node: number + 1, disk: false },
                ));
            }
        }
        faults.sort_by_key(|(at, _)| *at);
        let mut weather = Weather::fair(self.latency, LINK_SPREAD, MESSAGE_SPREAD);
        weather.bandwidth = self.bandwidth;
        Scenario {
            is_open: false,
            kinds: Vec::new(),
            mild: true,
            chunks,
            trust: Trust::Own,
            copies: 1,
            peers,
            weather,
            mean: 0.0,
            exponential: false,
            costs: Some(self.costs_micros.iter().map(|cost| f64::from(*cost) / 1e6).collect()),
            doomed: 0.0,
            blobs: false,
            errors: 0.0,
            counts_wrong: false,
            wrong_below: None,
            tabs: Vec::new(),
            faults,
            heal: Duration::from_secs_f64(limit),
            group: Tuning::default().group,
            dispatched: Tuning::default().dispatched,
            gossipers: Vec::new(),
            is_native: false,
            rest: Duration::ZERO,
        }
    }
}
