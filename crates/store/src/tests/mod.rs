//! Tests of the store: jobs and their outputs survive a restart, and homes are not shared.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use essaim_jobs::{
    AuthorId, BlobRef, ChunkInput, FailureKind, FailureNote, Manifest, NodeId, Page, Signed,
    decode, encode,
};

mod arriving;
mod blobs;
mod crash;
mod database;
mod kept;
mod manifest;
mod migration;
mod private;
mod result_cache;

use essaim_base::blob::Blob;

use super::{
    BlobCache, Draft, Home, HomeError, JobRow, Output, Outputs, Reputation, SavedJob, SealedOutput,
    WriteResult,
};

/// Saves a job of 5,000 chunks over a text, some of them short; returns the job and its inputs.
fn saved(home: &Home, dir: &Path) -> (SavedJob, Vec<Vec<u8>>) {
    let inputs: Vec<Vec<u8>> = (0..5_000_u32).map(|n| vec![n as u8; (n % 700) as usize]).collect();
    let path = dir.join("text");
    std::fs::write(&path, inputs.concat()).unwrap();
    let mut draft = Draft::new(home).unwrap();
    let number = draft.file(&path, Arc::new(File::open(&path).unwrap())).unwrap();
    let mut at = 0;
    for input in &inputs {
        draft.push(input, number, at).unwrap();
        at += input.len() as u64;
    }
    let author = home.keypair("author").unwrap();
    let manifest = manifest::manifest(
        inputs.len() as u32,
        draft.pages().unwrap(),
        AuthorId(author.public()),
        7,
    );
    manifest.check().unwrap();
    let row = JobRow::new(Signed::sign(manifest, &author));
    (draft.save(home, row, "program", None).unwrap(), inputs)
}

#[test]
fn a_job_finds_all_its_inputs_also_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let home = Home::open(&dir.path().join("home")).unwrap();
    let (job, inputs) = saved(&home, dir.path());
    let check = |job: SavedJob| {
        let (row, found, outputs) = job.open().unwrap();
        assert!(outputs.sealed().is_empty());
        let whole =
            |name: BlobRef| found.find(&name.id).unwrap().read(0, name.len as usize).unwrap();
        assert_eq!(whole(row.manifest.body.code), "program");
        let mut listed = Vec::new();
        for page in &row.manifest.body.pages {
            let page: Page = decode(&whole(*page), Page::MAX_BYTES).unwrap();
            listed.extend(page.0.into_iter().map(|input| match input {
                ChunkInput::Inline(bytes) => bytes.to_vec(),
                ChunkInput::Blob(blob) | ChunkInput::File { blob, .. } => whole(blob).to_vec(),
            }));
        }
        assert_eq!(listed, inputs);
        assert!(found.find(&BlobRef::of(b"something else").id).is_none());
    };
    let id = job.id();
    check(job);
    drop(home);

    let home = Home::open(&dir.path().join("home")).unwrap();
    let [job] = <[SavedJob; 1]>::try_from(SavedJob::all(&home).unwrap()).unwrap();
    assert_eq!((job.id(), job.row().manifest.body.description.options.retries), (id, 3));
    check(job);
    SavedJob::remove(&home, id).unwrap();
    assert!(SavedJob::all(&home).unwrap().is_empty());
    assert!(std::fs::read_dir(dir.path().join("home/jobs")).unwrap().next().is_none());
}

#[test]
fn a_dropped_draft_leaves_nothing_behind() {
    let dir = tempfile::tempdir().unwrap();
    let home = Home::open(dir.path()).unwrap();
    let mut draft = Draft::new(&home).unwrap();
    draft.scratch().unwrap();
    let is_empty = || std::fs::read_dir(dir.path().join("jobs")).unwrap().next().is_none();
    assert!(!is_empty());
    drop(draft);
    assert!(is_empty());
    // A crash leaves the folder of the draft.
    std::mem::forget(Draft::new(&home).unwrap());
    drop(home);
    assert!(!is_empty());
    Home::open(dir.path()).unwrap();
    assert!(is_empty());
}

/// Runs `Outputs::keep` on a thread until the outputs are closed; the channel receives the results
/// in order.
fn keeping(
    outputs: &Arc<Outputs>,
) -> (std::thread::JoinHandle<()>, std::sync::mpsc::Receiver<WriteResult>) {
    let (sender, told) = std::sync::mpsc::sync_channel(64);
    let outputs = Arc::clone(outputs);
    (std::thread::spawn(move || outputs.keep(|done| sender.send(done).unwrap())), told)
}

fn output(chunk: u32, worker: u8, bytes: &'static [u8]) -> Output {
    Output {
        chunk,
        worker: NodeId([worker; 32]),
        bytes: Blob::Memory(bytes.into()),
        failed: false,
        cpu_micros: 0,
        cacheable: true,
        permit: None,
    }
}

