//! Criterion microbenchmarks of essaim's internal operations. They measure splitting per item, a
//! chunk in the sandbox, and the core's processing of a result.
//!
//! `benches/slower` runs them and reports those that have become slower than recorded in
//! `benches/inner.json`.
//!
//! `cargo bench --bench inner` (with an argument: only the benchmarks whose names contain it)
#![allow(clippy::unwrap_used, reason = "a benchmark panics where it fails")]
#![allow(clippy::disallowed_methods, reason = "a benchmark needs a clock")]
#![allow(missing_docs, reason = "criterion's macros")]

#[path = "../tests/inside/sandbox.rs"]
mod sandbox;

use std::num::NonZeroU64;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};

use bytes::Bytes;
use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use essaim_jobs::split::{Block, Items, TextSplitter};
use essaim_jobs::{Leaf, Receipt};
use essaim_test_support::guest;
use essaim_worker::{
    Chunk, Engine, EngineConfig, ProgramId, ProgramSpec, Report, Request, Role, Sandbox, Workers,
};

#[path = "core/pair.rs"]
mod pair;

use pair::{PROBES, Pair, clock};
use sandbox::sandbox_processes;

/// Number of chunks in each simulated job. The next constant is the number of inputs after which a
/// new pair of nodes is made, well before the job's chunks run out.
const CHUNKS: u32 = 100_000;
const PROBED: u64 = 1_000;
/// Maximum number of unfinished chunks in the sandbox at any time.
const WINDOW: u64 = 2_000;

/// Measures this machine's hashing speed, as a reference for the benchmark times. `benches/slower`
/// divides by the result.
fn yardstick(criterion: &mut Criterion) {
    let bytes = vec![7; 64 << 10];
    criterion.bench_function("yardstick", |bencher| bencher.iter(|| blake3::hash(&bytes)));
}

fn items(criterion: &mut Criterion) {
    let text: Vec<u8> = (0..65_536).flat_map(|n| format!("{n:015}\n").into_bytes()).collect();
    let mut group = criterion.benchmark_group("item");
    group.throughput(Throughput::Elements(65_536));
    group.bench_function("65,536 lines cut by bytes", |bencher| {
        bencher.iter(|| cut(&text, Block::Bytes(NonZeroU64::new(64 << 10).unwrap())));
    });
    group.bench_function("65,536 lines cut by lines", |bencher| {
        bencher.iter(|| cut(&text, Block::Items(NonZeroU64::new(4_096).unwrap())));
    });
}

fn cut(text: &[u8], block: Block) -> Vec<u64> {
    let mut splitter = TextSplitter::new(&Items::lines(), block, u64::MAX);
    let mut cuts = splitter.push(text).unwrap();
    cuts.extend(splitter.finish());
    cuts
}

fn core(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("core");
    // The time of a tick depends on the clock, and digests in quick succession are not answered.
    for (name, author, _, inputs) in
        PROBES.iter().filter(|(name, ..)| !name.contains("tick") && !name.contains("digest"))
    {
        let name = name.split(", ns").next().unwrap_or(name);
        group.bench_function(name, |bencher| {
            bencher.iter_custom(|iterations| {
                let mut pair = fresh();
                let mut took = Duration::ZERO;
                for done in 1..=iterations {
                    if done % PROBED == 0 {
                        pair = fresh();
                    }
                    took += clock(&mut pair, *author, *inputs);
                }
                took
            });
        });
    }
    let leaves = vec![Leaf::Inline(Bytes::from_static(b"a result")); 256];
    group.bench_function("root of 256 results", |bencher| bencher.iter(|| Receipt::root(&leaves)));
}

/// Returns two simulated nodes at the start of a job. The job's last chunk is never finished, since
/// it would end the job.
fn fresh() -> Pair {
    let mut pair = Pair::new(CHUNKS);
    pair.left = (0..CHUNKS - 1).collect::<Vec<_>>().into_iter();
    pair
}

fn sandbox(criterion: &mut Criterion) {
    let engine = Engine::new(EngineConfig { threads: 1, ..EngineConfig::default() }).unwrap();
    let cache = tempfile::tempdir().unwrap();
    let processes = sandbox_processes(1, cache.path());
    let mut group = criterion.benchmark_group("sandbox");
    for (name, sandbox) in [
        ("chunk in process", Sandbox::Threads(engine, 1)),
        ("chunk in a process of its own", Sandbox::Processes(processes)),
    ] {
        let (workers, finished) = start(sandbox);
        group.bench_function(name, |bencher| {
            bencher.iter_custom(|chunks| run(&workers, &finished, chunks));
        });
    }
}

fn start(sandbox: Sandbox) -> (Workers, Receiver<u64>) {
    let (sender, finished) = sync_channel(100_000);
    let workers = Workers::new(sandbox, move |reports| {
        assert!(
            reports
                .iter()
                .all(|report| !matches!(report, Report::Failed { .. } | Report::Refused { .. }))
        );
        let ended =
            reports.iter().filter(|report| matches!(report, Report::Finished { .. })).count();
        sender.send(ended as u64).unwrap();
    });
    let workers = workers.unwrap();
    let program = ProgramId::plain([1; 32]);
    workers
        .submit(Request::Load { program, bytes: std::fs::read(guest("nothing")).unwrap().into() });
    workers.submit(Request::Job { job: 1, program, spec: ProgramSpec::default() });
    (workers, finished)
}

/// Returns the sandbox's total running time for `chunks` chunks that do nothing.
fn run(workers: &Workers, finished: &Receiver<u64>, chunks: u64) -> Duration {
    let began = Instant::now();
    let mut given = 0;
    let mut done = 0;
    while done < chunks {
        let more = (chunks - given).min(WINDOW - (given - done));
        if more >= WINDOW / 2 || more > 0 && given + more == chunks {
            let chunk = |ticket: u64| Chunk::new(ticket, ticket as u32, Bytes::new());
            let chunks = (given..given + more).map(chunk).collect();
            workers.submit(Request::Run { job: 1, role: Role::Map, chunks });
            given += more;
        }
        done += finished.recv().unwrap();
    }
    began.elapsed()
}

criterion_group! {
    name = inner;
    config = Criterion::default().sample_size(20).warm_up_time(Duration::from_millis(500)).measurement_time(Duration::from_secs(2));
    targets = yardstick, items, core, sandbox
}
criterion_main!(inner);
