//! Fuzz targets, one for each decoder of untrusted bytes. Each decodes arbitrary bytes and checks
//! three things: no panic; memory in proportion to the input; and that a decoded value is the same
//! after it is encoded and decoded.

use std::fmt::Debug;
use std::io::{self, Read};
use std::num::NonZeroU64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use blob_exchange::{Exchange, Input, Layout, Tuning};
use bytes::Bytes;
use coordinator_free::message::{MESSAGE_BYTES, Message};
use essaim_base::blob::{Blob, PieceError, Pieces};
use essaim_base::saved::format::Format;
use essaim_base::saved::packing::Packing;
use essaim_base::saved::{table, text};
use essaim_base::terminal_filter::TerminalFilter;
use essaim_guest::codec;
use essaim_jobs::split::{Block, TextSplitter};
use essaim_jobs::tree::{Kind, TablePage, Tree};
use essaim_jobs::{
    BlobRef, IntervalSet, Manifest, NodeId, Page, Receipt, Results, Signed, archive, bounds,
    decode, encode,
};
use essaim_net::{Advert, decoders};
use essaim_node::wire::{ANNOUNCEMENT_BYTES, Announcement, Bundle, Collected, Direct};
use essaim_service::control::FirstLine;
use essaim_store::{SealedOutput, Written};
use essaim_view::changes::{TRANSACTION_BYTES, Transaction, earlier};
use essaim_view::places::is_plain;
use essaim_view::wire::{ANSWER_BYTES, Answer, INQUIRY_BYTES, Inquiry, Question};
use essaim_worker::{Engine, EngineConfig};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::allocation::bounded;

/// Fuzz target: a decoder with its checks.
#[derive(Clone, Copy)]
pub struct Target {
    /// Name of the fuzz target, also used for its binary and its corpus folder.
    pub name: &'static str,
    /// Function that decodes arbitrary bytes, and panics if a check fails.
    pub run: fn(&[u8]),
    /// Number of mutated inputs that `cargo test` tries per run.
    pub mutations: u32,
}

const fn target(name: &'static str, run: fn(&[u8]), mutations: u32) -> Target {
    Target { name, run, mutations }
}

/// List of all fuzz targets.
pub const TARGETS: &[Target] = &[
    target("message", message, 12_000),
    target("direct", direct, 12_000),
    target("announcement", announcement, 8_000),
    target("manifest", manifest, 8_000),
    target("page", page, 12_000),
    target("archive", archive, 12_000),
    target("tree", tree, 12_000),
    target("output", output, 12_000),
    target("results", results, 8_000),
    target("receipt", receipt, 8_000),
    target("handover", handover, 8_000),
    target("advert", advert, 20_000),
    target("removal", removal, 4_000),
    target("exchange_message", exchange_message, 8_000),
    target("direct_stream", direct_stream, 8_000),
    target("blob_stream", blob_stream, 8_000),
    target("blob_piece", blob_piece, 4_000),
    target("session_stream", session_stream, 1_500),
    target("control_request", control_request, 12_000),
    target("guest_value", guest_value, 12_000),
    target("program", program, 1_000),
    target("printable", printable, 8_000),
    target("terminal_output", terminal_output, 8_000),
    target("router_answer", router_answer, 4_000),
    target("neighbour_packet", neighbour_packet, 4_000),
    target("tab_message", tab_message, 4_000),
    target("saved_text", saved_text, 8_000),
    target("saved_table", saved_table, 2_000),
    target("saved_records", saved_records, 2_000),
    target("saved_packing", saved_packing, 1_000),
    target("view_inquiry", view_inquiry, 8_000),
    target("view_answer", view_answer, 8_000),
    target("view_changes", view_changes, 8_000),
    target("question", question, 8_000),
];

/// Runs the fuzz target called `name` on `bytes`.
///
/// # Panics
/// Panics if there is no such target, or if a check fails.
pub fn run(name: &str, bytes: &[u8]) {
    let target = TARGETS.iter().find(|target| target.name == name);
    (target.expect("a target of this name").run)(bytes);
}

