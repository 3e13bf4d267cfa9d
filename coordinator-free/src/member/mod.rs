//! State machine for one node's part in one job, combining the components of the algorithm.
//!
//! Each component ([`Chunks`], [`WorkStealing`], [`FailureDetector`] and so on) keeps its own state
//! private. The modules of this folder pass inputs and messages to the components and carry out
//! what these return.

mod appending;
mod assigning;
mod balancing;
mod chunk_map;
mod doubles;
mod dropping;
mod halting;
mod inspect;
mod inviting;
mod messages;
mod modes;
mod overtaking;
mod pulse;
mod results;
mod sampling;
mod seating;
mod stealing;

use std::collections::BTreeMap;
use std::time::Duration;

use essaim_jobs::{ChunkIndex, ChunkSet, Leaf, NodeId, Signed, bounds};

use crate::author::Author;
use crate::chunks::Chunks;
use crate::config::Config;
use crate::context::Context;
use crate::failure_detector::FailureDetector;
use crate::gossip::Gossip;
use crate::groups::Groups;
use crate::io::{Input, Output};
use crate::message::{Close, Message, Reason};
use crate::mode::Following;
use crate::outbox::Outbox;
use crate::replication::Replication;
use crate::takeover::Takeover;
use crate::verification::Stranger;
use crate::work_stealing::WorkStealing;
use assigning::Orders;
use balancing::Balancing;

pub use chunk_map::Cell;

/// Time that a restarted author waits for earlier results before assigning chunks again.
const RETURN: Duration = Duration::from_secs(2);

/// State machine for one node's part in one job.
///
/// Pass events to [`Member::handle`], and call [`Member::tick`] when [`Member::deadline`] has
/// passed; after each call, carry out all outputs that [`Member::poll`] returns. A member never
/// reads a clock and never blocks; the same inputs at the same times with the same seed give the
/// same outputs, to the byte.
#[derive(Debug)]
pub struct Member {
    ctx: Context,
    chunks: Chunks,
    outbox: Outbox,
    stealing: WorkStealing,
    gossip: Gossip,
    detector: FailureDetector,
    takeover: Takeover,
    groups: Groups,
    replication: Replication,
    following: Following,
    balancing: Balancing,
    /// State kept only by the author's node; `None` at every other node.
    author: Option<Author>,
    /// Author's orders for each member, collected during the current call.
    orders: BTreeMap<NodeId, Orders>,
    /// Members with unfulfilled requests for work, each with its latest request number.
    waiting: BTreeMap<NodeId, u64>,
    /// True if the author still had chunks to give away after the previous input.
    had_chunks: bool,
    /// Time of the author's latest search for chunks to run on its idle threads.
    helped: Duration,
    /// Time since which the author's node has had an idle thread and no chunks of its own.
    idle_since: Option<Duration>,
    /// Number of the threads in `chunks` that belong to helpers; see [`Input::Helpers`].
    helpers: u16,
    /// True if this member is the author's, and runs only the chunks that others drop.
    is_for_others: bool,
    /// True while only the author assigns chunks to members.
    supervised: bool,
    ended: bool,
    /// Number of invalid messages, or parts of messages, received so far.
    rejected: u64,
}

impl Member {
    /// Creates a member whose clock starts at `now`. All later times must be on the same monotonic
    /// clock. The author's member holds every chunk; any other member reports to the author's node.
    ///
    /// # Panics
    /// Panics if the configuration contradicts itself: `me` is not the public half of `keypair`,
    /// the author's key is not the author's or is at another node than the author's, or the
    /// engine's tag is too long.
    #[must_use]
    pub fn new(config: Config, now: Duration) -> Member {
        assert_eq!(config.me.0, config.keypair.public(), "the node is its key");
        assert!(
            config.author_key.is_none() || config.me == config.author_node,
            "the author is at its node"
        );
        assert!(
            config.engine.len() <= bounds::ENGINE_BYTES,
            "the engine's tag is too long for a receipt"
        );
        if let Some(key) = &config.author_key {
            assert_eq!(key.public(), config.author.0, "the author is its key");
        }
        let mut member = Member {
            chunks: Chunks::new(&config),
            outbox: Outbox::new(config.job, config.engine.clone(), &config.tuning),
            stealing: WorkStealing::new(&config),
            gossip: Gossip::new(now, config.incarnation),
            detector: FailureDetector::new(now),
            takeover: Takeover::new(now),
            groups: Groups::new(now),
            replication: Replication::default(),
            following: Following::default(),
            balancing: Balancing::default(),
            author: config.author_key.is_some().then(|| Author::new(&config, now)),
            orders: BTreeMap::new(),
            waiting: BTreeMap::new(),
            had_chunks: false,
            helped: now,
            idle_since: None,
            helpers: 0,
            is_for_others: config.tuning.is_last_resort,
            supervised: false,
            ended: false,
            rejected: 0,
            ctx: Context::new(config, now),
        };
        member.ban_known();
        member.resume();
        member.gossip.lease_moved();
        // The job may have been finished before this node was stopped, and others may not know.
        member.close_if_done();
        member.settle();
        member
    }

