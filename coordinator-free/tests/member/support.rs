//! Fixtures for tests of a single member, with the messages that other members would send to it.

use std::time::Duration;

use bytes::Bytes;
use coordinator_free::message::Record;
use coordinator_free::{Config, Input, Load, Member, Message, Output, Resume, Tuning};
use essaim_jobs::{
    AuthorId, ChunkIndex, ChunkSet, FailureKind, FailureNote, JobId, Keypair, Leaf, NodeId,
    Receipt, Results, Signed, Trust,
};

pub const JOB: JobId = JobId([7; 32]);
pub const MS: Duration = Duration::from_millis(1);
pub const CHUNKS: u32 = 100;

pub fn key(number: u8) -> Keypair {
    Keypair::from_seed(&[number; 32])
}

pub fn node(number: u8) -> NodeId {
    NodeId(key(number).public())
}

pub fn set(spans: &[(u32, u32)]) -> ChunkSet {
    let mut set = ChunkSet::new();
    spans.iter().for_each(|(start, end)| set.insert(*start..*end));
    set
}

/// Returns the configuration of node `number`. Node 0 is the author's, whose key is number 100.
pub fn config(number: u8, threads: u16, chunks: u32) -> Config {
    Config {
        job: JOB,
        chunks,
        me: node(number),
        keypair: key(number),
        author_node: node(0),
        author: AuthorId(key(100).public()),
        author_key: (number == 0).then(|| key(100)),
        engine: "test".into(),
        trust: Trust::Own,
        copies: 1,
        wrong_below: None,
        threads,
        will_run: false,
        seed: [number; 32],
        incarnation: 1_000,
        retries: 1,
        bears: 0,
        resume: Resume::default(),
        distrusted: Vec::new(),
        credible: Vec::new(),
        tuning: Tuning::default(),
    }
}

pub fn member(number: u8, threads: u16, chunks: u32) -> Member {
    Member::new(config(number, threads, chunks), Duration::ZERO)
}

pub fn say(member: &mut Member, now: Duration, from: u8, message: Message) -> Vec<Output> {
    member.handle(now, Input::Message { from: node(from), message });
    drain(member)
}

pub fn drain(member: &mut Member) -> Vec<Output> {
    std::iter::from_fn(|| member.poll()).collect()
}

pub fn record(number: u8, seq: u64, held: ChunkSet, done: ChunkSet, load: Load) -> Signed<Record> {
    Signed::sign(Record { job: JOB, seq, group: 0, held, done, load, leaving: None }, &key(number))
}

pub fn results(number: u8, chunks: &ChunkSet, leaf: impl Fn(ChunkIndex) -> Leaf) -> Message {
    results_of("test", number, chunks, leaf)
}

/// Returns results that name the given engine. Results kept for another member name none.
pub fn results_of(
    engine: &str,
    number: u8,
    chunks: &ChunkSet,
    leaf: impl Fn(ChunkIndex) -> Leaf,
) -> Message {
    let leaves: Vec<Leaf> = chunks.iter().map(leaf).collect();
    let root = Receipt::root(&leaves);
    let receipt =
        Receipt { job: JOB, chunks: chunks.clone(), root, engine: engine.into(), cpu_micros: 1 };
    Message::Results(Results { receipt: Signed::sign(receipt, &key(number)), leaves })
}

pub fn right(_chunk: ChunkIndex) -> Leaf {
    Leaf::Inline(Bytes::from_static(b"right"))
}

pub fn wrong(_chunk: ChunkIndex) -> Leaf {
    Leaf::Inline(Bytes::from_static(b"wrong"))
}

/// Returns a failure that is the same on every machine.
pub fn trap(_chunk: ChunkIndex) -> Leaf {
    Leaf::Failed(FailureNote {
        deterministic: true,
        ..FailureNote::new(FailureKind::Trap, "no", "")
    })
}

/// Returns the identifier of the request for work that a member sends to the author's node.
pub fn requested(outputs: &[Output]) -> Option<u64> {
    outputs.iter().find_map(|output| match output {
        Output::Send { to, message: Message::Split { ask, .. } } if *to == node(0) => Some(*ask),
        _ => None,
    })
}

pub fn granted(outputs: &[Output]) -> Option<(u64, ChunkSet)> {
    outputs.iter().find_map(|output| match output {
        Output::Send { message: Message::Grant { ask, chunks }, .. } => {
            Some((*ask, chunks.clone()))
        }
        _ => None,
    })
}

/// Returns the member on the author's node, after node 1 has taken its first chunks.
pub fn author_of(chunks: u32) -> Member {
    let mut author = member(0, 0, chunks);
    assert!(granted(&say(&mut author, MS, 1, split(5))).is_some());
    say(&mut author, MS, 1, Message::Taken { ask: 5 });
    author
}

pub fn idle(threads: u16) -> Load {
    Load { threads, ..Load::default() }
}

pub fn split(ask: u64) -> Message {
    Message::Split { ask, taken: None, load: idle(1) }
}
