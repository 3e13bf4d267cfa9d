//! Benchmark of the overhead per chunk, using chunks that do almost nothing. Measures the time of a
//! chunk in this process and through two worker processes on loopback, its bytes on the wire, the
//! delay in stopping a chunk over its limit, and the time from the start of a run to its first
//! result. Medians of five, in one table.
//!
//! `cargo bench --bench chunks`
#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a benchmark panics where it fails")]

#[path = "../tests/inside/sandbox.rs"]
mod sandbox;

use std::io::Read;
use std::process::Stdio;
use std::sync::mpsc::sync_channel;
use std::time::Instant;

use bytes::Bytes;
use essaim_test_support::{guest, process};
use essaim_worker::{
    Chunk, Engine, EngineConfig, Failure, ProgramId, ProgramSpec, Report, Request, Role, Sandbox,
    Workers,
};

use sandbox::sandbox_processes;
use swarm::Swarm;

mod swarm;

const RUNS: usize = 5;
const CHUNKS: u32 = 20_000;

fn main() {
    println!("{:<58} {:>9} {:>9} {:>9}", "", "min", "median", "max");
    for threads in [1, 2] {
        let engine = Engine::new(EngineConfig { threads, ..EngineConfig::default() }).unwrap();
        let under = Under::start(Sandbox::Threads(engine, threads));
        row(&format!("in process, {threads} thread(s), µs per chunk"), || under.run().0);
        row(&format!("in process, {threads} thread(s), µs of CPU per chunk"), || under.run().1);
    }
    let cache = tempfile::tempdir().unwrap();
    for cpus in [1, 2] {
        let under = Under::start(Sandbox::Processes(sandbox_processes(cpus, cache.path())));
        row(&format!("{cpus} sandbox process(es), µs per chunk"), || under.run().0);
        row(&format!("{cpus} sandbox process(es), µs of CPU per chunk, both sides"), || {
            under.run().1
        });
    }
    for millis in [100, 1_000, 3_000] {
        let config = sandbox_processes(1, cache.path());
        let endless = Endless::start(Sandbox::Processes(config), millis);
        row(&format!("limit of {millis} ms: delay in stopping, ms"), || endless.late_by());
    }
    let swarm = Swarm::start();
    let nothing = guest("nothing").display().to_string();
    let mut wire = Vec::new();
    row("two worker processes, whole command, µs per chunk", || {
        let (seconds, done) =
            swarm.run(&["--block", "1", &nothing, &format!("0..{CHUNKS}")], "done");
        wire.push(done);
        seconds * 1e6 / f64::from(CHUNKS)
    });
    row("two worker processes, submitted to done, µs per chunk", || {
        let (_, done) = swarm.run(&["--block", "1", &nothing, &format!("0..{CHUNKS}")], "done");
        done["job_seconds"].as_f64().unwrap() * 1e6 / f64::from(CHUNKS)
    });
    let per_chunk = |field: &str| {
        let mut all: Vec<f64> =
            wire.iter().map(|done| done[field].as_f64().unwrap() / f64::from(CHUNKS)).collect();
        median(&mut all)
    };
    println!(
        "author's wire, per chunk: {:.4} messages and {:.1} bytes out, {:.4} messages and {:.1} bytes in",
        per_chunk("messages_out"),
        per_chunk("bytes_out"),
        per_chunk("messages_in"),
        per_chunk("bytes_in"),
    );
    row("start of the command to first result, ms", || first_result(&swarm) * 1e3);
}

fn median(all: &mut [f64]) -> f64 {
    all.sort_by(f64::total_cmp);
    all[all.len() / 2]
}

/// Runs a measurement several times and prints the results as one table row. One run before the
/// others is not counted.
fn row(name: &str, mut measure: impl FnMut() -> f64) {
    measure();
    let mut all: Vec<f64> = (0..RUNS).map(|_| measure()).collect();
    let middle = median(&mut all);
    println!("{name:<58} {:>9.2} {middle:>9.2} {:>9.2}", all[0], all[RUNS - 1]);
}

struct Under {
    workers: Workers,
    finished: std::sync::mpsc::Receiver<usize>,
}