/// Decodes a value in the wire format, and panics if the decoder breaks a rule. It may allocate
/// only a limited amount of memory, and the value must survive a round trip.
fn wire<T>(bytes: &[u8], max: usize) -> Option<T>
where
    T: Serialize + DeserializeOwned + PartialEq + Debug,
{
    let value: T = bounded(bytes.len(), || decode(bytes, max)).ok()?;
    let encoded = encode(&value);
    assert!(encoded.len() <= bytes.len(), "the canonical encoding is never longer");
    assert_eq!(decode::<T>(&encoded, max).as_ref(), Ok(&value));
    Some(value)
}

/// Fuzzes the decoder of messages between members of a job.
fn message(bytes: &[u8]) {
    wire::<Message>(bytes, MESSAGE_BYTES);
}

/// Fuzzes the decoder of direct messages between two nodes.
fn direct(bytes: &[u8]) {
    wire::<Direct>(bytes, MESSAGE_BYTES + ANNOUNCEMENT_BYTES);
}

/// Fuzzes the decoder of gossiped job announcements, with their signatures.
fn announcement(bytes: &[u8]) {
    if let Some(announcement) = wire::<Announcement>(bytes, ANNOUNCEMENT_BYTES) {
        let swarm = announcement.manifest.body.swarm;
        let _ = announcement.verify(&swarm, Duration::ZERO);
    }
}

/// Fuzzes the decoder of signed job descriptions (manifests).
fn manifest(bytes: &[u8]) {
    if let Some(manifest) = wire::<Signed<Manifest>>(bytes, bounds::MANIFEST_BYTES) {
        let _ = manifest.into_checked();
    }
}

/// Fuzzes the decoder of chunk-table pages, which list the inputs of a job's chunks.
fn page(bytes: &[u8]) {
    wire::<Page>(bytes, Page::MAX_BYTES);
    if let Ok(page) = bounded(bytes.len(), || TablePage::decode(bytes)) {
        assert_eq!(TablePage::decode(&page.encode()).ok(), Some(page));
    }
}

/// Fuzzes the decoder of an archive's index, which lists data files.
fn archive(bytes: &[u8]) {
    wire::<archive::Index>(bytes, archive::INDEX_BYTES);
}

/// Fuzzes the decoder of a tree of files. No link in a valid one leads out of it.
fn tree(bytes: &[u8]) {
    let blob = Blob::Memory(Bytes::copy_from_slice(bytes));
    let read = || Tree::read(blob.len(), |at, len| blob.read(at, len as usize));
    for entry in bounded(bytes.len(), read).unwrap_or_default().entries {
        assert!(entry.path.as_str().split('/').all(|name| !matches!(name, "" | "." | "..")));
        assert!(!matches!(entry.kind, Kind::Link(target) if target.as_str().starts_with('/')));
    }
}

/// Fuzzes the decoder of a worker's questions about files. A path that passes for plain has no other spelling.
fn view_inquiry(bytes: &[u8]) {
    if let Some(Inquiry { question: Question::Look(path), .. }) = wire(bytes, INQUIRY_BYTES)
        && is_plain(&path)
    {
        assert_eq!(path.components().collect::<std::path::PathBuf>().as_os_str(), path.0);
        assert!(path.is_absolute() && path.iter().all(|name| name != ".."));
    }
}

/// Fuzzes the decoder of the answers to such questions.
fn view_answer(bytes: &[u8]) {
    wire::<Answer>(bytes, ANSWER_BYTES);
}

/// Fuzzes the decoder of the changes that a chunk has made to its view.
fn view_changes(bytes: &[u8]) {
    wire::<Transaction>(bytes, TRANSACTION_BYTES);
    let _ = decode::<earlier::List>(bytes, archive::INDEX_BYTES).map(|list| list.convert(0..));
}

/// Fuzzes the decoders of the questions about checkpoints and hosts, and of a host's logs.
fn question(bytes: &[u8]) {
    fn survives<T: Serialize + DeserializeOwned>(bytes: &[u8], max: usize) {
        let Ok(value) = bounded(bytes.len(), || decode::<T>(bytes, max)) else { return };
        let encoded = encode(&value);
        assert_eq!(decode::<T>(&encoded, max).map(|again| encode(&again)), Ok(encoded));
    }
    survives::<essaim_node::Question>(bytes, INQUIRY_BYTES);
    survives::<essaim_node::HostLogs>(bytes, ANSWER_BYTES);
}

