//! The task that exchanges one blob with peers. It carries out the outputs of the exchange's state
//! machine, and feeds the state machine with inputs.

use std::collections::{HashMap, HashSet, VecDeque};
use std::io;
use std::sync::{Arc, OnceLock};

use blob_exchange::{Config, Exchange, Input, Layout, Output, Tuning};
use bytes::Bytes;
use essaim_base::blob::Pieces;
use essaim_jobs::{BlobId, BlobRef, NodeId};
use futures::channel::oneshot;
use libp2p::Stream;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, sleep_until};

use super::ServePieces;
use super::check_times::CheckTimes;
use super::session::{self, Session, SessionContext, TaskInput};
use crate::connecting::commands::Client;
use crate::connecting::streams::Kind;
use crate::limits;
use crate::naming::addr;
use crate::transferring::blob_fetch::FetchError;
use crate::transferring::packing::Packer;
use crate::transferring::upload_limit::UploadLimit;
use crate::tuning::TRANSFERS;

/// This node, with the means by which all of its exchanges reach their peers.
#[derive(Clone)]
pub struct Uplink {
    pub node: NodeId,
    pub client: Client,
    pub upload: UploadLimit,
    pub packer: Packer,
}

/// Components needed to create the task that exchanges one blob.
pub(super) struct Parts {
    pub(super) uplink: Uplink,
    pub(super) name: BlobRef,
    pub(super) layout: Layout,
    pub(super) pieces: Arc<dyn Pieces>,
    pub(super) serve: ServePieces,
    pub(super) inputs: mpsc::Sender<TaskInput>,
    pub(super) queue: mpsc::Receiver<TaskInput>,
}

/// Result of a background operation during a blob exchange.
enum BackgroundResult {
    /// A peer's response to a proposed blob exchange.
    Proposed(NodeId, Option<Stream>),
    /// A piece of the blob, encoded for sending to a peer.
    Encoded(NodeId, u64, u32, Option<Bytes>),
}

/// A caller waiting for a blob to be downloaded.
struct Waiting {
    number: u64,
    done: oneshot::Sender<Result<(), FetchError>>,
    /// True if further sources of the blob may still be added to the download.
    seeking: bool,
}

/// State of the task that exchanges one blob.
pub(super) struct Task {
    parts: Parts,
    exchange: Exchange,
    start: Instant,
    check_times: CheckTimes,
    /// Open sessions with peers, at most [`Tuning::sessions`]. The sessions that the exchange is
    /// about to close are not counted.
    sessions: HashMap<NodeId, Session>,
    number: u64,
    /// Callers waiting for the whole blob to be downloaded, usually one.
    waiting: Vec<Waiting>,
    /// Possible sources of the blob that are waiting to be dialled, at most [`limits::CANDIDATES`].
    /// Further sources are ignored.
    candidates: VecDeque<NodeId>,
    /// Possible sources of the blob that are being dialled, at most [`limits::PROPOSALS`].
    dialling: HashSet<NodeId>,
    /// Background operations, such as dialling peers and encoding pieces. As many pieces are
    /// encoded as the exchange uploads at once.
    background: JoinSet<BackgroundResult>,
    /// True if the exchange downloads pieces of the blob, false if it only uploads them.
    taking: bool,
    /// Copy of the blob that the store has now. An exchange can outlive its storage, as that of an output which has become
    /// an input. The store is asked once after each new session.
    spare: Arc<OnceLock<Option<Arc<dyn Pieces>>>>,
}

impl Task {
    pub(super) fn new(parts: Parts) -> Task {
        Task {
            exchange: exchange(&parts),
            parts,
            start: Instant::now(),
            check_times: CheckTimes::default(),
            sessions: HashMap::new(),
            number: 0,
            waiting: Vec::new(),
            candidates: VecDeque::new(),
            dialling: HashSet::new(),
            background: JoinSet::new(),
            taking: true,
            spare: Arc::default(),
        }
    }

