//! Rows of a home's jobs, and the transaction that replaces them.

use std::io;
use std::path::{Path, PathBuf};

use essaim_base::private_files;
use essaim_base::saved::whole::{self, TABLE_BYTES};
use essaim_jobs::{JobId, encode};
use essaim_os::file::name_of_bytes;
use redb::{ReadableTable, TableDefinition, WriteTransaction};
use serde::Deserialize;

use super::ended::{self, OLD_ROW};
use super::manifest::{self, Markers};
use super::old_manifest::OldManifest;
use super::{Disk, failures, json};
use crate::database::{self, CACHE_KEYS, CACHED_JOBS, CACHED_ROWS, FAILURES, JOBS, OUTPUTS};
use crate::job_outcomes::OUTCOMES;
use crate::layout::{AUTHOR_KEY, PAST, job_dir};
use crate::rows::{Batch, CacheKey, CachedJob, JobRow};
use crate::{Store, StoreError, backup, layout};

/// Database table in which the first release has its cache keys.
const FIRST_KEYS: TableDefinition<[u8; 32], &[u8]> = TableDefinition::new("kins");

/// Row of a job.
pub(super) struct OldRow {
    pub manifest: OldManifest,
    pub rest: RestOfRow,
}

/// Fields of a job's row behind its signed manifest.
#[derive(Default, Deserialize)]
pub(super) struct RestOfRow {
    term: u64,
    remote: bool,
    /// Seed of the author's key, which later releases have moved to a file.
    key: Option<[u8; 32]>,
    files: Vec<Vec<u8>>,
}

impl OldRow {
    /// Decodes the row of the job `job` at the beginning of `bytes`. Also returns the bytes behind it.
    pub(super) fn take(job: JobId, bytes: &[u8]) -> Option<(OldRow, &[u8])> {
        let (manifest, bytes) = OldManifest::take_signed(job, bytes)?;
        let (rest, bytes) = postcard::take_from_bytes(bytes).ok()?;
        Some((OldRow { manifest, rest }, bytes))
    }

    /// Returns the files that contain the job's inputs.
    pub(super) fn files(&self) -> Vec<PathBuf> {
        self.rest.files.iter().map(|path| name_of_bytes(path).into()).collect()
    }

    fn with(&self, manifest: essaim_jobs::Manifest) -> JobRow {
        let RestOfRow { term, remote, .. } = self.rest;
        JobRow { manifest: manifest::unsigned(manifest), term, remote, files: self.files() }
    }
}

/// Job in today's form.
pub(super) struct Converted {
    pub row: JobRow,
    /// All batches of outputs, if some have changed.
    pub batches: Option<Vec<Batch>>,
}

/// Converts the unfinished job with the folder `dir`, and adds the files that it needs. Returns `None` if its manifest is
/// damaged, or cannot be expressed any more.
pub(super) fn unfinished(
    job: JobId,
    dir: &Path,
    old: &OldRow,
    batches: impl FnOnce() -> Vec<Batch>,
    disk: &mut Disk,
) -> io::Result<Option<Converted>> {
    let manifest = manifest::convert(&old.manifest, &Markers::in_folder(dir));
    let Some(manifest) = manifest.filter(|manifest| manifest.id() == job) else { return Ok(None) };
    if let Some(seed) = old.rest.key {
        disk.replace(&dir.join(AUTHOR_KEY), &seed)?;
    }
    let batches = with_new_failures(dir, old, batches, disk)?;
    Ok(Some(Converted { row: old.with(manifest), batches }))
}

/// Returns all batches of a job's outputs, if they had failures in an old form.
fn with_new_failures(
    dir: &Path,
    old: &OldRow,
    batches: impl FnOnce() -> Vec<Batch>,
    disk: &mut Disk,
) -> io::Result<Option<Vec<Batch>>> {
    if !old.manifest.is_of_first_release() {
        return Ok(None);
    }
    let mut batches = batches();
    Ok(failures::convert(dir, &mut batches, disk)?.then_some(batches))
}

/// Returns a cache key that no other job has. With it, the outputs of a job stay after its end, but serve no new job: they may
/// have read the random bytes and the time that all jobs of format 1 have in common.
pub(super) fn lone_key(job: JobId) -> CacheKey {
    CacheKey(job.0)
}

/// Conversion of the database of one home.
struct Conversion<'a> {
    home: &'a Path,
    store: &'a Store,
    disk: &'a mut Disk,
    /// True if the database is a copy in memory. A job whose new files find no room is then left out.
    is_preview: bool,
}

/// Converts the database of the home `home`, in one transaction.
pub(crate) fn convert(home: &Path, store: &Store, disk: &mut Disk) -> Result<(), StoreError> {
    Conversion { home, store, disk, is_preview: false }.run()
}

/// Converts a copy of the database of a home whose disk is full.
pub(super) fn preview(home: &Path, store: &Store, disk: &mut Disk) -> Result<(), StoreError> {
    Conversion { home, store, disk, is_preview: true }.run()
}

