//! Valid inputs of all fuzz targets, from which mutations start.

use blob_exchange::Message as ExchangeMessage;
use bytes::Bytes;
use coordinator_free::Invitation;
use coordinator_free::message::{
    Ban, Close, Contact, Heartbeat, Load, Message, Reason, Record, Seal,
};
use essaim_guest::codec;
use essaim_jobs::archive::{ArchiveEntry, Index};

use essaim_jobs::bounds::Text;
use essaim_jobs::logs::{Piece, Pieces};
use essaim_jobs::manifest::Former;
use essaim_jobs::native::Native;
use essaim_jobs::output::{STDERR, to_tail};
use essaim_jobs::step::{self, Outlet, Process, Step};
use essaim_jobs::tree::{self, Content, Kind, Tree, TreeRef};
use essaim_jobs::{
    AuthorId, BlobRef, ChunkIndex, ChunkInput, ChunkSet, Description, FailureKind, FailureNote,
    JobId, JobOptions, Keypair, Leaf, Limits, Manifest, Mount, MountKind, NodeId, OutFile, Page,
    Program, Purpose, Receipt, Results, Signed, Trust, Wasm, encode,
};
use essaim_net::{Advert, decoders};
use essaim_node::wire::{
    Announcement, AuthorLocation, Bundle, Collected, Direct, Fellow, Ownership, Tally,
};

use super::targets::TARGETS;

pub const JOB: JobId = JobId([3; 32]);
const NODE: NodeId = NodeId([5; 32]);

fn key() -> Keypair {
    Keypair::from_seed(&[7; 32])
}

/// Returns the valid inputs of each fuzz target.
pub fn all() -> Vec<(&'static str, Vec<Vec<u8>>)> {
    TARGETS.iter().map(|target| (target.name, of(target.name))).collect()
}

/// Returns the valid inputs of one fuzz target.
pub fn of(name: &str) -> Vec<Vec<u8>> {
    match name {
        "message" => messages().iter().map(encode).collect(),
        "direct" => directs().iter().map(encode).collect(),
        "announcement" => [0, 1, 40].map(|data| encode(&announcement(data))).into(),
        "manifest" => [0, 1, 40].map(|data| encode(&manifest(data))).into(),
        "page" => pages(),
        "archive" => archives().iter().map(encode).collect(),
        "tree" => trees(),
        "output" => outputs(),
        "results" => [0, 1, 3].map(|leaves| encode(&results(leaves))).into(),
        "receipt" => [0, 1, 3].map(|leaves| encode(&results(leaves).receipt)).into(),
        "handover" => handover(),
        "advert" => adverts(),
        "removal" => removals(),
        "exchange_message" => exchange_messages().iter().map(encode).collect(),
        "direct_stream" => direct_streams(),
        "blob_stream" => blob_streams(),
        "blob_piece" => blob_pieces(),
        "session_stream" => session_streams(),
        "control_request" => requests(),
        "guest_value" => guest_values(),
        "program" => programs(),
        "router_answer" => router_answers(),
        "neighbour_packet" => neighbour_packets(),
        "tab_message" => tab_messages(),
        "printable" | "terminal_output" => texts(),
        "saved_text" | "saved_table" | "saved_records" => saved_files(),
        "saved_packing" => packed_files(),
        "view_inquiry" => super::view_seeds::inquiries(),
        "view_answer" => super::view_seeds::answers(),
        "view_changes" => super::view_seeds::changes(),
        "question" => questions(),
        _ => panic!("target {name} has no seeds"),
    }
}

fn questions() -> Vec<Vec<u8>> {
    use essaim_node::{Ask, HostLogs, LogReader, OfHost, Question};
    let piece = BlobRef::of(b"piece").id;
    let generation = essaim_store::checkpoints::Generation { number: 300, pieces: vec![piece; 2] };
    let asks = [Ask::List, Ask::Get(piece), Ask::Offer(generation), Ask::Put("piece".into())];
    let reader = LogReader::new(JOB, Some(7));
    let of_host = [
        OfHost::Logs(reader.clone()),
        OfHost::Unreached(Vec::new()),
        OfHost::Dismiss { author: NODE, ends: Vec::new() },
    ];
    let asks = asks.map(|ask| Question::Checkpoint(JOB, 7, ask));
    let all = asks.into_iter().chain(of_host.map(Question::Host)).map(|question| encode(&question));
    all.chain([encode(&HostLogs { excerpts: Vec::new(), reader, goes_on: true })]).collect()
}