    /// Restores the state saved by an earlier run of this node.
    fn resume(&mut self) {
        let config = &mut self.ctx.config;
        let chunks = config.chunks;
        let again = config.resume.again;
        let results = std::mem::take(&mut config.resume.results);
        if self.ctx.is_author() {
            let sealed = std::mem::take(&mut self.ctx.config.resume.sealed);
            let open = ChunkSet::from(0..chunks).difference(&sealed);
            if self.ctx.config.are_results_checked() {
                // Members send their results first, and give back what they have not started.
                self.chunks.adopt(&open, again);
                self.takeover.wait_until(self.ctx.now + RETURN);
            } else if !again {
                self.chunks.adopt(&open, false);
            }
            self.ctx.ledger.seal(&sealed);
            self.call_former_members();
        } else {
            let author_node = self.ctx.config.author_node;
            self.ctx.learn(author_node);
        }
        // An author that checks results must not take kept copies for runs of its own.
        let is_checked = self.ctx.is_author() && self.ctx.config.are_results_checked();
        if is_checked {
            return;
        }
        for (chunk, leaf) in results {
            if chunk.0 < chunks && self.chunks.finished(chunk, matches!(leaf, Leaf::Failed(_))) {
                self.outbox.add_foreign(chunk, leaf);
            }
        }
    }

