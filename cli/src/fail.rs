//! Error of a command, with a message, a hint, and an exit status.

use std::error::Error;
use std::fmt::{self, Display};
use std::iter::successors;

use essaim_jobs::Diagnostic;
use rustix::io::Errno;

/// Error of a command, with a message, a hint, and an exit status.
#[derive(Debug)]
pub struct Fail {
    diagnostic: Diagnostic,
    status: u8,
}

impl Fail {
    /// Creates an error with the exit status 1. The message names the failure and its object, and
    /// the hint tells the user how to go on.
    pub fn new(message: impl Display, hint: impl Display) -> Fail {
        Diagnostic::new(message, hint).into()
    }

    /// Creates an error from the message of `error` and the messages of its causes. Any step can
    /// meet the limit on open files, so that cause has a hint of its own.
    pub fn of(error: &dyn Error, hint: impl Display) -> Fail {
        let causes = successors(error.source(), |cause| (*cause).source());
        let mut codes = causes.filter_map(|cause| Errno::from_io_error(cause.downcast_ref()?));
        if codes.any(|code| code == Errno::MFILE) {
            return Diagnostic::of(error, "raise `ulimit -n`").into();
        }
        Diagnostic::of(error, hint).into()
    }

    /// Returns the message and the hint of the error.
    pub fn parts(&self) -> (&str, &str) {
        (&self.diagnostic.message, &self.diagnostic.hint)
    }

    /// Returns the exit status of the command.
    pub fn status(&self) -> u8 {
        self.status
    }

    /// Sets the exit status of the command.
    pub fn with_status(mut self, status: u8) -> Fail {
        self.status = status;
        self
    }
    /// Prepends `context` and a colon to the error message.
    pub fn in_context(mut self, context: impl Display) -> Fail {
        self.diagnostic.message = format!("{context}: {}", self.diagnostic.message);
        self
    }
}

impl From<Diagnostic> for Fail {
    fn from(diagnostic: Diagnostic) -> Fail {
        Fail { diagnostic, status: 1 }
    }
}

impl Display for Fail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.diagnostic.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use essaim::store::HomeError;

    use super::*;

    #[test]
    fn too_many_open_files_have_one_hint_wherever_they_occur() {
        let hint = |code: Errno| {
            let error = HomeError::Io { path: "author.key".into(), source: code.into() };
            Fail::of(&error, "check the folder").parts().1.to_owned()
        };
        assert_eq!(hint(Errno::MFILE), "raise `ulimit -n`");
        assert_eq!(hint(Errno::ACCESS), "check the folder");
    }
}
