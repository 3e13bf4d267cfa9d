//! Folder with the packed software of a user's jobs, which all homes share. This module decides which files stay, and
//! knows nothing of their contents.
//!
//! Jobs read the files in place. So a file stays while a process has locked it, or an unfinished job names it.

use std::collections::HashSet;
use std::ffi::OsString;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf, absolute};
use std::time::{Duration, Instant};

use essaim_base::private_files;
use essaim_base::saved::whole::{self, SHORT_BYTES};
use essaim_jobs::{BlobId, bounds, decode, encode};
use essaim_os::file::{free_bytes, try_lock, try_lock_shared};
use essaim_os::place::{self, Kind};

use super::backup::Backup;
use super::layout::{JOBS, jobs_in};
use super::{Home, Space, migration};

/// Maximum size of the cache in bytes. It also takes no more of its disk than it leaves free.
const MAX_BYTES: u64 = 8 << 30;
/// Time after its last use in which a file stays beyond that size. Otherwise, jobs with much
/// software would pack it again and again.
const RECENT: Duration = Duration::from_secs(3_600);
/// Extension of a stamp: a file whose time is that of the last use of the file without the extension.
const USED: &str = "used";
/// Folder with a file per home that has used the cache. The file contains the encoded path of the home.
const HOMES: &str = "homes";
/// Maximum time to wait for another process that packs. One that takes longer may be stopped.
const PATIENCE: Duration = Duration::from_secs(600);
/// Interval between two attempts to get the turn.
const POLL: Duration = Duration::from_millis(20);

/// Cache of packed software. All functions block.
#[derive(Debug)]
pub struct SoftwareCache {
    dir: PathBuf,
}

/// File of the cache.
struct Entry {
    path: PathBuf,
    len: u64,
    /// Time since its last use.
    age: Duration,
}

impl SoftwareCache {
    /// Returns this user's cache, whose folder need not exist.
    #[must_use]
    pub fn of_user() -> SoftwareCache {
        let place = place::of(Kind::Cache).unwrap_or_else(private_files::temporary_place);
        SoftwareCache { dir: place.join("software") }
    }

    /// Returns the folder of the cache.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Creates the folder, and notes that jobs in the home folder `home` may need its files.
    ///
    /// # Errors
    /// Returns the system's error if the cache cannot be written.
    pub fn serve(&self, home: &Path) -> io::Result<()> {
        private_files::folder(&self.dir)?;
        private_files::folder(&self.dir.join(HOMES))?;
        let home = encode(&absolute(home)?.into_os_string());
        let note = self.dir.join(HOMES).join(BlobId::of(&home).to_string());
        if note.exists() { Ok(()) } else { private_files::create(&note, &home) }
    }

    /// Notes a use of the file at `path`.
    ///
    /// # Errors
    /// Returns the system's error if the cache cannot be written.
    pub fn note_use(path: &Path) -> io::Result<()> {
        private_files::write(&path.with_extension(USED), b".")
    }

    /// Opens a file of the cache, which then stays until it is closed.
    ///
    /// # Errors
    /// Returns an error if the file is gone.
    pub fn hold(path: &Path) -> io::Result<File> {
        let file = File::open(path)?;
        wait_for(|| try_lock_shared(&file));
        path.metadata().map(|_| file)
    }

    /// Waits until no other process has the turn to write the file at `path`. The turn ends with the returned file.
    ///
    /// # Errors
    /// Returns the system's error if the cache cannot be written.
    pub fn turn(path: &Path) -> io::Result<File> {
        let stamp = private_files::options().create(true).open(path.with_extension(USED))?;
        wait_for(|| try_lock(&stamp));
        Ok(stamp)
    }

    /// Deletes old files, and the least recently used ones that exceed the size of the cache.
    pub fn trim(&self) {
        let entries = self.entries();
        let needed = self.needed(&[]);
        let mut sum: u64 = entries.iter().map(|entry| entry.len).sum();
        let most = free_bytes(&self.dir).map_or(MAX_BYTES, |free| MAX_BYTES.min((free + sum) / 2));
        for entry in entries {
            let is_old = entry.age.as_secs() > bounds::KEEP_SECONDS.into();
            if (is_old || (sum > most && entry.age > RECENT)) && entry.free(&needed, false) {
                sum -= entry.len;
            }
        }
    }

