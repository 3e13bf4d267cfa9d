//! Error of a command, and its exit status.

use std::fmt::Display;
use std::path::Path;

use essaim_net::pairing::CodeError;
use essaim_net::{AddrError, NetError};
use essaim_node::{HoursError, StartError};
use essaim_run::ErrorKind;
use essaim_store::{HomeError, ProgramsError};
use essaim_worker::EngineError;

pub use essaim_run::Error as Fail;

/// Error of the library that has a hint of its own.
pub trait Hinted: std::error::Error {
    /// Returns advice on how to resolve the error.
    fn advice(&self) -> String;
}

/// Implements [`Hinted`] for types with a method `hint`.
macro_rules! hinted {
    ($($error:ty),*) => {$(
        impl Hinted for $error {
            fn advice(&self) -> String {
                self.hint().into()
            }
        }
    )*};
}

hinted!(AddrError, CodeError, HomeError, HoursError, ProgramsError);
hinted!(EngineError, NetError, StartError);

/// Converts an error of the library, and keeps its hint.
pub fn with_hint(error: impl Hinted) -> Fail {
    Fail::of(&error, error.advice())
}

/// Returns the error for a failed action on a file or folder, such as `write`.
pub fn cannot(action: &str, path: &Path, error: impl Display, hint: impl Display) -> Fail {
    Fail::new(format!("cannot {action} {}: {error}", path.display()), hint)
}

/// Returns the exit status for a kind of error.
pub fn status(kind: ErrorKind) -> u8 {
    match kind {
        ErrorKind::WrongUse => 2,
        // As `timeout` in GNU coreutils.
        ErrorKind::TimedOut => 124,
        // 128 + SIGINT. Other signals that end a command have the same.
        ErrorKind::Interrupted => 130,
        // 128 + SIGPIPE.
        ErrorKind::OutputClosed => 141,
        _ => 1,
    }
}