/// Fuzzes the decoder of a chunk's output, which can contain files. Whatever their index promises,
/// the decoder reads no more than the output.
fn output(bytes: &[u8]) {
    let output = SealedOutput {
        bytes: Blob::Memory(Bytes::copy_from_slice(bytes)),
        worker: NodeId([1; 32]),
        failed: false,
        cpu: None,
    };
    let printed = output.printed().expect("an output in memory");
    assert!(printed.len() <= bytes.len() as u64);
    let Ok(Written { files, stderr }) = bounded(bytes.len(), || output.written()) else { return };
    assert!(files.iter().map(|(_, file)| file.len()).sum::<u64>() <= bytes.len() as u64);
    let mut names = files.iter().flat_map(|(path, _)| path.split('/'));
    assert!(names.all(|name| !matches!(name, "" | "." | "..")));
    assert!(stderr.len() <= 3 * bytes.len());
}

/// Fuzzes the decoder of chunk results, with their signed receipts.
fn results(bytes: &[u8]) {
    if let Some(results) = wire::<Results>(bytes, MESSAGE_BYTES) {
        let _ = results.verify();
    }
}

/// Fuzzes the decoder of receipts (results signed by workers).
fn receipt(bytes: &[u8]) {
    if let Some(receipt) = wire::<Signed<Receipt>>(bytes, MESSAGE_BYTES) {
        let _ = receipt.verify();
    }
}

/// Fuzzes the decoders of outputs that peers keep for an absent author. They are the list of
/// bundles, and a bundle.
fn handover(bytes: &[u8]) {
    wire::<Collected>(bytes, bounds::BLOB_BYTES as usize);
    wire::<Bundle>(bytes, bounds::BLOB_BYTES as usize);
}

/// Fuzzes the decoder of messages that advertise spare CPU.
fn advert(bytes: &[u8]) {
    wire::<Advert>(bytes, decoders::ADVERT_BYTES);
}

/// Fuzzes the decoders of the messages that remove a machine from a private swarm.
fn removal(bytes: &[u8]) {
    wire::<decoders::RemovalRequest>(bytes, decoders::REMOVAL_BYTES);
    wire::<decoders::Present>(bytes, decoders::REMOVAL_BYTES);
}

/// Fuzzes the decoder and the handler of blob exchange messages.
fn exchange_message(bytes: &[u8]) {
    let Some(message) = wire(bytes, blob_exchange::MESSAGE_BYTES) else { return };
    let layout = Layout::of(40 * blob_exchange::PIECE_BYTES).expect("a small blob");
    let have = IntervalSet::from(0..20);
    let config = blob_exchange::Config { layout, have, seed: [7; 32], tuning: Tuning::default() };
    let mut exchange = Exchange::new(config);
    let from = NodeId([1; 32]);
    exchange.handle(Duration::ZERO, Input::Connected(from));
    exchange.handle(Duration::ZERO, Input::Message { from, message });
    let outputs = std::iter::from_fn(|| exchange.poll()).count();
    assert!(outputs <= 32, "{outputs} outputs for one message");
}

/// Runs an asynchronous stream decoder until it has finished.
fn block_on<T>(decoder: impl Future<Output = T>) -> T {
    // A thread's own runtime would wait for its threads while that one ends, which deadlocks on Windows.
    static RUNTIME: OnceLock<tokio::runtime::Runtime> = OnceLock::new();
    let runtime = RUNTIME.get_or_init(|| {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.enable_time().build().expect("a runtime")
    });
    runtime.block_on(decoder)
}

/// Fuzzes the decoder of a stream of direct messages. The stream begins with greetings.
fn direct_stream(bytes: &[u8]) {
    let messages = bounded(bytes.len(), || block_on(decoders::direct_messages(bytes)));
    let encode = |message: &Vec<u8>| [&(message.len() as u32).to_be_bytes()[..], message].concat();
    let encoded: Vec<u8> = messages.iter().flat_map(encode).collect();
    assert!(bytes.starts_with(&encoded));
    for message in &messages {
        direct(message);
    }
}

/// Fuzzes the decoder of a stream of requests for small blobs.
fn blob_stream(bytes: &[u8]) {
    let requests = bounded(bytes.len(), || block_on(decoders::blob_requests(bytes)));
    let encoded: Vec<u8> =
        requests.iter().flat_map(|name| decoders::encode_blob_request(*name)).collect();
    assert!(bytes.starts_with(&encoded) && bytes.len() - encoded.len() < 40);
}

