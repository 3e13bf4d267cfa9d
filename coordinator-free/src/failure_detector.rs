//! Failure detector that finds dead and stalled members and recognizes network partitions.
//!
//! A member that sends nothing for its limit of 2 to 3 seconds is dead; so is a member whose last
//! connection has closed and that is not heard of by other ways. A stalled member is heard, but
//! makes no progress with the chunks that it holds. The detector may be wrong: a later sign of life
//! makes a member alive again.
//!
//! A member whose chunks nobody copies is *awaited* before it is dead, in proportion to the work that would be lost.
//!
//! While the author's node hands out all work, it watches all members, and they watch only that node.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use essaim_jobs::NodeId;

use crate::chunks::Chunks;
use crate::context::Context;
use crate::load::UNKNOWN_MICROS;
use crate::message::Record;
use crate::peer::Peer;

/// Interval between searches for chunks that no member holds.
pub(crate) const SEARCH_GAP: Duration = Duration::from_secs(1);
/// Period within which several deaths of members count as simultaneous.
const TOGETHER: Duration = Duration::from_secs(3);
/// Minimum number of simultaneous deaths that count as a network partition. With lifetimes of
/// minutes, two deaths within seconds are chance.
const TOGETHER_LEAST: usize = 3;
/// Minimum group size for recognizing a network partition.
const GROUP: usize = 4;
/// Time after which a silent member of another group is forgotten.
const STRANGER: Duration = Duration::from_secs(30);
/// Minimum timer delay that indicates a suspension of this node.
const SLEPT: Duration = Duration::from_millis(250);
/// Further time for which a member that talks to the author alone may be silent. Its heartbeat then
/// comes before a request for a sign of life would.
const MEMBER_GRACE: Duration = Duration::from_secs(1);
/// Further time for which the author's node may be silent while it hands out all work. Its absence
/// makes all members connect to one another, which a busy machine must not cause.
const AUTHOR_GRACE: Duration = Duration::from_secs(5);

/// Age of a chunk from which on its member is awaited. One that is in two of its heartbeats is older.
const WORTH_WAITING: Duration = Duration::from_millis(1_500);
/// Longest silence for which a member is awaited. It outlasts the restart of a router.
const LONGEST_WAIT: Duration = Duration::from_secs(600);

/// Way in which a peer is watched.
#[derive(Clone, Copy)]
struct Watch {
    /// Time for which the peer may be silent beyond its limit.
    more: Duration,
    /// True if the silent peer is asked for a sign of life.
    is_probed: bool,
}

impl Watch {
    /// Returns the way in which this member watches `node`, or `None` if it does not.
    fn of(ctx: &Context, node: &NodeId) -> Option<Watch> {
        if ctx.is_following() {
            let is_author = *node == ctx.config.author_node;
            return is_author.then_some(Watch { more: AUTHOR_GRACE, is_probed: false });
        }
        Some(if ctx.is_dispatched() {
            Watch { more: MEMBER_GRACE, is_probed: true }
        } else if ctx.is_fellow(node) {
            Watch { more: Duration::ZERO, is_probed: true }
        } else {
            // A member of another group is heard of less often.
            Watch { more: 2 * ctx.config.tuning.tell_gap, is_probed: false }
        })
    }
}

/// Failure detector used by one member to watch the others.
#[derive(Clone, Debug)]
pub(crate) struct FailureDetector {
    born: Duration,
    pulse_at: Duration,
    search_at: Duration,
    /// Times at which members of the group recently died.
    deaths: VecDeque<Duration>,
    /// Latest time at which nobody could have run the chunks of a silent member. This node's own line may have failed.
    helpless_at: Duration,
    /// Longest time for which a member is awaited.
    pub(crate) longest_wait: Duration,
}

impl FailureDetector {
    pub(crate) fn new(now: Duration) -> FailureDetector {
        FailureDetector {
            born: now,
            pulse_at: now,
            search_at: now,
            deaths: VecDeque::new(),
            helpless_at: Duration::ZERO,
            longest_wait: LONGEST_WAIT,
        }
    }

