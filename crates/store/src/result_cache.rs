//! The result cache, which keeps outputs of finished jobs for reuse by later jobs. Outputs are kept
//! while disk space permits.
//!
//! While a job runs, the only cost is a hash per batch of outputs. When a job is forgotten, its
//! files get hard links in the folder `past`, and its database row moves to the table of cached
//! jobs. A new job with the same [`CacheKey`](super::CacheKey) compares its chunk table with those
//! of cached jobs, page by page, and reuses the outputs of chunks with the same number and input.
//! None of its limits may be lower than those of the cached job. An output that is marked as depending on
//! its job's seed is not reused.
//!
//! The author can also print the outputs of a cached job again: its folder in `past` has all files
//! that this needs.

use std::fs::{self};
use std::io;
use std::path::{Path, PathBuf};

use essaim_base::private_files;
use essaim_jobs::{JobId, Manifest, encode};
use essaim_os::file::{free_bytes, remove_folder, sync};

use super::error::unless_full;
use super::inputs::{LOCATIONS, NAMES, NOTES, PAGES, PROGRAM};
use super::layout::{OUTPUTS, PAST, job_dir, unless_missing};
use super::rows::{CachedJob, JobRow};
use super::{Store, StoreError, runs};

/// Maximum total size of all cached jobs, in bytes. They may use at most the free disk space
/// divided by the next constant, so that the cache never fills a disk.
const MAX_BYTES: u64 = 4 << 30;
const FREE_DIVISOR: u64 = 10;
/// Maximum number of cached jobs.
const MAX_JOBS: usize = 256;
/// Approximate size of an output's entry in the database, in bytes.
const ROW_BYTES: u64 = 16;

/// Returns the folder of a cached job in the home folder `home`.
fn folder(home: &Path, job: JobId) -> PathBuf {
    home.join(PAST).join(job.to_string())
}

/// Returns the folder and the row of a cached job, if both can be read.
pub(super) fn find(store: &Store, home: &Path, job: JobId) -> Option<(PathBuf, JobRow)> {
    let dir = folder(home, job);
    let row = store.cached_row(job).ok()??;
    dir.join(OUTPUTS).exists().then_some((dir, row))
}

/// Moves the outputs of the finished `job` to the result cache, if there are any. Later jobs can
/// reuse them, and the author can print them again. Returns true if the job's row was moved.
/// `is_unchanged` tells if the job's data files are as they were at its submission.
///
/// # Errors
/// Returns an error if the database cannot be read or written.
pub(super) fn keep(
    store: &Store,
    home: &Path,
    job: JobId,
    is_unchanged: impl FnOnce(JobRow) -> bool,
) -> Result<bool, StoreError> {
    let (Some(key), Some(row)) = (store.cache_key(job)?, store.job(job)?) else { return Ok(false) };
    let manifest = &row.manifest.body;
    let mut good = 0;
    let mut news = 0;
    let mut bytes = encode(&row).len() as u64;
    store.outputs(job, |batch, sum| {
        let here = batch.outputs.len() - batch.failed.len();
        bytes += ROW_BYTES * batch.outputs.len() as u64;
        good += here;
        news += if sum.is_some_and(|sum| sum.from_cache) { 0 } else { here };
    })?;
    let dir = job_dir(home, job);
    let has_outputs = good > 0 || runs::parts(&dir).next().is_some();
    // A native job without outputs still keeps those of older ones from being reused.
    if (!has_outputs && !manifest.is_native()) || runs::is_disputed(&dir) {
        return Ok(false);
    }
    let names = needed(&dir, manifest);
    for name in &names {
        bytes += fs::metadata(dir.join(name)).map_or(0, |about| about.len());
    }
    // Outputs from the cache were computed with the same data in any case.
    let is_valid = news == 0 || is_unchanged(row.clone());
    if !is_valid || !make_room(store, home, bytes)? {
        return Ok(false);
    }
    if let Err(error) = link(&dir, &names, &folder(home, job)) {
        tracing::debug!(%error, "the outputs of a job are not cached");
        remove_files(home, job);
        return Ok(false);
    }
    let all = store.cached_jobs()?;
    let used = all.iter().map(|(_, past)| past.used).max().unwrap_or(0) + 1;
    let copies =
        if runs::is_unchecked(&dir) { 0 } else { manifest.description.options.assurance() };
    let ours = reusable(store, job, manifest.chunks)?;
    let mut superseded = Vec::new();
    for (other, past) in &all {
        let is_alike = past.key == key && past.pages == manifest.pages && past.copies <= copies;
        let is_same = |row: JobRow| {
            row.manifest.body.description.options.limits == manifest.description.options.limits
        };
        if is_alike && find(store, home, *other).is_some_and(|(_, row)| is_same(row)) {
            let theirs = reusable(store, *other, manifest.chunks)?;
            if theirs.iter().zip(&ours).all(|(theirs, ours)| *ours || !*theirs) {
                superseded.push(*other);
            }
        }
    }
    let kept = CachedJob { key, copies, pages: manifest.pages.clone(), bytes, used };
    store.retire(job, &row, &kept, &superseded)?;
    superseded.iter().for_each(|job| remove_files(home, *job));
    Ok(true)
}

