//! Deletion of the files that essaim can do without: outputs of ended jobs, and caches.
//!
//! Locks keep running nodes safe. Only the process that has the lock of a home deletes files there,
//! and a compiled program is deleted only if no process has locked its file.

use std::fs::{self, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use essaim_base::{machine, private_files};
use essaim_jobs::JobId;
use essaim_os::file::{bytes_on_disk, try_lock};
use walkdir::{DirEntry, WalkDir};

use super::http_files::UPLOADS;
use super::layout::{BLOBS, COMPILED, HASHES, HTTP, JOBS, KEPT, LOGS, PAST, STORE, jobs_in};
use super::{Home, HomeError, result_cache};

/// Disk space of one kind of files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Space {
    /// Size of the deleted files, in bytes.
    pub freed: u64,
    /// Size of the files that stay, in bytes.
    pub kept: u64,
}

/// Reason why disk space cannot be freed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CleanError {
    /// The home cannot be opened, or another process uses it.
    #[error(transparent)]
    Home(#[from] HomeError),
    /// The operating system refuses to delete a file.
    #[error("cannot delete {0}")]
    Delete(PathBuf, #[source] io::Error),
}

/// Cleaning of homes and caches, with the sums of their disk space so far.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Cleaning {
    /// True if nothing is deleted. The sums are the same.
    pub is_dry: bool,
    /// Saved outputs of ended jobs (the result cache).
    pub outputs: Space,
    /// Cached programs, data and inputs of other people's jobs.
    pub blobs: Space,
    /// Files that were uploaded over HTTP. Jobs have hard links of their own to them.
    pub uploads: Space,
    /// Compiled programs.
    pub compiled: Space,
    /// Unfinished jobs of this user and of absent authors. They are never deleted.
    pub unfinished: Space,
}

impl Cleaning {
    /// Returns the ended jobs whose outputs are in the home folder `dir`, which may be in use.
    #[must_use]
    pub fn ended_jobs(dir: &Path) -> Vec<JobId> {
        jobs_in(&dir.join(PAST))
    }

    /// Cleans the home folder `dir`. With `only`, deletes just the outputs of this ended job. A
    /// folder that is no home is left alone. If a node runs there, `ask_node` can make it call
    /// [`Cleaning::outputs_of`], and returns true if it has, or would have.
    ///
    /// # Errors
    /// Returns [`HomeError::InUse`] if a node runs there, the other errors of [`Home::open`], and
    /// [`CleanError::Delete`]. The sums include the files that stay for these reasons.
    pub fn home(
        &mut self,
        dir: &Path,
        only: Option<JobId>,
        ask_node: impl FnOnce() -> bool,
    ) -> Result<(), CleanError> {
        if !dir.join(STORE).is_file() {
            return Ok(());
        }
        let past = only.map_or(dir.join(PAST), |job| dir.join(PAST).join(job.to_string()));
        let before = size(&past);
        // Opening a home can change it.
        let home = match self.is_dry {
            true => Home::check_free(dir).map(|()| None),
            false => {
                Home::visit(dir).and_then(|home| Self::outputs_of(&home, only).map(|()| Some(home)))
            }
        };
        let is_freed = home.is_ok() || matches!(home, Err(HomeError::InUse(_))) && ask_node();
        let kept = if self.is_dry && is_freed { 0 } else { size(&past) };
        self.outputs.freed += before.saturating_sub(kept);
        self.outputs.kept += kept;
        let mut done = Ok(());
        if only.is_some() && is_freed {
            return done;
        } else if only.is_none() {
            self.unfinished.kept += size(&dir.join(JOBS)) + size(&dir.join(KEPT));
            for (space, folders) in [
                (&mut self.blobs, &[dir.join(BLOBS), dir.join(HASHES), dir.join(LOGS)][..]),
                (&mut self.uploads, &[dir.join(HTTP).join(UPLOADS)]),
                (&mut self.compiled, &[dir.join(COMPILED)]),
            ] {
                for folder in folders {
                    match home {
                        Ok(_) => done = done.and(space.free(folder, self.is_dry)),
                        Err(_) => space.kept += size(folder),
                    }
                }
            }
        }
        home.map_err(CleanError::from).and(done)
    }

    /// Removes one job, or all of them, from the result cache of a home.
    ///
    /// # Errors
    /// Returns an error if the database cannot be written.
    pub fn outputs_of(home: &Home, only: Option<JobId>) -> Result<(), HomeError> {
        let store = home.store();
        let dir = home.dir();
        let done = match only {
            Some(job) => result_cache::forget(store, dir, &[job]),
            None => result_cache::forget_all(store, dir).map(drop),
        };
        done.map_err(|error| HomeError::Store { path: dir.to_owned(), source: error.at(dir) })
    }

    /// Deletes the compiled programs that the user's nodes share, except those in use.
    ///
    /// # Errors
    /// Returns [`CleanError::Delete`] for the first file that cannot be deleted.
    pub fn shared_cache(&mut self) -> Result<(), CleanError> {
        let folder = machine::cache_place().map(|place| place.join(COMPILED));
        folder.map_or(Ok(()), |folder| self.compiled.free(&folder, self.is_dry))
    }
}

impl Space {
    /// Deletes the files in a folder that no process has locked, and counts all of them.
    fn free(&mut self, folder: &Path, is_dry: bool) -> Result<(), CleanError> {
        let mut done = Ok(());
        for (path, bytes) in files(folder) {
            // The file stays locked until it is deleted. NFS locks only files open for writing.
            let file = private_files::options().write(true).open(&path);
            if matches!(file.as_ref().map(try_lock), Ok(Err(TryLockError::WouldBlock))) {
                self.kept += bytes;
                continue;
            }
            match if is_dry { Ok(()) } else { fs::remove_file(&path) } {
                Err(error) if error.kind() != ErrorKind::NotFound => {
                    self.kept += bytes;
                    done = done.and(Err(CleanError::Delete(path, error)));
                }
                _ => self.freed += bytes,
            }
        }
        done
    }
}

/// Returns the disk space of an ended job in the result cache of the home folder `home`, in bytes.
#[must_use]
pub fn cached_bytes(home: &Path, job: JobId) -> u64 {
    size(&home.join(PAST).join(job.to_string()))
}

/// Returns the regular files in a folder and its subfolders, with their sizes. Follows no links.
fn files(folder: &Path) -> Vec<(PathBuf, u64)> {
    let entries = WalkDir::new(folder).min_depth(1).into_iter().flatten();
    let with_size = |file: DirEntry| {
        let bytes = bytes_on_disk(file.path(), &file.path().symlink_metadata().ok()?);
        Some((file.into_path(), bytes))
    };
    entries.filter(|entry| entry.file_type().is_file()).filter_map(with_size).collect()
}

fn size(folder: &Path) -> u64 {
    files(folder).iter().map(|(_, bytes)| bytes).sum()
}