    /// Runs the exchange of a blob until it has been idle for a while. An idle exchange has no
    /// session and no download.
    pub(super) async fn run(mut self) {
        // glibc keeps twice as much free memory as the largest block that it has freed (mallopt(3)). Otherwise
        // it would return the buffer of each piece to the system, and fault it in again.
        drop(std::hint::black_box(Vec::<u8>::with_capacity(4 << 20)));
        loop {
            self.dial();
            self.obey();
            self.waiting.retain(|waiting| !waiting.done.is_canceled());
            if self.exchange.is_complete() {
                self.answer(Ok(()));
            } else if !self.waiting.is_empty() && self.is_hopeless() {
                self.answer(Err(FetchError::NoSource(self.parts.name.id)));
            }
            self.take();
            self.close_useless_sessions();
            let idle = self.waiting.is_empty() && self.sessions.is_empty();
            let now = self.start.elapsed();
            let check = self.exchange.deadline().map(|due| self.check_times.next(now, due));
            let deadline = check.map(|at| self.start + at);
            tokio::select! {
                input = self.parts.queue.recv() => match input {
                    Some(input) => self.on_input(input),
                    None => return,
                },
                Some(done) = self.background.join_next() => if let Ok(result) = done {
                    self.on_background_result(result);
                },
                () = sleep_until(deadline.unwrap_or(self.start)), if deadline.is_some() => {
                    self.tell(Input::Tick);
                    self.watch();
                }
                // A waiting caller may have been dropped without notice.
                () = sleep(TRANSFERS.waiting_check), if !self.waiting.is_empty() => {}
                () = sleep(TRANSFERS.linger), if idle => return,
            }
        }
    }

    fn on_input(&mut self, input: TaskInput) {
        match input {
            TaskInput::Wanted(number, pieces, done) => self.wanted(number, pieces, done),
            TaskInput::Source(peer) => {
                let known = self.candidates.contains(&peer) || peer == self.parts.uplink.node;
                if !known && self.candidates.len() < limits::CANDIDATES {
                    self.candidates.push_back(peer);
                }
            }
            TaskInput::NoMoreSources(number) => {
                for waiting in self.waiting.iter_mut().filter(|waiting| waiting.number == number) {
                    waiting.seeking = false;
                }
            }
            TaskInput::Inbound(peer, stream, share) if self.is_useful() => {
                self.open(peer, stream, false, Some(share));
            }
            // The peer notices that its stream was dropped.
            TaskInput::Inbound(..) => {}
            TaskInput::Input(number, input) => {
                let (Input::Message { from: peer, .. }
                | Input::BytesReceived { from: peer, .. }
                | Input::PieceReceived { from: peer, .. }
                | Input::PieceSent { to: peer, .. }) = &input
                else {
                    return;
                };
                if self.is_current(*peer, number) {
                    self.note(&input);
                    self.tell(input);
                }
            }
            TaskInput::Closed(peer, number) => {
                if self.is_current(peer, number)
                    && let Some(session) = self.sessions.remove(&peer)
                {
                    tracing::debug!(%peer, pieces = session.taken, blob = %self.parts.name.id, "a session about a blob has ended");
                    self.tell(Input::Disconnected(peer));
                }
            }
            // The session may have ended with an earlier storage, whose blob was evicted.
            TaskInput::Disk(peer, number, reason) => {
                if self.is_current(peer, number) {
                    self.answer(Err(FetchError::Disk { id: self.parts.name.id, reason }));
                }
            }
        }
    }

    /// Counts the pieces received from each peer, for the log.
    fn note(&mut self, input: &Input) {
        let Input::PieceReceived { from, valid: true, .. } = input else { return };
        let Some(session) = self.sessions.get_mut(from) else { return };
        session.taken += 1;
        if session.taken == 1 {
            tracing::debug!(peer = %from, blob = %self.parts.name.id, "the first piece of a blob has arrived from a source");
        }
    }

