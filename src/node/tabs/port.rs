//! Access to a node for the server of an invitation link, and the task of each tab's connection.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use essaim_jobs::{BlobId, Diagnostic, encode};
use essaim_worker::{Chunk, Input};
use futures::{Sink, SinkExt, Stream, StreamExt, stream};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};

use super::messages::{Farewell, Order, PART_BYTES, Reply, TabHello};
use super::offer::Prepared;
use super::roster::{Seat, TabReport};

/// Maximum number of queued events of all tabs. Each has at most one part of an output.
const EVENTS: usize = 64;
/// Maximum number of queued orders per tab. The chunks of all jobs that it may have are fewer.
const ORDERS: usize = 8_192;
/// Interval between two signs of life, from either side.
const ALIVE_EVERY: Duration = Duration::from_secs(2);
/// Time without a message after which a tab counts as gone. It is frozen, or has lost its network.
const SILENCE: Duration = Duration::from_secs(10);

/// Event for the part of the event loop that serves tabs.
#[derive(Debug)]
pub enum TabEvent {
    /// The link with this number is valid from now on, and no other one.
    Link(Option<u64>, oneshot::Sender<()>),
    /// A tab has connected with a link. The channel receives its description if it is admitted,
    /// and true if the node did not know it.
    Hello(u64, TabHello, IpAddr, Seat, oneshot::Sender<(TabReport, bool)>),
    /// A message has arrived on a connection.
    Reply(u64, Reply, Vec<u8>),
    /// A connection has ended.
    Gone(u64),
    /// A holder of the link wants the program or a data file of a job.
    File(BlobId, oneshot::Sender<Input>),
    /// The inputs of chunks have arrived, for the job with this number.
    Fetched(u32, Vec<Chunk>),
    /// The program of the job with this number has been converted for browsers.
    Prepared(u32, Result<Prepared, Diagnostic>),
}

/// State of a node's tabs. It is updated ten times per second, and when one of their jobs ends.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TabStatus {
    /// True if a link is valid.
    pub is_invited: bool,
    /// Tabs that are connected, or were since the link was made.
    pub tabs: Vec<TabReport>,
    /// Names of the first jobs that tabs would work on.
    pub jobs: Vec<String>,
}

/// Handle through which browsers lend their cores to a node. It does not keep the node running.
#[derive(Clone, Debug)]
pub struct TabPort {
    pub(crate) events: mpsc::Sender<TabEvent>,
    status: watch::Receiver<TabStatus>,
}

impl TabPort {
    /// Creates a handle, and the event loop's ends of its channels.
    pub(crate) fn new() -> (TabPort, mpsc::Receiver<TabEvent>, watch::Sender<TabStatus>) {
        let ((events, queue), (publisher, status)) =
            (mpsc::channel(EVENTS), watch::channel(TabStatus::default()));
        (TabPort { events, status }, queue, publisher)
    }

    /// Returns the latest state of the tabs, also after the node has ended.
    #[must_use]
    pub fn status(&self) -> TabStatus {
        self.status.borrow().clone()
    }

    /// Admits tabs with the link that has the number `link`, or none. All present tabs are sent away.
    pub async fn set_link(&self, link: Option<u64>) {
        let (done, wait) = oneshot::channel();
        // A node that has ended has no tabs.
        let _ = self.events.send(TabEvent::Link(link, done)).await;
        let _ = wait.await;
    }

    /// Returns the length and the content of the program or a data file of a job that tabs work on.
    pub async fn file(
        &self,
        name: BlobId,
    ) -> Option<(u64, impl Stream<Item = io::Result<Bytes>> + use<>)> {
        let (to, file) = oneshot::channel();
        self.events.send(TabEvent::File(name, to)).await.ok()?;
        let file = file.await.ok()?;
        let len = file.len();
        Some((len, stream::iter((0..len).step_by(PART_BYTES)).then(move |at| read(&file, at))))
    }

