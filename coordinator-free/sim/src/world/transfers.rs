//! Transfers of inputs and outputs. Each node has an upload and a download, which its transfers
//! share equally.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use essaim_jobs::{ChunkIndex, ChunkSet};

use crate::event::Event;
use crate::world::World;

/// Number of inputs that a node fetches at the same time.
const INPUTS: usize = 8;
/// Number of outputs that are fetched from one worker at the same time.
const OUTPUTS: usize = 2;

/// Sizes of a job's inputs and outputs, and the speed of each node's line.
#[derive(Clone, Copy, Debug)]
pub struct Lines {
    /// Size of each chunk's input in bytes; 0 if the chunk table contains it.
    pub input: f64,
    /// Size of each chunk's output in bytes. It counts only if outputs are blobs.
    pub output: f64,
    /// Number of bytes that a node can send per second.
    pub up: f64,
    /// Number of bytes that a node can receive per second.
    pub down: f64,
}

/// Input or output of a chunk on its way from one node to another.
#[derive(Debug)]
struct Transfer {
    from: usize,
    to: usize,
    chunk: ChunkIndex,
    /// Time at which the first byte can arrive.
    begins: Duration,
    /// Number of bytes that have not arrived yet.
    left: f64,
    /// Current speed in bytes per second.
    speed: f64,
    /// Event that follows the arrival of an output; `None` for an input.
    then: Option<Event>,
}

/// Unfinished transfers of a simulated swarm.
#[derive(Debug)]
pub(crate) struct Transfers {
    pub(crate) lines: Lines,
    /// Chunks whose inputs each node's disk has, the oldest first, and the most that fit there. The
    /// other nodes keep none.
    disks: BTreeMap<usize, (VecDeque<ChunkIndex>, usize)>,
    /// Chunks whose inputs the author's node believes to be at each node.
    pub(crate) hints: Vec<(usize, ChunkSet)>,
    /// The transfers, in the order of their requests.
    open: Vec<Transfer>,
    /// Time up to which the transfers' bytes are counted.
    counted: Duration,
    /// Time of the next event for the transfers.
    due: Option<Duration>,
    /// Number of bytes that the author's node has sent.
    pub(crate) uploaded: f64,
}

impl Transfers {
    /// Stores the input of a chunk on a node's disk.
    fn keep(&mut self, node: usize, chunk: ChunkIndex) {
        if let Some((chunks, room)) = self.disks.get_mut(&node) {
            chunks.push_back(chunk);
            chunks.drain(..chunks.len().saturating_sub(*room));
        }
    }

    /// Returns the node from which `to` gets the input of a chunk: itself, another holder, or the author's.
    fn source(&self, to: usize, chunk: ChunkIndex) -> usize {
        let holders = self.disks.iter().filter(|(_, (chunks, _))| chunks.contains(&chunk));
        holders.map(|(node, _)| *node).min_by_key(|node| *node != to).unwrap_or(0)
    }

    /// Counts the bytes that have moved until `now`.
    fn advance(&mut self, now: Duration) {
        let seconds = (now - std::mem::replace(&mut self.counted, now)).as_secs_f64();
        for transfer in &mut self.open {
            let moved = transfer.left.min(transfer.speed * seconds);
            transfer.left -= moved;
            self.uploaded += if transfer.from == 0 { moved } else { 0.0 };
        }
    }

    /// Divides the lines among the transfers. Returns the time at which the next one begins or
    /// ends.
    fn share(&mut self, now: Duration) -> Option<Duration> {
        let mut pairs = BTreeMap::new();
        let mut sent = BTreeMap::new();
        let mut received = BTreeMap::new();
        let mut moving = Vec::new();
        for transfer in &mut self.open {
            transfer.speed = 0.0;
            let place: &mut usize = pairs.entry((transfer.from, transfer.to)).or_default();
            *place += 1;
            if transfer.begins <= now
                && *place <= transfer.then.as_ref().map_or(INPUTS, |_| OUTPUTS)
            {
                *sent.entry(transfer.from).or_insert(0.0) += 1.0;
                *received.entry(transfer.to).or_insert(0.0) += 1.0;
                moving.push(transfer);
            }
        }
        let Lines { up, down, .. } = self.lines;
        let end = |transfer: &mut Transfer| {
            transfer.speed = f64::min(up / sent[&transfer.from], down / received[&transfer.to]);
            now + Duration::from_secs_f64(transfer.left / transfer.speed) + Duration::from_nanos(1)
        };
        let first_end = moving.into_iter().map(end).min();
        let beginnings = self.open.iter().map(|transfer| transfer.begins);
        beginnings.filter(|begins| *begins > now).chain(first_end).min()
    }
}

