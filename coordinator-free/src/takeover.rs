//! Takeover of a dead member's chunks by another member, the heir. If two members hold the same
//! chunk, one of them is chosen here to yield.
//!
//! Chunks of a dead or stalled member go to an heir that all fellows agree on by rendezvous hashing
//! (highest random weight: Thaler & Ravishankar, "Using name-based mappings to increase hit rates",
//! 1998). Chunks that nobody has held for a while are *orphans*, which the author adopts.

use std::collections::VecDeque;
use std::time::Duration;

use essaim_jobs::{ChunkSet, NodeId};

use crate::chunks::Chunks;
use crate::config::Tuning;
use crate::context::Context;
use crate::failure_detector::SEARCH_GAP;
use crate::intervals;
use crate::message::Record;
use crate::peer::Peer;

/// Delay before a second member takes over a dead member's chunks if the first one has not.
const SECOND_HEIR: Duration = Duration::from_secs(1);
/// Number of chunks per block when chunks held by two members are divided between them.
const BLOCK: u32 = 64;

/// State for deciding which chunks of dead members to take over.
#[derive(Clone, Debug)]
pub(crate) struct Takeover {
    /// Recent searches for abandoned chunks, each with its time and the chunks found.
    orphans: VecDeque<(Duration, ChunkSet)>,
    /// Orphans of the latest adoption, unless their holder has been found since.
    adopted: ChunkSet,
    /// Time until which a dead member's chunks wait, in case the author reports them as finished.
    /// Some of the chunks may be sealed already.
    wait_until: Duration,
    /// True if the former holders of the chunks may still be alive behind a network partition.
    /// Their chunks are run last.
    suspect: bool,
}

impl Takeover {
    pub(crate) fn new(now: Duration) -> Takeover {
        Takeover {
            orphans: VecDeque::new(),
            adopted: ChunkSet::new(),
            wait_until: now,
            suspect: false,
        }
    }

    /// Returns the chunks for this member to take over from dead and stalled members. Fellows of
    /// which nothing is left are buried. `partitioned` marks the chunks as probably held elsewhere.
    pub(crate) fn inherit(
        &mut self,
        ctx: &mut Context,
        chunks: &Chunks,
        partitioned: bool,
    ) -> Vec<ChunkSet> {
        let gone = ctx.ledger.records().iter().filter(|(node, _)| !ctx.holds(node));
        let left: Vec<(NodeId, ChunkSet)> = gone
            .map(|(node, signed)| (*node, signed.body.held.difference(ctx.ledger.sealed())))
            .collect();
        let held = held_by_the_living(ctx, chunks);
        let now = ctx.now;
        let tuning = &ctx.config.tuning;
        let again = tuning.orphan_grace + 2 * tuning.tell_gap;
        let mut inherited = Vec::new();
        for (node, left) in left {
            let mut left = left.difference(&held);
            // Chunks that show up again are not taken over again, unless they do so for long.
            let known = ctx.peers.get(&node).and_then(|peer| peer.inherited.within(now, again));
            if let Some(known) = known {
                left = left.difference(known);
            }
            if left.is_empty() {
                let peer = ctx.peers.get(&node);
                if peer.is_some_and(|peer| peer.liveness.dead_since().is_some()) {
                    ctx.ledger.bury(&node, now);
                }
            } else if is_heir(ctx, chunks, &node) {
                if let Some(peer) = ctx.peers.get_mut(&node) {
                    peer.inherited.add(now, &left);
                }
                inherited.push(left);
            }
        }
        self.suspect |= !inherited.is_empty() && partitioned;
        inherited
    }

    /// Postpones chunks taken over from dead members, in case the author reports them as finished.
    /// Some of the chunks may be sealed already.
    pub(crate) fn wait_until(&mut self, until: Duration) {
        self.wait_until = until;
    }

    /// Allows chunks taken over from dead members to run, because the author has answered.
    pub(crate) fn answered(&mut self, now: Duration) {
        self.wait_until = now;
    }

    /// Moves chunks taken over from dead members into the queue once their wait is over. Returns
    /// true if any were moved. Chunks whose holders may live beyond a partition are run last; but
    /// running them twice is better than running nothing.
    pub(crate) fn queue_inherited(&mut self, ctx: &Context, chunks: &mut Chunks) -> bool {
        let last = self.suspect && chunks.startable() > 0;
        let ready = chunks.has_deferred() && ctx.now >= self.wait_until && !last;
        if ready {
            chunks.queue_deferred();
            self.suspect = false;
        }
        ready
    }

