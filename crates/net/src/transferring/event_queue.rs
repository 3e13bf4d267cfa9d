//! Bounded queue of network events for the application.

use std::sync::Arc;

use bytes::Bytes;
use essaim_jobs::NodeId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use crate::limits;
use crate::naming::topic::Topic;

/// Network event, such as a new connection or a received message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A peer of the same swarm has connected. Precedes every other event of the peer except
    /// `Address`.
    Up(NodeId),
    /// IP address of a peer, as seen by this node. Precedes `Up`. All peers behind relays have the
    /// same address, until a direct connection shows theirs.
    Address(NodeId, std::net::IpAddr),
    /// All connections to a peer are closed.
    Down(NodeId),
    /// A peer sent a direct message to this node.
    Direct {
        /// Peer that sent the direct message.
        from: NodeId,
        /// Content of the direct message, at most [`limits::DIRECT_BYTES`] long.
        message: Bytes,
    },
    /// A valid gossip message arrived.
    Gossip {
        /// Gossip topic of the message.
        topic: Topic,
        /// Node that published and signed the message. The peer that forwarded the message may be
        /// another one.
        from: NodeId,
        /// Content of the gossip message, at most [`limits::GOSSIP_BYTES`] long.
        message: Bytes,
    },
    /// Messages to a peer were lost. The peer cannot be reached, or the connection broke before the
    /// messages were sent.
    Unreachable(NodeId),
    /// Diagnostic message about the network, for the user.
    Note(String),
}

/// The receiving end of the queue of network events. Dropping it ends the network.
#[derive(Debug)]
pub struct Events(mpsc::Receiver<Queued>);

#[derive(Debug)]
pub(crate) struct Queued {
    event: Event,
    /// Memory reservation for a queued direct message. The reservation ends when the message leaves
    /// the queue.
    _room: Option<OwnedSemaphorePermit>,
}

impl Events {
    /// Waits for the next network event. Returns none once the network has ended.
    pub async fn recv(&mut self) -> Option<Event> {
        self.0.recv().await.map(|queued| queued.event)
    }

    /// Returns the next network event without waiting, if there is one.
    pub fn try_recv(&mut self) -> Option<Event> {
        self.0.try_recv().ok().map(|queued| queued.event)
    }
}

/// The sending end of the queue of network events.
#[derive(Clone, Debug)]
pub struct EventQueue {
    queue: mpsc::Sender<Queued>,
    room: Arc<Semaphore>,
    arriving: Arc<Semaphore>,
}

pub fn channel() -> (EventQueue, Events) {
    let (queue, events) = mpsc::channel(limits::EVENTS);
    let room = Arc::new(Semaphore::new(limits::EVENT_BYTES));
    let arriving = Arc::new(Semaphore::new(limits::ARRIVING_BYTES));
    (EventQueue { queue, room, arriving }, Events(events))
}

impl EventQueue {
    /// Adds `event` to the queue without waiting. Returns `event` if the queue does not accept it.
    pub fn offer(&self, event: Event) -> Result<(), Event> {
        self.queue.try_send(Queued { event, _room: None }).map_err(|error| error.into_inner().event)
    }

    /// Waits until the event queue has space, or until its receiving end is dropped.
    pub async fn room(&self) {
        let _ = self.queue.reserve().await;
    }

    /// Waits until the receiving end of the event queue is dropped.
    pub async fn deserted(&self) {
        self.queue.closed().await;
    }

    /// Adds `event` to the queue, after waiting for space if necessary. Returns false if the
    /// receiving end is dropped.
    pub async fn put(&self, event: Event) -> bool {
        self.queue.send(Queued { event, _room: None }).await.is_ok()
    }

    /// Waits for the memory of a direct message of `len` bytes that is about to arrive. The memory
    /// is reserved until the permit is dropped.
    pub async fn reserve(&self, len: u32) -> Option<OwnedSemaphorePermit> {
        // The reader refuses a message that is longer than the maximum.
        let large = (len as usize).min(limits::DIRECT_BYTES).saturating_sub(limits::SMALL_BYTES);
        // The semaphore is never closed.
        self.arriving.clone().acquire_many_owned(large as u32).await.ok()
    }

    /// Adds a direct message to the event queue, after waiting for space if necessary. The bytes of
    /// the message need space too. Returns false if the receiving end is dropped.
    pub async fn deliver(&self, from: NodeId, message: Bytes) -> bool {
        let Ok(bytes) = u32::try_from(message.len()) else { return false };
        let Ok(room) = self.room.clone().acquire_many_owned(bytes).await else { return false };
        self.queue
            .send(Queued { event: Event::Direct { from, message }, _room: Some(room) })
            .await
            .is_ok()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn the_memory_of_arriving_messages_is_bounded() {
        let (queue, _events) = channel();
        let arrives = |len: usize| queue.reserve(len as u32).now_or_never();
        let most = limits::ARRIVING_BYTES / (limits::DIRECT_BYTES - limits::SMALL_BYTES);
        let arriving: Vec<_> = (0..most).map(|_| arrives(limits::DIRECT_BYTES)).collect();
        assert!(arriving.iter().all(Option::is_some));
        assert!(arrives(limits::DIRECT_BYTES).is_none(), "one message too many");
        assert!(arrives(limits::SMALL_BYTES).is_some(), "a small message does not wait");
        drop(arriving);
        assert!(arrives(u32::MAX as usize).is_some(), "its reader refuses it");
    }
}
