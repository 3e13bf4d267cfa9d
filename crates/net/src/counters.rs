//! Counts of what a node sends and receives, by kind.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use essaim_base::locking::Locking;
use serde::{Deserialize, Serialize};

/// Side of this node in a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Sent,
    Received,
}

/// Traffic of one kind. A stream counts as sent by the node that has opened it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Count {
    pub sent: u64,
    pub sent_bytes: u64,
    pub received: u64,
    pub received_bytes: u64,
}

impl fmt::Display for Count {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Count { sent, sent_bytes, received, received_bytes } = self;
        write!(f, "sent {sent} ({sent_bytes} bytes), received {received} ({received_bytes} bytes)")
    }
}

/// Traffic of a node since its start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Counts {
    /// Streams by their protocol. They have all bytes but those of handshakes, encryption and transport.
    pub streams: BTreeMap<String, Count>,
    /// Messages by their kind. They travel in the streams `direct` and `gossip`.
    pub messages: BTreeMap<String, Count>,
}

/// Running count of one kind, by [`Direction`].
#[derive(Debug, Default)]
pub(crate) struct Counter {
    items: [AtomicU64; 2],
    bytes: [AtomicU64; 2],
}

impl Counter {
    pub(crate) fn add_item(&self, direction: Direction) {
        self.items[direction as usize].fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn add_bytes(&self, direction: Direction, bytes: usize) {
        self.bytes[direction as usize].fetch_add(bytes as u64, Ordering::Relaxed);
    }

    fn read(&self) -> Count {
        let load = |number: &AtomicU64| number.load(Ordering::Relaxed);
        let [sent, received] = self.items.each_ref().map(load);
        let [sent_bytes, received_bytes] = self.bytes.each_ref().map(load);
        Count { sent, sent_bytes, received, received_bytes }
    }
}

/// Counters by their kinds. No peer can add a kind.
type ByKind = Arc<Mutex<BTreeMap<&'static str, Arc<Counter>>>>;

/// Counters of a node. All clones share them.
#[derive(Clone, Debug, Default)]
pub struct Counters {
    streams: ByKind,
    messages: ByKind,
}

impl Counters {
    /// Counts a message whose encoding has `bytes` bytes.
    pub fn add_message(&self, direction: Direction, kind: &'static str, bytes: usize) {
        let mut messages = self.messages.locked();
        let counter = messages.entry(kind).or_default();
        counter.add_item(direction);
        counter.add_bytes(direction, bytes);
    }

    pub(crate) fn of_streams(&self, protocol: &'static str) -> Arc<Counter> {
        Arc::clone(self.streams.locked().entry(protocol).or_default())
    }

    /// Returns the present counts.
    #[must_use]
    pub fn read(&self) -> Counts {
        let read = |kinds: &ByKind| {
            kinds.locked().iter().map(|(kind, counter)| ((*kind).into(), counter.read())).collect()
        };
        Counts { streams: read(&self.streams), messages: read(&self.messages) }
    }
}
