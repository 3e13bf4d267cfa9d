//! Benchmark of the sandbox's overhead for compute-bound programs. The same loops run as native
//! code and as WebAssembly, on one thread, with different compilation options, and on all threads.
//! For comparison, V8 runs the same WebAssembly, if Node is installed. The table contains medians of
//! five runs.
//!
//! `cargo bench --bench kernels`
#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a benchmark panics where it fails")]

#[path = "../tests/inside/sandbox.rs"]
mod sandbox;

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Instant;

use bytes::Bytes;
use essaim_kernels::{KERNELS, Kernel};
use essaim_run::compile::SIMD;
use essaim_worker::{
    Chunk, Engine, EngineConfig, Mode, ProgramId, ProgramSpec, Report, Request, Role, Sandbox,
    Workers,
};
use rayon::prelude::*;
use sandbox::sandbox_processes;

const RUNS: usize = 5;
/// Number of chunks per thread in the multi-threaded benchmark.
const EACH: usize = 4;
/// Loops that are written as `essaim-guest` recommends, and for which no processor has special
/// instructions.
const PLAIN: [&str; 6] = ["primes", "mandelbrot", "n-body", "matrix product", "word count", "sort"];
/// Arguments of Node for running WebAssembly with the better of V8's two compilers.
const V8: [&str; 2] =
    ["--no-liftoff", concat!(env!("CARGO_MANIFEST_DIR"), "/../benches/kernels/v8.mjs")];

fn main() {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let cache = tempfile::tempdir().unwrap();
    let build = |name, flags| {
        essaim_kernels::build(Path::new(env!("CARGO_TARGET_TMPDIR")), name, flags).unwrap()
    };
    let plain = build("plain", "");
    let simd = build("simd", SIMD);
    let processes = |cpus: usize| {
        Sandbox::Processes(sandbox_processes(cpus, &cache.path().join(cpus.to_string())))
    };
    let threads = Sandbox::Threads(
        Engine::new(EngineConfig { threads: 1, ..EngineConfig::default() }).unwrap(),
        1,
    );
    let usual = Mode::default();
    let metered = Mode { metered: true, strict: false };
    let strict = Mode { metered: false, strict: true };
    let under = [
        ("usual", Under::start(processes(1), &simd, usual)),
        ("no SIMD", Under::start(processes(1), &plain, usual)),
        ("fuel", Under::start(processes(1), &simd, metered)),
        ("strict", Under::start(processes(1), &simd, strict)),
        ("epochs", Under::start(threads, &simd, usual)),
    ];
    let all = Under::start(processes(cores), &simd, usual);
    let headings = under.iter().map(|(name, _)| *name).chain(["V8", "cores"]);
    print_row("", "native ms", headings.map(str::to_owned));
    let mut rows = Vec::new();
    for kernel in &KERNELS {
        let (name, size, function) = kernel;
        let expected = function(*size);
        let native =
            median(|| timed(|| assert_eq!(std::hint::black_box(function)(*size), expected)));
        let one = |(_, under): &(_, Under)| median(|| under.run(kernel, 1, expected)) / native;
        let mut ratios: Vec<_> = under.iter().map(|under| Some(one(under))).collect();
        ratios.push(in_v8(&simd, kernel, expected).map(|seconds| seconds / native));
        let many = EACH * cores;
        let rayon = median(|| {
            timed(|| (0..many).into_par_iter().for_each(|_| assert_eq!(function(*size), expected)))
        });
        ratios.push(Some(median(|| all.run(kernel, many, expected)) / rayon));
        print_row(name, &format!("{:.1}", 1e3 * native), ratios.iter().copied().map(cell));
        rows.push((*name, ratios));
    }
    for (title, is_plain) in [("all", false), ("plain loops", true)] {
        let kept = rows.iter().filter(|(name, _)| !is_plain || PLAIN.contains(name));
        let column = |at: usize| mean(kept.clone().filter_map(|(_, ratios)| ratios[at]));
        print_row(title, "", (0..rows[0].1.len()).map(column).map(cell));
    }
    println!("time ÷ native; the last rows are geometric means, plain loops: {}", PLAIN.join(", "));
    println!(
        "usual: a sandbox process with SIMD and no checks; each other column differs in one option"
    );
    println!("epochs: in this process, as with --sandbox none, with checks compiled in");
    println!("V8: the same program in Node; cores: {cores} sandbox processes ÷ rayon");
}

