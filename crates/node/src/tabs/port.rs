//! Access to a node for the server of an invitation link, and the task of each tab's connection.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use essaim_jobs::{BlobId, Diagnostic, NodeId, encode};
use essaim_store::Blobs;
use essaim_worker::{Chunk, Input};
use futures::{Sink, SinkExt, Stream, StreamExt, stream};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};

use super::givers::Givers;
use super::messages::{ALIVE_EVERY, Farewell, Order, PART_BYTES, Reply, SILENCE, TabHello, framed};
use super::offer::Prepared;
use super::roster::{Seat, TabReport};
use crate::segment::Segment;

/// Maximum number of queued events of all tabs. Each has at most one part of an output.
const EVENTS: usize = 64;
/// Maximum number of queued orders per tab. The chunks of all jobs that it may have are fewer.
const ORDERS: usize = 8_192;

/// Event for the part of the event loop that serves tabs.
#[derive(Debug)]
pub enum TabEvent {
    /// The link with this number is valid from now on, and no other one. It has had these volunteers.
    Link(Option<(u64, Givers)>, oneshot::Sender<()>),
    /// The user trusts the holders of the valid link.
    Trust,
    /// The volunteer of a tab agrees to be named, or does not.
    Named(NodeId, bool, oneshot::Sender<()>),
    /// Request for the record of the latest link.
    Givers(oneshot::Sender<Givers>),
    /// Request for the files of the user's latest job that was open to the link. It is dropped if there are none.
    LatestJob(oneshot::Sender<Segment>),
    /// Request for the node's store, which is dropped unless tabs may have this blob.
    Store(BlobId, oneshot::Sender<Arc<Blobs>>),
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
        let (events, queue) = mpsc::channel(EVENTS);
        let (publisher, status) = watch::channel(TabStatus::default());
        (TabPort { events, status }, queue, publisher)
    }

    /// Returns the latest state of the tabs, also after the node has ended.
    #[must_use]
    pub fn status(&self) -> TabStatus {
        self.status.borrow().clone()
    }

    /// Admits tabs with the link that has the number `link`, or none. All present tabs are sent away.
    pub async fn set_link(&self, link: Option<u64>) {
        self.ask(|done| TabEvent::Link(link.map(|link| (link, Givers::default())), done)).await;
    }

    /// Notes if the volunteer of a tab agrees to be named. Returns false if the node has ended.
    pub async fn set_named(&self, tab: NodeId, is_named: bool) -> bool {
        self.ask(|done| TabEvent::Named(tab, is_named, done)).await.is_some()
    }

    /// Sends a request to the event loop. A node that has ended gives no answer.
    async fn ask<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> TabEvent) -> Option<T> {
        let (to, answer) = oneshot::channel();
        self.events.send(request(to)).await.ok()?;
        answer.await.ok()
    }

    /// Returns the node's store if a blob is the program or a data file of a job that tabs work on. Blocks.
    pub(super) fn store_of(&self, blob: BlobId) -> Option<Arc<Blobs>> {
        tokio::runtime::Handle::current().block_on(self.ask(|to| TabEvent::Store(blob, to)))
    }

    /// Returns the length and the content of the program or a data file of a job that tabs work on.
    pub async fn file(
        &self,
        name: BlobId,
    ) -> Option<(u64, impl Stream<Item = io::Result<Bytes>> + use<>)> {
        let file = self.ask(|to| TabEvent::File(name, to)).await?;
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
        let (orders, queue) = mpsc::channel(ORDERS);
        let (farewell, told) = oneshot::channel();
        let connection = rand::random();
        let (admitted, report) = oneshot::channel();
        let seat = Seat { connection, orders, farewell };
        let is_node = hello.is_node;
        // Without a node, the seat is dropped.
        let _ = self.events.send(TabEvent::Hello(link, hello, address, seat, admitted)).await;
        if let Ok((tab, is_new)) = report.await {
            on_admitted(&tab, is_new);
        }
        let farewell = tokio::select! {
            biased;
            told = told => return told.unwrap_or(Farewell::Ended),
            () = send_orders(queue, to, is_node) => Farewell::Lost,
            farewell = self.receive(connection, from) => farewell,
        };
        let _ = self.events.send(TabEvent::Gone(connection)).await;
        farewell
    }

    /// Passes the messages of a tab to the event loop.
    async fn receive(&self, connection: u64, from: impl Stream<Item = Option<Bytes>>) -> Farewell {
        let mut from = std::pin::pin!(from);
        let began = Instant::now();
        let mut signs = 0;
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

impl TabPort {
    /// Works as [`TabPort::set_link`] does, for a link that has had volunteers before.
    pub async fn continue_link(&self, link: u64, givers: Givers) {
        self.ask(|done| TabEvent::Link(Some((link, givers)), done)).await;
    }

    /// Believes the holders of the valid link, unless they have returned a wrong result.
    pub async fn trust(&self) {
        // A node that has ended has no tabs.
        let _ = self.events.send(TabEvent::Trust).await;
    }

    /// Waits until there is a job that tabs would work on, or until the node has ended.
    pub async fn wait_for_job(&self) {
        let _ = self.status.clone().wait_for(|status| !status.jobs.is_empty()).await;
    }

    /// Returns the files of the user's latest job that was open to the link. They stay open for a while after the job's
    /// end, even if they are deleted.
    pub async fn latest_job(&self) -> Option<Segment> {
        self.ask(TabEvent::LatestJob).await
    }

    /// Returns the record of the latest link, unless the node has ended.
    pub async fn givers(&self) -> Option<Givers> {
        self.ask(TabEvent::Givers).await
    }
}

/// Sends the queued orders to a tab, until that fails. A queue without a sender just stays empty.
async fn send_orders(mut queue: mpsc::Receiver<Order>, to: impl Sink<Bytes>, is_node: bool) {
    let mut to = std::pin::pin!(to);
    let mut alive = tokio::time::interval(ALIVE_EVERY);
    loop {
        let order = tokio::select! {
            Some(order) = queue.recv() => order,
            _ = alive.tick() => Order::Alive,
        };
        let message = match &order {
            Order::Run { .. } => last_message(order, &mut to).await,
            Order::Job { manifest, .. } if is_node => Some(framed(&order, manifest)),
            Order::Job { payload, .. } => Some(framed(&order, payload)),
            _ => Some(framed(&order, &[])),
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
        input.upgrade().map(|held| (encode(&(held.chunk, &held.file)), held.input.len()))?;
    let head = payload.len();
    for at in (0..len).step_by(PART_BYTES) {
        if at > 0 {
            to.send(framed(&Order::Part { job, chunk }, &std::mem::take(&mut payload)))
                .await
                .ok()?;
        }
        let part = read(&input.upgrade()?.input, at);
        payload.extend(part.await.ok()?);
    }
    Some(framed(&Order::Run { job, chunk, head, input }, &payload))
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
