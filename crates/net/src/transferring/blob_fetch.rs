//! Transfer of small blobs between two nodes, one blob at a time. A request consists of the blob's
//! hash (32 bytes) and the maximum length that is wanted (u64, big-endian). The response consists
//! of the length (u64, big-endian; all ones if the blob is absent) and the bytes. The requesting
//! node verifies the bytes against the hash. Further requests may follow on the same stream,
//! because opening a stream costs more than a small blob.
//!
//! The bytes come in pieces of [`limits::PIECE`], each behind its length on the stream (u32,
//! big-endian). A piece that is shorter there is compressed.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use essaim_base::blob::Blob;
use essaim_base::keyed_semaphore::KeyedSemaphore;
use essaim_base::locking::Locking;
use essaim_jobs::{BlobId, BlobRef, NodeId};
use essaim_os::file::AtOffset;
use futures::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, WriteHalf};
use libp2p::Stream;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until};

use super::local_files::LocalNodes;
use super::packing::{Packer, unpack};
use super::quotas::PeerPlaces;
use super::rate_floor::RateFloor;
use super::upload_limit::UploadLimit;
use crate::callbacks::Serve;
use crate::connecting::commands::Client;
use crate::connecting::framing::{
    decode_blob_ref, encode_blob_ref, read_array, read_head, send, with_stall_timeout, write_all,
};
use crate::connecting::streams::{Kind, OpenError};
use crate::limits;
use crate::naming::addr;
use crate::tuning::TRANSFERS;

/// Reason why a blob was not fetched.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FetchError {
    /// The peer does not have a blob with the requested hash and length.
    #[error("{0} does not have the blob")]
    NotThere(NodeId),
    /// The peer sent bytes that do not match the blob's hash. The peer is broken, or lies.
    #[error("{0} sent bytes that do not match the blob's hash")]
    Wrong(NodeId),
    /// The peer cannot be reached, or its connection was lost.
    #[error("{node} cannot be reached: {reason}")]
    Gone {
        /// Identity of the unreachable peer.
        node: NodeId,
        /// Human-readable reason why the peer cannot be reached.
        reason: String,
    },
    /// The peer sent no data until the timeout expired, or less than the minimum rate.
    #[error("{0} has stopped sending, or sends too slowly")]
    TimedOut(NodeId),
    /// None of the known nodes has the blob. No further source will be named.
    #[error("none of the sources has the blob {0}")]
    NoSource(BlobId),
    /// The blob is already being downloaded into another file.
    #[error("the blob {0} is already being downloaded into another file")]
    Elsewhere(BlobId),
    /// The received bytes cannot be written to disk.
    #[error("the blob {id} cannot be stored: {reason}")]
    Disk {
        /// Hash of the blob that could not be written.
        id: BlobId,
        /// Error message from the operating system.
        reason: String,
    },
    /// Too many transfers are in progress, or the network layer has been shut down.
    #[error("no further blob can be fetched now")]
    Busy,
    /// The blob is too large to be fetched.
    #[error("a blob of {0} bytes exceeds the maximum size of a fetch")]
    TooLarge(u64),
}

const NOT_THERE: u64 = u64::MAX;

/// Stream on which the bytes of a blob arrive.
struct Body<S = Stream> {
    stream: S,
    floor: RateFloor,
}

impl<S: AsyncRead + Unpin> Body<S> {
    /// Reads the next piece. Each one but the last has [`limits::PIECE`] bytes.
    async fn read(&mut self, piece: &mut [u8]) -> io::Result<()> {
        let mut len = [0; 4];
        self.floor.read_exact(&mut self.stream, &mut len).await?;
        let len = u32::from_be_bytes(len) as usize;
        if len == piece.len() {
            return self.floor.read_exact(&mut self.stream, piece).await;
        }
        if len < piece.len() {
            let mut packed = vec![0; len];
            self.floor.read_exact(&mut self.stream, &mut packed).await?;
            if unpack(&packed, piece)? == piece.len() {
                return Ok(());
            }
        }
        Err(io::Error::new(io::ErrorKind::InvalidData, "a part of a file has the wrong length"))
    }
}

