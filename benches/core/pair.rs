//! Two simulated nodes working on one job, for benchmarks of event handling.

use std::time::{Duration, Instant};

use bytes::Bytes;
use coordinator_free::message::{Record, Seal, initials};
use coordinator_free::{Config, Input, Load, Member, Message, Output, Resume, Tuning};
use essaim_jobs::{
    AuthorId, ChunkIndex, ChunkSet, JobId, Keypair, Leaf, NodeId, Receipt, Results, Signed, Trust,
};

/// Number of chunks timed together as one batch.
pub const MANY: usize = 8;

/// An operation timed by the benchmark. Its fields are the name, true for the author and false for
/// the worker, the divisor of the time, and the inputs.
pub type Probe = (&'static str, bool, usize, fn(&mut Pair) -> Vec<Input>);

pub const PROBES: [Probe; 11] = [
    ("author, results of 1 chunk, ns", true, 1, |pair| pair.results_input(1)),
    ("author, results of many, ns per chunk", true, MANY, |pair| pair.results_input(MANY)),
    ("author, record, ns", true, 1, Pair::record_input),
    ("author, tick, ns", true, 1, |_| Vec::new()),
    ("worker, finished 1 chunk, ns", false, 1, Pair::finished_input),
    ("worker, split and its receipt, ns", false, 1, Pair::split_input),
    ("worker, seal of many, ns per chunk", false, MANY, |pair| pair.seal_input(MANY)),
    ("worker, record, ns", false, 1, Pair::record_input),
    ("worker, tick, ns", false, 1, |_| Vec::new()),
    // Last, as they take time: digests in quick succession are not answered.
    ("author, digest, ns", true, 1, Pair::digest_input),
    ("worker, digest, ns", false, 1, Pair::digest_input),
];

/// Two simulated nodes working on one job, and a third that only sends messages.
pub struct Pair {
    pub now: Duration,
    author_key: Keypair,
    keys: [Keypair; 3],
    pub author: Member,
    pub worker: Member,
    /// Sequence number for the messages of the simulated third node.
    seq: u64,
    /// Unfinished chunks of the job.
    pub left: std::vec::IntoIter<u32>,
}

const JOB: JobId = JobId([7; 32]);

impl Pair {
    /// Creates a simulated job of `chunks` chunks, and assigns all of them to the worker.
    pub fn new(chunks: u32) -> Pair {
        let key = |number: u8| Keypair::from_seed(&[number; 32]);
        let keys = [1, 2, 3].map(key);
        let author_key = key(9);
        let config = |number: usize| Config {
            job: JOB,
            chunks,
            me: NodeId(keys[number].public()),
            keypair: keys[number].clone(),
            author_node: NodeId(keys[0].public()),
            author: AuthorId(author_key.public()),
            author_key: (number == 0).then(|| author_key.clone()),
            engine: "bench".into(),
            trust: Trust::Own,
            copies: 1,
            wrong_below: None,
            threads: number as u16,
            will_run: false,
            seed: [number as u8; 32],
            incarnation: 1,
            retries: 1,
            bears: 0,
            resume: Resume::default(),
            distrusted: Vec::new(),
            credible: Vec::new(),
            tuning: Tuning::default(),
        };
        let author = Member::new(config(0), Duration::ZERO);
        let worker = Member::new(config(1), Duration::ZERO);
        let mut pair = Pair {
            now: Duration::ZERO,
            author_key,
            keys,
            author,
            worker,
            seq: 0,
            left: Vec::new().into_iter(),
        };
        for _ in 0..200 {
            pair.now += Duration::from_millis(5);
            let now = pair.now;
            pair.author.tick(now);
            pair.worker.tick(now);
            let ids = [pair.id(0), pair.id(1)];
            let outputs: Vec<Output> = std::iter::from_fn(|| pair.author.poll()).collect();
            outputs.into_iter().filter_map(message).for_each(|message| {
                pair.worker.handle(now, Input::Message { from: ids[0], message });
            });
            let outputs: Vec<Output> = std::iter::from_fn(|| pair.worker.poll()).collect();
            outputs.into_iter().filter_map(message).for_each(|message| {
                pair.author.handle(now, Input::Message { from: ids[1], message });
            });
        }
        assert_eq!(
            pair.worker.view().members[0].held,
            u64::from(chunks),
            "the worker does not hold all chunks"
        );
        pair
    }

    pub fn id(&self, number: usize) -> NodeId {
        NodeId(self.keys[number].public())
    }

    pub fn step(&mut self) -> Duration {
        self.now += Duration::from_millis(1);
        self.now
    }

    pub fn results(&self, chunks: &[u32]) -> Message {
        let leaves = vec![Leaf::Inline(Bytes::from_static(b"a result")); chunks.len()];
        let chunks: ChunkSet = chunks.iter().copied().map(ChunkIndex).collect();
        let root = Receipt::root(&leaves);
        let receipt = Receipt { job: JOB, chunks, root, engine: "bench".into(), cpu_micros: 1 };
        Message::Results(Results { receipt: Signed::sign(receipt, &self.keys[1]), leaves })
    }

    pub fn seal(&self, chunks: &[u32]) -> Message {
        let chunks = chunks.iter().copied().map(ChunkIndex).collect();
        Message::Seal(Signed::sign(Seal { job: JOB, term: 0, chunks }, &self.author_key))
    }

    /// Returns the load reported by a simulated node: its queued and running chunks. The node has
    /// `queued` chunks in its queue.
    fn load(&self, queued: u32) -> Load {
        Load { threads: 1, chunk_micros: 1_000, queued, running: 1, blocked: 0 }
    }

    fn record(&mut self) -> Message {
        self.seq += 1;
        let held = ChunkSet::new();
        let record = Record {
            job: JOB,
            seq: self.seq,
            group: 0,
            held: held.clone(),
            done: held,
            load: self.load(0),
            leaving: None,
        };
        Message::Record(Signed::sign(record, &self.keys[2]))
    }
}

fn message(output: Output) -> Option<Message> {
    match output {
        Output::Send { message, .. } | Output::Gossip(message) => Some(message),
        _ => None,
    }
}

pub fn drain(member: &mut Member, now: Duration) {
    while let Some(output) = member.poll() {
        if let Output::Collect { chunk, worker, .. } = output {
            member.handle(now, Input::Collected { chunk, worker, safe: true });
        }
    }
}

/// Measures the time a simulated node takes to handle the given events. Everything that follows
/// from the events is included. Without events, returns the time of a tick.
pub fn clock(pair: &mut Pair, author: bool, inputs: fn(&mut Pair) -> Vec<Input>) -> Duration {
    let inputs = inputs(pair);
    let now = pair.step();
    let member = if author { &mut pair.author } else { &mut pair.worker };
    let rejected = member.view().rejected;
    let took = if inputs.is_empty() {
        pair.now = now.max(member.deadline().unwrap());
        let start = Instant::now();
        member.tick(pair.now);
        drain(member, now);
        start.elapsed()
    } else {
        let start = Instant::now();
        for input in inputs {
            member.handle(now, input);
            drain(member, now);
        }
        start.elapsed()
    };
    assert_eq!(member.view().rejected, rejected, "the timed input was rejected");
    took
}

impl Pair {
    fn take(&mut self, count: usize) -> Vec<u32> {
        let chunks: Vec<u32> = self.left.by_ref().take(count).collect();
        assert_eq!(chunks.len(), count, "too few chunks are left to be timed");
        chunks
    }

    fn results_input(&mut self, count: usize) -> Vec<Input> {
        let chunks = self.take(count);
        vec![Input::Message { from: self.id(1), message: self.results(&chunks) }]
    }

    fn seal_input(&mut self, count: usize) -> Vec<Input> {
        let chunks = self.take(count);
        vec![Input::Message { from: self.id(0), message: self.seal(&chunks) }]
    }

    fn finished_input(&mut self) -> Vec<Input> {
        let results =
            vec![(ChunkIndex(self.take(1)[0]), Leaf::Inline(Bytes::from_static(b"a result")))];
        vec![Input::Finished { results, cpu_micros: 1_000, wall_micros: 1_000 }]
    }

    fn record_input(&mut self) -> Vec<Input> {
        vec![Input::Message { from: self.id(2), message: self.record() }]
    }

    /// Returns an anti-entropy message: a summary of the status records known to a simulated node.
    /// The third node knows all records, so that the answer is empty.
    fn digest_input(&mut self) -> Vec<Input> {
        self.now += Tuning::default().answer_gap;
        let records = (0..3).map(|number| (initials(&self.id(number)), u64::MAX)).collect();
        vec![Input::Message {
            from: self.id(2),
            message: Message::Digest { term: 0, sealed: u64::MAX, banned: 0, records },
        }]
    }

    /// Returns a work-stealing request from a node that has slightly less work than the worker. The
    /// third node sends the request, and receives a few chunks.
    fn split_input(&mut self) -> Vec<Input> {
        self.seq += 1;
        let queued = self.worker.view().members[0].load.queued;
        let ask = self.seq;
        let load = self.load(queued.saturating_sub(16));
        let from = self.id(2);
        [Message::Split { ask, taken: None, load }, Message::Taken { ask }]
            .map(|message| Input::Message { from, message })
            .into()
    }
}
