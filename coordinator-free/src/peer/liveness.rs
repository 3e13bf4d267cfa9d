//! Signs of life and progress from one peer, by which the failure detector judges the peer.

use std::time::Duration;

/// Duration of silence after which the failure detector asks a member for a sign of life.
const PROBE_AFTER: Duration = Duration::from_secs(2);

/// Latest signs of life and progress from one peer.
#[derive(Clone, Debug)]
pub(crate) struct Liveness {
    /// True if this node has ever received a message or a connection from the peer itself. Until
    /// then the peer is known only from other members, and may be long gone.
    met: bool,
    heard: Duration,
    /// Duration of silence after which the peer counts as dead.
    limit: Duration,
    /// Time at which the last connection to the peer closed; `None` after a later sign of life.
    down: Option<Duration>,
    /// Time at which the peer was declared dead; `None` if the peer is alive.
    dead: Option<Duration>,
    /// True if the peer would be dead, were it not for the work that it may still be doing.
    awaited: bool,
    /// Time at which the peer was last asked for a sign of life.
    probed: Duration,
    /// True if the author has banned the peer.
    banned: bool,
    /// Time at which the peer last made progress, or had nothing to do.
    progress: Duration,
    /// True if the peer is alive but makes no progress, so that others take over its chunks.
    stalled: bool,
}

impl Liveness {
    pub(crate) fn new(now: Duration, limit: Duration) -> Liveness {
        Liveness {
            met: false,
            heard: now,
            limit,
            down: None,
            dead: None,
            awaited: false,
            probed: Duration::ZERO,
            banned: false,
            progress: now,
            stalled: false,
        }
    }

    /// True if the peer is neither dead nor banned.
    pub(crate) fn is_alive(&self) -> bool {
        self.dead.is_none() && !self.banned
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.stalled
    }

    pub(crate) fn is_banned(&self) -> bool {
        self.banned
    }

    pub(crate) fn ban(&mut self) {
        self.banned = true;
    }

    pub(crate) fn is_met(&self) -> bool {
        self.met
    }

    pub(crate) fn meet(&mut self) {
        self.met = true;
    }

    /// True if the last connection to the peer has closed and there was no sign of life since.
    pub(crate) fn is_down(&self) -> bool {
        self.down.is_some()
    }

    pub(crate) fn disconnected(&mut self, now: Duration) {
        self.down.get_or_insert(now);
    }

    /// Returns the time of the peer's latest sign of life.
    pub(crate) fn heard_at(&self) -> Duration {
        self.heard
    }

    /// Returns the time at which the peer was declared dead, or `None` if the peer is alive.
    pub(crate) fn dead_since(&self) -> Option<Duration> {
        self.dead
    }

    /// Returns the time at which the peer last made progress, or had nothing to do.
    pub(crate) fn progress_at(&self) -> Duration {
        self.progress
    }

    /// Records a sign of life from the peer.
    pub(crate) fn heard(&mut self, now: Duration) {
        self.heard = now;
        self.down = None;
        self.dead = None;
        self.awaited = false;
    }

    /// True if the peer counts as alive, but has been disconnected for `patience` or silent for
    /// `more` than its limit. If it `is_probed`, it gets `patience` to answer a request for a sign of life.
    pub(crate) fn is_overdue(
        &self,
        now: Duration,
        patience: Duration,
        more: Duration,
        is_probed: bool,
    ) -> bool {
        let down = self.down.is_some_and(|since| now >= since + patience);
        let asked = is_probed && now < self.probed + patience;
        self.is_alive() && (down || (now >= self.heard + self.limit + more && !asked))
    }

    pub(crate) fn is_awaited(&self) -> bool {
        self.awaited
    }

    /// Lets an overdue peer keep its chunks. Returns false if that is no news.
    pub(crate) fn wait(&mut self) -> bool {
        !std::mem::replace(&mut self.awaited, true)
    }

    pub(crate) fn die(&mut self, now: Duration) {
        self.awaited = false;
        self.dead = Some(now);
    }

    /// True if the peer has been silent for so long that it is to be asked for a sign of life. It may be silent for
    /// `more` than usual.
    pub(crate) fn needs_probe(&self, now: Duration, more: Duration) -> bool {
        let due = now >= self.heard.max(self.probed) + PROBE_AFTER.min(self.limit * 3 / 4) + more;
        self.is_alive() && self.down.is_none() && due
    }

    pub(crate) fn probe(&mut self, now: Duration) {
        self.probed = now;
    }

    /// Extends all timeouts by the time for which this node was suspended.
    pub(crate) fn excuse(&mut self, now: Duration, slept: Duration) {
        self.heard = now.min(self.heard + slept);
        self.progress = now.min(self.progress + slept);
        self.down = self.down.map(|since| now.min(since + slept));
    }

    /// Starts the time again within which the peer must make progress.
    pub(crate) fn expect_progress(&mut self, now: Duration) {
        self.progress = now;
    }

    pub(crate) fn set_stalled(&mut self, stalled: bool) {
        self.stalled = stalled;
    }
}
