//! Jobs stored on disk by their author. Each has a row in the database and a folder. A row without
//! a folder remains of a job that was deleted on a full disk.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use essaim_base::blob::Blob;
use essaim_base::private_files;
use essaim_base::saved::whole::{self, TABLE_BYTES};
use essaim_jobs::{ChunkIndex, ChunkSet, IntervalSet, JobId};
use essaim_os::file::remove_folder;

use super::error::unless_full;
use super::home::read_key;
use super::inputs::{COMMAND, Files, Inputs, NOTES, PROGRAM, shortened};
use super::layout::{AUTHOR_KEY, JOBS, job_dir, jobs_in, unless_missing};
use super::rows::JobRow;
use super::{
    CacheKey, EarlierJob, Hashes, Home, HomeError, Outputs, Store, StoreError, cache_lookup,
    migration, result_cache,
};

/// Prefix of the folder name of a job that is still being prepared.
pub(super) const DRAFT: &str = ".draft-";

/// A job stored on disk.
#[derive(Debug)]
pub struct SavedJob {
    row: JobRow,
    id: JobId,
    dir: PathBuf,
    home: PathBuf,
    store: Arc<Store>,
    files: Files,
}

impl SavedJob {
    pub(super) fn of(home: &Home, id: JobId, row: JobRow, dir: PathBuf, files: Files) -> SavedJob {
        let files = files.moved(dir.clone());
        let store = Arc::clone(home.store());
        SavedJob { row, id, dir, home: home.dir().to_owned(), store, files }
    }

    /// Returns the stored job described by a database row.
    fn of_row(home: &Home, job: JobId, row: JobRow) -> SavedJob {
        let dir = home.job_dir(job);
        let files = Files::of(dir.clone(), row.files.clone());
        SavedJob::of(home, job, row, dir, files)
    }

    /// Returns all jobs stored in `home`.
    ///
    /// # Errors
    /// Returns an error if the home's database cannot be read.
    pub fn all(home: &Home) -> Result<Vec<SavedJob>, StoreError> {
        let rows = home.store().jobs()?.into_iter().filter(|(job, _)| home.job_dir(*job).exists());
        Ok(rows.map(|(job, row)| SavedJob::of_row(home, job, row)).collect())
    }

    /// Returns the job with the identifier `job`, if it is stored in `home`.
    ///
    /// # Errors
    /// Returns an error if the home's database cannot be read.
    pub fn find(home: &Home, job: JobId) -> Result<Option<SavedJob>, StoreError> {
        let Some(row) = home.store().job(job)? else { return Ok(None) };
        if !home.job_dir(job).exists() {
            return Ok(None);
        }
        Ok(Some(SavedJob::of_row(home, job, row)))
    }

    /// Returns an ended job whose outputs are still in the result cache. Its program is there only
    /// if the program reduces the outputs to one result.
    #[must_use]
    pub fn ended(home: &Home, job: JobId) -> Option<SavedJob> {
        let (dir, row) = result_cache::find(home.store(), home.dir(), job)?;
        let files = Files::of(dir.clone(), row.files.clone());
        Some(SavedJob::of(home, job, row, dir, files))
    }

    /// Returns the identifier of the job.
    #[must_use]
    pub fn id(&self) -> JobId {
        self.id
    }

    /// Returns the database row of the job.
    #[must_use]
    pub fn row(&self) -> &JobRow {
        &self.row
    }

    /// Prepares the job for a node in the swarm with the identifier `swarm`. This matters only if the job is from a converted
    /// home, and changes nothing on the disk.
    pub fn settle_in(&mut self, swarm: [u8; 32], is_private: bool) {
        migration::settle(&mut self.row.manifest.body, swarm, is_private);
    }

    /// Returns the seed of the author's key, if the job was submitted with another key than the
    /// home's own.
    ///
    /// # Errors
    /// Returns an error if the file with the seed is unreadable or damaged.
    pub fn author_key(&self) -> Result<Option<[u8; 32]>, HomeError> {
        read_key(&self.dir.join(AUTHOR_KEY))
    }