    /// Logs sources of the blob that have become silent or slow.
    fn watch(&mut self) {
        for source in self.exchange.sources() {
            let Some(session) = self.sessions.get_mut(&source.node) else { continue };
            if source.degraded && !session.degraded {
                tracing::debug!(peer = %source.node, blob = %self.parts.name.id, "a source is silent or slow: its pieces are requested from others");
            }
            session.degraded = source.degraded;
        }
    }

    /// Registers a caller that is waiting for the whole blob. A download into the same storage
    /// joins the running exchange.
    fn wanted(
        &mut self,
        number: u64,
        pieces: Arc<dyn Pieces>,
        done: oneshot::Sender<Result<(), FetchError>>,
    ) {
        if !Arc::ptr_eq(&pieces, &self.parts.pieces) {
            if self.waiting.iter().any(|waiting| !waiting.done.is_canceled()) {
                let _ = done.send(Err(FetchError::Elsewhere(self.parts.name.id)));
                return;
            }
            // Peers served from the previous storage will open new sessions.
            self.sessions.clear();
            self.parts.pieces = pieces;
            self.exchange = exchange(&self.parts);
            self.start = Instant::now();
            self.check_times = CheckTimes::default();
            self.taking = true;
        }
        self.waiting.push(Waiting { number, done, seeking: true });
    }

    /// Pauses the download while no caller waits for the blob, and resumes it otherwise. Uploads
    /// continue in any case.
    fn take(&mut self) {
        let take = !self.waiting.is_empty();
        if take != self.taking {
            self.taking = take;
            self.tell(Input::SetDownloading(take));
            self.obey();
        }
    }

    /// True if this node downloads the blob, or has pieces of it for others.
    fn is_useful(&self) -> bool {
        !self.waiting.is_empty() || self.exchange.count() > 0
    }

    /// Closes all sessions if they are of no use to either side. Nodes that search for the same
    /// blob have sessions with one another, even if nobody has it. After the search, these sessions
    /// would stay open for minutes.
    fn close_useless_sessions(&mut self) {
        if self.is_useful() {
            return;
        }
        let peers: Vec<NodeId> = self.sessions.drain().map(|(peer, _)| peer).collect();
        peers.into_iter().for_each(|peer| self.tell(Input::Disconnected(peer)));
    }

    fn answer(&mut self, result: Result<(), FetchError>) {
        for waiting in self.waiting.drain(..) {
            let _ = waiting.done.send(result.clone());
        }
    }

    /// True if no peer can provide the missing pieces of the blob. No source is left, and none can
    /// be named.
    fn is_hopeless(&self) -> bool {
        let seeking = self.waiting.iter().any(|waiting| waiting.seeking);
        !seeking
            && self.sessions.is_empty()
            && self.candidates.is_empty()
            && self.dialling.is_empty()
    }

    fn is_current(&self, peer: NodeId, number: u64) -> bool {
        self.sessions.get(&peer).is_some_and(|session| session.number == number)
    }

    /// Connects to possible sources of the blob, and proposes an exchange to each of them.
    fn dial(&mut self) {
        while self.dialling.len() < limits::PROPOSALS
            && let Some(peer) = self.candidates.pop_front()
        {
            if self.sessions.contains_key(&peer) || !self.dialling.insert(peer) {
                continue;
            }
            let client = self.parts.uplink.client.clone();
            let name = self.parts.name;
            self.background.spawn(async move {
                let proposed = async {
                    let mut stream = client.open(addr::peer_id(peer), Kind::Pieces).await.ok()?;
                    session::propose(&mut stream, name).await.ok()?;
                    Some(stream)
                };
                BackgroundResult::Proposed(peer, proposed.await)
            });
        }
    }

