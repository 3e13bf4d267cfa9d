//! Data files of a job, and files of its programs, that take memory or time of a sandbox process.

use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use essaim_jobs::MountKind;
use essaim_jobs::archive::{ArchiveEntry, Index};
use essaim_test_support::{until, until_every};
use essaim_worker::{DataFile, Failure};

use crate::corpus;
use crate::node::{Node, limits};

/// A program that does nothing.
const NOTHING: &str = r#"(module (memory (export "memory") 1) (func (export "_start")))"#;

/// Returns an archive of `count` empty folders. They are in a folder at the given depth.
fn folders(count: usize, depth: usize) -> Vec<DataFile> {
    let above = "a/".repeat(depth);
    let entry =
        |number| ArchiveEntry { path: format!("{above}{number}/").try_into().unwrap(), len: 0 };
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(&Index((0..count).map(entry).collect()).to_end()).unwrap();
    vec![DataFile::of(MountKind::Archive, Arc::new(file)).unwrap()]
}

#[test]
fn the_names_of_data_files_count_for_the_memory_of_the_chunk() {
    let mut node = Node::start();
    // One megabyte is too little for the names alone, and seven for the names and the program.
    let large = r#"(module (memory (export "memory") 32) (func (export "_start")))"#;
    for (program, memory_bytes) in [(NOTHING, 1 << 20), (large, 7 << 20)] {
        let little = limits(|l| l.memory_bytes = memory_bytes);
        let job = node.load_with(program, little, folders(5_000, 0)).unwrap();
        let failure = node.run(job, "").unwrap_err();
        assert!(
            matches!(failure, Failure::OutOfMemory { bytes, .. } if bytes == memory_bytes),
            "{failure:?}"
        );
    }
    let job = node.load_with(large, limits(|_| {}), folders(5_000, 0)).unwrap();
    assert!(node.run(job, "").unwrap().is_empty());
}

#[test]
fn a_chunk_that_removes_the_data_files_leaves_them_to_the_next() {
    let mut node = Node::start();
    let job = node.load_with(corpus::REMOVE_FOLDERS, limits(|_| {}), folders(5_000, 0)).unwrap();
    for _ in 0..2 {
        // One more is `/tmp`. The folder `/dev` is not empty.
        assert_eq!(node.run(job, "").unwrap(), 5_001_u32.to_le_bytes()[..]);
    }
    node.is_well();
}

#[test]
fn the_time_for_reading_an_archive_counts_for_the_chunk() {
    let mut node = Node::start();
    let archive = folders(65_000, 62);
    let job = node.load_with(NOTHING, limits(|l| l.millis = Some(1)), archive).unwrap();
    let failure = node.run(job, "").unwrap_err();
    assert!(matches!(failure, Failure::TimedOut { millis: 1, .. }), "{failure:?}");
    node.is_well();
}

#[test]
#[cfg(linux)]
fn a_process_has_the_data_files_of_one_job_at_a_time() {
    let mut node = Node::start();
    let mut job = node.load_with(NOTHING, limits(|_| {}), folders(65_000, 0)).unwrap();
    assert!(node.run(job, "").unwrap().is_empty());
    let one = node.resident_bytes();
    for _ in 0..8 {
        job = node.job_of(job, folders(65_000, 0));
        assert!(node.run(job, "").unwrap().is_empty());
    }
    let several = node.resident_bytes();
    assert!(several < 2 * one, "{one} bytes for one job, and then {several}");
}

#[test]
fn a_process_with_the_data_files_of_an_ended_job_ends() {
    let mut node = Node::start();
    let job = node.load_with(NOTHING, limits(|_| {}), folders(10, 0)).unwrap();
    let other = node.job_of(job, Vec::new());
    assert!(node.run(job, "").unwrap().is_empty());
    assert_eq!(node.processes(), 1);
    node.forget_job(job);
    until("the process ends", || node.processes() == 0);
    assert!(node.run(other, "").unwrap().is_empty());
}

#[test]
fn jobs_with_data_files_that_follow_one_another_share_a_process() {
    let mut node = Node::with(|config| {
        config.cpus = 1;
        config.linger = Duration::from_secs(3_600);
    });
    let mut job = node.load_with(NOTHING, limits(|_| {}), folders(10, 0)).unwrap();
    assert!(node.run(job, "").unwrap().is_empty());
    let first = node.ids();
    for _ in 0..20 {
        node.forget_job(job);
        job = node.job_of(job, folders(10, 0));
        assert!(node.run(job, "").unwrap().is_empty());
    }
    assert_eq!(node.ids(), first);
}

#[test]
fn chunks_of_a_job_without_data_do_not_keep_the_data_files_of_an_ended_job_open() {
    let mut node = Node::with(|config| {
        config.cpus = 1;
        config.linger = Duration::from_secs(3_600);
    });
    // The lock lasts as long as any process has this file open.
    let file = tempfile::NamedTempFile::new().unwrap();
    let locked = Arc::new(file.reopen().unwrap());
    locked.lock().unwrap();
    let data = vec![DataFile::of(MountKind::file("data").unwrap(), locked).unwrap()];
    let job = node.load_with(NOTHING, limits(|_| {}), data).unwrap();
    assert!(node.run(job, "").unwrap().is_empty());
    assert!(essaim_os::file::try_lock(file.as_file()).is_err());
    node.forget_job(job);
    let other = node.job_of(job, Vec::new());
    assert!(node.run(other, "").unwrap().is_empty());
    let pause = Duration::from_millis(10);
    let patience = Duration::from_secs(30);
    until_every(pause, patience, "the file is closed", || {
        essaim_os::file::try_lock(file.as_file()).is_ok()
    });
}

#[test]
fn a_process_whose_chunk_has_written_large_files_ends() {
    let mut node = Node::start();
    for operation in corpus::FILE_OPERATIONS {
        let program = corpus::files_without_end(operation);
        let job = node.load(program, limits(|l| l.memory_bytes = 32 << 20)).unwrap();
        let failure = node.run(job, "").unwrap_err();
        assert!(matches!(failure, Failure::OutOfMemory { .. }), "{failure:?}");
        until("the process ends", || node.processes() == 0);
    }
    node.is_well();
}
