//! Map of a job's progress: the number of chunks in each state, for each range of chunks. The cost
//! is linear in the intervals and in the known members, whatever the size of the job. The map is
//! made on request and not kept.

use std::collections::BTreeMap;
use std::ops::Range;

use essaim_jobs::{ChunkSet, NodeId};

use super::Member;
use crate::intervals;

/// Number of chunks in each state, for one range of a job's chunks. Each chunk is counted once, in
/// the first of the numbers below that applies to it, and in none if nobody holds it, as far as
/// this member knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cell {
    /// Range of chunk numbers covered by this cell of the map.
    pub chunks: Range<u32>,
    /// Number of chunks in the range whose outputs are final.
    pub sealed: u32,
    /// Number of failed chunks waiting for another attempt. Only the author's member knows it.
    pub failed: u32,
    /// Number of chunks that have run but whose outputs are not final yet.
    pub done: u32,
    /// Number of chunks that are running. Other members report only how many they run: these are
    /// taken for the first ones that they hold, because every member works from the front.
    pub running: u32,
    /// Number of chunks that a member holds but has not started.
    pub held: u32,
    /// Member that holds the most chunks in the range.
    pub holder: Option<NodeId>,
}

impl Member {
    /// Divides the job's chunks into at most `most` ranges, and returns the state of each range.
    /// All ranges except the last have the same length.
    ///
    /// # Panics
    /// Panics if `most` is 0.
    #[must_use]
    pub fn map(&self, most: u32) -> Vec<Cell> {
        let sealed = self.ctx.ledger.sealed();
        let mut holders = vec![(self.ctx.config.me, self.chunks.held().clone())];
        let mut done = vec![self.chunks.done().clone()];
        let mut running = vec![self.chunks.running().collect()];
        for (node, signed) in self.ctx.records() {
            let Some(peer) = self.ctx.peers.get(node) else { continue };
            let record = &signed.body;
            let mut waiting = record.held.difference(&record.done).difference(sealed);
            running.push(waiting.take_front(if peer.alive() {
                peer.load.running.into()
            } else {
                0
            }));
            done.push(record.done.clone());
            holders.push((*node, record.held.clone()));
        }
        // Members that ask the author for chunks announce them late.
        let leased = self.author.iter().flat_map(|author| author.verification.leased());
        holders.extend(leased.map(|(node, leased)| (*node, leased.clone())));
        done.extend(self.author.iter().map(|author| author.verification.answered_chunks()));
        let chunks = self.ctx.config.chunks;
        let held = intervals::union(holders.iter().map(|(_, held)| held));
        let failed = self.author.iter().flat_map(|author| author.failures.chunks()).collect();
        let done = intervals::union(&done);
        let running = intervals::union(&running);
        cells(chunks, most, [sealed.clone(), failed, done, running, held], &holders)
    }
}

/// Counts the chunks in each state, for up to `most` ranges of the same length. `layers` are the
/// sets that are counted, by priority.
fn cells(
    chunks: u32,
    most: u32,
    layers: [ChunkSet; 5],
    holders: &[(NodeId, ChunkSet)],
) -> Vec<Cell> {
    let width = chunks.div_ceil(most).max(1);
    let count = chunks.div_ceil(width) as usize;
    let mut counted = ChunkSet::new();
    let [sealed, failed, done, running, held] = layers.map(|layer| {
        let counts = spread(&layer.difference(&counted), width);
        counted = intervals::union([&counted, &layer]);
        counts
    });
    let mut holder: BTreeMap<u32, (u32, NodeId)> = BTreeMap::new();
    for (node, set) in holders {
        for (cell, n) in spread(set, width) {
            let most = holder.entry(cell).or_insert((n, *node));
            if n > most.0 {
                *most = (n, *node);
            }
        }
    }
    let of = |counts: &BTreeMap<u32, u32>, cell| counts.get(&cell).copied().unwrap_or(0);
    let cell = |cell: u32| Cell {
        chunks: cell * width..chunks.min(cell.saturating_add(1).saturating_mul(width)),
        sealed: of(&sealed, cell),
        failed: of(&failed, cell),
        done: of(&done, cell),
        running: of(&running, cell),
        held: of(&held, cell),
        holder: holder.get(&cell).map(|(_, node)| *node),
    };
    (0..count as u32).map(cell).collect()
}

/// Counts the elements of `set` in each range of `width` chunks, and leaves out empty ranges.
fn spread(set: &ChunkSet, width: u32) -> BTreeMap<u32, u32> {
    let mut counts = BTreeMap::new();
    for span in set.spans() {
        let mut at = span.start;
        while at < span.end {
            let cell = at / width;
            let end = span.end.min((cell + 1) * width);
            *counts.entry(cell).or_insert(0) += end - at;
            at = end;
        }
    }
    counts
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use essaim_jobs::ChunkIndex;

    use super::*;

    const CHUNKS: u32 = 60;

    fn node(n: u8) -> NodeId {
        NodeId([n; 32])
    }

    fn sets() -> impl Strategy<Value = ChunkSet> {
        proptest::collection::vec(0..CHUNKS, 0..40)
            .prop_map(|elements| elements.into_iter().map(ChunkIndex).collect())
    }

    proptest! {
        #[test]
        fn each_chunk_is_counted_once_for_the_first_that_holds(
            layers in [sets(), sets(), sets(), sets(), sets()], most in 1_u32..80,
        ) {
            let cells = cells(CHUNKS, most, layers.clone(), &[]);
            prop_assert!(cells.len() as u32 <= most);
            let mut next = 0;
            for cell in cells {
                prop_assert_eq!(cell.chunks.start, next);
                next = cell.chunks.end;
                let mut slow = [0; 5];
                for chunk in cell.chunks.clone() {
                    if let Some(layer) = layers.iter().position(|layer| layer.contains(ChunkIndex(chunk))) {
                        slow[layer] += 1;
                    }
                }
                prop_assert_eq!([cell.sealed, cell.failed, cell.done, cell.running, cell.held], slow);
            }
            prop_assert_eq!(next, CHUNKS);
        }
    }

    #[test]
    fn a_cell_is_who_holds_most_of_it() {
        let holders =
            [(node(1), (0..4).into()), (node(2), (4..12).into()), (node(3), (12..14).into())];
        let none = || ChunkSet::new();
        let cells = cells(20, 4, [none(), none(), none(), none(), none()], &holders);
        let holders: Vec<_> = cells.iter().map(|cell| cell.holder).collect();
        assert_eq!(holders, [Some(node(1)), Some(node(2)), Some(node(2)), None]);
    }
}