    /// Returns the time of the failure detector's next check.
    pub(crate) fn pulse_at(&self) -> Duration {
        self.pulse_at
    }

    /// Begins a periodic check by the failure detector. Returns for how long this node was asleep
    /// (stopped, suspended, or its clock has jumped), if it was.
    pub(crate) fn begin_pulse(&mut self, ctx: &Context) -> Option<Duration> {
        let slept = ctx.now.saturating_sub(self.pulse_at);
        // A member that watches only the author has nothing to do in between.
        let author = ctx.peers.get(&ctx.config.author_node);
        let is_calm = ctx.is_following() && author.is_some_and(|peer| !peer.liveness.is_down());
        self.pulse_at = ctx.now + if is_calm { SEARCH_GAP } else { ctx.config.tuning.pulse };
        Some(slept).filter(|slept| *slept >= SLEPT)
    }

    /// Lets the next check come within the usual interval.
    pub(crate) fn check_soon(&mut self, ctx: &Context) {
        self.pulse_at = self.pulse_at.min(ctx.now + ctx.config.tuning.pulse);
    }

    /// Forgets the silence of all members except the author, because this member begins or ends to
    /// watch them.
    pub(crate) fn begin_anew(&mut self, ctx: &mut Context) {
        self.deaths.clear();
        self.check_soon(ctx);
        let Context { peers, config, now, .. } = ctx;
        for (_, peer) in peers.iter_mut().filter(|(node, _)| **node != config.author_node) {
            peer.liveness.set_stalled(false);
            peer.liveness.expect_progress(*now);
            peer.heard(*now);
        }
    }

    /// True if the next search for chunks that no member holds is due.
    pub(crate) fn begin_search(&mut self, now: Duration) -> bool {
        let due = now >= self.search_at;
        if due {
            self.search_at = now + SEARCH_GAP;
        }
        due
    }

    /// Extends the timeouts of all peers by the duration of this node's suspension. Their silence
    /// was not their fault.
    pub(crate) fn excuse(&self, ctx: &mut Context, slept: Duration) {
        let now = ctx.now;
        ctx.peers.values_mut().for_each(|peer| peer.liveness.excuse(now, slept));
    }

    /// True if the author has been silent too long for this member to stay in the job.
    pub(crate) fn author_is_gone(&self, ctx: &Context) -> bool {
        let silence = ctx.config.tuning.author_silence;
        if ctx.author_was_here() {
            return ctx.now >= ctx.author_absent_since + silence;
        }
        let author = ctx.peers.get(&ctx.config.author_node);
        author.is_some_and(|Peer { liveness, .. }| {
            ctx.now >= liveness.heard_at().max(self.born) + silence
        })
    }

    /// Returns the peers that have died since the previous call. A closed connection counts after
    /// `patience`.
    pub(crate) fn find_dead(&self, ctx: &Context, patience: Duration) -> Vec<NodeId> {
        let now = ctx.now;
        let dead = |(node, Peer { liveness: peer, .. }): &(&NodeId, &Peer)| {
            Watch::of(ctx, node)
                .is_some_and(|watch| peer.is_overdue(now, patience, watch.more, watch.is_probed))
        };
        ctx.peers.iter().filter(dead).map(|(node, _)| *node).collect()
    }

