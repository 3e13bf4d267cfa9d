//! Tests of what a chunk inherits: nothing from the chunk before it, and nothing from another
//! version of the engine. `tests/vm/swap` tests the former on a machine that swaps.

mod wasi;

use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use essaim_base::blob::Blob;
use essaim_jobs::{AuthorId, JobId, Manifest, NodeId, Signed};
use essaim_store::{CacheKey, Draft, Home, JobRow, Output, SavedJob};
use essaim_test_support::{Ran, World, guest, run};

/// Returns the name of the last engine that could give a chunk the memory of the one before.
fn faulty_engine() -> String {
    format!("wasmtime-48.0.8/{}/7", std::env::consts::ARCH)
}

#[test]
fn a_chunk_finds_nothing_of_the_one_before() {
    let world = World::new("fresh");
    for sandbox in ["process", "none"] {
        let mut command = world.alone("run");
        command.args(["--cpus", "1", "--block", "1", "--discard", "--sandbox", sandbox]);
        let ran = run(command.arg(guest("fresh")).args(["0..50", "--", "1"]), b"").well();
        assert_eq!(String::from_utf8(ran.stdout).unwrap(), "fresh\n".repeat(50), "{sandbox}");
    }
}

/// Runs the job that prints `a` and `b` in a home.
fn echo(world: &World, home: &Path) -> Ran {
    let mut command = world.at(home, "run");
    run(command.args(["--json", "--cpus", "1"]).arg(guest("echo")).args([":::", "a", "b"]), b"")
        .well()
}

/// Returns a home in which `engine` has begun the job of [`echo`], and the job. The first `chunks`
/// chunks have the wrong output `dirty`.
fn begun_by(world: &World, engine: &str, chunks: u32) -> (PathBuf, JobId) {
    begun(world, engine, chunks, None)
}

/// Does the same as [`begun_by`]. If the job asks for a bound, the outputs are from a stranger.
fn begun(world: &World, engine: &str, chunks: u32, wrong_below: Option<f64>) -> (PathBuf, JobId) {
    let folder = || tempfile::tempdir_in(world.dir.path()).unwrap().keep();
    let model = folder();
    let path = folder();
    let submitted = echo(world, &model).event("submitted");
    let id = JobId::parse(submitted["job"].as_str().unwrap()).unwrap();
    let model = SavedJob::ended(&Home::open(&model).unwrap(), id).unwrap();
    let home = Home::open(&path).unwrap();
    let mut draft = Draft::new(&home).unwrap();
    let author = home.keypair("author").unwrap();
    for input in ["a", "b"] {
        draft.push_inline(input.as_bytes()).unwrap();
    }
    draft.set_wrong_below(wrong_below);
    let own = home.keypair("node").unwrap().public();
    let manifest =
        Manifest { author: AuthorId(author.public()), ..model.row().manifest.body.clone() };
    assert_eq!(draft.pages().unwrap(), manifest.pages);
    let key = CacheKey::of(&manifest, engine);
    let row = JobRow::new(Signed::sign(manifest, &author));
    let program = Bytes::from(fs::read(guest("echo")).unwrap());
    let job = draft.save(&home, row, program, Some(key)).unwrap();
    let dirty = |chunk| Output {
        chunk,
        worker: NodeId(if wrong_below.is_some() { [1; 32] } else { own }),
        bytes: Blob::Memory("dirty\n".into()),
        failed: false,
        cpu_micros: 0,
        cacheable: true,
        permit: None,
    };
    job.outputs().unwrap().take(&(0..chunks).map(dirty).collect::<Vec<_>>()).unwrap();
    (path, job.id())
}

#[test]
fn cached_results_serve_only_the_engine_that_has_made_them() {
    let world = World::new("engine-results");
    for (engine, printed) in [(essaim_worker::tag(), "dirty\ndirty\n"), (faulty_engine(), "a\nb\n")]
    {
        let (home, job) = begun_by(&world, &engine, 2);
        SavedJob::remove(&Home::open(&home).unwrap(), job).unwrap();
        assert_eq!(echo(&world, &home).stdout, printed.as_bytes(), "{engine}");
    }
}

#[test]
fn a_job_that_another_engine_has_begun_ends_but_serves_no_later_job() {
    let world = World::new("engine-begun");
    let (home, job) = begun_by(&world, &faulty_engine(), 1);
    let attached = run(world.at(&home, "attach").arg(job.to_string()), b"").well();
    assert_eq!(attached.stdout, b"dirty\nb\n", "a sealed output is final");
    let later = echo(&world, &home);
    assert_eq!(later.stdout, b"a\nb\n");
    assert_eq!(later.event("done")["reused"], 0);
}

#[test]
fn a_final_output_that_turns_out_wrong_fails_its_job_and_serves_no_later_one() {
    let world = World::new("wrong-final");
    let (home, job) = begun(&world, &essaim_worker::tag(), 1, Some(0.01));
    let attached = run(world.at(&home, "attach").arg(job.to_string()), b"");
    assert_eq!((attached.status, &attached.stdout[..]), (1, &b"dirty\n"[..]));
    let said = ["the output of chunk 0", "is wrong", "machine 01010101", "hint: discard"];
    assert!(said.iter().all(|words| attached.stderr.contains(words)), "{}", attached.stderr);
    assert_eq!(echo(&world, &home).stdout, b"a\nb\n");
}

#[test]
fn compiled_programs_serve_only_the_engine_that_has_made_them() {
    let world = World::new("engine-code");
    let only_entry = |folder: &Path| {
        let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
        <[PathBuf; 1]>::try_from(entries.collect::<Vec<_>>()).unwrap()[0].clone()
    };
    let output = |program: &str| {
        let mut command = world.alone("run");
        run(command.arg(guest(program)).args([":::", "a"]), b"").well().stdout
    };
    assert_eq!(output("echo"), b"a\n");
    let folder = only_entry(&world.dir.path().join("cache/essaim/compiled"));
    let echo = only_entry(&folder);
    fs::remove_file(&echo).unwrap();
    // The code of a program that prints nothing stands for wrong code.
    assert_eq!(output("nothing"), b"");
    fs::rename(only_entry(&folder), &echo).unwrap();
    assert_eq!(output("echo"), b"");
    let [own, faulty] = [essaim_worker::tag(), faulty_engine()].map(|tag| tag.replace('/', "-"));
    fs::rename(&folder, folder.to_str().unwrap().replace(&own, &faulty)).unwrap();
    assert_eq!(output("echo"), b"a\n");
}
