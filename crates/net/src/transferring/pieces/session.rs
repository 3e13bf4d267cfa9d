//! A session in which two peers exchange one blob over one stream. The opening side sends the
//! blob's hash (32 bytes) and length (u64, big-endian). The other side accepts with one byte, 1, or
//! closes the stream. Then both sides send frames: a kind (one byte), a length (u32, big-endian),
//! and that many bytes. A frame contains a message of the exchange, or a part of a piece, which
//! begins with the piece's number (u32, big-endian). The parts of a piece are sent in order, with
//! messages between them; the last part has a kind of its own, and another one if the piece is
//! compressed.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use blob_exchange::{Input, Layout, MESSAGE_BYTES, Message};
use bytes::Bytes;
use essaim_base::blob::{PieceError, Pieces, encoded_most};
use essaim_jobs::{BlobRef, NodeId, decode, encode};
use futures::channel::oneshot;
use futures::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader, WriteHalf};
use libp2p::Stream;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::Instant;

use crate::connecting::framing::{
    decode_blob_ref, encode_blob_ref, read_array, read_body, read_head, send, with_stall_timeout,
    write_at_once,
};
use crate::limits;
use crate::naming::peer_names::span;
use crate::transferring::blob_fetch::FetchError;
use crate::transferring::packing::{Packer, unpack};
use crate::transferring::upload_limit::UploadLimit;
use crate::tuning::TRANSFERS;

const MESSAGE: u8 = 0;
const PART: u8 = 1;
const LAST: u8 = 2;
const LAST_PACKED: u8 = 3;
/// Length of the parts that this node sends, in bytes. With its head, one takes two writes.
const SENT_PART: usize = limits::PART - 9;
/// Memory for a piece of which nothing has arrived, in bytes.
const FIRST_READ: usize = 32 << 10;
/// Maximum number of bytes that are read at once: half of a stream's first window in yamux, which decides at each such
/// half whether to widen it. With longer reads, both sides were often idle.
const READ: usize = 128 << 10;
/// Number of pieces that are sent as they are after one that could not be compressed.
const UNTRIED: u32 = 15;
/// Number of pieces that a fast line carries within [`FAST_WINDOW`]. It gets each piece in one frame.
const FAST_PIECES: usize = 16;
const FAST_WINDOW: Duration = Duration::from_secs(1);

/// Latest report on the progress of an arriving piece.
struct Reported {
    /// Length of the piece at that time, in bytes.
    len: usize,
    time: Instant,
}

/// Sends a peer a proposal to exchange a blob. Returns an error if the peer declines.
pub(super) async fn propose(stream: &mut Stream, name: BlobRef) -> io::Result<()> {
    send(stream, &encode_blob_ref(name)).await?;
    let answer = read_array(stream).await?;
    if answer == [1] { Ok(()) } else { Err(io::ErrorKind::InvalidData.into()) }
}

/// Reads a peer's proposal to exchange a blob.
pub(super) async fn proposed(stream: &mut Stream) -> io::Result<BlobRef> {
    Ok(decode_blob_ref(&read_array(stream).await?))
}

/// Event for the task that exchanges one blob with peers.
pub(super) enum TaskInput {
    /// A caller wants to download the whole blob. Contains the number of the download, and the
    /// storage for the blob.
    Wanted(u64, Arc<dyn Pieces>, oneshot::Sender<Result<(), FetchError>>),
    /// A peer may have parts of the blob.
    Source(NodeId),
    /// No further sources of the blob will be added to a download. Contains the number of the
    /// download.
    NoMoreSources(u64),
    /// A peer has opened a session to exchange the blob.
    Inbound(NodeId, Stream, OwnedSemaphorePermit),
    /// Event in a session with a peer, such as the arrival of a piece. The event is an input of the
    /// exchange's state machine. Contains the number of the session.
    Input(u64, Input),
    /// A session with a peer has ended. Contains the number of the session.
    Closed(NodeId, u64),
    /// A piece of the blob could not be written to disk. Contains the number of the session with
    /// the peer that sent the piece.
    Disk(NodeId, u64, String),
}