    /// Returns those of the `overdue` peers that are not worth waiting for. This node has `threads` for their chunks.
    ///
    /// A peer is awaited for half as long as its oldest chunk has run, so a wrong guess never costs much more than the
    /// right one (ski rental). The wait begins once somebody else could run the chunk: until then, it costs nothing.
    pub(crate) fn give_up(
        &mut self,
        ctx: &mut Context,
        mut overdue: Vec<NodeId>,
        threads: u16,
    ) -> Vec<NodeId> {
        // Late chunks of other jobs are copied, and the first result counts.
        if ctx.config.tuning.has_copies() || overdue.is_empty() {
            return overdue;
        }
        let Context { peers, decisions, now, .. } = ctx;
        let silence = ctx.config.tuning.silence.end;
        let runners = peers.values().filter(|peer| peer.runs_chunks());
        let latest = runners.map(|peer| peer.liveness.heard_at()).max();
        overdue.retain(|node| {
            let Some(peer) = peers.get_mut(node) else { return true };
            let heard = peer.liveness.heard_at();
            // Only a sign of life from well after the peer's last one shows that the fault is not at this end.
            if threads == 0
                && !latest.is_some_and(|at| at >= heard + silence && *now < at + silence)
            {
                self.helpless_at = *now;
            }
            let began = heard.max(self.helpless_at);
            let end = (began + peer.stake.at(began) / 2).min(heard + self.longest_wait);
            let is_awaited =
                peer.load.running > 0 && peer.stake.at(heard) >= WORTH_WAITING && *now < end;
            if is_awaited && peer.liveness.wait() {
                decisions.of_peer(
                    *node,
                    "a member is awaited: it is silent, but its chunks have run for long",
                );
            }
            !is_awaited
        });
        overdue
    }

    /// Records that `node` is dead.
    pub(crate) fn dies(&mut self, ctx: &mut Context, node: NodeId) {
        let now = ctx.now;
        let mut met = false;
        if let Some(Peer { liveness, .. }) = ctx.peers.get_mut(&node) {
            liveness.die(now);
            met = liveness.is_met();
            let text = match liveness.is_down() {
                true => "a member is given up: there is no connection to it",
                false => "a member is given up: it has been silent for too long",
            };
            ctx.decisions.of_peer(node, text);
        }
        // A fellow known by hearsay only may have been dead for any time.
        if met && ctx.is_fellow(&node) {
            self.deaths.push_back(now);
        }
        while self.deaths.front().is_some_and(|at| *at + TOGETHER < now) {
            self.deaths.pop_front();
        }
    }

    /// Forgets recent deaths after this member has moved to another group.
    pub(crate) fn moved(&mut self) {
        self.deaths.clear();
    }

    /// Removes the records of members that have been dead for long, at an author that hands out the
    /// chunks. No heir does that there.
    pub(crate) fn bury_dead(&self, ctx: &mut Context) {
        let Context { peers, ledger, now, .. } = ctx;
        for (node, peer) in peers {
            if peer.liveness.dead_since().is_some_and(|since| *now >= since + STRANGER) {
                ledger.bury(node, *now);
            }
        }
    }

    /// Returns the peers that have no published state and have been silent for too long.
    pub(crate) fn find_forgotten(&self, ctx: &Context) -> Vec<NodeId> {
        let author = ctx.config.author_node;
        let forgotten = |(node, peer): &(&NodeId, &Peer)| {
            ctx.now >= peer.liveness.heard_at() + STRANGER
                && **node != author
                && ctx.record_of(node).is_none()
        };
        ctx.peers.iter().filter(forgotten).map(|(node, _)| *node).collect()
    }

    /// Returns the silent members to ask for a sign of life.
    pub(crate) fn find_silent(&self, ctx: &mut Context) -> Vec<NodeId> {
        let silent = |(node, peer): &(&NodeId, &Peer)| {
            Watch::of(ctx, node).is_some_and(|watch| {
                watch.is_probed && peer.liveness.needs_probe(ctx.now, watch.more)
            })
        };
        let silent: Vec<NodeId> = ctx.peers.iter().filter(silent).map(|(node, _)| *node).collect();
        for node in &silent {
            if let Some(peer) = ctx.peers.get_mut(node) {
                peer.liveness.probe(ctx.now);
            }
        }
        silent
    }

    /// Records a member's progress if its new report shows finished chunks, or no chunks to run.
    pub(crate) fn note_progress(&self, ctx: &mut Context, owner: NodeId, old: &Record) {
        let Some(new) = ctx.record_of(&owner) else { return };
        let ran = !new.done.difference(&old.done).is_empty();
        let open = old.held.difference(&old.done);
        let idle = open.difference(ctx.ledger.sealed()).is_empty();
        let now = ctx.now;
        let new = (!ctx.config.tuning.has_copies()).then(|| new.clone());
        let runs = new.as_ref().is_some_and(|new| new.load.is_running());
        let Some(peer) = ctx.peers.get_mut(&owner) else { return };
        if runs {
            // Whoever has taken its chunks over must yield them.
            peer.liveness.set_stalled(false);
        }
        new.inspect(|new| peer.stake.follow(now, old, new));
        if ran || idle {
            peer.liveness.expect_progress(now);
            peer.liveness.set_stalled(false);
            peer.inherited.clear();
        }
    }

