//! Scenario of a simulation: its nodes, links and planned faults.

use std::time::Duration;

use coordinator_free::{GroupSize, Tuning};
use essaim_jobs::{ChunkIndex, Trust};

use crate::event::Fault;
use crate::net::{Rng, Weather};

/// Attack plan of a hostile node. All hostile nodes of a world are keys of one attacker: each knows
/// what the others have sent, confirms it, and answers without running anything.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Plot {
    /// Fraction of chunks for which the hostile node gives a false answer.
    pub lies: f64,
    /// Kind of false answer given by the hostile node.
    pub lie: Lie,
    /// Number of correct results returned by the hostile node before it begins to lie.
    pub after: u32,
    /// True if the hostile node lies only when it is asked to verify an honest node's result.
    pub frames: bool,
    /// True if the hostile node rejoins under a new identity (key pair) after a ban.
    pub returns: bool,
    /// True if the hostile node falsely claims to be very fast and to have run every chunk.
    pub boasts: bool,
    /// True if the hostile node also sends unsolicited messages of every kind.
    pub floods: bool,
    /// True if the hostile node answers no check of an honest node's result.
    pub starves: bool,
}

impl Plot {
    /// Attack plan with all kinds of attack turned off. Each attack is written as its difference
    /// from this plan.
    pub const HARMLESS: Plot = Plot {
        lies: 0.0,
        lie: Lie::Shared,
        after: 0,
        frames: false,
        returns: false,
        boasts: false,
        floods: false,
        starves: false,
    };
}

/// False answer given by a hostile node about a chunk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Lie {
    /// All hostile nodes return the same wrong output.
    #[default]
    Shared,
    /// Each hostile node returns a different wrong output.
    Own,
    /// The hostile node reports that the chunk has failed.
    Failure,
    /// The hostile node reports that it could not run the chunk.
    Excuse,
    /// All hostile nodes return the same made-up output for each chunk that fails everywhere. They
    /// give right results otherwise.
    Invention,
    /// The hostile node does not answer.
    Silence,
}

/// Behaviour of a simulated node: honest, faulty or malicious.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Nature {
    /// The node follows the protocol.
    Honest,
    /// The node fails to run a fraction of its chunks.
    Flaky(f64),
    /// The node returns wrong outputs for a fraction of its chunks.
    Liar(f64),
    /// The node takes chunks, but neither runs them nor passes them on.
    Hog,
    /// The node is an attacker that falsely claims to hold every chunk of the job.
    Grabber,
    /// The node is an attacker that sends valid but useless messages, the given number per second.
    Spammer(u32),
    /// The node is one of several identities of a single attacker (Sybil attack).
    Hostile(Plot),
    /// The node belongs to an attacker that sends custom messages instead of running the protocol
    /// code.
    Schemer(Scheme),
}

/// Strategy of an attacker that sends custom messages instead of running the protocol code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    /// Requests chunks again and again, but never acknowledges receiving any.
    Squat,
    /// Requests chunks without running them, and repeats one old result as a sign of life.
    Repeat,
    /// Returns wrong results, and claims that other members have computed them.
    Copy,
    /// Returns a wrong result, but replaces it with the right one if an honest node is asked to
    /// check it. The first result looks as if the node had kept it for another member. If an
    /// accomplice is asked, both tell the same lie.
    TwoFaced,
    /// Earns trust with correct results, then hoards chunks and returns only a few of them.
    Hoard,
    /// Outvotes honest results with false ones from accomplices, once no other checker is left.
    /// Meanwhile it keeps the author's node busy.
    Outvote,
    /// Tries to make the author lose track of chunks by passing them between two accomplices. One
    /// releases the chunks, and the other holds them in a grant that it does not acknowledge.
    Lose,
}

impl Nature {
    /// True if the node belongs to an attacker with several identities.
    #[must_use]
    pub fn is_hostile(self) -> bool {
        matches!(self, Nature::Hostile(_) | Nature::Schemer(_))
    }
}

/// Properties of one simulated node.
#[derive(Clone, Debug)]
pub struct Peer {
    /// Number of chunks that the node runs at the same time.
    pub threads: u16,
    /// Factor by which the node is slower than a normal one.
    pub slowness: f64,
    /// Behaviour of the node: honest, faulty or malicious.
    pub nature: Nature,
    /// Initial time of the node's clock.
    pub clock_start: Duration,
    /// Speed of the node's clock, relative to simulation time.
    pub clock_speed: f64,
}

impl Peer {
    /// Creates an honest node with a correct clock.
    #[must_use]
    pub fn new(threads: u16, slowness: f64) -> Peer {
        Peer {
            threads,
            slowness,
            nature: Nature::Honest,
            clock_start: Duration::ZERO,
            clock_speed: 1.0,
        }
    }
}