/// Reads a piece of `len` bytes from a response.
pub async fn decode_piece(stream: &[u8], len: usize) -> Option<Vec<u8>> {
    let floor = RateFloor::new(&Arc::new(Semaphore::new(1)));
    let mut piece = vec![0; len];
    Body { stream, floor }.read(&mut piece).await.ok().map(|()| piece)
}

/// Client that fetches small blobs from peers, with a limit on concurrent fetches.
#[derive(Clone, Debug)]
pub struct Fetcher {
    client: Client,
    /// Nodes from whose files blobs are copied, without the network.
    local: LocalNodes,
    /// Permits per peer, so that one slow peer cannot stop all fetches.
    by_peer: Arc<KeyedSemaphore<NodeId>>,
    slots: Arc<Semaphore>,
    /// Places for which the caller's fetches wait. While none is free, the minimum rate applies.
    places: Arc<Semaphore>,
    kib: Arc<Semaphore>,
    idle: Idle,
}

impl Fetcher {
    pub fn new(client: Client, local: LocalNodes) -> Fetcher {
        let slots = Arc::new(Semaphore::new(limits::FETCHES));
        Fetcher {
            client,
            local,
            by_peer: Arc::new(KeyedSemaphore::new(limits::FETCHES_PER_PEER)),
            places: Arc::clone(&slots),
            slots,
            kib: Arc::new(Semaphore::new(limits::FETCH_KIB)),
            idle: Idle::default(),
        }
    }

    /// True if blobs of the peer `node` are copied from its files.
    pub fn is_local(&self, node: &NodeId) -> bool {
        self.local.contains(node)
    }

    /// Returns a fetcher whose minimum rate applies while none of `places` is free.
    pub fn sharing(&self, places: Arc<Semaphore>) -> Fetcher {
        Fetcher { places, ..self.clone() }
    }

    pub async fn fetch(&self, from: NodeId, blob: BlobRef) -> Result<Bytes, FetchError> {
        let too_large = FetchError::TooLarge(blob.len);
        let kib = blob.len.div_ceil(1024);
        if kib > limits::FETCH_KIB as u64 {
            return Err(too_large);
        }
        // No semaphore is ever closed, so none of the errors occurs.
        let own = self.by_peer.of(from);
        let _own = own.acquire().await.map_err(|_| too_large.clone())?;
        let _slot = self.slots.acquire().await.map_err(|_| too_large.clone())?;
        let _room = self.kib.acquire_many(kib as u32).await.map_err(|_| too_large)?;
        if let Some(bytes) = self.local.fetch(from, blob).await {
            return Ok(bytes);
        }
        let mut body = self.ask(from, blob).await?;
        // The length is bounded by the maximum fetch, and its memory has been reserved.
        let mut bytes = vec![0; blob.len as usize];
        for piece in bytes.chunks_mut(limits::PIECE) {
            body.read(piece).await.map_err(broken(from))?;
        }
        self.idle.keep(from, body.stream);
        let bytes = Bytes::from(bytes);
        let right = if bytes.len() <= limits::PIECE {
            blob.names(&bytes)
        } else {
            let bytes = bytes.clone();
            spawn_blocking(move || blob.names(&bytes)).await.unwrap_or(false)
        };
        if right { Ok(bytes) } else { Err(FetchError::Wrong(from)) }
    }

    /// Copies a blob from a file of the peer `from` to the beginning of `file`, without the network.
    /// Returns false if that is not possible.
    pub async fn copy_to(&self, from: NodeId, blob: BlobRef, file: &Arc<File>) -> bool {
        let own = self.by_peer.of(from);
        let _permits = (own.acquire().await, self.slots.acquire().await);
        self.local.fetch_to(from, blob, file).await
    }

