//! Events and faults of a simulation, and the queue that orders events by time.

use std::cmp::Ordering;
use std::collections::{BTreeSet, BinaryHeap};
use std::time::Duration;

use bytes::Bytes;
use essaim_jobs::ChunkIndex;
use serde::Serialize;

/// An event in a simulated swarm.
#[derive(Clone, Debug, Serialize)]
pub(crate) enum Event {
    Deliver {
        from: usize,
        to: usize,
        bytes: Bytes,
    },
    /// A node finishes a run of a chunk. The number `run` distinguishes this run from earlier runs
    /// of the same chunk.
    Finish {
        node: usize,
        chunk: ChunkIndex,
        run: u64,
    },
    /// The author's download of an output from a worker has succeeded or failed.
    Collected {
        chunk: ChunkIndex,
        worker: usize,
        /// Identity of the worker at the time of the request. It may have a new key by now.
        id: essaim_jobs::NodeId,
        leaf: essaim_jobs::Leaf,
        /// Number of times that the author's node had started when it requested the output. After a
        /// restart, the event is ignored.
        life: u64,
    },
    Wake {
        node: usize,
    },
    Down {
        at: usize,
        peer: usize,
    },
    Up {
        at: usize,
        peer: usize,
    },
    /// A node's attempt to copy another node's output has succeeded or failed.
    Kept {
        node: usize,
        life: u64,
        chunk: ChunkIndex,
        worker: usize,
        leaf: essaim_jobs::Leaf,
    },
    /// A node learns that the author has moved to another node.
    Moved {
        at: usize,
    },
    Fault(Fault),
    /// An attacking node sends its next message.
    Attack {
        node: usize,
    },
    /// The simulator searches for chunks that are assigned to no member.
    Look,
    /// All nodes resume work after a pause.
    Thaw,
    /// The author's node announces the job to idle nodes.
    Announce,
    /// A transfer of an input or an output may begin or end.
    Transfers,
    /// A tab of the author's node finishes a chunk.
    Tab {
        tab: u32,
        chunk: ChunkIndex,
        life: u64,
    },
}

/// Fault or other change in a simulated swarm, such as a crash.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub enum Fault {
    /// A node starts or restarts.
    Join(usize),
    /// A banned node returns under a new identity (key pair).
    Return(usize),
    /// The process of a node ends suddenly.
    Crash {
        /// Index of the node that crashes.
        node: usize,
        /// True if the outputs of the crashed node survive on its disk.
        disk: bool,
    },
    /// A node changes the number of chunks that it runs at the same time.
    Threads(usize, u16),
    /// A node leaves the job.
    Leave(usize),
    /// A node becomes slower or faster.
    Slowness(usize, f64),
    /// The clock of a node jumps by a number of milliseconds.
    Jump(usize, i64),
    /// Some links between nodes stop delivering messages.
    Cut(Cut),
    /// A network failure ends, and the affected links deliver messages again.
    Mend(usize),
    /// An attacker sends a forged message, which every member must reject.
    Forge,
    /// All network faults end.
    Heal,
    /// The author appends chunks to an open job, until it has this many.
    Append(u32),
    /// The author withdraws a chunk of an open job.
    Withdraw,
}

/// Network failure in which some links between nodes deliver no messages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Cut {
    /// Identifier of the network failure.
    pub number: usize,
    /// Name of the network failure in the statistics.
    #[serde(skip)]
    pub name: &'static str,
    /// Nodes whose outgoing messages are dropped.
    pub from: BTreeSet<usize>,
    /// Nodes that do not receive messages from the nodes in `from`.
    pub to: BTreeSet<usize>,
    /// True if the network failure drops messages in both directions.
    pub both: bool,
    /// True if the affected connections close after a while; false if they only stay silent.
    pub noticed: bool,
}

impl Cut {
    /// True if the network failure drops messages from node `from` to node `to`.
    #[must_use]
    pub fn blocks(&self, from: usize, to: usize) -> bool {
        let way = |from, to| self.from.contains(from) && self.to.contains(to);
        way(&from, &to) || (self.both && way(&to, &from))
    }
}

/// Planned event of a simulation, with its time. Of two events at the same time, the one that was
/// planned first comes first.
#[derive(Debug)]
struct Planned {
    time: Duration,
    number: u64,
    event: Event,
}

impl Ord for Planned {
    /// Compares events in reverse chronological order, because a binary heap returns the greatest
    /// first.
    fn cmp(&self, other: &Planned) -> Ordering {
        (other.time, other.number).cmp(&(self.time, self.number))
    }
}
impl PartialOrd for Planned {
    fn partial_cmp(&self, other: &Planned) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl PartialEq for Planned {
    fn eq(&self, other: &Planned) -> bool {
        self.number == other.number
    }
}
impl Eq for Planned {}

/// Queue of planned events, in chronological order.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    events: BinaryHeap<Planned>,
    number: u64,
}

impl Queue {
    pub fn at(&mut self, time: Duration, event: Event) {
        self.number += 1;
        self.events.push(Planned { time, number: self.number, event });
    }

    pub fn pop(&mut self) -> Option<(Duration, Event)> {
        self.events.pop().map(|Planned { time, event, .. }| (time, event))
    }
}
