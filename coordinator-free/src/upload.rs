//! The author's upload, which the inputs of all members share.
//!
//! An input is sent in vain if the author's node has run its chunk before it arrives. So members
//! get no more chunks than the line delivers in half the time that the author's node would need for
//! the rest of the job. The line's speed is assumed to be low until members have shown otherwise.

use std::time::Duration;

use essaim_jobs::{ChunkSet, NodeId};

use crate::chunks::Chunks;
use crate::context::Context;
use crate::message::Message;

/// Number of bytes that a line is assumed to carry per round trip: a TCP window without scaling.
const WINDOW: f64 = 65_536.0;
/// Number of bytes that may always be on their way. No line takes long for them.
const FREE: f64 = 4.0 * WINDOW;
/// Part of the author's remaining time in which inputs must arrive.
const PART: f64 = 0.5;

/// Estimated speed of the author's upload.
#[derive(Debug, Default)]
pub(crate) struct Upload {
    /// Time at which a member was first given chunks.
    began: Option<Duration>,
    /// Member whose round trip is being measured, and the time at which that began.
    probed: Option<(NodeId, Duration)>,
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

    /// Begins to measure the round trip to a member, which acknowledges even an empty assignment.
    pub(crate) fn probe(&mut self, ctx: &mut Context, to: NodeId) {
        if self.probed.is_none_or(|(_, since)| ctx.now >= since + ctx.config.tuning.skip) {
            self.probed = Some((to, ctx.now));
            ctx.send(to, Message::Assign { ask: 0, chunks: ChunkSet::new() });
        }
    }

    /// Records that a member has acknowledged an assignment.
    pub(crate) fn on_taken(&mut self, now: Duration, from: NodeId) {
        if let Some((_, since)) = self.probed.take_if(|(node, at)| *node == from && *at < now) {
            self.speed = self.speed.max(WINDOW / (now - since).as_secs_f64());
        }
    }

    /// Records that a member has returned the given number of results whose inputs were sent.
    pub(crate) fn on_results(&mut self, ctx: &Context, results: u64) {
        let now = ctx.now;
        let Some(began) = self.began.filter(|began| *began < now) else { return };
        self.delivered += results as f64 * ctx.input_bytes as f64;
        self.speed = self.speed.max(self.delivered / (now - began).as_secs_f64());
    }

    /// Returns the number of further chunks that members may get. `answered` chunks need
    /// the line no more.
    pub(crate) fn room(&self, ctx: &Context, own: &Chunks, answered: u64) -> u64 {
        if ctx.input_bytes == 0 || own.threads() == 0 || own.load().blocked > 0 {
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
        let most = ((PART * alone * speed).max(FREE) / ctx.input_bytes as f64) as u64;
        most.saturating_sub(open.saturating_sub(here + answered))
    }
}