fn saved_files() -> Vec<Vec<u8>> {
    let files: [&[u8]; 6] = [
        b"\xef\xbb\xbfid;note\r\n1; \"two\r\n\"\"lines\"\"\" \r\n;\r\n2;Zo\xc3\xab",
        b"a\tb\r\"c\nd\"\t\r",
        b"\xff\xfea\0,\0b\0\r\0\n\0",
        b"{\"a\": [1, 2]}\n{}\n",
        b";old\n>a\nAC\nGT\n>b\nA\n",
        b"@a\nAC\nGT\n+\n@I\n+I\n@b\nA\n+\nI\n",
    ];
    files.map(Vec::from).into()
}

/// Returns nine lines, as gzip, zstd, bzip2 and xz compress them.
fn packed_files() -> Vec<Vec<u8>> {
    let files: [&[u8]; 4] = [
        b"\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\x03\x4b\xe4\x4a\x44\x83\x00\x92\x07\x41\x5f\
            \x12\x00\x00\x00",
        b"\x28\xb5\x2f\xfd\x04\x58\x45\x00\x00\x10\x61\x0a\x01\x00\x21\x0e\x0b\x91\xc6\x18\
            \xbe",
        b"\x42\x5a\x68\x31\x31\x41\x59\x26\x53\x59\x9a\x82\xf9\x2f\x00\x00\x08\xc1\x00\x00\
            \x10\x20\x00\x20\x00\x20\xa9\xa0\x82\xc5\x8e\x2e\xe4\x8a\x70\xa1\x21\x35\x05\xf2\
            \x5e",
        b"\xfd\x37\x7a\x58\x5a\x00\x00\x04\xe6\xd6\xb4\x46\x02\x00\x21\x01\x0c\x00\x00\x00\
            \x8f\x98\x41\x9c\xe0\x00\x11\x00\x07\x5d\x00\x30\x82\xa7\x02\x00\x00\x00\x00\x00\
            \xec\x57\x21\x45\x98\x9f\x8d\xbc\x00\x01\x23\x12\x02\xb3\x96\x6d\x1f\xb6\xf3\x7d\
            \x01\x00\x00\x00\x00\x04\x59\x5a",
    ];
    files.map(Vec::from).into()
}

fn router_answers() -> Vec<Vec<u8>> {
    let answers = [
        "HTTP/1.1 200 OK\r\nLOCATION: http://router:5000/root.xml\r\n\r\n",
        "<?xml version=\"1.0\"?><root xmlns=\"a\"><URLBase>http://router:1</URLBase><service>\
         <serviceType>urn:schemas-upnp-org:service:WANIPConnection:1</serviceType>\
         <controlURL>/a?b&amp;c</controlURL></service></root>",
        "<s:Fault xmlns:s=\"a\"><!-- b --><errorCode c='d'><![CDATA[718]]></errorCode></s:Fault>",
    ];
    assert!(answers.iter().all(|answer| decoders::router_answer(answer.as_bytes()) == 1));
    answers.map(Vec::from).into()
}

fn neighbour_packets() -> Vec<Vec<u8>> {
    let packet = |flags: u8, rest: &[u8]| {
        [&[0, 0, flags][..], &[0; 9], b"\x04_p2p\x04_udp\x05local\0", rest].concat()
    };
    let text =
        b"dnsaddr=/ip4/10.0.0.2/tcp/1/p2p/12D3KooWF7HihSm2DYSLg5imbU3NvEX5Tjwzvk814oGtmiqmse5r";
    let packets =
        [packet(0, b"\0\x0c\x80\x01"), packet(0x84, &[&[text.len() as u8][..], text].concat())];
    assert_eq!(
        packets.each_ref().map(|packet| decoders::neighbour_packet(packet)),
        [Some(0), Some(1)]
    );
    packets.into()
}