    /// Opens the job's program for reading.
    ///
    /// # Errors
    /// Returns the system's error if the file cannot be opened.
    pub fn program(&self) -> io::Result<File> {
        File::open(self.dir.join(PROGRAM))
    }

    /// Returns the command line that submitted the job, if it is known.
    #[must_use]
    pub fn command(&self) -> Option<String> {
        whole::text(self.dir.join(COMMAND))
    }

    /// Returns the unfinished jobs that `command` has submitted from the home folder `home`. The
    /// home may be in use by another process.
    #[must_use]
    pub fn submitted_by(home: &Path, command: &str) -> Vec<JobId> {
        let command = shortened(command);
        let is_same =
            |job: &JobId| whole::text(job_dir(home, *job).join(COMMAND)).as_ref() == Some(&command);
        jobs_in(&home.join(JOBS)).into_iter().filter(is_same).collect()
    }

    /// Returns the notes of [`Draft::set_notes`](super::Draft::set_notes), if the job has any.
    #[must_use]
    pub fn notes(&self) -> Option<Vec<u8>> {
        whole::read(self.dir.join(NOTES), TABLE_BYTES).ok()
    }

    /// Returns the folder of the job.
    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the job's cache key, if later jobs may reuse the job's outputs.
    ///
    /// # Errors
    /// Returns an error if the database cannot be read.
    pub fn cache_key(&self) -> Result<Option<CacheKey>, StoreError> {
        self.store.cache_key(self.id)
    }

    /// Copies outputs of equal chunks from earlier jobs into this new job. Returns the number of
    /// copied outputs. The job is valid in any case.
    ///
    /// # Errors
    /// Returns an error if the database cannot be used, or if the disk is full.
    pub fn reuse(&self) -> Result<u32, StoreError> {
        self.take_earlier(false, |_| {})
    }

    /// True if the job's data files have not changed since the job was submitted. The files are
    /// read in place.
    fn data_is_unchanged(self, hashes: &Hashes) -> bool {
        let manifest = &self.row.manifest.body;
        // The time is rounded down, and an archive is often packed within the same millisecond.
        let submitted = UNIX_EPOCH + Duration::from_millis(manifest.created_ms.saturating_add(1));
        let Ok(inputs) = Inputs::open(&self.dir, manifest, self.files) else { return false };
        manifest.description.data.iter().all(|data| {
            let Some(blob) = inputs.find(&data.blob.id) else { return false };
            let Blob::File { file, .. } = &blob else { return false };
            let untouched =
                file.metadata().and_then(|about| about.modified()).is_ok_and(|at| at < submitted);
            // The file may also have changed between its hashing and the submission.
            untouched && hashes.name(&blob).ok() == Some(data.blob)
        })
    }

    /// Returns the number of outputs that are safely on disk, and the number of failed chunks that
    /// will not run again. Their failures are among the outputs.
    ///
    /// # Errors
    /// Returns an error if the database cannot be read.
    pub fn collected(&self) -> Result<(u64, u64), StoreError> {
        let (sealed, failed) = self.read_batches()?;
        let divided = if failed > 0 { self.divided().len() } else { 0 };
        Ok((sealed.len(), failed.saturating_sub(divided)))
    }

    /// Returns the chunks whose outputs or final failures are safely on disk.
    ///
    /// # Errors
    /// Returns an error if the database cannot be read.
    pub fn sealed(&self) -> Result<ChunkSet, StoreError> {
        Ok(self.read_batches()?.0)
    }

    /// Returns the chunks in the job's batches, and the number of failures among them. An output
    /// that has arrived from two nodes is there twice.
    fn read_batches(&self) -> Result<(ChunkSet, u64), StoreError> {
        let mut sealed = ChunkSet::new();
        let mut failed = 0;
        self.store.outputs(self.id, |batch, _| {
            batch.outputs.iter().for_each(|(chunk, ..)| sealed.add(ChunkIndex(*chunk)));
            failed += batch.failed.len() as u64;
        })?;
        Ok((sealed, failed))
    }

    /// Opens the outputs of the job.
    ///
    /// # Errors
    /// Returns an error if the database cannot be read.
    pub fn outputs(&self) -> Result<Outputs, StoreError> {
        Outputs::open(&self.dir, Arc::clone(&self.store), self.id, self.row.manifest.body.chunks)
    }

