//! Benchmark of essaim's core, the state machine that distributes a job's chunks among nodes.
//! Measures nanoseconds per input and bytes of memory per finished chunk, at the author and at a
//! worker, for jobs of a thousand, a hundred thousand and a million chunks. The output is one
//! table; times are medians of seven runs.
//!
//! `cargo bench -p coordinator-free` (an argument, such as `1000`, is the largest job to measure).
//!
//! Chunks finish *in order*; on *256 fronts* that advance together, as with as many members; or
//! *scattered*, one by one at random, which no swarm does but which is the worst case. Times are
//! taken with half of the job finished. They include everything that follows from an input, such as
//! signatures and the encoding of sets, but not the encoding of messages.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a benchmark that fails should say where"
)]
#![allow(clippy::disallowed_methods, reason = "a benchmark needs a clock")]
#![allow(unsafe_code, reason = "a counting allocator needs unsafe code")]
#![allow(missing_docs, reason = "a program, not a library")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use coordinator_free::{Input, Member, Message};
use essaim_jobs::{ChunkIndex, Leaf, NodeId};

use pair::{PROBES, Pair, clock, drain};

mod pair;

/// An allocator that counts the bytes in use.
struct Counting;

static LIVE: AtomicUsize = AtomicUsize::new(0);

// SAFETY: every call is passed unchanged to the system's allocator; only a counter is kept beside
// it.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        LIVE.fetch_add(layout.size(), Relaxed);
        // SAFETY: the caller's guarantee is passed on.
        unsafe { System.alloc(layout) }
    }
    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        LIVE.fetch_sub(layout.size(), Relaxed);
        // SAFETY: the caller's guarantee is passed on.
        unsafe { System.dealloc(at, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Number of chunk results delivered in one message.
const BATCH: usize = 64;
/// Number of repetitions per measurement; the median is reported. The next constant is the number
/// of inputs per repetition.
const RUNS: usize = 7;
const INPUTS: usize = 3;
/// Maximum number of chunks in a benchmark job with a random completion order.
const MOST_SCATTERED: u32 = 100_000;
const SIZES: [u32; 3] = [1_000, 100_000, 1_000_000];

#[derive(Clone, Copy, PartialEq)]
enum Order {
    Straight,
    Fronts(u32),
    Scattered,
}

const ORDERS: [(Order, &str); 3] = [
    (Order::Straight, "in order"),
    (Order::Fronts(256), "256 fronts"),
    (Order::Scattered, "scattered"),
];

impl Order {
    /// Returns a job's chunks in the order of completion. The last one is left out, since it would
    /// end the job.
    fn chunks(self, count: u32) -> Vec<u32> {
        let mut chunks: Vec<u32> = match self {
            Order::Straight => (0..count).collect(),
            Order::Fronts(fronts) => {
                let wide = count.div_ceil(fronts);
                (0..wide)
                    .flat_map(|step| (0..fronts).map(move |front| front * wide + step))
                    .collect()
            }
            Order::Scattered => {
                let mut chunks: Vec<u32> = (0..count).collect();
                let mut random = 1_u64;
                for at in (1..chunks.len()).rev() {
                    random = random
                        .wrapping_mul(6_364_136_223_846_793_005)
                        .wrapping_add(1_442_695_040_888_963_407);
                    chunks.swap(at, (random >> 33) as usize % (at + 1));
                }
                chunks
            }
        };
        chunks.retain(|chunk| *chunk < count - 1);
        chunks
    }
}

fn main() {
    let most = std::env::args().skip(1).find_map(|arg| arg.parse::<u32>().ok()).unwrap_or(u32::MAX);
    for chunks in SIZES.into_iter().filter(|size| *size <= most) {
        println!("\n{chunks} chunks{:>33} {:>12} {:>12}", ORDERS[0].1, ORDERS[1].1, ORDERS[2].1);
        // A scattered million takes minutes, as the time of an input is linear in the number of
        // intervals.
        let orders = ORDERS
            .iter()
            .filter(|(order, _)| *order != Order::Scattered || chunks <= MOST_SCATTERED);
        let columns: Vec<Vec<(&'static str, f64)>> =
            orders.map(|(order, _)| measure(chunks, *order)).collect();
        for (row, (name, _)) in columns[0].iter().enumerate() {
            print!("{name:<40}");
            columns.iter().for_each(|column| print!(" {:>12.1}", column[row].1));
            println!();
        }
    }
}

fn measure(chunks: u32, order: Order) -> Vec<(&'static str, f64)> {
    let mut rows = memory(chunks, order);
    rows.extend(times(chunks, order));
    rows
}

/// Measures a node's memory use per finished chunk, in bytes. It is measured half-way through a job
/// and at its end.
fn memory(chunks: u32, order: Order) -> Vec<(&'static str, f64)> {
    let order = order.chunks(chunks);
    let (first, second) = order.split_at(order.len() / 2);
    let mut rows = Vec::new();
    let mut pair = Pair::new(chunks);
    let start = LIVE.load(Relaxed);
    let grown = |done: usize| (LIVE.load(Relaxed) as f64 - start as f64) / done as f64;
    for (author, names) in [
        (true, ["author, B per chunk done, half", "author, B per chunk done, all"]),
        (false, ["worker, B per chunk done, half", "worker, B per chunk done, all"]),
    ] {
        if !author {
            pair = Pair::new(chunks);
        }
        let mut done = 0;
        for (part, name) in [first, second].into_iter().zip(names) {
            for batch in part.chunks(BATCH) {
                let now = pair.step();
                let author_id = pair.id(0);
                let worker_id = pair.id(1);
                if author {
                    let results = pair.results(batch);
                    tell(&mut pair.author, now, worker_id, results);
                } else {
                    let seal = pair.seal(batch);
                    tell(&mut pair.worker, now, author_id, seal);
                }
            }
            done += part.len();
            rows.push((name, grown(done)));
        }
    }
    // A worker keeps all of its results while its author is absent.
    let mut pair = Pair::new(chunks);
    let start = LIVE.load(Relaxed);
    let half = chunks / 2;
    finish(&mut pair, half);
    rows.push((
        "worker, B per chunk run and not sealed",
        (LIVE.load(Relaxed) as f64 - start as f64) / f64::from(half),
    ));
    rows
}

/// Delivers a message to a simulated node. If the node then asks for an output to be stored,
/// reports at once that the output is safe.
fn tell(member: &mut Member, now: Duration, from: NodeId, message: Message) {
    member.handle(now, Input::Message { from, message });
    drain(member, now);
}

/// Delivers the results of `chunks` to the simulated author, and its confirmation to the worker.
fn work_off(pair: &mut Pair, chunks: &[u32]) {
    for batch in chunks.chunks(BATCH) {
        let now = pair.step();
        let author = pair.id(0);
        let worker = pair.id(1);
        let results = pair.results(batch);
        let seal = pair.seal(batch);
        tell(&mut pair.author, now, worker, results);
        tell(&mut pair.worker, now, author, seal);
    }
}

/// Tells the simulated worker that `count` chunks have finished, one after another.
fn finish(pair: &mut Pair, count: u32) {
    for chunk in 0..count {
        // Little time passes, so that few messages are sent again.
        pair.now += Duration::from_micros(1);
        let now = pair.now;
        let results = vec![(ChunkIndex(chunk), Leaf::Inline(Bytes::from_static(b"a result")))];
        pair.worker.handle(now, Input::Finished { results, cpu_micros: 1_000, wall_micros: 1_000 });
        drain(&mut pair.worker, now);
    }
}

/// Measures a simulated node's processing time for each kind of input event. Half of the job is
/// finished before.
fn times(chunks: u32, order: Order) -> Vec<(&'static str, f64)> {
    let mut pair = Pair::new(chunks);
    let mut chunks = order.chunks(chunks);
    let left = chunks.split_off(chunks.len() / 2);
    work_off(&mut pair, &chunks);
    pair.left = left.into_iter();
    assert_eq!(pair.author.sealed().len(), chunks.len() as u64, "the author accepted all results");
    assert_eq!(pair.worker.sealed().len(), chunks.len() as u64, "the worker accepted all seals");
    PROBES
        .iter()
        .map(|(name, author, share, inputs)| {
            let mut nanos = || {
                let took: Duration = (0..INPUTS).map(|_| clock(&mut pair, *author, *inputs)).sum();
                took.as_nanos() as f64 / (INPUTS * share) as f64
            };
            let mut all: Vec<f64> = (0..RUNS).map(|_| nanos()).collect();
            all.sort_by(f64::total_cmp);
            (*name, all[all.len() / 2])
        })
        .collect()
}