    /// Handles one input event. A `now` before that of an earlier call counts as that earlier time.
    pub fn handle(&mut self, now: Duration, input: Input) {
        self.ctx.now = self.ctx.now.max(now);
        if self.ended {
            return;
        }
        match input {
            Input::Message { from, message } => {
                if let Err(_rejection) = self.on_message(from, message) {
                    self.rejected += 1;
                }
            }
            // Nothing follows from a start, and there is one per chunk.
            Input::Started { chunk } => return self.chunks.started(self.ctx.now, chunk),
            Input::Finished { results, cpu_micros, wall_micros } => {
                self.on_finished(results, cpu_micros, wall_micros);
            }
            Input::Collected { chunk, worker, safe } => self.on_collected(chunk, worker, safe),
            Input::Rejected { chunk, worker, note } => self.on_rejected(chunk, worker, &note),
            Input::Up(peer) => self.on_up(peer),
            Input::Down(peer) => {
                self.ctx.disconnected(peer);
                if peer == self.ctx.config.author_node {
                    self.detector.check_soon(&self.ctx);
                }
            }
            Input::Ended(peer) => {
                self.ctx.peers.get_mut(&peer).into_iter().for_each(|peer| peer.load.running = 0);
                self.ctx.disconnected(peer);
            }
            Input::Interrupted(chunk) => {
                if self.chunks.is_leaving() && self.chunks.running().any(|other| other == chunk) {
                    let is_held = self.chunks.held().contains(chunk);
                    self.chunks.drop_flight(chunk);
                    self.ctx.stop(vec![chunk]);
                    if is_held {
                        self.chunks.take_back(&ChunkSet::of(chunk));
                    }
                    self.leave();
                }
            }
            Input::Origin { peer, place, is_own } => {
                self.ctx.note_origin(peer, place, is_own);
                if is_own && let Some(author) = &mut self.author {
                    author.verification.exempt(peer);
                }
            }
            Input::Threads(threads) if self.is_for_others => self.chunks.spare_threads = threads,
            Input::Threads(threads) => {
                self.set_threads(threads, self.helpers);
                self.gossip.lease_moved();
                // Steps come without a request that would say so, and a member without threads sends none.
                let gets_steps = self.ctx.config.is_open() && !self.ctx.is_author();
                if gets_steps || self.ctx.is_following() && threads == 0 {
                    self.report();
                }
            }
            Input::Helpers(cores) => {
                self.set_threads(self.own_threads(), cores);
                self.gossip.lease_moved();
            }
            Input::Withheld(chunk) => {
                self.chunks.withhold(chunk);
                self.gossip.load_changed();
            }
            Input::Helped { helper, chunk, digest } => self.on_helped(helper, chunk, digest),
            Input::Accepted { helper, chunk } => {
                self.author.iter_mut().for_each(|author| author.verification.accept(chunk, helper));
            }
            Input::Caught(helper) => {
                let helper = Stranger::Helper(helper);
                self.author.iter_mut().for_each(|author| author.verification.suspect(helper));
            }
            Input::Compared { chunk, is_equal } => self.on_compared(chunk, is_equal),
            Input::Kept { chunk, leaf } => self.on_kept(chunk, leaf),
            Input::Author(node) => self.author_moves(node),
            Input::Append(chunk) => self.on_append(chunk),
            Input::Located(chunk, inputs) => self.on_located(chunk, inputs),
            Input::Turn(turn) => self.on_turn(turn),
            Input::Withdraw(chunk) => self.on_withdraw(chunk),
            Input::Complete => {
                self.author.iter_mut().for_each(|author| author.may_grow = false);
                self.close_if_done();
            }
            Input::Cancel => self.close(Reason::Cancelled),
            Input::Unobtainable(chunk, note) => self.fail_job(chunk, self.ctx.config.me, note),
            Input::Leave => self.leave(),
            Input::WillLeave => self.will_leave(),
        }
        self.settle();
    }

    /// Records that this node's run of a chunk has met a limit of the job, and went on. The call
    /// precedes the chunk's [`Input::Finished`], whose receipt then says so.
    pub fn met_limit(&mut self, chunk: ChunkIndex) {
        self.outbox.limited.add(chunk);
    }

    /// Tells the member the mean size of the inputs that members must fetch, in bytes. It waits longer
    /// for their progress. The author's member gives them no more chunks than its upload can deliver
    /// in time.
    pub fn set_input_bytes(&mut self, mean: u64) {
        self.ctx.input_bytes = mean;
    }

    /// Tells the author's member that `node` has most bytes of the inputs of `chunks`. That node gets
    /// them first, unless results are checked: no member may then choose its chunks.
    pub fn add_holder(&mut self, node: NodeId, chunks: ChunkSet) {
        if let Some(author) = &mut self.author {
            author.holders.add(self.ctx.now, node, chunks);
        }
    }

    /// Tells the author's member the time that some bytes have taken from one machine to another.
    pub fn measure_line(&mut self, bytes: u64, time: Duration) {
        if let Some(author) = &mut self.author {
            author.holders.measure(bytes, time);
        }
    }

    /// Tells the author's member to wait for no bound that the user has not asked for, as long as all
    /// strangers with results are helpers of its own node.
    pub fn trust_helpers(&mut self) {
        if let Some(author) = &mut self.author {
            author.verification.trust_helpers();
        }
    }

    /// Tells the author's member to give up any chunk that exceeds a limit of the job, without
    /// counting it as a failure. Its caller runs such a chunk in parts.
    pub fn bear_limits(&mut self) {
        if let Some(author) = &mut self.author {
            author.failures.bears_limits = true;
        }
    }

    /// Returns the number of further chunks whose inputs this node's upload can deliver in time.
    #[must_use]
    pub fn upload_room(&self) -> u64 {
        self.author.as_ref().map_or(u64::MAX, |author| {
            let answered = author.verification.checks().held + author.holders.open(&self.ctx);
            let room = author.upload.room(&self.ctx, &self.chunks, answered);
            if self.is_open() { room.min(appending::PER_ORDER) } else { room }
        })
    }

