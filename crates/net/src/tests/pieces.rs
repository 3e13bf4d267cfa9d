//! Tests of blobs in pieces, over real sockets and with the real store.

use std::sync::atomic::AtomicUsize;

use blob_exchange::{Layout, PIECE_BYTES};
use essaim_base::blob::{PieceError, Pieces};
use essaim_jobs::{BlobRef, IntervalSet};
use essaim_store::{CompleteBlob, PartialBlob};
use futures::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;

use super::*;
use crate::connecting::framing::encode_blob_ref;
use crate::connecting::streams::Kind;
use crate::naming::addr;
use crate::{FetchError, limits};

fn bytes(pieces: u64) -> Bytes {
    let words = (0..(pieces * PIECE_BYTES / 8))
        .map(|n| n.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_le_bytes());
    let mut bytes = words.flatten().collect::<Vec<u8>>();
    // The last piece is shorter than the others.
    bytes.truncate(bytes.len() - 12_345);
    bytes.into()
}

/// A complete blob that counts the pieces that it serves, and may serve wrong bytes.
#[derive(Debug)]
struct Counted {
    whole: CompleteBlob,
    lies: bool,
    given: AtomicUsize,
}

impl Counted {
    fn new(bytes: &Bytes, lies: bool) -> Arc<Counted> {
        let whole = CompleteBlob::new(BlobRef::of(bytes), Blob::Memory(bytes.clone())).unwrap();
        Arc::new(Counted { whole, lies, given: AtomicUsize::new(0) })
    }

    fn given(&self) -> usize {
        self.given.load(Ordering::Relaxed)
    }
}

impl Pieces for Counted {
    fn name(&self) -> BlobRef {
        self.whole.name()
    }
    fn have(&self) -> IntervalSet {
        self.whole.have()
    }
    fn has(&self, piece: u32) -> bool {
        self.whole.has(piece)
    }
    fn encode(&self, piece: u32) -> std::io::Result<Bytes> {
        self.given.fetch_add(1, Ordering::Relaxed);
        let mut encoded = self.whole.encode(piece)?.to_vec();
        let middle = encoded.len() / 2;
        encoded[middle] ^= u8::from(self.lies);
        Ok(encoded.into())
    }
    fn write(&self, piece: u32, encoded: &[u8]) -> Result<(), PieceError> {
        self.whole.write(piece, encoded)
    }
}

/// Starts a node that serves `pieces`, with an upload limit.
async fn giving(pieces: Arc<dyn Pieces>, upload: Option<u64>) -> Node {
    let serve_pieces = Arc::new(move |_| Some(Arc::clone(&pieces)));
    Node::new(Config { serve_pieces, upload, ..config() }).await
}

/// Gives a node the addresses of others, and returns a closed channel with them as sources.
async fn sources(taker: &Node, from: &[&Node]) -> mpsc::Receiver<NodeId> {
    let (named, sources) = mpsc::channel(from.len().max(1));
    for node in from {
        add_source(taker, node, &named).await;
    }
    sources
}

async fn add_source(taker: &Node, node: &Node, named: &mpsc::Sender<NodeId>) {
    taker.net.add_address(node.id(), node.net.addresses()).await;
    named.send(node.id()).await.unwrap();
}

struct Place {
    _dir: tempfile::TempDir,
    pieces: Arc<PartialBlob>,
}

fn place(name: BlobRef) -> Place {
    let dir = tempfile::tempdir().unwrap();
    let pieces = Arc::new(PartialBlob::open(dir.path(), name).unwrap());
    Place { _dir: dir, pieces }
}

fn content(place: &Place) -> Bytes {
    place.pieces.blob().unwrap().read(0, usize::MAX).unwrap()
}

/// Opens a session of `peer` with `other` about a blob, as soon as `other` accepts one. The peer
/// then stays silent.
async fn session(peer: &Node, other: &Node, name: BlobRef) -> libp2p::Stream {
    peer.net.add_address(other.id(), other.net.addresses()).await;
    let accepted = async {
        loop {
            let opened = peer.net.client.open(addr::peer_id(other.id()), Kind::Pieces).await;
            let mut stream = opened.unwrap();
            stream.write_all(&encode_blob_ref(name)).await.unwrap();
            let mut answer = [0];
            if stream.read_exact(&mut answer).await.is_ok() {
                assert_eq!(answer, [1]);
                return stream;
            }
            sleep(Duration::from_millis(10)).await;
        }
    };
    within(accepted).await
}

/// Waits until the other side closes a session.
async fn closed(mut stream: libp2p::Stream) {
    let ended = async {
        let mut rest = [0; 1_024];
        while !matches!(stream.read(&mut rest).await, Ok(0) | Err(_)) {}
    };
    within(ended).await;
}

