//! Requests for work between this member and one peer, as work stealing remembers them.

use std::time::Duration;

/// State of the requests for work between this member and one peer.
#[derive(Clone, Debug, Default)]
pub(crate) struct Requests {
    /// Earliest time at which this member may request work from the peer again.
    pub(crate) skip_until: Duration,
    /// Number of consecutive requests that the peer has refused.
    pub(crate) refusals: u32,
    /// Identifier and time of the unanswered request for work sent to the peer.
    pub(crate) sent: Option<(u64, Duration)>,
    /// True if the latest request to the peer was for another member.
    pub(crate) is_for_another: bool,
    /// Identifier of the latest request to the peer that was answered with a grant of chunks.
    pub(crate) taken: Option<u64>,
    /// Identifier of the peer's latest request answered by this member.
    answered: u64,
    /// Number of chunks that this member has granted to the peer.
    pub(crate) granted: u64,
}

impl Requests {
    /// Allows this member to request work from the peer immediately.
    pub(crate) fn allow(&mut self) {
        self.skip_until = Duration::ZERO;
    }

    /// True if this member has already accepted the chunks granted for the request `ask`.
    pub(crate) fn has_taken(&self, ask: u64) -> bool {
        self.taken == Some(ask)
    }

    /// Records that this member has accepted the chunks granted for the request `ask`. A repeated
    /// grant for an older request changes nothing.
    pub(crate) fn take(&mut self, ask: u64) {
        self.taken = self.taken.max(Some(ask));
        self.refusals = 0;
    }

    /// True if the request `ask` is newer than all earlier requests from the peer. The request then
    /// counts as answered.
    pub(crate) fn is_new(&mut self, ask: u64) -> bool {
        let new = self.answered < ask;
        if new {
            self.answered = ask;
        }
        new
    }
}
