//! Direct messages from one node to another. They are length-prefixed frames (u32, big-endian) on
//! one long-lived stream per direction. A writer task per peer keeps the messages in order and
//! applies back-pressure to senders; a reader task per incoming stream applies back-pressure to the
//! peer.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use essaim_base::locking::Locking;
use essaim_jobs::NodeId;
use futures::io::{
    AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader, BufWriter, ReadHalf, WriteHalf,
};
use libp2p::Stream;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::{Instant, timeout};
use tracing::Instrument;

use super::event_queue::{Event, EventQueue};
use crate::connecting::commands::Client;
use crate::connecting::framing::{read_body, read_head, with_stall_timeout, write_all};
use crate::connecting::streams::Kind;
use crate::limits;
use crate::naming::addr;
use crate::naming::peer_names::span;
use crate::tuning::TRANSFERS;

/// Reason why a message was not sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    /// The message is longer than [`limits::DIRECT_BYTES`].
    #[error("a message of {0} bytes exceeds the limit of {max} bytes", max = limits::DIRECT_BYTES)]
    TooLarge(usize),
    /// The queue of messages to the recipient is full. The recipient, or the path to it, is slow.
    #[error("the queue of messages to {0} is full")]
    Full(NodeId),
    /// The message cannot be delivered to its recipient.
    #[error("{node} cannot be reached: {reason}")]
    Unreachable {
        /// Recipient of the undelivered message.
        node: NodeId,
        /// Human-readable reason why the message cannot be delivered.
        reason: String,
    },
    /// The node's network layer has been shut down.
    #[error("the network is shut down")]
    Closed,
}

/// State of the stream for sending queued messages to a peer.
#[derive(Clone, Debug)]
enum Stage {
    Opening,
    Open,
    Failed(String),
}

#[derive(Clone, Debug)]
struct Outbox {
    queue: mpsc::Sender<Frame>,
    room: Arc<Semaphore>,
    stage: watch::Receiver<Stage>,
    /// Tells the writer that there is a better connection.
    moved: Arc<Notify>,
}

#[derive(Debug)]
struct Frame {
    bytes: Bytes,
    _room: OwnedSemaphorePermit,
    /// Part of the memory for large queues, which all peers share. `None` if the queue is small.
    _shared: Option<OwnedSemaphorePermit>,
}

impl Outbox {
    /// True if the queue, with the memory reserved for its next message, is not small any more.
    fn is_large(&self) -> bool {
        limits::OUTBOX_BYTES - self.room.available_permits() > limits::SMALL_BYTES
    }
}

/// Queues of direct messages, one queue per recipient.
#[derive(Clone, Debug)]
pub struct Outboxes(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    client: Client,
    events: EventQueue,
    /// Memory for the large queues of all peers.
    room: Arc<Semaphore>,
    /// Channel that is open until the queues are closed and all message-writing tasks have ended.
    writers: watch::Sender<()>,
}

#[derive(Debug)]
struct State {
    /// Message queues by peer, at most [`limits::OUTBOXES`].
    boxes: HashMap<NodeId, Outbox>,
    /// Receiver of [`Shared::writers`], of which each message-writing task holds a clone. None once
    /// the queues are closed.
    running: Option<watch::Receiver<()>>,
}

impl Outboxes {
    pub fn new(client: Client, events: EventQueue) -> Outboxes {
        let (writers, running) = watch::channel(());
        let state = State { boxes: HashMap::new(), running: Some(running) };
        let room = Arc::new(Semaphore::new(limits::OUTBOXES_BYTES));
        Outboxes(Arc::new(Shared { state: Mutex::new(state), client, events, room, writers }))
    }