    /// Fetches a blob into a file, holding only one piece in memory at a time. The blob begins at
    /// offset 0. After a failure, the file may contain anything.
    pub async fn fetch_to(
        &self,
        from: NodeId,
        blob: BlobRef,
        file: Arc<File>,
    ) -> io::Result<Result<(), FetchError>> {
        if self.copy_to(from, blob, &file).await {
            return Ok(Ok(()));
        }
        // No semaphore is ever closed.
        let own = self.by_peer.of(from);
        let _own = own.acquire().await.map_err(io::Error::other)?;
        let _slot = self.slots.acquire().await.map_err(io::Error::other)?;
        let mut body = match self.ask(from, blob).await {
            Ok(body) => body,
            Err(error) => return Ok(Err(error)),
        };
        let mut hasher = blake3::Hasher::new();
        while hasher.count() < blob.len {
            let left = blob.len - hasher.count();
            let mut piece = vec![0; left.min(limits::PIECE as u64) as usize];
            if let Err(error) = body.read(&mut piece).await {
                return Ok(Err(broken(from)(error)));
            }
            let file = Arc::clone(&file);
            let written = spawn_blocking(move || {
                file.write_all_at(&piece, hasher.count())?;
                hasher.update(&piece);
                Ok::<_, io::Error>(hasher)
            });
            hasher = written.await.map_err(io::Error::other)??;
        }
        self.idle.keep(from, body.stream);
        Ok(if *hasher.finalize().as_bytes() == blob.id.0 {
            Ok(())
        } else {
            Err(FetchError::Wrong(from))
        })
    }

    /// Opens a stream to a peer from which a blob may soon be needed. That saves the first request a round trip.
    pub async fn prepare(self, from: NodeId) {
        if let Ok(stream) = self.client.open(addr::peer_id(from), Kind::Blob).await {
            self.idle.keep(from, stream);
        }
    }

    /// Requests a blob from a peer, and returns a stream with the blob's bytes.
    async fn ask(&self, from: NodeId, blob: BlobRef) -> Result<Body, FetchError> {
        while let Some(mut stream) = self.idle.take(from) {
            match request(&mut stream, blob).await {
                // The idle stream was closed meanwhile; the peer may still be reachable.
                Err(error) if error.kind() != io::ErrorKind::TimedOut => {}
                answer => return self.answered(from, blob, stream, answer),
            }
        }
        let opened = self.client.open(addr::peer_id(from), Kind::Blob).await;
        let mut stream = opened.map_err(|error| match error {
            OpenError::TimedOut => FetchError::TimedOut(from),
            error => FetchError::Gone { node: from, reason: error.to_string() },
        })?;
        let answer = request(&mut stream, blob).await;
        self.answered(from, blob, stream, answer)
    }

    fn answered(
        &self,
        from: NodeId,
        blob: BlobRef,
        stream: Stream,
        len: io::Result<Option<u64>>,
    ) -> Result<Body, FetchError> {
        match len.map_err(broken(from))? {
            Some(len) if len == blob.len => {
                Ok(Body { stream, floor: RateFloor::new(&self.places) })
            }
            // The stream cannot be used again, since the bytes of another blob follow.
            Some(_) => Err(FetchError::NotThere(from)),
            None => {
                self.idle.keep(from, stream);
                Err(FetchError::NotThere(from))
            }
        }
    }
}

/// Returns a function that converts an I/O error into a [`FetchError`]. The error occurred on a
/// stream to the peer `from`.
fn broken(from: NodeId) -> impl Fn(io::Error) -> FetchError {
    move |error| match error.kind() {
        io::ErrorKind::TimedOut => FetchError::TimedOut(from),
        _ => FetchError::Gone { node: from, reason: error.to_string() },
    }
}

/// Pool of idle streams to peers, kept open for further requests. Each keeps its connection
/// open, so idle streams are closed soon.
#[derive(Clone, Debug, Default)]
pub(super) struct Idle(Arc<Mutex<Waiting>>);

#[derive(Debug, Default)]
struct Waiting {
    /// Idle streams with their peers and expiry times, newest last.
    streams: VecDeque<(NodeId, Stream, Instant)>,
    /// True if a background task is closing expired streams.
    is_watched: bool,
}

impl Idle {
    /// Takes the most recently used idle stream to `node` from the pool.
    pub(super) fn take(&self, node: NodeId) -> Option<Stream> {
        let streams = &mut self.0.locked().streams;
        let at = streams.iter().rposition(|(to, ..)| *to == node)?;
        streams.remove(at).map(|(_, stream, _)| stream)
    }

