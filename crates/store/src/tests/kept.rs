//! Tests of the files that a node keeps for absent authors: whatever happens to them, a reader gets
//! only what was written.

use std::fs;
use std::path::PathBuf;

use bytes::Bytes;
use essaim_jobs::{ChunkIndex, ChunkSet, JobId, Leaf};
use tempfile::TempDir;

use super::*;
use crate::{KeptJob, KeptResult, KeptRun, checked_file};

const AUTHOR: AuthorId = AuthorId([1; 32]);
const ENGINE: &str = "engine-1";
const DISK_BYTES: u64 = 1 << 20;

fn cache(home: &TempDir, bytes: u64) -> Arc<BlobCache> {
    Arc::new(BlobCache::new(&home.path().join("blobs"), bytes).unwrap())
}

/// Returns the result of a chunk and its output, which is a blob for odd chunks. Chunk 2 is a copy.
fn result(chunk: u32, len: usize) -> (KeptResult, Blob) {
    let bytes = Bytes::from(vec![chunk as u8; len]);
    let is_blob = chunk % 2 == 1;
    let leaf = if is_blob { Leaf::Blob(BlobRef::of(&bytes)) } else { Leaf::of(&bytes).0 };
    let run = (chunk != 2).then_some(KeptRun { cpu_micros: 5, wall_micros: 7 });
    (KeptResult { chunk: ChunkIndex(chunk), leaf, run }, Blob::Memory(bytes))
}

fn new_job(home: &TempDir, cache: &Arc<BlobCache>) -> KeptJob {
    let job = KeptJob::new(home.path(), cache, JobId([9; 32]), AUTHOR);
    job.put_header(b"header", None).unwrap();
    job
}

/// Keeps a job with four results, and returns them with the job's folder.
fn keep_results(home: &TempDir) -> (Vec<KeptResult>, PathBuf) {
    let job = new_job(home, &cache(home, DISK_BYTES));
    let results = (0..4).map(|chunk| {
        let (result, output) = result(chunk, 20);
        job.put_result(ENGINE, &result, Some(&output)).unwrap();
        result
    });
    let results = results.collect();
    job.sync().unwrap();
    (results, fs::read_dir(home.path().join("kept")).unwrap().next().unwrap().unwrap().path())
}

/// Reads the results of the only job, and checks that their outputs are right.
fn reread(home: &TempDir, engine: &str) -> Vec<KeptResult> {
    let (job, header) = KeptJob::all(home.path(), &cache(home, DISK_BYTES), None).pop().unwrap();
    assert_eq!(header, b"header");
    let results = job.read(engine).unwrap();
    for result in &results {
        if let Leaf::Blob(name) = result.leaf {
            assert!(job.find(&name.id).unwrap().is(&name).unwrap());
        }
    }
    results
}

#[test]
fn results_count_as_runs_only_for_the_engine_that_made_them() {
    let home = tempfile::tempdir().unwrap();
    let (results, _) = keep_results(&home);
    assert_eq!(reread(&home, ENGINE), results);
    let copies = results.into_iter().map(|result| KeptResult { run: None, ..result });
    assert_eq!(reread(&home, "engine-2"), copies.collect::<Vec<_>>());
}

#[test]
fn a_log_that_is_cut_or_changed_anywhere_gives_only_intact_results() {
    let home = tempfile::tempdir().unwrap();
    let (results, dir) = keep_results(&home);
    let path = dir.join("0.log");
    let mut counts = Vec::new();
    let log = fs::read(&path).unwrap();
    for at in 0..log.len() {
        fs::write(&path, &log[..at]).unwrap();
        let before = reread(&home, ENGINE);
        assert!(results.starts_with(&before), "cut at {at}");
        counts.push(before.len());
        let mut changed = log.clone();
        changed[at] ^= 1;
        fs::write(&path, changed).unwrap();
        let left = reread(&home, ENGINE);
        assert!(left.starts_with(&before) && left.len() < results.len(), "changed at {at}");
        assert!(left.iter().all(|result| results.contains(result)), "changed at {at}");
    }
    counts.dedup();
    assert_eq!(counts, [0, 1, 2, 3]);
}

#[test]
fn a_damaged_job_is_deleted_and_one_of_another_version_is_left_alone() {
    let home = tempfile::tempdir().unwrap();
    let (_, dir) = keep_results(&home);
    let cache = cache(&home, DISK_BYTES);
    let header = dir.join("job");
    let mut bytes = fs::read(&header).unwrap();
    let foreign = home.path().join("kept/my-notes");
    fs::create_dir(&foreign).unwrap();
    fs::write(&header, checked_file::frame(3, b"of the future")).unwrap();
    assert!(KeptJob::all(home.path(), &cache, None).is_empty() && dir.join("0.log").exists());
    bytes.pop();
    fs::write(&header, bytes).unwrap();
    assert!(
        KeptJob::all(home.path(), &cache, None).is_empty() && !dir.exists() && foreign.exists()
    );
}

#[test]
fn a_job_stays_within_its_share_and_collected_results_free_their_space() {
    let home = tempfile::tempdir().unwrap();
    let cache = cache(&home, DISK_BYTES);
    let job = new_job(&home, &cache);
    let put = |chunk: &u32| {
        let (result, output) = result(*chunk, 50_000);
        job.put_result(ENGINE, &result, Some(&output)).is_ok()
    };
    let kept: ChunkSet = (1..100).step_by(2).take_while(put).map(ChunkIndex).collect();
    assert_eq!(kept.len(), DISK_BYTES / 2 / 50_000);
    let dir = fs::read_dir(home.path().join("kept")).unwrap().next().unwrap().unwrap().path();
    let files = fs::read_dir(&dir).unwrap().map(|file| file.unwrap().metadata().unwrap().len());
    assert_eq!(files.sum::<u64>(), cache.used_by(AUTHOR));

    for (disk_bytes, fits) in [(DISK_BYTES, true), (DISK_BYTES / 2, false)] {
        let (again, _) = KeptJob::all(home.path(), &self::cache(&home, disk_bytes), None).remove(0);
        assert_eq!(again.read(ENGINE).unwrap().len() as u64, kept.len());
        assert_eq!(again.occupy().is_ok(), fits);
    }

    let first = ChunkSet::of(ChunkIndex(1));
    assert!(job.can_release(&first));
    job.release(&first);
    assert!(!job.can_release(&first) && put(&99) && !put(&101));
    job.delete();
    assert!(job.put_header(b"late", None).is_err() && !dir.exists());
    drop(job);
    assert_eq!(cache.used_by(AUTHOR), 0);
}
