//! Work stealing: a member that runs out of chunks (the thief) requests some from another member
//! (the victim).
//!
//! Stealing half from a chosen victim follows Blumofe & Leiserson, "Scheduling Multithreaded
//! Computations by Work Stealing" (1999). Here members know one another's load by gossip, so a
//! thief asks the member that will be busy longest, give or take chance, and the victim gives so
//! much that both will end together. Between groups a thief compares two random members (the power
//! of two choices: Mitzenmacher, 2001).
//!
//! A grant changes hands safely: it stays pending at the victim until the thief acknowledges it. A
//! victim that has only running chunks lets an idle or faster thief run stragglers too (speculative
//! execution).

mod front;
mod thief;
mod victim;

use std::time::Duration;

use essaim_jobs::NodeId;

use crate::config::Config;
use crate::context::Context;

pub(crate) use front::from_front;
pub(crate) use thief::is_for_here;
pub(crate) use victim::{barred, duplicates};

/// A request for work that has not been answered yet.
#[derive(Clone, Copy, Debug)]
struct Asking {
    victim: NodeId,
    ask: u64,
    since: Duration,
    /// True if the request is for copies of running chunks, because no chunks are waiting anywhere.
    race: bool,
}

/// State of one member's requests for work.
#[derive(Clone, Debug)]
pub(crate) struct WorkStealing {
    round_trip: Duration,
    /// Identifier of this member's latest request for work.
    ask: u64,
    asking: Option<Asking>,
    /// Earliest time of this member's next request for work.
    next: Duration,
    /// Number of consecutive unanswered requests for work.
    timeouts: u32,
    /// Number of consecutive failed attempts to find a member with work.
    idle: u32,
}

impl WorkStealing {
    pub(crate) fn new(config: &Config) -> WorkStealing {
        WorkStealing {
            round_trip: config.tuning.rtt_start,
            ask: config.incarnation,
            asking: None,
            next: Duration::ZERO,
            timeouts: 0,
            idle: 0,
        }
    }

    /// Returns the timeout of a request for work: four round trips and a constant.
    pub(crate) fn patience(&self, ctx: &Context) -> Duration {
        self.round_trip * 4 + ctx.config.tuning.patience
    }
}