    /// Opens the inputs and the outputs of the job.
    ///
    /// # Errors
    /// Returns an error if the database cannot be read, or if a file of the job is missing.
    pub fn open(self) -> Result<(JobRow, Inputs, Outputs), StoreError> {
        let outputs = self.outputs()?;
        let inputs = Inputs::open(&self.dir, &self.row.manifest.body, self.files)?;
        Ok((self.row, inputs, outputs))
    }

    /// Opens the inputs of the job, and the outputs that it has at this moment, only for reading.
    /// Unlike [`SavedJob::open`], this is safe while the node works on the job.
    ///
    /// # Errors
    /// Returns an error if the database cannot be read, or if a file of the job is missing.
    pub fn read(self) -> Result<(JobRow, Inputs, Outputs), StoreError> {
        let outputs = self.read_outputs()?;
        let inputs = Inputs::open(&self.dir, &self.row.manifest.body, self.files)?;
        Ok((self.row, inputs, outputs))
    }

    pub(super) fn read_outputs(&self) -> Result<Outputs, StoreError> {
        Outputs::read(&self.dir, Arc::clone(&self.store), self.id, self.row.manifest.body.chunks)
    }

    /// Deletes a stored job with all its files. Outputs that later jobs may reuse move to the
    /// result cache. Needs no room on the disk.
    ///
    /// # Errors
    /// Returns an error if the database cannot be written. A file that cannot be deleted is deleted
    /// when the home is opened again.
    pub fn remove(home: &Home, job: JobId) -> Result<(), StoreError> {
        let hashes = Hashes::of(home.dir());
        let is_unchanged = |row| SavedJob::of_row(home, job, row).data_is_unchanged(&hashes);
        let is_kept = result_cache::keep(home.store(), home.dir(), job, is_unchanged);
        let is_kept = is_kept.unwrap_or_else(|error| {
            tracing::warn!(%error, "the outputs of a job are not cached");
            false
        });
        if !is_kept {
            unless_full(home.store().remove_job(job))?;
        }
        if let Err(error) = unless_missing(remove_folder(&home.job_dir(job))) {
            tracing::warn!(%error, "the files of a job remain until the home is opened again");
        }
        match home.store().job(job) {
            // The disk was full, and may have room now.
            Ok(Some(_)) => unless_full(home.store().remove_job(job)),
            _ => Ok(()),
        }
    }
}

impl SavedJob {
    /// Works as [`SavedJob::reuse`] does. A job that `is_fresh` only continues a stopped one.
    /// `sift` removes the places of the outputs that are outdated.
    pub fn take_earlier(
        &self,
        is_fresh: bool,
        sift: impl FnMut(EarlierJob<'_>),
    ) -> Result<u32, StoreError> {
        let manifest = &self.row.manifest.body;
        cache_lookup::look_up(&self.home, &self.store, self.id, &self.dir, manifest, is_fresh, sift)
            .map_err(|error| error.at(&self.home))
    }

    /// Returns the path of the file with the premises of the job's chunks.
    pub fn footprints(&self) -> PathBuf {
        self.dir.join(super::runs::FOOTPRINTS)
    }

    /// Returns the share of wrong results that the job's user has asked it to stay below.
    pub fn wrong_below(&self) -> Option<f64> {
        super::runs::wrong_below(&self.dir)
    }

    /// Returns the chunks that were completed in parts.
    pub fn divided(&self) -> IntervalSet {
        super::runs::divided(&self.dir)
    }

    /// True if the job only serves another one.
    pub fn is_auxiliary(&self) -> bool {
        self.row.manifest.body.is_auxiliary()
    }

    /// True if a command line has submitted the job.
    pub fn is_of_command(&self) -> bool {
        self.row.manifest.body.description.is_of_command
    }

    /// Replaces the notes of an unfinished job in a home that may be in use.
    pub fn replace_notes(home: &Path, job: JobId, notes: &[u8]) -> io::Result<()> {
        private_files::replace(&job_dir(home, job).join(NOTES), notes)
    }
}