#[test]
fn outputs_arrive_in_any_order_count_once_sealed_and_survive() {
    let dir = tempfile::tempdir().unwrap();
    let home = Home::open(&dir.path().join("home")).unwrap();
    let (job, _) = saved(&home, dir.path());
    let outputs = Arc::new(job.open().unwrap().2);
    let (keeper, told) = keeping(&outputs);
    let put = |output| {
        outputs.put(output);
        let (names, outcome) = told.recv().unwrap();
        outcome.unwrap();
        names
    };
    let read = |outputs: &Outputs, chunk| {
        let blob = outputs.wait(chunk).unwrap().bytes;
        blob.read(0, blob.len() as usize).unwrap()
    };
    assert_eq!(put(output(3, 1, b"three")), [(3, NodeId([1; 32]))]);
    put(output(0, 1, b""));
    put(output(3, 2, b"THREE!"));
    outputs.seal(3);
    outputs.put(output(3, 1, b"too late"));
    put(output(4, 2, b"safe, not sealed"));
    outputs.seal(0);
    assert_eq!(read(&outputs, 3), "THREE!");
    assert_eq!(read(&outputs, 0), "");
    assert!(outputs.wait(5_000).is_none(), "there is no such chunk");
    let as_sealed =
        |outputs: &Outputs| (0..2).map(|nth| outputs.wait_nth(nth).unwrap().0).collect::<Vec<_>>();
    outputs.seal(3);
    assert_eq!(as_sealed(&outputs), [3, 0], "each once, in the order of sealing");
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| outputs.wait(1).is_none() && outputs.wait_nth(2).is_none());
        outputs.close();
        assert!(waiting.join().unwrap(), "chunk 1 was never sealed");
    });
    keeper.join().unwrap();
    drop((outputs, home));

    let home = Home::open(&dir.path().join("home")).unwrap();
    let [job] = <[SavedJob; 1]>::try_from(SavedJob::all(&home).unwrap()).unwrap();
    let outputs = job.open().unwrap().2;
    assert_eq!(outputs.sealed().iter().collect::<Vec<_>>(), [0, 3, 4]);
    assert_eq!(as_sealed(&outputs), [0, 3]);
    assert_eq!(read(&outputs, 3), "THREE!");
    assert_eq!(read(&outputs, 4), "safe, not sealed");
    assert_eq!(
        outputs.counts_by_worker(),
        BTreeMap::from([(NodeId([1; 32]), 1), (NodeId([2; 32]), 2)])
    );
}

#[test]
fn outputs_are_read_in_the_order_of_sealing_and_failures_stay_failures() {
    let dir = tempfile::tempdir().unwrap();
    let home = Home::open(&dir.path().join("home")).unwrap();
    let (job, _) = saved(&home, dir.path());
    let outputs = Arc::new(job.open().unwrap().2);
    let (keeper, told) = keeping(&outputs);
    let note = FailureNote::new(FailureKind::Exit, "it fell", "catch it");
    let bytes = Blob::Memory(encode(&note).into());
    let failed = Output { failed: true, cpu_micros: 7, bytes, ..output(1, 2, b"") };
    for output in [output(2, 1, b"two"), failed] {
        outputs.put(output);
        told.recv().unwrap().1.unwrap();
    }
    assert!(!outputs.has_nth(0), "durable is not yet sealed");
    outputs.seal(2);
    outputs.seal(1);
    outputs.seal(2);
    let order = |outputs: &Outputs| {
        let sealed = (0..2).map(|nth| outputs.wait_nth(nth).unwrap());
        sealed.map(|(chunk, sealed)| (chunk, sealed.failed)).collect::<Vec<_>>()
    };
    assert_eq!(order(&outputs), [(2, false), (1, true)]);
    let failed = outputs.get(1).unwrap();
    assert_eq!(
        (failed.worker, failed.cpu),
        (NodeId([2; 32]), Some(std::time::Duration::from_micros(7)))
    );
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| outputs.wait_nth(2).is_none());
        outputs.close();
        assert!(waiting.join().unwrap(), "there is no third one");
    });
    keeper.join().unwrap();
    drop((outputs, home));

    let home = Home::open(&dir.path().join("home")).unwrap();
    let [job] = <[SavedJob; 1]>::try_from(SavedJob::all(&home).unwrap()).unwrap();
    let outputs = job.open().unwrap().2;
    assert_eq!(
        order(&outputs),
        [(1, true), (2, false)],
        "outputs of before the restart come by chunk"
    );
    assert_eq!(
        (outputs.given_up().iter().collect::<Vec<_>>(), outputs.sealed().len()),
        (vec![1], 2)
    );
    let failed = outputs.get(1).unwrap();
    assert_eq!((failed.failure(), failed.cpu), (Some(note), None));
    let unreadable = SealedOutput { bytes: Blob::Memory("?".into()), ..failed };
    assert_eq!(unreadable.failure().unwrap().kind, FailureKind::Worker);
    assert_eq!(outputs.get(2).unwrap().failure(), None);
    assert_eq!(
        outputs.counts_by_worker(),
        BTreeMap::from([(NodeId([1; 32]), 1)]),
        "a failure does not count as run"
    );
}

#[test]
fn a_home_is_not_free_while_a_last_task_has_its_database() {
    for open in [Home::open, Home::visit] {
        let dir = tempfile::tempdir().unwrap();
        let store = std::sync::Arc::clone(open(dir.path()).unwrap().store());
        assert!(matches!(Home::check_free(dir.path()), Err(HomeError::InUse(_))));
        drop(store);
        Home::check_free(dir.path()).unwrap();
        Home::open(dir.path()).unwrap();
    }
}

#[test]
fn a_home_is_locked_by_one_node_and_keeps_its_keys() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("home");
    let home = Home::open(&path).unwrap();
    assert!(matches!(Home::open(&path), Err(HomeError::InUse(_))));
    let seed = home.seed("node").unwrap();
    assert_ne!(seed, home.seed("author").unwrap());
    drop(home);
    let home = Home::open(&path).unwrap();
    assert_eq!(home.seed("node").unwrap(), seed);
    std::fs::write(path.join("node.key"), b"short").unwrap();
    assert!(matches!(home.seed("node"), Err(HomeError::BadKey(_))));
}
