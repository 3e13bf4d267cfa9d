//! Grants from the front of the author's queue, so that ordered output flows.
//!
//! Halves from the tail need the fewest messages, but most of their outputs can be printed only at
//! the end. While the author's node hands out all work, it gives
//! small shares of the next chunks.

use std::time::Duration;

use essaim_jobs::NodeId;

use crate::chunks::Chunks;
use crate::context::Context;
use crate::load::{UNKNOWN_MICROS, rate};
use crate::message::Load;

/// Least running time of a share, unless that is more than the member's part of the queue. It limits the rate of requests.
const LEAST: Duration = Duration::from_millis(200);
/// Least running time of a share, however small the member's part seems. That part rests on the speeds of all others, and one
/// that has reported a single short chunk seems to leave nothing.
const SHORTEST: Duration = Duration::from_millis(40);
/// Maximum size of a share, as a divisor of the chunks that the member has had before. A share
/// thus takes about this part of the job's time so far, however slow the member's line is.
const GROWTH: u64 = 6;
/// Maximum size of a share, as a divisor of the member's part of the queue. All members then end
/// together (guided self-scheduling: Polychronopoulos and Kuck, 1987).
const ROUNDS: f64 = 2.0;

/// Returns the most chunks that this member gives to a thief at once, and true if they come from
/// the front of the queue.
pub(crate) fn from_front(ctx: &Context, own: &Chunks, thief: NodeId, load: &Load) -> (u64, bool) {
    let mine = own.load();
    // Chunks that have failed here are shared among all idle members at once.
    let applies = ctx.is_author() && ctx.is_dispatched() && mine.blocked == 0;
    // The oldest steps go first.
    let has_steps = ctx.is_author() && ctx.config.is_open();
    let peer = match ctx.peers.get(&thief) {
        Some(peer) if applies && !has_steps => peer,
        _ => return (u64::MAX, has_steps),
    };
    let known = [mine.chunk_micros, load.chunk_micros].into_iter().find(|micros| *micros > 0);
    let rate = |load: &Load| rate(load, known.unwrap_or(UNKNOWN_MICROS));
    let peers = ctx.peers.values().filter(|peer| peer.holds()).map(|peer| rate(&peer.load));
    let part = f64::from(mine.queued) * rate(load) / (ROUNDS * (rate(&mine) + peers.sum::<f64>()));
    let lasting = |time: Duration| rate(load) * time.as_secs_f64();
    let least = lasting(LEAST).min(ROUNDS * part).max(lasting(SHORTEST)).ceil() as u64;
    let most =
        (peer.requests.granted / GROWTH).min(part as u64).max(least).max(load.threads.into());
    // Chunks from the front hold up the output if their inputs or outputs take long to travel.
    let unsealed = ctx.record_of(&thief).map_or(0, |record| record.done.len());
    let keeps_up = load.chunk_micros > 0 && unsealed <= GROWTH * most;
    (most, keeps_up || mine.threads == 0)
}