    /// Queues a message for a peer without waiting.
    pub fn post(&self, to: NodeId, message: Bytes) -> Result<(), SendError> {
        let size = size(&message)?;
        for _ in 0..2 {
            let outbox = self.outbox(to)?;
            let full = |_| SendError::Full(to);
            let room = outbox.room.clone().try_acquire_many_owned(size).map_err(full)?;
            let shared = outbox
                .is_large()
                .then(|| self.0.room.clone().try_acquire_many_owned(size).map_err(full))
                .transpose()?;
            let frame = Frame { bytes: message.clone(), _room: room, _shared: shared };
            match outbox.queue.try_send(frame) {
                Ok(()) => return Ok(()),
                Err(mpsc::error::TrySendError::Full(_)) => return Err(SendError::Full(to)),
                // The writer has just ended, so the second attempt makes a new outbox.
                Err(mpsc::error::TrySendError::Closed(_)) => {}
            }
        }
        // The new writer has ended at once: the runtime that it would run on is being shut down.
        Err(SendError::Closed)
    }

    /// Queues a message once the peer is connected and the queue has space.
    pub async fn send(&self, to: NodeId, message: Bytes) -> Result<(), SendError> {
        let size = size(&message)?;
        loop {
            let mut outbox = self.outbox(to)?;
            let opened = outbox.stage.wait_for(|stage| !matches!(stage, Stage::Opening));
            let Ok(stage) = opened.await.map(|stage| stage.clone()) else { continue };
            if let Stage::Failed(reason) = stage {
                return Err(SendError::Unreachable { node: to, reason });
            }
            let Ok(room) = outbox.room.clone().acquire_many_owned(size).await else { continue };
            let shared = if outbox.is_large() {
                self.0.room.clone().acquire_many_owned(size).await.ok()
            } else {
                None
            };
            let frame = Frame { bytes: message.clone(), _room: room, _shared: shared };
            if outbox.queue.send(frame).await.is_ok() {
                return Ok(());
            }
        }
    }

    /// Opens the stream to a peer ahead of the first message, which saves that one a round trip.
    pub fn prepare(&self, to: NodeId) {
        // The first message meets the same error.
        let _ = self.outbox(to);
    }

    /// True if there is a stream of messages to the peer, or one is being opened.
    pub fn is_open(&self, to: NodeId) -> bool {
        self.0.state.locked().boxes.contains_key(&to)
    }

    /// Continues the messages to a peer on the best connection to it. Intended for a peer with a
    /// new connection that is better than the previous ones.
    pub fn reopen(&self, to: NodeId) {
        if let Some(outbox) = self.0.state.locked().boxes.get(&to) {
            outbox.moved.notify_one();
        }
    }

    /// Closes all message queues, and waits up to `limit` for the queued messages to arrive.
    pub async fn close(&self, limit: Duration) {
        let closed = State { boxes: HashMap::new(), running: None };
        let was_open = std::mem::replace(&mut *self.0.state.locked(), closed).running.is_some();
        if was_open {
            let _ = timeout(limit, self.0.writers.closed()).await;
        }
    }

    fn outbox(&self, to: NodeId) -> Result<Outbox, SendError> {
        let mut state = self.0.state.locked();
        let running = state.running.clone().ok_or(SendError::Closed)?;
        // A writer that was cancelled leaves a closed queue in the table.
        if let Some(outbox) = state.boxes.get(&to).filter(|outbox| !outbox.queue.is_closed()) {
            return Ok(outbox.clone());
        }
        if state.boxes.len() >= limits::OUTBOXES {
            return Err(SendError::Full(to));
        }
        let (queue, frames) = mpsc::channel(limits::OUTBOX_MESSAGES);
        let (told, stage) = watch::channel(Stage::Opening);
        let room = Arc::new(Semaphore::new(limits::OUTBOX_BYTES));
        let moved = Arc::new(Notify::new());
        let outbox = Outbox { queue, room, stage, moved: Arc::clone(&moved) };
        state.boxes.insert(to, outbox.clone());
        let writer = Writer { shared: self.0.clone(), node: to, frames, told, moved };
        tokio::spawn(async move {
            writer.run().instrument(span(to)).await;
            drop(running);
        });
        Ok(outbox)
    }
}

