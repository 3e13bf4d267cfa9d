//! Errors for the changes of a chunk that have not come home.

use std::io;
use std::path::{Path, PathBuf};

use essaim_jobs::{Diagnostic, printable_line};
use essaim_service::report::Error;
use essaim_view::homecoming::{Cause, Rejection, kept};
use essaim_view::reason::Reason;
use essaim_view::spelling::{listed, spelled};

use super::OutputError;

/// Folder with the files of rejected changes.
type Unsaved = io::Result<Option<PathBuf>>;

/// Returns the error for a chunk with a view, whose command has begun in `folder`.
pub(super) fn of_view(Rejection { cause, unsaved }: &Rejection, folder: &Path) -> OutputError {
    match cause {
        Cause::NotWritten(path, error) => of_disk(unsaved, path, error),
        Cause::Broken(cause, _) => {
            let Diagnostic { message, hint } = cause.reason().explain(folder);
            OutputError::Refused(Error::new(
                format!("only a part of its changes was made: {message}{}", kept(unsaved)),
                hint,
            ))
        }
        cause => of_doubt(&cause.reason(), unsaved, folder),
    }
}

/// Returns the same for a chunk for which its worker cannot vouch.
pub(super) fn of_doubt(reason: &Reason, unsaved: &Unsaved, folder: &Path) -> OutputError {
    let Diagnostic { message, hint } = reason.explain(folder);
    unmade(unsaved, &message, &hint)
}

/// Returns the error for files that no option names, and that were to be saved in `folder`.
pub(super) fn of_rest(rejection: &Rejection, folder: &Path) -> OutputError {
    let (paths, obstacle) = match &rejection.cause {
        Cause::Refused(paths) => (paths, "outside what it may change"),
        Cause::Conflict(paths) => (paths, "where other files are"),
        _ => return of_view(rejection, folder),
    };
    let message = format!(
        "the program has written files that no option names, {obstacle}: {}",
        names(paths, folder)
    );
    let hint = "name them with --return, or with --out for a step; --results DIR saves those of each \
                chunk apart, and --discard throws them away";
    unmade(&rejection.unsaved, &message, hint)
}

/// Returns the error for the changes of a killed command that cannot be completed.
pub(crate) fn of_killed(rejection: &Rejection) -> Error {
    let reason = match &rejection.cause {
        Cause::Refused(paths) | Cause::Conflict(paths) => {
            format!("{} has changed since", names(paths, Path::new("/")))
        }
        Cause::NotWritten(path, error) => format!("cannot write {}: {error}", path.display()),
        cause => cause.reason().explain(Path::new("/")).message,
    };
    let message = format!(
        "a command was killed while its changes came home, and they cannot be completed: {}{}",
        printable_line(&reason),
        kept(&rejection.unsaved)
    );
    Error::new(message, "check these files, and then run this command again")
}

fn names(paths: &[PathBuf], folder: &Path) -> String {
    listed(paths.iter().map(|path| spelled(path, folder)))
}

fn unmade(unsaved: &Unsaved, message: &str, hint: &str) -> OutputError {
    let message = format!("{message}; none of its changes was made{}", kept(unsaved));
    let error = Error::new(message, hint);
    // A job whose error is a refusal stays on the disk, with its outputs.
    if unsaved.is_ok() { OutputError::Failed(error) } else { OutputError::Refused(error) }
}

fn of_disk(unsaved: &Unsaved, path: &Path, error: &io::Error) -> OutputError {
    let path = printable_line(&path.to_string_lossy());
    if essaim_store::is_full(error) {
        return OutputError::Full(format!(
            "cannot write {path}: the disk is full{}",
            kept(unsaved)
        ));
    }
    let message = format!("cannot write {path}: {error}{}", kept(unsaved));
    OutputError::Refused(Error::new(message, "check this path and its folder"))
}