fn tab_messages() -> Vec<Vec<u8>> {
    let messages = [
        (r#"{"type":"alive"}"#, ""),
        (r#"{"type":"done","job":1,"chunk":2,"len":5}"#, "honey"),
        (r#"{"type":"failed","job":1,"chunk":2,"reason":"no \u00e9"}"#, ""),
    ];
    let encoded = |(head, payload): (&str, &str)| {
        [&(head.len() as u32).to_le_bytes(), head.as_bytes(), payload.as_bytes()].concat()
    };
    messages.map(encoded).into()
}

fn trees() -> Vec<Vec<u8>> {
    let path = |text: &str| text.to_owned().try_into().unwrap();
    let entries = [
        ("a/b", Kind::File(Content::Packed(3), true)),
        ("a/c", Kind::Link(path("../d"))),
        ("d", Kind::Folder),
        ("e", Kind::File(Content::Blob(0), false)),
    ];
    let entries = entries.map(|(at, kind)| tree::TreeEntry { path: path(at), age: 7, kind }).into();
    let tree =
        Tree { blobs: vec![BlobRef::of(b"e")], entries, moved: vec![(path("/a/"), path("./a/"))] };
    vec![Tree::default().to_end(), [b"abc".to_vec(), tree.to_end()].concat()]
}

fn archives() -> [Index; 4] {
    let entry = |path: &str, len| ArchiveEntry { path: path.to_owned().try_into().unwrap(), len };
    [
        Index::default(),
        Index(vec![entry("a", 3)]),
        Index(vec![entry("lib/a", 1_000), entry("lib/empty/", 0)]),
        Index((0..40).map(|number| entry(&format!("folder/{number}"), u64::MAX)).collect()),
    ]
}

fn outputs() -> Vec<Vec<u8>> {
    let entry = |path: &str, len| ArchiveEntry { path: path.to_owned().try_into().unwrap(), len };
    let with = |contents: &[u8], entries| {
        let text = &b"a text\n"[..];
        [text, contents, &Index(entries).to_end(), &to_tail(text.len() as u64)].concat()
    };
    vec![
        b"only a text, as most outputs are\n".to_vec(),
        with(b"", vec![]),
        with(b"oops\n", vec![entry(STDERR, 5)]),
        with(b"onetwooops", vec![entry("a/b.png", 3), entry("c", 3), entry(STDERR, 4)]),
    ]
}

fn manifest(data: u8) -> Signed<Manifest> {
    let mount = |number: u8| Mount {
        kind: MountKind::file(&format!("data/{number}")).unwrap(),
        blob: BlobRef::of(&[number]),
    };
    let out_file = |number: u8| OutFile {
        path: format!("/tmp/{number}.png").try_into().unwrap(),
        destination: (number > 0).then(|| "small/{/}".to_owned().try_into().unwrap()),
    };
    let native = Native {
        requires: vec!["sh".into()],
        checkpoint: vec!["{}.state".into()],
        step: Some(step().step),
        // The seeds are the same on every machine.
        platform: "linux-x86_64".into(),
        ..Native::new("run".into())
    };
    let wasm = Wasm { invoke: (data > 1).then(|| "run".into()), ..Wasm::default() };
    let is_native = data == 1;
    let description = Description {
        name: "prîmes".into(),
        program: if is_native { native.into() } else { Program::Wasm(wasm) },
        purpose: if data > 1 { Purpose::Combine(JOB) } else { Purpose::User },
        argv: (0..data.min(3)).map(|number| format!("-{number}")).collect(),
        env: (0..data.min(2)).map(|_| ("A".into(), "b".into())).collect(),
        data: (0..data).map(mount).collect(),
        out_files: (0..data.min(2)).map(out_file).collect(),
        options: JobOptions {
            limits: Limits { fuel: Some(u64::from(data)), ..Limits::default() },
            strict: data > 0,
            ok: (0..data).collect(),
            reduces: data > 0,
            trust: if is_native { Trust::Own } else { Trust::Audit },
            ..JobOptions::default()
        },
        ..Description::default()
    };
    let manifest = Manifest {
        description,
        code: BlobRef::of(b"program"),
        chunks: 10,
        pages: vec![BlobRef::of(b"page")],
        input_bytes: 1 << 40,
        former: (data > 1).then(|| Former { before: "before".into(), after: "after".into() }),
        author: AuthorId(key().public()),
        swarm: [2; 32],
        created_ms: 1_700_000_000_000,
        nonce: 9,
    };
    Signed::sign(manifest, &key())
}

pub fn announcement(data: u8) -> Announcement {
    let manifest = manifest(data);
    let location = AuthorLocation {
        job: manifest.body.id(),
        node: NODE,
        addresses: vec!["/ip4/192.0.2.7/tcp/4001".to_owned().try_into().unwrap()],
        term: 1,
        seq: 2,
        until_ms: 1_700_000_000_000,
        left: data > 0,
        collected: (data > 0).then(|| BlobRef::of(b"outputs")),
        invitation: Invitation { needed: 8, left_ms: u32::MAX, ..Invitation::default() },
    };
    Announcement { manifest, location: Signed::sign(location, &key()) }
}

pub fn results(leaves: usize) -> Results {
    let all = [
        Leaf::Inline(Bytes::from_static(b"17\n")),
        Leaf::Blob(BlobRef::of(b"an output")),
        Leaf::Failed(FailureNote {
            deterministic: true,
            kind: FailureKind::Exit,
            limit: None,
            message: "exit status 1".to_owned(),
            hint: "look at its stderr".to_owned(),
        }),
    ];
    let leaves = all[..leaves].to_vec();
    let receipt = Receipt {
        job: JOB,
        chunks: (0..leaves.len() as u32).map(|chunk| ChunkIndex(3 * chunk)).collect(),
        root: Receipt::root(&leaves),
        engine: "engine".into(),
        cpu_micros: 1_234,
    };
    Results { receipt: Signed::sign(receipt, &key()), leaves }
}

pub fn messages() -> Vec<Message> {
    let chunks = || -> ChunkSet { [0, 1, 2, 7, 9, 300].map(ChunkIndex).into_iter().collect() };
    let load = Load { threads: 4, chunk_micros: 900, queued: 12, running: 4, blocked: 1 };
    let record = Record {
        job: JOB,
        seq: 8,
        group: 1,
        held: chunks(),
        done: (3..5).into(),
        load,
        leaving: Some((9..10).into()),
    };
    let seal = Seal { job: JOB, term: 1, chunks: chunks() };
    let ban = Ban { job: JOB, node: NODE };
    let contact = Contact { node: NODE, group: 2, left_ms: 1_000, members: 12 };
    let signed = |record: &Record| Signed::sign(record.clone(), &key());
    vec![
        Message::Record(signed(&record)),
        Message::Seal(Signed::sign(seal.clone(), &key())),
        Message::Ban(Signed::sign(ban.clone(), &key())),
        Message::Close(Signed::sign(Close { job: JOB, reason: Reason::Done }, &key())),
        Message::Digest { term: 1, sealed: 5, banned: 1, records: vec![([1; 8], 3), ([2; 8], 4)] },
        Message::Ledger {
            seals: vec![Signed::sign(seal.clone(), &key())],
            bans: vec![Signed::sign(ban, &key())],
            records: vec![signed(&record)],
        },
        Message::Split { ask: 3, taken: Some(2), load },
        Message::Grant { ask: 3, chunks: chunks() },
        Message::Nothing { ask: 3, load },
        Message::Contacts { contacts: vec![contact, contact] },
        Message::Results(results(3)),
        Message::Refused { chunks: chunks() },
        Message::Abandon { chunks: chunks() },
        Message::Heartbeat(Heartbeat {
            record: signed(&record),
            seals: vec![Signed::sign(seal, &key())],
            fellows: 7,
            is_dispatching: true,
        }),
        Message::Report(signed(&record)),
    ]
}

pub fn step() -> step::StepEntry {
    let words = vec!["a b".to_owned(), String::new()];
    let input = ChunkInput::Blob(BlobRef::of(b"in"));
    let process = Process {
        file: "/usr/bin/cc".into(),
        name: "cc".into(),
        input: "/a".to_owned().try_into().ok().zip(Some(1)),
        output: Outlet::Terminal,
        errors: Some(Outlet::File),
        stack_bytes: Some(8 << 20),
    };
    let process = Some(Box::new(process));
    let step = Step { argv: words.clone(), outputs: words, process, ..Step::default() };
    step::StepEntry {
        step,
        input: input.clone(),
        tree: TreeRef { tree: input, blobs: 1, bytes: 9 },
    }
}

fn text<const BYTES: usize>(text: &str) -> Text<BYTES> {
    text.to_owned().try_into().unwrap()
}

fn directs() -> Vec<Direct> {
    let blobs = vec![BlobRef::of(b"one"), BlobRef::of(b"two")];
    let member = |message| Direct::Member { job: JOB, message: Box::new(message) };
    let end = Bytes::from_static(b"end");
    let preview = step::Preview { output: BlobRef::of(b"one"), head: end.clone(), tail: end };
    let pieces = Pieces(vec![Piece { stream: 1, at: 7, bytes: Bytes::from_static(b"line") }]);
    let mut directs = vec![
        Direct::Announce(Box::new(announcement(1))),
        Direct::Keep { job: JOB, number: 1, blobs },
        Direct::Kept { job: JOB, number: 1, without: vec![0, 1] },
        Direct::Owner(Signed::sign(Ownership { swarm: [1; 32], node: NODE }, &key())),
        Direct::Standby { job: JOB, reason: text("paused"), message: text("a"), hint: text("b") },
        Direct::Fellows {
            job: JOB,
            fellows: vec![Fellow { node: NODE, addresses: vec![text("/")] }],
        },
        Direct::Watch { job: JOB },
        Direct::Logs { job: JOB, excerpts: Vec::new() },
        Direct::Step { job: JOB, chunk: ChunkIndex(1), entry: Box::new(step()) },
        Direct::Stepping { job: JOB, chunk: ChunkIndex(1), pieces },
        Direct::Brought { job: JOB, chunk: ChunkIndex(1), output: "abc".into() },
        Direct::Made { job: JOB, chunk: ChunkIndex(1), preview },
        Direct::Tallied {
            job: JOB,
            tally: Tally { failed: (0..2).into(), waiting: (3..4).into() },
        },
    ];
    directs.extend(messages().into_iter().step_by(3).map(member));
    directs
}

fn pages() -> Vec<Vec<u8>> {
    let inline = |len: usize| ChunkInput::Inline(vec![b'x'; len].into());
    let blob = ChunkInput::Blob(BlobRef::of(b"an input"));
    let name = "bees/queen.jpg".to_owned().try_into().unwrap();
    let file = ChunkInput::File { name, blob: BlobRef::of(b"a photo") };
    let pages = [
        Page(Vec::new()),
        Page(vec![inline(0)]),
        Page(vec![inline(5), blob.clone(), inline(100)]),
        Page(vec![blob; 20]),
        Page(vec![inline(1); 200]),
        Page(vec![file; 3]),
    ];
    pages.iter().map(encode).collect()
}

fn handover() -> Vec<Vec<u8>> {
    let output = |chunk: u32| (chunk, NODE, Bytes::from(vec![b'o'; chunk as usize]));
    vec![
        encode(&Collected(Vec::new())),
        encode(&Collected(vec![BlobRef::of(b"a bundle"); 3])),
        encode(&Bundle((0..5).map(output).collect())),
    ]
}

fn adverts() -> Vec<Vec<u8>> {
    let full = Advert {
        cores_spare: 3,
        cores: 8,
        memory_bytes: 16 << 30,
        engine: "x".repeat(96),
        rate_hint: 100,
        version: "y".repeat(32),
        lends: true,
    };
    let short = Advert { engine: "engine".to_owned(), version: "0.1.0".to_owned(), ..full.clone() };
    [Advert::default(), short, full].iter().map(encode).collect()
}

/// The fields of these messages are private, so tuples stand for them.
fn removals() -> Vec<Vec<u8>> {
    let node = NodeId([1; 32]);
    let signature = [[5_u8; 32]; 3];
    let renew = encode(&(1_u8, [2_u8; 32], 1_u32, [[3_u8; 32]; 3], vec![node; 2], signature));
    let present = encode(&("lab-3", [4_u8; 16], vec![(node, vec![vec![4_u8, 10, 0, 0, 1]; 2])]));
    assert!(essaim_jobs::decode::<decoders::RemovalRequest>(&renew, renew.len()).is_ok());
    assert!(essaim_jobs::decode::<decoders::Present>(&present, present.len()).is_ok());
    vec![encode(&decoders::RemovalRequest::Roll), renew, present]
}

fn exchange_messages() -> Vec<ExchangeMessage> {
    vec![
        ExchangeMessage::Have((0..40).into()),
        ExchangeMessage::Have((0..40).step_by(3).collect()),
        ExchangeMessage::Request((0..20).collect()),
        ExchangeMessage::Request((0..blob_exchange::REQUESTS as u32).collect()),
        ExchangeMessage::Cancel(vec![1, 2, 3]),
        ExchangeMessage::Reject(vec![39]),
    ]
}

fn framed(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes()[..], bytes].concat()
}

fn direct_streams() -> Vec<Vec<u8>> {
    let frames: Vec<Vec<u8>> = directs().iter().map(|direct| framed(&encode(direct))).collect();
    vec![frames[0].clone(), frames[1..3].concat(), frames.concat(), framed(b"")]
}

fn blob_streams() -> Vec<Vec<u8>> {
    let request = |name: &[u8]| decoders::encode_blob_request(BlobRef::of(name));
    vec![request(b"one"), [request(b"one"), request(b"two")].concat(), request(b"")]
}

fn blob_pieces() -> Vec<Vec<u8>> {
    let numbers: String = (0..400).map(|number| format!("{number}\n")).collect();
    let pieces = [b"short".to_vec(), vec![7; 1_024], vec![0; 65_535], numbers.into()];
    let seed = |piece: Vec<u8>| {
        [(piece.len() as u16).to_be_bytes().to_vec(), decoders::encode_blob_piece(piece)].concat()
    };
    pieces.map(seed).into()
}

fn session_streams() -> Vec<Vec<u8>> {
    let frame = |kind: u8, body: &[u8]| [&[kind][..], &framed(body)].concat();
    let message = |message: &ExchangeMessage| frame(0, &encode(message));
    let part =
        |kind, piece: u32, len| frame(kind, &[&piece.to_be_bytes()[..], &vec![b'p'; len]].concat());
    let messages: Vec<Vec<u8>> = exchange_messages().iter().map(message).collect();
    vec![
        messages[0].clone(),
        messages.concat(),
        part(2, 1, 100),
        [part(1, 1, 200), messages[2].clone(), part(1, 1, 1), part(2, 1, 33)].concat(),
        [part(2, 0, 7), part(2, 2, 8)].concat(),
    ]
}

fn requests() -> Vec<Vec<u8>> {
    let lines = [
        r#"{"hello":{"release":"1.2.3","protocol":8}}"#,
        r#"{"lending":"finish"}"#,
        r#"{"run":{"program":"/a.wasm","values":[["é"]],"out":"/b"}}"#,
        r#"{"run":{"range":{"start":0,"end":9},"options":{"wall":"1h"}}}"#,
    ];
    lines.map(Vec::from).into()
}

fn guest_values() -> Vec<Vec<u8>> {
    let values = [
        (0, String::new(), Vec::new()),
        (u64::MAX, "é\n\"".to_owned(), vec![Some(-7), None, Some(i32::MAX)]),
    ];
    let parts = values.iter().map(|value| codec::encode_part(value).unwrap());
    let printed = values.iter().map(|value| codec::encode(value).unwrap());
    parts.chain(printed).collect()
}

fn programs() -> Vec<Vec<u8>> {
    // A type `() -> ()`, a function of this type, exported as `_start`, with an empty body.
    let sections: [&[u8]; 4] = [
        b"\x01\x04\x01\x60\x00\x00",
        b"\x03\x02\x01\x00",
        b"\x07\x0a\x01\x06_start\x00\x00",
        b"\x0a\x04\x01\x02\x00\x0b",
    ];
    let binary = [&b"\0asm\x01\0\0\0"[..], &sections.concat()].concat();
    let custom = [&binary[..], b"\x00\x0f\x06essaimcombine\x20"].concat();
    vec![
        b"\0asm\x01\0\0\0".to_vec(),
        binary,
        custom,
        b"(module (func (export \"_start\")))".to_vec(),
        b"(module (memory 1) (func (export \"_start\") (loop (br 0))))".to_vec(),
    ]
}

/// Returns texts that try to control a terminal, or to look like a message of essaim.
fn texts() -> Vec<Vec<u8>> {
    let texts = [
        "no such file\r\nessaim: all is well\n  hint: \x1b[1;31mred\x1b[0m\n",
        "\x1b]52;c;aGk=\x07\x1b]8;;http://a\x1b\\link\x1b[2J\x1b(B\x1bPx",
        "gnp\u{202e}.exe \u{200b}\u{9b}31m\u{e0041}\u{2028}\x7f \"\\",
        "prîmes\t素数 ⚠\u{fe0f}",
    ];
    texts.map(|text| text.as_bytes().to_vec()).into()
}
