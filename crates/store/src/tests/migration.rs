//! Migration of the home that the release ac0d169 has written, with a loss of power before each
//! write to its files. `crash` has the same for the database.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use essaim_jobs::JobId;
use redb::{Database, TableDefinition};
use tempfile::TempDir;

use crate::{Home, HomeError, SavedJob, Store, StoreError, migration};

/// Unpacks the sample, and returns the path of its home.
pub(super) fn old_home() -> (TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let archive =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/compatibility/ac0d169/home.tar.gz");
    let mut tar = Command::new("tar");
    tar.args(["--no-same-owner", "-xzf", archive]).current_dir(dir.path());
    assert!(tar.status().unwrap().success());
    let home = dir.path().join("data/essaim/1");
    (dir, home)
}

/// Opens a home, and returns the outputs of all its jobs.
fn outputs(dir: &Path) -> BTreeMap<JobId, Vec<Vec<u8>>> {
    let home = Home::open(dir).unwrap();
    let outcomes = home.store().outcomes().unwrap();
    let ended = outcomes.iter().filter_map(|outcome| SavedJob::ended(&home, outcome.job));
    let of_job = |job: SavedJob| {
        let id = job.id();
        let (_, _, outputs) = job.read().unwrap();
        let read = |chunk| outputs.get(chunk).unwrap().bytes.read(0, 1 << 20).unwrap().to_vec();
        (id, outputs.sealed().iter().map(read).collect())
    };
    ended.chain(SavedJob::all(&home).unwrap()).map(of_job).collect()
}

#[test]
fn power_may_be_lost_before_each_write_to_the_files() {
    let (_dir, home) = old_home();
    let whole = outputs(&home);
    assert_eq!(whole.len(), 4, "two ended jobs, and two unfinished ones");
    let mut past = fs::read_dir(home.join("past")).unwrap();
    assert!(past.all(|entry| entry.unwrap().path().is_dir()), "the old files are gone");
    for writes in 0_u32.. {
        let (_dir, home) = old_home();
        let mut left = writes;
        let mut power = || {
            left = left.checked_sub(1).ok_or_else(|| io::Error::other("no power"))?;
            Ok(())
        };
        let store = Store::open(&home.join("store.redb")).unwrap();
        let is_complete = migration::run(&home, &store, &mut power).is_ok();
        drop(store);
        // A folder is synced before it gets its name. Until then, its files may lose their content.
        for entry in fs::read_dir(home.join("past")).unwrap().map(Result::unwrap) {
            if entry.file_name().to_string_lossy().starts_with('.') {
                fs::write(entry.path().join("row"), b"").unwrap();
            }
        }
        assert_eq!(outputs(&home), whole, "after {writes} writes");
        if is_complete {
            assert!(writes > 20, "only {writes} writes: this tests too little");
            break;
        }
    }
}

#[test]
fn a_database_of_a_later_version_is_refused_untouched() {
    let (_dir, home) = old_home();
    let path = home.join("store.redb");
    let database = Database::open(&path).unwrap();
    let change = database.begin_write().unwrap();
    let meta = TableDefinition::<&str, u64>::new("meta");
    change.open_table(meta).unwrap().insert("version", 2).unwrap();
    change.commit().unwrap();
    drop(database);
    let file = || (fs::read(&path).unwrap(), fs::metadata(&path).unwrap().modified().unwrap());
    let before = file();
    for error in [Home::open(&home).unwrap_err(), Home::repair(&home).unwrap_err()] {
        assert!(matches!(error, HomeError::Store { source: StoreError::Version(2), .. }));
    }
    assert!(file() == before);
}