/// Returns a value for each chunk of a job: true if other jobs may reuse the chunk's output.
fn reusable(store: &Store, job: JobId, chunks: u32) -> Result<Vec<bool>, StoreError> {
    let mut reusable = vec![false; chunks as usize];
    store.outputs(job, |batch, sum| {
        let Some(sum) = sum else { return };
        for good in batch.reusable(&sum) {
            if let Some(reusable) = reusable.get_mut(good.chunk as usize) {
                *reusable = true;
            }
        }
    })?;
    Ok(reusable)
}

/// Returns the names of the files that later jobs and the author need of a finished job. `dir` is
/// the folder of the job.
fn needed(dir: &Path, manifest: &Manifest) -> Vec<String> {
    let mut names = vec![OUTPUTS, PAGES, LOCATIONS];
    let optional = [NAMES, NOTES].into_iter().chain(runs::FILES);
    names.extend(optional.filter(|name| dir.join(name).exists()));
    // Outputs that are printed as they are need no program, and a program can be large.
    names.extend(manifest.description.options.reduces.then_some(PROGRAM));
    names.into_iter().map(Into::into).chain(runs::parts(dir)).collect()
}

/// Creates the folder of a cached job, with hard links to the files `names` in the folder `from`.
fn link(from: &Path, names: &[String], to: &Path) -> io::Result<()> {
    private_files::folder(to)?;
    for name in names {
        fs::hard_link(from.join(name), to.join(name))?;
    }
    if !names.iter().any(|name| name == PROGRAM) {
        // Each job has such a file.
        private_files::write(&to.join(PROGRAM), b"")?;
    }
    sync(to)?;
    to.parent().map_or(Ok(()), sync)
}

/// Deletes the files of a cached job. A file that cannot be deleted now is deleted when the home is
/// opened again.
fn remove_files(home: &Path, job: JobId) {
    if let Err(error) = unless_missing(remove_folder(&folder(home, job))) {
        tracing::warn!(%error, "the files of a cached job remain until the home is opened again");
    }
}

/// Cleans up the result cache. Deletes files that the database does not list, and jobs whose files
/// are gone.
///
/// # Errors
/// Returns an error if the database or the folder cannot be used.
pub(super) fn sweep(store: &Store, home: &Path) -> Result<(), StoreError> {
    let dir = home.join(PAST);
    if !dir.is_dir() {
        return Ok(());
    }
    let jobs = store.cached_jobs()?.into_iter().map(|(job, _)| job);
    let (here, gone): (Vec<JobId>, Vec<JobId>) = jobs.partition(|job| folder(home, *job).is_dir());
    forget(store, home, &gone)?;
    for entry in fs::read_dir(&dir)? {
        let path = entry?.path();
        if !path.is_dir() {
            fs::remove_file(path)?;
        } else if !here.iter().any(|job| path == folder(home, *job)) {
            remove_folder(&path)?;
        }
    }
    Ok(())
}

/// Removes the jobs that are beyond the limits of the result cache.
pub(super) fn trim(store: &Store, home: &Path) -> Result<(), StoreError> {
    make_room(store, home, 0).map(drop)
}

/// Removes cached jobs until the cache has space for a new job of `bytes` bytes. Returns false if
/// the limits do not permit the new job.
fn make_room(store: &Store, home: &Path, bytes: u64) -> Result<bool, StoreError> {
    let sum: u64 = store.cached_jobs()?.iter().map(|(_, past)| past.bytes).sum();
    let most = MAX_BYTES.min((free_bytes(home).unwrap_or(0) + sum) / FREE_DIVISOR);
    if bytes > most {
        return Ok(false);
    }
    shrink(store, home, most - bytes, MAX_JOBS - 1)?;
    Ok(true)
}

/// Removes the least recently used jobs from the result cache. At most `jobs` jobs remain, with at
/// most `most` bytes together.
pub(super) fn shrink(store: &Store, home: &Path, most: u64, jobs: usize) -> Result<(), StoreError> {
    let mut all = store.cached_jobs()?;
    let mut sum: u64 = all.iter().map(|(_, past)| past.bytes).sum();
    all.sort_by_key(|(_, past)| past.used);
    let mut go = Vec::new();
    for (at, (job, past)) in all.iter().enumerate() {
        if all.len() - at <= jobs && sum <= most {
            break;
        }
        sum -= past.bytes;
        go.push(*job);
    }
    forget(store, home, &go)
}

/// Removes jobs from the result cache. On a full disk, their rows may stay until the next [`sweep`].
pub(super) fn forget(store: &Store, home: &Path, jobs: &[JobId]) -> Result<(), StoreError> {
    if !jobs.is_empty() {
        unless_full(store.remove_cached(jobs))?;
        jobs.iter().for_each(|job| remove_files(home, *job));
    }
    Ok(())
}

/// Removes all jobs from the result cache. Returns true if there were any.
pub(super) fn forget_all(store: &Store, home: &Path) -> Result<bool, StoreError> {
    let jobs: Vec<JobId> = store.cached_jobs()?.into_iter().map(|(job, _)| job).collect();
    forget(store, home, &jobs)?;
    Ok(!jobs.is_empty())
}
