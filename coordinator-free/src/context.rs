//! State shared by the components that manage one node's part in a job. It holds the time, the
//! configuration, the randomness, the known members, and the queue of outputs.
//!
//! A component keeps its own state private and takes the context as an argument. It reads the
//! shared knowledge there, queues messages and other outputs, and returns everything else as a
//! value.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Duration;

use essaim_jobs::{ChunkIndex, NodeId, Results, Signable, Signed};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use crate::config::Config;
use crate::decisions::Decisions;
use crate::directory::{Directory, FIRST_GROUP};
use crate::exclusions::Exclusions;
use crate::io::{Notice, Output};
use crate::ledger::{Ledger, Rejection};
use crate::message::{MEMBERS, Message, Record};
use crate::mode::Mode;
use crate::peer::Peer;
use crate::run_reports::RunReports;

/// Maximum number of peers remembered by the author's node, across all groups.
const ROSTER: usize = 65_536;
/// Probability of sending a group message to a member that seems dead.
const TO_THE_DEAD: f64 = 0.5;
/// Period after the takeover of a dead member's chunks in which the member still receives messages,
/// in case it is alive.
const DEAD_GRACE_PERIOD: Duration = Duration::from_secs(60);

/// Time after its latest plain record for which a member counts as gossiping.
const GOSSIPING: Duration = Duration::from_secs(10);

/// Number of bytes of input for which a member gets one more second to show progress.
const SLOW_LINE: u64 = 4 << 20;

/// Duration of silence after which the author counts as absent.
const AWAY: Duration = Duration::from_secs(5);

/// State shared by the components that manage one node's part in a job.
#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) config: Config,
    pub(crate) now: Duration,
    pub(crate) mode: Mode,
    pub(crate) ledger: Ledger,
    /// Other members of the job, alive or dead, from this member's point of view.
    pub(crate) peers: BTreeMap<NodeId, Peer>,
    /// Start time of the author's absence; used only on the author's most recent node.
    pub(crate) author_absent_since: Duration,
    /// Mean size of the inputs that members must fetch, in bytes.
    pub(crate) input_bytes: u64,
    /// Identifier of this member's group.
    pub(crate) group: u64,
    /// Directory of the members of other groups; empty except at the author's node.
    pub(crate) directory: Directory,
    pub(crate) exclusions: Exclusions,
    pub(crate) run_reports: RunReports,
    pub(crate) decisions: Decisions,
    /// Connected peers that are not yet known to be members of the job; at most `MEMBERS`.
    strangers: BTreeSet<NodeId>,
    /// Other nodes of the job's author, identified by their connections. Empty except at the
    /// author's member.
    own: BTreeSet<NodeId>,
    /// Subnet (address group) of each peer, taken from its connection. Empty except at the author's
    /// member.
    places: BTreeMap<NodeId, u64>,
    rng: ChaCha8Rng,
    outputs: VecDeque<Output>,
}

impl Context {
    pub(crate) fn new(mut config: Config, now: Duration) -> Context {
        let ledger = Ledger::new(config.job, config.author, config.chunks, config.resume.term);
        // Only the author knows how many chunks an open job has so far.
        if config.is_open() && config.author_key.is_some() {
            config.chunks = 0;
        }
        Context {
            now,
            mode: if config.author_key.is_some() { Mode::Dispatched } else { Mode::Gossiping },
            ledger,
            peers: BTreeMap::new(),
            author_absent_since: now,
            input_bytes: 0,
            group: FIRST_GROUP,
            directory: Directory::default(),
            exclusions: Exclusions::default(),
            run_reports: RunReports::default(),
            decisions: Decisions::default(),
            strangers: BTreeSet::new(),
            own: BTreeSet::new(),
            places: BTreeMap::new(),
            rng: ChaCha8Rng::from_seed(config.seed),
            outputs: VecDeque::new(),
            config,
        }
    }

    /// Returns the time in which a member with work must show progress, apart from running a chunk.
    pub(crate) fn stall(&self) -> Duration {
        self.config.tuning.stall + Duration::from_secs(self.input_bytes / SLOW_LINE)
    }

    /// True if this is the node of the job's author.
    pub(crate) fn is_author(&self) -> bool {
        self.config.author_key.is_some()
    }

    /// True if the author is absent and last used this node.
    pub(crate) fn author_was_here(&self) -> bool {
        !self.is_author() && self.config.author_node == self.config.me
    }

    /// True if the author has left the job or is silent.
    pub(crate) fn is_author_away(&self) -> bool {
        let gone = |peer: &Peer| !peer.alive() && self.now >= peer.liveness.heard_at() + AWAY;
        self.author_was_here() || self.peers.get(&self.config.author_node).is_some_and(gone)
    }