    fn on_background_result(&mut self, result: BackgroundResult) {
        match result {
            BackgroundResult::Proposed(peer, stream) => {
                self.dialling.remove(&peer);
                match stream {
                    Some(stream) => self.open(peer, stream, true, None),
                    None => tracing::debug!(%peer, "no session about a blob"),
                }
            }
            BackgroundResult::Encoded(to, number, piece, bytes) => {
                let Some(session) =
                    self.sessions.get(&to).filter(|session| session.number == number)
                else {
                    return;
                };
                let sent =
                    bytes.is_some_and(|bytes| session.pieces_out.try_send((piece, bytes)).is_ok());
                if !sent {
                    self.tell(Input::PieceSent { to, piece, sent });
                }
            }
        }
    }

    /// Starts a session with a peer to exchange the blob. If both sides have opened a session, the
    /// stream of the node with the lower identity is used.
    fn open(
        &mut self,
        peer: NodeId,
        stream: Stream,
        ours: bool,
        share: Option<OwnedSemaphorePermit>,
    ) {
        let lower = self.parts.uplink.node < peer;
        let stands = self
            .sessions
            .get(&peer)
            .is_some_and(|session| session.ours != ours && session.ours == lower);
        if stands {
            return;
        }
        self.number += 1;
        self.spare = Arc::default();
        let context = SessionContext {
            peer,
            number: self.number,
            layout: self.parts.layout,
            pieces: Arc::clone(&self.parts.pieces),
            upload: self.parts.uplink.upload.clone(),
            packer: self.parts.uplink.packer.clone(),
            inputs: self.parts.inputs.clone(),
        };
        self.sessions.insert(peer, Session::start(stream, context, ours, share));
        self.tell(Input::Connected(peer));
    }

    fn tell(&mut self, input: Input) {
        let now = self.start.elapsed();
        self.check_times.record(now, &input);
        self.exchange.handle(now, input);
    }

    /// Carries out the actions requested by the state machine of the blob exchange.
    fn obey(&mut self) {
        while let Some(output) = self.exchange.poll() {
            match output {
                Output::Send { to, message } => {
                    let Some(session) = self.sessions.get(&to) else { continue };
                    // A peer that does not read the few, small messages must not cost memory.
                    if session.messages.try_send(message).is_err() {
                        self.sessions.remove(&to);
                        self.tell(Input::Disconnected(to));
                    }
                }
                Output::SendPiece { to, piece } => {
                    let Some(session) = self.sessions.get(&to) else { continue };
                    let number = session.number;
                    let pieces = Arc::clone(&self.parts.pieces);
                    let spare = Arc::clone(&self.spare);
                    let serve = self.parts.serve.clone();
                    self.background.spawn(async move {
                        let blob = pieces.name().id;
                        let encoded = spawn_blocking(move || pieces.encode(piece).or_else(|error| spare.get_or_init(|| serve(pieces.name())).as_ref().ok_or(error)?.encode(piece))).await;
                        let encoded = encoded.map_err(io::Error::other).and_then(|encoded| encoded);
                        let encoded = encoded.inspect_err(
                            |error| tracing::warn!(%blob, piece, %error, "a piece is not sent, since its stored bytes have changed or were deleted"),
                        );
                        BackgroundResult::Encoded(to, number, piece, encoded.ok())
                    });
                }
                Output::Disconnect { peer, reason } => {
                    let pieces = self.sessions.remove(&peer).map_or(0, |session| session.taken);
                    tracing::debug!(%peer, ?reason, pieces, blob = %self.parts.name.id, "a session about a blob is closed");
                }
                Output::Complete => {
                    tracing::debug!(blob = %self.parts.name.id, "a blob is complete");
                }
            }
        }
    }
}

fn exchange(parts: &Parts) -> Exchange {
    // The seed differs among nodes, so that not all request the same piece.
    let seed = BlobId::of(&[parts.uplink.node.0, parts.name.id.0].concat()).0;
    let have = parts.pieces.have();
    Exchange::new(Config { layout: parts.layout, have, seed, tuning: Tuning::default() })
}