impl Conversion<'_> {
    fn run(mut self) -> Result<(), StoreError> {
        let store = self.store;
        // The first release lacks some tables, and ignores them.
        self.write(database::create_tables)?;
        let mut unfinished = Vec::new();
        for (job, row) in store.rows(JOBS, |job, row| Ok((JobId(job), row.to_vec())))? {
            let converted = self.unfinished(job, &row);
            unfinished.push((job, self.unless_previewed(converted)?));
        }
        let mut ended = Vec::new();
        for (job, cached) in store.cached_jobs()? {
            let converted = self.ended(job, &cached);
            let converted = self.unless_previewed(converted)?;
            ended.push((job, cached, converted));
        }
        self.write(|change| {
            replace_keys(change)?;
            for (job, converted) in &unfinished {
                put(change, JOBS, *job, converted.as_ref())?;
            }
            for (job, cached, converted) in ended {
                let cached = encode(&CachedJob { key: lone_key(job), ..cached });
                change.open_table(CACHED_JOBS)?.insert(job.0, cached.as_slice())?;
                put(change, CACHED_ROWS, job, converted.as_ref())?;
            }
            complete_outcomes(change)?;
            database::set_version(change)
        })
    }

    fn write(
        &mut self,
        change: impl FnOnce(&WriteTransaction) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let store = self.store;
        if self.is_preview {
            store.change(change)
        } else {
            self.disk.write(|| store.change(change))
        }
    }

    fn unless_previewed(
        &self,
        converted: Result<Option<Converted>, StoreError>,
    ) -> Result<Option<Converted>, StoreError> {
        converted.or_else(|error| if self.is_preview { Ok(None) } else { Err(error) })
    }

    /// Converts an unfinished job. Returns `None` if it has been deleted, or is damaged.
    fn unfinished(&mut self, job: JobId, row: &[u8]) -> Result<Option<Converted>, StoreError> {
        let dir = job_dir(self.home, job);
        if !dir.is_dir() {
            return Ok(None);
        }
        // The new backup is made from the new rows.
        self.disk.delete(&backup::path(self.home, job))?;
        let converted = match OldRow::take(job, row) {
            Some((old, _)) => unfinished(job, &dir, &old, || batches(self.store, job), self.disk)?,
            None => None,
        };
        if converted.is_none() && !self.is_preview {
            self.disk.replace(&dir.join(OLD_ROW), row)?;
            self.set_aside(job, &dir)?;
        }
        Ok(converted)
    }

    /// Converts an ended job. Returns `None` if it has been deleted, or is damaged.
    fn ended(&mut self, job: JobId, cached: &CachedJob) -> Result<Option<Converted>, StoreError> {
        let past = self.home.join(PAST);
        let dir = past.join(job.to_string());
        ended::make_folder(&past, job, self.disk)?;
        if !dir.is_dir() {
            return Ok(None);
        }
        let old = match whole::read(dir.join(OLD_ROW), TABLE_BYTES) {
            Ok(row) => OldRow::take(job, &row).map(|(old, _)| old),
            Err(_) => {
                let outcome = self.store.outcomes()?.into_iter().find(|ended| ended.job == job);
                outcome
                    .and_then(|outcome| ended::manifest_of(&outcome.payload, cached.pages.clone()))
                    .map(|manifest| OldRow { manifest, rest: RestOfRow::default() })
            }
        };
        let manifest = old.as_ref().and_then(|old| manifest::of_ended(&old.manifest));
        let (Some(old), Some(manifest)) = (old, manifest) else {
            return if self.is_preview {
                Ok(None)
            } else {
                self.set_aside(job, &dir).map(|()| None)
            };
        };
        let batches = with_new_failures(&dir, &old, || batches(self.store, job), self.disk)?;
        Ok(Some(Converted { row: old.with(manifest), batches }))
    }

    /// Moves the folder of a damaged job out of the way of the others.
    fn set_aside(&mut self, job: JobId, dir: &Path) -> Result<(), StoreError> {
        tracing::warn!(job = %job.short(), "a damaged job moves to the folder `lost` of its home");
        private_files::restrict(dir);
        Ok(self.disk.write(|| layout::set_aside(self.home, dir))?)
    }
}

/// Returns the batches of a job's outputs, or none if one is damaged.
fn batches(store: &Store, job: JobId) -> Vec<Batch> {
    let mut all = Vec::new();
    match store.outputs(job, |batch, _| all.push(batch)) {
        Ok(next) if next as usize == all.len() => all,
        _ => Vec::new(),
    }
}

/// Stores a job with its row in `table`, or else removes that row.
fn put(
    change: &WriteTransaction,
    table: TableDefinition<[u8; 32], &[u8]>,
    job: JobId,
    converted: Option<&Converted>,
) -> Result<(), StoreError> {
    let Some(Converted { row, batches }) = converted else {
        change.open_table(table)?.remove(job.0)?;
        return Ok(());
    };
    change.open_table(table)?.insert(job.0, encode(row).as_slice())?;
    for (number, batch) in (0..).zip(batches.iter().flatten()) {
        change.open_table(OUTPUTS)?.insert((job.0, number), encode(batch).as_slice())?;
        change.open_table(FAILURES)?.insert((job.0, number), encode(&batch.failed).as_slice())?;
    }
    Ok(())
}

fn replace_keys(change: &WriteTransaction) -> Result<(), StoreError> {
    let first = change.open_table(FIRST_KEYS)?;
    let mut keys = change.open_table(CACHE_KEYS)?;
    let mut jobs = database::all_rows(&first, |job, _| Ok(JobId(job)))?;
    jobs.extend(database::all_rows(&keys, |job, _| Ok(JobId(job)))?);
    for job in jobs {
        keys.insert(job.0, encode(&lone_key(job)).as_slice())?;
    }
    change.delete_table(first)?;
    Ok(())
}

fn complete_outcomes(change: &WriteTransaction) -> Result<(), StoreError> {
    let mut outcomes = change.open_table(OUTCOMES)?;
    let mut completed = Vec::new();
    for entry in outcomes.iter()? {
        let (job, row) = entry?;
        let (number, old) = row.value();
        completed.extend(json::outcome(old).map(|new| (job.value(), number, new)));
    }
    for (job, number, outcome) in completed {
        outcomes.insert(job, (number, outcome.as_slice()))?;
    }
    Ok(())
}