    /// Returns the chunks that no living member has held for a while. Only a member that knows what
    /// is held in all groups calls this: the author's, or the one at an absent author's node while
    /// there are no other groups. The chunks in `given` have holders, though no record may show it.
    pub(crate) fn find_orphans(
        &mut self,
        ctx: &Context,
        chunks: &Chunks,
        given: &ChunkSet,
    ) -> ChunkSet {
        let elsewhere = ctx.directory.records().iter();
        let elsewhere: Vec<ChunkSet> =
            elsewhere.map(|(node, signed)| valid_leases(ctx, node, &signed.body)).collect();
        let elsewhere = intervals::union(&elsewhere);
        let here = held_by_the_living(ctx, chunks);
        let held = intervals::union([ctx.ledger.sealed(), &here, &elsewhere, given]);
        let orphans = match is_report_missing(ctx) {
            true => ChunkSet::new(),
            false => ChunkSet::from(0..ctx.config.chunks).difference(&held),
        };
        let since = settled_since(ctx);
        // Only the last search before that time matters, and all later ones.
        while self.orphans.get(1).is_some_and(|(at, _)| *at <= since) {
            self.orphans.pop_front();
        }
        let enough = self.orphans.front().is_some_and(|(at, _)| *at <= since);
        let seen = self.orphans.iter();
        let ripe = seen.fold(orphans.clone(), |ripe, (_, seen)| ripe.intersection(seen));
        self.orphans.push_back((ctx.now, orphans));
        if !enough || ripe.is_empty() {
            return ChunkSet::new();
        }
        self.adopted = ripe.clone();
        ripe
    }

    /// Returns the adopted chunks that a member of another group turns out to hold. They were moving
    /// between groups while these reported.
    pub(crate) fn found_again(&mut self, ctx: &Context, node: NodeId) -> ChunkSet {
        if self.adopted.is_empty() {
            return ChunkSet::new();
        }
        let Some(record) = ctx.record_of(&node) else { return ChunkSet::new() };
        let found = self.adopted.intersection(&valid_leases(ctx, &node, record));
        self.adopted = self.adopted.difference(&found);
        found
    }
}

/// Counts the chunks of a dead author as taken over if a fellow has `held` them. They are many, and
/// spread to other groups before the second heir's turn. The same holds while the author's
/// heartbeat `is_late`, because the fellow may have noticed the death seconds earlier.
pub(crate) fn see_estate_held(ctx: &mut Context, held: &ChunkSet, is_late: bool) {
    let author = ctx.config.author_node;
    if let Some(peer) = ctx.peers.get_mut(&author)
        && (is_late || !peer.alive())
        && let Some(estate) = ctx.ledger.record(&author)
    {
        peer.inherited.add_new(ctx.now, &estate.held.intersection(held));
    }
}

/// Returns this member's share of the chunks newly handed back by a leaving member. All other
/// chunks that it no longer holds it has given to members that may be unknown here.
pub(crate) fn inherit_from_leaver(
    ctx: &Context,
    chunks: &Chunks,
    node: NodeId,
    old: &Record,
) -> ChunkSet {
    let handed_back = ctx.ledger.record(&node).and_then(|record| record.leaving.as_ref());
    // A member that has just joined does not know what others have taken over since.
    if old.seq == 0 {
        return ChunkSet::new();
    }
    let Some(handed_back) = handed_back else { return ChunkSet::new() };
    let held = held_by_the_living(ctx, chunks);
    let gone = intervals::union(old.leaving.iter().chain([ctx.ledger.sealed(), &held]));
    let freed = handed_back.difference(&gone);
    if is_heir(ctx, chunks, &node) { freed } else { ChunkSet::new() }
}

/// Returns the chunks that this member must give up to another member that also holds them. Of two
/// holders, one yields each block of chunks, if it has not started them.
pub(crate) fn conflicts_lost(ctx: &Context, chunks: &Chunks, other: NodeId) -> ChunkSet {
    let theirs = ctx.ledger.record(&other);
    let Some(theirs) = theirs.filter(|record| intervals::meet(&record.held, chunks.held())) else {
        return ChunkSet::new();
    };
    let mut ignored = chunks.fresh(ctx.now);
    if let Some(excluded) = ctx.exclusions.of(&other) {
        ignored.union(excluded);
    }
    let both = theirs.held.difference(&ignored).intersection(&chunks.unstarted());
    // A member without waiting chunks has begun all that it holds. A second run could not be ended.
    if !ctx.config.tuning.has_copies() && theirs.load.queued == 0 && theirs.load.running > 0 {
        return both;
    }
    let mut lost = both.intersection(&theirs.done);
    for span in both.difference(&theirs.done).spans() {
        let mut start = span.start;
        while start < span.end {
            let end = span.end.min((start / BLOCK + 1) * BLOCK);
            let place = place_of(start / BLOCK);
            if rendezvous(&place, &other) < rendezvous(&place, &ctx.config.me) {
                lost.insert(start..end);
            }
            start = end;
        }
    }
    lost
}

/// Returns the member that would inherit this member's chunks.
pub(crate) fn next_heir(ctx: &Context) -> Option<NodeId> {
    let me = ctx.config.me;
    heirs(ctx, &me).min_by_key(|node| rendezvous(&me.0, node)).copied()
}

