//! Tests that other users of the machine cannot read a home folder. They assume the usual umask,
//! with which other users can read new files.
#![cfg(unix)]

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use super::*;
use crate::{CacheKey, Programs};

const SEED: [u8; 32] = *b"the author's key, from elsewhere";

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o7777
}

/// Checks that other users have no access to `folder`, nor to anything in it. Returns the number of
/// files and folders.
#[track_caller]
fn assert_private(folder: &Path) -> usize {
    let mut left = vec![folder.to_owned()];
    let mut count = 0;
    while let Some(path) = left.pop() {
        assert_eq!(mode(&path) & 0o077, 0, "{} has mode {:o}", path.display(), mode(&path));
        if path.is_dir() {
            left.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
        }
        count += 1;
    }
    count
}

/// Saves a job with one chunk and files of each kind.
fn submit(home: &Home, nonce: u64) -> SavedJob {
    let author = home.keypair("author").unwrap();
    let mut draft = Draft::new(home).unwrap();
    draft.scratch().unwrap();
    draft.set_author_key(&SEED).unwrap();
    draft.name("chunk");
    draft.push_inline(b"input").unwrap();
    let pages = draft.pages().unwrap();
    let manifest = manifest::manifest(1, pages, AuthorId(author.public()), nonce);
    let key = CacheKey::of(&manifest, "engine");
    let row = JobRow::new(Signed::sign(manifest, &author));
    draft.save(home, row, "program", Some(key)).unwrap()
}

#[test]
fn other_users_can_read_nothing_during_the_whole_life_of_a_job() {
    let dir = tempfile::tempdir().unwrap();
    let path: PathBuf = dir.path().join("new/home");
    let home = Home::open(&path).unwrap();
    home.seed("node").unwrap();
    let cache = Arc::new(BlobCache::new(&home.blobs_dir(), 1 << 20).unwrap());
    let _blob = cache.open(None, BlobRef::of(b"another node's")).unwrap();

    let job = submit(&home, 1);
    let outputs = Arc::new(job.outputs().unwrap());
    let (keeper, told) = keeping(&outputs);
    outputs.put(output(0, 1, b"output"));
    told.recv().unwrap().1.unwrap();
    outputs.close();
    keeper.join().unwrap();
    // The home and its parent; two locks, format, database, two keys; the cache with the three files of a blob;
    // the folder of jobs; the job's folder with nine files.
    assert_eq!(assert_private(&dir.path().join("new")), 2 + 6 + 4 + 1 + 10);

    // The outputs move to the result cache, and from there to the next job. The cache is a folder
    // with a folder of six files.
    SavedJob::remove(&home, job.id()).unwrap();
    assert_eq!(assert_private(&path.join("past")), 2 + 6);
    assert_eq!(submit(&home, 2).reuse().unwrap(), 1);
    assert_private(&path);
}

#[test]
fn other_users_cannot_read_an_installed_program() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("home");
    let programs = Programs::of(Some(&path)).unwrap();
    programs.install(&"echo".parse().unwrap(), b"program", false).unwrap();
    assert_eq!(assert_private(&path), 3);
    // The folder with the programs is a part of the home, which can therefore be closed.
    fs::set_permissions(&path, Permissions::from_mode(0o755)).unwrap();
    let _home = Home::open(&path).unwrap();
    assert_private(&path);
}

#[test]
fn an_older_home_is_closed_to_other_users_when_it_is_opened() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("home");
    let home = Home::open(&path).unwrap();
    home.seed("node").unwrap();
    BlobCache::new(&home.blobs_dir(), 0).unwrap();
    drop(home);
    for (file, mode) in [(path.clone(), 0o755), (path.join("store.redb"), 0o644)] {
        fs::set_permissions(file, Permissions::from_mode(mode)).unwrap();
    }
    let _home = Home::open(&path).unwrap();
    assert_private(&path);
}

#[test]
fn a_folder_that_several_users_share_keeps_its_permissions() {
    for shared in [0o1777, 0o775] {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("another user's file"), "").unwrap();
        fs::set_permissions(dir.path(), Permissions::from_mode(shared)).unwrap();
        for time in ["first", "second"] {
            let home = Home::open(dir.path()).unwrap();
            assert_eq!(mode(dir.path()), shared, "{time}");
            assert_private(&home.jobs_dir());
            assert_private(&dir.path().join("store.redb"));
        }
    }
}

#[test]
fn a_new_home_deletes_no_files_of_others() {
    let dir = tempfile::tempdir().unwrap();
    let jobs = dir.path().join("jobs");
    fs::create_dir_all(jobs.join("applications")).unwrap();
    let refused = Home::open(dir.path());
    assert!(matches!(refused, Err(HomeError::Foreign(path)) if path == jobs));
    assert!(jobs.join("applications").exists());
}

#[test]
fn the_key_of_another_home_is_in_a_file_of_the_job_and_not_in_the_database() {
    let dir = tempfile::tempdir().unwrap();
    let home = Home::open(dir.path()).unwrap();
    let job = submit(&home, 1);
    assert_eq!(job.author_key().unwrap(), Some(SEED));
    let database = fs::read(dir.path().join("store.redb")).unwrap();
    assert!(!database.windows(SEED.len()).any(|bytes| bytes == SEED));
    // A job with the home's own key has no such file.
    assert_eq!(saved(&home, dir.path()).0.author_key().unwrap(), None);
}