impl Under {
    fn start(sandbox: Sandbox) -> Under {
        let (sender, finished) = sync_channel(100_000);
        let workers = Workers::new(sandbox, move |reports| {
            assert!(
                reports.iter().all(|report| !matches!(
                    report,
                    Report::Failed { .. } | Report::Refused { .. }
                ))
            );
            let ended =
                reports.iter().filter(|report| matches!(report, Report::Finished { .. })).count();
            sender.send(ended).unwrap();
        });
        let workers = workers.unwrap();
        let program = ProgramId::plain([1; 32]);
        workers.submit(Request::Load {
            program,
            bytes: std::fs::read(guest("nothing")).unwrap().into(),
        });
        workers.submit(Request::Job { job: 1, program, spec: ProgramSpec::default() });
        Under { workers, finished }
    }

    /// Returns the wall-clock time and the CPU time per chunk, in microseconds. The CPU time is
    /// that of this process and of the sandbox.
    fn run(&self) -> (f64, f64) {
        let chunks = (0..CHUNKS).map(|chunk| Chunk::new(chunk.into(), chunk, Bytes::new()));
        let began = Instant::now();
        let before = self.cpu_seconds();
        self.workers.submit(Request::Run { job: 1, role: Role::Map, chunks: chunks.collect() });
        let mut left = CHUNKS as usize;
        while left > 0 {
            left -= self.finished.recv().unwrap();
        }
        let a_chunk = |seconds: f64| seconds * 1e6 / f64::from(CHUNKS);
        (a_chunk(began.elapsed().as_secs_f64()), a_chunk(self.cpu_seconds() - before))
    }

    /// Returns the CPU time of this process and its children, in seconds.
    fn cpu_seconds(&self) -> f64 {
        let children = self.workers.processes().into_iter();
        let children = children.map(|pid| process::cpu_seconds(&pid.to_string()));
        children.sum::<f64>() + process::cpu_seconds("self")
    }
}

/// Sandbox that stops a never-ending chunk after `millis` milliseconds.
struct Endless {
    workers: Workers,
    ended: std::sync::mpsc::Receiver<Report>,
    millis: u64,
}

impl Endless {
    fn start(sandbox: Sandbox, millis: u64) -> Endless {
        let (sender, ended) = sync_channel(100);
        let workers = Workers::new(sandbox, move |reports| {
            let over =
                |report: &Report| matches!(report, Report::Failed { .. } | Report::Refused { .. });
            reports.into_iter().filter(over).for_each(|report| sender.send(report).unwrap());
        });
        let workers = workers.unwrap();
        let mut spec = ProgramSpec::default();
        spec.limits.millis = Some(millis);
        let program = ProgramId::plain([2; 32]);
        workers
            .submit(Request::Load { program, bytes: std::fs::read(guest("loop")).unwrap().into() });
        workers.submit(Request::Job { job: 1, program, spec });
        Endless { workers, ended, millis }
    }

    /// Returns the delay between a chunk's time limit and its termination, in milliseconds. In this
    /// time, a new process must start.
    fn late_by(&self) -> f64 {
        let began = Instant::now();
        let chunks = vec![Chunk::new(1, 0, Bytes::new())];
        self.workers.submit(Request::Run { job: 1, role: Role::Map, chunks });
        let report = self.ended.recv().unwrap();
        assert!(
            matches!(report, Report::Failed { failure: Failure::TimedOut { .. }, .. }),
            "{report:?}"
        );
        began.elapsed().as_secs_f64() * 1e3 - self.millis as f64
    }
}

/// Returns the time from the start of `essaim run` to the first byte of its output, in seconds.
fn first_result(swarm: &Swarm) -> f64 {
    let began = Instant::now();
    let mut command = swarm.essaim("run");
    let mut child = command
        .args(["--no-cache", "--cpus", "0", "--quiet"])
        .arg(guest("echo"))
        .args([":::", "x"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut first = [0];
    child.stdout.as_mut().unwrap().read_exact(&mut first).unwrap();
    let seconds = began.elapsed().as_secs_f64();
    assert!(child.wait().unwrap().success());
    seconds
}