    pub(super) fn keep(&self, node: NodeId, stream: Stream) {
        let mut waiting = self.0.locked();
        if waiting.streams.len() >= limits::IDLE_BLOBS {
            waiting.streams.pop_front();
        }
        waiting.streams.push_back((node, stream, Instant::now() + TRANSFERS.idle_blob));
        if !std::mem::replace(&mut waiting.is_watched, true) {
            tokio::spawn(self.clone().close());
        }
    }

    /// Closes the idle streams as they expire, until no stream is left.
    async fn close(self) {
        while let Some(next) = self.close_old() {
            sleep_until(next).await;
        }
    }

    /// Closes expired streams, and returns the time at which the next stream expires. Returns none
    /// if no stream is left.
    fn close_old(&self) -> Option<Instant> {
        let mut waiting = self.0.locked();
        let now = Instant::now();
        while waiting.streams.front().is_some_and(|(.., until)| *until <= now) {
            waiting.streams.pop_front();
        }
        let next = waiting.streams.front().map(|(.., until)| *until);
        waiting.is_watched = next.is_some();
        next
    }
}

/// Requests a blob from a peer, and returns the blob's length if the peer has the blob.
async fn request(stream: &mut Stream, blob: BlobRef) -> io::Result<Option<u64>> {
    send(stream, &encode_blob_ref(blob)).await?;
    Ok(Some(u64::from_be_bytes(read_array(stream).await?)).filter(|len| *len != NOT_THERE))
}

/// Answers a peer's requests for blobs on `stream`. Each answer takes one of the peer's places. A
/// peer that sends anything before it has the answer loses the stream: its bytes would wait in this
/// node's memory.
pub async fn answer(
    stream: Stream,
    serve: Serve,
    places: PeerPlaces,
    upload: UploadLimit,
    packer: Packer,
) -> io::Result<()> {
    let (mut requests, mut answers) = stream.split();
    let mut early = [0];
    while let Some(request) = with_stall_timeout(read_head(&mut requests)).await? {
        let reply =
            reply(&mut answers, decode_blob_ref(&request), &serve, &places, &upload, &packer);
        tokio::select! {
            // A peer that has the answer may send the next request at once.
            biased;
            sent = reply => sent?,
            // Also ends the wait for a place if the peer has closed the stream.
            _ = requests.read(&mut early) => return Err(io::ErrorKind::InvalidData.into()),
        }
        with_stall_timeout(answers.flush()).await?;
    }
    with_stall_timeout(answers.close()).await
}

async fn reply(
    stream: &mut WriteHalf<Stream>,
    BlobRef { id, len: max_len }: BlobRef,
    serve: &Serve,
    places: &PeerPlaces,
    upload: &UploadLimit,
    packer: &Packer,
) -> io::Result<()> {
    let _permits = places.take().await?;
    let serve = Serve::clone(serve);
    let first = packer.clone();
    // The store may read the disk. The length is sent together with the first bytes.
    let found = spawn_blocking(move || {
        let Some(blob) = serve(id).filter(|blob| blob.len() <= max_len) else { return Ok(None) };
        let piece = [&blob.len().to_be_bytes()[..], &piece_at(&blob, 0, &first)?].concat();
        Ok::<_, io::Error>(Some((blob, Bytes::from(piece))))
    });
    let Some((blob, mut piece)) = found.await.map_err(io::Error::other)?? else {
        return write_all(stream, &NOT_THERE.to_be_bytes()).await;
    };
    let mut floor = RateFloor::new(&places.all);
    let mut at = 0;
    loop {
        for part in piece.chunks(limits::PART) {
            upload.acquire(part.len()).await;
            floor.write_all(stream, part).await?;
        }
        at += limits::PIECE as u64;
        if at >= blob.len() {
            return Ok(());
        }
        let blob = blob.clone();
        let packer = packer.clone();
        piece = spawn_blocking(move || piece_at(&blob, at, &packer))
            .await
            .map_err(io::Error::other)??;
    }
}

