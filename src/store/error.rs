//! Errors of a node's database, with advice for the user.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use essaim_jobs::WireError;

use super::database::VERSION;
use super::disk_budget::is_full;

/// Reason why a database cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The home folder was created by another version of essaim.
    #[error("this home has format version {0}, but this essaim reads version {VERSION}")]
    Version(u64),
    /// The database cannot be read or written, or is corrupt.
    #[error("the home's database cannot be used: {0}")]
    Database(Box<redb::Error>),
    /// A file in the home folder cannot be read or written.
    #[error("a file of the home cannot be used: {0}")]
    Io(#[from] std::io::Error),
    /// The disk that contains the home folder is full.
    #[error("the disk of {0} is full")]
    Full(PathBuf),
    /// A row of the database cannot be decoded.
    #[error("the home's database is corrupt: {0}")]
    Spoilt(#[from] WireError),
}

macro_rules! from_redb {
    ($($error:ident),*) => {
        $(impl From<redb::$error> for StoreError {
            fn from(error: redb::$error) -> StoreError {
                StoreError::Database(Box::new(error.into()))
            }
        })*
    };
}
from_redb!(
    CommitError,
    DatabaseError,
    SetDurabilityError,
    StorageError,
    TableError,
    TransactionError
);

impl StoreError {
    /// Returns advice on how to resolve the error.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            StoreError::Version(_) => {
                "use the version of essaim that made the home, or another home with --home DIR"
            }
            _ if self.is_full() => "make room, or choose a home on another disk with --home DIR",
            _ if self.io().is_some_and(|error| error.kind() == ErrorKind::FileTooLarge) => {
                "raise `ulimit -f`, which limits the length of files"
            }
            StoreError::Database(_) | StoreError::Io(_) | StoreError::Full(_) => {
                "check that the home's folder is writable, or choose another home with --home DIR"
            }
            StoreError::Spoilt(_) => {
                "move store.redb out of that folder; the jobs in the file are then lost"
            }
        }
    }

    /// Adds the path of `dir` to an error caused by a full disk. The user may have several disks.
    pub(super) fn at(self, dir: &Path) -> StoreError {
        if self.is_full() { StoreError::Full(dir.to_owned()) } else { self }
    }

    /// True if the error was caused by a full disk.
    #[must_use]
    pub fn is_full(&self) -> bool {
        matches!(self, StoreError::Full(_)) || self.io().is_some_and(is_full)
    }

    /// True if the database refuses to work because an earlier read or write has failed.
    pub(super) fn is_of_earlier_failure(&self) -> bool {
        matches!(self, StoreError::Database(error) if matches!(**error, redb::Error::PreviousIo))
    }

    /// Returns the operating system's error, if there is one.
    pub(super) fn io(&self) -> Option<&std::io::Error> {
        match self {
            StoreError::Io(error) => Some(error),
            StoreError::Database(error) => match &**error {
                redb::Error::Io(error) => Some(error),
                _ => None,
            },
            _ => None,
        }
    }
}