    /// Marks members as stalled if they are alive and hold chunks but finish none. Returns true if
    /// any of them was not stalled before. The author is exempt: if it has no threads it lets
    /// others have its chunks. `elsewhere` is the usual time of a chunk at other members, if known.
    pub(crate) fn find_stalled(
        &self,
        ctx: &mut Context,
        chunks: &Chunks,
        elsewhere: Duration,
    ) -> bool {
        // A step may wait for its inputs, or behind one of another job, for any time.
        if ctx.is_following() || ctx.config.is_open() {
            return false;
        }
        let now = ctx.now;
        let own = chunks.longest_flight(ctx.now);
        let known = |micros: u64| if micros == 0 { u64::from(UNKNOWN_MICROS) } else { micros };
        let mine = u64::from(chunks.chunk_micros());
        let stall = ctx.stall();
        let Context { peers, ledger, directory, config, decisions, .. } = ctx;
        if own >= stall + 2 * Duration::from_micros(known(mine)) {
            // This member makes no progress itself, so it judges nobody: all workers may rest.
            peers.values_mut().for_each(|peer| peer.liveness.expect_progress(now));
            return false;
        }
        let typical = known(mine.max(own.max(elsewhere).as_micros() as u64));
        let Range { start: least, end: most } = config.tuning.stall_chunks;
        let least = typical * u64::from(least);
        let most = typical * u64::from(most);
        let sealed = ledger.sealed();
        let open = |record: &Record| {
            let open = record.held.difference(&record.done);
            !open.difference(sealed).is_empty()
        };
        let mut found = false;
        for (node, peer) in peers.iter_mut().filter(|(node, _)| **node != config.author_node) {
            let chunk = u64::from(peer.load.chunk_micros).clamp(least, most);
            let limit = stall + 2 * Duration::from_micros(chunk);
            let liveness = &mut peer.liveness;
            if liveness.is_stalled() || !liveness.is_alive() || now < liveness.progress_at() + limit
            {
                continue;
            }
            let record = ledger.record(node).or_else(|| Some(&directory.records().get(node)?.body));
            // The time limit of a chunk ends its run in any case.
            let is_running = peer.load.is_running();
            // The chunks of a paused member are awaited as those of a silent one are.
            let paused_at = liveness.progress_at();
            let is_awaited = peer.load.threads == 0
                && peer.load.running > 0
                && now < paused_at + (peer.stake.at(paused_at) / 2).min(self.longest_wait);
            // A member that waits for a core gives its chunks to whoever asks. After a takeover, two would hold them.
            let is_queuing = peer.load.threads == 0 && peer.load.running == 0;
            let is_excused = (is_running || is_queuing) && !config.tuning.has_copies();
            if is_awaited && !config.tuning.has_copies() {
                continue;
            } else if record.is_some_and(open) && !is_excused {
                liveness.set_stalled(true);
                found = true;
                decisions.of_peer(
                    *node,
                    "a member counts as stalled: it answers, but finishes no chunk",
                );
            } else {
                liveness.expect_progress(now);
            }
        }
        found
    }

    /// True if enough members have died at the same time to suspect a network partition.
    pub(crate) fn is_partitioned(&self, ctx: &Context) -> bool {
        let deaths = self.deaths.iter().filter(|at| **at + TOGETHER >= ctx.now).count();
        let alive = ctx.peers.iter().filter(|(node, peer)| peer.alive() && ctx.is_fellow(node));
        let group = alive.count() + 1 + deaths;
        let many = deaths * 100 > group * ctx.config.tuning.partition_percent as usize;
        group >= GROUP && deaths >= TOGETHER_LEAST && many
    }
}
