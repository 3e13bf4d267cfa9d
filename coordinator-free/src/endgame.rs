//! Copies of the last chunks of a late job, which the author's node gives to idle members (backup
//! tasks: Dean and Ghemawat, "MapReduce", 2004).
//!
//! Among thousands of members, some chunks are always late at the end: their holder has died a
//! moment ago, or its group is the only one with work left. Idle members of other groups do not
//! know these chunks, but the author does.

use std::collections::BTreeMap;
use std::time::Duration;

use essaim_jobs::{ChunkIndex, ChunkSet, NodeId};

use crate::context::Context;
use crate::{intervals, work_stealing};

/// Number of open chunks per thread at which the author begins to measure the speed of the job. A
/// chunk is open until it is sealed.
const NEAR: u64 = 4;
/// Factor by which the last chunks may take longer than that speed predicts.
const TOLERANCE: f64 = 1.25;
/// Largest part of a job's chunks that is copied, as a divisor. If more are late, they are probably
/// just longer than the others.
const PART: u64 = 50;

/// Progress of a job towards its end, as seen by the author's node.
#[derive(Debug)]
pub(crate) enum Endgame {
    /// The end was still far at the time `at`, when `open` chunks were open.
    Far { at: Duration, open: u64 },
    /// Half of those chunks have been sealed since. The others are expected by the time `due`.
    Near { due: Duration },
    /// The job is late. Each of these members has received copies of the given chunks, which its
    /// latest report may not show.
    Late(BTreeMap<NodeId, ChunkSet>),
}

impl Endgame {
    /// Follows the progress of the job, and returns the copies that idle members are to run. No
    /// chunk is copied twice, and none for which `is_wanted` returns false.
    pub(crate) fn copies(
        &mut self,
        ctx: &Context,
        is_wanted: impl Fn(ChunkIndex) -> bool,
    ) -> Vec<(NodeId, ChunkSet)> {
        self.advance(ctx);
        let Endgame::Late(helpers) = self else { return Vec::new() };
        let covered = intervals::union(helpers.values().chain([ctx.ledger.sealed()]));
        let left = ChunkSet::from(0..ctx.config.chunks).difference(&covered);
        let mut left: ChunkSet = left.iter().filter(|chunk| is_wanted(*chunk)).collect();
        if left.is_empty() {
            return Vec::new();
        }
        let mut copies = Vec::new();
        for (node, idle) in idle_members(ctx).filter(|(node, _)| !helpers.contains_key(node)) {
            let barred = work_stealing::barred(ctx, node, &ChunkSet::new());
            let allowed = left.iter().filter(|chunk| !barred.contains(*chunk));
            let chunks: ChunkSet = allowed.take(idle).collect();
            if !chunks.is_empty() {
                left = left.difference(&chunks);
                copies.push((node, chunks));
            }
        }
        helpers.extend(copies.iter().cloned());
        copies
    }

    /// True if `node` has received a copy of `chunk`.
    pub(crate) fn is_copy(&self, node: &NodeId, chunk: ChunkIndex) -> bool {
        let Endgame::Late(helpers) = self else { return false };
        helpers.get(node).is_some_and(|chunks| chunks.contains(chunk))
    }

    /// Moves to the next phase if it has begun. The speed is that of the seals, which includes the
    /// time for transfers: copies would only delay a job that waits for the author's line.
    fn advance(&mut self, ctx: &Context) {
        let now = ctx.now;
        let chunks = u64::from(ctx.config.chunks);
        let open = chunks - ctx.ledger.sealed().len();
        let working = ctx.peers.values().filter(|peer| peer.holds());
        let threads: u64 = working.map(|peer| u64::from(peer.load.threads)).sum();
        match *self {
            Endgame::Late(_) => {}
            _ if open > NEAR * threads => *self = Endgame::Far { at: now, open },
            Endgame::Far { at, open: before } if 2 * open <= before => {
                let rest = (now - at).mul_f64(open as f64 / (before - open).max(1) as f64);
                *self = Endgame::Near { due: now + rest.mul_f64(TOLERANCE) };
            }
            Endgame::Near { due } if now >= due && open * PART <= chunks => {
                *self = Endgame::Late(BTreeMap::new());
            }
            _ => {}
        }
    }
}

/// Returns the members with idle threads, the fastest first, each with the number of these threads.
fn idle_members(ctx: &Context) -> impl Iterator<Item = (NodeId, usize)> {
    let mut members = Vec::new();
    for (node, signed) in ctx.records().filter(|(_, signed)| signed.body.leaving.is_none()) {
        let Some(peer) = ctx.peers.get(node).filter(|peer| peer.holds()) else { continue };
        let open = signed.body.held.difference(ctx.ledger.sealed()).len();
        let idle = u64::from(peer.load.threads).saturating_sub(open) as usize;
        let micros = Some(peer.load.chunk_micros).filter(|micros| *micros > 0);
        members.extend((idle > 0).then_some((micros.unwrap_or(u32::MAX), *node, idle)));
    }
    members.sort_unstable();
    members.into_iter().map(|(_, node, idle)| (node, idle))
}
