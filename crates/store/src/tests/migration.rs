//! Conversion of the homes that the releases have written, with a loss of power or a full disk at each write to their files.
//! `crash` has the same for the writes of the database.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::{fs, io};

use essaim_jobs::{JobId, Manifest, Signed, bounds, encode};
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition};
use tempfile::TempDir;

use crate::database::{JOBS, version_of};
use crate::lock::{Holder, Lock};
use crate::migration::Disk;
use crate::{
    BlobCache, CacheKey, HeaderKey, Home, HomeError, KeptJob, SavedJob, StoreError, checked_file,
};

/// Archive in `tests/compatibility`, the path of a home in it, and the number of its jobs: ended, unfinished and kept.
pub(super) type Recorded = (&'static str, &'static str, usize);

const FIRST: Recorded = ("ac0d169/home", "data/essaim/1", 4);
const LATEST: Recorded = ("d315d5d0/home", "data/essaim/1", 6);
const AUTHOR: Recorded = ("d315d5d0/machines", "ada/.local/share/essaim/1", 14);
const HOST: Recorded = ("d315d5d0/machines", "a/tmp/essaim-worker-4fcd9a8b5c2e500d990e", 5);
pub(super) const RECORDED: [Recorded; 7] = [
    FIRST,
    ("81c17053/home", "data/essaim/1", 4),
    ("069a2dda/home", "data/essaim/1", 6),
    ("69f0fbff/home", "data/essaim/1", 6),
    LATEST,
    AUTHOR,
    HOST,
];

/// Unpacks a home, and returns its path.
pub(super) fn unpack((archive, home, _): Recorded) -> (TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let archive =
        format!("{}/../../tests/compatibility/{archive}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    let mut tar = Command::new("tar");
    tar.args(["--no-same-owner", "-xmzf", &archive, home]).current_dir(dir.path());
    assert!(tar.status().unwrap().success());
    let home = dir.path().join(home);
    (dir, home)
}

/// All that a home has about one job.
#[derive(Debug, PartialEq)]
struct Found {
    manifest: Manifest,
    /// Bytes of each output, or the message of each failure.
    outputs: Vec<Vec<u8>>,
}

fn kept(home: &Path, key: Option<&HeaderKey>) -> Vec<Manifest> {
    let cache = Arc::new(BlobCache::new(&home.join("http"), 1 << 20).unwrap());
    let manifest = |(_, header): (KeptJob, Vec<u8>)| {
        postcard::take_from_bytes::<Signed<Manifest>>(&header).unwrap().0.body
    };
    KeptJob::all(home, &cache, key).into_iter().map(manifest).collect()
}

/// Returns all jobs of a home.
fn jobs(home: &Home) -> BTreeMap<JobId, Found> {
    let outcomes = home.store().outcomes().unwrap();
    let ended = outcomes.iter().filter_map(|outcome| SavedJob::ended(home, outcome.job));
    let mut all = BTreeMap::new();
    for job in ended.chain(SavedJob::all(home).unwrap()) {
        let id = job.id();
        let (row, _, outputs) = job.read().unwrap();
        let read = |chunk| {
            let output = outputs.get(chunk).unwrap();
            let bytes = || output.bytes.read(0, 1 << 20).unwrap().to_vec();
            output.failure().map_or_else(bytes, |failure| encode(&failure))
        };
        let outputs = outputs.sealed().iter().map(read).collect();
        all.insert(id, Found { manifest: row.manifest.body, outputs });
    }
    for manifest in kept(home.dir(), None) {
        all.insert(manifest.id(), Found { manifest, outputs: Vec::new() });
    }
    all
}

/// Returns the jobs of a home whose conversion nothing disturbs.
fn whole(recorded: Recorded) -> BTreeMap<JobId, Found> {
    let (_dir, home) = unpack(recorded);
    let all = jobs(&Home::visit(&home).unwrap());
    assert_eq!(all.len(), recorded.2, "{recorded:?}");
    all
}

/// Returns the content of each file below `dir`, except that of the database.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            all.append(&mut files(&path));
        } else if !path.ends_with("store.redb") {
            all.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    all
}

fn database_version(home: &Path) -> u64 {
    let database = Database::open(home.join("store.redb")).unwrap();
    version_of(&database.begin_read().unwrap()).unwrap().unwrap()
}

