//! Repair of a home whose database or outputs are damaged, for example by an incomplete copy.
//!
//! Unfinished jobs are restored from their backups. What cannot be restored moves to the folder
//! `lost`. A repair deletes nothing.

use std::path::{Path, PathBuf};
use std::{fs, io};

use essaim_jobs::JobId;
use essaim_os::file::{remove_folder, rename};

use super::backup::{Backup, path};
use super::error::unless_full;
use super::layout::{JOBS, LOST, OUTPUTS, PAST, STORE, set_aside, unless_missing};
use super::rows::{Batch, JobRow};
use super::{Store, StoreError, database_file, migration};

/// Deletes the folders of unfinished drafts and of jobs missing from the database. Combine jobs,
/// which only serve the run that submitted them, are deleted too.
pub(super) fn sweep_jobs(home: &Path, store: &Store) -> Result<(), StoreError> {
    let mut orphans = store.jobs()?;
    orphans.retain(|(_, row)| row.manifest.body.is_auxiliary());
    orphans.iter().try_for_each(|(job, _)| unless_full(store.remove_job(*job)))?;
    // The folder of a job with a damaged row still has its outputs.
    let kept =
        store.job_ids()?.into_iter().filter(|job| orphans.iter().all(|(other, _)| other != job));
    let names: Vec<String> = kept.map(|job| job.to_string()).collect();
    for entry in fs::read_dir(home.join(JOBS))? {
        let entry = entry?;
        if !names.iter().any(|name| entry.file_name() == name.as_str()) {
            remove_folder(&entry.path())?;
        }
    }
    Ok(())
}

/// Writes the backups that are missing.
pub(super) fn complete_backups(home: &Path, store: &Store) -> Result<(), StoreError> {
    for job in store.job_ids()?.into_iter().filter(|job| !path(home, *job).exists()) {
        let Some(row) = store.job(job)? else { continue };
        Backup::Job(Box::new(row), store.cache_key(job)?).append(home, job);
        let mut number = 0..;
        store.outputs(job, |batch, digest| {
            Backup::of_outputs(number.next().unwrap_or_default(), batch, digest).append(home, job);
        })?;
    }
    Ok(())
}

/// Result of the repair of a home.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Repair {
    /// Folder to which the damaged database and the files of ended jobs have moved. `None` if the
    /// database was intact.
    pub lost: Option<PathBuf>,
    /// Number of unfinished jobs that have moved there too, because they had no backup.
    pub unrestored: usize,
    /// Number of jobs whose file of outputs was too short. The missing chunks run again.
    pub shortened: usize,
}

/// Moves the database of a home to the folder `lost`, if it is damaged. Returns that folder.
pub(super) fn set_aside_if_damaged(home: &Path) -> Result<Option<PathBuf>, StoreError> {
    let path = home.join(STORE);
    if !path.exists() {
        return Ok(None);
    }
    let check = || -> Result<(), StoreError> {
        let mut database = database_file::open_existing(&path)?;
        database.check_integrity()?;
        let is_old = migration::is_old(&database)?;
        let store = if is_old { Store::of_any_version(database) } else { Store::of(database)? };
        store.peers()?;
        store.cached_jobs().map(drop)
    };
    // redb panics on some damaged pages.
    match std::panic::catch_unwind(check) {
        Ok(Err(error)) if !error.is_damage() => Err(error),
        Ok(Ok(())) => Ok(None),
        _ => Ok(set_aside(home, &path).map(|()| Some(home.join(LOST)))?),
    }
}

/// Creates the missing database of a home from the backups of its jobs. Does nothing if the home
/// has a database, or no job.
pub(super) fn restore(home: &Path) -> Result<(), StoreError> {
    if home.join(STORE).exists() {
        return Ok(());
    }
    set_aside(home, &home.join(PAST))?;
    let folders = fs::read_dir(home.join(JOBS))?.map(|entry| Ok(entry?.path()));
    let folders: Vec<PathBuf> = folders.collect::<io::Result<_>>()?;
    if folders.is_empty() {
        return Ok(());
    }
    // The database gets its name when it is complete, so an interrupted repair begins again.
    let new = home.join(STORE).with_extension("new");
    unless_missing(fs::remove_file(&new))?;
    let store = Store::of(database_file::open(&new)?)?;
    for folder in folders {
        let job = folder.file_name().and_then(|name| JobId::parse(name.to_str()?));
        if !job.map_or(Ok(false), |job| restore_job(home, &store, job))? {
            set_aside(home, &folder)?;
        }
    }
    drop(store);
    Ok(rename(&new, &home.join(STORE))?)
}

/// Adds the rows in the backup of a job to a new database. Returns false if the job's own row is
/// not among them.
fn restore_job(home: &Path, store: &Store, job: JobId) -> Result<bool, StoreError> {
    let backups = Backup::read(home, job)?;
    if !backups.iter().any(|backup| matches!(backup, Backup::Job(..))) {
        return Ok(false);
    }
    for backup in backups {
        match backup {
            Backup::Job(row, key) => store.put_job(job, &row, key)?,
            Backup::Outputs { number, batch, failed, digest } => {
                store.put_outputs(job, number, &Batch { failed, ..batch }, digest.as_ref())?;
            }
        }
    }
    begin_term(home, store, job)?;
    Ok(true)
}

/// Begins a new term of a job that may have lost sealed outputs, so that its peers forget the seals.
fn begin_term(home: &Path, store: &Store, job: JobId) -> Result<(), StoreError> {
    if let Some(row) = store.job(job)? {
        let row = JobRow { term: row.term + 1, ..row };
        store.put_job(job, &row, None)?;
        // A database that is being restored writes no backups.
        Backup::Job(Box::new(row), None).append(home, job);
    }
    Ok(())
}

/// Forgets the outputs that lie beyond the end of their file. Returns the number of affected jobs.
pub(super) fn forget_missing_outputs(home: &Path, store: &Store) -> Result<usize, StoreError> {
    let unfinished = store.job_ids()?.into_iter().map(|job| (JOBS, job));
    let ended = store.cached_jobs()?.into_iter().map(|(job, _)| (PAST, job));
    let mut shortened = 0;
    for (folder, job) in unfinished.chain(ended) {
        let file = home.join(folder).join(job.to_string()).join(OUTPUTS);
        let len = unless_missing(fs::metadata(file).map(|about| about.len()))?;
        let mut intact = Vec::new();
        store.outputs(job, |batch, _| intact.push(batch.end() <= len))?;
        if let Some(first) = intact.iter().position(|is_intact| !is_intact) {
            begin_term(home, store, job)?;
            unless_missing(fs::remove_file(path(home, job)))?;
            store.remove_batches_from(job, first as u32)?;
            shortened += 1;
        }
    }
    complete_backups(home, store)?;
    Ok(shortened)
}
