//! Rule by which a run is late, so that an idle thread elsewhere copies it (speculative execution). It is the same for
//! the runs of members, checked or not, and of helpers. Only a node's own idle threads need not wait for it.

use std::time::Duration;

use crate::context::Context;

/// Multiple of its usual time after which a run is late.
const OVERDUE: u32 = 3;
/// Least ratio of speeds at which an idle thread may copy any run of a slower one.
pub(crate) const FASTER: f64 = 1.5;

/// Run of a chunk, as the node that decides about its copy sees it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Run {
    /// Time since the run has begun, or since its worker's latest result.
    pub(crate) waited: Duration,
    /// Time that a chunk usually takes at its worker; zero if that is unknown.
    pub(crate) usual: Duration,
    /// Time by which the deciding node may hear of a result after its chunk has ended.
    pub(crate) reporting: Duration,
    /// True if the chunk may still wait for a thread.
    pub(crate) may_wait: bool,
}

impl Run {
    /// True if the run is late for a thread at which a chunk takes `at_thief`, which is zero if unknown.
    pub(crate) fn is_late(&self, ctx: &Context, at_thief: Duration) -> bool {
        let is_slower = !at_thief.is_zero() && self.usual >= at_thief.mul_f64(FASTER);
        let usual = [self.usual, at_thief].into_iter().find(|time| !time.is_zero());
        let patience = usual.map_or(2 * ctx.stall(), |usual| patience(usual, self.reporting));
        is_slower && !self.may_wait || self.waited > patience
    }
}

/// Returns the time after which a run is late, if a chunk takes the time `usual` at its worker.
pub(crate) fn patience(usual: Duration, reporting: Duration) -> Duration {
    usual * OVERDUE + reporting
}
