//! Replication of results: while the author is away, two members keep each result.
//!
//! A member that has a result which no other living fellow has sends it to the member that would
//! take over from it. The keeper sends the result to the author as a forwarded one, so nothing is
//! run again when the first member dies.

use std::time::Duration;

use essaim_jobs::{ChunkSet, Leaf, Results};

use crate::chunks::Chunks;
use crate::context::Context;
use crate::intervals;
use crate::io::Output;
use crate::message::Message;
use crate::outbox::Outbox;
use crate::takeover;

/// Delay before an unconfirmed copy of a result is sent again.
const AGAIN: Duration = Duration::from_secs(5);

/// Chunks whose results were recently copied to another member for safekeeping.
#[derive(Clone, Debug, Default)]
pub(crate) struct Replication {
    given: ChunkSet,
    since: Duration,
}

impl Replication {
    /// Sends copies of this member's results to a second member while the author is away. Only
    /// results that no other member has are copied.
    pub(crate) fn replicate(&mut self, ctx: &mut Context, chunks: &Chunks, outbox: &Outbox) {
        if ctx.is_author() || !ctx.is_author_away() {
            return;
        }
        if ctx.now >= self.since + AGAIN {
            *self = Replication { given: ChunkSet::new(), since: ctx.now };
        }
        let living = ctx.ledger.records().iter().filter(|(node, _)| ctx.holds(node));
        let elsewhere = intervals::union(living.map(|(_, signed)| &signed.body.done));
        let known = intervals::union([&elsewhere, &self.given]);
        let only_here = chunks.done().difference(&known);
        let Some(keeper) = takeover::next_heir(ctx) else { return };
        if only_here.is_empty() {
            return;
        }
        for results in outbox.copies(&only_here, &ctx.config.keypair) {
            self.given.union(&results.receipt.body.chunks);
            ctx.send(keeper, Message::Deposit(results));
        }
    }
}

/// Asks this node to store copies of another member's results. Chunks that this member holds or has
/// run are left out.
pub(crate) fn keep(ctx: &mut Context, chunks: &Chunks, results: &Results) {
    for (chunk, leaf) in results.iter() {
        let known = [ctx.ledger.sealed(), chunks.held(), chunks.done()];
        let wanted = !known.iter().any(|set| set.contains(chunk)) && !chunks.is_leaving();
        if wanted && !matches!(leaf, Leaf::Failed(_)) {
            ctx.emit(Output::Keep { chunk, worker: results.worker(), leaf: leaf.clone() });
        }
    }
}