    /// Deletes all files that nothing needs, or only counts them (`is_dry`). The jobs in `homes` keep theirs,
    /// even if the cache has not noted these homes.
    #[must_use]
    pub fn clean(&self, homes: &[PathBuf], is_dry: bool) -> Space {
        let needed = self.needed(homes);
        let mut space = Space::default();
        for entry in self.entries() {
            if entry.free(&needed, is_dry) {
                space.freed += entry.len;
            } else {
                space.kept += entry.len;
            }
        }
        space
    }

    /// Returns the files, the least recently used first.
    fn entries(&self) -> Vec<Entry> {
        let of_path = |path: PathBuf| {
            let about = path.symlink_metadata().ok().filter(fs::Metadata::is_file)?;
            let stamp = path.with_extension(USED);
            let used = stamp.metadata().as_ref().unwrap_or(&about).modified().ok()?;
            let age = used.elapsed().unwrap_or_default();
            // A stamp goes with its file, and a hidden file is being written.
            let is_stamp = path == stamp && path.with_extension("").exists();
            let is_draft = path.file_name()?.to_str()?.starts_with('.') && age < RECENT;
            (!is_stamp && !is_draft).then_some(Entry { path, len: about.len(), age })
        };
        let mut entries: Vec<_> = paths_in(&self.dir).filter_map(of_path).collect();
        entries.sort_by_key(|entry| std::cmp::Reverse(entry.age));
        entries
    }

    /// Returns the names of the files that unfinished jobs read: those in the noted and the default homes, and in `more`.
    fn needed(&self, more: &[PathBuf]) -> HashSet<OsString> {
        let noted = |note: PathBuf| {
            let bytes = whole::read(note, SHORT_BYTES).ok()?;
            decode::<OsString>(&bytes, bytes.len()).ok().map(PathBuf::from)
        };
        let mut homes: HashSet<_> = paths_in(&self.dir.join(HOMES)).filter_map(noted).collect();
        homes.extend(Home::defaults().unwrap_or_default());
        homes.extend(more.iter().cloned());
        let mut names = HashSet::new();
        for home in homes {
            for job in jobs_in(&home.join(JOBS)) {
                // A running node has the database for itself.
                let mut files = migration::files_of_job(&home, job);
                for backup in Backup::read(&home, job).unwrap_or_default() {
                    if let Backup::Job(row, _) = backup {
                        files.extend(row.files);
                    }
                }
                names.extend(files.iter().filter_map(|file| Some(file.file_name()?.to_owned())));
            }
        }
        names
    }
}

impl Entry {
    /// Deletes the file, unless it is locked or `needed`. Returns true if it is gone, or would be (`is_dry`).
    fn free(&self, needed: &HashSet<OsString>, is_dry: bool) -> bool {
        if self.path.file_name().is_some_and(|name| needed.contains(name)) {
            return false;
        }
        // The file stays locked until it is deleted. NFS locks only files open for writing.
        let file = private_files::options().write(true).open(&self.path);
        if matches!(file.as_ref().map(try_lock), Ok(Err(TryLockError::WouldBlock))) {
            return false;
        } else if is_dry {
            return true;
        }
        let is_gone = fs::remove_file(&self.path).is_ok();
        let _ = fs::remove_file(self.path.with_extension(USED));
        is_gone
    }
}

fn paths_in(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// Tries to take a lock for at most [`PATIENCE`]. On a disk without locks, returns at once.
fn wait_for(lock: impl Fn() -> Result<(), TryLockError>) {
    let began = Instant::now();
    while matches!(lock(), Err(TryLockError::WouldBlock)) && began.elapsed() < PATIENCE {
        std::thread::sleep(POLL);
    }
}