async fn within<T>(what: impl Future<Output = T>) -> T {
    timeout(DEADLINE, what).await.expect("the operation ends")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn several_complete_sources_send_few_pieces_twice() {
    let bytes = bytes(80);
    let name = BlobRef::of(&bytes);
    let counted = Counted::new(&bytes, false);
    let givers = [(); 3].map(|()| giving(counted.clone(), Some(4_000_000)));
    let givers = futures::future::join_all(givers).await;
    let taker = Node::new(config()).await;
    let into = place(name);
    let sources = sources(&taker, &givers.iter().collect::<Vec<_>>()).await;
    within(taker.net.download(name, into.pieces.clone(), sources)).await.unwrap();
    assert!(content(&into) == bytes);
    assert!(counted.given() < 120, "{} pieces for 80", counted.given());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_download_from_good_and_bad_complete_sources_at_once_completes() {
    let bytes = bytes(80);
    let name = BlobRef::of(&bytes);
    let [honest, killed, trickling] = [(); 3].map(|()| Counted::new(&bytes, false));
    let liar = Counted::new(&bytes, true);
    let one = giving(honest.clone(), Some(4_000_000)).await;
    let dying = giving(killed.clone(), Some(4_000_000)).await;
    let slow = giving(trickling.clone(), Some(1_000)).await;
    let false_one = giving(liar.clone(), None).await;
    let taker = Node::new(config()).await;
    let into = place(name);
    let sources = sources(&taker, &[&one, &dying, &slow, &false_one]).await;
    let downloading = tokio::spawn({
        let net = taker.net.clone();
        let into = into.pieces.clone();
        async move { net.download(name, into, sources).await }
    });
    // On a busy machine, one source may connect only after the other has sent everything.
    let is_time = || async { honest.given().min(killed.given()) > 2 || into.pieces.is_complete() };
    eventually("both fast sources send pieces", is_time).await;
    drop(dying);
    within(downloading).await.unwrap().unwrap();
    assert!(content(&into) == bytes);
    assert!(liar.given() <= 2, "the liar sent {} pieces", liar.given());
    assert!(trickling.given() <= 2, "the trickling source sent {} pieces", trickling.given());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_download_completes_with_a_killed_a_lying_and_a_trickling_source() {
    let bytes = bytes(40);
    let name = BlobRef::of(&bytes);
    let [honest, trickling] = [(); 2].map(|()| Counted::new(&bytes, false));
    let liar = Counted::new(&bytes, true);
    // The download cannot end before the kill, as that source has only half of the pieces.
    let half = place(name);
    for piece in 0..20 {
        half.pieces.write(piece, &honest.encode(piece).unwrap()).unwrap();
    }
    let one = giving(honest, None).await;
    let dying = giving(half.pieces.clone(), Some(2_000_000)).await;
    let slow = giving(trickling.clone(), Some(1_000)).await;
    let false_one = giving(liar.clone(), None).await;
    let taker = Node::new(config()).await;
    let into = place(name);
    let (named, sources) = mpsc::channel(4);
    let add = async |node: &Node| add_source(&taker, node, &named).await;
    let downloading = tokio::spawn({
        let net = taker.net.clone();
        let into = into.pieces.clone();
        async move { net.download(name, into, sources).await }
    });
    add(&slow).await;
    eventually("the trickling source has been asked", || async { trickling.given() > 0 }).await;
    add(&false_one).await;
    eventually("the liar has been asked", || async { liar.given() > 0 }).await;
    add(&dying).await;
    eventually("five pieces have arrived", || async { into.pieces.have().len() >= 5 }).await;
    assert!(!into.pieces.is_complete(), "the source was killed during the download");
    // Without a shutdown: the sockets are closed, as by a kill.
    drop(dying);
    add(&one).await;
    within(downloading).await.unwrap().unwrap();
    assert!(content(&into) == bytes);
    // The liar is banned with its first wrong piece, apart from requests that were already sent.
    assert!(liar.given() <= 2, "the liar sent {} pieces", liar.given());
    assert!(trickling.given() <= 2, "the trickling source sent {} pieces", trickling.given());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_downloading_node_passes_pieces_on() {
    let bytes = bytes(16);
    let name = BlobRef::of(&bytes);
    let author = giving(Counted::new(&bytes, false), Some(1_000_000)).await;
    let [middle, last] = [Node::new(config()).await, Node::new(config()).await];
    let [first_place, second_place] = [place(name), place(name)];
    let download = |node: &Node, place: &Place, sources| {
        let net = node.net.clone();
        let into = place.pieces.clone();
        tokio::spawn(async move { net.download(name, into, sources).await })
    };
    let from_author = sources(&middle, &[&author]).await;
    let to_middle = download(&middle, &first_place, from_author);
    eventually("the download has begun", || async { !first_place.pieces.have().is_empty() }).await;
    // The last node knows no other source.
    let from_middle = sources(&last, &[&middle]).await;
    let to_last = download(&last, &second_place, from_middle);
    eventually("a piece was passed on", || async { !second_place.pieces.have().is_empty() }).await;
    assert!(
        !first_place.pieces.is_complete(),
        "the piece was passed on before the download was complete"
    );
    for done in [to_middle, to_last] {
        within(done).await.unwrap().unwrap();
    }
    assert!(content(&first_place) == bytes && content(&second_place) == bytes);
}

#[tokio::test]
async fn two_halves_make_a_complete_blob_and_present_pieces_are_not_requested() {
    let bytes = bytes(8);
    let name = BlobRef::of(&bytes);
    let whole = Counted::new(&bytes, false);
    let halves = [place(name), place(name)];
    for piece in 0..8 {
        halves[piece as usize % 2]
            .pieces
            .write(piece, &whole.whole.encode(piece).unwrap())
            .unwrap();
    }
    let one = giving(halves[0].pieces.clone(), None).await;
    let other = giving(halves[1].pieces.clone(), None).await;
    let taker = Node::new(config()).await;
    let into = place(name);
    let both = sources(&taker, &[&one, &other]).await;
    within(taker.net.download(name, into.pieces.clone(), both)).await.unwrap();
    assert!(content(&into) == bytes);
    assert_eq!(halves[0].pieces.have().len(), 4, "a node that only uploads downloads nothing");
    // A node with one half requests only the other half.
    let author = giving(whole.clone(), None).await;
    let resumed = Node::new(config()).await;
    let from_author = sources(&resumed, &[&author]).await;
    within(resumed.net.download(name, halves[0].pieces.clone(), from_author)).await.unwrap();
    assert_eq!(whole.given(), 4);
    assert!(content(&halves[0]) == bytes);
}

#[tokio::test]
async fn a_download_without_a_source_fails() {
    let bytes = bytes(2);
    let name = BlobRef::of(&bytes);
    let node = Node::new(config()).await;
    let taker = Node::new(config()).await;
    let into = place(name);
    let no_source = Err(FetchError::NoSource(name.id));
    for from in [&[][..], &[&node]] {
        let sources = sources(&taker, from).await;
        assert_eq!(within(taker.net.download(name, into.pieces.clone(), sources)).await, no_source);
    }
    let other = Counted::new(&super::pieces::bytes(3), false);
    let node = giving(other, None).await;
    let from_other = sources(&taker, &[&node]).await;
    assert_eq!(within(taker.net.download(name, into.pieces.clone(), from_other)).await, no_source);
    let huge = BlobRef { len: u64::MAX, ..name };
    let (_, sources) = mpsc::channel(1);
    let refused = taker.net.download(huge, into.pieces.clone(), sources).await;
    assert_eq!(refused, Err(FetchError::TooLarge(u64::MAX)));
    // An empty blob is complete at once.
    let nothing = place(BlobRef::of(b""));
    let (_, sources) = mpsc::channel(1);
    within(taker.net.download(BlobRef::of(b""), nothing.pieces.clone(), sources)).await.unwrap();
}

#[tokio::test]
async fn a_search_that_has_found_nothing_leaves_no_session() {
    let name = BlobRef::of(&bytes(2));
    let taker = Node::new(config()).await;
    let peer = Node::new(config()).await;
    let into = place(name);
    // As further sources may be named, the download goes on until it is given up.
    let (_named, sources) = mpsc::channel(1);
    let downloading = tokio::spawn({
        let net = taker.net.clone();
        let into = into.pieces.clone();
        async move { net.download(name, into, sources).await }
    });
    let open = session(&peer, &taker, name).await;
    downloading.abort();
    closed(open).await;
}

#[tokio::test]
async fn a_protocol_violation_ends_the_session_and_nothing_else() {
    let bytes = bytes(4);
    let name = BlobRef::of(&bytes);
    let author = giving(Counted::new(&bytes, false), None).await;
    let layout = Layout::of(name.len).unwrap();
    let out_of_range = essaim_jobs::encode(&blob_exchange::Message::Request(vec![layout.pieces()]));
    let framed = |kind: u8, content: &[u8]| {
        [&[kind][..], &(content.len() as u32).to_be_bytes(), content].concat()
    };
    let rude = [
        vec![9, 0, 0, 0, 0],
        vec![0, 0xff, 0xff, 0xff, 0xff],
        vec![1, 0, 0, 0, 4, 0, 0, 0, 0],
        vec![1, 0x7f, 0xff, 0xff, 0xff],
        framed(0, b"no message"),
        framed(0, &out_of_range),
        // Unrequested pieces: a wrong one, and two at once.
        framed(2, &[0; 100]),
        [framed(1, &[0; 100]), framed(1, &[1; 100])].concat(),
    ];
    for frame in rude {
        // A new peer each time, since a violation bans the peer.
        let other = Node::new(config()).await;
        let mut stream = session(&other, &author, name).await;
        stream.write_all(&frame).await.unwrap();
        stream.flush().await.unwrap();
        closed(stream).await;
    }
    let taker = Node::new(config()).await;
    let into = place(name);
    let from_author = sources(&taker, &[&author]).await;
    within(taker.net.download(name, into.pieces.clone(), from_author)).await.unwrap();
    assert!(content(&into) == bytes);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "prints figures: 64 MiB to 1, 4 and 16 peers that send 100 Mbit/s each; or TAKERS=16 RATE=1000000"]
async fn figures() {
    let bytes = bytes(256);
    let name = BlobRef::of(&bytes);
    let number = |name| std::env::var(name).ok().and_then(|number: String| number.parse().ok());
    // All nodes share this machine's processor, which may be slower than their links together.
    let rate = number("RATE").unwrap_or(12_500_000);
    let takers = number("TAKERS").map_or(vec![1, 4, 16], |takers| vec![takers as usize]);
    for takers in takers {
        let counted = Counted::new(&bytes, false);
        let author = giving(counted.clone(), Some(rate)).await;
        let mut nodes = vec![author];
        for _ in 0..takers {
            nodes.push(Node::new(Config { upload: Some(rate), ..config() }).await);
        }
        let places: Vec<Place> = (0..takers).map(|_| place(name)).collect();
        let start = std::time::Instant::now();
        let mut downloads = Vec::new();
        for (number, place) in places.iter().enumerate() {
            let taker = &nodes[number + 1];
            let others: Vec<&Node> = nodes.iter().take(number + 1).collect();
            let sources = sources(taker, &others).await;
            let net = taker.net.clone();
            let into = place.pieces.clone();
            downloads.push(tokio::spawn(async move { net.download(name, into, sources).await }));
        }
        for download in downloads {
            timeout(Duration::from_secs(600), download).await.unwrap().unwrap().unwrap();
        }
        let ideal = name.len as f64 / rate as f64;
        let ratio = start.elapsed().as_secs_f64() / ideal;
        let copies = counted.given() as f64 / 256.0;
        eprintln!(
            "{takers} takers: time / (size / rate) {ratio:.3}, the author sent {copies:.3} copies"
        );
        assert!(places.iter().all(|place| content(place) == bytes));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn downloads_may_follow_one_another_without_limit() {
    let all: Vec<Bytes> =
        (0..limits::EXCHANGES as u64 + 40).map(|n| n.to_le_bytes().to_vec().into()).collect();
    let whole: HashMap<BlobRef, Arc<dyn Pieces>> = all
        .iter()
        .map(|bytes| (BlobRef::of(bytes), Counted::new(bytes, false) as Arc<dyn Pieces>))
        .collect();
    let serve_pieces = Arc::new(move |name| whole.get(&name).cloned());
    let giver = Node::new(Config { serve_pieces, ..config() }).await;
    let taker = Node::new(config()).await;
    for bytes in &all {
        let into = place(BlobRef::of(bytes));
        let sources = sources(&taker, &[&giver]).await;
        within(taker.net.download(BlobRef::of(bytes), into.pieces.clone(), sources)).await.unwrap();
        assert_eq!(content(&into), *bytes);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_peers_do_not_prevent_a_download() {
    let all: Vec<BlobRef> =
        (0..limits::EXCHANGES as u64).map(|n| BlobRef::of(&n.to_le_bytes())).collect();
    let given = |n: u64| Counted::new(&n.to_le_bytes().to_vec().into(), false) as Arc<dyn Pieces>;
    let whole: HashMap<BlobRef, Arc<dyn Pieces>> =
        all.iter().copied().zip((0..).map(given)).collect();
    let serve_pieces = Arc::new(move |name| whole.get(&name).cloned());
    let node = Node::new(Config { serve_pieces, ..config() }).await;
    let mut silent = Vec::new();
    for _ in 0..=limits::EXCHANGES / limits::STREAMS_PER_PEER {
        silent.push(Node::new(config()).await);
    }
    let mut sessions = Vec::new();
    for (name, peer) in all.iter().zip(silent.iter().cycle()) {
        sessions.push(session(peer, &node, *name).await);
    }
    let bytes = bytes(2);
    let name = BlobRef::of(&bytes);
    let source = giving(Counted::new(&bytes, false), None).await;
    let into = place(name);
    let from_source = sources(&node, &[&source]).await;
    within(node.net.download(name, into.pieces.clone(), from_source)).await.unwrap();
    assert!(content(&into) == bytes);
}