/// Returns a disk on which all writes but the first ones fail.
fn failing_after(mut writes: u32, kind: ErrorKind) -> Disk {
    Disk::powered_by(move || {
        writes = writes.checked_sub(1).ok_or(io::Error::from(kind))?;
        Ok(())
    })
}

/// Converts a home on a disk that fails at each write in turn. `check` gets the result of each attempt, and all jobs.
fn fail_at_each_write(
    recorded: Recorded,
    kind: ErrorKind,
    check: impl Fn(Result<Home, HomeError>, &BTreeMap<JobId, Found>),
) {
    let whole = whole(recorded);
    for writes in 0.. {
        let (_dir, home) = unpack(recorded);
        let before = files(&home);
        let opened = Home::open_on(&home, &mut failing_after(writes, kind));
        if home.join("format").exists() {
            assert!(writes > 4, "{recorded:?}: only {writes} writes: this tests too little");
            return;
        }
        check(opened, &whole);
        if database_version(&home) == 1 {
            let after = files(&home);
            for (path, bytes) in before {
                assert!(after[&path].starts_with(&bytes), "an old essaim still needs {path:?}");
            }
        }
        assert!(jobs(&Home::open(&home).unwrap()) == whole, "{recorded:?}: after {writes} writes");
    }
}

#[test]
fn power_may_be_lost_before_each_write_to_the_files() {
    for recorded in RECORDED {
        fail_at_each_write(recorded, ErrorKind::Other, |opened, _| assert!(opened.is_err()));
    }
}

#[test]
fn a_home_can_be_read_if_its_disk_fills_up_at_any_write() {
    fail_at_each_write(LATEST, ErrorKind::StorageFull, |opened, whole| {
        assert!(jobs(&opened.unwrap()) == *whole);
    });
    // The ended jobs of the first release need new files.
    fail_at_each_write(FIRST, ErrorKind::StorageFull, |opened, whole| {
        let found = jobs(&opened.unwrap());
        assert!(found.len() >= 2 && found.iter().all(|(id, job)| whole[id] == *job));
    });
}

#[test]
fn a_job_can_be_deleted_on_a_full_disk_and_nothing_seems_to_be_stored() {
    let (_dir, dir) = unpack(LATEST);
    let home = Home::open_on(&dir, &mut failing_after(0, ErrorKind::StorageFull)).unwrap();
    let deleted = SavedJob::all(&home).unwrap()[0].id();
    SavedJob::remove(&home, deleted).unwrap();
    assert!(home.store().remove_outcome(deleted).unwrap_err().is_full());
    drop(home);
    let mut expected = whole(LATEST);
    expected.remove(&deleted);
    assert!(jobs(&Home::open(&dir).unwrap()) == expected);
}

#[test]
fn a_converted_home_has_valid_jobs_and_no_old_file() {
    for recorded in RECORDED {
        let (_dir, dir) = unpack(recorded);
        let home = Home::open(&dir).unwrap();
        for job in SavedJob::all(&home).unwrap() {
            let manifest = &job.row().manifest.body;
            assert_eq!((manifest.id(), manifest.check()), (job.id(), Ok(())));
            assert!(job.cache_key().unwrap().is_none_or(|key| key == CacheKey(job.id().0)));
        }
        for (job, cached) in home.store().cached_jobs().unwrap() {
            assert_eq!(cached.key, CacheKey(job.0), "no new job has this key");
        }
        drop(home);
        let old = ["backup", "row", "unbounded", "grows", "endless", "blobs", "hashes"];
        for path in files(&dir).keys() {
            let mut names = path.strip_prefix(&dir).unwrap().iter();
            assert!(!names.any(|name| old.iter().any(|old| name == *old)), "{path:?}");
            assert!(path.extension().is_none_or(|extension| extension != "outputs"), "{path:?}");
        }
        // The releases refuse a home by either.
        let stated = fs::read_to_string(dir.join("format")).unwrap();
        assert_eq!((stated.as_str(), database_version(&dir)), ("2\n", 2));
    }
}

