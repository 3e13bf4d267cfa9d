//! Work stealing at the victim, the member that gives chunks to another one (the thief).

use std::time::Duration;

use essaim_jobs::{ChunkSet, NodeId};

use super::{FASTER, WorkStealing};
use crate::chunks::{Chunks, Stragglers};
use crate::context::Context;
use crate::intervals;
use crate::load::{UNKNOWN_MICROS, rate};
use crate::message::{Load, MEMBERS};
use crate::peer::Peer;

/// Multiple of the mean running time after which a running chunk counts as a straggler. Any idle
/// member may then run a copy of it.
const OVERDUE: u32 = 3;

/// Time by which the author's node may hear of a result after its chunk has ended.
const REPORTING: Duration = Duration::from_millis(300);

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
        let free = (mine.queued - mine.blocked).saturating_sub(kept);
        if mine.threads == 0 {
            return share_among_idle(ctx, chunks, thief, load, mine.queued);
        }
        let mut give = (f64::from(free) * there - f64::from(load.queued) * here) / (here + there);
        // If every thread here is busy for longer than a round trip, an idle thread there begins
        // sooner.
        let idle = u32::from(load.threads).saturating_sub(load.queued + load.running);
        let wait = f64::from(free) / here;
        let busy = mine.running >= u32::from(mine.threads) && wait > self.round_trip.as_secs_f64();
        if busy && there * f64::from(mine.threads) * FASTER >= here * f64::from(load.threads) {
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
    let here = chunks.chunk_micros();
    let there = load.chunk_micros;
    let any = here > 0 && there > 0 && f64::from(here) >= FASTER * f64::from(there);
    let overdue = Duration::from_micros(u64::from(here)) * OVERDUE;
    if here == 0 {
        return ChunkSet::new();
    }
    let Some(since) = ctx.now.checked_sub(overdue) else { return ChunkSet::new() };
    let stragglers = Stragglers { any, since, duplicators: ctx.config.tuning.duplicators };
    chunks.duplicate(ctx.now, u64::from(idle), barred, &stragglers)
}

/// True if an idle member should copy the chunks of a member with the given `load`, which has
/// returned no result for the time `waited`. A chunk takes `thief_micros` at the idle member, or 0 if
/// that is unknown. `runs_all` is true if none of the chunks is waiting.
pub(crate) fn is_late(
    ctx: &Context,
    load: &Load,
    waited: Duration,
    runs_all: bool,
    thief_micros: u32,
) -> bool {
    let is_slower =
        thief_micros > 0 && f64::from(load.chunk_micros) >= FASTER * f64::from(thief_micros);
    let patience = match [load.chunk_micros, thief_micros].into_iter().find(|micros| *micros > 0) {
        Some(micros) => Duration::from_micros(micros.into()) * OVERDUE + REPORTING,
        None => 2 * ctx.stall(),
    };
    (runs_all && is_slower) || waited > patience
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
