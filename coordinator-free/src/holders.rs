//! Placement of chunks with heavy inputs at the members that hold these already.
//!
//! A chunk is kept for its holder while waiting for that one costs less than sending the input
//! (delay scheduling: Zaharia et al., 2010). What is known about holders is a hint. If it is wrong,
//! the member fetches the input as any other would.

use std::collections::BTreeMap;
use std::time::Duration;

use essaim_jobs::{ChunkIndex, ChunkSet, NodeId};

use crate::chunks::Chunks;
use crate::context::Context;
use crate::intervals;
use crate::io::Whereabouts;
use crate::message::Load;

/// Number of bytes that a line is assumed to carry per second, until that was measured.
const LINE: f64 = 100e6;
/// Time from the start of the job in which a holder may still join it.
const ARRIVAL: Duration = Duration::from_secs(2);
/// Least time for sending an input at which its chunk is kept, in seconds. The author's member looks at a kept chunk only so often.
const LEAST: f64 = 0.1;
/// Number of a holder's oldest waiting chunks that may be kept for it.
const LOOKAHEAD: usize = 1_024;

/// Members that hold most bytes of some chunks.
#[derive(Debug, Default)]
pub(crate) struct Holders {
    all: BTreeMap<NodeId, Holder>,
    /// Chunks that were given to their holders.
    given: ChunkSet,
    /// Chunks that only their holders can run.
    confined: ChunkSet,
    /// Size of the latest transfers.
    line_bytes: f64,
    /// Duration of the latest transfers.
    line_seconds: f64,
}

#[derive(Debug, Default)]
struct Holder {
    chunks: ChunkSet,
    /// Bytes that the member holds of a chunk's inputs. Without an entry, that is the job's mean size.
    bytes: BTreeMap<ChunkIndex, u64>,
    /// Time at which the member last got chunks, or became known as a holder.
    served: Duration,
}

impl Holders {
    /// Records that `node` holds most bytes of `chunks`.
    pub(crate) fn add(&mut self, now: Duration, node: NodeId, chunks: ChunkSet) {
        self.all.insert(node, Holder { chunks, served: now, ..Holder::default() });
    }

    /// Replaces what is known about the inputs of one chunk.
    pub(crate) fn locate(&mut self, now: Duration, chunk: ChunkIndex, inputs: Whereabouts) {
        self.forget(chunk);
        if inputs.is_confined {
            self.confined.add(chunk);
        }
        for (node, bytes) in inputs.held {
            let holder =
                self.all.entry(node).or_insert(Holder { served: now, ..Holder::default() });
            holder.chunks.add(chunk);
            holder.bytes.insert(chunk, bytes);
        }
    }

    /// Forgets a chunk of an open job that has ended.
    pub(crate) fn forget(&mut self, chunk: ChunkIndex) {
        self.given.discard(chunk);
        self.confined.discard(chunk);
        self.all.retain(|_, holder| {
            holder.chunks.discard(chunk);
            holder.bytes.remove(&chunk);
            !holder.chunks.is_empty()
        });
    }

    /// Notes the time that some bytes have taken from one machine to another.
    pub(crate) fn measure(&mut self, bytes: u64, time: Duration) {
        self.line_bytes = self.line_bytes / 2.0 + bytes as f64;
        self.line_seconds = self.line_seconds / 2.0 + time.as_secs_f64();
    }

    /// Takes up to `wanted` chunks that `node` holds from the queue, except the `barred` ones.
    pub(crate) fn take(
        &mut self,
        ctx: &Context,
        own: &mut Chunks,
        node: NodeId,
        wanted: u64,
        barred: &ChunkSet,
    ) -> ChunkSet {
        let Some(holder) = self.all.get_mut(&node) else { return ChunkSet::new() };
        let others =
            ChunkSet::from(0..ctx.config.chunks).difference(&holder.chunks.difference(barred));
        let chunks = own.take_next(wanted, &others);
        if !chunks.is_empty() {
            holder.served = ctx.now;
            self.given.union(&chunks);
        }
        chunks
    }

    /// Returns the waiting chunks that are kept for other holders than `thief`, because these begin them sooner.
    pub(crate) fn kept(&self, ctx: &Context, own: &Chunks, thief: Option<NodeId>) -> ChunkSet {
        if self.all.is_empty() && self.confined.is_empty() {
            return ChunkSet::new();
        }
        let line = if self.line_seconds > 0.0 { self.line_bytes / self.line_seconds } else { LINE };
        let unassigned = own.unassigned();
        let mut kept = self.confined.intersection(&unassigned);
        for (node, holder) in self.all.iter().filter(|(node, _)| Some(**node) != thief) {
            let mut waiting = holder.chunks.intersection(&unassigned);
            if let Some(failed) = ctx.exclusions.of(node) {
                waiting = waiting.difference(failed);
            }
            let mut ahead = 0;
            for chunk in waiting.iter().take(LOOKAHEAD) {
                let sending = *holder.bytes.get(&chunk).unwrap_or(&ctx.input_bytes) as f64 / line;
                if sending >= holder.wait(ctx, own, node, ahead).max(LEAST) {
                    kept.add(chunk);
                    ahead += 1;
                } else if holder.bytes.is_empty() {
                    // All further chunks have the same size.
                    break;
                }
            }
        }
        kept
    }

    /// Returns the number of those of `chunks` that `node` holds.
    pub(crate) fn count_at(&self, node: &NodeId, chunks: &ChunkSet) -> u64 {
        self.all.get(node).map_or(0, |holder| holder.chunks.intersection(chunks).len())
    }

    /// True if a member holds the input of a chunk that this member has.
    pub(crate) fn has_work(&self, own: &Chunks) -> bool {
        self.all.values().any(|holder| intervals::meet(&holder.chunks, own.held()))
    }

    /// Returns the number of the chunks at their holders that are not sealed.
    pub(crate) fn open(&self, ctx: &Context) -> u64 {
        self.given.difference(ctx.ledger.sealed()).len()
    }

    /// Returns the number of those of `chunks` whose inputs were sent.
    pub(crate) fn sent(&self, chunks: &ChunkSet) -> u64 {
        chunks.difference(&self.given).len()
    }
}

impl Holder {
    /// Returns the expected time until the holder `node` begins a chunk behind `ahead` other kept ones, in seconds.
    fn wait(&self, ctx: &Context, own: &Chunks, node: &NodeId, ahead: u32) -> f64 {
        let waited = ctx.now - self.served;
        let is_own = *node == ctx.config.me;
        let load = match ctx.peers.get(node) {
            _ if is_own => Load { queued: 0, ..own.load() },
            Some(peer) if peer.holds() => peer.load,
            _ => Load::default(),
        };
        if load.threads > 0 {
            // A holder that asks for nothing is taken to be busy for as long again.
            let chunk = Duration::from_micros(load.chunk_micros.into()).max(waited);
            chunk.as_secs_f64() * f64::from(load.queued + ahead + 1) / f64::from(load.threads)
        } else if waited < ARRIVAL && !is_own {
            waited.as_secs_f64()
        } else {
            f64::INFINITY
        }
    }
}