/// Returns the chunks on which living members of this group have valid leases.
fn held_by_the_living(ctx: &Context, chunks: &Chunks) -> ChunkSet {
    let records = ctx.ledger.records().iter();
    let held: Vec<ChunkSet> =
        records.map(|(node, signed)| valid_leases(ctx, node, &signed.body)).collect();
    intervals::union(held.iter().chain([chunks.held()]))
}

/// Returns the chunks on which a member has valid leases. A stalled member keeps the chunks that it
/// has run, because it will send their results. Chunks that failed there do not count at the
/// author: the member cannot run them again.
pub(crate) fn valid_leases(ctx: &Context, node: &NodeId, record: &Record) -> ChunkSet {
    let held = match ctx.peers.get(node) {
        Some(peer) if peer.holds() => record.held.clone(),
        Some(peer) if peer.alive() => record.held.intersection(&record.done),
        _ => ChunkSet::new(),
    };
    match ctx.exclusions.of(node) {
        Some(excluded) => held.difference(excluded),
        None => held,
    }
}

/// True if this member should take over the chunks of the member `from`. The rendezvous hash of the
/// heir is the lowest of all members that can run chunks. The author is the heir if there is no
/// such member. After a while the second lowest takes over too, because the first may not know of
/// the chunks.
fn is_heir(ctx: &Context, chunks: &Chunks, from: &NodeId) -> bool {
    if chunks.is_leaving() {
        return false;
    }
    let dead = ctx.peers.get(from).and_then(|peer| peer.liveness.dead_since());
    let waited = dead.map_or(Duration::ZERO, |since| ctx.now.saturating_sub(since));
    let before = usize::from(waited >= SECOND_HEIR);
    let mut others = heirs(ctx, from).map(|node| rendezvous(&from.0, node)).peekable();
    if chunks.threads() == 0 {
        return ctx.is_author() && others.peek().is_none();
    }
    let mine = rendezvous(&from.0, &ctx.config.me);
    others.filter(|hash| *hash < mine).count() <= before
}

/// Returns the members of this group that may take over chunks from the member `from`.
fn heirs<'a>(ctx: &'a Context, from: &'a NodeId) -> impl Iterator<Item = &'a NodeId> {
    let may = move |node: &NodeId, peer: &Peer| {
        let stays = ctx.ledger.record(node).is_some_and(|record| record.leaving.is_none());
        let connected = !peer.liveness.is_down();
        peer.runs_chunks() && connected && stays && node != from
    };
    ctx.peers.iter().filter(move |(node, peer)| may(node, peer)).map(|(node, _)| node)
}

/// True if no chunk may run twice, and a living member has not reported yet. That member may hold any chunk.
fn is_report_missing(ctx: &Context) -> bool {
    let is_missing = |(node, peer): (&NodeId, &Peer)| peer.alive() && ctx.record_of(node).is_none();
    !ctx.config.tuning.has_copies() && ctx.peers.iter().any(is_missing)
}

/// Returns the cut-off time: a chunk without a holder since then counts as abandoned. Since then
/// all members must have reported twice, or have been silent for so long that their leases are not
/// valid. Otherwise the chunk may have just changed hands.
fn settled_since(ctx: &Context) -> Duration {
    let Tuning { orphan_grace: grace, tell_gap, .. } = ctx.config.tuning;
    let here = ctx.now.saturating_sub(grace);
    let longest = here.saturating_sub(2 * tell_gap);
    if all_but_done(ctx) {
        // Running chunks twice is better than running nothing; but a member that works may have
        // been given them.
        let counts =
            |node: &NodeId| ctx.peers.get(node).is_some_and(|peer| heard_lately(ctx, peer));
        let told = ctx.directory.told(1, counts);
        return told.fold(ctx.now.saturating_sub(SEARCH_GAP), Duration::min).max(longest);
    }
    let told = ctx.directory.told(0, |node| ctx.holds(node));
    told.fold(here, Duration::min).max(longest)
}

fn heard_lately(ctx: &Context, peer: &Peer) -> bool {
    peer.holds() && ctx.now < peer.liveness.heard_at() + ctx.config.tuning.silence.end
}

/// True if the members together have at most as many waiting chunks as threads.
fn all_but_done(ctx: &Context) -> bool {
    let peers = ctx.peers.values().filter(|peer| heard_lately(ctx, peer));
    let (queued, threads) = peers.fold((0, 0), |(queued, threads), peer| {
        (queued + u64::from(peer.load.queued), threads + u64::from(peer.load.threads))
    });
    queued <= threads
}

/// Returns the rendezvous hash of a member for the key `place`. All members that know the same
/// members agree on the lowest hash.
fn rendezvous(place: &[u8; 32], node: &NodeId) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new_derive_key("essaim 2026 rendezvous v1");
    hasher.update(place).update(&node.0);
    *hasher.finalize().as_bytes()
}

/// Returns the key of a block of chunks for rendezvous hashing.
fn place_of(block: u32) -> [u8; 32] {
    let mut place = [0; 32];
    place[..4].copy_from_slice(&block.to_le_bytes());
    place
}
