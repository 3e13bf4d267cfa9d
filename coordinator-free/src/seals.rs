//! Signed notices (seals) in which the author declares outputs final. They go to the members
//! that have had the chunks. If members gossip, they also go to the author's whole group.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use essaim_jobs::{ChunkSet, NodeId, Signed};

use crate::context::Context;
use crate::intervals;
use crate::message::{Message, Seal};

/// Minimum interval between announcements of final outputs, except for the last one.
const SEAL_GAP: Duration = Duration::from_secs(1);
/// Maximum number of chunk ranges in an announcement of all final chunks. Beyond it, an
/// announcement holds only new ones.
const FULL_SEAL_SPANS: usize = 1_024;
/// Maximum number of chunk ranges in one seal (the author's signed notice of final outputs).
const SEAL_SPANS: usize = 8_192;

/// Final outputs that have not been announced to other members yet.
#[derive(Debug, Default)]
pub(crate) struct Seals {
    /// Chunks whose outputs have become final since the previous announcement.
    unannounced: ChunkSet,
    /// Final chunks still to be reported to each member that no message to the group reaches.
    owed: BTreeMap<NodeId, ChunkSet>,
    announced: Option<Duration>,
    /// Signed notices (seals) that cover all final chunks, and the number of those chunks.
    signed: Option<(u64, Vec<Signed<Seal>>)>,
}

impl Seals {
    /// Schedules an announcement that the outputs of `chunks` are final.
    pub(crate) fn add(&mut self, chunks: &ChunkSet) {
        self.unannounced.union(chunks);
    }

    /// Schedules a notice of final outputs to one member.
    pub(crate) fn owe(&mut self, node: NodeId, chunks: &ChunkSet) {
        if !chunks.is_empty() {
            self.owed.entry(node).or_default().union(chunks);
        }
    }

    /// Returns the time of the next announcement of final outputs, or `None` if none is needed.
    pub(crate) fn deadline(&self, ctx: &Context) -> Option<Duration> {
        let news = self.has_news(ctx) || !self.owed.is_empty();
        news.then(|| self.announced.map_or(Duration::ZERO, |last| last + SEAL_GAP))
    }

    /// True if the author has to announce final outputs, or a restart without its earlier outputs.
    fn has_news(&self, ctx: &Context) -> bool {
        !self.unannounced.is_empty() || (ctx.ledger.term() > 0 && self.announced.is_none())
    }

    /// Announces final outputs to the author's group and to other workers, if an announcement is
    /// due.
    pub(crate) fn announce(&mut self, ctx: &mut Context) {
        if self.deadline(ctx).is_none_or(|at| ctx.now < at) {
            return;
        }
        if self.has_news(ctx) {
            let seals = self.all_if_small(ctx).unwrap_or_else(|| sign(ctx, &self.unannounced));
            seals.into_iter().for_each(|seal| ctx.multicast(&Message::Seal(seal)));
        }
        for (node, chunks) in std::mem::take(&mut self.owed) {
            // One signature serves all members, and an heir of the author then knows what is left.
            let all = if ctx.is_dispatched() { self.all_if_small(ctx) } else { None };
            for seal in all.unwrap_or_else(|| sign(ctx, &chunks)) {
                ctx.send(node, Message::Seal(seal));
            }
        }
        self.unannounced = ChunkSet::new();
        self.announced = Some(ctx.now);
    }

    /// Returns seals that cover all final chunks, unless they would be large.
    pub(crate) fn all_if_small(&mut self, ctx: &Context) -> Option<Vec<Signed<Seal>>> {
        (ctx.ledger.sealed().spans().len() <= FULL_SEAL_SPANS).then(|| self.all(ctx))
    }

    /// Returns signed notices (seals) that cover all final chunks.
    pub(crate) fn all(&mut self, ctx: &Context) -> Vec<Signed<Seal>> {
        let sealed = ctx.ledger.sealed();
        if let Some((_, seals)) = self.signed.as_ref().filter(|(len, _)| *len == sealed.len()) {
            return seals.clone();
        }
        let seals = sign(ctx, sealed);
        self.signed = Some((sealed.len(), seals.clone()));
        seals
    }
}

/// Signs notices (seals) that the outputs of `chunks` are final. After the first term an empty set
/// makes a seal too: that nothing is sealed is news then.
pub(crate) fn sign(ctx: &Context, chunks: &ChunkSet) -> Vec<Signed<Seal>> {
    let term = ctx.ledger.term();
    let piece = |spans: &[Range<u32>]| {
        let chunks = intervals::collect(spans.to_vec());
        ctx.sign_as_author(Seal { job: ctx.config.job, term, chunks })
    };
    if chunks.is_empty() && term > 0 {
        return piece(&[]).into_iter().collect();
    }
    chunks.spans().chunks(SEAL_SPANS).filter_map(piece).collect()
}