    /// True if members talk to the author's node alone.
    pub(crate) fn is_dispatched(&self) -> bool {
        self.mode == Mode::Dispatched
    }

    /// True if this member talks to the author's node alone, and is not the author's.
    pub(crate) fn is_following(&self) -> bool {
        self.is_dispatched() && !self.is_author()
    }

    /// True if only the author assigns chunks to members. If results are checked, that is so
    /// whenever the author is present, even if the members gossip.
    pub(crate) fn is_supervised(&self) -> bool {
        self.is_dispatched()
            || self.config.is_open()
            || self.config.are_results_checked() && (self.is_author() || !self.is_author_away())
    }

    /// Stores facts about a peer learned from its connection, such as the subnet.
    pub(crate) fn note_origin(&mut self, peer: NodeId, place: Option<u64>, is_own: bool) {
        if is_own && self.own.len() < ROSTER {
            self.own.insert(peer);
        }
        if let Some(place) = place
            && self.places.len() < ROSTER
        {
            self.places.insert(peer, place);
        }
    }

    /// True if `node` belongs to the job's author.
    pub(crate) fn is_own(&self, node: &NodeId) -> bool {
        *node == self.config.me || self.own.contains(node)
    }

    /// Returns the subnet (address group) of a peer, if known.
    pub(crate) fn place_of(&self, node: &NodeId) -> Option<u64> {
        self.places.get(node).copied()
    }

    /// Signs a statement with the author's key, or returns `None` if this node lacks the key.
    pub(crate) fn sign_as_author<T: Signable>(&self, statement: T) -> Option<Signed<T>> {
        self.config.author_key.as_ref().map(|key| Signed::sign(statement, key))
    }

    /// Checks that `results` belong to this job and have a valid signature.
    ///
    /// # Errors
    /// Returns a rejection if they are not.
    pub(crate) fn check_results(&self, results: &Results) -> Result<(), Rejection> {
        let receipt = &results.receipt.body;
        if receipt.job != self.config.job {
            return Err(Rejection::OtherJob);
        }
        results.verify().map_err(|_| Rejection::Signature)
    }

    /// Returns a random number between 0 and 1.
    pub(crate) fn chance(&mut self) -> f64 {
        (self.rng.next_u64() >> 11) as f64 / (1_u64 << 53) as f64
    }

