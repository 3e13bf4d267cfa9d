//! State kept by this node about another member, such as its load and rate limits.

mod inherited;
mod liveness;
mod requests;
mod stake;

use std::time::Duration;

use crate::load::clamp;
use crate::message::Load;
use inherited::Inherited;
use liveness::Liveness;
use requests::Requests;
use stake::Stake;

/// Maximum average number of messages per second that a peer may send. A member that runs trivial
/// chunks on a LAN stays far below.
const MESSAGES_PER_SECOND: f64 = 1_000.0;
/// Number of messages that a peer may send in one burst.
const BURST: f64 = 2_000.0;

/// State kept by this node about another member of the job. Each component keeps its state of the
/// peer in a type of its own.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub(crate) liveness: Liveness,
    pub(crate) inherited: Inherited,
    pub(crate) requests: Requests,
    pub(crate) stake: Stake,
    /// Workload last reported by the peer, and the time of that report.
    pub(crate) load: Load,
    pub(crate) load_at: Duration,
    /// Time at which the peer itself last sent a new record.
    pub(crate) reported_at: Duration,
    /// Time at which the peer last sent its record as gossip; `None` if it talks to the author alone.
    pub(crate) gossiped_at: Option<Duration>,
    /// Number of messages that the peer may still send (token bucket).
    tokens: f64,
    /// Time of the last refill of `tokens`.
    refilled_at: Duration,
    /// Time at which this node last sent missing updates to the peer (anti-entropy).
    compared: Option<Duration>,
}

impl Peer {
    /// Creates the state of a new peer that counts as dead after the given duration of silence.
    pub(crate) fn new(now: Duration, silence: Duration) -> Peer {
        Peer {
            liveness: Liveness::new(now, silence),
            inherited: Inherited::default(),
            requests: Requests::default(),
            stake: Stake::new(now),
            load: Load::default(),
            load_at: now,
            reported_at: Duration::ZERO,
            gossiped_at: None,
            tokens: BURST,
            refilled_at: now,
            compared: None,
        }
    }

    pub(crate) fn alive(&self) -> bool {
        self.liveness.is_alive()
    }

    /// True if the peer is alive and making progress, and therefore keeps its chunks.
    pub(crate) fn holds(&self) -> bool {
        self.alive() && !self.liveness.is_stalled()
    }

    /// True if the peer answers, makes progress and has threads for running chunks.
    pub(crate) fn runs_chunks(&self) -> bool {
        self.holds() && !self.liveness.is_awaited() && self.load.threads > 0
    }

    /// Records a sign of life from the peer. Chunks that were taken over because the peer seemed
    /// dead may be taken over again later.
    pub(crate) fn heard(&mut self, now: Duration) {
        if self.liveness.dead_since().is_some() && !self.liveness.is_stalled() {
            self.inherited.clear();
        }
        self.liveness.heard(now);
    }

    /// Counts one message from the peer against its rate limit (token bucket). Returns false if the
    /// limit is exceeded. A flood must cost its sender more than anyone else.
    pub(crate) fn may_send(&mut self, now: Duration) -> bool {
        let refill = now.saturating_sub(self.refilled_at).as_secs_f64() * MESSAGES_PER_SECOND;
        let left = (self.tokens + refill).min(BURST);
        let may = left >= 1.0;
        self.tokens = left - f64::from(u8::from(may));
        self.refilled_at = now;
        may
    }

    /// True if at least `gap` has passed since missing updates were last sent to the peer.
    pub(crate) fn may_compare(&mut self, now: Duration, gap: Duration) -> bool {
        let early = self.compared.is_some_and(|at| now < at + gap);
        if !early {
            self.compared = Some(now);
        }
        !early
    }

    /// Stores the workload reported by the peer. If it has more to give than before, it may be
    /// asked again at once.
    pub(crate) fn set_load(&mut self, now: Duration, load: Load) {
        let load = clamp(load);
        if load.queued > self.load.queued || load.blocked > self.load.blocked {
            self.requests.allow();
        }
        self.load = load;
        self.load_at = now;
    }

    /// Returns the estimated number of chunks still queued at the peer.
    pub(crate) fn queued(&self, now: Duration) -> u32 {
        let Load { threads, chunk_micros, queued, blocked, .. } = self.load;
        if chunk_micros == 0 || threads == 0 {
            return queued;
        }
        let elapsed = now.saturating_sub(self.load_at).as_micros();
        let run = elapsed * u128::from(threads) / u128::from(chunk_micros);
        queued.saturating_sub(u32::try_from(run).unwrap_or(u32::MAX)).max(blocked)
    }
}