#[test]
fn a_host_arrives_at_the_manifests_of_their_author_and_keeps_their_data() {
    let at_author = whole(AUTHOR);
    let (_dir, home) = unpack(HOST);
    drop(Home::open(&home).unwrap());
    assert_eq!(files(&home.join("blobs-2")).len(), 6);
    let swarm = kept(&home, None)[0].swarm;
    let at_host = kept(&home, Some(&HeaderKey { swarm, secret: [0; 32] }));
    assert_eq!(at_host.len(), 5);
    for mut manifest in at_host {
        let expected = &at_author[&manifest.id()].manifest;
        assert_eq!(expected.description.options.limits.output_bytes, bounds::FILE_BYTES);
        assert_eq!(expected.description.options.limits.millis, None);
        // Only the author reads this field.
        manifest.description.is_of_command = expected.description.is_of_command;
        assert_eq!(manifest, *expected);
    }
}

#[test]
fn the_default_limits_of_a_job_count_in_a_public_swarm() {
    let (_dir, dir) = unpack(AUTHOR);
    let home = Home::open(&dir).unwrap();
    let is_it = |job: &SavedJob| job.id().to_string().starts_with("08894609");
    for (is_private, output_bytes) in [(true, bounds::FILE_BYTES), (false, 64 << 20)] {
        let mut job = SavedJob::all(&home).unwrap().into_iter().find(is_it).unwrap();
        job.settle_in(job.row().manifest.body.swarm, is_private);
        let limits = job.row().manifest.body.description.options.limits;
        assert_eq!(
            (limits.output_bytes, limits.first_memory_bytes.is_some()),
            (output_bytes, is_private)
        );
    }
}

#[test]
fn an_encrypted_header_waits_for_the_key_of_its_swarm() {
    let (_dir, home) = unpack(HOST);
    let swarm = kept(&home, None)[0].swarm;
    let key = HeaderKey { swarm, secret: [7; 32] };
    let expected = kept(&home, Some(&key));
    for folder in fs::read_dir(home.join("kept")).unwrap() {
        let path = folder.unwrap().path().join("job");
        let content = checked_file::read(&path, 1).unwrap();
        let (payer, plain) = content.split_at(32);
        let nonce = [9; 32];
        let mut text = vec![0; plain.len()];
        blake3::Hasher::new_keyed(&key.secret).update(&nonce).finalize_xof().fill(&mut text);
        text.iter_mut().zip(plain).for_each(|(byte, other)| *byte ^= other);
        let content = [payer, &[0], &swarm, &nonce, &text].concat();
        fs::write(path, checked_file::frame(1, &content)).unwrap();
    }
    drop(Home::open(&home).unwrap());
    assert_eq!(kept(&home, None), []);
    assert_eq!(kept(&home, Some(&key)), expected);
}

#[test]
fn a_key_in_the_row_of_a_job_moves_to_a_file() {
    let (_dir, dir) = unpack(AUTHOR);
    let ids = crate::layout::jobs_in(&dir.join("jobs"));
    let job = ids.into_iter().find(|job| job.to_string().starts_with("08894609")).unwrap();
    let database = Database::open(dir.join("store.redb")).unwrap();
    let jobs = database.begin_read().unwrap().open_table(JOBS).unwrap();
    let old = jobs.get(job.0).unwrap().unwrap();
    // The row ends with no key and no files.
    let row = [old.value().strip_suffix(&[0, 0]).unwrap(), &[1], &[7; 32], &[0]].concat();
    let change = database.begin_write().unwrap();
    change.open_table(JOBS).unwrap().insert(job.0, row.as_slice()).unwrap();
    change.commit().unwrap();
    drop((old, database));
    let home = Home::open(&dir).unwrap();
    assert_eq!(SavedJob::find(&home, job).unwrap().unwrap().author_key().unwrap(), Some([7; 32]));
}