    /// Lets a tab work until either side ends the connection, and returns the reason. `from` yields
    /// the tab's messages, or `None` for anything else that it sends. `on_admitted` is called first,
    /// unless the node refuses the tab; its second argument is true if the node did not know the tab.
    pub async fn serve(
        &self,
        (link, hello, address): (u64, TabHello, IpAddr),
        (to, from): (impl Sink<Bytes>, impl Stream<Item = Option<Bytes>>),
        on_admitted: impl FnOnce(&TabReport, bool),
    ) -> Farewell {
        let ((orders, queue), (farewell, told)) = (mpsc::channel(ORDERS), oneshot::channel());
        let (connection, (admitted, report)) = (rand::random(), oneshot::channel());
        let seat = Seat { connection, orders, farewell };
        // Without a node, the seat is dropped.
        let _ = self.events.send(TabEvent::Hello(link, hello, address, seat, admitted)).await;
        if let Ok((tab, is_new)) = report.await {
            on_admitted(&tab, is_new);
        }
        let farewell = tokio::select! {
            biased;
            told = told => return told.unwrap_or(Farewell::Ended),
            () = send_orders(queue, to) => Farewell::Lost,
            farewell = self.receive(connection, from) => farewell,
        };
        let _ = self.events.send(TabEvent::Gone(connection)).await;
        farewell
    }

    /// Passes the messages of a tab to the event loop.
    async fn receive(&self, connection: u64, from: impl Stream<Item = Option<Bytes>>) -> Farewell {
        let (mut from, began, mut signs) = (std::pin::pin!(from), Instant::now(), 0);
        while let Ok(Some(message)) = timeout(SILENCE, from.next()).await {
            match message.as_deref().map(Reply::decode) {
                Some(None) => return Farewell::Misbehaved,
                // A proxy may send pings of its own.
                None | Some(Some((Reply::Alive, _))) => {
                    signs += 1;
                    if signs > 10 + 2 * began.elapsed().as_secs() {
                        return Farewell::Misbehaved;
                    }
                }
                Some(Some((reply, payload))) => {
                    let event = TabEvent::Reply(connection, reply, payload.to_vec());
                    if self.events.send(event).await.is_err() {
                        return Farewell::Ended;
                    }
                }
            }
        }
        Farewell::Lost
    }
}

/// Sends the queued orders to a tab, until that fails. A queue without a sender just stays empty.
async fn send_orders(mut queue: mpsc::Receiver<Order>, to: impl Sink<Bytes>) {
    let (mut to, mut alive) = (std::pin::pin!(to), tokio::time::interval(ALIVE_EVERY));
    loop {
        let order = tokio::select! {
            Some(order) = queue.recv() => order,
            _ = alive.tick() => Order::Alive,
        };
        let message = match &order {
            Order::Run { .. } => last_message(order, &mut to).await,
            Order::Job { payload, .. } => Some(order.encode(payload)),
            _ => Some(order.encode(&[])),
        };
        let Some(message) = message else { continue };
        if to.send(message).await.is_err() {
            return;
        }
    }
}

/// Sends the input of an [`Order::Run`] except its last part, and returns the message with that one.
/// Returns `None` if the chunk is not needed any more, or cannot be sent. It then becomes late.
async fn last_message(order: Order, to: &mut (impl Sink<Bytes> + Unpin)) -> Option<Bytes> {
    let Order::Run { job, chunk, input, .. } = order else { return None };
    let (mut payload, len) =
        input.upgrade().map(|it| (encode(&(it.chunk, &it.file)), it.input.len()))?;
    let head = payload.len();
    for at in (0..len).step_by(PART_BYTES) {
        if at > 0 {
            to.send(Order::Part { job, chunk }.encode(&std::mem::take(&mut payload))).await.ok()?;
        }
        let part = read(&input.upgrade()?.input, at);
        payload.extend(part.await.ok()?);
    }
    Some(Order::Run { job, chunk, head, input }.encode(&payload))
}

/// Reads the part of an input or a file that begins at offset `at`.
fn read(input: &Input, at: u64) -> impl Future<Output = io::Result<Bytes>> + use<> {
    let part = input.part(at, PART_BYTES as u64);
    async move {
        match part {
            Input::Bytes(bytes) => Ok(bytes),
            Input::File(_) => tokio::task::spawn_blocking(move || part.bytes()).await?,
        }
    }
}