/// Data needed by a session to exchange a blob with a peer.
#[derive(Clone)]
pub(super) struct SessionContext {
    pub(super) peer: NodeId,
    /// Number that distinguishes the session from earlier ones with the same peer.
    pub(super) number: u64,
    pub(super) layout: Layout,
    pub(super) pieces: Arc<dyn Pieces>,
    pub(super) upload: UploadLimit,
    pub(super) packer: Packer,
    pub(super) inputs: mpsc::Sender<TaskInput>,
}

/// Piece that has arrived, in the first `len` bytes of a buffer.
struct Received {
    piece: u32,
    bytes: Vec<u8>,
    len: usize,
    is_packed: bool,
}

/// Handle of a session in which this node and a peer exchange a blob. Queues messages and pieces
/// for sending. Dropping this value ends the session.
pub(super) struct Session {
    pub(super) number: u64,
    /// True if this node opened the session.
    pub(super) ours: bool,
    /// Number of pieces received in the session, for the log.
    pub(super) taken: u32,
    pub(super) degraded: bool,
    pub(super) messages: mpsc::Sender<Message>,
    /// Queue of encoded pieces to be sent to the peer. The exchange never sends more to one peer at
    /// once.
    pub(super) pieces_out: mpsc::Sender<(u32, Bytes)>,
    tasks: [JoinHandle<()>; 2],
    /// Permit that counts towards the peer's maximum number of open streams.
    _share: Option<OwnedSemaphorePermit>,
}

impl Drop for Session {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

impl Session {
    pub(super) fn start(
        stream: Stream,
        context: SessionContext,
        ours: bool,
        share: Option<OwnedSemaphorePermit>,
    ) -> Session {
        let (reading, writing) = stream.split();
        let (messages, message_queue) = mpsc::channel(limits::SESSION_MESSAGES);
        let (pieces_out, piece_queue) = mpsc::channel(limits::SESSION_PIECES);
        let reader = context.clone();
        let writer = context.clone();
        let tasks = [
            tokio::spawn(async move { reader.end(reader.read(reading).await).await }),
            tokio::spawn(async move {
                writer.end(writer.write(writing, !ours, message_queue, piece_queue).await).await;
            }),
        ];
        Session {
            number: context.number,
            ours,
            taken: 0,
            degraded: false,
            messages,
            pieces_out,
            tasks,
            _share: share,
        }
    }
}

impl SessionContext {
    async fn tell(&self, input: Input) -> io::Result<()> {
        let told = self.inputs.send(TaskInput::Input(self.number, input)).await;
        told.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    async fn end(&self, ended: io::Result<()>) {
        if let Err(error) = ended {
            tracing::debug!(parent: &span(self.peer), %error, "a session about a blob broke");
        }
        let _ = self.inputs.send(TaskInput::Closed(self.peer, self.number)).await;
    }

    async fn read(&self, stream: impl AsyncRead + Unpin) -> io::Result<()> {
        // Parts pass the buffer by.
        let mut stream = BufReader::with_capacity(512, stream);
        let mut next = self.read_piece(&mut stream, Vec::new()).await?;
        let mut spare = Vec::new();
        // All pieces use two buffers: one is stored while the next arrives.
        while let Some(piece) = next {
            let (stored, read) =
                tokio::join!(self.store(piece), self.read_piece(&mut stream, spare));
            spare = stored?;
            next = read?;
        }
        Ok(())
    }

    /// Reads the next piece into `bytes`, and passes on the messages before its end.
    async fn read_piece(
        &self,
        mut stream: impl AsyncRead + Unpin,
        mut bytes: Vec<u8>,
    ) -> io::Result<Option<Received>> {
        // Number of the piece, and its length so far.
        let mut arriving: Option<(u32, usize)> = None;
        let mut reported = Reported { len: 0, time: Instant::now() };
        // Between frames a peer may be silent for any time. The exchange closes idle sessions.
        while let Some([kind, len @ ..]) = read_head::<5>(&mut stream).await? {
            let len = u32::from_be_bytes(len);
            match kind {
                MESSAGE => {
                    let bytes = read_body(&mut stream, len, MESSAGE_BYTES).await?;
                    let message: Message = decode(&bytes, MESSAGE_BYTES).map_err(invalid)?;
                    self.tell(Input::Message { from: self.peer, message }).await?;
                }
                PART | LAST | LAST_PACKED if len > 4 => {
                    let len = len as usize - 4;
                    let number = u32::from_be_bytes(read_array(&mut stream).await?);
                    let (piece, at) = arriving.take().unwrap_or((number, 0));
                    if piece != number || len > encoded_most(&self.layout) - at {
                        return Err(invalid(
                            "a part of another piece, or a piece that is too long",
                        ));
                    }
                    if at == 0 {
                        reported = Reported { len: 0, time: Instant::now() };
                    }
                    // The first part tells the peer's latency.
                    let part = at..at + len;
                    let is_told = at == 0 || kind != PART;
                    self.read_part(&mut stream, &mut bytes, part, is_told, &mut reported).await?;
                    if kind != PART {
                        let len = at + len;
                        let is_packed = kind == LAST_PACKED;
                        return Ok(Some(Received { piece, bytes, len, is_packed }));
                    }
                    arriving = Some((piece, at + len));
                }
                _ => return Err(invalid("a frame of unknown kind or wrong length")),
            }
        }
        Ok(None)
    }

    /// Reads a part of a blob piece from the peer, and reports the progress. These reports keep a
    /// slow peer from counting as silent. They are limited in rate, because there are thousands of
    /// small reads per second: the end of a part is reported only if it `is_told`. `reported` has the
    /// length of the piece at the latest report, and its time.
    async fn read_part(
        &self,
        stream: &mut (impl AsyncRead + Unpin),
        bytes: &mut Vec<u8>,
        Range { start: mut at, end }: Range<usize>,
        is_told: bool,
        reported: &mut Reported,
    ) -> io::Result<()> {
        while at < end {
            // The length is only a claim, so a piece gets its memory once its beginning has arrived.
            if at == bytes.len() {
                bytes.reserve_exact(if at == 0 { 0 } else { encoded_most(&self.layout) - at });
                bytes.resize(if at == 0 { end.min(FIRST_READ) } else { end }, 0);
            }
            let most = end.min(bytes.len()).min(at + READ);
            match with_stall_timeout(stream.read(&mut bytes[at..most])).await? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                n => at += n,
            }
            if at == end && is_told || reported.time.elapsed() >= TRANSFERS.progress_interval {
                self.tell(Input::BytesReceived {
                    from: self.peer,
                    bytes: (at - reported.len) as u64,
                })
                .await?;
                *reported = Reported { len: at, time: Instant::now() };
            }
        }
        Ok(())
    }