fn size(message: &Bytes) -> Result<u32, SendError> {
    match u32::try_from(message.len()) {
        Ok(size) if message.len() <= limits::DIRECT_BYTES => Ok(size),
        _ => Err(SendError::TooLarge(message.len())),
    }
}

/// Task that sends the queued messages to one peer.
struct Writer {
    shared: Arc<Shared>,
    node: NodeId,
    frames: mpsc::Receiver<Frame>,
    told: watch::Sender<Stage>,
    moved: Arc<Notify>,
}

/// Reason why a stream of direct messages ends as planned.
enum End {
    /// The queue was closed, or has been idle for too long.
    Closed,
    /// The messages continue on a better connection.
    Moved,
}

impl Writer {
    async fn run(mut self) {
        let peer = addr::peer_id(self.node);
        let reason = loop {
            let stream = match self.shared.client.open(peer, Kind::Direct).await {
                Ok(stream) => stream,
                Err(error) => break Some(error.to_string()),
            };
            self.told.send_replace(Stage::Open);
            match self.write(stream).await {
                Ok(End::Moved) => {}
                Ok(End::Closed) => break None,
                Err(error) => break Some(error.to_string()),
            }
        };
        self.retire(reason).await;
    }

    /// Sends queued messages until the stream has to end. Then waits until everything has arrived.
    async fn write(&mut self, stream: Stream) -> io::Result<End> {
        let (mut back, out) = stream.split();
        let mut out = BufWriter::with_capacity(64 << 10, out);
        let mut byte = [0];
        let mut written: Option<Instant> = None;
        loop {
            let frame = tokio::select! {
                frame = self.frames.recv() => frame,
                // The peer never sends on this stream, so a read returns only when the peer or the
                // connection has closed it.
                _ = back.read(&mut byte) => return Err(io::ErrorKind::ConnectionReset.into()),
                () = self.moved.notified() => {
                    // The previous connection may be dead. Then recent messages on it are lost.
                    let is_recent = written.is_some_and(|at| at.elapsed() < TRANSFERS.recent);
                    let patience = if is_recent { TRANSFERS.moving } else { TRANSFERS.moving_idle };
                    let arrived = timeout(patience, arrived(out, back)).await;
                    if is_recent && !matches!(arrived, Ok(Ok(()))) {
                        self.shared.events.put(Event::Unreachable(self.node)).await;
                    }
                    return Ok(End::Moved);
                }
                () = tokio::time::sleep(TRANSFERS.outbox_idle) => {
                    // Messages queued at this very moment are still written before the task ends.
                    self.unlist();
                    continue;
                }
            };
            let Some(frame) = frame else {
                return arrived(out, back).await.map(|()| End::Closed);
            };
            put(&mut out, frame).await?;
            while let Ok(frame) = self.frames.try_recv() {
                put(&mut out, frame).await?;
            }
            with_stall_timeout(out.flush()).await?;
            written = Some(Instant::now());
        }
    }

    /// Removes the peer's message queue from the table, and then closes the queue. Because of this
    /// order, a sender that finds the queue closed finds another.
    fn unlist(&mut self) {
        let mut state = self.shared.state.locked();
        let ours = |outbox: &Outbox| outbox.stage.same_channel(&self.told.subscribe());
        if state.boxes.get(&self.node).is_some_and(ours) {
            state.boxes.remove(&self.node);
        }
        drop(state);
        self.frames.close();
    }

    /// Closes the message queue, and reports the peer as unreachable if messages were lost.
    async fn retire(mut self, reason: Option<String>) {
        self.unlist();
        let mut lost = reason.is_some();
        while self.frames.recv().await.is_some() {
            lost = true;
        }
        if let Some(reason) = reason {
            tracing::debug!(reason, "direct messages end");
            self.told.send_replace(Stage::Failed(reason));
        }
        if lost {
            self.shared.events.put(Event::Unreachable(self.node)).await;
        }
    }
}