    pub(crate) fn emit(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    pub(crate) fn next_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    pub(crate) fn notify(&mut self, notice: Notice) {
        self.emit(Output::Notice(notice));
    }

    /// Sends a message to one node. Messages to an absent author whose last node was this one are
    /// dropped.
    pub(crate) fn send(&mut self, to: NodeId, message: Message) {
        if self.author_was_here() && to == self.config.me {
            return;
        }
        self.emit(Output::Send { to, message });
    }

    /// Cancels `chunks` at this node's worker, whether they are running or waiting.
    pub(crate) fn stop(&mut self, chunks: Vec<ChunkIndex>) {
        if !chunks.is_empty() {
            self.emit(Output::Stop(chunks));
        }
    }

    /// Sends `message` to the other members of this member's group. Members thought dead get a
    /// share of the messages, because they may be alive beyond a partition and think the same of
    /// this member. While the author's node hands out all work, only members that gossip all the
    /// same get the message.
    pub(crate) fn multicast(&mut self, message: &Message) {
        for node in self.receivers() {
            self.send(node, message.clone());
        }
    }

    /// Sends this member's record to its group, as [`Context::multicast`] does. The author's node is in it
    /// while it hands out all work.
    pub(crate) fn multicast_record(&mut self, record: &Signed<Record>) {
        for node in self.receivers() {
            self.send_record(node, record.clone());
        }
    }

    /// Sends this member's record to one node. A plain [`Message::Record`] would say that this member
    /// gossips, and ask for the receiver's records in return.
    pub(crate) fn send_record(&mut self, to: NodeId, record: Signed<Record>) {
        let message = match self.is_following() {
            false => Message::Record(record),
            true if to == self.config.author_node => Message::Report(record),
            true => Message::Ledger { seals: Vec::new(), bans: Vec::new(), records: vec![record] },
        };
        self.send(to, message);
    }

    fn receivers(&mut self) -> Vec<NodeId> {
        let author = self.config.author_node;
        if self.is_dispatched() {
            let fellows = self.ledger.records().keys().copied();
            let gossiping = fellows.filter(|node| *node != author && self.is_in_multicast(node));
            return gossiping.chain(self.is_following().then_some(author)).collect();
        }
        let known: Vec<NodeId> = self.ledger.records().keys().copied().collect();
        let mut receivers = Vec::with_capacity(known.len());
        for node in known {
            let Some(peer) = self.peers.get(&node) else { continue };
            if peer.liveness.is_banned() {
                continue;
            }
            if peer.alive() || self.chance() < TO_THE_DEAD {
                receivers.push(node);
            }
        }
        let lately = self.now.saturating_sub(DEAD_GRACE_PERIOD);
        let buried: Vec<NodeId> = self.ledger.buried_since(lately).copied().collect();
        for node in buried {
            if self.chance() < TO_THE_DEAD {
                receivers.push(node);
            }
        }
        if self.group == FIRST_GROUP && !self.is_fellow(&author) && !self.is_author() {
            receivers.push(author);
        }
        receivers
    }

    /// True if `node` is in this member's group.
    pub(crate) fn is_fellow(&self, node: &NodeId) -> bool {
        self.ledger.record(node).is_some()
    }

    /// True if a message to this member's group ([`Context::multicast`]) reaches the member `node`.
    pub(crate) fn is_in_multicast(&self, node: &NodeId) -> bool {
        let gossips = |peer: &Peer| {
            peer.alive() && peer.gossiped_at.is_some_and(|at| self.now < at + GOSSIPING)
        };
        self.is_fellow(node) && (!self.is_dispatched() || self.peers.get(node).is_some_and(gossips))
    }

    /// Returns the number of living members in this member's group, including this one.
    pub(crate) fn group_size(&self) -> usize {
        1 + self.ledger.records().keys().filter(|node| self.is_alive(node)).count()
    }

    /// True if `node` is a known peer that is neither dead nor banned.
    pub(crate) fn is_alive(&self, node: &NodeId) -> bool {
        self.peers.get(node).is_some_and(Peer::alive)
    }

    /// True if `node` is alive and making progress, and therefore keeps its chunks.
    pub(crate) fn holds(&self, node: &NodeId) -> bool {
        self.peers.get(node).is_some_and(Peer::holds)
    }

    /// Returns the latest state published by the member `node`.
    pub(crate) fn record_of(&self, node: &NodeId) -> Option<&Record> {
        self.ledger.record(node).or_else(|| Some(&self.directory.records().get(node)?.body))
    }

    /// Returns the latest published states of all other known members.
    pub(crate) fn records(&self) -> impl Iterator<Item = (&NodeId, &Signed<Record>)> {
        self.ledger.records().iter().chain(self.directory.records())
    }

    /// Adds `node` to the known peers. Returns false if there is no room for more of them.
    pub(crate) fn learn(&mut self, node: NodeId) -> bool {
        if self.peers.contains_key(&node) {
            return true;
        }
        let limit = if self.is_author() { ROSTER } else { MEMBERS };
        if node == self.config.me || self.peers.len() >= limit {
            return false;
        }
        let chance = self.chance();
        let Range { start, end } = self.config.tuning.silence;
        let silence = start + (end - start).mul_f64(chance);
        let mut peer = Peer::new(self.now, silence);
        if self.strangers.remove(&node) {
            peer.liveness.meet();
        }
        if self.ledger.is_banned(&node) {
            peer.liveness.ban();
        }
        self.peers.insert(node, peer);
        self.decisions
            .of_peer(node, "a member has joined: this node hears of it for the first time");
        true
    }

    /// Records direct contact from `node`: a message or a connection.
    pub(crate) fn meet(&mut self, node: NodeId) {
        if let Some(peer) = self.peers.get_mut(&node) {
            peer.liveness.meet();
        } else if self.strangers.len() < MEMBERS {
            self.strangers.insert(node);
        }
        self.heard(node);
    }

    /// Records a sign of life from `node`: a message from it or about it.
    pub(crate) fn heard(&mut self, node: NodeId) {
        let now = self.now;
        if let Some(peer) = self.peers.get_mut(&node) {
            let was_alive = peer.alive();
            peer.heard(now);
            if !was_alive && peer.alive() {
                self.decisions.of_peer(node, "a member is back: it has given a sign of life");
            }
        }
    }

    /// True if this node knows of only one other node, member or not.
    pub(crate) fn knows_only_one(&self) -> bool {
        self.peers.len() + self.strangers.len() == 1
    }

    /// Records that the last connection to `node` has closed.
    pub(crate) fn disconnected(&mut self, node: NodeId) {
        let now = self.now;
        self.strangers.remove(&node);
        if let Some(peer) = self.peers.get_mut(&node) {
            peer.liveness.disconnected(now);
        }
    }
}