    /// Verifies a received piece of a blob, and stores it. Returns its buffer.
    async fn store(
        &self,
        Received { piece, bytes, len, is_packed }: Received,
    ) -> io::Result<Vec<u8>> {
        let pieces = Arc::clone(&self.pieces);
        let most = encoded_most(&self.layout);
        let store = move |bytes: &[u8]| {
            if !is_packed {
                return pieces.write(piece, bytes);
            }
            let mut plain = vec![0; most];
            let len = unpack(bytes, &mut plain).map_err(|_| PieceError::Wrong(piece))?;
            pieces.write(piece, &plain[..len])
        };
        let (kept, bytes) = spawn_blocking(move || (store(&bytes[..len]), bytes))
            .await
            .map_err(io::Error::other)?;
        if let Err(error @ PieceError::Disk(..)) = &kept {
            let _ =
                self.inputs.send(TaskInput::Disk(self.peer, self.number, error.to_string())).await;
        } else {
            self.tell(Input::PieceReceived { from: self.peer, piece, valid: kept.is_ok() }).await?;
        }
        Ok(bytes)
    }

    /// Returns a piece as it is to be sent, and the kind of its last part. `untried` counts the next pieces
    /// that are not compressed.
    async fn pack(&self, piece: Bytes, untried: &mut u32) -> io::Result<(Bytes, u8)> {
        if *untried > 0 || !self.packer.has_time() {
            *untried = untried.saturating_sub(1);
            return Ok((piece, LAST));
        }
        let packer = self.packer.clone();
        let pack =
            move || packer.pack(&piece).map_or((piece, LAST), |packed| (packed, LAST_PACKED));
        let (piece, last) = spawn_blocking(pack).await.map_err(io::Error::other)?;
        *untried = if last == LAST && self.packer.has_time() { UNTRIED } else { 0 };
        Ok((piece, last))
    }

