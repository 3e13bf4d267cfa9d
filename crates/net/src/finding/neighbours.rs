//! Times at which a node searches for neighbours again: while it is alone or needs peers. Nodes would otherwise not notice that
//! their networks have been joined.

use tokio::time::Instant;

use crate::limits;
use crate::tuning::DISCOVERY;

/// State of the search for neighbours.
#[derive(Debug)]
pub struct Neighbours {
    started: Instant,
    /// Time until which this node needs peers, even if it has some.
    needed_until: Instant,
    /// Time at which this node may dial neighbours again.
    next_dials: Instant,
    /// Number of neighbours that this node may dial until then.
    dials_left: usize,
}

impl Neighbours {
    pub fn new(now: Instant) -> Neighbours {
        let next_dials = now + DISCOVERY.mdns_seek;
        Neighbours { started: now, needed_until: now, next_dials, dials_left: 0 }
    }

    /// Records that this node searches for spare CPU.
    pub fn on_needed(&mut self, now: Instant) {
        self.needed_until = now + DISCOVERY.needs_peers;
    }

    /// True if this node should search the local network. A new node has just done so.
    pub fn seeks(&mut self, now: Instant, is_alone: bool) -> bool {
        let is_new = now < self.started + DISCOVERY.mdns_seek;
        let seeks = (is_alone || now < self.needed_until) && !is_new;
        if !seeks {
            self.dials_left = 0;
        } else if now >= self.next_dials {
            self.next_dials = now + DISCOVERY.mdns_seek;
            self.dials_left = limits::MDNS_DIALS;
        }
        seeks
    }

    /// True if a neighbour may be dialled now. The dial is counted.
    pub fn take_dial(&mut self) -> bool {
        self.dials_left.checked_sub(1).map(|left| self.dials_left = left).is_some()
    }
}