fn print_row(name: &str, native: &str, cells: impl Iterator<Item = String>) {
    let cells: String = cells.map(|cell| format!(" {cell:>7}")).collect();
    println!("{name:<15} {native:>9}{cells}");
}

fn cell(ratio: Option<f64>) -> String {
    ratio.map_or_else(|| "–".to_owned(), |ratio| format!("{ratio:.2}"))
}

/// Returns the geometric mean, or `None` without any ratio.
fn mean(ratios: impl Iterator<Item = f64>) -> Option<f64> {
    let logs: Vec<f64> = ratios.map(f64::ln).collect();
    (!logs.is_empty()).then(|| (logs.iter().sum::<f64>() / logs.len() as f64).exp())
}

/// Returns the time of a benchmark loop in V8, in seconds, or `None` if Node is not installed.
/// Checks that the loop returns `expected`.
fn in_v8(program: &Path, (name, size, _): &Kernel, expected: u64) -> Option<f64> {
    let mut node = Command::new("node");
    node.args(V8).arg(program).args([format!("{name} {size}"), (RUNS + 1).to_string()]);
    let ran = node.output().ok()?;
    let [printed, seconds] = [ran.stdout, ran.stderr].map(|text| String::from_utf8(text).unwrap());
    assert_eq!(printed, format!("{expected}\n").repeat(RUNS + 1), "{seconds}");
    let mut seconds = seconds.lines().map(|line| line.parse().unwrap());
    Some(median(|| seconds.next().unwrap()))
}

fn timed(what: impl FnOnce()) -> f64 {
    let began = Instant::now();
    what();
    began.elapsed().as_secs_f64()
}

/// Runs a measurement several times and returns the median. One run before the others is not
/// counted.
fn median(mut run: impl FnMut() -> f64) -> f64 {
    run();
    let mut all: Vec<f64> = (0..RUNS).map(|_| run()).collect();
    all.sort_by(f64::total_cmp);
    all[RUNS / 2]
}

/// Sandbox that runs the chunks of this benchmark.
struct Under {
    workers: Workers,
    reports: Receiver<Report>,
}

impl Under {
    fn start(sandbox: Sandbox, program: &Path, mode: Mode) -> Under {
        let (sender, reports) = sync_channel(10_000);
        let workers = Workers::new(sandbox, move |all| {
            all.into_iter().for_each(|report| sender.send(report).unwrap());
        });
        let under = Under { workers: workers.unwrap(), reports };
        let id = ProgramId { hash: [1; 32], mode };
        under
            .workers
            .submit(Request::Load { program: id, bytes: fs::read(program).unwrap().into() });
        under.workers.submit(Request::Job { job: 1, program: id, spec: ProgramSpec::default() });
        assert_eq!(under.reports.recv().unwrap(), Report::Loaded { program: id });
        under
    }

    /// Returns the sandbox's total time for `chunks` runs of a benchmark loop, in seconds. Checks
    /// that each chunk returns `expected`.
    fn run(&self, (name, size, _): &Kernel, chunks: usize, expected: u64) -> f64 {
        let input = Bytes::from(format!("{name} {size}"));
        let chunk = |ticket| Chunk::new(ticket as u64, 0, input.clone());
        timed(|| {
            let chunks = (0..chunks).map(chunk).collect::<Vec<_>>();
            let mut left = chunks.len();
            self.workers.submit(Request::Run { job: 1, role: Role::Map, chunks });
            while left > 0 {
                match self.reports.recv().unwrap() {
                    Report::Finished { output, .. } => {
                        assert_eq!(output, format!("{expected}\n"));
                        left -= 1;
                    }
                    Report::Started { .. } => {}
                    other => unreachable!("{other:?}"),
                }
            }
        })
    }
}