impl World {
    /// Gives inputs and outputs a size, so that their transfers take time.
    #[must_use]
    pub fn with_lines(mut self, lines: Lines) -> World {
        self.transfers = Some(Transfers {
            lines,
            disks: BTreeMap::new(),
            hints: Vec::new(),
            open: Vec::new(),
            counted: Duration::ZERO,
            due: None,
            uploaded: 0.0,
        });
        self
    }

    /// Gives a node a disk for `room` inputs, to which it has fetched those of `chunks`. The author's
    /// node believes that it has them all. Follows [`World::with_lines`].
    #[must_use]
    pub fn with_holder(mut self, node: usize, chunks: ChunkSet, room: usize) -> World {
        if let Some(transfers) = &mut self.transfers {
            transfers.disks.insert(node, (VecDeque::new(), room));
            chunks.iter().for_each(|chunk| transfers.keep(node, chunk));
            transfers.hints.push((node, chunks));
        }
        self
    }

    /// Begins to fetch the inputs of chunks that a node lacks.
    pub(crate) fn fetch_inputs(&mut self, to: usize, chunks: &[ChunkIndex]) {
        let Some(all) = self.transfers.as_ref().filter(|all| to > 0 && all.lines.input > 0.0)
        else {
            return;
        };
        let begins = self.now + 2 * self.links.latency(&mut self.rng, 0, to);
        let left = all.lines.input;
        let fetch = |&chunk| Transfer {
            from: all.source(to, chunk),
            to,
            chunk,
            begins,
            left,
            speed: 0.0,
            then: None,
        };
        let new: Vec<Transfer> =
            chunks.iter().map(fetch).filter(|transfer| transfer.from != to).collect();
        self.change_transfers(|open| open.extend(new));
    }

    /// True if a node is still fetching the input of a chunk.
    pub(crate) fn lacks_input(&self, node: usize, chunk: ChunkIndex) -> bool {
        let mut open = self.transfers.iter().flat_map(|transfers| &transfers.open);
        open.any(|transfer| {
            transfer.to == node && transfer.chunk == chunk && transfer.then.is_none()
        })
    }

    /// Stops fetching the input of a chunk.
    pub(crate) fn abandon_input(&mut self, node: usize, chunk: ChunkIndex) {
        self.change_transfers(|open| {
            open.retain(|transfer| {
                transfer.to != node || transfer.chunk != chunk || transfer.then.is_some()
            });
        });
    }

    /// Plans the event `then` for the arrival of an output, whose first byte can arrive at
    /// `begins`. An output that the receiver has is there at once.
    pub(crate) fn fetch_output(
        &mut self,
        from: usize,
        to: usize,
        chunk: ChunkIndex,
        begins: Duration,
        then: Event,
    ) {
        let transfers = match &self.transfers {
            Some(transfers) if self.scenario.blobs => transfers,
            _ => return self.queue.at(begins, then),
        };
        if self.nodes[to].kept.contains_key(&chunk) {
            return self.queue.at(self.now, then);
        }
        let left = transfers.lines.output;
        let then = Some(then);
        self.change_transfers(|open| {
            open.push(Transfer { from, to, chunk, begins, left, speed: 0.0, then });
        });
    }

    /// Ends the transfers whose bytes have all arrived.
    pub(crate) fn transfers_arrive(&mut self) {
        if self
            .transfers
            .as_mut()
            .and_then(|transfers| transfers.due.take_if(|due| *due <= self.now))
            .is_none()
        {
            return;
        }
        let mut arrived = Vec::new();
        self.change_transfers(|open| {
            arrived.extend(open.extract_if(.., |transfer| transfer.left == 0.0));
        });
        for Transfer { to, chunk, then, .. } in arrived {
            match then {
                Some(event) => self.queue.at(self.now, event),
                None => {
                    self.transfers.iter_mut().for_each(|all| all.keep(to, chunk));
                    self.start(to);
                }
            }
        }
    }

    fn change_transfers(&mut self, change: impl FnOnce(&mut Vec<Transfer>)) {
        let Some(transfers) = &mut self.transfers else { return };
        transfers.advance(self.now);
        change(&mut transfers.open);
        if let Some(at) =
            transfers.share(self.now).filter(|at| transfers.due.is_none_or(|due| *at < due))
        {
            transfers.due = Some(at);
            self.queue.at(at, Event::Transfers);
        }
    }
}
