//! Open file of a node's database. After one failed write, redb refuses all further ones until the
//! file is opened again. A node can run for weeks, so it opens the file again once the disk has
//! room.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use redb::backends::FileBackend;
use redb::{Builder, Database, DatabaseError};

use super::free_bytes;
use crate::private_files;

/// Maximum memory for the database's cache, in bytes.
const CACHE_BYTES: usize = 4 << 20;
/// Free disk space at which a database is opened again, in bytes. Its repair writes to the file.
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
    Builder::new().set_cache_size(CACHE_BYTES).create_with_backend(FileBackend::new(file)?)
}

impl DatabaseFile {
    pub(super) fn new(database: Database) -> DatabaseFile {
        let state = State { database: Some(Arc::new(database)), has_failed: false };
        DatabaseFile { path: None, state: Mutex::new(state) }
    }

    /// Returns the database for one transaction.
    pub(super) fn database(&self) -> Result<Arc<Database>, DatabaseError> {
        let mut state = self.state();
        let has_room = |path: &&PathBuf| free_bytes(path).is_ok_and(|free| free >= ROOM_BYTES);
        let reopened = self.path.as_ref().filter(|_| state.has_failed).filter(has_room);
        if let Some(path) = reopened {
            // The old database has locked the file.
            state.database = None;
            *state = State { database: Some(Arc::new(open(path)?)), has_failed: false };
        }
        let full = || std::io::Error::from(std::io::ErrorKind::StorageFull).into();
        state.database.clone().ok_or_else(full)
    }

    /// Notes that the disk has refused a write.
    pub(super) fn on_failure(&self) {
        self.state().has_failed = true;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
