//! Tests of determinism: a chunk gives the same output in every sandbox. If metered, it also takes
//! the same fuel. The number of threads, the cache of compiled programs and optimization make no
//! difference.

use std::fs;
use std::path::Path;
use std::sync::mpsc::sync_channel;

use bytes::Bytes;
use essaim_jobs::Seed;
use essaim_test_support::{PATIENCE, example};
use essaim_worker::{
    Chunk, Engine, EngineConfig, Mode, ProgramId, ProgramSpec, Report, Request, Role, Sandbox,
    Workers,
};

use crate::sandbox::sandbox_processes;

const PLAIN: Mode = Mode { metered: false, strict: false };
const METERED: Mode = Mode { metered: true, strict: false };
const STRICT: Mode = Mode { metered: false, strict: true };

/// Program that reads all system state that could differ between runs. It also computes what
/// processors compute differently.
const ODD: &[u8] = include_bytes!("odd.wat");

/// Program that writes a file, and prints what it learns about its files, also to standard error.
const FILES: &[u8] = include_bytes!("files.wat");

/// Output of a chunk, and the amount of fuel that the chunk used if it was metered.
type Gave = (Bytes, Option<u64>);

fn processes(cpus: usize, cache: &Path) -> Sandbox {
    Sandbox::Processes(sandbox_processes(cpus, cache))
}

fn threads(threads: usize, optimize: bool) -> Sandbox {
    Sandbox::Threads(
        Engine::new(EngineConfig { threads, optimize, ..EngineConfig::default() }).unwrap(),
        threads,
    )
}

/// Runs all chunks of a program in a new sandbox.
fn run(sandbox: Sandbox, program: &[u8], mode: Mode, chunks: u32) -> Vec<Gave> {
    let (sender, reports) = sync_channel(4_096);
    let workers = Workers::new(sandbox, move |reports| {
        let _ = sender.send(reports);
    });
    let workers = workers.unwrap();
    let id = ProgramId { hash: [7; 32], mode };
    let env = vec![("NAME".to_owned(), "value".to_owned())];
    let mut spec = ProgramSpec {
        argv: vec!["one".to_owned()],
        env,
        out_files: vec!["/".to_owned()],
        ..ProgramSpec::default()
    };
    spec.program.set_seed(Seed { marks_outputs: true, ..Seed::drawn(7, 1_735_689_600_000) });
    spec.limits.fuel = mode.metered.then_some(1 << 40);
    workers.submit(Request::Load { program: id, bytes: Bytes::copy_from_slice(program).into() });
    workers.submit(Request::Job { job: 1, program: id, spec });
    let input = |chunk: u32| Bytes::from(format!("{}\n", u64::from(chunk) * 7_919));
    let all = (0..chunks).map(|chunk| Chunk::new(chunk.into(), chunk, input(chunk))).collect();
    workers.submit(Request::Run { job: 1, role: Role::Map, chunks: all });
    let mut gave = vec![None; chunks as usize];
    while gave.contains(&None) {
        for report in reports.recv_timeout(PATIENCE).unwrap() {
            match report {
                Report::Finished { ticket, output, fuel, .. } => {
                    gave[ticket as usize] = Some((output, fuel));
                }
                Report::Loaded { .. } | Report::Started { .. } | Report::Log { .. } => {}
                other => unreachable!("{other:?}"),
            }
        }
    }
    gave.into_iter().flatten().collect()
}

/// Runs a program in every kind of sandbox, and checks that the outputs are the same.
fn in_all_ways(program: &[u8], mode: Mode, chunks: u32) -> Vec<Gave> {
    let cache = tempfile::tempdir().unwrap();
    let other = tempfile::tempdir().unwrap();
    let first = run(processes(1, cache.path()), program, mode, chunks);
    let compiled = || {
        fs::read_dir(cache.path())
            .unwrap()
            .flat_map(|dir| fs::read_dir(dir.unwrap().path()).unwrap())
    };
    assert_eq!(compiled().count(), 1, "the compiled program is kept on disk");
    let same = [
        ("after a restart, found compiled, in eight processes", processes(8, cache.path())),
        ("compiled once more", processes(2, other.path())),
        ("in this process", threads(1, true)),
        ("on eight threads", threads(8, true)),
        ("not optimized", threads(2, false)),
    ];
    for (how, sandbox) in same {
        assert_eq!(run(sandbox, program, mode, chunks), first, "{how}, {mode:?}");
    }
    assert!(first.iter().all(|(_, fuel)| fuel.is_some() == mode.metered));
    first
}

fn outputs(gave: &[Gave]) -> Vec<&Bytes> {
    gave.iter().map(|(output, _)| output).collect()
}

#[test]
fn a_program_that_looks_for_differences_finds_none() {
    let plain = in_all_ways(ODD, PLAIN, 40);
    let metered = in_all_ways(ODD, METERED, 40);
    assert_eq!(outputs(&plain), outputs(&metered));
    let strict = in_all_ways(ODD, STRICT, 40);
    // Canonical NaNs lose their payload; everything else is the same.
    let sums = 2_088 - 1_024..2_104 - 1_024;
    let one = 0x7ff8_0000_0000_0000_u64.to_le_bytes();
    for ((plain, _), (strict, _)) in plain.iter().zip(&strict) {
        assert_eq!(&strict[sums.clone()], [one, one].concat());
        assert_ne!(&plain[sums.clone()], [one, one].concat());
        assert_eq!(plain[sums.end..], strict[sums.end..]);
    }
    // Chunks differ from one another, as each has its own number, input and randomness.
    let different: std::collections::HashSet<&Bytes> = outputs(&plain).into_iter().collect();
    assert_eq!(different.len(), 40);
}

#[test]
fn files_are_the_same_everywhere() {
    let plain = in_all_ways(FILES, PLAIN, 40);
    assert_eq!(outputs(&plain), outputs(&in_all_ways(FILES, METERED, 40)));
    // The outputs contain the file that the program has written, and the end of standard error.
    assert!(outputs(&plain).iter().all(|output| output.ends_with(b"+files\n")));
}

#[test]
fn a_program_in_rust_is_deterministic() {
    let folder = example("montecarlo");
    let built = essaim_run::compile::build(&folder, essaim_run::compile::SIMD, true, None, drop);
    let built = tokio::runtime::Runtime::new().unwrap().block_on(built).unwrap();
    let program = fs::read(built).unwrap();
    let plain = in_all_ways(&program, PLAIN, 4);
    let metered = in_all_ways(&program, METERED, 4);
    assert_eq!(outputs(&plain), outputs(&metered));
}