    async fn write(
        &self,
        mut stream: WriteHalf<Stream>,
        accept: bool,
        mut messages: mpsc::Receiver<Message>,
        mut pieces_out: mpsc::Receiver<(u32, Bytes)>,
    ) -> io::Result<()> {
        if accept {
            send(&mut stream, &[1]).await?;
        }
        let mut untried = 0;
        let mut sent_at = VecDeque::<Instant>::new();
        loop {
            tokio::select! {
                biased;
                message = messages.recv() => match message {
                    Some(message) => write_message(&mut stream, &message).await?,
                    None => return with_stall_timeout(stream.close()).await,
                },
                Some((piece, bytes)) = pieces_out.recv() => {
                    let (bytes, last) = self.pack(bytes, &mut untried).await?;
                    let oldest = (sent_at.len() == FAST_PIECES).then(|| sent_at.pop_front()).flatten();
                    let is_fast = oldest.is_some_and(|at| at.elapsed() < FAST_WINDOW) && !self.upload.is_limited;
                    self.write_piece(&mut stream, &mut messages, piece, &bytes, last, is_fast).await?;
                    sent_at.push_back(Instant::now());
                    self.tell(Input::PieceSent { to: self.peer, piece, sent: true }).await?;
                }
            }
        }
    }

    /// Sends a piece, whose last frame is of the kind `last`. Unless the line `is_fast`, `messages` are sent
    /// between its parts.
    async fn write_piece(
        &self,
        stream: &mut WriteHalf<Stream>,
        messages: &mut mpsc::Receiver<Message>,
        piece: u32,
        bytes: &[u8],
        last: u8,
        is_fast: bool,
    ) -> io::Result<()> {
        let piece = piece.to_be_bytes();
        let count = bytes.len().div_ceil(SENT_PART);
        if is_fast {
            self.upload.acquire(bytes.len()).await;
            write_at_once(stream, &[&head(last, piece.len() + bytes.len())[..], &piece].concat())
                .await?;
            write_at_once(stream, bytes).await?;
            return with_stall_timeout(stream.flush()).await;
        }
        for (at, part) in (1..).zip(bytes.chunks(SENT_PART)) {
            let mut permit = std::pin::pin!(self.upload.acquire(part.len()));
            loop {
                tokio::select! {
                    biased;
                    Some(message) = messages.recv() => write_message(stream, &message).await?,
                    () = &mut permit => break,
                }
            }
            write_frame(stream, if at == count { last } else { PART }, &[&piece, part]).await?;
        }
        Ok(())
    }
}

/// Decodes the frames received from a peer during a blob exchange. Stops at the end of `stream` or
/// at the first error, and returns the number of inputs for the exchange. An entry point for fuzz
/// targets.
pub async fn decode_session(stream: &[u8], pieces: Arc<dyn Pieces>) -> usize {
    let Some(layout) = Layout::of(pieces.name().len) else { return 0 };
    let (inputs, mut received) = mpsc::channel(limits::EXCHANGE_INPUTS);
    let upload = UploadLimit::new(None);
    let context = SessionContext {
        peer: NodeId([0; 32]),
        number: 0,
        layout,
        pieces,
        upload,
        packer: Packer::default(),
        inputs,
    };
    let reader = async move {
        let _ = context.read(stream).await;
    };
    let counter = async {
        let mut count = 0;
        while let Some(input) = received.recv().await {
            count += usize::from(matches!(input, TaskInput::Input(..)));
        }
        count
    };
    tokio::join!(reader, counter).1
}

async fn write_message(stream: &mut WriteHalf<Stream>, message: &Message) -> io::Result<()> {
    write_frame(stream, MESSAGE, &[&encode(message)]).await
}

async fn write_frame(
    stream: &mut WriteHalf<Stream>,
    kind: u8,
    content: &[&[u8]],
) -> io::Result<()> {
    let head = head(kind, content.iter().map(|bytes| bytes.len()).sum());
    send(stream, &[&[&head[..]], content].concat().concat()).await
}

/// Returns the head of a frame with `len` further bytes.
fn head(kind: u8, len: usize) -> [u8; 5] {
    // The length is bounded by the limits of messages and pieces.
    let [a, b, c, d] = (len as u32).to_be_bytes();
    [kind, a, b, c, d]
}

fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
