//! Error of a command, and its exit status.

use essaim_run::ErrorKind;

pub use essaim_run::Error as Fail;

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