/// Fuzzes the decoder of a small blob's piece. The first two bytes are the expected length.
fn blob_piece(bytes: &[u8]) {
    let Some((len, stream)) = bytes.split_first_chunk() else { return };
    let len = u16::from_be_bytes(*len).max(1);
    if let Some(piece) = bounded(bytes.len(), || block_on(decoders::blob_piece(stream, len))) {
        let encoded = decoders::encode_blob_piece(piece.clone());
        assert_eq!(block_on(decoders::blob_piece(&encoded, len)), Some(piece));
    }
}

/// Mock blob storage that neither verifies nor stores anything.
#[derive(Debug)]
struct Discard;

impl Pieces for Discard {
    fn name(&self) -> BlobRef {
        BlobRef { len: 3 * blob_exchange::PIECE_BYTES, ..BlobRef::of(b"a blob") }
    }

    fn have(&self) -> IntervalSet {
        IntervalSet::new()
    }

    fn has(&self, _: u32) -> bool {
        false
    }

    fn encode(&self, _: u32) -> io::Result<Bytes> {
        Err(io::ErrorKind::NotFound.into())
    }

    fn write(&self, piece: u32, encoded: &[u8]) -> Result<(), PieceError> {
        if encoded.len().is_multiple_of(2) { Ok(()) } else { Err(PieceError::Wrong(piece)) }
    }
}

/// Fuzzes the decoder of a message stream between two nodes exchanging a blob.
fn session_stream(bytes: &[u8]) {
    let decoder = || block_on(decoders::session_frames(bytes, Arc::new(Discard)));
    let inputs = bounded(bytes.len(), decoder);
    assert!(inputs <= bytes.len(), "{inputs} inputs from {} bytes", bytes.len());
}

/// Fuzzes the decoder of first lines on the control socket. The numbers of a job are rounded by JSON,
/// so only the shape survives.
fn control_request(bytes: &[u8]) {
    let line = bounded(bytes.len(), || serde_json::from_slice::<FirstLine>(bytes));
    let Ok(line) = line else { return };
    let encoded = serde_json::to_vec(&line).expect("a line in JSON");
    assert!(serde_json::from_slice::<FirstLine>(&encoded).is_ok());
}

/// Fuzzes the decoders of values read and printed by guest programs.
fn guest_value(bytes: &[u8]) {
    type Value = (u64, String, Vec<Option<i32>>);
    if let Ok(value) = bounded(bytes.len(), || codec::decode_part::<Value>(bytes)) {
        let encoded = codec::encode_part(&value).expect("a value in postcard");
        assert_eq!(codec::decode_part::<Value>(&encoded), Ok(value));
    }
    let printed = bytes.to_vec();
    if let Ok(value) = bounded(2 * bytes.len(), || codec::decode::<Value>(printed)) {
        let encoded = codec::encode(&value).expect("a value in JSON");
        assert_eq!(codec::decode::<Value>(encoded).ok(), Some(value));
    }
}

/// Fuzzes the inspection of WebAssembly programs: header, custom sections, imports and exports.
fn program(bytes: &[u8]) {
    static ENGINE: OnceLock<Engine> = OnceLock::new();
    let engine = ENGINE.get_or_init(|| {
        let config = EngineConfig { threads: 1, optimize: false, ..EngineConfig::default() };
        Engine::new(config).expect("an engine")
    });
    if engine.check(bytes, None).is_ok() {
        let _ = essaim_worker::for_browsers(&bytes.to_vec().into(), 1 << 20);
    }
}

/// Fuzzes the decoder of multicast DNS.
fn neighbour_packet(bytes: &[u8]) {
    bounded(bytes.len(), || decoders::neighbour_packet(bytes));
}

/// Fuzzes the decoders of the answers of a home router.
fn router_answer(bytes: &[u8]) {
    bounded(bytes.len(), || decoders::router_answer(bytes));
}

/// Fuzzes the decoder of a browser's messages.
fn tab_message(bytes: &[u8]) {
    bounded(bytes.len(), || essaim_node::TabReply::decode(bytes).is_some());
    bounded(bytes.len(), || essaim_node::card::Word::read(bytes).is_some());
}