async fn put(out: &mut BufWriter<WriteHalf<Stream>>, frame: Frame) -> io::Result<()> {
    // The length was checked when the message was queued.
    let len = frame.bytes.len() as u32;
    in_time(len, async {
        write_all(out, &len.to_be_bytes()).await?;
        write_all(out, &frame.bytes).await
    })
    .await
}

/// Runs the transfer of a message of `len` bytes, and fails if its average rate is too low. A peer
/// that reads or writes a byte now and then would otherwise hold the message's memory for ever.
async fn in_time<T>(len: u32, transfer: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let most =
        TRANSFERS.stall + Duration::from_secs(u64::from(len) / limits::SLOWEST_MESSAGE as u64);
    timeout(most, transfer).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Closes a stream, and waits until the peer has read all sent data. The peer then closes the
/// stream too.
async fn arrived(
    mut out: BufWriter<WriteHalf<Stream>>,
    mut back: ReadHalf<Stream>,
) -> io::Result<()> {
    with_stall_timeout(async {
        out.close().await?;
        back.read(&mut [0]).await.map(|_| ())
    })
    .await
}

/// Reads the next direct message from a stream, once there is memory for it. The permit reserves
/// the memory. Returns none if the stream ends before the message.
pub async fn next_message(
    stream: &mut (impl AsyncRead + Unpin),
    events: &EventQueue,
) -> io::Result<Option<(Vec<u8>, Option<OwnedSemaphorePermit>)>> {
    let Some(head) = read_head(stream).await? else { return Ok(None) };
    let len = u32::from_be_bytes(head);
    let room = events.reserve(len).await;
    let message = in_time(len, read_body(stream, len, limits::DIRECT_BYTES)).await?;
    Ok(Some((message, room)))
}

/// Reads a peer's direct messages from a stream. Ends with the stream, at a message that breaks a
/// rule, or when the application drops the queue.
pub async fn read(stream: Stream, from: NodeId, events: EventQueue) {
    let mut stream = BufReader::with_capacity(64 << 10, stream);
    loop {
        match next_message(&mut stream, &events).await {
            // The memory stays reserved until the message is in the queue.
            Ok(Some((message, _room))) => {
                if !events.deliver(from, message.into()).await {
                    return;
                }
            }
            Ok(None) => {
                // The close tells the writer that everything has arrived.
                let _ = with_stall_timeout(stream.close()).await;
                return;
            }
            Err(error) => {
                tracing::debug!(%error, "a stream of direct messages broke");
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;
    use crate::tests::{Node, config, eventually};
    use crate::tuning::CONNECTIONS;

    #[tokio::test]
    async fn messages_follow_a_peer_that_has_started_anew_without_closing_its_connection() {
        let mut one = Node::new(config()).await;
        let peer = || Config { seed: [7; 32], peers: vec![one.addr()], ..config() };
        let [first, second] = [peer(), peer()];
        let mut before = Node::new(first).await;
        one.up(before.id()).await;
        one.net.send(before.id(), Bytes::from_static(b"first")).await.unwrap();
        before.direct().await;
        tokio::time::sleep(CONNECTIONS.simultaneous).await;
        let mut anew = Node::new(second).await;
        anew.up(one.id()).await;
        let repeat = eventually("a message arrives", || async {
            one.net.send(before.id(), Bytes::from_static(b"again")).await.is_err()
        });
        tokio::select! {
            (from, _) = anew.direct() => assert_eq!(from, one.id()),
            () = repeat => panic!("the peer cannot be reached"),
        }
    }

    #[tokio::test]
    async fn the_stream_for_an_answer_is_opened_before_the_question_is_read() {
        let (one, mut other) = Node::pair().await;
        let streams = |node: &Node| node.net.outboxes.0.state.locked().boxes.len();
        assert_eq!((streams(&one), streams(&other)), (0, 0), "silent peers need none");
        assert_eq!(one.net.post(other.id(), Bytes::from_static(b"a question")), Ok(()));
        other.direct().await;
        assert_eq!((streams(&one), streams(&other)), (1, 1));
    }
}