/// Returns the piece of a blob that begins at `at`, as it is sent. Blocks the thread.
pub fn piece_at(blob: &Blob, at: u64, packer: &Packer) -> io::Result<Bytes> {
    let piece = blob.read(at, limits::PIECE)?;
    if piece.is_empty() {
        return Ok(piece);
    }
    let piece = packer.pack(&piece).unwrap_or(piece);
    Ok([&(piece.len() as u32).to_be_bytes()[..], &piece].concat().into())
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;

    use super::*;
    use crate::Config;
    use crate::tests::{Node, config, eventually, serving};

    /// Returns two connected nodes, and references to the blobs served by the first node.
    async fn pair() -> (Node, Node, Vec<BlobRef>) {
        let blobs: Vec<Bytes> =
            (0..100_u32).map(|n| Bytes::from(n.to_be_bytes().repeat(100))).collect();
        let names: Vec<BlobRef> = blobs.iter().map(|bytes| BlobRef::of(bytes)).collect();
        let served =
            names.iter().zip(blobs).map(|(name, bytes)| (name.id, Blob::Memory(bytes))).collect();
        let one = Node::new(Config { serve: serving(served), ..config() }).await;
        let mut other = Node::knowing(&one).await;
        other.up(one.id()).await;
        (one, other, names)
    }

    fn kept(fetcher: &Fetcher) -> usize {
        fetcher.idle.0.locked().streams.len()
    }

    #[tokio::test]
    async fn many_blobs_use_few_streams_which_are_closed_soon() {
        let (one, other, names) = pair().await;
        let fetcher = &other.net.fetcher;
        for name in &names {
            assert_eq!(fetcher.fetch(one.id(), *name).await.unwrap().len(), 400);
            let absent = BlobRef::of(&name.id.0);
            assert_eq!(fetcher.fetch(one.id(), absent).await, Err(FetchError::NotThere(one.id())));
        }
        assert_eq!(kept(fetcher), 1);
        let fetched = join_all(names.iter().map(|name| fetcher.fetch(one.id(), *name))).await;
        assert!(fetched.into_iter().all(|fetched| fetched.is_ok()));
        assert!((1..=limits::IDLE_BLOBS).contains(&kept(fetcher)));
        eventually("the idle streams are closed", || async { kept(fetcher) == 0 }).await;
        assert!(fetcher.fetch(one.id(), names[0]).await.is_ok());
        eventually("the next idle stream is closed", || async { kept(fetcher) == 0 }).await;
    }

    #[tokio::test]
    async fn a_compressed_piece_must_have_the_length_that_is_expected() {
        let blob = Blob::Memory(vec![7; 5_000].into());
        let sent = piece_at(&blob, 0, &Packer::default()).unwrap();
        assert!(sent.len() < 100);
        assert_eq!(decode_piece(&sent, 5_000).await, Some(vec![7; 5_000]));
        assert_eq!(decode_piece(&sent, 4_999).await, None);
        assert_eq!(decode_piece(&sent, 5_001).await, None);
        assert_eq!(decode_piece(&[0xff; 10_000], 5_000).await, None, "it announces 4 GiB");
    }

    #[tokio::test]
    async fn a_closed_idle_stream_does_not_fail_a_fetch() {
        let (one, other, names) = pair().await;
        let fetcher = &other.net.fetcher;
        for _ in 0..3 {
            let mut closed =
                fetcher.client.open(addr::peer_id(one.id()), Kind::Blob).await.unwrap();
            closed.close().await.unwrap();
            fetcher.idle.keep(one.id(), closed);
        }
        assert_eq!(fetcher.fetch(one.id(), names[0]).await.unwrap().len(), 400);
        assert_eq!(kept(fetcher), 1);
    }

    #[tokio::test]
    async fn the_number_of_idle_streams_is_bounded() {
        let (one, other, _) = pair().await;
        let fetcher = &other.net.fetcher;
        for _ in 0..limits::IDLE_BLOBS + 3 {
            let stream = fetcher.client.open(addr::peer_id(one.id()), Kind::Blob).await.unwrap();
            fetcher.idle.keep(one.id(), stream);
        }
        assert_eq!(kept(fetcher), limits::IDLE_BLOBS);
    }
}
