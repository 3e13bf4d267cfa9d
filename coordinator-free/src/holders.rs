//! Placement of chunks with heavy inputs at the members that hold these already.
//!
//! A chunk is kept for its holder while waiting for that one costs less than sending the input
//! (delay scheduling: Zaharia et al., 2010). What is known about holders is a hint. If it is wrong,
//! the member fetches the input as any other would.

use std::collections::BTreeMap;
use std::time::Duration;

use essaim_jobs::{ChunkSet, NodeId};

use crate::chunks::Chunks;
use crate::context::Context;
use crate::intervals;

/// Number of bytes that a line is assumed to carry per second.
const LINE: f64 = 100e6;
/// Time from the start of the job in which a holder may still join it.
const ARRIVAL: Duration = Duration::from_secs(2);

/// Members that hold most bytes of some chunks.
#[derive(Debug, Default)]
pub(crate) struct Holders {
    all: BTreeMap<NodeId, Holder>,
    /// Chunks that were given to their holders.
    given: ChunkSet,
}

#[derive(Debug)]
struct Holder {
    chunks: ChunkSet,
    /// Time at which the member last got chunks, or became known as a holder.
    served: Duration,
}

impl Holders {
    /// Records that `node` holds most bytes of `chunks`.
    pub(crate) fn add(&mut self, now: Duration, node: NodeId, chunks: ChunkSet) {
        self.all.insert(node, Holder { chunks, served: now });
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

    /// Returns the chunks that `thief` must not get, because their holders begin them sooner.
    pub(crate) fn kept(&self, ctx: &Context, own: &Chunks, thief: NodeId) -> ChunkSet {
        let sending = ctx.input_bytes as f64 / LINE;
        let mut kept = ChunkSet::new();
        for (node, Holder { chunks, served }) in self.all.iter().filter(|(node, _)| **node != thief)
        {
            let waited = ctx.now - *served;
            let mut waiting = chunks.intersection(own.held());
            let count = match ctx.peers.get(node) {
                Some(peer) if peer.holds() && peer.load.threads > 0 => {
                    // A holder that asks for nothing is taken to be busy for as long again.
                    let chunk = Duration::from_micros(peer.load.chunk_micros.into()).max(waited);
                    let begun = sending / chunk.as_secs_f64() * f64::from(peer.load.threads);
                    (begun as u64).saturating_sub(peer.load.queued.into())
                }
                _ if waited < ARRIVAL && waited.as_secs_f64() < sending => waiting.len(),
                _ => 0,
            };
            kept.union(&waiting.take_front(count));
        }
        kept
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
