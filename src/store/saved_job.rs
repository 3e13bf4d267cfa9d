//! Jobs stored on disk by their author. Each has a row in the database and a folder.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use essaim_jobs::{ChunkIndex, ChunkSet, JobId, Manifest, Role, Signed};
use essaim_os::file::sync;
use serde::{Deserialize, Serialize};

use super::home::{JOBS, read_key};
use super::inputs::{COMMAND, Files, Inputs, NOTES, PROGRAM};
use super::{CacheKey, Home, HomeError, Outputs, Store, StoreError, cache_lookup, result_cache};
use crate::blob::Blob;
use crate::private_files;

/// Prefix of the folder name of a job that is still being prepared.
pub(super) const DRAFT: &str = ".draft-";
/// Name of the file that contains the seed of the author's key. The file exists only if the job was
/// submitted with another key than the home's own.
pub(super) const AUTHOR_KEY: &str = "author.key";

/// The database row of a job.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JobRow {
    /// Manifest of the job.
    pub manifest: Signed<Manifest>,
    /// Number of times the author has restarted the job without its earlier outputs.
    pub term: u64,
    /// True if the job's inputs are stored by peers instead of on this machine. Such a job was
    /// submitted from another home.
    pub remote: bool,
    /// Seed of the author's key, as older versions stored it. Always `None` in an open home: the
    /// seed moves to a file of its own. See [`SavedJob::author_key`].
    pub legacy_key: Option<[u8; 32]>,
    /// Files that contain the job's inputs. They are absolute paths, or names in the job's folder.
    #[serde(with = "path_bytes")]
    pub files: Vec<PathBuf>,
}

/// Encoding of paths as bytes, because a path need not be UTF-8. A path that is UTF-8 has the same
/// encoding as text.
mod path_bytes {
    use std::path::PathBuf;

