//! Work stealing at the victim, the member that gives chunks to another one (the thief).

use std::time::Duration;

use essaim_jobs::{ChunkSet, NodeId};

use super::WorkStealing;
use crate::chunks::Chunks;
use crate::context::Context;
use crate::intervals;
use crate::load::{UNKNOWN_MICROS, rate};
use crate::message::{Load, MEMBERS};
use crate::peer::Peer;
use crate::stragglers::{FASTER, Run};

impl WorkStealing {
    /// Returns the number of chunks to give to a thief, so that both finish at the same time.
    pub(crate) fn share(&self, ctx: &Context, chunks: &Chunks, thief: NodeId, load: &Load) -> u64 {
        let mine = chunks.load();
        let known =
            [mine.chunk_micros, load.chunk_micros, UNKNOWN_MICROS].into_iter().find(|m| *m > 0);
        let assumed = known.unwrap_or(UNKNOWN_MICROS);
        let here = rate(&mine, assumed);
        let there = rate(load, assumed);
        // A thief would have to fetch an arriving input anew, and so would the next one.
        let is_remote = !ctx.is_author() && thief != ctx.config.author_node;
        // A chunk that is about to start here would only wait at a thief whose threads are busy.
        let is_kept = is_remote || load.running >= u32::from(load.threads);
        let kept = if is_kept { chunks.arriving() } else { 0 };
        // A chunk that goes back to the author's node needs a round trip to reach its next holder.
        let next = if ctx.is_following() { chunks.ending(ctx.now, self.round_trip) } else { 0 };
        let free = (mine.queued - mine.blocked).saturating_sub(kept + next);
        if mine.threads == 0 {
            return share_among_idle(ctx, chunks, thief, load, mine.queued);
        }
        let mut give = (f64::from(free) * there - f64::from(load.queued) * here) / (here + there);
        // If every thread here is busy for longer than a round trip, an idle thread there begins
        // sooner.
        let idle = u32::from(load.threads).saturating_sub(load.queued + load.running);
        let wait = f64::from(free) / here;
        let busy = mine.running >= u32::from(mine.threads) && wait > self.round_trip.as_secs_f64();
        let keeps_up = there * f64::from(mine.threads) * FASTER >= here * f64::from(load.threads);
        // The times of past steps do not tell when the running ones end.
        if busy && keeps_up || ctx.config.is_open() {
            give = give.max(f64::from(idle.min(free)));
        }
        // At a tie, two busy members would pass a chunk to and fro.
        let free = if give < 0.5 || give == 0.5 && idle == 0 { 0 } else { give.round() as u64 };
        free + share_among_idle(ctx, chunks, thief, load, mine.blocked)
    }
}

/// Returns the thief's share of chunks that this member will not run itself. All idle members share
/// them in proportion to their threads.
fn share_among_idle(ctx: &Context, own: &Chunks, thief: NodeId, load: &Load, chunks: u32) -> u64 {
    if chunks == 0 || ctx.is_following() {
        // The author shares them out.
        return chunks.into();
    }
    let idle = |(node, peer): (&NodeId, &Peer)| {
        let record = ctx.record_of(node).filter(|record| record.leaving.is_none())?;
        let empty =
            record.held.is_empty() && record.done.is_empty() && own.grants().get(node).is_none();
        (*node != thief && peer.alive() && empty).then_some(u64::from(peer.load.threads))
    };
    // Keys are random, so the first peers are a sample of all. Only the author knows more of them.
    let sampled: u64 = ctx.peers.iter().take(MEMBERS).filter_map(idle).sum();
    let known = sampled * ctx.peers.len().max(MEMBERS) as u64 / MEMBERS as u64;
    let threads = u64::from(load.threads).max(1);
    // Members that are on their way to a group will ask soon. Otherwise, whole groups get nothing.
    let others = known + threads * ctx.directory.on_their_way() as u64;
    (u64::from(chunks) * threads).div_ceil(threads + others)
}

/// Chooses running chunks for a thief's idle threads to run as well.
pub(crate) fn duplicates(
    ctx: &Context,
    chunks: &mut Chunks,
    load: &Load,
    barred: &ChunkSet,
) -> ChunkSet {
    let idle = u32::from(load.threads).saturating_sub(load.queued + load.running);
    let usual = Duration::from_micros(chunks.chunk_micros().into());
    let at_thief = Duration::from_micros(load.chunk_micros.into());
    if usual.is_zero() {
        return ChunkSet::new();
    }
    let is_late = |started: Duration| {
        let waited = ctx.now - started;
        Run { waited, usual, reporting: Duration::ZERO, may_wait: false }.is_late(ctx, at_thief)
    };
    chunks.duplicate(ctx.now, u64::from(idle), barred, ctx.config.tuning.duplicators, is_late)
}

/// Returns the chunks that `node` must not receive: those that it holds, has run or has failed at.
/// Its record may still show `fresh` chunks that it has just given to this member.
pub(crate) fn barred(ctx: &Context, node: NodeId, fresh: &ChunkSet) -> ChunkSet {
    let none = ChunkSet::new();
    let excluded = ctx.exclusions.of(&node).unwrap_or(&none);
    // The record of an author that hands out all work shows the chunks of its members, too.
    match ctx.record_of(&node) {
        Some(record) if !ctx.is_following() => {
            intervals::union([&record.held.difference(fresh), &record.done, excluded])
        }
        _ => excluded.clone(),
    }
}
