//! Errors of a node's database, with advice for the user.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use essaim_jobs::WireError;

use super::disk_budget::is_full;
use super::layout::VERSION;

/// Reason why a database cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The home folder was created by a later version of essaim.
    #[error(
        "this home has format version {0}, but essaim {essaim} reads version {VERSION}",
        essaim = env!("CARGO_PKG_VERSION")
    )]
    Version(u64),
    /// The database cannot be read or written, or is corrupt.
    #[error("{}", describe(.0))]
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

/// Tolerates that a full disk has prevented the deletion of rows. The files that they describe must
/// be deleted all the same, and readers ignore rows without files.
pub(super) fn unless_full(deleted: Result<(), StoreError>) -> Result<(), StoreError> {
    deleted.or_else(|error| if error.is_full() { Ok(()) } else { Err(error) })
}

/// Returns the message for an error of the database.
fn describe(error: &redb::Error) -> String {
    match damage(error) {
        Some(reason) => format!("the home's database is damaged: {reason}"),
        None => format!("the home's database cannot be used: {error}"),
    }
}

/// Returns the reason for an error of the database, if the content of its file is wrong.
fn damage(error: &redb::Error) -> Option<&str> {
    match error {
        redb::Error::Corrupted(reason) => Some(reason),
        redb::Error::Io(error) if error.kind() == ErrorKind::UnexpectedEof => {
            Some("the file is too short")
        }
        redb::Error::Io(error) if error.kind() == ErrorKind::InvalidData => {
            Some("the file does not begin like a database")
        }
        _ => None,
    }
}

impl StoreError {
    /// Returns advice on how to resolve the error.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            StoreError::Version(_) => {
                "a later version of essaim made the home: upgrade, or use another home with --home DIR"
            }
            _ if self.is_damage() => {
                "run `essaim doctor --repair`, with the same --home: it keeps the keys, the \
                 installed programs, and what it can of the unfinished jobs"
            }
            _ if self.is_full() => "make room, or choose a home on another disk with --home DIR",
            _ if self.io().is_some_and(|error| error.kind() == ErrorKind::FileTooLarge) => {
                "raise `ulimit -f`, which limits the length of files"
            }
            _ => "check that the home's folder is writable, or choose another home with --home DIR",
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

    /// True if the content of the home's files is wrong, so that only a repair helps.
    pub(super) fn is_damage(&self) -> bool {
        matches!(self, StoreError::Spoilt(_))
            || matches!(self, StoreError::Database(error) if damage(error).is_some())
    }

    /// True if the database refuses to work because an earlier read or write has failed.
    pub(super) fn is_of_earlier_failure(&self) -> bool {
        matches!(self, StoreError::Database(error) if matches!(**error, redb::Error::PreviousIo))
    }

    /// True if the database is open in another process.
    pub(super) fn is_of_other_process(&self) -> bool {
        matches!(self, StoreError::Database(error) if matches!(**error, redb::Error::DatabaseAlreadyOpen))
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
