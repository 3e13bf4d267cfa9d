//! Error of a job, with a message and a hint.

use std::fmt::{self, Display};
use std::iter::successors;

use essaim_jobs::{Diagnostic, JobId};
use essaim_os::error::is_out_of_files;
use serde::{Deserialize, Serialize};

use super::format::abridged;

/// Reason why a job did not start or did not succeed. It is displayed with its hint.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Error {
    diagnostic: Diagnostic,
    kind: ErrorKind,
    /// Exit status of the user's command, if that has failed.
    status: Option<u8>,
}

/// Kind of an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ErrorKind {
    /// Options are wrong, or contradict one another.
    WrongUse,
    /// The node cannot store the job.
    NotStored,
    /// The job's limit on real time (`wall`) is over.
    TimedOut,
    /// The job was cancelled, or left before its end.
    Interrupted,
    /// Nobody reads the output any more. The error has no message.
    OutputClosed,
    /// Any other failure, such as that of a chunk.
    Failed,
}

impl Error {
    /// Creates an error of the kind [`ErrorKind::Failed`]. The message names the failure and its
    /// object, and the hint tells the user how to go on.
    pub fn new(message: impl Display, hint: impl Display) -> Error {
        Diagnostic::new(message, hint).into()
    }

    /// Creates the error for a request for the outputs of an open job.
    #[must_use]
    pub fn of_open_job(job: JobId) -> Error {
        let hint = "steps give their outputs to the commands that start them";
        Error::new(format!("job {} runs steps, and keeps no outputs", job.short()), hint)
    }

    /// Creates an error from the message of `error` and the messages of its causes. Any step can
    /// meet the limit on open files, so that cause has a hint of its own.
    pub fn of(error: &dyn std::error::Error, hint: impl Display) -> Error {
        let causes = successors(error.source(), |cause| (*cause).source());
        if causes.filter_map(|cause| cause.downcast_ref()).any(is_out_of_files) {
            return Diagnostic::of(error, "raise `ulimit -n`").into();
        }
        Diagnostic::of(error, hint).into()
    }

    /// Returns the message and the hint. The hint may be empty.
    #[must_use]
    pub fn parts(&self) -> (&str, &str) {
        (&self.diagnostic.message, &self.diagnostic.hint)
    }

    /// Returns the kind of the error.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Makes the error stand for a command of the user that has ended with an exit status.
    #[must_use]
    pub fn with_status(self, status: u8) -> Error {
        Error { status: Some(status), ..self }
    }

    /// Returns the exit status for which the error stands.
    #[must_use]
    pub fn status(&self) -> Option<u8> {
        self.status
    }

    /// Changes the kind of the error.
    #[must_use]
    pub fn of_kind(self, kind: ErrorKind) -> Error {
        Error { kind, ..self }
    }

    /// Changes the kind of the error to [`ErrorKind::WrongUse`].
    #[must_use]
    pub fn wrong_use(self) -> Error {
        self.of_kind(ErrorKind::WrongUse)
    }

    /// Prepends `context` and a colon to the message.
    #[must_use]
    pub fn in_context(mut self, context: impl Display) -> Error {
        self.diagnostic.message = format!("{context}: {}", self.diagnostic.message);
        self
    }

    /// Returns the error for a thread that cannot be started.
    pub fn no_thread(error: impl Display) -> Error {
        Error::new(format!("cannot start a thread: {error}"), "raise `ulimit -u`")
    }
}

impl From<Diagnostic> for Error {
    fn from(Diagnostic { message, hint }: Diagnostic) -> Error {
        let diagnostic = Diagnostic { message: abridged(&message), hint: abridged(&hint) };
        Error { diagnostic, kind: ErrorKind::Failed, status: None }
    }
}

impl From<Error> for Diagnostic {
    fn from(error: Error) -> Diagnostic {
        error.diagnostic
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.diagnostic.fmt(f)
    }
}

impl std::error::Error for Error {}

#[cfg(test)]
#[cfg(unix)]
mod tests {

    use essaim_store::HomeError;

    use super::*;

    #[test]
    fn too_many_open_files_have_one_hint_wherever_they_occur() {
        use rustix::io::Errno;
        let hint = |code: Errno| {
            let error = HomeError::Io { path: "author.key".into(), source: code.into() };
            Error::of(&error, "check the folder").parts().1.to_owned()
        };
        assert_eq!(hint(Errno::MFILE), "raise `ulimit -n`");
        assert_eq!(hint(Errno::ACCESS), "check the folder");
    }
}
