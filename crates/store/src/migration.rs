//! Migration of a home that an earlier release has written, and refusal of one that a later release
//! has written.
//!
//! A migration runs whenever a home is opened, and does nothing if it finds nothing old. It deletes
//! an old form only once the new one would survive a loss of power.

use std::fs::{self};
use std::io;
use std::path::Path;

use essaim_base::private_files;
use essaim_base::saved::whole;
use essaim_jobs::{
    AuthorId, BlobRef, Description, JobId, Keypair, Manifest, Signed, bounds, encode,
};
use essaim_os::file::sync;
use redb::{ReadOnlyDatabase, ReadableDatabase, ReadableTable, TableDefinition};
use serde::Deserialize;

use super::database::{CACHE_KEYS, version_of};
use super::inputs::{LOCATIONS, PAGES, PROGRAM};
use super::layout::{AUTHOR_KEY, FORMAT, OUTPUTS, PAST, STORE, VERSION, job_dir};
use super::result_cache::ROW;
use super::{JobRow, Store, StoreError};

/// Database table in which homes with manifests of version 2 have their cache keys.
const OLD_KEYS: TableDefinition<[u8; 32], &[u8]> = TableDefinition::new("kins");

/// Returns an error if the file `format` says that a later release has written the home `dir`.
pub(super) fn refuse_later(dir: &Path) -> Result<(), StoreError> {
    let stated = whole::text(dir.join(FORMAT));
    refuse(stated.and_then(|version| version.trim().parse().ok()))
}

/// Returns an error if a later release has written the database of the home `dir`. Opening
/// a database for writing would change its file. After a crash, only the file `format` tells.
pub(super) fn refuse_later_database(dir: &Path) -> Result<(), StoreError> {
    let database = ReadOnlyDatabase::open(dir.join(STORE)).ok();
    refuse(database.and_then(|database| version_of(&database.begin_read().ok()?).ok()?))
}

fn refuse(version: Option<u64>) -> Result<(), StoreError> {
    let later = version.filter(|version| *version > VERSION);
    later.map_or(Ok(()), |version| Err(StoreError::Version(version)))
}

/// Migrates the home in the folder `dir`. Calls `power` before each write to a file or folder;
/// tests return an error there.
pub(super) fn run(
    dir: &Path,
    store: &Store,
    power: &mut dyn FnMut() -> io::Result<()>,
) -> Result<(), StoreError> {
    move_cache_keys(store)?;
    let past = dir.join(PAST);
    for (job, cached) in store.cached_jobs()? {
        let is_old = |name| past.join(format!("{job}.{name}")).is_file();
        if !past.join(job.to_string()).is_dir() && is_old(OUTPUTS) && is_old(PAGES) {
            // Without an outcome, no command finds the job. Its old engine serves no later job.
            let outcome = store.outcomes()?.into_iter().find(|outcome| outcome.job == job);
            let row = outcome.and_then(|outcome| ended_row(&outcome.payload, cached.pages));
            row.map(|row| make_folder(&past, job, &row, power)).transpose()?;
        }
    }
    Ok(())
}

/// Moves the cache keys to today's table, in one transaction. A job without a key would lose its
/// outputs when it ends.
pub(super) fn move_cache_keys(store: &Store) -> Result<(), StoreError> {
    if matches!(store.read()?.open_table(OLD_KEYS), Err(redb::TableError::TableDoesNotExist(_))) {
        return Ok(());
    }
    store.change(|change| {
        let old = change.open_table(OLD_KEYS)?;
        let mut new = change.open_table(CACHE_KEYS)?;
        for entry in old.iter()? {
            let (job, key) = entry?;
            new.insert(job.value(), key.value())?;
        }
        change.delete_table(old)?;
        Ok(())
    })
}

/// Moves the seed of the author's key from a job's database row to a file that only this user can
/// read. Older versions stored the seed in the row.
pub(super) fn move_key(
    home: &Path,
    store: &Store,
    job: JobId,
    row: &JobRow,
) -> Result<(), StoreError> {
    let Some(seed) = row.legacy_key else { return Ok(()) };
    let dir = job_dir(home, job);
    private_files::folder(&dir)?;
    let path = dir.join(AUTHOR_KEY);
    private_files::write(&path, &seed)?;
    // The row keeps the seed until the file would survive a crash.
    sync(&path)?;
    sync(&dir)?;
    store.put_job(job, &JobRow { legacy_key: None, ..row.clone() }, None)
}

/// Makes up the row of an ended job of which only the outcome, the chunk table and the outputs were
/// kept. The row has an empty program, and serves only to print the outputs.
fn ended_row(outcome: &[u8], pages: Vec<BlobRef>) -> Option<JobRow> {
    #[derive(Deserialize)]
    struct Outcome {
        name: String,
        chunks: u32,
        ended_ms: u64,
    }
    let Outcome { name, chunks, ended_ms } = serde_json::from_slice(outcome).ok()?;
    let nobody = Keypair::from_seed(&[0; 32]);
    let name = bounds::cut(name, bounds::NAME_BYTES);
    let manifest = Manifest {
        chunks,
        pages,
        author: AuthorId(nobody.public()),
        created_ms: ended_ms,
        ..Manifest::new(Description { name, ..Description::default() }, BlobRef::of(b""))
    };
    Some(JobRow::new(Signed::sign(manifest, &nobody)))
}

/// Creates the folder of an ended job from its files `JOB.outputs` and `JOB.pages` in `past`. The
/// sweep of the result cache deletes these files, and a folder that was not completed.
fn make_folder(
    past: &Path,
    job: JobId,
    row: &JobRow,
    power: &mut dyn FnMut() -> io::Result<()>,
) -> io::Result<()> {
    power()?;
    let draft = private_files::temporary_folder(past, ".draft-")?.keep();
    for name in [OUTPUTS, PAGES] {
        power()?;
        private_files::link(&past.join(format!("{job}.{name}")), &draft.join(name))?;
        private_files::restrict(&draft.join(name));
    }
    for (name, bytes) in [(ROW, encode(row)), (PROGRAM, Vec::new()), (LOCATIONS, Vec::new())] {
        power()?;
        private_files::write(&draft.join(name), &bytes)?;
    }
    for path in [OUTPUTS, PAGES, ROW, PROGRAM, LOCATIONS, "."].map(|name| draft.join(name)) {
        power()?;
        sync(&path)?;
    }
    power()?;
    fs::rename(draft, past.join(job.to_string()))?;
    power()?;
    sync(past)
}