#[test]
fn damaged_jobs_move_aside_with_all_their_files_and_the_others_open() {
    let (_dir, home) = unpack(LATEST);
    let first_in = |name: &str| {
        let folder = fs::read_dir(home.join(name)).unwrap().next().unwrap().unwrap();
        JobId::parse(folder.file_name().to_str().unwrap()).unwrap()
    };
    let [unfinished, ended] = ["jobs", "past"].map(first_in);
    let database = Database::open(home.join("store.redb")).unwrap();
    let change = database.begin_write().unwrap();
    change.open_table(JOBS).unwrap().insert(unfinished.0, &b"damaged"[..]).unwrap();
    change.commit().unwrap();
    drop(database);
    fs::write(home.join(format!("past/{ended}/row")), b"damaged").unwrap();
    let outputs = [("jobs", unfinished), ("past", ended)].map(|(parent, job)| {
        (job, fs::read(home.join(format!("{parent}/{job}/outputs"))).unwrap())
    });
    let mut expected = whole(LATEST);
    expected.retain(|job, _| ![unfinished, ended].contains(job));
    assert!(jobs(&Home::open(&home).unwrap()) == expected);
    for (job, outputs) in outputs {
        assert_eq!(fs::read(home.join(format!("lost/{job}/outputs"))).unwrap(), outputs);
        assert_eq!(fs::read(home.join(format!("lost/{job}/row"))).unwrap(), b"damaged");
    }
}

#[test]
fn an_old_home_with_a_damaged_database_is_restored_from_its_backups() {
    let (_dir, dir) = unpack(LATEST);
    fs::write(dir.join("store.redb"), b"").unwrap();
    let (home, repair) = Home::repair(&dir).unwrap();
    let whole = whole(LATEST);
    let restored = jobs(&home);
    assert_eq!((repair.unrestored, restored.len()), (0, 4));
    for (id, job) in restored {
        assert_eq!(job.manifest, whole[&id].manifest);
        assert!(!job.outputs.is_empty() && whole[&id].outputs.starts_with(&job.outputs));
    }
}

#[test]
fn the_files_of_a_job_are_known_before_its_home_is_converted() {
    let (_dir, dir) = unpack(AUTHOR);
    let ids = crate::layout::jobs_in(&dir.join("jobs")).into_iter();
    let before: Vec<_> = ids.map(|job| (job, crate::migration::files_of_job(&dir, job))).collect();
    assert!(before.iter().any(|(_, files)| !files.is_empty()));
    let home = Home::open(&dir).unwrap();
    for (job, files) in before {
        assert_eq!(SavedJob::find(&home, job).unwrap().unwrap().row().files, files);
    }
}

#[test]
fn a_folder_of_the_user_with_the_name_of_an_old_cache_is_not_deleted() {
    for name in ["blobs", "hashes"] {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join(name)).unwrap();
        assert!(matches!(Home::open(dir.path()), Err(HomeError::Foreign(_))));
        assert!(dir.path().join(name).exists());
    }
}

#[test]
fn a_home_is_not_converted_under_a_node() {
    let (_dir, home) = unpack(LATEST);
    let before = files(&home);
    let _node = Lock::take(&home, Holder::Node).unwrap().unwrap();
    for opened in [Home::open(&home), Home::visit(&home)] {
        assert!(matches!(opened, Err(HomeError::InUse(_))));
    }
    assert!(files(&home) == before && database_version(&home) == 1);
}

#[test]
fn an_old_home_that_is_copied_over_its_converted_self_is_converted_again() {
    let (_dir, home) = unpack(LATEST);
    let old = (files(&home), fs::read(home.join("store.redb")).unwrap());
    drop(Home::open(&home).unwrap());
    old.0.iter().for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
    fs::write(home.join("store.redb"), old.1).unwrap();
    assert!(jobs(&Home::open(&home).unwrap()) == whole(LATEST));
}

#[test]
fn a_database_of_a_later_version_is_refused_untouched() {
    let (_dir, home) = unpack(FIRST);
    let path = home.join("store.redb");
    let database = Database::open(&path).unwrap();
    let change = database.begin_write().unwrap();
    let meta = TableDefinition::<&str, u64>::new("meta");
    change.open_table(meta).unwrap().insert("version", 3).unwrap();
    change.commit().unwrap();
    drop(database);
    let file = || (fs::read(&path).unwrap(), fs::metadata(&path).unwrap().modified().unwrap());
    let before = file();
    for error in [Home::open(&home).unwrap_err(), Home::repair(&home).unwrap_err()] {
        assert!(matches!(error, HomeError::Store { source: StoreError::Version(3), .. }));
    }
    assert!(file() == before);
}