/// Complete description of a simulation: the job, the nodes, the links and the planned faults.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// Names of the kinds of faults in the scenario.
    pub kinds: Vec<&'static str>,
    /// True if the planned faults are so mild that no chunk has to run twice.
    pub mild: bool,
    /// Number of chunks in the job.
    pub chunks: u32,
    /// True if the job is open. The faults then append its chunks.
    pub is_open: bool,
    /// Rule for selecting the results to be checked by another node.
    pub trust: Trust,
    /// Number of different nodes that must return the same result for a chunk. It is 1 if `trust`
    /// decides.
    pub copies: u8,
    /// All nodes of the simulation. Node 0 is the author's.
    pub peers: Vec<Peer>,
    /// Initial latency, loss and other properties of the links.
    pub weather: Weather,
    /// Mean running time of a chunk in seconds, on a node of normal speed.
    pub mean: f64,
    /// True if the running times of chunks are exponentially distributed; false if they are all the
    /// same.
    pub exponential: bool,
    /// Running time of each chunk in seconds; `None` if the times are random.
    pub costs: Option<Vec<f64>>,
    /// Fraction of chunks that fail on every node. The author continues without them.
    pub doomed: f64,
    /// True if the author must fetch outputs from workers; false if results contain them.
    pub blobs: bool,
    /// Planned faults, in chronological order.
    pub faults: Vec<(Duration, Fault)>,
    /// Time after which no more faults occur. If `costs` are given, the deadline of the job.
    pub heal: Duration,
    /// Minimum, target and maximum size of the groups in which members exchange their complete
    /// state.
    pub group: GroupSize,
    /// Maximum number of members that talk to the author's node alone.
    pub dispatched: usize,
    /// Nodes that never get the author's heartbeats, and so gossip while the others do not.
    pub gossipers: Vec<usize>,
    /// True if no chunk is copied while it runs, as with a native program, and members wait long for the author.
    pub is_native: bool,
    /// Fraction of an honest peer's runs that return a wrong output. The author's node never errs.
    pub errors: f64,
    /// True if wrong results accepted by the author are only counted; false if they end the
    /// simulation.
    pub counts_wrong: bool,
    /// Share of wrong results that the author asks the job to stay below.
    pub wrong_below: Option<f64>,
    /// Behaviour of each tab behind the author's node. Only its share of lies, and the number of right
    /// results before them, count.
    pub tabs: Vec<Plot>,
    /// Length of the pause after the last fault, during which the members' states are compared. All
    /// work rests meanwhile.
    pub rest: Duration,
}

impl Scenario {
    /// Creates the scenario of a job without faults. Only the author's node, which is the first one,
    /// takes part from the beginning. `costs` are the running times of the chunks in seconds.
    #[must_use]
    pub fn calm(peers: Vec<Peer>, costs: Vec<f64>, trust: Trust, deadline: Duration) -> Scenario {
        Scenario {
            kinds: Vec::new(),
            mild: true,
            chunks: costs.len() as u32,
            is_open: false,
            trust,
            copies: 1,
            peers,
            weather: Weather::fair(Duration::from_millis(5), 0.4, 0.1),
            mean: 0.0,
            exponential: false,
            costs: Some(costs),
            doomed: 0.0,
            blobs: false,
            errors: 0.0,
            counts_wrong: false,
            wrong_below: None,
            tabs: Vec::new(),
            faults: vec![(Duration::ZERO, Fault::Join(0))],
            heal: deadline,
            group: Tuning::default().group,
            dispatched: Tuning::default().dispatched,
            gossipers: Vec::new(),
            is_native: false,
            rest: Duration::ZERO,
        }
    }

    /// True if the chunk fails on every node.
    #[must_use]
    pub fn is_doomed(&self, chunk: ChunkIndex) -> bool {
        Rng::of(u64::from(chunk.0), "doomed").chance(self.doomed)
    }

    /// True if the job's results are checked to protect it against lying nodes.
    #[must_use]
    pub fn is_checked(&self) -> bool {
        self.trust != Trust::Own || self.copies > 1
    }

    /// True if the chunks are native steps among trusted members.
    pub(crate) fn has_trusted_steps(&self) -> bool {
        self.is_open && self.is_native
    }

    /// Returns the total initial speed of all nodes, as a multiple of a normal thread's speed.
    #[must_use]
    pub fn power(&self) -> f64 {
        self.peers.iter().map(|peer| f64::from(peer.threads) / peer.slowness).sum()
    }

    /// Returns the index of the first node that may fail or misbehave. The nodes before it are
    /// honest and stay, so that every copy of a chunk can run.
    #[must_use]
    pub fn staying(&self) -> usize {
        1 + usize::from(self.copies.max(if self.is_checked() { 2 } else { 1 }))
    }

    /// Returns a random honest node that the scenario may turn into a faulty or hostile one.
    pub fn victim(&self, rng: &mut Rng) -> Option<usize> {
        let honest = |node: &usize| self.peers[*node].nature == Nature::Honest;
        let victims: Vec<usize> = (self.staying()..self.peers.len()).filter(honest).collect();
        (!victims.is_empty()).then(|| victims[rng.below(victims.len() as u64) as usize])
    }

    /// Returns the index of a random node other than the author's.
    pub fn worker(&self, rng: &mut Rng) -> usize {
        1 + rng.below(self.peers.len() as u64 - 1) as usize
    }

    /// Returns a random time at which the job is probably still running.
    pub fn early(&self, rng: &mut Rng) -> Duration {
        self.heal.mul_f64(rng.unit() * 0.9)
    }

    /// Returns a random time between `at` and the end of all faults.
    pub fn later(&self, rng: &mut Rng, at: Duration) -> Duration {
        at + (self.heal - at).mul_f64(rng.unit())
    }

    /// Adds a planned fault to the scenario.
    pub fn fault(&mut self, at: Duration, fault: Fault) {
        self.faults.push((at, fault));
    }
}
