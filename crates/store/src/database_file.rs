//! Open file of a node's database. After one failed write, redb refuses all further ones until the
//! file is opened again. A node can run for weeks, so it opens the file again: for reading at once,
//! and for writing once the disk has room.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use essaim_base::locking::Locking;
use essaim_base::private_files;
use essaim_os::file::{free_bytes, sync_open};
use redb::backends::{FileBackend, InMemoryBackend};
use redb::{Builder, Database, DatabaseError, StorageBackend, StorageError};

use super::{StoreError, is_full};

/// Maximum memory for the database's cache, in bytes.
const CACHE_BYTES: usize = 4 << 20;
/// Free disk space that a database needs for its next changes, in bytes.
const ROOM_BYTES: u64 = 2 << 20;

/// Database that recovers from a full disk.
#[derive(Debug)]
pub(super) struct DatabaseFile {
    /// Path of the file. `None` if the database is not in a file.
    pub path: Option<PathBuf>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// Open database. `None` if it could not be opened again.
    database: Option<Arc<Database>>,
    /// True if a write has failed since the file was opened.
    has_failed: bool,
}

/// Opens the database in the file `path`, or creates it.
pub(super) fn open(path: &Path) -> Result<Database, DatabaseError> {
    let file = private_files::options().create(true).truncate(false).open(path)?;
    Builder::new().set_cache_size(CACHE_BYTES).create_with_backend(FileBackend::new(file))
}

/// Opens the database in the file `path`. An empty file is an error, not a new database.
pub(super) fn open_existing(path: &Path) -> Result<Database, DatabaseError> {
    if path.metadata()?.len() == 0 {
        return Err(StorageError::Corrupted("the file is empty".to_owned()).into());
    }
    open(path)
}

/// Creates a database without a file.
pub(super) fn in_memory() -> Result<Database, DatabaseError> {
    Builder::new().create_with_backend(InMemoryBackend::new())
}

/// Opens a database without a file from the bytes of one.
pub(super) fn in_memory_from(bytes: &[u8]) -> Result<Database, DatabaseError> {
    let memory = InMemoryBackend::new();
    memory.set_len(bytes.len() as u64)?;
    memory.write(0, bytes)?;
    Builder::new().create_with_backend(memory)
}

/// True if a database in the folder `dir` cannot grow. Only an attempt reveals a quota.
pub(super) fn is_full_at(dir: &Path) -> bool {
    let attempt = || {
        let mut file = tempfile::tempfile_in(dir)?;
        file.write_all(&vec![1; ROOM_BYTES as usize])?;
        sync_open(&file)
    };
    !has_room(dir) || attempt().is_err_and(|error| is_full(&error))
}

/// True if the disk of `path` has enough free space for the next changes of a database.
fn has_room(path: &Path) -> bool {
    free_bytes(path).is_ok_and(|free| free >= ROOM_BYTES)
}

impl DatabaseFile {
    pub(super) fn new(database: Database) -> DatabaseFile {
        let state = State { database: Some(Arc::new(database)), has_failed: false };
        DatabaseFile { path: None, state: Mutex::new(state) }
    }

    /// Returns the database for one transaction that writes.
    pub(super) fn for_writing(&self) -> Result<Arc<Database>, DatabaseError> {
        self.database(has_room)
    }

    /// Returns the database for one transaction that only reads.
    pub(super) fn for_reading(&self) -> Result<Arc<Database>, DatabaseError> {
        self.database(|_| true)
    }

    /// Returns the database. After a failure, it is opened again if `is_worth` is true of its path.
    fn database(&self, is_worth: fn(&Path) -> bool) -> Result<Arc<Database>, DatabaseError> {
        let mut state = self.state.locked();
        if let Some(path) = self.path.as_ref().filter(|path| state.has_failed && is_worth(path)) {
            // The old database has locked the file.
            state.database = None;
            match open_existing(path) {
                Ok(database) => {
                    *state = State { database: Some(database.into()), has_failed: false }
                }
                Err(error) if has_room(path) => return Err(error),
                Err(_) => {}
            }
        }
        let full = || std::io::Error::from(std::io::ErrorKind::StorageFull).into();
        state.database.clone().ok_or_else(full)
    }

    /// Notes a failed transaction. Returns its error, which names the folder if its disk is full.
    pub(super) fn on_failure(&self, error: StoreError) -> StoreError {
        if error.io().is_some() || error.is_of_earlier_failure() {
            self.state.locked().has_failed = true;
        }
        match self.path.as_deref().and_then(Path::parent) {
            Some(dir) if error.is_of_earlier_failure() && !has_room(dir) => {
                StoreError::Full(dir.to_owned())
            }
            Some(dir) => error.at(dir),
            None => error,
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_failure_is_blamed_on_the_disk_only_if_that_has_no_room() {
        let message = |dir: &Path| {
            let database = in_memory().unwrap();
            let file = DatabaseFile { path: Some(dir.join("file")), ..DatabaseFile::new(database) };
            let error = file.on_failure(redb::StorageError::PreviousIo.into());
            assert!(file.state.locked().has_failed);
            error.to_string()
        };
        // This file system has no free blocks.
        assert_eq!(message(Path::new("/proc")), "the disk of /proc is full");
        assert!(!message(&std::env::temp_dir()).contains("full"));
    }
}
