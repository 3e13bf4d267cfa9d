//! Idle nodes of a simulated swarm. They hear of the job, and join it if they are invited.

use std::time::Duration;

use coordinator_free::Member;
use coordinator_free::invitation::{Candidate, lot};
use essaim_jobs::{AuthorId, BlobId};

use crate::event::{Event, Fault};
use crate::world::World;

/// Interval between announcements of the job.
const ANNOUNCE_EVERY: Duration = Duration::from_secs(2);
/// Number of peers to which a node forwards an announcement.
const FANOUT: f64 = 6.0;

/// Idle nodes, which join the job during a simulation. These are all nodes without a planned start.
#[derive(Clone, Copy, Debug)]
pub struct Newcomers {
    /// Processor time that a node needs to join the job.
    pub joining: Duration,
    /// True if each node joins that hears of the job, even if it is not invited.
    pub is_everybody: bool,
    /// Number of nodes at the head of the line that never join, although they are invited.
    pub silent: usize,
}

/// State of the idle nodes.
pub(crate) struct Idle {
    terms: Newcomers,
    /// Idle nodes, each with its place in the line of peers.
    lots: Vec<(usize, f64)>,
    /// Number of nodes that have begun to join the job.
    pub(crate) joined: u64,
}

impl World {
    /// Lets nodes without a planned start join the job when they hear of it.
    #[must_use]
    pub fn with_newcomers(mut self, terms: Newcomers) -> World {
        let starts =
            |node| self.scenario.faults.iter().any(|(_, fault)| *fault == Fault::Join(node));
        let author = AuthorId(self.author.public());
        let lot_of = |node: usize| (node, lot(&BlobId([0; 32]), &author, &self.nodes[node].id));
        let idle = (1..self.nodes.len()).filter(|node| !starts(*node));
        let mut lots: Vec<(usize, f64)> = idle.map(lot_of).collect();
        lots.sort_by(|(_, one), (_, other)| one.total_cmp(other));
        lots.drain(..terms.silent);
        self.idle = Some(Idle { terms, lots, joined: 0 });
        self.queue.at(Duration::ZERO, Event::Announce);
        self
    }

    /// Announces the job now, and again after a while.
    pub(crate) fn announce_again(&mut self) {
        if self.makespan.is_none() {
            self.announce();
            self.queue.at(self.now + ANNOUNCE_EVERY, Event::Announce);
        }
    }

    /// Announces the job to all idle nodes. Those that are invited begin to join it.
    pub(crate) fn announce(&mut self) {
        let Some(mut idle) = self.idle.take() else { return };
        let invitation = self.nodes[0].member.as_ref().map(Member::invitation);
        if let Some(invitation) = invitation {
            let swarm = self.nodes.len();
            let Newcomers { joining, is_everybody, .. } = idle.terms;
            let hops = (swarm as f64).log(FANOUT).max(1.0);
            idle.lots.retain(|(node, lot)| {
                let peer = Candidate { swarm, joining, lot: *lot, is_neighbour: false };
                let joins = is_everybody || invitation.is_for(&peer);
                if joins {
                    idle.joined += 1;
                    let heard = self.links.latency(&mut self.rng, 0, *node).mul_f64(hops);
                    let at = self.now + heard + joining;
                    self.queue.at(at, Event::Fault(Fault::Join(*node)));
                }
                !joins
            });
        }
        self.idle = Some(idle);
    }
}