    /// True if a member that is known to hold inputs can take chunks, whatever the upload.
    #[must_use]
    pub fn has_holders(&self) -> bool {
        self.author.as_ref().is_some_and(|author| author.holders.has_work(&self.chunks))
    }

    /// Lets the member record its decisions from now on, for [`Member::take_decisions`].
    pub fn record_decisions(&mut self) {
        self.ctx.decisions.enable();
    }

    /// Returns the decisions that were recorded since the last call.
    pub fn take_decisions(&mut self) -> Vec<crate::Decision> {
        self.ctx.decisions.take()
    }

    /// Returns the next action for the node to carry out. Outputs are to be carried out in order.
    pub fn poll(&mut self) -> Option<Output> {
        self.ctx.next_output()
    }

    /// Returns the time at which [`Member::tick`] is to be called next, or `None` once the job has
    /// ended for this member.
    #[must_use]
    pub fn deadline(&self) -> Option<Duration> {
        if self.ended {
            return None;
        }
        let urgent = self.chunks.startable() == 0;
        let seals = self.author.as_ref().and_then(|author| author.seals.deadline(&self.ctx));
        let overtake = self.overtake_at().filter(|at| *at > self.ctx.now);
        [
            self.stealing.deadline(&self.ctx, &self.chunks),
            self.outbox.deadline(urgent),
            seals,
            overtake,
            self.balancing.deadline(),
            self.gossip.compare_at(&self.ctx),
            self.groups.look_at(&self.ctx),
        ]
        .into_iter()
        .flatten()
        .chain([self.gossip.announce_at(&self.ctx, &self.chunks), self.detector.pulse_at()])
        .min()
    }

    /// Performs all actions that are due at the time `now`. A call before or after the deadline
    /// does no harm.
    pub fn tick(&mut self, now: Duration) {
        self.ctx.now = self.ctx.now.max(now);
        if self.ended {
            return;
        }
        self.stealing.expire(&mut self.ctx, &mut self.groups);
        self.pulse();
        if self.ended {
            return;
        }
        self.gossip.compare(&mut self.ctx, &self.chunks);
        self.look_around();
        self.settle();
    }

    /// Performs the actions that follow every input, such as requesting work and sending results.
    /// These also hand chunks to the worker and send announcements. Each one is cheap if there is
    /// nothing to do.
    fn settle(&mut self) {
        if !self.ended {
            self.close_if_halted();
        }
        if self.ended {
            return;
        }
        self.follow_mode();
        if self.ctx.is_author() && self.ctx.config.are_results_checked() {
            self.help_others();
        }
        self.run_sample();
        if self.ended {
            return;
        }
        self.fill_free_threads();
        if !self.chunks.is_leaving() {
            if self.takeover.queue_inherited(&self.ctx, &mut self.chunks) {
                self.gossip.lease_moved();
            }
            let run = if self.is_halting() { Vec::new() } else { self.chunks.refill(self.ctx.now) };
            if !run.is_empty() {
                self.ctx.emit(Output::Run(run));
            }
            // In this order, because a member with waiting copies requests no work.
            self.stealing.ask(&mut self.ctx, &self.chunks, &mut self.groups);
            self.overtake();
        }
        self.serve_waiting();
        self.balance();
        self.follow_votes();
        if self.ended {
            return;
        }
        self.send_orders();
        let urgent = self.chunks.startable() == 0;
        let mut has_voted = false;
        for results in self.outbox.due(self.ctx.now, urgent, &self.ctx.config.keypair) {
            if self.ctx.is_author() {
                let me = self.ctx.config.me;
                let receipt = &results.receipt.body;
                self.ctx.run_reports.add(me, receipt, &receipt.chunks);
                results.iter().for_each(|(chunk, leaf)| self.on_result(me, chunk, leaf, true));
                has_voted = true;
            } else {
                self.ctx.send(self.ctx.config.author_node, Message::Results(results));
            }
        }
        if has_voted {
            // The votes may have ended the sample, or made room for further checks.
            return self.settle();
        }
        self.gossip.announce(&mut self.ctx, &mut self.chunks);
        if let Some(author) = &mut self.author {
            author.seals.announce(&mut self.ctx);
        }
        self.invite();
        if self.chunks.has_left() && self.outbox.len() == 0 {
            self.end(Reason::Done, None);
        }
    }