    use essaim_os::file::{bytes_of_name, name_of_bytes};
    use serde::{Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(paths: &[PathBuf], to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(paths.iter().map(|path| bytes_of_name(path.as_os_str())))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<PathBuf>, D::Error> {
        let paths = Vec::<Vec<u8>>::deserialize(from)?;
        Ok(paths.iter().map(|path| name_of_bytes(path).into()).collect())
    }
}

impl JobRow {
    /// Returns the database row of a new job.
    #[must_use]
    pub fn new(manifest: Signed<Manifest>) -> JobRow {
        JobRow { manifest, term: 0, remote: false, legacy_key: None, files: Vec::new() }
    }
}

/// Deletes the folders of unfinished drafts and of jobs missing from the database. Combine jobs,
/// which only serve the run that submitted them, are deleted too.
pub(super) fn sweep(home: &Home) -> Result<(), StoreError> {
    let (jobs, orphans): (Vec<_>, Vec<_>) = home
        .store()
        .jobs()?
        .into_iter()
        .partition(|(_, row)| row.manifest.body.role != Role::Combine);
    orphans.iter().try_for_each(|(job, _)| home.store().remove_job(*job))?;
    jobs.iter().try_for_each(|(job, row)| move_key(home, *job, row))?;
    // The folders of jobs that another version saved are kept for that version.
    let names: Vec<String> = home.store().job_ids()?.iter().map(JobId::to_string).collect();
    for entry in fs::read_dir(home.jobs_dir())? {
        let entry = entry?;
        if !names.iter().any(|name| entry.file_name() == name.as_str()) {
            fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

/// Moves the seed of the author's key from a job's database row to a file that only this user can
/// read. Older versions stored the seed in the row.
fn move_key(home: &Home, job: JobId, row: &JobRow) -> Result<(), StoreError> {
    let Some(seed) = row.legacy_key else { return Ok(()) };
    let dir = home.job_dir(job);
    private_files::folder(&dir)?;
    let path = dir.join(AUTHOR_KEY);
    private_files::write(&path, &seed)?;
    // The row keeps the seed until the file would survive a crash.
    sync(&path)?;
    sync(&dir)?;
    home.store().put_job(job, &JobRow { legacy_key: None, ..row.clone() }, None)
}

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
        let (files, store) = (files.moved(dir.clone()), Arc::clone(home.store()));
        SavedJob { row, id, dir, home: home.dir().to_owned(), store, files }
    }

    /// Returns the stored job described by a database row.
    pub(super) fn of_row(home: &Home, job: JobId, row: JobRow) -> SavedJob {
        let dir = home.job_dir(job);
        let files = Files::of(dir.clone(), row.files.clone());
        SavedJob::of(home, job, row, dir, files)
    }

    /// Returns all jobs stored in `home`.
    ///
    /// # Errors
    /// Returns an error if the home's database cannot be read.
    pub fn all(home: &Home) -> Result<Vec<SavedJob>, StoreError> {
        let rows = home.store().jobs()?;
        Ok(rows.into_iter().map(|(job, row)| SavedJob::of_row(home, job, row)).collect())
    }

    /// Returns the job with the identifier `job`, if it is stored in `home`.
    ///
    /// # Errors
    /// Returns an error if the home's database cannot be read.
    pub fn find(home: &Home, job: JobId) -> Result<Option<SavedJob>, StoreError> {
        Ok(home.store().job(job)?.map(|row| SavedJob::of_row(home, job, row)))
    }

    /// Returns an ended job whose outputs are still in the result cache. Its program is there only
    /// if the program reduces the outputs to one result.
    #[must_use]
    pub fn ended(home: &Home, job: JobId) -> Option<SavedJob> {
        let (dir, row) = result_cache::find(home.dir(), job)?;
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

    /// Replaces the job's manifest, in memory only, by one with the same identifier.
    pub(crate) fn set_manifest(&mut self, manifest: Signed<Manifest>) {
        assert_eq!(manifest.body.id(), self.id, "the manifest belongs to another job");
        self.row.manifest = manifest;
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
        fs::read_to_string(self.dir.join(COMMAND)).ok()
    }

    /// Returns the unfinished jobs that `command` has submitted from the home folder `home`. The
    /// home may be in use by another process.
    #[must_use]
    pub fn submitted_by(home: &Path, command: &str) -> Vec<JobId> {
        let command = super::draft::shortened(command);
        let job = |entry: fs::DirEntry| {
            let job = JobId::parse(entry.file_name().to_str()?)?;
            (fs::read_to_string(entry.path().join(COMMAND)).ok()? == command).then_some(job)
        };
        fs::read_dir(home.join(JOBS)).into_iter().flatten().flatten().filter_map(job).collect()
    }

    /// Returns the notes of [`Draft::set_notes`](super::Draft::set_notes), if the job has any.
    #[must_use]
    pub fn notes(&self) -> Option<Vec<u8>> {
        fs::read(self.dir.join(NOTES)).ok()
    }

    /// Replaces the notes of an unfinished job.
    ///
    /// # Errors
    /// Returns the system's error if the file cannot be written.
    pub fn replace_notes(home: &Home, job: JobId, notes: &[u8]) -> io::Result<()> {
        SavedJob::replace_notes_in(home.dir(), job, notes)
    }

    /// Replaces the notes of an unfinished job in a home that may be in use.
    pub(crate) fn replace_notes_in(home: &Path, job: JobId, notes: &[u8]) -> io::Result<()> {
        private_files::replace(&home.join(JOBS).join(job.to_string()).join(NOTES), notes)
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
        cache_lookup::look_up(&self.home, self, &self.store).map_err(|error| error.at(&self.home))
    }

    /// True if the job's data files have not changed since the job was submitted. The files are
    /// read in place.
    pub(super) fn data_is_unchanged(self) -> bool {
        let manifest = &self.row.manifest.body;
        // The time is rounded down, and an archive is often packed within the same millisecond.
        let submitted = UNIX_EPOCH + Duration::from_millis(manifest.created_ms.saturating_add(1));
        let Ok(inputs) = Inputs::open(&self.dir, manifest, self.files) else { return false };
        manifest.data.iter().all(|data| {
            let Some(blob) = inputs.find(&data.blob.id) else { return false };
            let Blob::File { file, .. } = &blob else { return false };
            let untouched =
                file.metadata().and_then(|about| about.modified()).is_ok_and(|at| at < submitted);
            // The file may also have changed between its hashing and the submission.
            untouched && blob.name().ok() == Some(data.blob)
        })
    }

    /// Returns the number of outputs that are safely on disk, and the number of failed chunks that
    /// will not run again. Their failures are among the outputs.
    ///
    /// # Errors
    /// Returns an error if the database cannot be read.
    pub fn collected(&self) -> Result<(u64, u64), StoreError> {
        let (sealed, failed) = self.read_batches()?;
        Ok((sealed.len(), failed))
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
        let (mut sealed, mut failed) = (ChunkSet::new(), 0);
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
    /// result cache.
    ///
    /// # Errors
    /// Returns an error if the database cannot be written. A file that cannot be deleted is deleted
    /// when the home is opened again.
    pub fn remove(home: &Home, job: JobId) -> Result<(), StoreError> {
        let is_kept = result_cache::keep(home, job).unwrap_or_else(|error| {
            tracing::warn!(%error, "the outputs of a job are not cached");
            false
        });
        if !is_kept {
            home.store().remove_job(job)?;
        }
        match fs::remove_dir_all(home.job_dir(job)) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                tracing::warn!(%error, "the files of a job remain until the home is opened again");
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;

    use essaim_jobs::{decode, encode};

    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Paths(#[serde(with = "path_bytes")] Vec<PathBuf>);

    #[test]
    fn paths_are_stored_as_bytes_in_the_same_form_as_text() {
        let text = vec!["/a/b".to_owned(), "input-0".to_owned()];
        let paths = Paths(text.iter().map(PathBuf::from).collect());
        assert_eq!(encode(&paths), encode(&text));
        let paths = Paths(vec![OsStr::from_bytes(b"/caf\xe9").into(), "".into()]);
        assert_eq!(decode::<Paths>(&encode(&paths), 100), Ok(paths));
    }
}
