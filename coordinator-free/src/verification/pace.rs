//! Estimated running time of a chunk, used to calculate all deadlines.

use std::time::Duration;

use essaim_jobs::NodeId;

use super::{Rule, Verification};
use crate::context::Context;

/// Number of later chunks per thread after which a running-time measurement has half its weight.
const HALF_LIFE: f64 = 4.0;
/// Time in seconds after which a speed measurement has half its weight.
const SPEED_HALF_LIFE_SECONDS: f64 = 10.0;
/// Maximum fraction of members faster than the estimate, written as a divisor (3 means one third).
/// Liars answer at once, and must not make honest members late. Members that never answer must not
/// keep the estimate growing.
const FASTER: usize = 3;
/// Maximum running time assumed for an unfinished chunk, as a multiple of the author's measurement.
const SLOWER: f64 = 32.0;
/// Minimum running time of a long chunk, in seconds. A long chunk does not wait for the author's
/// own node while others have time for it.
const LONG: f64 = 5.0;
/// Running time that is assumed for a stranger's chunks until any were timed.
const FIRST: Duration = Duration::from_millis(10);

/// Measured running time of one member's chunks. The author's node measures the time from one
/// answer to the next.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pace {
    /// Sum of the measured running times in seconds, and number of measured chunks. Older ones
    /// count less.
    seconds: f64,
    chunks: f64,
    /// Number of chunks recently returned by the member. Older ones count less.
    recent_chunks: f64,
    /// Time in seconds taken by the member for its recent chunks. Several threads may have run side
    /// by side.
    recent_seconds: f64,
    /// Time at which the current measurement began. This is the time of the previous answer, or of
    /// the first chunk given after it.
    since: Duration,
}

impl Pace {
    /// Begins a measurement when a member without chunks receives some.
    pub(super) fn begin(&mut self, now: Duration) {
        self.since = now;
    }

    /// Adds a running-time measurement after a member's answer. The member has returned `answered`
    /// results while it had `awaited` chunks for the number of `threads` that it claims.
    pub(super) fn add(&mut self, now: Duration, answered: u64, awaited: u64, threads: u16) {
        let elapsed = now.saturating_sub(std::mem::replace(&mut self.since, now));
        let parallel = u64::from(threads).clamp(1, awaited.max(1));
        // Threads that end together send several answers, of which only the first one took time.
        let keep = 0.5_f64.powf(answered as f64 / (HALF_LIFE * parallel as f64));
        self.seconds = self.seconds * keep + elapsed.as_secs_f64() * parallel as f64;
        self.chunks = self.chunks * keep + answered as f64;
        // Held-back results that come all at once must not look like a high speed.
        let keep = 0.5_f64.powf(elapsed.as_secs_f64() / SPEED_HALF_LIFE_SECONDS);
        self.recent_chunks = self.recent_chunks * keep + answered as f64;
        self.recent_seconds = self.recent_seconds * keep + elapsed.as_secs_f64();
    }

    /// Returns the member's speed in chunks per second, or `None` before the first result.
    pub(super) fn rate(&self) -> Option<f64> {
        (self.recent_seconds > 0.0).then(|| self.recent_chunks / self.recent_seconds)
    }

    /// Returns the mean running time of a chunk in seconds; 0 before the first result.
    fn mean(&self) -> f64 {
        if self.chunks > 0.0 { self.seconds / self.chunks } else { 0.0 }
    }
}

impl Verification {
    /// Updates the estimated running time of a chunk. A member that has not answered yet counts
    /// with the time for which it has run its chunks. So nobody is late while most members still
    /// run their first chunks, however long these take. `own_micros` is what the author's node has
    /// measured.
    pub(crate) fn measure_pace(&mut self, ctx: &Context, own_micros: u32) {
        let own = f64::from(own_micros) / 1e6;
        let longest = ctx.config.tuning.longest_chunk.as_secs_f64();
        let longest = if own > 0.0 { longest.min(SLOWER * own) } else { longest };
        let mut paces: Vec<f64> = Vec::new();
        for (node, member) in self.members.iter().filter(|(_, member)| !member.is_banned) {
            let Some(peer) = ctx.peers.get(node).filter(|peer| peer.alive()) else { continue };
            let waited = ctx.now.saturating_sub(member.pace.since).as_secs_f64().min(longest);
            let waited = if member.awaited() == 0 { 0.0 } else { waited };
            // Results of the author's absence were not timed. Without their worker's word, a silent
            // member would set its own deadline.
            let is_untimed = self.auditor.answers(node) > 0 && member.pace.chunks == 0.0;
            let claimed = f64::from(peer.load.chunk_micros) / 1e6;
            let mean = if is_untimed { claimed.min(longest) } else { member.pace.mean() };
            let pace = mean.max(waited);
            if pace > 0.0 || member.pace.chunks > 0.0 {
                paces.push(pace);
            }
        }
        paces.sort_by(f64::total_cmp);
        let typical = paces.get(paces.len() / FASTER).copied().unwrap_or(0.0);
        self.pace = typical.max(own);
    }

    /// Returns the time that a chunk usually takes at a member. A trusted one says it, and zero if it does not know.
    pub(super) fn chunk_time_at(&self, ctx: &Context, node: &NodeId) -> Duration {
        if self.rule == Rule::Own {
            let micros = ctx.peers.get(node).map_or(0, |peer| peer.load.chunk_micros);
            return Duration::from_micros(micros.into());
        }
        let measured = self.members.get(node).map_or(0.0, |member| member.pace.mean());
        if measured > 0.0 {
            Duration::from_secs_f64(measured)
        } else {
            self.time_of(1.0).max(FIRST)
        }
    }

    /// Returns the maximum number of checks queued at the author's node, per thread. It is `most`,
    /// unless a chunk takes long.
    pub(super) fn queue_limit(&self, most: usize) -> usize {
        if self.is_long() { 1 } else { most }
    }

    /// True if chunks run so long that they should not wait for a busy member.
    pub(super) fn is_long(&self) -> bool {
        self.pace > LONG
    }

    /// Returns the estimated time for one thread to run `chunks` chunks in sequence.
    pub(crate) fn time_of(&self, chunks: f64) -> Duration {
        Duration::from_secs_f64((chunks * self.pace).min(86_400.0))
    }
}