    fn on_finished(&mut self, results: Vec<(ChunkIndex, Leaf)>, cpu_micros: u64, wall_micros: u64) {
        let count = results.len().max(1);
        self.chunks.measure(count, wall_micros);
        if let Some(Author { verification, .. }) = &mut self.author {
            let own = results.iter().filter(|(chunk, _)| !verification.is_accepted(*chunk)).count();
            verification.count_own_runs(own);
        }
        for (chunk, leaf) in results {
            if chunk.0 >= self.ctx.config.chunks || self.ended {
                continue;
            }
            let Some(leaf) = self.on_run_again(chunk, leaf) else { continue };
            if self.ctx.ledger.sealed().contains(chunk) {
                if let Some(author) = &mut self.author {
                    _ = author.verification.take_accepted(chunk);
                }
                self.chunks.drop_flight(chunk);
                continue;
            }
            if self.chunks.finished(chunk, matches!(leaf, Leaf::Failed(_))) {
                self.outbox.add(chunk, leaf, cpu_micros / count as u64);
            }
        }
        self.gossip.load_changed();
        if self.ctx.config.are_results_checked() && self.chunks.has_idle_thread() {
            // Copies of late chunks are given on request.
            self.stealing.end_waiting(&mut self.ctx);
        }
    }

    /// Records the author's move to another node, and sends all kept results there.
    fn author_moves(&mut self, node: NodeId) {
        let config = &mut self.ctx.config;
        if config.author_key.is_some() || node == config.author_node {
            return;
        }
        self.following = Following::default();
        config.author_node = node;
        if self.ctx.author_was_here() {
            self.ctx.author_absent_since = self.ctx.now;
            return;
        }
        self.ctx.learn(node);
        self.outbox.resend_all(self.ctx.now);
        self.chunks.forgive_failures();
        self.gossip.hello(&mut self.ctx, &self.chunks);
    }

    fn set_threads(&mut self, threads: u16, helpers: u16) {
        if threads == 0 && self.own_threads() > 0 {
            // Nobody can check these results now, and other members could not take the chunks.
            let stop = self.chunks.recall_withheld();
            self.ctx.stop(stop);
        }
        self.helpers = helpers.min(u16::MAX - threads);
        self.chunks.set_threads(threads + self.helpers);
        if let Some(author) = &mut self.author {
            author.verification.set_threads(&mut self.ctx, threads);
            self.follow_votes();
        }
    }

    /// Awaits a silent or paused member for at most `time`, because a chunk that runs again loses little of its work.
    pub fn limit_patience(&mut self, time: Duration) {
        self.detector.longest_wait = time;
    }

    /// Leaves the job, and hands back all unstarted chunks. The author stays, and only lends no
    /// more threads.
    fn leave(&mut self) {
        if self.ctx.is_author() {
            self.set_threads(0, 0);
            self.chunks.spare_threads = 0;
        } else {
            self.chunks.leave();
            self.hand_back();
        }
        self.gossip.lease_moved();
        if self.ctx.is_following() {
            self.report();
        }
    }

    /// Hands back all unstarted chunks, because this member is leaving.
    fn hand_back(&mut self) {
        let stop = self.chunks.hand_back();
        self.ctx.stop(stop);
    }

    fn end(&mut self, reason: Reason, word: Option<Signed<Close>>) {
        let all: ChunkSet = (0..self.ctx.config.chunks).into();
        self.drop_chunks(&all);
        self.ctx.emit(Output::Ended { reason, word });
        self.ended = true;
    }

    /// Drops chunks whose outputs are final, together with the results stored for them.
    fn drop_sealed(&mut self, chunks: &ChunkSet) {
        self.drop_chunks(chunks);
        self.gossip.load_changed();
    }

    fn drop_chunks(&mut self, chunks: &ChunkSet) {
        let stop = self.chunks.drop_sealed(chunks);
        self.ctx.stop(stop);
        let released = self.outbox.drop_sealed(chunks);
        if !released.is_empty() {
            self.ctx.emit(Output::Release(released));
        }
    }
}
