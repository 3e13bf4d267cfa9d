//! The author's upload, which the inputs of all members share.
//!
//! An input is sent in vain if the author's node has run its chunk before it arrives. So members
//! get no more chunks than the line delivers in half the time that the author's node would need for
//! the rest of the job. The line's speed is assumed to be low until members have shown otherwise.

use std::time::Duration;

use crate::chunks::Chunks;
use crate::context::Context;

/// Number of bytes that a line is assumed to carry per round trip: a TCP window without scaling.
const WINDOW: f64 = 65_536.0;
/// Number of bytes that may always be on their way. No line takes long for them.
const FREE: f64 = 4.0 * WINDOW;
/// Part of the author's remaining time in which inputs must arrive.
const PART: f64 = 0.5;

/// Estimated speed of the author's upload.
#[derive(Debug, Default)]
pub(crate) struct Upload {
    /// Mean size of a chunk's input in bytes; 0 if inputs need not be fetched.
    pub(crate) input_bytes: f64,
    /// Time at which a member was first given chunks.
    began: Option<Duration>,
    /// Size of the inputs whose results members have returned, in bytes.
    delivered: f64,
    /// Highest speed that the line has shown, in bytes per second.
    speed: f64,
}

impl Upload {
    /// Records that a member is given chunks.
    pub(crate) fn on_grant(&mut self, now: Duration) {
        self.began.get_or_insert(now);
    }

    /// Records that a member has answered with the given number of results. An answer without any
    /// shows the time of a round trip.
    pub(crate) fn on_answer(&mut self, now: Duration, results: u64) {
        let Some(began) = self.began.filter(|began| *began < now) else { return };
        self.delivered += results as f64 * self.input_bytes;
        self.speed = self.speed.max(self.delivered.max(WINDOW) / (now - began).as_secs_f64());
    }

    /// Returns the number of further chunks that members may get. `answered` results wait to be
    /// believed. The first chunk is always given, because it measures the line.
    pub(crate) fn room(&self, ctx: &Context, own: &Chunks, answered: u64) -> u64 {
        if self.input_bytes == 0.0 || own.threads() == 0 || own.load().blocked > 0 {
            return u64::MAX;
        }
        let open = u64::from(ctx.config.chunks) - ctx.ledger.sealed().len();
        let here = own.held().len().saturating_sub(own.grants().chunks().len());
        let chunk = match own.chunk_micros() {
            0 => own.longest_flight(ctx.now),
            micros => own.longest_run(ctx.now).max(Duration::from_micros(micros.into())),
        };
        let alone = open as f64 * chunk.as_secs_f64() / f64::from(own.threads());
        let speed = self.speed.max(WINDOW / ctx.config.tuning.rtt_start.as_secs_f64());
        let most = ((PART * alone * speed).max(FREE) / self.input_bytes) as u64;
        most.saturating_sub(open.saturating_sub(here + answered)).max(self.began.is_none().into())
    }
}