/// Fuzzes the function that escapes outside text for terminals, logs and JSON.
fn printable(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let escaped = bounded(bytes.len(), || essaim_jobs::printable(&text));
    assert!(!escaped.contains(|char: char| char.is_control() && !"\n\t".contains(char)));
    assert!(!escaped.contains("\nessaim:"), "no line looks like a message of essaim");
    assert_eq!(essaim_jobs::printable(&escaped), escaped);
    let json = serde_json::to_string(&text).expect("a string in JSON");
    let decoded: String =
        serde_json::from_str(&essaim_jobs::printable(&json)).expect("escaped JSON is JSON");
    assert_eq!(decoded, text);
}

/// Fuzzes the filter for a program's output on a terminal. Only sequences that set colours may
/// remain.
fn terminal_output(bytes: &[u8]) {
    let shown = bounded(bytes.len(), || TerminalFilter::default().filter(bytes));
    assert!(!shown.contains(|char: char| char.is_control() && !"\x1b\n\t".contains(char)));
    for sequence in shown.split('\x1b').skip(1) {
        let numbers = sequence.strip_prefix('[').expect("a control sequence");
        let end =
            numbers.trim_start_matches(|char: char| char.is_ascii_digit() || ";:".contains(char));
        assert!(end.starts_with('m'), "the sequence sets colours");
    }
    let (start, end) = bytes.split_at(bytes.len() / 2);
    let mut filter = TerminalFilter::default();
    assert_eq!(filter.filter(start) + &filter.filter(end), shown, "the pieces do not matter");
}

/// Fuzzes the decoding of saved texts. No other line end and no mark may remain.
fn saved_text(bytes: &[u8]) {
    if let Ok(text) = bounded(bytes.len(), || text::decode(bytes.to_vec(), None)) {
        assert!(!text.contains(&b'\r') && !text.starts_with(text::MARK));
    }
}

/// Fuzzes the reader of tables. The cells are the same after they are quoted and read again.
fn saved_table(bytes: &[u8]) {
    let text = text::with_line_feeds(bytes.to_vec());
    let fits = bounded(text.len(), || table::separators(&text));
    let separator = fits.first().map_or(b',', |fit| fit.separator);
    let read = |text: &[u8]| -> Vec<Vec<Vec<u8>>> {
        table::Rows::new(text, separator).flatten().map(|row| row.cells).collect()
    };
    let rows = bounded(text.len(), || read(&text));
    let quoted = |cell: &Vec<u8>| {
        let inner = cell.split(|byte| *byte == b'"').collect::<Vec<_>>().join(&b"\"\""[..]);
        [b"\"", &inner[..], b"\""].concat()
    };
    let line = |row: &Vec<Vec<u8>>| row.iter().map(quoted).collect::<Vec<_>>().join(&separator);
    let again: Vec<u8> = rows.iter().flat_map(|row| line(row).into_iter().chain(*b"\n")).collect();
    assert_eq!(read(&again), rows);
}

/// Fuzzes the recognition of formats, and the search for records. Where the pieces of a text end
/// must not matter.
fn saved_records(bytes: &[u8]) {
    let recognised = bounded(bytes.len(), || Format::of("-".as_ref(), bytes));
    for format in [recognised, Format::Csv, Format::Fasta, Format::Fastq] {
        let ends = |piece: usize| -> Vec<u64> {
            let block = Block::Bytes(NonZeroU64::MIN);
            let mut splitter = TextSplitter::of(&format.records(bytes), block, u64::MAX);
            bytes
                .chunks(piece)
                .flat_map(|piece| splitter.push(piece).expect("a short text"))
                .collect()
        };
        let whole = ends(usize::MAX);
        assert!(whole.is_sorted_by(|one, next| one < next));
        assert_eq!(ends(1), whole);
    }
}

/// Fuzzes the unpacking of compressed files, up to its first mebibyte. Each method has a memory limit
/// of its own, which does not depend on the input.
fn saved_packing(bytes: &[u8]) {
    if let Some(packing) = Packing::of(bytes) {
        let unpacked = packing.unpack(bytes).expect("memory");
        let _ = io::copy(&mut unpacked.take(1 << 20), &mut io::sink());
    }
}
